//! Tests of the streams' wire format, in both directions.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use pintle_node::{Bootstrap, OutgoingStream, PeerTransport as _};
use pintle_proto::Message as _;
use pintle_proto::raftpb::{Entry, Message, MessageType};
use pintle_testkit::TempDir;
use tokio::time::Instant;

use crate::fake_member::{CLOSE, FakeMember};
use crate::http_api::peer_headers;
use crate::member::{
    Member, SHORT_TIMEOUT, Settings, TEST_TIMEOUT, TOKEN, bind_free_port, runtime, wait_until,
};

/// A member in a cluster with two fake members.
struct FakeCluster {
    member: Member,
    fakes: Vec<FakeMember>,
    /// Member ids of the fakes.
    ids: Vec<u64>,
}

impl FakeCluster {
    fn new() -> Self {
        Self::with(Settings::default())
    }

    fn with(settings: Settings) -> Self {
        let (socket, url) = bind_free_port();
        let fakes = vec![FakeMember::start(), FakeMember::start()];
        let urls = [url.clone(), fakes[0].url.clone(), fakes[1].url.clone()];
        let numbered = urls.iter().enumerate();
        let names_and_urls = numbered.map(|(number, url)| (format!("m{number}"), [url.clone()]));
        let bootstrap = Bootstrap::with_new(names_and_urls, TOKEN);
        let Bootstrap::New { members } = &bootstrap else {
            panic!("the bootstrap is for a new cluster")
        };
        let id = |name: &str| {
            let mut all = members.iter();
            all.find(|member| member.name == name)
                .map(|member| member.id.0)
                .expect("the member is in the list")
        };
        let ids = vec![id("m1"), id("m2")];
        let member = Member::start_with(
            "m0",
            socket,
            &url,
            Some(bootstrap),
            TempDir::new("member"),
            settings,
        );
        Self { member, fakes, ids }
    }

    fn heartbeat(&self, number: usize, term: u64) -> Message {
        Message {
            r#type: Some(MessageType::MsgHeartbeat as i32),
            to: Some(self.member.node().member_id()),
            from: Some(self.ids[number]),
            term: Some(term),
            commit: Some(0),
            ..Default::default()
        }
    }

    /// Makes the member follow the first fake as leader of the term.
    fn make_leader(&self, term: u64) {
        wait_until("a stream", || self.fakes[0].has_stream("message"));
        wait_until("the member to follow the leader", || {
            self.fakes[0].send_message(&self.heartbeat(0, term));
            self.member.node().header().raft_term == term
                && self.member.node().status().has_leader()
        });
    }
}

/// Reads the chunks of a stream that it has requested from the member.
struct StreamClient(TcpStream);

impl StreamClient {
    fn dial(member: &Member, stream_type: &str, id: u64) -> Self {
        Self::dial_with(member, stream_type, id, &[])
    }

    fn dial_with(member: &Member, stream_type: &str, id: u64, extra: &[(&str, &str)]) -> Self {
        let mut stream = TcpStream::connect(member.address()).expect("the member is listening");
        stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("the timeout can be set");
        let mut head = format!("GET /raft/stream/{stream_type}/{id:x} HTTP/1.1\r\nHost: m\r\n");
        for (name, value) in peer_headers(member.node()) {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        for (name, value) in extra {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        stream.write_all(format!("{head}\r\n").as_bytes()).expect("the write succeeds");
        let mut client = Self(stream);
        let head = client.head();
        assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{head}");
        assert!(head.contains("x-server-version: 3.7.1\r\n"), "{head}");
        assert!(head.contains("transfer-encoding: chunked\r\n"), "{head}");
        client
    }

    fn line(&mut self) -> String {
        let mut line = Vec::new();
        while !line.ends_with(b"\r\n") {
            let mut byte = [0];
            self.0.read_exact(&mut byte).expect("the stream continues");
            line.push(byte[0]);
        }
        String::from_utf8(line).expect("the line is UTF-8")
    }

    fn head(&mut self) -> String {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push_str(&self.line());
        }
        head
    }

    fn chunk(&mut self) -> Vec<u8> {
        let line = self.line();
        let len =
            usize::from_str_radix(line.trim_end(), 16).expect("the chunk starts with its length");
        let mut chunk = vec![0; len + 2];
        self.0.read_exact(&mut chunk).expect("the stream continues");
        chunk.truncate(len);
        chunk
    }

    /// Returns the messages of the next chunk.
    fn messages(&mut self) -> Vec<Message> {
        let chunk = self.chunk();
        let (mut rest, mut messages) = (&chunk[..], Vec::new());
        while let Some((len, rest_of_chunk)) = rest.split_first_chunk::<8>() {
            let (message, next) = rest_of_chunk.split_at(u64::from_be_bytes(*len) as usize);
            messages.push(Message::decode(message).expect("the message is valid"));
            rest = next;
        }
        messages
    }
}

#[test]
fn requests_for_streams_have_the_headers_of_etcd() {
    let cluster = FakeCluster::new();
    let node = cluster.member.node();
    let member_id = format!("{:x}", node.member_id());
    for (fake, id) in cluster.fakes.iter().zip(&cluster.ids) {
        wait_until("both streams", || fake.has_stream("message") && fake.has_stream("msgapp"));
        for stream_type in ["message", "msgapp"] {
            let requests = fake.requests(&format!("GET /raft/stream/{stream_type}/"));
            let request = requests.first().expect("a stream was requested");
            assert_eq!(request.request, format!("GET /raft/stream/{stream_type}/{member_id}"));
            let expected = [
                ("x-server-from", member_id.clone()),
                ("x-server-version", "3.7.1".to_owned()),
                ("x-min-cluster-version", "3.0.0".to_owned()),
                ("x-etcd-cluster-id", format!("{:x}", node.cluster_id())),
                ("x-raft-to", format!("{id:x}")),
                ("x-peerurls", cluster.member.url.clone()),
                ("host", fake.url.trim_start_matches("http://").to_owned()),
            ];
            for (name, value) in expected {
                assert_eq!(request.headers.get(name), Some(&value), "{name}");
            }
            assert!(request.body.is_empty());
        }
    }
}

#[test]
fn the_last_request_for_a_stream_shows_whether_a_member_runs_etcd() {
    let cluster = FakeCluster::new();
    let (member, id) = (&cluster.member, cluster.ids[0]);
    assert!(!member.transport().runs_etcd(id));
    for extra in [&[][..], &[("X-Pintle-Process", "1")], &[]] {
        StreamClient::dial_with(member, "message", id, extra);
        assert_eq!(member.transport().runs_etcd(id), extra.is_empty());
    }
}

#[test]
fn responses_are_posted_until_a_stream_is_connected() {
    let cluster = FakeCluster::new();
    cluster.make_leader(7);
    let is_response = |message: &Message, term: u64| {
        message.r#type == Some(MessageType::MsgHeartbeatResp as i32)
            && (message.term(), message.to()) == (term, cluster.ids[0])
    };
    let is_posted =
        |term| cluster.fakes[0].posted_messages().iter().any(|it| is_response(it, term));
    wait_until("a posted response", || is_posted(7));
    let posted = cluster.fakes[0].requests("POST /raft");
    let headers = &posted.first().expect("a message was posted").headers;
    let content_type = headers.get("content-type").map(String::as_str);
    assert_eq!(content_type, Some("application/protobuf"));
    assert_eq!(headers.get("x-peerurls"), Some(&cluster.member.url));

    let mut stream = StreamClient::dial(&cluster.member, "message", cluster.ids[0]);
    // The term tells these responses from earlier ones that are still being posted.
    for _ in 0..6 {
        assert!(cluster.fakes[0].send_message(&cluster.heartbeat(0, 8)), "the stream is open");
        wait_until("a response", || stream.messages().iter().any(|it| is_response(it, 8)));
    }
    // Idle streams send heartbeats.
    let mut idle_stream = StreamClient::dial(&cluster.member, "message", cluster.ids[1]);
    let mut msgapp_stream = StreamClient::dial(&cluster.member, "msgapp", cluster.ids[0]);
    let heartbeats = idle_stream.messages();
    let [heartbeat] = &heartbeats[..] else { panic!("{heartbeats:?}") };
    assert_eq!(heartbeat.r#type, Some(MessageType::MsgHeartbeat as i32));
    assert_eq!((heartbeat.from(), heartbeat.to()), (0, 0));
    assert_eq!(msgapp_stream.chunk(), [0]);
    assert!(!is_posted(8), "no more messages are posted");

    // A new stream replaces the old one of the same type.
    let mut new_stream = StreamClient::dial(&cluster.member, "message", cluster.ids[0]);
    let mut rest = Vec::new();
    stream.0.read_to_end(&mut rest).expect("the connection is closed");
    assert!(!new_stream.chunk().is_empty());
}

#[test]
fn appends_in_the_compact_format_are_acknowledged() {
    let cluster = FakeCluster::new();
    cluster.make_leader(7);
    let mut stream = StreamClient::dial(&cluster.member, "message", cluster.ids[0]);
    wait_until("a stream", || cluster.fakes[0].has_stream("msgapp"));
    // The log of a new cluster has three entries of term 1.
    let entry = |index: u64| Entry { term: Some(7), index: Some(index), ..Default::default() };
    let full_message = Message {
        r#type: Some(MessageType::MsgApp as i32),
        to: Some(cluster.member.node().member_id()),
        from: Some(cluster.ids[0]),
        term: Some(7),
        log_term: Some(1),
        index: Some(3),
        entries: vec![entry(4)],
        commit: Some(3),
        ..Default::default()
    };
    let with_length = |bytes: Vec<u8>| [&(bytes.len() as u64).to_be_bytes()[..], &bytes].concat();
    let full_message = [&[2][..], &with_length(full_message.encode_to_vec())].concat();
    // Two more entries and the commit index. The bytes are sent in two parts, split within a
    // number.
    let compact_message = [
        &[0, 1][..],
        &2_u64.to_be_bytes(),
        &with_length(entry(5).encode_to_vec()),
        &with_length(entry(6).encode_to_vec()),
        &5_u64.to_be_bytes(),
    ]
    .concat();
    let all = [full_message, compact_message].concat();
    let (first_part, second_part) = all.split_at(all.len() - 20);
    assert!(
        cluster.fakes[0].send_bytes("msgapp", first_part)
            && cluster.fakes[0].send_bytes("msgapp", second_part)
    );
    let mut acknowledged_index = 0;
    while acknowledged_index < 6 {
        for message in stream.messages() {
            let is_response = message.r#type == Some(MessageType::MsgAppResp as i32);
            if is_response && message.to() == cluster.ids[0] {
                assert!(!message.reject(), "{message:?}");
                acknowledged_index = message.index();
            }
        }
    }
    wait_until("the committed entries", || {
        cluster.member.node().status().response().raft_applied_index == 5
    });
}

#[test]
fn a_closed_or_malformed_stream_is_connected_again() {
    let cluster = FakeCluster::new();
    let fake = &cluster.fakes[0];
    let dial_count =
        |stream_type: &str| fake.requests(&format!("GET /raft/stream/{stream_type}/")).len();
    let transport = cluster.member.transport();
    wait_until("both streams", || fake.has_stream("message") && fake.has_stream("msgapp"));
    wait_until("an active stream", || transport.active_for(cluster.ids[0]).is_some());

    let before = dial_count("message");
    fake.close_stream("message");
    wait_until("a new stream", || dial_count("message") > before && fake.has_stream("message"));
    let before = dial_count("msgapp");
    assert!(fake.send_bytes("msgapp", &[9]), "the stream is open");
    wait_until("a new stream", || dial_count("msgapp") > before && fake.has_stream("msgapp"));
    let before = dial_count("message");
    assert!(fake.send_bytes("message", &[0xff; 8]), "the stream is open");
    wait_until("a new stream", || dial_count("message") > before && fake.has_stream("message"));

    // If the streams are refused, the member keeps trying and regards the peer as inactive.
    let refused = "HTTP/1.1 412 Precondition Failed\r\nX-Server-Version: 3.7.1\r\n\
                   Content-Length: 20\r\n\r\ncluster ID mismatch\n";
    fake.set_response("GET /raft/stream/", refused);
    fake.close_stream("message");
    fake.close_stream("msgapp");
    wait_until("no active stream", || transport.active_for(cluster.ids[0]).is_none());
    let before = dial_count("message");
    wait_until("more attempts", || dial_count("message") > before + 3);
    fake.set_response("GET /raft/stream/", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n");
    let before = dial_count("message");
    wait_until("more attempts", || dial_count("message") > before + 3);
    assert!(
        transport.active_for(cluster.ids[0]).is_none(),
        "responses without a version are refused"
    );
    fake.reset_response("GET /raft/stream/");
    wait_until("an active stream", || transport.active_for(cluster.ids[0]).is_some());
}

#[test]
fn a_missed_heartbeat_is_noticed_before_the_streams_end() {
    let cluster = FakeCluster::new();
    let (fake, id, transport) = (&cluster.fakes[0], cluster.ids[0], cluster.member.transport());
    wait_until("a missed heartbeat", || transport.has_missed_heartbeat(id));
    assert!(transport.active_for(id).is_some());
    wait_until("a heartbeat", || {
        assert!(fake.send_bytes("msgapp", &[0]), "the stream is open");
        !transport.has_missed_heartbeat(id)
    });
    assert_eq!(fake.requests("GET /raft/stream/msgapp/").len(), 1, "the stream is the first one");
}

#[test]
fn a_stream_without_heartbeats_is_replaced_after_the_read_timeout() {
    let started = Instant::now();
    let cluster = FakeCluster::with(Settings::with_short_timeout());
    let fake = &cluster.fakes[0];
    wait_until("both streams", || fake.has_stream("message") && fake.has_stream("msgapp"));
    let dial_count =
        |stream_type: &str| fake.requests(&format!("GET /raft/stream/{stream_type}/")).len();
    wait_until("a new stream", || {
        assert!(fake.send_bytes("msgapp", &[0]), "the other stream is open");
        dial_count("message") > 1
    });
    assert!(started.elapsed() >= SHORT_TIMEOUT, "{:?}", started.elapsed());
    assert_eq!(dial_count("msgapp"), 1);
}

#[test]
fn a_proposal_on_a_stream_that_was_silent_is_not_lost() {
    let cluster = FakeCluster::with(Settings::with_short_timeout());
    let (leader, follower) = (&cluster.fakes[0], &cluster.fakes[1]);
    wait_until("a stream", || follower.has_stream("message"));
    let send_late = follower.keep_stream();
    wait_until("a new stream", || follower.has_stream("message"));
    cluster.make_leader(5);
    let entries = vec![Entry { data: Some("late".into()), ..Entry::default() }];
    let r#type = Some(MessageType::MsgProp as i32);
    send_late(&cluster.heartbeat(1, 9));
    send_late(&Message { r#type, term: None, entries, ..cluster.heartbeat(1, 0) });
    wait_until("the proposal at the leader", || {
        leader.send_message(&cluster.heartbeat(0, 5));
        let mut entries = leader.posted_messages().into_iter().flat_map(|message| message.entries);
        entries.any(|entry| entry.data() == b"late")
    });
    assert_eq!(cluster.member.node().header().raft_term, 5, "other late messages are dropped");
}

#[test]
fn a_proposal_is_not_posted_again_after_its_connection_has_broken() {
    let cluster = FakeCluster::new();
    let (leader, follower) = (&cluster.fakes[0], &cluster.fakes[1]);
    wait_until("a stream", || follower.has_stream("message"));
    cluster.make_leader(5);
    let count_posts = |data: &str| {
        let entries = leader.posted_messages().into_iter().flat_map(|message| message.entries);
        entries.filter(|entry| entry.data() == data.as_bytes()).count()
    };
    let forward = |data: String| {
        let entries = vec![Entry { data: Some(data.clone().into()), ..Entry::default() }];
        let r#type = Some(MessageType::MsgProp as i32);
        follower.send_message(&Message { r#type, term: None, entries, ..cluster.heartbeat(1, 0) });
        wait_until("the proposal at the leader", || {
            leader.send_message(&cluster.heartbeat(0, 5));
            count_posts(&data) > 0
        });
    };
    // Each round leaves idle connections, of which one then breaks.
    for round in 0..10 {
        leader.reset_response("POST /raft");
        (0..4).for_each(|number| forward(format!("answered {round} {number}")));
        leader.set_response("POST /raft", CLOSE);
        forward(format!("unanswered {round}"));
    }
    forward("last".to_owned());
    (0..10).for_each(|round| assert_eq!(count_posts(&format!("unanswered {round}")), 1));
}

#[test]
fn a_proposal_with_a_fence_goes_only_to_a_stream_whose_reader_checks_it() {
    let cluster = FakeCluster::new();
    let (fake, id, transport) = (&cluster.fakes[0], cluster.ids[0], cluster.member.transport());
    wait_until("a stream", || fake.has_stream("message"));
    let send_both = || {
        let r#type = Some(MessageType::MsgProp as i32);
        let proposal = |term| Message { r#type, to: Some(id), term, ..Message::default() };
        transport.send(&mut vec![proposal(Some(5)), proposal(None)]);
    };
    let proposal_terms = |messages: Vec<Message>| -> Vec<u64> {
        let proposals = messages.iter().filter(|it| it.r#type() == MessageType::MsgProp);
        proposals.map(Message::term).collect()
    };
    send_both();
    wait_until("a post", || !proposal_terms(fake.posted_messages()).is_empty());
    let (process, fence) = (("X-Pintle-Process", "7"), ("X-Pintle-Fence", "1"));
    for (headers, kind, expected) in [
        (&[][..], OutgoingStream::ToEtcd, &[5, 0][..]),
        (&[process], OutgoingStream::WithoutFence, &[0]),
        (&[process, fence], OutgoingStream::ToPintle, &[5, 0]),
    ] {
        let mut stream = StreamClient::dial_with(&cluster.member, "message", id, headers);
        assert_eq!(transport.stream_to(id), kind);
        send_both();
        let mut terms = Vec::new();
        while terms.last() != Some(&0) {
            terms.extend(proposal_terms(stream.messages()));
        }
        assert_eq!(terms, expected, "{kind:?}");
    }
    assert_eq!(proposal_terms(fake.posted_messages()), [0]);
}

#[test]
fn a_stream_that_is_not_read_is_closed_after_the_write_timeout() {
    let cluster = FakeCluster::with(Settings::with_short_timeout());
    let fake = &cluster.fakes[0];
    wait_until("a stream", || fake.has_stream("message"));
    let started = Instant::now();
    let blocked_stream = StreamClient::dial(&cluster.member, "message", cluster.ids[0]);
    let large = Message {
        r#type: Some(MessageType::MsgHeartbeat as i32),
        to: Some(cluster.ids[0]),
        context: Some(vec![0; 1 << 20].into()),
        ..Default::default()
    };
    // More than all buffers of the connection can hold.
    cluster.member.transport().send(&mut vec![large; 64]);
    // When the stream is closed, messages are posted.
    let small = Message { index: Some(4242), to: Some(cluster.ids[0]), ..Default::default() };
    wait_until("a posted message", || {
        cluster.member.transport().send(&mut vec![small.clone()]);
        fake.posted_messages().iter().any(|posted| posted.index() == 4242)
    });
    assert!(started.elapsed() >= SHORT_TIMEOUT, "{:?}", started.elapsed());
    drop(blocked_stream);
}

#[test]
fn a_member_stops_if_one_other_has_removed_it_even_if_its_leader_has_not() {
    let cluster = FakeCluster::new();
    let failure = cluster.member.running().failure();
    cluster.make_leader(2);
    let forced = &cluster.fakes[1];
    wait_until("a stream", || forced.has_stream("message"));
    let gone_response = "HTTP/1.1 410 Gone\r\nX-Server-Version: 3.7.1\r\n\
                Content-Length: 15\r\n\r\nremoved member\n";
    forced.set_response("GET /raft/stream/", gone_response);
    forced.close_stream("message");
    wait_until("the member to stop", || failure.borrow().is_some());
    assert!(matches!(failure.borrow().as_deref(), Some(pintle_node::Fatal::Removed)));
}

#[test]
fn a_renewal_without_a_response_is_repeated_on_a_new_connection() {
    let cluster = FakeCluster::new();
    let (leader, request) = (&cluster.fakes[0], "POST /pintle/leases");
    leader.set_response(request, "");
    wait_until("a stream", || leader.has_stream("message"));
    let renewal = cluster.member.transport().renew_lease(cluster.ids[0], 7);
    let renewal = std::thread::spawn(|| runtime().block_on(renewal));
    wait_until("a second request", || leader.requests(request).len() == 2);
    assert_eq!(leader.requests(request)[1].body, 7_i64.to_be_bytes());
    drop(cluster);
    assert!(renewal.join().expect("the thread does not panic").is_err());
}
