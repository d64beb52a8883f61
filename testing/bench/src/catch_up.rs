//! Measures many watchers that start in the past at the same time: the time until each has received
//! its events, and the latencies of another client meanwhile.

use std::cell::{Cell, RefCell};
use std::fmt::Write;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use hdrhistogram::Histogram;
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest, WatchRequest};
use pintle_proto::rpc;
use tokio::sync::Notify;
use tokio::task::{JoinSet, LocalSet};

use crate::compare::name_servers;
use crate::event_counter::EventCounter;
use crate::grpc::{Body, Connection, frame};
use crate::options::{CatchUpCase, CatchUpOptions};
use crate::process::{Usage, lower_priority};
use crate::requests::value;
use crate::server::{Server, ServerFeatures};

/// The number of concurrent puts while the history is written.
const CONCURRENT_PUTS: usize = 100;
const CONNECTIONS: usize = 10;
/// The interval between requests of the other client.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(300);
/// The number of keys in the history. It is a prime number, so that each group has several keys.
const KEYS_PER_HISTORY: usize = 9973;
const OTHER_KEY: &[u8] = b"/bench/other";

/// The measurements of one server.
struct Outcome {
    name: String,
    /// The time from the first connection to the last event.
    caught_up: Duration,
    puts: Histogram<u64>,
    gets: Histogram<u64>,
    cpu: Duration,
    peak_bytes: u64,
}

/// Measures all servers one after another and returns the table.
pub(crate) fn catch_up(options: &CatchUpOptions) -> anyhow::Result<String> {
    let mut outcomes = Vec::new();
    for round in 0..options.rounds {
        for (number, (name, program)) in name_servers(&options.servers)?.into_iter().enumerate() {
            let number = round * options.servers.len() + number;
            let server =
                Server::start(&program, &options.dir, number, 1, ServerFeatures::default())?;
            let outcome =
                measure_server(options, &name, server).with_context(|| format!("with {name}"))?;
            eprintln!("round {}: {name} {:?}", round + 1, outcome.caught_up);
            outcomes.push(outcome);
        }
    }
    outcomes.sort_by(|a, b| a.name.cmp(&b.name).reverse());
    Ok(render(options, &outcomes))
}

fn measure_server(
    options: &CatchUpOptions,
    name: &str,
    mut server: Server,
) -> anyhow::Result<Outcome> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let endpoint = server.endpoint(0).to_owned();
    let from = LocalSet::new().block_on(&runtime, write_history(options, &endpoint))?;
    if options.case == CatchUpCase::Resume {
        server.stop()?;
        server.restart(0)?;
    }
    let pid = server.pids()?[0];
    let stop = Arc::new(AtomicBool::new(false));
    let other_client = {
        let (endpoint, stop) = (endpoint.clone(), Arc::clone(&stop));
        let (ready, connected) = std::sync::mpsc::channel();
        let other_client = std::thread::spawn(move || run_other_client(&endpoint, &stop, &ready));
        // If the client failed, `join` returns the error below.
        let _ = connected.recv();
        other_client
    };
    let before = Usage::of(pid)?;
    let caught_up = std::thread::scope(|scope| {
        let clients = scope.spawn(|| {
            lower_priority();
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            LocalSet::new().block_on(&runtime, async {
                tokio::time::timeout(TIMEOUT, run_watchers(options, &endpoint, from)).await
            })?
        });
        clients.join().map_err(|_| anyhow::anyhow!("the clients panicked"))?
    });
    stop.store(true, Ordering::Release);
    let (puts, gets) =
        other_client.join().map_err(|_| anyhow::anyhow!("the other client panicked"))??;
    let after = Usage::of(pid)?;
    Ok(Outcome {
        name: name.to_owned(),
        caught_up: caught_up.context("not all events were received")?,
        puts,
        gets,
        cpu: after.cpu.saturating_sub(before.cpu),
        peak_bytes: after.peak_bytes,
    })
}

/// Returns the key that a client watches in the case `Resume`.
fn client_key(client: usize) -> Bytes {
    Bytes::from(format!("/bench/own/{client:06}"))
}

/// Returns the prefix of the keys of a group. With the character after `/` as `end`, it is the end
/// of their range.
fn group_prefix(group: usize, end: char) -> String {
    format!("/bench/group/{group:06}{end}")
}

/// Writes the keys that clients watch, then the history that they have missed. Returns the start
/// revision of the watchers.
async fn write_history(options: &CatchUpOptions, endpoint: &str) -> anyhow::Result<i64> {
    let clients = options.clients;
    let from = write_keys(endpoint, clients, client_key, value(0, options.value_size)).await? + 1;
    let groups = options.groups;
    let key = move |number| {
        Bytes::from(format!(
            "{}{:06}",
            group_prefix(number % groups, '/'),
            number % KEYS_PER_HISTORY
        ))
    };
    write_keys(endpoint, options.writes, key, value(1, options.value_size)).await?;
    Ok(from)
}

/// Writes `count` puts, one revision each. Returns the last revision.
async fn write_keys(
    endpoint: &str,
    count: usize,
    key: impl Fn(usize) -> Bytes + Copy + 'static,
    value: Bytes,
) -> anyhow::Result<i64> {
    let mut connections = Vec::new();
    for _ in 0..CONNECTIONS {
        connections.push(Connection::open(endpoint).await?);
    }
    let mut tasks = JoinSet::new();
    for task in 0..CONCURRENT_PUTS {
        let mut put = connections[task % CONNECTIONS].method(rpc::PUT.path)?;
        let value = value.clone();
        tasks.spawn_local(async move {
            for number in (task..count).step_by(CONCURRENT_PUTS) {
                let (key, value) = (key(number), value.clone());
                put.call(frame(&PutRequest { key, value, ..PutRequest::default() })).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    let request = RangeRequest { key: client_key(0), ..RangeRequest::default() };
    let response = connections[0].unary(&request).await?;
    Ok(response.header.context("the response has no header")?.revision)
}

/// The progress of all watchers.
#[derive(Default)]
pub(crate) struct CatchUpProgress {
    created: Cell<usize>,
    /// The number of watchers that have received the expected number of events.
    pub(crate) complete: Cell<usize>,
    failure: RefCell<Option<anyhow::Error>>,
    changed: Notify,
}

/// Starts all watchers at once, each on its own connection. Returns the time until the last one has
/// received all its events.
async fn run_watchers(
    options: &CatchUpOptions,
    endpoint: &str,
    from: i64,
) -> anyhow::Result<Duration> {
    let clock = RealClock::new();
    let started_at = clock.now();
    let requests = (0..options.clients).map(|client| watch_request(options, client, from));
    let progress = start_watchers(endpoint, requests);
    wait_until(&progress, |progress| progress.created.get() == options.clients).await?;
    if options.case == CatchUpCase::Resume {
        write_keys(endpoint, options.clients, client_key, value(2, options.value_size)).await?;
    }
    wait_until(&progress, |progress| progress.complete.get() == options.clients).await?;
    Ok(clock.now().saturating_sub(started_at))
}

/// Starts watchers with these requests and expected numbers of events, each on its own connection.
/// They run until the end of the `LocalSet`.
pub(crate) fn start_watchers(
    endpoint: &str,
    requests: impl Iterator<Item = (WatchCreateRequest, u64)>,
) -> Rc<CatchUpProgress> {
    let progress = Rc::new(CatchUpProgress::default());
    for (create, events) in requests {
        let (progress, endpoint) = (Rc::clone(&progress), endpoint.to_owned());
        tokio::task::spawn_local(async move {
            if let Err(error) = watch(&endpoint, create, events, &progress).await {
                progress.failure.borrow_mut().get_or_insert(error);
                progress.changed.notify_one();
            }
        });
    }
    progress
}

/// Returns the watch request of a client, and the number of events that it will receive.
fn watch_request(options: &CatchUpOptions, client: usize, from: i64) -> (WatchCreateRequest, u64) {
    let create = WatchCreateRequest { start_revision: from, ..WatchCreateRequest::default() };
    match options.case {
        CatchUpCase::Resume => (WatchCreateRequest { key: client_key(client), ..create }, 1),
        CatchUpCase::Replay => {
            let group = client % options.groups;
            let events = (group..options.writes).step_by(options.groups).len() as u64;
            // `0` is the character after `/`.
            let (key, range_end) =
                (group_prefix(group, '/').into(), group_prefix(group, '0').into());
            (WatchCreateRequest { key, range_end, ..create }, events)
        }
    }
}

/// Waits for a condition. Returns the error of a watcher that fails meanwhile.
pub(crate) async fn wait_until(
    progress: &CatchUpProgress,
    done: impl Fn(&CatchUpProgress) -> bool,
) -> anyhow::Result<()> {
    while !done(progress) {
        progress.changed.notified().await;
        if let Some(failure) = progress.failure.borrow_mut().take() {
            return Err(failure);
        }
    }
    Ok(())
}

async fn watch(
    endpoint: &str,
    create: WatchCreateRequest,
    events: u64,
    progress: &CatchUpProgress,
) -> anyhow::Result<()> {
    let connection = Connection::open(endpoint).await?;
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let (mut sender, response) = connection.method(rpc::WATCH.path)?.open().await?;
    sender.send_data(frame(&create), false)?;
    let mut body = Body::from_response(response).await?;
    let (mut counter, mut remaining) = (EventCounter::default(), events);
    while let Some(chunk) = body.next().await? {
        let counted = counter.count(&chunk)?;
        if counted.created {
            progress.created.set(progress.created.get() + 1);
            progress.changed.notify_one();
        }
        if remaining > 0 && counted.events > 0 {
            remaining = remaining.saturating_sub(counted.events);
            if remaining == 0 {
                progress.complete.set(progress.complete.get() + 1);
                progress.changed.notify_one();
            }
        }
    }
    anyhow::bail!("the server ended a watch")
}

/// Sends puts and gets at a fixed rate until `stop` is set. If a response is late, the next request
/// is late, too, and that delay counts as latency.
fn run_other_client(
    endpoint: &str,
    stop: &AtomicBool,
    ready: &std::sync::mpsc::Sender<()>,
) -> anyhow::Result<(Histogram<u64>, Histogram<u64>)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let longest = u64::try_from(TIMEOUT.as_micros())?;
    let (mut puts, mut gets) =
        (Histogram::new_with_max(longest, 3)?, Histogram::new_with_max(longest, 3)?);
    LocalSet::new().block_on(&runtime, async {
        let connection = Connection::open(endpoint).await?;
        let (mut put, mut get) =
            (connection.method(rpc::PUT.path)?, connection.method(rpc::RANGE.path)?);
        let key = Bytes::from_static(OTHER_KEY);
        put.unary(&PutRequest { key: key.clone(), ..PutRequest::default() }).await?;
        ready.send(())?;
        let clock = RealClock::new();
        let mut due = clock.now();
        for number in 0_u64.. {
            if stop.load(Ordering::Acquire) {
                break;
            }
            due += REQUEST_INTERVAL;
            let now = clock.now();
            if now < due {
                tokio::time::sleep(due - now).await;
                due = clock.now();
            }
            let latencies = if number % 2 == 0 {
                let value = value(number, 16);
                let request = PutRequest { key: key.clone(), value, ..PutRequest::default() };
                put.unary(&request).await?;
                &mut puts
            } else {
                let request = RangeRequest { key: key.clone(), ..RangeRequest::default() };
                get.unary(&request).await?;
                &mut gets
            };
            latencies.saturating_record(u64::try_from((clock.now() - due).as_micros())?);
        }
        anyhow::Ok(())
    })?;
    Ok((puts, gets))
}

fn render(options: &CatchUpOptions, outcomes: &[Outcome]) -> String {
    let CatchUpOptions { clients, writes, groups, .. } = options;
    let description = match options.case {
        CatchUpCase::Resume => format!(
            "{clients} clients resume a watch of one key each after {writes} writes to other keys \
             and a restart of the server; then each key is put once."
        ),
        CatchUpCase::Replay => format!(
            "{clients} clients start to watch at a revision before {writes} writes. The writes \
             are divided into {groups} equal groups, and each client watches one of them."
        ),
    };
    let mut out = format!(
        "{description} Time from the first connection to the last event; latencies of another \
         client.\n\n\
         | server | last event s | put p50 ms | p99 | max | get p50 ms | p99 | max | CPU s \
         | peak RSS MB |\n|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|\n"
    );
    for outcome in outcomes {
        let millis = |micros: u64| format!("{:.1}", micros as f64 / 1e3);
        let of = |all: &Histogram<u64>| {
            [all.value_at_quantile(0.5), all.value_at_quantile(0.99), all.max()]
                .map(millis)
                .join(" | ")
        };
        writeln!(
            out,
            "| {} | {:.2} | {} | {} | {:.1} | {:.0} |",
            outcome.name,
            outcome.caught_up.as_secs_f64(),
            of(&outcome.puts),
            of(&outcome.gets),
            outcome.cpu.as_secs_f64(),
            outcome.peak_bytes as f64 / 1e6
        )
        .expect("writing to a String does not fail");
    }
    out
}
