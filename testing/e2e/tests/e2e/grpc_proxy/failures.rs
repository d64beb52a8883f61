//! Loss of a member behind the proxy, and a stop of the proxy.

use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;

use pintle_e2e::{Client, Cluster, GrpcClient, Proxy, Server};
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchCreateRequest,
};
use pintle_proto::rpc;

use super::{get, put, start_with_proxy};
use crate::timing::{STABLE_LEADER, TIMEOUT};
use crate::watch::{WatchStream, on_key, on_range, revision};

const LEASE: i64 = 7;
/// Time before a refused put is sent again.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Puts until a member accepts it. Returns the revision.
async fn put_with_retries(grpc: &GrpcClient, key: &str, value: &str) -> i64 {
    loop {
        match grpc.call(&put(key, value)).await {
            Ok(reply) => return reply.header.expect("a reply has a header").revision,
            Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    }
}

#[test]
fn watches_and_lease_renewals_survive_the_loss_of_any_member() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("proxy-failures", &[&pintle; 3], &STABLE_LEADER).unwrap();
    let endpoints = [0, 1, 2].map(|at| cluster.member(at).endpoint()).join(",");
    let proxy = Proxy::grpc(&pintle, &endpoints, &[]).unwrap();
    let client = Client::connect_to(proxy.address()).unwrap();
    client.call(&LeaseGrantRequest { id: LEASE, ttl: 6000 }).unwrap();
    let (mut stream, watch_id, mut renewals) = client.block_on(async |grpc| {
        let mut stream = WatchStream::open(grpc).await;
        let all = WatchCreateRequest { start_revision: 1, ..on_range("k", "l") };
        let watch_id = stream.create(all).await.watch_id;
        (stream, watch_id, grpc.open(rpc::LEASE_KEEP_ALIVE.path).await.unwrap())
    });
    let mut number = 0;
    for killed in [0, 1, 2] {
        cluster.kill(killed).unwrap();
        client.block_on(async |grpc| {
            for _ in 0..10 {
                number += 1;
                let last = put_with_retries(grpc, &format!("k{number}"), "v").await;
                let events = stream.events_until(watch_id, last).await;
                assert!(events.iter().map(revision).any(|revision| revision == last));
            }
            renewals.send(&LeaseKeepAliveRequest { id: LEASE }).unwrap();
            let reply: LeaseKeepAliveResponse = renewals.next().await.unwrap().unwrap();
            assert_eq!((reply.id, reply.ttl), (LEASE, 6000));
        });
        cluster.restart(killed).unwrap();
    }
}

#[test]
fn sigterm_ends_the_proxy_and_its_streams() {
    let pintle = Server::pintle();
    let (_temp_dir, _member, mut proxy) = start_with_proxy(&pintle, &[]);
    let client = Client::connect_to(proxy.address()).unwrap();
    client.block_on(async |grpc| {
        let mut stream = WatchStream::open(grpc).await;
        stream.create(on_key("k")).await;
        let ended = proxy.stop().unwrap();
        assert_eq!(ended.signal(), Some(15));
        stream.wait_for_end().await;
    });
}

#[test]
fn calls_wait_for_a_member_and_watches_report_progress() {
    let pintle = Server::pintle();
    let (_temp_dir, mut member, proxy) = start_with_proxy(&pintle, &[]);
    let client = Client::connect_to(proxy.address()).unwrap();
    member.kill().unwrap();
    std::thread::scope(|scope| {
        // The proxy may send this on the lost connection. Unlike a put, a read is then repeated.
        let read = scope.spawn(|| client.call(&get("k")));
        let is_logged = || proxy.log().contains("cannot reach a member").then_some(());
        assert!(pintle_e2e::wait_until(TIMEOUT, is_logged).is_some(), "{}", proxy.log());
        // Now the proxy has no connection left on which it could lose a put.
        let put = scope.spawn(|| client.call(&put("k", "v")));
        member.restart(&pintle).unwrap();
        read.join().unwrap().expect("the read succeeds after the restart");
        put.join().unwrap().expect("the put succeeds after the restart");
    });
    client.block_on(async |grpc| {
        let mut stream = WatchStream::open(grpc).await;
        stream.create(on_key("k")).await;
        stream.create(on_key("other")).await;
        let last = put_with_retries(grpc, "k", "w").await;
        stream.ask_for_progress();
        let progress = stream.next_matching(|response| response.watch_id == -1).await;
        let revision = progress.header.expect("a response has a header").revision;
        assert!(revision >= last, "{revision} is before {last}");
    });
}

#[test]
fn the_proxy_is_unhealthy_without_a_member() {
    let pintle = Server::pintle();
    let unused_port = pintle_e2e::free_port();
    let proxy = Proxy::grpc(&pintle, &format!("127.0.0.1:{unused_port}"), &[]).unwrap();
    let (code, body) = proxy.get("/health").unwrap();
    assert_eq!(code, 503);
    assert!(body.contains(r#""health":"false""#), "{body}");
}
