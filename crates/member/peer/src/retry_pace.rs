//! The pace of attempts to reach a member.
//!
//! A member that is down is dialed about thirty times a second. With sixteen learners that are off,
//! these attempts would delay the messages between the voters. So a learner that has been away for
//! some seconds is tried once a second, and at once when it calls.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use pintle_env::Unpoisoned as _;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// The pause between two attempts to get a stream.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The same for a learner that is away.
const LONG_PAUSE: Duration = Duration::from_secs(1);
/// The number of failed attempts of both streams after which a learner counts as away.
const QUICK_ATTEMPTS: u32 = 60;

/// The role of a member, and the failures to reach it.
#[derive(Debug, Default)]
pub(crate) struct RetryPace {
    is_learner: AtomicBool,
    failures: AtomicU32,
    returned: Notify,
    last_heartbeat: Mutex<Option<Instant>>,
}

impl RetryPace {
    pub(crate) fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Relaxed)
    }

    pub(crate) fn set_learner(&self, is_learner: bool) {
        self.is_learner.store(is_learner, Ordering::Relaxed);
    }

    fn is_away(&self) -> bool {
        self.is_learner() && self.failures.load(Ordering::Relaxed) >= QUICK_ATTEMPTS
    }

    /// Notes that the member has called or answered.
    pub(crate) fn note_contact(&self) {
        self.failures.store(0, Ordering::Relaxed);
        self.returned.notify_waiters();
    }

    /// Waits after a failed attempt to get a stream from the member with this id.
    pub(crate) async fn pause(&self, id: u64) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        if self.is_away() {
            // Learners that were switched off together are not dialed in the same moment.
            let jitter = Duration::from_millis(id % 100);
            let _ = timeout(LONG_PAUSE + jitter, self.returned.notified()).await;
        } else {
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns whether a heartbeat is posted to a member that has no stream.
    pub(crate) fn posts_heartbeat(&self) -> bool {
        let mut last = self.last_heartbeat.lock().unpoisoned();
        let is_due = !self.is_away() || last.is_none_or(|last| last.elapsed() >= LONG_PAUSE);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_learner_that_is_away_gets_fewer_attempts() {
        let pace = RetryPace { failures: QUICK_ATTEMPTS.into(), ..RetryPace::default() };
        assert!(!pace.is_away());
        pace.set_learner(true);
        assert!(pace.is_away());
        pace.note_contact();
        assert!(pace.posts_heartbeat() && pace.posts_heartbeat());
    }
}
