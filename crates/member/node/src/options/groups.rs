//! The groups of options that the configuration of a member fills directly.

use std::time::Duration;

use pintle_state::Version;

/// The options of raft and its log.
#[derive(Debug, Clone, Copy)]
pub struct RaftOptions {
    /// `--heartbeat-interval`.
    pub tick: Duration,
    /// `--election-timeout`, in ticks.
    pub election_ticks: u32,
    /// `--initial-election-tick-advance`.
    pub initial_election_tick_advance: bool,
    /// `--pre-vote`.
    pub pre_vote: bool,
    /// `--leader-priority`.
    pub leader_priority: i64,
    /// `--max-cluster-version`.
    pub max_cluster_version: Option<Version>,
    /// `--strict-reconfig-check`.
    pub strict_reconfig_check: bool,
    /// `--snapshot-count`.
    pub snapshot_count: u64,
    /// `--snapshot-catchup-entries`.
    pub catchup_entries: u64,
    /// `--catch-up-log-bytes`; `None` if it follows from the size of the db file.
    pub catch_up_log_bytes: Option<u64>,
    /// `--max-snapshots`, 0 for all.
    pub max_snapshots: usize,
    /// `--max-wals`, 0 for all.
    pub max_wals: usize,
}

impl Default for RaftOptions {
    fn default() -> Self {
        Self {
            tick: Duration::from_millis(100),
            election_ticks: 10,
            initial_election_tick_advance: true,
            pre_vote: true,
            leader_priority: 0,
            max_cluster_version: None,
            strict_reconfig_check: true,
            snapshot_count: 10_000,
            catchup_entries: 5000,
            catch_up_log_bytes: None,
            max_snapshots: 5,
            max_wals: 5,
        }
    }
}

/// The options of the db file.
#[derive(Debug, Clone, Copy)]
pub struct StorageOptions {
    /// `--quota-backend-bytes`: 0 for the default of 2 GiB, negative for none.
    pub quota_bytes: i64,
    /// Whether the member disarms its NOSPACE alarm once there is space again.
    pub disarm_when_space: bool,
    /// `--backend-batch-interval`.
    pub batch_interval: Duration,
    /// `--backend-batch-limit`.
    pub batch_limit: usize,
    /// Whether a few changes may wait for longer, because the user has set neither of these.
    pub defers_commits: bool,
    /// `--unsafe-no-fsync`.
    pub no_fsync: bool,
}

impl Default for StorageOptions {
    fn default() -> Self {
        Self {
            quota_bytes: 0,
            disarm_when_space: false,
            batch_interval: Duration::from_millis(100),
            batch_limit: 10_000,
            defers_commits: false,
            no_fsync: false,
        }
    }
}

/// The options of compactions.
#[derive(Debug, Clone, Copy)]
pub struct CompactionOptions {
    /// `--auto-compaction-mode` and `--auto-compaction-retention`.
    pub auto: AutoCompaction,
    /// `--compaction-batch-limit`.
    pub batch_limit: usize,
    /// `--compaction-sleep-interval`.
    pub pause: Duration,
    /// `--compaction-scan`; `None` for `auto`.
    pub scan: Option<bool>,
}

impl Default for CompactionOptions {
    fn default() -> Self {
        Self {
            auto: AutoCompaction::Off,
            batch_limit: 1000,
            pause: Duration::from_millis(10),
            scan: None,
        }
    }
}

/// The options with which a member returns to its cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RejoinOptions {
    /// `--auto-rejoin`.
    pub is_automatic: bool,
    /// `--rejoin-if-removed`.
    pub if_removed: bool,
    /// `--rejoin-delay`.
    pub delay: Duration,
    /// `--rejoin-delay-at-start`.
    pub delay_at_start: bool,
    /// `--strict-membership`.
    pub strict_membership: bool,
}

/// Mode and retention, from `--auto-compaction-mode` and `--auto-compaction-retention`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AutoCompaction {
    /// No automatic compaction.
    Off,
    /// Keep the revisions of this period.
    Periodic(Duration),
    /// Keep this many revisions.
    Revision(i64),
}

/// The protections of a member against sick disks and damaged data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Protections {
    /// `--disk-stall-timeout`; `None` turns the detection off.
    pub disk_stall_timeout: Option<Duration>,
    /// `--slow-leader-transfer`.
    pub slow_leader_transfer: bool,
    /// `--move-clients`.
    pub move_clients: bool,
    /// `--disk-space-warning`.
    pub disk_space_warning: bool,
    /// `--data-checksums`.
    pub data_checksums: bool,
    /// `--scrub-interval`; `None` for never.
    pub scrub_interval: Option<Duration>,
    /// `--history-check`.
    pub history_check: bool,
}

impl Default for Protections {
    fn default() -> Self {
        Self {
            disk_stall_timeout: Some(crate::Options::DISK_STALL_TIMEOUT),
            slow_leader_transfer: true,
            move_clients: false,
            disk_space_warning: true,
            data_checksums: true,
            scrub_interval: Some(Duration::from_secs(24 * 3600)),
            history_check: true,
        }
    }
}
