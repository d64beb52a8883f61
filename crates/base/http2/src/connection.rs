//! The receiving side of a connection. The sending side is in `send`.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::collections::VecDeque;

use crate::error::{Error, ErrorCode};
use crate::frame::{self, Frame, flag, kind, setting};
use crate::head::Head;
use crate::hpack::Decoder;
use crate::output::Output;
use crate::streams::{EndOfStream, Stream, StreamKey, Streams};

/// The output size from which no more frames are read, so that a peer that does not read responses
/// cannot make the output grow without limit.
const MAX_OUTPUT_BYTES: usize = 1 << 20;
/// The number of useless frames at which the connection is closed.
/// [`Connection::decay_useless_frames`] reduces their count.
const MAX_USELESS_FRAMES: u32 = 10_000;
/// The number of useless frames that a header list above the size limit counts as.
const LARGE_HEADERS_COST: u32 = 100;
/// The maximum number of frames of one header block.
const MAX_HEADER_BLOCK_FRAMES: u32 = 64;
/// The payload of the PING that follows the first GOAWAY of a graceful shutdown. Its
/// acknowledgement shows that the peer has received the GOAWAY.
const DRAIN_PING: [u8; 8] = *b"draining";

/// Settings and limits of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Config {
    /// The initial flow-control window of each stream, in bytes.
    pub stream_window_bytes: u32,
    /// A smaller window with which streams begin instead, until [`Connection::widen_window`] or
    /// [`Connection::set_narrow_windows`] is called. It is announced but not enforced, because the
    /// peer learns of a change only later.
    pub narrow_window_bytes: Option<u32>,
    /// The flow-control window of the connection, in bytes.
    pub connection_window_bytes: u32,
    /// The maximum number of open streams. Further ones are refused.
    pub max_concurrent_streams: u32,
    /// The maximum size of a header list: names, values and 32 bytes for each field. A stream with
    /// a larger one is reset.
    pub max_header_list_bytes: u32,
}

impl Config {
    fn connection_window(&self) -> i64 {
        i64::from(self.connection_window_bytes).max(frame::DEFAULT_WINDOW)
    }

    pub(crate) fn narrow_window(&self) -> u32 {
        self.narrow_window_bytes.unwrap_or(u32::MAX).min(self.stream_window_bytes)
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            stream_window_bytes: 1 << 20,
            narrow_window_bytes: None,
            connection_window_bytes: 8 << 20,
            max_concurrent_streams: u32::MAX,
            max_header_list_bytes: 64 << 10,
        }
    }
}

/// An event that a received frame caused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event<'a> {
    /// A new request. [`Connection::head`] returns its headers until the next event.
    Head {
        /// The stream of the request.
        stream: StreamKey,
        /// Whether the request has no body.
        end: bool,
    },
    /// A part of a request body.
    Data {
        /// The stream of the request.
        stream: StreamKey,
        /// The data. Return it to the flow-control window with [`Connection::release`].
        data: &'a [u8],
        /// Whether this is the last part.
        end: bool,
    },
    /// The stream was reset. Nothing can be sent on it.
    Reset {
        /// The stream.
        stream: StreamKey,
        /// The reason, from the peer or from us.
        code: ErrorCode,
    },
    /// The peer has sent a PING, which is answered already.
    Ping,
    /// The peer has acknowledged our PING with this payload.
    Pong([u8; 8]),
}

/// A header block that will be continued by CONTINUATION frames.
#[derive(Debug)]
struct HeaderBlock {
    stream: u32,
    end: bool,
    frames: u32,
    bytes: Vec<u8>,
}

/// The state of the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Open,
    /// The first GOAWAY was sent. New streams are still served, because the peer may not have
    /// received it.
    Draining,
    /// The second GOAWAY was sent. Streams above this ID are ignored.
    Closing(u32),
    Closed,
}

/// The server side of an HTTP/2 connection.
#[derive(Debug)]
pub struct Connection {
    pub(crate) config: Config,
    pub(crate) phase: Phase,
    /// The part of the connection preface that was not received yet.
    preface_left: &'static [u8],
    settings_received: bool,
    settings_acknowledged: bool,
    hpack: Decoder,
    head: Head,
    block: Option<HeaderBlock>,
    pub(crate) streams: Streams,
    /// The highest stream ID that the peer has used.
    pub(crate) last_stream: u32,
    pub(crate) recent_resets: VecDeque<u32>,
    receive_window: i64,
    pub(crate) send_window: i64,
    /// The initial send window of new streams (the peer's INITIAL_WINDOW_SIZE).
    pub(crate) initial_send_window: i64,
    /// Whether the next header block must start with a table size update to 0.
    pub(crate) send_table_size_update: bool,
    pub(crate) output: Output,
    /// The slots of streams that may have data to send, in order.
    pub(crate) scheduled_slots: VecDeque<u32>,
    pub(crate) streams_with_capacity: VecDeque<StreamKey>,
    /// The streams whose response was sent completely before the end of the request.
    pub(crate) answered_early: Vec<StreamKey>,
    pub(crate) progress: u64,
    progress_at_ping: u64,
    useless_frames: u32,
}

impl Connection {
    /// The number of streams reset by us that are remembered, because the peer may still have been
    /// sending. Frames on them are ignored.
    pub(crate) const MAX_RECENT_RESETS: usize = 256;

    /// Creates a connection. The output starts with our SETTINGS.
    pub fn new(config: Config) -> Self {
        let mut connection = Self {
            config,
            phase: Phase::Open,
            preface_left: frame::PREFACE,
            settings_received: false,
            settings_acknowledged: false,
            hpack: Decoder::new(),
            head: Head::default(),
            block: None,
            streams: Streams::default(),
            last_stream: 0,
            recent_resets: VecDeque::new(),
            receive_window: frame::DEFAULT_WINDOW,
            send_window: frame::DEFAULT_WINDOW,
            initial_send_window: frame::DEFAULT_WINDOW,
            send_table_size_update: false,
            output: Output::default(),
            scheduled_slots: VecDeque::new(),
            streams_with_capacity: VecDeque::new(),
            answered_early: Vec::new(),
            progress: 0,
            progress_at_ping: 0,
            useless_frames: 0,
        };
        connection.send_preface();
        connection
    }

    /// Reads frames from `input` until one of them causes an event. Returns `None` if the rest of
    /// the input is not a complete frame, if too much output is waiting, or if the connection is
    /// closed.
    pub fn next<'a>(&mut self, input: &mut &'a [u8]) -> Option<Event<'a>> {
        loop {
            if self.phase == Phase::Closed {
                *input = &[];
                return None;
            }
            if self.is_output_full() {
                return None;
            }
            let error = match self.step(input) {
                Ok(Step::Event(event)) => return Some(event),
                Ok(Step::NoEvent) => continue,
                Ok(Step::Incomplete) => return None,
                Err(error) => error,
            };
            match error {
                Error::Connection(code, reason) => self.fail(code, reason.as_bytes()),
                Error::Stream(id, code) => {
                    if let Some(event) = self.handle_stream_error(id, code) {
                        return Some(event);
                    }
                }
            }
        }
    }

    /// Returns whether frames wait to be written.
    pub fn has_output(&self) -> bool {
        !self.output.is_empty()
    }

    /// Returns whether no frames are read until more output has been written.
    pub fn is_output_full(&self) -> bool {
        self.output.len() >= MAX_OUTPUT_BYTES
    }

    /// Returns whether the peer has acknowledged our first SETTINGS, which takes one round trip.
    pub fn are_settings_acknowledged(&self) -> bool {
        self.settings_acknowledged
    }

    /// Returns the head of the newest request.
    pub fn head(&self) -> &Head {
        &self.head
    }

    /// Halves the count of useless frames. Called about once a second, this turns the limit on
    /// their number into a limit on their rate.
    pub fn decay_useless_frames(&mut self) {
        self.useless_frames /= 2;
    }

    fn step<'a>(&mut self, input: &mut &'a [u8]) -> Result<Step<'a>, Error> {
        if !self.preface_left.is_empty() {
            return self.read_preface(input);
        }
        let Some((frame, payload)) = frame::parse(input)? else { return Ok(Step::Incomplete) };
        if !self.settings_received && frame.kind != kind::SETTINGS {
            return Err(Error::protocol_error("the first frame is not SETTINGS"));
        }
        self.settings_received = true;
        if self.block.is_some() && frame.kind != kind::CONTINUATION {
            return Err(Error::protocol_error("a frame interrupts a header block"));
        }
        match frame.kind {
            kind::DATA => self.data_frame(frame, payload),
            kind::HEADERS => self.headers_frame(frame, payload),
            kind::CONTINUATION => self.continuation_frame(frame, payload),
            kind::RST_STREAM => self.reset_frame(frame, payload),
            kind::PING => self.ping_frame(frame, payload),
            kind::SETTINGS => self.settings_frame(frame, payload),
            kind::WINDOW_UPDATE => self.window_frame(frame, payload),
            kind::PRIORITY => self.priority_frame(frame, payload),
            kind::PUSH_PROMISE => Err(Error::protocol_error("PUSH_PROMISE from a client")),
            kind::GOAWAY if frame.stream != 0 => Err(Error::protocol_error("GOAWAY on a stream")),
            kind::GOAWAY if payload.len() < 8 => {
                Err(Error::size_error("GOAWAY with a wrong length"))
            }
            // GOAWAY: the client ends its streams itself. Unknown frame types must be ignored.
            _ => self.count_useless(1),
        }
    }

    fn read_preface<'a>(&mut self, input: &mut &'a [u8]) -> Result<Step<'a>, Error> {
        let count = self.preface_left.len().min(input.len());
        let (wanted, later) = self.preface_left.split_at(count);
        let (received, rest) = input.split_at(count);
        if wanted != received {
            return Err(Error::protocol_error("invalid connection preface"));
        }
        (self.preface_left, *input) = (later, rest);
        Ok(if later.is_empty() { Step::NoEvent } else { Step::Incomplete })
    }

    fn data_frame<'a>(&mut self, frame: Frame, payload: &'a [u8]) -> Result<Step<'a>, Error> {
        // The peer has counted padding and unwanted data as well, so they count here too.
        let len = payload.len() as i64;
        self.count_received(len)?;
        let data = frame::strip_padding(frame, payload)?;
        let end = frame.has(flag::END_STREAM);
        let Some(key) = self.streams.find(frame.stream) else {
            return self.frame_on_closed_stream(frame.stream);
        };
        let Some(stream) = self.streams.get_mut(key) else { return Ok(Step::NoEvent) };
        if stream.remote_closed {
            return Err(Error::Stream(key.id, ErrorCode::STREAM_CLOSED));
        }
        if len > stream.receive_window {
            return Err(Error::Stream(key.id, ErrorCode::FLOW_CONTROL_ERROR));
        }
        stream.receive_window -= len;
        if let Some(content_left) = &mut stream.content_left {
            let left = content_left.checked_sub(data.len() as u64);
            *content_left = left.ok_or(Error::Stream(key.id, ErrorCode::PROTOCOL_ERROR))?;
            if end && *content_left > 0 {
                return Err(Error::Stream(key.id, ErrorCode::PROTOCOL_ERROR));
            }
        }
        if end {
            self.close_remote(key);
        } else if data.is_empty() {
            self.release(key, payload.len());
            return self.count_useless(1);
        }
        self.release(key, payload.len() - data.len());
        Ok(Step::Event(Event::Data { stream: key, data, end }))
    }

    /// Counts received data against the connection window, and returns it to that window at once: a
    /// body that is not read yet must not block other streams.
    fn count_received(&mut self, len: i64) -> Result<(), Error> {
        if len > self.receive_window {
            let code = ErrorCode::FLOW_CONTROL_ERROR;
            return Err(Error::Connection(code, "DATA beyond the connection window"));
        }
        self.receive_window -= len;
        if self.receive_window <= self.config.connection_window() / 4 * 3 {
            self.open_connection_window();
        }
        Ok(())
    }

    fn open_connection_window(&mut self) {
        let more = self.config.connection_window() - self.receive_window;
        if more > 0 {
            self.send_window_update(0, more);
            self.receive_window += more;
        }
    }

    /// Returns the bytes that the connection's window still allows the peer to send.
    pub fn unused_window_bytes(&self) -> usize {
        self.receive_window as usize
    }

    /// Changes the size to which the connection's window is opened when a quarter of it is used.
    pub fn set_connection_window(&mut self, bytes: u32) {
        self.config.connection_window_bytes = bytes;
    }

    /// Handles a frame that is only valid on a stream that is or was open.
    fn frame_on_closed_stream<'a>(&mut self, id: u32) -> Result<Step<'a>, Error> {
        if id == 0 {
            return Err(Error::protocol_error("a stream frame on stream 0"));
        }
        if self.is_idle(id) {
            return Err(Error::protocol_error("a frame on an idle stream"));
        }
        if self.recent_resets.contains(&id) || matches!(self.phase, Phase::Closing(_)) {
            return self.count_useless(1);
        }
        Err(Error::Stream(id, ErrorCode::STREAM_CLOSED))
    }

    fn is_idle(&self, id: u32) -> bool {
        id > self.last_stream || id.is_multiple_of(2)
    }

    fn headers_frame<'a>(&mut self, frame: Frame, payload: &'a [u8]) -> Result<Step<'a>, Error> {
        if frame.stream.is_multiple_of(2) {
            return Err(Error::protocol_error("HEADERS with an even stream ID"));
        }
        let mut fragment = frame::strip_padding(frame, payload)?;
        if frame.has(flag::PRIORITY) {
            let after_priority = fragment.get(5..);
            fragment =
                after_priority.ok_or(Error::size_error("HEADERS too short for its priority"))?;
        }
        let end = frame.has(flag::END_STREAM);
        if frame.has(flag::END_HEADERS) {
            return self.header_block(frame.stream, end, fragment);
        }
        let bytes = fragment.to_vec();
        self.block = Some(HeaderBlock { stream: frame.stream, end, frames: 1, bytes });
        Ok(Step::NoEvent)
    }

    fn continuation_frame<'a>(&mut self, frame: Frame, payload: &[u8]) -> Result<Step<'a>, Error> {
        let Some(mut block) = self.block.take_if(|block| block.stream == frame.stream) else {
            return Err(Error::protocol_error("CONTINUATION without HEADERS"));
        };
        block.bytes.extend_from_slice(payload);
        block.frames += 1;
        if frame.has(flag::END_HEADERS) {
            return self.header_block(block.stream, block.end, &block.bytes);
        }
        let limit = self.config.max_header_list_bytes as usize;
        if block.bytes.len() > limit || block.frames > MAX_HEADER_BLOCK_FRAMES {
            let code = ErrorCode::ENHANCE_YOUR_CALM;
            return Err(Error::Connection(code, "header block too large"));
        }
        self.block = Some(block);
        Ok(Step::NoEvent)
    }

    fn header_block<'a>(&mut self, id: u32, end: bool, block: &[u8]) -> Result<Step<'a>, Error> {
        let limit = self.config.max_header_list_bytes as usize;
        let Self { hpack, head, .. } = self;
        head.clear();
        // The block must be decoded even if the stream is rejected, to keep the header table in
        // step.
        hpack.decode(block, |field| head.push(field, limit)).map_err(|_| {
            Error::Connection(ErrorCode::COMPRESSION_ERROR, "malformed header block")
        })?;
        if let Some(key) = self.streams.find(id) {
            return self.trailer_block(key, end);
        }
        if id <= self.last_stream {
            if self.recent_resets.contains(&id) {
                return self.count_useless(1);
            }
            return Err(Error::protocol_error("HEADERS on a closed stream"));
        }
        self.last_stream = id;
        if matches!(self.phase, Phase::Closing(last) if id > last) {
            return self.count_useless(1);
        }
        if self.head.is_too_large(limit) {
            // Compression can make a large list from few bytes, so it costs more than other useless
            // frames.
            self.count_useless(LARGE_HEADERS_COST)?;
            return Err(Error::Stream(id, ErrorCode::FRAME_SIZE_ERROR));
        }
        let content_left = self.head.content_length();
        if !self.head.is_request() || (end && content_left.is_some_and(|length| length > 0)) {
            return Err(Error::Stream(id, ErrorCode::PROTOCOL_ERROR));
        }
        if self.streams.len() >= self.config.max_concurrent_streams as usize {
            return Err(Error::Stream(id, ErrorCode::REFUSED_STREAM));
        }
        let stream = self.streams.insert(Stream {
            id,
            receive_window: i64::from(self.config.stream_window_bytes),
            window_to_return: 0,
            added_window: 0,
            remote_closed: end,
            content_left,
            send_window: self.initial_send_window,
            head_sent: false,
            end_of_stream: EndOfStream::NotYet,
            local_closed: false,
            queue: VecDeque::new(),
            queued: 0,
            wants_capacity: false,
        });
        Ok(Step::Event(Event::Head { stream, end }))
    }

    /// Handles a second header block, which ends a body. The trailers of requests are ignored.
    fn trailer_block<'a>(&mut self, key: StreamKey, end: bool) -> Result<Step<'a>, Error> {
        let is_trailer = self.head.is_trailer();
        let too_large = self.head.is_too_large(self.config.max_header_list_bytes as usize);
        let Some(stream) = self.streams.get_mut(key) else { return Ok(Step::NoEvent) };
        if stream.remote_closed {
            return Err(Error::Stream(key.id, ErrorCode::STREAM_CLOSED));
        }
        let missing = stream.content_left.is_some_and(|left| left > 0);
        if !end || !is_trailer || too_large || missing {
            return Err(Error::Stream(key.id, ErrorCode::PROTOCOL_ERROR));
        }
        self.close_remote(key);
        Ok(Step::Event(Event::Data { stream: key, data: &[], end: true }))
    }

    fn close_remote(&mut self, key: StreamKey) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        stream.remote_closed = true;
        if stream.local_closed {
            self.streams.remove(key);
        }
    }

    fn reset_frame<'a>(&mut self, frame: Frame, payload: &[u8]) -> Result<Step<'a>, Error> {
        let code = frame::reset_code(payload)?;
        if frame.stream == 0 || self.is_idle(frame.stream) {
            return Err(Error::protocol_error("RST_STREAM on an idle stream"));
        }
        let Some(stream) = self.streams.find(frame.stream) else { return self.count_useless(1) };
        self.count_useless(1)?;
        self.streams.remove(stream);
        Ok(Step::Event(Event::Reset { stream, code }))
    }

    fn ping_frame<'a>(&mut self, frame: Frame, payload: &[u8]) -> Result<Step<'a>, Error> {
        if frame.stream != 0 {
            return Err(Error::protocol_error("PING on a stream"));
        }
        let data = <[u8; 8]>::try_from(payload)
            .map_err(|_| Error::size_error("PING with a wrong length"))?;
        if !frame.has(flag::ACK) {
            self.send_ping(flag::ACK, data);
            // While gRPC clients receive data they send PINGs to estimate the bandwidth. Those are
            // not useless.
            if std::mem::replace(&mut self.progress_at_ping, self.progress) == self.progress {
                self.count_useless(1)?;
            }
            return Ok(Step::Event(Event::Ping));
        }
        if data == DRAIN_PING && self.phase == Phase::Draining {
            self.finish_drain();
        }
        Ok(Step::Event(Event::Pong(data)))
    }

    fn settings_frame<'a>(&mut self, frame: Frame, payload: &[u8]) -> Result<Step<'a>, Error> {
        if frame.stream != 0 {
            return Err(Error::protocol_error("SETTINGS on a stream"));
        }
        if frame.has(flag::ACK) {
            if !payload.is_empty() {
                return Err(Error::size_error("SETTINGS acknowledgement with a payload"));
            }
            self.settings_acknowledged = true;
            return self.count_useless(1);
        }
        for (id, value) in frame::settings(payload)? {
            match id {
                setting::HEADER_TABLE_SIZE if value < frame::DEFAULT_TABLE_BYTES => {
                    self.send_table_size_update = true;
                }
                setting::ENABLE_PUSH if value > 1 => {
                    return Err(Error::protocol_error("ENABLE_PUSH out of range"));
                }
                setting::INITIAL_WINDOW_SIZE => self.set_initial_window(i64::from(value))?,
                setting::MAX_FRAME_SIZE if !(1 << 14..1 << 24).contains(&value) => {
                    return Err(Error::protocol_error("MAX_FRAME_SIZE out of range"));
                }
                _ => {}
            }
        }
        self.send_settings_ack();
        // A change of the initial window affects all streams, so it costs more with many of them.
        self.count_useless(1 + (self.streams.len() / 64) as u32)
    }

    fn set_initial_window(&mut self, bytes: i64) -> Result<(), Error> {
        const TOO_LARGE: Error =
            Error::Connection(ErrorCode::FLOW_CONTROL_ERROR, "stream window above 2^31 - 1");
        if bytes > frame::MAX_WINDOW {
            return Err(TOO_LARGE);
        }
        let change = bytes - self.initial_send_window;
        self.initial_send_window = bytes;
        if change == 0 {
            return Ok(());
        }
        for stream in self.streams.iter_mut() {
            stream.send_window += change;
            if stream.send_window > frame::MAX_WINDOW {
                return Err(TOO_LARGE);
            }
        }
        if change > 0 {
            self.schedule_all();
        }
        Ok(())
    }

    fn window_frame<'a>(&mut self, frame: Frame, payload: &[u8]) -> Result<Step<'a>, Error> {
        let more = frame::parse_u32(payload, "WINDOW_UPDATE with a wrong length")?;
        let more = i64::from(more & 0x7fff_ffff);
        if frame.stream == 0 {
            if more == 0 {
                return Err(Error::protocol_error("WINDOW_UPDATE with an increment of 0"));
            }
            self.send_window += more;
            if self.send_window > frame::MAX_WINDOW {
                let code = ErrorCode::FLOW_CONTROL_ERROR;
                return Err(Error::Connection(code, "connection window above 2^31 - 1"));
            }
            return Ok(Step::NoEvent);
        }
        if self.is_idle(frame.stream) {
            return Err(Error::protocol_error("WINDOW_UPDATE on an idle stream"));
        }
        if more == 0 {
            return Err(Error::Stream(frame.stream, ErrorCode::PROTOCOL_ERROR));
        }
        // The stream may have been closed while the frame was in transit.
        let Some(key) = self.streams.find(frame.stream) else { return Ok(Step::NoEvent) };
        let Some(stream) = self.streams.get_mut(key) else { return Ok(Step::NoEvent) };
        stream.send_window += more;
        if stream.send_window > frame::MAX_WINDOW {
            return Err(Error::Stream(frame.stream, ErrorCode::FLOW_CONTROL_ERROR));
        }
        self.schedule(key);
        Ok(Step::NoEvent)
    }

    fn priority_frame<'a>(&mut self, frame: Frame, payload: &[u8]) -> Result<Step<'a>, Error> {
        if frame.stream == 0 {
            return Err(Error::protocol_error("PRIORITY on stream 0"));
        }
        if payload.len() != 5 {
            return Err(Error::size_error("PRIORITY with a wrong length"));
        }
        self.count_useless(1)
    }

    /// Counts frames that have no effect. Closes the connection if there are too many.
    fn count_useless<'a>(&mut self, count: u32) -> Result<Step<'a>, Error> {
        self.useless_frames = self.useless_frames.saturating_add(count);
        if self.useless_frames > MAX_USELESS_FRAMES {
            return Err(Error::Connection(ErrorCode::ENHANCE_YOUR_CALM, "too many useless frames"));
        }
        Ok(Step::NoEvent)
    }

    /// Resets a stream after a stream error.
    fn handle_stream_error<'a>(&mut self, id: u32, code: ErrorCode) -> Option<Event<'a>> {
        let open = self.streams.find(id);
        self.send_reset(id, code);
        if let Some(key) = open {
            self.streams.remove(key);
        }
        if let Err(Error::Connection(code, reason)) = self.count_useless(1) {
            self.fail(code, reason.as_bytes());
        }
        open.map(|stream| Event::Reset { stream, code })
    }

    pub(crate) fn forgive_useless_frame(&mut self) {
        self.useless_frames = self.useless_frames.saturating_sub(1);
    }

    pub(crate) fn drain_ping() -> [u8; 8] {
        DRAIN_PING
    }
}

enum Step<'a> {
    Event(Event<'a>),
    NoEvent,
    /// The input has no complete frame.
    Incomplete,
}

// These functions are here because they use the names of the settings.
impl Connection {
    /// Tells the peer whether open and new streams have the narrow window or the full one.
    pub fn set_narrow_windows(&mut self, is_narrow: bool) {
        let bytes =
            if is_narrow { self.config.narrow_window() } else { self.config.stream_window_bytes };
        self.send_settings(&[(setting::INITIAL_WINDOW_SIZE, bytes)]);
    }

    fn send_preface(&mut self) {
        let Config { max_concurrent_streams, max_header_list_bytes, .. } = self.config;
        let mut settings = vec![
            (setting::INITIAL_WINDOW_SIZE, self.config.narrow_window()),
            (setting::MAX_FRAME_SIZE, frame::MAX_PAYLOAD_BYTES as u32),
            (setting::MAX_HEADER_LIST_SIZE, max_header_list_bytes),
        ];
        if max_concurrent_streams != u32::MAX {
            settings.push((setting::MAX_CONCURRENT_STREAMS, max_concurrent_streams));
        }
        self.send_settings(&settings);
        self.open_connection_window();
    }
}
