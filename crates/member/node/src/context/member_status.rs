//! The status of this member, which can be read without a lock.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pintle_env::Unpoisoned as _;
use pintle_raft::StateRole;
use tokio::sync::{Notify, watch};

use crate::Fatal;
use crate::supervisor::DiskState;

/// If syncs of the log take longer than this (in microseconds), a sole voter leaves them to a
/// thread of their own, too.
const FAST_SYNC_MICROS: u64 = 1000;

/// The time for which a member that has handed over because of its disk declines the leadership
/// that its priority would bring back. Its disk may be slow only under the load of a leader.
pub(crate) const DECLINE_TIME: Duration = Duration::from_secs(600);

/// The status that the raft loop and the monitor update. Each value is atomic, but not several
/// together.
#[derive(Debug, Default)]
pub(crate) struct MemberStatus {
    pub(crate) term: Number,
    /// The id of the leader; zero if there is none.
    pub(crate) leader: Number,
    pub(crate) committed: Number,
    pub(crate) applied: Number,
    applied_changed: Notify,
    /// The last entry that is applied, and synced in this member's log.
    pub(crate) durable: Number,
    /// Notified at each tick of raft.
    pub(crate) ticked: Notify,
    /// This member leads, and has applied everything from before its term.
    pub(crate) leads: Flag,
    /// This member is the only one and has committed an entry of its term. So it has applied
    /// everything that was ever acknowledged, and a read needs no quorum.
    pub(crate) reads_without_quorum: Flag,
    /// Whether the next batch of proposals is delayed, so that a new one needs no step of its own.
    pub(crate) delays_proposals: Flag,
    /// Whether a sync of the log is in progress on its thread.
    pub(crate) syncs_log: Flag,
    /// Whether that sync or the last one has taken `--disk-stall-timeout`.
    pub(crate) has_stalled_log: Flag,
    /// This member has lost a part of its raft log, and does not vote until it is restarted.
    pub(crate) log_lost: Flag,
    /// This member has lost contact or needs a snapshot, and has not caught up since.
    pub(crate) catches_up: Flag,
    /// This strict member has other peer URLs than the member list, and nobody reaches it.
    pub(crate) wrong_peer_urls: Flag,
    /// This member is a learner.
    pub(crate) learner: Flag,
    /// This learner is about to ask for its promotion.
    pub(crate) wants_vote: Flag,
    /// This learner does not ask for its promotion, and is ready as it is.
    pub(crate) stays_learner: Flag,
    /// This serving learner hears from no leader, and refuses all that needs one.
    pub(crate) cut_off: Flag,
    /// A serving learner has all writes that were acknowledged before this time: milliseconds of
    /// the member's clock plus one, or zero if it knows no such time.
    current_at: Number,
    /// The member has published its name and client URLs since its start.
    pub(crate) published: Flag,
    /// The member has begun to serve clients.
    pub(crate) serves: Flag,
    /// The member is stopping or has failed.
    pub(crate) stopped: Flag,
    /// The end of [`DECLINE_TIME`], in milliseconds of the member's clock.
    declines_until: Number,
    /// The moving average of the duration of log syncs.
    sync_micros: Number,
    /// The time when the last leader was lost: milliseconds of the member's clock plus one, or zero
    /// if none was lost.
    leader_lost_at: Number,
    /// The time until which calls that require a leader wait for the next one, in milliseconds of
    /// the member's clock.
    leader_expected_until: Number,
    /// The id of the last leader, and the time when this member first heard of it, in nanoseconds
    /// of the member's clock.
    last_leader: Number,
    last_leader_since: Number,
    /// The id of the leader, to wait for changes.
    leaders: watch::Sender<u64>,
    /// `None` until it first changes.
    role: Mutex<Option<StateRole>>,
    disk_state: watch::Sender<DiskState>,
    /// Whether clients should move to other members.
    moves_clients: watch::Sender<bool>,
    /// The first error that the member cannot continue after.
    failure: watch::Sender<Option<Arc<Fatal>>>,
}

impl MemberStatus {
    /// Records the duration of a sync of the log.
    pub(crate) fn record_sync(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.sync_micros.set((self.sync_micros.read() * 7 + micros) / 8);
    }

    /// Returns the average duration of recent syncs of the log.
    pub(crate) fn sync_duration(&self) -> Duration {
        Duration::from_micros(self.sync_micros.read())
    }

    /// Returns whether syncs of the log are short enough for a step to wait for them.
    pub(crate) fn has_fast_syncs(&self) -> bool {
        self.sync_micros.read() < FAST_SYNC_MICROS
    }

    /// Records that this member hands over the leadership because of its disk.
    pub(crate) fn record_disk_transfer(&self, now: Duration) {
        self.declines_until.set(millis(now + DECLINE_TIME));
    }

    /// Returns whether a leader should not hand over to this member, whatever its priority is.
    pub(crate) fn declines_leadership(&self, now: Duration) -> bool {
        self.disk_state() != DiskState::Healthy
            || self.log_lost.is_set()
            || millis(now) < self.declines_until.read()
    }

    pub(crate) fn set_applied(&self, index: u64) {
        self.applied.set(index);
        self.applied_changed.notify_waiters();
    }

    /// Waits until all entries that are committed now are applied.
    pub(crate) async fn wait_until_applied(&self) {
        let index = self.committed.read();
        loop {
            let changed = self.applied_changed.notified();
            if self.applied.read() >= index {
                return;
            }
            changed.await;
        }
    }

    /// Waits until [`Self::cut_off`] has this value.
    pub(crate) async fn wait_for_cut_off(&self, is_cut_off: bool) {
        while self.cut_off.is_set() != is_cut_off {
            self.ticked.notified().await;
        }
    }

    /// Returns a time before which all acknowledged writes have been applied here.
    pub(crate) fn current_at(&self) -> Option<Duration> {
        self.current_at.read().checked_sub(1).map(Duration::from_millis)
    }

    pub(crate) fn set_current_at(&self, time: Duration) {
        self.current_at.set(millis(time) + 1);
    }

    /// Waits until a member with another id leads.
    pub(crate) async fn wait_leader_other_than(&self, id: u64) {
        // The sender lives as long as `self`.
        let _ = self.leaders().wait_for(|leader| *leader != 0 && *leader != id).await;
    }

    pub(crate) fn set_leader(&self, leader: u64, now: Duration) {
        if leader == 0 && self.leader.read() != 0 {
            // Set before the leader is cleared. A reader that reads them in the reverse order sees
            // at least one of the two.
            self.leader_lost_at.set(millis(now) + 1);
        }
        if leader != 0 && leader != self.last_leader.read() {
            self.last_leader_since.set(u64::try_from(now.as_nanos()).unwrap_or(u64::MAX));
            self.last_leader.set(leader);
        }
        self.leader.set(leader);
        self.leaders.send_if_modified(|known| std::mem::replace(known, leader) != leader);
    }

    /// Sets the time until which the next leader is expected. Call it before the leader is cleared.
    pub(crate) fn expect_leader_until(&self, time: Duration) {
        self.leader_expected_until.set(millis(time));
    }

    /// Returns for how much longer the next leader is expected.
    pub(crate) fn leader_expected_for(&self, now: Duration) -> Duration {
        Duration::from_millis(self.leader_expected_until.read()).saturating_sub(now)
    }

    /// Returns whether there has been no leader since this time. Then no request was proposed
    /// since.
    pub(crate) fn leaderless_since(&self, time: Duration) -> bool {
        // `set_leader` writes these two in the reverse order.
        let leader = self.leader.read();
        leader == 0 && self.leader_lost_at.read() <= millis(time) + 1
    }

    /// Returns the id of the last leader, and the time when this member first heard of it. Both are
    /// zero before the first one.
    pub(crate) fn last_leader(&self) -> (u64, Duration) {
        (self.last_leader.read(), Duration::from_nanos(self.last_leader_since.read()))
    }

    /// Returns a receiver that is notified when the leader changes.
    pub(crate) fn leaders(&self) -> watch::Receiver<u64> {
        self.leaders.subscribe()
    }

    pub(crate) fn role(&self) -> StateRole {
        self.role.lock().unpoisoned().unwrap_or(StateRole::Follower)
    }

    pub(crate) fn set_role(&self, role: StateRole) {
        *self.role.lock().unpoisoned() = Some(role);
    }

    pub(crate) fn disk_state(&self) -> DiskState {
        *self.disk_state.borrow()
    }

    pub(crate) fn set_disk_state(&self, state: DiskState) {
        self.disk_state.send_if_modified(|known| std::mem::replace(known, state) != state);
    }

    /// Waits until the state of the disk is as wanted.
    pub(crate) async fn wait_for_disk(&self, is_wanted: fn(&DiskState) -> bool) {
        // The sender lives as long as `self`.
        let _ = self.disk_state.subscribe().wait_for(is_wanted).await;
    }

    /// Returns a receiver of whether clients should move to other members.
    pub(crate) fn moves_clients(&self) -> watch::Receiver<bool> {
        self.moves_clients.subscribe()
    }

    pub(crate) fn set_moves_clients(&self, moves: bool) {
        self.moves_clients.send_replace(moves);
    }

    /// Stops the member after an error that it cannot continue after. Only the first one is kept:
    /// later errors mostly follow from it.
    pub(crate) fn fail(&self, failure: Fatal) {
        self.stopped.set(true);
        self.reads_without_quorum.set(false);
        self.failure.send_if_modified(|first| {
            let is_first = first.is_none();
            if is_first {
                let error = failure.to_string();
                tracing::error!(error, "the member cannot go on");
                *first = Some(Arc::new(failure));
            }
            is_first
        });
    }

    /// Returns a receiver of the error that has stopped the member; `None` while there is none.
    pub(crate) fn failure(&self) -> watch::Receiver<Option<Arc<Fatal>>> {
        self.failure.subscribe()
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX - 1)
}

#[derive(Debug, Default)]
pub(crate) struct Number(AtomicU64);

impl Number {
    pub(crate) fn read(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn set(&self, value: u64) {
        self.0.store(value, Ordering::Release);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Flag(AtomicBool);

impl Flag {
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub(crate) fn set(&self, up: bool) {
        self.0.store(up, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_leader_is_remembered_while_there_is_none() {
        let member_status = MemberStatus::default();
        let at = Duration::from_millis;
        assert_eq!(member_status.last_leader(), (0, at(0)));
        member_status.set_leader(7, at(3));
        member_status.set_leader(0, at(5));
        assert_eq!(member_status.last_leader(), (7, at(3)));
        member_status.set_leader(7, at(6));
        assert_eq!(member_status.last_leader(), (7, at(3)));
        member_status.set_leader(8, at(9));
        assert_eq!(member_status.last_leader(), (8, at(9)));
    }
}
