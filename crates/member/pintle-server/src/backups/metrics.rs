//! The metrics of backups, by target.

use std::sync::{Arc, Weak};

use pintle_targets::TargetUrl;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Gauge, GaugeVec, IntCounter, IntCounterVec, Opts, Registry};

use super::Target;

const GAUGES: [(&str, &str); 9] = [
    ("shipping", "Whether this member uploads to the target, or tries to."),
    ("failing", "Whether the last upload of this member has failed."),
    ("last_timestamp_seconds", "The Unix time of the newest point that this member has shipped."),
    ("last_revision", "The revision of the newest point that this member has shipped."),
    ("pending_bytes", "The size of the applied entries that this member has yet to upload."),
    ("verified_timestamp_seconds", "The Unix time of the last rehearsal without a problem."),
    ("disputed", "Whether this member uploads to a target that its cluster does not own alone."),
    (
        "unreadable",
        "Whether this member has failed to list all its uploads, or to open its newest base.",
    ),
    ("prune_failing", "Whether the last attempt of this member to delete old backups has failed."),
];
const HEALTH_GAUGES: [(&str, &str); 2] = [
    ("restorable_index", "The highest raft index that a restore is known to reach, or 0."),
    ("overdue_seconds", "The time beyond the log interval for which a later entry has waited."),
];
const COUNTERS: [(&str, &str); 4] = [
    ("failures_total", "The number of uploads and prunes that have failed."),
    ("gaps_total", "The number of times that entries were missed, or the target lost objects."),
    ("verify_failures_total", "The number of rehearsals that have failed."),
    ("verify_skips_total", "The number of rehearsals that this member has had to skip."),
];

/// The metrics of all targets.
pub(super) struct Families {
    gauges: [GaugeVec; GAUGES.len()],
    counters: [IntCounterVec; COUNTERS.len()],
}

/// The metrics of one target.
pub(super) struct TargetMetrics {
    pub(super) shipping: Gauge,
    pub(super) failing: Gauge,
    pub(super) last_timestamp: Gauge,
    pub(super) last_revision: Gauge,
    pub(super) pending_bytes: Gauge,
    pub(super) verified_timestamp: Gauge,
    pub(super) disputed: Gauge,
    pub(super) unreadable: Gauge,
    pub(super) prune_failing: Gauge,
    pub(super) failures: IntCounter,
    pub(super) gaps: IntCounter,
    pub(super) verify_failures: IntCounter,
    pub(super) verify_skips: IntCounter,
}

/// The gauges that are read from the supervisor at each scrape. The threads of a target may hang.
#[derive(Clone)]
struct Health {
    targets: Vec<Weak<Target>>,
    gauges: [GaugeVec; HEALTH_GAUGES.len()],
}

fn opts((name, help): (&str, &str)) -> Opts {
    Opts::new(format!("pintle_backup_{name}"), help)
}

/// Adds the metrics that tell how far a restore from each target would get.
pub(super) fn show_health(registry: &Registry, targets: &[Arc<Target>]) {
    let targets = targets.iter().map(Arc::downgrade).collect();
    let [index, overdue] = HEALTH_GAUGES.map(|row| GaugeVec::new(opts(row), &["target"]));
    let health = index.and_then(|index| Ok(Health { targets, gauges: [index, overdue?] }));
    pintle_api::register_metric(registry, health);
}

impl Collector for Health {
    fn desc(&self) -> Vec<&Desc> {
        self.gauges.iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let [index, overdue] = &self.gauges;
        for target in self.targets.iter().filter_map(Weak::upgrade) {
            let (health, labels) =
                (target.node.backups().health(target.id), [target.url.to_string()]);
            index.with_label_values(&labels).set(health.restorable_index.unwrap_or(0) as f64);
            overdue.with_label_values(&labels).set(health.overdue.as_secs_f64());
        }
        self.gauges.iter().flat_map(Collector::collect).collect()
    }
}

impl Families {
    pub(super) fn new(registry: &Registry) -> Self {
        let gauge =
            |row| pintle_api::register_metric(registry, GaugeVec::new(opts(row), &["target"]));
        let counter =
            |row| pintle_api::register_metric(registry, IntCounterVec::new(opts(row), &["target"]));
        Self { gauges: GAUGES.map(gauge), counters: COUNTERS.map(counter) }
    }

    pub(super) fn of_target(&self, url: &TargetUrl) -> TargetMetrics {
        let labels = [url.to_string()];
        let [
            shipping,
            failing,
            last_timestamp,
            last_revision,
            pending_bytes,
            verified_timestamp,
            disputed,
            unreadable,
            prune_failing,
        ] = self.gauges.each_ref().map(|family| family.with_label_values(&labels));
        let [failures, gaps, verify_failures, verify_skips] =
            self.counters.each_ref().map(|family| family.with_label_values(&labels));
        TargetMetrics {
            shipping,
            failing,
            last_timestamp,
            last_revision,
            pending_bytes,
            verified_timestamp,
            disputed,
            unreadable,
            prune_failing,
            failures,
            gaps,
            verify_failures,
            verify_skips,
        }
    }
}
