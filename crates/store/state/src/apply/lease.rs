use pintle_mvcc::KeyRange;
use pintle_proto::etcdserverpb::LeaseCheckpoint;

use super::{Effect, RequestResult};
use crate::reply::Reply;
use crate::{Error, LeaseId, Rejected, State, Version, lease_cost, schema};

/// The first cluster version in which all members persist checkpoints.
const CHECKPOINTS_PERSIST: Version = Version::new(3, 6);

impl State {
    pub(super) fn lease_grant(&mut self, id: LeaseId, ttl: i64) -> RequestResult {
        let quota_check = self.views.check_quota(lease_cost());
        let mut leases = self.views.leases.write();
        let lease = match leases.check_grant(id, ttl, self.options.min_lease_ttl) {
            Ok(lease) => lease,
            Err(rejected) => return rejected.into(),
        };
        leases.insert(lease);
        drop(leases);
        self.write([schema::lease_put(&lease)]);
        let reply = Reply::LeaseGrant { id, ttl: lease.ttl };
        RequestResult::new(reply, Effect::LeaseGranted(lease)).or_no_space(quota_check)
    }

    /// Revokes a lease and deletes its keys, in byte order and at one revision. The lease record is
    /// deleted in the same commit.
    pub(super) fn lease_revoke(&mut self, id: LeaseId) -> Result<RequestResult, Error> {
        let Some(keys) = self.views.leases.keys(id) else {
            return Ok(Rejected::LeaseNotFound.into());
        };
        let mut executor = self.executor(false);
        for key in &keys {
            executor.delete(&KeyRange::Single(key.clone()));
        }
        let finished = executor.finish();
        self.views.leases.write().remove(id);
        self.write([schema::lease_deleted(id)]);
        self.publish(finished);
        Ok(RequestResult::new(Reply::LeaseRevoke(keys), Effect::LeaseRevoked(id)))
    }

    /// Records the remaining TTLs of leases. Unknown leases are skipped.
    pub(super) fn lease_checkpoint(&mut self, checkpoints: &[LeaseCheckpoint]) -> RequestResult {
        let version = self.views.members.cluster_version();
        let persist = self.options.persist_checkpoints
            || version.is_some_and(|version| version >= CHECKPOINTS_PERSIST);
        let mut leases = self.views.leases.write();
        let mut noted = Vec::with_capacity(checkpoints.len());
        for checkpoint in checkpoints {
            let id = LeaseId(checkpoint.id);
            let Some(lease) = leases.checkpoint(id, checkpoint.remaining_ttl) else { continue };
            noted.push((id, lease.remaining_ttl));
            // The db file may have a checkpoint from a time when they were persisted.
            if persist || lease.remaining_ttl == 0 {
                self.write([schema::lease_put(&lease)]);
            }
        }
        RequestResult::new(Reply::LeaseCheckpoint, Effect::LeasesCheckpointed(noted))
    }
}
