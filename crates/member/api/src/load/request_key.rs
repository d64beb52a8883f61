//! The key to whose prefix a request is counted.

use bytes::Bytes;
use pintle_proto::Message;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{TxnRequest, WatchRequest};
use pintle_proto::v3lockpb::UnlockRequest;

/// Returns the first key of an encoded request, or the name of its lock or election. Empty if it
/// has none, or is malformed.
pub(crate) fn request_key(service: &str, method: &str, request: &Bytes) -> Bytes {
    let request = request.clone();
    let key = match (service, method) {
        ("etcdserverpb.KV", "Txn") => TxnRequest::decode(request).ok().and_then(first_key),
        ("etcdserverpb.Watch", _) => match WatchRequest::decode(request).map(|it| it.request_union)
        {
            Ok(Some(RequestUnion::CreateRequest(create))) => Some(create.key),
            _ => None,
        },
        // The key is field 1 of all these, and `UnlockRequest` has no other field.
        ("etcdserverpb.KV", "Range" | "RangeStream" | "Put" | "DeleteRange")
        | ("v3lockpb.Lock", _)
        | ("v3electionpb.Election", "Campaign" | "Leader" | "Observe") => {
            UnlockRequest::decode(request).ok().map(|request| request.key)
        }
        _ => None,
    };
    key.unwrap_or_default()
}

/// Returns the key of the first operation, or else of the first comparison.
fn first_key(txn: TxnRequest) -> Option<Bytes> {
    let mut operations = txn.success.into_iter().chain(txn.failure);
    let key = operations.find_map(|mut operation| match operation.request.take()? {
        Request::RequestRange(range) => Some(range.key),
        Request::RequestPut(put) => Some(put.key),
        Request::RequestDeleteRange(delete) => Some(delete.key),
        Request::RequestTxn(nested) => pintle_proto::descend(|| first_key(nested)),
    });
    key.or_else(|| Some(txn.compare.into_iter().next()?.key))
}

#[cfg(test)]
mod tests {
    use pintle_proto::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp};

    use super::*;

    fn key_of(method: &str, request: &impl Message) -> Bytes {
        request_key("etcdserverpb.KV", method, &request.encode_to_vec().into())
    }

    #[test]
    fn a_request_counts_for_its_first_key() {
        let put = PutRequest { key: "p".into(), value: "v".into(), lease: 1, ..Default::default() };
        let range = RangeRequest { key: "r".into(), limit: 1, ..Default::default() };
        assert_eq!((key_of("Put", &put), key_of("Range", &range)), ("p".into(), "r".into()));
        let compare = vec![Compare { key: "c".into(), ..Default::default() }];
        let txn = |request: Option<Request>| TxnRequest {
            compare: compare.clone(),
            failure: vec![RequestOp { request }],
            ..Default::default()
        };
        let nested = Request::RequestTxn(txn(Some(Request::RequestPut(put.clone()))));
        assert_eq!(key_of("Txn", &txn(Some(nested))), "p");
        assert_eq!(key_of("Txn", &txn(None)), "c");
        assert_eq!(key_of("Compact", &put), "");
        assert_eq!(request_key("etcdserverpb.KV", "Txn", &Bytes::from_static(&[0xff])), "");
    }
}
