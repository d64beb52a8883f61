//! Log lines about replies that take long to send, if slow requests are logged. A client that does
//! not open its flow control window, or does not read, slows down its own calls.
//!
//! Only the replies to unary gRPC calls are tracked, not those of the JSON gateway or of streams.

use std::net::SocketAddr;
use std::time::Duration;

use pintle_goformat::GoDuration;
use pintle_http2::{Connection, StreamKey};
use tokio::time::Instant;

/// Maximum number of replies that are tracked per connection at a time.
const REPLIES: usize = 128;

/// The replies of a connection that are not sent completely.
pub(super) struct SlowReplyLog {
    threshold: Duration,
    remote: Option<SocketAddr>,
    /// Bytes that the socket has accepted so far.
    written_bytes: u64,
    replies: Vec<Reply>,
}

struct Reply {
    key: StreamKey,
    method: &'static str,
    bytes: usize,
    begun: Instant,
    /// Whether `http2` has the whole reply.
    is_complete: bool,
    /// The value of `written_bytes` when the reply is sent. It is known once the whole reply is in
    /// the output, which flow control may delay.
    end_offset: Option<u64>,
}

impl SlowReplyLog {
    /// Logs replies that take longer than the threshold.
    pub(super) fn new(threshold: Duration, remote: Option<SocketAddr>) -> Self {
        Self { threshold, remote, written_bytes: 0, replies: Vec::new() }
    }

    /// Begins to track a reply.
    pub(super) fn begin(&mut self, key: StreamKey, method: &'static str, bytes: usize) {
        if self.replies.len() < REPLIES {
            let begun = Instant::now();
            let is_complete = false;
            self.replies.push(Reply { key, method, bytes, begun, is_complete, end_offset: None });
        }
    }

    /// Notes that `http2` has the whole reply.
    pub(super) fn complete(&mut self, key: StreamKey) {
        let reply = self.replies.iter_mut().find(|reply| reply.key == key);
        if let Some(reply) = reply {
            reply.is_complete = true;
        }
    }

    /// Notes that the socket has accepted more bytes.
    pub(super) fn written(&mut self, bytes: usize, http2: &mut Connection) {
        self.written_bytes += bytes as u64;
        if self.replies.is_empty() {
            return;
        }
        let ahead = http2.output().len() as u64;
        let (written, end) = (self.written_bytes, self.written_bytes + ahead);
        self.finish(|reply| {
            if reply.is_complete && reply.end_offset.is_none() && http2.queued(reply.key) == 0 {
                reply.end_offset = Some(end);
            }
            reply.end_offset.is_some_and(|at| at <= written)
        });
    }

    /// Ends the reply of a stream that the client has reset.
    pub(super) fn reset(&mut self, key: StreamKey) {
        self.finish(|reply| reply.key == key);
    }

    /// Ends all replies when the connection has ended.
    pub(super) fn cancel_all(&mut self) {
        self.finish(|_| true);
    }

    fn finish(&mut self, mut is_over: impl FnMut(&mut Reply) -> bool) {
        let (threshold, remote) = (self.threshold, self.remote);
        self.replies.retain_mut(|reply| {
            let over = is_over(reply);
            if over {
                let took = reply.begun.elapsed();
                if took > threshold {
                    log_slow_reply(reply, took, remote);
                }
            }
            !over
        });
    }
}

/// Logs a line in the format of `node`'s lines about slow requests.
fn log_slow_reply(reply: &Reply, took: Duration, remote: Option<SocketAddr>) {
    const SENDING: &str = "sending the reply";
    tracing::warn!(
        kind = reply.method,
        took = %GoDuration::from_std(took),
        mostly = SENDING,
        "where-the-time-went" = format!("{SENDING}: {took:?}"),
        // `None` leaves out the field.
        remote = remote.map(|remote| remote.to_string()),
        bytes = reply.bytes,
        "a request took long"
    );
}
