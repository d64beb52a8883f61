//! The permission to receive a large request, so that a burst of them waits at the clients.
//!
//! A call keeps its turn until it ends. A client that sends slowly or not at all would keep others
//! waiting, so its calls pass their turns on, and count as slow requests. The requests of one
//! connection share a link, so their progress is added up.
//!
//! Guarantee: each call that may send its whole request has a share of one of these two stages,
//! because its bytes take memory also while the kernel has them. If both are full and another
//! connection waits, the calls of silent connections are refused. A call that is merely slow is
//! never refused, so others then wait for the end of one.
//!
//! A call waits for as long as the queue moves. If the calls before it only end by their timeouts,
//! as without a quorum, it gets a timeout too.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::{Account, Share, Stage};

/// The time in which a connection must send [`MIN_PROGRESS_BYTES`] to keep its turns.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
const MIN_PROGRESS_BYTES: u64 = 256 << 10;
/// A connection is silent if it sends less than [`MIN_LIVE_BYTES`] in this many intervals. They
/// are counted, and not timed, so that a pause of the member is not blamed on the client.
const SILENT_CHECKS: u32 = 5;
const MIN_LIVE_BYTES: u64 = 4 << 10;

/// The turn of one call, or its place in the queue.
pub(crate) struct RequestTurn {
    account: Arc<Account>,
    client: Option<IpAddr>,
    /// `None` after the turn is passed on.
    share: Option<Share>,
    /// Its place among the slow requests, or in their queue.
    slow_share: Option<Share>,
    phase: Phase,
    /// The next check whether the queue or the connection makes progress.
    check: Pin<Box<Sleep>>,
    received_bytes: usize,
}

enum Phase {
    /// With the budget's `queue_progress` at the last check.
    Waiting { queue_progress: u64 },
    /// With the count of received bytes that the account must reach by the next check, and the one
    /// at which it is not silent.
    Granted { since: Instant, due_bytes: u64, live_bytes: u64, silent_checks: u32 },
}

impl RequestTurn {
    /// Queues a request of this size. Returns `None` if there is no limit.
    pub(crate) fn request(
        account: &Arc<Account>,
        client: Option<IpAddr>,
        bytes: usize,
    ) -> Option<Self> {
        let share = account.request(Stage::Requests, &client, bytes)?;
        account.waiting_requests.fetch_add(1, Relaxed);
        Some(Self {
            share: Some(share),
            phase: Phase::Waiting { queue_progress: account.budget.queue_progress.load(Relaxed) },
            check: Box::pin(sleep(account.budget.request_timeout)),
            account: Arc::clone(account),
            client,
            slow_share: None,
            received_bytes: 0,
        })
    }

    /// Ready when more of the request may be received. Poll it after each wake-up until the request
    /// is complete, also after it has been ready.
    pub(crate) fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        received_bytes: usize,
    ) -> Poll<Result<(), pintle_node::Error>> {
        // The first parts of waiting requests may fill the link for a while.
        let new_bytes = received_bytes.saturating_sub(self.received_bytes) as u64;
        self.received_bytes = received_bytes;
        let total_bytes = self.account.received_bytes.fetch_add(new_bytes, Relaxed) + new_bytes;
        if let (Phase::Waiting { queue_progress }, Some(share)) = (&mut self.phase, &self.share) {
            if share.poll_granted(cx).is_pending() {
                let budget = &self.account.budget;
                while self.check.as_mut().poll(cx).is_ready() {
                    let current = budget.queue_progress.load(Relaxed);
                    if std::mem::replace(queue_progress, current) == current {
                        return Poll::Ready(Err(pintle_node::Error::Timeout));
                    }
                    self.check.as_mut().reset(Instant::now() + budget.request_timeout);
                }
                return Poll::Pending;
            }
            let since = Instant::now();
            self.phase = Phase::Granted { since, due_bytes: 0, live_bytes: 0, silent_checks: 0 };
            self.account.waiting_requests.fetch_sub(1, Relaxed);
        }
        self.check_progress(cx, total_bytes);
        let budget = &self.account.budget;
        let waiting = |stage| budget.lane(stage).map_or(0, |lane| lane.waiting_calls());
        if matches!(self.phase, Phase::Granted { silent_checks: SILENT_CHECKS.., .. })
            && waiting(Stage::Requests) > self.account.waiting_requests.load(Relaxed)
            && waiting(Stage::SlowRequests) > 0
        {
            return Poll::Ready(Err(pintle_node::Error::TooManyRequests));
        }
        Poll::Ready(Ok(()))
    }

    fn check_progress(&mut self, cx: &mut Context<'_>, total_bytes: u64) {
        let Phase::Granted { since, due_bytes, live_bytes, silent_checks } = &mut self.phase else {
            return;
        };
        if total_bytes >= *due_bytes {
            *due_bytes = total_bytes + MIN_PROGRESS_BYTES;
            self.check.as_mut().reset(Instant::now() + PROGRESS_INTERVAL);
        }
        if total_bytes >= *live_bytes {
            (*live_bytes, *silent_checks) = (total_bytes + MIN_LIVE_BYTES, 0);
            // On a slow link, all turns may last longer than a timeout.
            if self.share.is_some() && since.elapsed() >= self.account.budget.request_timeout / 2 {
                self.account.budget.queue_progress.fetch_add(1, Relaxed);
            }
        }
        while self.check.as_mut().poll(cx).is_ready() {
            self.check.as_mut().reset(Instant::now() + PROGRESS_INTERVAL);
            *silent_checks = silent_checks.saturating_add(1);
            if let (Some(share), None) = (&self.share, &self.slow_share) {
                self.slow_share =
                    self.account.request(Stage::SlowRequests, &self.client, share.bytes());
            }
        }
        if self.slow_share.as_ref().is_some_and(|share| share.poll_granted(cx).is_ready()) {
            self.pass_on();
        }
    }

    fn pass_on(&mut self) {
        let budget = &self.account.budget;
        if let (Some(_), Phase::Granted { since, .. }) = (self.share.take(), &self.phase)
            && since.elapsed() < budget.request_timeout
        {
            budget.queue_progress.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for RequestTurn {
    fn drop(&mut self) {
        if matches!(self.phase, Phase::Waiting { .. }) {
            self.account.waiting_requests.fetch_sub(1, Relaxed);
        }
        self.pass_on();
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;
    use crate::budget::Budget;
    use crate::limits::ClientLimits;

    const MIB: usize = 1 << 20;
    const TIMEOUT: Duration = Duration::from_secs(7);

    /// Returns five requests of one connection, of which the first three have their turns.
    fn requests() -> Vec<RequestTurn> {
        let limits = ClientLimits { memory_bytes: Some(4 * MIB), ..ClientLimits::default() };
        let account = Budget::new(&limits, TIMEOUT, &Default::default()).unwrap().open_account();
        let mut turns: Vec<_> =
            (0..5).flat_map(|_| RequestTurn::request(&account, None, MIB)).collect();
        assert_eq!(count_ready(&mut turns, 0), 3);
        turns
    }

    fn poll(turn: &mut RequestTurn, received_bytes: usize) -> Poll<Result<(), pintle_node::Error>> {
        turn.poll_receive(&mut Context::from_waker(Waker::noop()), received_bytes)
    }

    fn count_ready(turns: &mut [RequestTurn], received_bytes: usize) -> usize {
        turns.iter_mut().map(|turn| poll(turn, received_bytes)).filter(Poll::is_ready).count()
    }

    #[tokio::test(start_paused = true)]
    async fn requests_keep_their_turns_while_their_connection_makes_progress() {
        let mut turns = requests();
        for step in 1..=200 {
            sleep(PROGRESS_INTERVAL / 5).await;
            assert_eq!(count_ready(&mut turns, step * 30_000), 3);
        }
        for _ in 0..2 {
            sleep(PROGRESS_INTERVAL * 2).await;
            count_ready(&mut turns, 6_000_000);
        }
        assert_eq!(count_ready(&mut turns, 6_000_000), 5);
    }

    /// Returns one request for each of 40 connections.
    fn burst() -> Vec<RequestTurn> {
        let limits = ClientLimits { memory_bytes: Some(4 * MIB), ..ClientLimits::default() };
        let budget = Budget::new(&limits, TIMEOUT, &Default::default()).unwrap();
        (0..40).flat_map(|_| RequestTurn::request(&budget.open_account(), None, MIB)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn slow_requests_are_bounded_and_not_refused_even_if_the_member_pauses() {
        let mut turns = burst();
        for step in 0..100 {
            sleep(PROGRESS_INTERVAL * if step % 10 == 9 { 10 } else { 1 }).await;
            let polls: Vec<_> = turns.iter_mut().map(|it| poll(it, step / 2 * 10_000)).collect();
            assert!(polls.iter().all(|it| !matches!(it, Poll::Ready(Err(_)))), "{step}");
            assert!(polls.iter().filter(|it| it.is_ready()).count() <= 8, "{step}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silent_senders_are_refused_only_while_they_keep_others_waiting() {
        let mut turns = burst();
        for _ in 0..100 {
            sleep(PROGRESS_INTERVAL).await;
            let refused = Poll::Ready(Err(pintle_node::Error::TooManyRequests));
            turns.retain_mut(|turn| poll(turn, 0) != refused);
        }
        assert!(turns.len() >= 4);
        assert!(turns.iter_mut().all(|turn| poll(turn, 0) == Poll::Ready(Ok(()))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_pauses_is_not_refused_for_its_own_waiting_requests() {
        let mut turns = requests();
        let account = Arc::clone(&turns[0].account);
        turns.extend((0..20).flat_map(|_| RequestTurn::request(&account, None, MIB)));
        for _ in 0..4 * SILENT_CHECKS {
            sleep(PROGRESS_INTERVAL).await;
            assert!(turns.iter_mut().all(|it| !matches!(poll(it, 0), Poll::Ready(Err(_)))));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_times_out_only_if_the_queue_stands_still() {
        let mut turns = requests();
        turns.remove(0);
        sleep(TIMEOUT * 2).await;
        assert_eq!(poll(&mut turns[3], 0), Poll::Pending);
        sleep(TIMEOUT * 2).await;
        assert_eq!(poll(&mut turns[3], 0), Poll::Ready(Err(pintle_node::Error::Timeout)));
    }
}
