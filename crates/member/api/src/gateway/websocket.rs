//! Calls of the gateway over a WebSocket. The client's messages form the request body, and each
//! line of the response is sent as a message.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{SinkExt as _, Stream as _};
use http::header::{
    AUTHORIZATION, CONNECTION, COOKIE, HeaderName, ORIGIN, REFERER, SEC_WEBSOCKET_ACCEPT,
    SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, request};
use hyper::body::Body as _;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use pintle_proto::json::base64_text;
use sha1::{Digest as _, Sha1};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Message, Utf8Bytes};

use super::host::GatewayHost;
use crate::http_body::{HttpBody, Request, Upload};
use crate::http_response::text_response;
use crate::rpc::BoxFuture;

/// Appended to the client's key before it is hashed for the response (RFC 6455).
const GUID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// Maximum time for the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns whether a request asks for an upgrade to a WebSocket.
pub(super) fn is_websocket_request(parts: &request::Parts) -> bool {
    has_list_value(&parts.headers, &CONNECTION, "upgrade")
        && has_list_value(&parts.headers, &UPGRADE, "websocket")
}

/// Returns whether a comma-separated header contains a token.
fn has_list_value(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    let values = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|word| word.trim().eq_ignore_ascii_case(token))
}

/// Upgrades the connection. Errors of the call itself, such as an unknown path, are sent as
/// messages.
pub(super) fn answer<H: GatewayHost>(host: &Arc<H>, mut request: Request) -> Response<HttpBody> {
    let parts = &mut request.parts;
    if parts.method != Method::GET {
        return bad_handshake(StatusCode::METHOD_NOT_ALLOWED);
    }
    let key = parts.headers.get(SEC_WEBSOCKET_KEY).filter(|key| is_key(key.as_bytes()));
    let is_supported = has_list_value(&parts.headers, &SEC_WEBSOCKET_VERSION, "13");
    let (Some(key), true) = (key.cloned(), is_supported) else {
        return bad_handshake(StatusCode::BAD_REQUEST);
    };
    let on_upgrade = parts.extensions.remove::<OnUpgrade>();
    let (Some(on_upgrade), Some(upgraded)) = (on_upgrade, request.upgraded.take()) else {
        return bad_handshake(StatusCode::BAD_REQUEST);
    };
    let mut response = Response::new(HttpBody::Whole(Bytes::new()));
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(SEC_WEBSOCKET_ACCEPT, accept_value(&key));
    let protocol = parts.headers.get(SEC_WEBSOCKET_PROTOCOL).map(HeaderValue::as_bytes);
    if protocol.is_some_and(|protocol| protocol.starts_with(b"Bearer")) {
        headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
    }
    parts.headers = forwarded_headers(&parts.headers);
    parts.method = Method::POST;
    (request.is_endless, request.client_gone) = (true, None);
    upgraded.set(Box::pin(session(Arc::clone(host), request, on_upgrade)));
    response
}

/// Returns whether a key is 16 bytes in base64.
fn is_key(key: &[u8]) -> bool {
    use pintle_proto::json::{Alphabet, decode_base64};
    let mut bytes = Vec::new();
    decode_base64(key, Alphabet::Standard, true, &mut bytes).is_ok() && bytes.len() == 16
}

/// Returns `Sec-WebSocket-Accept` for a key.
fn accept_value(key: &HeaderValue) -> HeaderValue {
    let hash = Sha1::new().chain_update(key.as_bytes()).chain_update(GUID).finalize();
    HeaderValue::from_str(&base64_text(&hash)).expect("base64 is valid in a header")
}

fn bad_handshake(code: StatusCode) -> Response<HttpBody> {
    let text = code.canonical_reason().unwrap_or_default();
    let mut response = text_response(code, format!("{text}\n"));
    response.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
    HttpBody::whole(response)
}

/// Returns the headers for the call: the origin, and a token from `Sec-WebSocket-Protocol` or the
/// cookie `token`, since browsers cannot set `Authorization` on a WebSocket.
fn forwarded_headers(headers: &HeaderMap) -> HeaderMap {
    let mut out = HeaderMap::new();
    for name in [ORIGIN, REFERER] {
        out.extend(headers.get(&name).map(|value| (name, value.clone())));
    }
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let mut token = text(SEC_WEBSOCKET_PROTOCOL).map(|protocol| {
        let value = protocol.split_once("Bearer,").map(|(_, token)| token.trim_matches(' '));
        value.map(|token| format!("Bearer {token}")).unwrap_or_default()
    });
    let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut cookies = cookies.flat_map(|value| value.split(';'));
    if let Some(value) = cookies.find_map(|cookie| cookie.trim().strip_prefix("token=")) {
        token = Some(format!("Bearer {}", value.trim_matches('"')));
    }
    let token = token.and_then(|token| HeaderValue::try_from(token).ok());
    out.extend(token.map(|token| (AUTHORIZATION, token)));
    out
}

/// Runs the call and sends its response until either side is done.
async fn session<H: GatewayHost>(host: Arc<H>, mut request: Request, on_upgrade: OnUpgrade) {
    let Ok(io) = on_upgrade.await else { return };
    let limit = host.message_bytes() * 4;
    // Without a write buffer, each message is sent immediately. The usual read buffer would make an
    // idle WebSocket five times as large as another connection.
    let config = WebSocketConfig::default()
        .max_message_size(Some(limit))
        .max_frame_size(Some(limit))
        .read_buffer_size(4096)
        .write_buffer_size(0);
    let io = TokioIo::new(io);
    let mut socket = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await;
    let upload = Arc::new(Upload::default());
    request.body = upload.reader();
    let mut stop = host.stop().subscribe();
    let mut response_state =
        ResponseState::Pending(Box::pin(async move { super::post(&host, request).await }));
    loop {
        let event = tokio::select! {
            biased;
            event = poll_fn(|cx| poll(&mut socket, &upload, &mut response_state, cx)) => event,
            // A stream reports the stop itself, as its last message.
            _ = stop.wait_for(|stop| *stop), if response_state.is_pending() => {
                SessionEvent::Finished
            }
        };
        let sent = match event {
            SessionEvent::Line(line) => socket.send(Message::Text(line)).await,
            SessionEvent::Finished => break,
            SessionEvent::ClientGone => return,
        };
        if sent.is_err() {
            return;
        }
    }
    drop(response_state);
    let _ = timeout(CLOSE_TIMEOUT, socket.close(None)).await;
}

/// Progress of the call's response.
enum ResponseState {
    Pending(BoxFuture<Response<HttpBody>>),
    Streaming(HttpBody),
}

/// Outcome of polling a session.
enum SessionEvent {
    /// A line to send.
    Line(Utf8Bytes),
    /// The end of the response.
    Finished,
    /// The client has closed the connection.
    ClientGone,
}

/// Polls the client and the response. The next message of the client is read only after the call
/// has consumed the previous one.
fn poll<IO: AsyncRead + AsyncWrite + Unpin>(
    socket: &mut WebSocketStream<IO>,
    upload: &Arc<Upload>,
    response_state: &mut ResponseState,
    cx: &mut Context<'_>,
) -> Poll<SessionEvent> {
    loop {
        while upload.is_consumed() {
            let data = match Pin::new(&mut *socket).poll_next(cx) {
                Poll::Pending => break,
                Poll::Ready(Some(Ok(Message::Text(text)))) => Bytes::from(text),
                Poll::Ready(Some(Ok(Message::Binary(bytes)))) => bytes,
                Poll::Ready(Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_)))) => {
                    continue;
                }
                Poll::Ready(Some(Ok(Message::Close(_)) | Err(_)) | None) => {
                    // Another read flushes the reply to the client's close frame.
                    let _ = Pin::new(&mut *socket).poll_next(cx);
                    return Poll::Ready(SessionEvent::ClientGone);
                }
            };
            if upload.has_reader() {
                upload.put(data);
                upload.put(Bytes::from_static(b"\n"));
            }
        }
        let was_read = upload.is_consumed();
        if let Poll::Ready(next) = response_state.poll(cx) {
            return Poll::Ready(next);
        }
        if was_read || !upload.is_consumed() {
            return Poll::Pending;
        }
    }
}

impl ResponseState {
    fn is_pending(&self) -> bool {
        matches!(self, Self::Pending(_))
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<SessionEvent> {
        loop {
            match self {
                Self::Pending(response) => match response.as_mut().poll(cx) {
                    Poll::Ready(response) => *self = Self::Streaming(response.into_body()),
                    Poll::Pending => return Poll::Pending,
                },
                Self::Streaming(answer) => {
                    let Poll::Ready(frame) = Pin::new(answer).poll_frame(cx) else {
                        return Poll::Pending;
                    };
                    let Some(Ok(frame)) = frame else { return Poll::Ready(SessionEvent::Finished) };
                    let mut line = BytesMut::from(frame.into_data().unwrap_or_default());
                    if line.ends_with(b"\n") {
                        line.truncate(line.len() - 1);
                    }
                    // JSON is valid UTF-8.
                    return match Utf8Bytes::try_from(line.freeze()) {
                        Ok(line) => Poll::Ready(SessionEvent::Line(line)),
                        Err(_) => Poll::Ready(SessionEvent::Finished),
                    };
                }
            }
        }
    }
}
