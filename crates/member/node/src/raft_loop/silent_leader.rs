//! A follower asks the kernel of a silent leader whether its machine is still there.
//!
//! The guarantee: a leader whose kernel answers within a tenth of the election timeout keeps the
//! whole timeout. One whose machine is gone is replaced after about a third of it.
//!
//! A slow process and a dead machine are equally silent, but only the first completes a TCP
//! handshake (Leners et al., Falcon, SOSP 2011). Without an answer, the follower acts as if the
//! connection had broken, see [`super::failover`]. Its pre-vote needs a majority that agrees, so
//! one bad link changes nothing.
//!
//! No detector can tell a network that pauses for that time from a machine that is gone, so such a
//! pause causes an election too. For this reason, two kinds of leader are never probed:
//!
//! - pintle 0.1.0 has no [fence](super::fence), so such an election would fail writes.
//! - etcd goes on renewing leases while it is cut off, so such an election could end a lock early.
//!
//! The probe begins after a fifth of the election timeout without a message, and after at least two
//! heartbeat intervals. It waits for four round trips if they take longer than a tenth of the
//! timeout. A sidecar or a proxy that accepts the connection counts as the leader's kernel.

use std::time::Duration;

use pintle_goformat::GoDuration;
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
                silence =
                    %GoDuration::from_std(self.now.saturating_sub(self.catch_up.contact_at())),
                "the machine of the leader does not answer; asking the other members for an election"
            );
            self.on_disconnected(leader);
        }
    }
}
