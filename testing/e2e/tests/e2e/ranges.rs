//! Ranges that etcd 3.7.1 answers wrongly: `keys_only` with leases, and a sort target without an
//! order.

use pintle_e2e::{Client, Member, Proxy, Request, Server, TempDir, all_keys};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::range_request::SortTarget;
use pintle_proto::etcdserverpb::request_op::Request::{RequestPut, RequestRange};
use pintle_proto::etcdserverpb::response_op::Response::ResponseRange;
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use crate::gateway::generator::post;
use crate::gateway::http::Connection;

/// Starts a member and creates the keys `49` down to `10`, with the lease 7.
fn start_with_queue() -> (TempDir, Member, Client) {
    let temp_dir = TempDir::new("ranges");
    let flags = ["--unsafe-no-fsync", "--max-request-bytes=2000"];
    let member = Member::start(&Server::pintle(), temp_dir.path(), &flags).unwrap();
    let client = Client::connect(&member).unwrap();
    client.call(&LeaseGrantRequest { id: 7, ttl: 3600 }).unwrap();
    for number in (10..50_u8).rev() {
        let (key, value) = (number.to_string().into(), vec![number % 7; 300].into());
        client.call(&PutRequest { key, value, lease: 7, ..PutRequest::default() }).unwrap();
    }
    (temp_dir, member, client)
}

#[test]
fn the_oldest_key_comes_with_its_lease_through_txn_gateway_and_proxy() {
    let (_temp_dir, member, client) = start_with_queue();
    let sort_target = SortTarget::Create.into();
    let range = RangeRequest { sort_target, limit: 1, keys_only: true, ..all_keys(0) };
    let kvs = client.call(&range).unwrap().kvs;
    let rows: Vec<_> = kvs.iter().map(|kv| (&kv.key[..], kv.lease, kv.value.len())).collect();
    assert_eq!(rows, [(&b"49"[..], 7, 0)]);

    let read = RequestRange(range.clone());
    let put = RequestPut(PutRequest { key: "z".into(), ..PutRequest::default() });
    for ops in [vec![read.clone()], vec![put, read]] {
        let success = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
        let mut reply = client.call(&TxnRequest { success, ..TxnRequest::default() }).unwrap();
        let last = reply.responses.pop().unwrap().response;
        assert!(matches!(&last, Some(ResponseRange(found)) if found.kvs == kvs), "{last:?}");
    }

    let request = post("/etcdserverpb.KV/Range", &range.encode_to_vec());
    let json = Connection::new(member.address()).send(&request).text();
    assert!(json.contains(r#""key":"NDk=""#) && json.contains(r#""lease":"7""#), "{json}");

    let proxy = Proxy::grpc(member.server(), &member.endpoint(), &[]).unwrap();
    assert_eq!(Client::connect_to(proxy.address()).unwrap().call(&range).unwrap().kvs, kvs);
}

#[test]
fn a_streamed_range_equals_the_range_for_every_sort_target() {
    let (_temp_dir, _member, client) = start_with_queue();
    for sort_target in 0..5 {
        for (limit, keys_only) in [(0, false), (1, true), (25, false), (40, true)] {
            let range = RangeRequest { sort_target, limit, keys_only, ..all_keys(0) };
            let [streamed, whole] = [Request::RangeStream(range.clone()), Request::Range(range)]
                .map(|request| request.ask(&client).text);
            assert_eq!(streamed, whole, "target {sort_target}, limit {limit}");
        }
    }
}
