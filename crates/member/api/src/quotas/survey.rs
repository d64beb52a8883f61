//! The state of all limited prefixes, for `quota status`, the metrics and the log.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use pintle_mvcc::{Reader, Usage};
use pintle_node::Node;
use pintle_proto::pintlepb::{PrefixQuota, QuotasResponse};
use prometheus::IntGauge;
use tokio::time::Instant;

use super::cost::AccountId;
use super::ledger::measure_each;
use super::metrics::{PrefixMetrics, REPORTED_PREFIXES, label};
use super::spare::spare_bytes;
use super::{QuotaRules, Quotas, usage_message};
use crate::metrics::register_metric;

/// The number of accounts from which on idle ones are dropped.
const KEPT_ACCOUNTS: usize = 10_000;
/// A write may still need a measurement for this long.
const KEPT_TIME: Duration = Duration::from_secs(10);
const WARNING_PERCENT: u64 = 80;
/// The time after which a warning about a prefix is repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);
/// The pause between two surveys is at least this long, and twenty times as long as one takes.
const MIN_PAUSE: Duration = Duration::from_secs(1);

impl Quotas {
    /// Returns the survey with the store's spare space.
    pub(crate) async fn status(&self) -> Result<QuotasResponse, pintle_node::Error> {
        let (mut survey, unused_bytes) = (self.survey().await?, self.unused_bytes().await?);
        if let Some(store) = self.node.status().store_space() {
            survey.store_bytes = store.quota_bytes;
            survey.spare_bytes = spare_bytes(store, unused_bytes);
        }
        Ok(survey)
    }

    /// Returns all prefixes with a rule, the fullest first.
    async fn survey(&self) -> Result<QuotasResponse, pintle_node::Error> {
        let turn = Arc::clone(&self.survey_turn).lock_owned().await;
        let rules = Arc::clone(&self.ledger().rules);
        let store = self.node.reads().with_store(Reader::clone);
        let measured =
            self.node.run_blocking(move || (rules.digest(), measure_all(&store, &rules), turn));
        let (digest, mut quotas, _) = measured.await?;
        for quota in &mut quotas {
            let prefix = quota.used.clone().unwrap_or_default().prefix;
            let id = AccountId { prefix, is_enforced: quota.enforced };
            if let Some(account) = self.ledger().accounts.get(&id) {
                (quota.refused, quota.tolerated) = (account.refused, account.tolerated);
            }
        }
        let outdated = self.ledger().is_outdated;
        Ok(QuotasResponse { digest, outdated, quotas, ..QuotasResponse::default() })
    }

    /// Keeps the metrics current, and warns of full prefixes.
    pub(super) async fn report(&self) -> ! {
        let mut report = Report::new(&self.node);
        loop {
            let begun = Instant::now();
            if let Ok(survey) = self.survey().await {
                report.warn_of_sum(&survey, self.node.status().response().db_size_quota);
                let rules = Arc::clone(&self.ledger().rules);
                let excess_writes = std::mem::take(&mut self.ledger().excess_writes);
                report.metrics.update_rules(&survey, &rules, excess_writes);
                report.update(survey);
            }
            self.drop_idle_accounts(&report);
            tokio::time::sleep((begun.elapsed() * 20).max(MIN_PAUSE)).await;
        }
    }

    fn drop_idle_accounts(&self, report: &Report) {
        let accounts = &mut self.ledger().accounts;
        if accounts.len() > KEPT_ACCOUNTS {
            accounts.retain(|id, it| {
                let has_counts = it.refused + it.tolerated > 0;
                it.in_flight != Usage::default()
                    || it.recent.is_some_and(|(_, end)| end.elapsed() < KEPT_TIME)
                    || (has_counts && report.warnings.contains_key(&label(&id.prefix)))
            });
        }
    }
}

fn measure_all(store: &Reader, rules: &QuotaRules) -> Vec<PrefixQuota> {
    let signed = |limit: Option<u64>| limit.map_or(-1, |it| i64::try_from(it).unwrap_or(i64::MAX));
    let prefixes = measure_each(store, rules, true).chain(measure_each(store, rules, false));
    let quotas = prefixes.map(|(prefix, limits, used)| PrefixQuota {
        used: Some(usage_message((prefix, used))),
        max_keys: signed(limits.keys),
        max_bytes: signed(limits.bytes),
        max_history_bytes: signed(limits.history_bytes),
        percent: limits.percent(used),
        enforced: limits.is_enforced,
        ..PrefixQuota::default()
    });
    let mut quotas: Vec<_> = quotas.collect();
    quotas.sort_by_key(|it| Reverse((it.percent, it.used.as_ref().map(|used| used.bytes))));
    quotas
}

/// The metrics, and the warnings that were logged.
struct Report {
    metrics: PrefixMetrics,
    is_file_valid: IntGauge,
    /// The labels that have metrics, each with the times of its two kinds of warnings.
    warnings: HashMap<String, [Option<Instant>; 2]>,
    /// The digest of the rules whose limits were found to exceed the space of the store.
    oversized_rules: String,
}

impl Report {
    fn new(node: &Node) -> Self {
        let registry = node.metrics_registry();
        let is_valid =
            IntGauge::new("pintle_quota_file_valid", "Whether --quota-file can be used.");
        Self {
            metrics: PrefixMetrics::new(node),
            is_file_valid: register_metric(registry, is_valid.inspect(|gauge| gauge.set(1))),
            warnings: HashMap::new(),
            oversized_rules: String::new(),
        }
    }

    fn update(&mut self, survey: QuotasResponse) {
        self.is_file_valid.set((!survey.outdated).into());
        let series = &self.metrics.by_prefix;
        let mut previous = std::mem::take(&mut self.warnings);
        for quota in survey.quotas.iter().take(REPORTED_PREFIXES) {
            let prefix = quota.used.as_ref().map(|used| label(&used.prefix)).unwrap_or_default();
            // Labels of very long prefixes can be equal, and a prefix can have a trial as its
            // second rule. The gauges show the fuller one.
            if self.warnings.contains_key(&prefix) {
                series.set_counters(&prefix, quota);
                continue;
            }
            series.set_gauges(&prefix, quota);
            let kinds = [
                (quota.percent >= WARNING_PERCENT, "a prefix has nearly used up its quota"),
                (series.set_counters(&prefix, quota), "writes exceed the quota of a prefix"),
            ];
            let mut times = previous.remove(&prefix).unwrap_or_default();
            for ((applies, text), last) in kinds.into_iter().zip(&mut times) {
                if applies && last.is_none_or(|last| last.elapsed() > WARNING_INTERVAL) {
                    *last = Some(Instant::now());
                    let PrefixQuota { percent, enforced, .. } = quota;
                    tracing::warn!(
                        prefix,
                        percent,
                        enforced,
                        remedy = "see `pintle quota status`",
                        "{text}"
                    );
                }
            }
            self.warnings.insert(prefix, times);
        }
        previous.keys().for_each(|prefix| series.remove(prefix));
    }

    fn warn_of_sum(&mut self, survey: &QuotasResponse, backend_bytes: i64) {
        let limits = survey.quotas.iter().flat_map(|it| [it.max_bytes, it.max_history_bytes]);
        let sum = limits.filter(|limit| *limit > 0).fold(0, i64::saturating_add);
        if (0..sum).contains(&backend_bytes) && self.oversized_rules != survey.digest {
            self.oversized_rules.clone_from(&survey.digest);
            tracing::warn!(
                "sum-of-limits" = pintle_goformat::human_bytes(sum.unsigned_abs()),
                "quota-size" = pintle_goformat::human_bytes(backend_bytes.unsigned_abs()),
                "the quotas of the prefixes add up to more than --quota-backend-bytes, so together \
                 they can still fill the store"
            );
        }
    }
}
