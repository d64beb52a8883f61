//! Runs the same test against pintle and etcd, and compares the results that it records.

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use pintle_e2e::{GrpcClient, Member, Server, TempDir};
use pintle_proto::Rpc;
use pintle_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, request_op,
};

use crate::timing::TIMEOUT;

/// Flags of all members, in addition to those of the test.
const FLAGS: [&str; 3] = ["--heartbeat-interval=10", "--election-timeout=100", "--unsafe-no-fsync"];

/// Name and result.
type Record = (String, String);

/// A member under test, with a client and the results recorded so far.
pub(crate) struct Session {
    pub(crate) member: Member,
    pub(crate) server: Server,
    pub(crate) grpc: GrpcClient,
    records: Vec<Record>,
    // Declared after `member`, so that the directory outlives the process.
    _temp_dir: TempDir,
}

/// Runs a test against a new member of pintle and one of etcd, at the same time because most of it
/// is waiting. Asserts that both record the same results.
pub(crate) fn compare_servers(flags: &[&str], test: impl AsyncFn(&mut Session) + Sync) {
    compare_servers_except(&[], flags, test);
}

/// Like [`compare_servers`], but results whose names end with one of `may_differ` may differ.
pub(crate) fn compare_servers_except(
    may_differ: &[&str],
    flags: &[&str],
    test: impl AsyncFn(&mut Session) + Sync,
) {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let [actual, expected] =
        side_by_side([&pintle, &etcd], |server| run_session(server, flags, &test));
    let pairs = actual.iter().zip(&expected).filter(|(actual, expected)| actual != expected);
    let wrong: Vec<_> = pairs
        .filter(|((what, _), _)| !may_differ.iter().any(|name| what.ends_with(name)))
        .map(|((what, actual), (_, expected))| {
            format!("{what}\n  pintle: {actual}\n  etcd:   {expected}")
        })
        .collect();
    assert!(wrong.is_empty(), "{} results differ:\n{}", wrong.len(), wrong.join("\n"));
    assert_eq!(actual.len(), expected.len(), "the number of results");
}

/// Calls a function with both inputs at the same time. Returns the results in their order.
pub(crate) fn side_by_side<I: Send, T: Send>(
    [first, second]: [I; 2],
    run: impl Fn(I) -> T + Sync,
) -> [T; 2] {
    std::thread::scope(|scope| {
        let second = scope.spawn(|| run(second));
        [run(first), second.join().expect("the second run succeeds")]
    })
}

fn run_session(server: &Server, flags: &[&str], test: &impl AsyncFn(&mut Session)) -> Vec<Record> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build().expect("a runtime starts");
    let temp_dir = TempDir::new("comparison");
    let flags: Vec<_> = FLAGS.iter().chain(flags).copied().collect();
    let member = Member::start(server, temp_dir.path(), &flags).unwrap();
    runtime.block_on(async {
        let grpc = GrpcClient::connect(member.address()).await.unwrap();
        let server = server.clone();
        let mut session =
            Session { member, server, grpc, records: Vec::new(), _temp_dir: temp_dir };
        test(&mut session).await;
        assert!(session.member.is_running(), "{} has ended", session.server.name);
        assert!(!session.member.log().contains("panicked at"), "{}", session.member.log_tail());
        session.records
    })
}

/// Waits for a future, and panics if it takes longer than [`TIMEOUT`].
pub(crate) async fn with_timeout<T>(what: &str, work: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(TIMEOUT, work).await;
    done.unwrap_or_else(|_| panic!("{what}: no result within {TIMEOUT:?}"))
}

pub(crate) async fn sleep_ms(time_ms: u64) {
    tokio::time::sleep(Duration::from_millis(time_ms)).await;
}

impl Session {
    /// Records a result that must be the same for pintle and etcd.
    pub(crate) fn record(&mut self, what: &str, result: impl Debug) {
        self.records.push((what.to_owned(), format!("{result:?}")));
    }

    /// Makes a call and records the reply.
    pub(crate) async fn record_call<R>(&mut self, request: R) -> Option<R::Reply>
    where
        R: Rpc + Debug,
        R::Reply: Debug,
    {
        let reply = with_timeout(R::PATH, self.grpc.call(&request)).await;
        self.record(&format!("{request:?}"), &reply);
        reply.ok()
    }

    /// Returns the revision of the put.
    pub(crate) async fn put(&mut self, key: &str, value: &str) -> i64 {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        let request = PutRequest { key, value, ..PutRequest::default() };
        let reply = with_timeout("a put", self.grpc.call(&request)).await.unwrap();
        reply.header.unwrap().revision
    }

    /// Returns the revision of the delete.
    pub(crate) async fn delete(&mut self, key: &str, range_end: &str) -> i64 {
        let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
        let request = DeleteRangeRequest { key, range_end, prev_kv: false };
        let reply = with_timeout("a delete", self.grpc.call(&request)).await.unwrap();
        reply.header.unwrap().revision
    }

    /// Returns the revision of the transaction.
    pub(crate) async fn txn(&mut self, operations: Vec<RequestOp>) -> i64 {
        let request = TxnRequest { success: operations, ..TxnRequest::default() };
        let reply = with_timeout("a txn", self.grpc.call(&request)).await.unwrap();
        reply.header.unwrap().revision
    }

    pub(crate) async fn compact(&mut self, revision: i64) {
        let request = CompactionRequest { revision, physical: true };
        with_timeout("a compaction", self.grpc.call(&request)).await.unwrap();
    }

    /// Restarts a killed member, and connects to it.
    pub(crate) async fn restart(&mut self) {
        self.member.restart(&self.server).unwrap();
        self.grpc = GrpcClient::connect(self.member.address()).await.unwrap();
    }
}

/// Returns a put as an operation of a transaction.
pub(crate) fn put_op(key: impl Into<Bytes>, value: impl Into<Bytes>) -> RequestOp {
    let request = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
    RequestOp { request: Some(request_op::Request::RequestPut(request)) }
}

/// Returns a delete as an operation of a transaction.
pub(crate) fn delete_op(key: impl Into<Bytes>, range_end: impl Into<Bytes>) -> RequestOp {
    let (key, range_end) = (key.into(), range_end.into());
    let request = DeleteRangeRequest { key, range_end, prev_kv: false };
    RequestOp { request: Some(request_op::Request::RequestDeleteRange(request)) }
}
