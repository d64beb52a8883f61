//! The permission to receive a large request, so that a burst of them waits at the clients.
//!
//! Guarantee: a burst of large requests takes a bounded amount of memory, in the member and in the
//! kernel's socket buffers, whether the clients, the network or the member are slow. The first four
//! calls of each connection wait outside that bound, and so do all calls over HTTP/1.
//!
//! A call takes two shares before its client may send the rest of the request:
//!
//! 1. *Room* for its body, which it keeps until it ends. A flow-control window cannot be taken
//!    back, so the room is the bound. Slow senders can fill it for a long time, so a further part
//!    is only for calls whose first bytes have arrived quickly.
//! 2. A *turn*, which limits the requests that the member works on. A client that sends slowly or
//!    not at all would keep others waiting, so its calls pass their turns on. The requests of one
//!    connection share a link, so their progress is added up.
//!
//! Two kinds of calls are refused: one whose client has stopped sending while others need its room,
//! and one that finds the queue too long, since each call in it holds 64 KiB.
//!
//! A call waits for as long as the queue moves. If the calls before it only end by their timeouts,
//! as without a quorum, it gets a timeout too.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use pintle_node::Error;
use tokio::time::{Instant, Sleep, sleep};

use super::{Account, SMALL_BYTES, Share, Stage};

/// The time in which a connection must send [`MIN_PROGRESS_BYTES`] to keep its turns.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
const MIN_PROGRESS_BYTES: u64 = 256 << 10;
/// A call is quick if it delivers this much of its narrow window in one [`PROGRESS_INTERVAL`].
const QUICK_BYTES: usize = SMALL_BYTES / 4 * 3;
/// The calls of a connection that may wait however long the queue is, so that a flood of another
/// client does not get them refused.
const ALWAYS_QUEUED_CALLS: usize = 4;

/// The turn of one call, or its place in the queue.
pub(crate) struct RequestTurn {
    account: Arc<Account>,
    client: Option<IpAddr>,
    /// The time at which its first bytes were awaited.
    started: Instant,
    room: Share,
    /// Its place in the queue for the room of quick calls, while it waits for any room.
    quick_room: Option<Share>,
    /// `None` until the call has its room, and after it has passed its turn on.
    turn: Option<Share>,
    phase: Phase,
    /// The next check whether the queue or the connection makes progress.
    check: Pin<Box<Sleep>>,
    received_bytes: usize,
}

enum Phase {
    /// The queue was too long.
    Refused,
    /// With the budget's `queue_progress` at the last check.
    Waiting {
        queue_progress: u64,
    },
    Receiving(Progress),
}

/// The progress of a call whose client may send. The bytes are those of the whole connection.
struct Progress {
    since: Instant,
    /// The count of all bytes that the connection must reach by the next check.
    due_bytes: u64,
    /// The counts of all bytes, and of those of admitted calls, at the last check.
    checked_bytes: (u64, u64),
    /// The intervals without any bytes since an admitted call has last delivered some. They are
    /// counted and not timed, so that a pause of the member is not blamed on the client.
    idle_intervals: u32,
    /// The account's `queued_requests` when these intervals began.
    queued_requests: u64,
}

impl Progress {
    /// Notes the end of an interval in which the connection has sent too little.
    fn check(&mut self, account: &Account) {
        let (all, admitted) =
            (account.received_bytes.load(Relaxed), account.admitted_bytes.load(Relaxed));
        let (earlier_all, earlier_admitted) =
            std::mem::replace(&mut self.checked_bytes, (all, admitted));
        if admitted != earlier_admitted {
            self.idle_intervals = 0;
        }
        if self.idle_intervals == 0 {
            self.queued_requests = account.queued_requests.load(Relaxed);
        }
        // The first parts of waiting calls can fill a slow link, but prove nothing about this call.
        self.idle_intervals = self.idle_intervals.saturating_add((all == earlier_all).into());
    }
}

impl RequestTurn {
    /// Queues a request of this size, which has `started` to arrive. Returns `None` if there is no
    /// limit.
    pub(crate) fn request(
        account: &Arc<Account>,
        client: Option<IpAddr>,
        bytes: usize,
        started: Instant,
    ) -> Option<Self> {
        let room = account.request(Stage::RequestBodies, &client, bytes)?;
        let other_calls = account.large_requests.fetch_add(1, Relaxed);
        account.queued_requests.fetch_add(1, Relaxed);
        let queued_bytes = room.lane().waiting_calls() * SMALL_BYTES;
        let is_queue_full = queued_bytes / 2 > room.lane().capacity();
        let phase = match is_queue_full && other_calls >= ALWAYS_QUEUED_CALLS {
            true => Phase::Refused,
            false => Phase::Waiting { queue_progress: account.budget.queue_progress.load(Relaxed) },
        };
        Some(Self {
            account: Arc::clone(account),
            client,
            started,
            room,
            quick_room: None,
            turn: None,
            phase,
            check: Box::pin(sleep(account.budget.request_timeout)),
            received_bytes: 0,
        })
    }

    /// Ready when more of the request may be received. Poll it after each wake-up until the request
    /// is complete, also after it has been ready.
    pub(crate) fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        received_bytes: usize,
    ) -> Poll<Result<(), Error>> {
        // The first parts of waiting requests count too, because they can fill a slow link.
        let new_bytes = received_bytes.saturating_sub(self.received_bytes) as u64;
        self.received_bytes = received_bytes;
        self.account.received_bytes.fetch_add(new_bytes, Relaxed);
        ready!(self.poll_queue(cx))?;
        Poll::Ready(self.check_progress(cx, new_bytes))
    }

    /// Ready when the call has left the queue.
    fn poll_queue(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        let last_progress = match self.phase {
            Phase::Refused => return Poll::Ready(Err(Error::TooManyRequests)),
            Phase::Waiting { queue_progress } => queue_progress,
            Phase::Receiving(_) => return Poll::Ready(Ok(())),
        };
        if self.turn.is_none() && self.poll_room(cx).is_ready() {
            self.turn = self.account.request(Stage::Requests, &self.client, self.room.bytes());
        }
        if self.turn.as_ref().is_some_and(|turn| turn.poll_granted(cx).is_ready()) {
            self.phase = Phase::Receiving(Progress {
                since: Instant::now(),
                due_bytes: 0,
                checked_bytes: (0, 0),
                idle_intervals: 0,
                queued_requests: 0,
            });
            return Poll::Ready(Ok(()));
        }
        let budget = &self.account.budget;
        while self.check.as_mut().poll(cx).is_ready() {
            let queue_progress = budget.queue_progress.load(Relaxed);
            if queue_progress == last_progress {
                return Poll::Ready(Err(Error::Timeout));
            }
            self.phase = Phase::Waiting { queue_progress };
            self.check.as_mut().reset(Instant::now() + budget.request_timeout);
        }
        Poll::Pending
    }

    /// Ready when the call has room of either kind.
    fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.room.poll_granted(cx).is_ready() {
            self.quick_room = None;
            return Poll::Ready(());
        }
        let is_quick =
            self.received_bytes >= QUICK_BYTES && self.started.elapsed() < PROGRESS_INTERVAL;
        if is_quick && self.quick_room.is_none() {
            self.quick_room =
                self.account.request(Stage::QuickBodies, &self.client, self.room.bytes());
        }
        match self.quick_room.take_if(|room| room.poll_granted(cx).is_ready()) {
            Some(room) => self.room = room,
            None => return Poll::Pending,
        }
        Poll::Ready(())
    }

    /// Passes the turn on if the client is slow, and fails if it has stopped in the way of others.
    fn check_progress(&mut self, cx: &mut Context<'_>, new_bytes: u64) -> Result<(), Error> {
        let Phase::Receiving(progress) = &mut self.phase else { return Ok(()) };
        let budget = &self.account.budget;
        self.account.admitted_bytes.fetch_add(new_bytes, Relaxed);
        // On a slow link, all calls may last longer than a timeout.
        if new_bytes > 0 && progress.since.elapsed() >= budget.request_timeout / 2 {
            budget.queue_progress.fetch_add(1, Relaxed);
        }
        let total_bytes = self.account.received_bytes.load(Relaxed);
        if total_bytes >= progress.due_bytes {
            progress.due_bytes = total_bytes + MIN_PROGRESS_BYTES;
            self.check.as_mut().reset(Instant::now() + PROGRESS_INTERVAL);
        }
        if self.check.as_mut().poll(cx).is_pending() {
            return Ok(());
        }
        self.check.as_mut().reset(Instant::now() + PROGRESS_INTERVAL);
        // This registers the waker for the next check.
        let _ = self.check.as_mut().poll(cx);
        progress.check(&self.account);
        // The calls that wait for its room then get it well before their timeouts.
        let has_stopped = PROGRESS_INTERVAL * progress.idle_intervals >= budget.request_timeout / 2;
        let has_new_calls = self.account.queued_requests.load(Relaxed) != progress.queued_requests;
        let waiting_calls = self.room.lane().waiting_calls();
        if has_stopped && waiting_calls > 0 {
            // Without fair scheduling, the queue does not tell connections apart.
            let others_wait =
                !budget.is_fair || waiting_calls > self.room.waiting_calls_of_connection();
            if has_new_calls || others_wait {
                return Err(Error::TooManyRequests);
            }
            // The client pauses, so its other calls could not use the room either.
            budget.queue_progress.fetch_add(1, Relaxed);
        }
        self.pass_on();
        Ok(())
    }

    fn pass_on(&mut self) {
        let budget = &self.account.budget;
        if let (Some(_), Phase::Receiving(progress)) = (self.turn.take(), &self.phase)
            && progress.since.elapsed() < budget.request_timeout
        {
            budget.queue_progress.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for RequestTurn {
    fn drop(&mut self) {
        self.account.large_requests.fetch_sub(1, Relaxed);
        self.pass_on();
    }
}

#[cfg(test)]
mod tests;
