use bytes::Bytes;
use pintle_proto::authpb::Permission;
use pintle_proto::etcdserverpb::AlarmMember;

use crate::{LeaseId, Rejected};

/// The reply to an applied request. Keys and values are encoded `mvccpb.KeyValue` messages that can
/// be copied into the response.
///
/// The revisions in replies are for the response headers whose revision etcd sets itself. All other
/// headers have the revision of the store after the entry.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// No reply: the request is one that only members send, or the entry was skipped.
    Nothing,
    /// Reply to a range.
    Range(RangeReply),
    /// Reply to a put.
    Put(PutReply),
    /// Reply to a delete.
    DeleteRange(DeleteRangeReply),
    /// Reply to a txn.
    Txn(TxnReply),
    /// Older revisions can no longer be read. They are removed from the store in the background.
    Compaction,
    /// The lease was granted.
    LeaseGrant {
        /// The lease id.
        id: LeaseId,
        /// The granted TTL in seconds. It may be longer than requested, see
        /// [`min_lease_ttl`](crate::min_lease_ttl).
        ttl: i64,
    },
    /// The lease was revoked and these keys were deleted.
    LeaseRevoke(Vec<Bytes>),
    /// The remaining TTLs were recorded.
    LeaseCheckpoint,
    /// The alarms that were requested, activated or deactivated.
    Alarm(Vec<AlarmMember>),
    /// Reply to an auth request.
    Auth(AuthReply),
    /// Reply to a write of the v2 API.
    V2(pintle_v2store::WriteResult),
}

/// Replies to auth requests.
#[derive(Debug, Clone, PartialEq)]
pub enum AuthReply {
    /// The change was made.
    Done,
    /// Reply to `AuthStatus`.
    Status {
        /// Whether auth is enabled.
        enabled: bool,
        /// The auth revision. Every change of users, roles or permissions increments it.
        revision: u64,
    },
    /// The user is authenticated. If the token is a simple token, every member registers it.
    Authenticated {
        /// The name of the user.
        username: String,
        /// The prefix chosen by the proposer (empty unless simple tokens are used), a dot, and the
        /// index before this entry's.
        token: String,
    },
    /// The roles of a user.
    UserRoles(Vec<String>),
    /// The names of all users.
    Users(Vec<String>),
    /// The permissions of a role.
    Permissions(Vec<Permission>),
    /// The names of all roles.
    Roles(Vec<String>),
}

/// The reply to a range.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RangeReply {
    /// The current revision at the time of the read, even if an older revision was requested.
    pub revision: i64,
    /// The encoded `KeyValue` messages.
    pub kvs: Vec<Bytes>,
    /// Whether there are more keys than the limit allowed.
    pub more: bool,
    /// The number of keys in the range, regardless of limit and revision filters.
    pub count: i64,
}

/// The reply to a put.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PutReply {
    /// The revision of the put.
    pub revision: i64,
    /// The previous `KeyValue`, if requested.
    pub prev_kv: Option<Bytes>,
}

/// The reply to a delete.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DeleteRangeReply {
    /// The revision of the delete, or the current revision if there was no key to delete.
    pub revision: i64,
    /// The number of deleted keys.
    pub deleted: i64,
    /// The deleted `KeyValue` messages, if requested.
    pub prev_kvs: Vec<Bytes>,
}

/// The reply to a txn.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TxnReply {
    /// The revision of the txn. As in etcd, it is zero for nested txns.
    pub revision: i64,
    /// Whether all compares succeeded.
    pub succeeded: bool,
    /// The replies to the operations of the executed branch.
    pub responses: Vec<OpReply>,
}

impl Drop for TxnReply {
    fn drop(&mut self) {
        pintle_proto::descend(|| self.responses.clear());
    }
}

/// The reply to one operation of a txn. Its header has only a revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpReply {
    /// Reply to a range.
    Range(RangeReply),
    /// Reply to a put.
    Put(PutReply),
    /// Reply to a delete.
    DeleteRange(DeleteRangeReply),
    /// Reply to a nested txn.
    Txn(TxnReply),
    /// Reply to an operation without a request.
    Empty,
}

/// The result of a request. It is the same on every member.
pub type Outcome = Result<Reply, Rejected>;
