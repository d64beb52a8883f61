//! A table of data: the metrics of a member, with etcd's names.

use std::sync::OnceLock;

use pintle_state::MemberId;
use prometheus::core::Collector;
use prometheus::{
    Counter, Gauge, GaugeVec, Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge,
    IntGaugeVec, Opts, Registry, exponential_buckets,
};

use crate::observability::request_metrics::RequestDurations;
use crate::observability::v2_metrics::V2Metrics;
use crate::{Feature, SERVER_VERSION};

macro_rules! metrics {
    ($($field:ident: $type:ty = $metric:expr;)*) => {
        /// The metrics of one member, and the registry that has them.
        #[derive(Debug)]
        pub(crate) struct Metrics {
            $(pub(crate) $field: $type,)*
            pub(crate) durations: RequestDurations,
            v2: OnceLock<V2Metrics>,
            pub(crate) registry: Registry,
        }

        impl Default for Metrics {
            fn default() -> Self {
                let registry = Registry::new();
                Self {
                    $($field: register_metric(&registry, $metric),)*
                    durations: RequestDurations::new(&registry),
                    v2: OnceLock::new(),
                    registry,
                }
            }
        }
    };
}

metrics! {
    leader_changes: IntCounter = IntCounter::new("etcd_server_leader_changes_seen_total", "The number of leader changes seen.");
    proposals_failed: IntCounter = IntCounter::new("etcd_server_proposals_failed_total", "The total number of failed proposals seen.");
    slow_applies: IntCounter = IntCounter::new("etcd_server_slow_apply_total", "The total number of slow apply requests (likely overloaded from slow disk).");
    leases_expired: IntCounter = IntCounter::new("etcd_debugging_server_lease_expired_total", "The total number of expired leases.");
    leases_renewed: IntCounter = IntCounter::new("etcd_debugging_lease_renewed_total", "The number of renewed leases seen by the leader.");
    compacted_keys: IntCounter = IntCounter::new("etcd_debugging_mvcc_db_compaction_keys_total", "Total number of db keys compacted.");
    read_index_failed: IntCounter = IntCounter::new("etcd_server_read_indexes_failed_total", "The total number of failed read indexes seen.");
    slow_read_index: IntCounter = IntCounter::new("etcd_server_slow_read_indexes_total", "The total number of pending read indexes not in sync with leader's or timed out read index requests.");
    learners_promoted: IntCounter = IntCounter::new("etcd_server_learner_promote_successes", "The total number of successful learner promotions while this member is leader.");
    ranges: IntCounter = IntCounter::new("etcd_mvcc_range_total", "Total number of ranges seen by this member.");
    puts: IntCounter = IntCounter::new("etcd_mvcc_put_total", "Total number of puts seen by this member.");
    deletes: IntCounter = IntCounter::new("etcd_mvcc_delete_total", "Total number of deletes seen by this member.");
    txns: IntCounter = IntCounter::new("etcd_mvcc_txn_total", "Total number of txns seen by this member.");
    leases_granted: IntCounter = IntCounter::new("etcd_debugging_lease_granted_total", "The total number of granted leases.");
    leases_revoked: IntCounter = IntCounter::new("etcd_debugging_lease_revoked_total", "The total number of revoked leases.");
    heartbeat_failures: IntCounter = IntCounter::new("etcd_server_heartbeat_send_failures_total", "The total number of leader heartbeat send failures (likely overloaded from slow disk).");
    disk_stalls: IntCounter = IntCounter::new("pintle_disk_stalls_total", "The total number of disk stalls.");
    slow_disk_transfers: IntCounter = IntCounter::new("pintle_server_slow_disk_transfers_total", "The total number of leadership transfers that this member has started because of its disk.");
    priority_transfers: IntCounter = IntCounter::new("pintle_server_priority_transfers_total", "The total number of leadership transfers that this member has started to members with a higher --leader-priority.");

    log_lost: IntGauge = IntGauge::new("pintle_server_raft_log_lost", "Whether or not this member has lost a part of its raft log and does not vote. 1 if so, 0 otherwise.");
    pending_sync: IntGauge = IntGauge::new("pintle_disk_pending_sync_milliseconds", "The age of the oldest sync or other disk operation that has not returned yet. 0 if there is none.");
    catch_up_log_bytes: IntGauge = IntGauge::new("pintle_server_catch_up_log_bytes", "The size of the log segments that are kept beyond --max-wals for members that are behind.");
    leader_contact_age: GaugeVec = GaugeVec::new(Opts::new("pintle_server_leader_contact_age_seconds", "The time since a leader last confirmed that this serving learner had all data. Infinite if none has since its start."), &[]);
    catch_up_entries: IntCounter = IntCounter::new("pintle_server_catch_up_entries_total", "The total number of entries that were read from the log on disk for members that are behind.");
    disk_stalled: IntGauge = IntGauge::new("pintle_disk_stalled", "Whether or not a disk operation in progress has exceeded --disk-stall-timeout. 1 if so, 0 otherwise.");
    disk_available_bytes: IntGauge = IntGauge::new("pintle_disk_available_bytes", "The free space on the disk of the data directory, or on that of the log if it is tighter there.");
    cpu_throttled_seconds: Counter = Counter::new("pintle_cpu_throttled_seconds_total", "The time for which a CPU quota has paused the control group of this member since its start.");
    disk_space_low: IntGauge = IntGauge::new("pintle_disk_space_low", "Whether or not a disk of this member is nearly full. 1 if so, 0 otherwise.");
    moves_clients: IntGauge = IntGauge::new("pintle_server_moving_clients", "Whether or not this member sends gRPC clients to other members. 1 if so, 0 otherwise.");
    has_leader: IntGauge = IntGauge::new("etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.");
    is_leader: IntGauge = IntGauge::new("etcd_server_is_leader", "Whether or not this member is a leader. 1 if is, 0 otherwise.");
    is_learner: IntGauge = IntGauge::new("etcd_server_is_learner", "Whether or not this member is a learner. 1 if is, 0 otherwise.");
    proposals_committed: IntGauge = IntGauge::new("etcd_server_proposals_committed_total", "The total number of consensus proposals committed.");
    proposals_applied: IntGauge = IntGauge::new("etcd_server_proposals_applied_total", "The total number of consensus proposals applied.");
    proposals_pending: IntGauge = IntGauge::new("etcd_server_proposals_pending", "The current number of pending proposals to commit.");
    snapshot_applying: IntGauge = IntGauge::new("etcd_server_snapshot_apply_in_progress_total", "1 if the server is applying the incoming snapshot. 0 if none.");
    quota_bytes: IntGauge = IntGauge::new("etcd_server_quota_backend_bytes", "Current backend storage quota size in bytes.");
    quota_used_bytes: IntGauge = IntGauge::new("pintle_quota_used_bytes", "The bytes that count towards the quota.");
    db_size: IntGauge = IntGauge::new("etcd_mvcc_db_total_size_in_bytes", "Total size of the underlying database physically allocated in bytes.");
    db_size_in_use: IntGauge = IntGauge::new("etcd_mvcc_db_total_size_in_use_in_bytes", "Total size of the underlying database logically in use in bytes.");
    defrag_inflight: IntGauge = IntGauge::new("etcd_disk_defrag_inflight", "Whether or not defrag is active on the member. 1 means active, 0 means not.");
    wal_write_bytes: IntGauge = IntGauge::new("etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL.");
    open_reads: IntGauge = IntGauge::new("etcd_mvcc_db_open_read_transactions", "The number of currently open read transactions");
    put_bytes: IntGauge = IntGauge::new("etcd_debugging_mvcc_total_put_size_in_bytes", "The total size of put kv pairs seen by this member.");
    auth_revision: IntGauge = IntGauge::new("etcd_debugging_auth_revision", "The current revision of auth store.");
    keys: IntGauge = IntGauge::new("etcd_debugging_mvcc_keys_total", "Total number of keys.");
    current_revision: IntGauge = IntGauge::new("etcd_debugging_mvcc_current_revision", "The current revision of store.");
    compact_revision: IntGauge = IntGauge::new("etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.");
    watch_streams: IntGauge = IntGauge::new("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.");
    watchers: IntGauge = IntGauge::new("etcd_debugging_mvcc_watcher_total", "Total number of watchers.");
    slow_watchers: IntGauge = IntGauge::new("etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers.");
    pending_events: IntGauge = IntGauge::new("etcd_debugging_mvcc_pending_events_total", "Total number of pending events to be sent.");
    compaction_last: Gauge = Gauge::new("etcd_debugging_mvcc_db_compaction_last", "The unix time of the last db compaction. Resets to 0 on start.");

    wal_fsync: Histogram = histogram("etcd_disk_wal_fsync_duration_seconds", "The latency distributions of fsync called by WAL.", 0.001, 14);
    wal_write: Histogram = histogram("etcd_disk_wal_write_duration_seconds", "The latency distributions of write called by WAL.", 0.001, 14);
    backend_commit: Histogram = histogram("etcd_disk_backend_commit_duration_seconds", "The latency distributions of commit called by backend.", 0.001, 14);
    backend_defrag: Histogram = histogram("etcd_disk_backend_defrag_duration_seconds", "The latency distribution of backend defragmentation.", 0.1, 13);
    backend_snapshot: Histogram = histogram("etcd_disk_backend_snapshot_duration_seconds", "The latency distribution of backend snapshots.", 0.01, 17);
    snap_fsync: Histogram = histogram("etcd_snap_fsync_duration_seconds", "The latency distributions of fsync called by snap.", 0.001, 14);
    snap_marshal: Histogram = histogram("etcd_debugging_snap_save_marshalling_duration_seconds", "The marshalling cost distributions of save called by snapshot.", 0.001, 14);
    snap_save: Histogram = histogram("etcd_debugging_snap_save_total_duration_seconds", "The total latency distributions of save called by snapshot.", 0.001, 14);
    snap_db_fsync: Histogram = histogram("etcd_snap_db_fsync_duration_seconds", "The latency distributions of fsyncing .snap.db file", 0.001, 14);
    snap_db_save: Histogram = histogram("etcd_snap_db_save_total_duration_seconds", "The total latency distributions of v3 snapshot save", 0.1, 10);
    lease_ttls: Histogram = histogram("etcd_debugging_lease_ttl_total", "Bucketed histogram of lease TTLs.", 1.0, 24);
    index_compaction_pause: Histogram = histogram("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", "Bucketed histogram of index compaction pause duration.", 0.5, 14);
    compaction_total: Histogram = histogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "Bucketed histogram of db compaction total duration.", 100.0, 14);
    hash: Histogram = histogram("etcd_mvcc_hash_duration_seconds", "The latency distribution of storage hash operation.", 0.01, 15);
    hash_rev: Histogram = histogram("etcd_mvcc_hash_rev_duration_seconds", "The latency distribution of storage hash by revision operation.", 0.01, 15);
    compaction_pause: Histogram = histogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", "Bucketed histogram of db compaction pause duration.", 1.0, 13);

    version: IntGaugeVec = gauges("etcd_server_version", "Which version is running. 1 for 'server_version' label with current version.", &["server_version"]);
    server_id: IntGaugeVec = gauges("etcd_server_id", "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.", &["server_id"]);
    features: IntGaugeVec = gauges("etcd_server_feature_enabled", "Whether or not a feature is enabled. 1 is enabled, 0 is not.", &["name", "stage"]);
    cluster_version: IntGaugeVec = gauges("etcd_cluster_version", "Which version is running. 1 for 'cluster_version' label with current cluster version", &["cluster_version"]);
    max_cluster_version: IntGaugeVec = gauges("pintle_max_cluster_version", "1 for the 'version' label with the value of --max-cluster-version.", &["version"]);
    known_peers: IntGaugeVec = gauges("etcd_network_known_peers", "The current number of known peers.", &["Local", "Remote"]);
    alarms: IntGaugeVec = gauges("etcd_debugging_server_alarms", "Alarms for every member in cluster. 1 for 'server_id' label with current ID. 2 for 'alarm_type' label with type of this alarm", &["server_id", "alarm_type"]);
    promotions_refused: IntCounterVec = counters("etcd_server_learner_promote_failures", "The total number of failed learner promotions (likely learner not ready) while this member is leader.", &["Reason"]);
}

impl Metrics {
    /// Sets the metrics of version, member id and features, which do not change.
    pub(crate) fn set_member_info(&self, id: u64, features: &[Feature]) {
        self.version.with_label_values(&[SERVER_VERSION]).set(1);
        self.server_id.with_label_values(&[MemberId(id).to_string().as_str()]).set(1);
        for Feature { name, stage, enabled } in features {
            self.features.with_label_values(&[*name, *stage]).set(i64::from(*enabled));
        }
    }

    /// Returns the metrics of the v2 API, which are shown from the first call on.
    pub(crate) fn v2(&self) -> &V2Metrics {
        self.v2.get_or_init(|| V2Metrics::new(&self.registry))
    }

    /// Counts a request in `etcd_server_proposals_pending` until the result is dropped. Unlike in
    /// etcd, requests that wait for a leader count, too.
    pub(crate) fn pending_proposal(&self) -> PendingProposal<'_> {
        self.proposals_pending.inc();
        PendingProposal(&self.proposals_pending)
    }
}

/// A request that counts as pending.
pub(crate) struct PendingProposal<'a>(&'a IntGauge);

impl Drop for PendingProposal<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Adds a new metric to a registry, and returns it. Panics if its name is invalid or taken.
pub fn register_metric<M: Collector + Clone + 'static>(
    registry: &Registry,
    metric: prometheus::Result<M>,
) -> M {
    let metric = metric.expect("name, labels and buckets are valid");
    registry.register(Box::new(metric.clone())).expect("the name is registered once");
    metric
}

/// Returns the options of a histogram with `count` buckets, whose limits double from `start` on.
pub(crate) fn histogram_opts(name: &str, help: &str, start: f64, count: usize) -> HistogramOpts {
    let buckets = exponential_buckets(start, 2.0, count).expect("start and count are positive");
    HistogramOpts::new(name, help).buckets(buckets)
}

fn histogram(name: &str, help: &str, start: f64, count: usize) -> prometheus::Result<Histogram> {
    Histogram::with_opts(histogram_opts(name, help, start, count))
}

fn gauges(name: &str, help: &str, labels: &[&str]) -> prometheus::Result<IntGaugeVec> {
    IntGaugeVec::new(Opts::new(name, help), labels)
}

fn counters(name: &str, help: &str, labels: &[&str]) -> prometheus::Result<IntCounterVec> {
    IntCounterVec::new(Opts::new(name, help), labels)
}
