mod groups;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pintle_env::{Clock, Disk};
use pintle_state::Member;
use pintle_v2store::UnixTime;

pub use groups::{
    AutoCompaction, CompactionOptions, Protections, RaftOptions, RejoinOptions, StorageOptions,
};

/// The settings of a member.
#[derive(Debug, Clone)]
pub struct Options {
    /// `--name`.
    pub name: String,
    /// `--data-dir`.
    pub data_dir: PathBuf,
    /// `--wal-dir`; `None` for the default in the data directory.
    pub wal_dir: Option<PathBuf>,
    /// `--advertise-client-urls`.
    pub client_urls: Vec<String>,
    /// The cluster to create or to join if the member has no log; `None` if it must have one.
    pub bootstrap: Option<Bootstrap>,
    /// `--force-new-cluster`: keeps the whole log and removes all other members.
    pub force_new_cluster: bool,
    /// The keys that the requests of one step may read or delete. Another thread applies the
    /// request that exceeds it.
    pub keys_per_step: usize,
    /// The number of uncommitted entries from which on the member collects requests into batches.
    pub busy_entries: u64,
    /// `--max-request-bytes`.
    pub request_bytes: usize,
    /// `--max-learners`.
    pub max_learners: usize,
    /// `--learner-serves-clients`.
    pub learner_serves_clients: bool,
    /// `--corrupt-check-time`; `None` for never.
    pub corrupt_check_interval: Option<Duration>,
    /// `--compact-hash-check-time`, where the feature gate `CompactHashCheck` is on.
    pub compact_hash_check_interval: Option<Duration>,
    /// `--downgrade-check-time`.
    pub downgrade_check_interval: Duration,
    /// Interval between checkpoints of a lease, with the feature gate `LeaseCheckpoint`.
    pub lease_checkpoint_interval: Duration,
    /// The feature gate `InitialCorruptCheck`.
    pub initial_corrupt_check: bool,
    /// `--warning-apply-duration`: slower requests are logged.
    pub warning_apply_duration: Duration,
    /// All feature gates, as set by `--feature-gates`.
    pub features: Vec<Feature>,
    /// Bytes of memory for the newest values.
    pub value_budget_bytes: usize,
    /// Bytes of memory for pages of the db file.
    pub page_cache_bytes: usize,
    /// Bytes of memory for log entries: those that are not applied yet, and those that are kept
    /// for members that are behind.
    pub log_memory_bytes: u64,
    /// The same for a member whose db file is stalled.
    pub stalled_log_memory_bytes: u64,
    /// The memory for the last log entries, which stay although all members have them.
    pub log_tail_bytes: u64,
    /// The time for which earlier entries stay in memory after all members have them.
    pub log_keep_time: Duration,
    /// Bytes of memory for applied changes that are not in the db file yet.
    pub write_buffer_bytes: usize,
    /// Bytes of memory for events that wait for slow watchers.
    pub watch_memory_bytes: usize,
    /// `--auth-token-ttl`; `None` if `--auth-token` is not `simple`.
    pub simple_token_ttl: Option<Duration>,
    /// Bytes of memory for recent events, which serve watchers that are a little behind.
    pub recent_events_bytes: usize,
    /// `--enable-v2`: whether clients are served with the v2 API.
    pub enable_v2: bool,
    /// `--v2-history`: the number of events of the v2 API that are kept for watchers.
    pub v2_history_len: usize,
    /// The random number by which other members tell this process from others.
    pub process_id: u64,
    /// `--hold-cpu`.
    pub hold_cpu: bool,
    /// The options of raft and its log.
    pub raft: RaftOptions,
    /// The options of the db file.
    pub storage: StorageOptions,
    /// The options of compactions.
    pub compaction: CompactionOptions,
    /// The options with which a member returns to its cluster.
    pub rejoin: RejoinOptions,
    /// The protections against sick disks and damaged data.
    pub protections: Protections,
}

/// The cluster of a new member. A member with a log takes its ids from there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Bootstrap {
    /// Creates a cluster.
    New {
        /// The initial members; this one is identified by its name.
        members: Vec<Member>,
    },
    /// Joins a running cluster that has added the member. The leader sends it the data.
    Join {
        /// The id of the cluster.
        cluster_id: u64,
        /// The id that the cluster has given to this member.
        member_id: u64,
        /// All members including this one, as other members list them. They are contacted until
        /// the log of this member lists them.
        members: Vec<Member>,
    },
}

impl Bootstrap {
    /// Creates a cluster of members with these names and peer URLs. As in etcd, the ids are derived
    /// from the URLs and the token, so that all members compute the same ones.
    pub fn with_new<N, U>(members: impl IntoIterator<Item = (N, U)>, token: &str) -> Self
    where
        N: Into<String>,
        U: IntoIterator,
        U::Item: Into<String>,
    {
        let members = members.into_iter().map(|(name, urls)| {
            let mut peer_urls: Vec<String> = urls.into_iter().map(Into::into).collect();
            peer_urls.sort();
            let id = pintle_state::member_id(&peer_urls, token, None);
            Member { id, peer_urls, name: name.into(), ..Member::default() }
        });
        let mut members: Vec<_> = members.collect();
        members.sort_by_key(|member| member.id);
        Self::New { members }
    }
}

/// A feature gate and its setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Feature {
    /// The name in `--feature-gates`.
    pub name: &'static str,
    /// `ALPHA` or `BETA`.
    pub stage: &'static str,
    /// Whether it is on.
    pub enabled: bool,
}

impl Options {
    /// The default of `--disk-stall-timeout`.
    pub(crate) const DISK_STALL_TIMEOUT: Duration = Duration::from_secs(2);
    /// etcd's interval between checkpoints of a lease, for which there is no flag.
    pub const LEASE_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);
    /// The value of [`Options::keys_per_step`] in a server. Each key may take a read of the disk.
    pub const KEYS_PER_STEP: usize = 256;
    /// The value of [`Options::busy_entries`] in a server.
    pub const BUSY_ENTRIES: u64 = 32;
    /// The value of [`Options::log_memory_bytes`] in a server with plenty of memory.
    pub const MAX_LOG_MEMORY_BYTES: u64 = 512 << 20;
    /// The value of [`Options::log_tail_bytes`] in a server.
    pub const LOG_TAIL_BYTES: u64 = 128 << 10;
    /// The value of [`Options::log_keep_time`] in a server. It is a little more than the five
    /// seconds after which a silent member counts as away by default.
    pub const LOG_KEEP_TIME: Duration = Duration::from_secs(6);
    /// The value of [`Options::write_buffer_bytes`] in a server with plenty of memory.
    pub const MAX_WRITE_BUFFER_BYTES: usize = 256 << 20;
    /// The value of [`Options::watch_memory_bytes`] in a server with plenty of memory.
    pub const MAX_WATCH_MEMORY_BYTES: usize = 128 << 20;

    /// Returns the defaults of etcd's flags, without client URLs and without a cluster.
    pub fn new(name: impl Into<String>, data_dir: impl Into<PathBuf>) -> Self {
        Self {
            name: name.into(),
            data_dir: data_dir.into(),
            wal_dir: None,
            client_urls: Vec::new(),
            bootstrap: None,
            force_new_cluster: false,
            keys_per_step: Self::KEYS_PER_STEP,
            busy_entries: Self::BUSY_ENTRIES,
            request_bytes: 1_572_864,
            max_learners: 1,
            learner_serves_clients: false,
            corrupt_check_interval: None,
            compact_hash_check_interval: None,
            downgrade_check_interval: Duration::from_secs(5),
            lease_checkpoint_interval: Self::LEASE_CHECKPOINT_INTERVAL,
            initial_corrupt_check: false,
            warning_apply_duration: Duration::from_millis(100),
            features: Vec::new(),
            value_budget_bytes: 512 << 20,
            page_cache_bytes: 12 << 20,
            log_memory_bytes: Self::MAX_LOG_MEMORY_BYTES,
            stalled_log_memory_bytes: Self::MAX_LOG_MEMORY_BYTES,
            log_tail_bytes: Self::LOG_TAIL_BYTES,
            log_keep_time: Self::LOG_KEEP_TIME,
            write_buffer_bytes: Self::MAX_WRITE_BUFFER_BYTES,
            watch_memory_bytes: Self::MAX_WATCH_MEMORY_BYTES,
            simple_token_ttl: Some(Duration::from_secs(300)),
            recent_events_bytes: 2 << 20,
            enable_v2: false,
            v2_history_len: pintle_v2store::DEFAULT_HISTORY_LEN,
            process_id: 0,
            hold_cpu: false,
            raft: RaftOptions::default(),
            storage: StorageOptions::default(),
            compaction: CompactionOptions::default(),
            rejoin: RejoinOptions::default(),
            protections: Protections::default(),
        }
    }

    /// Returns whether a feature gate is on. An unknown one is off.
    pub(crate) fn is_feature_enabled(&self, feature: &str) -> bool {
        self.features.iter().any(|it| it.enabled && it.name == feature)
    }

    /// Returns the time limit of a request: as in etcd, five seconds for the disk plus two election
    /// timeouts.
    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + self.raft.tick * self.raft.election_ticks * 2
    }
}

/// The disk and the clock of a member.
#[derive(Debug, Clone)]
pub struct Environment {
    /// The disk with the files of the member.
    pub disk: Arc<dyn Disk>,
    /// The monotonic and the wall clock.
    pub clock: Arc<dyn Clock>,
}

impl Environment {
    /// Returns the time from which TTLs of the v2 API are counted.
    pub(crate) fn v2_time(&self) -> UnixTime {
        let nanos = self.clock.unix().as_nanos();
        UnixTime(i64::try_from(nanos).unwrap_or(i64::MAX))
    }
}
