//! Tests with captured traffic between members of etcd 3.6.14 and 3.7.1. They are skipped if there
//! are no captures.

use std::path::PathBuf;

use bytes::BytesMut;
use pintle_proto::Message as _;
use pintle_proto::raftpb::{Message, MessageType};
use pintle_testkit::{ETCD_DATA, TempDir, unpack_fixture};

use crate::codec::{Decoder, Encoder, StreamType};
use crate::headers;
use crate::snapshot_receiver::decode_snapshot_message;

struct Captures(TempDir);

impl Captures {
    fn unpack() -> Self {
        Self(unpack_fixture(ETCD_DATA, &["./cap"]))
    }

    /// Returns request and response of each capture whose request starts with `start`.
    fn exchanges(&self, start: &str) -> Vec<(HttpMessage, HttpMessage)> {
        let names = std::fs::read_dir(self.0.join("cap")).unwrap();
        let mut names: Vec<_> = names.map(|entry| entry.unwrap().path()).collect();
        names.retain(|name| name.extension().is_some_and(|extension| extension == "req"));
        names.sort();
        let read = |path: PathBuf| HttpMessage::parse(&std::fs::read(path).unwrap());
        let all = names.into_iter().filter_map(|name| {
            Some((read(name.clone())?, read(name.with_extension("rsp")).unwrap_or_default()))
        });
        all.filter(|(request, _)| request.start_line.starts_with(start)).collect()
    }
}

/// The first request or response of a captured connection.
#[derive(Debug, Default)]
struct HttpMessage {
    start_line: String,
    headers: http::HeaderMap,
    body: Vec<u8>,
}

impl HttpMessage {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let end = bytes.windows(4).position(|four| four == b"\r\n\r\n")?;
        let head = String::from_utf8(bytes[..end].to_vec()).unwrap();
        let (start_line, lines) = head.split_once("\r\n").unwrap();
        let headers = lines.lines().map(|line| {
            let (name, value) = line.split_once(": ").unwrap();
            (http::HeaderName::try_from(name).unwrap(), value.parse().unwrap())
        });
        let headers: http::HeaderMap = headers.collect();
        let rest = &bytes[end + 4..];
        let body = match headers.get("content-length") {
            Some(length) => rest[..length.to_str().unwrap().parse().unwrap()].to_vec(),
            None if headers.contains_key("transfer-encoding") => decode_chunks(rest),
            None => Vec::new(),
        };
        Some(Self { start_line: start_line.to_owned(), headers, body })
    }
}

/// Returns the data of a chunked body. The capture may end within a chunk.
fn decode_chunks(mut rest: &[u8]) -> Vec<u8> {
    let mut all = Vec::new();
    while let Some(end) = rest.windows(2).position(|two| two == b"\r\n") {
        let len = usize::from_str_radix(std::str::from_utf8(&rest[..end]).unwrap(), 16).unwrap();
        let from = &rest[end + 2..];
        all.extend_from_slice(&from[..len.min(from.len())]);
        if len == 0 || from.len() < len + 2 {
            break;
        }
        rest = &from[len + 2..];
    }
    all
}

fn parse_id(text: &str) -> u64 {
    u64::from_str_radix(text, 16).unwrap()
}

#[test]
fn streams_of_etcd_are_decoded_and_encoded_to_the_same_bytes() {
    let captures = Captures::unpack();
    let (mut appends, mut compact_appends, mut others) = (0, 0, 0);
    for (request, response) in captures.exchanges("GET /raft/stream/") {
        if !response.start_line.starts_with("HTTP/1.1 200 ") {
            continue;
        }
        let path = request.start_line.split(' ').nth(1).unwrap();
        let stream_type =
            if path.contains("/msgapp/") { StreamType::MsgApp } else { StreamType::Message };
        let to = parse_id(path.rsplit('/').next().unwrap());
        let from = headers::get_id(&request.headers, &headers::RAFT_TO).unwrap();
        let (mut encoder, mut decoder) =
            (Encoder::new(stream_type), Decoder::new(stream_type, from, to));
        let (mut start, mut messages, mut encoded) = (0, Vec::new(), BytesMut::new());
        for (at, byte) in response.body.iter().enumerate() {
            decoder.feed(&[*byte], &mut messages).unwrap();
            if !decoder.is_between_messages() {
                continue;
            }
            if let Some(message) = messages.pop() {
                assert_eq!((message.from(), message.to()), (from, to));
                encoder.encode(&message, &mut encoded);
                let original = &response.body[start..=at];
                assert_eq!(encoded.split(), original, "{message:?}");
                match stream_type {
                    StreamType::MsgApp => appends += 1,
                    StreamType::Message => others += 1,
                }
                compact_appends +=
                    usize::from(stream_type == StreamType::MsgApp && original.first() == Some(&1));
            }
            start = at + 1;
        }
        assert!(messages.is_empty());
    }
    assert!(
        appends >= 10 && compact_appends >= 5 && others >= 100,
        "{appends} {compact_appends} {others}"
    );
}

#[test]
fn requests_of_etcd_are_accepted() {
    let captures = Captures::unpack();
    let all = captures.exchanges("");
    let raft = all.iter().filter(|(request, _)| request.start_line.contains(" /raft"));
    let with_headers = raft.filter(|(request, _)| !request.start_line.contains("/raft/probing"));
    let mut checked = 0;
    for (request, _) in with_headers {
        let cluster = headers::get_id(&request.headers, &headers::CLUSTER_ID).unwrap();
        assert_eq!(
            headers::check_compatibility(&request.headers, cluster),
            Ok(()),
            "{}",
            request.start_line
        );
        assert_eq!(headers::peer_urls(&request.headers).len(), 1);
        assert!(headers::get_id(&request.headers, &headers::SERVER_FROM).is_some());
        checked += 1;
    }
    assert!(checked >= 10, "{checked}");
    for (request, response) in captures.exchanges("POST /raft HTTP") {
        let message = Message::decode(&request.body[..]).unwrap();
        assert_eq!(Some(message.from()), headers::get_id(&request.headers, &headers::SERVER_FROM));
        assert_eq!(message.encode_to_vec(), request.body);
        assert!(response.start_line.starts_with("HTTP/1.1 204"));
    }
    let snapshots = captures.exchanges("POST /raft/snapshot ");
    let [(snapshot, _)] = &snapshots[..] else { panic!("{} snapshots", snapshots.len()) };
    let mut body = BytesMut::from(&snapshot.body[..]);
    let message = decode_snapshot_message(&mut body).unwrap().unwrap();
    assert_eq!(message.r#type, Some(MessageType::MsgSnap as i32));
    assert!(message.snapshot.unwrap().metadata.unwrap().index() > 0);
    // The db file follows.
    assert_eq!(body[16..20], 0xED0C_DAED_u32.to_le_bytes());
}
