//! An HTTP/1.1 connection to a server, directly or through a proxy.

use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, DATE, LOCATION};
use http::{HeaderMap, HeaderValue};
use http_body_util::Full;
use pintle_net::{Dialer, Http1Connection, LocalDialer};
use tokio::time::timeout;

use super::{Request, V2Response};
use crate::endpoint::Endpoint;
use crate::options::DialOptions;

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
    http: Http1Connection<Full<Bytes>>,
    authority: String,
}

impl Connection {
    pub(super) async fn connect(
        endpoint: &Endpoint,
        tls: &DialOptions,
        local_dialer: Option<&LocalDialer>,
        limit: Duration,
    ) -> Result<Connection, SendError> {
        let url = endpoint.dial_url(tls.by_default);
        let connecting = async {
            match local_dialer {
                Some(local) => {
                    Http1Connection::over(local.connect()?, Dialer::default(), url).await
                }
                None => Http1Connection::open(tls.dialer(), url).await,
            }
        };
        let not_sent =
            |reason: String| SendError::NotSent(format!("cannot connect to {endpoint}: {reason}"));
        let connected = timeout(limit, connecting).await;
        let connected = connected.map_err(|_| not_sent("i/o timeout".to_owned()))?;
        let http = connected.map_err(|error| not_sent(error.to_string()))?;
        Ok(Connection { http, authority: endpoint.authority() })
    }

    pub(super) fn is_closed(&self) -> bool {
        self.http.is_closed()
    }

    /// Sends a request and reads the response. `limit` applies to the headers, and then to each
    /// part of the body.
    pub(super) async fn send(
        &mut self,
        request: &Request,
        authorization: Option<&HeaderValue>,
        limit: Duration,
    ) -> Result<Response, SendError> {
        let message = message(request, authorization);
        let message = message.map_err(|error| {
            SendError::Invalid(format!("cannot request {:.200}: {error}", request.target))
        })?;
        let response = self.http.send(message, limit, limit).await.map_err(|error| {
            SendError::Lost(format!("connection to {} lost: {error}", self.authority))
        })?;
        let (head, body) = response.into_parts();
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
}

fn message(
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
    message.body(Full::new(body))
}

/// Returns a header's text; empty if it is missing or not valid.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
