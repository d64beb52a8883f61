//! The rpc table of a member.

use pintle_proto::rpc;

use super::{
    Services, auth, backup, cluster, election, health, kv, lease, lock, maintenance, monitor, watch,
};
use crate::pipeline::Call;
use crate::rpc::{Kind, Row};

/// The row of a call with one request and one reply.
macro_rules! unary {
    ($row:expr, $rpc:ident, $handler:path) => {
        (rpc::$rpc.service, rpc::$rpc.name, {
            const CALL: &Call =
                &Call { service: rpc::$rpc.service, method: rpc::$rpc.name, row: $row };
            Kind::Unary(|services, caller, request| {
                Box::pin(CALL.unary(services, caller, request, $handler))
            })
        })
    };
}
/// The row of a stream.
macro_rules! streaming {
    ($row:expr, $kind:ident, $rpc:ident, $handler:path) => {
        (rpc::$rpc.service, rpc::$rpc.name, {
            const CALL: &Call =
                &Call { service: rpc::$rpc.service, method: rpc::$rpc.name, row: $row };
            Kind::$kind(|services, caller, requests, replies| {
                Box::pin(CALL.stream(services, caller, requests, replies, $handler))
            })
        })
    };
}
/// A vector of rows. It passes the position of each row to its macro, as the first argument.
macro_rules! numbered {
    (@ $row:expr, [$($done:expr,)*]) => { vec![$($done),*] };
    (@ $row:expr, [$($done:expr,)*] $next:ident!($($arguments:tt)*), $($rest:tt)*) => {
        numbered!(@ $row + 1, [$($done,)* $next!($row, $($arguments)*),] $($rest)*)
    };
    ($($rows:tt)*) => { numbered!(@ 0, [] $($rows)*) };
}

/// Returns service, method and handler of each call.
pub(crate) fn rows() -> Vec<Row<Services>> {
    numbered![
        unary!(RANGE, kv::range),
        streaming!(ServerStream, RANGE_STREAM, kv::range_stream),
        unary!(PUT, kv::put),
        unary!(DELETE_RANGE, kv::delete_range),
        unary!(TXN, kv::txn),
        unary!(COMPACT, kv::compact),
        streaming!(Bidi, WATCH, watch::watch),
        unary!(LEASE_GRANT, lease::grant),
        unary!(LEASE_REVOKE, lease::revoke),
        streaming!(Bidi, LEASE_KEEP_ALIVE, lease::keep_alive),
        unary!(LEASE_TIME_TO_LIVE, lease::time_to_live),
        unary!(LEASE_LEASES, lease::leases),
        unary!(MEMBER_ADD, cluster::member_add),
        unary!(MEMBER_REMOVE, cluster::member_remove),
        unary!(MEMBER_UPDATE, cluster::member_update),
        unary!(MEMBER_LIST, cluster::member_list),
        unary!(MEMBER_PROMOTE, cluster::member_promote),
        unary!(ALARM, maintenance::alarm),
        unary!(STATUS, maintenance::status),
        unary!(DEFRAGMENT, maintenance::defragment),
        unary!(HASH, maintenance::hash),
        unary!(HASH_KV, maintenance::hash_kv),
        streaming!(ServerStream, SNAPSHOT, maintenance::snapshot),
        unary!(MOVE_LEADER, maintenance::move_leader),
        unary!(DOWNGRADE, maintenance::downgrade),
        unary!(AUTH_ENABLE, auth::enable),
        unary!(AUTH_DISABLE, auth::disable),
        unary!(AUTH_STATUS, auth::status),
        unary!(AUTHENTICATE, auth::authenticate),
        unary!(USER_ADD, auth::user_add),
        unary!(USER_GET, auth::user_get),
        unary!(USER_LIST, auth::user_list),
        unary!(USER_DELETE, auth::user_delete),
        unary!(USER_CHANGE_PASSWORD, auth::user_change_password),
        unary!(USER_GRANT_ROLE, auth::user_grant_role),
        unary!(USER_REVOKE_ROLE, auth::user_revoke_role),
        unary!(ROLE_ADD, auth::role_add),
        unary!(ROLE_GET, auth::role_get),
        unary!(ROLE_LIST, auth::role_list),
        unary!(ROLE_DELETE, auth::role_delete),
        unary!(ROLE_GRANT_PERMISSION, auth::role_grant_permission),
        unary!(ROLE_REVOKE_PERMISSION, auth::role_revoke_permission),
        unary!(HEALTH_CHECK, health::check),
        unary!(HEALTH_LIST, health::list),
        streaming!(ServerStream, HEALTH_WATCH, health::watch),
        unary!(LOCK, lock::lock),
        unary!(UNLOCK, lock::unlock),
        unary!(CAMPAIGN, election::campaign),
        unary!(PROCLAIM, election::proclaim),
        unary!(LEADER, election::leader),
        streaming!(ServerStream, OBSERVE, election::observe),
        unary!(RESIGN, election::resign),
        unary!(TOP, monitor::top),
        unary!(USAGE, monitor::usage),
        unary!(QUOTAS, monitor::quotas),
        unary!(PROCESS, monitor::process),
        unary!(REPORT, monitor::report),
        unary!(BACKUP_NOW, backup::now),
        unary!(BACKUP_LIST, backup::list),
        unary!(BACKUP_CLAIM, backup::claim),
    ]
}
