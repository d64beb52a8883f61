//! The step of a member for which no quorum has confirmed a member list. It has rule 3.

use pintle_state::Member;

use super::{Action, Decision, Round, Step};
use crate::Bootstrap;
use crate::supervisor::rejoin::answers::{Answer, DataState, MemberList, PeerStatus};
use crate::supervisor::rejoin::marker::Marker;

impl Round<'_> {
    pub(super) fn without_quorum(&self, reason: &str) -> Decision {
        if let Some((entry, list)) = self.needed_voter() {
            self.check_may_join(list)?;
            return Ok(self.start_as(entry, list));
        }
        if let Some((entry, list)) = self.added_entry() {
            self.check_may_join(list)?;
            return Ok(Step::Act(Action::StartAsAdded(entry.id)));
        }
        // A member that was started to come back keeps waiting for a place. So does one with
        // `--force-new-cluster`, which a start would carry out.
        if self.local.is_removal_void && !self.local.is_wanted && !self.local.is_forced {
            return Err(Action::Restart);
        }
        let own_id = self.local.marker.and_then(|marker| marker.cluster_id);
        let serving = || self.answers.lists().filter(|list| list.has_served());
        if serving().all(|list| Some(list.cluster_id) != own_id) {
            serving().try_for_each(|list| self.check_cluster_id(list))?;
        }
        let (Some(members), None) = (&self.policy.initial_members, self.local.marker) else {
            return Err(Action::wait(format!("{reason}{}", self.advice())));
        };
        let obstacle = self.policy.obstacle_to_forming.clone();
        let sign = self.check_no_cluster(members, reason).err();
        let reasons: Vec<_> = obstacle.into_iter().chain(sign).collect();
        if !reasons.is_empty() {
            return Err(Action::wait(reasons.join("; ")));
        }
        Ok(Step::Act(Action::Start(Bootstrap::New { members: members.clone() })))
    }

    /// Checks that there is no sign of a cluster with these initial members.
    fn check_no_cluster(&self, members: &[Member], no_quorum: &str) -> Result<(), String> {
        if let Some(url) = self.answers.stranger_with_data() {
            return Err(format!(
                "a member at {url:?} has called this one, so a cluster exists. To join it, start \
                 this member with --join and that URL. If it has lost its quorum, see `pintle \
                 recover`. To give it up, stop all of its members, then restart this one"
            ));
        }
        let advice = self.advice();
        let mut silent = Vec::new();
        for member in members.iter().filter(|member| member.name != self.policy.name) {
            let mut answers = self.answers.at(&member.peer_urls).peekable();
            if answers.peek().is_none() {
                silent.push(member.name.as_str());
            } else if let Some(objection) =
                answers.find_map(|answer| self.objection(answer, no_quorum))
            {
                return Err(format!("{} {objection}{advice}", member.name));
            }
        }
        if !silent.is_empty() {
            silent.sort_unstable();
            let names = silent.join(", ");
            return Err(format!("no answer from {names}, which may have data: start them{advice}"));
        }
        // The others may all have lost their data, and wait for the original of this machine.
        let is_found = self.answers.is_asked_by_others || !self.answers.stream_requests.is_empty();
        if members.len() > 1 && !is_found {
            return Err(format!(
                "all initial members are empty, but none has reached this one at {}. If this \
                 machine is a copy of another one, give it its own --name and URLs",
                self.policy.peer_urls.join(",")
            ));
        }
        let mut statuses =
            members.iter().filter_map(|member| self.answers.status_at(&member.peer_urls));
        let listens = |status: &PeerStatus| {
            status.state == DataState::Listening && status.process_id != self.policy.process_id
        };
        if !self.local.has_listened || statuses.any(listens) {
            return Err("the initial members listen for calls of an existing cluster".to_owned());
        }
        Ok(())
    }

    /// Returns the remedy for a lost quorum, unless the answers show that none is lost.
    fn advice(&self) -> &'static str {
        let has_quorum = self.answers.lists().any(|list| self.answers.show_quorum_of(list));
        let has_no_data = |member: &Member| {
            let mut statuses = self.answers.at(&member.peer_urls).flat_map(|answer| &answer.status);
            statuses.any(|status| status.state != DataState::Member)
        };
        let initial = self.policy.initial_members.as_ref();
        if has_quorum || initial.is_some_and(|members| members.iter().all(has_no_data)) {
            return "";
        }
        if self.local.is_removed {
            return ". This member was removed. If it has replaced itself on another disk since, \
                    and the others need its vote, start it with that disk. If a member was forced \
                    by mistake, wipe that one and restart this one";
        }
        let mut entries =
            self.answers.lists().flat_map(|list| list.member_at(&self.policy.peer_urls));
        let is_unused_voter = entries.any(|entry| !entry.is_learner && !entry.is_started());
        if is_unused_voter || self.local.unserved_id.is_some() {
            return ". If this member was added or promoted by hand, the others need its vote, and \
                    it has never run on another disk, start it once with the state existing, and \
                    without --join, --auto-rejoin and --rejoin-if-removed";
        }
        ". Only if most members have lost their data for good, see `pintle recover`"
    }

    /// Returns the own entry if this member is a voter that has never served, so that the others
    /// may have no quorum without it.
    ///
    /// It starts with its log, as in etcd. Without one, it must be the second voter: only then has
    /// the first one every committed entry. The first one need not reach it, so a copy of its
    /// machine can take the id too, as with etcd.
    fn needed_voter(&self) -> Option<(&Member, &MemberList)> {
        let retired = self.local.marker.and_then(Marker::retired);
        if retired.is_some() && self.local.has_files {
            return None;
        }
        let own_urls = &self.policy.peer_urls;
        self.answers.at_urls.iter().find_map(|answer| {
            let list = answer.list.as_ref().filter(|list| list.has_served())?;
            let entry = list.member_at(own_urls).filter(|entry| !entry.is_learner)?;
            let is_from_voter = list.voters().any(|voter| voter.peer_urls.contains(&answer.url));
            let mut entries = self.answers.lists().filter_map(|list| list.member_at(own_urls));
            let has_served =
                entries.any(|member| member.id == entry.id && !member.client_urls.is_empty());
            let is_second = list.voters().count() == 2;
            let has_its_entries = self.local.unserved_id.map_or(is_second, |id| id == entry.id.0);
            let is_new = retired.is_none_or(|loss| loss.id != Some(entry.id.0));
            (is_from_voter && is_new && !has_served && has_its_entries).then_some((entry, list))
        })
    }

    /// Returns the own entry if an operator has added this empty member in etcd's way, so that it
    /// need not reach the client URLs of the others.
    ///
    /// No list may show that the entry has started. A quorum of the other voters must have sent
    /// their lists, and must look for the member at this very process.
    fn added_entry(&self) -> Option<(&Member, &MemberList)> {
        if !self.policy.keeps_added_role || self.local.marker.is_some() || self.local.has_files {
            return None;
        }
        let lists = self.answers.lists().filter(|list| list.has_served());
        let mut entries =
            lists.filter_map(|list| Some((list.member_at(&self.policy.peer_urls)?, list)));
        let (entry, list) = entries.next()?;
        let is_unused = !entry.is_started() && entries.all(|(other, _)| other == entry);
        let is_awaited =
            self.answers.show_quorum_of(list) && self.answers.check_reached(list, entry).is_ok();
        (is_unused && is_awaited).then_some((entry, list))
    }

    /// Returns the reason why an initial member keeps this one from forming the cluster.
    fn objection(&self, answer: &Answer, no_quorum: &str) -> Option<String> {
        let (state, cluster_id, has_keys) = match (&answer.status, &answer.list) {
            (Some(status), _) => (status.state, status.cluster_id, status.has_keys),
            // A member of etcd that has just been added lists nobody.
            (None, Some(list)) if !list.has_served() && !list.members.is_empty() => {
                (DataState::Fresh, Some(list.cluster_id), false)
            }
            (None, _) => (DataState::Member, None, true),
        };
        if state == DataState::Member {
            Some(format!("belongs to a cluster, but {no_quorum}"))
        } else if has_keys && !self.policy.restores_snapshot {
            Some("was restored from a snapshot: restore this member from it, too".to_owned())
        } else if cluster_id.is_some_and(|id| Some(id) != self.policy.initial_cluster_id()) {
            let options = "--initial-cluster, --initial-cluster-token, and --initial-snapshot \
                           or --initial-backup, and no --backup-url whose content differs \
                           between them";
            Some(format!("forms another cluster: give all members the same {options}"))
        } else {
            None
        }
    }
}
