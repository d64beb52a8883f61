//! Keeps a prefix from taking the last space of the store with what its rule does not limit.
//!
//! That is its history if the rule has no `history-bytes`, and everything if the rule is on trial
//! inside an enforced one. The prefix is refused once that is several times the free space. So
//! nothing changes while the store has room, and then the largest prefix is the first to stop.

use std::sync::Arc;

use pintle_mvcc::Usage;

use super::Quotas;
use super::cost::Cost;
use super::ledger::quoted;

const TIMES_FREE_SPACE: u64 = 4;
/// A commit copies the last leaf of the db file, which can have this many values of any size.
const COPIED_VALUES: u64 = 4;

/// Returns the space that is kept for others, also if many small prefixes fill the store together.
fn reserve(quota: u64) -> u64 {
    (quota / 16).min(4 << 20)
}

impl Quotas {
    /// Returns the reason for refusing a write whose costs are reserved, if there is one.
    pub(super) async fn find_lack_of_space(
        &self,
        costs: &[Cost],
    ) -> Result<Option<String>, pintle_node::Error> {
        for cost @ Cost { prefix, limits, added } in costs {
            let Some((free, quota)) = self.node.status().free_quota_bytes() else { break };
            let in_flight = self.ledger().account(prefix).in_flight.total_bytes();
            let copied = COPIED_VALUES * added.bytes.max(added.history_bytes);
            let most = free
                .saturating_sub(in_flight + copied + reserve(quota))
                .saturating_mul(TIMES_FREE_SPACE);
            if most >= quota || (limits.is_enforced && limits.history_bytes.is_some()) {
                continue;
            }
            let rules = Arc::clone(&self.ledger().rules);
            if !rules.has_enforced_limit(prefix) {
                continue;
            }
            self.measure(&rules, std::slice::from_ref(cost)).await?;
            let mut ledger = self.ledger();
            let account = ledger.account(prefix);
            let used = account.measured.map_or(Usage::default(), |(used, _)| used);
            let (unlimited, what, first_step) = match limits.is_enforced {
                true => (used.history_bytes, "old versions", ""),
                false => (used.total_bytes(), "keys and old versions", "delete keys and "),
            };
            // Inside the reserve, this also stops a prefix that has no history yet.
            if unlimited >= most {
                account.refused += 1;
                return Ok(Some(format!(
                    "pintle: quota of prefix {} exceeded: the store has no room for more {what}; \
                     {first_step}compact the store, shorten its retention, or raise \
                     --quota-backend-bytes",
                    quoted(prefix)
                )));
            }
        }
        Ok(None)
    }
}
