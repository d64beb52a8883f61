//! The key tree of the v2 API in snapshots and after restarts.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pintle_env::{Access, Clock as _, Disk as _, SimDisk};
use pintle_proto::etcdserverpb::{InternalRaftRequest, Metadata, Request};
use pintle_proto::{Message as _, raftpb, walpb};
use pintle_state::Member;
use pintle_v2store::{NewNode, Store, Ttl, UnixTime, WatchRequest};
use pintle_wal::Wal;

use crate::cluster::TestCluster;

fn request(method: &str, path: &str, value: &str) -> Request {
    Request {
        method: Some(method.to_owned()),
        path: Some(path.to_owned().into()),
        val: Some(value.to_owned().into()),
        ..pintle_state::empty_v2_request()
    }
}

/// Sends a request to a member, and waits until it is applied there.
fn run(cluster: &mut TestCluster, number: usize, request: Request) {
    let v2 = Some(Box::new(request));
    let id = cluster.member(number).propose(InternalRaftRequest { v2, ..Default::default() });
    cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&id));
    assert!(cluster.outcomes[&id].is_ok(), "{:?}", cluster.outcomes[&id]);
}

fn v2_snapshot(cluster: &mut TestCluster, number: usize) -> String {
    let json = cluster.member(number).views().v2_tree.snapshot().encode();
    // Members count the reads of their own clients.
    String::from_utf8(json).unwrap().split(r#","Stats":"#).next().unwrap().to_owned()
}

fn values(cluster: &mut TestCluster, number: usize) -> Vec<(String, String)> {
    let files = cluster.member(number).views().v2_tree.reader().files("/1");
    files.into_iter().collect()
}

fn snapshot_files(disk: &SimDisk) -> usize {
    let files = disk.list(Path::new("/srv/data/member/snap")).unwrap();
    files.iter().filter(|name| name.ends_with(".snap")).count()
}

#[test]
fn keys_survive_crashes_with_and_without_snapshot_files() {
    let mut cluster = TestCluster::new(1);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    for round in 0..40 {
        run(&mut cluster, 0, request("PUT", &format!("/1/k{}", round % 7), &round.to_string()));
        // Time for a snapshot.
        (0..5).for_each(|_| cluster.step());
        if round % 9 == 5 {
            run(&mut cluster, 0, request("POST", "/1/queue", ""));
        }
        if round % 5 == 4 {
            let before = v2_snapshot(&mut cluster, 0);
            cluster.kill(0);
            cluster.members[0].disk = cluster.members[0].disk.crash();
            cluster.start(0);
            cluster.run_until("a leader", |cluster| cluster.leader().is_some());
            assert_eq!(v2_snapshot(&mut cluster, 0), before, "round {round}");
        }
    }
    assert_eq!(values(&mut cluster, 0).len(), 7 + 4);
    assert!(snapshot_files(&cluster.members[0].disk) > 0);
}

#[test]
fn a_member_that_is_far_behind_gets_the_keys_and_its_watchers_the_events() {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let leader = cluster.leader().unwrap();
    let isolated = (leader + 1) % 3;
    run(&mut cluster, leader, request("PUT", "/1/k", "first"));
    let index = cluster.member(leader).views().v2_tree.reader().index();
    cluster.run_until("the first value", |cluster| {
        let stepped = cluster.members[isolated].stepped.as_ref().unwrap();
        stepped.views().v2_tree.reader().index() == index
    });
    let watch = WatchRequest { path: "/1/k", is_recursive: false, is_stream: true, wait_index: 0 };
    let tree = cluster.member(isolated).views().v2_tree.clone();
    let mut watcher = tree.watch(watch).unwrap();
    cluster.members[isolated].is_isolated = true;
    for round in 0..60 {
        run(&mut cluster, leader, request("PUT", "/1/k", &round.to_string()));
    }
    cluster.members[isolated].is_isolated = false;
    cluster.run_until("the last value", |_| tree.reader().index() == index + 60);
    assert_eq!(v2_snapshot(&mut cluster, isolated), v2_snapshot(&mut cluster, leader));
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    for round in 0..60 {
        let std::task::Poll::Ready(Some(event)) = watcher.poll_next(&mut context) else {
            panic!("event {round} is missing");
        };
        assert_eq!(event.node.value.as_deref(), Some(&*round.to_string()));
    }
}

#[test]
fn the_leader_removes_expired_nodes_on_all_members() {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let leader = cluster.leader().unwrap();
    run(&mut cluster, leader, request("PUT", "/1/short", ""));
    // The clock begins in 1970. With such a time, new nodes are permanent, but not changed ones.
    let expiration = cluster.members[leader].clock.now() + Duration::from_secs(3);
    let expiration = Some(i64::try_from(expiration.as_nanos()).unwrap());
    let prev_exist = Some(true);
    run(&mut cluster, leader, Request { expiration, prev_exist, ..request("PUT", "/1/short", "") });
    run(&mut cluster, leader, request("PUT", "/1/long", ""));
    assert_eq!(values(&mut cluster, leader).len(), 2);
    let has_one = |cluster: &TestCluster, number: usize| {
        let stepped = cluster.members[number].stepped.as_ref().unwrap();
        stepped.views().v2_tree.reader().files("/1").len() == 1
    };
    cluster.run_until("expiry", |cluster| (0..3).all(|number| has_one(cluster, number)));
    assert_eq!(v2_snapshot(&mut cluster, 0), v2_snapshot(&mut cluster, 1));
}

/// Watchers that begin in the past get these events.
#[test]
fn events_have_the_remaining_ttl_after_a_restart() {
    let mut cluster = TestCluster::new(1);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    cluster.members[0].clock.advance(Duration::from_secs(1000));
    run(&mut cluster, 0, request("PUT", "/1/k", ""));
    let expiration = cluster.members[0].clock.now() + Duration::from_secs(100);
    let expiration = Some(i64::try_from(expiration.as_nanos()).unwrap());
    let prev_exist = Some(true);
    run(&mut cluster, 0, Request { expiration, prev_exist, ..request("PUT", "/1/k", "") });
    // The log entries are not applied again at the start.
    let stepped = cluster.member(0);
    stepped.seal();
    stepped.commit_sealed().unwrap();
    cluster.kill(0);
    cluster.start(0);
    let tree = &cluster.member(0).views().v2_tree;
    let wait_index = tree.reader().index();
    let watch = WatchRequest { path: "/1/k", is_recursive: false, is_stream: false, wait_index };
    let mut watcher = tree.watch(watch).unwrap();
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    let std::task::Poll::Ready(Some(event)) = watcher.poll_next(&mut context) else {
        panic!("the event is missing");
    };
    assert!((90..=100).contains(&event.node.ttl), "{event:?}");
}

/// Writes the data directory of a member of etcd 2: a snapshot file and a log, but no db file.
fn write_etcd_2_directory(disk: &SimDisk) {
    let (snap_dir, wal_dir) = ("/srv/data/member/snap", "/srv/data/member/wal");
    disk.create_dir_all(Path::new(snap_dir)).unwrap();
    let peer_urls = vec![super::PEER_URL.to_owned()];
    let id = pintle_state::member_id(&peer_urls, "etcd-cluster", None);
    let member = Member { id, peer_urls, ..Member::default() };
    let mut store = Store::new(1000);
    let set = |store: &mut Store, path: &str, value: &str| {
        store.set(path, NewNode::File(value), Ttl::default(), UnixTime(0)).unwrap();
    };
    let attributes = format!(r#"{{"peerURLs":["{}"]}}"#, super::PEER_URL);
    set(&mut store, &format!("/0/members/{id}/raftAttributes"), &attributes);
    set(&mut store, "/0/version", "2.3.0");
    set(&mut store, "/1/old", "kept");

    let metadata =
        Metadata { node_id: Some(id.0), cluster_id: Some(pintle_state::cluster_id([member.id])) };
    let disk: Arc<dyn pintle_env::Disk> = Arc::new(disk.clone());
    let mut wal =
        Wal::create(Arc::clone(&disk), Path::new(wal_dir), &metadata.encode_to_vec()).unwrap();
    let conf_state = raftpb::ConfState { voters: vec![id.0], ..Default::default() };
    let (index, term) = (Some(7), Some(2));
    let snapshot_metadata =
        raftpb::SnapshotMetadata { conf_state: Some(conf_state.clone()), index, term };
    let data = Some(store.snapshot().encode().into());
    let snapshot = raftpb::Snapshot { data, metadata: Some(snapshot_metadata) };
    pintle_wal::snap::save(&*disk, Path::new(snap_dir), &snapshot).unwrap();
    wal.save_snapshot(&walpb::Snapshot { index, term, conf_state: Some(conf_state) }).unwrap();
    let put = request("PUT", "/1/new", "also kept").encode_to_vec();
    let kind = raftpb::EntryType::EntryNormal;
    let entry = pintle_wal::EntryRef { kind, term: 2, index: 8, data: &put };
    let hard_state = raftpb::HardState { term, vote: Some(id.0), commit: Some(8) };
    let _ = wal.append(&[entry], Some(hard_state)).unwrap();
    wal.sync().unwrap();
}

#[test]
fn a_data_directory_of_etcd_2_opens_with_all_keys() {
    let disk = SimDisk::new(1);
    write_etcd_2_directory(&disk);
    let mut cluster = TestCluster::new(0);
    let options =
        pintle_node::Options { enable_v2: true, ..super::options(Path::new("/srv/data")) };
    cluster.add(disk, options);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let kept = |path: &str, value: &str| (path.to_owned(), value.to_owned());
    assert_eq!(values(&mut cluster, 0), [kept("/1/new", "also kept"), kept("/1/old", "kept")]);
    let put = cluster.put(0, "v3");
    cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&put));
    assert_eq!(cluster.outcomes[&put], Ok(2));
    cluster.kill(0);
    cluster.start(0);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    assert_eq!(values(&mut cluster, 0).len(), 2);
}

#[test]
fn with_the_v2_api_a_damaged_snapshot_file_is_an_error_or_replaced_by_the_one_before() {
    let mut cluster = TestCluster::new(1);
    cluster.members[0].options.enable_v2 = true;
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    while snapshot_files(&cluster.members[0].disk) < 3 {
        run(&mut cluster, 0, request("PUT", "/1/k", "v"));
        cluster.step();
    }
    let before = v2_snapshot(&mut cluster, 0);
    cluster.kill(0);
    let disk = cluster.members[0].disk.clone();
    let files = || -> Vec<PathBuf> {
        let directory = Path::new("/srv/data/member/snap");
        let mut names = disk.list(directory).unwrap();
        names.retain(|name| name.ends_with(".snap"));
        names.sort();
        names.iter().map(|name| directory.join(name)).collect()
    };
    let damage = |path: &Path| {
        let file = disk.open(path, Access::ReadWrite).unwrap();
        file.write_all_at(b"damaged", 20).unwrap();
    };
    damage(files().last().unwrap());
    cluster.start(0);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    assert_eq!(v2_snapshot(&mut cluster, 0), before);
    cluster.kill(0);
    files().iter().for_each(|path| damage(path));
    let member = &cluster.members[0];
    let environment = pintle_node::Environment {
        disk: Arc::new(member.disk.clone()),
        clock: Arc::new(member.clock.clone()),
    };
    let is_refused_as_damage = || {
        let refused =
            pintle_node::Stepped::bootstrap(&environment, &member.options, 16 << 10).map(drop);
        let refused = refused.expect_err("keys would be lost");
        assert!(refused.to_string().contains("v2 API") && refused.is_damage(), "{refused}");
    };
    is_refused_as_damage();
    files().iter().for_each(|path| disk.remove_file(path).unwrap());
    is_refused_as_damage();
    // A sole member may give its keys up, and is not asked again when others have joined.
    let marker = Path::new("/srv/data/member/pintle/v2-keys");
    assert!(disk.exists(marker).unwrap());
    cluster.members[0].options.enable_v2 = false;
    cluster.start(0);
    assert!(!cluster.members[0].disk.exists(marker).unwrap());
}

#[test]
fn a_member_without_the_v2_api_does_not_start_without_keys_that_others_may_copy() {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let (leader, marker) =
        (cluster.leader().unwrap(), Path::new("/srv/data/member/pintle/v2-keys"));
    while snapshot_files(&cluster.members[0].disk) < 3 {
        run(&mut cluster, leader, request("PUT", "/1/k", "v"));
        cluster.step();
    }
    // A directory of an earlier build gets the marker at its first start.
    cluster.kill(0);
    cluster.members[0].disk.remove_file(marker).unwrap();
    cluster.start(0);
    cluster.kill(0);
    let (member, directory) = (&cluster.members[0], Path::new("/srv/data/member/snap"));
    for name in member.disk.list(directory).unwrap().iter().filter(|it| it.ends_with(".snap")) {
        member.disk.remove_file(&directory.join(name)).unwrap();
    }
    let (disk, clock) = (Arc::new(member.disk.clone()), Arc::new(member.clock.clone()));
    let environment = pintle_node::Environment { disk, clock };
    let start =
        || pintle_node::Stepped::bootstrap(&environment, &member.options, 16 << 10).map(drop);
    assert!(!member.options.enable_v2 && start().unwrap_err().is_damage());
    member.disk.remove_file(marker).unwrap();
    start().unwrap();
}
