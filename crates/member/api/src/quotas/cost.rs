//! The space that a request may add to each prefix, and whether that is allowed. This is pure.

use bytes::Bytes;
use pintle_goformat::human_bytes;
use pintle_mvcc::Usage;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest, TxnRequest};

use super::rules::{QuotaLimits, QuotaRules};

/// Updates of existing keys may use this part of a limit beyond it. Kubernetes deletes an object by
/// updating it first.
const UPDATE_MARGIN_DIVISOR: u64 = 10;

/// A prefix under one rule. It has two accounts if `/a/` is on trial and `/*/` is enforced.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct AccountId {
    pub(super) prefix: Bytes,
    pub(super) is_enforced: bool,
}

impl AccountId {
    /// Returns a copy to be stored. A slice of a key would keep its whole request in memory.
    pub(super) fn detached(&self) -> Self {
        Self { prefix: Bytes::copy_from_slice(&self.prefix), ..*self }
    }
}

/// The cost of a request for one prefix.
#[derive(Debug)]
pub(super) struct Cost {
    pub(super) prefix: Bytes,
    pub(super) limits: QuotaLimits,
    pub(super) added: Usage,
}

/// Returns the cost of a put as a new key, and as an update too. That needs no lookup.
pub(super) fn estimate(put: &PutRequest) -> Usage {
    let bytes = (put.key.len() + put.value.len()) as u64;
    Usage { keys: 1, bytes, history_bytes: bytes + Usage::VERSION_BYTES }
}

/// Returns the size of the keys and values of puts with these costs, which [`estimate`] has twice.
pub(super) fn written_bytes(costs: Usage) -> u64 {
    costs.bytes.max(costs.history_bytes.saturating_sub(costs.keys * Usage::VERSION_BYTES))
}

/// Returns the cost of a put, given the usage of its key.
pub(super) fn exact(put: &PutRequest, old: Usage) -> Usage {
    let history_bytes = old.bytes + old.keys * Usage::VERSION_BYTES;
    Usage { history_bytes, ..estimate(put).saturating_sub(old) }
}

/// Returns the cost of a put that stores the old value again. By then, that value may have grown by
/// the writes to its prefix that are in flight.
pub(super) fn of_kept_value(old: Usage, in_flight: Usage) -> Usage {
    Usage { history_bytes: old.bytes + in_flight.bytes + Usage::VERSION_BYTES, ..Usage::default() }
}

/// Returns whether this is the revision that kube-apiserver puts before it compacts. If a full
/// history refused it, the compaction that frees the history would never come.
fn precedes_compaction(put: &PutRequest) -> bool {
    put.key == "compact_rev_key" && (1..=20).contains(&put.value.len())
}

/// Returns the costs of a request for the prefixes that have limits. `of_put` gets a put and its
/// account.
pub(super) fn of_request(
    request: &InternalRaftRequest,
    rules: &QuotaRules,
    of_put: impl Fn(&PutRequest, &AccountId) -> Usage,
) -> Vec<Cost> {
    let cost = |put: &PutRequest| {
        let limited = rules
            .find_all(&put.key)
            .filter(|(_, it)| !it.is_unlimited() && !precedes_compaction(put));
        let costs = limited.map(|(len, limits)| {
            let id = AccountId { prefix: put.key.slice(..len), is_enforced: limits.is_enforced };
            Cost { added: of_put(put, &id), prefix: id.prefix, limits }
        });
        costs.collect()
    };
    match &request.txn {
        Some(txn) => of_txn(txn, &cost),
        None => request.put.as_ref().map(cost).unwrap_or_default(),
    }
}

/// Each prefix gets the cost of the branch that is dearer for it.
fn of_txn(txn: &TxnRequest, cost: &impl Fn(&PutRequest) -> Vec<Cost>) -> Vec<Cost> {
    let [mut success, failure] = [&txn.success, &txn.failure].map(|ops| {
        let mut costs = Vec::new();
        for op in ops {
            match &op.request {
                Some(Request::RequestPut(put)) => costs.extend(cost(put)),
                Some(Request::RequestTxn(txn)) => {
                    costs.extend(pintle_proto::descend(|| of_txn(txn, cost)))
                }
                _ => {}
            }
        }
        merge(costs, |one, other| one + other)
    });
    success.extend(failure);
    merge(success, Usage::max)
}

fn merge(mut costs: Vec<Cost>, combine: fn(Usage, Usage) -> Usage) -> Vec<Cost> {
    costs.sort_by_key(Cost::account_id);
    costs.dedup_by(|later, earlier| {
        let is_same = later.account_id() == earlier.account_id();
        if is_same {
            earlier.added = combine(earlier.added, later.added);
        }
        is_same
    });
    costs
}

impl Cost {
    pub(super) fn account_id(&self) -> AccountId {
        AccountId { prefix: self.prefix.clone(), is_enforced: self.limits.is_enforced }
    }

    /// Describes the limit that this cost would exceed. A write that adds no key and no byte is
    /// limited only by the history. The text has no size, because the caller may only be a writer.
    pub(super) fn find_excess(&self, used: Usage) -> Option<String> {
        let (Self { limits, added, .. }, after) = (self, used + self.added);
        let exceeded = |amount: u64, limit: Option<u64>| {
            let margin = if added.keys == 0 { limit? / UPDATE_MARGIN_DIVISOR } else { 0 };
            limit.filter(|limit| amount > limit.saturating_add(margin))
        };
        let remedy = "delete keys, or have the limit raised";
        if let Some(limit) = exceeded(after.keys, limits.keys).filter(|_| added.keys > 0) {
            return Some(format!(
                "it may have {limit} keys, and this write adds {}; {remedy}",
                added.keys
            ));
        }
        if let Some(limit) = exceeded(after.bytes, limits.bytes).filter(|_| added.bytes > 0) {
            let [limit, added] = [limit, added.bytes].map(human_bytes);
            return Some(format!("it may use {limit}, and this write adds {added}; {remedy}"));
        }
        // Without its own cost, so that even the largest value can be replaced after a compaction.
        let limit = human_bytes(exceeded(used.history_bytes, limits.history_room(used))?);
        Some(format!(
            "its old versions may use {limit}; compact the store, or shorten its retention"
        ))
    }
}

#[cfg(test)]
mod tests {
    use pintle_proto::etcdserverpb::RequestOp;

    use super::*;

    const LIMITS: QuotaLimits = QuotaLimits {
        keys: Some(10),
        bytes: Some(1000),
        history_bytes: Some(100),
        is_enforced: true,
    };

    fn usage([keys, bytes, history_bytes]: [u64; 3]) -> Usage {
        Usage { keys, bytes, history_bytes }
    }

    #[test]
    fn updates_have_a_margin_and_may_always_shrink() {
        for (used, added, is_allowed) in [
            ([9, 900, 100], [1, 100, 0], true),
            ([10, 0, 0], [1, 1, 0], false),
            ([0, 1000, 0], [1, 1, 0], false),
            ([0, 0, 1100], [1, 1, 0], true),
            ([0, 0, 1101], [1, 1, 0], false),
            ([99, 1000, 110], [0, 100, 500], true),
            ([1, 1000, 0], [0, 101, 0], false),
            ([99, 9000, 0], [0, 0, 50], true),
            ([1, 1000, 111], [0, 0, 1], false),
        ] {
            let cost = Cost { prefix: Bytes::new(), limits: LIMITS, added: usage(added) };
            assert_eq!(cost.find_excess(usage(used)).is_none(), is_allowed, "{used:?} {added:?}");
        }
    }

    #[test]
    fn a_put_that_keeps_its_value_costs_that_value() {
        assert_eq!(of_kept_value(usage([1, 1000, 0]), Usage::default()), usage([0, 0, 1064]));
        assert_eq!(of_kept_value(usage([1, 1, 0]), usage([0, 5000, 9])), usage([0, 0, 5065]));
    }

    #[test]
    fn a_transaction_costs_each_prefix_its_dearer_branch() {
        let op = |request| RequestOp { request: Some(request) };
        let put = |key: &'static str| {
            op(Request::RequestPut(PutRequest { key: key.into(), ..Default::default() }))
        };
        let txn = |success, failure| TxnRequest { compare: Vec::new(), success, failure };
        let nested = op(Request::RequestTxn(txn(vec![], vec![put("a/2"), put("free")])));
        let txn = Some(txn(vec![put("a/1"), nested], vec![put("b/1"), put("a/3")]));
        let mut rules = QuotaRules::default();
        rules.add("*/", LIMITS).unwrap();
        let costs =
            of_request(&InternalRaftRequest { txn, ..Default::default() }, &rules, |put, _| {
                exact(put, Usage::default())
            });
        let keys: Vec<_> = costs.into_iter().map(|it| (it.prefix, it.added.keys)).collect();
        assert_eq!(keys, [("a/".into(), 2), ("b/".into(), 1)]);
    }
}
