//! Application of log entries: checks each request against alarms and permissions, then dispatches
//! it by its kind.
//!
//! The result depends neither on the time nor on which member proposed the entry or leads.

mod auth;
mod cluster;
mod kv;
mod lease;

pub use cluster::ConfChangeResult;

use pintle_mvcc::CompactJob;
use pintle_proto::etcdserverpb::{AlarmType, InternalRaftRequest, Request};
use pintle_v2store::{Applied, UnixTime, WriteResult};

use crate::auth::{Caller, PermissionCheck, SkippedChecks};
use crate::reply::{Outcome, Reply};
use crate::{
    EntryId, Error, Lease, LeaseId, MemberId, Rejected, State, Version, Views, txn_cost, v2_tree,
};

/// The result of an entry.
#[derive(Debug)]
pub struct ApplyResult {
    /// The reply or rejection for the client. It is the same on all members, but only one member
    /// has a client that waits for it.
    pub outcome: Outcome,
    /// Further work for the node, on every member.
    pub effect: Effect,
    /// The revision of the store after the entry, for response headers.
    pub revision: i64,
    /// Whether the quota of this member is exceeded and no NOSPACE alarm is active yet. The caller
    /// must then propose one.
    pub needs_no_space_alarm: bool,
}

/// Work that results from an entry and is done outside of the state machine.
#[derive(Debug, Default)]
pub enum Effect {
    /// No further work.
    #[default]
    None,
    /// Old revisions must be removed from the store, in steps.
    Compaction(CompactJob),
    /// A lease was granted. The leader must start its TTL.
    LeaseGranted(Lease),
    /// A lease was revoked.
    LeaseRevoked(LeaseId),
    /// Remaining TTLs of leases in seconds; zero means the full TTL.
    LeasesCheckpointed(Vec<(LeaseId, i64)>),
    /// An alarm was activated or deactivated.
    AlarmsChanged,
    /// The cluster version was set. If it is lower than before, a raft snapshot is required: the
    /// older etcd must not read the log entries before it.
    ClusterVersion {
        /// The previous cluster version.
        before: Option<Version>,
        /// The new cluster version.
        now: Version,
    },
    /// A downgrade was enabled or cancelled.
    DowngradeChanged,
    /// A member published its name and client URLs.
    MemberPublished(MemberId),
    /// Users, roles or permissions changed, or auth was enabled. Caches derived from them are out
    /// of date.
    AuthChanged,
    /// Like [`Effect::AuthChanged`]; additionally all tokens are invalid.
    AuthDisabled,
    /// Like [`Effect::AuthChanged`]; additionally the tokens of this user are invalid, because the
    /// user was deleted or its password was changed.
    UserInvalidated(String),
    /// A user was given a new simple token. Every member must register it.
    Authenticated {
        /// The name of the user.
        username: String,
        /// The complete token.
        token: String,
    },
}

/// Outcome and effect of a request. A rejection may have an effect: if a granted lease exceeds this
/// member's quota, the client gets an error, but the lease exists.
struct RequestResult {
    outcome: Outcome,
    effect: Effect,
}

impl RequestResult {
    fn new(reply: Reply, effect: Effect) -> Self {
        Self { outcome: Ok(reply), effect }
    }

    /// Replaces the reply by an error if the quota is exceeded. The change remains.
    fn or_no_space(self, quota_check: Result<(), Rejected>) -> Self {
        match quota_check {
            Ok(()) => self,
            Err(rejected) => Self { outcome: self.outcome.and(Err(rejected)), ..self },
        }
    }
}

impl From<Reply> for RequestResult {
    fn from(reply: Reply) -> Self {
        Self::new(reply, Effect::None)
    }
}

impl From<Rejected> for RequestResult {
    fn from(rejected: Rejected) -> Self {
        Self { outcome: Err(rejected), effect: Effect::None }
    }
}

impl From<Outcome> for RequestResult {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, effect: Effect::None }
    }
}

impl State {
    /// Applies a request. `reply_wanted` is true if a client waits for the reply on this member;
    /// otherwise read-only requests are skipped. An entry that was applied before has no effect.
    ///
    /// After an error the state must not be used, because the entry may be partly applied. The db
    /// file is not affected: only whole entries are committed to it.
    pub fn apply(
        &mut self,
        entry: EntryId,
        request: &InternalRaftRequest,
        reply_wanted: bool,
    ) -> Result<ApplyResult, Error> {
        assert!(!self.is_applying(), "entries are applied one after the other");
        if !self.is_next(entry) || (!reply_wanted && only_reads(request)) {
            return Ok(self.finish(entry, Reply::Nothing.into()));
        }
        let before = self.writer.revision();
        let result = match self.views.check_alarms_and_permission(request) {
            Ok(()) => self.dispatch(entry, request, reply_wanted)?,
            Err(rejected) => rejected.into(),
        };
        // A request that was rejected halfway would have changed keys without a revision.
        self.writer.assert_no_unfinished_txn();
        let used_revisions = self.writer.revision().wrapping_sub(before);
        match result.outcome {
            // A request that exceeds the quota of this member is executed, as on the others.
            Ok(_) | Err(Rejected::NoSpace) => {
                assert!(matches!(used_revisions, 0 | 1), "a request uses at most one revision");
            }
            Err(_) => assert_eq!(used_revisions, 0, "a rejected request uses no revision"),
        }
        Ok(self.finish(entry, result))
    }

    /// Applies a request of the v2 API. Returns the result of a write. `now` is the wall clock of
    /// this member, which only determines the `ttl` in replies and events.
    pub fn apply_v2(
        &mut self,
        entry: EntryId,
        request: &Request,
        now: UnixTime,
    ) -> Option<WriteResult> {
        assert!(!self.is_applying(), "entries are applied one after the other");
        if !self.is_next(entry) {
            return None;
        }
        self.applied = entry;
        let version = self.views.members.cluster_version();
        let mut store = self.views.v2_tree.write();
        match v2_tree::apply(&mut store, entry.index, request, version, now) {
            Applied::Write(result) => Some(result),
            Applied::Read(_) | Applied::Expired | Applied::UnknownMethod => None,
        }
    }

    /// Advances the applied index past an entry without a request: the first entry of a new leader,
    /// or a conf change that raft replaced by an empty entry.
    pub fn apply_empty(&mut self, entry: EntryId) {
        assert!(!self.is_applying(), "entries are applied one after the other");
        if self.is_next(entry) {
            self.applied = entry;
        }
    }

    pub(crate) fn is_next(&self, entry: EntryId) -> bool {
        entry.index > self.applied.index
    }

    fn finish(&mut self, entry: EntryId, result: RequestResult) -> ApplyResult {
        if self.is_next(entry) {
            self.applied = entry;
        }
        let RequestResult { outcome, effect } = result;
        let needs_no_space_alarm = matches!(outcome, Err(Rejected::NoSpace))
            && !self.views.alarms.is_active(AlarmType::Nospace);
        ApplyResult { outcome, effect, revision: self.writer.revision(), needs_no_space_alarm }
    }

    /// Executes the first request that is set, in etcd's order.
    fn dispatch(
        &mut self,
        entry: EntryId,
        request: &InternalRaftRequest,
        reply_wanted: bool,
    ) -> Result<RequestResult, Error> {
        if let Some(set) = &request.cluster_version_set {
            self.set_cluster_version(entry, &set.ver)
        } else if let Some(set) = &request.cluster_member_attr_set {
            self.set_member_attributes(entry, set)
        } else if let Some(set) = &request.downgrade_info_set {
            self.set_downgrade(entry, set)
        } else if request.downgrade_version_test.is_some() {
            Ok(Reply::Nothing.into())
        } else if let Some(range) = &request.range {
            self.range(range)
        } else if let Some(put) = &request.put {
            self.put(put, reply_wanted)
        } else if let Some(delete) = &request.delete_range {
            self.delete_range(delete, reply_wanted)
        } else if let Some(txn) = &request.txn {
            self.txn(txn, reply_wanted)
        } else if let Some(compaction) = &request.compaction {
            self.compact(compaction.revision)
        } else if let Some(grant) = &request.lease_grant {
            Ok(self.lease_grant(LeaseId(grant.id), grant.ttl))
        } else if let Some(revoke) = &request.lease_revoke {
            self.lease_revoke(LeaseId(revoke.id))
        } else if let Some(checkpoint) = &request.lease_checkpoint {
            Ok(self.lease_checkpoint(&checkpoint.checkpoints))
        } else if let Some(alarm) = &request.alarm {
            Ok(self.alarm(*alarm))
        } else {
            self.auth(entry, request)
        }
    }
}

impl Views {
    /// Checks a request against alarms and permissions, in this order: CORRUPT, NOSPACE, auth.
    pub fn check_alarms_and_permission(
        &self,
        request: &InternalRaftRequest,
    ) -> Result<(), Rejected> {
        let alarms = self.alarms.read();
        if !alarms.is_empty() {
            if alarms.is_active(AlarmType::Corrupt) && is_refused_when_corrupt(request) {
                return Err(Rejected::Corrupt);
            }
            if alarms.is_active(AlarmType::Nospace) && is_refused_when_full(request) {
                return Err(Rejected::NoSpace);
            }
        }
        drop(alarms);
        let auth = self.auth.read();
        if !auth.is_enabled() {
            return Ok(());
        }
        let leases = self.leases.read();
        let caller = match &request.header {
            Some(header) => Caller { username: &header.username, revision: header.auth_revision },
            None => Caller::default(),
        };
        let skipped = SkippedChecks::for_cluster_version(self.members.cluster_version());
        PermissionCheck { auth: &auth, leases: &leases, caller, skipped }.check_request(request)
    }
}

/// Returns whether the request has no effect but its reply.
fn only_reads(request: &InternalRaftRequest) -> bool {
    request.range.is_some()
        || request.auth_user_get.is_some()
        || request.auth_role_get.is_some()
        || request.auth_status.is_some()
}

/// Returns whether a CORRUPT alarm blocks the request.
fn is_refused_when_corrupt(request: &InternalRaftRequest) -> bool {
    request.put.is_some()
        || request.range.is_some()
        || request.delete_range.is_some()
        || request.txn.is_some()
        || request.compaction.is_some()
        || request.lease_grant.is_some()
        || request.lease_revoke.is_some()
}

/// Returns whether a NOSPACE alarm blocks the request.
fn is_refused_when_full(request: &InternalRaftRequest) -> bool {
    request.put.is_some()
        || request.lease_grant.is_some()
        || request.txn.as_ref().is_some_and(|txn| txn_cost(txn) > 0)
}
