//! The APIs of etcd with which Patroni can store its state.

use pintle_e2e::Cluster;
use pintle_proto::authpb::Permission;
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, LeaseTimeToLiveRequest, RangeRequest,
    StatusRequest,
};
use serde_json::{Value, json};

use super::nodes::{SCOPE, TIMEOUT};
use crate::gateway::http::{Connection, HttpRequest};

/// The time to live of the leader key, in seconds. Patroni allows no shorter one.
pub(super) const TTL_S: i64 = 20;

/// The password of all users.
pub(super) const PASSWORD: &str = "secret";

/// Basic credentials of the users `root` and `patroni`.
const ROOT: &str = "Basic cm9vdDpzZWNyZXQ=";
const PATRONI: &str = "Basic cGF0cm9uaTpzZWNyZXQ=";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Api {
    V2,
    /// The JSON gateway of the v3 API.
    V3,
}

impl Api {
    /// Returns the name of the section in Patroni's configuration.
    pub(super) fn section(self) -> &'static str {
        match self {
            Self::V2 => "etcd",
            Self::V3 => "etcd3",
        }
    }

    /// Enables authentication, with a user for Patroni that may use only its own keys.
    pub(super) fn enable_auth(self, cluster: &Cluster) {
        match self {
            Self::V2 => enable_v2_auth(cluster),
            Self::V3 => enable_v3_auth(cluster),
        }
    }

    /// Returns the leader of a cluster with authentication.
    pub(super) fn leader(self, cluster: &Cluster) -> usize {
        match self {
            // Users and roles of the v2 API do not apply to the v3 API, which this asks.
            Self::V2 => cluster.wait_for_leader().unwrap(),
            Self::V3 => v3_leader(cluster),
        }
    }

    /// Returns the value of the leader key and its remaining time to live in seconds.
    pub(super) fn leader_key(self, cluster: &Cluster) -> (String, i64) {
        match self {
            Self::V2 => v2_leader_key(cluster),
            Self::V3 => v3_leader_key(cluster),
        }
    }
}

fn enable_v2_auth(cluster: &Cluster) {
    let mut connection = Connection::new(cluster.member(0).address());
    let mut put = |path: &str, body: &Value| {
        let request = HttpRequest::new(format!("/v2/auth/{path}"), body.to_string());
        let request = request.method("PUT").header("Content-Type", "application/json");
        let reply = connection.send(&request.header("Authorization", ROOT));
        assert!(matches!(reply.status, 200 | 201), "{path}: {reply:?}");
    };
    let keys = json!([format!("/service/{SCOPE}/*")]);
    let permissions = json!({"kv": {"read": keys, "write": keys}});
    put("users/root", &json!({"user": "root", "password": PASSWORD}));
    put("roles/keys", &json!({"role": "keys", "permissions": permissions}));
    put("users/patroni", &json!({"user": "patroni", "password": PASSWORD, "roles": ["keys"]}));
    put("enable", &Value::Null);
    // The role `guest` may do everything when auth is enabled.
    let all = json!({"kv": {"read": ["/*"], "write": ["/*"]}});
    put("roles/guest", &json!({"role": "guest", "revoke": all}));
}

fn v2_leader_key(cluster: &Cluster) -> (String, i64) {
    let path = format!("/v2/keys/service/{SCOPE}/leader?quorum=true");
    let request = HttpRequest::new(path, "").method("GET").header("Authorization", PATRONI);
    let reply = Connection::new(cluster.member(0).address()).send(&request).json();
    let node = &reply["node"];
    let value = node["value"].as_str().unwrap_or_else(|| panic!("no leader key: {reply}"));
    (value.to_owned(), node["ttl"].as_i64().expect("the leader key has a TTL"))
}

fn enable_v3_auth(cluster: &Cluster) {
    for name in ["root", "patroni"] {
        let (name, password) = (name.to_owned(), PASSWORD.to_owned());
        let add = AuthUserAddRequest { name, password, ..AuthUserAddRequest::default() };
        cluster.call(0, &add).unwrap();
    }
    let role = "keys of patroni".to_owned();
    cluster.call(0, &AuthRoleAddRequest { name: role.clone() }).unwrap();
    let (key, range_end) = (format!("/service/{SCOPE}/"), format!("/service/{SCOPE}0"));
    let perm = Permission { perm_type: 2, key: key.into(), range_end: range_end.into() };
    let grant = AuthRoleGrantPermissionRequest { name: role.clone(), perm: Some(perm) };
    cluster.call(0, &grant).unwrap();
    for (user, role) in [("root", "root"), ("patroni", &role)] {
        let grant = AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        cluster.call(0, &grant).unwrap();
    }
    cluster.call(0, &AuthEnableRequest {}).unwrap();
}

/// Returns a new token for a user.
fn token(cluster: &Cluster, user: &str) -> String {
    let login = AuthenticateRequest { name: user.to_owned(), password: PASSWORD.to_owned() };
    cluster.call(0, &login).unwrap().token
}

/// Returns the leader. Only `root` may ask for it.
fn v3_leader(cluster: &Cluster) -> usize {
    let root = token(cluster, "root");
    let leads = |at: &usize| {
        let status = cluster.call_as(&root, *at, &StatusRequest {});
        status.is_ok_and(|it| it.header.is_some_and(|header| header.member_id == it.leader))
    };
    pintle_e2e::wait_until(TIMEOUT, || (0..cluster.size()).find(leads))
        .expect("the cluster has a leader")
}

fn v3_leader_key(cluster: &Cluster) -> (String, i64) {
    let token = token(cluster, "patroni");
    let key = format!("/service/{SCOPE}/leader");
    let request = RangeRequest { key: key.clone().into(), ..RangeRequest::default() };
    let reply = cluster.call_as(&token, 0, &request).unwrap();
    let kv = &reply.kvs[0];
    let request = LeaseTimeToLiveRequest { id: kv.lease, keys: true };
    let lease = cluster.call_as(&token, 0, &request).unwrap();
    assert_eq!(lease.granted_ttl, TTL_S, "{lease:?}");
    assert!(lease.keys.iter().any(|one| *one == key.as_bytes()), "{lease:?}");
    (String::from_utf8_lossy(&kv.value).into_owned(), lease.ttl)
}
