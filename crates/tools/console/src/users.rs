//! Users and roles, as far as the user may read them.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use pintle_proto::authpb::Permission;
use pintle_proto::authpb::permission::Type;
use pintle_proto::etcdserverpb::{AuthRoleListRequest, AuthUserListRequest};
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
                (vec![name.clone()], client.roles_of(&name).await?, false)
            }
            Err(error) => return Err(error),
        };
    let is_enabled = client.is_auth_enabled().await.ok().flatten();
    let users = stream::iter(user_names).map(|name| async move {
        Ok::<_, Error>(json!({ "name": name, "roles": client.roles_of(&name).await? }))
    });
    let roles = stream::iter(role_names).map(|name| async move {
        let permissions = client.permissions_of_role(&name).await?;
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

pub(crate) fn describe(permission: &Permission) -> Value {
    json!({
        "reads": permission.perm_type() != Type::Write,
        "writes": permission.perm_type() != Type::Read,
        "key": base64(&permission.key),
        "range_end": base64(&permission.range_end),
    })
}
