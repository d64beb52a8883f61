//! The permission of a watch, which lasts longer than the call that asked for it.
//!
//! etcd checks it when the watch begins and never again. Here it is checked again before something
//! is sent, if users or roles have changed since. The token does not matter then: a client that
//! only watches uses its token once, so that the token expires while the watch goes on.

use std::sync::Arc;

use bytes::Bytes;
use node::{AuthInfo, Error, Rejected, RequiredPermission};

use super::Authorizer;
use crate::rpc::Caller;

/// Keys that a user was permitted to watch.
#[derive(Debug)]
pub(crate) struct WatchPermission {
    username: Arc<str>,
    /// The hash of the password that the user's token was given out for. `None` for callers who are
    /// known by a certificate.
    password: Option<Bytes>,
    key: Bytes,
    range_end: Bytes,
    /// The auth revision at which the permission was checked last.
    revision: u64,
}

impl Authorizer {
    /// Refuses callers who may not read the keys. Returns `None` while auth is off.
    pub(crate) async fn permit_watch(
        &self,
        caller: &Caller,
        key: Bytes,
        range_end: Bytes,
    ) -> Result<Option<WatchPermission>, Error> {
        let need = RequiredPermission::Read { key: &key, range_end: &range_end };
        let Some(user) = self.permit(caller, need).await? else { return Ok(None) };
        let AuthInfo { username, revision } = user;
        let credentials = &caller.credentials;
        let has_token = credentials.token.is_some() || credentials.authorization.is_some();
        let password = if has_token { self.password_hash(&username) } else { None };
        if revision != self.node.auth().store().revision() {
            // The password may be newer than the token.
            return Err(Rejected::AuthOldRevision.into());
        }
        Ok(Some(WatchPermission { username, password, key, range_end, revision }))
    }

    fn password_hash(&self, username: &str) -> Option<Bytes> {
        self.node.auth().store().password(username).ok().map(|(hash, _)| hash)
    }

    /// Refuses what was permitted by [`Self::permit_watch`], if the user may no longer read the
    /// keys or has another password. A watch that began while auth was off belongs to no user.
    pub(crate) fn recheck_watch(
        &self,
        permission: Option<&mut WatchPermission>,
    ) -> Result<(), Error> {
        if !self.node.auth().is_enabled() {
            return Ok(());
        }
        let permission = permission.ok_or(Rejected::UserEmpty)?;
        loop {
            let revision = self.node.auth().store().revision();
            if permission.revision == revision {
                return Ok(());
            }
            let user = AuthInfo { username: Arc::clone(&permission.username), revision };
            let (key, range_end) = (&permission.key, &permission.range_end);
            match self.node.auth().permit(&user, RequiredPermission::Read { key, range_end }) {
                // Users were changed once more.
                Err(Error::Rejected(Rejected::AuthOldRevision)) => continue,
                outcome => outcome?,
            }
            let password = &permission.password;
            if password.is_some() && self.password_hash(&permission.username) != *password {
                return Err(Error::InvalidAuthToken);
            }
            permission.revision = revision;
        }
    }
}
