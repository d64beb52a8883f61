//! Linearizable reads by raft's read index: each waits until this member has applied all writes
//! that were acknowledged before the read began.
//!
//! One round confirms the leader for all reads that wait when it starts. Reads that arrive later
//! share the next round.

use std::time::Duration;

use bytes::Bytes;
use raft::StepError;

use super::RaftLoop;
use crate::observability::metrics::Metrics;
use crate::raft_loop::queue::Read;
use crate::wire::Payload;

/// Largest number of unconfirmed rounds.
const MAX_ROUNDS: usize = 4;
/// Time after which an unanswered round is repeated, as its message may be lost.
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
    rounds: Vec<ReadIndexRound>,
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

    pub(super) fn tick(&mut self, now: Duration, metrics: &Metrics) {
        if self.rounds.iter().any(|round| now >= round.requested_at + RETRY_AFTER) {
            metrics.slow_read_index.inc();
            self.retry_unconfirmed();
        }
        // Reads whose callers have gone away.
        self.waiting.retain(|read| !read.is_closed());
    }

    fn can_start_round(&self) -> bool {
        !self.waiting.is_empty() && self.rounds.len() < MAX_ROUNDS
    }

    /// Moves all waiting reads into a new round.
    fn start_round(&mut self, number: u64, now: Duration) {
        let reads = std::mem::take(&mut self.waiting);
        self.rounds.push(ReadIndexRound { number, reads, requested_at: now });
    }

    /// Puts the reads of a round that could not be started back into the next one.
    fn cancel_round(&mut self, number: u64) {
        let Some(at) = self.rounds.iter().position(|round| round.number == number) else { return };
        let mut reads = self.rounds.remove(at).reads;
        reads.append(&mut self.waiting);
        self.waiting = reads;
    }

    /// Handles the confirmation of a round by a quorum: all writes that were acknowledged before it
    /// are at or before `index`. Earlier rounds are confirmed with it.
    fn confirmed(&mut self, index: u64, number: u64) {
        if !self.rounds.iter().any(|round| round.number == number) {
            return;
        }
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
        self.pending_reads.confirmed(index, number);
        if self.context.lessor.lock().round_confirmed(number) {
            self.context.lessor.changed.notify_waiters();
        }
    }

    /// Starts a round for the waiting reads, if there is a leader.
    pub(super) fn request_read_index(&mut self) {
        if self.leader().is_none() || !self.pending_reads.can_start_round() {
            return;
        }
        // The leader identifies rounds by number alone, so it must be unique among members.
        let number = self.context.request_ids.next();
        self.pending_reads.start_round(number, self.now);
        match self.parts.raft.read_index(round_context(number)) {
            Ok(()) => {}
            Err(StepError::Dropped(_)) => self.pending_reads.cancel_round(number),
            // The round is repeated after `RETRY_AFTER`, or the member stops.
            Err(error) => tracing::debug!(%error, "read index was not asked"),
        }
    }
}
