//! Property test with arbitrary messages: a node may respond, ignore them or fail. It must not
//! panic or violate its invariants.

use crate::cluster::basic_config;
use crate::harness::{Payload, id, ids, storage, voters};
use pintle_raft::{
    Body, ConfChange, ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfState, Config,
    Entry, EntryBody, EntryId, LogIndex, MemStorage, Message, NodeId, RawNode, Ready, Snapshot,
    SnapshotMeta, StateRole, Term,
};
use proptest::collection::vec;
use proptest::prelude::*;

/// Generates small numbers, which match existing terms and indexes, and numbers near the end of the
/// range, which may overflow.
fn number() -> impl Strategy<Value = u64> {
    prop_oneof![8 => 0u64..8, 1 => Just(u64::MAX), 1 => u64::MAX - 2..u64::MAX]
}

fn entry_id() -> impl Strategy<Value = EntryId> {
    (number(), number()).prop_map(|(term, index)| EntryId::new(term, index))
}

fn change() -> impl Strategy<Value = ConfChange<Payload>> {
    let kind = prop_oneof![
        Just(ConfChangeKind::AddNode),
        Just(ConfChangeKind::RemoveNode),
        Just(ConfChangeKind::UpdateNode),
        Just(ConfChangeKind::AddLearnerNode),
    ];
    let single =
        (kind, 0u64..5).prop_map(|(kind, node)| ConfChangeSingle::new(kind, NodeId::new(node)));
    let transition = prop_oneof![
        Just(ConfChangeTransition::Auto),
        Just(ConfChangeTransition::JointImplicit),
        Just(ConfChangeTransition::JointExplicit),
    ];
    prop_oneof![
        Just(ConfChange::AutoLeave),
        (transition, vec(single, 0..4))
            .prop_map(|(transition, changes)| ConfChange::v2(transition, changes)),
    ]
}

fn entry_body() -> impl Strategy<Value = EntryBody<Payload>> {
    prop_oneof![
        Just(EntryBody::Empty),
        Just(EntryBody::RejectedConfChange),
        vec(any::<u8>(), 0..4).prop_map(EntryBody::Normal),
        change().prop_map(|change| EntryBody::ConfChange(Box::new(change))),
    ]
}

/// Generates an append, mostly with consecutive entries.
fn append() -> impl Strategy<Value = Body<Payload>> {
    (entry_id(), vec((0u64..3, entry_body()), 0..4), number(), any::<bool>()).prop_map(
        |(prev, bodies, commit, broken)| {
            let mut last = prev;
            let mut entries = Vec::new();
            for (more, body) in bodies {
                let term = Term(last.term.0.saturating_add(more));
                last = EntryId { term, index: LogIndex(last.index.0.saturating_add(1)) };
                entries.push(Entry { id: last, body });
            }
            if broken {
                entries.reverse();
            }
            Body::Append { prev, entries, commit: LogIndex(commit) }
        },
    )
}

fn snapshot() -> impl Strategy<Value = Body<Payload>> {
    let set = || vec(1u64..5, 0..4).prop_map(|set| ids(&set));
    (entry_id(), set(), set(), set(), any::<bool>()).prop_map(
        |(id, voters, learners, voters_outgoing, auto_leave)| {
            let learners_next = Vec::new();
            let conf_state =
                ConfState { voters, learners, voters_outgoing, learners_next, auto_leave };
            let meta = SnapshotMeta { id, conf_state };
            Body::Snapshot { snapshot: Box::new(Snapshot { meta, data: Vec::new() }) }
        },
    )
}

fn body() -> impl Strategy<Value = Body<Payload>> {
    let vote_response = || (any::<bool>(), proptest::option::of(entry_id()));
    let context = || vec(any::<u8>(), 0..3);
    prop_oneof![
        4 => append(),
        1 => snapshot(),
        1 => vec(entry_body(), 0..3).prop_map(|entries| Body::Propose { entries }),
        3 => (number(), proptest::option::of(entry_id()))
            .prop_map(|(index, reject)| Body::AppendResp { index: LogIndex(index), reject }),
        2 => (entry_id(), any::<bool>())
            .prop_map(|(last, transfer)| Body::Vote { last, transfer }),
        2 => vote_response()
            .prop_map(|(reject, committed)| Body::VoteResp { reject, committed }),
        1 => entry_id().prop_map(|last| Body::PreVote { last }),
        1 => vote_response()
            .prop_map(|(reject, committed)| Body::PreVoteResp { reject, committed }),
        2 => (number(), proptest::option::of(number()))
            .prop_map(|(commit, context)| Body::Heartbeat { commit: LogIndex(commit), context }),
        2 => proptest::option::of(number()).prop_map(|context| Body::HeartbeatResp { context }),
        1 => Just(Body::TransferLeader),
        1 => Just(Body::TimeoutNow),
        1 => (context(), any::<bool>())
            .prop_map(|(context, sender_confirms)| Body::ReadIndex { context, sender_confirms }),
        1 => (number(), context(), proptest::option::of(number().prop_map(LogIndex))).prop_map(
            |(index, context, heartbeat_commit)| {
                Body::ReadIndexResp { index: LogIndex(index), context, heartbeat_commit }
            }
        ),
    ]
}

/// An input to the node.
#[derive(Clone, Debug)]
enum Event {
    Message(u64, u64, Body<Payload>),
    Ticks(u8),
    Campaign,
    Propose(EntryBody<Payload>),
    ProcessReady,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => (1u64..5, number(), body())
            .prop_map(|(from, term, body)| Event::Message(from, term, body)),
        1 => (1u8..25).prop_map(Event::Ticks),
        1 => Just(Event::Campaign),
        1 => entry_body().prop_map(Event::Propose),
        4 => Just(Event::ProcessReady),
    ]
}

struct Driver {
    node: RawNode<Payload, MemStorage<Payload>>,
    appends: Vec<pintle_raft::StorageAppend<Payload>>,
}

impl Driver {
    /// Processes one `Ready`. Returns false if the node has failed.
    fn process_ready(&mut self, all: bool) -> bool {
        let mut ready = Ready::default();
        if self.node.ready(&mut ready).is_err() {
            return false;
        }
        self.appends.extend(ready.append);
        // An append may stay in progress for a while.
        if all || self.appends.len() > 1 {
            for append in std::mem::take(&mut self.appends) {
                let disk = self.node.storage_mut();
                if let Some(hard_state) = append.hard_state {
                    disk.set_hard_state(hard_state);
                }
                if let Some(snapshot) = append.snapshot {
                    let _ = disk.apply_snapshot(snapshot);
                }
                disk.append(append.entries).expect("no gaps");
                self.node.on_append_done(append.ticket, &mut Vec::new()).expect("the oldest one");
            }
        }
        if let Some(apply) = ready.apply {
            for entry in &apply.entries {
                if let EntryBody::ConfChange(change) = &entry.body {
                    // Arbitrary entries may contain impossible conf changes.
                    let _ = self.node.apply_conf_change(entry.id.index, change);
                }
            }
            self.node.on_apply_done(apply.ticket).expect("the oldest one");
        }
        true
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Message(from, term, body) => {
                let message = Message { from: id(from), to: id(1), term: Term(term), body };
                let _ = self.node.step(message);
            }
            Event::Ticks(ticks) => (0..ticks).for_each(|_| self.node.tick()),
            Event::Campaign => drop(self.node.campaign()),
            Event::Propose(EntryBody::ConfChange(change)) => {
                drop(self.node.propose_conf_change(*change));
            }
            Event::Propose(EntryBody::Normal(payload)) => drop(self.node.propose(payload)),
            Event::Propose(_) => drop(self.node.read_index(Vec::new())),
            Event::ProcessReady => drop(self.process_ready(false)),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn arbitrary_messages_cause_no_panic_and_no_lost_vote(
        events in vec(event(), 1..60),
        use_etcd_config in any::<bool>(),
        members in prop_oneof![Just(vec![1u64]), Just(vec![1, 2]), Just(vec![1, 2, 3])],
    ) {
        let config = if use_etcd_config { Config::new(id(1)) } else { basic_config(1) };
        let node = RawNode::new(config, storage(voters(&members))).expect("a valid config");
        let mut driver = Driver { node, appends: Vec::new() };
        for event in events {
            let before = driver.node.status().hard_state;
            driver.handle_event(event);
            let status = driver.node.status();
            let now = status.hard_state;
            prop_assert!(now.term >= before.term && now.commit >= before.commit);
            if now.term == before.term && before.vote.is_some() {
                prop_assert_eq!(now.vote, before.vote);
            }
            prop_assert!(status.applied <= status.applying && status.applying <= now.commit);
            prop_assert!(now.commit <= status.last_index);
            if status.soft_state.role == StateRole::Leader {
                for (_, progress) in status.progress {
                    prop_assert!(progress.matched() < progress.next());
                }
            }
        }
        while driver.node.has_ready() && driver.process_ready(true) {}
    }
}
