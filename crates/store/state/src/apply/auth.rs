use pintle_proto::etcdserverpb::{InternalAuthenticateRequest, InternalRaftRequest};

use super::{Effect, RequestResult};
use crate::auth::{AuthStore, PasswordSalt};
use crate::reply::{AuthReply, Reply};
use crate::{EntryId, Error, Rejected, State, Version, may_have_members_older_than};

impl State {
    /// Applies an auth request. It is the last kind that `dispatch` tries, so any other request is
    /// unknown and a fatal error.
    pub(super) fn auth(
        &mut self,
        entry: EntryId,
        request: &InternalRaftRequest,
    ) -> Result<RequestResult, Error> {
        if let Some(authenticate) = &request.authenticate {
            return Ok(self.authenticate(entry, authenticate));
        }
        if let Some(answer) = self.read_auth(request) {
            return Ok(answer.map(Reply::Auth).into());
        }
        let salt = PasswordSalt::for_entry(entry, &self.views.members.read());
        let changed = self.views.auth.change(|store| change(store, request, salt));
        let Some(changed) = changed else {
            let reason = "a request that this version does not know".to_owned();
            return Err(Error::Entry { index: entry.index, reason });
        };
        match changed {
            Ok(records) => {
                let effect =
                    if records.is_empty() { Effect::None } else { effect_of_change(request) };
                self.write(records.iter().filter_map(crate::schema::unescaped_record_deleted));
                self.write(records);
                Ok(RequestResult::new(Reply::Auth(AuthReply::Done), effect))
            }
            Err(rejected) => Ok(rejected.into()),
        }
    }

    /// Returns the token for an authenticated user. The proposer has already checked the password.
    /// The token is the same on all members.
    fn authenticate(&self, entry: EntryId, request: &InternalAuthenticateRequest) -> RequestResult {
        if let Err(rejected) = self.views.auth.read().check_may_authenticate(&request.name) {
            return rejected.into();
        }
        let username = request.name.clone();
        // etcd up to 3.4 appends the index of this entry, later versions that of the entry before.
        let cluster = self.views.members.cluster_version();
        let counts = may_have_members_older_than(cluster, Version::new(3, 5));
        let applied = if counts { entry.index } else { entry.index - 1 };
        let token = format!("{}.{applied}", request.simple_token);
        // Other token providers leave the prefix empty. What remains (the index) could be guessed,
        // so it must not be registered as a simple token.
        let effect = match request.simple_token.as_str() {
            "" => Effect::None,
            _ => Effect::Authenticated { username: username.clone(), token: token.clone() },
        };
        RequestResult::new(Reply::Auth(AuthReply::Authenticated { username, token }), effect)
    }

    /// Returns the reply to a request that only reads users and roles, or `None` for others.
    fn read_auth(&self, request: &InternalRaftRequest) -> Option<Result<AuthReply, Rejected>> {
        let store = self.views.auth.read();
        let roles = |user: &str| {
            let user = store.user(user).ok_or(Rejected::UserNotFound)?;
            Ok(AuthReply::UserRoles(user.roles.clone()))
        };
        Some(if request.auth_status.is_some() {
            Ok(AuthReply::Status { enabled: store.is_enabled(), revision: store.revision() })
        } else if let Some(get) = &request.auth_user_get {
            roles(&get.name)
        } else if let Some(get) = &request.auth_role_get {
            store.permissions(&get.role).map(AuthReply::Permissions)
        } else if request.auth_user_list.is_some() {
            Ok(AuthReply::Users(store.user_names()))
        } else if request.auth_role_list.is_some() {
            Ok(AuthReply::Roles(store.role_names()))
        } else {
            return None;
        })
    }
}

/// Returns the effect of a successful change.
fn effect_of_change(request: &InternalRaftRequest) -> Effect {
    if request.auth_disable.is_some() {
        Effect::AuthDisabled
    } else if let Some(delete) = &request.auth_user_delete {
        Effect::UserInvalidated(delete.name.clone())
    } else if let Some(change) = &request.auth_user_change_password {
        Effect::UserInvalidated(change.name.clone())
    } else {
        Effect::AuthChanged
    }
}

/// Changes users and roles as requested. Returns `None` if the request is unknown.
fn change(
    store: &mut AuthStore,
    request: &InternalRaftRequest,
    salt: PasswordSalt,
) -> Option<crate::auth::ChangeResult> {
    Some(if request.auth_enable.is_some() {
        store.enable()
    } else if request.auth_disable.is_some() {
        store.disable()
    } else if let Some(add) = &request.auth_user_add {
        store.user_add(add, salt)
    } else if let Some(delete) = &request.auth_user_delete {
        store.user_delete(&delete.name)
    } else if let Some(change) = &request.auth_user_change_password {
        store.user_change_password(change, salt)
    } else if let Some(grant) = &request.auth_user_grant_role {
        store.user_grant_role(&grant.user, &grant.role)
    } else if let Some(revoke) = &request.auth_user_revoke_role {
        store.user_revoke_role(&revoke.name, &revoke.role)
    } else if let Some(add) = &request.auth_role_add {
        store.role_add(&add.name)
    } else if let Some(grant) = &request.auth_role_grant_permission {
        store.role_grant_permission(&grant.name, grant.perm.as_ref())
    } else if let Some(revoke) = &request.auth_role_revoke_permission {
        store.role_revoke_permission(&revoke.role, &revoke.key, &revoke.range_end)
    } else if let Some(delete) = &request.auth_role_delete {
        store.role_delete(&delete.role)
    } else {
        return None;
    })
}
