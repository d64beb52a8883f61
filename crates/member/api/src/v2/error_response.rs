//! Error responses of `/v2/members`, `/v2/machines` and `/v2/stats`.

use bytes::Bytes;
use http::header::ALLOW;
use http::{HeaderValue, Response, StatusCode};
use pintle_proto::json::{Escaping, write_json_string};

use crate::http_response::{text_response, typed_response};

pub(super) const JSON: &str = "application/json";

/// Returns an error as JSON.
pub(super) fn json_error(status: StatusCode, text: &str) -> Response<Bytes> {
    let mut body = b"{\"message\":".to_vec();
    write_json_string(text, Escaping::Html, &mut body);
    body.push(b'}');
    typed_response(status, JSON, body)
}

/// Returns the response to a method that the path does not support.
pub(super) fn method_not_allowed(allowed: &'static str) -> Response<Bytes> {
    let mut response = text_response(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}
