//! The permission to receive a large request, so that a burst of them waits at the clients.
//!
//! A call keeps its turn until it ends. A client that sends slowly or not at all would keep others
//! waiting, so its call loses the turn, and goes on outside the budget.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::{SMALL_BYTES, Share, Stage};
use crate::rpc::{Caller, Rpc};

/// The time in which [`MIN_PROGRESS_BYTES`] of a request must arrive for it to keep its turn.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
const MIN_PROGRESS_BYTES: usize = 256 << 10;

/// The turn of one call, or its place in the queue.
pub(crate) struct RequestTurn {
    /// `None` after the turn is lost.
    share: Option<Share>,
    /// The next check of the progress; `None` while the call waits.
    check: Option<Pin<Box<Sleep>>>,
    /// The size that the request must have reached by then.
    due_bytes: usize,
}

impl RequestTurn {
    /// Queues a request of this size. Returns `None` if it needs no turn.
    pub(crate) fn request<H>(rpc: &Rpc<H>, caller: &Caller, bytes: usize) -> Option<Self> {
        // Calls of other services, such as a campaign, may wait for another client.
        if bytes <= SMALL_BYTES || rpc.service != "etcdserverpb.KV" {
            return None;
        }
        let address = caller.remote.map(|remote| remote.ip());
        let share = caller.account.as_ref()?.request(Stage::Requests, &address, bytes)?;
        Some(Self { share: Some(share), check: None, due_bytes: 0 })
    }

    /// Ready when more of the request may be received. Poll it after each wake-up until the request
    /// is complete, also after it has been ready.
    pub(crate) fn poll_receive(&mut self, cx: &mut Context<'_>, received_bytes: usize) -> Poll<()> {
        let Some(share) = &self.share else { return Poll::Ready(()) };
        if self.check.is_none() {
            ready!(share.poll_granted(cx));
            self.due_bytes = received_bytes + MIN_PROGRESS_BYTES;
        }
        let check = self.check.get_or_insert_with(|| Box::pin(sleep(PROGRESS_INTERVAL)));
        if received_bytes >= self.due_bytes {
            self.due_bytes = received_bytes + MIN_PROGRESS_BYTES;
            check.as_mut().reset(Instant::now() + PROGRESS_INTERVAL);
        }
        if check.as_mut().poll(cx).is_ready() {
            self.share = None;
        }
        Poll::Ready(())
    }
}
