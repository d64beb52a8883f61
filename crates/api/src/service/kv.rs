//! `etcdserverpb.KV`: range, put, delete, txn and compact.

use std::sync::Arc;

use bytes::Bytes;
use node::{Node, RangeRead, RequiredPermission};
use proto::etcdserverpb::range_request::SortTarget;
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest,
    ResponseHeader, TxnRequest,
};
use state::{RangeReply, Reply};

use super::{Services, checks, decode, decode_received};
use crate::encode::Encoder;
use crate::rpc::{self, Caller, Replies, Requests};
use crate::status::{Code, Status};
use crate::unary_reply::UnaryReply;
use crate::{error, reply, trace};

/// Larger replies are encoded on a blocking thread.
const INLINE_ENCODE_BYTES: usize = 1 << 20;
/// The largest message that gRPC can send.
const MAX_REPLY_BYTES: usize = i32::MAX as usize;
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
    let mut permitted = None;
    let permit = async {
        permitted = services.authorizer.permit(&caller, read_permission(&request)).await?;
        Ok(())
    };
    let RangeRead { reply: rows, remaining } =
        services.node.reads().read_range(&request, permit).await?;
    services.authorizer.check_auth_revision(permitted)?;
    let header = range_header(&services, &rows);
    if let Some(remaining) = remaining {
        let reply = UnaryReply::of_large_range(header, rows, remaining);
        check_reply_size(reply.message_len())?;
        return Ok(reply);
    }
    let bytes = rows.kvs.iter().map(Bytes::len).sum();
    let encoded = encode_reply(&services.node, bytes, move || reply::range(header, &rows)).await;
    encoded.map(UnaryReply::from)
}

fn read_permission(request: &RangeRequest) -> RequiredPermission<'_> {
    RequiredPermission::Read { key: &request.key, range_end: &request.range_end }
}

/// Encodes a reply of about this many bytes, on a blocking thread if it is large.
async fn encode_reply(
    node: &Node,
    bytes: usize,
    encode: impl FnOnce() -> Bytes + Send + 'static,
) -> Result<Bytes, Status> {
    if bytes <= INLINE_ENCODE_BYTES {
        return Ok(encode());
    }
    check_reply_size(bytes)?;
    Ok(node.run_blocking(encode).await?)
}

fn check_reply_size(bytes: usize) -> Result<(), Status> {
    if bytes <= MAX_REPLY_BYTES {
        return Ok(());
    }
    let text =
        format!("grpc: trying to send message larger than max ({bytes} vs. {MAX_REPLY_BYTES})");
    Err(Status::new(Code::ResourceExhausted, text))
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
        send_sorted_range(&services, &request, &mut *replies).await?;
        return services.authorizer.check_auth_revision(permitted);
    }
    let limit = request.limit.max(0);
    let mut sent = 0;
    let mut chunk_rows = FIRST_CHUNK_ROWS;
    let mut first = None;
    loop {
        request.limit = if limit == 0 { chunk_rows } else { chunk_rows.min(limit - sent) };
        let mut rows = services.node.reads().range(&request).await?;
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
            rpc::send(&mut *replies, wrap_in_stream_response(&message)).await?;
            return services.authorizer.check_auth_revision(permitted);
        }
        let last = rows.kvs.last().and_then(|kv| mvcc::KvFields::parse(kv).ok());
        request.key = last.map(|kv| next_key(kv.key)).unwrap_or_default();
        let message = reply::rows(&rows.kvs);
        chunk_rows = next_chunk_rows(chunk_rows, message.len(), services.limits.request_bytes);
        rpc::send(&mut *replies, wrap_in_stream_response(&message)).await?;
    }
}

/// Sends a range that is not sorted by key, in messages of about the size of a request. It is read
/// at once, because it cannot be continued after a key.
async fn send_sorted_range(
    services: &Services,
    request: &RangeRequest,
    replies: &mut dyn Replies,
) -> Result<(), Status> {
    let mut rows = services.node.reads().range(request).await?;
    let mut bytes = 0;
    for kv in std::mem::take(&mut rows.kvs) {
        if bytes > 0 && bytes + kv.len() > services.limits.request_bytes {
            rpc::send(replies, wrap_in_stream_response(&reply::rows(&rows.kvs))).await?;
            rows.kvs.clear();
            bytes = 0;
        }
        bytes += kv.len();
        rows.kvs.push(kv);
    }
    let message = reply::range(range_header(services, &rows), &rows);
    rpc::send(replies, wrap_in_stream_response(&message)).await
}

/// Returns the key directly after this one.
fn next_key(key: &[u8]) -> Bytes {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    Bytes::from(next)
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
fn wrap_in_stream_response(range_response: &[u8]) -> Bytes {
    let mut encoder = Encoder::with_capacity(range_response.len() + 8);
    encoder.bytes(1, range_response);
    encoder.finish()
}

pub(super) async fn put(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: PutRequest = decode(request)?;
    services.node.maintenance().check_quota(state::put_cost(&request)).await?;
    checks::put(&request)?;
    let caller = caller.with_child_span("put", || vec![trace::text("key", &request.key)]);
    propose(&services, &caller, InternalRaftRequest { put: Some(request), ..Default::default() })
        .await
}

pub(super) async fn delete_range(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: DeleteRangeRequest = decode(request)?;
    checks::delete_range(&request)?;
    let caller =
        caller.with_child_span("delete_range", || trace::delete_range_attributes(&request));
    let proposal = InternalRaftRequest { delete_range: Some(request), ..Default::default() };
    propose(&services, &caller, proposal).await
}

pub(super) async fn txn(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: TxnRequest = decode(request.clone()).map_err(|status| {
        // The decoder refuses deeply nested messages with an error that lists all levels.
        if checks::is_nested_too_deep(&request) { error::TOO_MANY_OPS } else { status }
    })?;
    services.node.maintenance().check_quota(state::txn_cost(&request)).await?;
    checks::txn(&request, services.limits.txn_ops)?;
    let caller = caller.with_child_span("txn", || trace::txn_attributes(&request));
    if !state::is_read_only(&request) {
        return propose(
            &services,
            &caller,
            InternalRaftRequest { txn: Some(request), ..Default::default() },
        )
        .await;
    }
    let mut permitted = None;
    let permit = async {
        permitted = services.authorizer.permit(&caller, RequiredPermission::Txn(&request)).await?;
        Ok(())
    };
    let reply = Reply::Txn(services.node.reads().read_txn(&request, permit).await?);
    services.authorizer.check_auth_revision(permitted)?;
    let header = services.node.header();
    encode_reply(&services.node, reply::rows_len(&reply), move || reply::encode(header, &reply))
        .await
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

/// Proposes a request and encodes its reply.
pub(super) async fn propose(
    services: &Services,
    caller: &Caller,
    request: InternalRaftRequest,
) -> Result<Bytes, Status> {
    let (reply, revision) = services.authorizer.propose(caller, request).await?;
    let header = ResponseHeader { revision, ..services.node.header() };
    encode_reply(&services.node, reply::rows_len(&reply), move || reply::encode(header, &reply))
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_over_2_gib_is_refused() {
        assert_eq!(check_reply_size(MAX_REPLY_BYTES), Ok(()));
        let refused = check_reply_size(MAX_REPLY_BYTES + 1).unwrap_err();
        assert_eq!(refused.code, Code::ResourceExhausted);
        assert_eq!(
            refused.message,
            "grpc: trying to send message larger than max (2147483648 vs. 2147483647)"
        );
    }
}
