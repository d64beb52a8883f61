//! The metrics of the v2 API, with the names of etcd. They exist only with `--enable-v2`.

use std::sync::Mutex;

use pintle_env::Unpoisoned as _;
use pintle_v2store::Stats;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};

use crate::observability::metrics::register_metric;

/// The metrics of the v2 API. All but the first follow [`Stats`].
#[derive(Debug)]
pub(crate) struct V2Metrics {
    /// Watches that clients have begun, also refused ones.
    pub(crate) watch_requests: IntCounter,
    reads: IntCounterVec,
    failed_reads: IntCounterVec,
    writes: IntCounterVec,
    failed_writes: IntCounterVec,
    expires: IntCounter,
    watchers: IntGauge,
    /// Held during a refresh, which reads and then changes the counters.
    refreshing: Mutex<()>,
}

impl V2Metrics {
    pub(crate) fn new(registry: &Registry) -> Self {
        let counter = |name, help| register_metric(registry, IntCounter::new(name, help));
        let counters = |name, help| {
            register_metric(registry, IntCounterVec::new(Opts::new(name, help), &["action"]))
        };
        let gauge = |name, help| register_metric(registry, IntGauge::new(name, help));
        Self {
            watch_requests: counter(
                "etcd_debugging_store_watch_requests_total",
                "Total number of incoming watch requests (new or reestablished).",
            ),
            reads: counters(
                "etcd_debugging_store_reads_total",
                "Total number of reads action by (get/getRecursive), local to this member.",
            ),
            failed_reads: counters(
                "etcd_debugging_store_reads_failed_total",
                "Failed read actions by (get/getRecursive), local to this member.",
            ),
            writes: counters(
                "etcd_debugging_store_writes_total",
                "Total number of writes (e.g. set/compareAndDelete) seen by this member.",
            ),
            failed_writes: counters(
                "etcd_debugging_store_writes_failed_total",
                "Failed write actions (e.g. set/compareAndDelete), seen by this member.",
            ),
            expires: counter("etcd_debugging_store_expires_total", "Total number of expired keys."),
            watchers: gauge("etcd_debugging_store_watchers", "Count of currently active watchers."),
            refreshing: Mutex::new(()),
        }
    }

    /// Updates all metrics.
    pub(crate) fn refresh(&self, stats: &Stats) {
        let _refreshing = self.refreshing.lock().unpoisoned();
        let set_action =
            |all: &IntCounterVec, failed: &IntCounterVec, action, successes, failures| {
                set(&all.with_label_values(&[action]), successes + failures);
                set(&failed.with_label_values(&[action]), failures);
            };
        set_action(&self.reads, &self.failed_reads, "get", stats.gets_success, stats.gets_fail);
        for (action, successes, failures) in [
            ("set", stats.sets_success, stats.sets_fail),
            ("create", stats.create_success, stats.create_fail),
            ("update", stats.update_success, stats.update_fail),
            ("delete", stats.delete_success, stats.delete_fail),
            ("compareAndSwap", stats.compare_and_swap_success, stats.compare_and_swap_fail),
            ("compareAndDelete", stats.compare_and_delete_success, stats.compare_and_delete_fail),
        ] {
            set_action(&self.writes, &self.failed_writes, action, successes, failures);
        }
        set(&self.expires, stats.expire_count);
        self.watchers.set(i64::try_from(stats.watchers).unwrap_or(i64::MAX));
    }
}

/// Sets a counter. A snapshot from another member can have a smaller number, which Prometheus takes
/// for a restart.
fn set(counter: &IntCounter, value: u64) {
    if value < counter.get() {
        counter.reset();
    }
    counter.inc_by(value - counter.get());
}
