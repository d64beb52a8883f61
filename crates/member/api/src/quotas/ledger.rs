//! The last measured size of each limited prefix, and the writes to it that are in flight.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use pintle_mvcc::{Growth, KeyRange, Reader, Usage};
use pintle_proto::key_range::{prefix_end, with_prefix};
use tokio::time::Instant;

use super::cost::{AccountId, Cost, written_bytes};
use super::rules::{QuotaLimits, QuotaRules};

/// From this share of a limit on, each write needs the exact and current size.
const NEAR_PERCENT: u64 = 90;

/// The rules, and an account for each prefix that was written recently.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) rules: Arc<QuotaRules>,
    /// The result of [`QuotaRules::size_bytes`].
    pub(super) rules_bytes: u64,
    /// Whether the file has become invalid since it had these rules.
    pub(super) is_outdated: bool,
    pub(super) accounts: HashMap<AccountId, Account>,
    /// The sum over the accounts of enforced rules.
    in_flight: Usage,
    /// The reserved costs of writes whose results are unknown.
    pub(super) abandoned: HashMap<AccountId, Usage>,
    /// The refused and the tolerated writes since the last survey, by the pattern of their rule.
    pub(super) excess_writes: HashMap<Bytes, [u64; 2]>,
}

#[derive(Debug, Default)]
pub(super) struct Account {
    /// The usage, and the growth of the store before it was measured.
    pub(super) measured: Option<(Usage, Growth)>,
    /// For a prefix with exceptions: the measured usage with the writes of this member since then,
    /// and the time until which new writes rely on that.
    pub(super) recent: Option<(Usage, Instant)>,
    pub(super) in_flight: Usage,
    pub(super) refused: u64,
    pub(super) tolerated: u64,
}

impl Account {
    /// Returns the usage if all growth of the store since the measurement was in this prefix.
    pub(super) fn most_usage(&self, growth: Growth) -> Option<Usage> {
        self.measured.and_then(|(used, then)| Some(used + growth.since(then)?))
    }
}

impl Ledger {
    pub(super) fn account(&mut self, id: &AccountId) -> &mut Account {
        if !self.accounts.contains_key(id) {
            self.accounts.insert(id.detached(), Account::default());
        }
        self.accounts.get_mut(id).expect("it was inserted")
    }

    /// Returns the size of the writes in flight under all enforced rules.
    pub(super) fn in_flight_bytes(&self) -> u64 {
        written_bytes(self.in_flight)
    }

    /// Returns whether a prefix is far from its limits, even if it alone has grown.
    pub(super) fn is_far(&self, cost: &Cost, growth: Growth) -> bool {
        let account = self.accounts.get(&cost.account_id());
        let most = account.and_then(|it| Some(it.most_usage(growth)? + it.in_flight));
        most.is_some_and(|most| cost.limits.percent(most + cost.added) < NEAR_PERCENT)
    }

    /// Reserves the costs if each prefix is far from its limits.
    pub(super) fn reserve_if_far(&mut self, costs: &[Cost], growth: Growth) -> bool {
        let is_far = costs.iter().all(|cost| self.is_far(cost, growth));
        if is_far {
            self.add_in_flight(costs);
        }
        is_far
    }

    fn add_in_flight(&mut self, costs: &[Cost]) {
        for cost in costs {
            self.account(&cost.account_id()).in_flight += cost.added;
            if cost.limits.is_enforced {
                self.in_flight += cost.added;
            }
        }
    }

    /// Ends the validity of measurements that would refuse a write only with the writes since then.
    /// The costs of those were estimates, which take each update for a new key.
    pub(super) fn expire_doubtful(&mut self, costs: &[Cost], now: Instant) {
        for cost in costs {
            let account = self.account(&cost.account_id());
            let fits = |used| cost.find_excess(used + account.in_flight).is_none();
            if let (Some((measured, _)), Some((used, end))) =
                (account.measured, &mut account.recent)
                && fits(measured)
                && !fits(*used)
            {
                *end = now;
            }
        }
    }

    /// Reserves the costs, or returns the reason of the refusal. `used` has the size of a prefix
    /// without exceptions.
    pub(super) fn reserve(
        &mut self,
        costs: &[Cost],
        used: impl Fn(&Bytes) -> Usage,
    ) -> Result<(), String> {
        for cost in costs {
            let account = self.account(&cost.account_id());
            let used = account.recent.map_or_else(|| used(&cost.prefix), |(used, _)| used);
            let Some(excess) = cost.find_excess(used + account.in_flight) else {
                continue;
            };
            self.count_excess_write(cost);
            if cost.limits.is_enforced {
                return Err(format!(
                    "pintle: quota of prefix {} exceeded: {excess}",
                    quoted(&cost.prefix)
                ));
            }
        }
        self.add_in_flight(costs);
        Ok(())
    }

    /// Counts a write beyond a limit, for its prefix and for its rule.
    fn count_excess_write(&mut self, cost: &Cost) {
        let is_enforced = cost.limits.is_enforced;
        let (refused, tolerated) = (u64::from(is_enforced), u64::from(!is_enforced));
        let account = self.account(&cost.account_id());
        account.refused += refused;
        account.tolerated += tolerated;
        if let Some(pattern) = self.rules.pattern_of(&cost.prefix, is_enforced) {
            let counts = self.excess_writes.entry(pattern.clone()).or_default();
            *counts = [counts[0] + refused, counts[1] + tolerated];
        }
    }

    /// Ends the reservation of a write that has been applied, or never will be.
    pub(super) fn release(&mut self, id: &AccountId, added: Usage) {
        if id.is_enforced {
            self.in_flight = self.in_flight.saturating_sub(added);
        }
        if let Some(account) = self.accounts.get_mut(id) {
            account.in_flight = account.in_flight.saturating_sub(added);
            account.recent.iter_mut().for_each(|(used, _)| *used += added);
        }
    }
}

/// Returns a prefix for a message or a label. Clients choose what a `*` matches, so it is cut.
pub(super) fn quoted(prefix: &[u8]) -> String {
    pintle_proto::json::quote(prefix.get(..256).unwrap_or(prefix))
}

/// Returns the prefixes of a store that have a rule and begin with `within`, in their order.
pub(super) fn find_prefixes(
    store: &Reader,
    rules: &QuotaRules,
    within: &[u8],
    only_enforced: bool,
) -> Vec<Bytes> {
    rules.prefixes(within, only_enforced, &mut |path| store.directories(path).collect())
}

/// Returns each prefix with its rule and its usage: for the enforced rules, or for those on trial.
pub(super) fn measure_each(
    store: &Reader,
    rules: &QuotaRules,
    is_enforced: bool,
) -> impl Iterator<Item = (Bytes, QuotaLimits, Usage)> {
    let prefixes = find_prefixes(store, rules, b"", is_enforced);
    (0..prefixes.len()).filter_map(move |at| {
        let (prefix, later) = (&prefixes[at], &prefixes[at + 1..]);
        let (_, limits) =
            rules.find(prefix, is_enforced).filter(|(_, it)| it.is_enforced == is_enforced)?;
        Some((prefix.clone(), limits, measure(store, prefix, later)))
    })
}

/// Returns the usage of the keys with a prefix that have no more specific rule. `later` has the
/// prefixes with rules that follow it, in their order.
pub(super) fn measure(store: &Reader, prefix: &Bytes, later: &[Bytes]) -> Usage {
    let ((mut from, end), mut used) = (with_prefix(prefix.clone()), Usage::default());
    for exception in later.iter().take_while(|other| other.starts_with(prefix)) {
        if *exception >= from {
            used += store.usage(&KeyRange::Between(from, exception.clone()));
            from = prefix_end(exception);
        }
    }
    used + store.usage(&KeyRange::new(from, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimates_alone_do_not_refuse_a_write() {
        let keys = |keys| Usage { keys, ..Usage::default() };
        let limits =
            QuotaLimits { keys: Some(10), bytes: None, history_bytes: None, is_enforced: true };
        let id = AccountId { prefix: Bytes::new(), is_enforced: true };
        let now = Instant::now();
        let later = now + std::time::Duration::from_secs(1);
        for (measured, estimated, end) in [(1, 1, later), (1, 20, now), (10, 20, later)] {
            let mut ledger = Ledger::default();
            ledger.account(&id).measured = Some((keys(measured), Growth::default()));
            ledger.account(&id).recent = Some((keys(measured), later));
            ledger.release(&id, keys(estimated));
            ledger.expire_doubtful(&[Cost { prefix: Bytes::new(), limits, added: keys(1) }], now);
            assert_eq!(ledger.account(&id).recent.unwrap().1, end);
        }
    }
}
