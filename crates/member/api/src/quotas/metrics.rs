//! The metrics `pintle_prefix_*`.
//!
//! The guarantee: while auth is enabled, their labels have only text from the quota file, because
//! `/metrics` needs no login. All matches of a `*` then share the series of their rule.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use pintle_node::Node;
use pintle_proto::pintlepb::{PrefixQuota, QuotasResponse};
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{GaugeVec, IntCounterVec, Opts};

use super::QuotaRules;
use super::ledger::quoted;
use crate::metrics::register_metric;

/// The number of the fullest prefixes, or rules, that have metrics.
pub(super) const REPORTED_PREFIXES: usize = 200;

const GAUGES: [(&str, &str); 7] = [
    ("used_bytes", "The size of the keys and values of a prefix."),
    ("limit_bytes", "The limit of the size of a prefix."),
    ("used_keys", "The number of keys of a prefix."),
    ("limit_keys", "The limit of the number of keys of a prefix."),
    ("used_history_bytes", "The size of the old versions of a prefix."),
    ("limit_history_bytes", "The limit of the size of the old versions of a prefix."),
    ("used_ratio", "The highest share of its limits that a prefix uses."),
];
const COUNTERS: [(&str, &str); 2] = [
    ("refused_total", "The number of writes that were refused for the quota of a prefix."),
    ("tolerated_total", "The number of writes beyond a quota that is not enforced."),
];

/// Returns the value of the label `prefix`.
pub(super) fn label(prefix: &[u8]) -> String {
    let text = quoted(prefix);
    text[1..text.len() - 1].to_owned()
}

/// One set of all gauges and counters.
#[derive(Clone)]
pub(super) struct Series {
    gauges: [GaugeVec; GAUGES.len()],
    counters: [IntCounterVec; COUNTERS.len()],
}

impl Series {
    fn new() -> Self {
        let opts = |(end, help): (&str, &str)| Opts::new(format!("pintle_prefix_{end}"), help);
        let valid = "the names of the metrics are valid";
        Self {
            gauges: GAUGES.map(|row| GaugeVec::new(opts(row), &["prefix"]).expect(valid)),
            counters: COUNTERS.map(|row| IntCounterVec::new(opts(row), &["prefix"]).expect(valid)),
        }
    }

    pub(super) fn set_gauges(&self, prefix: &str, quota: &PrefixQuota) {
        let used = quota.used.clone().unwrap_or_default();
        let values = [
            used.bytes as f64,
            quota.max_bytes as f64,
            used.keys as f64,
            quota.max_keys as f64,
            used.history_bytes as f64,
            quota.max_history_bytes as f64,
            quota.percent as f64 / 100.0,
        ];
        for (gauge, value) in self.gauges.iter().zip(values) {
            match value >= 0.0 {
                true => gauge.with_label_values(&[prefix]).set(value),
                false => _ = gauge.remove_label_values(&[prefix]),
            }
        }
    }

    /// Returns whether writes have exceeded the quota since the last call.
    pub(super) fn set_counters(&self, prefix: &str, quota: &PrefixQuota) -> bool {
        let mut has_grown = false;
        for (counter, count) in self.counters.iter().zip([quota.refused, quota.tolerated]) {
            let counter = counter.with_label_values(&[prefix]);
            has_grown |= count > counter.get();
            counter.inc_by(count.saturating_sub(counter.get()));
        }
        has_grown
    }

    pub(super) fn remove(&self, prefix: &str) {
        self.remove_gauges(prefix);
        self.counters.iter().for_each(|counter| _ = counter.remove_label_values(&[prefix]));
    }

    fn remove_gauges(&self, prefix: &str) {
        self.gauges.iter().for_each(|gauge| _ = gauge.remove_label_values(&[prefix]));
    }

    fn add_to_counters(&self, prefix: &str, counts: [u64; 2]) {
        for (counter, count) in self.counters.iter().zip(counts) {
            counter.with_label_values(&[prefix]).inc_by(count);
        }
    }
}

/// The series by prefix and those by rule. Both are kept current, and each scrape gets one set.
pub(super) struct PrefixMetrics {
    pub(super) by_prefix: Series,
    by_rule: Series,
    /// The labels that have gauges in `by_rule`, and the digest of their rules.
    shown_rules: HashSet<String>,
    digest: String,
    /// Keeps the reference of [`Selector`] valid.
    _node: Arc<Node>,
}

impl PrefixMetrics {
    pub(super) fn new(node: &Node) -> Self {
        let (by_prefix, by_rule, node) = (Series::new(), Series::new(), Arc::new(node.clone()));
        let selector = Selector {
            by_prefix: by_prefix.clone(),
            by_rule: by_rule.clone(),
            node: Arc::downgrade(&node),
        };
        register_metric(node.metrics_registry(), Ok(selector));
        Self { by_prefix, by_rule, shown_rules: HashSet::new(), digest: String::new(), _node: node }
    }

    /// Sets the gauges of each rule to its fullest match, and adds the writes beyond its limits.
    pub(super) fn update_rules(
        &mut self,
        survey: &QuotasResponse,
        rules: &QuotaRules,
        excess_writes: HashMap<Bytes, [u64; 2]>,
    ) {
        if self.digest != survey.digest {
            self.digest.clone_from(&survey.digest);
            self.by_rule.counters.iter().for_each(IntCounterVec::reset);
        }
        let mut patterns = HashSet::new();
        let fullest = survey.quotas.iter().filter_map(|quota| {
            let pattern = rules.pattern_of(&quota.used.as_ref()?.prefix, quota.enforced)?;
            patterns.insert(pattern).then(|| (label(pattern), quota))
        });
        let previous = std::mem::take(&mut self.shown_rules);
        for (rule, quota) in fullest.take(REPORTED_PREFIXES) {
            // Labels of very long patterns can be equal.
            if self.shown_rules.insert(rule.clone()) {
                self.by_rule.set_gauges(&rule, quota);
                self.by_rule.add_to_counters(&rule, [0, 0]);
            }
        }
        previous.difference(&self.shown_rules).for_each(|rule| self.by_rule.remove_gauges(rule));
        for (pattern, counts) in excess_writes {
            self.by_rule.add_to_counters(&label(&pattern), counts);
        }
    }
}

/// Chooses the set at each scrape, so that no name is shown once `auth enable` is applied.
#[derive(Clone)]
struct Selector {
    by_prefix: Series,
    by_rule: Series,
    /// Weak, because the node has the registry.
    node: Weak<Node>,
}

impl Collector for Selector {
    fn desc(&self) -> Vec<&Desc> {
        let Series { gauges, counters } = &self.by_rule;
        let of_counters = counters.iter().flat_map(Collector::desc);
        gauges.iter().flat_map(Collector::desc).chain(of_counters).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let shows_names = self.node.upgrade().is_some_and(|node| !node.auth().is_enabled());
        let Series { gauges, counters } = if shows_names { &self.by_prefix } else { &self.by_rule };
        let of_counters = counters.iter().flat_map(Collector::collect);
        gauges.iter().flat_map(Collector::collect).chain(of_counters).collect()
    }
}
