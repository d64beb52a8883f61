//! Measures an ordinary day of three members: a few guarded updates a second, which are watched.

mod counters;

use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use pintle_env::{Clock as _, RealClock};
use pintle_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use pintle_proto::mvccpb::KeyValue;
use pintle_proto::rpc;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::{interval, sleep};

use crate::baseline;
use crate::calls::block_on;
use crate::compare::alternate;
use crate::figures::{self, Figure, Results};
use crate::fill::fill;
use crate::grpc::{Body, Connection, frame};
use crate::learners::median;
use crate::options::DayOptions;
use crate::process::Usage;
use crate::requests::{key, value};
use crate::server::{Server, ServerFeatures};
use counters::{Counters, count_system_calls};

const MEMBERS: usize = 3;
const OBJECTS: u64 = 10_000;
const OBJECT_BYTES: usize = 2000;
/// The size of a log record beside its value.
const RECORD_BYTES: usize = 130;
const LOADS: [(&str, u32); 3] = [("at rest", 0), ("15 a second", 15), ("300 a second", 300)];
/// Counting system calls costs CPU time, so that happens before the measurement.
const WARM_UP: Duration = Duration::from_secs(2);

/// The least number of updates of a load. With fewer, the p99 is one of the few slowest.
const MIN_UPDATES: u32 = 600;
/// The size of a segment of the log, and the requests in flight that fill the first one.
const SEGMENT_BYTES: usize = 64_000_000;
const FILLERS: usize = 32;

/// The measurements of one load in one round.
#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    per_second: Counters,
    system_calls: Option<u64>,
    p50: Duration,
    p99: Duration,
    /// The memory at the end of the load.
    memory: Usage,
}

/// Returns the table of the medians of all rounds, in which the servers take turns.
pub(crate) fn day(options: &DayOptions) -> anyhow::Result<String> {
    let run = |_: &str, program: &Path, number| run_server(options, program, number);
    let servers = alternate(&options.servers, options.rounds, run)?;
    let mut columns: Vec<_> =
        servers.iter().map(|(name, rounds)| summarize(name, rounds)).collect();
    let floor = LOADS.iter().map(|(_, rate)| block_on(run_floor(options, *rate)));
    columns.push(summarize("floor", &[floor.collect::<anyhow::Result<_>>()?]));
    Ok(format!(
        "Totals of {MEMBERS} members, per second; median of {} rounds. The floor only appends and \
         syncs.\nBytes are those of the whole block device. System calls need perf.\n\n{}{}",
        options.rounds,
        figures::render(&columns),
        render_spread(&servers)
    ))
}

/// Returns the comparison with `--baseline`, if there is one.
fn render_spread(servers: &[(String, Vec<Vec<Sample>>)]) -> String {
    let mut rows = Vec::new();
    for (at, (part, _)) in LOADS.into_iter().enumerate() {
        let mut add = |figure, read: fn(Sample) -> f64| {
            let read_all = |rounds: &[Vec<Sample>]| rounds.iter().map(|it| read(it[at])).collect();
            let values = servers.iter().map(|(_, rounds)| read_all(rounds)).collect();
            rows.push(baseline::Row { part, figure, values });
        };
        add("CPU", |sample| sample.per_second.cpu.as_secs_f64());
        add("p50", |sample| sample.p50.as_secs_f64());
        add("p99", |sample| sample.p99.as_secs_f64());
        add("RSS", |sample| sample.memory.resident_bytes as f64);
    }
    let names: Vec<_> = servers.iter().map(|(name, _)| name.as_str()).collect();
    baseline::render(&names, &rows)
}

fn summarize(name: &str, rounds: &[Vec<Sample>]) -> Results {
    let mut results = Results::new(name);
    for (at, (part, _)) in LOADS.iter().enumerate() {
        let samples = || rounds.iter().map(|round| round[at]);
        let counters = || samples().map(|sample| sample.per_second);
        let figures = vec![
            Figure::millis("CPU ms", median(counters().map(|sum| sum.cpu))),
            Figure::count("wake-ups", median(counters().map(|sum| sum.wake_ups))),
            Figure::count_if_known(
                "system calls",
                median(samples().map(|sample| sample.system_calls)),
            ),
            Figure::count("written kB", median(counters().map(|sum| sum.written_bytes)) / 1000),
            Figure::millis("p50 ms", median(samples().map(|sample| sample.p50))),
            Figure::millis("p99 ms", median(samples().map(|sample| sample.p99))),
            Figure::megabytes("RSS MB", median(samples().map(|it| it.memory.resident_bytes))),
        ];
        results.add(part, figures, median(samples().map(|sample| sample.memory.peak_bytes)));
    }
    results
}

fn run_server(options: &DayOptions, program: &Path, number: usize) -> anyhow::Result<Vec<Sample>> {
    let features = ServerFeatures { tls: options.tls, ..ServerFeatures::default() };
    let server = Server::start(program, &options.dir, number, MEMBERS, features)?;
    let (endpoints, pids) = (server.endpoints()?, server.pids()?);
    block_on(async {
        let mut members = Vec::new();
        for endpoint in &endpoints {
            members.push(Connection::open(endpoint).await?);
        }
        fill(&members, OBJECTS, OBJECT_BYTES).await?;
        fill_first_segment(&members[0]).await?;
        let watch = spawn_local(watch(members[1].clone()));
        let all = RangeRequest {
            key: key(0),
            range_end: key(OBJECTS),
            keys_only: true,
            ..Default::default()
        };
        let mut objects = members[0].unary(&all).await?.kvs;
        let mut samples = Vec::new();
        for (_, rate) in LOADS {
            let system_calls = count_system_calls(&pids, WARM_UP);
            update_for(WARM_UP, rate, &members, &mut objects).await?;
            let system_calls = system_calls();
            let before = Counters::read(&pids, &options.dir)?;
            let time = time_of_load(options, rate);
            let latencies = update_for(time, rate, &members, &mut objects).await?;
            let per_second = Counters::read(&pids, &options.dir)?.rate_since(before, time);
            let memory = Usage::total_of(&pids)?.unwrap_or_default();
            samples.push(Sample { per_second, system_calls, memory, ..Sample::of(latencies) });
        }
        ensure!(!watch.is_finished(), "the watch has ended: {:?}", watch.await);
        Ok(samples)
    })
}

fn time_of_load(options: &DayOptions, rate: u32) -> Duration {
    options.time.max(Duration::from_secs(MIN_UPDATES.into()).checked_div(rate).unwrap_or_default())
}

/// Fills a segment of the log with updates whose guards fail, so that the store does not grow. A
/// member that has run for a day is in a later segment, which it has prepared in another way.
async fn fill_first_segment(member: &Connection) -> anyhow::Result<()> {
    let outdated = KeyValue { key: key(0), ..KeyValue::default() };
    let request = guarded_put(&outdated, value(0, OBJECT_BYTES));
    let mut fillers = JoinSet::new();
    for _ in 0..FILLERS {
        let (member, request) = (member.clone(), request.clone());
        fillers.spawn_local(async move {
            for _ in 0..SEGMENT_BYTES / OBJECT_BYTES / FILLERS {
                member.unary(&request).await?;
            }
            anyhow::Ok(())
        });
    }
    fillers.join_all().await.into_iter().collect()
}

impl Sample {
    fn of(mut latencies: Vec<Duration>) -> Self {
        latencies.sort();
        let at = |percent| latencies.get(latencies.len() * percent / 100).copied();
        Self { p50: at(50).unwrap_or_default(), p99: at(99).unwrap_or_default(), ..Self::default() }
    }
}

async fn watch(member: Connection) -> anyhow::Result<()> {
    let (mut sender, response) = member.method(rpc::WATCH.path)?.open().await?;
    let create = WatchCreateRequest {
        key: key(0),
        range_end: key(OBJECTS),
        prev_kv: true,
        ..Default::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    sender.send_data(frame(&request), false)?;
    let mut body = Body::from_response(response).await?;
    while body.message::<WatchResponse>().await?.is_some_and(|response| !response.canceled) {}
    Ok(())
}

/// Sends updates to the members in turn, whether or not earlier ones are answered. Returns their
/// latencies. An object is out of the list while it is being updated.
async fn update_for(
    time: Duration,
    rate: u32,
    members: &[Connection],
    objects: &mut Vec<KeyValue>,
) -> anyhow::Result<Vec<Duration>> {
    let end = sleep(time);
    let content = value(0, OBJECT_BYTES);
    let mut random = pintle_env::Random::from_os();
    let mut ticks = interval(Duration::from_secs(1) / rate.max(1));
    let (mut updates, mut latencies) = (JoinSet::new(), Vec::new());
    for member in members.iter().cycle().take((time * rate).as_secs() as usize) {
        ticks.tick().await;
        ensure!(!objects.is_empty(), "the members do not answer");
        let object = objects.swap_remove(random.index(objects.len()));
        updates.spawn_local(update(member.clone(), object, content.clone()));
        while let Some(updated) = updates.try_join_next() {
            let (object, latency) = updated??;
            objects.push(object);
            latencies.push(latency);
        }
    }
    for updated in updates.join_all().await {
        latencies.push(updated?.1);
    }
    end.await;
    Ok(latencies)
}

fn guarded_put(object: &KeyValue, value: Bytes) -> TxnRequest {
    let key = || object.key.clone();
    let branch = |request| vec![RequestOp { request: Some(request) }];
    TxnRequest {
        compare: vec![Compare {
            key: key(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(object.mod_revision)),
            ..Default::default()
        }],
        success: branch(Request::RequestPut(PutRequest {
            key: key(),
            value,
            ..Default::default()
        })),
        failure: branch(Request::RequestRange(RangeRequest { key: key(), ..Default::default() })),
    }
}

async fn update(
    member: Connection,
    object: KeyValue,
    value: Bytes,
) -> anyhow::Result<(KeyValue, Duration)> {
    let request = guarded_put(&object, value);
    let clock = RealClock::new();
    let reply = member.unary(&request).await?;
    let header = reply.header.filter(|_| reply.succeeded).context("an update has failed")?;
    Ok((KeyValue { mod_revision: header.revision, ..object }, clock.now()))
}

/// Appends a record of the same size to a preallocated file for each member, and syncs it.
async fn run_floor(options: &DayOptions, rate: u32) -> anyhow::Result<Sample> {
    let pid = i32::try_from(std::process::id())?;
    let mut logs = Vec::new();
    for _ in 0..MEMBERS {
        let path = options.dir.join(format!("bench-{pid}-floor"));
        let log = std::fs::File::create(&path)?;
        std::fs::remove_file(path)?;
        rustix::fs::fallocate(&log, rustix::fs::FallocateFlags::empty(), 0, 64_000_000)?;
        logs.push(log);
    }
    let record = value(0, OBJECT_BYTES + RECORD_BYTES);
    let before = Counters::read(&[pid], &options.dir)?;
    let mut ticks = interval(Duration::from_secs(1) / rate.max(1));
    let mut latencies = Vec::new();
    let time = time_of_load(options, rate);
    for _ in 0..(time * rate).as_secs() {
        ticks.tick().await;
        for log in &mut logs {
            let clock = RealClock::new();
            log.write_all(&record)?;
            log.sync_data()?;
            latencies.push(clock.now());
        }
    }
    let per_second = Counters::read(&[pid], &options.dir)?.rate_since(before, time);
    Ok(Sample { per_second, ..Sample::of(latencies) })
}
