//! Members for the tests.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pintle_env::{RealClock, RealDisk};
use pintle_net::{BoundSocket, ConnectionLimit, SocketOptions, Url};
use pintle_node::{
    Bootstrap, CompactionOptions, Environment, Node, Options, RaftOptions, Running, StorageOptions,
};
use pintle_peer::{Identity, Server, Transport};
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest, RangeRequest};
use pintle_testkit::{TempDir, free_port};
use tokio::time::Instant;

pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The election timeout and the timeouts of the transport. A test fails before they expire, so a
/// slow machine causes neither elections nor new connections.
const LONG_TIMEOUT: Duration = TEST_TIMEOUT.saturating_mul(2);
/// Read and write timeout for tests that wait for it. It is above the default of 5 seconds, so a
/// lower limit on the waiting time shows that the configured value is used.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(6);
const TICK: Duration = Duration::from_millis(50);
pub(crate) const TOKEN: &str = "a-token";

/// Returns a socket on a free port, and its URL.
pub(crate) fn bind_free_port() -> (BoundSocket, String) {
    let url = format!("http://127.0.0.1:{}", free_port());
    (bind(&url), url)
}

pub(crate) fn bind(url: &str) -> BoundSocket {
    let url = Url::parse(url).expect("the URL is valid");
    BoundSocket::bind(&url, SocketOptions::default()).expect("the port is free")
}

pub(crate) fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the runtime starts")
}

fn options(data_dir: &Path, name: &str, bootstrap: Option<Bootstrap>) -> Options {
    Options {
        client_urls: vec!["http://127.0.0.1:2379".to_owned()],
        bootstrap,
        raft: RaftOptions {
            tick: TICK,
            election_ticks: (LONG_TIMEOUT.as_millis() / TICK.as_millis()) as u32,
            initial_election_tick_advance: false,
            catchup_entries: 10,
            strict_reconfig_check: false,
            snapshot_count: 20,
            ..RaftOptions::default()
        },
        storage: StorageOptions {
            batch_interval: Duration::from_millis(20),
            no_fsync: true,
            ..StorageOptions::default()
        },
        request_bytes: 8 << 20,
        compaction: CompactionOptions {
            pause: Duration::from_millis(1),
            ..CompactionOptions::default()
        },
        value_budget_bytes: 1 << 20,
        page_cache_bytes: 1 << 20,
        ..Options::new(name, data_dir)
    }
}

/// Settings of a member that differ between tests.
pub(crate) struct Settings {
    /// Read and write timeout of connections.
    pub(crate) connection_timeout: Duration,
    /// `--enable-v2`.
    pub(crate) enable_v2: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self { connection_timeout: LONG_TIMEOUT, enable_v2: false }
    }
}

impl Settings {
    pub(crate) fn with_short_timeout() -> Self {
        Self { connection_timeout: SHORT_TIMEOUT, ..Self::default() }
    }
}

/// A running member with its peer listener.
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) url: String,
    pub(crate) directory: TempDir,
    running: Option<(Running, Arc<Transport>)>,
}

/// A token of a user without permissions.
pub(crate) const UNAUTHORIZED_TOKEN: &[u8] = b"nobody";

/// Allows everything except to the owner of [`UNAUTHORIZED_TOKEN`].
struct TestAuthorizer;

impl pintle_peer::Authorizer for TestAuthorizer {
    fn authorize_admin(&self, token: Option<Bytes>) -> pintle_peer::AuthorizationFuture {
        let is_refused = token.is_some_and(|token| token == UNAUTHORIZED_TOKEN);
        let denied = || pintle_node::Error::Rejected(pintle_node::Rejected::PermissionDenied);
        Box::pin(async move { if is_refused { Err(denied()) } else { Ok(()) } })
    }
}

impl Member {
    pub(crate) fn start(
        name: &str,
        socket: BoundSocket,
        url: &str,
        bootstrap: Option<Bootstrap>,
        directory: TempDir,
    ) -> Self {
        Self::start_with(name, socket, url, bootstrap, directory, Settings::default())
    }

    /// Like [`Member::start`], with other settings.
    pub(crate) fn start_with(
        name: &str,
        socket: BoundSocket,
        url: &str,
        bootstrap: Option<Bootstrap>,
        directory: TempDir,
        settings: Settings,
    ) -> Self {
        let Settings { connection_timeout, enable_v2 } = settings;
        let environment =
            Environment { disk: Arc::new(RealDisk), clock: Arc::new(RealClock::new()) };
        let options = Options { enable_v2, ..options(directory.path(), name, bootstrap) };
        let running = Running::start(environment, options);
        let running = running.expect("the member starts");
        let node = running.node().clone();
        let identity = Identity {
            dialer: pintle_peer::Dialer::default(),
            member_id: node.member_id(),
            cluster_id: node.cluster_id(),
            urls: vec![url.to_owned()],
            dial_timeout: LONG_TIMEOUT,
            request_timeout: LONG_TIMEOUT,
            read_timeout: connection_timeout,
            write_timeout: connection_timeout,
        };
        let transport = Transport::start(node, identity).expect("a thread starts");
        running.connect(Arc::clone(&transport) as Arc<dyn pintle_node::PeerTransport>);
        let limit = ConnectionLimit::Peers;
        let server = Server::new(&transport, Arc::new(TestAuthorizer));
        server.open(socket, limit, pintle_net::Security::Plain).expect("the member is listening");
        let (name, url) = (name.to_owned(), url.to_owned());
        Self { name, url, directory, running: Some((running, transport)) }
    }

    /// Starts a cluster of one member.
    pub(crate) fn start_single(settings: Settings) -> Self {
        let (socket, url) = bind_free_port();
        let bootstrap = Bootstrap::with_new([("m0", [url.clone()])], TOKEN);
        let member =
            Self::start_with("m0", socket, &url, Some(bootstrap), TempDir::new("member"), settings);
        runtime().block_on(member.running().publish()).expect("a single member becomes leader");
        member
    }

    pub(crate) fn running(&self) -> &Running {
        &self.running.as_ref().expect("the member is running").0
    }

    pub(crate) fn node(&self) -> &Node {
        self.running().node()
    }

    pub(crate) fn transport(&self) -> &Arc<Transport> {
        &self.running.as_ref().expect("the member is running").1
    }

    pub(crate) fn address(&self) -> &str {
        self.url.strip_prefix("http://").expect("the scheme is http")
    }

    /// Stops the member. Its connections are closed first.
    pub(crate) fn stop(&mut self) {
        if let Some((running, transport)) = self.running.take() {
            transport.stop();
            let failed = running.failure().borrow().is_some();
            let stopped = running.stop();
            assert!(failed || stopped.is_ok(), "{stopped:?}");
        }
    }

    /// Stops the member and starts it again with the same data directory.
    pub(crate) fn restart(mut self) -> Self {
        self.stop();
        let (name, url) = (self.name.clone(), self.url.clone());
        let directory = std::mem::replace(&mut self.directory, TempDir::new("member"));
        Self::start(&name, bind(&url), &url, None, directory)
    }

    pub(crate) fn put(
        &self,
        key: &str,
        value: impl Into<Bytes>,
    ) -> Result<i64, pintle_node::Error> {
        let put =
            PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
        let request = InternalRaftRequest { put: Some(put), ..Default::default() };
        runtime().block_on(self.node().propose(request)).map(|(_, revision)| revision)
    }

    /// Returns whether the member's local data has the key.
    pub(crate) fn has_key(&self, key: &str) -> bool {
        let range = RangeRequest { key: key.to_owned().into(), ..Default::default() };
        let read =
            runtime().block_on(self.node().reads().range(&range)).expect("the read succeeds");
        read.count == 1
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.stop();
        }
    }
}

/// Waits until the condition is true; panics after [`TEST_TIMEOUT`].
#[expect(clippy::disallowed_methods, reason = "members do not wake their tests")]
pub(crate) fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < TEST_TIMEOUT, "timed out waiting for {description}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
