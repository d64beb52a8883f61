//! Sends valid and invalid frames to a connection, in parts, and lets it respond between them.
//!
//! The output must consist of complete frames, and the events of a stream must be in a valid order.
#![no_main]

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes};
use fuzz::{take_byte, take_chunk};
use libfuzzer_sys::fuzz_target;
use pintle_http2::{Config, Connection, ErrorCode, Event, PREFACE, StreamKey};

const FRAME_HEADER: usize = 9;

fuzz_target!(|data: &[u8]| {
    let mut rest = data;
    let limits = take_byte(&mut rest);
    let mut session = Session {
        connection: Connection::new(Config {
            stream_window_bytes: 1 << (limits & 0xf),
            narrow_window_bytes: None,
            connection_window_bytes: 1 << (limits >> 4),
            max_concurrent_streams: 8,
            max_header_list_bytes: 2000,
        }),
        input: Vec::new(),
        open: BTreeMap::new(),
        output: Vec::new(),
    };
    if take_byte(&mut rest) & 1 == 0 {
        session.input.extend_from_slice(PREFACE);
        session.input.extend_from_slice(&[0, 0, 0, 4, 0, 0, 0, 0, 0]);
    }
    while !rest.is_empty() {
        session.run_step(&mut rest);
    }
    session.take_output(usize::MAX);
});

struct Session {
    connection: Connection,
    input: Vec<u8>,
    /// Open streams, and whether their requests have ended.
    open: BTreeMap<StreamId, (StreamKey, bool)>,
    output: Vec<u8>,
}

type StreamId = u32;

impl Session {
    fn run_step(&mut self, rest: &mut &[u8]) {
        let step = take_byte(rest);
        match step % 12 {
            0 => self.receive(take_chunk(rest)),
            1..=4 => self.receive_frame(rest),
            5 => self.take_output(usize::from(take_byte(rest)) * 100),
            6 => self.take_output(usize::MAX),
            7 => match step / 12 {
                0 => self.connection.drain(),
                1 => self.connection.ping([7; 8]),
                _ => self.connection.decay_useless_frames(),
            },
            other => self.respond(other, rest),
        }
    }

    fn receive_frame(&mut self, rest: &mut &[u8]) {
        let (kind, flags, stream) = (take_byte(rest) % 12, take_byte(rest), take_byte(rest));
        let payload = take_chunk(rest);
        let len =
            u32::try_from(payload.len()).expect("a chunk is shorter than 64 KiB").to_be_bytes();
        let header = [len[1], len[2], len[3], kind, flags, 0, 0, 0, stream];
        self.receive(&[&header[..], payload].concat());
    }

    fn receive(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
        let mut input = &self.input[..];
        while let Some(event) = self.connection.next(&mut input) {
            match event {
                Event::Head { stream, end } => {
                    let head = self.connection.head();
                    assert!(!head.method.is_empty() || !head.path.is_empty());
                    let before = self.open.insert(stream.id(), (stream, end));
                    assert!(before.is_none(), "a stream starts only once");
                }
                Event::Data { stream, end, .. } => {
                    if let Some((key, ended)) = self.open.get_mut(&stream.id()) {
                        assert!(*key == stream && !*ended, "there is no data after the end");
                        *ended = end;
                    }
                }
                Event::Reset { stream, .. } => {
                    self.open.remove(&stream.id());
                }
                Event::Ping | Event::Pong(_) => {}
            }
        }
        let remaining = input.len();
        self.input.drain(..self.input.len() - remaining);
        assert!(self.connection.open_streams() <= 8);
        assert!(!self.connection.is_closed() || self.input.is_empty() || remaining > 0);
    }

    fn respond(&mut self, action: u8, rest: &mut &[u8]) {
        let nth = usize::from(take_byte(rest));
        let Some((key, _)) = self.open.values().nth(nth % self.open.len().max(1)).copied() else {
            return;
        };
        match action {
            8 => self.connection.headers(key, b"\x88", nth & 1 == 1),
            9 => {
                let body = vec![1; usize::from(take_byte(rest)) * 300];
                self.connection.data(key, &[0; 5][..nth % 6], body.into());
            }
            10 => self.connection.release(key, nth * 1000),
            _ if nth & 1 == 0 => self.connection.trailers(key, Bytes::from_static(b"\x88")),
            _ => {
                self.connection.reset(key, ErrorCode::CANCEL);
                self.open.remove(&key.id());
            }
        }
        let _ = self.connection.has_capacity(key);
        while let Some(stream) = self.connection.next_with_capacity() {
            assert!(stream.id() > 0);
        }
    }

    /// Takes at most `bytes` of the output. All output so far must consist of complete frames,
    /// except for its end.
    fn take_output(&mut self, mut bytes: usize) {
        loop {
            let output = self.connection.output();
            let count = output.chunk().len().min(bytes);
            if count == 0 {
                break;
            }
            self.output.extend_from_slice(&output.chunk()[..count]);
            output.advance(count);
            bytes -= count;
        }
        let mut frames = &self.output[..];
        while let Some((header, rest)) = frames.split_at_checked(FRAME_HEADER) {
            let len = u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize;
            assert!(len <= 16_384 && header[3] <= 9, "invalid frame: {header:?}");
            let Some(next) = rest.get(len..) else { break };
            frames = next;
        }
        let remaining = frames.len();
        self.output.drain(..self.output.len() - remaining);
    }
}
