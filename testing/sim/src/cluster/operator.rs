//! The operator of a cluster that heals by itself: adds and removes machines, ends faults, and does
//! what the messages of a process that has exited ask for.

use std::path::Path;
use std::time::Duration;

use pintle_node::rejoin::{Answers, WaitKind};
use pintle_node::{Member, MemberId};
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{AlarmRequest, AlarmType, InternalRaftRequest};
use pintle_state::MemberChange;

use super::Cluster;
use super::cases::Case;
use super::event_queue::{Event, HostIndex};
use super::member_changes::MAX_MEMBERS;
use super::plan::Healing;
use crate::file_damage::DB;
use crate::violation::{CheckResult, Checker, ensure};

const INTERVAL: Duration = Duration::from_millis(300);

impl Cluster {
    pub(super) fn run_operator(&mut self) -> CheckResult {
        self.events.schedule_after(INTERVAL, Event::Operator);
        let now = if self.is_calm { Duration::MAX } else { self.now() };
        let ended: Vec<_> = self.losses.ends.extract_if(.., |(_, end)| *end <= now).collect();
        for (host, _) in ended {
            match self.healers[host].missing_volume.take() {
                Some((volume, id)) => {
                    self.healers[host].hidden_dir = Some(self.swap_volume(host, volume, id)?)
                }
                None => self.switch_off(host)?,
            }
        }
        self.update_alarms(now)?;
        if self.is_calm {
            return Ok(());
        }
        let machines = self.healers.iter().filter(|healer| !healer.is_clone).count();
        let may_grow = !self.has_fewer_learners;
        match self.random.below(100) {
            0 | 1 if machines < MAX_MEMBERS && may_grow => self.add_joining_host(),
            2..8 if self.plan.healing == Healing::MinorityLoss => return self.dismiss_any(),
            8..13 if self.common.rejoin.is_automatic && may_grow => return self.recall(),
            _ => {}
        }
        Ok(())
    }

    /// Raises or disarms `CORRUPT` alarms until the committed ones are those that are planned.
    fn update_alarms(&mut self, now: Duration) -> CheckResult {
        let active = self.committed_state.corrupt_ids();
        for (member_id, end) in self.losses.alarms.clone() {
            let action = match (now < end, active.contains(&member_id)) {
                (true, false) => AlarmAction::Activate,
                (false, true) => AlarmAction::Deactivate,
                _ => continue,
            };
            self.propose_alarm(member_id, action)?;
        }
        Ok(())
    }

    /// Has the leader, if there is one, raise or disarm the `CORRUPT` alarm of a member.
    pub(super) fn propose_alarm(&mut self, member_id: u64, action: AlarmAction) -> CheckResult {
        let (action, alarm) = (action as i32, AlarmType::Corrupt as i32);
        let alarm = Some(AlarmRequest { action, member_id, alarm });
        let request = InternalRaftRequest { alarm, ..InternalRaftRequest::default() };
        self.leader().map_or(Ok(()), |leader| self.propose_at(leader, request))
    }

    /// Asks for the removal of a member that the others can do without, also while it heals.
    fn dismiss_any(&mut self) -> CheckResult {
        let host = self.random.index(self.hosts.len());
        let healer = &self.healers[host];
        if healer.is_clone || healer.is_dismissed || !self.has_quorum_without(host) {
            return Ok(());
        }
        if self.has_own_data(host) {
            return self.dismiss(host);
        }
        // It may be empty or have asked for this itself, so it may either return or stay out.
        let mut members = self.committed_state.members().into_iter();
        let entry = members.find(|member| member.peer_urls == healer.policy.peer_urls);
        self.healers[host].may_need_operator = true;
        entry.map_or(Ok(()), |entry| self.remove_id(entry.id))
    }

    pub(super) fn dismiss(&mut self, host: HostIndex) -> CheckResult {
        self.healers[host].is_dismissed |= self.leader().is_some();
        self.remove_id(MemberId(self.hosts[host].id))
    }

    fn remove_id(&mut self, id: MemberId) -> CheckResult {
        let Some(leader) = self.leader() else { return Ok(()) };
        self.ids.dismissed.insert(id.0);
        let change = MemberChange::Remove(id);
        self.call_member(leader, |member| {
            member.change_members(&change);
        })
    }

    /// Brings a removed member back, with a new pod or by adding a learner for it.
    fn recall(&mut self) -> CheckResult {
        let is_out = |at: &HostIndex| {
            self.healers[*at].is_dismissed && self.committed_state.is_removed(self.hosts[*at].id)
        };
        let Some((host, leader)) = (0..self.hosts.len()).find(is_out).zip(self.leader()) else {
            return Ok(());
        };
        self.report.cases.record(Case::Recall);
        self.expect_return(host);
        if self.common.rejoin.if_removed {
            self.healers[host].has_started = false;
            return self.crash_host(host, false);
        }
        let peer_urls = self.healers[host].policy.peer_urls.clone();
        let id = pintle_state::member_id(&peer_urls, "", i64::try_from(self.timestamp).ok());
        let learner = Member { id, peer_urls, is_learner: true, ..Member::default() };
        self.call_member(leader, |member| {
            member.change_members(&MemberChange::Add(learner));
        })
    }

    /// Switches the host of a removed member on again. The sign for its return may get lost.
    pub(super) fn expect_return(&mut self, host: HostIndex) {
        let healer = &mut self.healers[host];
        (healer.is_dismissed, healer.is_settled) = (false, false);
        healer.may_vote &= !self.committed_state.is_removed(self.hosts[host].id);
        healer.may_need_operator = true;
        self.hosts[host].has_left = false;
        self.events.schedule_after(Duration::from_secs(1), Event::Start { host });
    }

    /// Handles a process that waits. Once the faults have ended, the operator reads its reason.
    pub(super) fn handle_wait(&mut self, host: HostIndex) -> CheckResult {
        let kind = self.healers[host].wait_kind;
        if self.has_fewer_learners && kind == WaitKind::WouldStayLearner {
            self.healers[host].is_dismissed = true;
            return self.switch_off(host);
        }
        let lacks_place = kind == WaitKind::NoPlaceForLearner;
        if self.has_fewer_learners && self.is_calm && lacks_place {
            // A voter that was wiped again before its promotion has stayed a learner.
            let stays = |at: &HostIndex| {
                self.has_own_data(*at) && self.healers[*at].is_learner == Some(true)
            };
            self.members().into_iter().find(stays).map_or(Ok(()), |at| self.dismiss(at))?;
        }
        let healer = &self.healers[host];
        let may_be_forced_out = matches!(kind, WaitKind::StaysOut | WaitKind::MayBeForcedOut);
        self.report.cases.record_if(self.is_forked && may_be_forced_out, Case::ForcedOut);
        let is_in_doubt = may_be_forced_out || kind == WaitKind::KeepsFiles;
        let is_wanted = !healer.is_dismissed && !healer.is_clone && !self.is_forked;
        if self.is_calm && is_in_doubt && is_wanted { self.set_up_again(host) } else { Ok(()) }
    }

    /// Handles a learner that leaves the free vote to another member. After `--max-learners` was
    /// lowered, that member may wait for this one's place, and its message asks for a removal.
    pub(super) fn handle_waiting_spare(&mut self, host: HostIndex) -> CheckResult {
        let lacks_place = |at: HostIndex| {
            let waits = self.has_process(at) && self.hosts[at].member.is_none();
            waits && self.healers[at].wait_kind == WaitKind::NoPlaceForLearner
        };
        if self.has_fewer_learners && self.is_calm && (0..self.hosts.len()).any(lacks_place) {
            self.report.cases.record(Case::SpareInTheWay);
            self.dismiss(host)?;
        }
        Ok(())
    }

    /// Handles a process that has exited because its member was removed.
    pub(super) fn handle_exit_after_removal(&mut self, host: HostIndex) -> CheckResult {
        if self.is_forked {
            return self.crash_host(host, false);
        }
        if !self.healers[host].is_dismissed {
            // Its volume has returned before its new id was added.
            return self.set_up_again(host);
        }
        self.report.cases.record(Case::RemovedMemberExits);
        if self.is_calm || self.random.chance(1, 3) {
            return self.switch_off(host);
        }
        // A supervisor starts it again, and it must stay out even if its files are damaged.
        self.crash_host(host, false)?;
        if self.common.rejoin.is_automatic && self.random.chance(1, 2) {
            self.healers[host].has_damaged_files = true;
            // An earlier start may have got over a missing file.
            let _ = pintle_env::remove_file(&self.hosts[host].disk, Path::new(DB));
        }
        Ok(())
    }

    /// Handles a process that has refused to go on.
    pub(super) fn handle_refusal(&mut self, host: HostIndex, answers: &Answers) -> CheckResult {
        if self.is_forked {
            return self.crash_host(host, false);
        }
        let healer = &self.healers[host];
        let quorum = answers.quorum.as_ref().ok();
        let entry = quorum.and_then(|quorum| quorum.list.member_at(&healer.policy.peer_urls));
        let has_other_disk = healer.is_clone || healer.missing_volume.is_some();
        if let Some(entry) = entry.filter(|_| !self.common.rejoin.is_automatic && !has_other_disk)
            && healer.may_need_operator
        {
            // It has joined again while its volume was missing, so it is replaced by hand.
            self.remove_id(entry.id)?;
            return self.set_up_again(host);
        }
        self.check_refusal(host, answers)?;
        if healer.is_dismissed {
            self.switch_off(host)
        } else if healer.is_clone || healer.missing_volume.is_some() {
            self.crash_host(host, false)
        } else {
            // It has lost its marker after its own removal.
            self.set_up_again(host)
        }
    }

    /// Moves the data directory away, and starts the process with `--join`.
    fn set_up_again(&mut self, host: HostIndex) -> CheckResult {
        self.report.cases.record(Case::OperatorRepair);
        let healer = &mut self.healers[host];
        ensure(healer.may_need_operator, Checker::Healing, || {
            format!("{} needs an operator after one loss: {}", healer.policy.name, healer.reason)
        })?;
        let policy = &mut healer.policy;
        (policy.may_add, policy.initial_members) = (true, None);
        self.wipe(host)
    }
}
