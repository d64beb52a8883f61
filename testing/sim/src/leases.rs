//! Checks that no lease expires too early.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_state::{LeaseId, Leases};

use crate::proposals::ProposalList;
use crate::violation::{CheckResult, Checker, ensure};

/// The earliest expiry of each known lease.
#[derive(Debug, Default)]
pub(crate) struct LeaseChecker {
    ends: BTreeMap<i64, Duration>,
}

impl LeaseChecker {
    /// Records the answer to a grant.
    pub(crate) fn granted(&mut self, now: Duration, id: i64, ttl: i64) {
        self.renewed(now, id, ttl);
    }

    /// Records the answer to a renewal.
    pub(crate) fn renewed(&mut self, now: Duration, id: i64, ttl: i64) {
        self.ends.insert(id, now + Duration::from_secs(ttl.unsigned_abs()));
    }

    /// Records a crash. Answers stay valid, except for leases that a request may have revoked.
    pub(crate) fn crashed(&mut self, proposals: &ProposalList) {
        for revoke in proposals.recent().filter_map(|proposal| proposal.request.lease_revoke) {
            self.ends.remove(&revoke.id);
        }
    }

    /// Checks the leases that no longer exist. Returns the number of those that have expired.
    pub(crate) fn check(
        &mut self,
        now: Duration,
        leases: &Leases,
        proposals: &ProposalList,
    ) -> CheckResult<u64> {
        let removed: Vec<(i64, Duration)> = self
            .ends
            .iter()
            .filter(|(id, _)| leases.lease(LeaseId(**id)).is_none())
            .map(|(id, end)| (*id, *end))
            .collect();
        let mut ended = 0;
        for (id, end) in removed {
            self.ends.remove(&id);
            let revokes = |request: &pintle_proto::etcdserverpb::InternalRaftRequest| {
                request.lease_revoke.as_ref().is_some_and(|revoke| revoke.id == id)
            };
            if proposals.recent().any(|proposal| revokes(&proposal.request)) {
                continue;
            }
            ended += 1;
            ensure(now >= end, Checker::Lease, || {
                format!("lease {id} ended at {now:?}, not at {end:?} or after")
            })?;
        }
        Ok(ended)
    }
}
