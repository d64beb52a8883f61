//! Changes of the members as conf changes of raft.

use bytes::Bytes;
use pintle_raft::{ConfChange, ConfChangeKind, ConfChangeSingle, NodeId};
use pintle_state::{ConfChangeContext, Member, MemberChange, MemberId};

use super::Payload;

/// Returns the raft conf change that adds a member. That of a learner records `max_learners`.
pub(crate) fn add(id: u64, member: &Member, max_learners: usize) -> ConfChange<Payload> {
    let kind = match member.is_learner {
        true => ConfChangeKind::AddLearnerNode,
        false => ConfChangeKind::AddNode,
    };
    let max_learners = member.is_learner.then_some(max_learners);
    let context = ConfChangeContext { member: member.clone(), is_promote: false, max_learners };
    change(id, kind, member.id, Some(context.to_json()))
}

pub(crate) fn promote(id: u64, member: MemberId) -> ConfChange<Payload> {
    let member = Member { id: member, ..Member::default() };
    let context = ConfChangeContext { member, is_promote: true, max_learners: None };
    change(id, ConfChangeKind::AddNode, context.member.id, Some(context.to_json()))
}

pub(crate) fn remove(id: u64, member: MemberId) -> ConfChange<Payload> {
    change(id, ConfChangeKind::RemoveNode, member, None)
}

pub(crate) fn update(id: u64, member: &Member) -> ConfChange<Payload> {
    change(id, ConfChangeKind::UpdateNode, member.id, Some(member.to_json()))
}

/// Returns the raft conf change for a membership change.
pub(crate) fn conf_change(
    id: u64,
    change: &MemberChange,
    max_learners: usize,
) -> ConfChange<Payload> {
    match change {
        MemberChange::Add(member) => add(id, member, max_learners),
        MemberChange::Promote(member) => promote(id, *member),
        MemberChange::Remove(member) => remove(id, *member),
        MemberChange::Update(member, urls) => {
            update(id, &Member { id: *member, peer_urls: urls.clone(), ..Member::default() })
        }
    }
}

fn change(
    id: u64,
    kind: ConfChangeKind,
    member: MemberId,
    context: Option<Vec<u8>>,
) -> ConfChange<Payload> {
    let change = ConfChangeSingle::new(kind, NodeId::new(member.0));
    let context = context.map(|context| Payload::from(Bytes::from(context)));
    ConfChange::V1 { id, change, context }
}
