//! The paths of the gateway and their RPCs.

use pintle_proto::json::{Method, method};
use pintle_proto::rpc;

/// The paths below `/v3/`, with their RPCs.
const ROUTES: [(&str, &str); 51] = [
    ("kv/range", rpc::RANGE.path),
    ("kv/put", rpc::PUT.path),
    ("kv/deleterange", rpc::DELETE_RANGE.path),
    ("kv/txn", rpc::TXN.path),
    ("kv/compaction", rpc::COMPACT.path),
    ("watch", rpc::WATCH.path),
    ("lease/grant", rpc::LEASE_GRANT.path),
    ("lease/revoke", rpc::LEASE_REVOKE.path),
    ("kv/lease/revoke", rpc::LEASE_REVOKE.path),
    ("lease/keepalive", rpc::LEASE_KEEP_ALIVE.path),
    ("lease/timetolive", rpc::LEASE_TIME_TO_LIVE.path),
    ("kv/lease/timetolive", rpc::LEASE_TIME_TO_LIVE.path),
    ("lease/leases", rpc::LEASE_LEASES.path),
    ("kv/lease/leases", rpc::LEASE_LEASES.path),
    ("cluster/member/add", rpc::MEMBER_ADD.path),
    ("cluster/member/remove", rpc::MEMBER_REMOVE.path),
    ("cluster/member/update", rpc::MEMBER_UPDATE.path),
    ("cluster/member/list", rpc::MEMBER_LIST.path),
    ("cluster/member/promote", rpc::MEMBER_PROMOTE.path),
    ("maintenance/alarm", rpc::ALARM.path),
    ("maintenance/status", rpc::STATUS.path),
    ("maintenance/defragment", rpc::DEFRAGMENT.path),
    ("maintenance/hash", rpc::HASH.path),
    ("maintenance/hashkv", rpc::HASH_KV.path),
    ("maintenance/snapshot", rpc::SNAPSHOT.path),
    ("maintenance/transfer-leadership", rpc::MOVE_LEADER.path),
    ("maintenance/downgrade", rpc::DOWNGRADE.path),
    ("auth/enable", rpc::AUTH_ENABLE.path),
    ("auth/disable", rpc::AUTH_DISABLE.path),
    ("auth/status", rpc::AUTH_STATUS.path),
    ("auth/authenticate", rpc::AUTHENTICATE.path),
    ("auth/user/add", rpc::USER_ADD.path),
    ("auth/user/get", rpc::USER_GET.path),
    ("auth/user/list", rpc::USER_LIST.path),
    ("auth/user/delete", rpc::USER_DELETE.path),
    ("auth/user/changepw", rpc::USER_CHANGE_PASSWORD.path),
    ("auth/user/grant", rpc::USER_GRANT_ROLE.path),
    ("auth/user/revoke", rpc::USER_REVOKE_ROLE.path),
    ("auth/role/add", rpc::ROLE_ADD.path),
    ("auth/role/get", rpc::ROLE_GET.path),
    ("auth/role/list", rpc::ROLE_LIST.path),
    ("auth/role/delete", rpc::ROLE_DELETE.path),
    ("auth/role/grant", rpc::ROLE_GRANT_PERMISSION.path),
    ("auth/role/revoke", rpc::ROLE_REVOKE_PERMISSION.path),
    ("lock/lock", rpc::LOCK.path),
    ("lock/unlock", rpc::UNLOCK.path),
    ("election/campaign", rpc::CAMPAIGN.path),
    ("election/proclaim", rpc::PROCLAIM.path),
    ("election/leader", rpc::LEADER.path),
    ("election/observe", rpc::OBSERVE.path),
    ("election/resign", rpc::RESIGN.path),
];

/// An RPC with the schemas of its request and response.
pub(super) type Route = &'static Method;

/// Returns the RPC of a path.
pub(super) fn route(path: &str) -> Option<Route> {
    let rest = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))?;
    let rest = pintle_urltext::unescape_valid(rest);
    let (_, rpc) = ROUTES.iter().find(|(name, _)| name.as_bytes() == rest)?;
    method(rpc)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_path_has_an_rpc() {
        for (path, rpc) in ROUTES {
            let route = route(&format!("/v3/{path}")).expect("the path has a route");
            assert_eq!(route.path, rpc);
        }
        assert!(route("/v3beta/kv/%72ange").is_some());
        for path in ["/v3/kv/range/", "/v3/kv", "/v3/", "/v3alpha/kv/range", "/v3/kv/rang%", "/"] {
            assert!(route(path).is_none(), "{path}");
        }
    }
}
