//! The first vote of a founder, which may be an old member that has lost its disk.
//!
//! The guarantee: a member that has lost its disk helps no candidate to win that has seen it run.
//! Such a candidate may lack writes that the member has acknowledged.
//!
//! A founder begins a new log if nobody answers at its start, because all members of a new cluster
//! start like that. So while its log has only the initial entries, it asks each candidate with a
//! later log for the member list, which etcd serves too. A member publishes its client URLs only
//! after it has stored entries of a leader. If the list has them, these entries are lost.
//!
//! The member then votes for nobody until it has entries of a leader that the others have elected.

use std::collections::{BTreeMap, BTreeSet};

use pintle_proto::etcdserverpb::Member;
use pintle_raft::{Body, Message, NodeId, Storage as _, Term};
use pintle_state::MemberId;

use super::RaftLoop;
use crate::Question;
use crate::wire::Payload;

/// The term of the entries with which founders begin their logs. The first leader has the next one.
const INITIAL_TERM: Term = Term(1);

/// The answers of candidates to the question whether this member has run before.
#[derive(Debug, Default)]
pub(super) struct FirstVote {
    /// The last request of each candidate that has not answered yet.
    held_requests: BTreeMap<NodeId, Message<Payload>>,
    /// The candidates that have never seen this member run.
    cleared: BTreeSet<NodeId>,
    has_run_before: bool,
}

impl RaftLoop {
    /// Returns whether the log has the entries of a new cluster, and none of a leader.
    pub(crate) fn has_only_initial_entries(&self) -> bool {
        self.parts.raft.storage().term(self.parts.raft.status().last_index) == Ok(INITIAL_TERM)
    }

    /// Returns whether a message asks for a vote that this member cannot give yet, or not at all.
    pub(super) fn withhold_first_vote(&mut self, message: &Message<Payload>) -> bool {
        let (Body::Vote { last, .. } | Body::PreVote { last }) = message.body else { return false };
        if !self.has_only_initial_entries() {
            return false;
        }
        let FirstVote { held_requests, cleared, has_run_before } = &mut self.first_vote;
        if *has_run_before {
            return true;
        }
        let must_ask = last.term > INITIAL_TERM && !cleared.contains(&message.from);
        if must_ask {
            held_requests.insert(message.from, message.clone());
            self.context.peers.ask(Question::Members(message.from.get()));
        }
        must_ask
    }

    /// Takes the member list of a candidate, and answers its request if that list allows a vote.
    pub(crate) fn note_members_of_candidate(&mut self, candidate: u64, members: &[Member]) {
        let own_id = self.context.member_id;
        let Some(own) = members.iter().find(|member| member.id == own_id) else { return };
        let held = NodeId::new(candidate).and_then(|id| self.first_vote.held_requests.remove(&id));
        let Some(request) = held.filter(|_| self.has_only_initial_entries()) else { return };
        assert_eq!(request.from.get(), candidate, "a candidate is cleared only by its own list");
        if own.client_urls.is_empty() {
            self.first_vote.cleared.insert(request.from);
            self.handle_message(request);
        } else if !std::mem::replace(&mut self.first_vote.has_run_before, true) {
            tracing::error!(
                "local-member-id" = %MemberId(own_id),
                "candidate-member-id" = %MemberId(candidate),
                remedy = "start the other members, or bring back this member's data directory. If \
                          the members that still have their data are no majority, run `pintle \
                          recover`: see docs/operate/recover.md",
                "this member has run before and has lost its data, so it does not vote"
            );
        }
    }
}
