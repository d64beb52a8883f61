use pintle_proto::raftpb::{ConfChange, ConfChangeType};

use super::{ConfChangeContext, Member, Membership, RaftAttributes};
use crate::{MemberId, Rejected};

/// The type of a conf change entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfChangeKind {
    /// Adds a voter or promotes a learner.
    AddNode,
    /// Removes a member.
    RemoveNode,
    /// Updates the peer URLs of a member.
    UpdateNode,
    /// Adds a learner.
    AddLearnerNode,
}

impl ConfChangeKind {
    /// Returns the type of a conf change, or `None` if this version does not support it.
    pub(crate) fn of(change: &ConfChange) -> Option<Self> {
        Some(match ConfChangeType::try_from(change.r#type.unwrap_or_default()).ok()? {
            ConfChangeType::ConfChangeAddNode => Self::AddNode,
            ConfChangeType::ConfChangeRemoveNode => Self::RemoveNode,
            ConfChangeType::ConfChangeUpdateNode => Self::UpdateNode,
            ConfChangeType::ConfChangeAddLearnerNode => Self::AddLearnerNode,
        })
    }
}

/// A conf change that is valid for the current membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a member.
    Add(Member),
    /// Promotes a learner to a voter.
    Promote(MemberId),
    /// Removes a member. Its id can never be used again.
    Remove(MemberId),
    /// Changes the peer URLs of a member.
    Update(MemberId, Vec<String>),
}

/// The reason why a conf change is invalid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ConfChangeError {
    /// The change does not fit the current membership. This is a regular result.
    Rejected(Rejected),
    /// The entry cannot be decoded. This is a fatal error on every member.
    Malformed(String),
}

impl From<Rejected> for ConfChangeError {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(rejected)
    }
}

impl Membership {
    /// Checks a conf change in etcd's order: first whether the id was removed, then the rules of
    /// the type. `max_learners` applies only if the change records no limit.
    pub(crate) fn check_change(
        &self,
        kind: ConfChangeKind,
        id: MemberId,
        context: &[u8],
        max_learners: usize,
    ) -> Result<MemberChange, ConfChangeError> {
        if self.is_removed(id) {
            return Err(Rejected::MemberIdRemoved.into());
        }
        match kind {
            ConfChangeKind::AddNode | ConfChangeKind::AddLearnerNode => {
                let context = ConfChangeContext::from_json(context)
                    .map_err(|error| ConfChangeError::Malformed(error.to_string()))?;
                let change = if context.is_promote {
                    self.check_promote(id)?
                } else {
                    let max_learners = context.max_learners.unwrap_or(max_learners);
                    self.check_add(kind, id, &context.member, max_learners)?
                };
                check_same_id(id, context.member.id)?;
                Ok(change)
            }
            ConfChangeKind::RemoveNode => {
                self.member(id).ok_or(Rejected::MemberNotFound)?;
                Ok(MemberChange::Remove(id))
            }
            ConfChangeKind::UpdateNode => {
                self.member(id).ok_or(Rejected::MemberNotFound)?;
                let member = Member::from_json(context)
                    .map_err(|error| ConfChangeError::Malformed(error.to_string()))?;
                self.check_urls_free(&member.peer_urls, Some(id))?;
                check_same_id(id, member.id)?;
                Ok(MemberChange::Update(id, member.peer_urls))
            }
        }
    }

    fn check_promote(&self, id: MemberId) -> Result<MemberChange, Rejected> {
        let member = self.member(id).ok_or(Rejected::MemberNotFound)?;
        if member.is_learner {
            Ok(MemberChange::Promote(id))
        } else {
            Err(Rejected::MemberNotLearner)
        }
    }

    fn check_add(
        &self,
        kind: ConfChangeKind,
        id: MemberId,
        member: &Member,
        max_learners: usize,
    ) -> Result<MemberChange, Rejected> {
        if self.member(id).is_some() {
            return Err(Rejected::MemberIdExists);
        }
        self.check_urls_free(&member.peer_urls, None)?;
        let learners = self.members().filter(|member| member.is_learner).count();
        let adds_learner = kind == ConfChangeKind::AddLearnerNode && member.is_learner;
        if adds_learner && learners + 1 > max_learners {
            return Err(Rejected::TooManyLearners);
        }
        Ok(MemberChange::Add(member.clone()))
    }

    fn check_urls_free(&self, urls: &[String], but: Option<MemberId>) -> Result<(), Rejected> {
        let others = self.members().filter(|member| Some(member.id) != but);
        let taken = others.flat_map(|member| &member.peer_urls).any(|url| urls.contains(url));
        if taken { Err(Rejected::PeerUrlExists) } else { Ok(()) }
    }

    /// Applies a checked change. Returns the changed member, or `None` if it was removed.
    pub fn apply_change(&mut self, change: &MemberChange) -> Option<Member> {
        match change {
            MemberChange::Add(member) => {
                self.insert(member.clone());
                Some(member.clone())
            }
            MemberChange::Promote(id) => self.edit(*id, |member| member.is_learner = false),
            MemberChange::Update(id, urls) => {
                self.edit(*id, |member| member.peer_urls.clone_from(urls))
            }
            MemberChange::Remove(id) => {
                self.remove(*id);
                None
            }
        }
    }
}

fn check_same_id(entry: MemberId, context: MemberId) -> Result<(), ConfChangeError> {
    if entry == context {
        return Ok(());
    }
    Err(ConfChangeError::Malformed(format!(
        "member {context} in the context of a change of {entry}"
    )))
}

impl From<&Member> for RaftAttributes {
    fn from(member: &Member) -> Self {
        Self { peer_urls: member.peer_urls.clone(), is_learner: member.is_learner }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, is_learner: bool) -> Member {
        Member {
            id: MemberId(id),
            peer_urls: vec![format!("http://m{id}:2380")],
            is_learner,
            name: format!("m{id}"),
            client_urls: vec![],
        }
    }

    fn membership() -> Membership {
        Membership::new([member(1, false), member(2, true)], [MemberId(9)], None)
    }

    fn check(
        kind: ConfChangeKind,
        id: u64,
        context: &str,
    ) -> Result<MemberChange, ConfChangeError> {
        membership().check_change(kind, MemberId(id), context.as_bytes(), 1)
    }

    #[test]
    fn rejects_invalid_conf_changes_of_each_kind() {
        use ConfChangeKind::{AddLearnerNode, AddNode, RemoveNode, UpdateNode};
        let cases = [
            (AddNode, 9, r#"{"id":9}"#, Rejected::MemberIdRemoved),
            (RemoveNode, 9, "", Rejected::MemberIdRemoved),
            (AddNode, 1, r#"{"id":1,"peerURLs":["http://x:1"]}"#, Rejected::MemberIdExists),
            (AddNode, 3, r#"{"id":3,"peerURLs":["http://m2:2380"]}"#, Rejected::PeerUrlExists),
            (
                AddLearnerNode,
                3,
                r#"{"id":3,"peerURLs":["http://x:1"],"isLearner":true}"#,
                Rejected::TooManyLearners,
            ),
            (AddNode, 3, r#"{"id":3,"peerURLs":null,"isPromote":true}"#, Rejected::MemberNotFound),
            (
                AddNode,
                1,
                r#"{"id":1,"peerURLs":null,"isPromote":true}"#,
                Rejected::MemberNotLearner,
            ),
            (RemoveNode, 3, "", Rejected::MemberNotFound),
            (UpdateNode, 3, r#"{"id":3}"#, Rejected::MemberNotFound),
            (UpdateNode, 1, r#"{"id":1,"peerURLs":["http://m2:2380"]}"#, Rejected::PeerUrlExists),
        ];
        for (kind, id, context, rejected) in cases {
            assert_eq!(
                check(kind, id, context),
                Err(ConfChangeError::Rejected(rejected)),
                "{context}"
            );
        }
    }

    #[test]
    fn a_recorded_limit_of_learners_decides_instead_of_the_option() {
        for (recorded, option, is_accepted) in [(2, 1, true), (1, 2, false)] {
            let context = format!(r#"{{"id":3,"isLearner":true,"maxLearners":{recorded}}}"#);
            let kind = ConfChangeKind::AddLearnerNode;
            let checked = membership().check_change(kind, MemberId(3), context.as_bytes(), option);
            assert_eq!(checked.is_ok(), is_accepted, "{checked:?}");
        }
    }

    #[test]
    fn accepted_changes_affect_only_the_given_fields() {
        let mut membership = membership();
        let mut change = |kind, id, context: &str| {
            let change = membership
                .check_change(kind, MemberId(id), context.as_bytes(), 1)
                .expect("a valid change");
            membership.apply_change(&change)
        };
        let promoted = change(ConfChangeKind::AddNode, 2, r#"{"id":2,"isPromote":true}"#);
        assert_eq!(promoted, Some(member(2, false)));
        let urls = r#"{"id":2,"peerURLs":["http://x:1"],"isLearner":true,"name":"other"}"#;
        let updated =
            change(ConfChangeKind::UpdateNode, 2, urls).expect("the member is not removed");
        assert_eq!((updated.peer_urls, updated.name), (vec!["http://x:1".into()], "m2".into()));
        assert!(!updated.is_learner);
        assert_eq!(change(ConfChangeKind::RemoveNode, 2, ""), None);
        let learner = r#"{"id":3,"peerURLs":["http://m3:2380"],"isLearner":true,"name":"m3"}"#;
        assert_eq!(change(ConfChangeKind::AddLearnerNode, 3, learner), Some(member(3, true)));
        assert!(membership.is_removed(MemberId(2)));
    }

    #[test]
    fn an_update_may_keep_the_members_own_urls() {
        let same = r#"{"id":1,"peerURLs":["http://m1:2380"]}"#;
        assert!(check(ConfChangeKind::UpdateNode, 1, same).is_ok());
    }

    #[test]
    fn malformed_contexts_are_errors_and_not_rejections() {
        for (kind, context) in [
            (ConfChangeKind::AddNode, ""),
            (ConfChangeKind::AddNode, r#"{"id":4,"peerURLs":["http://x:1"]}"#),
            (ConfChangeKind::AddLearnerNode, "[]"),
        ] {
            let result = check(kind, 3, context);
            assert!(matches!(result, Err(ConfChangeError::Malformed(_))), "{context}");
        }
    }
}
