//! A member whose disk was stalled costs the leader no flood of messages.

use pintle_node::Stepped;
use pintle_proto::raftpb::{Message, MessageType};

use super::cluster::TestCluster;

/// Returns a cluster with its leader and a follower.
fn cluster() -> (TestCluster, usize, usize) {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    (0..20).for_each(|_| cluster.step());
    let leader = cluster.leader().expect("there is a leader");
    (cluster, leader, (leader + 1) % 3)
}

/// Makes a step of one member without advancing the time. Returns its messages of one type.
fn step_alone(cluster: &mut TestCluster, at: usize, kind: MessageType) -> Vec<Message> {
    let now = pintle_env::Clock::now(&cluster.members[at].clock);
    cluster.member(at).step(now).expect("the step succeeds");
    let sent = std::mem::take(&mut *cluster.members[at].transport.messages.lock().unwrap());
    sent.into_iter().filter(|message| message.r#type() == kind).collect()
}

fn message(kind: MessageType, from: &Stepped, to: u64) -> Message {
    let (from, term) = (Some(from.member_id()), Some(from.raft().hard_state.term.0));
    Message { r#type: Some(kind as i32), from, to: Some(to), term, ..Message::default() }
}

#[test]
fn late_heartbeats_get_one_response() {
    let (mut cluster, leader, follower) = cluster();
    let to = cluster.member(follower).member_id();
    let heartbeat = message(MessageType::MsgHeartbeat, cluster.member(leader), to);
    (0..1000).for_each(|_| cluster.member(follower).deliver(heartbeat.clone()).unwrap());
    assert_eq!(step_alone(&mut cluster, follower, MessageType::MsgHeartbeatResp).len(), 1);
}

#[test]
fn late_responses_to_heartbeats_repeat_the_backlog_once() {
    let (mut cluster, leader, follower) = cluster();
    let (leader_id, id) =
        (cluster.member(leader).member_id(), cluster.member(follower).member_id());
    cluster.members[follower].is_isolated = true;
    cluster.member(leader).report_unreachable(id);
    let put = cluster.put(leader, "backlog");
    cluster.run_until("a reply", |cluster| cluster.outcomes.contains_key(&put));

    let response = message(MessageType::MsgHeartbeatResp, cluster.member(follower), leader_id);
    (0..1000).for_each(|_| cluster.member(leader).deliver(response.clone()).unwrap());
    let appends = step_alone(&mut cluster, leader, MessageType::MsgApp);
    assert_eq!(appends.iter().filter(|append| append.to() == id).count(), 1);

    cluster.members[follower].is_isolated = false;
    cluster.run_until("equal revisions", TestCluster::has_same_revision);
}
