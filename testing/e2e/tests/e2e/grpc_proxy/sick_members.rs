//! Members behind the proxy that hang, are cut off, or allow few streams.

use std::time::Duration;

use pintle_e2e::{Client, Cluster, Files, Member, Proxy, Server, TempDir, wait_until};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{WatchRequest, WatchResponse};
use pintle_proto::rpc;

use super::watchers::watchers_at;
use super::{get, put, put_with};
use crate::timing::TIMEOUT;
use crate::watch::{WatchStream, on_key};

/// The guarantee of the manual.
const GUARANTEE: Duration = Duration::from_secs(45);

fn leaves_the_member_of_its_watches(fault: fn(&mut Cluster, usize)) {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start_with_sync_faults("proxy-sick", &[&pintle; 3], &[]).unwrap();
    let endpoints = [0, 1, 2].map(|at| cluster.member(at).endpoint()).join(",");
    let proxy = Proxy::grpc(&pintle, &endpoints, &[]).unwrap();
    let client = Client::connect_to(proxy.address()).unwrap();
    let mut stream = client.block_on(async |grpc| {
        let mut stream = WatchStream::open(grpc).await;
        stream.create(on_key("k")).await;
        stream
    });
    let used = || (0..3).find(|at| watchers_at(cluster.member(*at)) > 0.5);
    let sick = wait_until(TIMEOUT, used).expect("a member has the watch");
    fault(&mut cluster, sick);
    let revision = cluster.call_until_ok((sick + 1) % 3, &put("k", "v")).unwrap().header.unwrap();
    client.block_on(async |grpc| {
        let served = async {
            stream.events_until(0, revision.revision).await;
            for _ in 0..12 {
                assert_eq!(grpc.call(&get("k")).await.unwrap().count, 1);
            }
        };
        tokio::time::timeout(GUARANTEE, served).await.expect("the proxy uses the other members");
    });
}

#[test]
fn watches_and_calls_leave_a_member_that_hangs() {
    leaves_the_member_of_its_watches(|cluster, at| cluster.pause(at).unwrap());
}

#[test]
fn watches_and_calls_leave_a_member_that_is_cut_off() {
    leaves_the_member_of_its_watches(|cluster, at| cluster.isolate(at));
}

#[test]
fn watches_and_calls_leave_a_member_whose_disk_hangs() {
    leaves_the_member_of_its_watches(|cluster, at| cluster.stall_syncs(at, Files::All));
}

#[test]
fn all_connections_through_a_balancer_leave_a_member_that_hangs() {
    let pintle = Server::pintle();
    let mut cluster =
        Cluster::start_with_sync_faults("proxy-balancer", &[&pintle; 3], &[]).unwrap();
    let endpoints = [0, 1, 2].map(|at| cluster.member(at).endpoint()).join(",");
    let balancer = Proxy::gateway(&pintle, &endpoints).unwrap();
    let proxy = Proxy::grpc(&pintle, &balancer.address().to_string(), &[]).unwrap();
    let clients = [(); 6].map(|()| Client::connect_to(proxy.address()).unwrap());
    let read = |client: &Client| {
        client.block_on(async |grpc| {
            let reply = tokio::time::timeout(Duration::from_secs(2), grpc.call(&get("k"))).await;
            Some(reply.ok()?.ok()?.header?.member_id)
        })
    };
    let read_all = || clients.iter().map(read).collect::<Option<Vec<_>>>();
    let used = wait_until(TIMEOUT, read_all).expect("all clients read");
    // The watch has the connection of the first runtime, and the reads have the others.
    let mut watch = clients[0].block_on(async |grpc| WatchStream::open(grpc).await);
    clients[0].block_on(async |_| watch.create(on_key("k")).await);
    let watched = || (0..3).find(|at| watchers_at(cluster.member(*at)) > 0.5);
    let watched = wait_until(TIMEOUT, watched).expect("a member has the watch");
    let id = |at| cluster.call_until_ok(at, &get("k")).unwrap().header.unwrap().member_id;
    let sick = (0..3).find(|at| *at != watched && used.contains(&id(*at))).unwrap_or(watched);
    cluster.pause(sick).unwrap();
    wait_until(GUARANTEE, read_all).expect("all clients read again");
}

#[test]
fn a_watch_that_requires_a_leader_ends_if_all_members_hang() {
    let (_temp_dir, member, proxy) = super::start_with_proxy(&Server::pintle(), &[]);
    Client::connect_to(proxy.address()).unwrap().block_on(async |grpc| {
        let mut call = grpc.open_with(rpc::WATCH.path, &[("hasleader", "true")]).await.unwrap();
        let request_union = Some(RequestUnion::CreateRequest(on_key("k")));
        call.send(&WatchRequest { request_union }).unwrap();
        assert!(call.next::<WatchResponse>().await.unwrap().unwrap().created);
        member.pause().unwrap();
        let end = tokio::time::timeout(GUARANTEE, call.next::<WatchResponse>()).await;
        assert_eq!(end.expect("the stream ends").unwrap_err().message, "etcdserver: no leader");
    });
}

#[test]
fn calls_do_not_wait_behind_watches_at_a_limit_of_streams() {
    let (pintle, temp_dir) = (Server::pintle(), TempDir::new("proxy-limit"));
    let flags = ["--unsafe-no-fsync", "--max-concurrent-streams=3"];
    let member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let proxy = Proxy::grpc(&pintle, &member.endpoint(), &[]).unwrap();
    Client::connect_to(proxy.address()).unwrap().block_on(async |grpc| {
        let mut streams = Vec::new();
        for login in 0..10 {
            // Without authentication, a member takes any token.
            let mut stream = WatchStream::open(&grpc.clone().with_token(&login.to_string())).await;
            for key in ["k", "a", "b", "c", "d"] {
                stream.create(on_key(key)).await;
            }
            streams.push(stream);
        }
        let revision = put_with(grpc, "k", "v").await;
        for stream in &mut streams {
            stream.events_until(0, revision).await;
        }
        let (_, metrics) = member.get("/metrics").unwrap();
        let streams = metrics
            .lines()
            .find_map(|it| it.strip_prefix("etcd_debugging_mvcc_watch_stream_total "));
        assert_eq!(streams, Some("11"), "one for each login, and one for the health");
    });
}
