//! A load of concurrent clients on all members. They record their requests and replies, and the
//! checker verifies that the history is linearizable. Some clients watch, and must get all events;
//! others use leases.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use pintle_e2e::{Cluster, GrpcClient, Status};
use pintle_env::Random;
use pintle_proto::Rpc;
use pintle_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, compare,
    request_op,
};
use pintle_sim::{
    Answer, History, LeaseRecord, LeaseTolerance, Operation, Outcome, Replay, Request,
    RuleViolation, Watcher,
};
use tokio::task::JoinHandle;

use super::lease_client::{LeaseClient, LeaseHistory};
use super::watch_client::{WatchClient, seen_events};

const CLIENTS: u64 = 6;
const WATCH_CLIENTS: usize = 2;
const LEASE_CLIENTS: u64 = 2;
const KEYS: u64 = 12;

/// Time limit of a request. A paused member, or one without a leader, may answer later.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for a member to elect a leader and to catch up.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);

/// Gives some hundred requests per second in total, whose history can be checked quickly.
const REQUEST_INTERVAL: Duration = Duration::from_millis(5);

/// All members and the test use the same clock. Other tests check how late leases expire.
const LEASE_TOLERANCE: LeaseTolerance = LeaseTolerance {
    max_clock_speed: 1.01,
    min_clock_speed: 0.99,
    max_overrun: Duration::from_secs(3600),
};

/// Running clients.
pub(crate) struct Load {
    shared: Arc<SharedState>,
    clients: Vec<JoinHandle<Client>>,
    watchers: Vec<JoinHandle<Watcher>>,
    lease_clients: Vec<JoinHandle<LeaseHistory>>,
    history: History,
}

/// State that all clients share.
pub(crate) struct SharedState {
    pub(crate) is_stopped: AtomicBool,
    /// Number of acknowledged writes.
    acknowledged: AtomicUsize,
    /// The last revision to watch for; 0 until it is known.
    pub(crate) last_revision: AtomicI64,
    /// Addresses of the members that clients use.
    endpoints: Mutex<Vec<SocketAddr>>,
    token: Option<String>,
}

impl SharedState {
    pub(crate) async fn connect(&self, address: SocketAddr) -> Option<GrpcClient> {
        let grpc = tokio::time::timeout(TIMEOUT, GrpcClient::connect(address)).await.ok()?.ok()?;
        Some(match &self.token {
            Some(token) => grpc.with_token(token),
            None => grpc,
        })
    }

    pub(crate) fn endpoints(&self) -> MutexGuard<'_, Vec<SocketAddr>> {
        self.endpoints.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Recorded history and statistics of a load.
pub(crate) struct LoadResult {
    history: History,
    watchers: Vec<Watcher>,
    leases: Vec<LeaseRecord>,
    /// Number of acknowledged writes.
    pub(crate) acknowledged: usize,
    /// Longest time without an acknowledged write.
    pub(crate) longest_gap: Duration,
    /// Number of requests that failed directly after another failed request of the same client.
    pub(crate) failed_twice: usize,
    /// Error messages with their counts.
    pub(crate) errors: BTreeMap<String, usize>,
}

struct Client {
    number: u64,
    timeout: Duration,
    random: Random,
    shared: Arc<SharedState>,
    connection: Option<(SocketAddr, GrpcClient)>,
    /// Newest revision seen on the current connection.
    newest_revision: i64,
    /// Revision before the load.
    first_revision: i64,
    /// The member that failed last, which is not chosen next.
    avoided: Option<SocketAddr>,
    /// Whether the last request failed.
    has_failed: bool,
    failed_twice: usize,
    operations: Vec<Operation>,
    errors: BTreeMap<String, usize>,
    /// Newest known revisions of keys.
    known_revisions: HashMap<Bytes, i64>,
}

impl Load {
    /// Starts clients on all running members.
    pub(crate) fn start(cluster: &Cluster, seed: u64) -> Self {
        Self::start_with_timeout(cluster, seed, TIMEOUT)
    }

    /// Like [`Load::start`], with another time limit of reads and writes. A test that counts failed
    /// requests needs one that a busy machine does not reach.
    pub(crate) fn start_with_timeout(cluster: &Cluster, seed: u64, timeout: Duration) -> Self {
        let read = |at| cluster.call(at, &pintle_e2e::all_keys(0)).ok();
        let reply = pintle_e2e::wait_until(RECOVERY_TIMEOUT, || {
            cluster.running().into_iter().find_map(read)
        });
        let reply = reply.expect("a member answers before the load");
        let shared = Arc::new(SharedState {
            is_stopped: AtomicBool::new(false),
            acknowledged: AtomicUsize::new(0),
            last_revision: AtomicI64::new(0),
            endpoints: Mutex::new(addresses(cluster)),
            token: cluster.token.clone(),
        });
        let revision = reply.header.expect("a reply has a header").revision;
        let mut random = Random::new(seed);
        let clients = (0..CLIENTS).map(|number| {
            let client = Client {
                number,
                timeout,
                random: random.split(),
                shared: shared.clone(),
                connection: None,
                newest_revision: 0,
                first_revision: revision,
                avoided: None,
                has_failed: false,
                failed_twice: 0,
                operations: Vec::new(),
                errors: BTreeMap::new(),
                known_revisions: HashMap::new(),
            };
            cluster.runtime().spawn(client.run())
        });
        let clients = clients.collect();
        let watchers = (0..WATCH_CLIENTS).map(|_| {
            let client = WatchClient::new(random.split(), shared.clone(), revision);
            cluster.runtime().spawn(client.run())
        });
        let watchers = watchers.collect();
        let lease_clients = (0..LEASE_CLIENTS).map(|number| {
            let client = LeaseClient::new(100 + number, random.split(), shared.clone());
            cluster.runtime().spawn(client.run())
        });
        let lease_clients = lease_clients.collect();
        let history = History { revision, rows: reply.kvs, ..History::default() };
        Self { shared, clients, watchers, lease_clients, history }
    }

    /// Lets the clients use the members that are running now.
    pub(crate) fn update_endpoints(&self, cluster: &Cluster) {
        *self.shared.endpoints() = addresses(cluster);
    }

    /// Returns the number of writes that were acknowledged so far.
    pub(crate) fn acknowledged(&self) -> usize {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until this many more writes are acknowledged.
    pub(crate) fn wait_for_writes(&self, writes: usize) {
        let wanted = self.acknowledged() + writes;
        let enough = || (self.acknowledged() >= wanted).then_some(());
        let done = pintle_e2e::wait_until(Duration::from_secs(180), enough);
        assert!(done.is_some(), "no {writes} writes were acknowledged within three minutes");
    }

    /// Makes a serializable read at a member, and returns it as if it had been a linearizable one.
    pub(crate) fn read_locally_as_linearizable(&self, cluster: &Cluster, at: usize) -> Operation {
        let all = pintle_e2e::all_keys(0);
        let called = now_nanos();
        let reply = cluster.call(at, &RangeRequest { serializable: true, ..all.clone() }).unwrap();
        let outcome = Outcome::Answered { returned: now_nanos(), answer: reply.into() };
        Operation { client: CLIENTS, called, request: Request::Range(all), outcome }
    }

    /// Stops the clients, and reads all keys from every running member.
    pub(crate) fn finish(self, cluster: &Cluster) -> LoadResult {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        let mut history = self.history;
        let mut errors = BTreeMap::new();
        let mut failed_twice = 0;
        for client in self.clients {
            let client = cluster.runtime().block_on(client).expect("a client does not panic");
            history.operations.extend(client.operations);
            failed_twice += client.failed_twice;
            for (what, count) in client.errors {
                *errors.entry(what).or_default() += count;
            }
        }
        let longest_gap = longest_gap(&history.operations);
        let mut leases = Vec::new();
        for client in self.lease_clients {
            let lease_history =
                cluster.runtime().block_on(client).expect("a lease client does not panic");
            history.operations.extend(lease_history.operations);
            leases.extend(lease_history.records);
        }
        // A leader of etcd that was cut off may revoke leases that its successor renewed.
        if (0..cluster.size()).any(|at| cluster.member(at).name() != "pintle") {
            leases.clear();
        }
        history.operations.extend(cluster.running().into_iter().map(|at| read_all(cluster, at)));
        let watchers = wait_for_watch_clients(cluster, &self.shared, self.watchers, &history);
        // Events show which of two requests without a reply was applied.
        history.events = watchers.iter().flat_map(seen_events).collect();
        let acknowledged = self.shared.acknowledged.load(Ordering::Relaxed);
        LoadResult { history, watchers, leases, acknowledged, longest_gap, failed_twice, errors }
    }
}

/// Reads all keys from a member. A read fails if the member loses its leader meanwhile, and is then
/// repeated.
fn read_all(cluster: &Cluster, at: usize) -> Operation {
    let all = pintle_e2e::all_keys(0);
    let read = || {
        let called = now_nanos();
        let answer = cluster.call(at, &all).ok()?.into();
        let outcome = Outcome::Answered { returned: now_nanos(), answer };
        let (client, request) = (CLIENTS + at as u64, Request::Range(all.clone()));
        Some(Operation { client, called, request, outcome })
    };
    let done = pintle_e2e::wait_until(RECOVERY_TIMEOUT, read);
    done.unwrap_or_else(|| panic!("m{at} does not answer: {:?}", cluster.call(at, &all)))
}

/// Waits until the watch clients have all events up to the newest revision in the history.
fn wait_for_watch_clients(
    cluster: &Cluster,
    shared: &SharedState,
    watchers: Vec<JoinHandle<Watcher>>,
    history: &History,
) -> Vec<Watcher> {
    let revisions = history.operations.iter().map(|operation| match &operation.outcome {
        Outcome::Answered { answer, .. } => answer.revision(),
        Outcome::Unknown => 0,
    });
    shared.last_revision.store(revisions.max().unwrap_or(0), Ordering::Relaxed);
    let end = |watcher: JoinHandle<Watcher>| {
        let ended = async { tokio::time::timeout(RECOVERY_TIMEOUT, watcher).await };
        let watcher = cluster.runtime().block_on(ended);
        watcher
            .expect("a watch client gets all events in time")
            .expect("a watch client does not panic")
    };
    watchers.into_iter().map(end).collect()
}

impl LoadResult {
    /// Prints statistics and panics if the history is invalid: a stale read, a lost write or a
    /// revision that went back.
    #[track_caller]
    pub(crate) fn check(&self, what: &str) -> Replay {
        let unknown = self
            .history
            .operations
            .iter()
            .filter(|operation| operation.outcome == Outcome::Unknown);
        eprintln!(
            "{what}: {} requests, {} writes acknowledged, {} without a reply, longest gap {:?}, \
             errors {:?}",
            self.history.operations.len(),
            self.acknowledged,
            unknown.count(),
            self.longest_gap,
            self.errors,
        );
        self.verify().unwrap_or_else(|violation| panic!("{what}: {violation}"))
    }

    /// Returns the first violation in the history.
    pub(crate) fn verify(&self) -> Result<Replay, RuleViolation> {
        let replay = pintle_sim::check_linearizable(&self.history)?;
        for watcher in &self.watchers {
            pintle_sim::check_watch(watcher, &replay, Some(replay.revision))?;
        }
        pintle_sim::check_leases(&self.leases, LEASE_TOLERANCE)?;
        Ok(replay)
    }

    /// Adds an operation to the history.
    pub(crate) fn add(&mut self, operation: Operation) {
        self.history.operations.push(operation);
    }
}

impl Client {
    async fn run(mut self) -> Self {
        while !self.shared.is_stopped.load(Ordering::Relaxed) {
            self.send_request().await;
            tokio::time::sleep(REQUEST_INTERVAL).await;
        }
        self
    }

    /// Sends a request on the current connection. After an error, and now and then without one, it
    /// uses another member.
    async fn send_request(&mut self) {
        if self.random.chance(1, 50) {
            self.connection = None;
        }
        let Some((address, grpc)) = self.connection().await else { return };
        let request = self.next_request();
        let called = now_nanos();
        let answer = tokio::time::timeout(self.timeout, call_member(&grpc, &request)).await;
        let returned = now_nanos();
        let status = match answer {
            Ok(Ok(answer)) => return self.record(called, request, returned, answer),
            Ok(Err(status)) => status,
            Err(_) => Status { code: 4, message: "(no reply) in time".to_owned() },
        };
        self.connection = None;
        self.avoided = Some(address);
        self.failed_twice += usize::from(std::mem::replace(&mut self.has_failed, true));
        *self.errors.entry(status.message.clone()).or_default() += 1;
        // Learners apply no requests, and a failed read has no effect.
        let is_read = matches!(request, Request::Range(_));
        if !is_read && status.message != "etcdserver: rpc not supported for learner" {
            let client = self.number;
            self.operations.push(Operation { client, called, request, outcome: Outcome::Unknown });
        }
    }

    /// Returns the current connection, or opens one. A failure to connect does not count as a
    /// failed request.
    async fn connection(&mut self) -> Option<(SocketAddr, GrpcClient)> {
        if self.connection.is_none() {
            let address = self.choose_endpoint();
            self.connection = self.shared.connect(address).await.map(|grpc| (address, grpc));
            self.newest_revision = 0;
            if self.connection.is_none() {
                self.avoided = Some(address);
            }
        }
        self.connection.clone()
    }

    fn choose_endpoint(&mut self) -> SocketAddr {
        let endpoints = self.shared.endpoints();
        let mut others = endpoints.clone();
        others.retain(|address| Some(*address) != self.avoided);
        let choice = if others.is_empty() { &*endpoints } else { &others };
        choice[self.random.index(choice.len())]
    }

    fn record(&mut self, called: u64, request: Request, returned: u64, answer: Answer) {
        self.has_failed = false;
        let before = std::mem::replace(&mut self.newest_revision, answer.revision());
        assert!(self.newest_revision >= before, "after revision {before}: {request:?}, {answer:?}");
        if answer.revision() < self.first_revision {
            // A member that is behind the start of the load may answer serializable reads.
            assert!(
                is_serializable(&request),
                "after {}: {request:?}, {answer:?}",
                self.first_revision
            );
            return;
        }
        self.remember_revisions(&request, &answer);
        let (client, wrote) = (self.number, is_acknowledged_write(&answer));
        let outcome = Outcome::Answered { returned, answer };
        self.operations.push(Operation { client, called, request, outcome });
        self.shared.acknowledged.fetch_add(usize::from(wrote), Ordering::Relaxed);
    }

    fn remember_revisions(&mut self, request: &Request, answer: &Answer) {
        let rows = match answer {
            Answer::Range { kvs, .. } => kvs.clone(),
            Answer::Txn { ops, .. } => match &ops[..] {
                [Answer::Range { kvs, .. }] => kvs.clone(),
                _ => Vec::new(),
            },
            _ => Vec::new(),
        };
        for row in rows {
            self.known_revisions.insert(row.key, row.mod_revision);
        }
        let (Request::Txn(txn), Answer::Txn { succeeded: true, revision, .. }) = (request, answer)
        else {
            return;
        };
        self.known_revisions
            .extend(txn.compare.iter().map(|compare| (compare.key.clone(), *revision)));
    }

    fn next_request(&mut self) -> Request {
        let key = Bytes::from(format!("k{:02}", self.random.below(KEYS)));
        match self.random.below(100) {
            0..25 => Request::Range(RangeRequest { key, ..RangeRequest::default() }),
            25..35 => {
                Request::Range(RangeRequest { key, serializable: true, ..RangeRequest::default() })
            }
            35..40 => Request::Range(pintle_e2e::all_keys(0)),
            40..70 => Request::Put(self.next_put(key)),
            70..95 => Request::Txn(self.next_txn(key)),
            _ => Request::DeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() }),
        }
    }

    /// Returns a put with a unique value, which identifies the write.
    fn next_put(&mut self, key: Bytes) -> PutRequest {
        let value = format!("{}-{:x}", self.number, self.random.next_u64());
        PutRequest { key, value: value.into(), ..PutRequest::default() }
    }

    /// Returns a transaction that puts a key if it is unchanged, and reads it otherwise.
    fn next_txn(&mut self, key: Bytes) -> TxnRequest {
        let revision = self.known_revisions.get(&key).copied().unwrap_or(0);
        let compare = Compare {
            result: compare::CompareResult::Equal.into(),
            target: compare::CompareTarget::Mod.into(),
            key: key.clone(),
            target_union: Some(compare::TargetUnion::ModRevision(revision)),
            ..Compare::default()
        };
        let range = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let put = request_op::Request::RequestPut(self.next_put(key));
        let range = request_op::Request::RequestRange(range);
        let op = |request| vec![RequestOp { request: Some(request) }];
        TxnRequest { compare: vec![compare], success: op(put), failure: op(range) }
    }
}

async fn call_member(grpc: &GrpcClient, request: &Request) -> Result<Answer, Status> {
    async fn call<R: Rpc>(grpc: &GrpcClient, request: &R) -> Result<Answer, Status>
    where
        Answer: From<R::Reply>,
    {
        grpc.call(request).await.map(Answer::from)
    }
    match request {
        Request::Range(range) => call(grpc, range).await,
        Request::Put(put) => call(grpc, put).await,
        Request::DeleteRange(delete) => call(grpc, delete).await,
        Request::Txn(txn) => call(grpc, txn).await,
        Request::LeaseRevoke(_) => unreachable!("no client has leases"),
    }
}

fn is_serializable(request: &Request) -> bool {
    matches!(request, Request::Range(range) if range.serializable)
}

fn is_acknowledged_write(answer: &Answer) -> bool {
    match answer {
        Answer::Put { .. } => true,
        Answer::Delete { deleted, .. } => *deleted > 0,
        Answer::Txn { succeeded, .. } => *succeeded,
        _ => false,
    }
}

/// Returns the longest time without an acknowledged write.
fn longest_gap(operations: &[Operation]) -> Duration {
    let acknowledged = operations.iter().filter_map(|operation| match &operation.outcome {
        Outcome::Answered { returned, answer } => {
            is_acknowledged_write(answer).then_some(*returned)
        }
        Outcome::Unknown => None,
    });
    let mut acknowledged: Vec<_> = acknowledged.collect();
    acknowledged.sort_unstable();
    let gaps = acknowledged.windows(2).map(|pair| pair[1] - pair[0]);
    Duration::from_nanos(gaps.max().unwrap_or(0))
}

fn addresses(cluster: &Cluster) -> Vec<SocketAddr> {
    cluster.running().into_iter().map(|at| cluster.member(at).address()).collect()
}

/// Returns the current time in the unit of the history.
pub(crate) fn now_nanos() -> u64 {
    u64::try_from(pintle_e2e::now().as_nanos()).expect("the time fits into 64 bits")
}
