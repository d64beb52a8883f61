//! Members whose history differs from the leader's, because others were wiped or rolled back.
//!
//! The guarantee: a member that finds that the leader contradicts its committed data takes nothing
//! from that leader, and stops with [`Fatal::AnotherHistory`] once a quorum has confirmed the
//! leader. [`pintle_raft::HistoryCheck`] has the rules, and the reason why no healthy cluster meets
//! them.
//!
//! A member that returns asks for its last committed request again, to have one to compare. If it
//! wins an election first, the other pintle members ignore it and elect another leader. Members of
//! etcd follow it, and mix or lose their data.
//!
//! The check misses these cases:
//!
//! - The member does not know that the lost writes were committed. It stores the commit index with
//!   its next write to the log, or after `--backend-batch-interval`, and may crash before that.
//! - Only a snapshot arrives, its term and revision are at least the member's, and each compared
//!   change that differs is compacted in one of the stores. Leases, users, members and v2 keys are
//!   not compared.
//! - Both logs have the same terms, and no differing request is sent again. Either the member has
//!   no request among its last 16 committed entries, or it helps to elect a leader whose log ends
//!   with the same index and term as its own.
//! - The member returns within two election timeouts, and still leads its own history.
//! - Members were restored from different backups, so only their db files differ. The comparison of
//!   hashes stops the member if a majority of pintle members outvotes it.
//! - A member that was left out of a restore wins the election, and has its log from index 1. The
//!   others then apply that log to the restored data.
//! - The member runs etcd. A pintle leader warns if that member has committed more or another term.
//!   It sends no snapshot for that reason, but does once its log has moved on.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_raft::{Body, Contradiction, HistoryCheck, LogIndex, Message, NodeId, Term, Verdict};
use pintle_state::{MemberId, State};

use super::read_index::round_context;
use super::{RaftLoop, history_marker};
use crate::Fatal;
use crate::wire::Payload;

/// The comparison of this member's history with those of the others.
#[derive(Debug, Default)]
pub(super) struct History {
    check: HistoryCheck<Payload>,
    /// The earliest time of the next question to a leader.
    next_question: Duration,
    /// The last term in which a difference to each member was logged.
    logged: BTreeMap<NodeId, Term>,
}

impl History {
    /// Returns true once per member and term.
    fn is_first_report(&mut self, message: &Message<Payload>) -> bool {
        self.logged.insert(message.from, message.term) != Some(message.term)
    }
}

impl RaftLoop {
    /// Returns whether raft may get this message. Fails if the cluster has another history.
    pub(super) fn check_history(&mut self, message: &Message<Payload>) -> Result<bool, Fatal> {
        if !self.options.history_check {
            return Ok(true);
        }
        match self.history.check.inspect(&self.parts.raft, message) {
            Verdict::Accept => return Ok(true),
            // An etcd that has removed itself may answer without a quorum.
            _ if self.parts.state.views().members.is_removed(MemberId(message.from.get())) => {}
            Verdict::Ignore => self.question_leader(message),
            Verdict::Stop(found) => {
                let reason = found.to_string();
                // The marker counts only beside a log that has the last applied entry.
                if let Err(error) = self.sync_log_to(self.parts.state.applied().index) {
                    tracing::error!(%error, "failed to sync the last entries of the log");
                }
                history_marker::save(&self.context, &self.parts, &reason);
                return Err(Fatal::AnotherHistory(reason));
            }
        }
        Ok(false)
    }

    /// Like [`Self::check_history`], for a snapshot and the state in its db file.
    pub(super) fn check_snapshot_history(
        &mut self,
        message: &Message<Payload>,
        received: &State,
    ) -> Result<bool, Fatal> {
        if self.options.history_check
            && let Body::Snapshot { snapshot } = &message.body
            && let Some(revision) = find_difference(&self.parts.state, received)
        {
            let found = Contradiction::SnapshotData { snapshot: snapshot.meta.id, revision };
            self.history.check.suspect(&self.parts.raft, message, found);
        }
        self.check_history(message)
    }

    /// Asks the sender of an ignored message to prove that it leads.
    fn question_leader(&mut self, message: &Message<Payload>) {
        // Deposed leaders and late messages are normal.
        let is_current = message.term >= self.parts.raft.status().hard_state.term;
        let found = self.history.check.suspicion().copied();
        if let Some(found) = found.filter(|found| is_current && !found.may_be_late())
            && self.history.is_first_report(message)
        {
            tracing::error!(
                "local-member-id" = %MemberId(self.context.member_id),
                reason = found.to_string(),
                "ignoring a leader with another history; were members wiped or rolled back? Keep \
                 the data directories of all members, and see docs/operate/another-history.md"
            );
        }
        if self.now >= self.history.next_question {
            self.history.next_question = self.now + self.options.tick;
            let new_context = || round_context(self.context.request_ids.next());
            let question = self.history.check.question(&self.parts.raft, new_context);
            self.send(&mut Vec::from_iter(question));
        }
    }

    /// Warns, as the leader, of a member whose response shows that it has committed another entry
    /// at this index. It is an etcd, or does not check its history.
    pub(super) fn warn_of_follower(&mut self, response: &Message<Payload>, index: LogIndex) {
        if self.history.is_first_report(response) {
            tracing::warn!(
                "local-member-id" = %MemberId(self.context.member_id),
                "remote-peer-id" = %MemberId(response.from.get()),
                "remote-peer-index" = index.0,
                "last-index" = self.parts.raft.status().last_index.0,
                term = response.term.0,
                "a member has committed an entry that this leader does not have; were members \
                 wiped or rolled back? Stop that member and copy its data directory before a \
                 snapshot overwrites it, and see docs/operate/another-history.md"
            );
        }
    }
}

/// Returns a revision at which the newer of two states does not continue the older one. Both are
/// made of committed entries, so that holds for the snapshots of deposed leaders, too.
fn find_difference(own: &State, received: &State) -> Option<i64> {
    let is_newer = received.applied().index >= own.applied().index;
    let (older, newer) = if is_newer { (own, received) } else { (received, own) };
    older.views().reader.find_difference(&newer.views().reader).unwrap_or_else(|error| {
        // A damaged file is no other history.
        tracing::warn!(%error, "failed to compare a received snapshot with the db file");
        None
    })
}
