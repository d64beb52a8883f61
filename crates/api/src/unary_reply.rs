//! The reply of a call with one request and one reply.

use bytes::Bytes;
use mvcc::RemainingRows;
use proto::etcdserverpb::ResponseHeader;
use state::RangeReply;

use crate::encode::Encoder;
use crate::reply;
use crate::status::Status;

/// An encoded reply. That of a large range is encoded in parts, while the client receives it.
#[derive(Debug)]
pub struct UnaryReply {
    /// The message, or its first part.
    first: Bytes,
    rest: Option<Box<ReplyRest>>,
}

/// The part of a `RangeResponse` that is not encoded yet.
#[derive(Debug)]
pub(crate) struct ReplyRest {
    rows: Box<RemainingRows>,
    /// The fields after the rows.
    last: Bytes,
}

impl From<Bytes> for UnaryReply {
    fn from(message: Bytes) -> Self {
        Self { first: message, rest: None }
    }
}

impl UnaryReply {
    /// Encodes a `RangeResponse` up to the rows in `range`. The other `rows` are encoded later.
    pub(crate) fn of_large_range(
        header: ResponseHeader,
        range: RangeReply,
        rows: Box<RemainingRows>,
    ) -> Self {
        let mut last = Encoder::default();
        last.bool(3, range.more).int64(4, range.count);
        // Fields with zero values are omitted.
        let first = reply::range(header, &RangeReply { more: false, count: 0, ..range });
        Self { first, rest: Some(Box::new(ReplyRest { rows, last: last.finish() })) }
    }

    /// Returns the length of the message.
    pub(crate) fn message_len(&self) -> usize {
        self.first.len() + self.rest.as_ref().map_or(0, |rest| rest.rows.bytes() + rest.last.len())
    }

    /// Returns the message, or of a large range only the fields after the rows.
    pub(crate) fn without_large_rows(&self) -> &Bytes {
        self.rest.as_ref().map_or(&self.first, |rest| &rest.last)
    }

    /// Returns the message, or its first part with the rest.
    pub(crate) fn into_parts(self) -> (Bytes, Option<Box<ReplyRest>>) {
        (self.first, self.rest)
    }

    /// Encodes the whole message. This takes long if it is large.
    pub(crate) fn into_message(self) -> Result<Bytes, Status> {
        let len = self.message_len();
        let Some(mut rest) = self.rest else { return Ok(self.first) };
        let mut message = Vec::with_capacity(len);
        message.extend_from_slice(&self.first);
        while let Some(part) = rest.encode_part()? {
            message.extend_from_slice(&part);
        }
        Ok(message.into())
    }
}

impl ReplyRest {
    /// Encodes the next part, about 256 KiB. Returns `None` at the end.
    pub(crate) fn encode_part(&mut self) -> Result<Option<Bytes>, Status> {
        let rows = self.rows.read_part().map_err(node::Error::from)?;
        let part =
            if rows.is_empty() { std::mem::take(&mut self.last) } else { reply::rows(&rows) };
        Ok(Some(part).filter(|part| !part.is_empty()))
    }
}
