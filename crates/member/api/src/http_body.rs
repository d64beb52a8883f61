//! Requests of plain HTTP, and the bodies of requests and responses.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use http::{Response, request};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Empty};
use hyper::body::{Body, Frame, SizeHint};
use pintle_env::Unpoisoned as _;

use crate::connection_info::ConnectionInfo;
use crate::rpc::{BoxFuture, Caller};

/// The body of a request, over HTTP/1, HTTP/2 or a WebSocket.
pub(crate) type RequestBody = UnsyncBoxBody<Bytes, BodyAborted>;

/// The error of a body that the client did not send completely.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BodyAborted;

/// Returns an empty body.
pub(crate) fn empty_body() -> RequestBody {
    Empty::new().map_err(|never| match never {}).boxed_unsync()
}

/// Bytes of a body without a meaning that are read, so that the connection can be used again. It is
/// the limit of Go.
const DISCARDED_BYTES: usize = 256 << 10;

/// Reads a body up to about `limit` bytes. The rest is discarded.
pub(crate) async fn read_body(body: &mut RequestBody, limit: usize) -> Result<Bytes, BodyAborted> {
    let mut first = Bytes::new();
    let mut whole = BytesMut::new();
    let mut discarded = 0;
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame?.into_data() else { continue };
        if whole.len().max(first.len()) >= limit {
            discarded += data.len();
            if discarded > DISCARDED_BYTES {
                break;
            }
        } else if first.is_empty() {
            first = data;
        } else {
            if whole.is_empty() {
                whole.extend_from_slice(&first);
            }
            whole.extend_from_slice(&data);
        }
    }
    Ok(if whole.is_empty() { first } else { whole.freeze() })
}

/// A request of plain HTTP.
pub struct Request {
    /// Method, URI and headers.
    pub parts: request::Parts,
    pub(crate) body: RequestBody,
    /// The client's address; `None` for a unix socket.
    pub(crate) peer: Option<SocketAddr>,
    /// Completes when the client disconnects. `None` if the transport drops the response future
    /// then.
    pub(crate) client_gone: Option<BoxFuture<()>>,
    /// Whether the body is that of a WebSocket, which may never end.
    pub(crate) is_endless: bool,
    /// Takes the task that serves the connection after an upgrade to a WebSocket.
    pub(crate) upgraded: Option<Upgraded>,
}

impl Request {
    /// Returns whether the request came over TLS.
    pub fn is_tls(&self) -> bool {
        self.parts.extensions.get::<ConnectionInfo>().is_some_and(|info| info.is_tls)
    }

    /// Adds the addresses and the account of the connection to a caller.
    pub(crate) fn describe_connection(&self, caller: &mut Caller) {
        caller.remote = self.peer;
        if let Some(connection) = self.parts.extensions.get::<ConnectionInfo>() {
            caller.local = connection.local;
            caller.account = connection.account.clone();
        }
    }

    /// Creates a request whose response future is dropped when the client disconnects.
    pub(crate) fn new(parts: request::Parts, body: RequestBody, peer: Option<SocketAddr>) -> Self {
        Self { parts, body, peer, client_gone: None, is_endless: false, upgraded: None }
    }
}

/// The task that takes over a connection after its upgrade to a WebSocket.
#[derive(Clone, Default)]
pub(crate) struct Upgraded {
    session: Arc<Mutex<Option<BoxFuture<()>>>>,
}

impl Upgraded {
    /// Sets the task.
    pub(crate) fn set(&self, session: BoxFuture<()>) {
        *self.session.lock().unpoisoned() = Some(session);
    }

    /// Takes the task out; `None` if the connection was not upgraded.
    pub(crate) fn take(&self) -> Option<BoxFuture<()>> {
        self.session.lock().unpoisoned().take()
    }
}

/// The body of a response.
pub enum HttpBody {
    /// The complete body.
    Whole(Bytes),
    /// Messages of a stream as lines of JSON.
    Stream(UnsyncBoxBody<Bytes, !>),
}

impl HttpBody {
    /// Converts a response with a complete body.
    pub fn whole(response: Response<Bytes>) -> Response<Self> {
        response.map(Self::Whole)
    }
}

impl Body for HttpBody {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        let bytes = match self.get_mut() {
            Self::Whole(bytes) if bytes.is_empty() => None,
            Self::Whole(bytes) => Some(std::mem::take(bytes)),
            Self::Stream(body) => return Pin::new(body).poll_frame(cx),
        };
        Poll::Ready(bytes.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Stream(_) => SizeHint::default(),
        }
    }
}

/// A request body between its transport and its handler. The transport's task polls the handler
/// after it has added data, so this needs no wakers.
#[derive(Debug, Default)]
pub(crate) struct Upload {
    content: Mutex<Content>,
}

#[derive(Debug, Default)]
struct Content {
    parts: VecDeque<Bytes>,
    ended: bool,
    /// Whether the handler has asked for more since the last part arrived.
    is_awaited: bool,
}

impl Upload {
    fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock().unpoisoned()
    }

    /// Returns the body for the handler.
    pub(crate) fn reader(self: &Arc<Self>) -> RequestBody {
        UploadReader(Arc::clone(self)).boxed_unsync()
    }

    /// Adds data.
    pub(crate) fn put(&self, part: Bytes) {
        let mut content = self.content();
        content.parts.push_back(part);
        content.is_awaited = false;
    }

    /// Notes that the body is complete.
    pub(crate) fn end(&self) {
        self.content().ended = true;
    }

    /// Returns whether the handler waits for more data.
    pub(crate) fn is_awaited(&self) -> bool {
        self.content().is_awaited
    }

    /// Returns whether the handler has taken all data.
    fn is_read(&self) -> bool {
        self.content().parts.is_empty()
    }

    /// Returns whether there is no data that the handler will still read.
    pub(crate) fn is_consumed(self: &Arc<Self>) -> bool {
        self.is_read() || !self.has_reader()
    }

    /// Returns whether the handler still has the body.
    pub(crate) fn has_reader(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 1
    }
}

struct UploadReader(Arc<Upload>);

impl Body for UploadReader {
    type Data = Bytes;
    type Error = BodyAborted;

    fn poll_frame(
        self: Pin<&mut Self>,
        _cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyAborted>>> {
        let mut content = self.0.content();
        match content.parts.pop_front() {
            Some(part) => Poll::Ready(Some(Ok(Frame::data(part)))),
            None if content.ended => Poll::Ready(None),
            None => {
                content.is_awaited = true;
                Poll::Pending
            }
        }
    }
}
