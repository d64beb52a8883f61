//! `etcdserverpb.KV`: serves serializable reads from the cache, and invalidates it on writes.

use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use pintle_api::{Caller, Code, Replies, Requests, Status};
use pintle_client::RetryPolicy;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use pintle_proto::{Message as _, rpc};
use tokio::time::sleep;

use crate::cache::{CacheKey, KeyRange, Lookup};
use crate::proxy::Proxy;
use crate::status::{self, decode, decode_reply, encode, metadata};

/// Limit on the nesting of a transaction in a namespace, since encoding it again takes the time of
/// its size for each level. Members accept as many levels with the default `--max-txn-ops`.
const MAX_NAMESPACE_LEVELS: usize = 128;

fn empty_key() -> Status {
    Status::new(Code::InvalidArgument, "etcdserver: key is not provided")
}

impl Proxy {
    /// Rejects an empty key. With a namespace this must be done here, because members get the
    /// prefix as the key.
    fn check_key(&self, key: &Bytes) -> Result<(), Status> {
        if key.is_empty() && !self.namespace.is_empty() { Err(empty_key()) } else { Ok(()) }
    }

    /// Calls a member with the credentials of the caller.
    pub(crate) async fn call_member(
        &self,
        caller: &Caller,
        path: &str,
        request: &[u8],
        repeat: RetryPolicy,
    ) -> Result<Bytes, Status> {
        self.channel
            .unary(path, &metadata(caller), request, repeat)
            .await
            .map_err(status::from_client_error)
    }

    /// Calls a member for a request that must not be executed twice.
    async fn write(&self, caller: &Caller, path: &str, request: &[u8]) -> Result<Bytes, Status> {
        self.call_member(caller, path, request, RetryPolicy::NonRepeatable).await
    }

    /// Calls a member for a request that only reads. With `--experimental-serializable-ordering`, a
    /// reply with an older revision than a previous one is rejected and another member is called.
    async fn read_in_order(
        &self,
        caller: &Caller,
        path: &str,
        request: &[u8],
    ) -> Result<Bytes, Status> {
        let mut behind = 0;
        loop {
            let reply = self.call_member(caller, path, request, RetryPolicy::Repeatable).await?;
            match &self.ordering {
                Some(ordering) if !ordering.accept(&reply) => {
                    behind += 1;
                    sleep(ordering.retry_delay(behind)?).await;
                }
                _ => return Ok(reply),
            }
        }
    }
}

/// Returns the cache key of a request. It includes the credentials, because users have different
/// permissions.
fn cache_key(caller: &Caller, request: &RangeRequest) -> CacheKey {
    let credentials = &caller.credentials;
    let mut cache_key = BytesMut::new();
    for part in [&credentials.token, &credentials.authorization] {
        let part = part.as_deref().unwrap_or_default();
        cache_key.put_u32(part.len() as u32);
        cache_key.put(part);
    }
    // The reply to a linearizable request may also be used for a serializable one.
    let serializable = RangeRequest { serializable: true, ..request.clone() };
    cache_key.put(&serializable.encode_to_vec()[..]);
    cache_key.freeze()
}

pub(crate) async fn range(
    proxy: Arc<Proxy>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let mut range: RangeRequest = decode(&request)?;
    proxy.check_key(&range.key)?;
    let cache_key = cache_key(&caller, &range);
    if range.serializable {
        match proxy.cache.get(&cache_key, range.revision) {
            Lookup::Reply(reply) if is_in_order(&proxy, &reply) => return Ok(reply),
            Lookup::Compacted => {
                let text = "etcdserver: mvcc: required revision has been compacted";
                return Err(Status::new(Code::OutOfRange, text));
            }
            Lookup::Reply(_) | Lookup::Miss => {}
        }
    }
    let read_start = proxy.cache.start_read();
    let revision = range.revision;
    let keys = KeyRange { key: range.key.clone(), range_end: range.range_end.clone() };
    let reply = if proxy.namespace.is_empty() {
        proxy.read_in_order(&caller, rpc::RANGE.path, &request).await?
    } else {
        proxy.namespace.add_prefix(&mut range.key, &mut range.range_end);
        let reply = proxy.read_in_order(&caller, rpc::RANGE.path, &range.encode_to_vec()).await?;
        let mut reply: RangeResponse = decode_reply(reply)?;
        proxy.namespace.strip_range_reply(&mut reply);
        encode(&reply)
    };
    proxy.cache.add(cache_key, keys, revision, reply.clone(), read_start);
    Ok(reply)
}

fn is_in_order(proxy: &Proxy, reply: &Bytes) -> bool {
    proxy.ordering.as_ref().is_none_or(|ordering| ordering.accept(reply))
}

pub(crate) async fn range_stream(
    _: Arc<Proxy>,
    _: Caller,
    _: Box<dyn Requests>,
    _: Box<dyn Replies>,
) -> Result<(), Status> {
    let text = "RangeStream is not supported by the gRPC proxy";
    Err(Status::new(Code::Unimplemented, text))
}

pub(crate) async fn put(
    proxy: Arc<Proxy>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let mut put: PutRequest = decode(&request)?;
    proxy.check_key(&put.key)?;
    let keys = KeyRange { key: put.key.clone(), range_end: Bytes::new() };
    let _invalidation = proxy.cache.invalidate(vec![keys]);
    if proxy.namespace.is_empty() {
        return proxy.write(&caller, rpc::PUT.path, &request).await;
    }
    put.key = proxy.namespace.key(&put.key);
    let reply = proxy.write(&caller, rpc::PUT.path, &put.encode_to_vec()).await?;
    let mut reply: PutResponse = decode_reply(reply)?;
    proxy.namespace.strip_put_reply(&mut reply);
    Ok(encode(&reply))
}

pub(crate) async fn delete_range(
    proxy: Arc<Proxy>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let mut delete: DeleteRangeRequest = decode(&request)?;
    proxy.check_key(&delete.key)?;
    let keys = KeyRange { key: delete.key.clone(), range_end: delete.range_end.clone() };
    let _invalidation = proxy.cache.invalidate(vec![keys]);
    if proxy.namespace.is_empty() {
        return proxy.write(&caller, rpc::DELETE_RANGE.path, &request).await;
    }
    proxy.namespace.add_prefix(&mut delete.key, &mut delete.range_end);
    let reply = proxy.write(&caller, rpc::DELETE_RANGE.path, &delete.encode_to_vec()).await?;
    let mut reply: DeleteRangeResponse = decode_reply(reply)?;
    proxy.namespace.strip_delete_reply(&mut reply);
    Ok(encode(&reply))
}

pub(crate) async fn txn(
    proxy: Arc<Proxy>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let mut txn: TxnRequest = decode(&request)?;
    let mut keys = Vec::new();
    written_ranges(&txn, &mut keys);
    // Reads after the txn must not find older values of the compared keys than the txn did. So
    // their entries are removed, too.
    for compare in &txn.compare {
        keys.push(KeyRange { key: compare.key.clone(), range_end: compare.range_end.clone() });
    }
    let is_read_only = is_read_only(&txn);
    let _invalidation = proxy.cache.invalidate(keys);
    let request = match proxy.namespace.is_empty() {
        true => request,
        false if is_deeper_than(&txn, MAX_NAMESPACE_LEVELS) => {
            let text = "etcdserver: too many operations in txn request";
            return Err(Status::new(Code::InvalidArgument, text));
        }
        false => {
            proxy.namespace.prefix_txn(&mut txn);
            encode(&txn)
        }
    };
    let reply = match is_read_only {
        true => proxy.read_in_order(&caller, rpc::TXN.path, &request).await?,
        false => proxy.write(&caller, rpc::TXN.path, &request).await?,
    };
    if proxy.namespace.is_empty() {
        return Ok(reply);
    }
    let mut reply: TxnResponse = decode_reply(reply)?;
    proxy.namespace.strip_txn_reply(&mut reply);
    Ok(encode(&reply))
}

fn ops(txn: &TxnRequest) -> impl Iterator<Item = &RequestOp> {
    txn.success.iter().chain(&txn.failure)
}

fn is_deeper_than(txn: &TxnRequest, levels: usize) -> bool {
    ops(txn).any(|op| match &op.request {
        Some(Request::RequestTxn(inner)) => levels == 0 || is_deeper_than(inner, levels - 1),
        _ => false,
    })
}

/// Collects the ranges that the operations of either branch may write.
fn written_ranges(txn: &TxnRequest, keys: &mut Vec<KeyRange>) {
    for op in ops(txn) {
        match &op.request {
            Some(Request::RequestPut(put)) => {
                keys.push(KeyRange { key: put.key.clone(), range_end: Bytes::new() });
            }
            Some(Request::RequestDeleteRange(delete)) => {
                let (key, range_end) = (delete.key.clone(), delete.range_end.clone());
                keys.push(KeyRange { key, range_end });
            }
            Some(Request::RequestTxn(inner)) => {
                pintle_proto::descend(|| written_ranges(inner, keys))
            }
            Some(Request::RequestRange(_)) | None => {}
        }
    }
}

fn is_read_only(txn: &TxnRequest) -> bool {
    ops(txn).all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

pub(crate) async fn compact(
    proxy: Arc<Proxy>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let CompactionRequest { revision, .. } = decode(&request)?;
    let reply = proxy.write(&caller, rpc::COMPACT.path, &request).await?;
    proxy.cache.compact(revision);
    Ok(reply)
}
