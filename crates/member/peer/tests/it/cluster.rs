//! Tests of clusters with several members.

use bytes::Bytes;
use pintle_node::{Bootstrap, MemberId, PeerError, PeerTransport as _};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest};
use pintle_proto::raftpb;
use pintle_testkit::TempDir;

use crate::http_api::{peer_headers, send_request};
use crate::member::{
    Member, Settings, TEST_TIMEOUT, TOKEN, UNAUTHORIZED_TOKEN, bind_free_port, runtime, wait_until,
};

fn start_cluster(count: usize) -> Vec<Member> {
    start_cluster_with(count, false)
}

fn start_cluster_with(count: usize, enable_v2: bool) -> Vec<Member> {
    let sockets: Vec<_> = (0..count).map(|_| bind_free_port()).collect();
    let numbered = sockets.iter().enumerate();
    let names_and_urls = numbered.map(|(number, (_, url))| (format!("m{number}"), [url.clone()]));
    let bootstrap = Bootstrap::with_new(names_and_urls, TOKEN);
    let members = sockets.into_iter().enumerate().map(|(number, (socket, url))| {
        let (name, directory) = (format!("m{number}"), TempDir::new("member"));
        let settings = Settings { enable_v2, ..Settings::default() };
        Member::start_with(&name, socket, &url, Some(bootstrap.clone()), directory, settings)
    });
    let members: Vec<_> = members.collect();
    for member in &members {
        for other in members.iter().filter(|other| other.name != member.name) {
            let id = other.node().member_id();
            wait_until("a stream", || member.transport().active_for(id).is_some());
        }
    }
    elect_first_leader(&members);
    for member in &members {
        runtime().block_on(member.running().publish()).expect("the cluster has a leader");
    }
    members
}

/// Makes the last member campaign without an election timeout, as in a leadership transfer.
fn elect_first_leader(members: &[Member]) {
    let candidate = members.last().expect("the cluster has members");
    let timeout_now = raftpb::Message {
        r#type: Some(raftpb::MessageType::MsgTimeoutNow as i32),
        from: Some(members[0].node().member_id()),
        to: Some(candidate.node().member_id()),
        term: Some(1),
        ..Default::default()
    };
    let headers = peer_headers(candidate.node());
    // The member ignores the message until it has applied the initial members, and in later terms.
    wait_until("a leader", || {
        send_request(candidate, "POST /raft", &headers, &timeout_now.encode_to_vec());
        members.iter().all(|member| member.node().status().has_leader())
    });
}

fn leader_index(members: &[Member]) -> Option<usize> {
    members.iter().position(|member| member.node().status().is_leader())
}

fn follower_index(members: &[Member]) -> usize {
    members
        .iter()
        .position(|member| !member.node().status().is_leader())
        .expect("one member is a follower")
}

#[test]
fn writes_at_any_member_reach_all_members() {
    let members = start_cluster(3);
    for (number, member) in members.iter().enumerate() {
        let key = format!("from {number}");
        member.put(&key, "v").expect("the cluster has a leader");
        // Larger than one chunk of a stream.
        member.put(&format!("large {number}"), vec![7; 3 << 20]).expect("the cluster has a leader");
    }
    for member in &members {
        runtime().block_on(member.node().read_barrier()).expect("the cluster has a leader");
        for number in 0..3 {
            assert!(member.has_key(&format!("from {number}")), "{} {number}", member.name);
            assert!(member.has_key(&format!("large {number}")), "{} {number}", member.name);
        }
        let others = members.iter().filter(|other| other.name != member.name);
        for other in others {
            let id = other.node().member_id();
            assert!(member.transport().active_for(id).is_some(), "{}: {id:x}", member.name);
        }
        assert_eq!(member.transport().active_for(1), None);
    }
}

#[test]
fn members_respond_to_requests_of_other_members() {
    let members = start_cluster(3);
    members[0].put("k", "v").expect("the cluster has a leader");
    let grant = LeaseGrantRequest { ttl: 1000, id: 77 };
    let grant = InternalRaftRequest { lease_grant: Some(grant), ..Default::default() };
    runtime().block_on(members[0].node().propose(grant)).expect("the cluster has a leader");
    let leader = leader_index(&members).expect("the cluster has a leader");
    let follower = &members[follower_index(&members)];
    let (transport, leader) = (follower.transport(), &members[leader]);
    let leader_id = leader.node().member_id();
    runtime().block_on(async {
        leader.node().read_barrier().await.expect("the leader applies the put and the grant");
        let version = transport.version(leader_id).await.expect("the leader responds");
        assert_eq!((version.server.as_str(), version.cluster.as_str()), ("3.7.1", "3.7.0"));
        assert_eq!(version.v2_enabled, Some(false));
        let peer_hash = transport.hash_kv(leader_id, 2).await.expect("the leader responds");
        let own_hash = leader.node().maintenance().hash_kv(2).await.expect("the revision exists");
        assert_eq!((peer_hash.hash, peer_hash.current_revision), (own_hash, 2));
        let refused = PeerError::Refused("mvcc: required revision is a future revision".to_owned());
        assert_eq!(transport.hash_kv(leader_id, 9).await, Err(refused));
        assert_eq!(transport.renew_lease(leader_id, 77).await, Ok(1000));
        assert_eq!(transport.renew_lease(leader_id, 78).await, Err(PeerError::NotFound));
        let renewals = (0..3000).map(|at| transport.renew_lease(leader_id, 77 + at % 100 / 99));
        for (at, renewal) in renewals.map(tokio::spawn).collect::<Vec<_>>().into_iter().enumerate()
        {
            let expected = if at % 100 == 99 { Err(PeerError::NotFound) } else { Ok(1000) };
            assert_eq!(renewal.await.expect("the task does not panic"), expected);
        }
        let lease =
            transport.lease_time_to_live(leader_id, 77, true).await.expect("the leader responds");
        assert_eq!((lease.granted_seconds, lease.keys.len()), (1000, 0));
        let missing = transport.lease_time_to_live(leader_id, 78, false).await;
        assert_eq!(missing, Err(PeerError::NotFound));
        assert_eq!(transport.promote(leader_id, 5, None).await, Err(PeerError::NotFound));
        let voter = follower.node().member_id();
        let unauthorized = Some(Bytes::from_static(UNAUTHORIZED_TOKEN));
        let refused = transport
            .promote(leader_id, 5, unauthorized)
            .await
            .expect_err("the user has no permission");
        assert!(refused.to_string().contains("etcdserver: permission denied"), "{refused}");
        let authorized = Some(Bytes::from_static(b"somebody"));
        let refused = transport
            .promote(leader_id, voter, authorized)
            .await
            .expect_err("the member is a voter");
        let refused = refused.to_string();
        assert_eq!(refused, "membership: can only promote a learner member");
        let unknown = transport.version(5).await.expect_err("there is no such member");
        assert!(matches!(unknown, PeerError::Unreachable(_)), "{unknown:?}");
        let own_request = transport.renew_lease(follower.node().member_id(), 77).await;
        assert!(
            matches!(own_request, Err(PeerError::Unreachable(_))),
            "a member sends no requests to itself"
        );
    });
    runtime().block_on(async {
        let dialer = pintle_peer::Dialer::default();
        let (cluster, members_there) =
            pintle_peer::cluster_info::fetch_members_at(&dialer, &leader.url, TEST_TIMEOUT)
                .await
                .expect("the member responds");
        assert_eq!(cluster, leader.node().cluster_id());
        assert_eq!(members_there, leader.node().membership().list());
        let enabled =
            pintle_peer::cluster_info::fetch_downgrade_enabled(&dialer, &leader.url, TEST_TIMEOUT)
                .await;
        assert_eq!(enabled, Ok(false));
        let versions = pintle_peer::cluster_info::fetch_version(&dialer, &leader.url, TEST_TIMEOUT)
            .await
            .expect("the leader responds");
        assert_eq!(versions.server, "3.7.1");
    });
}

#[test]
fn a_cluster_with_the_v2_api_has_version_3_5_and_counts_appends() {
    let members = start_cluster_with(2, true);
    members[0].put("k", "v").expect("the cluster has a leader");
    let leader = &members[leader_index(&members).expect("the cluster has a leader")];
    let follower = &members[follower_index(&members)];
    let (leader_id, follower_id) = (leader.node().member_id(), follower.node().member_id());
    let version = follower.transport().version(leader_id);
    let version = runtime().block_on(version).expect("the leader responds");
    assert_eq!((version.server.as_str(), version.cluster.as_str()), ("3.5.0", "3.5.0"));
    assert_eq!(version.v2_enabled, Some(true));
    assert_eq!(leader.node().versions().server(), "3.7.1", "clients see the real version");

    let sent = || leader.node().v2().member_stats().appends;
    wait_until("an acknowledged append", || {
        sent().followers.iter().any(|(_, follower)| follower.latency.is_some())
    });
    let (id, counts) = sent().followers[0];
    assert_eq!((sent().followers.len(), id), (1, follower_id));
    assert!(counts.successes > 0 && sent().sent.count >= counts.successes, "{counts:?}");
    let stats = follower.node().v2().member_stats();
    assert_eq!((stats.leader, stats.raft_state.as_str()), (leader_id, "StateFollower"));
    assert!(stats.appends.received.count > 0, "{stats:?}");
}

#[test]
fn a_new_leader_is_elected_before_the_election_timeout_if_the_leader_stops() {
    let mut members = start_cluster(3);
    let leader = leader_index(&members).expect("the cluster has a leader");
    members.remove(leader).stop();
    wait_until("another leader", || leader_index(&members).is_some());
    members[0].put("k", "v").expect("the cluster has a leader");
}

#[test]
fn a_restarted_member_receives_the_missed_entries() {
    let mut members = start_cluster(3);
    let stopped = follower_index(&members);
    let mut stopped = members.remove(stopped);
    stopped.stop();
    members[0].put("missed", "v").expect("two of three members are a quorum");
    let restarted = stopped.restart();
    wait_until("the missed entry", || restarted.has_key("missed"));
    // Streams are connected again in both directions.
    for member in &members {
        let (id, other_id) = (restarted.node().member_id(), member.node().member_id());
        wait_until("a stream", || member.transport().active_for(id).is_some());
        wait_until("a stream", || restarted.transport().active_for(other_id).is_some());
    }
    restarted.put("more", "v").expect("the cluster has a leader");
}

#[test]
fn an_added_member_receives_a_snapshot_and_a_removed_one_stops() {
    let mut members = start_cluster(2);
    for number in 0..100 {
        members[0]
            .put(&format!("key {number}"), vec![1; 20_000])
            .expect("the cluster has a leader");
    }
    let (socket, url) = bind_free_port();
    let leader = leader_index(&members).expect("the cluster has a leader");
    let urls = [url.clone()];
    let adding = members[leader].node().membership().add(&urls, false);
    let (added_member, all_members) = runtime().block_on(adding).expect("both members are running");
    let bootstrap = Bootstrap::Join {
        cluster_id: members[0].node().cluster_id(),
        member_id: added_member.id,
        members: all_members.iter().map(to_node_member).collect(),
    };
    let third = Member::start("m2", socket, &url, Some(bootstrap), TempDir::new("member"));
    wait_until("the snapshot", || third.has_key("key 0") && third.has_key("key 99"));
    let counter = |member: &Member, name: &str, label: &str| {
        let families = member.node().metrics_registry().gather();
        let family = families.iter().filter(|it| it.name() == name);
        let mut metrics = family.flat_map(|it| it.get_metric());
        let metric = metrics.find(|it| it.get_label().iter().any(|it| it.value() == label));
        metric.map_or(0.0, |it| it.get_counter().get_value())
    };
    let to = format!("{:x}", added_member.id);
    wait_until("the metric of sent snapshots", || {
        counter(&members[leader], "etcd_network_snapshot_send_success", &to) == 1.0
    });
    let from = format!("{:x}", members[leader].node().member_id());
    assert_eq!(counter(&third, "etcd_network_snapshot_receive_success", &from), 1.0);
    runtime().block_on(third.running().publish()).expect("the cluster has a leader");
    third.put("from the newcomer", "v").expect("the cluster has a leader");
    members.push(third);

    let leader = leader_index(&members).expect("the cluster has a leader");
    let removed = follower_index(&members);
    let id = members[removed].node().member_id();
    runtime()
        .block_on(members[leader].node().membership().remove(id))
        .expect("all members are running");
    let failure = members[removed].running().failure();
    wait_until("the member to stop", || failure.borrow().is_some());
    let reason = failure.borrow().clone();
    assert!(matches!(reason.as_deref(), Some(pintle_node::Fatal::Removed)), "{reason:?}");
    members[leader].put("without it", "v").expect("both members are running");

    // Only a removed member receives the statuses 410 and 403.
    let mut headers = peer_headers(members[leader].node());
    headers.retain(|(name, _)| *name != "X-Server-From");
    headers.push(("X-Server-From", format!("{id:x}")));
    let stream = format!("GET /raft/stream/msgapp/{id:x}");
    let response_to_stream = send_request(&members[leader], &stream, &headers, b"");
    assert_eq!(
        (response_to_stream.status, response_to_stream.body.as_str()),
        (410, "removed member\n")
    );
    let message = raftpb::Message {
        r#type: Some(raftpb::MessageType::MsgHeartbeatResp as i32),
        from: Some(id),
        to: Some(members[leader].node().member_id()),
        ..Default::default()
    };
    let response_to_message =
        send_request(&members[leader], "POST /raft", &headers, &message.encode_to_vec());
    let text = r#"{"message":"cannot process message from removed member"}"#;
    assert_eq!((response_to_message.status, response_to_message.body.as_str()), (403, text));

    // A member that forwards a message of the removed one is not refused: a member of etcd would
    // stop for good.
    headers.retain(|(name, _)| *name != "X-Server-From");
    let other = (0..3).find(|at| ![leader, removed].contains(at)).expect("there are three members");
    headers.push(("X-Server-From", format!("{:x}", members[other].node().member_id())));
    let response_to_forwarded =
        send_request(&members[leader], "POST /raft", &headers, &message.encode_to_vec());
    assert_eq!(response_to_forwarded.status, 204, "{}", response_to_forwarded.body);
}

fn to_node_member(member: &pintle_proto::etcdserverpb::Member) -> pintle_node::Member {
    pintle_node::Member {
        id: MemberId(member.id),
        peer_urls: member.peer_urls.clone(),
        is_learner: member.is_learner,
        name: member.name.clone(),
        client_urls: member.client_urls.clone(),
    }
}
