//! A call of the gateway, from the HTTP request to the HTTP response.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_LENGTH};
use http::{HeaderValue, Response, Version, request};
use pintle_node::Error;
use pintle_proto::json::Schema;
use tokio::time::{Instant, timeout_at};

use super::call_counter::CallCounter;
use super::host::GatewayHost;
use super::json_values::JsonValues;
use super::paths::Route;
use super::stream::{self, RequestSource, StreamCall};
use super::{ErrorFormat, headers, large_reply, reply};
use crate::budget::{LargeRequest, RequestTurn, SMALL_BYTES};
use crate::error;
use crate::http_body::{HttpBody, Request};
use crate::rpc::{Caller, Kind, Rpc, Unary};
use crate::status::{Code, Status};
use crate::unary_reply::UnaryReply;

/// Larger replies are encoded on a blocking thread.
const INLINE_ENCODE_BYTES: usize = 1 << 20;

/// Maximum number of bytes that are read and discarded after invalid JSON.
const DRAIN_LIMIT_BYTES: usize = 256 << 10;

/// The memory of a waiting request on a new HTTP/1 connection: the beginning that was read, hyper's
/// buffer, and the first size of a socket's buffer in Linux.
const HTTP1_BUFFERED_BYTES: usize = 320 << 10;

/// The bytes of a body that are read before the budget counts it, if it comes over HTTP/2. They are
/// few, because one connection can have thousands of calls.
const HTTP2_FIRST_BYTES: usize = 8 << 10;

/// Calls the RPC of a route.
pub(super) async fn answer<H: GatewayHost>(
    host: &Arc<H>,
    route: Route,
    request: Request,
) -> Result<Response<HttpBody>, Status> {
    let (mut caller, deadline) = headers::parse(&request.parts)?;
    request.describe_connection(&mut caller);
    // A reply is one message of a WebSocket.
    caller.needs_whole_reply = request.is_endless;
    let Some(rpc) = host.table().find(route.path).cloned() else {
        return Err(host.table().unknown(route.path));
    };
    let mut values = JsonValues::new(request.body, route.request, host.message_bytes());
    let (handler, source) = match rpc.kind {
        Kind::Unary(handler) => {
            let started = Instant::now();
            let size = match request.is_endless {
                true => Some(0),
                false => body_size(&request.parts, &mut values).await?,
            };
            let bytes = size.unwrap_or(usize::MAX).min(host.message_bytes());
            let is_http2 = request.parts.version == Version::HTTP_2;
            let buffered_bytes = bytes.min(max_buffered_bytes(is_http2, &caller));
            let large_request =
                LargeRequest { bytes, is_size_known: size.is_some(), buffered_bytes, started };
            let mut turn = rpc.queue_request(&caller, large_request);
            let message = match first_message(&mut values, &mut turn).await {
                // Reading the rest would make the kernel enlarge the socket's buffer.
                Err(Error::TooManyRequests) if !is_http2 => {
                    return Ok(refusal(host.error_format()));
                }
                Err(error) => Err(error.into()),
                Ok(message) => message,
            };
            let message = finish_body(message, &mut values, request.is_endless, &mut turn).await?;
            let client_gone = async {
                match request.client_gone {
                    Some(client_gone) => client_gone.await,
                    None => std::future::pending().await,
                }
            };
            let reply = tokio::select! {
                biased;
                reply = call_unary(host, &rpc, handler, caller, message, deadline) => reply?,
                () = client_gone => return Err(Status::new(Code::Canceled, "context canceled")),
            };
            let body = encode_reply(host, route.response, reply, request.is_endless).await?;
            return Ok(reply::success(body));
        }
        Kind::ServerStream(handler) => {
            let message = first_message(&mut values, &mut None).await?;
            let message = finish_body(message, &mut values, request.is_endless, &mut None).await?;
            (handler, RequestSource::Single(Some(message)))
        }
        Kind::Bidi(handler) => (handler, RequestSource::Body(values)),
    };
    let client_gone = request.client_gone;
    let stream_call = StreamCall { route, rpc, handler, caller, source, deadline, client_gone };
    let response = stream::open(host, stream_call).await;
    Ok(response.unwrap_or_else(|status| host.error_format().stream_response(&status)))
}

/// Returns the size of a body, if it is known. Its first bytes are read before, so that a client
/// that sends nothing takes no turn.
async fn body_size(
    parts: &request::Parts,
    values: &mut JsonValues,
) -> Result<Option<usize>, Status> {
    let length = parts.headers.get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
    if let Some(bytes @ ..=SMALL_BYTES) = length {
        return Ok(Some(bytes));
    }
    let limit = if parts.version == Version::HTTP_2 { HTTP2_FIRST_BYTES } else { SMALL_BYTES };
    let size = poll_fn(|cx| values.poll_beginning(cx, limit)).await?;
    Ok(size.or(length))
}

/// Returns the memory that a large request can take while it waits, also in the kernel.
fn max_buffered_bytes(is_http2: bool, caller: &Caller) -> usize {
    if is_http2 {
        // The beginning that was read, and the narrow window after it.
        return 2 * SMALL_BYTES;
    }
    // The kernel has fitted the socket's buffer to the earlier requests.
    let largest_bytes = caller.account.as_ref().map_or(0, |it| it.largest_request_bytes());
    HTTP1_BUFFERED_BYTES + 2 * largest_bytes
}

/// Returns the response to a request over HTTP/1 whose body is left unread.
fn refusal(format: ErrorFormat) -> Response<HttpBody> {
    let mut response = format.response(&Error::TooManyRequests.into());
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

/// Ready when more of a body may be read.
fn poll_turn(
    turn: &mut Option<RequestTurn>,
    cx: &mut Context<'_>,
    values: &JsonValues,
) -> Poll<Result<(), Error>> {
    turn.as_mut().map_or(Poll::Ready(Ok(())), |turn| turn.poll_receive(cx, values.received_bytes()))
}

/// Reads the first message of a body. The outer error is that of a call that has got no turn.
async fn first_message(
    values: &mut JsonValues,
    turn: &mut Option<RequestTurn>,
) -> Result<Result<Bytes, Status>, Error> {
    let next = poll_fn(|cx| {
        // The beginning shows whether the client is quick, and whether the body is large at all.
        if turn.is_some() {
            match values.poll_beginning(cx, SMALL_BYTES) {
                Poll::Ready(Ok(Some(_))) => *turn = None,
                Poll::Ready(Err(status)) => return Poll::Ready(Ok(Err(status))),
                Poll::Ready(Ok(None)) | Poll::Pending => {}
            }
        }
        ready!(poll_turn(turn, cx, values))?;
        values.poll_next(cx).map(|message| Ok(message.unwrap_or(Ok(Bytes::new()))))
    });
    next.await
}

/// Discards the rest of a body after its first message, and returns that message.
async fn finish_body(
    message: Result<Bytes, Status>,
    values: &mut JsonValues,
    endless: bool,
    turn: &mut Option<RequestTurn>,
) -> Result<Bytes, Status> {
    if message.is_err() {
        *turn = None;
    }
    if !endless {
        // Many clients read the error response only after they have sent their whole request.
        let mut max_bytes = match &message {
            Err(status) if status.code == Code::InvalidArgument => DRAIN_LIMIT_BYTES,
            _ => usize::MAX,
        };
        let rest = poll_fn(|cx| {
            ready!(poll_turn(turn, cx, values))?;
            values.drain(&mut max_bytes, cx)
        })
        .await;
        if message.is_ok() {
            rest?;
        }
    }
    message
}

async fn call_unary<H: GatewayHost>(
    host: &Arc<H>,
    rpc: &Arc<Rpc<H>>,
    handler: Unary<H>,
    caller: Caller,
    message: Bytes,
    deadline: Option<Instant>,
) -> Result<UnaryReply, Status> {
    if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
        return Err(error::DEADLINE_EXCEEDED);
    }
    let count = CallCounter::begin(&rpc.metrics);
    rpc.metrics.received(message.len());
    let call = async {
        host.admit(&caller, rpc, Some(&message))?;
        handler(Arc::clone(host), caller, message).await
    };
    let outcome = match deadline {
        Some(deadline) => {
            timeout_at(deadline, call).await.unwrap_or_else(|_| Err(error::DEADLINE_EXCEEDED))
        }
        None => call.await,
    };
    if let Ok(reply) = &outcome {
        rpc.metrics.sent(reply.message_len());
    }
    count.end(outcome.as_ref().map_or_else(|status| status.code, |_| Code::Ok));
    outcome
}

/// Encodes a reply as JSON. A large one is encoded on blocking threads, and in parts unless it must
/// be whole.
async fn encode_reply<H: GatewayHost>(
    host: &Arc<H>,
    schema: &'static Schema,
    mut reply: UnaryReply,
    must_be_whole: bool,
) -> Result<HttpBody, Status> {
    let is_small = reply.message_len() <= INLINE_ENCODE_BYTES;
    if !is_small
        && !must_be_whole
        && let Some(parts) = reply.take_parts()
    {
        return large_reply::body(host, schema, reply.without_large_rows(), parts);
    }
    let encode = move || reply.convert(|message| reply::message(schema, &message));
    let body = if is_small { encode() } else { host.encode_blocking(encode).await };
    body.map(HttpBody::Whole)
}
