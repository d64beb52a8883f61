//! Messages to and from other members, and the snapshots that are sent to them.

use std::time::Duration;

use pintle_goformat::GoDuration;
use pintle_raft::{Body, Message, NodeId, ProgressState, SnapshotStatus, StepError};
use pintle_state::{Image, SnapshotInfo};
use tokio::sync::oneshot;

use super::RaftLoop;
use super::failover::VoteMessage;
use crate::raft_loop::queue::PeerEvent;
use crate::storage::snapshot::SnapshotMessage;
use crate::wire::Payload;
use crate::{DbSnapshot, Fatal, Peer};

/// Longest time for which the log is kept for a member that has received a snapshot and may still
/// need it.
const KEEP_LOG_AFTER_SNAPSHOT: Duration = Duration::from_secs(30);

/// Snapshots that other members need, or are being sent.
#[derive(Debug, Default)]
pub(super) struct OutgoingSnapshots {
    /// Members whose snapshot waits for a commit of the db file.
    waiting: Vec<NodeId>,
    /// Backups that wait for the same.
    images: Vec<oneshot::Sender<Image>>,
    /// Contents of the db file after the commit that is under way.
    sealed: Option<SnapshotInfo>,
    /// Members that are being sent a snapshot.
    in_progress: Vec<NodeId>,
    /// Members that have received a snapshot and may still need the log, each with the time until
    /// which it is kept.
    catching_up: Vec<(NodeId, Duration)>,
}

impl OutgoingSnapshots {
    /// Returns whether a member that receives a snapshot will need the log. `needs_log` returns
    /// whether one that has its snapshot may still need more entries than are usually kept.
    pub(super) fn keeps_log(&mut self, now: Duration, needs_log: impl Fn(NodeId) -> bool) -> bool {
        self.catching_up.retain(|(id, until)| now < *until && needs_log(*id));
        !self.waiting.is_empty() || !self.in_progress.is_empty() || !self.catching_up.is_empty()
    }

    pub(super) fn is_sending_to(&self, id: NodeId) -> bool {
        self.in_progress.contains(&id)
    }

    /// Returns whether a snapshot waits for a commit of the db file that has not begun.
    pub(super) fn needs_commit(&self) -> bool {
        self.is_awaited() && self.sealed.is_none()
    }

    fn is_awaited(&self) -> bool {
        !self.waiting.is_empty() || !self.images.is_empty()
    }
}

impl RaftLoop {
    pub(super) fn handle_peer_event(&mut self, event: PeerEvent) -> Result<(), Fatal> {
        match event {
            PeerEvent::Message(message) => {
                if matches!(message.body, Body::HeartbeatResp { .. }) {
                    self.heartbeats.heard(message.from);
                }
                self.catch_up.note_message(self.now, &message.body);
                if self.check_history(&message)? {
                    self.check_follower_log(&message)?;
                    match message.body {
                        Body::Propose { .. } => self.batch.forwarded.push(message),
                        _ => self.handle_message(message),
                    }
                }
            }
            PeerEvent::Unreachable(id) => self.parts.raft.report_unreachable(id),
            PeerEvent::SnapshotSent(id, arrived) => self.on_snapshot_sent(id, arrived),
            PeerEvent::Disconnected(id) => {
                self.old_entries.on_disconnected(id);
                self.on_disconnected(id);
            }
            PeerEvent::Silent(id) => {
                self.old_entries.on_disconnected(id);
                self.parts.raft.report_unreachable(id);
            }
            PeerEvent::Connected(id) => self.on_connected(id),
        }
        Ok(())
    }

    pub(super) fn handle_message(&mut self, message: Message<Payload>) {
        // Snapshots come with their db file, through `PeerEvents::begin_snapshot`.
        if matches!(message.body, Body::Snapshot { .. }) {
            return;
        }
        if self.refuse_unconfirmed_append(&message) || self.repeats_append_too_soon(&message) {
            return;
        }
        // Raft would answer a removed member as if it still belonged to the cluster.
        let views = self.parts.state.views();
        if views.members.is_removed(pintle_state::MemberId(message.from.get())) {
            return;
        }
        if let Body::Propose { entries } = &message.body {
            // A request must not be proposed long after its client has got a timeout.
            if !self.accepts_proposals() {
                // A failed transfer of the leadership ends after one election timeout.
                let max_age = self.options.election_timeout * 2;
                return self.proposals.forwarded().push(self.now, max_age, message);
            }
            let lacks_room = self.backlog_delays_forwarded() && !self.may_overtake_backlog(entries);
            if lacks_room || self.awaits_successor() || self.is_early_publication(&message) {
                let max_age = self.context.limits.request_timeout;
                return self.proposals.forwarded().push(self.now, max_age, message);
            }
        }
        if self.backlog_drops(&message)
            || self.is_vote_for_old_log(&message)
            || self.withhold_first_vote(&message)
        {
            return;
        }
        if matches!(message.body, Body::TransferLeader) {
            self.end_delay();
        }
        self.note_confirmation(&message);
        let (from, name) = (message.from, message.body.name());
        let vote_message = VoteMessage::of(&message.body);
        if matches!(vote_message, Some(VoteMessage::PreVote(_))) {
            if self.is_election_pending() {
                return;
            }
            self.note_pre_vote(from);
            let is_for_next_term = message.term > self.parts.raft.status().hard_state.term;
            if self.leader() == Some(from) && is_for_next_term {
                // The leader has stepped down, so nobody needs to wait for its heartbeats.
                self.parts.raft.forget_leader();
            }
        }
        self.outbox.note_received(&message.body, self.parts.raft.status().hard_state.commit);
        match self.parts.raft.step(message) {
            Ok(()) | Err(StepError::Dropped(_)) => {}
            Err(error) => {
                let from = pintle_state::MemberId(from.get());
                tracing::debug!(%from, message = name, %error, "message was not taken");
            }
        }
        if let Some(vote_message) = vote_message {
            self.on_vote_message(from, vote_message);
        }
    }

    /// Returns whether a message is a response to a heartbeat that this leader must drop. While
    /// raft probes a member, it sends up to a megabyte of entries for each response, and each round
    /// of reads causes one. The next heartbeat confirms the reads instead.
    fn repeats_append_too_soon(&mut self, message: &Message<Payload>) -> bool {
        let Body::HeartbeatResp { .. } = message.body else { return false };
        let status = self.parts.raft.status();
        let is_probed = status.progress.iter().any(|(id, member)| {
            *id == message.from && member.state() == ProgressState::Probe && member.is_paused()
        });
        is_probed
            && message.term == status.hard_state.term
            && !self.heartbeats.allows_repeat(message.from, self.now, self.options.tick)
    }

    /// Sends messages, and leaves the list empty. A snapshot waits until its db file is committed.
    pub(super) fn send(&mut self, messages: &mut Vec<Message<Payload>>) {
        if self.is_muted() {
            // Raft repeats these, and they would restart the election timeouts of the others.
            messages.retain(|it| !matches!(it.body, Body::Heartbeat { .. } | Body::Append { .. }));
        }
        if messages.is_empty() {
            return;
        }
        drop_superseded_heartbeat_responses(messages);
        for message in messages.drain(..) {
            if matches!(message.body, Body::Heartbeat { .. }) {
                self.record_heartbeat(message.to);
            }
            if matches!(message.body, Body::Snapshot { .. }) {
                self.outgoing_snapshots.waiting.push(message.to);
            } else if !self.is_vote_for_old_log(&message) {
                self.outbox.push(message);
            }
        }
        if self.outbox.messages().is_empty() {
            return;
        }
        match self.context.peers.get() {
            Some(peers) => peers.send(self.outbox.messages()),
            None => self.outbox.messages().clear(),
        }
    }

    fn record_heartbeat(&mut self, to: NodeId) {
        let interval = self.options.tick;
        let Some(exceeded) = self.heartbeats.record(to, self.now, interval) else { return };
        tracing::warn!(
            to = %pintle_state::MemberId(to.get()),
            "heartbeat-interval" = %GoDuration::from_std(interval),
            "expected-duration" = %GoDuration::from_std(interval * 2),
            "exceeded-duration" = %GoDuration::from_std(exceeded),
            cause = self.context.cpu_throttling.cause_of(interval + exceeded),
            "leader failed to send out heartbeat on time; took too long, leader is overloaded \
             likely from slow disk"
        );
        self.context.metrics.heartbeat_failures.inc();
    }

    /// Has an image of the state sent after the next commit of the db file.
    pub(crate) fn request_image(&mut self, answer: oneshot::Sender<Image>) {
        self.outgoing_snapshots.images.push(answer);
        // One that is sealed already may lack what the caller has seen.
        self.outgoing_snapshots.sealed = None;
    }

    /// Records what the db file will hold after the next commit, if a member needs a snapshot.
    pub(super) fn prepare_outgoing_snapshots(&mut self) {
        let waiting = self.outgoing_snapshots.is_awaited();
        self.outgoing_snapshots.sealed =
            waiting.then(|| SnapshotInfo::of(&self.parts.state)).flatten();
    }

    /// Sends the snapshots that waited for the commit that is now done.
    pub(super) fn send_snapshots(&mut self) {
        let Some(sealed) = self.outgoing_snapshots.sealed.take() else { return };
        for answer in self.outgoing_snapshots.images.drain(..) {
            // The caller may have gone away.
            let _ = answer.send(Image::new(sealed.clone(), &self.parts.state));
        }
        let status = self.parts.raft.status();
        let (from, term) = (status.id, status.hard_state.term);
        for to in std::mem::take(&mut self.outgoing_snapshots.waiting) {
            let Some(transport) = self.context.peers.get() else {
                self.parts.raft.report_snapshot(to, SnapshotStatus::Failure);
                continue;
            };
            let message = SnapshotMessage {
                from: from.get(),
                to: to.get(),
                term: term.0,
                info: sealed.clone(),
                founding: self.context.founding.get(),
            };
            self.outgoing_snapshots.in_progress.push(to);
            transport.send_snapshot(
                message,
                DbSnapshot::of(&self.parts.state.views().backend, &self.context.metrics),
            );
        }
    }

    fn on_snapshot_sent(&mut self, id: NodeId, arrived: bool) {
        self.outgoing_snapshots.in_progress.retain(|to| *to != id);
        if arrived {
            self.old_entries.on_snapshot_arrived(id);
            let until = self.now + KEEP_LOG_AFTER_SNAPSHOT;
            self.outgoing_snapshots.catching_up.push((id, until));
        }
        let status = if arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.parts.raft.report_snapshot(id, status);
    }

    /// Drops the snapshots that are not on their way yet, as this member no longer leads.
    pub(super) fn cancel_outgoing_snapshots(&mut self) {
        self.outgoing_snapshots.waiting.clear();
        self.outgoing_snapshots.sealed = None;
    }

    /// Gives the transport the current list of other members.
    pub(crate) fn update_peers(&self) {
        let local_id = self.context.member_id;
        let is_learner =
            self.parts.state.views().members.is_learner(pintle_state::MemberId(local_id));
        self.context.member_status.learner.set(is_learner);
        let views = &self.parts.state.views().members;
        let Some(transport) = self.context.peers.get() else { return };
        let mut peers: Vec<_> = views.list().into_iter().map(Peer::from).collect();
        // A new member must answer its leader before its own log lists that one.
        for bootstrap_peer in &self.parts.bootstrap_peers {
            let is_listed = peers.iter().any(|peer| peer.id == bootstrap_peer.id);
            if !is_listed && !views.is_removed(pintle_state::MemberId(bootstrap_peer.id)) {
                peers.push(bootstrap_peer.clone());
            }
        }
        peers.retain(|peer| peer.id != local_id);
        transport.set_peers(peers);
    }
}

/// Keeps only the last response to the heartbeats of a leader, which confirms the reads of the
/// earlier ones too. After a stall there can be thousands, and for each of them a leader that runs
/// etcd may send a megabyte of entries again.
fn drop_superseded_heartbeat_responses<P>(messages: &mut Vec<Message<P>>) {
    let recipient = |message: &Message<P>| match message.body {
        Body::HeartbeatResp { context } => Some((message.to, message.term, context.is_some())),
        _ => None,
    };
    let Some(last) = messages.iter().rev().find_map(recipient) else { return };
    let mut count = messages.iter().filter(|message| recipient(message) == Some(last)).count();
    messages.retain(|message| {
        let is_same = recipient(message) == Some(last);
        count -= usize::from(is_same);
        !is_same || count == 0
    });
}
