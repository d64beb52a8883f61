//! An HTTP/1.1 connection to a server, directly or through a proxy.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header::{AUTHORIZATION, CONTENT_TYPE, DATE, LOCATION};
use http::{HeaderMap, HeaderValue};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use pintle_net::{Dialer, LocalDialer, Url};
use tokio::time::timeout;

use super::{Request, V2Response};
use crate::endpoint::Endpoint;
use crate::options::DialOptions;

/// Upper limit of response bodies. The largest are those of whole trees.
const MAX_BODY_BYTES: usize = 1 << 30;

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

/// A connection that accepts one request at a time.
#[derive(Debug)]
pub(super) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    authority: String,
    url: Url,
    dialer: Dialer,
}

impl Connection {
    pub(super) async fn connect(
        endpoint: &Endpoint,
        tls: &DialOptions,
        local_dialer: Option<&LocalDialer>,
        limit: Duration,
    ) -> Result<Connection, SendError> {
        let url = endpoint.dial_url(tls.by_default);
        let dialer = if local_dialer.is_some() { Dialer::default() } else { tls.dialer() };
        let connecting = async {
            let stream = match local_dialer {
                Some(local_dialer) => local_dialer.connect()?,
                None => dialer.connect(&url).await?,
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
        Ok(Connection { sender, authority: endpoint.authority(), url, dialer })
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
        let mut message = http::Request::builder().method(&request.method).uri(&request.target);
        if let Some(authorization) = authorization {
            message = message.header(AUTHORIZATION, authorization);
        }
        let body = match &request.body {
            Some((content_type, body)) => {
                message = message.header(CONTENT_TYPE, *content_type);
                body.clone()
            }
            None => Bytes::new(),
        };
        let mut message = message.body(Full::new(body))?;
        self.dialer.address_request(&self.url, &mut message);
        Ok(message)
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
