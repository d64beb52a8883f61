//! Model checking of the real code: explores every state that a small cluster can reach within a
//! number of events.
//!
//! Events: a member campaigns, a leader accepts a proposal, a message arrives (in any order), a
//! member's oldest append reaches its disk, a member crashes, with or without losing unsynced
//! writes. Terms, proposals, crashes and messages in flight are limited. If there are too many
//! messages, the oldest is lost. Each member does all pending work after each event.
//!
//! `RAFT_EXPLORE_DEEPER=n cargo test --release -p pintle-raft explore` explores n more events.

use super::{PendingAppend, RawNode};
use crate::config::Config;
use crate::message::Message;
use crate::ready::{AppendTicket, Ready};
use crate::storage::mem::MemStorage;
use crate::types::{EntryId, HardState, LogIndex, NodeId, StateRole, Term};
use crate::{ConfState, Entry};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::hash::{Hash, Hasher};
use std::collections::HashSet;
use std::hash::DefaultHasher;

type Payload = &'static str;
type Raft = RawNode<Payload, MemStorage<Payload>>;

/// An append that is not on disk yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct PendingWrite {
    hard_state: Option<HardState>,
    entries: Vec<Entry<Payload>>,
    must_sync: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Node {
    raft: Raft,
    /// The data that survives a crash of the machine.
    durable: MemStorage<Payload>,
    writes: Vec<PendingWrite>,
    incarnation: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    nodes: Vec<Node>,
    net: Vec<Message<Payload>>,
    proposals: u8,
    crashes: u8,
    /// The leader of each term and its incarnation.
    leaders: BTreeMap<Term, (NodeId, u8)>,
    /// The entries committed by any member.
    committed: Vec<EntryId>,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Campaign(usize),
    Propose(usize),
    Deliver(usize),
    CompleteWrite(usize),
    /// The second field tells whether unsynced writes are lost.
    Crash(usize, bool),
}

#[derive(Clone, Copy)]
struct Bounds {
    members: u64,
    /// Number of members that may campaign. The others are interchangeable.
    candidates: usize,
    pre_vote: bool,
    terms: u64,
    proposals: u8,
    crashes: u8,
    messages: usize,
    depth: usize,
}

fn config(id: NodeId, bounds: &Bounds) -> Config {
    Config {
        pre_vote: bounds.pre_vote,
        check_quorum: false,
        election_jitter: Some(0),
        ..Config::new(id)
    }
}

impl Node {
    fn start(id: NodeId, disk: MemStorage<Payload>, incarnation: u8, bounds: &Bounds) -> Self {
        let raft = RawNode::new(config(id, bounds), disk.clone()).expect("the storage is valid");
        Self { raft, durable: disk, writes: Vec::new(), incarnation }
    }

    /// Does all pending work except for appends. Resets the numbers of appends and applies where
    /// possible, so that equal states compare equal.
    fn process_ready(&mut self, net: &mut Vec<Message<Payload>>) {
        let mut ready = Ready::default();
        while self.raft.has_ready() {
            self.raft.ready(&mut ready).expect("the node has not failed");
            net.append(&mut ready.messages);
            if let Some(append) = ready.append.take() {
                // The ticket is created again when the append is done, since a cloned state needs a
                // second one.
                let _ = append.ticket;
                assert!(append.snapshot.is_none(), "nothing is compacted");
                self.writes.push(PendingWrite {
                    hard_state: append.hard_state,
                    entries: append.entries,
                    must_sync: append.must_sync,
                });
            }
            if let Some(apply) = ready.apply.take() {
                self.raft.on_apply_done(apply.ticket).expect("the oldest one");
            }
        }
        self.raft.next_apply = 1;
        if self.raft.appends.is_empty() {
            self.raft.next_append = 1;
        }
        self.raft.raft.reset_rng();
    }

    fn write(&mut self, net: &mut Vec<Message<Payload>>) {
        let write = self.writes.remove(0);
        let disk = self.raft.storage_mut();
        if let Some(hard_state) = write.hard_state {
            disk.set_hard_state(hard_state);
        }
        disk.append(write.entries).expect("no gaps");
        if write.must_sync {
            self.durable = disk.clone();
        }
        let number =
            self.raft.appends.front().map(PendingAppend::number).expect("an append is pending");
        self.raft.on_append_done(AppendTicket(number), net).expect("the oldest one");
    }
}

impl State {
    fn first(bounds: &Bounds) -> Self {
        let ids: Vec<NodeId> = (1..=bounds.members).filter_map(NodeId::new).collect();
        let mut disk = MemStorage::new();
        disk.set_conf_state(ConfState { voters: ids.clone(), ..ConfState::default() });
        let start = |id: &NodeId| Node::start(*id, disk.clone(), 0, bounds);
        Self {
            nodes: ids.iter().map(start).collect(),
            net: Vec::new(),
            proposals: 0,
            crashes: 0,
            leaders: BTreeMap::new(),
            committed: Vec::new(),
        }
    }

    fn events(&self, bounds: &Bounds) -> Vec<Event> {
        let mut events = Vec::new();
        for (at, node) in self.nodes.iter().enumerate() {
            let status = node.raft.status();
            let leads = status.soft_state.role == StateRole::Leader;
            if at < bounds.candidates && !leads && status.hard_state.term.0 < bounds.terms {
                events.push(Event::Campaign(at));
            }
            if leads && self.proposals < bounds.proposals {
                events.push(Event::Propose(at));
            }
            if !node.writes.is_empty() {
                events.push(Event::CompleteWrite(at));
            }
            if self.crashes < bounds.crashes {
                events.push(Event::Crash(at, false));
                if node.durable != *node.raft.storage() {
                    events.push(Event::Crash(at, true));
                }
            }
        }
        for at in 0..self.net.len() {
            if !self.net[..at].contains(&self.net[at]) {
                events.push(Event::Deliver(at));
            }
        }
        events
    }

    fn after(&self, event: Event, bounds: &Bounds) -> Self {
        let mut next = self.clone();
        let at = match event {
            Event::Campaign(at) => {
                let _ = next.nodes[at].raft.campaign();
                at
            }
            Event::Propose(at) => {
                next.proposals += 1;
                let _ = next.nodes[at].raft.propose(["a", "b", "c"][next.proposals as usize % 3]);
                at
            }
            Event::Deliver(at) => {
                let message = next.net.remove(at);
                let to = message.to.get() as usize - 1;
                let _ = next.nodes[to].raft.step(message);
                to
            }
            Event::CompleteWrite(at) => {
                next.nodes[at].write(&mut next.net);
                at
            }
            Event::Crash(at, unsynced_is_lost) => {
                next.crashes += 1;
                let node = &next.nodes[at];
                let disk =
                    if unsynced_is_lost { &node.durable } else { node.raft.storage() }.clone();
                next.nodes[at] = Node::start(node.raft.raft.id, disk, node.incarnation + 1, bounds);
                at
            }
        };
        next.nodes[at].process_ready(&mut next.net);
        let too_many = next.net.len().saturating_sub(bounds.messages);
        next.net.drain(..too_many);
        next
    }

    /// Checks the invariants of Raft, and records the data needed to check later states.
    fn check(&mut self) -> Result<(), String> {
        for node in &self.nodes {
            let status = node.raft.status();
            let (id, term) = (status.id, status.hard_state.term);
            if let Some(fatal) = status.fatal {
                return Err(format!("{id} has failed: {fatal}"));
            }
            let entry = |index: u64| {
                let index = LogIndex(index);
                let term = node.raft.raft.log.term(index).ok().flatten();
                term.map(|term| EntryId { term, index })
            };
            // State machine safety.
            for index in 1..=status.hard_state.commit.0 {
                let Some(ours) = entry(index) else {
                    return Err(format!("{id} has committed {index} and lacks the entry"));
                };
                match self.committed.get(index as usize - 1) {
                    Some(known) if *known != ours => {
                        return Err(format!("{id} has committed {ours:?}, others {known:?}"));
                    }
                    Some(_) => {}
                    None => self.committed.push(ours),
                }
            }
            if status.soft_state.role != StateRole::Leader {
                continue;
            }
            // Election safety: one leader per term, and a restarted leader counts as another one.
            let known = *self.leaders.entry(term).or_insert((id, node.incarnation));
            if known != (id, node.incarnation) {
                return Err(format!("{id} leads term {term}, as does {known:?}"));
            }
            // Leader completeness, for the leader of the latest term.
            let newest = self.leaders.keys().next_back() == Some(&term);
            let lost = self.committed.iter().find(|known| entry(known.index.0) != Some(**known));
            if let Some(lost) = lost.filter(|_| newest) {
                return Err(format!("{id} leads term {term} without the committed {lost:?}"));
            }
        }
        Ok(())
    }

    /// Returns a hash of the state that ignores the order of messages in flight, since they arrive
    /// in any order.
    fn fingerprint(&self) -> u128 {
        let mut net: Vec<u64> = self.net.iter().map(|message| hash(message, 0)).collect();
        net.sort_unstable();
        let Self { nodes, net: _, proposals, crashes, leaders, committed } = self;
        let all = (nodes, net, proposals, crashes, leaders, committed);
        (u128::from(hash(&all, 1)) << 64) | u128::from(hash(&all, 2))
    }
}

fn hash(what: &impl Hash, salt: u8) -> u64 {
    let mut hasher = DefaultHasher::new();
    salt.hash(&mut hasher);
    what.hash(&mut hasher);
    hasher.finish()
}

/// Statistics of an exploration.
#[derive(Debug, Default)]
struct ExplorationStats {
    states: usize,
    leaders: usize,
    committed: usize,
    crashed_leaders: usize,
}

/// Explores breadth first, so that the first error found has the shortest sequence of events, which
/// is returned.
fn explore(bounds: &Bounds) -> Result<ExplorationStats, String> {
    let mut seen = HashSet::new();
    // For each state: the position of its predecessor in this list, and the event between them.
    let mut parents: Vec<(usize, Event)> = Vec::new();
    let mut level = vec![(State::first(bounds), usize::MAX)];
    let mut stats = ExplorationStats::default();
    for depth in 1..=bounds.depth {
        let mut next_level = Vec::new();
        for (state, parent) in &level {
            for event in state.events(bounds) {
                let mut next = state.after(event, bounds);
                let checked = next.check();
                if let Err(what) = checked {
                    return Err(format!("{what}, by:\n{}", event_path(&parents, *parent, event)));
                }
                if !seen.insert(next.fingerprint()) {
                    continue;
                }
                stats.states += 1;
                stats.leaders = stats.leaders.max(next.leaders.len());
                stats.committed = stats.committed.max(next.committed.len());
                let crashed = |node: &Node| {
                    next.leaders.values().any(|(id, incarnation)| {
                        *id == node.raft.raft.id && *incarnation < node.incarnation
                    })
                };
                stats.crashed_leaders += usize::from(next.nodes.iter().any(crashed));
                if depth < bounds.depth {
                    parents.push((*parent, event));
                    next_level.push((next, parents.len() - 1));
                }
            }
        }
        level = next_level;
    }
    Ok(stats)
}

fn event_path(parents: &[(usize, Event)], mut at: usize, last: Event) -> String {
    let mut events = vec![last];
    while let Some((before, event)) = parents.get(at) {
        events.push(*event);
        at = *before;
    }
    events.iter().rev().map(|event| format!("  {event:?}\n")).collect()
}

/// The limits common to all tests. `RAFT_EXPLORE_DEEPER` increases the depth.
fn bounds(depth: usize) -> Bounds {
    let deeper = std::env::var("RAFT_EXPLORE_DEEPER").map_or(0, |n| n.parse().expect("a number"));
    Bounds {
        members: 3,
        candidates: 1,
        pre_vote: false,
        terms: 1,
        proposals: 1,
        crashes: 1,
        messages: 4,
        depth: depth + deeper,
    }
}

/// Explores and prints the statistics. Panics if an invariant is violated.
fn explore_and_report(bounds: &Bounds) -> ExplorationStats {
    let stats = explore(bounds).unwrap_or_else(|what| panic!("{what}"));
    std::eprintln!("depth {}: {stats:?}", bounds.depth);
    stats
}

/// One term, and a candidate that may crash at any time and restart in the same term.
#[test]
fn explore_a_candidate_that_crashes_within_its_term() {
    let stats = explore_and_report(&bounds(14));
    assert!(stats.committed >= 2 && stats.crashed_leaders > 1000, "{stats:?}");
}

/// Two leaders in succession.
#[test]
fn explore_two_candidates() {
    let bounds = Bounds { candidates: 2, terms: 2, crashes: 0, messages: 3, ..bounds(11) };
    let stats = explore_and_report(&bounds);
    assert!(stats.leaders >= 2 && stats.committed >= 1, "{stats:?}");
}

/// A cluster of two needs both members for each decision.
#[test]
fn explore_two_members() {
    let stats = explore_and_report(&Bounds { members: 2, candidates: 2, terms: 3, ..bounds(12) });
    assert!(stats.leaders >= 2 && stats.crashed_leaders > 1000, "{stats:?}");
}

/// A crash between pre-vote and election.
#[test]
fn explore_pre_vote() {
    let stats = explore_and_report(&Bounds { pre_vote: true, ..bounds(10) });
    assert!(stats.leaders >= 1 && stats.crashed_leaders >= 1, "{stats:?}");
}
