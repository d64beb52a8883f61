//! The evidence that a removed member has of its removal.
//!
//! `--force-new-cluster` on another member looks like a removal too. If that member is wiped, the
//! intact files of this one may be needed for a quorum.

use std::collections::BTreeSet;

use pintle_state::MemberId;

use super::answers::{Answer, DataState};

/// The answers about the removal of one id, since this process has been told of it.
#[derive(Debug, Default)]
pub(super) struct RemovalEvidence {
    /// The peer URLs of the members that have served without the id.
    confirmers: BTreeSet<String>,
    /// Whether one of them has seen a quorum commit the removal.
    is_committed: bool,
    /// Whether earlier evidence was used up, so that a further restart needs a confirmer.
    was_cleared: bool,
}

impl RemovalEvidence {
    /// Notes the answers of the other members. Returns whether the removal is void: all who have
    /// confirmed it answer, and none of them does so any more.
    pub(super) fn note(&mut self, id: MemberId, answers: &[&Answer]) -> bool {
        let confirming: Vec<_> = answers.iter().filter(|answer| confirms(answer, id)).collect();
        for answer @ Answer { url, list, .. } in confirming.iter().copied() {
            let is_peer_url =
                list.iter().any(|other| other.member_at(std::slice::from_ref(url)).is_some());
            self.confirmers.extend(is_peer_url.then(|| url.clone()));
            self.is_committed |= has_seen_commit(answer, id);
        }
        let has_answered = |url: &String| answers.iter().any(|answer| answer.url == *url);
        let lists_id = |answer: &&Answer| answer.list.iter().any(|list| list.has(id));
        let is_empty =
            |answer: &&Answer| answer.status.iter().any(|status| status.state == DataState::Empty);
        let is_fresh = !self.was_cleared || !self.confirmers.is_empty();
        let is_unconfirmed = confirming.is_empty() && self.confirmers.iter().all(has_answered);
        let is_listed_again = !self.confirmers.is_empty() && answers.iter().any(lists_id);
        let is_other_wiped = !self.is_committed && answers.iter().any(is_empty);
        is_fresh && is_unconfirmed && (is_listed_again || is_other_wiped)
    }

    /// Returns the peer URLs that must be asked again before the removal can be void.
    pub(super) fn confirmers(&self) -> &BTreeSet<String> {
        &self.confirmers
    }

    /// Forgets the evidence, because the member starts again with this id or with another one.
    pub(super) fn clear(&mut self) {
        *self = Self { was_cleared: true, ..Self::default() };
    }
}

/// A learner that has only replayed a removal adds nothing to the answers of its voters.
fn confirms(answer: &Answer, id: MemberId) -> bool {
    let entry =
        answer.list.as_ref().and_then(|list| list.member_at(std::slice::from_ref(&answer.url)));
    answer.serves_without(id)
        && (entry.is_none_or(|own| !own.is_learner) || has_seen_commit(answer, id))
}

fn has_seen_commit(answer: &Answer, id: MemberId) -> bool {
    answer.status.as_ref().is_some_and(|status| status.removed_ids.contains(&id.0))
}
