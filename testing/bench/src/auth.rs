//! Authentication for a load: a user with one role that permits only the keys of loads.

use pintle_proto::authpb::{Permission, permission};
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, AuthenticateResponse,
};

use crate::grpc::Connection;

const USER: &str = "bench";
const PASSWORD: &str = "bench";

/// Creates the user, enables authentication, and sets the user's token on all connections.
pub(crate) async fn enable_auth(connections: &mut [Connection]) -> anyhow::Result<()> {
    let Some(first) = connections.first() else { return Ok(()) };
    create_user(first).await?;
    let request = AuthenticateRequest { name: USER.into(), password: PASSWORD.into() };
    let AuthenticateResponse { token, .. } = first.unary(&request).await?;
    connections.iter_mut().for_each(|connection| connection.set_token(&token));
    Ok(())
}

async fn create_user(connection: &Connection) -> anyhow::Result<()> {
    for name in ["root", USER] {
        let add = AuthUserAddRequest {
            name: name.into(),
            password: PASSWORD.into(),
            ..AuthUserAddRequest::default()
        };
        connection.unary(&add).await?;
    }
    let add = AuthRoleAddRequest { name: USER.into() };
    connection.unary(&add).await?;
    // The prefix of all keys that loads use.
    let perm_type = permission::Type::Readwrite as i32;
    let perm = Permission { perm_type, key: "/bench/".into(), range_end: "/bench0".into() };
    let grant = AuthRoleGrantPermissionRequest { name: USER.into(), perm: Some(perm) };
    connection.unary(&grant).await?;
    for (user, role) in [("root", "root"), (USER, USER)] {
        let grant = AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        connection.unary(&grant).await?;
    }
    connection.unary(&AuthEnableRequest {}).await?;
    Ok(())
}
