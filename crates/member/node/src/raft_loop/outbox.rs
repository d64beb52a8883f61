//! The messages of a step, without an acknowledgement that the leader does not need.
//!
//! After each commit, a leader sends an append that has only the new commit index. Raft answers it
//! with the index that it has acknowledged before. Leaving that out is safe, since any message may
//! get lost. If the leader does need it, its next append has no new commit index, and is answered.

use pintle_proto::raftpb;
use pintle_raft::{Body, LogIndex, Message, Term};

use crate::wire::{self, Payload};

#[derive(Default)]
pub(super) struct Outbox {
    messages: Vec<raftpb::Message>,
    last_acknowledgement: Option<(Term, LogIndex)>,
    /// Whether an append since then has had another purpose than a new commit index.
    is_answer_needed: bool,
    has_new_commit: bool,
}

impl Outbox {
    /// Notes a message before raft handles it. `committed` is this member's commit index.
    pub(super) fn note_received(&mut self, body: &Body<Payload>, committed: LogIndex) {
        if let Body::Append { entries, commit, prev } = body {
            self.has_new_commit = entries.is_empty() && prev.index.min(*commit) > committed;
            self.is_answer_needed |= !self.has_new_commit;
        }
    }

    pub(super) fn push(&mut self, message: Message<Payload>) {
        if let Body::AppendResp { index, reject } = message.body {
            let acknowledgement = reject.is_none().then_some((message.term, index));
            let is_repeated =
                acknowledgement.is_some() && acknowledgement == self.last_acknowledgement;
            if is_repeated && std::mem::take(&mut self.has_new_commit) && !self.is_answer_needed {
                return;
            }
            self.last_acknowledgement = acknowledgement;
            self.is_answer_needed = false;
        }
        self.messages.push(wire::message_to_pb(message));
    }

    pub(super) fn messages(&mut self) -> &mut Vec<raftpb::Message> {
        &mut self.messages
    }
}

#[cfg(test)]
mod tests {
    use pintle_raft::{EntryId, NodeId};

    use super::*;

    #[test]
    fn only_a_repeated_answer_to_a_new_commit_index_is_left_out() {
        let mut outbox = Outbox::default();
        let id = NodeId::new(1).unwrap();
        let index = LogIndex(9);
        for (term, committed, is_sent) in [(1, 7, true), (1, 8, false), (1, 9, true), (2, 8, true)]
        {
            let term = Term(term);
            let append =
                Body::Append { prev: EntryId { term, index }, entries: Vec::new(), commit: index };
            outbox.note_received(&append, LogIndex(committed));
            outbox.push(Message {
                from: id,
                to: id,
                term,
                body: Body::AppendResp { index, reject: None },
            });
            assert_eq!(outbox.messages().pop().is_some(), is_sent, "{term:?} {committed}");
        }
    }
}
