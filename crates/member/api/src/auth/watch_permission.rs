//! The permission of a watch, which lasts longer than the call that asked for it.
//!
//! A watch goes on for as long as its user may read its keys. etcd checks that when the watch
//! begins and never again. Here it is checked again before something is sent, if users or roles
//! have changed since. As in etcd, token and password do not matter then: a client that only
//! watches uses its token once, so that the token expires while the watch goes on.

use std::sync::Arc;

use bytes::Bytes;
use pintle_node::{AuthInfo, Error, Rejected, RequiredPermission};

use super::Authorizer;
use crate::rpc::Caller;

/// Keys that a user was permitted to watch.
#[derive(Debug)]
pub(crate) struct WatchPermission {
    username: Arc<str>,
    key: Bytes,
    range_end: Bytes,
    /// The auth revision at which the permission was checked last.
    revision: u64,
}

/// The memory of a stream about its token, which the client cannot replace while the stream lasts.
///
/// Any change of users or roles outdates a JWT, because it might be that of the password. A stream
/// can tell: it has seen the hash of the password while its token was current.
#[derive(Debug, Default)]
pub(crate) struct StreamLogin {
    password_hash: Option<Bytes>,
}

impl Authorizer {
    /// Refuses callers who may not read the keys. Returns `None` while auth is off.
    pub(crate) async fn permit_watch(
        &self,
        caller: &Caller,
        login: &mut StreamLogin,
        key: Bytes,
        range_end: Bytes,
    ) -> Result<Option<WatchPermission>, Error> {
        if !self.node.auth().is_enabled() {
            return Ok(None);
        }
        let user = self.auth.authenticate(&self.node, &caller.credentials).await?;
        let user = user.filter(|user| user.revision != 0).ok_or(Rejected::UserEmpty)?;
        let store = self.node.auth().store();
        // The revision is read last, so that the hash is not newer.
        let password_hash = Some(store.stored_password(&user.username));
        if user.revision >= store.revision() {
            login.password_hash = password_hash;
        } else if login.password_hash != password_hash {
            return Err(Rejected::AuthOldRevision.into());
        }
        let mut permission =
            WatchPermission { username: user.username, key, range_end, revision: 0 };
        self.recheck_watch(Some(&mut permission))?;
        Ok(Some(permission))
    }

    /// Refuses what was permitted by [`Self::permit_watch`], if the user may no longer read the
    /// keys. A watch that began while auth was off belongs to no user.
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
            permission.revision = revision;
        }
    }
}
