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

use std::time::Duration;

use raft::{Body, EntryId, NodeId, StateRole};

use super::RaftLoop;

/// Longest random delay of a campaign, so that members that lose the leader together do not all
/// start at the same moment.
const MAX_JITTER: Duration = Duration::from_millis(40);
/// Shortest pause between two attempts. The others may not have noticed the loss yet, or votes
/// were split.
const RETRY_INTERVAL: Duration = Duration::from_millis(30);
/// Attempts before this member waits for the election timeout after all.
const MAX_ATTEMPTS: u32 = 5;
/// Number of times that a member gives up its own pre-vote for another member's. Without a limit, a
/// member that cannot win would keep the others from trying.
const MAX_YIELDS: u32 = 2;

/// A scheduled pre-vote that does not wait for the election timeout.
#[derive(Debug)]
pub(super) struct FastCampaign {
    at: Duration,
    attempts: u32,
    yields: u32,
}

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
            let at = self.now + self.jitter();
            self.fast_campaign = Some(FastCampaign { at, attempts: 0, yields: 0 });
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
        if !self.options.pre_vote || self.is_sole_voter() || self.leader().is_some() {
            return;
        }
        let fresh = FastCampaign { at: self.now, attempts: 0, yields: 0 };
        let attempts = self.fast_campaign.get_or_insert(fresh).attempts;
        // Pauses double with each attempt: slow answers are likely to stay slow.
        let longer = 1 << attempts.min(4);
        let at = self.now + (RETRY_INTERVAL * rounds + self.jitter()) * longer;
        if let Some(fast_campaign) = &mut self.fast_campaign {
            fast_campaign.at = fast_campaign.at.max(at);
        }
    }

    /// Returns the time of the scheduled campaign.
    pub(super) fn campaign_at(&self) -> Option<Duration> {
        Some(self.fast_campaign.as_ref()?.at.max(self.election_grace_until))
    }

    pub(super) fn campaign_if_due(&mut self) {
        let is_due = self.campaign_at().is_some_and(|at| at <= self.now);
        let Some(fast_campaign) = self.fast_campaign.as_mut().filter(|_| is_due) else { return };
        fast_campaign.attempts += 1;
        if fast_campaign.attempts > MAX_ATTEMPTS || self.leader().is_some() {
            self.fast_campaign = None;
            return;
        }
        // Raft refuses this to learners, and to members with unapplied membership changes. The
        // latter try again.
        let _ = self.parts.raft.pre_campaign();
        self.schedule_campaign(1);
    }

    /// Gives the election in which this member has just voted, maybe for itself, time to finish.
    pub(super) fn on_voted(&mut self) {
        self.election_grace_until = self.now + self.options.election_timeout;
        self.time_for_voters = self.options.election_timeout;
    }

    /// Stops the clock of an election for one tick if the election waits for disks, and returns
    /// whether it has. Otherwise slow disks would let each election time out.
    ///
    /// As in etcd, the time of the own sync does not count. A candidate then gives the syncs of the
    /// voters one more election timeout, unless the votes are split.
    pub(super) fn pause_election(&mut self) -> bool {
        let tick = self.options.tick;
        let is_candidate = self.parts.raft.status().soft_state.role == StateRole::Candidate;
        let is_syncing = self.leader().is_none() && self.pending_appends.is_syncing();
        let is_paused = is_syncing || (is_candidate && !self.time_for_voters.is_zero());
        if !is_syncing {
            self.time_for_voters = self.time_for_voters.saturating_sub(tick);
        }
        if is_paused {
            self.election_grace_until += tick;
        }
        is_paused
    }

    /// Schedules another election, after the time in which the remaining votes should arrive.
    fn on_split_vote(&mut self) {
        let syncs = self.context.member_status.sync_duration() * 2;
        let end = self.now + RETRY_INTERVAL * 2 + syncs;
        self.election_grace_until = self.election_grace_until.min(end);
        self.time_for_voters = Duration::ZERO;
        self.schedule_campaign(2);
    }

    /// Returns whether an election that this member voted in may still succeed. Until then it
    /// ignores pre-votes: another election would depose the new leader, whose followers would then
    /// wait for a whole election timeout.
    pub(super) fn is_election_pending(&self) -> bool {
        self.leader().is_none() && self.now < self.election_grace_until
    }

    /// Schedules this member's own campaign after a message of another member.
    pub(super) fn on_vote_message(&mut self, from: NodeId, vote_message: VoteMessage) {
        if self.leader().is_some() {
            return;
        }
        let status = self.parts.raft.status();
        let role = status.soft_state.role;
        match vote_message {
            VoteMessage::Vote if status.hard_state.vote == Some(from) => self.on_voted(),
            VoteMessage::Vote | VoteMessage::Rejection => self.on_split_vote(),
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
        let yields = self.fast_campaign.as_ref().map_or(0, |fast_campaign| fast_campaign.yields);
        if status.soft_state.role != StateRole::PreCandidate
            || other < status.id
            || yields >= MAX_YIELDS
        {
            return;
        }
        self.parts.raft.cancel_pre_campaign();
        self.schedule_campaign(2);
        if let Some(fast_campaign) = &mut self.fast_campaign {
            fast_campaign.yields += 1;
        }
    }

    fn jitter(&mut self) -> Duration {
        let micros = self.parts.random.below(MAX_JITTER.as_micros() as u64);
        Duration::from_micros(micros)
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
