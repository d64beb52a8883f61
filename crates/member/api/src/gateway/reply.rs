//! HTTP responses of the gateway: messages as JSON.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderName, HeaderValue, Response};
use pintle_proto::json::{Escaping, Schema, wire_to_json};

use crate::http_body::HttpBody;
use crate::status::{Code, Status};

pub(super) const JSON: HeaderValue = HeaderValue::from_static("application/json");
const GRPC_CONTENT_TYPE: HeaderName = HeaderName::from_static("grpc-metadata-content-type");
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// Returns a response with status 200.
pub(super) fn success(body: HttpBody) -> Response<HttpBody> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response.headers_mut().insert(GRPC_CONTENT_TYPE, GRPC);
    response
}

/// Returns the response of a stream that ended without a message and without an error.
pub(super) fn empty() -> Response<HttpBody> {
    Response::new(HttpBody::Whole(Bytes::new()))
}

/// Encodes a message as JSON. Most of it is base64, which turns three bytes into four.
pub(super) fn message(schema: &'static Schema, wire: &[u8]) -> Result<Bytes, Status> {
    let mut out = Vec::with_capacity(wire.len() / 2 * 3 + 256);
    write_message(schema, wire, Escaping::Minimal, &mut out)?;
    Ok(Bytes::from(out))
}

/// Encodes a message of a stream as a line.
pub(super) fn result_line(schema: &'static Schema, wire: &[u8]) -> Result<Bytes, Status> {
    let mut out = Vec::with_capacity(wire.len() / 2 * 3 + 256);
    out.extend_from_slice(b"{\"result\":");
    write_message(schema, wire, Escaping::Html, &mut out)?;
    out.extend_from_slice(b"}\n");
    Ok(Bytes::from(out))
}

pub(super) fn write_message(
    schema: &'static Schema,
    wire: &[u8],
    style: Escaping,
    out: &mut Vec<u8>,
) -> Result<(), Status> {
    wire_to_json(schema, wire, style, out)
        .map_err(|malformed| Status::new(Code::Internal, malformed.to_string()))
}
