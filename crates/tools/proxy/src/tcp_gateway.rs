//! The TCP gateway (`gateway`): accepts connections and forwards them to endpoints.
//!
//! The guarantee: it turns no client away while any endpoint accepts connections.

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pintle_env::{Random, Unpoisoned as _};
use pintle_goformat::{GoDuration, json_list, os_error_text};
use pintle_net::{Connection, ConnectionLimit, Listener, SrvRecord, Stream, host_port};
use tokio::io::{BufReader, copy, copy_buf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{interval_at, timeout};

/// Longest time to connect to an endpoint.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
/// The time after which the next endpoint is tried, while the previous one may still answer.
const NEXT_DIAL_DELAY: Duration = Duration::from_secs(1);
/// The buffer for replies, which are often much larger than requests.
const REPLY_BUFFER_BYTES: usize = 32 << 10;
/// Interval between probes of failed endpoints if `--retry-delay` is 0.
const DEFAULT_RETRY: Duration = Duration::from_secs(300);

/// An address to forward to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
    /// Endpoints with the lowest value are used first.
    pub priority: u16,
    /// Share of connections among endpoints of the same priority.
    pub weight: u16,
}

impl Endpoint {
    /// Returns `host:port`.
    pub fn address(&self) -> String {
        host_port(&self.host, self.port)
    }

    /// Returns the endpoint that an SRV record names.
    pub fn from_srv(record: SrvRecord) -> Self {
        let SrvRecord { priority, weight, port, target } = record;
        Self { host: target, port, priority, weight }
    }
}

/// An endpoint and whether its last connection succeeded.
struct EndpointState {
    endpoint: Endpoint,
    inactive: AtomicBool,
}

impl EndpointState {
    fn is_active(&self) -> bool {
        !self.inactive.load(Ordering::Relaxed)
    }
}

/// Distributes connections over endpoints by priority and weight.
pub struct TcpProxy {
    endpoints: Vec<Arc<EndpointState>>,
    retry_interval: Duration,
    balancer: Mutex<RoundRobin>,
}

struct RoundRobin {
    random: Random,
    next: usize,
}

impl TcpProxy {
    pub fn new(endpoints: Vec<Endpoint>, retry_interval: Duration, random: Random) -> Arc<Self> {
        let endpoints = endpoints
            .into_iter()
            .map(|endpoint| Arc::new(EndpointState { endpoint, inactive: AtomicBool::new(false) }))
            .collect();
        let retry_interval = if retry_interval.is_zero() { DEFAULT_RETRY } else { retry_interval };
        let balancer = Mutex::new(RoundRobin { random, next: 0 });
        Arc::new(Self { endpoints, retry_interval, balancer })
    }

    /// Accepts connections and probes failed endpoints. Never returns.
    pub async fn run(self: Arc<Self>, listener: TcpListener) -> ! {
        let addresses = self.endpoints.iter().map(|remote| remote.endpoint.address());
        tracing::info!(
            endpoints = %json_list(addresses),
            "ready to proxy client requests"
        );
        let proxy = Arc::clone(&self);
        let accepting = pintle_net::accept_loop(
            Listener::from_tcp(listener, ConnectionLimit::Clients),
            pending(),
            || true,
            move |connection| {
                tokio::spawn(Arc::clone(&proxy).serve(connection));
            },
            |error| {
                tracing::warn!(%error, "failed to accept connections; clients wait");
            },
        );
        tokio::select! {
            never = accepting => never,
            never = self.probe_failed_endpoints() => never,
        }
    }

    async fn probe_failed_endpoints(self: &Arc<Self>) -> ! {
        let start = tokio::time::Instant::now() + self.retry_interval;
        let mut retries = interval_at(start, self.retry_interval);
        loop {
            retries.tick().await;
            for remote in self.endpoints.iter().filter(|remote| !remote.is_active()) {
                tokio::spawn(Arc::clone(self).probe(Arc::clone(remote)));
            }
        }
    }

    async fn serve(self: Arc<Self>, connection: Connection) {
        let Stream::Tcp(mut client) = connection.stream else { return };
        let Some(mut member) = self.connect().await else { return };
        let (mut from_client, mut to_client) = client.split();
        let (from_member, mut to_member) = member.split();
        let mut from_member = BufReader::with_capacity(REPLY_BUFFER_BYTES, from_member);
        // When one side closes, both connections are closed.
        tokio::select! {
            _ = copy(&mut from_client, &mut to_member) => {}
            _ = copy_buf(&mut from_member, &mut to_client) => {}
        }
    }

    /// Connects to the next active endpoint, or else to any. Returns `None` if all have failed.
    async fn connect(self: &Arc<Self>) -> Option<TcpStream> {
        let (sender, mut results) = mpsc::unbounded_channel();
        let mut untried = self.endpoints.clone();
        while let Some(remote) = self.pick(&untried) {
            untried.retain(|other| !Arc::ptr_eq(other, &remote));
            // The task goes on if another endpoint is quicker, so that this one is deactivated.
            let (proxy, sender) = (Arc::clone(self), sender.clone());
            tokio::spawn(async move { sender.send(proxy.connect_to(&remote).await) });
            if let Ok(Some(Some(stream))) = timeout(NEXT_DIAL_DELAY, results.recv()).await {
                return Some(stream);
            }
        }
        drop(sender);
        loop {
            if let Some(stream) = results.recv().await? {
                return Some(stream);
            }
        }
    }

    async fn connect_to(&self, remote: &EndpointState) -> Option<TcpStream> {
        let (address, result) = (remote.endpoint.address(), dial(&remote.endpoint).await);
        match (&result, remote.inactive.swap(result.is_err(), Ordering::Relaxed)) {
            (Ok(_), true) => tracing::info!(address, "activated"),
            (Err(error), false) => {
                let interval = self.retry_interval;
                tracing::warn!(
                    address,
                    interval = %GoDuration::from_std(interval),
                    %error,
                    "deactivated endpoint"
                );
            }
            _ => {}
        }
        result.ok()
    }

    async fn probe(self: Arc<Self>, remote: Arc<EndpointState>) {
        let address = remote.endpoint.address();
        match dial(&remote.endpoint).await {
            Ok(_) => {
                remote.inactive.store(false, Ordering::Relaxed);
                tracing::info!(address, "activated");
            }
            Err(error) => {
                tracing::warn!(
                    address,
                    interval = %GoDuration::from_std(self.retry_interval),
                    %error,
                    "failed to activate endpoint (stay inactive for another interval)"
                );
            }
        }
    }

    /// Picks an endpoint of the best priority, among the active ones if there are any: at random by
    /// weight. Those without a weight are picked in turn; beside weighted ones, once in a hundred.
    fn pick(&self, among: &[Arc<EndpointState>]) -> Option<Arc<EndpointState>> {
        let ranked =
            Vec::from_iter(among.iter().map(|it| ((!it.is_active(), it.endpoint.priority), it)));
        let best = ranked.iter().map(|(rank, _)| *rank).min()?;
        let (weighted, unweighted): (Vec<_>, Vec<_>) = ranked
            .into_iter()
            .filter_map(|(rank, remote)| (rank == best).then_some(remote))
            .partition(|remote| remote.endpoint.weight > 0);
        let mut balancer = self.balancer.lock().unpoisoned();
        if weighted.is_empty() || (!unweighted.is_empty() && balancer.random.chance(1, 100)) {
            balancer.next = balancer.next.wrapping_add(1);
            return unweighted.get(balancer.next % unweighted.len()).map(|one| Arc::clone(one));
        }
        let weight = |remote: &EndpointState| u64::from(remote.endpoint.weight);
        let mut left = balancer.random.below(weighted.iter().map(|remote| weight(remote)).sum());
        for remote in weighted {
            match left.checked_sub(weight(remote)) {
                Some(rest) => left = rest,
                None => return Some(Arc::clone(remote)),
            }
        }
        None
    }
}

/// Connects without a proxy, as etcd's gateway does.
async fn dial(endpoint: &Endpoint) -> Result<TcpStream, String> {
    let address = endpoint.address();
    match timeout(DIAL_TIMEOUT, pintle_net::connect_tcp(None, &endpoint.host, endpoint.port)).await
    {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => Err(format!("dial tcp {address}: connect: {}", os_error_text(&error))),
        Err(_) => Err(format!("dial tcp {address}: i/o timeout")),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    fn endpoint(port: u16, priority: u16, weight: u16) -> Endpoint {
        Endpoint { host: "127.0.0.1".to_owned(), port, priority, weight }
    }

    fn proxy(endpoints: Vec<Endpoint>, retry_interval: Duration) -> Arc<TcpProxy> {
        TcpProxy::new(endpoints, retry_interval, Random::new(7))
    }

    #[test]
    fn picks_the_lowest_priority_by_weight() {
        let proxy = proxy(
            vec![endpoint(1, 1, 0), endpoint(2, 0, 30), endpoint(3, 0, 10), endpoint(4, 0, 0)],
            Duration::ZERO,
        );
        let picked = |proxy: &TcpProxy| {
            let mut counts = [0; 5];
            for _ in 0..4000 {
                counts[usize::from(
                    proxy.pick(&proxy.endpoints).expect("there are endpoints").endpoint.port,
                )] += 1;
            }
            counts
        };
        let counts = picked(&proxy);
        assert!(counts[1] == 0 && (20..80).contains(&counts[4]), "{counts:?}");
        assert!((2700..3200).contains(&counts[2]), "{counts:?}");
        for remote in &proxy.endpoints[1..] {
            remote.inactive.store(true, Ordering::Relaxed);
        }
        assert_eq!(picked(&proxy)[1], 4000);
        proxy.endpoints[0].inactive.store(true, Ordering::Relaxed);
        assert_eq!(picked(&proxy)[1], 0, "among inactive endpoints, the priority counts again");
    }

    #[tokio::test]
    async fn an_endpoint_that_is_back_serves_before_its_next_probe() {
        let ports = [(); 2].map(|()| pintle_testkit::free_port());
        let proxy = proxy(ports.map(|port| endpoint(port, 0, 0)).into(), Duration::ZERO);
        assert!(proxy.connect().await.is_none());
        let _back = TcpListener::bind(("127.0.0.1", ports[1])).await.expect("the port is free");
        assert!(proxy.connect().await.is_some());
        assert!(proxy.endpoints.iter().map(|it| it.is_active()).eq([false, true]));
    }

    #[tokio::test]
    async fn forwards_both_ways_and_skips_endpoints_that_are_down() {
        let member = TcpListener::bind("127.0.0.1:0").await.expect("the address can be bound");
        let gone_port = pintle_testkit::free_port();
        let port = member.local_addr().expect("the socket is bound").port();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("the address can be bound");
        let address = listener.local_addr().expect("the socket is bound");
        let endpoints = vec![endpoint(gone_port, 0, 0), endpoint(port, 0, 0)];
        let proxy = proxy(endpoints, Duration::from_millis(10));
        let running = tokio::spawn(Arc::clone(&proxy).run(listener));
        for _ in 0..4 {
            let mut client = TcpStream::connect(address).await.expect("a connection is accepted");
            client.write_all(b"ping").await.expect("the write succeeds");
            let (mut served, _) = member.accept().await.expect("a connection is accepted");
            let mut received = [0; 4];
            served.read_exact(&mut received).await.expect("a message is received");
            served.write_all(&received).await.expect("the write succeeds");
            client.read_exact(&mut received).await.expect("a message is received");
            assert_eq!(&received, b"ping");
            drop(served);
            assert_eq!(client.read(&mut received).await.expect("the connection is closed"), 0);
        }
        // The endpoint that was down is probed and used again.
        let back =
            TcpListener::bind(("127.0.0.1", gone_port)).await.expect("the address can be bound");
        let seen = timeout(Duration::from_secs(20), back.accept()).await;
        assert!(seen.is_ok(), "the endpoint is probed");
        running.abort();
    }
}
