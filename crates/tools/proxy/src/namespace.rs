//! `--namespace`: adds a prefix to all keys in requests to members and removes it from their
//! replies.

use bytes::{BufMut as _, Bytes, BytesMut};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::response_op::Response;
use pintle_proto::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, RequestOp, ResponseOp, TxnRequest, TxnResponse,
};
use pintle_proto::mvccpb::KeyValue;
use pintle_proto::prefix_end;

/// The `range_end` of a range without an end.
const NO_END: &[u8] = &[0];

/// The key prefix. An empty prefix changes nothing.
#[derive(Debug, Clone, Default)]
pub(crate) struct Namespace {
    prefix: Bytes,
}

impl Namespace {
    pub(crate) fn new(prefix: &str) -> Self {
        Self { prefix: Bytes::copy_from_slice(prefix.as_bytes()) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.prefix.is_empty()
    }

    pub(crate) fn key(&self, key: &[u8]) -> Bytes {
        let mut prefixed = BytesMut::with_capacity(self.prefix.len() + key.len());
        prefixed.put(&self.prefix[..]);
        prefixed.put(key);
        prefixed.freeze()
    }

    /// Returns the `range_end` for members. The range cannot extend past the namespace.
    pub(crate) fn range_end(&self, range_end: &[u8]) -> Bytes {
        match range_end {
            [] => Bytes::new(),
            NO_END => prefix_end(&self.prefix),
            end => self.key(end),
        }
    }

    pub(crate) fn add_prefix(&self, key: &mut Bytes, range_end: &mut Bytes) {
        if !self.is_empty() {
            (*key, *range_end) = (self.key(key), self.range_end(range_end));
        }
    }

    pub(crate) fn remove_prefix(&self, key: &mut Bytes) {
        *key = self.strip_prefix(key).unwrap_or_default();
    }

    /// Returns a key without the prefix, or `None` if it does not have the prefix.
    pub(crate) fn strip_prefix(&self, key: &Bytes) -> Option<Bytes> {
        key.starts_with(&self.prefix).then(|| key.slice(self.prefix.len()..))
    }

    fn remove_prefixes(&self, kvs: &mut [KeyValue]) {
        kvs.iter_mut().for_each(|kv| self.remove_prefix(&mut kv.key));
    }

    pub(crate) fn strip_range_reply(&self, reply: &mut RangeResponse) {
        self.remove_prefixes(&mut reply.kvs);
    }

    pub(crate) fn strip_put_reply(&self, reply: &mut PutResponse) {
        if let Some(kv) = &mut reply.prev_kv {
            self.remove_prefix(&mut kv.key);
        }
    }

    pub(crate) fn strip_delete_reply(&self, reply: &mut DeleteRangeResponse) {
        self.remove_prefixes(&mut reply.prev_kvs);
    }

    pub(crate) fn prefix_txn(&self, txn: &mut TxnRequest) {
        if self.is_empty() {
            return;
        }
        for compare in &mut txn.compare {
            let end = &mut compare.range_end;
            (compare.key, *end) = (self.key(&compare.key), self.range_end(end));
        }
        txn.success.iter_mut().chain(&mut txn.failure).for_each(|op| self.prefix_op(op));
    }

    fn prefix_op(&self, op: &mut RequestOp) {
        match &mut op.request {
            Some(Request::RequestRange(range)) => {
                self.add_prefix(&mut range.key, &mut range.range_end);
            }
            Some(Request::RequestPut(put)) => put.key = self.key(&put.key),
            Some(Request::RequestDeleteRange(delete)) => {
                self.add_prefix(&mut delete.key, &mut delete.range_end);
            }
            Some(Request::RequestTxn(txn)) => pintle_proto::descend(|| self.prefix_txn(txn)),
            None => {}
        }
    }

    pub(crate) fn strip_txn_reply(&self, reply: &mut TxnResponse) {
        reply.responses.iter_mut().for_each(|op| self.strip_op_reply(op));
    }

    fn strip_op_reply(&self, op: &mut ResponseOp) {
        match &mut op.response {
            Some(Response::ResponseRange(range)) => self.strip_range_reply(range),
            Some(Response::ResponsePut(put)) => self.strip_put_reply(put),
            Some(Response::ResponseDeleteRange(delete)) => self.strip_delete_reply(delete),
            Some(Response::ResponseTxn(txn)) => pintle_proto::descend(|| self.strip_txn_reply(txn)),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_stay_within_the_namespace() {
        let namespace = Namespace::new("ns/");
        assert_eq!(namespace.key(b"a"), "ns/a");
        assert_eq!(namespace.range_end(b""), "");
        assert_eq!(namespace.range_end(b"b"), "ns/b");
        assert_eq!(namespace.range_end(b"\0"), "ns0");
        assert_eq!(namespace.strip_prefix(&Bytes::from("ns/a")), Some(Bytes::from("a")));
        assert_eq!(namespace.strip_prefix(&Bytes::from("other")), None);
    }

    #[test]
    fn nested_txns_are_prefixed() {
        let namespace = Namespace::new("ns/");
        let put = pintle_proto::etcdserverpb::PutRequest { key: "k".into(), ..Default::default() };
        let inner = TxnRequest {
            failure: vec![RequestOp { request: Some(Request::RequestPut(put)) }],
            ..TxnRequest::default()
        };
        let mut txn = TxnRequest {
            success: vec![RequestOp { request: Some(Request::RequestTxn(inner)) }],
            ..TxnRequest::default()
        };
        namespace.prefix_txn(&mut txn);
        let Some(Request::RequestTxn(inner)) = &txn.success[0].request else { panic!("a txn") };
        let Some(Request::RequestPut(put)) = &inner.failure[0].request else { panic!("a put") };
        assert_eq!(put.key, "ns/k");
    }
}
