//! Responses of plain HTTP.

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, Response, StatusCode};

/// The content type of plain text.
pub(crate) const TEXT: &str = "text/plain; charset=utf-8";
const NOSNIFF: HeaderName = HeaderName::from_static("x-content-type-options");

/// Returns a response in plain text that browsers must not interpret as another type, like Go's
/// `http.Error`.
pub fn text_response(code: StatusCode, text: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = typed_response(code, TEXT, text);
    response.headers_mut().insert(NOSNIFF, HeaderValue::from_static("nosniff"));
    response
}

/// Returns the response of Go's server to a request that it cannot parse.
pub(crate) fn bad_request() -> Response<Bytes> {
    let mut response = typed_response(StatusCode::BAD_REQUEST, TEXT, "400 Bad Request");
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

/// Returns a response with this content type.
pub fn typed_response(
    code: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    *response.status_mut() = code;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
