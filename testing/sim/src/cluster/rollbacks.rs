//! Simulation of three members, of which two lose acknowledged writes while the first is away.
//!
//! The first member must stop when it returns, refuse to start again, and still have all of its
//! keys. The other two must go on. The seed chooses the options of the members, and the writes and
//! elections before the fork and in both histories. No revision is compacted.

use std::time::Duration;

use pintle_env::{Random, SimDisk};
use pintle_node::{Fatal, Stepped};
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest};

use super::host::{Host, options, options_of};
use crate::digest::Digest;
use crate::violation::{CheckResult, Checker, Violation, ensure};

/// The member that keeps its data.
const KEEPER: usize = 0;
const OTHERS: [usize; 2] = [1, 2];
const ROUND: Duration = Duration::from_millis(50);
/// The largest number of rounds until something must have happened.
const MAX_ROUNDS: usize = 1200;

/// The fault of the other two members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rollback {
    /// They only restart, and nobody may stop.
    None,
    /// Their disks are replaced by older copies.
    OldCopies,
    /// Their disks are emptied, and they form a new cluster with the same ids.
    Wipe,
}

/// Runs one seed. Returns the reason for which the first member has stopped.
pub fn run_rollback(
    seed: u64,
    rollback: Rollback,
    history_check: bool,
) -> Result<Option<String>, Violation> {
    let (mut random, digest) = (Random::new(seed), Digest::default());
    let mut common = options(&mut random, 3);
    common.protections.history_check = history_check;
    // A member that starts right after a snapshot has no entry to compare.
    common.raft.snapshot_count = 100_000;
    let hosts = [0, 1, 2].map(|at| Host::new(options_of(at, &common), &mut random, &digest));
    let now = Duration::ZERO;
    let mut run = Run { random, digest, hosts, now, is_cut_off: false, puts: 0, stopped: None };
    let done = run.run(rollback).map(|()| run.stopped);
    done.map_err(|(checker, what)| Violation { seed, action: run.puts, checker, what })
}

struct Run {
    random: Random,
    digest: Digest,
    hosts: [Host; 3],
    now: Duration,
    /// Whether the messages of and for the first member are lost.
    is_cut_off: bool,
    puts: u64,
    stopped: Option<String>,
}

impl Run {
    fn run(&mut self, rollback: Rollback) -> CheckResult {
        (0..3).try_for_each(|at| self.start(at))?;
        let mut keys = self.write(0)?;
        let mut copies = Vec::new();
        for at in OTHERS {
            copies.push(self.hosts[at].disk.kill());
            self.restart(at)?;
        }
        keys.extend(self.write(1)?);
        self.run_until("the first member has all keys", |run| run.has_keys(KEEPER, &keys))?;
        let last_index = self.status(KEEPER).map(|it| it.last_index);
        self.is_cut_off = true;
        if self.random.chance(2, 3) {
            self.stop(KEEPER)?;
        }
        for (at, copy) in OTHERS.into_iter().zip(copies) {
            self.hosts[at].crash(false);
            match rollback {
                Rollback::None => {}
                Rollback::OldCopies => self.hosts[at].disk = copy,
                Rollback::Wipe => self.hosts[at].disk = SimDisk::new(self.random.next_u64()),
            }
            self.start(at)?;
        }
        let mut later_keys = self.write(1)?;
        if self.status(OTHERS[0]).map(|it| it.last_index) == last_index {
            // After an election, logs that end with the same index and term are not compared.
            later_keys.push(self.put()?);
        }
        // Its heartbeats would tell the others that they have lost their logs.
        self.run_until("the first member steps down", |run| !run.leads(KEEPER))?;
        // The first member may win this election.
        let has_election = self.random.chance(1, 3);
        if has_election {
            OTHERS.into_iter().try_for_each(|at| self.stop(at))?;
        }
        self.reconnect(&later_keys[later_keys.len() - 1..], has_election)?;
        let is_as_expected = self.stopped.is_some() == (rollback != Rollback::None);
        if self.stopped.is_some() {
            self.recover_first_member()?;
            let is_mixed = later_keys.chunks(1).any(|key| self.has_keys(KEEPER, key));
            ensure(!is_mixed, Checker::State, || "two histories are mixed".to_owned())?;
        }
        ensure(self.has_keys(KEEPER, &keys), Checker::Acknowledged, || "keys are lost".to_owned())?;
        ensure(is_as_expected, Checker::State, || format!("it has stopped for {:?}", self.stopped))
    }

    /// Starts all members, and waits until the first one has stopped or has the later keys. The
    /// others must keep these, and accept writes.
    fn reconnect(&mut self, later_keys: &[String], has_election: bool) -> CheckResult {
        let term = |run: &Self| run.status(OTHERS[0]).map(|it| it.hard_state.term);
        let term_before = term(self);
        self.is_cut_off = false;
        for at in 0..3 {
            if self.hosts[at].member.is_none() {
                self.start(at)?;
            }
        }
        self.run_until("the first member joins or stops", |run| {
            run.stopped.is_some() || run.has_keys(KEEPER, later_keys)
        })?;
        self.put()?;
        let are_kept = OTHERS.iter().all(|at| self.has_keys(*at, later_keys));
        ensure(are_kept, Checker::Acknowledged, || "the others have lost keys".to_owned())?;
        let was_ahead = self.stopped.as_ref().is_some_and(|it| it.contains("an earlier term"));
        ensure(has_election || !was_ahead || term(self) == term_before, Checker::Stable, || {
            "a leader of an earlier term is deposed".to_owned()
        })
    }

    /// Checks that the stopped member starts only as a cluster of its own, and then again as usual.
    fn recover_first_member(&mut self) -> CheckResult {
        let refused = self.hosts[KEEPER].bootstrap(self.now, &self.digest, None);
        ensure(matches!(refused, Err(Fatal::AnotherHistory(_))), Checker::Bootstrap, || {
            format!("a restart hides the other history: {refused:?}")
        })?;
        for force in [true, false] {
            self.hosts[KEEPER].options.force_new_cluster = force;
            self.restart(KEEPER)?;
            self.run_until("the forced member leads", |run| run.leads(KEEPER))?;
        }
        Ok(())
    }

    fn start(&mut self, at: usize) -> CheckResult {
        self.hosts[at].bootstrap(self.now, &self.digest, None).map_err(failed)
    }

    /// Stops a member in order, so that it stores its commit index.
    fn stop(&mut self, at: usize) -> CheckResult {
        self.hosts[at].member.as_mut().map_or(Ok(()), Stepped::close).map_err(failed)?;
        self.hosts[at].crash(false);
        Ok(())
    }

    fn restart(&mut self, at: usize) -> CheckResult {
        self.hosts[at].crash(false);
        self.start(at)
    }

    /// Puts at least `min` new keys, with some elections in between. Returns the keys.
    fn write(&mut self, min: usize) -> CheckResult<Vec<String>> {
        let most = [3, 12, 60][self.random.index(3)];
        let mut keys = Vec::new();
        for _ in 0..min + self.random.index(most) {
            if self.random.chance(1, most as u64) {
                let leader = self.wait_for_leader()?;
                self.restart(leader)?;
            }
            keys.push(self.put()?);
        }
        Ok(keys)
    }

    /// Puts a new key, and returns it when a leader has acknowledged it.
    fn put(&mut self) -> CheckResult<String> {
        self.puts += 1;
        let key = format!("key{}", self.puts);
        let put = PutRequest { key: key.clone().into(), ..PutRequest::default() };
        let request = InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() };
        for _ in 0..MAX_ROUNDS {
            let leader = self.wait_for_leader()?;
            let id = self.hosts[leader].member.as_mut().map(|it| it.propose(request.clone()));
            self.run_round()?;
            let outcomes = self.hosts[leader].member.iter_mut().flat_map(Stepped::outcomes);
            if outcomes.into_iter().any(|(of, outcome)| Some(of) == id && outcome.is_ok()) {
                return Ok(key);
            }
        }
        Err((Checker::Serving, "no put is acknowledged".to_owned()))
    }

    fn wait_for_leader(&mut self) -> CheckResult<usize> {
        let first = usize::from(self.is_cut_off);
        let leader = |run: &Self| (first..3).find(|at| run.leads(*at));
        self.run_until("a leader is elected", |run| leader(run).is_some())?;
        Ok(leader(self).unwrap_or(first))
    }

    fn leads(&self, at: usize) -> bool {
        self.hosts[at].member.as_ref().is_some_and(Stepped::leads)
    }

    fn status(&self, at: usize) -> Option<pintle_raft::Status<'_>> {
        self.hosts[at].member.as_ref().map(Stepped::raft)
    }

    fn has_keys(&self, at: usize, keys: &[String]) -> bool {
        let Some(member) = &self.hosts[at].member else { return false };
        let store = &member.views().reader;
        let revision = store.current_revision();
        keys.iter().all(|key| matches!(store.kv_at(key.as_bytes(), revision), Ok(Some(_))))
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> CheckResult {
        for _ in 0..MAX_ROUNDS {
            if is_done(self) {
                return Ok(());
            }
            self.run_round()?;
        }
        let members = (0..3).filter_map(|at| self.status(at));
        let states = members.map(|it| (it.soft_state, it.hard_state, it.first_index, it.fatal));
        Err((Checker::Serving, format!("waited until {what}: {:?}", Vec::from_iter(states))))
    }

    /// Lets some time pass, and steps the members until no message is left.
    fn run_round(&mut self) -> CheckResult {
        self.now += ROUND;
        loop {
            let mut has_sent = false;
            for at in 0..3 {
                self.step(at)?;
                has_sent |= self.send(at)?;
            }
            if !has_sent {
                return Ok(());
            }
        }
    }

    fn step(&mut self, at: usize) -> CheckResult {
        let host = &mut self.hosts[at];
        match host.step(self.now) {
            Ok(()) => {
                host.member.as_mut().map_or(Ok(false), Stepped::commit_sealed).map_err(failed)?;
            }
            Err(Fatal::AnotherHistory(reason)) if at == KEEPER => {
                self.stopped = Some(reason);
                host.crash(self.random.chance(1, 2));
            }
            Err(failure) => return Err(failed(failure)),
        }
        Ok(())
    }

    /// Delivers the messages and snapshots of a member. Returns whether there were any.
    fn send(&mut self, from: usize) -> CheckResult<bool> {
        let sent = self.hosts[from].take_sent();
        let has_sent = !sent.messages.is_empty() || !sent.snapshots.is_empty();
        for message in sent.messages {
            if let Some(member) = self.receiver(from, message.to()) {
                member.deliver(message).map_err(failed)?;
            }
        }
        for (message, db) in sent.snapshots {
            let (to, db) = (message.to(), db.bytes().map_err(failed)?);
            let received = self.receiver(from, to).map(|it| it.receive_snapshot(message, &db));
            let arrived = received.transpose().map_err(failed)?.is_some();
            self.hosts[from].member.iter_mut().for_each(|it| it.report_snapshot(to, arrived));
        }
        Ok(has_sent)
    }

    fn receiver(&mut self, from: usize, id: u64) -> Option<&mut Stepped> {
        let to = self.hosts.iter().position(|host| host.id == id)?;
        let is_lost = self.is_cut_off && (from == KEEPER || to == KEEPER);
        self.hosts[to].member.as_mut().filter(|_| !is_lost)
    }
}

fn failed(error: impl std::fmt::Display) -> (Checker, String) {
    (Checker::Bootstrap, error.to_string())
}
