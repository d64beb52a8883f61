//! An HTTP/2 connection to a server, with keepalive pings.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use h2::{Ping, PingPong};
use http::{HeaderValue, Request};
use pintle_net::{LocalDialer, Stream};
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{sleep, timeout};

use crate::call::Call;
use crate::endpoint::Endpoint;
use crate::options::DialOptions;
use crate::{ChannelOptions, Error};

/// Servers close connections that send pings more often.
const MIN_PING_INTERVAL: Duration = Duration::from_secs(10);
/// The flow control window of a call.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// The flow control window of a connection. It is larger than that of a call, so that a call whose
/// response is not read does not block the others.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// The reason why there is no connection if the server has accepted and closed it.
const CLOSED: &str = "the server has closed the connection";

/// An HTTP/2 connection. Dropping it closes the connection.
#[derive(Debug)]
pub(crate) struct Connection {
    sender: SendRequest<Bytes>,
    scheme: &'static str,
    authority: String,
    driver: JoinHandle<()>,
    pings: Option<PingPong>,
    /// Each call holds a clone, so the reference count is the number of calls plus one.
    call_count: Arc<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Connection {
    /// Connects. With `needs_settings`, waits for the server's settings even without TLS.
    pub(crate) async fn connect(
        endpoint: &Endpoint,
        tls: &DialOptions,
        dialer: Option<&LocalDialer>,
        needs_settings: bool,
    ) -> Result<Connection, Error> {
        let stream = match dialer {
            Some(dialer) => dialer.connect().map_err(|error| unreachable(endpoint, &error))?,
            None => open_stream(endpoint, tls).await?,
        };
        let is_secure = endpoint.is_secure(tls.by_default);
        // Only a caller that has a choice of servers should be sent away by a member.
        let insists = !needs_settings;
        let handshake = http2_handshake(stream, is_secure || needs_settings, insists).await;
        let (sender, driver, pings) = handshake.map_err(|error| unreachable(endpoint, &error))?;
        let authority = endpoint.authority();
        let scheme = if is_secure { "https" } else { "http" };
        Ok(Connection { sender, scheme, authority, driver, pings, call_count: Arc::new(()) })
    }

    /// Returns true if the connection is closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.driver.is_finished()
    }

    /// Returns whether it is open, and the server allows a further stream. A clone of the `Arc`
    /// counts as a stream, because its holder is about to start a call.
    pub(crate) fn has_room(self: &Arc<Self>) -> bool {
        let calls = Arc::strong_count(&self.call_count) - 1 + Arc::strong_count(self) - 1;
        !self.is_closed() && calls < self.sender.current_max_send_streams()
    }

    /// Starts a call.
    pub(crate) async fn call(
        &self,
        path: &str,
        metadata: &Metadata,
        options: &ChannelOptions,
    ) -> Result<Call, Error> {
        let mut request = Request::post(format!("{}://{}{path}", self.scheme, self.authority))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("user-agent", concat!("pintle/", env!("CARGO_PKG_VERSION")));
        if let Some(token) = &metadata.token {
            request = request.header("token", token);
        }
        if let Some(authorization) = &metadata.authorization {
            request = request.header("authorization", authorization);
        }
        if metadata.require_leader {
            request = request.header("hasleader", "true");
        }
        if let Some(version) = &metadata.api_version {
            request = request.header("client-api-version", version);
        }
        let request = request.body(()).map_err(Error::lost)?;
        let mut sender = self.sender.clone().ready().await.map_err(Error::lost)?;
        let (reply, body) = sender.send_request(request, false).map_err(Error::lost)?;
        Ok(Call::new(reply, body, Arc::clone(&self.call_count), options))
    }

    /// Sends keepalive pings until the connection ends. Unless `permit_without_stream` is true, it
    /// sends them only while there are calls.
    pub(crate) fn start_keepalive(
        &mut self,
        interval: Duration,
        ping_timeout: Duration,
        permit_without_stream: bool,
    ) {
        let Some(pings) = self.pings.take().filter(|_| !interval.is_zero()) else { return };
        let (interval, driver) = (interval.max(MIN_PING_INTERVAL), self.driver.abort_handle());
        let call_count =
            if permit_without_stream { Weak::new() } else { Arc::downgrade(&self.call_count) };
        tokio::spawn(send_pings(pings, interval, ping_timeout, driver, call_count));
    }
}

/// Connects to an endpoint (a URL or `host:port`) and sends nothing. This tells whether it can be
/// reached, and which certificate it has.
pub async fn connect(endpoint: &str, tls: &DialOptions) -> Result<Stream, Error> {
    open_stream(&Endpoint::parse(endpoint)?, tls).await
}

/// Returns the certificate of an endpoint, whether it is valid or not.
pub async fn presented_certificate(
    endpoint: &str,
    tls: &DialOptions,
) -> Option<pintle_net::CertificateInfo> {
    let url = Endpoint::parse(endpoint).ok()?.dial_url(tls.by_default);
    tls.dialer().presented_certificate(&url).await
}

async fn open_stream(endpoint: &Endpoint, tls: &DialOptions) -> Result<Stream, Error> {
    let stream = tls.dialer().connect(&endpoint.dial_url(tls.by_default)).await;
    stream.map_err(|error| unreachable(endpoint, &error))
}

fn unreachable(endpoint: &Endpoint, reason: &dyn std::fmt::Display) -> Error {
    Error::Unreachable { endpoint: endpoint.to_string(), reason: reason.to_string() }
}

/// Metadata of a call, sent as request headers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Metadata {
    /// The `token` header.
    pub token: Option<HeaderValue>,
    /// The `authorization` header.
    pub authorization: Option<HeaderValue>,
    /// Send the `hasleader` header: the server then rejects or ends the call if there is no leader.
    pub require_leader: bool,
    /// The `client-api-version` header.
    pub api_version: Option<HeaderValue>,
}

/// Sends pings, and closes the connection if one is not answered. If `call_count` refers to a
/// connection without calls, it pauses, because servers reject clients that send pings while idle.
async fn send_pings(
    mut pings: PingPong,
    interval: Duration,
    ping_timeout: Duration,
    driver: AbortHandle,
    call_count: Weak<()>,
) {
    loop {
        sleep(interval).await;
        if call_count.strong_count() == 1 {
            continue;
        }
        match timeout(ping_timeout, pings.ping(Ping::opaque())).await {
            Ok(Ok(_)) => {}
            // The calls fail because the connection is closed.
            Ok(Err(_)) | Err(_) => return driver.abort(),
        }
    }
}

type Http2Connection = (SendRequest<Bytes>, JoinHandle<()>, Option<PingPong>);

/// Starts HTTP/2. Over TLS, the server's settings are needed, because a server may refuse the
/// client's certificate after the TLS handshake. Without TLS, some servers send none before the
/// first call.
async fn http2_handshake(
    socket: Stream,
    needs_settings: bool,
    insists: bool,
) -> Result<Http2Connection, String> {
    let mut builder = h2::client::Builder::new();
    builder
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .enable_push(false);
    if insists {
        builder.max_header_list_size(pintle_net::INSISTING_HEADER_LIST_SIZE);
    }
    if needs_settings {
        // The server's settings replace this.
        builder.initial_max_send_streams(0);
    }
    let handshake = builder.handshake(socket).await;
    let (sender, mut connection) = handshake.map_err(|error| close_reason(&error))?;
    let settings = poll_fn(|context| match Pin::new(&mut connection).poll(context) {
        Poll::Ready(Ok(())) => Poll::Ready(Err(CLOSED.to_owned())),
        Poll::Ready(Err(error)) => Poll::Ready(Err(close_reason(&error))),
        Poll::Pending if connection.max_concurrent_send_streams() > 0 => Poll::Ready(Ok(())),
        Poll::Pending => Poll::Pending,
    });
    settings.await?;
    let pings = connection.ping_pong();
    // Errors of the connection are reported by its calls.
    let driver = tokio::spawn(async { connection.await.unwrap_or_default() });
    Ok((sender, driver, pings))
}

fn close_reason(error: &h2::Error) -> String {
    match error.get_io().map(std::io::Error::kind) {
        Some(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => {
            CLOSED.to_owned()
        }
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::{CLOSED, connect, http2_handshake};
    use crate::options::DialOptions;

    #[tokio::test]
    async fn waits_for_the_settings_of_a_tls_server() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
        let address = listener.local_addr().expect("the listener is bound").to_string();
        let server = tokio::spawn(async move {
            drop(listener.accept().await.expect("the client connects"));
            let (socket, _) = listener.accept().await.expect("the client connects");
            let mut connection = h2::server::handshake(socket).await.expect("it speaks HTTP/2");
            connection.accept().await.is_none()
        });
        let connect =
            async || connect(&address, &DialOptions::default()).await.expect("it is reachable");
        // A server that refuses the certificate closes the connection like this.
        let refused = http2_handshake(connect().await, true, true).await;
        assert_eq!(refused.map(drop), Err(CLOSED.to_owned()));
        let (sender, driver, _) =
            http2_handshake(connect().await, true, true).await.expect("accepted");
        drop(sender);
        driver.await.expect("the connection ends");
        assert!(server.await.expect("the server does not panic"));
    }
}
