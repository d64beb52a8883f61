//! Export, import and Undo, for v3 keys. `web/key-file.js` has the file format.
//!
//! The guarantee: no write of another client is replaced. A key is put only if it is missing, or
//! still has the revision that the page was told.
//!
//! Undo skips the same keys as `undelete`. By default, an import skips keys that had a lease.

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use pintle_client::{ClusterClient, ConditionalPut, KeyWriter, PutOutcome, Readable, Span};
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};
use pintle_proto::mvccpb::KeyValue;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Arguments;
use super::v3::{Scan, find_readable};
use crate::error::Error;
use crate::json::{Base64, Revision, base64, lease_id};
use crate::session::Session;

/// A page ends with the read that reaches one of these.
const PAGE_KEYS: usize = 1000;
const PAGE_BYTES: usize = 1 << 20;
/// The number of requests in flight.
const PARALLEL: usize = 32;

/// Some keys of a file.
#[derive(Debug, Deserialize)]
pub(crate) struct Batch {
    keys: Vec<Imported>,
}

#[derive(Debug, Deserialize)]
struct Imported {
    key: Base64,
    value: Base64,
    /// The revision of the version to replace; 0 for none.
    #[serde(default)]
    revision: Revision,
}

/// Returns the next keys of a scan, and the key with which the next page begins.
async fn read_page(
    session: &Session<'_>,
    mut scan: Scan<'_>,
) -> Result<(Vec<KeyValue>, Option<String>), Error> {
    let _turn = session.cluster.searches.acquire().await;
    let (mut keys, mut bytes) = (Vec::new(), 0);
    while scan.next.is_some() && keys.len() < PAGE_KEYS && bytes < PAGE_BYTES {
        let read = scan.read(&session.client).await?;
        bytes += read.iter().map(|kv| kv.key.len() + kv.value.len()).sum::<usize>();
        keys.extend(read);
    }
    Ok((keys, scan.next.map(|span| base64(&span.start))))
}

/// The call `export`: the next keys of a prefix that the user may read, at one revision.
pub(crate) async fn export(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let Arguments { key: Base64(prefix), from, revision: Revision(revision), .. } = arguments;
    let readable = find_readable(session, prefix.clone()).await?;
    let revision = if revision == 0 { readable.revision } else { revision };
    let (keys, next) = read_page(session, Scan::new(&readable, &from.0, revision)).await?;
    let keys = keys.iter().map(|kv| {
        json!({ "key": base64(&kv.key), "value": base64(&kv.value), "lease": lease_id(kv.lease) })
    });
    Ok(json!({
        "keys": Vec::from_iter(keys),
        "next": next,
        "revision": revision.to_string(),
        "is_partial": readable.spans != [Span::of_prefix(prefix)],
    }))
}

/// The call `compare`: the revision of each key, and whether an import would leave it as it is.
pub(crate) async fn compare(session: &Session<'_>, batch: Batch) -> Result<Value, Error> {
    let states = stream::iter(batch.keys).map(|Imported { key, value, .. }| async move {
        let current = session.client.read(&read_request(key.0)).await?.kvs.pop();
        let is_equal = current.as_ref().is_some_and(|kv| kv.value == value.0 && kv.lease == 0);
        let revision = current.map_or(0, |kv| kv.mod_revision).to_string();
        Ok::<_, Error>(json!({ "revision": revision, "is_equal": is_equal }))
    });
    let states: Vec<_> = states.buffered(PARALLEL).try_collect().await?;
    Ok(json!({ "keys": states }))
}

/// The call `import`.
pub(crate) async fn import(session: &Session<'_>, batch: Batch) -> Result<Value, Error> {
    let puts = batch.keys.into_iter().map(|Imported { key, value, revision }| {
        let put = PutRequest { key: key.0, value: value.0, ..Default::default() };
        ConditionalPut { put, replaces: Some(revision.0) }
    });
    put_all(&session.client, puts.collect()).await
}

/// The call `undelete`: puts back the next keys that existed at a revision, with their leases.
pub(crate) async fn undelete(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let Arguments { key: Base64(key), is_prefix, from, revision: Revision(revision), .. } =
        arguments;
    let client = &session.client;
    let (keys, next) = if is_prefix {
        let whole = Readable { spans: vec![Span::of_prefix(key)], count: 0, revision };
        read_page(session, Scan::new(&whole, &from.0, revision)).await?
    } else {
        (client.read(&RangeRequest { revision, ..read_request(key) }).await?.kvs, None)
    };
    let puts = keys.into_iter().map(ConditionalPut::if_missing);
    let mut reply = put_all(client, puts.collect()).await?;
    reply["next"] = next.into();
    Ok(reply)
}

fn read_request(key: Bytes) -> RangeRequest {
    RangeRequest { key, ..Default::default() }
}

/// Returns the number of keys that were put, and the others with the reason. A key that already has
/// the value counts as put, so that an interrupted call can be repeated.
async fn put_all(client: &ClusterClient, puts: Vec<ConditionalPut>) -> Result<Value, Error> {
    let writer = KeyWriter::new(client.clone(), false);
    let mut skipped = Vec::new();
    let report = |put: &PutRequest, outcome| {
        let reason = match outcome {
            PutOutcome::Created | PutOutcome::Overwritten | PutOutcome::Unchanged => return,
            PutOutcome::Differs => "somebody else has changed it meanwhile",
            PutOutcome::LeaseEnded => "its lease has ended",
            PutOutcome::Lock => "it is named like a lock, which only its owner may take",
            PutOutcome::Refused(error) => &error.message(),
        };
        skipped.push(json!({ "key": base64(&put.key), "reason": reason }));
    };
    writer.write_all(&puts, report).await?;
    Ok(json!({ "written": puts.len() - skipped.len(), "skipped": skipped }))
}
