//! Authentication for a load: a user with one role that permits only the keys of loads.

use bytes::Bytes;
use pintle_proto::authpb::{Permission, permission};
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest,
};

use crate::grpc::Connection;

pub(crate) const USER: &str = "bench";
const PASSWORD: &str = "bench";

/// Creates the user, enables authentication, and sets the user's token on all connections.
pub(crate) async fn enable_auth(connections: &mut [Connection]) -> anyhow::Result<()> {
    let Some(first) = connections.first() else { return Ok(()) };
    // The prefix of all keys that loads use.
    create_user(first, "/bench/".into(), "/bench0".into()).await?;
    let token = token_of(first, USER).await?;
    connections.iter_mut().for_each(|connection| connection.set_token(&token));
    Ok(())
}

async fn token_of(connection: &Connection, name: &str) -> anyhow::Result<String> {
    let request = AuthenticateRequest { name: name.into(), password: PASSWORD.into() };
    Ok(connection.unary(&request).await?.token)
}

/// Returns a clone of the connection with the token of `root` or of [`USER`].
pub(crate) async fn log_in(connection: &Connection, name: &str) -> anyhow::Result<Connection> {
    let mut own = connection.clone();
    own.set_token(&token_of(connection, name).await?);
    Ok(own)
}

/// Creates `root` and a user who may use a range, and enables authentication.
pub(crate) async fn create_user(
    connection: &Connection,
    key: Bytes,
    range_end: Bytes,
) -> anyhow::Result<()> {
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
    let perm_type = permission::Type::Readwrite as i32;
    let perm = Permission { perm_type, key, range_end };
    let grant = AuthRoleGrantPermissionRequest { name: USER.into(), perm: Some(perm) };
    connection.unary(&grant).await?;
    for (user, role) in [("root", "root"), (USER, USER)] {
        let grant = AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        connection.unary(&grant).await?;
    }
    connection.unary(&AuthEnableRequest {}).await?;
    Ok(())
}
