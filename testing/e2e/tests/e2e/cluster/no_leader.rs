//! A member without a quorum returns the same code and message for each call as etcd, and after the
//! same time.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use pintle_e2e::{Cluster, GrpcClient, Server, Status};
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::downgrade_request::DowngradeAction;
use pintle_proto::etcdserverpb::{
    AlarmRequest, AuthDisableRequest, AuthEnableRequest, AuthRoleListRequest, AuthStatusRequest,
    AuthUserAddRequest, AuthUserListRequest, AuthenticateRequest, CompactionRequest,
    DefragmentRequest, DeleteRangeRequest, DowngradeRequest, HashKvRequest, HashRequest,
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, MemberAddRequest, MemberListRequest, MemberPromoteRequest,
    MemberRemoveRequest, MemberUpdateRequest, MoveLeaderRequest, PutRequest, RangeRequest,
    SnapshotRequest, StatusRequest, TxnRequest,
};
use pintle_proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use pintle_proto::v3lockpb::{LockRequest, UnlockRequest};
use pintle_proto::{Message, Rpc, rpc};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// The election timeout keeps the times below far apart. Calls that are answered at once wait for
/// no sync and no costly hash.
const FLAGS: [&str; 3] = ["--election-timeout=2500", "--unsafe-no-fsync", "--bcrypt-cost=4"];

/// Time limit of a server for requests without a deadline: 5 seconds and two election timeouts. In
/// etcd, reads that arrive while another one waits take up to twice as long.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Long enough to conclude that no answer comes.
const NO_ANSWER_LIMIT: Duration = Duration::from_secs(27);
/// Deadline of the calls that have one.
const DEADLINE: Duration = Duration::from_secs(5);
/// ID of a granted lease.
const LEASE: i64 = 77;

/// A request to a member.
#[derive(Debug, Clone)]
struct TestCall {
    name: String,
    kind: Kind,
}

#[derive(Debug, Clone)]
enum Kind {
    /// Path and message of a gRPC call.
    Grpc(&'static str, Bytes),
    /// A GET request over HTTP/1.1.
    Http,
}

/// Time until an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AnswerTime {
    AtOnce,
    AtDeadline,
    AfterRequestTimeout,
    Never,
}

impl AnswerTime {
    fn of(took: Duration) -> Self {
        if took < DEADLINE - Duration::from_millis(200) {
            Self::AtOnce
        } else if took < REQUEST_TIMEOUT - Duration::from_millis(200) {
            Self::AtDeadline
        } else {
            Self::AfterRequestTimeout
        }
    }
}

/// Compares pintle and etcd, each with one of three members left.
#[test]
#[ignore = "needs etcd"]
fn a_member_without_a_quorum_answers_like_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let (expected, actual) = std::thread::scope(|scope| {
        let expected = scope.spawn(|| answers_without_quorum(&etcd));
        let actual = answers_without_quorum(&pintle);
        (expected.join().expect("the run of etcd does not panic"), actual)
    });
    let mut differences = Vec::new();
    for (expected, actual) in expected.iter().zip(&actual) {
        if expected != actual {
            differences.push(format!("etcd   {expected}\npintle {actual}"));
        }
    }
    assert_eq!(expected.len(), actual.len());
    let count = differences.len();
    assert!(count == 0, "{count} answers differ\n{}", differences.join("\n"));
}

/// Returns the answers to all calls.
fn answers_without_quorum(server: &Server) -> Vec<String> {
    let mut cluster = Cluster::start("no-leader", &[server; 3], &FLAGS).unwrap();
    let leader = cluster.wait_for_leader().unwrap();
    let grant = LeaseGrantRequest { ttl: 600, id: LEASE };
    cluster.call(leader, &grant).unwrap();
    let survivor = (leader + 1) % 3;
    // The survivor has the lease after this read.
    cluster.call_until_ok(survivor, &pintle_e2e::all_keys(0)).unwrap();
    cluster.check_equal_hashes().unwrap();
    // etcd raises it some seconds after the start.
    let has_current_storage =
        || cluster.status(survivor).filter(|status| status.storage_version == "3.7.0");
    pintle_e2e::wait_until(Duration::from_secs(60), has_current_storage)
        .expect("the storage is current");
    let ids = [cluster.id(survivor).unwrap(), cluster.id(leader).unwrap()];
    for at in (0..3).filter(|at| *at != survivor) {
        cluster.kill(at).unwrap();
    }
    let has_no_leader = || cluster.status(survivor).filter(|status| status.leader == 0);
    pintle_e2e::wait_until(Duration::from_secs(60), has_no_leader)
        .expect("the member has no leader");
    let address = cluster.member(survivor).address();
    cluster.runtime().block_on(async {
        let grpc = GrpcClient::connect(address).await.unwrap();
        let mut tasks = JoinSet::new();
        for (at, test_call) in all_calls(ids).into_iter().enumerate() {
            for deadline in [None, Some(DEADLINE)] {
                let (grpc, test_call) = (grpc.clone(), test_call.clone());
                tasks.spawn(async move {
                    let answer = describe_answer(&grpc, address, &test_call, deadline).await;
                    (at, deadline.is_some(), answer)
                });
            }
        }
        let mut answers = tasks.join_all().await;
        answers.sort();
        answers.into_iter().map(|(_, _, answer)| answer).collect()
    })
}

async fn describe_answer(
    grpc: &GrpcClient,
    address: SocketAddr,
    test_call: &TestCall,
    deadline: Option<Duration>,
) -> String {
    let start = pintle_e2e::now();
    let pending = async {
        match &test_call.kind {
            Kind::Grpc(path, message) => match call(grpc, path, message, deadline).await {
                Ok(()) => "OK".to_owned(),
                Err(Status { code, message }) => format!("{code} {message}"),
            },
            Kind::Http => get(address, &test_call.name).await.unwrap(),
        }
    };
    let answer = tokio::time::timeout(NO_ANSWER_LIMIT, pending).await;
    let time =
        answer.as_ref().map_or(AnswerTime::Never, |_| AnswerTime::of(pintle_e2e::now() - start));
    // At the deadline, the message comes from the client.
    let answer = answer.ok().filter(|_| time != AnswerTime::AtDeadline).unwrap_or_default();
    let with = if deadline.is_some() { " with a deadline" } else { "" };
    format!("{}{with}: {time:?} {answer}", test_call.name)
}

/// Makes a call and reads its whole response.
async fn call(
    grpc: &GrpcClient,
    path: &str,
    message: &[u8],
    deadline: Option<Duration>,
) -> Result<(), Status> {
    let timeout = deadline.map(|deadline| format!("{}m", deadline.as_millis()));
    let timeout = timeout.as_deref().map(|timeout| ("grpc-timeout", timeout));
    let mut call = grpc.open_with(path, timeout.as_slice()).await?;
    call.send_frame(0, message)?;
    // Closing the stream would cancel a renewal before its reply.
    if path != rpc::LEASE_KEEP_ALIVE.path {
        call.close()?;
    }
    while call.next_bytes().await?.is_some() {
        if path == rpc::LEASE_KEEP_ALIVE.path {
            return Ok(());
        }
    }
    Ok(())
}

/// Returns status line and sorted lines of the body.
async fn get(address: SocketAddr, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
    let is_own_check = |line: &str| line.contains("]raft_log ") || line.contains("]disk ");
    let mut lines: Vec<_> = body.lines().filter(|line| !is_own_check(line)).collect();
    lines.sort_unstable();
    Ok(format!("{} {lines:?}", head.lines().next().unwrap_or_default()))
}

fn test_call<R: Rpc>(what: &str, request: &R) -> TestCall {
    let name = format!("{} {what}", R::PATH);
    TestCall { name, kind: Kind::Grpc(R::PATH, request.encode_to_vec().into()) }
}

fn stream(path: &'static str, request: &impl Message) -> TestCall {
    TestCall { name: path.to_owned(), kind: Kind::Grpc(path, request.encode_to_vec().into()) }
}

/// Returns all kinds of calls; `ids` are this member's ID and that of another one.
fn all_calls(ids: [u64; 2]) -> Vec<TestCall> {
    let mut all = Vec::new();
    all.extend(kv_calls());
    all.extend(member_calls(ids));
    all.extend(maintenance_calls(ids));
    all.extend(auth_calls());
    all.extend(lock_calls());
    let paths = [
        "/health",
        "/health?serializable=true",
        "/readyz",
        "/readyz?verbose",
        "/readyz?exclude=linearizable_read",
        "/readyz/linearizable_read",
        "/readyz/serializable_read",
        "/livez",
        "/livez?verbose",
        "/version",
    ];
    all.extend(paths.map(|path| TestCall { name: path.to_owned(), kind: Kind::Http }));
    all
}

fn kv_calls() -> Vec<TestCall> {
    let key = Bytes::from_static(b"k");
    let range = RangeRequest { key: key.clone(), ..RangeRequest::default() };
    let serializable = RangeRequest { serializable: true, ..range.clone() };
    let renewal = LeaseKeepAliveRequest { id: LEASE };
    vec![
        test_call("", &range),
        test_call("serializable", &serializable),
        test_call("", &PutRequest { key: key.clone(), ..PutRequest::default() }),
        test_call("", &DeleteRangeRequest { key, ..DeleteRangeRequest::default() }),
        test_call("", &TxnRequest::default()),
        test_call("", &CompactionRequest { revision: 1, physical: false }),
        test_call("in the future", &CompactionRequest { revision: 1000, physical: true }),
        stream(rpc::RANGE_STREAM.path, &range),
        test_call("", &LeaseGrantRequest { ttl: 60, id: 0 }),
        test_call("", &LeaseRevokeRequest { id: LEASE }),
        test_call("", &LeaseTimeToLiveRequest { id: LEASE, keys: true }),
        test_call("of none", &LeaseTimeToLiveRequest { id: 1, keys: false }),
        test_call("", &LeaseLeasesRequest {}),
        stream(rpc::LEASE_KEEP_ALIVE.path, &renewal),
    ]
}

fn member_calls([own, other]: [u64; 2]) -> Vec<TestCall> {
    let peer_urls = vec!["http://127.0.0.1:1".to_owned()];
    let update = |id| MemberUpdateRequest { id, peer_urls: peer_urls.clone() };
    vec![
        test_call("", &MemberListRequest { linearizable: false }),
        test_call("linearizable", &MemberListRequest { linearizable: true }),
        test_call("", &MemberAddRequest { peer_urls: peer_urls.clone(), is_learner: false }),
        test_call(
            "a learner",
            &MemberAddRequest { peer_urls: peer_urls.clone(), is_learner: true },
        ),
        test_call("another one", &MemberRemoveRequest { id: other }),
        test_call("itself", &MemberRemoveRequest { id: own }),
        test_call("nobody", &MemberRemoveRequest { id: 1 }),
        test_call("", &update(other)),
        test_call("nobody", &update(1)),
        test_call("", &MemberPromoteRequest { id: other }),
        test_call("nobody", &MemberPromoteRequest { id: 1 }),
    ]
}

fn maintenance_calls([own, other]: [u64; 2]) -> Vec<TestCall> {
    let alarm =
        |action: AlarmAction| AlarmRequest { action: action.into(), member_id: own, alarm: 1 };
    let downgrade = |action: DowngradeAction, version: &str| DowngradeRequest {
        action: action.into(),
        version: version.to_owned(),
    };
    vec![
        test_call("get", &alarm(AlarmAction::Get)),
        test_call("activate", &alarm(AlarmAction::Activate)),
        test_call("deactivate", &alarm(AlarmAction::Deactivate)),
        test_call("", &StatusRequest {}),
        test_call("", &HashRequest {}),
        test_call("", &HashKvRequest { revision: 0 }),
        test_call("in the future", &HashKvRequest { revision: 1000 }),
        test_call("", &DefragmentRequest {}),
        test_call("", &MoveLeaderRequest { target_id: other }),
        test_call("nobody", &MoveLeaderRequest { target_id: 1 }),
        test_call("validate", &downgrade(DowngradeAction::Validate, "3.6.0")),
        test_call("validate nonsense", &downgrade(DowngradeAction::Validate, "x")),
        test_call("enable", &downgrade(DowngradeAction::Enable, "3.6.0")),
        test_call("enable nonsense", &downgrade(DowngradeAction::Enable, "x")),
        test_call("cancel", &downgrade(DowngradeAction::Cancel, "")),
        stream(rpc::SNAPSHOT.path, &SnapshotRequest {}),
    ]
}

fn auth_calls() -> Vec<TestCall> {
    let (name, password) = ("u".to_owned(), "p".to_owned());
    let add = AuthUserAddRequest {
        name: name.clone(),
        password: password.clone(),
        ..AuthUserAddRequest::default()
    };
    vec![
        test_call("", &AuthStatusRequest {}),
        test_call("", &AuthEnableRequest {}),
        test_call("", &AuthDisableRequest {}),
        test_call("", &AuthenticateRequest { name, password }),
        test_call("", &add),
        test_call("", &AuthUserListRequest {}),
        test_call("", &AuthRoleListRequest {}),
    ]
}

fn lock_calls() -> Vec<TestCall> {
    let name = Bytes::from_static(b"n");
    let leader = || Some(LeaderKey { name: name.clone(), key: "n/1".into(), rev: 1, lease: LEASE });
    let campaign =
        CampaignRequest { name: name.clone(), lease: LEASE, ..CampaignRequest::default() };
    vec![
        test_call("", &LockRequest { name: name.clone(), lease: LEASE }),
        test_call("without a lease", &LockRequest { name: name.clone(), lease: 0 }),
        test_call("", &UnlockRequest { key: "n/1".into() }),
        test_call("", &campaign),
        test_call("", &ProclaimRequest { leader: leader(), value: "v".into() }),
        test_call("", &ResignRequest { leader: leader() }),
        test_call("", &LeaderRequest { name: name.clone() }),
        stream(rpc::OBSERVE.path, &LeaderRequest { name }),
    ]
}
