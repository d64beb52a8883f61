//! `etcdserverpb.KV`: range, put, delete, txn and compact.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use pintle_mvcc::RangeSize;
use pintle_node::{RangeRead, RequiredPermission};
use pintle_proto::etcdserverpb::range_request::SortTarget;
use pintle_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest,
    ResponseHeader, TxnRequest,
};
use pintle_proto::key_range::key_after;
use pintle_state::{RangeReply, Reply};

use super::reply_share::{ReplyShare, rows_memory};
use super::{Services, checks, decode, decode_received};
use crate::budget::WriteTurn;
use crate::encode::Encoder;
use crate::rpc::{self, Caller, Replies, Requests};
use crate::status::Status;
use crate::unary_reply::UnaryReply;
use crate::{error, reply, trace};

/// Number of rows in the first message of a streamed range.
const FIRST_CHUNK_ROWS: i64 = 10;

pub(super) async fn range(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<UnaryReply, Status> {
    let request: RangeRequest = decode(request)?;
    checks::range(&request)?;
    let caller = caller.with_child_span("range", || trace::range_attributes(&request, false));
    let reads = services.node.reads();
    let mut share = ReplyShare::new(&services, &caller, reads.size_of_range(&request));
    // Rows for which there is no room are dropped, and read once more when there is.
    loop {
        let (size, mut permitted) = (share.size(), None);
        let permit = async {
            permitted = share.wait_with_permission(read_permission(&request)).await?;
            Ok(())
        };
        let RangeRead { reply: rows, remaining } = reads.read_range(&request, size, permit).await?;
        services.authorizer.check_auth_revision(permitted)?;
        let (header, reply) = (range_header(&services, &rows), Reply::Range(rows));
        if share.covers(&reply, remaining.as_deref()) {
            return share.encode(header, reply, remaining);
        }
    }
}

fn read_permission(request: &RangeRequest) -> RequiredPermission<'_> {
    RequiredPermission::Read { key: &request.key, range_end: &request.range_end }
}

/// Returns the header of a range. Its revision is the one that was read, so that clients can watch
/// from there.
fn range_header(services: &Services, rows: &RangeReply) -> ResponseHeader {
    ResponseHeader { revision: rows.revision, ..services.node.header() }
}

/// Sends a range in several messages, all read at the revision of the first one.
pub(super) async fn range_stream(
    services: Arc<Services>,
    caller: Caller,
    mut requests: Box<dyn Requests>,
    mut replies: Box<dyn Replies>,
) -> Result<(), Status> {
    let Some(request) = rpc::next(&mut *requests).await else { return Ok(()) };
    let mut request: RangeRequest = decode_received(request?)?;
    checks::range_stream(&request)?;
    let caller =
        caller.with_child_span("range_streaming", || trace::range_attributes(&request, true));
    if !request.serializable {
        services.node.read_barrier().await?;
    }
    let permitted = services.authorizer.permit(&caller, read_permission(&request)).await?;
    if request.sort_target != SortTarget::Key as i32 {
        send_sorted_range(&services, &caller, &request, &mut *replies).await?;
        return services.authorizer.check_auth_revision(permitted);
    }
    let limit = request.limit.max(0);
    let mut sent = 0;
    let mut chunk_rows = FIRST_CHUNK_ROWS;
    let mut first = None;
    loop {
        request.limit = if limit == 0 { chunk_rows } else { chunk_rows.min(limit - sent) };
        poll_fn(|cx| replies.poll_ready(cx)).await?;
        let mut rows = read_for_stream(&services, &caller, &request).await?;
        if request.revision <= 0 {
            request.revision = rows.revision;
        }
        // Later chunks start at a later key, so only the first one has the total count.
        let (header, total) = *first.get_or_insert((range_header(&services, &rows), rows.count));
        sent += rows.kvs.len() as i64;
        let done = !rows.more || (limit > 0 && sent >= limit) || request.count_only;
        if done {
            rows.count = total;
            let message = reply::range(header, &rows);
            rpc::send(&mut *replies, stream_response(&message)).await?;
            return services.authorizer.check_auth_revision(permitted);
        }
        let last = rows.kvs.last().and_then(|kv| pintle_mvcc::KvFields::parse(kv).ok());
        request.key = last.map(|kv| key_after(kv.key)).unwrap_or_default();
        let message = reply::rows(&rows.kvs);
        chunk_rows = next_chunk_rows(chunk_rows, message.len(), services.limits.request_bytes);
        rpc::send(&mut *replies, stream_response(&message)).await?;
    }
}

/// Reads rows of a streamed range, after waiting for their share of the budget.
async fn read_for_stream(
    services: &Services,
    caller: &Caller,
    request: &RangeRequest,
) -> Result<RangeReply, Status> {
    let reads = services.node.reads();
    let mut share = ReplyShare::new(services, caller, reads.size_of_range(request));
    share.wait().await;
    Ok(reads.range(request).await?)
}

/// Sends a range that is not sorted by key, in messages of about the size of a request. It is read
/// at once, because it cannot be continued after a key.
async fn send_sorted_range(
    services: &Services,
    caller: &Caller,
    request: &RangeRequest,
    replies: &mut dyn Replies,
) -> Result<(), Status> {
    let mut rows = read_for_stream(services, caller, request).await?;
    let mut bytes = 0;
    for kv in std::mem::take(&mut rows.kvs) {
        if bytes > 0 && bytes + kv.len() > services.limits.request_bytes {
            rpc::send(replies, stream_response(&reply::rows(&rows.kvs))).await?;
            rows.kvs.clear();
            bytes = 0;
        }
        bytes += kv.len();
        rows.kvs.push(kv);
    }
    let message = reply::range(range_header(services, &rows), &rows);
    rpc::send(replies, stream_response(&message)).await
}

/// Doubles or halves the number of rows until a chunk has about half to twice the size of a
/// request.
fn next_chunk_rows(rows: i64, bytes: usize, message_bytes: usize) -> i64 {
    if bytes < message_bytes / 2 {
        rows.saturating_mul(2)
    } else if bytes > message_bytes * 2 {
        (rows / 2).max(1)
    } else {
        rows
    }
}

/// Encodes a `RangeStreamResponse` that contains a `RangeResponse`.
fn stream_response(range_response: &[u8]) -> Bytes {
    let mut encoder = Encoder::with_capacity(range_response.len() + 8);
    encoder.bytes(1, range_response);
    encoder.finish()
}

pub(super) async fn put(
    services: Arc<Services>,
    caller: Caller,
    encoded: Bytes,
) -> Result<UnaryReply, Status> {
    let request: PutRequest = decode(encoded.clone())?;
    services.node.maintenance().check_quota(pintle_state::put_cost(&request)).await?;
    checks::put(&request)?;
    let caller = caller.with_child_span("put", || vec![trace::text("key", &request.key)]);
    let proposal = Arc::new(InternalRaftRequest { put: Some(request), ..Default::default() });
    write(&services, &caller, proposal, encoded, RangeSize::default()).await
}

pub(super) async fn delete_range(
    services: Arc<Services>,
    caller: Caller,
    encoded: Bytes,
) -> Result<UnaryReply, Status> {
    let request: DeleteRangeRequest = decode(encoded.clone())?;
    checks::delete_range(&request)?;
    let caller =
        caller.with_child_span("delete_range", || trace::delete_range_attributes(&request));
    let size = services.node.reads().size_of_delete(&request);
    let proposal =
        Arc::new(InternalRaftRequest { delete_range: Some(request), ..Default::default() });
    write(&services, &caller, proposal, encoded, size).await
}

pub(super) async fn txn(
    services: Arc<Services>,
    caller: Caller,
    encoded: Bytes,
) -> Result<UnaryReply, Status> {
    let request: TxnRequest = decode(encoded.clone())?;
    services.node.maintenance().check_quota(pintle_state::txn_cost(&request)).await?;
    checks::txn(&request, services.limits.txn_ops)?;
    let caller = caller.with_child_span("txn", || trace::txn_attributes(&request));
    let reads = services.node.reads();
    let size = reads.size_of_txn(&request);
    if !pintle_state::is_read_only(&request) {
        let proposal = Arc::new(InternalRaftRequest { txn: Some(request), ..Default::default() });
        return write(&services, &caller, proposal, encoded, size).await;
    }
    let mut share = ReplyShare::new(&services, &caller, size);
    loop {
        let (size, mut permitted) = (share.size(), None);
        let permit = async {
            permitted = share.wait_with_permission(RequiredPermission::Txn(&request)).await?;
            Ok(())
        };
        let reply = Reply::Txn(reads.read_txn(&request, size, permit).await?);
        services.authorizer.check_auth_revision(permitted)?;
        if share.covers(&reply, None) {
            audit(&caller, encoded, &reply);
            return share.encode(services.node.header(), reply, None);
        }
    }
}

pub(super) async fn compact(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: CompactionRequest = decode(request)?;
    let (revision, physical) = (request.revision, request.physical);
    let caller = caller.with_child_span("compact", || {
        vec![trace::flag("is_physical", physical), trace::number("rev", revision)]
    });
    let proposal = InternalRaftRequest { compaction: Some(request), ..Default::default() };
    let outcome = propose(&services, &caller, proposal).await;
    // An earlier compaction may have been requested by another client; wait for its end as well.
    if physical && (outcome.is_ok() || outcome == Err(error::COMPACTED)) {
        services.node.maintenance().wait_compacted(revision).await?;
    }
    outcome
}

/// Proposes a change of keys when it is the caller's turn. `size` is that of the rows in its reply,
/// which are read when it is applied: other writes wait for that, so they count as its bytes.
async fn write(
    services: &Services,
    caller: &Caller,
    request: Arc<InternalRaftRequest>,
    encoded: Bytes,
    size: RangeSize,
) -> Result<UnaryReply, Status> {
    let reservation = match services.quotas.get() {
        Some(quotas) => Some(quotas.admit(&services.authorizer, caller, &request).await?),
        None => None,
    };
    let bytes = encoded.len().saturating_add(rows_memory(size));
    let client = || services.authorizer.client_of(caller);
    let turn = WriteTurn::take(&services.node, caller.account.as_ref(), client, bytes).await?;
    let outcome = services.authorizer.propose(caller, request).await;
    if let Some(reservation) = reservation {
        reservation.end(outcome.as_ref().err());
    }
    let (reply, revision) = outcome?;
    turn.applied();
    audit(caller, encoded, &reply);
    let mut share = ReplyShare::new(services, caller, RangeSize::default());
    if !share.covers(&reply, None) {
        share.wait().await;
    }
    let header = ResponseHeader { revision, ..services.node.header() };
    share.encode(header, reply, None)
}

/// Records the executed operations for the audit log.
fn audit(caller: &Caller, request: Bytes, reply: &Reply) {
    if let Some(effects) = &caller.audit {
        effects.lock().add_kv_reply(request, reply);
    }
}

/// Proposes a request whose reply has no rows. It does not wait for the writes of clients.
pub(super) async fn propose(
    services: &Services,
    caller: &Caller,
    request: InternalRaftRequest,
) -> Result<Bytes, Status> {
    let (reply, revision) = services.authorizer.propose(caller, Arc::new(request)).await?;
    if let Some(effects) = &caller.audit {
        effects.lock().add_lease_reply(&reply, revision);
    }
    Ok(reply::encode(ResponseHeader { revision, ..services.node.header() }, &reply))
}
