//! The end of a run: repairs everything, and checks that the cluster recovers and the histories are
//! valid.

use std::time::Duration;

use pintle_raft::StateRole;

use super::Cluster;
use super::cases::Case;
use super::event_queue::{Event, HostIndex};
use super::network::LinkQuality;
use super::plan::ClusterBug;
use crate::check::{
    Answer, History, LeaseRecord, MemberHash, Outcome, Rule, RuleViolation, Timestamp,
    check_hashes, check_leases, check_linearizable, check_watch,
};
use crate::model_reply::ModelReply;
use crate::recovery::{compare, compare_v2};
use crate::violation::{CheckResult, Checker, ensure};

/// Maximum time for a repaired cluster to elect a leader and to converge.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum time until all members have healed, one after the other.
const HEALING_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which a cluster runs on that may have lost its quorum for good.
const TIME_WITHOUT_QUORUM: Duration = Duration::from_secs(12);
/// Maximum time until all leases have expired. Longer than any TTL, with the extension by a new
/// leader and requests still in progress.
const LEASE_EXPIRY_TIMEOUT: Duration = Duration::from_secs(25);

impl Cluster {
    /// Returns whether the cluster has recovered. It must, unless a quorum has lost its data.
    pub(super) fn recover_and_check(&mut self) -> CheckResult<bool> {
        let led = self.stable_leader();
        self.recovering = true;
        self.repair_everything()?;
        if self.losses.may_lack_quorum {
            self.run_until(self.now() + TIME_WITHOUT_QUORUM)?;
            if !self.is_whole() {
                self.report.cases.record(Case::LostQuorum);
                (0..self.hosts.len()).try_for_each(|host| self.disconnect_clients(host))?;
                return Ok(false);
            }
        }
        self.wait_until_whole()?;
        let end = self.now() + RECOVERY_TIMEOUT;
        while !self.has_converged() {
            ensure(self.now() < end, Checker::Serving, || {
                self.describe_members("the cluster does not recover")
            })?;
            self.start_joined_members();
            self.run_until(self.now() + Duration::from_millis(100))?;
        }
        self.check_clients_served()?;
        if self.plan.scenario.is_stable() {
            let leads = self.stable_leader();
            ensure(led.is_some() && leads == led, Checker::Stable, || {
                format!("leader was {led:?}, now {leads:?}")
            })?;
            let elections = self.committed_state.raft.elections();
            ensure(elections == 1, Checker::Stable, || {
                format!("there were {elections} elections")
            })?;
        }
        let end = self.now() + LEASE_EXPIRY_TIMEOUT;
        loop {
            let leases = &self.committed_state.model.leases;
            let has_v2_ttls = self.committed_state.model.v2.has_ttls();
            if leases.is_empty() && !has_v2_ttls {
                break;
            }
            ensure(self.now() < end, Checker::Lease, || {
                format!("leases or keys do not expire: {leases:?}, {has_v2_ttls}")
            })?;
            if self.plan.bug == Some(ClusterBug::EndlessLease) {
                self.renew_all();
            }
            self.run_until(self.now() + Duration::from_millis(500))?;
        }
        self.wait_until_whole()?;
        self.wait_for_supervisors()?;
        self.wait_until_idle()?;
        self.compare_members().map(|()| true)
    }

    pub(super) fn wait_until_whole(&mut self) -> CheckResult {
        self.wait_until("all members have healed", |it| !it.heals() || it.is_whole())
    }

    pub(super) fn wait_until(
        &mut self,
        what: &str,
        is_done: impl Fn(&Self) -> bool,
    ) -> CheckResult {
        let end = self.now() + HEALING_TIMEOUT;
        while !is_done(self) {
            ensure(self.now() < end, Checker::Serving, || {
                self.describe_members(&format!("waited until {what}"))
            })?;
            self.run_until(self.now() + Duration::from_millis(5))?;
        }
        Ok(())
    }

    /// Renews all leases, for the planted bug of leases that never expire.
    fn renew_all(&mut self) {
        let (leases, now) = (self.committed_state.model.leases.clone(), self.now());
        for host in &mut self.hosts {
            host.clock.set(now);
            for id in leases.keys() {
                if let Some(member) = &host.member {
                    let _ = member.renew_lease_here(*id).poll();
                }
            }
        }
    }

    pub(super) fn stable_leader(&self) -> Option<(u64, u64)> {
        let leader = &self.hosts[self.leader()?];
        let term = leader.member.as_ref().map(|member| member.raft().hard_state.term.0);
        Some((leader.id, term.unwrap_or(0)))
    }

    /// Removes all faults and restarts all members.
    pub(super) fn repair_everything(&mut self) -> CheckResult {
        self.is_calm = true;
        self.network.restore_links();
        self.network.quality = LinkQuality::GOOD;
        let now = self.now();
        for at in 0..self.hosts.len() {
            let host = &mut self.hosts[at];
            if host.has_left {
                continue;
            }
            host.clock.set_speed(now, 1000);
            host.disk.clear_faults();
            host.bit_flips.undo(&host.disk);
            host.paused_until = None;
            host.sync_duration = None;
            host.wake = None;
            if let Some(member) = host.member.as_mut() {
                member.sync_inline(true);
            }
            if host.disk.is_off() && self.has_process(at) {
                self.crash_host(at, true)?;
            }
            match self.hosts[at].member {
                Some(_) => self.step(at)?,
                None => {
                    self.events.schedule_after(Duration::from_millis(10), Event::Start { host: at })
                }
            }
        }
        for client in 0..self.clients.len() {
            self.events.schedule_after(Duration::from_millis(10), Event::Client { client });
        }
        Ok(())
    }

    /// Returns the hosts of the current members.
    pub(super) fn members(&self) -> Vec<HostIndex> {
        let Some(leader) = self.leader() else { return Vec::new() };
        let Some(member) = &self.hosts[leader].member else { return Vec::new() };
        let list = member.views().members.list().into_iter();
        list.filter_map(|member| self.by_id.get(&member.id.0).copied()).collect()
    }

    /// Returns whether there is a leader that all members follow, and all have nearly the same
    /// commit index.
    pub(super) fn has_converged(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let Some(leads) = &self.hosts[leader].member else { return false };
        let status = leads.raft();
        let members = self.members();
        !status.config.is_joint()
            && status.progress.len() == members.len()
            && members.iter().all(|at| {
                let member = self.hosts[*at].member.as_ref();
                member.is_some_and(|member| {
                    let its = member.raft();
                    let follows = its.soft_state.role == StateRole::Leader
                        || its.soft_state.leader == Some(status.id);
                    // Clients continue to send requests, so a small difference is accepted.
                    let near = its.hard_state.commit.0 + 20 >= status.last_index.0;
                    follows && near && its.hard_state.term == status.hard_state.term
                })
            })
    }

    fn describe_members(&self, description: &str) -> String {
        let members = self.hosts.iter().map(|host| match &host.member {
            Some(member) => {
                let status = member.raft();
                let leads = status.soft_state.role == StateRole::Leader;
                let followers = status.progress.iter().filter(|_| leads);
                let followers = followers.map(|(id, progress)| format!(" {id}: {progress}"));
                format!(
                    "{:x}: {} {} {} last {} applied {}{}",
                    host.id,
                    status.soft_state,
                    status.hard_state,
                    status.config,
                    status.last_index,
                    member.applied().index,
                    followers.collect::<String>()
                )
            }
            None => format!("{:x}: down", host.id),
        });
        let healers = self.healers.iter().map(|healer| healer.describe());
        format!("{description}: {}", members.chain(healers).collect::<Vec<_>>().join("; "))
    }

    /// Waits until every client receives answers again.
    fn check_clients_served(&mut self) -> CheckResult {
        let before: Vec<u64> = self.clients.iter().map(|client| client.answers).collect();
        let end = self.now() + RECOVERY_TIMEOUT;
        loop {
            let mut pairs = self.clients.iter().zip(&before);
            let Some((client, _)) = pairs.find(|(client, before)| client.answers < **before + 6)
            else {
                return Ok(());
            };
            let answers = client.answers;
            ensure(self.now() < end, Checker::Serving, || {
                self.describe_members(&format!("a client has only {answers} answers"))
            })?;
            // A member may have been added only now, and may be needed for the quorum.
            self.start_joined_members();
            self.run_until(self.now() + Duration::from_millis(100))?;
        }
    }

    /// Stops the clients and waits until all members have applied all entries.
    fn wait_until_idle(&mut self) -> CheckResult {
        for host in 0..self.hosts.len() {
            self.disconnect_clients(host)?;
        }
        self.clients.clear();
        self.events.remove_client_events();
        let end = self.now() + RECOVERY_TIMEOUT;
        loop {
            self.run_until(self.now() + Duration::from_millis(300))?;
            self.start_joined_members();
            let committed = self.committed_state.committed();
            let behind = self.members().into_iter().find(|at| {
                let member = self.hosts[*at].member.as_ref();
                member.is_none_or(|member| member.applied().index != committed)
            });
            if behind.is_none() && self.has_converged() && self.watchers_connected() {
                return self.finish_history_reads();
            }
            ensure(self.now() < end, Checker::Serving, || {
                self.describe_members(&format!("members do not reach index {committed}"))
            })?;
        }
    }

    /// Steps all members until watchers that have connected just now have read older events.
    fn finish_history_reads(&mut self) -> CheckResult {
        for _ in 0..3 {
            self.members().into_iter().try_for_each(|at| self.step(at))?;
        }
        Ok(())
    }

    /// Returns whether all watchers are connected to current members. A removed member closes its
    /// streams when it stops.
    fn watchers_connected(&self) -> bool {
        let members = self.members();
        let there = |at: Option<(HostIndex, u64)>| at.is_some_and(|(at, _)| members.contains(&at));
        let v2_watchers = &self.v2.watchers;
        self.watches.iter().all(|watch| watch.is_connected() && there(watch.at))
            && v2_watchers.iter().all(|watch| {
                let is_member = watch.at.is_some_and(|at| members.contains(&at));
                watch.watcher.is_connected() && is_member
            })
    }

    fn compare_members(&mut self) -> CheckResult {
        self.committed_state.reference.flush()?;
        let revision = self.committed_state.model.revision();
        let mut hashes = Vec::new();
        for at in self.members() {
            let log = self.hosts[at].read_log().unwrap_or_default();
            let is_complete =
                log.last().map(|it| it.index()) == Some(self.committed_state.committed());
            let has_snapshot = log.first().is_some_and(|first| first.index() > 1);
            self.report.cases.record_if(is_complete && has_snapshot, Case::LogAfterSnapshot);
            let Some(member) = self.hosts[at].member.as_mut() else { continue };
            let broken = |error: pintle_node::Fatal| (Checker::Bootstrap, error.to_string());
            while member.step_compaction(1000).map_err(broken)?.is_some() {}
            while member.seal() || member.commit_sealed().map_err(broken)? {
                member.commit_sealed().map_err(broken)?;
            }
            let views = member.views().clone();
            hashes.push(member_hash(self.hosts[at].id, &views)?);
            let oldest = self.committed_state.model.compacted.max(1).max(revision - 30);
            let revisions: Vec<i64> = (oldest..=revision).chain([0]).collect();
            compare(&views, &self.committed_state.model, &revisions)?;
            if self.plan.uses_v2 {
                compare_v2(&views, &self.committed_state.model)?;
                let committed = self.committed_state.committed();
                self.committed_state.reference.check_v2_tree(committed, &views.v2_tree, true)?;
            }
            let problems = views.backend.db().check();
            ensure(problems.is_empty(), Checker::File, || format!("{problems:?}"))?;
        }
        hashes.push(member_hash(0, self.committed_state.reference.state().views())?);
        check_hashes(&hashes).map_err(|broken| (Checker::Hash, broken.to_string()))
    }

    /// Adds the actual results of unanswered requests to a history. After long faults there may be
    /// too many of them for the search.
    fn with_known_outcomes(&mut self, mut history: History) -> History {
        let mut ids = std::mem::take(&mut self.history.ids).into_iter();
        history.operations.retain_mut(|operation| {
            let id = ids.next().flatten();
            if operation.outcome != Outcome::Unknown {
                return true;
            }
            let expected_answer = id.and_then(|id| self.committed_state.expected_answer(id));
            let Some((Ok(reply), revision)) = expected_answer else { return false };
            let answer = match reply {
                ModelReply::Op(answer) => answer.clone(),
                _ => Answer::Revoke { revision: *revision },
            };
            operation.outcome = Outcome::Answered { returned: Timestamp::MAX, answer };
            true
        });
        history
    }

    /// Checks the observations of clients and watchers, without using the committed entries.
    pub(super) fn check_histories(&mut self, has_recovered: bool) -> CheckResult {
        self.check_v2_history(has_recovered)?;
        let operations = std::mem::take(&mut self.history.operations);
        let events = self.watches.iter().flat_map(|watch| watch.seen()).collect();
        let compacted = self.history.compacted;
        let history = History { operations, events, compacted, ..History::default() };
        let reply = |checker| move |broken: RuleViolation| (checker, broken.to_string());
        let replay = check_linearizable(&history).or_else(|broken| match broken.rule {
            Rule::Undecided => check_linearizable(&self.with_known_outcomes(history.clone())),
            _ => Err(broken),
        });
        let replay = replay.map_err(reply(Checker::Linearizable))?;
        self.report.unanswered_done = replay.unanswered_done as u64;
        // Clients cannot always know the order of unanswered requests. For the watchers, use the
        // actual changes.
        let mut real = replay;
        real.changes = self.committed_state.model.changes().to_vec();
        real.revision = self.committed_state.model.revision();
        for watch in &self.watches {
            self.report.events += watch.events;
            self.report.resumed += watch.resumed;
            let until = has_recovered.then_some(real.revision);
            check_watch(&watch.watcher, &real, until).map_err(reply(Checker::Watch))?;
        }
        let records: Vec<LeaseRecord> = std::mem::take(&mut self.history.leases);
        check_leases(&records, self.faults.lease_tolerance()).map_err(reply(Checker::Lease))
    }
}

fn member_hash(member: u64, views: &pintle_state::Views) -> CheckResult<MemberHash> {
    let hash = views.reader.hash_kv(0).map_err(|error| (Checker::Hash, error.to_string()))?;
    Ok(MemberHash {
        member,
        revision: hash.revision,
        compact_revision: hash.compact_revision,
        hash: hash.hash,
    })
}
