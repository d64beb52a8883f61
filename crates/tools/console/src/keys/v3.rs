//! The keys of the v3 API.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::select_all;
use pintle_client::{
    ClusterClient, Error as CallError, Listing, PageReader, Readable, Span, Watcher, has_revision,
};
use pintle_proto::Code;
use pintle_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::response_op::Response;
use pintle_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
    WatchCreateRequest,
};
use pintle_proto::key_range;
use pintle_proto::mvccpb::KeyValue;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::page::{Search, listed_keys, listing_json};
use super::{describe_value, previews};
use crate::error::{Error, Kind};
use crate::json::lease_id;
use crate::session::{Session, TIMEOUT};

/// The time after which a page ends, even if it is not full.
const PAGE_TIME: Duration = Duration::from_millis(200);
const SCAN_BYTES: usize = 512 << 10;
/// The number of reads for which a search without a match gets more time. Each call begins with
/// small replies, and etcd counts all keys for each read, so short calls would hardly advance.
const FIRST_READS: usize = 16;

/// Reads keys in their order, in replies of about [`SCAN_BYTES`].
pub(super) struct Scan<'a> {
    readable: &'a Readable,
    /// The first span that is not read yet.
    pub(super) next: Option<Span>,
    pages: PageReader,
    keys_only: bool,
    /// 0 for the current one.
    revision: i64,
}

impl<'a> Scan<'a> {
    pub(super) fn new(readable: &'a Readable, from: &Bytes, revision: i64) -> Self {
        let next = readable.starting_at(from);
        Self { readable, next, pages: PageReader::new(SCAN_BYTES), keys_only: false, revision }
    }

    /// Returns the next keys. There may be none although the scan has not ended.
    pub(super) async fn read(&mut self, client: &ClusterClient) -> Result<Vec<KeyValue>, Error> {
        let Self { keys_only, revision, .. } = *self;
        let Some(span) = &self.next else { return Ok(Vec::new()) };
        // A member that is behind may not have the revision yet.
        let serializable = revision == 0;
        let range = RangeRequest { keys_only, revision, serializable, ..span.request() };
        let reply = self.pages.read(client, &range).await?;
        self.next = self.readable.after_reply(span, &reply);
        Ok(reply.kvs)
    }
}

/// Returns the keys with a prefix that the user of the session may read.
pub(super) async fn find_readable(session: &Session<'_>, prefix: Bytes) -> Result<Readable, Error> {
    Ok(Readable::find(&session.client, &session.user_name, prefix).await?)
}

pub(super) async fn list(
    session: &Session<'_>,
    mut listing: Listing,
    from: Bytes,
) -> Result<Value, Error> {
    let (client, started) = (&session.client, Instant::now());
    let readable = find_readable(session, listing.prefix.clone()).await?;
    let mut next = readable.starting_at(&from);
    while let Some(span) = &next {
        next = listing.read(client, &readable, span).await?;
        if listing.is_full() || (started.elapsed() > PAGE_TIME && !listing.entries.is_empty()) {
            break;
        }
    }
    let next = next.as_ref().map(|span| &span.start[..]);
    let mut page = listing_json(&listing, next, Some(readable.count), readable.revision);
    previews::add(client, &mut page, listed_keys(&listing)).await;
    Ok(page)
}

/// Searches in small reads with pauses, so that other clients hardly wait for it.
pub(super) async fn search(
    session: &Session<'_>,
    mut search: Search,
    prefix: Bytes,
    from: Bytes,
) -> Result<Value, Error> {
    let readable = find_readable(session, prefix).await?;
    let (started, keys_only) = (Instant::now(), !search.in_values);
    let mut scan = Scan { keys_only, ..Scan::new(&readable, &from, 0) };
    let time_limit = |search: &Search, reads| match search.has_matches() {
        true => PAGE_TIME,
        false if reads < FIRST_READS => TIMEOUT,
        // Without a match, there is only the progress to show.
        false => 3 * PAGE_TIME,
    };
    let mut reads = 0;
    while scan.next.is_some() && started.elapsed() < time_limit(&search, reads) {
        let keys = scan.read(&session.client).await?;
        reads += 1;
        if let Some(rest) = keys.iter().find(|kv| !search.add(&kv.key, &kv.value)) {
            scan.next = readable.starting_at(&rest.key);
            break;
        }
        // Until the next millisecond.
        sleep(Duration::ZERO).await;
    }
    let mut page = search.to_json(scan.next.as_ref().map(|span| &span.start[..]));
    page["total"] = readable.count.into();
    previews::add(&session.client, &mut page, search.keys()).await;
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
        true => find_readable(session, key).await?.spans,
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
    let put = PutRequest { key, value, ignore_lease: revision > 0, ..Default::default() };
    let guard = has_revision(put.key.clone(), revision);
    write_if(session, guard, Request::RequestPut(put)).await.map(drop)
}

/// Puts a value, or deletes the key, for a user who may not read it and so can compare nothing.
pub(super) async fn write_unread(
    session: &Session<'_>,
    key: Bytes,
    value: Option<Bytes>,
) -> Result<(), Error> {
    match get(session, key.clone(), 0).await {
        Err(Error { kind: Kind::Denied, .. }) => {}
        Err(error) => return Err(error),
        Ok(_) => return Err(Error::conflict()),
    }
    let client = &session.client;
    let Some(value) = value else {
        client.write(&DeleteRangeRequest { key, ..Default::default() }).await?;
        return Ok(());
    };
    let put = PutRequest { key, value, ..Default::default() };
    match client.write(&PutRequest { ignore_lease: true, ..put.clone() }).await {
        // The key does not exist, so it has no lease to keep.
        Err(CallError::Status { code: Code::InvalidArgument, .. }) => client.write(&put).await?,
        reply => reply?,
    };
    Ok(())
}

/// Deletes keys, unless one was put after a revision. Returns the revision before the deletion;
/// `None` if others have deleted all keys already.
pub(super) async fn delete(
    session: &Session<'_>,
    key: Bytes,
    is_prefix: bool,
    revision: i64,
) -> Result<Option<i64>, Error> {
    let (range_end, result, revision) = match is_prefix {
        true => (key_range::prefix_end(&key), CompareResult::Less, revision + 1),
        false => (Bytes::new(), CompareResult::Equal, revision),
    };
    let guard = compare(key.clone(), range_end.clone(), result, revision);
    let delete = Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false });
    let reply = write_if(session, guard, delete).await?;
    let response = reply.responses.into_iter().find_map(|op| op.response);
    let has_deleted = matches!(response, Some(Response::ResponseDeleteRange(it)) if it.deleted > 0);
    Ok(has_deleted.then(|| reply.header.unwrap_or_default().revision - 1))
}

fn compare(key: Bytes, range_end: Bytes, result: CompareResult, revision: i64) -> Compare {
    let (target, target_union) = (CompareTarget::Mod.into(), TargetUnion::ModRevision(revision));
    Compare { key, range_end, target, result: result.into(), target_union: Some(target_union) }
}

/// Makes a change if a comparison holds.
async fn write_if(
    session: &Session<'_>,
    guard: Compare,
    change: Request,
) -> Result<TxnResponse, Error> {
    let success = vec![RequestOp { request: Some(change) }];
    let txn = TxnRequest { compare: vec![guard], success, failure: Vec::new() };
    let reply = session.client.write(&txn).await?;
    if reply.succeeded { Ok(reply) } else { Err(Error::conflict()) }
}
