//! The permission to receive a large request, so that a burst of them waits at the clients.
//!
//! Guarantee: a burst of large requests takes a bounded amount of memory, in the member and in the
//! kernel's socket buffers, whether the clients, the network or the member are slow.
//!
//! A call takes two shares before its client may send the rest of the request:
//!
//! 1. *Room* for its body, which is the bound (`request_room`).
//! 2. A *turn*, which limits the requests that the member works on. A client that sends slowly or
//!    not at all (`request_progress`) would keep others waiting, so its calls pass their turns on.
//!
//! A call whose client has stopped sending is refused if others need its room.
//!
//! A call waits for as long as the queue moves. If the calls before it only end by their timeouts,
//! as without a quorum, it gets a timeout too.
//!
//! A client counts as stopped once it has sent nothing for half of the request timeout. For their
//! turns, JSON requests are grouped by login token or address, and v2 requests by address.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use pintle_node::Error;
use tokio::time::{Instant, Sleep, sleep};

use super::request_progress::Progress;
use super::request_room::{LargeRequest, RequestRoom};
use super::{Account, Share, Stage};

/// The turn of one call, or its place in the queue.
pub(crate) struct RequestTurn {
    room: RequestRoom,
    /// `None` until the call has its room, and after it has passed its turn on.
    turn: Option<Share>,
    phase: Phase,
    received_bytes: usize,
    /// Its part of the connection's count of awaited bytes.
    awaited_bytes: usize,
}

enum Phase {
    Waiting {
        /// The next check whether the queue moves.
        timeout: Pin<Box<Sleep>>,
        /// The budget's `queue_progress` at the last check.
        queue_progress: u64,
    },
    Receiving(Progress),
}

impl RequestTurn {
    /// Queues a request. Returns `None` if there is no limit.
    pub(crate) fn request(
        account: &Arc<Account>,
        client: Option<IpAddr>,
        request: LargeRequest,
    ) -> Option<Self> {
        let room = RequestRoom::request(account, client, request)?;
        account.arrivals.requests.fetch_add(1, Relaxed);
        let phase = Phase::Waiting {
            timeout: Box::pin(sleep(account.budget.request_timeout)),
            queue_progress: account.budget.queue_progress.load(Relaxed),
        };
        Some(Self { room, turn: None, phase, received_bytes: 0, awaited_bytes: 0 })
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
        let arrivals = &self.room.account.arrivals;
        arrivals.bytes.fetch_add(new_bytes, Relaxed);
        arrivals.largest_bytes.fetch_max(received_bytes, Relaxed);
        ready!(self.poll_queue(cx))?;
        self.set_awaited_bytes(self.room.announced_bytes().saturating_sub(received_bytes));
        Poll::Ready(self.check_progress(cx, new_bytes))
    }

    fn set_awaited_bytes(&mut self, bytes: usize) {
        let of_connection = &self.room.account.arrivals.awaited_bytes;
        of_connection.fetch_add(bytes, Relaxed);
        of_connection.fetch_sub(std::mem::replace(&mut self.awaited_bytes, bytes), Relaxed);
    }

    /// Ready when the call has left the queue.
    fn poll_queue(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        let Phase::Waiting { timeout, queue_progress } = &mut self.phase else {
            return Poll::Ready(Ok(()));
        };
        if self.turn.is_none() && self.room.poll_granted(cx, self.received_bytes)?.is_ready() {
            self.turn = self.room.request_share(Stage::Requests);
        }
        if self.turn.as_ref().is_some_and(|turn| turn.poll_granted(cx).is_ready()) {
            self.phase = Phase::Receiving(Progress::new());
            return Poll::Ready(Ok(()));
        }
        let budget = &self.room.account.budget;
        while timeout.as_mut().poll(cx).is_ready() {
            let earlier = std::mem::replace(queue_progress, budget.queue_progress.load(Relaxed));
            if *queue_progress == earlier {
                return Poll::Ready(Err(Error::Timeout));
            }
            timeout.as_mut().reset(Instant::now() + budget.request_timeout);
        }
        Poll::Pending
    }

    /// Passes the turn on if the client is slow, and fails if it has stopped in the way of others.
    fn check_progress(&mut self, cx: &mut Context<'_>, new_bytes: u64) -> Result<(), Error> {
        let Phase::Receiving(progress) = &mut self.phase else { return Ok(()) };
        let Account { budget, arrivals, .. } = &*self.room.account;
        // With this, the calls that wait get their room well before their timeouts.
        let patience = budget.request_timeout / 2;
        arrivals.admitted_bytes.fetch_add(new_bytes, Relaxed);
        // On a slow link, all calls may last longer than a timeout.
        if new_bytes > 0 && progress.since.elapsed() >= patience {
            budget.queue_progress.fetch_add(1, Relaxed);
        }
        let Poll::Ready(idle_time) = progress.poll_slow(cx, arrivals) else { return Ok(()) };
        if idle_time >= patience && self.room.is_wanted() {
            if progress.has_new_requests(arrivals) || self.room.is_wanted_by_others() {
                return Err(Error::TooManyRequests);
            }
            // The client pauses, so its other calls could not use the room either.
            budget.queue_progress.fetch_add(1, Relaxed);
        }
        self.pass_on();
        Ok(())
    }

    fn pass_on(&mut self) {
        let budget = &self.room.account.budget;
        if let (Some(_), Phase::Receiving(progress)) = (self.turn.take(), &self.phase)
            && progress.since.elapsed() < budget.request_timeout
        {
            budget.queue_progress.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for RequestTurn {
    fn drop(&mut self) {
        self.set_awaited_bytes(0);
        self.pass_on();
    }
}

#[cfg(test)]
mod tests;
