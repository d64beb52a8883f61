//! The rpc table of a member.

use super::{Services, auth, cluster, election, health, kv, lease, lock, maintenance, watch};
use crate::pipeline::Call;
use crate::rpc::{Kind, Row};

/// The row of a call with one request and one reply.
macro_rules! unary {
    ($row:expr, $service:expr, $method:literal, $handler:path) => {
        ($service, $method, {
            const CALL: &Call = &Call { service: $service, method: $method, row: $row };
            Kind::Unary(|services, caller, request| {
                Box::pin(CALL.unary(services, caller, request, $handler))
            })
        })
    };
}
/// The row of a stream.
macro_rules! streaming {
    ($row:expr, $kind:ident, $service:expr, $method:literal, $handler:path) => {
        ($service, $method, {
            const CALL: &Call = &Call { service: $service, method: $method, row: $row };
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
pub(super) fn rows() -> Vec<Row<Services>> {
    const KV: &str = "etcdserverpb.KV";
    const WATCH: &str = "etcdserverpb.Watch";
    const LEASE: &str = "etcdserverpb.Lease";
    const CLUSTER: &str = "etcdserverpb.Cluster";
    const MAINTENANCE: &str = "etcdserverpb.Maintenance";
    const AUTH: &str = "etcdserverpb.Auth";
    const HEALTH: &str = "grpc.health.v1.Health";
    const LOCK: &str = "v3lockpb.Lock";
    const ELECTION: &str = "v3electionpb.Election";
    numbered![
        unary!(KV, "Range", kv::range),
        streaming!(ServerStream, KV, "RangeStream", kv::range_stream),
        unary!(KV, "Put", kv::put),
        unary!(KV, "DeleteRange", kv::delete_range),
        unary!(KV, "Txn", kv::txn),
        unary!(KV, "Compact", kv::compact),
        streaming!(Bidi, WATCH, "Watch", watch::watch),
        unary!(LEASE, "LeaseGrant", lease::grant),
        unary!(LEASE, "LeaseRevoke", lease::revoke),
        streaming!(Bidi, LEASE, "LeaseKeepAlive", lease::keep_alive),
        unary!(LEASE, "LeaseTimeToLive", lease::time_to_live),
        unary!(LEASE, "LeaseLeases", lease::leases),
        unary!(CLUSTER, "MemberAdd", cluster::member_add),
        unary!(CLUSTER, "MemberRemove", cluster::member_remove),
        unary!(CLUSTER, "MemberUpdate", cluster::member_update),
        unary!(CLUSTER, "MemberList", cluster::member_list),
        unary!(CLUSTER, "MemberPromote", cluster::member_promote),
        unary!(MAINTENANCE, "Alarm", maintenance::alarm),
        unary!(MAINTENANCE, "Status", maintenance::status),
        unary!(MAINTENANCE, "Defragment", maintenance::defragment),
        unary!(MAINTENANCE, "Hash", maintenance::hash),
        unary!(MAINTENANCE, "HashKV", maintenance::hash_kv),
        streaming!(ServerStream, MAINTENANCE, "Snapshot", maintenance::snapshot),
        unary!(MAINTENANCE, "MoveLeader", maintenance::move_leader),
        unary!(MAINTENANCE, "Downgrade", maintenance::downgrade),
        unary!(AUTH, "AuthEnable", auth::enable),
        unary!(AUTH, "AuthDisable", auth::disable),
        unary!(AUTH, "AuthStatus", auth::status),
        unary!(AUTH, "Authenticate", auth::authenticate),
        unary!(AUTH, "UserAdd", auth::user_add),
        unary!(AUTH, "UserGet", auth::user_get),
        unary!(AUTH, "UserList", auth::user_list),
        unary!(AUTH, "UserDelete", auth::user_delete),
        unary!(AUTH, "UserChangePassword", auth::user_change_password),
        unary!(AUTH, "UserGrantRole", auth::user_grant_role),
        unary!(AUTH, "UserRevokeRole", auth::user_revoke_role),
        unary!(AUTH, "RoleAdd", auth::role_add),
        unary!(AUTH, "RoleGet", auth::role_get),
        unary!(AUTH, "RoleList", auth::role_list),
        unary!(AUTH, "RoleDelete", auth::role_delete),
        unary!(AUTH, "RoleGrantPermission", auth::role_grant_permission),
        unary!(AUTH, "RoleRevokePermission", auth::role_revoke_permission),
        unary!(HEALTH, "Check", health::check),
        unary!(HEALTH, "List", health::list),
        streaming!(ServerStream, HEALTH, "Watch", health::watch),
        unary!(LOCK, "Lock", lock::lock),
        unary!(LOCK, "Unlock", lock::unlock),
        unary!(ELECTION, "Campaign", election::campaign),
        unary!(ELECTION, "Proclaim", election::proclaim),
        unary!(ELECTION, "Leader", election::leader),
        streaming!(ServerStream, ELECTION, "Observe", election::observe),
        unary!(ELECTION, "Resign", election::resign),
    ]
}
