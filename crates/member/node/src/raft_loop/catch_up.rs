//! Writes at a member that was suspended or cut off, or that needs a snapshot.
//!
//! The guarantee: after an election timeout without contact, a member proposes the writes of its
//! callers only when a quorum has confirmed its leader, and it has applied what was committed then.
//! Earlier, a write could land in the log of a deposed leader, or inside a snapshot that the member
//! is about to get. Either way its caller would never learn the result.
//!
//! A follower whose own messages are held up still gets heartbeats. It has lost contact too if the
//! leader confirms none of its reads for two election timeouts. A late write causes such a read.
//! That write alone is no evidence: with slow disks, all writes are late, and none should wait.
//!
//! This delays the first writes after such an outage by one linearizable read.
//!
//! Writes also wait once the leader begins to send a snapshot. If that transfer fails, as it does
//! while the log is stalled, the next snapshot would contain them. Earlier writes can still end up
//! in a snapshot, and then time out.

use std::time::Duration;

use pintle_raft::Body;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::RaftLoop;
use crate::Error;

/// The last contact of a member, and the read that shows that it is current again.
#[derive(Debug)]
pub(super) struct CatchUp {
    /// The time of the last message between this member and its leader or one of its followers.
    contact_at: Duration,
    read: Option<oneshot::Receiver<Result<(), Error>>>,
    /// The read that shows whether the leader hears this member, and the time for the next one.
    probe: Option<oneshot::Receiver<Result<(), Error>>>,
    next_probe_at: Duration,
}

impl CatchUp {
    pub(super) fn new(now: Duration) -> Self {
        Self { contact_at: now, read: None, probe: None, next_probe_at: now }
    }

    pub(super) fn contact_at(&self) -> Duration {
        self.contact_at
    }

    /// Notes a message of another member.
    pub(super) fn note_message<P>(&mut self, now: Duration, body: &Body<P>) {
        if let Body::Heartbeat { .. }
        | Body::HeartbeatResp { .. }
        | Body::Append { .. }
        | Body::AppendResp { .. } = body
        {
            self.contact_at = now;
        }
    }

    /// Returns whether the writes of callers must wait.
    pub(super) fn is_pending(&mut self) -> bool {
        self.read.take_if(|read| read.try_recv() != Err(TryRecvError::Empty));
        self.read.is_some()
    }
}

impl RaftLoop {
    pub(super) fn has_had_no_contact_for(&self, election_timeouts: u32) -> bool {
        self.now >= self.catch_up.contact_at + self.options.election_timeout * election_timeouts
    }

    /// Starts a read if a forwarded write has waited for an election timeout.
    fn probe_leader_if_due(&mut self) {
        if self.now < self.catch_up.next_probe_at || self.leads() {
            return;
        }
        let timeout = self.options.election_timeout;
        self.catch_up.next_probe_at = self.now + timeout / 2;
        self.catch_up.probe.take_if(|read| read.try_recv() != Err(TryRecvError::Empty));
        let is_late = self.proposals.oldest_awaited().is_some_and(|at| self.now >= at + timeout);
        if self.catch_up.probe.is_none() && is_late {
            self.catch_up.probe = Some(self.start_own_read());
        }
    }

    fn start_own_read(&mut self) -> oneshot::Receiver<Result<(), Error>> {
        let (read, result) = oneshot::channel();
        self.pending_reads.add(&mut vec![read]);
        result
    }

    /// Makes the writes of callers wait until this member has applied what is committed now.
    pub(crate) fn begin_catch_up(&mut self) {
        self.catch_up.read = Some(self.start_own_read());
    }

    fn has_lost_contact(&self) -> bool {
        let is_overdue = |since| self.now >= since + self.options.election_timeout * 2;
        let is_unheard = self.pending_reads.unconfirmed_since().is_some_and(is_overdue);
        self.has_had_no_contact_for(1) || (is_unheard && !self.leads())
    }

    /// Begins to catch up if the contact is lost. Call it before the messages of a step, which may
    /// have waited during a suspension.
    pub(super) fn check_contact(&mut self) {
        if !self.has_other_voters() {
            self.catch_up = CatchUp::new(self.now);
        } else if self.has_lost_contact() && !self.catch_up.is_pending() {
            self.begin_catch_up();
        } else {
            self.probe_leader_if_due();
        }
        self.context.member_status.catches_up.set(self.catch_up.is_pending());
    }
}
