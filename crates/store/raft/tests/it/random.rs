//! Random schedules of whole clusters: crashes that lose unsynced writes, lost, duplicated and
//! delayed messages, partitions, conf changes, leader transfers, reads and snapshots. The
//! invariants of Raft are checked after each step. At the end the cluster must recover. Three of
//! four schedules have a `HistoryCheck`, which must never stop a member.
//!
//! A failure prints its seed. `RAFT_SEED=n cargo test -p pintle-raft random` runs only that one.

use crate::harness::{Payload, id, voters};
use pintle_raft::{
    ConfChange, ConfChangeKind, ConfChangeSingle, ConfChangeTransition, Config, Entry, EntryBody,
    EntryId, HardState, HistoryCheck, LogIndex, MemStorage, Message, NodeId, RawNode, Ready,
    Snapshot, StateRole, Storage, StorageAppend, StorageApply, Term, Verdict,
};
use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU64;

type Raft = RawNode<Payload, MemStorage<Payload>>;

/// The random number generator that determines all events.
struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, n: usize) -> usize {
        (self.next() % n as u64) as usize
    }

    fn percent(&mut self, chance: u64) -> bool {
        self.next() % 100 < chance
    }
}

/// An apply, and the number of the append that must be durable before it if it contains a conf
/// change.
struct ApplyWork {
    apply: StorageApply<Payload>,
    after_append: u64,
}

struct Node {
    config: Config,
    raft: Raft,
    history: HistoryCheck<Payload>,
    /// The data that survives a crash of the machine.
    durable: MemStorage<Payload>,
    appends: VecDeque<StorageAppend<Payload>>,
    appends_done: u64,
    appends_handed: u64,
    applies: VecDeque<ApplyWork>,
    /// Index of the state machine. A crash resets it to the latest snapshot.
    applied: LogIndex,
    last_hard_state: HardState,
}

struct Cluster {
    seed: u64,
    rng: Rng,
    nodes: BTreeMap<NodeId, Node>,
    messages: Vec<Message<Payload>>,
    /// Pairs of sender and recipient between which messages are dropped.
    cut: Vec<(NodeId, NodeId)>,
    leaders: BTreeMap<Term, NodeId>,
    votes: BTreeMap<(NodeId, Term), NodeId>,
    committed: BTreeMap<LogIndex, EntryId>,
    /// The highest index that was applied, and so may have been seen by a client.
    acknowledged: LogIndex,
    /// Pending reads, and the index that each of them must reach.
    reads: BTreeMap<Payload, LogIndex>,
    proposals: u64,
    reads_answered: usize,
    conf_changes: usize,
    elections: usize,
    /// Questions to leaders that seemed to have another history.
    questions: usize,
}

const MEMBERS: u64 = 5;

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut rng = Rng(seed);
        let first: Vec<u64> = (1..=[1, 2, 3, 3, 5][rng.below(5)]).collect();
        let (pre_vote, check_quorum) = (rng.percent(50), rng.percent(50));
        let small = rng.percent(30);
        let inflight = if small { 2 } else { 64 };
        let mut nodes = BTreeMap::new();
        for n in 1..=MEMBERS {
            let mut config = Config::new(id(n));
            (config.seed, config.pre_vote, config.check_quorum) = (seed, pre_vote, check_quorum);
            config.election_tick = 5;
            config.request_overlap = !seed.is_multiple_of(4);
            config.max_inflight_msgs = inflight;
            if small {
                config.max_size_per_msg = NonZeroU64::new(30);
                config.max_committed_size_per_ready = NonZeroU64::new(40);
                config.max_uncommitted_size = NonZeroU64::new(200);
            }
            let mut disk = MemStorage::new();
            if first.contains(&n) {
                let meta = pintle_raft::SnapshotMeta {
                    id: EntryId::new(1, 5),
                    conf_state: voters(&first),
                };
                disk.apply_snapshot(Snapshot { meta, data: Vec::new() }).unwrap();
                config.applied = LogIndex(5);
            }
            nodes.insert(id(n), Node::start(config, disk));
        }
        Self {
            seed,
            rng,
            nodes,
            messages: Vec::new(),
            cut: Vec::new(),
            leaders: BTreeMap::new(),
            votes: BTreeMap::new(),
            committed: BTreeMap::new(),
            acknowledged: LogIndex::ZERO,
            reads: BTreeMap::new(),
            proposals: 0,
            reads_answered: 0,
            conf_changes: 0,
            elections: 0,
            questions: 0,
        }
    }

    fn random_member(&mut self) -> NodeId {
        id(1 + self.rng.below(MEMBERS as usize) as u64)
    }

    fn step(&mut self) {
        let at = self.random_member();
        match self.rng.below(1000) {
            0..300 => self.deliver(),
            300..450 => self.ready(at),
            450..600 => self.append(at),
            600..700 => self.apply(at),
            700..800 => self.node(at).raft.tick(),
            800..900 => self.propose(at),
            900..925 => self.read(at),
            925..945 => self.propose_conf_change(at),
            945..955 => self.crash(at),
            955..965 => self.cut_or_heal(),
            965..980 => self.snapshot(at),
            980..985 => {
                let to = self.random_member();
                self.node(at).raft.transfer_leader(to);
            }
            985..990 => drop(self.node(at).raft.campaign()),
            990..993 => self.node(at).raft.forget_leader(),
            993..996 => {
                let peer = self.random_member();
                self.node(at).raft.report_unreachable(peer);
            }
            _ => self.drop_message(),
        }
        self.check(at);
    }

    fn node(&mut self, at: NodeId) -> &mut Node {
        self.nodes.get_mut(&at).unwrap()
    }

    fn deliver(&mut self) {
        if self.messages.is_empty() {
            return;
        }
        // Mostly in order.
        let at = if self.rng.percent(80) { 0 } else { self.rng.below(self.messages.len()) };
        let message =
            if self.rng.percent(3) { self.messages[at].clone() } else { self.messages.remove(at) };
        if self.rng.percent(2) || self.is_cut(message.from, message.to) {
            return;
        }
        self.receive(message);
    }

    fn receive(&mut self, message: Message<Payload>) {
        let to = message.to;
        let Node { config, raft, history, .. } = self.nodes.get_mut(&to).unwrap();
        let checks = config.request_overlap;
        match if checks { history.inspect(raft, &message) } else { Verdict::Accept } {
            // Errors are expected. `check` detects failed nodes.
            Verdict::Accept => drop(raft.step(message)),
            // Not every time, as each question causes another heartbeat.
            Verdict::Ignore if self.rng.percent(50) => {
                self.questions += 1;
                let context = || format!("question {}", self.questions).into_bytes();
                self.messages.extend(history.question(raft, context));
            }
            Verdict::Ignore => {}
            Verdict::Stop(found) => panic!("seed {}: node {to} stops: {found}", self.seed),
        }
        self.check(to);
    }

    fn is_cut(&self, a: NodeId, b: NodeId) -> bool {
        self.cut.contains(&(a, b))
    }

    fn cut_or_heal(&mut self) {
        if self.rng.percent(50) {
            self.cut.clear();
        } else {
            let (a, b) = (self.random_member(), self.random_member());
            self.cut.push((a, b));
            if self.rng.percent(70) {
                self.cut.push((b, a));
            }
        }
    }

    fn drop_message(&mut self) {
        if !self.messages.is_empty() {
            let at = self.rng.below(self.messages.len());
            self.messages.remove(at);
        }
    }

    fn ready(&mut self, at: NodeId) {
        let mut ready = Ready::default();
        let node = self.nodes.get_mut(&at).unwrap();
        node.raft.ready(&mut ready).unwrap();
        if let Some(append) = ready.append.take() {
            node.appends_handed = append.ticket.number();
            node.appends.push_back(append);
        }
        if let Some(apply) = ready.apply.take() {
            node.applies.push_back(ApplyWork { apply, after_append: node.appends_handed });
        }
        self.messages.append(&mut ready.messages);
        for read in ready.read_states {
            if let Some(acknowledged) = self.reads.remove(&read.context) {
                assert!(
                    read.index >= acknowledged,
                    "seed {}: node {at} reads at {}, {acknowledged} was acknowledged earlier",
                    self.seed,
                    read.index
                );
                self.reads_answered += 1;
            }
        }
    }

    fn append(&mut self, at: NodeId) {
        let node = self.nodes.get_mut(&at).unwrap();
        let Some(append) = node.appends.pop_front() else { return };
        let disk = node.raft.storage_mut();
        if let Some(hard_state) = append.hard_state {
            disk.set_hard_state(hard_state);
        }
        if let Some(snapshot) = append.snapshot {
            node.applied = snapshot.meta.id.index;
            // The snapshot includes all entries returned earlier.
            disk.apply_snapshot(snapshot).unwrap();
        }
        disk.append(append.entries).unwrap();
        if append.must_sync {
            node.durable = disk.clone();
        }
        node.appends_done = append.ticket.number();
        let mut released = Vec::new();
        node.raft.on_append_done(append.ticket, &mut released).unwrap();
        for message in released {
            if matches!(message.body, pintle_raft::Body::VoteResp { reject: false, .. }) {
                // This also holds across restarts.
                let vote = *self.votes.entry((at, message.term)).or_insert(message.to);
                assert_eq!(vote, message.to, "seed {}: node {at} votes twice", self.seed);
            }
            self.messages.push(message);
        }
    }

    fn apply(&mut self, at: NodeId) {
        let node = self.nodes.get_mut(&at).unwrap();
        let Some(work) = node.applies.front() else { return };
        let changes = work.apply.entries.iter().any(|entry| entry.body.is_conf_change());
        if changes && node.appends_done < work.after_append {
            return;
        }
        let Some(ApplyWork { apply, .. }) = node.applies.pop_front() else { return };
        for entry in &apply.entries {
            if entry.id.index <= node.applied {
                continue;
            }
            assert_eq!(entry.id.index, node.applied.next(), "seed {}: node {at} skips", self.seed);
            node.applied = entry.id.index;
            let known = *self.committed.entry(entry.id.index).or_insert(entry.id);
            assert_eq!(entry.id, known, "seed {}: node {at} applies another entry", self.seed);
            self.acknowledged = self.acknowledged.max(entry.id.index);
            if let EntryBody::ConfChange(change) = &entry.body {
                let conf_state = node.raft.apply_conf_change(entry.id.index, change).unwrap();
                node.raft.storage_mut().set_conf_state(conf_state);
                self.conf_changes += 1;
            }
        }
        node.raft.on_apply_done(apply.ticket).unwrap();
    }

    fn propose(&mut self, at: NodeId) {
        self.proposals += 1;
        let payload = self.proposals.to_be_bytes().to_vec();
        let _ = self.node(at).raft.propose(payload);
    }

    fn read(&mut self, at: NodeId) {
        self.proposals += 1;
        let context = self.proposals.to_be_bytes().to_vec();
        let acknowledged = self.acknowledged;
        if self.node(at).raft.read_index(context.clone()).is_ok() {
            self.reads.insert(context, acknowledged);
        }
    }

    fn propose_conf_change(&mut self, at: NodeId) {
        let kinds = [
            ConfChangeKind::AddNode,
            ConfChangeKind::AddNode,
            ConfChangeKind::AddLearnerNode,
            ConfChangeKind::RemoveNode,
        ];
        let mut changes = Vec::new();
        for _ in 0..self.rng.below(4) {
            let kind = kinds[self.rng.below(kinds.len())];
            changes.push(ConfChangeSingle::new(kind, Some(self.random_member())));
        }
        let transition = match self.rng.below(4) {
            0 => ConfChangeTransition::JointExplicit,
            1 => ConfChangeTransition::JointImplicit,
            _ => ConfChangeTransition::Auto,
        };
        let _ = self.node(at).raft.propose_conf_change(ConfChange::v2(transition, changes));
    }

    fn snapshot(&mut self, at: NodeId) {
        let node = self.nodes.get_mut(&at).unwrap();
        // Only of the reported applied index, whose configuration is known.
        let index = node.raft.status().applied;
        if node.applied != index || index == LogIndex::ZERO {
            return;
        }
        let conf_state = node.raft.storage().conf_state().clone();
        for disk in [node.raft.storage_mut(), &mut node.durable] {
            if disk.last_index() >= index
                && disk.create_snapshot(index, conf_state.clone(), Vec::new()).is_ok()
            {
                let keep = LogIndex(index.0.saturating_sub(3));
                let _ = disk.compact(keep);
            }
        }
    }

    fn crash(&mut self, at: NodeId) {
        let process_only = self.rng.percent(50);
        let node = self.nodes.get_mut(&at).unwrap();
        let mut disk =
            if process_only { node.raft.storage().clone() } else { node.durable.clone() };
        let mut config = node.config.clone();
        if let Ok(snapshot) = disk.snapshot() {
            config.applied = snapshot.meta.id.index;
            disk.set_conf_state(snapshot.meta.conf_state);
        }
        config.seed = self.rng.next();
        *node = Node::start(config, disk);
    }

    /// Checks the invariants that hold at any time.
    fn check(&mut self, at: NodeId) {
        let seed = self.seed;
        let node = self.nodes.get_mut(&at).unwrap();
        let status = node.raft.status();
        assert_eq!(status.fatal, None, "seed {seed}: node {at} has failed");
        let (now, before) = (status.hard_state, node.last_hard_state);
        assert!(now.term >= before.term && now.commit >= before.commit, "seed {seed}: {at}");
        if now.term == before.term && before.vote.is_some() {
            assert_eq!(now.vote, before.vote, "seed {seed}: node {at} votes twice");
        }
        assert!(status.applied <= status.applying && status.applying <= now.commit);
        assert!(now.commit <= status.last_index);
        if status.soft_state.role == StateRole::Leader {
            let known = *self.leaders.entry(now.term).or_insert_with(|| {
                self.elections += 1;
                at
            });
            assert_eq!(known, at, "seed {seed}: two leaders in term {}", now.term);
            for (peer, progress) in status.progress {
                assert!(progress.matched() < progress.next(), "seed {seed}: {peer} {progress}");
                assert!(progress.inflight_messages() > 0 || progress.inflight_bytes() == 0);
            }
        }
        node.last_hard_state = now;
    }

    /// Repairs the network. The cluster must elect a leader, agree, and continue to work.
    fn recover(&mut self) {
        self.cut.clear();
        for round in 0..2000 {
            let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
            for at in ids {
                self.node(at).raft.tick();
                for _ in 0..20 {
                    self.ready(at);
                    self.append(at);
                    self.apply(at);
                    self.check(at);
                }
                // Drivers report lost snapshots after a while.
                let waiting: Vec<NodeId> = (self.node(at).raft.status().progress.iter())
                    .filter(|(_, progress)| progress.pending_snapshot().is_some())
                    .map(|(peer, _)| *peer)
                    .collect();
                if !waiting.is_empty() {
                    // An old snapshot may not include a new member.
                    self.snapshot(at);
                }
                for peer in waiting {
                    if round % 5 == 0 {
                        let status = pintle_raft::SnapshotStatus::Failure;
                        self.node(at).raft.report_snapshot(peer, status);
                    }
                }
            }
            for message in std::mem::take(&mut self.messages) {
                self.receive(message);
            }
            if round > 50 && self.has_converged() {
                return;
            }
            if round % 10 == 9
                && let Some(leader) = self.leader()
            {
                if self.node(leader).raft.status().config.is_joint() {
                    let _ = self.node(leader).raft.propose_conf_change(ConfChange::leave_joint());
                }
                let leader = self.leader().unwrap();
                self.propose(leader);
            }
        }
        let states: Vec<String> = (self.nodes.values())
            .map(|node| {
                let status = node.raft.status();
                format!(
                    "{} {} {} {} last {} applied {}\n   {:?}",
                    status.id,
                    status.soft_state,
                    status.hard_state,
                    status.config,
                    status.last_index,
                    node.applied,
                    status.progress.iter().map(|(i, p)| format!("{i}: {p}")).collect::<Vec<_>>()
                )
            })
            .collect();
        panic!("seed {}: the cluster does not recover:\n{}", self.seed, states.join("\n"));
    }

    /// Returns the leader of the latest term.
    fn leader(&self) -> Option<NodeId> {
        let leads = |node: &&Node| node.raft.status().soft_state.role == StateRole::Leader;
        let newest =
            self.nodes.values().filter(leads).max_by_key(|n| n.raft.status().hard_state.term);
        newest.map(|node| node.raft.status().id)
    }

    /// Returns whether all members of the leader's configuration have applied the same entries, up
    /// to one of the leader's own term, and the configuration is not joint.
    fn has_converged(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let leader = &self.nodes[&leader];
        let status = leader.raft.status();
        !status.config.is_joint()
            && leader.applied == status.last_index
            && self.committed.get(&leader.applied).is_some_and(|e| e.term == status.hard_state.term)
            && status.progress.iter().all(|(id, _)| self.nodes[id].applied == leader.applied)
    }
}

impl Node {
    fn start(config: Config, disk: MemStorage<Payload>) -> Self {
        let raft = RawNode::new(config.clone(), disk.clone()).unwrap();
        Self {
            applied: raft.status().applied,
            last_hard_state: raft.status().hard_state,
            config,
            raft,
            history: HistoryCheck::default(),
            durable: disk,
            appends: VecDeque::new(),
            appends_done: 0,
            appends_handed: 0,
            applies: VecDeque::new(),
        }
    }
}

/// Checks that all applied entries are equal on all nodes.
fn logs_match(cluster: &Cluster) {
    let entries = |node: &Node| -> Vec<Entry<Payload>> {
        // Only applied entries: later ones may still be replaced.
        let stored = node.raft.storage().iter();
        stored.filter(|entry| entry.id.index <= node.applied).cloned().collect()
    };
    for node in cluster.nodes.values() {
        for entry in entries(node) {
            if let Some(known) = cluster.committed.get(&entry.id.index) {
                assert_eq!(*known, entry.id, "seed {}: logs differ", cluster.seed);
            }
        }
    }
}

/// Prints the seed if a test panics.
struct PrintSeedOnPanic(u64);

impl Drop for PrintSeedOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("failed with RAFT_SEED={}", self.0);
        }
    }
}

fn run(seed: u64, steps: usize) -> Cluster {
    let _print_seed = PrintSeedOnPanic(seed);
    let mut cluster = Cluster::new(seed);
    for _ in 0..steps {
        cluster.step();
    }
    logs_match(&cluster);
    cluster.recover();
    logs_match(&cluster);
    cluster
}

#[test]
fn random_schedules_keep_all_invariants() {
    if let Ok(seed) = std::env::var("RAFT_SEED") {
        run(seed.parse().unwrap(), 4000);
        return;
    }
    let seeds = std::env::var("RAFT_SEEDS").map_or(60, |seeds| seeds.parse().unwrap());
    let (mut elections, mut reads, mut changes, mut questions) = (0, 0, 0, 0);
    for seed in 0..seeds {
        let cluster = run(seed, 4000);
        elections += cluster.elections;
        reads += cluster.reads_answered;
        changes += cluster.conf_changes;
        questions += cluster.questions;
    }
    // The schedules must cover these cases.
    assert!(elections > 60 && reads > 60 && changes > 60, "{elections} {reads} {changes}");
    assert!(questions > 0, "no leader was suspected");
}
