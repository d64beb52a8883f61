//! Large replies of unary calls, converted to JSON in parts while the client receives them.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::unfold;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use pintle_proto::json::{Escaping, Kind, Schema};

use super::host::GatewayHost;
use super::reply;
use crate::encode::Encoder;
use crate::http_body::HttpBody;
use crate::reply::{PLACEHOLDER_ROW, ReplyParts, Row};
use crate::status::Status;

/// Returns the body of a reply, of which `outline` has all but the rows.
pub(super) fn body<H: GatewayHost>(
    host: &Arc<H>,
    schema: &'static Schema,
    outline: &[u8],
    mut parts: Box<ReplyParts>,
) -> Result<HttpBody, Status> {
    let row_schema = row_schema();
    let placeholder = reply::message(row_schema, PLACEHOLDER_ROW)?;
    parts.replace_fields(split(reply::message(schema, outline)?, &placeholder));
    let frames = unfold(Some((Arc::clone(host), parts)), move |state| async move {
        let (host, mut parts) = state?;
        // Allocated by the thread that frees it. Otherwise each blocking thread keeps megabytes.
        let buffer = parts.part_buffer();
        // On another thread, since a client that reads quickly would keep this one busy.
        let encoded = host.encode_blocking(move || {
            parts.read_ahead()?;
            let part =
                parts.encode_part_with(buffer, |row, out| encode_row(row_schema, &row, out))?;
            Ok(part.map(|part| (part, parts)))
        });
        let (part, state) = match encoded.await.transpose()? {
            Ok((part, parts)) => (part, Some((host, parts))),
            // The status is sent already. No client takes the body for valid JSON.
            Err(status) => (host.error_format().line(&status), None),
        };
        Some((Ok(Frame::data(part)), state))
    });
    Ok(HttpBody::Stream(StreamBody::new(frames).boxed_unsync()))
}

fn encode_row(schema: &'static Schema, row: &Row<'_>, out: &mut Encoder) -> Result<(), Status> {
    if !row.is_first {
        out.raw(b",");
    }
    reply::write_message(schema, row.encoded, Escaping::Minimal, out.as_mut())
}

/// Returns the schema of `KeyValue`.
fn row_schema() -> &'static Schema {
    let range =
        pintle_proto::json::method(pintle_proto::rpc::RANGE.path).expect("Range is a method");
    let kvs = range.response.fields.iter().find(|field| field.name == "kvs");
    let Some(Kind::Message(schema)) = kvs.map(|field| field.kind) else {
        unreachable!("the rows of a range are messages")
    };
    schema
}

/// Returns the texts before, between and after the placeholders.
fn split(mut json: Bytes, placeholder: &[u8]) -> Vec<Bytes> {
    let mut texts = Vec::new();
    while let Some(at) = json.windows(placeholder.len()).position(|text| text == placeholder) {
        texts.push(json.split_to(at));
        json = json.slice(placeholder.len()..);
    }
    texts.push(json);
    texts
}
