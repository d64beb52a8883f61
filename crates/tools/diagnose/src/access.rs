//! Users and roles.

use std::collections::BTreeSet;

use pintle_client::ClusterClient;
use pintle_print::finding::Finding;
use pintle_proto::etcdserverpb::{
    AuthRoleListRequest, AuthStatusRequest, AuthUserGetRequest, AuthUserListRequest,
};

use crate::Cluster;
use crate::probe::NOT_ALLOWED;
use crate::versions::Version;

/// The number of users whose roles are read.
const MAX_USERS: usize = 200;

/// Users and roles of a cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Access {
    /// Whether authentication is enabled; `None` with etcd 3.4, which does not tell.
    pub(crate) is_enabled: Option<bool>,
    /// The users with their roles; `None` if they may not be read.
    pub(crate) users: Option<Vec<(String, Vec<String>)>>,
    /// All roles.
    pub(crate) roles: Vec<String>,
}

impl Access {
    /// Returns whether authentication is on, or etcd 3.4 does not tell.
    pub(crate) fn may_be_enabled(&self) -> bool {
        // It cannot be turned on without this user.
        let lacks_root = |users: &Vec<(String, _)>| {
            users.len() < MAX_USERS && users.iter().all(|(name, _)| name != "root")
        };
        self.is_enabled.unwrap_or_else(|| !self.users.as_ref().is_some_and(lacks_root))
    }

    /// Returns whether requests may come from users without the role `root`.
    pub(crate) fn may_have_limited_users(&self) -> bool {
        let is_limited = |(_, roles): &(String, Vec<String>)| roles.iter().all(|it| it != "root");
        let users = self.users.as_ref().filter(|users| users.len() < MAX_USERS);
        self.may_be_enabled() && users.is_none_or(|users| users.iter().any(is_limited))
    }
}

/// Reads users and roles, in a cluster of this version.
pub(crate) async fn examine(client: &ClusterClient, version: Option<Version>) -> Option<Access> {
    let is_enabled = match version >= Some(Version(3, 5)) {
        // The call is safe then, and leaves no failed login in the log of etcd 3.5.
        true => client.read(&AuthStatusRequest {}).await.map(|status| Some(status.enabled)),
        false => client.is_auth_enabled().await,
    };
    let is_enabled = match is_enabled {
        Ok(is_enabled) => is_enabled,
        Err(pintle_client::Error::Status { code, .. }) if NOT_ALLOWED.contains(&code) => Some(true),
        Err(_) => None,
    };
    let users = client.read(&AuthUserListRequest {});
    let Ok(users) = users.await else {
        return Some(Access { is_enabled, ..Access::default() });
    };
    let mut users_with_roles = Vec::new();
    for name in users.users.into_iter().take(MAX_USERS) {
        let request = AuthUserGetRequest { name: name.clone() };
        let user = client.read(&request);
        users_with_roles.push((name, user.await.ok()?.roles));
    }
    let roles = client.read(&AuthRoleListRequest {});
    let roles = roles.await.ok()?.roles;
    Some(Access { is_enabled, users: Some(users_with_roles), roles })
}

/// Returns the words of `status` about authentication.
pub(crate) fn summary(cluster: &Cluster) -> &'static str {
    let Some(access) = &cluster.access else {
        return "unknown, because no member has served a read";
    };
    match access.is_enabled {
        Some(true) => "on",
        None if access.may_be_enabled() => "unknown",
        _ => "off, so every client may read and change everything",
    }
}

/// Returns the findings about users and roles.
pub(crate) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let Some(access) = &cluster.access else { return Vec::new() };
    let Some(users) = &access.users else {
        let text = "users, keys, leases, settings and the certificates of clients are left out, \
                    since only the user root may read them all";
        return vec![Finding::info(format!("{text}: add --user=root"))];
    };
    let mut findings = Vec::new();
    if access.is_enabled == Some(false) && !users.is_empty() {
        let text =
            "there are users, but authentication is off: everybody may read and write all keys";
        findings.push(Finding::warning(text, cluster.command("auth enable")));
    }
    // `auth enable` gives the role root to the user root.
    let without_roles = users.iter().filter(|(name, roles)| roles.is_empty() && name != "root");
    let without_roles: Vec<_> = without_roles.map(|(name, _)| name.as_str()).collect();
    if !without_roles.is_empty() {
        let text =
            format!("users without a role, who may read nothing: {}", without_roles.join(", "));
        findings.push(Finding::warning(text, cluster.command("user grant-role USER ROLE")));
    }
    let used: BTreeSet<_> = users.iter().flat_map(|(_, roles)| roles).collect();
    let unused = access.roles.iter().filter(|role| !used.contains(role) && *role != "root");
    let unused: Vec<_> = unused.map(String::as_str).collect();
    if !unused.is_empty() && users.len() < MAX_USERS {
        let text = format!("roles that no user has: {}", unused.join(", "));
        findings.push(Finding::info(text));
    }
    findings
}
