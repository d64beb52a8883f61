//! The sending side of a connection.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use bytes::Bytes;

use crate::connection::{Connection, Phase};
use crate::error::ErrorCode;
use crate::frame::{self, MAX_PAYLOAD_BYTES, flag, kind};
use crate::output::Output;
use crate::streams::{EndOfStream, StreamKey};

/// The output size up to which queued data is moved to the output. The rest stays with its stream,
/// so that newer streams do not wait for all of it.
const MAX_OUTPUT_DATA_BYTES: usize = 256 << 10;
/// The queue size below which a stream has capacity for more data.
const CAPACITY_BYTES: usize = 32 << 10;
/// The same for all streams together.
const TOTAL_CAPACITY_BYTES: usize = 8 << 20;
/// The highest stream ID. In a GOAWAY it means that all streams are still served.
const LAST_POSSIBLE_STREAM: u32 = 0x7fff_ffff;
/// A dynamic table size update to 0 (RFC 7541, section 6.3).
const TABLE_SIZE_0: u8 = 0x20;

impl Connection {
    /// Sends the head of a response. `block` is an encoded header block that starts with `:status`.
    pub fn headers(&mut self, key: StreamKey, block: &[u8], end: bool) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        if stream.head_sent {
            return;
        }
        stream.head_sent = true;
        self.send_block(key.id, block, end);
        if end {
            self.close_local(key);
        }
    }

    /// Sends a part of the body, preceded by `prefix`. Data beyond the flow-control windows is
    /// queued.
    pub fn data(&mut self, key: StreamKey, prefix: &[u8], body: Bytes) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        if !stream.head_sent || stream.end_of_stream != EndOfStream::NotYet {
            return;
        }
        let len = prefix.len() + body.len();
        if len == 0 {
            return;
        }
        let window = stream.send_window.min(self.send_window);
        let send_now = stream.queue.is_empty()
            && len <= MAX_PAYLOAD_BYTES
            && len as i64 <= window
            && self.output.len() < MAX_OUTPUT_DATA_BYTES;
        if send_now {
            stream.send_window -= len as i64;
            self.send_window -= len as i64;
            self.output.put(&frame::header(kind::DATA, 0, key.id, len));
            self.output.put(prefix);
            self.output.put_bytes(body);
            self.progress += 1;
            return;
        }
        if !prefix.is_empty() {
            stream.queue.push_back(Bytes::copy_from_slice(prefix));
        }
        if !body.is_empty() {
            stream.queue.push_back(body);
        }
        stream.queued += len;
        self.schedule(key);
    }

    /// Ends the response after the queued data.
    pub fn end(&mut self, key: StreamKey) {
        self.finish(key, EndOfStream::Data);
    }

    /// Ends the response with trailers after the queued data. `block` is an encoded header block.
    pub fn trailers(&mut self, key: StreamKey, block: Bytes) {
        self.finish(key, EndOfStream::Trailers(block));
    }

    fn finish(&mut self, key: StreamKey, end_of_stream: EndOfStream) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        if !stream.head_sent || stream.end_of_stream != EndOfStream::NotYet {
            return;
        }
        stream.end_of_stream = end_of_stream;
        if stream.queue.is_empty() {
            self.send_end_of_stream(key);
        }
    }

    fn send_end_of_stream(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        match stream.end_of_stream.clone() {
            EndOfStream::NotYet => return,
            EndOfStream::Data => {
                self.output.put(&frame::header(kind::DATA, flag::END_STREAM, key.id, 0));
                self.progress += 1;
            }
            EndOfStream::Trailers(block) => self.send_block(key.id, &block, true),
        }
        self.close_local(key);
    }

    /// Closes our side of a stream. If the request has not ended, the stream is reset when the
    /// output is next taken, and not at once: many clients send the end of a request in a separate
    /// frame directly after the data.
    fn close_local(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        stream.local_closed = true;
        if stream.remote_closed {
            self.streams.remove(key);
        } else {
            self.answered_early.push(key);
        }
        self.forgive_useless_frame();
    }

    /// Resets the streams that were answered before the end of their request, so that the peer
    /// stops sending.
    fn reset_answered_early(&mut self) {
        while let Some(key) = self.answered_early.pop() {
            self.reset(key, ErrorCode::NO_ERROR);
        }
    }

    /// Resets a stream and drops its queued data.
    pub fn reset(&mut self, key: StreamKey, code: ErrorCode) {
        if self.streams.get(key).is_some() {
            self.send_reset(key.id, code);
            self.streams.remove(key);
        }
    }

    /// Returns received bytes to the flow-control window of a stream.
    pub fn release(&mut self, key: StreamKey, bytes: usize) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        let full_window = i64::from(self.config.stream_window_bytes) + stream.added_window;
        let half = (i64::from(self.config.narrow_window()) + stream.added_window) / 2;
        stream.window_to_return += bytes as i64;
        // Return no more than the peer has sent.
        let taken = full_window - stream.receive_window;
        let back = stream.window_to_return.min(taken);
        if stream.remote_closed || back == 0 || back < half {
            return;
        }
        stream.window_to_return = 0;
        stream.receive_window += back;
        self.send_window_update(key.id, back);
    }

    /// Gives a stream at least the full window, whether or not the others have the narrow one.
    pub fn widen_window(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        let more = i64::from(self.config.stream_window_bytes - self.config.narrow_window());
        if stream.remote_closed || stream.added_window == more {
            return;
        }
        stream.added_window = more;
        stream.receive_window += more;
        self.send_window_update(key.id, more);
    }

    /// Returns the number of queued bytes of a stream that wait for a flow-control window.
    pub fn queued(&self, key: StreamKey) -> usize {
        self.streams.get(key).map_or(0, |stream| stream.queued)
    }

    /// Returns the queue size below which a stream has capacity. It shrinks if there are many
    /// streams, but a stream with an empty queue never waits for another one.
    pub fn capacity_bytes(&self) -> usize {
        (TOTAL_CAPACITY_BYTES / self.streams.len().max(1)).clamp(1, CAPACITY_BYTES)
    }

    /// Returns whether the queue of a stream is short enough for more data. If not,
    /// [`Connection::next_with_capacity`] returns the stream later.
    pub fn has_capacity(&mut self, key: StreamKey) -> bool {
        let capacity_bytes = self.capacity_bytes();
        let Some(stream) = self.streams.get_mut(key) else { return false };
        stream.wants_capacity = stream.queued >= capacity_bytes;
        !stream.wants_capacity
    }

    /// Returns the next stream that has capacity again.
    pub fn next_with_capacity(&mut self) -> Option<StreamKey> {
        self.streams_with_capacity.pop_front()
    }

    /// Returns the bytes to be written, after adding queued data to them.
    pub fn output(&mut self) -> &mut Output {
        self.fill_output();
        self.reset_answered_early();
        &mut self.output
    }

    /// Returns the number of response frames sent so far, so that a caller can detect progress.
    pub fn progress(&self) -> u64 {
        self.progress
    }

    /// Returns the number of open streams.
    pub fn open_streams(&self) -> usize {
        self.streams.len()
    }

    /// Sends a PING with this payload.
    pub fn ping(&mut self, data: [u8; 8]) {
        self.send_ping(0, data);
    }

    /// Starts a graceful shutdown: tells the peer to open no more streams. Streams that it opens
    /// before it receives this are served.
    pub fn drain(&mut self) {
        if self.phase != Phase::Open {
            return;
        }
        self.phase = Phase::Draining;
        self.send_goaway(LAST_POSSIBLE_STREAM, ErrorCode::NO_ERROR, b"");
        self.send_ping(0, Self::drain_ping());
    }

    pub(crate) fn finish_drain(&mut self) {
        self.phase = Phase::Closing(self.last_stream);
        self.send_goaway(self.last_stream, ErrorCode::NO_ERROR, b"");
    }

    /// Closes the connection with an error code and a reason. All streams are dropped.
    pub fn fail(&mut self, code: ErrorCode, reason: &[u8]) {
        if self.phase != Phase::Closed {
            self.send_goaway(self.last_stream, code, reason);
            self.phase = Phase::Closed;
            self.streams.clear();
            self.scheduled_slots.clear();
        }
    }

    /// Returns whether the peer can still open streams, also during a graceful shutdown.
    pub fn accepts_streams(&self) -> bool {
        matches!(self.phase, Phase::Open | Phase::Draining)
    }

    /// Returns whether the connection is closed. The output may still have bytes to be written.
    pub fn is_closed(&self) -> bool {
        match self.phase {
            Phase::Closed => true,
            Phase::Closing(_) => self.streams.len() == 0,
            Phase::Open | Phase::Draining => false,
        }
    }

    /// Schedules a stream for sending if it has data and a window, unless its slot is scheduled
    /// already.
    pub(crate) fn schedule(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get(key) else { return };
        if !stream.queue.is_empty() && stream.send_window > 0 && self.streams.mark_scheduled(key) {
            self.scheduled_slots.push_back(key.slot);
        }
    }

    pub(crate) fn schedule_all(&mut self) {
        let keys: Vec<StreamKey> = self.streams.keys().collect();
        keys.into_iter().for_each(|key| self.schedule(key));
    }

    /// Moves queued data to the output, one frame per stream in turn.
    fn fill_output(&mut self) {
        while self.send_window > 0 && self.output.len() < MAX_OUTPUT_DATA_BYTES {
            let Some(slot) = self.scheduled_slots.pop_front() else { return };
            // The slot may belong to another stream by now.
            let Some(key) = self.streams.take_scheduled(slot) else { continue };
            self.send_queued(key);
            self.schedule(key);
        }
    }

    /// Sends one DATA frame from the queue of a stream.
    fn send_queued(&mut self, key: StreamKey) {
        let capacity_bytes = self.capacity_bytes();
        let Some(stream) = self.streams.get_mut(key) else { return };
        let window = stream.send_window.min(self.send_window).max(0);
        let len = stream.queued.min(MAX_PAYLOAD_BYTES).min(usize::try_from(window).unwrap_or(0));
        if len == 0 {
            return;
        }
        stream.send_window -= len as i64;
        self.send_window -= len as i64;
        stream.queued -= len;
        let last = stream.queued == 0 && stream.end_of_stream == EndOfStream::Data;
        let flags = if last { flag::END_STREAM } else { 0 };
        self.output.put(&frame::header(kind::DATA, flags, key.id, len));
        self.progress += 1;
        let mut left = len;
        while let Some(first) = stream.queue.front_mut().filter(|_| left > 0) {
            let part = first.split_to(left.min(first.len()));
            left -= part.len();
            if first.is_empty() {
                stream.queue.pop_front();
            }
            self.output.put_bytes(part);
        }
        if stream.wants_capacity && stream.queued < capacity_bytes {
            stream.wants_capacity = false;
            self.streams_with_capacity.push_back(key);
        }
        match (stream.queued, last) {
            (0, true) => self.close_local(key),
            (0, false) => self.send_end_of_stream(key),
            _ => {}
        }
    }

    /// Sends a header block, split into CONTINUATION frames if necessary.
    fn send_block(&mut self, id: u32, block: &[u8], end: bool) {
        let mut flags = if end { flag::END_STREAM } else { 0 };
        let mut frame_kind = kind::HEADERS;
        let table: &[u8] =
            if std::mem::take(&mut self.send_table_size_update) { &[TABLE_SIZE_0] } else { &[] };
        let first_len = block.len().min(MAX_PAYLOAD_BYTES - table.len());
        let (mut part, mut rest) = block.split_at(first_len);
        let mut table = table;
        loop {
            flags |= if rest.is_empty() { flag::END_HEADERS } else { 0 };
            let len = table.len() + part.len();
            self.output.put(&frame::header(frame_kind, flags, id, len));
            self.output.put(std::mem::take(&mut table));
            self.output.put(part);
            if rest.is_empty() {
                break;
            }
            (part, rest) = rest.split_at(rest.len().min(MAX_PAYLOAD_BYTES));
            (frame_kind, flags) = (kind::CONTINUATION, 0);
        }
        self.progress += 1;
    }

    pub(crate) fn send_reset(&mut self, id: u32, code: ErrorCode) {
        if self.recent_resets.len() == Self::MAX_RECENT_RESETS {
            self.recent_resets.pop_front();
        }
        self.recent_resets.push_back(id);
        self.output.put(&frame::header(kind::RST_STREAM, 0, id, 4));
        self.output.put(&code.0.to_be_bytes());
    }

    pub(crate) fn send_window_update(&mut self, id: u32, bytes: i64) {
        let bytes = u32::try_from(bytes).unwrap_or(0);
        self.output.put(&frame::header(kind::WINDOW_UPDATE, 0, id, 4));
        self.output.put(&bytes.to_be_bytes());
    }

    pub(crate) fn send_ping(&mut self, flags: u8, data: [u8; 8]) {
        self.output.put(&frame::header(kind::PING, flags, 0, data.len()));
        self.output.put(&data);
    }

    pub(crate) fn send_settings(&mut self, settings: &[(u16, u32)]) {
        self.output.put(&frame::header(kind::SETTINGS, 0, 0, settings.len() * 6));
        for (id, value) in settings {
            self.output.put(&id.to_be_bytes());
            self.output.put(&value.to_be_bytes());
        }
    }

    pub(crate) fn send_settings_ack(&mut self) {
        self.output.put(&frame::header(kind::SETTINGS, flag::ACK, 0, 0));
    }

    fn send_goaway(&mut self, last: u32, code: ErrorCode, reason: &[u8]) {
        self.output.put(&frame::header(kind::GOAWAY, 0, 0, 8 + reason.len()));
        self.output.put(&last.to_be_bytes());
        self.output.put(&code.0.to_be_bytes());
        self.output.put(reason);
    }
}
