//! The checks of a member that someone else has removed. They are the rules 1 and 2.
//!
//! A cluster has all data of a member unless `--force-new-cluster` or a restore has come between
//! them. A restore forgets the removed ids. A forced cluster keeps only one of the former ids. So
//! the proof is that the cluster knows of the removal, and that two members that the old files
//! list are still in it. One is enough if it has seen a quorum commit this removal.
//!
//! The ids of founders prove nothing if the cluster was formed a second time, so no member may
//! have recorded another founding.

use pintle_state::{Member, MemberId};

use super::{Action, Round, WaitKind};
use crate::storage::founding::Founding;
use crate::supervisor::rejoin::answers::{MemberList, Quorum};
use crate::supervisor::rejoin::marker::{Loss, Marker, Stage};

/// The content of the readable db file of a member that has served.
#[derive(Debug)]
pub(crate) struct OldData {
    pub(crate) members: MemberList,
    pub(crate) revision: i64,
    pub(crate) has_another_history: bool,
}

impl Round<'_> {
    /// Checks that the founders have not formed another cluster with the ids in this member's
    /// files. If they have, the member exits, and so can start again once their disks are back.
    pub(super) fn check_same_founding(&self) -> Result<(), Action> {
        let Some(Marker { stage: Stage::Lost(loss), .. }) = self.local.marker else {
            return Ok(());
        };
        let own = self.local.founding.as_ref();
        // Files that have served without a record are from etcd, or from an earlier build. They
        // contradict a founding only if that has their id.
        let has_served = self.local.old_data.is_some_and(|old| old.members.has_served());
        let served_id = loss.id.filter(|_| has_served);
        let founder_ids = own.map_or(served_id.as_slice(), |own| &own.member_ids);
        let is_other = |theirs: &Founding| {
            Some(theirs) != own && founder_ids.iter().any(|id| theirs.member_ids.contains(id))
        };
        let may_be_member = |url: &String| match &self.answers.quorum {
            Ok(quorum) => quorum.list.member_at(std::slice::from_ref(url)).is_some(),
            Err(_) => true,
        };
        let mut foundings = self.answers.at_urls.iter().filter_map(|answer| {
            // A later member can have a record that the founders lack, because they ran etcd.
            let counts = own.is_some() && may_be_member(&answer.url);
            let status = answer.status.as_ref().filter(|status| status.is_founder || counts)?;
            Some((&answer.url, status.founding.as_ref()?))
        });
        match foundings.find(|(_, theirs)| is_other(theirs)).filter(|_| self.local.has_files) {
            Some((url, _)) => Err(Action::Refuse(format!(
                "the files of this member might not be from the cluster at {url}, which seems to \
                 have been formed or restored with the same ids. If the others have started \
                 without their volumes, bring these back. To give the files up instead, move the \
                 data directory and any --wal-dir away, or in Kubernetes delete its claim and its \
                 pod"
            ))),
            None => Ok(()),
        }
    }

    /// Checks that a member that cannot use its id has an entry in the cluster, or is wanted back.
    pub(super) fn check_wanted(&self) -> Result<(), Action> {
        let Some(Marker { stage: Stage::Lost(loss), cluster_id, .. }) = self.local.marker else {
            return Ok(());
        };
        let is_later = |list: &&MemberList| {
            self.local.is_removed && loss.id.is_some_and(|id| !list.has(MemberId(id)))
        };
        let mut lists: Vec<_> = match &self.answers.quorum {
            Ok(quorum) => vec![&quorum.list],
            Err(_) => self.answers.lists().filter(is_later).collect(),
        };
        lists.retain(|list| list.has_served() && cluster_id.is_none_or(|id| id == list.cluster_id));
        let is_own = |entry: &Member| match entry.is_started() {
            true => entry.name == self.policy.name || !self.local.is_removed,
            // An operator who adds a voter, as with etcd, is about to empty the data directory.
            false => entry.is_learner || !self.local.is_removed,
        };
        let mut entries = lists.iter().filter_map(|list| list.member_at(&self.policy.peer_urls));
        if self.local.is_wanted || lists.is_empty() || entries.any(is_own) {
            return Ok(());
        }
        let urls = self.policy.peer_urls.join(",");
        let reason = format!(
            "this member stays out: {}, and the cluster has no learner for it at {urls}. If \
             nobody has meant to remove it, look for --force-new-cluster on the others, and keep \
             its files. To bring it back, run `pintle member add {} --learner \
             --peer-urls={urls}`, or in Kubernetes delete its pod. If you have added it as a \
             voter, move its files away. If it is a copy, see `pintle recover` instead",
            loss.reason, self.policy.name
        );
        Err(match (self.local.may_return, self.local.is_removed) {
            // A supervisor would start it again, which this option takes as a wish for its return.
            (true, _) => Action::Wait(WaitKind::StaysOut, reason),
            (false, true) => Action::Leave(reason),
            (false, false) => Action::Refuse(reason),
        })
    }

    /// Checks that a removed member would return to the cluster that its options name, if they name
    /// one. The files of a staging copy lead to production.
    pub(super) fn check_options_lead_to(&self, list: &MemberList) -> Result<(), Action> {
        let given = &self.policy.given_urls;
        let statuses = self.answers.at(given).flat_map(|answer| &answer.status);
        let processes: Vec<_> = statuses.map(|status| status.process_id).collect();
        let is_named = |member: &Member| {
            let status = self.answers.status_at(&member.peer_urls);
            member.peer_urls.iter().chain(&member.client_urls).any(|url| given.contains(url))
                || status.is_some_and(|status| processes.contains(&status.process_id))
        };
        let names_nobody = given.iter().all(|url| self.policy.peer_urls.contains(url));
        if names_nobody || list.members.iter().any(is_named) {
            return Ok(());
        }
        Err(Action::wait(
            "the files of this member are from a cluster that its options do not name. If they are \
             a copy, see `pintle recover`. Otherwise set --join to a peer URL of that cluster"
                .to_owned(),
        ))
    }

    /// Checks that a db file that can still be read does not contradict the cluster.
    pub(super) fn check_cluster_is_newer(&self, quorum: &Quorum) -> Result<(), Action> {
        match self.local.old_data {
            Some(old) if old.has_another_history || old.revision > quorum.revision => {
                Err(keeps_files(
                    WaitKind::KeepsFiles,
                    "the cluster has an older revision or another history",
                ))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the cluster has everything that is in the files of this member.
    pub(super) fn check_cluster_has_data(
        &self,
        loss: &Loss,
        quorum: &Quorum,
    ) -> Result<(), Action> {
        let mut of_voters =
            quorum.list.voters().flat_map(|voter| self.answers.at(&voter.peer_urls));
        if loss.id.is_some() && !of_voters.any(|answer| answer.knows_removal) {
            return Err(keeps_files(WaitKind::KeepsFiles, "no voter knows of its removal"));
        }
        self.check_cluster_is_newer(quorum)?;
        let Some(old) = self.local.old_data else { return Ok(()) };
        let is_known = |member: &&Member| old.members.has(member.id);
        let is_proven = match quorum.list.members.iter().filter(is_known).collect::<Vec<_>>()[..] {
            [] => false,
            [witness] => {
                let status = self.answers.status_at(&witness.peer_urls);
                status.zip(loss.id).is_some_and(|(status, id)| status.removed_ids.contains(&id))
            }
            _ => true,
        };
        match is_proven {
            true => Ok(()),
            false => Err(keeps_files(
                WaitKind::MayBeForcedOut,
                "it may have been removed by --force-new-cluster",
            )),
        }
    }
}

fn keeps_files(kind: WaitKind, cause: &str) -> Action {
    let reason = format!(
        "this member keeps its files, which may have writes that the cluster lacks: {cause}. To \
         keep these writes, see `pintle recover`. To give them up, move its data directory and \
         any --wal-dir away and start it with --join, or in Kubernetes delete its claim and its pod"
    );
    Action::Wait(kind, reason)
}
