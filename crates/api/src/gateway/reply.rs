//! HTTP responses of the gateway: messages and errors as JSON.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, Response, StatusCode};
use pintle_proto::json::{Escaping, Schema, wire_to_json, write_json_string};

use crate::http_body::HttpBody;
use crate::status::{Code, Status};

const JSON: HeaderValue = HeaderValue::from_static("application/json");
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

/// Returns the response of a failed unary call.
pub(super) fn error_response(status: &Status) -> Response<HttpBody> {
    let mut body = Vec::new();
    write_status(status, Escaping::Minimal, &mut body);
    let mut response = Response::new(HttpBody::Whole(Bytes::from(body)));
    *response.status_mut() = http_status(status.code);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    if status.code == Code::Unauthenticated
        && let Ok(message) = HeaderValue::from_bytes(status.message.as_bytes())
    {
        response.headers_mut().insert(WWW_AUTHENTICATE, message);
    }
    response
}

/// Returns the response of a stream that failed before its first message.
pub(super) fn stream_error_response(status: &Status) -> Response<HttpBody> {
    let mut response = Response::new(HttpBody::Whole(error_line(status)));
    *response.status_mut() = http_status(status.code);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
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

/// Encodes the error of a stream as its last line.
pub(super) fn error_line(status: &Status) -> Bytes {
    let mut out = Vec::from(b"{\"error\":");
    write_status(status, Escaping::Html, &mut out);
    out.extend_from_slice(b"}\n");
    Bytes::from(out)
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

fn write_status(status: &Status, style: Escaping, out: &mut Vec<u8>) {
    out.extend_from_slice(format!("{{\"code\":{}", status.code as u8).as_bytes());
    if !status.message.is_empty() {
        out.extend_from_slice(b",\"message\":");
        write_json_string(&status.message, style, out);
    }
    out.push(b'}');
}

/// Returns grpc-gateway's HTTP status for a gRPC code.
fn http_status(code: Code) -> StatusCode {
    let number = match code {
        Code::Ok => 200,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::AlreadyExists | Code::Aborted => 409,
        Code::ResourceExhausted => 429,
        Code::Canceled => 499,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
    };
    StatusCode::from_u16(number).expect("all numbers above are valid status codes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_those_of_grpc_gateway() {
        for (code, number) in [
            (Code::NotFound, 404),
            (Code::FailedPrecondition, 400),
            (Code::Canceled, 499),
            (Code::ResourceExhausted, 429),
            (Code::Unauthenticated, 401),
        ] {
            let response = error_response(&Status::new(code, "etcdserver: <no>"));
            assert_eq!(response.status(), number);
            assert_eq!(response.headers()[CONTENT_TYPE], "application/json");
            let has_header = response.headers().get(WWW_AUTHENTICATE).is_some();
            assert_eq!(has_header, code == Code::Unauthenticated);
            let HttpBody::Whole(body) = response.into_body() else {
                panic!("the body is not a stream")
            };
            let expected = format!("{{\"code\":{},\"message\":\"etcdserver: <no>\"}}", code as u8);
            assert_eq!(body, expected);
        }
        let response = stream_error_response(&Status::new(Code::Unavailable, "x"));
        assert_eq!(response.status(), 503);
        let HttpBody::Whole(body) = response.into_body() else {
            panic!("the body is not a stream")
        };
        assert_eq!(body, "{\"error\":{\"code\":14,\"message\":\"x\"}}\n");
        let last = error_line(&Status::new(Code::Unavailable, "<x>"));
        assert_eq!(last, "{\"error\":{\"code\":14,\"message\":\"\\u003cx\\u003e\"}}\n");
    }
}
