//! The errors that clients of etcd know, with etcd's codes and texts.

use std::borrow::Cow;

use pintle_state::Rejected;

use crate::status::{Code, Status};

pub(crate) const EMPTY_KEY: Status =
    status(Code::InvalidArgument, "etcdserver: key is not provided");
pub(crate) const KEY_NOT_FOUND: Status = status(Code::InvalidArgument, "etcdserver: key not found");
pub(crate) const VALUE_PROVIDED: Status =
    status(Code::InvalidArgument, "etcdserver: value is provided");
pub(crate) const LEASE_PROVIDED: Status =
    status(Code::InvalidArgument, "etcdserver: lease is provided");
pub(crate) const TOO_MANY_OPS: Status =
    status(Code::InvalidArgument, "etcdserver: too many operations in txn request");
pub(crate) const DUPLICATE_KEY: Status =
    status(Code::InvalidArgument, "etcdserver: duplicate key given in txn request");
pub(crate) const INVALID_SORT_OPTION: Status =
    status(Code::InvalidArgument, "etcdserver: invalid sort option");
pub(crate) const COMPACTED: Status =
    status(Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted");
pub(crate) const FUTURE_REVISION: Status =
    status(Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision");
pub(crate) const NO_SPACE: Status =
    status(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
pub(crate) const LEASE_NOT_FOUND: Status =
    status(Code::NotFound, "etcdserver: requested lease not found");
pub(crate) const LEASE_EXISTS: Status =
    status(Code::FailedPrecondition, "etcdserver: lease already exists");
pub(crate) const LEASE_TTL_TOO_LARGE: Status =
    status(Code::OutOfRange, "etcdserver: too large lease TTL");
pub(crate) const MEMBER_EXISTS: Status =
    status(Code::FailedPrecondition, "etcdserver: member ID already exist");
pub(crate) const PEER_URL_EXISTS: Status =
    status(Code::FailedPrecondition, "etcdserver: Peer URLs already exists");
pub(crate) const MEMBER_NOT_FOUND: Status = status(Code::NotFound, "etcdserver: member not found");
pub(crate) const MEMBER_NOT_LEARNER: Status =
    status(Code::FailedPrecondition, "etcdserver: can only promote a learner member");
pub(crate) const TOO_MANY_LEARNERS: Status =
    status(Code::FailedPrecondition, "etcdserver: too many learner members in cluster");
pub(crate) const REQUEST_TOO_LARGE: Status =
    status(Code::InvalidArgument, "etcdserver: request is too large");
pub(crate) const TOO_MANY_REQUESTS: Status = status(Code::Unknown, "etcdserver: too many requests");
pub(crate) const NO_LEADER: Status = status(Code::Unavailable, "etcdserver: no leader");
pub(crate) const NOT_LEADER: Status = status(Code::FailedPrecondition, "etcdserver: not leader");
pub(crate) const STOPPED: Status = status(Code::Unavailable, "etcdserver: server stopped");
pub(crate) const TIMEOUT: Status = status(Code::Unavailable, "etcdserver: request timed out");
pub(crate) const DEADLINE_EXCEEDED: Status =
    status(Code::DeadlineExceeded, "context deadline exceeded");
pub(crate) const LEADER_LOST: Status = status(
    Code::Unavailable,
    "etcdserver: request timed out, possibly due to previous leader failure",
);
pub(crate) const TRANSFER_TIMEOUT: Status =
    status(Code::Unknown, "etcdserver: request timed out, leader transfer took too long");
pub(crate) const NOT_PRIMARY: Status = status(Code::Unknown, "not a primary lessor");
pub(crate) const UNHEALTHY: Status = status(Code::Unavailable, "etcdserver: unhealthy cluster");
pub(crate) const NOT_FOR_LEARNERS: Status =
    status(Code::FailedPrecondition, "etcdserver: rpc not supported for learner");
pub(crate) const NOT_YET_PROMOTED: Status =
    status(Code::Unavailable, "etcdserver: rpc not supported for learner");
pub(crate) const MEMBER_BAD_URLS: Status =
    status(Code::InvalidArgument, "etcdserver: given member URLs are invalid");
pub(crate) const NOT_ENOUGH_STARTED: Status =
    status(Code::Unknown, "etcdserver: re-configuration failed due to not enough started members");
pub(crate) const LEARNER_NOT_READY: Status = status(
    Code::FailedPrecondition,
    "etcdserver: can only promote a learner member which is in sync with leader",
);
pub(crate) const CORRUPT: Status = status(Code::DataLoss, "etcdserver: corrupt cluster");
pub(crate) const BAD_TRANSFEREE: Status =
    status(Code::FailedPrecondition, "etcdserver: bad leader transferee");
pub(crate) const AUTH_NOT_ENABLED: Status =
    status(Code::FailedPrecondition, "etcdserver: authentication is not enabled");
pub(crate) const ROOT_USER_NOT_EXIST: Status =
    status(Code::FailedPrecondition, "etcdserver: root user does not exist");
pub(crate) const ROOT_ROLE_NOT_EXIST: Status =
    status(Code::FailedPrecondition, "etcdserver: root user does not have root role");
pub(crate) const USER_EXISTS: Status =
    status(Code::FailedPrecondition, "etcdserver: user name already exists");
pub(crate) const USER_EMPTY: Status =
    status(Code::InvalidArgument, "etcdserver: user name is empty");
pub(crate) const USER_NOT_FOUND: Status =
    status(Code::FailedPrecondition, "etcdserver: user name not found");
pub(crate) const ROLE_EXISTS: Status =
    status(Code::FailedPrecondition, "etcdserver: role name already exists");
pub(crate) const ROLE_NOT_FOUND: Status =
    status(Code::FailedPrecondition, "etcdserver: role name not found");
pub(crate) const ROLE_EMPTY: Status =
    status(Code::InvalidArgument, "etcdserver: role name is empty");
pub(crate) const AUTH_FAILED: Status =
    status(Code::InvalidArgument, "etcdserver: authentication failed, invalid user ID or password");
pub(crate) const PERMISSION_NOT_GIVEN: Status =
    status(Code::InvalidArgument, "etcdserver: permission not given");
/// Ends a watch stream whose token is no longer valid, or that was opened while auth was disabled.
/// Clients fetch a token only for a new stream, and they open one after this code.
pub const LOG_IN_AGAIN: Status =
    status(Code::Unavailable, "etcdserver: the watch stream needs a new auth token, connect again");
pub(crate) const PERMISSION_DENIED: Status =
    status(Code::PermissionDenied, "etcdserver: permission denied");
pub(crate) const ROLE_NOT_GRANTED: Status =
    status(Code::FailedPrecondition, "etcdserver: role is not granted to the user");
pub(crate) const PERMISSION_NOT_GRANTED: Status =
    status(Code::FailedPrecondition, "etcdserver: permission is not granted to the role");
pub(crate) const AUTH_OLD_REVISION: Status =
    status(Code::InvalidArgument, "etcdserver: revision of auth store is old");
pub(crate) const INVALID_AUTH_TOKEN: Status =
    status(Code::Unauthenticated, "etcdserver: invalid auth token");
pub(crate) const VERIFY_ONLY: Status =
    status(Code::Unknown, "auth: token signing attempted with verify-only key");
pub(crate) const PASSWORD_TOO_LONG: Status =
    status(Code::Unknown, "bcrypt: password length exceeds 72 bytes");
pub(crate) const INVALID_AUTH_MANAGEMENT: Status =
    status(Code::InvalidArgument, "etcdserver: invalid auth management");
pub(crate) const NO_PASSWORD_USER: Status =
    status(Code::Unknown, "auth: authentication failed, password was given for no password user");
pub(crate) const DOWNGRADE_VERSION: Status =
    status(Code::InvalidArgument, "etcdserver: wrong downgrade target version format");
pub(crate) const DOWNGRADE_TARGET: Status =
    status(Code::InvalidArgument, "etcdserver: invalid downgrade target version");
pub(crate) const DOWNGRADE_IN_PROGRESS: Status =
    status(Code::FailedPrecondition, "etcdserver: cluster has a downgrade job in progress");
pub(crate) const NO_DOWNGRADE: Status =
    status(Code::FailedPrecondition, "etcdserver: no inflight downgrade job");
pub(crate) const NO_CLUSTER_VERSION: Status =
    status(Code::FailedPrecondition, "etcdserver: cluster version not found during downgrade");
pub(crate) const UNKNOWN_METHOD: Status = status(Code::Unknown, "etcdserver: unknown method");
pub(crate) const STREAM_SORT: Status =
    status(Code::Unimplemented, "RangeStream does not support custom sort orders");
pub(crate) const STREAM_FILTER: Status =
    status(Code::Unimplemented, "RangeStream does not support revision filters");

/// The errors of a call that has no token or an outdated one.
const TOKEN_ERRORS: [Status; 3] = [INVALID_AUTH_TOKEN, AUTH_OLD_REVISION, USER_EMPTY];

/// Returns whether a call has failed because it has no token or an outdated one.
pub fn needs_new_token(status: &Status) -> bool {
    TOKEN_ERRORS.contains(status)
}

/// Returns the same for a watcher that a member has cancelled. Its reason is only a text.
pub fn asks_for_login(cancel_reason: &str) -> bool {
    TOKEN_ERRORS.iter().any(|status| cancel_reason.ends_with(&*status.message))
}

impl From<pintle_node::Error> for Status {
    fn from(error: pintle_node::Error) -> Self {
        match error {
            pintle_node::Error::Rejected(rejected) => from_rejected(rejected),
            pintle_node::Error::InvalidAuthToken => INVALID_AUTH_TOKEN,
            pintle_node::Error::TooLarge => REQUEST_TOO_LARGE,
            pintle_node::Error::TooManyRequests => TOO_MANY_REQUESTS,
            pintle_node::Error::NoLeader => NO_LEADER,
            pintle_node::Error::Stopped => STOPPED,
            pintle_node::Error::Timeout => TIMEOUT,
            pintle_node::Error::NeverProposed => DEADLINE_EXCEEDED,
            pintle_node::Error::LeaderLost | pintle_node::Error::NotExecuted => LEADER_LOST,
            pintle_node::Error::NotPrimary => NOT_PRIMARY,
            pintle_node::Error::NotLeader => NOT_LEADER,
            pintle_node::Error::BadTransferee => BAD_TRANSFEREE,
            pintle_node::Error::TransferTimeout => TRANSFER_TIMEOUT,
            pintle_node::Error::NotEnoughStarted => NOT_ENOUGH_STARTED,
            pintle_node::Error::Unhealthy => UNHEALTHY,
            pintle_node::Error::LearnerNotReady => LEARNER_NOT_READY,
            pintle_node::Error::Refused(text) => Self::new(Code::Unknown, text),
            pintle_node::Error::Malformed(_) | pintle_node::Error::Inconsistent(_) => {
                Self::new(Code::Unknown, error.to_string())
            }
            pintle_node::Error::Compacted => COMPACTED,
            pintle_node::Error::FutureRevision => FUTURE_REVISION,
            pintle_node::Error::DowngradeVersion => DOWNGRADE_VERSION,
            pintle_node::Error::DowngradeTarget => DOWNGRADE_TARGET,
            pintle_node::Error::DowngradeUnderWay => DOWNGRADE_IN_PROGRESS,
            pintle_node::Error::NoDowngrade => NO_DOWNGRADE,
            pintle_node::Error::NoClusterVersion => NO_CLUSTER_VERSION,
            pintle_node::Error::OlderMembers { .. }
            | pintle_node::Error::LowerLearnerLimit { .. }
            | pintle_node::Error::UnknownLearnerLimit { .. }
            | pintle_node::Error::MemberTooOld(_)
            | pintle_node::Error::TxnHarmsEtcd { .. }
            | pintle_node::Error::TxnHarmsReturningEtcd
            | pintle_node::Error::V2Unsupported { .. } => {
                Self::new(Code::FailedPrecondition, format!("etcdserver: {error}"))
            }
            pintle_node::Error::UnknownMethod => UNKNOWN_METHOD,
            pintle_node::Error::Storage(text) => Self::new(Code::Unknown, text),
        }
    }
}

pub(crate) fn from_rejected(rejected: Rejected) -> Status {
    match rejected {
        Rejected::KeyNotFound => KEY_NOT_FOUND,
        Rejected::Compacted => COMPACTED,
        Rejected::FutureRevision => FUTURE_REVISION,
        Rejected::NoSpace => NO_SPACE,
        Rejected::Corrupt => CORRUPT,
        Rejected::LeaseNotFound => LEASE_NOT_FOUND,
        Rejected::LeaseExists => LEASE_EXISTS,
        Rejected::LeaseTtlTooLarge => LEASE_TTL_TOO_LARGE,
        Rejected::MemberIdRemoved | Rejected::MemberNotFound => MEMBER_NOT_FOUND,
        Rejected::MemberIdExists => MEMBER_EXISTS,
        Rejected::PeerUrlExists => PEER_URL_EXISTS,
        Rejected::MemberNotLearner => MEMBER_NOT_LEARNER,
        Rejected::TooManyLearners => TOO_MANY_LEARNERS,
        Rejected::RootUserNotExist => ROOT_USER_NOT_EXIST,
        Rejected::RootRoleNotExist => ROOT_ROLE_NOT_EXIST,
        Rejected::UserExists => USER_EXISTS,
        Rejected::UserEmpty => USER_EMPTY,
        Rejected::UserNotFound => USER_NOT_FOUND,
        Rejected::RoleExists => ROLE_EXISTS,
        Rejected::RoleNotFound => ROLE_NOT_FOUND,
        Rejected::RoleEmpty => ROLE_EMPTY,
        Rejected::PermissionNotGiven => PERMISSION_NOT_GIVEN,
        Rejected::PermissionDenied => PERMISSION_DENIED,
        Rejected::RoleNotGranted => ROLE_NOT_GRANTED,
        Rejected::PermissionNotGranted => PERMISSION_NOT_GRANTED,
        Rejected::AuthNotEnabled => AUTH_NOT_ENABLED,
        Rejected::AuthFailed => AUTH_FAILED,
        Rejected::NoPasswordUser => NO_PASSWORD_USER,
        Rejected::AuthOldRevision => AUTH_OLD_REVISION,
        Rejected::InvalidAuthManagement => INVALID_AUTH_MANAGEMENT,
    }
}

const fn status(code: Code, text: &'static str) -> Status {
    Status { code, message: Cow::Borrowed(text) }
}
