//! A well-behaved application that runs beside a test, and reports how the faults affect it.

mod balancer;
mod report;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use pintle_proto::etcdserverpb::{LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::grpc::Status;
use crate::time::{now, repeat_until_ok, wait_until};
use balancer::{BACKOFF, Balancer};
pub use report::{ClientReport, Latencies};

/// Time limit for anything that the test waits for.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The behaviour of a [`BackgroundClient`].
#[derive(Debug, Clone, Copy)]
pub struct ClientOptions {
    /// Time limit of a call; 30 s by default. A renewal has at most a third of the TTL.
    pub timeout: Duration,
    /// Time between two writes, and between two reads; 50 ms by default.
    pub interval: Duration,
    /// The number of leases, which are spread over the endpoints; 3 by default.
    pub leases: usize,
    /// The TTL of the leases; 90 by default. They are renewed after a third of it.
    pub ttl_seconds: u32,
}

impl Default for ClientOptions {
    fn default() -> Self {
        let (timeout, interval) = (Duration::from_secs(30), Duration::from_millis(50));
        Self { timeout, interval, leases: 3, ttl_seconds: 90 }
    }
}

/// A client that puts new keys below `background/`, reads the newest one linearizably, and keeps
/// leases alive. None of these waits for the others. It stops when it is dropped.
#[derive(Debug)]
pub struct BackgroundClient {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    // A runtime of its own keeps the traffic of the links out of the latencies.
    runtime: Runtime,
}

#[derive(Debug)]
struct Shared {
    endpoints: Vec<SocketAddr>,
    options: ClientOptions,
    prefix: String,
    is_stopped: watch::Sender<bool>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    report: ClientReport,
    /// The keys of the acknowledged writes. Each value equals its key.
    written: Vec<String>,
}

impl BackgroundClient {
    /// Starts a client of these endpoints, and waits until it has its leases.
    pub fn start(endpoints: Vec<SocketAddr>, options: ClientOptions) -> anyhow::Result<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let prefix = format!("background/{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let (is_stopped, state) = (watch::Sender::new(false), Mutex::default());
        let shared = Arc::new(Shared { endpoints, options, prefix, is_stopped, state });
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build()?;
        let (mut tasks, mut balancer) = (JoinSet::new(), shared.balancer());
        let grant = LeaseGrantRequest { id: 0, ttl: options.ttl_seconds.into() };
        for number in 0..options.leases {
            let lease = repeat_until_ok(TIMEOUT, "granting a lease", || {
                runtime.block_on(balancer.write(&grant))
            })?;
            tasks.spawn_on(shared.clone().keep_alive(lease.id, number), runtime.handle());
        }
        tasks.spawn_on(shared.clone().write(), runtime.handle());
        tasks.spawn_on(shared.clone().read(), runtime.handle());
        Ok(Self { shared, tasks, runtime })
    }

    /// Returns the report of the calls that have ended so far.
    pub fn report(&self) -> ClientReport {
        self.shared.state().report.clone()
    }

    /// Waits until the report meets a condition.
    pub fn wait_for(&self, condition: impl Fn(&ClientReport) -> bool) -> anyhow::Result<()> {
        let met = wait_until(TIMEOUT, || condition(&self.report()).then_some(()));
        met.with_context(|| format!("the condition is not met in {TIMEOUT:?}: {:?}", self.report()))
    }

    /// Waits until this many more writes are acknowledged.
    pub fn wait_for_writes(&self, writes: usize) -> anyhow::Result<()> {
        let wanted = self.report().acknowledged_writes + writes;
        self.wait_for(|report| report.acknowledged_writes >= wanted)
    }

    /// Waits for the calls in progress, checks every lease and acknowledged write, and returns the
    /// report. Fails if the cluster does not answer. The keys stay, and the leases expire.
    pub fn finish(self) -> anyhow::Result<ClientReport> {
        let Self { shared, tasks, runtime } = self;
        shared.is_stopped.send_replace(true);
        let ended =
            runtime.block_on(async { tokio::time::timeout(TIMEOUT, tasks.join_all()).await });
        ended
            .with_context(|| format!("the last calls get no reply: {:?}", shared.state().report))?;
        // '0' follows '/'.
        let [key, range_end] = ['/', '0'].map(|end| format!("{}{end}", shared.prefix).into());
        let all = RangeRequest { key, range_end, ..RangeRequest::default() };
        let mut balancer = shared.balancer();
        let found =
            repeat_until_ok(TIMEOUT, "reading all keys", || runtime.block_on(balancer.read(&all)))?;
        let State { mut report, written } = std::mem::take(&mut *shared.state());
        report.lost_writes.extend(lost_keys(written, &found));
        Ok(report)
    }
}

impl Shared {
    async fn write(self: Arc<Self>) {
        let mut balancer = self.balancer();
        let (mut number, mut acknowledged) = (0, now());
        while self.runs_after(self.options.interval).await {
            number += 1;
            let key = format!("{}/{number}", self.prefix);
            let value = bytes::Bytes::from(key.clone());
            let put = PutRequest { key: value.clone(), value, ..PutRequest::default() };
            let called = now();
            let reply = balancer.write(&put).await;
            let State { report, written } = &mut *self.state();
            report.writes.add(now() - called);
            report.longest_write_gap = report.longest_write_gap.max(now() - acknowledged);
            if count_error(report, reply).is_some() {
                acknowledged = now();
                report.acknowledged_writes += 1;
                written.push(key);
            }
        }
    }

    async fn read(self: Arc<Self>) {
        let mut balancer = self.balancer();
        while self.runs_after(self.options.interval).await {
            let newest = self.state().written.last().cloned();
            let key = newest.as_ref().unwrap_or(&self.prefix).clone().into();
            let called = now();
            let reply = balancer.read(&RangeRequest { key, ..RangeRequest::default() }).await;
            let report = &mut self.state().report;
            report.reads.add(now() - called);
            if let Some(found) = count_error(report, reply) {
                report.lost_writes.extend(lost_keys(newest, &found));
            }
        }
    }

    /// Renews a lease until it is lost, or a renewal succeeds that began after the stop.
    async fn keep_alive(self: Arc<Self>, id: i64, first_endpoint: usize) {
        let interval = Duration::from_secs(self.options.ttl_seconds.into()) / 3;
        let timeout = self.options.timeout.min(interval);
        let mut balancer = Balancer::new(&self.endpoints, first_endpoint, timeout);
        let (mut renewed, mut is_running) = (now(), true);
        while is_running {
            is_running = self.runs_after(interval).await;
            let ttl = loop {
                if let Some(ttl) = self.record_renewal(balancer.renew_lease(id).await, renewed) {
                    break ttl;
                }
                tokio::time::sleep(BACKOFF).await;
            };
            if ttl <= 0 {
                self.state().report.lost_leases.insert(id);
                return;
            }
            renewed = now();
        }
    }

    fn record_renewal(&self, ttl: Result<i64, Status>, renewed: Duration) -> Option<i64> {
        let report = &mut self.state().report;
        report.longest_renewal_gap = report.longest_renewal_gap.max(now() - renewed);
        count_error(report, ttl)
    }

    /// Waits for this time and returns true, or returns false as soon as the client is stopped.
    async fn runs_after(&self, pause: Duration) -> bool {
        let mut is_stopped = self.is_stopped.subscribe();
        tokio::time::timeout(pause, is_stopped.wait_for(|is_stopped| *is_stopped)).await.is_err()
    }

    fn balancer(&self) -> Balancer {
        Balancer::new(&self.endpoints, 0, self.options.timeout)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn count_error<T>(report: &mut ClientReport, reply: Result<T, Status>) -> Option<T> {
    reply.map_err(|status| *report.errors.entry(status.message).or_default() += 1).ok()
}

/// Returns the written keys that are missing in a reply, or have a wrong value.
fn lost_keys(written: impl IntoIterator<Item = String>, found: &RangeResponse) -> Vec<String> {
    let intact = found.kvs.iter().filter(|kv| kv.key == kv.value);
    let intact: BTreeSet<_> = intact.map(|kv| &kv.key[..]).collect();
    written.into_iter().filter(|key| !intact.contains(key.as_bytes())).collect()
}
