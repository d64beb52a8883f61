//! Requests and replies of a streaming call, as its handler uses them.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};

use bytes::Bytes;
use pintle_env::Unpoisoned as _;

use crate::metrics::RpcMetrics;
use crate::rpc::{Replies, Requests};
use crate::status::Status;
use crate::stream_reply::StreamReply;

/// Messages between a handler and its connection. The connection's task polls the handler after it
/// has added requests or made room for replies. So this needs no wakers, and the lock is always
/// free.
#[derive(Debug, Default)]
pub(super) struct StreamBuffer {
    content: Mutex<Content>,
}

#[derive(Debug, Default)]
struct Content {
    requests: VecDeque<Result<Bytes, Status>>,
    requests_ended: bool,
    replies: Vec<StreamReply>,
    replies_bytes: usize,
    /// The handler may send in this poll while it has sent less than this.
    allowed_bytes: usize,
}

impl StreamBuffer {
    fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unpoisoned()
    }

    /// Adds a request.
    pub(super) fn push_request(&self, request: Result<Bytes, Status>) {
        self.content().requests.push_back(request);
    }

    /// Notes that there are no more requests.
    pub(super) fn end_requests(&self) {
        self.content().requests_ended = true;
    }

    /// Returns whether the handler has taken all requests.
    pub(super) fn is_drained(&self) -> bool {
        self.content().requests.is_empty()
    }

    /// Sets the bytes that the handler may send in its next poll.
    pub(super) fn allow(&self, bytes: usize) {
        self.content().allowed_bytes = bytes;
    }

    /// Swaps the replies with `into`, which must be empty. Returns whether the handler has sent as
    /// much as one poll allows.
    pub(super) fn take_replies(&self, into: &mut Vec<StreamReply>) -> bool {
        let mut content = self.content();
        std::mem::swap(&mut content.replies, into);
        std::mem::take(&mut content.replies_bytes) >= content.allowed_bytes
    }
}

/// The requests of a stream.
pub(super) struct StreamRequests {
    pub(super) buffer: Arc<StreamBuffer>,
    pub(super) metrics: RpcMetrics,
}

impl Requests for StreamRequests {
    fn poll_next(&mut self, _cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        let mut content = self.buffer.content();
        match content.requests.pop_front() {
            Some(request) => {
                if let Ok(message) = &request {
                    self.metrics.received(message.len());
                }
                Poll::Ready(Some(request))
            }
            None if content.requests_ended => Poll::Ready(None),
            None => Poll::Pending,
        }
    }
}

/// The replies of a stream.
pub(super) struct StreamReplies {
    pub(super) buffer: Arc<StreamBuffer>,
    pub(super) metrics: RpcMetrics,
}

impl Replies for StreamReplies {
    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        let content = self.buffer.content();
        if content.replies_bytes < content.allowed_bytes {
            Poll::Ready(Ok(()))
        } else {
            Poll::Pending
        }
    }

    fn send(&mut self, message: StreamReply) -> Result<(), Status> {
        let len = message.message_len();
        self.metrics.sent(len);
        let mut content = self.buffer.content();
        content.replies_bytes += len + super::message::PREFIX_BYTES;
        content.replies.push(message);
        Ok(())
    }
}
