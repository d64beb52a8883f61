//! `etcdserverpb.Auth`: users, roles, permissions and tokens.
//!
//! All calls are proposed; permissions are checked when they are applied. Passwords are hashed and
//! checked here, before the proposal.

use std::sync::Arc;

use bytes::Bytes;
use pintle_proto::etcdserverpb as pb;
use pintle_proto::etcdserverpb::{InternalAuthenticateRequest, InternalRaftRequest};
use pintle_state::{AuthReply, Rejected, Reply};

use super::{Services, decode, encode, kv};
use crate::error;
use crate::rpc::Caller;
use crate::status::{Code, Status};

/// Defines the handler of a call whose request is proposed unchanged.
macro_rules! propose {
    ($name:ident, $field:ident, $request:ty) => {
        pub(super) async fn $name(
            services: Arc<Services>,
            caller: Caller,
            request: Bytes,
        ) -> Result<Bytes, Status> {
            let request: $request = decode(request)?;
            let $field = Some(Box::new(request));
            let proposal = InternalRaftRequest { $field, ..Default::default() };
            kv::propose(&services, &caller, proposal).await
        }
    };
}

propose!(enable, auth_enable, pb::AuthEnableRequest);
propose!(disable, auth_disable, pb::AuthDisableRequest);
propose!(user_get, auth_user_get, pb::AuthUserGetRequest);
propose!(user_list, auth_user_list, pb::AuthUserListRequest);
propose!(user_delete, auth_user_delete, pb::AuthUserDeleteRequest);
propose!(user_grant_role, auth_user_grant_role, pb::AuthUserGrantRoleRequest);
propose!(user_revoke_role, auth_user_revoke_role, pb::AuthUserRevokeRoleRequest);
propose!(role_get, auth_role_get, pb::AuthRoleGetRequest);
propose!(role_list, auth_role_list, pb::AuthRoleListRequest);
propose!(role_delete, auth_role_delete, pb::AuthRoleDeleteRequest);
propose!(role_revoke_permission, auth_role_revoke_permission, pb::AuthRoleRevokePermissionRequest);

/// Proposes the request like etcd. If older members would stop at it, makes a linearizable read.
pub(super) async fn status(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let auth_status = Some(Box::new(decode::<pb::AuthStatusRequest>(request)?));
    let proposal = InternalRaftRequest { auth_status, ..Default::default() };
    let node = &services.node;
    let (reply, revision) = match services.authorizer.propose(&caller, Arc::new(proposal)).await {
        Err(pintle_node::Error::OlderMembers { .. }) => {
            node.read_barrier().await?;
            let (enabled, revision) = (node.auth().is_enabled(), node.auth().store().revision());
            (Reply::Auth(AuthReply::Status { enabled, revision }), node.header().revision)
        }
        other => other?,
    };
    Ok(crate::reply::encode(pb::ResponseHeader { revision, ..node.header() }, &reply))
}

pub(super) async fn role_add(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: pb::AuthRoleAddRequest = decode(request)?;
    check_name_length(&request.name)?;
    let auth_role_add = Some(Box::new(request));
    let proposal = InternalRaftRequest { auth_role_add, ..Default::default() };
    kv::propose(&services, &caller, proposal).await
}

pub(super) async fn role_grant_permission(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: pb::AuthRoleGrantPermissionRequest = decode(request)?;
    if let Err(rejected) = pintle_state::check_granted_permission(request.perm.as_ref()) {
        // etcd 3.4.23 stops at such an entry, or accepts it. These are the errors of applying it.
        services.authorizer.require_admin(&caller).await?;
        return Err(error::from_rejected(rejected));
    }
    let auth_role_grant_permission = Some(Box::new(request));
    let proposal = InternalRaftRequest { auth_role_grant_permission, ..Default::default() };
    kv::propose(&services, &caller, proposal).await
}

/// Refuses a name at which members of etcd would stop.
fn check_name_length(name: &str) -> Result<(), Status> {
    let (bytes, limit) = (name.len(), pintle_state::MAX_NAME_BYTES);
    if bytes <= limit {
        return Ok(());
    }
    let text = format!("etcdserver: the name has {bytes} bytes; choose one of at most {limit}");
    Err(Status::new(Code::InvalidArgument, text))
}

pub(super) async fn user_add(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let mut request: pb::AuthUserAddRequest = decode(request)?;
    check_name_length(&request.name)?;
    // The log must not contain the plain password, even if it is not used.
    let password = std::mem::take(&mut request.password);
    if !request.options.is_some_and(|options| options.no_password) {
        request.password = password_for_old_members(&services, &password);
        request.hashed_password = services.auth.passwords.hash(password).await?;
    }
    let auth_user_add = Some(Box::new(request));
    let proposal = InternalRaftRequest { auth_user_add, ..Default::default() };
    kv::propose(&services, &caller, proposal).await
}

pub(super) async fn user_change_password(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let mut request: pb::AuthUserChangePasswordRequest = decode(request)?;
    let password = std::mem::take(&mut request.password);
    if !password.is_empty() {
        request.password = password_for_old_members(&services, &password);
        request.hashed_password = services.auth.passwords.hash(password).await?;
    }
    let auth_user_change_password = Some(Box::new(request));
    let proposal = InternalRaftRequest { auth_user_change_password, ..Default::default() };
    kv::propose(&services, &caller, proposal).await
}

/// Returns the password if members older than 3.5 need it in the log, or else an empty string.
fn password_for_old_members(services: &Services, password: &str) -> String {
    if services.node.versions().logs_plain_passwords() {
        password.to_owned()
    } else {
        String::new()
    }
}

/// Checks the password, then proposes the token. Both are repeated if users or roles were changed
/// in between, since the password may have changed.
pub(super) async fn authenticate(
    services: Arc<Services>,
    _caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let pb::AuthenticateRequest { name, password } = decode(request)?;
    services.node.read_barrier().await?;
    loop {
        let revision = check_password(&services, &name, &password).await?;
        let simple_token = services.auth.new_token_prefix();
        let authenticate =
            InternalAuthenticateRequest { name: name.clone(), simple_token, ..Default::default() };
        let proposal = InternalRaftRequest {
            authenticate: Some(Box::new(authenticate)),
            ..Default::default()
        };
        let (reply, log_revision) = services.node.propose(proposal).await?;
        if revision != services.node.auth().store().revision() {
            tracing::info!("revision when password checked became stale; retrying");
            continue;
        }
        let simple_token = match reply {
            Reply::Auth(AuthReply::Authenticated { token, .. }) => token,
            _ => String::new(),
        };
        let token = services.auth.issue_token(&services.node, &name, revision, simple_token)?;
        let header = pb::ResponseHeader { revision: log_revision, ..services.node.header() };
        return Ok(encode(&pb::AuthenticateResponse { header: Some(header), token }));
    }
}

/// Returns the auth revision at which the password was checked.
async fn check_password(services: &Services, name: &str, password: &str) -> Result<u64, Status> {
    let stored = services.node.auth().store().password(name);
    let failure = match stored {
        Ok((hash, revision)) => {
            if services.auth.passwords.verify(name, hash, revision, password).await? {
                return Ok(revision);
            }
            tracing::info!("user-name" = name, "invalid password");
            Rejected::AuthFailed
        }
        Err(rejected) => rejected,
    };
    if failure != Rejected::AuthNotEnabled {
        let error = failure.to_string();
        tracing::warn!(user = name, error, "invalid authentication was requested");
    }
    Err(error::from_rejected(failure))
}
