//! Gives the same inputs to a cluster of this project's nodes and one of raft-rs nodes: ticks,
//! proposals, campaigns, conf changes, leader transfers, restarts, compactions, partitions in one
//! or both directions, and lost messages. After each input all messages are delivered. Then role,
//! term, vote, leader, commit index, log and configuration of each member must be equal in both.
//!
//! The messages themselves differ in part and are not compared. The following differences are
//! expected ("here" is `crates/store/raft`):
//!
//! - raft-rs sends the commit index with votes, so a member without a leader may know a higher
//!   commit index there, and a candidate that learns of a conf change this way cancels its
//!   campaign. If it then applies a change that is not known to be committed here, the two clusters
//!   diverge permanently and the seed ends. Only few seeds may end this way.
//! - A leader detects lost messages by heartbeat responses, and raft-rs then retries in other
//!   progress states. It sends the entry that leaves a joint configuration automatically only with
//!   heartbeats (etcd #12137). So if the clusters differ, both get two heartbeats and are compared
//!   again. Even then, the entries sent to a member whose responses are lost may differ.
//! - For the same reason, a lagging member may learn of its removal in only one of the clusters.
//!   The seed then ends.
//! - A leader completes a transfer when its target acknowledges an entry, and these messages differ
//!   as described above. So transfers start after two heartbeats. If that is not sufficient, both
//!   clusters wait until the transfer is aborted.
//! - raft-rs allows members without a vote to campaign on request. The test does not request it.
//! - A removed leader steps down here, and stays leader in raft-rs, where it panics at its next
//!   entry. This test disables stepping down. Leaders are not removed; if it happens by the change
//!   of an earlier leader, the seed ends.
//! - Impossible conf changes are rejected here and cause a panic in raft-rs. The test contains
//!   none.
//!
//! `ORACLE_SEEDS=n` runs n seeds, `ORACLE_SEED=n` runs a single one and prints its inputs.

mod inputs;
mod pintle_group;
mod raft_rs_group;

use inputs::{Input, Rng};
use std::collections::BTreeSet;

/// The state by which the two clusters are compared.
#[derive(Clone, Debug, PartialEq, Eq)]
struct State {
    role: &'static str,
    term: u64,
    vote: u64,
    leader: u64,
    commit: u64,
    /// Terms and indexes of the entries that are not compacted.
    log: Vec<(u64, u64)>,
    config: inputs::Config,
}

/// A cluster of nodes of one implementation.
trait Group {
    type Message;

    /// Creates the members 1 to `size`, of which `voters` are voters. [`election_tick`] returns
    /// their election timeouts.
    fn new(size: u64, voters: &[u64], etcd_settings: bool) -> Self;

    /// Applies an input to a member. An impossible input has no effect.
    fn apply_input(&mut self, n: u64, input: &Input);

    /// Does all pending work of a member and returns its messages.
    fn process_ready(&mut self, n: u64) -> Vec<Self::Message>;

    fn sender_and_recipient(message: &Self::Message) -> (u64, u64);

    fn step(&mut self, message: Self::Message);

    /// Drops a message. If it is a snapshot, reports the failure to its sender, as drivers must.
    fn drop_message(&mut self, message: Self::Message);

    fn state(&mut self, n: u64) -> State;
}

/// Returns the election timeout of a member. It differs between the members, so that two never
/// campaign at the same time.
fn election_tick(n: u64) -> u32 {
    10 + 3 * n as u32
}

/// The partitions, which are the same for both clusters.
struct Network {
    size: u64,
    cut: BTreeSet<(u64, u64)>,
}

impl Network {
    /// Delivers messages in rounds until there are none. After `lose_after` rounds, all messages in
    /// flight are lost once.
    fn deliver_all<G: Group>(&self, group: &mut G, lose_after: Option<u64>) {
        for round in 0.. {
            assert!(round < 1000, "messages do not end");
            let mut messages = Vec::new();
            for n in 1..=self.size {
                messages.append(&mut group.process_ready(n));
            }
            if messages.is_empty() {
                return;
            }
            for message in messages {
                if lose_after == Some(round)
                    || self.cut.contains(&G::sender_and_recipient(&message))
                {
                    group.drop_message(message);
                } else {
                    group.step(message);
                }
            }
        }
    }

    fn change(&mut self, input: &Input) {
        match input {
            Input::Cut(from, to) => drop(self.cut.insert((*from, *to))),
            Input::Isolate(n) => {
                for other in 1..=self.size {
                    self.cut.extend([(*n, other), (other, *n)]);
                }
            }
            Input::Heal => self.cut.clear(),
            _ => {}
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Same,
    /// An expected permanent difference, see the list above.
    Diverged,
}

/// Facts that decide whether a difference is expected.
struct KnownFacts {
    /// The highest commit index known here.
    commit: u64,
    /// The member's commit index before the input.
    commit_before: u64,
    /// Set if the member's messages do not reach its leader.
    leader_unreachable: bool,
}

/// Compares the state of a member. Returns an error if the difference is not expected.
fn compare(pintle: &State, raft_rs: &State, known: &KnownFacts) -> Result<Outcome, ()> {
    let leader_unreachable = known.leader_unreachable;
    let learned_from_votes =
        pintle.leader == 0 && raft_rs.commit > pintle.commit && raft_rs.commit <= known.commit;
    let campaign_cancelled = (raft_rs.role, raft_rs.leader) == ("follower", 0)
        && pintle.term >= raft_rs.term
        && matches!(pintle.role, "pre-candidate" | "candidate" | "leader")
        && (known.commit_before + 1..=known.commit).contains(&raft_rs.commit);
    if campaign_cancelled || learned_from_votes && pintle.config != raft_rs.config {
        return Ok(Outcome::Diverged);
    }
    let election_state = |state: &State| (state.role, state.term, state.vote, state.leader);
    if election_state(pintle) != election_state(raft_rs) {
        return Err(());
    }
    let first = |state: &State| state.log.first().map_or(u64::MAX, |(_, index)| *index);
    let from = first(pintle).max(first(raft_rs));
    let common = |state: &State| -> Vec<(u64, u64)> {
        state.log.iter().copied().filter(|(_, index)| *index >= from).collect()
    };
    let (log, their_log) = (common(pintle), common(raft_rs));
    let length = if leader_unreachable { log.len().min(their_log.len()) } else { usize::MAX };
    if !log.iter().take(length).eq(their_log.iter().take(length)) {
        return Err(());
    }
    let excused = learned_from_votes || (leader_unreachable && raft_rs.commit <= known.commit);
    match (pintle.commit == raft_rs.commit, pintle.config == raft_rs.config) {
        (true, true) => Ok(Outcome::Same),
        (false, true) if excused => Ok(Outcome::Same),
        (false, false) if excused => Ok(Outcome::Diverged),
        _ => Err(()),
    }
}

/// Statistics of the seeds, to check that they cover all cases.
#[derive(Default)]
struct Statistics {
    diverged: usize,
    rechecks: usize,
    terms: u64,
    committed: u64,
    changes: usize,
    restarts: usize,
    snapshots: usize,
}

/// The two clusters, and the results of their comparison.
struct Comparison {
    pintle: pintle_group::PintleGroup,
    raft_rs: raft_rs_group::RaftRsGroup,
    network: Network,
    states: Vec<State>,
    /// The highest commit index known here.
    known_commit: u64,
    /// Members whose messages did not reach their leader at the last comparison.
    leader_unreachable_for: BTreeSet<u64>,
}

impl Comparison {
    fn new(rng: &mut Rng) -> Self {
        let size = 5;
        let voters: Vec<u64> = (1..=[2, 3, 3, 5][rng.below(4)]).collect();
        let etcd_settings = rng.below(3) > 0;
        let mut pintle = pintle_group::PintleGroup::new(size, &voters, etcd_settings);
        let states = (1..=size).map(|n| pintle.state(n)).collect();
        let raft_rs = raft_rs_group::RaftRsGroup::new(size, &voters, etcd_settings);
        let network = Network { size, cut: BTreeSet::new() };
        Self {
            pintle,
            raft_rs,
            network,
            states,
            known_commit: 0,
            leader_unreachable_for: BTreeSet::new(),
        }
    }

    /// Applies an input to both clusters. Returns false if raft-rs would panic.
    fn apply_input(&mut self, n: u64, input: &Input, lose_after: Option<u64>) -> bool {
        self.network.change(input);
        self.pintle.apply_input(n, input);
        self.network.deliver_all(&mut self.pintle, lose_after);
        for n in 1..=self.network.size {
            let state = self.pintle.state(n);
            if state.role == "leader" && !state.config.contains(n) {
                return false;
            }
        }
        self.raft_rs.apply_input(n, input);
        self.network.deliver_all(&mut self.raft_rs, lose_after);
        // Abort transfers that do not complete at once, since the acknowledgement that completes
        // them differs.
        while let Some(leader) =
            (1..=self.network.size).find(|n| self.pintle.has_transfer_in_progress(*n))
        {
            self.pintle.apply_input(leader, &Input::Tick);
            self.network.deliver_all(&mut self.pintle, None);
            self.raft_rs.apply_input(leader, &Input::Tick);
            self.network.deliver_all(&mut self.raft_rs, None);
        }
        self.update_states();
        true
    }

    /// Makes every leader send a heartbeat.
    fn heartbeat(&mut self) {
        for n in 1..=self.network.size {
            if self.pintle.state(n).role == "leader" {
                self.pintle.apply_input(n, &Input::Tick);
                self.network.deliver_all(&mut self.pintle, None);
            }
            if self.raft_rs.state(n).role == "leader" {
                self.raft_rs.apply_input(n, &Input::Tick);
                self.network.deliver_all(&mut self.raft_rs, None);
            }
        }
        self.update_states();
    }

    fn update_states(&mut self) {
        self.states = (1..=self.network.size).map(|n| self.pintle.state(n)).collect();
        let commit = self.states.iter().map(|state| state.commit).max().unwrap_or(0);
        self.known_commit = self.known_commit.max(commit);
    }

    /// Compares all members. Returns a description of an unexpected difference.
    fn compare(&mut self, before: &[State], last_check: bool) -> Result<Outcome, String> {
        let leads = |state: &&State| state.role == "leader";
        let leader = self.states.iter().filter(leads).max_by_key(|state| state.term).cloned();
        let (mut result, mut leader_unreachable_for) = (Ok(Outcome::Same), BTreeSet::new());
        for (n, (pintle, before)) in (1..).zip(self.states.iter().zip(before)) {
            let raft_rs = self.raft_rs.state(n);
            let removed = leader.as_ref().is_some_and(|leader| !leader.config.contains(n));
            let leader_unreachable =
                pintle.leader != 0 && self.network.cut.contains(&(n, pintle.leader));
            let known = KnownFacts {
                commit: self.known_commit,
                commit_before: before.commit,
                leader_unreachable,
            };
            match compare(pintle, &raft_rs, &known) {
                Ok(Outcome::Same) if leader_unreachable => drop(leader_unreachable_for.insert(n)),
                Ok(Outcome::Same) => {}
                Ok(Outcome::Diverged) => return Ok(Outcome::Diverged),
                // Also if the leader is gone before it could hear the member again.
                Err(()) if last_check && (removed || self.leader_unreachable_for.contains(&n)) => {
                    return Ok(Outcome::Diverged);
                }
                Err(()) if result.is_err() => {}
                Err(()) => {
                    result = Err(format!("member {n} is\n  {pintle:?}, raft-rs\n  {raft_rs:?}"));
                }
            }
        }
        if result.is_ok() {
            self.leader_unreachable_for = leader_unreachable_for;
        }
        result
    }
}

fn run_seed(seed: u64, steps: usize, statistics: &mut Statistics) {
    let shown = std::env::var_os("ORACLE_SEED").is_some();
    let mut rng = Rng::new(seed);
    let mut comparison = Comparison::new(&mut rng);
    for step in 0..steps {
        let (n, input, lose_after) =
            inputs::next_input(&mut rng, comparison.network.size, &comparison.states);
        if shown {
            eprintln!("{step}: {n} {input:?} {lose_after:?}");
        }
        let before = comparison.states.clone();
        if matches!(input, Input::Transfer(_)) {
            comparison.heartbeat();
            comparison.heartbeat();
        }
        if !comparison.apply_input(n, &input, lose_after) {
            statistics.diverged += 1;
            return;
        }
        let mut compared = comparison.compare(&before, false);
        for last_check in [false, true] {
            if compared.is_err() {
                // Compare again after a heartbeat, see the list above.
                comparison.heartbeat();
                statistics.rechecks += 1;
                compared = comparison.compare(&before, last_check);
            }
        }
        match compared {
            Ok(Outcome::Same) => {}
            Ok(Outcome::Diverged) => {
                statistics.diverged += 1;
                return;
            }
            Err(how) => panic!(
                "seed {seed}, step {step}, {input:?} at {n}, {lose_after:?}: {how}; before:\n  \
                 {before:?}"
            ),
        }
        let changed = before.iter().zip(&comparison.states).filter(|(a, b)| a.config != b.config);
        statistics.changes += changed.count();
        statistics.restarts += usize::from(input == Input::Restart);
    }
    statistics.terms += comparison.states.iter().map(|state| state.term).max().unwrap_or(0);
    statistics.committed += comparison.known_commit;
    statistics.snapshots += comparison.pintle.snapshots_installed();
}

#[test]
fn the_same_inputs_lead_to_the_same_state() {
    let mut statistics = Statistics::default();
    if let Ok(seed) = std::env::var("ORACLE_SEED") {
        return run_seed(seed.parse().expect("a number"), 400, &mut statistics);
    }
    let seeds = std::env::var("ORACLE_SEEDS").map_or(60, |n| n.parse().expect("a number"));
    for seed in 0..seeds {
        run_seed(seed, 400, &mut statistics);
    }
    let Statistics { diverged, rechecks, terms, committed, changes, restarts, snapshots } =
        statistics;
    eprintln!(
        "{seeds} seeds: {diverged} diverged, {rechecks} rechecks, {terms} terms, \
         {committed} committed, {changes} changes, {restarts} restarts, {snapshots} snapshots"
    );
    let seeds = seeds as usize;
    assert!(diverged <= seeds / 3, "{diverged} of {seeds} diverged");
    assert!(terms > seeds as u64 && committed > 5 * seeds as u64);
    assert!(changes > seeds && restarts > seeds && snapshots > seeds / 2);
}
