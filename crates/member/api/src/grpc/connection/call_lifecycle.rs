//! The calls of a connection, from their request headers to their trailers.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use hyper::body::Body as _;
use pintle_http2::StreamKey;
use tokio::time::Instant;

use super::ConnectionLoop;
use crate::error;
use crate::grpc::call::{self, Call, CallState, Refusal, RequestKind};
use crate::grpc::compression;
use crate::grpc::message::{MessageReader, prefix, prefix_of_len};
use crate::grpc::metadata::Metadata;
use crate::grpc::plain_http;
use crate::grpc::stream::{StreamBuffer, StreamReplies, StreamRequests};
use crate::host::Host;
use crate::http_body::{HttpBody, Upload};
use crate::reply::ReplyParts;
use crate::rpc::{Caller, Kind, Rpc, Streaming, until_leader_lost};
use crate::status::{Code, Status};
use crate::stream_reply::StreamReply;
use crate::unary_reply::UnaryReply;

/// Bytes of a plain HTTP response that are sent per poll.
const TURN_BYTES: usize = 64 << 10;

impl<IO, H: Host> ConnectionLoop<IO, H> {
    pub(super) fn begin(&mut self, key: StreamKey, end: bool) {
        self.info.note_call();
        match call::classify(&*self.host, self.info.listener_kind, self.http2.head()) {
            RequestKind::Http => {
                let head_only = self.http2.head().method == "HEAD";
                let host = Arc::clone(&self.host);
                let upload = Arc::new(Upload::default());
                if end {
                    upload.end();
                }
                let head = self.http2.head();
                let answer = plain_http::answer(host, &self.info, head, upload.reader());
                self.calls.insert(key, Call::http(answer, upload, head_only));
                self.poll_call(key);
            }
            RequestKind::Refused(refusal) => self.refuse(key, refusal),
            RequestKind::Call(rpc, metadata) => {
                self.begin_call(key, rpc, metadata);
                if end {
                    self.feed(key, &[], true);
                }
            }
        }
    }

    fn begin_call(&mut self, key: StreamKey, rpc: Arc<Rpc<H>>, metadata: Metadata) {
        let Metadata { mut caller, timeout, gzip } = metadata;
        caller.remote = self.info.peer;
        caller.local = self.info.local;
        caller.credentials.common_name = self.info.common_name.clone();
        caller.account = self.info.account.clone();
        caller.needs_whole_reply = gzip;
        rpc.metrics.started();
        let body = MessageReader::new(self.host.message_bytes(), gzip);
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let state = match rpc.kind {
            Kind::Unary(_) => CallState::Reading { caller, turn: None, unreleased_bytes: 0 },
            Kind::ServerStream(handler) | Kind::Bidi(handler) => {
                if let Err(status) = self.host.admit(&caller, &rpc, None) {
                    rpc.metrics.handled(status.code);
                    return self.refuse(key, status.into());
                }
                self.stream(&rpc, handler, caller)
            }
        };
        if let Some(deadline) = deadline {
            self.deadlines.insert((deadline, key.slot()));
        }
        let is_stream = matches!(state, CallState::Stream { .. });
        self.calls.insert(key, Call { rpc: Some(rpc), deadline, body, state });
        if is_stream {
            self.http2.widen_window(key);
            self.http2.headers(key, call::head(gzip), false);
            if self.is_stopping() {
                self.finish_stream(key, Err(error::STOPPED));
            } else {
                self.poll_call(key);
            }
        }
    }

    fn stream(&self, rpc: &Rpc<H>, handler: Streaming<H>, caller: Caller) -> CallState {
        let buffer = Arc::new(StreamBuffer::default());
        let metrics = rpc.metrics.clone();
        let requests = Box::new(StreamRequests { buffer: Arc::clone(&buffer), metrics });
        let metrics = rpc.metrics.clone();
        let replies = Box::new(StreamReplies { buffer: Arc::clone(&buffer), metrics });
        let require_leader = caller.require_leader;
        let mut handler = handler(Arc::clone(&self.host), caller, requests, replies);
        if require_leader {
            handler = Box::pin(until_leader_lost(self.host.leaderless(), handler));
        }
        CallState::Stream { handler, buffer, unreleased_bytes: 0 }
    }

    /// Handles a part of a request body.
    pub(super) fn feed(&mut self, key: StreamKey, data: &[u8], end: bool) {
        let Some((call, _)) = self.calls.get(key) else {
            return self.http2.release(key, data.len());
        };
        match &mut call.state {
            CallState::Reading { unreleased_bytes, .. } => {
                *unreleased_bytes += data.len();
                self.feed_unary(key, data, end);
            }
            CallState::Stream { buffer, unreleased_bytes, .. } => {
                // Keeps the client from sending more than the handler reads.
                if buffer.is_drained() {
                    self.http2.release(key, data.len());
                } else {
                    *unreleased_bytes += data.len();
                }
                feed_stream(buffer, &mut call.body, data, end);
                self.poll_call(key);
            }
            CallState::Http { upload, .. } | CallState::SendingBody { upload, .. } => {
                if upload.upload.has_reader() && !data.is_empty() {
                    upload.upload.put(Bytes::copy_from_slice(data));
                }
                upload.bytes += data.len();
                if end {
                    upload.upload.end();
                }
                self.poll_call(key);
            }
            CallState::Unary(_)
            | CallState::Compressing(_)
            | CallState::SendingReply(_)
            | CallState::ReadingAhead(_) => {
                self.http2.release(key, data.len());
            }
        }
    }

    fn feed_unary(&mut self, key: StreamKey, mut data: &[u8], end: bool) {
        let Some((call, _)) = self.calls.get(key) else { return };
        let message = match call.body.next(&mut data) {
            Ok(Some(message)) => message,
            Ok(None) if !end => return self.continue_request(key),
            Ok(None) => {
                let between = call.body.is_between_messages();
                let text = if between { "EOF" } else { "unexpected EOF" };
                return self.end_call(key, Status::new(Code::Internal, text));
            }
            Err(status) => return self.end_call(key, status),
        };
        let Some(rpc) = &call.rpc else { return };
        rpc.metrics.received(message.len());
        let CallState::Reading { caller, turn, unreleased_bytes } = &mut call.state else { return };
        self.http2.release(key, *unreleased_bytes);
        let (caller, turn) = (std::mem::take(caller), turn.take());
        if let Err(status) = self.host.admit(&caller, rpc, Some(&message)) {
            return self.end_call(key, status);
        }
        if let Kind::Unary(handler) = rpc.kind {
            let handler = handler(Arc::clone(&self.host), caller, message);
            if let Some(turn) = turn {
                call.state = CallState::Unary(Box::pin(async move {
                    let _turn = turn;
                    handler.await
                }));
                self.expect_large_requests();
            } else {
                call.state = CallState::Unary(handler);
            }
            self.poll_call(key);
        }
    }

    /// Polls the handler of a call and sends what it has produced.
    pub(super) fn poll_call(&mut self, key: StreamKey) {
        let Some((call, poller)) = self.calls.get(key) else { return };
        match &mut call.state {
            CallState::Reading { .. } => self.continue_request(key),
            CallState::Unary(handler) => {
                if let Poll::Ready(outcome) = poller.poll(handler) {
                    self.finish_unary(key, outcome);
                }
            }
            CallState::Compressing(reply) => match poller.poll(reply) {
                Poll::Ready(Ok((reply, is_compressed))) => {
                    self.send_reply(key, reply, is_compressed);
                }
                Poll::Ready(Err(status)) => self.end_call(key, status),
                Poll::Pending => {}
            },
            CallState::SendingReply(_) => self.send_rest(key),
            CallState::ReadingAhead(reading) => match poller.poll(reading) {
                Poll::Ready(Ok(rest)) => {
                    call.state = CallState::SendingReply(rest);
                    self.send_rest(key);
                }
                Poll::Ready(Err(status)) => {
                    self.remove_call(key);
                    self.end_reply(key, &Err(status));
                }
                Poll::Pending => {}
            },
            CallState::Http { answer, upload, head_only } => {
                let head_only = *head_only;
                let polled = poller.poll(answer);
                upload.release(&mut self.http2, key);
                if let Poll::Ready(response) = polled {
                    self.begin_response(key, response, head_only);
                }
            }
            CallState::SendingBody { .. } => self.send_body(key),
            CallState::Stream { handler, buffer, unreleased_bytes } => {
                let has_capacity = self.http2.has_capacity(key);
                buffer.allow(if has_capacity { 2 * self.http2.capacity_bytes() } else { 0 });
                let polled = poller.poll(handler);
                let is_full = buffer.take_replies(&mut self.replies);
                let gzip = call.body.uses_gzip();
                for reply in self.replies.drain(..) {
                    send_stream_reply(&mut self.http2, key, reply, gzip);
                }
                if *unreleased_bytes > 0 && buffer.is_drained() {
                    self.http2.release(key, std::mem::take(unreleased_bytes));
                }
                if let Poll::Ready(outcome) = polled {
                    self.finish_stream(key, outcome);
                } else if is_full && self.http2.has_capacity(key) {
                    // It has sent as much as one poll allows, and may have more.
                    poller.wake();
                }
            }
        }
    }

    fn finish_unary(&mut self, key: StreamKey, outcome: Result<UnaryReply, Status>) {
        let mut reply = match outcome {
            Ok(reply) => reply,
            Err(status) => return self.end_call(key, status),
        };
        let Some((call, _)) = self.calls.get(key) else { return };
        if let Some(rpc) = &call.rpc {
            rpc.metrics.sent(reply.message_len());
        }
        let gzip = call.body.uses_gzip();
        if gzip && reply.message_len() > compression::LARGEST_HERE_BYTES {
            call.state = CallState::Compressing(compression::large_reply(reply));
            return self.poll_call(key);
        }
        if let Some(parts) = reply.take_parts() {
            return self.begin_large_reply(key, parts);
        }
        match reply.into_message() {
            Ok(message) => {
                let (message, is_compressed) = compression::reply(message, gzip);
                self.send_reply(key, message, is_compressed);
            }
            Err(status) => self.end_call(key, status),
        }
    }

    fn send_reply(&mut self, key: StreamKey, reply: Bytes, is_compressed: bool) {
        let Some(call) = self.remove_call(key) else { return };
        self.count_reply(key, call.rpc, reply.len());
        self.http2.headers(key, call::head(call.body.uses_gzip()), false);
        self.http2.data(key, &prefix(&reply, is_compressed), reply);
        self.end_reply(key, &Ok(()));
    }

    fn count_reply(&mut self, key: StreamKey, rpc: Option<Arc<Rpc<H>>>, bytes: usize) {
        let Some(rpc) = rpc else { return };
        rpc.metrics.handled(Code::Ok);
        if let Some(slow_replies) = &mut self.slow_replies {
            slow_replies.begin(key, rpc.method, bytes);
        }
    }

    fn end_reply(&mut self, key: StreamKey, outcome: &Result<(), Status>) {
        if let Some(slow_replies) = &mut self.slow_replies {
            slow_replies.complete(key);
        }
        self.http2.trailers(key, call::trailers(outcome));
    }

    /// Sends the first part of a large reply.
    fn begin_large_reply(&mut self, key: StreamKey, mut rest: Box<ReplyParts>) {
        let len = rest.message_len();
        let first = match rest.encode_part() {
            Ok(first) => first.unwrap_or_default(),
            Err(status) => return self.end_call(key, status),
        };
        if first.len() == len {
            return self.send_reply(key, first, false);
        }
        let Some((call, _)) = self.calls.get(key) else { return };
        let rpc = call.rpc.take();
        call.state = CallState::SendingReply(rest);
        if let Some(deadline) = call.deadline.take() {
            self.deadlines.remove(&(deadline, key.slot()));
        }
        self.count_reply(key, rpc, len);
        self.http2.headers(key, call::head(false), false);
        self.http2.data(key, &prefix_of_len(len, false), first);
        self.send_rest(key);
    }

    /// Sends parts of a large reply while the stream has capacity.
    fn send_rest(&mut self, key: StreamKey) {
        while self.http2.has_capacity(key) {
            let Some((call, _)) = self.calls.get(key) else { return };
            let CallState::SendingReply(rest) = &mut call.state else { return };
            if rest.wants_read_ahead()
                && let Some(permits) = self.host.list_readers()
            {
                let reading = std::mem::take(rest).read_ahead_elsewhere(permits);
                call.state = CallState::ReadingAhead(Box::pin(reading));
                return self.poll_call(key);
            }
            let outcome = match rest.encode_part() {
                Ok(Some(part)) => {
                    self.http2.data(key, &[], part);
                    continue;
                }
                Ok(None) => Ok(()),
                Err(status) => Err(status),
            };
            self.remove_call(key);
            return self.end_reply(key, &outcome);
        }
    }

    /// Ends a call whose deadline is exceeded.
    pub(super) fn deadline_reached(&mut self, key: StreamKey) {
        self.end_call(key, error::DEADLINE_EXCEEDED);
    }

    pub(super) fn finish_stream(&mut self, key: StreamKey, outcome: Result<(), Status>) {
        if let Some(Call { rpc: Some(rpc), .. }) = self.remove_call(key) {
            rpc.metrics.handled(outcome.as_ref().map_or_else(|status| status.code, |()| Code::Ok));
        }
        self.http2.trailers(key, call::trailers(&outcome));
    }

    fn begin_response(
        &mut self,
        key: StreamKey,
        response: http::Response<HttpBody>,
        head_only: bool,
    ) {
        let block = plain_http::block(&response);
        let answer = response.into_body();
        let end = head_only || answer.is_end_stream();
        self.http2.headers(key, &block, end);
        if end {
            self.remove_call(key);
            return;
        }
        let Some((call, _)) = self.calls.get(key) else { return };
        if let CallState::Http { upload, .. } = &mut call.state {
            let upload = upload.clone();
            call.state = CallState::SendingBody { body: answer, upload };
        }
        self.send_body(key);
    }

    /// Sends the body of a plain HTTP response as far as it is ready and the stream has capacity.
    fn send_body(&mut self, key: StreamKey) {
        let mut sent = 0;
        while self.http2.has_capacity(key) {
            let Some((call, poller)) = self.calls.get(key) else { return };
            let CallState::SendingBody { body, upload } = &mut call.state else { return };
            if sent >= TURN_BYTES {
                return poller.wake();
            }
            let polled = poller.poll(&mut poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)));
            upload.release(&mut self.http2, key);
            let frame = match polled {
                Poll::Pending => return,
                Poll::Ready(frame) => frame,
            };
            let Some(Ok(frame)) = frame else {
                self.remove_call(key);
                return self.http2.end(key);
            };
            let data = frame.into_data().unwrap_or_default();
            sent += data.len();
            self.http2.data(key, &[], data);
        }
    }

    /// Ends a call with an error before it has responded.
    pub(super) fn end_call(&mut self, key: StreamKey, status: Status) {
        let Some((call, _)) = self.calls.get(key) else { return };
        if let CallState::Stream { .. } = call.state {
            return self.finish_stream(key, Err(status));
        }
        self.drop_call(key, status.code);
        self.refuse(key, status.into());
    }

    fn refuse(&mut self, key: StreamKey, refusal: Refusal) {
        self.http2.headers(key, &call::refusal(refusal), true);
    }

    /// Handles a stream that the client has reset.
    pub(super) fn reset(&mut self, key: StreamKey) {
        self.drop_call(key, Code::Canceled);
        if let Some(slow_replies) = &mut self.slow_replies {
            slow_replies.reset(key);
        }
    }

    /// Drops a call together with its handler, and counts it with this code.
    pub(super) fn drop_call(&mut self, key: StreamKey, code: Code) {
        if let Some(Call { rpc: Some(rpc), .. }) = self.remove_call(key) {
            rpc.metrics.handled(code);
        }
    }

    fn remove_call(&mut self, key: StreamKey) -> Option<Call<H>> {
        let call = self.calls.remove(key)?;
        if let Some(deadline) = call.deadline {
            self.deadlines.remove(&(deadline, key.slot()));
        }
        Some(call)
    }
}

fn send_stream_reply(
    http2: &mut pintle_http2::Connection,
    key: StreamKey,
    reply: StreamReply,
    gzip: bool,
) {
    if gzip || reply.parts.is_empty() {
        let (reply, is_compressed) = compression::reply(reply.into_message(), gzip);
        return http2.data(key, &prefix(&reply, is_compressed), reply);
    }
    let prefix = prefix_of_len(reply.message_len(), false);
    let mut prefix = &prefix[..];
    for part in reply.parts.into_iter().chain([reply.last]) {
        http2.data(key, std::mem::take(&mut prefix), part);
    }
}

fn feed_stream(buffer: &StreamBuffer, body: &mut MessageReader, mut data: &[u8], end: bool) {
    loop {
        match body.next(&mut data) {
            Ok(Some(message)) => buffer.push_request(Ok(message)),
            Ok(None) => break,
            Err(status) => {
                buffer.push_request(Err(status));
                return buffer.end_requests();
            }
        }
    }
    if end && !body.is_between_messages() {
        buffer.push_request(Err(Status::new(Code::Internal, "unexpected EOF")));
    }
    if end {
        buffer.end_requests();
    }
}
