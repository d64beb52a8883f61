//! Tests of the connection: bytes in, events and bytes out.

mod abuse;
mod errors;
mod flow;
mod random;

use bytes::{Buf as _, Bytes};

use crate::frame::{self, Frame, flag, kind, setting};
use crate::{Config, Connection, ErrorCode, Event, PREFACE, StreamKey, encode};

/// Encodes a frame from the peer.
fn frame_of(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut out = frame::header(kind, flags, stream, payload.len()).to_vec();
    out.extend_from_slice(payload);
    out
}

fn settings(pairs: &[(u16, u32)]) -> Vec<u8> {
    let mut payload = Vec::new();
    for (id, value) in pairs {
        payload.extend_from_slice(&id.to_be_bytes());
        payload.extend_from_slice(&value.to_be_bytes());
    }
    frame_of(kind::SETTINGS, 0, 0, &payload)
}

fn block_of(fields: &[(&str, &str)]) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in fields {
        encode(&mut block, name.as_bytes(), value.as_bytes());
    }
    block
}

const REQUEST_HEADERS: [(&str, &str); 4] =
    [(":method", "POST"), (":scheme", "http"), (":path", "/a.B/C"), (":authority", "x")];

/// Encodes a request whose body follows.
fn request(stream: u32) -> Vec<u8> {
    frame_of(kind::HEADERS, flag::END_HEADERS, stream, &block_of(&REQUEST_HEADERS))
}

fn data(stream: u32, payload: &[u8], end: bool) -> Vec<u8> {
    let flags = if end { flag::END_STREAM } else { 0 };
    frame_of(kind::DATA, flags, stream, payload)
}

fn window(stream: u32, bytes: u32) -> Vec<u8> {
    frame_of(kind::WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes())
}

/// An [`Event`] with owned data.
#[derive(Debug, Clone, PartialEq, Eq)]
enum OwnedEvent {
    Head(StreamKey, bool),
    Data(StreamKey, Vec<u8>, bool),
    Reset(StreamKey, ErrorCode),
    Ping,
    Pong([u8; 8]),
}

/// A frame that the peer received.
type Sent = (Frame, Vec<u8>);

/// A connection together with the input that it has not read yet.
struct Peer {
    connection: Connection,
    unread: Vec<u8>,
}

impl Peer {
    /// Creates a peer that has not sent its preface.
    fn without_preface(config: Config) -> Self {
        Self { connection: Connection::new(config), unread: Vec::new() }
    }

    /// Creates a peer after the exchange of the prefaces.
    fn new(config: Config) -> Self {
        let mut peer = Self::without_preface(config);
        let preface = [PREFACE, &settings(&[])].concat();
        assert!(peer.send(&preface).is_empty());
        peer.received();
        peer
    }

    fn send(&mut self, bytes: &[u8]) -> Vec<OwnedEvent> {
        self.unread.extend_from_slice(bytes);
        let mut input = &self.unread[..];
        let mut events = Vec::new();
        while let Some(event) = self.connection.next(&mut input) {
            events.push(match event {
                Event::Head { stream, end } => OwnedEvent::Head(stream, end),
                Event::Data { stream, data, end } => OwnedEvent::Data(stream, data.to_vec(), end),
                Event::Reset { stream, code } => OwnedEvent::Reset(stream, code),
                Event::Ping => OwnedEvent::Ping,
                Event::Pong(data) => OwnedEvent::Pong(data),
            });
        }
        let read = self.unread.len() - input.len();
        self.unread.drain(..read);
        events
    }

    /// Opens a stream.
    fn open(&mut self, id: u32) -> StreamKey {
        match &self.send(&request(id))[..] {
            [OwnedEvent::Head(stream, false)] => *stream,
            other => panic!("{other:?}"),
        }
    }

    fn received(&mut self) -> Vec<Sent> {
        let mut bytes = Vec::new();
        // Taking output makes room for more.
        loop {
            let output = self.connection.output();
            if output.is_empty() {
                break;
            }
            bytes.extend_from_slice(output.chunk());
            let len = output.chunk().len();
            output.advance(len);
        }
        frames(&bytes)
    }

    /// Checks that the connection was closed by a GOAWAY, and returns its error code.
    fn expect_goaway(&mut self) -> ErrorCode {
        let sent = self.received();
        let (frame, payload) = sent.last().expect("a GOAWAY frame");
        assert_eq!((frame.kind, frame.stream), (kind::GOAWAY, 0));
        assert!(self.connection.is_closed());
        assert_eq!(self.connection.open_streams(), 0);
        assert!(self.send(&request(99)).is_empty() && self.unread.is_empty());
        ErrorCode(u32::from_be_bytes(payload[4..8].try_into().unwrap()))
    }
}

fn frames(mut bytes: &[u8]) -> Vec<Sent> {
    let mut frames = Vec::new();
    while let Some((frame, payload)) = frame::parse(&mut bytes).expect("sent frames are valid") {
        frames.push((frame, payload.to_vec()));
    }
    assert!(bytes.is_empty(), "sent frames are complete");
    frames
}

/// Returns the data received on a stream, and whether the stream has ended.
fn body(sent: &[Sent], stream: u32) -> (Vec<u8>, bool) {
    let of = sent.iter().filter(|(frame, _)| frame.stream == stream);
    let mut all = Vec::new();
    let mut ended = false;
    for (frame, payload) in of {
        if frame.kind == kind::DATA {
            all.extend_from_slice(payload);
        }
        let may_end = matches!(frame.kind, kind::DATA | kind::HEADERS);
        ended |= may_end && frame.has(flag::END_STREAM);
    }
    (all, ended)
}

fn kinds(sent: &[Sent]) -> Vec<(u8, u32)> {
    sent.iter().map(|(frame, _)| (frame.kind, frame.stream)).collect()
}

#[test]
fn both_sides_send_a_preface() {
    let mut peer = Peer::without_preface(Config { max_concurrent_streams: 7, ..Config::default() });
    let sent = peer.received();
    assert_eq!(kinds(&sent), [(kind::SETTINGS, 0), (kind::WINDOW_UPDATE, 0)]);
    let offered: Vec<_> = frame::settings(&sent[0].1).unwrap().collect();
    assert!(offered.contains(&(setting::MAX_CONCURRENT_STREAMS, 7)));
    assert!(offered.contains(&(setting::INITIAL_WINDOW_SIZE, 1 << 20)));
    for byte in [PREFACE, &settings(&[(0xfff, 1)])].concat() {
        assert!(peer.send(&[byte]).is_empty());
    }
    let sent = peer.received();
    assert_eq!(kinds(&sent), [(kind::SETTINGS, 0)]);
    assert!(sent[0].0.has(flag::ACK));
}

#[test]
fn a_request_is_answered_with_headers_data_and_trailers() {
    let mut peer = Peer::new(Config::default());
    let stream = peer.open(1);
    let head = peer.connection.head();
    assert_eq!((&head.method[..], &head.path[..]), (&b"POST"[..], &b"/a.B/C"[..]));
    assert_eq!(
        peer.send(&[data(1, b"ask", false), data(1, b"ed", true)].concat()),
        [
            OwnedEvent::Data(stream, b"ask".to_vec(), false),
            OwnedEvent::Data(stream, b"ed".to_vec(), true)
        ]
    );
    let (head, trailers) = (block_of(&[(":status", "200")]), block_of(&[("grpc-status", "0")]));
    peer.connection.headers(stream, &head, false);
    peer.connection.data(stream, b"an", Bytes::from_static(b"swer"));
    peer.connection.trailers(stream, trailers.clone().into());
    let sent = peer.received();
    assert_eq!(kinds(&sent), [(kind::HEADERS, 1), (kind::DATA, 1), (kind::HEADERS, 1)]);
    assert_eq!(sent[0].1, head);
    assert_eq!(body(&sent, 1), (b"answer".to_vec(), true));
    assert_eq!(sent[2].1, trailers);
    assert_eq!(peer.connection.open_streams(), 0);
    assert_eq!(peer.connection.progress(), 3);
}

#[test]
fn strips_padding_and_priority() {
    let mut peer = Peer::new(Config::default());
    let mut padded = vec![3];
    padded.extend_from_slice(&[0, 0, 0, 0, 16]);
    padded.extend_from_slice(&block_of(&REQUEST_HEADERS));
    padded.extend_from_slice(&[0; 3]);
    let flags = flag::END_HEADERS | flag::PADDED | flag::PRIORITY;
    let events = peer.send(&frame_of(kind::HEADERS, flags, 1, &padded));
    let [OwnedEvent::Head(stream, false)] = events[..] else { panic!("{events:?}") };
    let events = peer.send(&frame_of(kind::DATA, flag::PADDED, 1, b"\x02ab\0\0"));
    assert_eq!(events, [OwnedEvent::Data(stream, b"ab".to_vec(), false)]);
    let events = peer.send(&frame_of(kind::DATA, flag::PADDED | flag::END_STREAM, 1, b"\0"));
    assert_eq!(events, [OwnedEvent::Data(stream, vec![], true)]);
}

#[test]
fn accepts_continuation_frames_and_request_trailers() {
    let mut peer = Peer::new(Config::default());
    let block = block_of(&REQUEST_HEADERS);
    let (first, rest) = block.split_at(3);
    let (second, third) = rest.split_at(4);
    assert!(peer.send(&frame_of(kind::HEADERS, 0, 1, first)).is_empty());
    assert!(peer.send(&frame_of(kind::CONTINUATION, 0, 1, second)).is_empty());
    let events = peer.send(&frame_of(kind::CONTINUATION, flag::END_HEADERS, 1, third));
    let [OwnedEvent::Head(stream, false)] = events[..] else { panic!("{events:?}") };
    let flags = flag::END_HEADERS | flag::END_STREAM;
    let events = peer.send(&frame_of(kind::HEADERS, flags, 1, &block_of(&[("x", "y")])));
    assert_eq!(events, [OwnedEvent::Data(stream, vec![], true)]);
}

#[test]
fn ignores_unknown_priority_and_goaway_frames() {
    let mut peer = Peer::new(Config::default());
    let unknown = frame_of(0xfa, 0xff, 12, b"whatever");
    let priority = frame_of(kind::PRIORITY, 0, 5, &[0, 0, 0, 3, 1]);
    let goaway = frame_of(kind::GOAWAY, 0, 0, &[0; 8]);
    assert!(peer.send(&[unknown, priority, goaway].concat()).is_empty());
    assert!(peer.received().is_empty());
    peer.open(1);
}

#[test]
fn answers_pings_and_reports_ping_acks() {
    let mut peer = Peer::new(Config::default());
    assert_eq!(peer.send(&frame_of(kind::PING, 0, 0, b"12345678")), [OwnedEvent::Ping]);
    let sent = peer.received();
    assert!(sent[0].0.has(flag::ACK) && sent[0].1 == b"12345678");
    peer.connection.ping(*b"are you?");
    assert_eq!(peer.received()[0].1, b"are you?");
    let events = peer.send(&frame_of(kind::PING, flag::ACK, 0, b"are you?"));
    assert_eq!(events, [OwnedEvent::Pong(*b"are you?")]);
}

#[test]
fn a_response_before_the_end_of_the_request_resets_the_stream() {
    let mut peer = Peer::new(Config::default());
    let stream = peer.open(1);
    peer.connection.headers(stream, &block_of(&[(":status", "200")]), true);
    let sent = peer.received();
    assert_eq!(kinds(&sent), [(kind::HEADERS, 1), (kind::RST_STREAM, 1)]);
    assert_eq!(sent[1].1, [0; 4]);
    // Frames that were in transit during the reset are no error.
    let more = [data(1, b"more", false), window(1, 5), data(1, b"", true)].concat();
    assert!(peer.send(&more).is_empty() && peer.received().is_empty());
    // The end of the request may arrive directly after the part that was answered.
    let stream = peer.open(3);
    peer.connection.headers(stream, &block_of(&[(":status", "200")]), true);
    peer.send(&data(3, b"", true));
    assert_eq!(kinds(&peer.received()), [(kind::HEADERS, 3)]);
    assert_eq!(peer.connection.open_streams(), 0);
}

#[test]
fn either_side_can_reset_a_stream() {
    let mut peer = Peer::new(Config::default());
    let (first, second) = (peer.open(1), peer.open(3));
    let events = peer.send(&frame_of(kind::RST_STREAM, 0, 1, &8_u32.to_be_bytes()));
    assert_eq!(events, [OwnedEvent::Reset(first, ErrorCode::CANCEL)]);
    peer.connection.headers(first, &block_of(&[(":status", "200")]), false);
    peer.connection.data(first, b"", Bytes::from_static(b"late"));
    assert!(peer.received().is_empty());
    peer.connection.reset(second, ErrorCode::INTERNAL_ERROR);
    assert_eq!(kinds(&peer.received()), [(kind::RST_STREAM, 3)]);
    assert!(peer.send(&data(3, b"late", true)).is_empty());
    // A reused slot belongs to another stream.
    let third = peer.open(5);
    assert!([first.slot(), second.slot()].contains(&third.slot()));
    assert_eq!(peer.connection.queued(first), 0);
}

#[test]
fn drain_sends_two_goaway_frames_and_serves_open_streams() {
    let mut peer = Peer::new(Config::default());
    let first = peer.open(1);
    peer.connection.drain();
    let sent = peer.received();
    assert_eq!(kinds(&sent), [(kind::GOAWAY, 0), (kind::PING, 0)]);
    assert_eq!(sent[0].1[..4], 0x7fff_ffff_u32.to_be_bytes());
    // The peer has not received the GOAWAY yet.
    let second = peer.open(3);
    peer.send(&frame_of(kind::PING, flag::ACK, 0, &sent[1].1));
    let sent = peer.received();
    assert_eq!(sent[0].1[..4], 3_u32.to_be_bytes());
    assert!(peer.send(&request(5)).is_empty() && peer.send(&data(5, b"x", true)).is_empty());
    for stream in [first, second] {
        assert!(!peer.connection.is_closed());
        peer.connection.headers(stream, &block_of(&[(":status", "200")]), true);
        peer.received();
    }
    assert!(peer.connection.is_closed());
}

#[test]
fn a_smaller_header_table_is_acknowledged_with_a_size_update() {
    let mut peer = Peer::new(Config::default());
    peer.send(&settings(&[(setting::HEADER_TABLE_SIZE, 0)]));
    peer.received();
    let head = block_of(&[(":status", "200")]);
    for (id, expected) in [(1, [&[0x20], &head[..]].concat()), (3, head.clone())] {
        let stream = peer.open(id);
        peer.connection.headers(stream, &head, false);
        assert_eq!(peer.received()[0].1, expected);
    }
}

#[test]
fn a_long_header_block_is_sent_in_continuation_frames() {
    let mut peer = Peer::new(Config::default());
    let stream = peer.open(1);
    let block = vec![7; 40_000];
    peer.connection.headers(stream, &block, true);
    let sent = peer.received();
    assert_eq!(
        kinds(&sent)[..3],
        [(kind::HEADERS, 1), (kind::CONTINUATION, 1), (kind::CONTINUATION, 1)]
    );
    let ends: Vec<bool> = sent[..3].iter().map(|(frame, _)| frame.flags & 0x4 != 0).collect();
    assert_eq!(ends, [false, false, true]);
    assert!(sent[0].0.has(flag::END_STREAM) && !sent[2].0.has(flag::END_STREAM));
    let joined: Vec<u8> = sent[..3].iter().flat_map(|(_, payload)| payload.clone()).collect();
    assert!(joined == block);
}
