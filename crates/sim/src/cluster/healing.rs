//! Simulation of members that form, join and heal their cluster by themselves.
//!
//! The members run [`Rejoin`] on their disks, and real raft loops. They start in any order, and are
//! wiped, damaged, cut off, and killed at any change of a file. Questions, changes of the members
//! and their replies are late or lost. No second cluster may form, no id that has served may start
//! with other data, and no acknowledged write may be lost while a quorum keeps its data.
//!
//! Files in reading order: this one, `site`, `process`.

mod process;
mod site;

use std::collections::BTreeMap;
use std::time::Duration;

use env::Random;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};

use super::host::options;
use crate::digest::Digest;
use crate::violation::{CheckResult, Checker, Violation, ensure};
use site::Site;

const ROUND: Duration = Duration::from_millis(100);
const ROUNDS_WITH_FAULTS: usize = 250;
/// The largest number of rounds until something must have happened.
const MAX_ROUNDS: usize = 2000;

/// The data that a run destroys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Losses {
    /// A quorum always keeps its data. All members must heal.
    Minority,
    /// Only one member keeps it. The others may wait for ever.
    Majority,
}

/// A planted bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HealingBug {
    /// A member that does not answer counts as empty.
    SilenceMeansEmpty,
    /// A member without data takes its old id.
    OldIdAgain,
}

/// The numbers of events in a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HealingReport {
    /// Members that have replaced themselves.
    pub replacements: u64,
    /// Members that have taken the id of a voter that had never served.
    pub late_voters: u64,
    /// Power failures while a member recorded a step or moved its files.
    pub interrupted_steps: u64,
    /// Damage that a member has found.
    pub damages: u64,
    /// Logs that a member has found rolled back.
    pub rollbacks: u64,
    /// Acknowledged writes.
    pub writes: u64,
}

/// Runs one seed.
pub fn run_healing(
    seed: u64,
    losses: Losses,
    bug: Option<HealingBug>,
) -> Result<HealingReport, Violation> {
    let mut run = Run::new(seed, losses, bug);
    let done = run.run().map(|()| run.report);
    let action = (run.now.as_millis() / ROUND.as_millis()) as u64;
    done.map_err(|(checker, what)| Violation { seed, action, checker, what })
}

/// The number of exchanges of messages after which they must have ended, without time passing.
const MAX_EXCHANGES: u64 = 10_000;

struct Run {
    random: Random,
    digest: Digest,
    losses: Losses,
    bug: Option<HealingBug>,
    /// The initial members, then those that join.
    sites: Vec<Site>,
    initial_members: usize,
    now: Duration,
    has_faults: bool,
    /// The keys of acknowledged writes, by revision.
    acknowledged: BTreeMap<i64, String>,
    /// The number of disk losses of its site at which each id has served.
    served_ids: BTreeMap<u64, u64>,
    report: HealingReport,
}

impl Run {
    fn new(seed: u64, losses: Losses, bug: Option<HealingBug>) -> Self {
        let (mut random, digest) = (Random::new(seed), Digest::default());
        let initial_members = [3, 3, 5][random.index(3)];
        let mut common = options(&mut random, initial_members);
        (common.auto_rejoin, common.max_learners) = (true, 1 + random.index(2));
        let sites = (0..initial_members + random.index(3))
            .map(|at| Site::new(at, initial_members, &common, &mut random, &digest));
        Self {
            sites: sites.collect(),
            random,
            digest,
            losses,
            bug,
            initial_members,
            now: Duration::ZERO,
            has_faults: true,
            acknowledged: BTreeMap::new(),
            served_ids: BTreeMap::new(),
            report: HealingReport::default(),
        }
    }

    fn run(&mut self) -> CheckResult {
        for _ in 0..ROUNDS_WITH_FAULTS {
            if self.random.chance(1, 8) {
                self.cause_fault();
            }
            self.run_round()?;
        }
        self.has_faults = false;
        self.sites.iter_mut().for_each(Site::end_faults);
        if self.losses == Losses::Majority {
            return (0..ROUNDS_WITH_FAULTS / 2).try_for_each(|_| self.run_round());
        }
        self.wait_until_healed()?;
        if self.random.chance(1, 4) {
            self.roll_back_follower()?;
        }
        Ok(())
    }

    fn cause_fault(&mut self) {
        let at = self.random.index(self.sites.len());
        let may_lose_data = self.may_lose_data(at);
        let (site, random) = (&mut self.sites[at], &mut self.random);
        match random.below(12) {
            0..3 if may_lose_data => site.wipe(random),
            3..5 if may_lose_data && site.is_healthy => site.damage(random),
            5 => site.kill(random.chance(1, 2)),
            6..8 => site.plan_power_failure(random.below(40)),
            8 => site.partition = 1 + random.below(2),
            9..11 => self.sites.iter_mut().for_each(|site| site.partition = 0),
            _ => {}
        }
    }

    fn may_lose_data(&self, at: usize) -> bool {
        if self.losses == Losses::Majority {
            // The one that keeps it must have got it.
            return at != 0 && self.sites[0].has_served;
        }
        let others = self.sites.iter().enumerate().filter(|(other, _)| *other != at);
        let lacks_data = |(at, site): &(usize, &Site)| {
            !site.is_healthy && (*at < self.initial_members || site.has_served)
        };
        others.filter(lacks_data).count() < (self.initial_members - 1) / 2
    }

    /// Waits until all sites are voters with all acknowledged keys, and nobody else is a member.
    fn wait_until_healed(&mut self) -> CheckResult {
        self.run_until("all members vote", |run| run.sites.iter().all(|site| site.is_healthy))?;
        let written = self.acknowledged.len();
        self.run_until("a write succeeds", |run| run.acknowledged.len() > written)?;
        let (&revision, _) = self.acknowledged.last_key_value().expect("a write has succeeded");
        let has_caught_up = |site: &Site| {
            site.member().is_some_and(|it| it.views().reader.current_revision() >= revision)
        };
        self.run_until("all members catch up", |run| run.sites.iter().all(has_caught_up))?;
        for member in self.sites.iter().filter_map(Site::member) {
            let (store, members) = (&member.views().reader, member.views().members.list());
            for (&written_at, key) in self.acknowledged.range(..=revision) {
                let is_kept = matches!(store.kv_at(key.as_bytes(), written_at), Ok(Some(_)));
                ensure(is_kept, Checker::Acknowledged, || format!("{key} is lost"))?;
            }
            ensure(members.len() == self.sites.len(), Checker::State, || format!("{members:?}"))?;
        }
        Ok(())
    }

    /// Puts an old copy of its disk under a follower. Only a leader that stays can tell it that.
    fn roll_back_follower(&mut self) -> CheckResult {
        let at = self.sites.iter().position(|site| site.member().is_some_and(|it| !it.leads()));
        let at = at.expect("there are followers");
        let copy = self.sites[at].copy_disk();
        self.wait_until_healed()?;
        let (rollbacks, old_id) = (self.report.rollbacks, self.sites[at].host.id);
        self.sites[at].roll_back(copy);
        self.run_until("the rollback is found", |run| run.report.rollbacks > rollbacks)?;
        if self.random.chance(1, 2) {
            self.sites[at].kill(true);
        }
        self.wait_until_healed()?;
        ensure(self.sites[at].host.id != old_id, Checker::Raft, || "it has kept its id".to_owned())
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> CheckResult {
        for _ in 0..MAX_ROUNDS {
            if is_done(self) {
                return Ok(());
            }
            self.run_round()?;
        }
        let states: Vec<_> = self.sites.iter().map(Site::describe).collect();
        Err((Checker::Serving, format!("waited until {what}: {states:#?}")))
    }

    /// Lets some time pass, in which each process takes a step, and a client writes.
    fn run_round(&mut self) -> CheckResult {
        self.now += ROUND;
        for at in 0..self.sites.len() {
            self.run_process(at)?;
        }
        let at = self.random.index(self.sites.len());
        if self.sites[at].serves && self.random.chance(1, 2) {
            let key = format!("key{}", self.now.as_millis());
            let put = PutRequest { key: key.clone().into(), ..PutRequest::default() };
            self.sites[at].write(key, InternalRaftRequest { put: Some(put), ..Default::default() });
        }
        // With few exchanges, a fault can hit between the messages of an election or a commit.
        let exchanges = if self.has_faults { 1 + self.random.below(6) } else { MAX_EXCHANGES };
        for _ in 0..exchanges {
            let mut has_sent = false;
            for at in 0..self.sites.len() {
                self.step(at)?;
                has_sent |= self.send(at)?;
            }
            if !has_sent {
                return Ok(());
            }
        }
        ensure(self.has_faults, Checker::Raft, || "the members never stop sending".to_owned())
    }

    fn step(&mut self, at: usize) -> CheckResult {
        let written = match self.sites[at].step(self.now) {
            Ok(written) => written,
            Err(failure) => return self.handle_failure(at, &failure),
        };
        for (revision, key) in written {
            self.report.writes += 1;
            let earlier = self.acknowledged.insert(revision, key);
            ensure(earlier.is_none(), Checker::Acknowledged, || {
                format!("two writes have the revision {revision}")
            })?;
        }
        Ok(())
    }

    /// Delivers the messages and snapshots of a member. Returns whether there were any.
    fn send(&mut self, from: usize) -> CheckResult<bool> {
        let sent = self.sites[from].host.take_sent();
        let has_sent = !sent.messages.is_empty() || !sent.snapshots.is_empty();
        let sender = self.sites[from].host.id;
        for message in sent.messages {
            if let Some(to) = self.receiver(from, message.to()) {
                self.sites[to].host.add_sender(sender);
                let delivered = self.sites[to].host.member.as_mut().map(|it| it.deliver(message));
                delivered.transpose().map_err(|error| (Checker::Raft, error))?;
            }
        }
        for (message, db) in sent.snapshots {
            let id = message.to();
            let arrived = match (self.receiver(from, id), db.bytes()) {
                (Some(to), Ok(db)) => self.sites[to].host.receive(message, &db).is_ok(),
                _ => false,
            };
            self.sites[from].host.member.iter_mut().for_each(|it| it.report_snapshot(id, arrived));
        }
        Ok(has_sent)
    }

    fn receiver(&self, from: usize, id: u64) -> Option<usize> {
        let has_id = |site: &Site| site.member().is_some_and(|member| member.member_id() == id);
        self.sites.iter().position(has_id).filter(|to| self.reaches(from, *to))
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        self.sites[from].partition == self.sites[to].partition
    }
}
