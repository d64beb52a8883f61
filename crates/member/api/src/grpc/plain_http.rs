//! Requests of plain HTTP over HTTP/2.

use std::sync::Arc;

use http::header::CONNECTION;
use http::{HeaderName, HeaderValue, Method, Request, Response, request};
use pintle_http2::Head;

use crate::connection_info::ConnectionInfo;
use crate::host::Host;
use crate::http_body::{self, HttpBody, RequestBody};
use crate::http_response::bad_request;
use crate::rpc::BoxFuture;

/// Responds to a request; an invalid one gets the status 400.
pub(super) fn answer<H: Host>(
    host: Arc<H>,
    info: &ConnectionInfo,
    head: &Head,
    body: RequestBody,
) -> BoxFuture<Response<HttpBody>> {
    let Some(mut parts) = parts(head) else {
        return Box::pin(std::future::ready(HttpBody::whole(bad_request())));
    };
    let (listener_kind, peer) = (info.listener_kind, info.peer);
    parts.extensions.insert(info.clone());
    let request = http_body::Request::new(parts, body, peer);
    host.answer(listener_kind, request)
}

fn parts(head: &Head) -> Option<request::Parts> {
    let mut request = Request::new(());
    *request.version_mut() = http::Version::HTTP_2;
    *request.method_mut() = Method::from_bytes(&head.method).ok()?;
    *request.uri_mut() = http::Uri::from_maybe_shared(head.path.clone()).ok()?;
    for field in &head.fields {
        let name = HeaderName::from_bytes(&field.name).ok()?;
        let value = HeaderValue::from_maybe_shared(field.value.clone()).ok()?;
        request.headers_mut().append(name, value);
    }
    // It takes precedence over the header `host`, as in Go.
    if !head.authority.is_empty() {
        let host = HeaderValue::from_maybe_shared(head.authority.clone()).ok()?;
        request.headers_mut().insert(http::header::HOST, host);
    }
    Some(request.into_parts().0)
}

/// Returns the header block of a response.
pub(super) fn block(response: &Response<HttpBody>) -> Vec<u8> {
    let mut block = Vec::new();
    pintle_http2::encode(&mut block, b":status", response.status().as_str().as_bytes());
    // The header `connection` is forbidden in HTTP/2.
    for (name, value) in response.headers().iter().filter(|(name, _)| *name != CONNECTION) {
        pintle_http2::encode(&mut block, name.as_str().as_bytes(), value.as_bytes());
    }
    if let HttpBody::Whole(body) = response.body() {
        pintle_http2::encode(&mut block, b"content-length", body.len().to_string().as_bytes());
    }
    block
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn the_authority_replaces_the_host_header() {
        let host = |authority: &'static str, header: Option<&'static str>| {
            let mut head = Head::default();
            head.authority = Bytes::from(authority);
            (head.method, head.path) = (Bytes::from("GET"), Bytes::from("/health?serializable=x"));
            head.fields.extend(header.map(|value| pintle_http2::Field {
                name: Bytes::from("host"),
                value: Bytes::from(value),
            }));
            let parts = parts(&head).expect("a valid request");
            assert_eq!((parts.uri.path(), parts.uri.query()), ("/health", Some("serializable=x")));
            parts
                .headers
                .get("host")
                .map(|host| host.to_str().expect("the header is text").to_owned())
        };
        assert_eq!(host("a:1", Some("b")).as_deref(), Some("a:1"));
        assert_eq!(host("", Some("b")).as_deref(), Some("b"));
        assert_eq!(host("http://a:1", None).as_deref(), Some("http://a:1"));
        assert_eq!(host("", None), None);
    }
}
