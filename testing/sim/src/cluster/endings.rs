//! The last action of the operator in a run, among all other faults.
//!
//! These actions begin a second history, or may cost the quorum, so they come after the checks of
//! the clients' histories. With two histories, Raft's properties no longer hold, with etcd either.
//! The rules of healing are still checked.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pintle_env::Disk;
use pintle_node::Fatal;
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use pintle_restore::{RestoreOptions, Steps};

use super::Cluster;
use super::cases::Case;
use super::event_queue::{Event, HostIndex};
use super::healer::Healer;
use super::host::{Host, url};
use super::plan::{ClusterBug, Ending};
use crate::violation::{CheckResult, Checker, ensure};

/// The time in which a wrong reaction would show.
const WATCH_TIME: Duration = Duration::from_secs(6);
/// The time with other faults after the action.
const FAULT_TIME: Duration = Duration::from_secs(8);

impl Cluster {
    pub(super) fn run_ending(&mut self) -> CheckResult {
        let Some(ending) = self.plan.ending.filter(|_| self.common.rejoin.is_automatic) else {
            return Ok(());
        };
        // Their checks have ended.
        self.backups = None;
        self.watches.clear();
        self.v2.watchers.clear();
        self.events.remove_watch_events();
        let is_spare_voter = |at: &HostIndex| {
            self.healers[*at].may_vote && self.has_own_data(*at) && self.has_quorum_without(*at)
        };
        let Some(voter) = self.members().into_iter().find(is_spare_voter) else { return Ok(()) };
        match ending {
            Ending::Force => self.force_outdated_voter(voter),
            Ending::Restore => self.restore_beside_old_machine(),
            Ending::Reinstall => self.reinstall_founders(),
            Ending::NoVolumes => self.form_without_volumes(),
            Ending::Copy => self.start_old_copy(voter),
            Ending::Rollback => self.roll_back_unnoticed(voter),
            Ending::FewerLearners => self.lower_max_learners(voter),
        }
    }

    /// Lets all other faults strike while clients write, and then repairs them.
    fn watch_among_faults(&mut self) -> CheckResult {
        (self.recovering, self.is_calm) = (false, false);
        for event in [Event::Fault, Event::DataLoss] {
            self.events.schedule_after(Duration::from_millis(self.random.below(1000)), event);
        }
        let end = self.now() + FAULT_TIME;
        while self.now() < end {
            let host = self.any_host();
            self.put_at(host, 1)?;
        }
        self.recovering = true;
        self.repair_everything()?;
        self.run_until(self.now() + WATCH_TIME)
    }

    /// Handles a member that has stopped for the second history. A supervisor starts it again.
    pub(super) fn handle_fork(&mut self, host: HostIndex, failure: &Fatal) -> CheckResult {
        self.check_restored_member(host, failure)?;
        self.report.cases.record(Case::StopForSecondHistory);
        self.crash_host(host, false)
    }

    /// Checks that a member of a restored cluster stops only for a cause of its own.
    pub(super) fn check_restored_member(&self, host: HostIndex, failure: &Fatal) -> CheckResult {
        let id = self.hosts[host].id;
        let must_keep_running = self.ids.restored.contains(&id) && self.has_own_data(host);
        ensure(!must_keep_running, Checker::Healing, || {
            format!("an old machine has stopped a restored member: {failure}")
        })
    }

    fn founders(&self) -> std::ops::Range<HostIndex> {
        0..self.plan.members.unwrap_or_default()
    }

    /// Proposes puts at a member, one every 100 ms.
    fn put_at(&mut self, host: HostIndex, count: usize) -> CheckResult {
        for _ in 0..count {
            self.propose_put(host)?;
            self.run_until(self.now() + Duration::from_millis(100))?;
        }
        Ok(())
    }

    pub(super) fn propose_put(&mut self, host: HostIndex) -> CheckResult {
        let put = Some(PutRequest { key: "last".into(), ..PutRequest::default() });
        self.propose_at(host, InternalRaftRequest { put, ..InternalRaftRequest::default() })
    }

    pub(super) fn propose_at(
        &mut self,
        host: HostIndex,
        request: InternalRaftRequest,
    ) -> CheckResult {
        if let Some(member) = &mut self.hosts[host].member {
            self.committed_state.record_proposal(member.propose(request.clone()), request)?;
        }
        self.step(host)
    }

    fn put_at_leader(&mut self, count: usize) -> CheckResult {
        self.wait_until("there is a leader", |cluster| cluster.leader().is_some())?;
        self.put_at(self.leader().expect("there is a leader"), count)
    }

    /// Stops a host in order, until [`Self::switch_on`].
    fn shut_down(&mut self, host: HostIndex) -> CheckResult {
        if let Some(member) = &mut self.hosts[host].member {
            member.close().map_err(|failure| (Checker::Bootstrap, failure.to_string()))?;
        }
        self.switch_off(host)
    }

    pub(super) fn switch_on(&mut self, host: HostIndex) -> CheckResult {
        self.hosts[host].has_left = false;
        self.start(host)
    }

    /// The others must keep their files, although they are wanted and the revision is higher.
    fn force_outdated_voter(&mut self, forced: HostIndex) -> CheckResult {
        let members = self.members();
        self.shut_down(forced)?;
        self.put_at_leader(3)?;
        (0..self.hosts.len()).try_for_each(|host| self.switch_off(host))?;
        (self.is_forked, self.hosts[forced].options.force_new_cluster) = (true, true);
        self.switch_on(forced)?;
        self.put_at_leader(6)?;
        for host in members {
            let options = &mut self.hosts[host].options;
            // Without a delay, each restart would bring a removed member back.
            (options.rejoin.if_removed, options.rejoin.delay) = (true, Duration::from_secs(3));
            self.healers[host].has_started = false;
            self.switch_on(host)?;
        }
        self.watch_among_faults()
    }

    /// The restored members must keep running.
    fn restore_beside_old_machine(&mut self) -> CheckResult {
        let (old, restored) = (0, 1..self.founders().end);
        if self.founders().any(|host| self.healers[host].is_dismissed) {
            return Ok(());
        }
        (0..self.hosts.len()).try_for_each(|host| self.shut_down(host))?;
        self.is_forked = true;
        for host in restored.clone() {
            let volume = self.hosts[old].copy_volume();
            self.hosts[host].swap_volume(volume);
            self.restore_in_place(host).map_err(|error| (Checker::Bootstrap, error.to_string()))?;
            self.switch_on(host)?;
        }
        self.put_at_leader(3)?;
        self.ids.restored.extend(restored.map(|host| self.hosts[host].id));
        // Nobody has asked the restored cluster to remove an id, even if that is a former one.
        self.ids.given_up.retain(|id| !self.ids.restored.contains(id));
        self.switch_on(old)?;
        self.report.cases.record(Case::OldMachine);
        self.watch_among_faults()
    }

    /// Restores the db file on the volume of a host with `--safe`, and the founders' options.
    fn restore_in_place(&mut self, host: HostIndex) -> Result<(), Box<dyn std::error::Error>> {
        let founders: Vec<_> = self.founders().map(|at| format!("m{at}={}", url(at))).collect();
        let safe_at = (self.plan.bug != Some(ClusterBug::RepeatedIds)).then_some(self.now());
        let machine = &mut self.hosts[host];
        machine.options.wal_dir = None;
        let disk: Arc<dyn Disk> = Arc::new(machine.disk.clone());
        disk.rename(Path::new("/data"), Path::new("/old"))?;
        let options = RestoreOptions {
            snapshot: "/old/member/snap/db".into(),
            data_dir: "/data".into(),
            wal_dir: None,
            name: machine.options.name.clone(),
            initial_cluster: pintle_net::InitialCluster::parse(&founders.join(","))?,
            cluster_token: "simulation".to_owned(),
            peer_urls: pintle_net::parse_urls(&url(host))?,
            skip_hash_check: true,
            bump_revision: 0,
        };
        pintle_restore::restore(
            &disk,
            &options,
            Steps { segment_bytes: 8 << 10, safe_at, ..Steps::default() },
        )?;
        Ok(())
    }

    /// They must form no second cluster once a later member has called them.
    fn reinstall_founders(&mut self) -> CheckResult {
        let has_later_member = self.members().iter().any(|host| !self.founders().contains(host));
        if !has_later_member || self.founders().any(|host| self.healers[host].is_dismissed) {
            return Ok(());
        }
        self.ids.are_founders_wiped = true;
        self.founders().try_for_each(|host| self.wipe(host))?;
        self.watch_among_faults()
    }

    /// The member must keep the files on its volume, although the empty cluster has removed their
    /// id, lists the same founders, and has a higher revision.
    fn form_without_volumes(&mut self) -> CheckResult {
        let can_form = |it: &Healer| !it.is_dismissed && it.policy.initial_members.is_some();
        if !self.healers[self.founders()].iter().all(can_form) {
            return Ok(());
        }
        let has_first_id = |host: &HostIndex| {
            let mut founders = self.healers[*host].policy.initial_members.iter().flatten();
            founders.any(|founder| founder.id.0 == self.hosts[*host].id)
        };
        let host = self.founders().find(has_first_id).unwrap_or(0);
        let (id, revision) = (self.hosts[host].id, self.revision_of(host));
        (0..self.hosts.len()).try_for_each(|host| self.shut_down(host))?;
        let volume = self.hosts[host].copy_volume();
        (self.is_forked, self.ids.are_founders_wiped) = (true, true);
        for founder in self.founders() {
            self.wipe(founder)?;
            self.switch_on(founder)?;
        }
        let are_settled = |it: &Self| it.founders().all(|host| it.healers[host].is_settled);
        self.wait_until("the founders serve", are_settled)?;
        self.wipe(host)?;
        self.wait_until("the founder has healed", are_settled)?;
        for _ in 0..revision / 100 + 2 {
            (0..100).try_for_each(|_| self.propose_put(host))?;
            self.run_until(self.now() + Duration::from_millis(300))?;
        }
        self.ids.given_up.remove(&id);
        self.ids.served.insert(id);
        self.swap_volume(host, volume, Some(id))?;
        self.report.cases.record(Case::VolumeReturnsToEmptyCluster);
        self.watch_among_faults()
    }

    fn revision_of(&self, host: HostIndex) -> i64 {
        self.hosts[host].member.as_ref().map_or(0, |it| it.views().reader.current_revision())
    }

    /// The copy must stop, and its original must go on. The others act as members of etcd do, which
    /// give their streams to whoever has asked last. Among faults, the copy can then vote in the
    /// name of its original.
    fn start_old_copy(&mut self, original: HostIndex) -> CheckResult {
        self.shut_down(original)?;
        let mut copy =
            Host::new(self.hosts[original].options.clone(), &mut self.random, &self.digest);
        copy.swap_volume(self.hosts[original].copy_volume());
        // Its processes need other ids than those of the original.
        copy.incarnation = 1 << 32;
        copy.options.rejoin.is_automatic = self.random.chance(1, 2);
        copy.is_unreached = self.plan.bug != Some(ClusterBug::CloneSeemsReached);
        self.put_at_leader(3)?;
        // Nobody would send heartbeats to the copy of a leader.
        self.hosts[original].options.raft.leader_priority = -1;
        self.switch_on(original)?;
        let index = self.committed_state.committed();
        self.wait_until("the original has caught up", |it| {
            it.acknowledged_index(original) >= index
        })?;
        if self.leader() == Some(original) {
            return Ok(());
        }
        let started = copy.bootstrap(self.now(), &self.digest, None);
        started.map_err(|failure| (Checker::Bootstrap, failure.to_string()))?;
        let mut healer = Healer::new(&copy.options, url(original), false);
        healer.is_clone = true;
        let (at, run) = (self.hosts.len(), self.hosts[original].incarnation);
        self.copy = Some(at);
        self.hosts.push(copy);
        self.healers.push(healer);
        self.put_at_leader(60)?;
        self.report.cases.record(Case::CopyStops);
        let is_unharmed =
            self.hosts[original].incarnation == run && self.healers[original].is_settled;
        ensure(self.hosts[at].has_left && is_unharmed, Checker::Healing, || {
            format!("a copy goes on, or has harmed its original (unharmed: {is_unharmed})")
        })?;
        self.is_forked = true;
        self.switch_on(at)?;
        self.watch_among_faults()
    }

    /// Only a leader that stays notices a rollback. Among faults, the voter may go on with its old
    /// log, and help to elect a leader that lacks acknowledged writes.
    fn roll_back_unnoticed(&mut self, host: HostIndex) -> CheckResult {
        self.shut_down(host)?;
        let (id, volume) = (self.hosts[host].id, self.hosts[host].copy_volume());
        self.switch_on(host)?;
        self.put_at_leader(20)?;
        self.is_forked = true;
        self.swap_volume(host, volume, Some(id))?;
        self.report.cases.record(Case::RollbackAmongFaults);
        self.watch_among_faults()
    }

    /// Returns the host at which a message for a member arrives. A copy gets half of them.
    pub(super) fn stream_owner(&mut self, to: HostIndex) -> HostIndex {
        let is_of_receiver = |at: &HostIndex| {
            self.hosts[*at].is_running() && self.hosts[*at].id == self.hosts[to].id
        };
        self.copy.filter(is_of_receiver).filter(|_| self.random.chance(1, 2)).unwrap_or(to)
    }

    /// The wiped voter must heal, and get the same member list as the others.
    fn lower_max_learners(&mut self, wiped: HostIndex) -> CheckResult {
        for host in self.members() {
            let id = self.hosts[host].id;
            while !self.healers[host].may_vote && !self.committed_state.is_removed(id) {
                self.dismiss(host)?;
                self.put_at_leader(3)?;
            }
        }
        self.put_at_leader(10)?;
        let voters = self.committed_state.members().into_iter().map(|it| self.by_id[&it.id.0]);
        for host in Vec::from_iter(voters) {
            self.shut_down(host)?;
            self.hosts[host].options.max_learners = 1;
            self.switch_on(host)?;
        }
        self.report.cases.record_if(self.common.max_learners > 1, Case::FewerLearners);
        self.has_fewer_learners = true;
        self.wipe(wiped)?;
        self.watch_among_faults()?;
        if self.losses.may_lack_quorum { Ok(()) } else { self.wait_until_whole() }
    }
}
