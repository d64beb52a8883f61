//! The rights of the user, by which the pages leave out figures and buttons.
//!
//! The test for the role `root` is a `HashKV` call, so the audit log may have failed ones.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use pintle_client::Error as CallError;
use pintle_env::Unpoisoned as _;
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{HashKvRequest, RangeRequest};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::error::{Error, Kind};
use crate::session::Session;
use crate::users;

const CACHE_TIME: Duration = Duration::from_secs(30);

/// A token, and the name of a certificate.
type Identity = (Option<String>, String);

/// Recent results of [`is_root`], so that a page that polls does not fill the audit log.
#[derive(Debug, Default)]
pub(crate) struct RootCache(Mutex<HashMap<Identity, (bool, Instant)>>);

/// Returns whether the user has the role root, or auth is off.
///
/// Reading the roles would need a quorum. A hash needs the role root but no quorum, and for a
/// future revision it fails right after that check.
async fn is_root(session: &Session<'_>) -> Result<bool, Error> {
    match session.client.read(&HashKvRequest { revision: i64::MAX }).await {
        Ok(_) | Err(CallError::Status { code: Code::OutOfRange, .. }) => Ok(true),
        Err(error) if error.is_from_learner() => Err(error.into()),
        Err(error) => match Error::from(error) {
            Error { kind: Kind::Denied, .. } => Ok(false),
            // The name of a certificate is no user, or this is etcd 3.4, which has no status codes
            // for the errors of this check.
            Error { kind: Kind::Refused, .. } => require_login(session).await.map(|()| false),
            error => Err(error),
        },
    }
}

pub(crate) async fn require_login(session: &Session<'_>) -> Result<(), Error> {
    let read = RangeRequest { key: "\0".into(), serializable: true, ..Default::default() };
    match session.client.read(&read).await.map_err(Error::from) {
        Err(error) if error.kind == Kind::Login => Err(error),
        _ => Ok(()),
    }
}

/// Like [`is_root`], but the result may be [`CACHE_TIME`] old.
pub(crate) async fn was_root(session: &Session<'_>) -> Result<bool, Error> {
    const MAX_ENTRIES: usize = 1000;
    let cache = || session.cluster.root_cache.0.lock().unpoisoned();
    let identity = (session.connector.token.clone(), session.certificate_name.clone());
    cache().retain(|_, (_, time)| time.elapsed() < CACHE_TIME);
    if let Some((known, _)) = cache().get(&identity) {
        return Ok(*known);
    }
    let found = is_root(session).await?;
    if cache().len() < MAX_ENTRIES {
        cache().insert(identity, (found, Instant::now()));
    }
    Ok(found)
}

pub(crate) async fn require_root(session: &Session<'_>) -> Result<(), Error> {
    match is_root(session).await? {
        true => Ok(()),
        false => Err(Error::new(Kind::Denied, "this needs a user with the role root")),
    }
}

/// The call `rights`. It has no permissions for root, and if they cannot be read.
pub(crate) async fn describe(session: &Session<'_>) -> Result<Value, Error> {
    let is_root = is_root(session).await?;
    let own = session.client.permissions_of_user(&session.user_name);
    let permissions = if is_root { None } else { own.await.ok() };
    let permissions = permissions.map(|all| Vec::from_iter(all.iter().map(users::describe)));
    Ok(json!({ "is_root": is_root, "permissions": permissions }))
}
