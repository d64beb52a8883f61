//! The timers of a member in an election. [`super::failover`] has the rules that use them.

use std::time::Duration;

use pintle_env::Random;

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

/// The next campaign of this member, and its wait for the election that is under way.
#[derive(Default)]
pub(super) struct Election {
    campaign: Option<FastCampaign>,
    /// The time until which the election in which this member has voted may still succeed.
    grace_until: Duration,
    /// The time that this candidate gives the voters for their syncs.
    time_for_voters: Duration,
}

/// A scheduled pre-vote that does not wait for the election timeout.
#[derive(Default)]
struct FastCampaign {
    at: Duration,
    attempts: u32,
    yields: u32,
}

impl Election {
    pub(super) fn new(now: Duration) -> Self {
        Self { grace_until: now, ..Self::default() }
    }

    pub(super) fn on_leader_lost(&mut self, now: Duration, random: &mut Random) {
        self.campaign = Some(FastCampaign { at: now + jitter(random), attempts: 0, yields: 0 });
    }

    pub(super) fn on_leader_elected(&mut self, now: Duration) {
        self.campaign = None;
        self.grace_until = now;
    }

    /// Gives the election in which this member has just voted, maybe for itself, time to finish.
    pub(super) fn on_voted(&mut self, now: Duration, election_timeout: Duration) {
        self.grace_until = now + election_timeout;
        self.time_for_voters = election_timeout;
    }

    /// Ends the wait after the time in which the remaining votes should arrive.
    pub(super) fn on_split_vote(&mut self, now: Duration, sync_duration: Duration) {
        self.grace_until = self.grace_until.min(now + (RETRY_INTERVAL + sync_duration) * 2);
        self.time_for_voters = Duration::ZERO;
    }

    /// Returns whether the election in which this member has voted still has time.
    pub(super) fn is_pending(&self, now: Duration) -> bool {
        now < self.grace_until
    }

    /// Puts the next attempt at least `rounds` pauses into the future.
    pub(super) fn schedule(&mut self, now: Duration, rounds: u32, random: &mut Random) {
        let campaign = self.campaign.get_or_insert_default();
        assert!(campaign.attempts <= MAX_ATTEMPTS, "a campaign ends with its last attempt");
        // Pauses double with each attempt: slow answers are likely to stay slow.
        let longer = 1 << campaign.attempts.min(4);
        campaign.at = campaign.at.max(now + (RETRY_INTERVAL * rounds + jitter(random)) * longer);
    }

    /// Returns the time of the scheduled campaign.
    pub(super) fn campaign_at(&self) -> Option<Duration> {
        Some(self.campaign.as_ref()?.at.max(self.grace_until))
    }

    /// Counts an attempt if one is due, and returns whether the member is to make it.
    pub(super) fn take_due_attempt(&mut self, now: Duration, has_leader: bool) -> bool {
        let is_due = self.campaign_at().is_some_and(|at| at <= now);
        let Some(campaign) = self.campaign.as_mut().filter(|_| is_due) else { return false };
        campaign.attempts += 1;
        if campaign.attempts > MAX_ATTEMPTS || has_leader {
            self.campaign = None;
        }
        self.campaign.is_some()
    }

    /// Stops the clock of an election for one tick if the election waits for disks, and returns
    /// whether it has. Otherwise slow disks would let each election time out.
    ///
    /// As in etcd, the time of the own sync does not count. A candidate then gives the syncs of the
    /// voters one more election timeout, unless the votes are split.
    pub(super) fn pause(&mut self, tick: Duration, is_candidate: bool, is_syncing: bool) -> bool {
        let is_paused = is_syncing || (is_candidate && !self.time_for_voters.is_zero());
        if !is_syncing {
            self.time_for_voters = self.time_for_voters.saturating_sub(tick);
        }
        if is_paused {
            self.grace_until += tick;
        }
        is_paused
    }

    pub(super) fn may_yield(&self) -> bool {
        self.campaign.as_ref().is_none_or(|campaign| campaign.yields < MAX_YIELDS)
    }

    pub(super) fn count_yield(&mut self) {
        assert!(self.may_yield(), "a member that cannot win must not keep this one from trying");
        if let Some(campaign) = &mut self.campaign {
            campaign.yields += 1;
        }
    }
}

fn jitter(random: &mut Random) -> Duration {
    Duration::from_micros(random.below(MAX_JITTER.as_micros() as u64))
}
