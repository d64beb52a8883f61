use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Attributes, Member};
use crate::go_json;
use crate::{MemberId, Version};

/// The members, the removed member ids, the cluster version and the state of a downgrade.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Membership {
    members: BTreeMap<MemberId, Member>,
    removed: BTreeSet<MemberId>,
    cluster_version: Option<Version>,
    downgrade: Downgrade,
}

/// The state of a downgrade. When it is disabled, there is no target version.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Downgrade {
    /// The version to downgrade to, such as `3.6.0`; empty if disabled.
    #[serde(default, rename = "target-version")]
    pub target_version: String,
    /// Whether a downgrade is in progress.
    #[serde(default)]
    pub enabled: bool,
}

impl Downgrade {
    /// Encodes the record for the `cluster` bucket.
    pub(crate) fn to_json(&self) -> Vec<u8> {
        go_json::to_vec(self)
    }
}

impl Membership {
    /// Creates a membership, for example for the snapshot of a new cluster.
    pub fn new(
        members: impl IntoIterator<Item = Member>,
        removed: impl IntoIterator<Item = MemberId>,
        cluster_version: Option<Version>,
    ) -> Self {
        Self {
            members: members.into_iter().map(|member| (member.id, member)).collect(),
            removed: removed.into_iter().collect(),
            cluster_version,
            downgrade: Downgrade::default(),
        }
    }

    /// Returns all members by ascending id.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// Returns a member.
    pub fn member(&self, id: MemberId) -> Option<&Member> {
        self.members.get(&id)
    }

    /// Returns the ids of removed members in ascending order. They can never be used again.
    pub fn removed(&self) -> impl Iterator<Item = MemberId> {
        self.removed.iter().copied()
    }

    /// Returns whether a member with this id was removed.
    pub fn is_removed(&self, id: MemberId) -> bool {
        self.removed.contains(&id)
    }

    /// Returns the voters by ascending id.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members().filter(|member| !member.is_learner)
    }

    /// Returns the learners by ascending id.
    pub fn learners(&self) -> impl Iterator<Item = &Member> {
        self.members().filter(|member| member.is_learner)
    }

    /// Returns whether a voter can be added without losing the quorum: a majority of the voters,
    /// including the new one, must have started. A cluster of one member can always grow, so that
    /// it can be rebuilt from its last member.
    pub fn is_ready_to_add_voter(&self) -> bool {
        let (voters, started) = (self.voters().count() + 1, self.started_voters());
        (started == 1 && voters == 2) || started > voters / 2
    }

    /// Returns whether this voter can be removed without losing the quorum: a majority of the
    /// remaining voters must have started. So the last voter cannot be removed.
    pub fn is_ready_to_remove_voter(&self, id: MemberId) -> bool {
        let rest = || self.voters().filter(|voter| voter.id != id);
        rest().filter(|voter| voter.is_started()).count() > rest().count() / 2
    }

    /// Returns whether a learner can be promoted without losing the quorum. The learner counts as
    /// started.
    pub fn is_ready_to_promote_learner(&self) -> bool {
        self.started_voters() + 1 > self.voters().count().div_ceil(2)
    }

    fn started_voters(&self) -> usize {
        self.voters().filter(|voter| voter.is_started()).count()
    }

    /// Returns the cluster version, or `None` before the first leader has set it.
    pub fn cluster_version(&self) -> Option<Version> {
        self.cluster_version
    }

    /// Returns the state of a downgrade.
    pub fn downgrade(&self) -> &Downgrade {
        &self.downgrade
    }

    pub(crate) fn set_cluster_version(&mut self, version: Version) -> Option<Version> {
        self.cluster_version.replace(version)
    }

    pub(crate) fn set_downgrade(&mut self, downgrade: Downgrade) {
        self.downgrade = downgrade;
    }

    pub(crate) fn insert(&mut self, member: Member) {
        self.members.insert(member.id, member);
    }

    pub(crate) fn remove(&mut self, id: MemberId) {
        self.members.remove(&id);
        self.removed.insert(id);
    }

    /// Removes a member that never belonged to this cluster. Its id may be used again.
    pub(crate) fn forget(&mut self, id: MemberId) {
        self.members.remove(&id);
    }

    /// Changes a member and returns a copy of it, or `None` if it does not exist.
    pub(crate) fn edit(
        &mut self,
        id: MemberId,
        change: impl FnOnce(&mut Member),
    ) -> Option<Member> {
        let member = self.members.get_mut(&id)?;
        change(member);
        Some(member.clone())
    }

    /// Sets the attributes that a member published. Returns `None` if the member does not exist.
    pub(crate) fn set_attributes(
        &mut self,
        id: MemberId,
        attributes: Attributes,
    ) -> Option<Member> {
        self.edit(id, |member| {
            member.name = attributes.name;
            member.client_urls = attributes.client_urls;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_listed_by_unsigned_id() {
        let ids = [u64::MAX, 1, 1 << 63];
        let members = ids.map(|id| Member { id: MemberId(id), ..Member::default() });
        let membership = Membership::new(members, [], None);
        let listed: Vec<u64> = membership.members().map(|member| member.id.0).collect();
        assert_eq!(listed, [1, 1 << 63, u64::MAX]);
    }

    /// Returns a cluster of voters, of which the first `started` have a name, and a learner.
    fn cluster(voters: u64, started: u64) -> Membership {
        let voters = (1..=voters).map(|id| {
            let name = if id <= started { format!("m{id}") } else { String::new() };
            Member { id: MemberId(id), name, ..Member::default() }
        });
        let learner = Member { id: MemberId(99), is_learner: true, ..Member::default() };
        Membership::new(voters.chain([learner]), [], None)
    }

    #[test]
    fn adding_a_voter_needs_a_started_quorum_of_the_new_cluster() {
        let may = |voters, started| cluster(voters, started).is_ready_to_add_voter();
        assert!(may(1, 1), "a cluster of one member can grow");
        assert!(!may(2, 1) && may(2, 2));
        assert!(!may(3, 2) && may(3, 3));
        assert!(!may(4, 2) && may(4, 3));
        assert!(!may(1, 0));
    }

    #[test]
    fn removing_a_voter_needs_a_started_quorum_of_the_remaining_voters() {
        let may =
            |voters, started, id| cluster(voters, started).is_ready_to_remove_voter(MemberId(id));
        assert!(!may(1, 1, 1), "the last voter cannot be removed");
        assert!(may(2, 1, 2) && !may(2, 1, 1));
        assert!(may(3, 2, 3) && !may(3, 2, 1));
        assert!(may(5, 3, 5) && !may(5, 3, 1));
    }

    #[test]
    fn promoting_a_learner_needs_a_started_quorum_of_the_new_voters() {
        let may = |voters, started| cluster(voters, started).is_ready_to_promote_learner();
        assert!(may(1, 1) && !may(1, 0));
        assert!(may(2, 1) && !may(2, 0));
        assert!(may(3, 2) && !may(3, 1));
        assert!(may(4, 2) && !may(4, 1));
    }

    #[test]
    fn downgrade_json_has_the_target_first() {
        assert_eq!(Downgrade::default().to_json(), br#"{"target-version":"","enabled":false}"#);
        let on = Downgrade { target_version: "3.6.0".into(), enabled: true };
        assert_eq!(on.to_json(), br#"{"target-version":"3.6.0","enabled":true}"#);
    }
}
