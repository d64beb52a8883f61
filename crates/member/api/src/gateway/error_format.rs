//! Errors of the gateway as JSON.
//!
//! The guarantee: while the cluster's version is below 3.6, an error has every field that it had in
//! etcd 3.5. Clients such as Patroni read them, and a swap must not change what they see.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderValue, Response, StatusCode};
use pintle_proto::json::{Escaping, write_json_string};

use super::reply::JSON;
use crate::http_body::HttpBody;
use crate::status::{Code, Status};

/// The fields of an error. Both formats have `code` and `message`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorFormat {
    Current,
    /// With `error` in unary calls, and with `grpc_code`, `http_code` and `http_status` in streams.
    Before3_6,
}

impl ErrorFormat {
    /// Returns the response of a failed unary call.
    pub(super) fn response(self, status: &Status) -> Response<HttpBody> {
        let mut body = Vec::from(b"{");
        if self == Self::Before3_6 && !status.message.is_empty() {
            body.extend_from_slice(b"\"error\":");
            write_json_string(&status.message, Escaping::Minimal, &mut body);
            body.push(b',');
        }
        write_code_and_message(status, Escaping::Minimal, &mut body);
        body.push(b'}');
        let mut response = json_response(status.code, Bytes::from(body));
        if status.code == Code::Unauthenticated
            && let Ok(message) = HeaderValue::from_bytes(status.message.as_bytes())
        {
            response.headers_mut().insert(WWW_AUTHENTICATE, message);
        }
        response
    }

    /// Returns the response of a stream that failed before its first message.
    pub(super) fn stream_response(self, status: &Status) -> Response<HttpBody> {
        json_response(status.code, self.line(status))
    }

    /// Encodes the error of a stream as its last line.
    pub(super) fn line(self, status: &Status) -> Bytes {
        let mut out = Vec::from(b"{\"error\":{");
        write_code_and_message(status, Escaping::Html, &mut out);
        if self == Self::Before3_6 {
            let http = match status.code {
                Code::Canceled => StatusCode::REQUEST_TIMEOUT,
                code => http_status(code),
            };
            let (grpc_code, http_code) = (status.code as u8, http.as_u16());
            let text = http.canonical_reason().unwrap_or_default();
            let fields = format!(
                r#","grpc_code":{grpc_code},"http_code":{http_code},"http_status":"{text}""#
            );
            out.extend_from_slice(fields.as_bytes());
        }
        out.extend_from_slice(b"}}\n");
        Bytes::from(out)
    }
}

fn json_response(code: Code, body: Bytes) -> Response<HttpBody> {
    let mut response = Response::new(HttpBody::Whole(body));
    *response.status_mut() = http_status(code);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
}

fn write_code_and_message(status: &Status, style: Escaping, out: &mut Vec<u8>) {
    out.extend_from_slice(format!("\"code\":{}", status.code as u8).as_bytes());
    if !status.message.is_empty() {
        out.extend_from_slice(b",\"message\":");
        write_json_string(&status.message, style, out);
    }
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
            let response = ErrorFormat::Current.response(&Status::new(code, "etcdserver: <no>"));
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
        let response = ErrorFormat::Current.stream_response(&Status::new(Code::Unavailable, "x"));
        assert_eq!(response.status(), 503);
        let HttpBody::Whole(body) = response.into_body() else {
            panic!("the body is not a stream")
        };
        assert_eq!(body, "{\"error\":{\"code\":14,\"message\":\"x\"}}\n");
        let last = ErrorFormat::Current.line(&Status::new(Code::Unavailable, "<x>"));
        assert_eq!(last, "{\"error\":{\"code\":14,\"message\":\"\\u003cx\\u003e\"}}\n");
    }
}
