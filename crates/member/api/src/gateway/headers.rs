//! Converts HTTP headers to gRPC metadata, as grpc-gateway does.

use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderName};
use http::{Method, request};
use pintle_http2::{Field, Head};
use pintle_proto::json::{Alphabet, decode_base64};
use tokio::time::Instant;

use crate::grpc::Metadata;
use crate::rpc::Caller;
use crate::status::{Code, Status};

const METADATA_PREFIX: &str = "grpc-metadata-";
/// The prefix of the metadata for the headers in [`FORWARDED`].
const FORWARDED_PREFIX: &str = "grpcgateway-";
const FORWARDED: [&str; 24] = [
    "accept",
    "accept-charset",
    "accept-language",
    "accept-ranges",
    "authorization",
    "cache-control",
    "content-type",
    "cookie",
    "date",
    "expect",
    "from",
    "host",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-schedule-tag-match",
    "if-unmodified-since",
    "max-forwards",
    "origin",
    "pragma",
    "referer",
    "user-agent",
    "via",
    "warning",
];

/// Returns the caller and the deadline of a request.
pub(super) fn parse(parts: &request::Parts) -> Result<(Caller, Option<Instant>), Status> {
    let deadline = parse_timeout(parts)?;
    let mut head = Head::default();
    for (name, value) in &parts.headers {
        let name = name.as_str();
        let Some(key) = metadata_key(name) else { continue };
        let mut value = Bytes::copy_from_slice(value.as_bytes());
        if name.ends_with("-bin") {
            value = decode_binary(name, &value)?;
        } else if value.iter().any(|byte| !(0x20..0x7f).contains(byte)) {
            // Metadata is printable ASCII.
            continue;
        }
        if name == "authorization" {
            head.fields.push(Field { name: Bytes::from("authorization"), value: value.clone() });
        }
        head.fields.push(Field { name: Bytes::from(key), value });
    }
    Ok((Metadata::of(&head)?.caller, deadline))
}

/// Returns the metadata key for a header. Names that gRPC reserves are not forwarded.
fn metadata_key(header: &str) -> Option<String> {
    if FORWARDED.contains(&header) {
        return Some(format!("{FORWARDED_PREFIX}{header}"));
    }
    let key = header.strip_prefix(METADATA_PREFIX)?;
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    let is_reserved = key.starts_with("grpc-") || key == "content-type";
    (!is_reserved && key.bytes().all(is_valid)).then(|| key.to_owned())
}

fn decode_binary(name: &str, value: &[u8]) -> Result<Bytes, Status> {
    let mut bytes = Vec::new();
    match decode_base64(value, Alphabet::Standard, value.len().is_multiple_of(4), &mut bytes) {
        Ok(()) => Ok(Bytes::from(bytes)),
        Err(place) => {
            let name = canonical_name(name);
            let text =
                format!("invalid binary header {name}: illegal base64 data at input byte {place}");
            Err(Status::new(Code::InvalidArgument, text))
        }
    }
}

/// Returns `Grpc-Metadata-X` for `grpc-metadata-x`.
fn canonical_name(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    for c in name.chars() {
        let first = out.is_empty() || out.ends_with('-');
        out.push(if first { c.to_ascii_uppercase() } else { c });
    }
    out
}

/// Parses `grpc-timeout`, for example `5S`.
fn parse_timeout(parts: &request::Parts) -> Result<Option<Instant>, Status> {
    let Some(text) = parts.headers.get("grpc-timeout").filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(text.as_bytes());
    let bad = || Status::new(Code::InvalidArgument, format!("invalid grpc-timeout: {text}"));
    let (count, unit) = text.split_at_checked(text.len() - 1).ok_or_else(bad)?;
    let nanos: i128 = match unit {
        "H" => 3_600_000_000_000,
        "M" => 60_000_000_000,
        "S" => 1_000_000_000,
        "m" => 1_000_000,
        "u" => 1000,
        "n" => 1,
        _ => return Err(bad()),
    };
    let count: i64 = count.parse().map_err(|_| bad())?;
    let nanos = i128::from(count) * nanos;
    if nanos == 0 {
        return Ok(None);
    }
    // A negative timeout expires immediately; one that overflows the clock is no deadline.
    let timeout = Duration::from_nanos(u64::try_from(nanos.max(0)).unwrap_or(u64::MAX));
    Ok(Instant::now().checked_add(timeout))
}

/// Returns the method of `X-HTTP-Method-Override`, which only forms may use.
pub(super) fn method_override(parts: &request::Parts) -> Option<Method> {
    const OVERRIDE: HeaderName = HeaderName::from_static("x-http-method-override");
    let name = parts.headers.get(OVERRIDE).filter(|value| !value.is_empty())?;
    let kind = parts.headers.get(CONTENT_TYPE)?;
    let is_form = parts.method == Method::POST && kind == "application/x-www-form-urlencoded";
    let upper = name.as_bytes().to_ascii_uppercase();
    is_form.then(|| Method::from_bytes(&upper).unwrap_or(Method::CONNECT))
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn parts(headers: &[(&str, &str)]) -> request::Parts {
        let mut request = Request::builder();
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).expect("a valid request").into_parts().0
    }

    #[test]
    fn only_metadata_and_standard_headers_are_forwarded() {
        let (caller, deadline) = parse(&parts(&[
            ("Grpc-Metadata-hasleader", "true"),
            ("Grpc-Metadata-Client-Api-Version", "3.7"),
            ("Grpc-Metadata-X-Bin", "Zm9v"),
            ("Grpc-Metadata-Grpc-Timeout", "nonsense"),
            ("hasleader", "false"),
        ]))
        .expect("the headers are valid");
        assert!(caller.require_leader && deadline.is_none());
        assert_eq!(caller.api_version.as_deref(), Some("3.7"));
        assert_eq!(metadata_key("accept").as_deref(), Some("grpcgateway-accept"));
        assert_eq!(metadata_key("grpc-metadata-token").as_deref(), Some("token"));
        assert_eq!(metadata_key("grpc-metadata-grpc-encoding"), None);
        assert_eq!(metadata_key("x-real-ip"), None);
    }

    #[test]
    fn errors_of_bad_headers_are_those_of_grpc_gateway() {
        for (name, value, text) in [
            ("Grpc-Timeout", "x", "invalid grpc-timeout: x"),
            ("Grpc-Timeout", "5", "invalid grpc-timeout: 5"),
            ("Grpc-Timeout", "S", "invalid grpc-timeout: S"),
            (
                "grpc-metadata-x-bin",
                "?",
                "invalid binary header Grpc-Metadata-X-Bin: illegal base64 data at input byte 0",
            ),
        ] {
            let status = parse(&parts(&[(name, value)])).expect_err("the header is invalid");
            assert_eq!((status.code, &*status.message), (Code::InvalidArgument, text));
        }
        for (value, set) in [("5S", true), ("-5S", true), ("0S", false), ("+7m", true)] {
            let (_, deadline) =
                parse(&parts(&[("grpc-timeout", value)])).expect("the headers are valid");
            assert_eq!(deadline.is_some(), set, "{value}");
        }
    }

    #[test]
    fn only_forms_may_override_the_method() {
        const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");
        let method_override = |headers: &[_], http_method| {
            let mut parts = parts(headers);
            parts.method = http_method;
            method_override(&parts)
        };
        let name = ("x-http-method-override", "put");
        assert_eq!(method_override(&[FORM, name], Method::POST), Some(Method::PUT));
        assert_eq!(method_override(&[FORM, name], Method::GET), None);
        assert_eq!(method_override(&[name], Method::POST), None);
        assert_eq!(method_override(&[FORM], Method::POST), None);
    }
}
