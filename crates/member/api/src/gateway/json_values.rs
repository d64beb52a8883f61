//! Splits a request body into JSON values and converts each to a protobuf message.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::Body as _;
use pintle_proto::json::{Scanner, Schema, json_to_wire};

use crate::http_body::RequestBody;
use crate::status::{Code, Status};

/// Maximum length of a JSON value, as a multiple of the largest message. Base64, escapes,
/// whitespace and unknown fields make the text longer than the message.
const TEXT_FACTOR: usize = 4;

/// A reader of a body. It buffers at most one value.
pub(super) struct JsonValues {
    body: RequestBody,
    schema: &'static Schema,
    /// The largest message.
    max_message_bytes: usize,
    scanner: Scanner,
    text: Vec<u8>,
    /// Number of bytes of `text` that the scanner has seen.
    scanned: usize,
    received_bytes: usize,
    ended: bool,
}

impl JsonValues {
    pub(super) fn new(
        body: RequestBody,
        schema: &'static Schema,
        max_message_bytes: usize,
    ) -> Self {
        let (scanner, text) = (Scanner::new(), Vec::new());
        Self {
            body,
            schema,
            max_message_bytes,
            scanner,
            text,
            scanned: 0,
            received_bytes: 0,
            ended: false,
        }
    }

    /// Returns the next message; `None` at the end of the body.
    pub(super) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Status>>> {
        let value = match ready!(self.poll_value(cx)) {
            Ok(Some(value)) => value,
            Ok(None) => return Poll::Ready(None),
            Err(status) => return Poll::Ready(Some(Err(status))),
        };
        let mut wire = Vec::with_capacity(value.len());
        if let Err(error) = json_to_wire(self.schema, value.trim_ascii_start(), &mut wire) {
            return Poll::Ready(Some(Err(invalid(error))));
        }
        if wire.len() > self.max_message_bytes {
            return Poll::Ready(Some(Err(self.too_large(wire.len()))));
        }
        Poll::Ready(Some(Ok(Bytes::from(wire))))
    }

    /// Returns how much of the body has arrived.
    pub(super) fn received_bytes(&self) -> usize {
        self.received_bytes
    }

    /// Reads until more than `limit` bytes of the body have arrived. Returns its size if it is not
    /// longer than that.
    pub(super) fn poll_beginning(
        &mut self,
        cx: &mut Context<'_>,
        limit: usize,
    ) -> Poll<Result<Option<usize>, Status>> {
        while !self.ended && self.received_bytes <= limit {
            ready!(self.poll_text(cx))?;
        }
        Poll::Ready(Ok(Some(self.received_bytes).filter(|bytes| *bytes <= limit)))
    }

    /// Discards the rest of the body, at most `max_bytes` more.
    pub(super) fn drain(
        &mut self,
        max_bytes: &mut usize,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), Status>> {
        // A call that has failed has given up its room in the budget.
        self.text = Vec::new();
        while !self.ended && *max_bytes > 0 {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) => {
                    let bytes = frame.data_ref().map_or(0, Bytes::len);
                    *max_bytes = max_bytes.saturating_sub(bytes);
                    self.received_bytes += bytes;
                }
                Some(Err(_)) => return Poll::Ready(Err(invalid("unexpected EOF"))),
                None => self.ended = true,
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_value(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Vec<u8>>, Status>> {
        loop {
            let unscanned = self.text.get(self.scanned..).unwrap_or_default();
            if let Some(end) = self.scanner.feed(unscanned).map_err(invalid)? {
                let rest = self.text.split_off(self.scanned + end);
                self.scanner = Scanner::new();
                self.scanned = 0;
                return Poll::Ready(Ok(Some(std::mem::replace(&mut self.text, rest))));
            }
            self.scanned = self.text.len();
            if self.scanner.is_blank() {
                self.text.clear();
                self.scanned = 0;
            }
            if self.ended {
                let is_complete = self.scanner.end().map_err(invalid)?;
                self.scanner = Scanner::new();
                return Poll::Ready(Ok(is_complete.then(|| std::mem::take(&mut self.text))));
            }
            if self.text.len() > self.max_message_bytes.saturating_mul(TEXT_FACTOR) {
                return Poll::Ready(Err(self.too_large(self.text.len())));
            }
            ready!(self.poll_text(cx))?;
        }
    }

    /// Adds the next part of the body to the text.
    fn poll_text(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
            Some(Ok(frame)) => {
                let data = frame.into_data().unwrap_or_default();
                self.received_bytes += data.len();
                self.text.extend_from_slice(&data);
            }
            Some(Err(_)) => return Poll::Ready(Err(invalid("unexpected EOF"))),
            None => self.ended = true,
        }
        Poll::Ready(Ok(()))
    }

    fn too_large(&self, bytes: usize) -> Status {
        let limit = self.max_message_bytes;
        let text = format!("grpc: received message larger than max ({bytes} vs. {limit})");
        Status::new(Code::ResourceExhausted, text)
    }
}

fn invalid(error: impl ToString) -> Status {
    Status::new(Code::InvalidArgument, error.to_string())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::http_body::Upload;

    fn read_all(parts: &[&str], limit: usize) -> Vec<Result<usize, String>> {
        let schema =
            pintle_proto::json::method("/etcdserverpb.KV/Range").expect("is a call").request;
        let upload = Arc::new(Upload::default());
        let mut values = JsonValues::new(upload.reader(), schema, limit);
        let mut cx = Context::from_waker(std::task::Waker::noop());
        let mut lengths = Vec::new();
        let mut parts = parts.iter();
        loop {
            match values.poll_next(&mut cx) {
                Poll::Ready(Some(Ok(wire))) => lengths.push(Ok(wire.len())),
                Poll::Ready(Some(Err(status))) => {
                    lengths.push(Err(status.message.into_owned()));
                    return lengths;
                }
                Poll::Ready(None) => return lengths,
                Poll::Pending => match parts.next() {
                    Some(part) => upload.put(Bytes::from((*part).to_owned())),
                    None => upload.end(),
                },
            }
        }
    }

    #[test]
    fn values_may_be_split_anywhere() {
        let text = " {\"limit\":1}\n{} {\"limit\":\"300\"}{\"limit\":0}\n";
        let expected = [Ok(2), Ok(0), Ok(3), Ok(0)];
        assert_eq!(read_all(&[text], 100), expected);
        let parts: Vec<String> = text.chars().map(String::from).collect();
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        assert_eq!(read_all(&parts, 100), expected);
        assert!(read_all(&[], 100).is_empty());
        assert!(read_all(&["  ", "\n"], 100).is_empty());
    }

    #[test]
    fn large_and_truncated_values_are_refused() {
        assert_eq!(read_all(&["{", "\"limit\":1"], 100), [Err("unexpected EOF".to_owned())]);
        let refused = Err("grpc: received message larger than max (2 vs. 1)".to_owned());
        assert_eq!(read_all(&["{\"limit\":1}"], 1), [refused]);
        let blanks = " ".repeat(1000);
        assert_eq!(read_all(&[&blanks, &blanks, "{}"], 1), [Ok(0)]);
        let refused = Err("grpc: received message larger than max (1001 vs. 1)".to_owned());
        assert_eq!(read_all(&["{", &blanks, "}"], 1), [refused]);
    }
}
