//! Members that have lost a part of their log, where etcd would stop.
//!
//! The guarantee: such a member helps no deposed leader to commit, and gets the leader's data. It
//! may have lost a vote too, so it takes entries only after a quorum of the other members has
//! confirmed the leader.

use raft::{Body, Message, ProgressState, StateRole, Storage as _};

use super::RaftLoop;
use super::read_index::round_context;
use crate::Fatal;
use crate::context::Context;
use crate::wire::Payload;

/// The confirmation of the leader that a member needs after it has lost a part of its log.
#[derive(Debug, Default)]
pub(super) struct LeaderCheck {
    round: Option<u64>,
    is_confirmed: bool,
}

impl RaftLoop {
    /// Returns whether the log has the entries of a new cluster, and none of a leader. The first
    /// leader has the term 2.
    pub(crate) fn has_only_initial_entries(&self) -> bool {
        self.parts.raft.storage().term(self.parts.raft.status().last_index) == Ok(raft::Term(1))
    }

    /// Logs once that this member has lost a part of its log. All other errors of raft stop it.
    pub(super) fn report_lost_log(&self) -> Result<(), Fatal> {
        let log_lost = &self.context.member_status.log_lost;
        if let Some(fatal) = self.parts.raft.fatal()
            && !log_lost.is_set()
        {
            if self.options.auto_rejoin {
                let Context { environment, member_dir, cluster_id, member_id, .. } = &*self.context;
                let ids = (*cluster_id, *member_id);
                crate::rejoin::record_rollback(environment, member_dir, ids, fatal.to_string())?;
            }
            log_lost.set(true);
            self.context.member_log().raft_log_lost(fatal);
        }
        Ok(())
    }

    /// Returns whether a message is an append that this member must drop. It then asks the leader
    /// for a confirmation; raft repeats the append.
    pub(super) fn refuse_unconfirmed_append(&mut self, message: &Message<Payload>) -> bool {
        let is_refused = self.parts.raft.fatal().is_some()
            && !self.leader_check.is_confirmed
            && matches!(message.body, Body::Append { .. });
        if is_refused {
            let round =
                self.leader_check.round.get_or_insert_with(|| self.context.request_ids.next());
            let _ = self.parts.raft.read_index(round_context(*round));
        }
        is_refused
    }

    /// Notices the answer to that question. Raft would drop it if the leader has joined the cluster
    /// in the lost part of the log.
    pub(super) fn note_confirmation(&mut self, message: &Message<Payload>) {
        if let (Some(round), Body::ReadIndexResp { context, .. }) =
            (self.leader_check.round, &message.body)
            && message.term >= self.parts.raft.status().hard_state.term
        {
            self.leader_check.is_confirmed |= context.encoded == round_context(round).encoded;
        }
    }

    /// Looks, as the leader, for responses that a member with an intact log cannot send.
    ///
    /// If it rejects an entry that it has acknowledged, the entries that it has lost are dropped,
    /// so that it gets a snapshot. Its remaining data cannot be trusted: a member that was restored
    /// from a backup has a log that seems to match, and would apply old entries a second time.
    pub(super) fn check_follower_log(&mut self, message: &Message<Payload>) -> Result<(), Fatal> {
        let Body::AppendResp { index, reject } = message.body else { return Ok(()) };
        let status = self.parts.raft.status();
        if message.term != status.hard_state.term || status.soft_state.role != StateRole::Leader {
            return Ok(());
        }
        if reject.is_some() {
            self.old_entries.on_rejection(message.from, index.0);
        }
        let is_lost = reject.is_some()
            && status.progress.iter().any(|(id, member)| {
                *id == message.from
                    && member.state() == ProgressState::Probe
                    && member.matched() == index
            });
        // Raft acknowledges its commit index without a comparison. A member that then has another
        // entry there has lost nothing, and a snapshot would overwrite its history.
        let has_other_entry = match reject {
            Some(hint) => is_lost && hint.index >= index,
            None => index > status.last_index,
        };
        if has_other_entry && self.options.history_check {
            self.warn_of_follower(message, index);
            return Ok(());
        }
        let index = index.min(status.applied);
        if is_lost {
            self.old_entries.require_snapshot(message.from);
        }
        if is_lost && index >= self.parts.raft.storage().first_index() {
            self.compact_log_to(index)?;
        }
        Ok(())
    }
}
