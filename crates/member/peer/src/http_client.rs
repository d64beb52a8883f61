//! An HTTP/1.1 client for requests to other members, with a connection pool.

use std::error::Error as _;
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use pintle_env::Unpoisoned as _;
pub use pintle_net::Dialer;
use pintle_net::Url;

use crate::headers;
use crate::write_timeout::WriteTimeoutStream;

/// A request body.
pub(crate) type Body = BoxBody<Bytes, io::Error>;

/// Upper limit of response bodies, except those of streams.
const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// The most that is kept of the text of an error. Members that wait for their cluster quote each
/// other's texts in their own, which would otherwise grow with each round.
const MAX_ERROR_BYTES: usize = 512;
/// Write timeout of requests from the pool.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Upper limit of idle connections in a pool.
pub(crate) const MAX_IDLE_CONNECTIONS: usize = 64;

/// A failed request to another member.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The member cannot be reached, or the connection broke.
    #[error("{0}")]
    Connection(String),
    /// The member has not responded in time.
    #[error("request timed out")]
    Timeout,
    /// The response has an error status.
    #[error("{text} (status {status})")]
    Status {
        /// The HTTP status.
        status: u16,
        /// The response body.
        text: String,
        /// The member's cluster id, if the response has one.
        cluster: Option<u64>,
    },
    /// The response cannot be parsed.
    #[error("malformed answer: {0}")]
    Malformed(String),
}

impl RequestError {
    /// Returns whether the response had this status.
    pub fn is_status(&self, expected: StatusCode) -> bool {
        matches!(self, Self::Status { status, .. } if *status == expected.as_u16())
    }
}

pub(crate) fn empty_body() -> Body {
    full_body(Bytes::new())
}

pub(crate) fn full_body(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed()
}

fn parse_url(url: &str) -> Result<Url, RequestError> {
    Url::parse(url).map_err(|error| RequestError::Connection(format!("{url}: {error}")))
}

/// Connects to a member within `timeout`, and also returns the address that has answered. All
/// connections to members are created here. The connection accepts one request at a time, and fails
/// if nothing can be written for `write_timeout`.
pub(crate) async fn dial(
    dialer: &Dialer,
    url: &str,
    timeout: Duration,
    write_timeout: Duration,
) -> Result<(SendRequest<Body>, Option<SocketAddr>), RequestError> {
    let connecting = async {
        let parsed = parse_url(url)?;
        let result = dialer.connect(&parsed).await;
        let stream =
            result.map_err(|error| RequestError::Connection(format!("dial {parsed}: {error}")))?;
        let address = stream.remote_address();
        let stream = WriteTimeoutStream::new(stream, write_timeout);
        let (sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(|error| {
                RequestError::Connection(format!("dial {url}: {}", error_text(&error)))
            })?;
        // The task ends when the sender is dropped or the other member closes the connection.
        tokio::spawn(async move {
            let _ = connection.await;
        });
        Ok((sender, address))
    };
    tokio::time::timeout(timeout, connecting).await.unwrap_or(Err(RequestError::Timeout))
}

/// Returns an error's text with its cause, which distinguishes a reset connection from an invalid
/// response.
pub(crate) fn error_text(error: &hyper::Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

/// Sets the `Host` header, and what a proxy needs to forward the request.
pub(crate) fn address_request<B>(dialer: &Dialer, url: &str, request: &mut Request<B>) {
    // No connection can be made to an invalid URL.
    if let Ok(url) = Url::parse(url) {
        dialer.address_request(&url, request);
    }
}

/// Sends a request and returns the response with its unread body.
pub(crate) async fn send_request(
    sender: &mut SendRequest<Body>,
    request: Request<Body>,
) -> Result<Response<Incoming>, RequestError> {
    let connection_error = |error: &hyper::Error| RequestError::Connection(error_text(error));
    sender.ready().await.map_err(|error| connection_error(&error))?;
    sender.send_request(request).await.map_err(|error| connection_error(&error))
}

/// Reads the response body. Returns an error if the status is not a success.
pub(crate) async fn read_response(
    response: Response<Incoming>,
) -> Result<Response<Bytes>, RequestError> {
    let (parts, body) = response.into_parts();
    let body = http_body_util::Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
    let body = body.map_err(|error| RequestError::Connection(error.to_string()))?.to_bytes();
    if parts.status.is_success() {
        return Ok(Response::from_parts(parts, body));
    }
    Err(status_error(parts.status, &parts.headers, &body))
}

pub(crate) fn status_error(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> RequestError {
    let body = &body[..body.len().min(MAX_ERROR_BYTES)];
    let text = String::from_utf8_lossy(body).trim_end().to_owned();
    let cluster = headers::get_id(headers, &headers::CLUSTER_ID);
    RequestError::Status { status: status.as_u16(), text, cluster }
}

/// Whether a request may be sent again after the other member may have received it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repetition {
    Allowed,
    Forbidden,
}

/// Idle connections to one member.
pub(crate) struct ConnectionPool {
    dialer: Dialer,
    idle: Mutex<Vec<(String, SendRequest<Body>)>>,
}

impl ConnectionPool {
    pub(crate) fn new(dialer: &Dialer) -> Self {
        Self { dialer: dialer.clone(), idle: Mutex::default() }
    }

    /// Sends a request that may be executed twice, and returns the complete response.
    pub(crate) async fn send(
        &self,
        url: &str,
        request: impl Fn() -> Request<Body>,
        dial_timeout: Duration,
    ) -> Result<Response<Bytes>, RequestError> {
        self.send_as(Repetition::Allowed, url, request, dial_timeout).await
    }

    /// Sends a request and returns the complete response. Uses an idle connection if there is one.
    /// If that fails, and `repetition` allows it, the request is sent again on a new connection.
    pub(crate) async fn send_as(
        &self,
        repetition: Repetition,
        url: &str,
        request: impl Fn() -> Request<Body>,
        dial_timeout: Duration,
    ) -> Result<Response<Bytes>, RequestError> {
        let addressed = || {
            let mut request = request();
            address_request(&self.dialer, url, &mut request);
            request
        };
        if let Some(mut sender) = self.take_idle(url)
            && sender.ready().await.is_ok()
        {
            match sender.try_send_request(addressed()).await {
                Ok(response) => return self.finish(url, sender, response).await,
                // hyper returns the request if it has not begun to write it.
                Err(failure)
                    if repetition == Repetition::Allowed || failure.message().is_some() => {}
                Err(failure) => return Err(RequestError::Connection(error_text(failure.error()))),
            }
        }
        let (mut sender, _) = dial(&self.dialer, url, dial_timeout, WRITE_TIMEOUT).await?;
        let response = send_request(&mut sender, addressed()).await?;
        self.finish(url, sender, response).await
    }

    /// Reads the rest of a response, and keeps its connection.
    async fn finish(
        &self,
        url: &str,
        sender: SendRequest<Body>,
        response: Response<Incoming>,
    ) -> Result<Response<Bytes>, RequestError> {
        let response = read_response(response).await;
        self.return_idle(url, sender);
        response
    }

    /// Closes the idle connections, so that the next request gets a new one.
    pub(crate) fn close_idle(&self) {
        self.idle.lock().unpoisoned().clear();
    }

    fn take_idle(&self, url: &str) -> Option<SendRequest<Body>> {
        let mut idle = self.idle.lock().unpoisoned();
        idle.retain(|(_, sender)| !sender.is_closed());
        // The last used one is taken, so that the other member closes those that are not needed.
        let index = idle.iter().rposition(|(idle_url, _)| idle_url == url)?;
        Some(idle.swap_remove(index).1)
    }

    fn return_idle(&self, url: &str, sender: SendRequest<Body>) {
        let mut idle = self.idle.lock().unpoisoned();
        if idle.len() < MAX_IDLE_CONNECTIONS && !sender.is_closed() {
            idle.push((url.to_owned(), sender));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_that_quote_each_other_stay_short() {
        let quote = |text: String, _| {
            let body = format!("it waits ({text}) ({text})");
            status_error(StatusCode::SERVICE_UNAVAILABLE, &HeaderMap::new(), body.as_bytes())
                .to_string()
        };
        assert!((0..10).fold(String::new(), quote).len() < 2 * MAX_ERROR_BYTES);
    }
}
