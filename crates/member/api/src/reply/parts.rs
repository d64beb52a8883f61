//! Replies that are encoded in parts, so that their rows are never copied all at once.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use pintle_mvcc::RemainingRows;
use pintle_proto::etcdserverpb::ResponseHeader;
use pintle_state::{DeleteRangeReply, OpReply, PutReply, RangeReply, Reply, TxnReply};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::fields_len;
use crate::encode::Encoder;
use crate::status::Status;

/// The size from which a part gets no further row.
const PART_BYTES: usize = 240 << 10;
/// The memory for the last row of a part that is reserved in advance.
const LAST_ROW_BYTES: usize = 16 << 10;
/// The row that stands for a list of rows in the outline of a reply: a `KeyValue` with a version
/// and without a key.
pub(crate) const PLACEHOLDER_ROW: &[u8] = b"\x20\x01";

/// The rest of a large reply.
#[derive(Debug, Default)]
pub(crate) struct ReplyParts {
    /// Fields and rows alternate. The first piece and the last are fields.
    pieces: VecDeque<Piece>,
    message_len: usize,
}

#[derive(Debug)]
enum Piece {
    /// Encoded fields, or the beginnings of nested messages.
    Fields(Bytes),
    Rows(Rows),
}

/// The values of one field of the type `KeyValue`.
#[derive(Debug)]
struct Rows {
    field: u64,
    has_begun: bool,
    loaded: std::vec::IntoIter<Bytes>,
    remaining: Option<Box<RemainingRows>>,
}

/// A row that is added to a part.
pub(crate) struct Row<'a> {
    field: u64,
    /// Whether it is the first of its field.
    pub(crate) is_first: bool,
    pub(crate) encoded: &'a [u8],
}

impl Rows {
    fn wants_read_ahead(&self) -> bool {
        self.remaining.as_deref().is_some_and(RemainingRows::wants_read_ahead)
    }

    fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if self.loaded.len() == 0
            && let Some(remaining) = &mut self.remaining
        {
            self.loaded = remaining.read_part().map_err(pintle_node::Error::from)?.into_iter();
        }
        Ok(self.loaded.next())
    }
}

impl ReplyParts {
    /// Takes the rows out of a reply, and leaves a [`PLACEHOLDER_ROW`] for each list of them.
    /// `remaining` are the further rows of a range.
    pub(crate) fn take_from(
        header: ResponseHeader,
        reply: &mut Reply,
        remaining: Option<Box<RemainingRows>>,
    ) -> Self {
        let header_with = |revision| super::header_with(header, revision);
        let message = match reply {
            Reply::Range(reply) => range(header_with(reply.revision), reply, remaining),
            Reply::Put(reply) => put(header_with(reply.revision), reply),
            Reply::DeleteRange(reply) => delete_range(header_with(reply.revision), reply),
            Reply::Txn(reply) => txn(header_with(reply.revision), reply),
            other => {
                let mut message = Message::default();
                message.last.raw(&super::encode(header, other));
                message
            }
        };
        let message_len = message.len();
        let Message { mut pieces, last, .. } = message;
        pieces.push(Piece::Fields(last.finish()));
        Self { pieces: pieces.into(), message_len }
    }

    /// Returns the length of the whole message in protobuf.
    pub(crate) fn message_len(&self) -> usize {
        self.message_len
    }

    /// Replaces what comes before, between and after the lists of rows, for another format.
    pub(crate) fn replace_fields(&mut self, texts: Vec<Bytes>) {
        debug_assert_eq!(texts.len() * 2, self.pieces.len() + 1, "each list has a placeholder");
        for (piece, text) in self.pieces.iter_mut().step_by(2).zip(texts) {
            *piece = Piece::Fields(text);
        }
    }

    /// Returns whether [`ReplyParts::read_ahead`] is due.
    pub(crate) fn wants_read_ahead(&self) -> bool {
        let Some(Piece::Rows(rows)) = self.pieces.front() else { return false };
        rows.wants_read_ahead()
    }

    /// Loads the next rows, if that is due. A thread that serves clients must not wait for this.
    pub(crate) fn read_ahead(&mut self) -> Result<(), Status> {
        if let Some(Piece::Rows(Rows { remaining: Some(rows), .. })) = self.pieces.front_mut() {
            rows.read_ahead().map_err(pintle_node::Error::from)?;
        }
        Ok(())
    }

    /// Runs [`ReplyParts::read_ahead`] on a blocking thread, once it has one of the permits.
    pub(crate) async fn read_ahead_elsewhere(
        mut self: Box<Self>,
        permits: Arc<Semaphore>,
    ) -> Result<Box<Self>, Status> {
        // A task of its own, so that a connection that waits for its client keeps no permit.
        // Dropping the set cancels the task.
        let mut task = JoinSet::new();
        task.spawn(async move {
            let permit = permits.acquire_owned().await.ok()?;
            let read = move || {
                let _permit = permit;
                self.read_ahead().map(|()| self)
            };
            pintle_node::spawn_blocking(read).await.ok()
        });
        // The task only fails when the runtime shuts down.
        let read = task.join_next().await.and_then(Result::ok).flatten();
        read.unwrap_or(Err(crate::error::STOPPED))
    }

    /// Encodes the next part in protobuf. Returns `None` at the end.
    pub(crate) fn encode_part(&mut self) -> Result<Option<Bytes>, Status> {
        self.encode_part_with(self.part_buffer(), encode_row)
    }

    /// Allocates the memory of the next part.
    pub(crate) fn part_buffer(&self) -> Encoder {
        let bytes = if self.pieces.is_empty() { 0 } else { PART_BYTES + LAST_ROW_BYTES };
        Encoder::with_capacity(self.message_len.min(bytes))
    }

    /// Encodes the next part, with a function for its rows. Returns `None` at the end.
    pub(crate) fn encode_part_with(
        &mut self,
        mut out: Encoder,
        encode: impl Fn(Row<'_>, &mut Encoder) -> Result<(), Status>,
    ) -> Result<Option<Bytes>, Status> {
        if self.pieces.is_empty() {
            return Ok(None);
        }
        self.encode_into(&mut out, PART_BYTES, encode)?;
        Ok(Some(out.finish()))
    }

    /// Encodes all parts as one message in protobuf.
    pub(crate) fn encode_all(&mut self) -> Result<Bytes, Status> {
        let mut out = Encoder::with_capacity(self.message_len);
        self.encode_into(&mut out, usize::MAX, encode_row)?;
        Ok(out.finish())
    }

    fn encode_into(
        &mut self,
        out: &mut Encoder,
        max_bytes: usize,
        encode: impl Fn(Row<'_>, &mut Encoder) -> Result<(), Status>,
    ) -> Result<(), Status> {
        while let Some(piece) = self.pieces.front_mut() {
            match piece {
                Piece::Fields(fields) => _ = out.raw(fields),
                Piece::Rows(rows) => {
                    while let Some(row) = rows.next()? {
                        let is_first = !std::mem::replace(&mut rows.has_begun, true);
                        encode(Row { field: rows.field, is_first, encoded: &row }, out)?;
                        // Between two parts, a list can read ahead.
                        let may_pause = rows.loaded.len() == 0 && max_bytes < usize::MAX;
                        if out.len() >= max_bytes || (may_pause && rows.wants_read_ahead()) {
                            return Ok(());
                        }
                    }
                }
            }
            self.pieces.pop_front();
        }
        Ok(())
    }
}

fn encode_row(row: Row<'_>, out: &mut Encoder) -> Result<(), Status> {
    out.bytes(row.field, row.encoded);
    Ok(())
}

/// A message under construction.
#[derive(Default)]
struct Message {
    pieces: Vec<Piece>,
    pieces_len: usize,
    /// The fields after the pieces.
    last: Encoder,
}

impl Message {
    fn with_header(header: ResponseHeader) -> Self {
        let mut message = Self::default();
        message.last.header(&header);
        message
    }

    fn len(&self) -> usize {
        self.pieces_len + self.last.len()
    }

    fn take_rows(&mut self, field: u64, kvs: &mut Vec<Bytes>, rest: Option<Box<RemainingRows>>) {
        if kvs.is_empty() {
            return;
        }
        let kvs = std::mem::replace(kvs, vec![Bytes::from_static(PLACEHOLDER_ROW)]);
        self.pieces_len += fields_len(&kvs) + rest.as_ref().map_or(0, |rest| rest.bytes());
        self.push_rows(Rows { field, has_begun: false, loaded: kvs.into_iter(), remaining: rest });
    }

    fn push_rows(&mut self, rows: Rows) {
        let fields = std::mem::take(&mut self.last).finish();
        self.pieces_len += fields.len();
        self.pieces.extend([Piece::Fields(fields), Piece::Rows(rows)]);
    }

    fn nest(&mut self, field: u64, inner: Self) {
        self.last.begin_message(field, inner.len());
        self.pieces_len += inner.pieces_len;
        for piece in inner.pieces {
            match piece {
                Piece::Fields(fields) => {
                    // They are counted again with the fields before them.
                    self.pieces_len -= fields.len();
                    self.last.raw(&fields);
                }
                Piece::Rows(rows) => self.push_rows(rows),
            }
        }
        self.last.raw(&inner.last.finish());
    }
}

fn range(
    header: ResponseHeader,
    reply: &mut RangeReply,
    remaining: Option<Box<RemainingRows>>,
) -> Message {
    let mut message = Message::with_header(header);
    message.take_rows(2, &mut reply.kvs, remaining);
    message.last.bool(3, reply.more).int64(4, reply.count);
    message
}

fn put(header: ResponseHeader, reply: &mut PutReply) -> Message {
    let mut message = Message::with_header(header);
    let mut kvs = Vec::from_iter(reply.prev_kv.take());
    message.take_rows(2, &mut kvs, None);
    reply.prev_kv = kvs.pop();
    message
}

fn delete_range(header: ResponseHeader, reply: &mut DeleteRangeReply) -> Message {
    let mut message = Message::with_header(header);
    message.last.int64(2, reply.deleted);
    message.take_rows(3, &mut reply.prev_kvs, None);
    message
}

fn txn(header: ResponseHeader, reply: &mut TxnReply) -> Message {
    let mut message = Message::with_header(header);
    message.last.bool(2, reply.succeeded);
    let header = super::revision_header;
    for op in &mut reply.responses {
        let mut response = Message::default();
        match op {
            OpReply::Range(reply) => response.nest(1, range(header(reply.revision), reply, None)),
            OpReply::Put(reply) => response.nest(2, put(header(reply.revision), reply)),
            OpReply::DeleteRange(reply) => {
                response.nest(3, delete_range(header(reply.revision), reply));
            }
            OpReply::Txn(reply) => {
                response.nest(4, pintle_proto::descend(|| txn(header(reply.revision), reply)));
            }
            OpReply::Empty => {}
        }
        message.nest(3, response);
    }
    message
}
