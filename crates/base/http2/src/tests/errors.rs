//! Protocol errors of the peer and the responses to them.

use super::*;

const HEADERS: u8 = kind::HEADERS;
const END: u8 = flag::END_HEADERS | flag::END_STREAM;

#[test]
fn connection_errors_close_the_connection() {
    let p = ErrorCode::PROTOCOL_ERROR;
    let size = ErrorCode::FRAME_SIZE_ERROR;
    let flow = ErrorCode::FLOW_CONTROL_ERROR;
    let raw = |bytes: &[u8]| bytes.to_vec();
    let cases: Vec<(&str, Vec<u8>, ErrorCode)> = vec![
        ("DATA on stream 0", data(0, b"x", false), p),
        ("DATA on an idle stream", data(1, b"x", false), p),
        ("DATA on an even stream ID", data(2, b"x", false), p),
        ("HEADERS on stream 0", frame_of(HEADERS, END, 0, &block_of(&REQUEST_HEADERS)), p),
        ("HEADERS with an even stream ID", request(2), p),
        ("HEADERS on a closed stream", [request(5), request(3)].concat(), p),
        ("more padding than payload", frame_of(HEADERS, END | flag::PADDED, 1, b"\x05abc"), p),
        ("PADDED without a padding length", frame_of(HEADERS, END | flag::PADDED, 1, b""), size),
        ("PRIORITY without a priority", frame_of(HEADERS, END | flag::PRIORITY, 1, b"abcd"), size),
        (
            "a frame interrupts a header block",
            [frame_of(HEADERS, 0, 1, b""), frame_of(kind::PING, 0, 0, &[0; 8])].concat(),
            p,
        ),
        (
            "CONTINUATION on another stream",
            [frame_of(HEADERS, 0, 1, b""), frame_of(kind::CONTINUATION, 4, 3, b"")].concat(),
            p,
        ),
        ("CONTINUATION without HEADERS", frame_of(kind::CONTINUATION, 4, 1, b""), p),
        (
            "a malformed header block",
            frame_of(HEADERS, END, 1, b"\xff\xff"),
            ErrorCode::COMPRESSION_ERROR,
        ),
        ("PRIORITY on stream 0", frame_of(kind::PRIORITY, 0, 0, &[0; 5]), p),
        ("PRIORITY with a wrong length", frame_of(kind::PRIORITY, 0, 1, &[0; 4]), size),
        ("RST_STREAM with a wrong length", frame_of(kind::RST_STREAM, 0, 1, &[0; 5]), size),
        ("RST_STREAM on stream 0", frame_of(kind::RST_STREAM, 0, 0, &[0; 4]), p),
        ("RST_STREAM on an idle stream", frame_of(kind::RST_STREAM, 0, 1, &[0; 4]), p),
        ("SETTINGS on a stream", frame_of(kind::SETTINGS, 0, 1, b""), p),
        ("SETTINGS of a wrong length", frame_of(kind::SETTINGS, 0, 0, &[0; 7]), size),
        ("SETTINGS acknowledgement with a payload", frame_of(kind::SETTINGS, 1, 0, &[0; 6]), size),
        ("ENABLE_PUSH of 2", settings(&[(setting::ENABLE_PUSH, 2)]), p),
        (
            "INITIAL_WINDOW_SIZE above the maximum",
            settings(&[(setting::INITIAL_WINDOW_SIZE, 1 << 31)]),
            flow,
        ),
        ("MAX_FRAME_SIZE below the minimum", settings(&[(setting::MAX_FRAME_SIZE, 16_383)]), p),
        ("MAX_FRAME_SIZE above the maximum", settings(&[(setting::MAX_FRAME_SIZE, 1 << 24)]), p),
        ("PUSH_PROMISE", frame_of(kind::PUSH_PROMISE, 4, 1, &[0; 4]), p),
        ("PING on a stream", frame_of(kind::PING, 0, 1, &[0; 8]), p),
        ("PING of a wrong length", frame_of(kind::PING, 0, 0, &[0; 7]), size),
        ("GOAWAY on a stream", frame_of(kind::GOAWAY, 0, 1, &[0; 8]), p),
        ("GOAWAY with a wrong length", frame_of(kind::GOAWAY, 0, 0, &[0; 7]), size),
        ("WINDOW_UPDATE with a wrong length", frame_of(kind::WINDOW_UPDATE, 0, 0, &[0; 3]), size),
        ("WINDOW_UPDATE with an increment of 0", window(0, 0), p),
        ("WINDOW_UPDATE on an idle stream", window(1, 1), p),
        ("WINDOW_UPDATE that overflows the window", window(0, 0x7fff_ffff), flow),
        (
            "SETTINGS that overflow a stream window",
            [
                request(1),
                window(1, 0x7fff_0000 - 65_535),
                settings(&[(setting::INITIAL_WINDOW_SIZE, 0x1_0000 + 1)]),
                settings(&[(setting::INITIAL_WINDOW_SIZE, 0x2_0000)]),
            ]
            .concat(),
            flow,
        ),
        ("a frame above the maximum size", raw(&[0, 0x40, 1, 0, 0, 0, 0, 0, 1]), size),
    ];
    for (name, bytes, code) in cases {
        let mut peer = Peer::new(Config::default());
        peer.send(&bytes);
        assert_eq!(peer.expect_goaway(), code, "{name}");
    }
}

#[test]
fn rejects_an_invalid_preface() {
    for preface in [
        b"GET / HTTP/1.1\r\n".to_vec(),
        b"PRI * HTTP/2.1".to_vec(),
        [PREFACE, &request(1)].concat(),
    ] {
        let mut peer = Peer::without_preface(Config::default());
        peer.send(&preface);
        assert_eq!(peer.expect_goaway(), ErrorCode::PROTOCOL_ERROR);
    }
}

/// Returns invalid frames on stream 1, the error code of the expected reset, and whether a request
/// was reported before.
fn stream_errors() -> Vec<(&'static str, Vec<u8>, ErrorCode, bool)> {
    let p = ErrorCode::PROTOCOL_ERROR;
    let with = |fields: &[(&str, &str)]| {
        frame_of(HEADERS, flag::END_HEADERS, 1, &block_of(&[&REQUEST_HEADERS[..], fields].concat()))
    };
    let ended = frame_of(HEADERS, END, 1, &block_of(&REQUEST_HEADERS));
    let trailer = |flags, fields: &[(&str, &str)]| frame_of(HEADERS, flags, 1, &block_of(fields));
    let closed = ErrorCode::STREAM_CLOSED;
    let long = "y".repeat(9000);
    vec![
        ("no :path", frame_of(HEADERS, END, 1, &block_of(&REQUEST_HEADERS[..2])), p, false),
        ("an unknown pseudo header", with(&[(":protocol", "x")]), p, false),
        ("a connection-specific header", with(&[("connection", "close")]), p, false),
        ("a header name in upper case", with(&[("X", "y")]), p, false),
        (
            "more data than content-length",
            [with(&[("content-length", "2")]), data(1, b"abc", true)].concat(),
            p,
            true,
        ),
        (
            "less data than content-length",
            [with(&[("content-length", "2")]), data(1, b"a", true)].concat(),
            p,
            true,
        ),
        ("DATA after END_STREAM", [ended.clone(), data(1, b"x", true)].concat(), closed, true),
        ("trailers after END_STREAM", [ended, trailer(END, &[])].concat(), closed, true),
        (
            "trailers without END_STREAM",
            [request(1), trailer(flag::END_HEADERS, &[])].concat(),
            p,
            true,
        ),
        ("a second request head", [request(1), trailer(END, &REQUEST_HEADERS)].concat(), p, true),
        ("WINDOW_UPDATE with an increment of 0", [request(1), window(1, 0)].concat(), p, true),
        (
            "WINDOW_UPDATE that overflows the window",
            [request(1), window(1, 0x7fff_ffff)].concat(),
            ErrorCode::FLOW_CONTROL_ERROR,
            true,
        ),
        (
            "a header list above the limit",
            with(&[("x", &long[..]); 8]),
            ErrorCode::FRAME_SIZE_ERROR,
            false,
        ),
    ]
}

/// Splits a HEADERS frame that is too large into HEADERS and CONTINUATION frames.
fn split_headers(bytes: Vec<u8>) -> Vec<u8> {
    let (header, payload) = bytes.split_at(frame::HEADER_BYTES);
    if bytes.len() < frame::MAX_PAYLOAD_BYTES || payload.len() < frame::MAX_PAYLOAD_BYTES {
        return bytes;
    }
    assert_eq!(header[3], HEADERS);
    let parts: Vec<&[u8]> = payload.chunks(frame::MAX_PAYLOAD_BYTES).collect();
    let mut out = Vec::new();
    for (at, part) in parts.iter().enumerate() {
        let kind = if at == 0 { HEADERS } else { kind::CONTINUATION };
        let flags = if at + 1 == parts.len() { flag::END_HEADERS } else { 0 };
        out.extend_from_slice(&frame_of(kind, flags, 1, part));
    }
    out
}

#[test]
fn stream_errors_reset_only_the_stream() {
    for (name, bytes, code, opened) in stream_errors() {
        let mut peer = Peer::new(Config { max_header_list_bytes: 66_000, ..Config::default() });
        let events = peer.send(&split_headers(bytes));
        let is_told =
            matches!(events.last(), Some(OwnedEvent::Reset(_, events)) if *events == code);
        assert_eq!(is_told, opened, "{name}: {events:?}");
        let sent = peer.received();
        let reset = sent.iter().find(|(frame, _)| frame.kind == kind::RST_STREAM);
        let (frame, payload) = reset.unwrap_or_else(|| panic!("{name}: {sent:?}"));
        assert_eq!(frame.stream, 1, "{name}");
        assert_eq!(payload[..], code.0.to_be_bytes(), "{name}");
        // Other streams can still be opened.
        assert_eq!(peer.connection.open_streams(), 0, "{name}");
        peer.open(7);
    }
}

#[test]
fn data_on_a_closed_stream_is_a_stream_error() {
    let mut peer = Peer::new(Config::default());
    let events = peer.send(&frame_of(HEADERS, END, 1, &block_of(&REQUEST_HEADERS)));
    let [OwnedEvent::Head(stream, true)] = events[..] else { panic!("{events:?}") };
    peer.connection.headers(stream, &block_of(&[(":status", "200")]), true);
    assert_eq!(kinds(&peer.received()), [(HEADERS, 1)]);
    assert!(peer.send(&data(1, b"x", true)).is_empty());
    assert_eq!(kinds(&peer.received()), [(kind::RST_STREAM, 1)]);
    peer.open(3);
}

#[test]
fn refuses_streams_beyond_the_limit() {
    let mut peer = Peer::new(Config { max_concurrent_streams: 2, ..Config::default() });
    let first = peer.open(1);
    peer.open(3);
    assert!(peer.send(&request(5)).is_empty());
    let sent = peer.received();
    assert_eq!(kinds(&sent), [(kind::RST_STREAM, 5)]);
    assert_eq!(sent[0].1, ErrorCode::REFUSED_STREAM.0.to_be_bytes());
    peer.connection.reset(first, ErrorCode::CANCEL);
    peer.open(7);
}
