//! Warnings about slow requests, with the time that each phase took.
//!
//! Writes, ranges and read-only transactions are covered. The phases of a write are queue, fsync,
//! replication, apply and reply. A read has the confirmation of the leader, and the read itself.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use pintle_goformat::GoDuration;

use crate::Error;
use crate::observability::request_metrics::RequestKind;
use crate::observability::slow_apply_log::error_text;

/// Logs requests that take longer than a threshold. Nothing is logged until that is set.
#[derive(Debug, Default)]
pub(crate) struct SlowRequestLog {
    threshold_micros: AtomicU64,
}

/// Name and duration of a phase of a request.
type Phase = (&'static str, Duration);

impl SlowRequestLog {
    pub(crate) fn set_threshold(&self, threshold: Duration) {
        let micros = u64::try_from(threshold.as_micros()).unwrap_or(u64::MAX);
        self.threshold_micros.store(micros, Ordering::Relaxed);
    }

    pub(crate) fn threshold(&self) -> Option<Duration> {
        let micros = self.threshold_micros.load(Ordering::Relaxed);
        (micros > 0).then(|| Duration::from_micros(micros))
    }

    fn is_slow(&self, took: Duration) -> bool {
        self.threshold().is_some_and(|limit| took > limit)
    }

    /// Logs a slow request that went through the log.
    pub(crate) fn proposal_done(
        &self,
        kind: RequestKind,
        started: Duration,
        took: Duration,
        timings: &RequestTimings,
    ) {
        if self.is_slow(took) {
            warn(kind, took, &phases(started, took, timings), None);
        }
    }

    /// Logs a slow request that has ended in a phase with an error, or was given up by its caller.
    pub(crate) fn proposal_failed(&self, kind: RequestKind, phase: Phase, error: Option<&Error>) {
        if self.is_slow(phase.1) {
            warn(kind, phase.1, &[phase], Some(error_text(error)));
        }
    }

    /// Logs a slow read. `confirmed` is the time that the read index took, or zero for serializable
    /// reads.
    pub(crate) fn read_done(
        &self,
        kind: RequestKind,
        took: Duration,
        confirmed: Duration,
        outcome: Result<(), Option<&Error>>,
    ) {
        if self.is_slow(took) {
            let read = took.saturating_sub(confirmed);
            let phases = [("confirming the leader", confirmed), ("reading", read)];
            warn(kind, took, &phases, outcome.err().map(error_text));
        }
    }
}

fn phases(started: Duration, took: Duration, timings: &RequestTimings) -> [Phase; 5] {
    let until = Duration::saturating_sub;
    let committed = timings.committed.max(timings.proposed);
    // An entry may be committed by the other members before it is durable here. Then all of the
    // time is replication.
    let durable = timings.durable.unwrap_or(timings.proposed).clamp(timings.proposed, committed);
    [
        ("waiting in the queue", until(timings.proposed, started)),
        ("syncing the log (fsync)", until(durable, timings.proposed)),
        ("replication to the other members and their answers", until(committed, durable)),
        ("applying", until(timings.applied, committed)),
        ("handing the answer over", until(started + took, timings.applied)),
    ]
}

/// Logs all phases, and the longest one.
fn warn(kind: RequestKind, took: Duration, phases: &[Phase], error: Option<String>) {
    let longest = phases.iter().max_by_key(|(_, took)| *took).map_or("", |(what, _)| what);
    let all: Vec<_> = phases.iter().map(|(what, took)| format!("{what}: {took:?}")).collect();
    tracing::warn!(
        kind = ?kind,
        took = %GoDuration::from_std(took),
        mostly = longest,
        "where-the-time-went" = all.join(", "),
        error,
        "a request took long"
    );
}

/// The times of the phases of a request, on the clock of this member.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RequestTimings {
    /// The request was proposed to raft.
    pub(crate) proposed: Duration,
    /// The entry was synced in the log of this member; `None` if it was applied before that.
    pub(crate) durable: Option<Duration>,
    /// The entry was committed, and applying it began.
    pub(crate) committed: Duration,
    /// The entry was applied.
    pub(crate) applied: Duration,
}

impl RequestTimings {
    /// Counts the time since the apply as a part of the sync, for which the answer has waited.
    pub(crate) fn add_late_sync(&mut self, now: Duration) {
        self.committed += now.saturating_sub(self.applied);
        (self.durable, self.applied) = (Some(self.committed), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[test]
    fn the_phases_add_up_to_the_whole_time() {
        let timings = RequestTimings {
            proposed: ms(12),
            durable: Some(ms(50)),
            committed: ms(70),
            applied: ms(71),
        };
        let times = phases(ms(10), ms(64), &timings).map(|(_, took)| took);
        assert_eq!(times, [ms(2), ms(38), ms(20), ms(1), ms(3)]);
        // An entry that the others had committed before it was durable here.
        let late = RequestTimings { durable: None, ..timings };
        let times = phases(ms(10), ms(64), &late).map(|(_, took)| took);
        assert_eq!(times, [ms(2), ms(0), ms(58), ms(1), ms(3)]);
    }

    #[test]
    fn no_request_is_slow_until_a_threshold_is_set() {
        let log = SlowRequestLog::default();
        assert!(!log.is_slow(ms(10_000)));
        log.set_threshold(ms(5));
        assert!(log.is_slow(ms(6)) && !log.is_slow(ms(5)));
    }
}
