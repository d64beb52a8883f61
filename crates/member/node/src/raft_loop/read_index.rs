//! Linearizable reads by raft's read index: each waits until this member has applied all writes
//! that were acknowledged before the read began.
//!
//! One round confirms the leader for all reads that wait when it starts. Reads that arrive later
//! share the next round, which need not wait for the end of the earlier ones.
//!
//! The guarantee: a read at the leader takes little more than one round trip between members. So
//! does one at a follower among three voters, if its leader runs this version too. No read relies
//! on a clock.

use std::time::Duration;

use bytes::Bytes;
use pintle_goformat::GoDuration;

use super::RaftLoop;
use crate::Error;
use crate::raft_loop::queue::Read;
use crate::wire::Payload;

/// The number of unconfirmed rounds up to which another one starts at once. Further ones are paced.
const UNPACED_ROUNDS: usize = 4;
/// The number of paced rounds that start within the duration of one, and their shortest interval.
const ROUNDS_PER_TRIP: u32 = 16;
const MIN_ROUND_INTERVAL: Duration = Duration::from_millis(1);
/// With this many unconfirmed rounds, only a repetition starts another.
const MAX_ROUNDS: usize = 32;
/// Time without an answer after which another round starts, as a message may be lost. The earlier
/// rounds stay, because their answers may only be slow.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Reads that wait for one confirmation of the leader.
#[derive(Debug)]
struct ReadIndexRound {
    number: u64,
    reads: Vec<Read>,
    requested_at: Duration,
}

/// All linearizable reads that are not answered yet.
#[derive(Default)]
pub(super) struct PendingReads {
    waiting: Vec<Read>,
    /// The unconfirmed rounds, the oldest first.
    rounds: Vec<ReadIndexRound>,
    needs_repetition: bool,
    /// The time that the last confirmed round has taken.
    round_duration: Duration,
    /// Confirmed reads, with the index that must be applied before they are answered.
    confirmed: Vec<(u64, Vec<Read>)>,
}

impl PendingReads {
    pub(super) fn clear(&mut self) {
        self.waiting.clear();
        self.rounds.clear();
        self.confirmed.clear();
    }

    pub(super) fn add(&mut self, reads: &mut Vec<Read>) {
        self.waiting.append(reads);
    }

    /// Puts all reads of unconfirmed rounds back into the next one.
    pub(super) fn retry_unconfirmed(&mut self) {
        let mut all: Vec<Read> = self.rounds.drain(..).flat_map(|round| round.reads).collect();
        all.append(&mut self.waiting);
        self.waiting = all;
    }

    /// Fails all reads, because there is no leader.
    pub(super) fn refuse_all(&mut self) {
        self.retry_unconfirmed();
        let confirmed = self.confirmed.drain(..).flat_map(|(_, reads)| reads);
        for read in self.waiting.drain(..).chain(confirmed) {
            // The caller may have gone away.
            let _ = read.send(Err(Error::NoLeader));
        }
    }

    /// Forgets the reads whose callers have gone away. Returns whether a repetition has become due.
    pub(super) fn tick(&mut self, now: Duration) -> bool {
        self.waiting.retain(|read| !read.is_closed());
        self.rounds.iter_mut().for_each(|round| round.reads.retain(|read| !read.is_closed()));
        let abandoned = self.rounds.iter().take_while(|round| round.reads.is_empty()).count();
        self.rounds.drain(..abandoned);
        let is_due = self.rounds.last().is_some_and(|last| now >= last.requested_at + RETRY_AFTER);
        let was_due = std::mem::replace(&mut self.needs_repetition, is_due);
        is_due && !was_due
    }

    /// Returns the start of the oldest round that is not confirmed.
    pub(super) fn unconfirmed_since(&self) -> Option<Duration> {
        self.rounds.first().map(|round| round.requested_at)
    }

    /// Returns the time of the next round, if reads wait for the pace.
    pub(super) fn next_round_at(&self) -> Option<Duration> {
        let is_paced = (UNPACED_ROUNDS..MAX_ROUNDS).contains(&self.rounds.len());
        let newest = self.rounds.last().filter(|_| is_paced && !self.waiting.is_empty())?;
        Some(newest.requested_at + (self.round_duration / ROUNDS_PER_TRIP).max(MIN_ROUND_INTERVAL))
    }

    fn can_start_round(&self, now: Duration) -> bool {
        self.needs_repetition
            || (!self.waiting.is_empty() && self.rounds.len() < UNPACED_ROUNDS)
            || self.next_round_at().is_some_and(|at| at <= now)
    }

    /// Moves all waiting reads into a new round.
    fn start_round(&mut self, number: u64, now: Duration) {
        debug_assert!(
            self.rounds.iter().all(|round| round.number != number),
            "the answer to an earlier round confirms no later reads"
        );
        let reads = std::mem::take(&mut self.waiting);
        self.rounds.push(ReadIndexRound { number, reads, requested_at: now });
        self.needs_repetition = false;
    }

    /// Handles the confirmation of a round by a quorum: all writes that were acknowledged before it
    /// are at or before `index`. Earlier rounds are confirmed with it.
    fn confirmed(&mut self, index: u64, number: u64, now: Duration) {
        let Some(round) = self.rounds.iter().find(|round| round.number == number) else { return };
        self.round_duration = now.saturating_sub(round.requested_at);
        let (done, rest): (Vec<_>, Vec<_>) =
            self.rounds.drain(..).partition(|round| round.number <= number);
        self.rounds = rest;
        self.confirmed.push((index, done.into_iter().flat_map(|round| round.reads).collect()));
    }

    /// Answers the confirmed reads that only waited for the entries up to `applied`.
    pub(super) fn applied(&mut self, applied: u64) {
        self.confirmed.retain_mut(|(index, reads)| {
            let is_applied = *index <= applied;
            if is_applied {
                // The caller may have gone away.
                reads.drain(..).for_each(|read| drop(read.send(Ok(()))));
            }
            !is_applied
        });
    }
}

/// Returns the context by which raft identifies a round.
pub(super) fn round_context(number: u64) -> Payload {
    Payload::from(Bytes::copy_from_slice(&number.to_be_bytes()))
}

impl RaftLoop {
    /// Handles the confirmation of a round for reads or for leases.
    pub(super) fn round_confirmed(&mut self, index: u64, context: &[u8]) {
        let Ok(number) = context.try_into().map(u64::from_be_bytes) else { return };
        self.pending_reads.confirmed(index, number, self.now);
        if self.context.lessor.lock().round_confirmed(number) {
            self.context.lessor.changed.notify_waiters();
        }
    }

    /// Counts and logs a round that is about to be repeated.
    pub(super) fn report_slow_read_index(&self) {
        self.context.metrics.slow_read_index.inc();
        tracing::warn!(
            "sent-request-id" = self.pending_reads.rounds.last().map(|round| round.number),
            "retry-timeout" = %GoDuration::from_std(RETRY_AFTER),
            "waiting for ReadIndex response took too long, retrying"
        );
    }

    /// Starts a round for the waiting reads, if there is a leader.
    pub(super) fn request_read_index(&mut self) {
        if self.leader().is_none() || !self.pending_reads.can_start_round(self.now) {
            return;
        }
        // The leader identifies rounds by number alone, so it must be unique among members.
        let number = self.context.request_ids.next();
        self.pending_reads.start_round(number, self.now);
        if let Err(error) = self.parts.raft.read_index(round_context(number)) {
            // A later round confirms this one too, or the member stops.
            tracing::debug!(%error, "read index was not asked");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use tokio::sync::oneshot;

    use super::*;

    /// Returns the milliseconds until a read is answered, if the first `lost` rounds get no answer
    /// and the others take `round_ms`.
    fn time_of_read(lost: u64, round_ms: u64) -> Option<u64> {
        let (mut reads, mut answers) = (PendingReads::default(), VecDeque::new());
        let (read, mut result) = oneshot::channel();
        reads.add(&mut vec![read]);
        let mut rounds = 0;
        (0..7000).step_by(100).find(|&now| {
            while let Some((number, _)) = answers.pop_front_if(|(_, at)| *at <= now) {
                reads.confirmed(1, number, Duration::from_millis(now));
            }
            reads.applied(1);
            reads.tick(Duration::from_millis(now));
            if reads.can_start_round(Duration::from_millis(now)) {
                rounds += 1;
                reads.start_round(rounds, Duration::from_millis(now));
                answers.extend((rounds > lost).then_some((rounds, now + round_ms)));
            }
            result.try_recv().is_ok()
        })
    }

    #[test]
    fn a_read_takes_the_first_answer_however_slow_it_is() {
        assert_eq!(time_of_read(0, 100), Some(100));
        assert_eq!(time_of_read(0, 600), Some(600));
        assert_eq!(time_of_read(0, 4000), Some(4000));
        assert_eq!(time_of_read(6, 600), Some(3600));
    }

    #[test]
    fn concurrent_reads_take_little_more_than_one_round_trip() {
        for (round_ms, longest_ms) in [(2, 2), (10, 10), (400, 425)] {
            let (mut reads, mut answers) = (PendingReads::default(), VecDeque::new());
            let (mut results, mut longest) = (VecDeque::new(), 0);
            for ms in 0..5000 {
                let now = Duration::from_millis(ms);
                while let Some((number, _)) = answers.pop_front_if(|(_, at)| *at <= ms) {
                    reads.confirmed(1, number, now);
                }
                reads.applied(1);
                let (read, result) = oneshot::channel();
                reads.add(&mut vec![read]);
                results.push_back((ms, result));
                while let Some((at, _)) = results.pop_front_if(|(_, it)| it.try_recv().is_ok()) {
                    // The pace is known after the first rounds.
                    longest = if at < 2000 { 0 } else { longest.max(ms - at) };
                }
                if reads.can_start_round(now) {
                    reads.start_round(ms, now);
                    answers.push_back((ms, ms + round_ms));
                }
            }
            assert!((round_ms..=longest_ms).contains(&longest), "{longest} ms for {round_ms}");
        }
    }

    #[test]
    fn rounds_end_with_their_callers() {
        let mut reads = PendingReads::default();
        let (read, result) = oneshot::channel();
        reads.add(&mut vec![read]);
        reads.start_round(1, Duration::ZERO);
        assert!(reads.tick(RETRY_AFTER));
        reads.start_round(2, RETRY_AFTER);
        drop(result);
        assert!(!reads.tick(RETRY_AFTER * 2));
        assert!(reads.rounds.is_empty() && !reads.can_start_round(RETRY_AFTER * 2));
    }
}
