//! Elections that do not wait for the election timeout: a member that loses its connection to the
//! leader starts a pre-vote at once.
//!
//! A pre-vote changes no term, and members that still hear from the leader reject it. So a broken
//! link to a live leader costs a few messages. When the leader's process dies, the connections of
//! all members break, and a new leader is elected within some ten milliseconds. A pre-vote of the
//! leader itself, which has stepped down, has the same effect.
//!
//! Three rules keep votes from being split repeatedly:
//!
//! - A member that has voted gives that election a whole election timeout beside the time of the
//!   syncs, and a candidate two, unless it sees that the votes are split.
//! - Of two members that send pre-votes at the same time, the one with the lower id gives up.
//! - A member that sees no leader elected tries again, after a longer pause each time.
//!
//! A leader whose machine vanishes closes no connection: [`super::silent_leader`] notices that.
//! Without `--pre-vote`, and when the process of a leader hangs, the election timeout applies.

use pintle_raft::{Body, EntryId, NodeId, StateRole};

use super::RaftLoop;

impl RaftLoop {
    /// Handles a broken connection to a member; schedules a campaign if that member led.
    pub(super) fn on_disconnected(&mut self, id: NodeId) {
        self.parts.raft.report_unreachable(id);
        // Without pre-vote a campaign starts a new term, which would depose a live leader.
        if self.leader() != Some(id) || !self.options.pre_vote {
            return;
        }
        self.parts.raft.forget_leader();
        if self.leader().is_none() {
            self.election.on_leader_lost(self.now, &mut self.parts.random);
        }
    }

    /// Handles a connection that is back. If that member led, it is the leader again: otherwise
    /// links that break one after the other would add up to a majority without a leader.
    pub(super) fn on_connected(&mut self, id: NodeId) {
        self.parts.raft.remember_leader(id);
    }

    /// Schedules the next attempt after `rounds` pauses, for the case that nobody is elected until
    /// then.
    pub(super) fn schedule_campaign(&mut self, rounds: u32) {
        if self.options.pre_vote && !self.is_sole_voter() && self.leader().is_none() {
            self.election.schedule(self.now, rounds, &mut self.parts.random);
        }
    }

    pub(super) fn campaign_if_due(&mut self) {
        if self.election.take_due_attempt(self.now, self.leader().is_some()) {
            // Raft refuses this to learners, and to members with unapplied membership changes. The
            // latter try again.
            let _ = self.parts.raft.pre_campaign();
            self.schedule_campaign(1);
        }
    }

    /// Returns whether raft skips this tick, because an election waits for disks.
    pub(super) fn pause_election(&mut self) -> bool {
        let is_candidate = self.parts.raft.status().soft_state.role == StateRole::Candidate;
        let is_syncing = self.leader().is_none() && self.pending_appends.is_syncing();
        self.election.pause(self.options.tick, is_candidate, is_syncing)
    }

    /// Returns whether an election that this member voted in may still succeed. Until then it
    /// ignores pre-votes: another election would depose the new leader, whose followers would then
    /// wait for a whole election timeout.
    pub(super) fn is_election_pending(&self) -> bool {
        self.leader().is_none() && self.election.is_pending(self.now)
    }

    /// Schedules this member's own campaign after a message of another member.
    pub(super) fn on_vote_message(&mut self, from: NodeId, vote_message: VoteMessage) {
        if self.leader().is_some() {
            return;
        }
        let status = self.parts.raft.status();
        let role = status.soft_state.role;
        match vote_message {
            VoteMessage::Vote if status.hard_state.vote == Some(from) => {
                self.election.on_voted(self.now, self.options.election_timeout);
            }
            VoteMessage::Vote | VoteMessage::Rejection => {
                self.election.on_split_vote(self.now, self.context.member_status.sync_duration());
                self.schedule_campaign(2);
            }
            // Rejected, as this member has the longer log: it must be a candidate itself.
            VoteMessage::PreVote(last) if !self.parts.raft.is_up_to_date(last) => {
                self.schedule_campaign(0);
            }
            VoteMessage::PreVote(_) if role == StateRole::Follower => self.schedule_campaign(2),
            VoteMessage::PreVote(_) => self.yield_to(from),
        }
    }

    /// Gives up this member's pre-vote if the other member has the higher id. Two members that
    /// continue would both win the pre-vote, and then split the votes.
    fn yield_to(&mut self, other: NodeId) {
        let status = self.parts.raft.status();
        let is_pre_candidate = status.soft_state.role == StateRole::PreCandidate;
        if is_pre_candidate && other >= status.id && self.election.may_yield() {
            self.parts.raft.cancel_pre_campaign();
            self.schedule_campaign(2);
            self.election.count_yield();
        }
    }
}

/// A message of another member in an election.
#[derive(Debug, Clone, Copy)]
pub(super) enum VoteMessage {
    Vote,
    /// A pre-vote, with the last entry of the sender's log.
    PreVote(EntryId),
    /// The refusal to vote for this member.
    Rejection,
}

impl VoteMessage {
    pub(super) fn of<P>(body: &Body<P>) -> Option<Self> {
        match body {
            Body::Vote { .. } => Some(Self::Vote),
            Body::PreVote { last } => Some(Self::PreVote(*last)),
            Body::VoteResp { reject: true, .. } => Some(Self::Rejection),
            _ => None,
        }
    }
}
