//! Leases with their keys, and the locks and elections that these keys belong to.
//!
//! The key of a holder or waiter is `NAME/LEASE`, with the id of its lease in hexadecimal. The
//! oldest key below `NAME/` holds the lock.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{
    LeaseLeasesRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeRequest,
};
use proto::key_range;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::{Error, Kind};
use crate::json::{base64, lease_id};
use crate::session::Session;

const PAGE_LEASES: usize = 100;
/// The numbers of keys that are listed for a lease in a page, for a single lease, and for a lock.
const PAGE_KEYS: usize = 3;
const SINGLE_KEYS: usize = 1000;
const LOCK_KEYS: i64 = 20;
const LOCK_VALUE_BYTES: usize = 100;
/// The number of requests in flight.
const PARALLEL: usize = 16;

#[derive(Debug, Deserialize)]
pub(crate) struct Arguments {
    /// Only the lease with this id.
    id: Option<String>,
    /// The id with which the page begins.
    from: Option<String>,
}

/// The call `leases`.
pub(crate) async fn list(session: &Session<'_>, arguments: Arguments) -> Result<Value, Error> {
    let (mut ids, max_keys) = match &arguments.id {
        Some(id) => (vec![parse_id(id)?], SINGLE_KEYS),
        None => {
            let leases = session.client.read(&LeaseLeasesRequest {}).await?.leases;
            (leases.iter().map(|lease| lease.id as u64).collect(), PAGE_KEYS)
        }
    };
    let (total, from) = (ids.len(), arguments.from.as_deref().map_or(Ok(0), parse_id)?);
    ids.retain(|id| *id >= from);
    ids.sort_unstable();
    let next = ids.get(PAGE_LEASES).and_then(|id| lease_id(*id as i64));
    ids.truncate(PAGE_LEASES);

    let replies = stream::iter(ids).map(|id| async move {
        session.client.read(&LeaseTimeToLiveRequest { id: id as i64, keys: true }).await
    });
    let (mut replies, mut leases, mut locks) =
        (replies.buffered(PARALLEL), Vec::new(), BTreeSet::new());
    while let Some(mut lease) = replies.try_next().await? {
        // It has ended.
        if lease.ttl < 0 {
            continue;
        }
        lease.keys.sort();
        locks.extend(lock_prefixes(&lease).take(PAGE_LEASES));
        leases.push(json!({
            "id": lease_id(lease.id),
            "ttl": lease.ttl,
            "granted_ttl": lease.granted_ttl,
            "key_count": lease.keys.len(),
            "keys": Vec::from_iter(lease.keys.iter().take(max_keys).map(|key| base64(key))),
        }));
    }
    let locks = stream::iter(locks).take(PAGE_LEASES).map(|prefix| read_lock(session, prefix));
    let locks: Vec<_> = locks.buffered(PARALLEL).try_collect().await?;
    let locks: Vec<_> = locks.into_iter().flatten().collect();
    Ok(json!({ "total": total, "next": next, "leases": leases, "locks": locks }))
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
