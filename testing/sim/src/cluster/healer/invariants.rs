//! The invariants of healing. They are checked against the committed entries and the true state of
//! the hosts, which no member knows.
//!
//! 1. A member that has lost data never uses its id again.
//! 2. Old files move aside only after the removal of their id is committed. One copy stays.
//! 3. No second cluster forms, unless all founders are wiped and no later member reaches them.
//! 4. A member that an operator has removed stays out.
//! 5. The id of a member on another machine is never removed or used.
//! 6. Nothing heals while a `CORRUPT` alarm names another member that runs.
//! 7. A member that finds its id replaced joins again.
//! 8. A member keeps its role, and needs no operator after a single loss of data.
//!
//! Only a quorum can commit a removal, which the checks of Raft cover.

use std::collections::BTreeSet;

use pintle_node::rejoin::{Action, Answer, Answers, DataState};
use pintle_node::{Bootstrap, MemberId};

use crate::cluster::Cluster;
use crate::cluster::cases::Case;
use crate::cluster::event_queue::HostIndex;
use crate::violation::{CheckResult, Checker, ensure};

/// The past of the member ids.
#[derive(Debug, Default)]
pub(in crate::cluster) struct IdHistory {
    /// The ids that have served clients.
    pub(in crate::cluster) served: BTreeSet<u64>,
    /// The ids whose removal a healer has asked for. That may be committed at any later time.
    pub(in crate::cluster) given_up: BTreeSet<u64>,
    /// The same for the operator.
    pub(in crate::cluster) dismissed: BTreeSet<u64>,
    /// The ids of a cluster that was restored from a snapshot.
    pub(in crate::cluster) restored: BTreeSet<u64>,
    /// Whether all founders were wiped, so that they can give themselves their first ids again.
    pub(in crate::cluster) are_founders_wiped: bool,
}

/// The other members that ran under a `CORRUPT` alarm when a round of questions began.
#[derive(Debug)]
pub(super) struct RunningSuspects {
    /// Their hosts and incarnations.
    processes: Vec<(HostIndex, u64)>,
    /// The last committed index at that time.
    committed: u64,
}

impl Cluster {
    pub(super) fn running_suspects(&self, host: HostIndex) -> RunningSuspects {
        let others =
            (0..self.hosts.len()).filter(|other| *other != host && self.is_suspect(*other));
        let processes = others.map(|other| (other, self.hosts[other].incarnation)).collect();
        RunningSuspects { processes, committed: self.committed_state.committed() }
    }

    /// Returns the ids of the suspects that still run, and are still named by an alarm.
    fn remaining_suspects(&self, suspects: &RunningSuspects) -> Vec<u64> {
        let remaining = suspects.processes.iter().filter(|(host, incarnation)| {
            self.hosts[*host].incarnation == *incarnation && self.is_suspect(*host)
        });
        remaining.map(|(host, _)| self.hosts[*host].id).collect()
    }

    fn is_suspect(&self, host: HostIndex) -> bool {
        let (machine, committed) = (&self.hosts[host], &self.committed_state);
        machine.member.is_some()
            && committed.corrupt_ids().contains(&machine.id)
            && !committed.is_removed(machine.id)
    }

    /// Checks an action before it is carried out.
    pub(super) fn check_action(
        &mut self,
        host: HostIndex,
        action: &Action,
        answers: &Answers,
        suspects: &RunningSuspects,
    ) -> CheckResult {
        self.check_addition_by_clone(host, action, answers)?;
        if matches!(action, Action::Start(Bootstrap::New { .. })) && self.may_form_again(host) {
            self.report.cases.record(Case::UnreachedFounders);
            self.ids.served.clear();
            self.is_forked = true;
            return Ok(());
        }
        let has_quorum = answers.quorum.is_ok();
        let suspect_ids = if has_quorum { self.remaining_suspects(suspects) } else { Vec::new() };
        // A late proposal can raise an alarm again after the member has seen it disarmed.
        let was_seen_disarmed = |id: &u64| {
            self.committed_state.disarmed_at.get(id).is_some_and(|at| *at > suspects.committed)
                && answers.quorum.as_ref().is_ok_and(|it| !it.corrupt.contains(&MemberId(*id)))
        };
        let has_alarm = !suspect_ids.iter().all(was_seen_disarmed);
        let healer = &self.healers[host];
        let is_twin = |other: HostIndex| {
            self.healers[other].policy.name == healer.policy.name && self.hosts[other].is_running()
        };
        let has_original = healer.is_clone && has_quorum && (0..host).any(is_twin);
        self.report.cases.record_if(has_original, Case::CloneBesideOriginal);
        let is_empty =
            |it: &Answer| it.status.as_ref().is_some_and(|it| it.state == DataState::Empty);
        let initial = healer.policy.initial_members.as_ref().map_or(usize::MAX, Vec::len);
        let all_are_empty = answers.at_urls.iter().filter(|it| is_empty(it)).count() >= initial;
        self.report.cases.record_if(healer.is_clone && all_are_empty, Case::CloneAmongEmptyMembers);
        self.report.cases.record_if(has_alarm, Case::AlarmDuringHealing);
        let check = |is_right, problem: &str| {
            let name = &healer.policy.name;
            ensure(is_right, Checker::Healing, || format!("{name} {problem}: {action:?}"))
        };
        match action {
            Action::Restart | Action::Wait(..) | Action::Refuse(_) | Action::Leave(_) => {
                return Ok(());
            }
            Action::Remove(id) => {
                let is_own = self.by_id.get(&id.0).is_none_or(|owner| *owner == host);
                check(is_own && !healer.is_clone, "removes the member of another machine")?;
                self.ids.given_up.insert(id.0);
            }
            // One that has never served may form the first cluster late, with outdated answers.
            Action::Start(Bootstrap::New { .. }) => {
                check(!healer.has_served, "forms a second cluster")?;
            }
            Action::Start(Bootstrap::Join { member_id, .. }) => {
                check(!self.ids.served.contains(member_id), "uses an id again without its data")?;
            }
            Action::AddLearner | Action::Update(_) | Action::StartAsAdded(_) => {}
        }
        self.report.cases.record_if(!suspect_ids.is_empty(), Case::HealingBetweenAlarms);
        let starts = matches!(action, Action::Start(_));
        check(!(starts && healer.is_clone), "is a clone, and starts with the id of its original")?;
        check(!healer.is_dismissed, "was removed by an operator, and comes back")?;
        check(!has_alarm, "heals while a CORRUPT alarm names a member that runs")
    }

    /// Returns whether a wiped founder has had no sign of its former cluster.
    fn may_form_again(&self, host: HostIndex) -> bool {
        let mut callers = self.healers[host].process.iter().flat_map(|it| &it.strangers);
        self.ids.are_founders_wiped
            && !self.healers[host].is_clone
            && !callers.any(|caller| self.healers[*caller].is_settled)
    }

    /// Checks that a clone that has seen its original does not add it again. One that has not seen
    /// it is like any new machine with `--join`, so it takes an operator's removal back.
    fn check_addition_by_clone(
        &mut self,
        host: HostIndex,
        action: &Action,
        answers: &Answers,
    ) -> CheckResult {
        let urls = self.healers[host].policy.peer_urls.clone();
        let is_listed = answers.quorum.as_ref().is_ok_and(|it| it.list.member_at(&urls).is_some());
        self.process(host).has_seen_entry |= is_listed;
        if !self.healers[host].is_clone || *action != Action::AddLearner {
            return Ok(());
        }
        let original = self.healers.iter().position(|healer| healer.policy.peer_urls == urls);
        if let Some(original) = original.filter(|at| self.healers[*at].is_dismissed) {
            self.expect_return(original);
        }
        ensure(!self.process(host).has_seen_entry, Checker::Healing, || {
            format!("a clone adds the removed member at {urls:?} again")
        })
    }

    /// Checks a member that takes a role.
    pub(super) fn check_role(&self, host: HostIndex, is_learner: bool) -> CheckResult {
        let healer = &self.healers[host];
        let is_kept = healer.is_learner.is_none_or(|before| before == is_learner);
        ensure(is_kept || healer.may_need_operator || self.is_forked, Checker::Healing, || {
            let members = self.committed_state.members();
            format!(
                "{:x} changes its role: {}, {members:?}",
                self.hosts[host].id,
                healer.describe()
            )
        })
    }

    /// Notes to which id the files of a member that has started belong.
    pub(in crate::cluster) fn note_started_id(&mut self, host: HostIndex) {
        let Some(healer) = self.healers.get_mut(host) else { return };
        let id = self.hosts[host].id;
        if healer.files_id.replace(id) != Some(id) && !self.ids.served.contains(&id) {
            // An id that has never served may start again on an empty disk.
            self.committed_state.raft.forget_votes(id);
        }
    }

    /// Checks that a member that reports a rollback has lost data.
    pub(super) fn check_rollback(&self, host: HostIndex) -> CheckResult {
        let id = self.hosts[host].id;
        ensure(self.healers[host].has_lost_data || self.is_forked, Checker::Healing, || {
            format!("{id:x} reports a rollback, but has lost nothing")
        })
    }

    /// Checks a decision that may have moved the files of a member aside.
    pub(super) fn check_moved_files(&mut self, host: HostIndex, had_files: bool) -> CheckResult {
        let machine = &self.hosts[host];
        if !had_files || machine.has_member_files() || machine.disk.is_off() {
            return Ok(());
        }
        // The committed state does not follow a second history.
        let is_asked_for = |id| self.ids.given_up.contains(&id) || self.ids.dismissed.contains(&id);
        let is_intact = |id| self.ids.served.contains(&id) && !self.healers[host].has_damaged_files;
        let is_removed = |id| {
            self.committed_state.is_removed(id)
                || (self.is_forked && (is_asked_for(id) || !is_intact(id)))
        };
        let id = self.healers[host].files_id;
        ensure(id.is_none_or(is_removed), Checker::Healing, || {
            format!("the files of {id:x?} were moved before a quorum has removed it")
        })?;
        self.check_old_copy(host, true)
    }

    pub(super) fn check_old_copy(&self, host: HostIndex, is_expected: bool) -> CheckResult {
        let machine = &self.hosts[host];
        let is_kept = !is_expected || machine.has_old_copy() || machine.disk.is_off();
        ensure(is_kept, Checker::Healing, || format!("host {host} has no copy of its old files"))
    }

    /// Checks that a member is right to exit after its removal.
    pub(super) fn check_exit_after_removal(
        &self,
        host: HostIndex,
        answers: &Answers,
    ) -> CheckResult {
        let (healer, id) = (&self.healers[host], self.hosts[host].id);
        if healer.is_dismissed || self.ids.dismissed.contains(&id) || self.is_forked {
            return Ok(());
        }
        ensure(self.ids.given_up.contains(&id), Checker::Healing, || {
            format!("{id:x} was removed, and nobody has asked for that")
        })?;
        let is_successor = |MemberId(other): MemberId| {
            other != id && self.by_id.get(&other) == Some(&host) && self.ids.served.contains(&other)
        };
        let lists: Vec<_> = match &answers.quorum {
            Ok(quorum) => vec![&quorum.list],
            Err(_) => answers.at_urls.iter().flat_map(|answer| &answer.list).collect(),
        };
        let mut listed = lists.iter().flat_map(|list| &list.members).filter(|it| it.is_started());
        let is_replaced = listed.any(|member| is_successor(member.id));
        ensure(!is_replaced, Checker::Healing, || {
            format!("{id:x} has found its id replaced, and does not join again")
        })
    }

    /// Checks the exit of a process that has refused to go on.
    pub(in crate::cluster) fn check_refusal(
        &self,
        host: HostIndex,
        answers: &Answers,
    ) -> CheckResult {
        let healer = &self.healers[host];
        let is_unlisted = answers
            .quorum
            .as_ref()
            .is_ok_and(|quorum| quorum.list.member_at(&healer.policy.peer_urls).is_none());
        let may_not_replace = !self.common.rejoin.is_automatic
            && (healer.is_clone || healer.missing_volume.is_some());
        let has_lost_place = healer.is_clone || healer.is_dismissed || healer.may_need_operator;
        ensure(may_not_replace || is_unlisted && has_lost_place, Checker::Healing, || {
            format!("{} exits: {}", healer.policy.name, healer.reason)
        })
    }

    /// Returns whether each machine serves in its role, and the cluster lists no other member.
    pub(in crate::cluster) fn is_whole(&self) -> bool {
        let committed = &self.committed_state;
        let is_wanted = |at: &HostIndex| {
            let is_removed =
                self.healers[*at].is_dismissed && committed.is_removed(self.hosts[*at].id);
            !self.healers[*at].is_clone && !is_removed
        };
        let wanted: Vec<HostIndex> = (0..self.hosts.len()).filter(is_wanted).collect();
        let list = committed.members();
        let is_settled = |at: &HostIndex| {
            let (healer, id) = (&self.healers[*at], self.hosts[*at].id);
            let is_learner = healer.is_learner == Some(true);
            let has_role =
                list.iter().any(|member| member.id.0 == id && member.is_learner == is_learner);
            has_role && healer.is_settled && healer.serves() && healer.missing_volume.is_none()
        };
        list.len() == wanted.len()
            && wanted.iter().all(is_settled)
            && committed.corrupt_ids().is_empty()
    }
}
