//! The permission to receive a large request, so that a burst of them waits at the clients.
//!
//! A call keeps its turn until it ends. A client that sends slowly or not at all would keep others
//! waiting, so its calls lose their turns, and go on outside the budget. The requests of one
//! connection share a link, so their progress is added up.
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

/// The turn of one call, or its place in the queue.
pub(crate) struct RequestTurn {
    account: Arc<Account>,
    /// `None` after the turn is lost.
    share: Option<Share>,
    phase: Phase,
    /// The next check whether the queue or the connection makes progress.
    check: Pin<Box<Sleep>>,
    received_bytes: usize,
}

enum Phase {
    /// With the budget's `queue_progress` at the last check.
    Waiting { queue_progress: u64 },
    /// With the count of received bytes that the account must reach by the next check.
    Granted { since: Instant, due_bytes: u64 },
}

impl RequestTurn {
    /// Queues a request of this size. Returns `None` if there is no limit.
    pub(crate) fn request(
        account: &Arc<Account>,
        client: Option<IpAddr>,
        bytes: usize,
    ) -> Option<Self> {
        Some(Self {
            share: Some(account.request(Stage::Requests, &client, bytes)?),
            phase: Phase::Waiting { queue_progress: account.budget.queue_progress.load(Relaxed) },
            check: Box::pin(sleep(account.budget.request_timeout)),
            account: Arc::clone(account),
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
        let Some(share) = &self.share else { return Poll::Ready(Ok(())) };
        if let Phase::Waiting { queue_progress } = &mut self.phase {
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
            self.phase = Phase::Granted { since: Instant::now(), due_bytes: 0 };
            self.received_bytes = received_bytes;
        }
        self.check_progress(cx, received_bytes);
        Poll::Ready(Ok(()))
    }

    fn check_progress(&mut self, cx: &mut Context<'_>, received_bytes: usize) {
        let Phase::Granted { since, due_bytes } = &mut self.phase else { return };
        let new_bytes = received_bytes.saturating_sub(self.received_bytes) as u64;
        self.received_bytes = received_bytes;
        let total_bytes = self.account.received_bytes.fetch_add(new_bytes, Relaxed) + new_bytes;
        if total_bytes >= *due_bytes {
            *due_bytes = total_bytes + MIN_PROGRESS_BYTES;
            self.check.as_mut().reset(Instant::now() + PROGRESS_INTERVAL);
            // On a slow link, all turns may last longer than a timeout.
            if since.elapsed() >= self.account.budget.request_timeout / 2 {
                self.account.budget.queue_progress.fetch_add(1, Relaxed);
            }
        }
        if self.check.as_mut().poll(cx).is_ready() {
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
