//! Leases with their keys, and the locks and elections that these keys belong to.
//!
//! The key of a holder or waiter is `NAME/LEASE`, with the id of its lease in hexadecimal. The
//! oldest key below `NAME/` holds the lock.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use pintle_client::ClusterClient;
use pintle_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use pintle_proto::etcdserverpb::{
    LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    RangeRequest,
};
use pintle_proto::key_range;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::{Error, Kind};
use crate::json::{base64, lease_id};
use crate::session::Session;

const PAGE_LEASES: usize = 100;
/// The number of leases in which one call looks for locks, and the most locks in its reply.
const SEARCHED_LEASES: usize = 2000;
const MAX_LOCKS: usize = 200;
/// At least the number of keys in a page.
const MAX_TTLS: usize = 200;
/// The numbers of keys that are listed for a lease in a page, for a single lease, and for a lock.
const PAGE_KEYS: usize = 3;
const SINGLE_KEYS: usize = 1000;
const LOCK_KEYS: i64 = 20;
const LOCK_VALUE_BYTES: usize = 100;
/// The number of requests in flight.
const PARALLEL: usize = 16;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Arguments {
    /// Only the lease with this id.
    id: Option<String>,
    /// The id with which the page begins.
    from: Option<String>,
    /// The leases of the call `ttls`.
    ids: Vec<String>,
    /// For a revocation, the number of keys that the page has shown.
    count: usize,
}

/// Some leases, in the order of their ids.
struct Page {
    ids: Vec<u64>,
    total: usize,
    next: Option<String>,
}

async fn find_page(
    session: &Session<'_>,
    arguments: &Arguments,
    len: usize,
) -> Result<Page, Error> {
    let mut ids = match &arguments.id {
        Some(id) => vec![parse_id(id)?],
        None => {
            let leases = session.client.read(&LeaseLeasesRequest {}).await?.leases;
            leases.iter().map(|lease| lease.id as u64).collect()
        }
    };
    let (total, from) = (ids.len(), arguments.from.as_deref().map_or(Ok(0), parse_id)?);
    ids.retain(|id| *id >= from);
    ids.sort_unstable();
    let next = ids.get(len).and_then(|id| lease_id(*id as i64));
    ids.truncate(len);
    Ok(Page { ids, total, next })
}

fn read_leases(
    client: &ClusterClient,
    ids: Vec<u64>,
    keys: bool,
) -> impl Stream<Item = Result<LeaseTimeToLiveResponse, pintle_client::Error>> + Unpin + Send {
    let read = move |id: u64| async move {
        client.read(&LeaseTimeToLiveRequest { id: id as i64, keys }).await
    };
    stream::iter(ids).map(read).buffered(PARALLEL)
}

/// The call `leases`: a page of leases, and the locks that they take part in.
pub(crate) async fn list(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let Page { ids, total, next } = find_page(session, &arguments, PAGE_LEASES).await?;
    let max_keys = if arguments.id.is_some() { SINGLE_KEYS } else { PAGE_KEYS };
    let mut replies = read_leases(&session.client, ids, true);
    let (mut leases, mut locks) = (Vec::new(), BTreeSet::new());
    while let Some(mut lease) = replies.try_next().await? {
        // It has ended.
        if lease.ttl < 0 {
            continue;
        }
        lease.keys.sort();
        locks.extend(lock_prefixes(&lease).take(MAX_LOCKS));
        leases.push(json!({
            "id": lease_id(lease.id),
            "ttl": lease.ttl,
            "granted_ttl": lease.granted_ttl,
            "key_count": lease.keys.len(),
            "keys": Vec::from_iter(lease.keys.iter().take(max_keys).map(|key| base64(key))),
        }));
    }
    let locks = read_locks(session, locks).await?;
    Ok(json!({ "total": total, "next": next, "leases": leases, "locks": locks }))
}

/// The call `locks`: those of the next [`SEARCHED_LEASES`] leases.
pub(crate) async fn locks(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let Page { ids, next, .. } = find_page(session, &arguments, SEARCHED_LEASES).await?;
    let (mut replies, mut prefixes) = (read_leases(&session.client, ids, true), BTreeSet::new());
    while prefixes.len() <= MAX_LOCKS
        && let Some(lease) = replies.try_next().await?
    {
        prefixes.extend(lock_prefixes(&lease));
    }
    drop(replies);
    let has_more = prefixes.len() > MAX_LOCKS;
    Ok(json!({ "next": next, "has_more": has_more, "locks": read_locks(session, prefixes).await? }))
}

/// The call `ttls`: the remaining seconds of each lease; -1 if it has ended.
pub(crate) async fn ttls(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let ids: Result<_, _> = arguments.ids.iter().take(MAX_TTLS).map(|id| parse_id(id)).collect();
    let leases: Vec<_> = read_leases(&session.client, ids?, false).try_collect().await?;
    let ttls = arguments.ids.into_iter().zip(leases.iter().map(|lease| lease.ttl));
    Ok(json!({ "ttls": Value::from_iter(ttls) }))
}

/// The call `revoke`. It compares the number of keys first; the API cannot do both in one step.
pub(crate) async fn revoke(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let id = parse_id(&arguments.id.unwrap_or_default())? as i64;
    let lease = session.client.read(&LeaseTimeToLiveRequest { id, keys: true }).await?;
    if lease.keys.len() != arguments.count {
        return Err(Error::conflict());
    }
    session.client.write(&LeaseRevokeRequest { id }).await?;
    Ok(json!({}))
}

async fn read_locks(session: &Session<'_>, prefixes: BTreeSet<Bytes>) -> Result<Vec<Value>, Error> {
    let locks = stream::iter(prefixes).take(MAX_LOCKS).map(|prefix| read_lock(session, prefix));
    let locks: Vec<_> = locks.buffered(PARALLEL).try_collect().await?;
    Ok(locks.into_iter().flatten().collect())
}

fn parse_id(text: &str) -> Result<u64, Error> {
    let id = u64::from_str_radix(text.trim(), 16);
    id.map_err(|_| {
        Error::new(Kind::Refused, format!("{text:?} is not the hexadecimal id of a lease"))
    })
}

fn lock_prefixes(lease: &LeaseTimeToLiveResponse) -> impl Iterator<Item = Bytes> {
    let suffix = format!("/{:x}", lease.id);
    let keys = lease.keys.iter().map(|key| (key, key.ends_with(suffix.as_bytes())));
    let prefixes = keys.filter(|(_, is_lock)| *is_lock);
    let prefixes: Vec<_> =
        prefixes.map(|(key, _)| key.slice(..=key.len() - suffix.len())).collect();
    prefixes.into_iter()
}

/// Returns the holder and the waiters of a lock; `None` if it is free, or may not be read.
async fn read_lock(session: &Session<'_>, prefix: Bytes) -> Result<Option<Value>, Error> {
    let (key, range_end) = key_range::with_prefix(prefix.clone());
    let (sort_target, sort_order) = (SortTarget::Create.into(), SortOrder::Ascend.into());
    let request = RangeRequest {
        key,
        range_end,
        limit: LOCK_KEYS,
        sort_target,
        sort_order,
        ..Default::default()
    };
    let reply = match session.client.read(&request).await.map_err(Error::from) {
        Err(Error { kind: Kind::Denied, .. }) => return Ok(None),
        reply => reply?,
    };
    let queue = reply.kvs.iter().map(|kv| {
        let value = base64(&kv.value[..kv.value.len().min(LOCK_VALUE_BYTES)]);
        json!({ "key": base64(&kv.key), "lease": lease_id(kv.lease), "value": value })
    });
    let (name, queue) = (base64(&prefix[..prefix.len() - 1]), Vec::from_iter(queue));
    Ok((reply.count > 0).then(|| json!({ "name": name, "count": reply.count, "queue": queue })))
}
