//! Streaming RPCs. Each message becomes a line of the response body. The handler runs only while
//! the transport polls that body.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Response;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame};
use pintle_env::Unpoisoned as _;
use pintle_proto::json::Schema;
use tokio::time::{Instant, Sleep, sleep_until};

use super::call_counter::CallCounter;
use super::json_values::JsonValues;
use super::paths::Route;
use super::{ErrorFormat, GatewayHost, reply};
use crate::error;
use crate::http_body::HttpBody;
use crate::metrics::RpcMetrics;
use crate::rpc::{BoxFuture, Caller, Replies, Requests, Rpc, Streaming, until_leader_lost};
use crate::status::{Code, Status};
use crate::stream_reply::StreamReply;

/// A handler may send until this much is queued; then it waits until the queue is written.
const QUEUE_BYTES: usize = 64 << 10;

/// The parts of a streaming call that is about to start.
pub(super) struct StreamCall<H> {
    pub(super) route: Route,
    pub(super) rpc: Arc<Rpc<H>>,
    pub(super) handler: Streaming<H>,
    pub(super) caller: Caller,
    pub(super) source: RequestSource,
    pub(super) deadline: Option<Instant>,
    pub(super) client_gone: Option<BoxFuture<()>>,
}

/// The request messages of a stream.
pub(super) enum RequestSource {
    /// One message, until it is read.
    Single(Option<Bytes>),
    /// All JSON values of the request body.
    Body(JsonValues),
}

/// Starts a stream and waits for its first message. An error before that becomes the HTTP status.
pub(super) async fn open<H: GatewayHost>(
    host: &Arc<H>,
    call: StreamCall<H>,
) -> Result<Response<HttpBody>, Status> {
    let StreamCall { route, rpc, handler, caller, source, deadline, client_gone } = call;
    let count = CallCounter::begin(&rpc.metrics);
    if let Err(status) = host.admit(&caller, &rpc, None) {
        count.end(status.code);
        return Err(status);
    }
    let sent = Arc::new(Mutex::new(SentMessages::default()));
    let requests = StreamRequests { source, metrics: rpc.metrics.clone() };
    let replies = StreamReplies { sent: Arc::clone(&sent), metrics: rpc.metrics.clone() };
    let require_leader = caller.require_leader;
    let mut handler = handler(Arc::clone(host), caller, Box::new(requests), Box::new(replies));
    if require_leader {
        handler = Box::pin(until_leader_lost(host.leaderless(), handler));
    }
    let (mut stop, stopping_host) = (host.stop().subscribe(), Arc::clone(host));
    let is_finite = rpc.is_finite_stream();
    let mut stream = JsonStream {
        active: Some(ActiveCall {
            handler,
            deadline: deadline.map(|deadline| Box::pin(sleep_until(deadline))),
            client_gone,
            stop: Box::pin(async move {
                if is_finite {
                    return std::future::pending().await;
                }
                // A dropped sender also means that the member has stopped.
                let _ = stop.wait_for(|stop| *stop).await;
                stopping_host.stream_grace().await;
            }),
            count,
        }),
        sent,
        messages: VecDeque::new(),
        error: None,
        schema: route.response,
        error_format: host.error_format(),
    };
    match poll_fn(|cx| stream.poll_message(cx)).await {
        Some(Ok(message)) => {
            stream.messages.push_front(message);
            Ok(reply::success(HttpBody::Stream(stream.boxed_unsync())))
        }
        Some(Err(status)) => Err(status),
        None => Ok(reply::empty()),
    }
}

/// The response body of a stream, one line for each message. Polling it runs the call; dropping it
/// cancels the call.
struct JsonStream {
    /// `None` once the call has ended.
    active: Option<ActiveCall>,
    /// Filled by the handler.
    sent: Arc<Mutex<SentMessages>>,
    /// Messages taken from `sent` that are not written yet.
    messages: VecDeque<Bytes>,
    /// Written after the last message.
    error: Option<Status>,
    schema: &'static Schema,
    error_format: ErrorFormat,
}

struct ActiveCall {
    handler: BoxFuture<Result<(), Status>>,
    deadline: Option<Pin<Box<Sleep>>>,
    client_gone: Option<BoxFuture<()>>,
    stop: BoxFuture<()>,
    count: CallCounter,
}

impl Body for JsonStream {
    type Data = Bytes;
    type Error = !;

    /// Returns the next line, including its line feed.
    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        let Some(message) = ready!(self.poll_message(cx)) else { return Poll::Ready(None) };
        let line = message.and_then(|message| reply::result_line(self.schema, &message));
        let line = line.unwrap_or_else(|status| self.error_format.line(&status));
        Poll::Ready(Some(Ok(Frame::data(line))))
    }
}

impl JsonStream {
    fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        loop {
            if let Some(message) = self.messages.pop_front() {
                return Poll::Ready(Some(Ok(message)));
            }
            let Some(active) = &mut self.active else {
                return Poll::Ready(self.error.take().map(Err));
            };
            let outcome = active.poll(cx);
            let mut sent = lock(&self.sent);
            self.messages.extend(sent.messages.drain(..));
            sent.bytes = 0;
            drop(sent);
            match outcome {
                Poll::Ready(outcome) => self.end(outcome),
                Poll::Pending if self.messages.is_empty() => return Poll::Pending,
                Poll::Pending => {}
            }
        }
    }

    fn end(&mut self, outcome: Result<(), Status>) {
        if let Some(active) = self.active.take() {
            let code = outcome.as_ref().map_or_else(|status| status.code, |()| Code::Ok);
            active.count.end(code);
        }
        self.error = outcome.err();
    }
}

impl ActiveCall {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        if let Poll::Ready(outcome) = self.handler.as_mut().poll(cx) {
            return Poll::Ready(outcome);
        }
        if let Some(client_gone) = &mut self.client_gone
            && client_gone.as_mut().poll(cx).is_ready()
        {
            return Poll::Ready(Err(Status::new(Code::Canceled, "context canceled")));
        }
        if let Some(deadline) = &mut self.deadline
            && deadline.as_mut().poll(cx).is_ready()
        {
            return Poll::Ready(Err(error::DEADLINE_EXCEEDED));
        }
        self.stop.as_mut().poll(cx).map(|()| Err(error::STOPPED))
    }
}

/// Messages that the handler has sent since it was last polled. The task that reads them also polls
/// the handler, so no waker is stored and the lock is never contended.
#[derive(Debug, Default)]
struct SentMessages {
    messages: Vec<Bytes>,
    bytes: usize,
}

fn lock(sent: &Mutex<SentMessages>) -> MutexGuard<'_, SentMessages> {
    sent.lock().unpoisoned()
}

struct StreamReplies {
    sent: Arc<Mutex<SentMessages>>,
    metrics: RpcMetrics,
}

impl Replies for StreamReplies {
    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        if lock(&self.sent).bytes < QUEUE_BYTES { Poll::Ready(Ok(())) } else { Poll::Pending }
    }

    fn send(&mut self, message: StreamReply) -> Result<(), Status> {
        let message = message.into_message();
        self.metrics.sent(message.len());
        let mut sent = lock(&self.sent);
        // So that empty messages count, too.
        sent.bytes += message.len() + size_of::<Bytes>();
        sent.messages.push(message);
        Ok(())
    }
}

struct StreamRequests {
    source: RequestSource,
    metrics: RpcMetrics,
}

impl Requests for StreamRequests {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        let next = match &mut self.source {
            RequestSource::Single(message) => message.take().map(Ok),
            RequestSource::Body(values) => match ready!(values.poll_next(cx)) {
                // Invalid JSON ends the requests, but not the responses.
                Some(Err(status)) if status.code == Code::InvalidArgument => {
                    self.source = RequestSource::Single(None);
                    None
                }
                next => next,
            },
        };
        if let Some(Ok(message)) = &next {
            self.metrics.received(message.len());
        }
        Poll::Ready(next)
    }
}
