//! Checks a write against the store's free space. `spare` decides, and this file measures as much
//! as the decision needs: nothing while the store has room for all rules.

use std::sync::Arc;
use std::time::Duration;

use pintle_mvcc::{Reader, Usage};
use pintle_node::{Error, StoreSpace};
use pintle_proto::etcdserverpb::InternalRaftRequest;
use tokio::time::Instant;

use super::Quotas;
use super::cost::{self, Cost, written_bytes};
use super::ledger::{measure_each, quoted};
use super::spare::{Demand, needs_commit};

const NO_SPARE_SPACE: &str = "with its old versions it exceeds its rule, and the store has no \
    spare space; compact the store, shorten its retention, or have the limit raised";
const STORE_IS_FULL: &str = "the store is nearly full; delete keys and compact the store, or \
    raise --quota-backend-bytes";

/// A measurement of all rules is reused for this many times as long as it took, and at most for a
/// second.
const REUSE_FACTOR: u32 = 20;

impl Quotas {
    /// Returns whether a write whose costs are reserved fits even if no rule is used at all.
    pub(super) fn has_ample_space(&self, costs: &[Cost]) -> bool {
        if costs.is_empty() {
            return true;
        }
        let (demand, rules_bytes) = (self.whole_demand(costs), self.ledger().rules_bytes);
        self.node.status().store_space().is_none_or(|it| demand.fits_beyond_rule(it, rules_bytes))
    }

    /// Returns the demand of a write on the spare space, for which all prefixes compete.
    fn whole_demand(&self, costs: &[Cost]) -> Demand {
        let enforced = costs.iter().filter(|it| it.limits.is_enforced);
        let bytes = enforced.map(|it| written_bytes(it.added)).sum();
        Demand { bytes, in_flight_bytes: self.ledger().in_flight_bytes().max(bytes) }
    }

    /// Returns the reason for refusing a write whose costs are reserved, if there is one.
    pub(super) async fn find_lack_of_space(
        &self,
        request: &InternalRaftRequest,
        reserved: &[Cost],
    ) -> Result<Option<String>, Error> {
        // The store grows by the new values, whatever they replace.
        let costs = self.costs(request, cost::estimate);
        for cost in costs.iter().filter(|it| it.limits.is_enforced) {
            let id = cost.account_id();
            let own: Usage =
                reserved.iter().filter(|it| it.account_id() == id).map(|it| it.added).sum();
            let others = self.ledger().account(&id).in_flight.saturating_sub(own);
            let bytes = written_bytes(cost.added);
            let demand = Demand { bytes, in_flight_bytes: bytes + written_bytes(others) };
            let (fits, reason) = if self.is_within_rule(cost, demand).await? {
                let rules_bytes = self.ledger().rules_bytes;
                let fits = |store| demand.fits_within_rule(store, rules_bytes);
                (self.check_store(fits).await?, STORE_IS_FULL)
            } else {
                let unused_bytes = self.unused_bytes().await?;
                let fits = |store| self.whole_demand(&costs).fits_beyond_rule(store, unused_bytes);
                (self.check_store(fits).await?, NO_SPARE_SPACE)
            };
            if !fits {
                self.ledger().account(&id).refused += 1;
                let prefix = quoted(&cost.prefix);
                return Ok(Some(format!("pintle: quota of prefix {prefix} exceeded: {reason}")));
            }
        }
        Ok(None)
    }

    async fn is_within_rule(&self, cost: &Cost, demand: Demand) -> Result<bool, Error> {
        let others_bytes = demand.in_flight_bytes - demand.bytes;
        let fits = |used: Usage| {
            used.total_bytes() + demand.in_flight_bytes <= cost.limits.size_bytes()
                || used.history_bytes + others_bytes <= cost.limits.least_history_bytes()
        };
        let (id, growth) = (cost.account_id(), self.node.reads().with_store(Reader::growth));
        if self.ledger().account(&id).most_usage(growth).is_some_and(fits) {
            return Ok(true);
        }
        let rules = Arc::clone(&self.ledger().rules);
        self.measure(&rules, std::slice::from_ref(cost)).await?;
        Ok(self.ledger().account(&id).measured.is_none_or(|(used, _)| fits(used)))
    }

    /// Returns whether the store's space satisfies `fits`, after a commit if that may help.
    async fn check_store(&self, fits: impl Fn(StoreSpace) -> bool) -> Result<bool, Error> {
        let store = || self.node.status().store_space();
        if store().is_some_and(|store| needs_commit(store, &fits)) {
            let commit = self.node.maintenance().flush();
            let commit = tokio::time::timeout(self.node.request_timeout(), commit);
            commit.await.map_err(|_| Error::Timeout)??;
        }
        Ok(store().is_none_or(fits))
    }

    /// Returns the sum of what the enforced rules have not used yet. A compaction raises it at any
    /// time, so a measurement is reused only as far as its cost demands.
    pub(super) async fn unused_bytes(&self) -> Result<u64, Error> {
        let asked_at = Instant::now();
        let mut last = Arc::clone(&self.last_unused_bytes).lock_owned().await;
        if let Some((bytes, _)) = last.filter(|(_, until)| *until > asked_at) {
            return Ok(bytes);
        }
        let rules = Arc::clone(&self.ledger().rules);
        let store = self.node.reads().with_store(Reader::clone);
        let measure = move || {
            let begun = Instant::now();
            let unused = measure_each(&store, &rules, true)
                .map(|(_, limits, used)| limits.unused_bytes(used));
            let bytes = unused.fold(rules.new_match_bytes(), u64::saturating_add);
            let reuse = (begun.elapsed() * REUSE_FACTOR).min(Duration::from_secs(1));
            *last = Some((bytes, Instant::now() + reuse));
            bytes
        };
        self.node.run_blocking(measure).await
    }
}
