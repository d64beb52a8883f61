mod endpoint_handle;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use pintle_env::Unpoisoned as _;
use pintle_net::LocalDialer;
use pintle_proto::Code;
use tokio::runtime::{self, Handle};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::call::Call;
use crate::connection::{Connection, Metadata};
use crate::endpoint::Endpoint;
use crate::{ConnectionProblems, DialOptions, Error};
pub use endpoint_handle::EndpointHandle;

/// The first and the longest delay before reconnecting to an endpoint that failed.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(3);
/// The delay after each endpoint has been tried once.
const RETRY_INTERVAL: Duration = Duration::from_millis(25);
/// The number of attempts for a repeatable call, as in etcd's client.
const MAX_ATTEMPTS: usize = 100;

/// Options of a [`Channel`].
#[derive(Debug, Clone)]
pub struct ChannelOptions {
    /// URLs or `host:port`; at least one.
    pub endpoints: Vec<String>,
    /// The time limit for connecting to one endpoint.
    pub dial_timeout: Duration,
    /// The interval of keepalive pings: at least ten seconds, or 0 to disable them.
    pub keepalive_time: Duration,
    /// The time to wait for the response to a ping.
    pub keepalive_timeout: Duration,
    /// Send pings even if there are no calls.
    pub permit_without_stream: bool,
    /// TLS options.
    pub tls: DialOptions,
    /// The maximum size of a request message, in bytes.
    pub max_send_bytes: usize,
    /// The maximum size of a response message, in bytes.
    pub max_receive_bytes: usize,
    /// The list to which the channel adds its problems with connections.
    pub problems: ConnectionProblems,
}

/// Determines whether a failed call is retried (etcd's client has the same two policies).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetryPolicy {
    /// The call changes nothing, so it is retried if the connection was lost or the server is
    /// unavailable.
    Repeatable,
    /// The call is retried only if it was not sent, or if a learner has refused it.
    NonRepeatable,
}

/// Makes concurrent calls to a cluster, with one connection per endpoint, and further ones at a
/// server's limit of streams. Calls are distributed round-robin over the reachable endpoints. If
/// none is reachable, calls wait until one is or until the caller gives up.
#[derive(Debug, Clone)]
pub struct Channel {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    options: ChannelOptions,
    /// Makes the connections, if the server runs in this process.
    dialer: Option<LocalDialer>,
    policy: Policy,
    subchannels: Mutex<Vec<Arc<Subchannel>>>,
    next_subchannel: AtomicUsize,
    /// Notified when a connection attempt has succeeded or failed.
    state_changed: Notify,
}

/// The choice of an endpoint for a call, with the names that gRPC has for it.
#[derive(Debug)]
pub(crate) enum Policy {
    /// Connections run on this runtime, independent of the callers' runtimes.
    RoundRobin(Handle),
    /// See [`Channel::with_connections_per_runtime`]. This runtime has the first ones.
    RoundRobinPerRuntime(Handle),
    /// See [`crate::ClusterClient::pick_first`].
    PickFirst,
    /// See [`crate::ClusterClient::with_one_connection`].
    OneConnection { is_used: AtomicBool },
}

#[derive(Debug)]
struct Subchannel {
    endpoint: Endpoint,
    state: Mutex<SubchannelState>,
    /// The connections that have reached the server's limit of streams before the current one.
    earlier: Mutex<Vec<Arc<Connection>>>,
    is_avoided: AtomicBool,
    /// The connections of other runtimes to the same endpoint.
    of_other_runtimes: Mutex<HashMap<runtime::Id, Arc<Subchannel>>>,
}

#[derive(Debug)]
enum SubchannelState {
    Idle { failures: u32 },
    Connecting { failures: u32 },
    Ready(Arc<Connection>),
    TransientFailure { failures: u32, retry_at: Instant },
}

impl Subchannel {
    fn new(endpoint: Endpoint) -> Arc<Self> {
        let state = Mutex::new(SubchannelState::Idle { failures: 0 });
        let (earlier, is_avoided) = (Mutex::default(), false.into());
        Arc::new(Self { endpoint, state, earlier, is_avoided, of_other_runtimes: Mutex::default() })
    }

    fn of_other_runtimes(&self) -> MutexGuard<'_, HashMap<runtime::Id, Arc<Self>>> {
        self.of_other_runtimes.lock().unpoisoned()
    }

    fn of_runtime(&self, id: runtime::Id) -> Arc<Self> {
        let mut others = self.of_other_runtimes();
        Arc::clone(others.entry(id).or_insert_with(|| Self::new(self.endpoint.clone())))
    }

    fn state(&self) -> MutexGuard<'_, SubchannelState> {
        self.state.lock().unpoisoned()
    }

    fn earlier(&self) -> MutexGuard<'_, Vec<Arc<Connection>>> {
        self.earlier.lock().unpoisoned()
    }

    /// Returns a connection on which a call need not wait. A current one without room is put aside.
    fn connection_with_room(&self, state: &mut SubchannelState) -> Option<Arc<Connection>> {
        let mut earlier = self.earlier();
        if let SubchannelState::Ready(connection) = state {
            if connection.has_room() {
                return Some(Arc::clone(connection));
            }
            earlier.push(Arc::clone(connection));
            *state = SubchannelState::Idle { failures: 0 };
        }
        earlier.retain(|connection| !connection.is_closed());
        let at = earlier.iter().position(|connection| connection.has_room())?;
        let connection = Arc::clone(&earlier[at]);
        if matches!(state, SubchannelState::Idle { .. }) {
            *state = SubchannelState::Ready(earlier.swap_remove(at));
        }
        Some(connection)
    }

    fn open_connection(&self) -> Option<Arc<Connection>> {
        match &*self.state() {
            SubchannelState::Ready(connection) if !connection.is_closed() => {
                Some(Arc::clone(connection))
            }
            _ => None,
        }
    }

    /// Removes a broken connection.
    fn reset_connection(&self, connection: &Arc<Connection>) {
        self.earlier().retain(|other| !Arc::ptr_eq(other, connection));
        let mut state = self.state();
        if let SubchannelState::Ready(current) = &*state
            && Arc::ptr_eq(current, connection)
        {
            *state = SubchannelState::Idle { failures: 0 };
        }
    }
}

type Picked = (Arc<Subchannel>, Arc<Connection>);

impl Channel {
    /// Creates a channel. It connects when the first call is made, on the current runtime.
    pub fn new(options: ChannelOptions) -> Result<Channel, Error> {
        Channel::with_dialer(options, None)
    }

    /// Like [`Channel::new`], but the callers of each runtime get connections on that runtime, so
    /// that a call wakes no other thread. For a few runtimes that last as long as the channel.
    pub fn with_connections_per_runtime(options: ChannelOptions) -> Result<Channel, Error> {
        Channel::with_policy(options, None, Policy::RoundRobinPerRuntime(Handle::current()))
    }

    /// Like [`Channel::new`]. With a dialer, the endpoints only name the server.
    pub fn with_dialer(
        options: ChannelOptions,
        dialer: Option<LocalDialer>,
    ) -> Result<Channel, Error> {
        Channel::with_policy(options, dialer, Policy::RoundRobin(Handle::current()))
    }

    pub(crate) fn with_policy(
        mut options: ChannelOptions,
        dialer: Option<LocalDialer>,
        policy: Policy,
    ) -> Result<Channel, Error> {
        let subchannels = subchannels(&options.endpoints)?;
        options.tls = options.tls.with_first_endpoint(subchannels.first().map(|it| &it.endpoint));
        let subchannels = Mutex::new(subchannels);
        let (next_subchannel, state_changed) = (AtomicUsize::new(0), Notify::new());
        Ok(Channel {
            inner: Arc::new(Inner {
                options,
                dialer,
                policy,
                subchannels,
                next_subchannel,
                state_changed,
            }),
        })
    }

    /// Creates another channel with the same options, which shares no connection with this one.
    pub fn with_own_connections(&self) -> Result<Channel, Error> {
        Channel::with_dialer(self.inner.options.clone(), self.inner.dialer.clone())
    }

    /// Like [`Channel::with_own_connections`], but all its calls go to the same server.
    pub(crate) fn with_one_connection(&self) -> Result<Channel, Error> {
        let policy = Policy::OneConnection { is_used: false.into() };
        Channel::with_policy(self.inner.options.clone(), self.inner.dialer.clone(), policy)
    }

    /// Replaces the endpoints. Connections to endpoints that remain are kept. Returns false if the
    /// endpoints are the same as before.
    pub fn set_endpoints(&self, endpoints: &[String]) -> Result<bool, Error> {
        let mut new_subchannels = subchannels(endpoints)?;
        let mut known = self.inner.subchannels();
        let mut kept = 0;
        for subchannel in &mut new_subchannels {
            if let Some(same) = known.iter().find(|same| same.endpoint == subchannel.endpoint) {
                *subchannel = Arc::clone(same);
                kept += 1;
            }
        }
        let changed = kept != new_subchannels.len() || kept != known.len();
        *known = new_subchannels;
        Ok(changed)
    }

    /// Makes a unary call.
    pub async fn unary(
        &self,
        path: &str,
        metadata: &Metadata,
        message: &[u8],
        retry_policy: RetryPolicy,
    ) -> Result<Bytes, Error> {
        let mut attempt = 0;
        loop {
            let mut call = self.stream(path, metadata).await?;
            self.check_send_size(message)?;
            let error = match call.exchange_bytes(message).await {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            attempt += 1;
            let endpoint_count = self.inner.subchannels().len();
            let max_attempts = match &error {
                _ if retry_policy == RetryPolicy::NonRepeatable || self.picks_first() => 0,
                // The call has used its attempts for learners already.
                _ if error.is_from_learner() => 0,
                Error::Lost(_) => MAX_ATTEMPTS,
                // Each endpoint is asked only once.
                _ if error.is_for_lack_of_leader() => endpoint_count,
                Error::Status {
                    code: Code::Unavailable | Code::Canceled | Code::DeadlineExceeded,
                    ..
                } => MAX_ATTEMPTS,
                _ => 0,
            };
            if attempt >= max_attempts {
                return Err(error);
            }
            if attempt % endpoint_count.max(1) == 0 {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    pub(crate) fn reconnect(&self) {
        for subchannel in self.inner.subchannels().iter() {
            let mut state = subchannel.state();
            if matches!(*state, SubchannelState::Ready(_)) {
                *state = SubchannelState::Idle { failures: 0 };
            }
        }
    }

    fn picks_first(&self) -> bool {
        matches!(self.inner.policy, Policy::PickFirst | Policy::OneConnection { .. })
    }

    /// Connects now, if the channel stays with one endpoint. Returns whether the connection is new.
    pub(crate) async fn connect_first(&self) -> Result<bool, Error> {
        if !self.picks_first() || self.inner.current().open_connection().is_some() {
            return Ok(false);
        }
        self.inner.pick_first().await.map(|_| true)
    }

    /// Lets the next call go to the next endpoint, if the channel stays with one.
    pub(crate) fn leave_endpoint(&self) {
        if self.picks_first() {
            *self.inner.current().state() = SubchannelState::Idle { failures: 0 };
            self.inner.next_subchannel.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn check_send_size(&self, message: &[u8]) -> Result<(), Error> {
        let limit = self.inner.options.max_send_bytes;
        if message.len() > limit {
            return Err(Error::too_large("sent", message.len(), limit));
        }
        Ok(())
    }

    /// Starts a streaming call on the next reachable endpoint. If a learner refuses it, it starts
    /// again on another one.
    pub async fn stream(&self, path: &str, metadata: &Metadata) -> Result<Call, Error> {
        let mut call = self.start_call(path, metadata).await?;
        if self.inner.subchannels().len() > 1 {
            call.set_retry(LearnerRetry {
                channel: self.clone(),
                path: path.to_owned(),
                metadata: metadata.clone(),
                frames: Vec::new(),
                refusals: 0,
                delayed_until: None,
            });
        }
        Ok(call)
    }

    async fn start_call(&self, path: &str, metadata: &Metadata) -> Result<Call, Error> {
        let mut attempts = self.inner.subchannels().len() + 1;
        loop {
            let (subchannel, connection) = match &self.inner.policy {
                Policy::RoundRobin(runtime) => {
                    Inner::pick(&self.inner, runtime, || self.inner.candidates()).await
                }
                Policy::RoundRobinPerRuntime(first) => {
                    let own = Handle::current();
                    let of_runtime = |it: Arc<Subchannel>| {
                        if own.id() == first.id() { it } else { it.of_runtime(own.id()) }
                    };
                    let candidates =
                        || self.inner.candidates().into_iter().map(of_runtime).collect();
                    Inner::pick(&self.inner, &own, candidates).await
                }
                Policy::PickFirst | Policy::OneConnection { .. } => {
                    Box::pin(self.inner.pick_first()).await?
                }
            };
            attempts -= 1;
            match connection.call(path, metadata, &self.inner.options).await {
                Ok(call) => return Ok(call),
                // Nothing was sent, so another endpoint can be tried.
                Err(error) => {
                    self.inner.options.problems.note(&error);
                    subchannel.reset_connection(&connection);
                    if attempts == 0 {
                        return Err(error);
                    }
                }
            }
        }
    }
}

/// The request of a call without a response so far, kept in case a learner refuses it.
#[derive(Debug)]
pub(crate) struct LearnerRetry {
    channel: Channel,
    path: String,
    metadata: Metadata,
    /// The data that was sent, each part with whether it ended the request.
    pub(crate) frames: Vec<(Bytes, bool)>,
    refusals: usize,
    delayed_until: Option<Instant>,
}

impl LearnerRetry {
    /// Counts a refusal, and returns true if there are attempts left. One per endpoint is not
    /// enough: the voters may not be connected yet, and concurrent calls share the rotation.
    pub(crate) fn count_refusal(&mut self) -> bool {
        self.refusals += 1;
        self.channel.leave_endpoint();
        let ends_round = self.refusals.is_multiple_of(self.channel.inner.subchannels().len());
        self.delayed_until = ends_round.then(|| Instant::now() + RETRY_INTERVAL);
        self.refusals < MAX_ATTEMPTS
    }

    /// Starts the call on the next endpoint, without sending the frames.
    pub(crate) async fn start_call(&self) -> Result<Call, Error> {
        if let Some(time) = self.delayed_until {
            sleep_until(time).await;
        }
        self.channel.start_call(&self.path, &self.metadata).await
    }
}

fn subchannels(endpoints: &[String]) -> Result<Vec<Arc<Subchannel>>, Error> {
    Ok(Endpoint::parse_all(endpoints, Endpoint::parse)?.into_iter().map(Subchannel::new).collect())
}

/// The result of trying to pick a connection.
enum PickResult {
    Picked(Picked),
    /// No connection is ready, but at least one is being established.
    Connecting,
    /// All endpoints have failed. The next attempt is at this time.
    AllFailed(Instant),
}

impl Inner {
    fn subchannels(&self) -> MutexGuard<'_, Vec<Arc<Subchannel>>> {
        self.subchannels.lock().unpoisoned()
    }

    fn current(&self) -> Arc<Subchannel> {
        let all = self.subchannels();
        Arc::clone(&all[self.next_subchannel.load(Ordering::Relaxed) % all.len()])
    }

    /// Returns the connection to the current endpoint, or to the first reachable one after it.
    async fn pick_first(&self) -> Result<Picked, Error> {
        let mut last_error = Error::no_endpoints();
        let endpoint_count = self.subchannels().len();
        for attempt in 0..endpoint_count {
            let subchannel = self.current();
            if let Some(connection) = subchannel.open_connection() {
                return Ok((subchannel, connection));
            }
            if let Policy::OneConnection { is_used } = &self.policy
                && attempt == 0
                && is_used.swap(true, Ordering::Relaxed)
            {
                return Err(Error::lost("the connection has ended"));
            }
            match self.dial(&subchannel.endpoint, false).await {
                Ok(connection) => {
                    *subchannel.state() = SubchannelState::Ready(Arc::clone(&connection));
                    return Ok((subchannel, connection));
                }
                Err(error) => last_error = error,
            }
            self.next_subchannel.fetch_add(1, Ordering::Relaxed);
        }
        Err(last_error)
    }

    /// Returns the endpoints for the next call, beginning with the one whose turn it is.
    fn candidates(&self) -> Vec<Arc<Subchannel>> {
        let mut all = self.subchannels().clone();
        if all.iter().any(|it| !it.is_avoided.load(Ordering::Relaxed)) {
            all.retain(|it| !it.is_avoided.load(Ordering::Relaxed));
        }
        let first = self.next_subchannel.fetch_add(1, Ordering::Relaxed) % all.len().max(1);
        all.rotate_left(first);
        all
    }

    /// Returns a connection to the first reachable candidate. Waits while there is none.
    async fn pick(
        inner: &Arc<Self>,
        runtime: &Handle,
        candidates: impl Fn() -> Vec<Arc<Subchannel>>,
    ) -> Picked {
        loop {
            let state_changed = inner.state_changed.notified();
            let mut state_changed = std::pin::pin!(state_changed);
            state_changed.as_mut().enable();
            match Self::try_pick(inner, runtime, &candidates()) {
                PickResult::Picked(picked) => return picked,
                PickResult::AllFailed(retry_at) => drop(timeout_at(retry_at, state_changed).await),
                PickResult::Connecting => state_changed.await,
            }
        }
    }

    /// Picks a ready connection, if there is one. Starts connecting to all endpoints that are idle
    /// or whose backoff has expired.
    fn try_pick(inner: &Arc<Self>, runtime: &Handle, candidates: &[Arc<Subchannel>]) -> PickResult {
        let (mut picked, mut connecting, mut next_retry) = (None, false, None);
        for subchannel in candidates {
            let mut state = subchannel.state();
            if let Some(connection) = subchannel.connection_with_room(&mut state) {
                picked.get_or_insert_with(|| (Arc::clone(subchannel), connection));
                continue;
            }
            let failures = match &*state {
                SubchannelState::Connecting { .. } => {
                    connecting = true;
                    continue;
                }
                SubchannelState::TransientFailure { retry_at, .. }
                    if *retry_at > Instant::now() =>
                {
                    next_retry = Some(next_retry.map_or(*retry_at, |next| (*retry_at).min(next)));
                    continue;
                }
                SubchannelState::TransientFailure { failures, .. }
                | SubchannelState::Idle { failures } => *failures,
                SubchannelState::Ready(_) => 0,
            };
            *state = SubchannelState::Connecting { failures };
            drop(state);
            connecting = true;
            runtime.spawn(Self::connect(Arc::clone(inner), Arc::clone(subchannel)));
        }
        match (picked, next_retry) {
            (Some(picked), _) => PickResult::Picked(picked),
            (None, Some(next_retry)) if !connecting => PickResult::AllFailed(next_retry),
            _ => PickResult::Connecting,
        }
    }

    /// Returns true if an endpoint must answer before it gets calls: the kernel also accepts
    /// connections for a frozen server. A silent one is used only if there is no other.
    fn needs_settings(&self, subchannel: &Subchannel) -> bool {
        let all = self.subchannels().clone();
        let is_first = matches!(*subchannel.state(), SubchannelState::Connecting { failures: 0 });
        let is_ready = |it: &Arc<Subchannel>| matches!(*it.state(), SubchannelState::Ready(_));
        // A further connection must know the limit of streams.
        !subchannel.earlier().is_empty() || all.len() > 1 && (is_first || all.iter().any(is_ready))
    }

    async fn dial(
        &self,
        endpoint: &Endpoint,
        needs_settings: bool,
    ) -> Result<Arc<Connection>, Error> {
        let Self { options, dialer, .. } = self;
        let connecting =
            Connection::connect(endpoint, &options.tls, dialer.as_ref(), needs_settings);
        let mut connection = timeout(options.dial_timeout, connecting).await.map_err(|_| {
            Error::Unreachable { endpoint: endpoint.to_string(), reason: "i/o timeout".to_owned() }
        })??;
        let ChannelOptions { keepalive_time, keepalive_timeout, .. } = *options;
        connection.start_keepalive(
            keepalive_time,
            keepalive_timeout,
            options.permit_without_stream,
        );
        Ok(Arc::new(connection))
    }

    async fn connect(inner: Arc<Self>, subchannel: Arc<Subchannel>) {
        let connected = inner.dial(&subchannel.endpoint, inner.needs_settings(&subchannel)).await;
        let mut state = subchannel.state();
        *state = match connected {
            Ok(connection) => SubchannelState::Ready(connection),
            Err(error) => {
                let failures = match *state {
                    SubchannelState::Connecting { failures } => failures.saturating_add(1),
                    _ => 1,
                };
                if failures == 1 {
                    inner.options.problems.note(&error);
                    tracing::warn!(%error, "cannot reach a member; trying again");
                }
                let backoff = INITIAL_BACKOFF.saturating_mul(1 << failures.min(6)).min(MAX_BACKOFF);
                SubchannelState::TransientFailure { failures, retry_at: Instant::now() + backoff }
            }
        };
        drop(state);
        inner.state_changed.notify_waiters();
    }
}
