//! The room for the body of a large request, and the queue of the calls that wait for it.
//!
//! A call keeps its room until it ends, because a flow-control window cannot be taken back. Slow
//! senders can fill the room for a long time, so a further part is only for calls whose first bytes
//! have arrived quickly.
//!
//! A call that waits holds what its client could send unasked. It is refused if the queue has no
//! memory for that. The queue is a lane, so a flood leaves places for other connections.
//!
//! With a memory limit of 128 MiB, the queue holds about 500 large gRPC requests, or 25 to 100 puts
//! of 1 MiB as JSON. A refused client that is still sending JSON over HTTP/1 may see a closed
//! connection instead of the error.

use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use pintle_node::Error;
use tokio::time::Instant;

use super::request_progress::PROGRESS_INTERVAL;
use super::{Account, SMALL_BYTES, Share, Stage};

/// A call is quick if it delivers this much of its narrow window in one [`PROGRESS_INTERVAL`].
const QUICK_BYTES: usize = SMALL_BYTES / 4 * 3;

/// A request that is about to be received.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LargeRequest {
    /// Its size, or the limit of requests if that is unknown.
    pub(crate) bytes: usize,
    pub(crate) is_size_known: bool,
    /// The part that can arrive before it is admitted, also in the kernel's socket buffers.
    pub(crate) buffered_bytes: usize,
    /// The time at which its first bytes were awaited.
    pub(crate) started: Instant,
}

/// The room of one call, or its place in the queue.
pub(super) struct RequestRoom {
    pub(super) account: Arc<Account>,
    client: Option<IpAddr>,
    request: LargeRequest,
    room: Share,
    /// Its claim to the room of quick calls, while it waits for any room.
    quick_room: Option<Share>,
    /// The memory that it holds while it waits.
    place: Vec<Share>,
    place_bytes: usize,
}

impl RequestRoom {
    /// Asks for room. Returns `None` if there is no limit.
    pub(super) fn request(
        account: &Arc<Account>,
        client: Option<IpAddr>,
        request: LargeRequest,
    ) -> Option<Self> {
        let room = account.request(Stage::RequestBodies, &client, request.bytes)?;
        let account = Arc::clone(account);
        Some(Self {
            account,
            client,
            request,
            room,
            quick_room: None,
            place: Vec::new(),
            place_bytes: 0,
        })
    }

    /// Ready when the call has room of either kind. Fails if it must wait and the queue is full.
    pub(super) fn poll_granted(
        &mut self,
        cx: &mut Context<'_>,
        received_bytes: usize,
    ) -> Poll<Result<(), Error>> {
        if self.room.poll_granted(cx).is_pending() {
            let is_new = self.request.started.elapsed() < PROGRESS_INTERVAL;
            let is_quick = is_new && received_bytes >= QUICK_BYTES;
            if is_quick && self.quick_room.is_none() {
                self.quick_room = self.request_share(Stage::QuickBodies);
            }
            match self.quick_room.take_if(|room| room.poll_granted(cx).is_ready()) {
                Some(room) => self.room = room,
                // It may still prove quick, and so pass a queue that slow calls have filled.
                None if is_new && !is_quick && self.waits_alone() => return Poll::Pending,
                None if self.try_enter_queue(cx, received_bytes) => return Poll::Pending,
                None => return Poll::Ready(Err(Error::TooManyRequests)),
            }
        }
        (self.quick_room, self.place) = (None, Vec::new());
        Poll::Ready(Ok(()))
    }

    /// Returns whether no other call of the connection waits for room. One call of each connection
    /// may hold as much as a small request without being counted.
    fn waits_alone(&self) -> bool {
        self.room.waiting_calls_of_connection() == 1
    }

    /// Returns whether the call has a place in the queue.
    fn try_enter_queue(&mut self, cx: &mut Context<'_>, received_bytes: usize) -> bool {
        // A body that may still prove small counts only with the buffer that it has filled.
        let may_be_small = !self.request.is_size_known && received_bytes <= SMALL_BYTES;
        let bytes = match may_be_small {
            true => received_bytes.next_power_of_two(),
            false => self.request.buffered_bytes,
        };
        if bytes > self.place_bytes {
            let more = bytes - std::mem::replace(&mut self.place_bytes, bytes);
            self.place.extend(self.account.request(Stage::QueuedBodies, &self.client, more));
        }
        self.place.last().is_none_or(|share| share.poll_granted(cx).is_ready())
    }

    /// Returns the size of the request; 0 if it is unknown.
    pub(super) fn announced_bytes(&self) -> usize {
        if self.request.is_size_known { self.request.bytes } else { 0 }
    }

    /// Queues the whole request in another stage.
    pub(super) fn request_share(&self, stage: Stage) -> Option<Share> {
        self.account.request(stage, &self.client, self.request.bytes)
    }

    /// Returns whether any call waits for this kind of room.
    pub(super) fn is_wanted(&self) -> bool {
        self.room.lane().waiting_calls() > 0
    }

    /// Returns whether a call of another connection may wait for this kind of room. Without fair
    /// scheduling, the queue does not tell connections apart.
    pub(super) fn is_wanted_by_others(&self) -> bool {
        let is_fair = self.account.budget.is_fair;
        let own_calls = if is_fair { self.room.waiting_calls_of_connection() } else { 0 };
        self.room.lane().waiting_calls() > own_calls
    }
}
