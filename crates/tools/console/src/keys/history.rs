//! The versions of a v3 key, the newest first.
//!
//! Each version names the revision at which to read the one before. Only what was before the key's
//! creation needs a watch, for which the server searches all its history.

use bytes::Bytes;
use pintle_client::ClusterClient;
use pintle_proto::etcdserverpb::watch_create_request::FilterType;
use pintle_proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use pintle_proto::mvccpb::Event;
use pintle_proto::mvccpb::event::EventType;
use serde_json::{Value, json};

use crate::error::{Error, Kind};

const PAGE_VERSIONS: usize = 20;

/// Returns a page of the versions up to a revision; 0 is the current one.
pub(super) async fn read(
    client: &ClusterClient,
    key: Bytes,
    mut revision: i64,
) -> Result<Value, Error> {
    let mut versions = Vec::new();
    loop {
        let request =
            RangeRequest { key: key.clone(), revision, keys_only: true, ..Default::default() };
        let reply = match client.read(&request).await.map_err(Error::from) {
            Err(Error { kind: Kind::Compacted, .. }) => return Ok(page(versions, None, true)),
            reply => reply?,
        };
        let until =
            if revision == 0 { reply.header.unwrap_or_default().revision } else { revision };
        let Some(kv) = reply.kvs.first() else {
            return match versions.is_empty() {
                true => find_deletion(client, key, until).await,
                false => Ok(page(versions, Some(until), false)),
            };
        };
        if versions.len() == PAGE_VERSIONS {
            return Ok(page(versions, Some(revision), false));
        }
        versions.push(version(kv.mod_revision, kv.version, until));
        // No key has the revision 1, so this is never 0.
        revision = kv.mod_revision - 1;
    }
}

/// Returns a page with the last deletion of a key up to a revision.
async fn find_deletion(client: &ClusterClient, key: Bytes, until: i64) -> Result<Value, Error> {
    let filters = vec![FilterType::Noput.into()];
    let (watch, mut last) = (WatchCreateRequest { key, filters, ..Default::default() }, None);
    let note = |event: Event| {
        let deleted = event.kv.as_ref().filter(|_| event.r#type() == EventType::Delete);
        last = deleted.map(|kv| kv.mod_revision).filter(|revision| *revision <= until).or(last);
    };
    let compacted = pintle_client::read_past_events(client, watch, until, note).await?;
    let deletion = last.map(|revision| version(revision, 0, revision));
    let is_compacted = last.is_none() && compacted > 0;
    Ok(page(Vec::from_iter(deletion), last.map(|revision| revision - 1), is_compacted))
}

/// A deletion has the number 0. A version outlasts the compaction of its own revision, and can be
/// read at a later one.
fn version(revision: i64, number: i64, readable_at: i64) -> Value {
    let (revision, readable_at) = (revision.to_string(), readable_at.to_string());
    json!({ "revision": revision, "version": number, "readable_at": readable_at })
}

/// `next` is the revision up to which the next page goes.
fn page(versions: Vec<Value>, next: Option<i64>, is_compacted: bool) -> Value {
    let next = next.map(|revision| revision.to_string());
    json!({ "versions": versions, "next": next, "is_compacted": is_compacted })
}
