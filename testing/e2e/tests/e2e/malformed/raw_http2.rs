//! An HTTP/2 client that can send any frame.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::comparison::{Session, sleep_ms, with_timeout};

/// Streams of valid calls after the tested frames. When all are answered, no answer on stream 1 is
/// expected any more, however busy the machine is.
const LATER_CALLS: [u32; 4] = [101, 103, 105, 107];

pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const PRIORITY: u8 = 2;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const PUSH_PROMISE: u8 = 5;
pub(super) const PING: u8 = 6;
pub(super) const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;
pub(super) const CONTINUATION: u8 = 9;

/// Flag of DATA and HEADERS. The same bit is ACK for SETTINGS and PING.
pub(super) const END_STREAM: u8 = 1;
pub(super) const ACK: u8 = 1;
pub(super) const END_HEADERS: u8 = 4;
pub(super) const PADDED: u8 = 8;

/// Returns a frame, which may be invalid.
pub(super) fn frame(kind: u8, flags: u8, stream: u32, content: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_uint(content.len() as u64, 3);
    frame.put_u8(kind);
    frame.put_u8(flags);
    frame.put_u32(stream);
    frame.put_slice(content);
    frame.freeze()
}

/// Returns the frames that open a watch stream and create a watcher of `a`.
pub(super) fn watch_frames() -> [Bytes; 2] {
    let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let message = create.encode_to_vec();
    let mut content = vec![0, 0, 0, 0, message.len() as u8];
    content.extend(message);
    let fields = VALID_HEADERS.map(|(name, value)| match name {
        ":path" => (name, "/etcdserverpb.Watch/Watch"),
        _ => (name, value),
    });
    [frame(HEADERS, END_HEADERS, 1, &header_block(&fields)), frame(DATA, 0, 1, &content)]
}

/// Returns a header block of literals without indexing.
pub(super) fn header_block(fields: &[(&str, &str)]) -> Vec<u8> {
    let mut header_block = Vec::new();
    for (name, value) in fields {
        header_block.push(0);
        for text in [name, value] {
            if text.len() < 127 {
                header_block.push(text.len() as u8);
            } else {
                header_block.push(127);
                let mut rest = text.len() - 127;
                while rest > 127 {
                    header_block.push((rest % 128) as u8 | 128);
                    rest /= 128;
                }
                header_block.push(rest as u8);
            }
            header_block.extend(text.as_bytes());
        }
    }
    header_block
}

/// Headers of a valid call.
pub(super) const VALID_HEADERS: [(&str, &str); 6] = [
    (":method", "POST"),
    (":scheme", "http"),
    (":path", "/etcdserverpb.KV/Range"),
    (":authority", "localhost"),
    ("content-type", "application/grpc"),
    ("te", "trailers"),
];

/// A connection without any HTTP/2 logic of its own.
pub(super) struct RawConnection {
    socket: TcpStream,
    received: BytesMut,
}

/// A received frame.
#[derive(Debug)]
pub(super) struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
    content: Bytes,
}

impl RawConnection {
    pub(super) async fn connect_without_preface(session: &Session) -> Self {
        Self::connect_without_preface_to(session.member.address()).await
    }

    pub(super) async fn connect_without_preface_to(address: SocketAddr) -> Self {
        let socket = TcpStream::connect(address).await.unwrap();
        socket.set_nodelay(true).unwrap();
        Self { socket, received: BytesMut::new() }
    }

    /// Connects, and sends the preface and the first settings.
    pub(super) async fn connect(session: &Session) -> Self {
        Self::connect_to(session.member.address()).await
    }

    pub(super) async fn connect_to(address: SocketAddr) -> Self {
        let mut connection = Self::connect_without_preface_to(address).await;
        connection.send(PREFACE).await;
        connection.send(&frame(SETTINGS, 0, 0, &[])).await;
        connection
    }

    /// Sends bytes. If the server has closed the connection, the next read returns the end.
    pub(super) async fn send(&mut self, bytes: &[u8]) -> bool {
        with_timeout("a server that reads", self.socket.write_all(bytes)).await.is_ok()
    }

    /// Closes the sending side of the connection.
    pub(super) async fn close_sending(&mut self) {
        let _ = self.socket.shutdown().await;
    }

    /// Sends a valid call: a range request for one key.
    pub(super) async fn call(&mut self, stream: u32) {
        self.send(&frame(HEADERS, END_HEADERS, stream, &header_block(&VALID_HEADERS))).await;
        self.send(&frame(DATA, END_STREAM, stream, &[0, 0, 0, 0, 3, 0x0a, 1, b'a'])).await;
    }

    /// Returns the next frame, or `None` at the end of the connection.
    pub(super) async fn next(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = self.parse_frame() {
                return Some(frame);
            }
            let read = with_timeout("a frame", self.socket.read_buf(&mut self.received)).await;
            if read.unwrap_or(0) == 0 {
                return None;
            }
        }
    }

    fn parse_frame(&mut self) -> Option<Frame> {
        let (head, _) = self.received.split_first_chunk::<9>()?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let (kind, flags) = (head[3], head[4]);
        let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
        if self.received.len() < 9 + length {
            return None;
        }
        let content = self.received.split_to(9 + length).freeze().slice(9..);
        Some(Frame { kind, flags, stream, content })
    }

    /// Waits for a frame of this kind on this stream, and returns its payload.
    pub(super) async fn wait_for_frame(&mut self, kind: u8, stream: u32) -> Option<Bytes> {
        while let Some(frame) = self.next().await {
            if (frame.kind, frame.stream) == (kind, stream) {
                return Some(frame.content);
            }
        }
        None
    }

    /// Sends pings one after the other, with a pause before each. Returns the number of answers,
    /// and how it ended.
    pub(super) async fn ping(&mut self, count: u32, pause: Duration) -> String {
        for number in 1..=count {
            tokio::time::sleep(pause).await;
            self.send(&frame(PING, 0, 0, &[7; 8])).await;
            loop {
                match self.next().await {
                    Some(Frame { kind: PING, .. }) => break,
                    Some(Frame { kind: GOAWAY, content, .. }) => {
                        let ends = self.next().await.is_none();
                        return format!("{number}: GOAWAY with {content:?}, closed: {ends}");
                    }
                    Some(_) => {}
                    None => return format!("{number}: closed"),
                }
            }
        }
        format!("{count}: answered")
    }

    /// Sends more valid calls, and describes what became of them, of stream 1 and of the
    /// connection.
    pub(super) async fn outcome(&mut self) -> String {
        let (mut first, mut last) = (StreamState::Open, StreamState::Open);
        for later_call in LATER_CALLS {
            self.call(later_call).await;
            last = StreamState::Open;
            while !last.is_final() {
                let Some(frame) = self.next().await else {
                    return "the connection ended".to_owned();
                };
                if frame.stream == 1 {
                    first = first.after_frame(&frame);
                } else if frame.stream == later_call {
                    last = last.after_frame(&frame);
                }
            }
            if first.is_final() || last != StreamState::Answered {
                break;
            }
            sleep_ms(20).await;
        }
        format!("stream 1 {first:?}, the next one {last:?}")
    }
}

/// State of a stream, as the client sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StreamState {
    Open,
    HasData,
    /// Message and trailers were received.
    Answered,
    /// The stream ended without a message.
    Refused,
    Reset,
}

impl StreamState {
    fn is_final(self) -> bool {
        !matches!(self, Self::Open | Self::HasData)
    }

    fn after_frame(self, frame: &Frame) -> Self {
        let ended = frame.flags & END_STREAM != 0;
        match (self, frame.kind) {
            // After its answer, a server may reset the stream to stop the client from sending more.
            (Self::Open, RST_STREAM) => Self::Reset,
            (Self::Open, HEADERS) if ended => Self::Refused,
            (Self::Open, DATA) if !frame.content.is_empty() => Self::HasData,
            (Self::HasData, HEADERS) if ended => Self::Answered,
            (Self::HasData, RST_STREAM) => Self::Reset,
            _ => self,
        }
    }
}
