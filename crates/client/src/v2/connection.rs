//! An HTTP/1.1 connection to a server, directly or through a proxy.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header::{AUTHORIZATION, CONTENT_TYPE, DATE, HOST, LOCATION, PROXY_AUTHORIZATION};
use http::{HeaderMap, HeaderValue};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use net::{LocalDialer, Stream, Url};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::{Request, V2Error, V2Response, basic};
use crate::client::Tls;
use crate::endpoint::Endpoint;

/// Upper limit of response bodies. The largest are those of whole trees.
const MAX_BODY_BYTES: usize = 1 << 30;
/// Upper limit of a proxy's response headers.
const MAX_PROXY_HEADER_BYTES: usize = 16 << 10;

/// A failed request to one endpoint.
#[derive(Debug)]
pub(super) enum SendError {
    /// The server has not received the request.
    NotSent(String),
    /// There is no complete response.
    Lost(String),
    /// Another endpoint would not help.
    Invalid(String),
}

/// A response, with the location if it is a redirect.
pub(super) struct Response {
    pub(super) content: V2Response,
    pub(super) redirect: Option<String>,
}

/// An HTTP proxy.
#[derive(Debug, Clone)]
pub(super) struct Proxy {
    endpoint: Endpoint,
    authorization: Option<HeaderValue>,
}

impl Proxy {
    /// Parses `[http://][user:password@]host[:port]`.
    pub(super) fn parse(text: &str) -> Result<Proxy, V2Error> {
        let invalid = |reason: String| V2Error::Unreachable(format!("proxy {reason}"));
        let rest = text.strip_prefix("http://").unwrap_or(text);
        let (user, address) = match rest.rsplit_once('@') {
            Some((user, address)) => (Some(user), address),
            None => (None, rest),
        };
        if address.contains("://") {
            return Err(invalid(format!("{address:?}: the scheme must be http")));
        }
        let endpoint = Endpoint::parse_http(&format!("http://{address}"));
        let authorization = user.map(|user| {
            let (name, password) = user.split_once(':').unwrap_or((user, ""));
            let decode =
                |text| String::from_utf8_lossy(&urltext::unescape_valid(text)).into_owned();
            basic(&decode(name), &decode(password))
        });
        Ok(Proxy { endpoint: endpoint.map_err(|error| invalid(error.to_string()))?, authorization })
    }
}

/// A connection that accepts one request at a time.
#[derive(Debug)]
pub(super) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    authority: String,
    /// Set if a proxy reads the requests: it needs the whole URL, and its own credentials.
    forwarding: Option<Option<HeaderValue>>,
}

impl Connection {
    pub(super) async fn connect(
        endpoint: &Endpoint,
        tls: &Tls,
        proxy: Option<&Proxy>,
        dialer: Option<&LocalDialer>,
        limit: Duration,
    ) -> Result<Connection, SendError> {
        let connecting = async {
            let stream = match dialer {
                Some(dialer) => dialer.connect()?,
                None => open_stream(endpoint, tls, proxy).await?,
            };
            http1::handshake(TokioIo::new(stream)).await.map_err(std::io::Error::other)
        };
        let not_sent =
            |reason: String| SendError::NotSent(format!("cannot connect to {endpoint}: {reason}"));
        let connected = timeout(limit, connecting).await;
        let connected = connected.map_err(|_| not_sent("i/o timeout".to_owned()))?;
        let (sender, connection) = connected.map_err(|error| not_sent(error.to_string()))?;
        // The task ends with the sender or the connection. Its errors are also those of requests.
        tokio::spawn(async { connection.await.unwrap_or_default() });
        let forwarding = proxy
            .filter(|_| !endpoint.is_secure(tls.by_default))
            .map(|proxy| proxy.authorization.clone());
        Ok(Connection { sender, authority: endpoint.authority(), forwarding })
    }

    pub(super) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    /// Sends a request and reads the response. `limit` applies to the headers, and then to each
    /// part of the body.
    pub(super) async fn send(
        &mut self,
        request: &Request,
        authorization: Option<&HeaderValue>,
        limit: Duration,
    ) -> Result<Response, SendError> {
        let message = self.message(request, authorization);
        let message = message.map_err(|error| {
            SendError::Invalid(format!("cannot request {:.200}: {error}", request.target))
        })?;
        let lost = |error: &dyn std::fmt::Display| {
            SendError::Lost(format!("connection to {} lost: {error}", self.authority))
        };
        self.sender.ready().await.map_err(|error| lost(&error))?;
        let response = timeout(limit, self.sender.send_request(message)).await;
        let response = response.map_err(|_| lost(&"no response"))?.map_err(|error| lost(&error))?;
        let (head, body) = response.into_parts();
        let body = read_body(body, limit).await.map_err(|reason| lost(&reason))?;
        let content = V2Response {
            status: head.status.as_u16(),
            etcd_index: text(&head.headers, "x-etcd-index").parse().unwrap_or_default(),
            cluster_id: text(&head.headers, "x-etcd-cluster-id").to_owned(),
            date: text(&head.headers, DATE.as_str()).to_owned(),
            body,
        };
        let is_redirect = matches!(content.status, 301 | 302 | 307 | 308);
        let location = is_redirect.then(|| text(&head.headers, LOCATION.as_str()).to_owned());
        Ok(Response { content, redirect: location })
    }

    fn message(
        &self,
        request: &Request,
        authorization: Option<&HeaderValue>,
    ) -> Result<http::Request<Full<Bytes>>, http::Error> {
        let target = match &self.forwarding {
            Some(_) => format!("http://{}{}", self.authority, request.target),
            None => request.target.clone(),
        };
        let mut message = http::Request::builder()
            .method(&request.method)
            .uri(target)
            .header(HOST, &self.authority);
        if let Some(authorization) = authorization {
            message = message.header(AUTHORIZATION, authorization);
        }
        if let Some(Some(authorization)) = &self.forwarding {
            message = message.header(PROXY_AUTHORIZATION, authorization);
        }
        let body = match &request.body {
            Some((content_type, body)) => {
                message = message.header(CONTENT_TYPE, *content_type);
                body.clone()
            }
            None => Bytes::new(),
        };
        message.body(Full::new(body))
    }
}

/// Returns a header's text; empty if it is missing or not valid.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Reads a body. `limit` applies to each part.
async fn read_body(mut body: Incoming, limit: Duration) -> Result<Bytes, String> {
    let mut bytes = BytesMut::new();
    loop {
        let frame = timeout(limit, body.frame()).await.map_err(|_| "the response has stopped")?;
        let Some(frame) = frame else { return Ok(bytes.freeze()) };
        let frame = frame.map_err(|error| error.to_string())?;
        bytes.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
        if bytes.len() > MAX_BODY_BYTES {
            return Err(format!("the response has more than {MAX_BODY_BYTES} bytes"));
        }
    }
}

/// Connects to the endpoint or, if there is a proxy, to that. For TLS, the proxy has to forward the
/// data unread.
async fn open_stream(
    endpoint: &Endpoint,
    tls: &Tls,
    proxy: Option<&Proxy>,
) -> std::io::Result<Stream> {
    let is_secure = endpoint.is_secure(tls.by_default);
    let first_url = proxy.map_or(endpoint.url(), |proxy| proxy.endpoint.url());
    let mut stream = Stream::connect(first_url).await?;
    if !is_secure {
        return Ok(stream);
    }
    if let Some(proxy) = proxy {
        open_tunnel(&mut stream, proxy, endpoint.url()).await?;
    }
    let tls = tls.client.as_ref().ok_or_else(|| std::io::Error::other("TLS is not configured"))?;
    tls.secure(stream, endpoint.url().hostname()).await
}

/// Asks the proxy to connect to a host.
async fn open_tunnel(stream: &mut Stream, proxy: &Proxy, to: &Url) -> std::io::Result<()> {
    let address = to.address();
    let mut request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n").into_bytes();
    if let Some(authorization) = &proxy.authorization {
        request.extend_from_slice(b"Proxy-Authorization: ");
        request.extend_from_slice(authorization.as_bytes());
        request.extend_from_slice(b"\r\n");
    }
    request.extend_from_slice(b"\r\n");
    stream.write_all(&request).await?;
    let mut response = Vec::new();
    // Bytes after the headers belong to the tunnel.
    while !response.ends_with(b"\r\n\r\n") && response.len() < MAX_PROXY_HEADER_BYTES {
        response.push(stream.read_u8().await?);
    }
    let status_line = response.split(|byte| *byte == b'\r').next().unwrap_or_default();
    let status_line = String::from_utf8_lossy(status_line);
    match status_line.split(' ').nth(1) {
        Some("200") => Ok(()),
        _ => Err(std::io::Error::other(format!("the proxy has refused: {status_line}"))),
    }
}
