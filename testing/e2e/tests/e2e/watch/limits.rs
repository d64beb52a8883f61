//! The limits on watches, which etcd does not have.

use std::fs::File;
use std::io::Write as _;
use std::process::{Command, Stdio};

use pintle_e2e::{Client, GrpcClient, Member, Server, TempDir, wait_until};
use pintle_proto::authpb::Permission;
use pintle_proto::etcdserverpb::{self as pb, WatchCreateRequest};
use pintle_proto::rpc;
use pintle_proto::v3electionpb::{CampaignRequest, LeaderRequest, LeaderResponse};
use pintle_proto::v3lockpb::LockRequest;

use super::{WatchStream, on_key};
use crate::gateway::http::{Connection, HttpRequest};
use crate::gateway::streams::Stream;
use crate::gateway::websocket::{TEXT, WebSocket};
use crate::timing::{ETCDCTL_TIMEOUTS, TIMEOUT};

const STREAM_WEIGHT: u64 = 8;
const RESOURCE_EXHAUSTED: u32 = 8;
const REFUSAL: &str = "etcdserver: too many watches: client ";

/// A member on which a client has room for one stream with two watches.
struct LimitedMember {
    client: Client,
    member: Member,
    temp_dir: TempDir,
}

impl LimitedMember {
    fn start(flags: &[&str]) -> Self {
        let temp_dir = TempDir::new("watch-limits");
        let own = ["--unsafe-no-fsync", "--bcrypt-cost=4", "--max-watches-per-client=10"];
        let member = Member::start(&Server::pintle(), temp_dir.path(), &[&own, flags].concat());
        let member = member.unwrap();
        Self { client: Client::connect(&member).unwrap(), member, temp_dir }
    }

    fn metric(&self, name: &str) -> u64 {
        let (_, page) = self.member.get("/metrics").unwrap();
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.expect(name)
    }

    fn weight(&self) -> u64 {
        self.metric("pintle_server_watch_weight")
    }

    fn wait_for_weight(&self, weight: u64) {
        let reached = wait_until(TIMEOUT, || (self.weight() == weight).then_some(()));
        assert!(reached.is_some(), "the weight is {}, not {weight}", self.weight());
    }
}

fn put(key: &'static str) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: "v".into(), ..Default::default() }
}

#[test]
fn a_watch_beyond_the_limit_is_refused_and_the_others_continue() {
    let limited = LimitedMember::start(&[]);
    limited.client.block_on(async |grpc| {
        let mut stream = WatchStream::open(grpc).await;
        assert!(stream.create(on_key(&"x".repeat(600))).await.canceled, "it weighs 3");
        for key in ["a", "b"] {
            assert!(!stream.create(on_key(key)).await.canceled);
        }
        let refused = stream.create(on_key("c")).await;
        assert!(refused.canceled && refused.watch_id == -1, "{refused:?}");
        let reason = refused.cancel_reason;
        assert!(reason.starts_with(REFUSAL) && reason.contains("-per-client=10"), "{reason}");
        let status = WatchStream::open(grpc).await.try_receive().await.unwrap_err();
        assert_eq!((status.code, status.message), (RESOURCE_EXHAUSTED, reason));
        grpc.call(&put("a")).await.unwrap();
        assert_eq!(stream.next().await.events.len(), 1);
        stream.cancel(0);
        assert!(!stream.create(on_key("c")).await.canceled);
    });
    assert_eq!(limited.metric("pintle_server_watches_refused_total"), 3);
    let warnings = limited.member.log().matches("refused a watch").count();
    assert!((1..3).contains(&warnings), "{}", limited.member.log_tail());
}

#[test]
fn a_limit_of_zero_refuses_nothing() {
    let limited = LimitedMember::start(&["--max-watches-per-client=0", "--max-watches=0"]);
    limited.client.block_on(async |grpc| {
        let mut stream = WatchStream::open(grpc).await;
        assert!(!stream.create(on_key(&"x".repeat(1 << 20))).await.canceled);
    });
}

#[test]
fn invalid_and_compacted_watches_do_not_count() {
    let limited = LimitedMember::start(&[]);
    limited.client.block_on(async |grpc| {
        for _ in 0..3 {
            grpc.call(&put("a")).await.unwrap();
        }
        grpc.call(&pb::CompactionRequest { revision: 4, physical: true }).await.unwrap();
        let mut stream = WatchStream::open(grpc).await;
        let old = |watch_id| WatchCreateRequest { start_revision: 2, watch_id, ..on_key("a") };
        for watch_id in 1..=200 {
            assert!(!stream.create(old(watch_id)).await.canceled);
            assert_eq!(stream.next().await.compact_revision, 4);
        }
        assert!(stream.create(old(200)).await.cancel_reason.contains("duplicate"));
        stream.cancel(200);
        assert!(stream.next().await.canceled);
        assert!(
            stream.create(WatchCreateRequest { start_revision: -1, ..old(200) }).await.canceled
        );
        assert_eq!(limited.weight(), STREAM_WEIGHT);
    });
}

/// Adds `root` and users who may read the key `a`, and enables auth. Returns their tokens.
fn enable_auth(client: &Client) -> [String; 3] {
    let names = ["root", "alice", "bob"];
    for name in names {
        let (user, password) = (name.to_owned(), name.to_owned());
        client
            .call(&pb::AuthUserAddRequest { name: user, password, ..Default::default() })
            .unwrap();
        client.call(&pb::AuthRoleAddRequest { name: name.into() }).unwrap();
        let perm = Some(Permission { key: "a".into(), ..Permission::default() });
        client.call(&pb::AuthRoleGrantPermissionRequest { name: name.into(), perm }).unwrap();
        client
            .call(&pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() })
            .unwrap();
    }
    client.call(&pb::AuthEnableRequest {}).unwrap();
    let request = |name: &str| pb::AuthenticateRequest { name: name.into(), password: name.into() };
    names.map(|name| client.call(&request(name)).unwrap().token)
}

#[test]
fn each_user_has_a_limit_until_the_member_is_full() {
    let limited = LimitedMember::start(&["--max-watches=19"]);
    let tokens = enable_auth(&limited.client);
    limited.client.block_on(async |grpc| {
        let [root, alice, bob] = tokens.map(|token| grpc.clone().with_token(&token));
        let fill = async |user: &GrpcClient, count, text: &str| {
            let mut stream = WatchStream::open(user).await;
            for _ in 0..count {
                assert!(!stream.create(on_key("a")).await.canceled);
            }
            let reason = stream.create(on_key("a")).await.cancel_reason;
            assert!(reason.contains(text), "{reason}");
            stream
        };
        let mut of_alice = fill(&alice, 2, "client user:alice has reached").await;
        let mut of_bob = fill(&bob, 1, "this member has reached --max-watches=19").await;
        root.call(&pb::AuthRoleDeleteRequest { role: "alice".into() }).await.unwrap();
        root.call(&put("a")).await.unwrap();
        for _ in 0..2 {
            assert!(of_alice.next().await.cancel_reason.ends_with("permission denied"));
        }
        assert!(!of_bob.create(on_key("a")).await.canceled);
        assert_eq!(limited.weight(), 2 * STREAM_WEIGHT + 2);
    });
}

#[test]
fn watches_of_each_transport_count_until_it_closes() {
    let limited = LimitedMember::start(&["--enable-v2"]);
    let address = limited.member.address();
    let create = r#"{"create_request":{"key":"YQ=="}}"#;
    let json = HttpRequest::new("/v3/watch", create);
    let v2 = HttpRequest::new("/v2/keys/a?wait=true", "").method("GET");
    let check = |open: Box<dyn std::any::Any>| {
        limited.wait_for_weight(STREAM_WEIGHT + 1);
        for request in [&json, &v2] {
            let reply = Connection::new(address).send(request);
            assert!(reply.status >= 400 && reply.text().contains(REFUSAL), "{reply:?}");
        }
        drop(open);
        limited.wait_for_weight(0);
    };
    check(Box::new(Stream::open(address, &json)));
    check(Box::new(Stream::open(address, &v2)));
    let mut socket = WebSocket::connect(address, "/v3/watch", "");
    socket.send(TEXT, create.as_bytes());
    check(Box::new(socket));
    let client = Client::connect(&limited.member).unwrap();
    let stream = client.block_on(async |grpc| {
        let mut stream = WatchStream::open(grpc).await;
        stream.create(on_key("a")).await;
        stream
    });
    check(Box::new((client, stream)));
}

#[test]
fn locks_and_elections_are_refused_before_they_write_a_key() {
    let limited = LimitedMember::start(&[]);
    limited.client.block_on(async |grpc| {
        let lock = LockRequest { name: "lock".into(), lease: 0 };
        let campaign = CampaignRequest { name: "election".into(), ..Default::default() };
        grpc.call(&campaign).await.unwrap();
        let mut observer = grpc.open(rpc::OBSERVE.path).await.unwrap();
        observer.send_last(&LeaderRequest { name: campaign.name.clone() }).unwrap();
        observer.next::<LeaderResponse>().await.unwrap();
        assert_eq!(limited.weight(), STREAM_WEIGHT + 1);
        assert_eq!(grpc.call(&lock).await.unwrap_err().code, RESOURCE_EXHAUSTED);
        assert_eq!(grpc.call(&campaign).await.unwrap_err().code, RESOURCE_EXHAUSTED);
        assert_eq!(grpc.call(&pintle_e2e::all_keys(0)).await.unwrap().count, 1);
        observer.cancel();
        // The member has handled the cancellation when it answers a later call.
        grpc.call(&put("a")).await.unwrap();
        grpc.call(&lock).await.unwrap();
    });
    assert_eq!(limited.weight(), 0, "a lock that is held does not count");
}

#[test]
#[ignore = "needs etcd"]
fn the_go_client_shows_the_reason_and_keeps_its_other_watches() {
    let limited = LimitedMember::start(&[]);
    let etcdctl = |argument| {
        let mut command = Command::new(pintle_e2e::etcd_binary("etcdctl"));
        command.env_clear().args(["--endpoints", &limited.member.endpoint()]);
        command.args(ETCDCTL_TIMEOUTS).args(["watch", argument]);
        command
    };
    let path = limited.temp_dir.path().join("output");
    let output = File::create(&path).unwrap();
    let wait_for = |text| {
        let printed = || std::fs::read_to_string(&path).unwrap();
        let found = wait_until(TIMEOUT, || printed().contains(text).then_some(()));
        assert!(found.is_some(), "{}", printed());
    };
    // It ends when its input is closed, also if this test fails.
    let mut command = etcdctl("--interactive");
    command.stdin(Stdio::piped()).stdout(output.try_clone().unwrap()).stderr(output);
    let mut watching = command.spawn().unwrap();
    watching.stdin.as_ref().unwrap().write_all(b"watch a\nwatch b\nwatch c\n").unwrap();
    wait_for(REFUSAL);
    limited.client.call(&put("b")).unwrap();
    wait_for("PUT\nb\nv\n");
    let second = pintle_e2e::run(&mut etcdctl("a"), "", limited.temp_dir.path()).unwrap();
    assert!(second.code != 0 && second.stderr.contains(REFUSAL), "{second:?}");
    watching.wait().unwrap();
}
