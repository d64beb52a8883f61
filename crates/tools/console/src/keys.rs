//! The calls for keys. They have the same arguments and replies for the v3 and the v2 API.
//!
//! Files in reading order: this one, `page`, `v3`, `previews`, `history`, `transfer`, `v2`.

mod history;
mod page;
mod previews;
mod transfer;
mod v2;
mod v3;

use std::time::Duration;

use bytes::Bytes;
use pintle_client::Listing;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::{Error, Kind};
use crate::json::{Base64, Revision, base64};
use crate::session::Session;
use page::{LISTED_ENTRIES, Search};
pub(crate) use transfer::{compare, export, import, undelete};

/// The longest time for which a call waits for a change. Proxies close idle connections.
const WAIT_TIME: Duration = Duration::from_secs(25);

/// The arguments of all calls for keys. Each uses some of them.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Arguments {
    v2: bool,
    /// A key, or the prefix of a listing, search or count.
    key: Base64,
    /// Whether a deletion or a wait is for all keys that begin with `key`.
    is_prefix: bool,
    /// The first key of a page.
    from: Base64,
    /// Whether a listing has the keys of all levels.
    flat: bool,
    /// The text of a search, and whether it is for values too.
    text: Base64,
    in_values: bool,
    value: Base64,
    /// For a change, the revision that the page has read; 0 for a key that does not exist.
    revision: Revision,
    /// For the deletion of a prefix, the number of keys that the page has shown.
    count: i64,
    /// Whether a v3 key is changed without a comparison, which needs the right to read it.
    write_only: bool,
}

/// The call `list`: the next keys and directories below a prefix.
pub(crate) async fn list(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let Arguments { v2, key, from, flat, .. } = arguments;
    let listing = Listing::new(key.0, flat, LISTED_ENTRIES);
    match v2 {
        true => v2::list(session, listing, from.0).await,
        false => v3::list(session, listing, from.0).await,
    }
}

/// The call `search`: the next matches, as far as its time allows.
pub(crate) async fn search(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let Arguments { v2, key, from, text, in_values, .. } = arguments;
    let (search, _turn) =
        (Search::new(&text.0, in_values), session.cluster.searches.acquire().await);
    match v2 {
        true => v2::search(session, search, key.0, from.0).await,
        false => v3::search(session, search, key.0, from.0).await,
    }
}

/// The call `get`: a key with its value, now or at a revision.
pub(crate) async fn get(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    match arguments.v2 {
        true => v2::get(session, arguments.key.0).await,
        false => v3::get(session, arguments.key.0, arguments.revision.0).await,
    }
}

/// The call `history`: the versions of a v3 key up to a revision, or up to now.
pub(crate) async fn history(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    history::read(&session.client, arguments.key.0, arguments.revision.0).await
}

/// The call `count`: the number of keys with a prefix.
pub(crate) async fn count(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let (count, revision) = match arguments.v2 {
        true => v2::count(session, &arguments.key.0).await?,
        false => v3::count(session, arguments.key.0).await?,
    };
    Ok(json!({ "count": count, "revision": revision.to_string() }))
}

/// The call `changes`: returns when there may be a change after a revision, or after a while.
pub(crate) async fn wait_for_change(
    session: &Session<'_>,
    Arguments { v2, key, is_prefix, revision, .. }: Arguments,
) -> Result<Value, Error> {
    let changed = tokio::time::timeout(WAIT_TIME, async {
        match v2 {
            true => v2::wait_for_change(session, key.0, revision.0).await,
            false => v3::wait_for_change(session, key.0, is_prefix, revision.0).await,
        }
    });
    Ok(json!({ "changed": changed.await.ok().transpose()?.is_some() }))
}

/// The call `put`. A key that exists keeps its lease or TTL.
pub(crate) async fn put(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let Arguments { v2, key, value, revision, write_only, .. } = arguments;
    match v2 {
        true => v2::put(session, key.0, value.0, revision.0).await?,
        false if write_only => v3::write_unread(session, key.0, Some(value.0)).await?,
        false => v3::put(session, key.0, value.0, revision.0).await?,
    }
    Ok(json!({}))
}

/// The call `delete`. Its reply has the last revision with the keys, for the v3 API.
pub(crate) async fn delete(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let Arguments { v2, key: Base64(key), is_prefix, revision, count, write_only, .. } = arguments;
    if key.is_empty() {
        return Err(Error::new(Kind::Refused, "the console does not delete all keys"));
    }
    let before = match (v2, is_prefix) {
        (true, true) => v2::delete_directory(session, key, count).await.map(|()| None)?,
        (true, false) => v2::delete(session, key, revision.0).await.map(|()| None)?,
        (false, false) if write_only => {
            v3::write_unread(session, key, None).await.map(|()| None)?
        }
        (false, _) => v3::delete(session, key, is_prefix, revision.0).await?,
    };
    Ok(json!({ "revision": before.map(|revision| revision.to_string()) }))
}

/// Returns a value with its YAML, if it is JSON or an object of Kubernetes.
fn describe_value(value: &Bytes, revision: i64) -> Value {
    let object = pintle_print::kubernetes::to_yaml(value);
    json!({
        "value": base64(value),
        "revision": revision.to_string(),
        "is_kubernetes": object.is_some(),
        "yaml": object.or_else(|| pintle_print::kubernetes::json_to_yaml(value)),
    })
}
