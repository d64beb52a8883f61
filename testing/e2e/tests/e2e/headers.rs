//! The revision in a reply's header is the revision that was read. Clients that list keys and then
//! watch from the next revision rely on it: with a higher one they would miss events.
//!
//! Long run: `PINTLE_ROUNDS=20 cargo test -p pintle-e2e headers:: -- --include-ignored`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use pintle_e2e::{GrpcClient, Member, Server, TempDir};
use pintle_proto::etcdserverpb::{
    HashKvRequest, PutRequest, RangeRequest, RangeResponse, RangeStreamResponse,
};
use pintle_proto::rpc;
use tokio::runtime::Runtime;

const KEY: &[u8] = b"k";
const WRITERS: usize = 8;
const READS: u64 = 400;

#[test]
fn header_revisions_of_pintle_match_the_data() {
    let pintle = Server::pintle();
    check_revisions_under_writes(&pintle);
}

#[test]
#[ignore = "needs etcd"]
fn header_revisions_of_etcd_match_the_data() {
    let etcd = Server::etcd();
    check_revisions_under_writes(&etcd);
}

/// Reads a key while it is written. Every revision is a put of this key, so its `mod_revision` must
/// be the revision in the header.
fn check_revisions_under_writes(server: &Server) {
    let temp_dir = TempDir::new("headers");
    let member = Member::start(server, temp_dir.path(), &["--unsafe-no-fsync"]).unwrap();
    let address = member.address();
    let runtime = Runtime::new().unwrap();
    let stopped = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> =
        (0..WRITERS).map(|_| runtime.spawn(write(address, Arc::clone(&stopped)))).collect();
    let reads = pintle_e2e::rounds(1) * READS;
    runtime.block_on(async {
        let grpc = GrpcClient::connect(address).await.unwrap();
        let readers = (0..4).map(|_| tokio::spawn(read(address, reads)));
        for reader in readers.collect::<Vec<_>>() {
            reader.await.unwrap();
        }
        for _ in 0..20 {
            let reply = grpc.call(&HashKvRequest { revision: 0 }).await.unwrap();
            assert_eq!(reply.header.unwrap().revision, reply.hash_revision, "HashKV");
        }
        stopped.store(true, Ordering::Relaxed);
        for writer in writers {
            writer.await.unwrap();
        }
    });
}

async fn write(address: SocketAddr, stopped: Arc<AtomicBool>) {
    let grpc = GrpcClient::connect(address).await.unwrap();
    while !stopped.load(Ordering::Relaxed) {
        let put = PutRequest { key: KEY.into(), ..PutRequest::default() };
        grpc.call(&put).await.unwrap();
    }
}

async fn read(address: SocketAddr, reads: u64) {
    let grpc = GrpcClient::connect(address).await.unwrap();
    for number in 0..reads {
        let serializable = number % 2 == 0;
        let request =
            RangeRequest { key: KEY.into(), serializable, limit: 5, ..RangeRequest::default() };
        assert_revision_matches(grpc.call(&request).await.unwrap(), "Range");
        if number % 10 == 0 {
            let mut call = grpc.open(rpc::RANGE_STREAM.path).await.unwrap();
            call.send_last(&request).unwrap();
            let reply = call.next::<RangeStreamResponse>().await.unwrap().unwrap();
            call.finish().await.unwrap();
            assert_revision_matches(reply.range_response.unwrap(), "RangeStream");
        }
    }
}

fn assert_revision_matches(reply: RangeResponse, call: &str) {
    let revision = reply.header.unwrap().revision;
    if let Some(kv) = reply.kvs.first() {
        assert_eq!(revision, kv.mod_revision, "{call}");
    }
}
