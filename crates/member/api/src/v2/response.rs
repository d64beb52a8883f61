//! Conversion of the replies of `v2store` to HTTP responses.

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use pintle_v2store::KeysReply;

/// Returns a response with an empty body.
pub(super) fn head(reply: &KeysReply) -> Response<()> {
    let mut response = Response::new(());
    *response.status_mut() = status_code(reply.status);
    let headers = response.headers_mut();
    for (name, value) in &reply.headers {
        add_header(headers, name, value);
    }
    response
}

pub(super) fn status_code(status: u16) -> StatusCode {
    StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Adds a header, unless the value has characters that a header must not have.
pub(super) fn add_header(headers: &mut HeaderMap, name: &str, value: &str) {
    if let (Ok(name), Ok(value)) =
        (HeaderName::from_bytes(name.as_bytes()), HeaderValue::from_bytes(value.as_bytes()))
    {
        headers.append(name, value);
    }
}
