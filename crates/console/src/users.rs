//! Users and roles, as far as the user may read them.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use pintle_proto::authpb::Permission;
use pintle_proto::authpb::permission::Type;
use pintle_proto::etcdserverpb::{
    AuthRoleGetRequest, AuthRoleListRequest, AuthUserGetRequest, AuthUserListRequest,
};
use serde_json::{Value, json};

use crate::error::{Error, Kind};
use crate::json::base64;
use crate::session::Session;

/// The number of requests in flight.
const PARALLEL: usize = 32;

/// The call `users`. A user without the role root gets itself and its roles.
pub(crate) async fn list(session: &Session<'_>) -> Result<Value, Error> {
    let client = &session.client;
    let (user_names, role_names, is_complete) =
        match client.read(&AuthUserListRequest {}).await.map_err(Error::from) {
            Ok(list) => (list.users, client.read(&AuthRoleListRequest {}).await?.roles, true),
            Err(Error { kind: Kind::Denied, .. }) => {
                let name = session.user_name.clone();
                (vec![name.clone()], roles_of(session, name).await?, false)
            }
            Err(error) => return Err(error),
        };
    let is_enabled = client.is_auth_enabled().await.ok().flatten();
    let users = stream::iter(user_names).map(|name| async move {
        Ok::<_, Error>(json!({ "name": name, "roles": roles_of(session, name.clone()).await? }))
    });
    let roles = stream::iter(role_names).map(|name| async move {
        let permissions = permissions_of(session, name.clone()).await?;
        let permissions: Vec<_> = permissions.iter().map(describe).collect();
        Ok::<_, Error>(json!({ "name": name, "permissions": permissions }))
    });
    let users: Vec<_> = users.buffered(PARALLEL).try_collect().await?;
    let roles: Vec<_> = roles.buffered(PARALLEL).try_collect().await?;
    Ok(json!({
        "is_enabled": is_enabled,
        "is_complete": is_complete,
        "users": users,
        "roles": roles,
    }))
}

/// Returns the permissions with which the user of the session reads.
pub(crate) async fn read_permissions(session: &Session<'_>) -> Result<Vec<Permission>, Error> {
    let mut all = own_permissions(session).await?;
    all.retain(|permission| permission.perm_type() != Type::Write);
    Ok(all)
}

/// Returns the permissions of all roles that the user of the session has.
pub(crate) async fn own_permissions(session: &Session<'_>) -> Result<Vec<Permission>, Error> {
    let mut all = Vec::new();
    for role in roles_of(session, session.user_name.clone()).await? {
        all.extend(permissions_of(session, role).await?);
    }
    Ok(all)
}

async fn roles_of(session: &Session<'_>, name: String) -> Result<Vec<String>, Error> {
    Ok(session.client.read(&AuthUserGetRequest { name }).await?.roles)
}

async fn permissions_of(session: &Session<'_>, role: String) -> Result<Vec<Permission>, Error> {
    // A user can have this role although it does not exist. It allows everything.
    if role == "root" {
        return Ok(Vec::new());
    }
    let mut permissions = session.client.read(&AuthRoleGetRequest { role }).await?.perm;
    // Old releases of etcd have stored such permissions, which permit nothing.
    permissions.retain(|permission| !permission.key.is_empty());
    Ok(permissions)
}

pub(crate) fn describe(permission: &Permission) -> Value {
    json!({
        "reads": permission.perm_type() != Type::Write,
        "writes": permission.perm_type() != Type::Read,
        "key": base64(&permission.key),
        "range_end": base64(&permission.range_end),
    })
}
