//! Members that need compacted entries, with [`crate::Config::driver_has_old_entries`].

use super::Raft;
use crate::entry::{Entry, Payload};
use crate::error::Fatal;
use crate::message::Body;
use crate::storage::Storage;
use crate::tracker::progress::{Progress, ProgressState};
use crate::types::{EntryId, NodeId, StateRole};
use alloc::vec::Vec;

impl<P: Payload, S: Storage<P>> Raft<P, S> {
    /// Handles the member at position `at`, whose next entry is compacted. Returns whether a
    /// message was sent.
    pub(super) fn handle_member_behind(&mut self, at: usize) -> Result<bool, Fatal> {
        if self.config.driver_has_old_entries { Ok(false) } else { self.maybe_send_snapshot(at) }
    }

    pub(crate) fn members_behind(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        let is_sender = self.config.driver_has_old_entries && self.role == StateRole::Leader;
        let peers = if is_sender { self.tracker.peers.as_slice() } else { &[] };
        let others = peers.iter().map(|(id, it)| (*id, it)).filter(|(id, _)| *id != self.id);
        others.filter(|(_, it)| {
            it.next() < self.log.first_index() && it.recent_active() && !it.is_paused()
        })
    }

    pub(crate) fn send_snapshot_to(&mut self, to: NodeId) -> Result<(), Fatal> {
        let is_behind = self.members_behind().any(|(id, _)| id == to);
        let at = self.tracker.peers.position(to).filter(|_| is_behind);
        at.map_or(Ok(()), |at| self.maybe_send_snapshot(at).map(drop))
    }

    pub(crate) fn send_old_entries(
        &mut self,
        to: NodeId,
        prev: EntryId,
        mut entries: Vec<Entry<P>>,
    ) {
        let (commit, first) = (self.log.committed(), self.log.first_index());
        let Some(progress) = self.progress_if_leader(to) else { return };
        let is_other_probe = progress.state() == ProgressState::Probe
            && (progress.matched()..=commit).contains(&prev.index);
        let is_wanted = is_other_probe || progress.next() == prev.index.next();
        if !is_wanted || progress.is_paused() || progress.next() >= first {
            return;
        }
        entries.retain(|entry| entry.id.index <= commit && !progress.window_is_full());
        progress.set_next(prev.index.next());
        progress.sent_entries(entries.len(), super::leader::payload_bytes(&entries));
        progress.set_sent_commit(commit);
        self.send(to, Body::Append { prev, entries, commit });
    }
}
