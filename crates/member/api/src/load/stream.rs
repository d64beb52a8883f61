//! The load of the messages of a stream, which may be older than the recording.

use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use bytes::Bytes;
use pintle_proto::pintlepb::Load;

use super::{LoadRecorder, request_key};
use crate::client_id::ClientId;
use crate::rpc::{Replies, Requests};
use crate::status::Status;
use crate::stream_reply::StreamReply;

struct Stream {
    client: ClientId,
    service: &'static str,
    method: &'static str,
    /// The request that all replies answer, if it has a key. Watches count their events themselves.
    only_request: OnceLock<Bytes>,
}

/// One direction of a stream.
struct Recorded<Messages: ?Sized> {
    /// Not in `stream`, whose memory is then not read while there is no recording.
    recorder: Arc<LoadRecorder>,
    stream: Arc<Stream>,
    messages: Box<Messages>,
}

/// Returns requests and replies that add their messages to the recordings.
pub(crate) fn record_stream(
    recorder: &Arc<LoadRecorder>,
    client: ClientId,
    (service, method): (&'static str, &'static str),
    requests: Box<dyn Requests>,
    replies: Box<dyn Replies>,
) -> (Box<dyn Requests>, Box<dyn Replies>) {
    let stream = Arc::new(Stream { client, service, method, only_request: OnceLock::new() });
    let recorder = || Arc::clone(recorder);
    let requests =
        Recorded { recorder: recorder(), stream: Arc::clone(&stream), messages: requests };
    (Box::new(requests), Box::new(Recorded { recorder: recorder(), stream, messages: replies }))
}

impl<Messages: ?Sized> Recorded<Messages> {
    /// Records a request, or a reply if there is none.
    fn record(&self, request: Option<&Bytes>, load: Load) {
        if self.recorder.is_recording() {
            let Stream { client, service, method, only_request } = &*self.stream;
            let key = request.or(only_request.get()).map(|it| request_key(service, method, it));
            self.recorder.record(Some(client), &key.unwrap_or_default(), load);
        }
    }
}

impl Requests for Recorded<dyn Requests> {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        let next = self.messages.poll_next(cx);
        if let Poll::Ready(Some(Ok(request))) = &next {
            if matches!(self.stream.method, "RangeStream" | "Observe") {
                self.stream.only_request.get_or_init(|| request.clone());
            }
            let received_bytes = request.len() as u64;
            self.record(Some(request), Load { requests: 1, received_bytes, ..Load::default() });
        }
        next
    }
}

impl Replies for Recorded<dyn Replies> {
    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        self.messages.poll_ready(cx)
    }

    fn send(&mut self, message: StreamReply) -> Result<(), Status> {
        let load = Load { sent_bytes: message.message_len() as u64, ..Load::default() };
        self.record(None, load);
        self.messages.send(message)
    }
}
