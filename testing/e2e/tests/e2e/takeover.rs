//! pintle takes over clusters of older etcd, stopped or under load, and hands them back where
//! possible.
//!
//! All versions: `PINTLE_VERSIONS=3.2,3.3,3.4,3.5,3.6,3.7 cargo test -p pintle-e2e takeover --
//! --ignored`.

pub(crate) mod documented_commands;

use std::time::Duration;

use pintle_e2e::{Cluster, GrpcClient, Server};
use pintle_env::Random;
use pintle_proto::authpb::UserAddOptions;
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthStatusRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
    AuthenticateRequest, DowngradeRequest, LeaseGrantRequest, MemberAddRequest, PutRequest,
    RangeRequest, RequestOp, TxnRequest, request_op,
};

use crate::cluster::load::Load;

/// Membership may change without a waiting time.
const FLAGS: [&str; 3] =
    ["--heartbeat-interval=50", "--election-timeout=500", "--strict-reconfig-check=false"];

/// Returns the versions in `PINTLE_VERSIONS`, or these defaults.
fn versions(default: &[u32]) -> Vec<(u32, Server)> {
    let asked = std::env::var("PINTLE_VERSIONS").ok();
    let minors: Vec<u32> = match &asked {
        Some(asked) => asked
            .split(',')
            .map(|version| version.strip_prefix("3.").and_then(|minor| minor.parse().ok()))
            .map(|minor| minor.expect("PINTLE_VERSIONS is a list such as 3.2,3.4"))
            .collect(),
        None => default.to_vec(),
    };
    minors.into_iter().map(|minor| (minor, Server::etcd_3(minor))).collect()
}

/// Starts a cluster of etcd, and waits until it has set its own cluster version.
fn start(name: &str, minor: u32, etcd: &Server, more: &[&str]) -> Cluster {
    let flags: Vec<_> = FLAGS.iter().chain(more).copied().collect();
    let cluster = Cluster::start(name, &[etcd; 3], &flags).unwrap();
    cluster.member(0).wait_for_cluster_version(&format!("3.{minor}")).unwrap();
    cluster
}

/// Before that, the membership has changed, only some members have written snapshots, and some of
/// them are killed instead of stopped.
#[test]
#[ignore = "needs etcd"]
fn pintle_takes_over_a_stopped_cluster() {
    let pintle = Server::pintle();
    for (minor, etcd) in versions(&[2, 4]) {
        for seed in pintle_e2e::round_seeds("takeover of a stopped cluster", 1) {
            let mut random = Random::new(seed);
            let mut cluster = start("stopped", minor, &etcd, &["--snapshot-count=100"]);
            cluster.add_flag(1, "--snapshot-count=100000");
            cluster.stop(1).unwrap();
            cluster.restart(1).unwrap();
            let load = Load::start(&cluster, seed);
            load.wait_for_writes(150);
            add_voter(&mut cluster, minor, &etcd);
            cluster.remove(0).unwrap();
            cluster.wait_for_exit(0).unwrap();
            load.update_endpoints(&cluster);
            load.wait_for_writes(150);
            let members = cluster.running();
            for at in &members {
                if random.chance(1, 2) {
                    cluster.kill(*at).unwrap();
                } else {
                    cluster.stop(*at).unwrap();
                }
            }
            cluster.restart_all_as(&members, &pintle).unwrap();
            cluster.wait_for_leader().unwrap();
            load.wait_for_writes(50);
            load.finish(&cluster).check(&format!("a stopped cluster of 3.{minor}"));
            cluster.check_equal_hashes().unwrap();
            assert_eq!(cluster.list_members().unwrap().len(), 3);
            cluster.member(members[0]).wait_for_cluster_version("3.7").unwrap();
        }
    }
}

/// Members change one after the other on their data directories, and back while one etcd member is
/// left.
#[test]
#[ignore = "needs etcd"]
fn members_of_a_running_cluster_switch_to_pintle_and_back() {
    let pintle = Server::pintle();
    for (minor, etcd) in versions(&[2, 4]) {
        for seed in pintle_e2e::round_seeds("takeover in place", 1) {
            let mut cluster = start("in-place", minor, &etcd, &[]);
            let load = Load::start(&cluster, seed);
            let steps =
                [(0, &pintle), (1, &pintle), (0, &etcd), (1, &etcd), (2, &pintle), (1, &pintle)];
            for (at, server) in steps.into_iter().chain([(0, &pintle)]) {
                load.wait_for_writes(30);
                // A stop of etcd takes seconds while it has watchers.
                if at == 0 {
                    cluster.stop(at).unwrap();
                } else {
                    cluster.kill(at).unwrap();
                }
                cluster.restart_as(at, server).unwrap();
                cluster.wait_for_leader().unwrap();
                cluster.check_equal_hashes().unwrap();
            }
            cluster.member(0).wait_for_cluster_version("3.7").unwrap();
            load.wait_for_writes(30);
            if minor >= 6 {
                return_to_etcd(&mut cluster, minor, &etcd);
                load.wait_for_writes(30);
            }
            load.finish(&cluster).check(&format!("members of 3.{minor} switch programs"));
            cluster.check_equal_hashes().unwrap();
        }
    }
}

/// Replaces all members by etcd again. For 3.6 this needs a downgrade request.
fn return_to_etcd(cluster: &mut Cluster, minor: u32, etcd: &Server) {
    let version = format!("3.{minor}");
    if minor < 7 {
        let enable = DowngradeRequest { action: 1, version: version.clone() };
        cluster.call(0, &enable).unwrap();
    }
    for at in 0..cluster.size() {
        cluster.member(at).wait_for_cluster_version(&version).unwrap();
        cluster.member(at).wait_for_storage_version().unwrap();
        cluster.stop(at).unwrap();
        cluster.restart_as(at, etcd).unwrap();
        cluster.wait_for_leader().unwrap();
        cluster.check_equal_hashes().unwrap();
    }
}

/// New pintle members replace old ones and become leader. Then an etcd member joins again, and gets
/// a snapshot from pintle.
#[test]
#[ignore = "needs etcd"]
fn pintle_members_join_an_older_cluster() {
    let pintle = Server::pintle();
    for (minor, etcd) in versions(&[4]) {
        for seed in pintle_e2e::round_seeds("takeover by new members", 1) {
            let mut cluster = start("come-and-go", minor, &etcd, &["--snapshot-count=50"]);
            // An older leader keeps this many entries for slow followers.
            write_many(&cluster, 5000);
            let load = Load::start(&cluster, seed);
            for _ in 0..2 {
                load.wait_for_writes(30);
                let old = cluster.wait_for_leader().unwrap();
                let new = add_voter(&mut cluster, minor, &pintle);
                let log = cluster.member(new).log();
                assert!(log.contains("applied snapshot"), "no snapshot was received: {log}");
                // etcd 3.2 to 3.4 does not have this option.
                cluster.add_flag(new, "--snapshot-catchup-entries=10");
                cluster.stop(new).unwrap();
                cluster.restart(new).unwrap();
                cluster.remove(old).unwrap();
                cluster.wait_for_exit(old).unwrap();
                load.update_endpoints(&cluster);
                cluster.wait_for_leader().unwrap();
                cluster.check_equal_hashes().unwrap();
            }
            let last = find_member(&cluster, etcd.name);
            if cluster.leader() == Some(last) {
                // A stop moves the leadership: etcd 3.2 does not have the RPC for it.
                cluster.stop(last).unwrap();
                cluster.restart(last).unwrap();
            }
            load.wait_for_writes(150);
            let again = add_voter(&mut cluster, minor, &etcd);
            let log = cluster.member(again).log();
            assert!(log.contains("applying snapshot"), "no snapshot was received: {log}");
            cluster.remove(last).unwrap();
            cluster.wait_for_exit(last).unwrap();
            load.update_endpoints(&cluster);
            load.wait_for_writes(30);
            load.finish(&cluster).check(&format!("pintle joins members of 3.{minor}"));
            cluster.check_equal_hashes().unwrap();
            let leader = cluster.wait_for_leader().unwrap();
            assert_eq!(
                cluster.list_members_of(again).unwrap(),
                cluster.list_members_of(leader).unwrap()
            );
        }
    }
}

/// Writes this many entries from many clients in parallel.
fn write_many(cluster: &Cluster, entries: usize) {
    const CLIENTS: usize = 50;
    let address = cluster.member(cluster.wait_for_leader().unwrap()).address();
    let clients = (0..CLIENTS).map(|client| async move {
        let grpc = GrpcClient::connect(address).await.unwrap();
        let put = PutRequest { key: format!("c{client}").into(), ..PutRequest::default() };
        let deadline = pintle_e2e::now() + Duration::from_secs(300);
        for _ in 0..entries.div_ceil(CLIENTS) {
            // An election makes writes fail.
            while let Err(status) = grpc.call(&put).await {
                assert!(pintle_e2e::now() < deadline, "{status:?}");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    });
    let clients: Vec<_> = clients.map(|client| cluster.runtime().spawn(client)).collect();
    for client in clients {
        cluster.runtime().block_on(client).unwrap();
    }
}

/// Adds a voting member: as a learner first, where etcd supports that.
fn add_voter(cluster: &mut Cluster, minor: u32, server: &Server) -> usize {
    let supports_learners = minor >= 4;
    let new = cluster.add_member(server, supports_learners).unwrap();
    if supports_learners {
        cluster.promote(new).unwrap();
    }
    new
}

/// Returns the first running member of this program.
fn find_member(cluster: &Cluster, name: &str) -> usize {
    let found = cluster.running().into_iter().find(|at| cluster.member(*at).name() == name);
    found.expect("a member of this program is running")
}

/// Requests that old etcd members do not know would stop them, or make their data differ.
#[test]
#[ignore = "needs etcd"]
fn requests_unknown_to_older_members_are_refused() {
    let pintle = Server::pintle();
    for (minor, etcd) in versions(&[2]) {
        // etcd must stay the leader. A longer timeout there would prolong the lease below.
        let mut cluster = start("older-members", minor, &etcd, &["--election-timeout=5000"]);
        cluster.add_flag(0, "--election-timeout=30000");
        cluster.add_flag(0, "--initial-election-tick-advance=false");
        cluster.stop(0).unwrap();
        cluster.restart_as(0, &pintle).unwrap();
        for (what, since, refused) in [
            ("learner", 4, cluster.call(0, &learner()).err()),
            ("transaction", 3, cluster.call(0, &nested_txn()).err()),
            ("user without a password", 4, cluster.call(0, &user("nobody", None)).err()),
        ] {
            let message = refused.map(|status| status.message);
            let is_refused = message.as_ref().is_some_and(|message| message.contains(what));
            assert_eq!(is_refused, minor < since, "{what} in a cluster of 3.{minor}: {message:?}");
        }
        assert!(!cluster.call(0, &AuthStatusRequest {}).unwrap().enabled);
        assert_ne!(cluster.wait_for_leader().unwrap(), 0);
        cluster.call(0, &user("root", Some("secret"))).unwrap();
        cluster.call(0, &role("root")).unwrap();
        cluster.call(0, &AuthEnableRequest {}).unwrap();
        let request = AuthenticateRequest { name: "root".into(), password: "secret".into() };
        for at in cluster.running() {
            let token = cluster.call(at, &request).unwrap().token;
            let put = PutRequest { key: format!("by-{at}").into(), ..PutRequest::default() };
            cluster.call_as(&token, at, &put).unwrap();
            for other in cluster.running() {
                let listed = cluster.call_as(&token, other, &pintle_e2e::all_keys(0)).unwrap();
                assert_eq!(listed.kvs.len(), at + 1, "m{other} has all keys");
            }
        }
        // A leader of etcd 3.2 revokes expired leases by a request without a user.
        let token = cluster.call(0, &request).unwrap().token;
        let lease = cluster.call_as(&token, 0, &LeaseGrantRequest { ttl: 10, id: 0 }).unwrap().id;
        let put = PutRequest { key: "leased".into(), lease, ..PutRequest::default() };
        cluster.call_as(&token, 0, &put).unwrap();
        for at in cluster.running() {
            let token = cluster.call(at, &request).unwrap().token;
            let all = RangeRequest { serializable: true, ..pintle_e2e::all_keys(0) };
            let gone = pintle_e2e::wait_until(Duration::from_secs(60), || {
                let rows = cluster.call_as(&token, at, &all).ok()?.kvs;
                rows.iter().all(|row| row.key != "leased").then_some(())
            });
            assert!(gone.is_some(), "the leased key still exists at m{at}");
        }
        assert!(cluster.running().into_iter().all(|at| !cluster.has_ended(at)));
    }
}

pub(crate) fn learner() -> MemberAddRequest {
    MemberAddRequest { peer_urls: vec!["http://127.0.0.1:1".to_owned()], is_learner: true }
}

fn nested_txn() -> TxnRequest {
    let inner = request_op::Request::RequestTxn(TxnRequest::default());
    let op = RequestOp { request: Some(inner) };
    TxnRequest { success: vec![op], ..TxnRequest::default() }
}

fn user(name: &str, password: Option<&str>) -> AuthUserAddRequest {
    AuthUserAddRequest {
        name: name.to_owned(),
        password: password.unwrap_or_default().to_owned(),
        options: Some(UserAddOptions { no_password: password.is_none() }),
        ..AuthUserAddRequest::default()
    }
}

fn role(user: &str) -> AuthUserGrantRoleRequest {
    AuthUserGrantRoleRequest { user: user.to_owned(), role: "root".to_owned() }
}
