//! A call: its state, its recognition by the request headers, and the header blocks of responses.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use pintle_http2::{Connection, Head, StreamKey};
use tokio::time::Instant;

use crate::budget::{RequestTurn, SMALL_BYTES};
use crate::connection_info::ListenerKind;
use crate::error;
use crate::grpc::compression;
use crate::grpc::message::MessageReader;
use crate::grpc::metadata::{self, Metadata};
use crate::grpc::stream::StreamBuffer;
use crate::host::Host;
use crate::http_body::{HttpBody, Upload};
use crate::reply::ReplyParts;
use crate::rpc::{BoxFuture, Caller, Rpc};
use crate::status::{Code, Status};
use crate::unary_reply::UnaryReply;

/// A call in progress: of the rpc table, or a request of plain HTTP.
pub(super) struct Call<H> {
    /// Its row of the rpc table; `None` for plain HTTP, and for a large reply, whose call has been
    /// counted.
    pub(super) rpc: Option<Arc<Rpc<H>>>,
    /// The client's deadline.
    pub(super) deadline: Option<Instant>,
    pub(super) body: MessageReader,
    pub(super) state: CallState,
}

/// The progress of a call.
pub(super) enum CallState {
    /// The request of a unary call is incomplete.
    Reading { caller: Caller, turn: Option<Box<RequestTurn>>, unreleased_bytes: usize },
    /// The handler of a unary call is running.
    Unary(BoxFuture<Result<UnaryReply, Status>>),
    /// Another thread compresses the large reply of a unary call.
    Compressing(BoxFuture<Result<(Bytes, bool), Status>>),
    /// The rest of a large reply is encoded while the client receives it.
    SendingReply(Box<ReplyParts>),
    /// Another thread loads the next rows of that reply.
    ReadingAhead(BoxFuture<Result<Box<ReplyParts>, Status>>),
    /// The handler of a stream is running. The flow control window gets bytes back after the
    /// handler has read them.
    Stream {
        handler: BoxFuture<Result<(), Status>>,
        buffer: Arc<StreamBuffer>,
        unreleased_bytes: usize,
    },
    /// The handler of a plain HTTP request is running.
    Http { answer: BoxFuture<Response<HttpBody>>, upload: UploadWindow, head_only: bool },
    /// The body of a plain HTTP response is being sent.
    SendingBody { body: HttpBody, upload: UploadWindow },
}

/// The body of a plain HTTP request, and the number of its bytes that the flow control window has
/// not got back.
#[derive(Clone)]
pub(super) struct UploadWindow {
    pub(super) upload: Arc<Upload>,
    pub(super) bytes: usize,
    /// The bytes that the window has got back so far.
    released_bytes: usize,
}

impl UploadWindow {
    /// Opens the window for as much of the body as its handler has read. A large body gets a wide
    /// window.
    pub(super) fn release(&mut self, http2: &mut Connection, key: StreamKey) {
        if self.upload.is_consumed() {
            self.released_bytes += self.bytes;
            http2.release(key, std::mem::take(&mut self.bytes));
        }
        // The gateway reads this much of a body, and asks for more when the call has its turn.
        if self.released_bytes > SMALL_BYTES && self.upload.is_awaited() {
            http2.widen_window(key);
        }
    }
}

impl<H> Call<H> {
    pub(super) fn http(
        answer: BoxFuture<Response<HttpBody>>,
        upload: Arc<Upload>,
        head_only: bool,
    ) -> Self {
        let body = MessageReader::new(0, false);
        let upload = UploadWindow { upload, bytes: 0, released_bytes: 0 };
        Self {
            rpc: None,
            deadline: None,
            body,
            state: CallState::Http { answer, upload, head_only },
        }
    }
}

/// The kind of a request.
pub(super) enum RequestKind<H> {
    /// Plain HTTP.
    Http,
    /// A call of the rpc table.
    Call(Arc<Rpc<H>>, Metadata),
    /// An invalid or unknown call.
    Refused(Refusal),
}

/// An error response that consists of headers only, which gRPC calls "Trailers-Only".
pub(super) struct Refusal {
    pub(super) http_status: &'static str,
    pub(super) status: Status,
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Self {
        Self { http_status: "200", status }
    }
}

/// Returns the kind of a request by grpc-go's rules, with its error texts. A request that is not
/// gRPC and whose path is not in the rpc table is plain HTTP.
pub(super) fn classify<H: Host>(
    host: &H,
    listener_kind: ListenerKind,
    head: &Head,
) -> RequestKind<H> {
    if !matches!(listener_kind, ListenerKind::Everything | ListenerKind::Grpc) {
        return RequestKind::Http;
    }
    let path = String::from_utf8_lossy(&head.path);
    let found = host.table().find(&path);
    let kind = head.field("content-type").map_or(&[][..], |kind| &kind[..]);
    if !metadata::is_grpc(kind) {
        if found.is_none() && listener_kind == ListenerKind::Everything {
            return RequestKind::Http;
        }
        let text = format!("invalid gRPC request content-type {:?}", String::from_utf8_lossy(kind));
        return refused("415", Status::new(Code::InvalidArgument, text));
    }
    let metadata = match Metadata::of(head) {
        Ok(metadata) => metadata,
        Err(status) if status.code == Code::Internal => return refused("400", status),
        Err(status) => return refused("200", status),
    };
    if head.method != "POST" {
        let method = String::from_utf8_lossy(&head.method);
        let text = format!("Received a HEADERS frame with :method {method:?} which should be POST");
        return refused("405", Status::new(Code::Internal, text));
    }
    if metadata.timeout == Some(Duration::ZERO) {
        return refused("200", error::DEADLINE_EXCEEDED);
    }
    match found {
        Some(rpc) => RequestKind::Call(Arc::clone(rpc), metadata),
        None => refused("200", host.table().unknown(&path)),
    }
}

fn refused<H>(http_status: &'static str, status: Status) -> RequestKind<H> {
    RequestKind::Refused(Refusal { http_status, status })
}

const CONTENT_TYPE: (&[u8], &[u8]) = (b"content-type", b"application/grpc");

fn head_block(http_status: &str) -> Vec<u8> {
    let mut block = Vec::with_capacity(64);
    pintle_http2::encode(&mut block, b":status", http_status.as_bytes());
    pintle_http2::encode(&mut block, CONTENT_TYPE.0, CONTENT_TYPE.1);
    block
}

/// The response headers of a call.
static HEAD: LazyLock<Vec<u8>> = LazyLock::new(|| head_block("200"));

/// The response headers of a call with compressed messages.
static GZIP_HEAD: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut block = head_block("200");
    pintle_http2::encode(&mut block, b"grpc-encoding", compression::GZIP.as_bytes());
    block
});

/// Returns the response headers of a call that sends messages.
pub(super) fn head(gzip: bool) -> &'static [u8] {
    if gzip { &GZIP_HEAD } else { &HEAD }
}

/// The trailers of all successful calls, encoded once.
static OK_TRAILERS: LazyLock<&'static [u8]> = LazyLock::new(|| {
    let mut block = Vec::new();
    metadata::put_status(&mut block, &Ok(()));
    block.leak()
});

/// Returns the trailers of a call with this outcome.
pub(super) fn trailers(outcome: &Result<(), Status>) -> Bytes {
    if outcome.is_ok() {
        return Bytes::from_static(*OK_TRAILERS);
    }
    let mut block = Vec::new();
    metadata::put_status(&mut block, outcome);
    block.into()
}

/// Returns the headers of an error response.
pub(super) fn refusal(refusal: Refusal) -> Vec<u8> {
    let mut block = head_block(refusal.http_status);
    metadata::put_status(&mut block, &Err(refusal.status));
    block
}
