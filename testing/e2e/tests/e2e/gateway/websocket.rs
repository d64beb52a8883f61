//! WebSockets: messages are the same as in etcd, and misbehaving clients are disconnected.

use std::io::{BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use pintle_e2e::Server;
use serde_json::{Value, json};

use super::GatewayMember;
use super::http;

const HANDSHAKE: &str = "Connection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n\
                         Sec-WebSocket-Version: 13\r\n\
                         Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";

pub(crate) const TEXT: u8 = 1;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;

pub(crate) struct WebSocket {
    stream: BufReader<TcpStream>,
}

impl WebSocket {
    fn open(server: &GatewayMember, path: &str, headers: &str) -> Self {
        Self::connect(server.member.address(), path, headers)
    }

    pub(crate) fn connect(address: SocketAddr, path: &str, headers: &str) -> Self {
        let mut stream = http::connect(address);
        let head = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{HANDSHAKE}{headers}\r\n");
        stream.get_mut().write_all(head.as_bytes()).unwrap();
        let (reply, _) = http::read_head(&mut stream).expect("the response has a head");
        assert_eq!(reply.status, 101, "{reply:?}");
        assert_eq!(reply.header("sec-websocket-accept"), Some("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="));
        Self { stream }
    }

    pub(crate) fn send(&mut self, opcode: u8, payload: &[u8]) {
        self.send_frame(0x80 | opcode, payload);
    }

    /// Sends a frame with this first byte.
    fn send_frame(&mut self, first: u8, payload: &[u8]) {
        const MASK: [u8; 4] = [1, 2, 3, 4];
        let mut frame = vec![first];
        match payload.len() {
            len @ 0..126 => frame.push(0x80 | len as u8),
            len @ 126..0x1_0000 => {
                frame.push(0x80 | 126);
                frame.extend((len as u16).to_be_bytes());
            }
            len => {
                frame.push(0x80 | 127);
                frame.extend((len as u64).to_be_bytes());
            }
        }
        frame.extend(MASK);
        frame.extend(payload.iter().zip(MASK.iter().cycle()).map(|(byte, mask)| byte ^ mask));
        // The server may have closed the connection.
        let _ = self.stream.get_mut().write_all(&frame);
    }

    /// Returns opcode and payload of the next frame, or `None` at the end.
    fn receive(&mut self) -> Option<(u8, Vec<u8>)> {
        let mut head = [0; 2];
        self.stream.read_exact(&mut head).ok()?;
        let len = match head[1] {
            126 => {
                let mut len = [0; 2];
                self.stream.read_exact(&mut len).ok()?;
                usize::from(u16::from_be_bytes(len))
            }
            127 => {
                let mut len = [0; 8];
                self.stream.read_exact(&mut len).ok()?;
                u64::from_be_bytes(len) as usize
            }
            len => usize::from(len),
        };
        let mut payload = vec![0; len];
        self.stream.read_exact(&mut payload).ok()?;
        Some((head[0] & 15, payload))
    }

    /// Returns the next message, or `Null` at the end.
    fn message(&mut self) -> Value {
        match self.receive() {
            Some((TEXT, text)) => {
                let mut value = serde_json::from_slice(&text).expect("a message is JSON");
                http::normalize(&mut value);
                value
            }
            Some((CLOSE, _)) | None => Value::Null,
            Some((opcode, payload)) => json!([opcode, payload]),
        }
    }
}

#[test]
#[ignore = "needs etcd"]
fn websocket_messages_are_the_same() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let answers = [&pintle, &etcd].map(|server| {
        let mut server = GatewayMember::start(server);
        server.post("/v3/kv/put", r#"{"key":"YQ==","value":"YQ=="}"#);
        server.post("/v3/lease/grant", r#"{"ID":"77","TTL":"5000"}"#);
        let mut all = Vec::new();
        let mut run_exchange = |path: &str, headers: &str, messages: &[(u8, &str)], count| {
            let mut socket = WebSocket::open(&server, path, headers);
            messages.iter().for_each(|(opcode, text)| socket.send(*opcode, text.as_bytes()));
            all.push((0..count).map(|_| socket.message()).collect::<Vec<_>>());
            socket
        };
        let watch = r#"{"create_request":{"key":"YQ==","start_revision":"1"}}"#;
        run_exchange("/v3/watch", "", &[(TEXT, watch)], 2);
        let halves = [(TEXT, "{\"create_request\":"), (BINARY, "{\"key\":\"YQ==\"}}")];
        run_exchange("/v3/watch", "", &halves, 1);
        let mut idle = run_exchange("/v3/watch", "", &[(PING, "hello")], 1);
        idle.send(CLOSE, &[3, 0xe8]);
        assert_eq!(idle.receive(), Some((CLOSE, vec![3, 0xe8])));
        assert_eq!(idle.receive(), None);
        let twice = [(TEXT, r#"{"ID":"77"}{"ID":"78"}"#), (TEXT, r#"{"ID":77}"#)];
        run_exchange("/v3/lease/keepalive", "Cookie: a=b; token=abc\r\n", &twice, 3);
        run_exchange("/v3/lease/keepalive", "", &[(TEXT, "nonsense")], 1);
        run_exchange("/v3/nothing", "", &[], 2);
        run_exchange("/v3/kv/range?method=GET", "", &[(TEXT, "nonsense")], 2);
        all
    });
    assert_eq!(answers[0], answers[1]);
}

#[test]
#[ignore = "needs etcd"]
fn invalid_handshakes_get_the_same_answer() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let (ours, theirs) = (GatewayMember::start(&pintle), GatewayMember::start(&etcd));
    let good = format!("GET /v3/watch HTTP/1.1\r\nHost: localhost\r\n{HANDSHAKE}\r\n");
    for head in [
        good.replace("GET", "POST").replace("\r\n\r\n", "\r\nContent-Length: 0\r\n\r\n"),
        good.replace("Version: 13", "Version: 12"),
        good.replace("dGhl", "!!!!"),
        good.replace("dGhl", ""),
        good.replace("Upgrade: websocket", "Upgrade: something"),
        good.replace("GET", "OPTIONS"),
        good.replace("/v3/watch", "/version"),
        good.replace("/v3/watch", "/v3//watch"),
        good.replace(
            "Host: localhost\r\n",
            "Host: localhost\r\nSec-WebSocket-Protocol: Bearer, x\r\n",
        ),
        good.replace("Host: localhost\r\n", "Host: localhost\r\nSec-WebSocket-Protocol: chat\r\n"),
    ] {
        let [ours, theirs] = [&ours, &theirs].map(|server| {
            let mut stream = http::connect(server.member.address());
            stream.get_mut().write_all(head.as_bytes()).unwrap();
            let (reply, _) = http::read_head(&mut stream).expect(&head);
            let header = |name| reply.header(name).map(str::to_owned);
            (reply.status, header("sec-websocket-version"), header("sec-websocket-protocol"))
        });
        assert_eq!(ours, theirs, "{head}");
    }
}

#[test]
fn unary_calls_work_over_a_websocket() {
    let pintle = Server::pintle();
    let server = GatewayMember::start(&pintle);
    let mut socket = WebSocket::open(&server, "/v3/kv/put", "");
    // Two fragments, with a ping in between.
    socket.send_frame(TEXT, br#"{"key":"YQ==","#);
    socket.send(PING, b"?");
    socket.send_frame(0x80, br#""value":"YQ=="}"#);
    assert_eq!(socket.message(), json!([10, b"?"]));
    assert_eq!(socket.message()["header"]["revision"], "2");
    assert_eq!(socket.message(), Value::Null);
}

#[test]
fn protocol_violations_close_the_websocket() {
    let pintle = Server::pintle();
    let mut server = GatewayMember::start(&pintle);
    let large = vec![b' '; 12 << 20];
    let violations: [&dyn Fn(&mut WebSocket); 5] = [
        &|socket| socket.stream.get_mut().write_all(&[0x81, 2, b'{', b'}']).unwrap(),
        &|socket| socket.send_frame(0x83, b"{}"),
        &|socket| socket.send_frame(0xf1, b"{}"),
        &|socket| socket.send(TEXT, &large),
        &|socket| socket.send_frame(0x80, b"{}"),
    ];
    for violation in violations {
        let mut socket = WebSocket::open(&server, "/v3/watch", "");
        violation(&mut socket);
        while socket.message() != Value::Null {}
    }
    assert_eq!(server.post("/v3/kv/range", r#"{"key":"YQ=="}"#).status, 200);
}

#[test]
fn clients_that_do_not_read_use_bounded_memory() {
    let pintle = Server::pintle();
    let mut server = GatewayMember::start(&pintle);
    let mut sockets: Vec<_> = (0..20)
        .map(|_| {
            let mut socket = WebSocket::open(&server, "/v3/watch", "");
            socket.send(TEXT, br#"{"create_request":{"key":"YQ=="}}"#);
            assert_eq!(socket.message()["result"]["created"], true);
            socket
        })
        .collect();
    let before = resident_bytes(&server);
    let value = "AAAA".repeat(50_000);
    for _ in 0..150 {
        let body = format!(r#"{{"key":"YQ==","value":"{value}"}}"#);
        assert_eq!(server.post("/v3/kv/put", &body).status, 200);
    }
    // The events add up to 600 MB as JSON. Each client may have one message in memory, as event,
    // JSON and frame, and it may be as large as the limit.
    let growth = resident_bytes(&server).saturating_sub(before);
    assert!(growth < 350 << 20, "memory has grown by {growth} bytes");
    // A client that reads again gets all events.
    let mut seen = Vec::new();
    while seen.len() < 150 {
        let mut message = sockets[0].message();
        let events = message["result"]["events"].take();
        let events = events.as_array().expect("the message has events").clone();
        seen.extend(events.iter().map(|event| event["kv"]["mod_revision"].clone()));
    }
    assert_eq!(seen, (2..152).map(|revision| json!(revision.to_string())).collect::<Vec<_>>());
}

fn resident_bytes(server: &GatewayMember) -> u64 {
    let pid = server.member.pid().expect("the member is running");
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))
        .expect("the status has the resident memory");
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10
}

#[test]
fn a_stopping_member_closes_websockets() {
    let pintle = Server::pintle();
    let mut server = GatewayMember::start(&pintle);
    let _silent = WebSocket::open(&server, "/v3/kv/range", "");
    let mut watch = WebSocket::open(&server, "/v3/watch", "");
    watch.send(TEXT, br#"{"create_request":{"key":"YQ=="}}"#);
    watch.message();
    server.member.stop().unwrap();
    assert_eq!(watch.message()["error"]["code"], 14);
}
