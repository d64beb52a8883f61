//! Replies in a form that both the model and a member can produce.

use pintle_proto::etcdserverpb::AlarmMember;
use pintle_state::{OpReply, Reply};

use crate::check::{Answer, V2Answer, v2_answer};

/// A reply to a request.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum ModelReply {
    Nothing,
    Op(Answer),
    Compaction,
    LeaseGrant {
        id: i64,
        ttl: i64,
    },
    LeaseRevoke,
    LeaseCheckpoint,
    Alarm(Vec<AlarmMember>),
    V2(V2Answer),
    /// A reply that no request in these tests causes.
    Other,
}

impl From<Reply> for ModelReply {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Nothing => Self::Nothing,
            Reply::Range(range) => Self::Op(range.into()),
            Reply::Put(put) => Self::Op(OpReply::Put(put).into()),
            Reply::DeleteRange(delete) => Self::Op(OpReply::DeleteRange(delete).into()),
            Reply::Txn(txn) => Self::Op(OpReply::Txn(txn).into()),
            Reply::Compaction => Self::Compaction,
            Reply::LeaseGrant { id, ttl } => Self::LeaseGrant { id: id.0, ttl },
            Reply::LeaseRevoke(_) => Self::LeaseRevoke,
            Reply::LeaseCheckpoint => Self::LeaseCheckpoint,
            Reply::Alarm(alarms) => Self::Alarm(alarms),
            Reply::V2(result) => Self::V2(v2_answer(&result)),
            Reply::Auth(_) => Self::Other,
        }
    }
}
