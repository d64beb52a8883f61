//! The two formats of messages in streams.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use pintle_proto::Message as _;
use pintle_proto::raftpb::{Entry, Message, MessageType};

/// Upper limit of a message's size. Larger messages are refused.
const MAX_MESSAGE_BYTES: u64 = 512 << 20;
/// Size of the length field before each message.
const LENGTH_SIZE: usize = 8;

/// Malformed data in a stream. The stream is closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CodecError {
    #[error("message of {0} bytes is too large")]
    TooLarge(u64),
    #[error("unknown kind {0} of message")]
    UnknownMessageType(u8),
    #[error("malformed message: {0}")]
    Malformed(String),
}

/// The format of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum StreamType {
    /// Appends, in a compact format that omits what follows from the previous message.
    MsgApp,
    /// All other messages.
    Message,
}

impl StreamType {
    /// Returns the type's segment in the path `/raft/stream/TYPE/MEMBER`.
    pub(crate) fn path_segment(self) -> &'static str {
        match self {
            Self::MsgApp => "msgapp",
            Self::Message => "message",
        }
    }

    /// Returns the name that etcd uses in logs.
    pub(crate) fn log_name(self) -> &'static str {
        match self {
            Self::MsgApp => "stream MsgApp v2",
            Self::Message => "stream Message",
        }
    }
}

// The first byte of each message in the compact format.
const HEARTBEAT: u8 = 0;
const APPENDED_ENTRIES: u8 = 1;
const FULL_MESSAGE: u8 = 2;

/// The last entry sent on a stream of appends. Encoder and decoder both track it.
#[derive(Debug, Clone, Copy, Default)]
struct LogPosition {
    term: u64,
    index: u64,
}

impl LogPosition {
    fn after(message: &Message) -> Self {
        let last_index = message.entries.last().map_or(message.index(), Entry::index);
        Self { term: message.term(), index: last_index }
    }
}

/// Encodes the messages of one stream.
#[derive(Debug)]
pub(crate) struct Encoder {
    stream_type: StreamType,
    position: LogPosition,
}

impl Encoder {
    pub(crate) fn new(stream_type: StreamType) -> Self {
        Self { stream_type, position: LogPosition::default() }
    }

    /// Encodes a heartbeat, which shows that an idle stream is alive.
    pub(crate) fn encode_heartbeat(&self, out: &mut BytesMut) {
        match self.stream_type {
            StreamType::MsgApp => out.put_u8(HEARTBEAT),
            StreamType::Message => {
                let heartbeat = Message {
                    r#type: Some(MessageType::MsgHeartbeat as i32),
                    ..Message::default()
                };
                put_with_length(&heartbeat, out);
            }
        }
    }

    pub(crate) fn encode(&mut self, message: &Message, out: &mut BytesMut) {
        // At most, there is a first byte, two numbers, and a length for each entry.
        out.reserve(message.encoded_len() + 1 + (2 + message.entries.len()) * LENGTH_SIZE);
        if self.stream_type == StreamType::Message {
            return put_with_length(message, out);
        }
        let continues_log = self.position.index == message.index()
            && self.position.term == message.log_term()
            && message.log_term() == message.term();
        if continues_log {
            out.put_u8(APPENDED_ENTRIES);
            out.put_u64(message.entries.len() as u64);
            for entry in &message.entries {
                put_with_length(entry, out);
            }
            out.put_u64(message.commit());
        } else {
            out.put_u8(FULL_MESSAGE);
            put_with_length(message, out);
        }
        self.position = LogPosition::after(message);
    }
}

fn put_with_length(message: &impl pintle_proto::Message, out: &mut BytesMut) {
    let start = out.len();
    out.put_u64(0);
    message.encode(out).expect("the buffer grows");
    let len = (out.len() - start - LENGTH_SIZE) as u64;
    if let Some(length) = out.get_mut(start..start + LENGTH_SIZE) {
        length.copy_from_slice(&len.to_be_bytes());
    }
}

/// Decodes the messages of one stream.
#[derive(Debug)]
pub(crate) struct Decoder {
    stream_type: StreamType,
    from: u64,
    to: u64,
    position: LogPosition,
    buffer: BytesMut,
    partial_append: Option<PartialAppend>,
}

/// A compact append that has not been received completely.
#[derive(Debug)]
struct PartialAppend {
    remaining: u64,
    entries: Vec<Entry>,
    bytes: u64,
}

impl Decoder {
    /// Returns a decoder for messages of the member `from` to the member `to`.
    pub(crate) fn new(stream_type: StreamType, from: u64, to: u64) -> Self {
        let (position, buffer) = (LogPosition::default(), BytesMut::new());
        Self { stream_type, from, to, position, buffer, partial_append: None }
    }

    /// Adds received bytes to the buffer and appends all complete messages to `messages`, except
    /// heartbeats of the stream itself.
    pub(crate) fn feed(
        &mut self,
        bytes: &[u8],
        messages: &mut Vec<Message>,
    ) -> Result<(), CodecError> {
        if self.buffer.is_empty() {
            // A buffer of exactly this size. Its entries stay in memory, and `BytesMut` would
            // allocate as much as for the largest message so far.
            self.buffer = BytesMut::from(bytes);
        } else {
            self.buffer.extend_from_slice(bytes);
        }
        loop {
            let decoded = match self.stream_type {
                StreamType::Message => self.next_message()?,
                StreamType::MsgApp => self.next_append()?,
            };
            match decoded {
                Decoded::Message(message) => messages.push(*message),
                Decoded::Heartbeat => {}
                Decoded::Incomplete => return Ok(()),
            }
        }
    }

    /// Returns whether all received bytes have been decoded.
    #[cfg(test)]
    pub(crate) fn is_between_messages(&self) -> bool {
        self.buffer.is_empty() && self.partial_append.is_none()
    }

    fn next_message(&mut self) -> Result<Decoded, CodecError> {
        let Some(bytes) = self.next_frame(0)? else { return Ok(Decoded::Incomplete) };
        let message = Message::decode(bytes).map_err(malformed)?;
        let is_heartbeat = message.r#type == Some(MessageType::MsgHeartbeat as i32)
            && message.from() == 0
            && message.to() == 0;
        Ok(if is_heartbeat { Decoded::Heartbeat } else { Decoded::Message(Box::new(message)) })
    }

    fn next_append(&mut self) -> Result<Decoded, CodecError> {
        if self.partial_append.is_some() {
            return self.next_entries();
        }
        match self.buffer.first().copied() {
            None => Ok(Decoded::Incomplete),
            Some(HEARTBEAT) => {
                self.buffer.advance(1);
                Ok(Decoded::Heartbeat)
            }
            Some(APPENDED_ENTRIES) => {
                let Some(count) = read_u64(&self.buffer, 1) else { return Ok(Decoded::Incomplete) };
                // Each entry has at least a length field.
                if count > MAX_MESSAGE_BYTES / LENGTH_SIZE as u64 {
                    return Err(CodecError::TooLarge(count.saturating_mul(LENGTH_SIZE as u64)));
                }
                self.buffer.advance(1 + LENGTH_SIZE);
                self.partial_append =
                    Some(PartialAppend { remaining: count, entries: Vec::new(), bytes: 0 });
                self.next_entries()
            }
            Some(FULL_MESSAGE) => {
                let Some(bytes) = self.next_frame(1)? else { return Ok(Decoded::Incomplete) };
                let message = Message::decode(bytes).map_err(malformed)?;
                self.position = LogPosition::after(&message);
                Ok(Decoded::Message(Box::new(message)))
            }
            Some(other) => Err(CodecError::UnknownMessageType(other)),
        }
    }

    /// Decodes each entry as soon as it is complete, so that no entry is scanned twice.
    fn next_entries(&mut self) -> Result<Decoded, CodecError> {
        let Some(mut append) = self.partial_append.take() else { return Ok(Decoded::Incomplete) };
        while append.remaining > 0 {
            let Some(bytes) = self.next_frame(0)? else {
                self.partial_append = Some(append);
                return Ok(Decoded::Incomplete);
            };
            append.bytes += bytes.len() as u64;
            if append.bytes > MAX_MESSAGE_BYTES {
                return Err(CodecError::TooLarge(append.bytes));
            }
            append.entries.push(Entry::decode(bytes).map_err(malformed)?);
            append.remaining -= 1;
        }
        let Some(commit) = read_u64(&self.buffer, 0) else {
            self.partial_append = Some(append);
            return Ok(Decoded::Incomplete);
        };
        self.buffer.advance(LENGTH_SIZE);
        let message = Message {
            r#type: Some(MessageType::MsgApp as i32),
            from: Some(self.from),
            to: Some(self.to),
            term: Some(self.position.term),
            log_term: Some(self.position.term),
            index: Some(self.position.index),
            commit: Some(commit),
            entries: append.entries,
            ..Message::default()
        };
        self.position.index = self.position.index.saturating_add(message.entries.len() as u64);
        Ok(Decoded::Message(Box::new(message)))
    }

    /// Removes `prefix_size` bytes, a length field and the data of that length from the buffer, and
    /// returns the data. Returns `None` if it is incomplete.
    fn next_frame(&mut self, prefix_size: usize) -> Result<Option<Bytes>, CodecError> {
        let Some(len) = read_u64(&self.buffer, prefix_size) else { return Ok(None) };
        if len > MAX_MESSAGE_BYTES {
            return Err(CodecError::TooLarge(len));
        }
        let (header_size, len) = (prefix_size + LENGTH_SIZE, len as usize);
        if self.buffer.len() < header_size + len {
            return Ok(None);
        }
        self.buffer.advance(header_size);
        Ok(Some(self.buffer.split_to(len).freeze()))
    }
}

enum Decoded {
    Message(Box<Message>),
    Heartbeat,
    /// More bytes are required.
    Incomplete,
}

fn read_u64(bytes: &[u8], at: usize) -> Option<u64> {
    let bytes = bytes.get(at..)?.first_chunk::<8>()?;
    Some(u64::from_be_bytes(*bytes))
}

fn malformed(error: pintle_proto::DecodeError) -> CodecError {
    CodecError::Malformed(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append_message(term: u64, log_term: u64, index: u64, entries: u64) -> Message {
        let entries = (1..=entries).map(|at| Entry {
            term: Some(term),
            index: Some(index + at),
            data: Some(Bytes::from(vec![at as u8; 5])),
            ..Entry::default()
        });
        Message {
            r#type: Some(MessageType::MsgApp as i32),
            from: Some(1),
            to: Some(2),
            term: Some(term),
            log_term: Some(log_term),
            index: Some(index),
            commit: Some(index),
            entries: entries.collect(),
            ..Message::default()
        }
    }

    fn encode_and_decode(
        stream_type: StreamType,
        messages: &[Message],
        chunk_size: usize,
    ) -> (usize, Vec<Message>) {
        let (mut encoder, mut decoder) =
            (Encoder::new(stream_type), Decoder::new(stream_type, 1, 2));
        let (mut wire, mut out) = (BytesMut::new(), Vec::new());
        for message in messages {
            encoder.encode_heartbeat(&mut wire);
            encoder.encode(message, &mut wire);
        }
        for chunk in wire.chunks(chunk_size) {
            decoder.feed(chunk, &mut out).expect("encoded messages are valid");
        }
        (wire.len(), out)
    }

    #[test]
    fn decodes_encoded_messages_from_chunks_of_any_size() {
        let messages = [
            append_message(3, 2, 10, 2),
            append_message(3, 3, 12, 1),
            append_message(3, 3, 13, 0),
            append_message(3, 3, 13, 3),
            append_message(4, 3, 9, 1),
            append_message(4, 4, 10, 2),
        ];
        for chunk_size in [1, 7, 10_000] {
            for stream_type in [StreamType::MsgApp, StreamType::Message] {
                assert_eq!(
                    encode_and_decode(stream_type, &messages, chunk_size).1,
                    messages,
                    "{stream_type:?} {chunk_size}"
                );
            }
        }
        let (compact, full) = (
            encode_and_decode(StreamType::MsgApp, &messages, 99).0,
            encode_and_decode(StreamType::Message, &messages, 99).0,
        );
        assert!(compact < full);
    }

    #[test]
    fn the_compact_format_is_that_of_etcd() {
        let mut encoder = Encoder::new(StreamType::MsgApp);
        let mut wire = BytesMut::new();
        encoder.encode(&append_message(2, 2, 0x1520, 0), &mut wire);
        wire.clear();
        encoder.encode(&append_message(2, 2, 0x1520, 0), &mut wire);
        assert_eq!(&wire[..], [&[1][..], &[0; 8], &0x1520_u64.to_be_bytes()].concat());
        wire.clear();
        encoder.encode_heartbeat(&mut wire);
        assert_eq!(&wire[..], [0]);
    }

    #[test]
    fn malformed_data_gives_an_error_and_does_not_panic() {
        let feed = |stream_type, bytes: &[u8]| {
            Decoder::new(stream_type, 1, 2).feed(bytes, &mut Vec::new())
        };
        assert_eq!(feed(StreamType::MsgApp, &[3]), Err(CodecError::UnknownMessageType(3)));
        let huge_length = u64::MAX.to_be_bytes();
        assert_eq!(feed(StreamType::Message, &huge_length), Err(CodecError::TooLarge(u64::MAX)));
        let many = |count: u64| [&[1][..], &count.to_be_bytes()].concat();
        assert_eq!(feed(StreamType::MsgApp, &many(u64::MAX)), Err(CodecError::TooLarge(u64::MAX)));
        assert_eq!(
            feed(StreamType::MsgApp, &many(1000)),
            Ok(()),
            "the decoder waits for the entries"
        );
        let bad = [&2_u64.to_be_bytes()[..], &[0xff, 0xff]].concat();
        assert!(matches!(feed(StreamType::Message, &bad), Err(CodecError::Malformed(_))));
        // Random bytes and damaged messages give an error or an incomplete message, never a panic.
        let mut valid = (BytesMut::new(), BytesMut::new());
        for message in
            [append_message(3, 2, 10, 2), append_message(3, 3, 12, 1), append_message(3, 3, 13, 3)]
        {
            Encoder::new(StreamType::Message).encode(&message, &mut valid.0);
        }
        let mut encoder = Encoder::new(StreamType::MsgApp);
        for message in
            [append_message(3, 2, 10, 2), append_message(3, 3, 12, 1), append_message(3, 3, 13, 3)]
        {
            encoder.encode(&message, &mut valid.1);
        }
        let mut state = 1_u64;
        for _ in 0..20_000 {
            let mut bytes = Vec::new();
            for _ in 0..state % 40 {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                bytes.push(if state >> 63 == 0 { 0 } else { (state >> 33) as u8 });
            }
            state = state.wrapping_add(0x9e37_79b9);
            let _ = feed(StreamType::MsgApp, &bytes);
            let _ = feed(StreamType::Message, &bytes);
            for (stream_type, valid) in
                [(StreamType::Message, &valid.0), (StreamType::MsgApp, &valid.1)]
            {
                let mut damaged = valid.to_vec();
                let at = (state >> 20) as usize % damaged.len();
                damaged[at] = (state >> 50) as u8;
                let _ = feed(stream_type, &damaged);
            }
        }
    }
}
