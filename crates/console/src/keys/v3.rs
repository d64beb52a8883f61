//! The keys of the v3 API.

use std::time::Duration;

use bytes::Bytes;
use client::{ClusterClient, Error as CallError, Watcher};
use futures_util::future::select_all;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest,
    WatchCreateRequest,
};
use proto::key_range::{self, NO_END};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::describe_value;
use super::page::{Entry, LISTED_ENTRIES, Listing, Search};
use super::spans::Span;
use crate::error::{Error, Kind};
use crate::json::lease_id;
use crate::session::Session;
use crate::users;

/// The time after which a page ends, even if it is not full.
const PAGE_TIME: Duration = Duration::from_millis(200);
/// A search reads at first this many keys at once, and then about this many bytes.
const FIRST_SEARCH_KEYS: i64 = 16;
const SEARCH_BYTES: usize = 512 << 10;
/// The most values in a read, which may be far larger than those before them.
const MAX_SEARCH_VALUES: i64 = 2000;
const RESOURCE_EXHAUSTED: u32 = 8;

/// The keys with a prefix that the user may read.
struct Readable {
    spans: Vec<Span>,
    count: i64,
    revision: i64,
}

fn request(span: &Span) -> RangeRequest {
    let (key, range_end) = (span.start.clone(), span.end.clone());
    RangeRequest { key, range_end, serializable: true, ..RangeRequest::default() }
}

impl Readable {
    async fn find(session: &Session<'_>, prefix: Bytes) -> Result<Self, Error> {
        let whole = Span::of_prefix(prefix);
        match Self::count(&session.client, vec![whole.clone()]).await {
            Err(denied @ Error { kind: Kind::Denied, .. }) => {
                let spans = whole.permitted_by(&users::read_permissions(session).await?);
                if spans.is_empty() {
                    Err(denied)
                } else {
                    Self::count(&session.client, spans).await
                }
            }
            found => found,
        }
    }

    async fn count(client: &ClusterClient, spans: Vec<Span>) -> Result<Self, Error> {
        let (mut count, mut revision) = (0, None);
        for span in &spans {
            let request = RangeRequest { count_only: true, serializable: false, ..request(span) };
            let reply = client.read(&request).await?;
            count += reply.count;
            revision.get_or_insert(reply.header.unwrap_or_default().revision);
        }
        Ok(Self { spans, count, revision: revision.unwrap_or_default() })
    }

    /// Returns the first span with keys from this one on.
    fn starting_at(&self, key: &Bytes) -> Option<Span> {
        self.spans.iter().find_map(|span| span.starting_at(key))
    }

    /// Returns the first span after the keys before `end`.
    fn after(&self, end: &Bytes) -> Option<Span> {
        self.starting_at(end).filter(|_| *end != NO_END)
    }

    /// Returns the first span after the keys of a reply for `span`.
    fn after_reply(&self, span: &Span, reply: &RangeResponse) -> Option<Span> {
        match reply.kvs.last().filter(|_| reply.more) {
            Some(last) => self.after(&key_range::key_after(&last.key)),
            None => self.after(&span.end),
        }
    }
}

/// Lists keys. Of a large directory, it reads the first keys and the number, and skips the rest.
pub(super) async fn list(
    session: &Session<'_>,
    mut listing: Listing,
    from: Bytes,
) -> Result<Value, Error> {
    let (client, started) = (&session.client, Instant::now());
    let readable = Readable::find(session, listing.prefix.clone()).await?;
    let mut next = readable.starting_at(&from);
    while let Some(span) = next.take() {
        let limit = LISTED_ENTRIES as i64 + 1;
        let reply = client.read(&RangeRequest { keys_only: true, limit, ..request(&span) }).await?;
        if let Some(rest) = reply.kvs.iter().find(|kv| !listing.add(&kv.key)) {
            next = readable.starting_at(&rest.key);
            break;
        }
        next = readable.after_reply(&span, &reply);
        if let (Some(rest), Some(Entry { key, count: Some(count) })) =
            (&next, listing.entries.last_mut())
            && rest.start.starts_with(key)
        {
            let directory = Span::of_prefix(key.clone());
            let parts = readable.spans.iter().filter_map(|span| span.intersection(&directory));
            *count = Readable::count(client, parts.collect()).await?.count;
            next = readable.after(&directory.end);
        }
        if started.elapsed() > PAGE_TIME && !listing.entries.is_empty() {
            break;
        }
    }
    let next = next.as_ref().map(|span| &span.start[..]);
    Ok(listing.to_json(next, Some(readable.count), readable.revision))
}

/// Searches in small reads with pauses, so that other clients hardly wait for it.
pub(super) async fn search(
    session: &Session<'_>,
    mut search: Search,
    prefix: Bytes,
    from: Bytes,
) -> Result<Value, Error> {
    let readable = Readable::find(session, prefix).await?;
    let (started, keys_only) = (Instant::now(), !search.in_values);
    let (mut next, mut limit) = (readable.starting_at(&from), FIRST_SEARCH_KEYS);
    // Without a match, there is only the progress to show.
    let time_limit = |search: &Search| PAGE_TIME * if search.has_matches() { 1 } else { 3 };
    while let Some(span) = next.take_if(|_| started.elapsed() < time_limit(&search)) {
        let reply =
            match session.client.read(&RangeRequest { keys_only, limit, ..request(&span) }).await {
                // The reply is too large.
                Err(CallError::Status { code: RESOURCE_EXHAUSTED, .. }) if limit > 1 => {
                    (next, limit) = (Some(span), 1);
                    continue;
                }
                reply => reply?,
            };
        if let Some(rest) = reply.kvs.iter().find(|kv| !search.add(&kv.key, &kv.value)) {
            next = readable.starting_at(&rest.key);
            break;
        }
        next = readable.after_reply(&span, &reply);
        let bytes: usize = reply.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        let fitting = (SEARCH_BYTES * reply.kvs.len() / bytes.max(1)) as i64;
        limit =
            fitting.clamp(1, 8 * limit).min(if keys_only { i64::MAX } else { MAX_SEARCH_VALUES });
        // Until the next millisecond.
        sleep(Duration::ZERO).await;
    }
    let mut page = search.to_json(next.as_ref().map(|span| &span.start[..]));
    page["total"] = readable.count.into();
    Ok(page)
}

pub(super) async fn get(session: &Session<'_>, key: Bytes, revision: i64) -> Result<Value, Error> {
    let reply = session.client.read(&RangeRequest { key, revision, ..Default::default() }).await?;
    let found = reply.kvs.first().map(|kv| {
        let mut found = describe_value(&kv.value, kv.mod_revision);
        found["create_revision"] = kv.create_revision.to_string().into();
        found["version"] = kv.version.into();
        found["lease"] = lease_id(kv.lease).into();
        found
    });
    Ok(json!({ "found": found, "revision": reply.header.unwrap_or_default().revision.to_string() }))
}

/// Returns the number of all keys with a prefix, and the revision.
pub(super) async fn count(session: &Session<'_>, prefix: Bytes) -> Result<(i64, i64), Error> {
    let all = Readable::count(&session.client, vec![Span::of_prefix(prefix)]).await?;
    Ok((all.count, all.revision))
}

/// Returns after a change, and when a watch ends: the next read of the page tells the reason.
pub(super) async fn wait_for_change(
    session: &Session<'_>,
    key: Bytes,
    is_prefix: bool,
    revision: i64,
) -> Result<(), Error> {
    let spans = match is_prefix {
        true => Readable::find(session, key).await?.spans,
        false => vec![Span { start: key, end: Bytes::new() }],
    };
    let watches = spans.into_iter().map(|Span { start: key, end: range_end }| {
        let start_revision = revision + 1;
        let watch = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let mut watcher = Watcher::new(session.client.clone().requiring_leader(), watch);
        Box::pin(async move { drop(watcher.next().await) })
    });
    select_all(watches).await;
    Ok(())
}

pub(super) async fn put(
    session: &Session<'_>,
    key: Bytes,
    value: Bytes,
    revision: i64,
) -> Result<(), Error> {
    let put =
        PutRequest { key: key.clone(), value, ignore_lease: revision > 0, ..Default::default() };
    let guard = compare(key, Bytes::new(), CompareResult::Equal, revision);
    write_if(session, guard, Request::RequestPut(put)).await.map(drop)
}

/// Deletes keys, unless one was put after a revision. Returns the revision before the deletion.
pub(super) async fn delete(
    session: &Session<'_>,
    key: Bytes,
    is_prefix: bool,
    revision: i64,
) -> Result<i64, Error> {
    let (range_end, result, revision) = match is_prefix {
        true => (key_range::prefix_end(&key), CompareResult::Less, revision + 1),
        false => (Bytes::new(), CompareResult::Equal, revision),
    };
    let guard = compare(key.clone(), range_end.clone(), result, revision);
    let delete = Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false });
    Ok(write_if(session, guard, delete).await? - 1)
}

fn compare(key: Bytes, range_end: Bytes, result: CompareResult, revision: i64) -> Compare {
    let (target, target_union) = (CompareTarget::Mod.into(), TargetUnion::ModRevision(revision));
    Compare { key, range_end, target, result: result.into(), target_union: Some(target_union) }
}

/// Makes a change if a comparison holds, and returns its revision.
async fn write_if(session: &Session<'_>, guard: Compare, change: Request) -> Result<i64, Error> {
    let success = vec![RequestOp { request: Some(change) }];
    let txn = TxnRequest { compare: vec![guard], success, failure: Vec::new() };
    let reply = session.client.write(&txn).await?;
    let revision = reply.header.unwrap_or_default().revision;
    if reply.succeeded { Ok(revision) } else { Err(Error::conflict()) }
}
