//! A follower asks the kernel of a silent leader whether its machine is still there.
//!
//! The guarantee: a leader whose kernel answers keeps the whole election timeout. One whose machine
//! is gone is replaced after about a third of it.
//!
//! A slow process and a dead machine are equally silent, but only the first completes a TCP
//! handshake (Leners et al., Falcon, SOSP 2011). Without an answer, the follower acts as if the
//! connection had broken, see [`super::failover`]. Its pre-vote needs a majority that agrees, so one
//! bad link changes nothing.
//!
//! A leader whose network pauses for a third of the timeout is replaced too. That fails no write,
//! because only a leader that checks the [fence](super::fence) is probed. One that runs etcd is
//! never probed: it goes on renewing leases while it is cut off, so an earlier election could end a
//! lock too early.

use std::time::Duration;

use pintle_raft::{NodeId, StateRole};
use pintle_state::MemberId;

use super::RaftLoop;
use crate::{OutgoingStream, Question};

/// The probes of the leader's machine.
#[derive(Debug, Default)]
pub(super) struct MachineProbes {
    /// The leader and the start of the probe in progress.
    running: Option<(NodeId, Duration)>,
    /// The time at which the last one has ended, or was left out.
    ended_at: Duration,
}

impl RaftLoop {
    /// Returns the time at which the leader has been silent for long enough.
    pub(super) fn next_machine_probe_at(&self) -> Option<Duration> {
        let status = self.parts.raft.status();
        let follows = status.soft_state.role == StateRole::Follower && self.leader().is_some();
        let may_campaign = self.options.pre_vote && !status.is_learner;
        let silence = (self.options.election_timeout / 5).max(self.options.tick * 2);
        (follows && may_campaign && self.machine_probes.running.is_none())
            .then(|| self.catch_up.contact_at().max(self.machine_probes.ended_at) + silence)
    }

    pub(super) fn probe_machine_if_due(&mut self) {
        let is_due = self.next_machine_probe_at().is_some_and(|at| at <= self.now);
        let Some(leader) = self.leader().filter(|_| is_due) else { return };
        let peers = &self.context.peers;
        if peers.get().is_some_and(|it| it.stream_to(leader.get()) == OutgoingStream::ToPintle) {
            self.machine_probes.running = Some((leader, self.now));
            let wait = self.options.election_timeout / 10;
            peers.ask(Question::Machine { member: leader.get(), wait });
        } else {
            self.machine_probes.ended_at = self.now;
        }
    }

    /// Takes the answer to [`Question::Machine`].
    pub(crate) fn note_machine_probe(&mut self, has_answered: bool) {
        let Some((leader, begun)) = self.machine_probes.running.take() else { return };
        self.machine_probes.ended_at = self.now;
        if !has_answered && self.catch_up.contact_at() < begun && self.leader() == Some(leader) {
            tracing::warn!(
                "local-member-id" = %MemberId(self.context.member_id),
                "leader-member-id" = %MemberId(leader.get()),
                silence = ?self.now.saturating_sub(self.catch_up.contact_at()),
                "the machine of the leader does not answer; asking the other members for an election"
            );
            self.on_disconnected(leader);
        }
    }
}
