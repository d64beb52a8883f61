//! Members that have lost a part of their log, where etcd would stop.
//!
//! The guarantee: such a member helps no deposed leader to commit, and gets the leader's data. It
//! may have lost a vote too, so it takes entries only after a quorum of the other members has
//! confirmed the leader. With `--auto-rejoin`, it stops instead, because it cannot tell whether its
//! own disk is the wrong one, or those of the others.
//!
//! A copy of a member's machine has an old log too. It must not acknowledge entries in the name of
//! its original, so it takes none, and stops, unless another member connects to it.

use std::time::Duration;

use pintle_raft::{
    Body, ConfChangeKind, EntryBody, LogIndex, Message, NodeId, ProgressState, StateRole,
    Storage as _,
};

use super::RaftLoop;
use super::read_index::round_context;
use crate::Fatal;
use crate::wire::Payload;

/// The time in which another member connects to one that runs at its peer URL.
const TIME_TO_BE_REACHED: Duration = Duration::from_secs(2);

/// The confirmation of the leader that a member needs after it has lost a part of its log.
#[derive(Debug, Default)]
pub(super) struct LeaderCheck {
    round: Option<u64>,
    is_confirmed: bool,
    /// The time at which the member stops, until another one has connected to it.
    stop_at: Option<Duration>,
    /// Term and index that the log had reached, if an earlier process has found it rolled back.
    pub(super) lost_position: Option<(u64, u64)>,
}

impl RaftLoop {
    /// Logs once that this member has lost a part of its log. All other errors of raft stop it.
    pub(super) fn report_lost_log(&mut self) -> Result<(), Fatal> {
        let log_lost = &self.context.member_status.log_lost;
        if let Some(fatal) = self.parts.raft.fatal()
            && !log_lost.is_set()
        {
            if let (pintle_raft::Fatal::LogLost { commit, .. }, true) =
                (fatal, self.options.auto_rejoin)
            {
                self.save_lost_position(commit.0)?;
                return Err(Fatal::RolledBack);
            }
            log_lost.set(true);
            self.context.member_log().raft_log_lost(fatal);
            self.leader_check.stop_at = Some(self.now + TIME_TO_BE_REACHED);
        }
        match self.leader_check.stop_at {
            Some(_) if self.is_reached() => self.leader_check.stop_at = None,
            Some(stop_at) if self.now >= stop_at => return Err(Fatal::UnreachedWithOldLog),
            _ => {}
        }
        Ok(())
    }

    fn is_reached(&self) -> bool {
        let members = self.parts.state.views().members.list();
        let bootstrap_ids = self.parts.bootstrap_peers.iter().map(|peer| peer.id);
        let mut ids = members.iter().map(|member| member.id.0).chain(bootstrap_ids);
        // A member that knows no others accepts no connections from them.
        members.is_empty()
            || self.context.peers.get().is_some_and(|peers| ids.any(|id| peers.is_reached_by(id)))
    }

    /// Returns whether a message is an append that this member must drop. It then asks the leader
    /// for a confirmation; raft repeats the append.
    pub(super) fn refuse_unconfirmed_append(&mut self, message: &Message<Payload>) -> bool {
        let is_refused = self.parts.raft.fatal().is_some()
            && !self.leader_check.is_confirmed
            && matches!(message.body, Body::Append { .. });
        if is_refused && self.is_reached() {
            // After the loss, raft does not offer this member as a part of the quorum.
            let round =
                self.leader_check.round.get_or_insert_with(|| self.context.request_ids.next());
            let _ = self.parts.raft.read_index(round_context(*round));
        }
        is_refused
    }

    /// Notices the answer to that question. Raft would drop it if the leader has joined the cluster
    /// in the lost part of the log.
    pub(super) fn note_confirmation(&mut self, message: &Message<Payload>) {
        if let (Some(round), Body::ReadIndexResp { context, heartbeat_commit: None, .. }) =
            (self.leader_check.round, &message.body)
            && message.term >= self.parts.raft.status().hard_state.term
        {
            self.leader_check.is_confirmed |= context.encoded == round_context(round).encoded;
        }
    }

    /// Returns whether a new member would get the whole log, and that adds another learner.
    /// That addition has succeeded or failed by the `--max-learners` of that time, which etcd does
    /// not record.
    fn has_learner_additions(&self, new_id: NodeId) -> bool {
        let storage = self.parts.raft.storage();
        let changes = storage.iter().flat_map(|entry| match &entry.body {
            EntryBody::ConfChange(change) => change.changes(),
            _ => &[],
        });
        let mut additions = changes.filter(|change| change.kind == ConfChangeKind::AddLearnerNode);
        storage.first_index() == LogIndex(1) && additions.any(|change| change.node != Some(new_id))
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
        if reject.is_some_and(|hint| hint.index == LogIndex::ZERO)
            && self.has_learner_additions(message.from)
        {
            // Without the first entry, raft sends a snapshot.
            return self.compact_log_to(LogIndex(1));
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
        let index = index.min(status.applied).min(LogIndex(self.durable_index()));
        if is_lost {
            self.old_entries.require_snapshot(message.from);
        }
        if is_lost && index >= self.parts.raft.storage().first_index() {
            self.compact_log_to(index)?;
        }
        Ok(())
    }
}
