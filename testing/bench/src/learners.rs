//! Measures what serving learners and their watchers cost the leader of three voters.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    MemberAddRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use pintle_proto::rpc;
use rustix::process::Signal;
use tokio::time::{sleep, timeout};

use crate::calls::{block_on, call, read_counter};
use crate::compare::name_servers;
use crate::figures::{self, Figure, Results};
use crate::grpc::{Body, Connection, frame};
use crate::options::SteadyOptions;
use crate::paced::PacedLoad;
use crate::process::Usage;
use crate::requests::key;
use crate::server::{Server, ServerFeatures};

const VOTERS: usize = 3;
const LEARNERS: usize = 16;
/// Each watcher watches one of these keys.
const KEYS: u64 = 1000;
const SENT_BYTES: &str = "etcd_network_peer_sent_bytes_total";

/// The measurements of one part in one round.
#[derive(Debug, Clone, Copy)]
struct Sample {
    part: &'static str,
    p99: Duration,
    cpu: Duration,
    sent_bytes: u64,
    events: u64,
    peak_bytes: u64,
}

/// Returns the table of the medians of all rounds.
pub(crate) fn learners(options: &SteadyOptions) -> anyhow::Result<String> {
    let mut all_results = Vec::new();
    for (name, program) in name_servers(&options.servers)? {
        let rounds = (0..options.rounds).map(|round| run_round(options, &program, round));
        let rounds = rounds.collect::<anyhow::Result<Vec<_>>>()?;
        let mut results = Results::new(&name);
        for (at, first) in rounds[0].iter().enumerate() {
            let samples = || rounds.iter().map(|round| round[at]);
            let figures = vec![
                Figure::millis("put p99 ms", median(samples().map(|it| it.p99))),
                Figure::millis("CPU ms", median(samples().map(|it| it.cpu))),
                Figure::count("sent kB", median(samples().map(|it| it.sent_bytes)) / 1000),
                Figure::count("events", median(samples().map(|it| it.events))),
            ];
            results.add(first.part, figures, median(samples().map(|it| it.peak_bytes)));
        }
        all_results.push(results);
    }
    let SteadyOptions { rate, time, rounds, .. } = options;
    Ok(format!(
        "{rate} puts per second at the leader for {time:?}, median of {rounds} rounds. CPU time, \
         bytes and RSS are the leader's.\n\n{}",
        figures::render(&all_results)
    ))
}

pub(crate) fn median<T: Ord>(values: impl Iterator<Item = T>) -> T {
    let mut values: Vec<_> = values.collect();
    values.sort();
    values.swap_remove(values.len() / 2)
}

fn run_round(options: &SteadyOptions, program: &Path, round: usize) -> anyhow::Result<Vec<Sample>> {
    let features = ServerFeatures { learners: LEARNERS, ..ServerFeatures::default() };
    let mut server = Server::start(program, &options.dir, round, VOTERS, features)?;
    let leader = server.leader()?;
    let measure =
        |server: &Server, part, watchers| measure(server, leader, options, part, watchers);
    server.settle()?;
    let mut samples = vec![measure(&server, "no learner", 0)?];
    add_learner(&mut server, leader, features)?;
    server.settle()?;
    samples.push(measure(&server, "10 watchers", 10)?);
    samples.push(measure(&server, "10,000 watchers", 10_000)?);
    (1..LEARNERS).try_for_each(|_| add_learner(&mut server, leader, features))?;
    let parts =
        [("16 run", Signal::CONT), ("16 are stalled", Signal::STOP), ("16 are off", Signal::KILL)];
    for (part, signal) in parts {
        (VOTERS..VOTERS + LEARNERS).try_for_each(|at| server.signal(at, signal))?;
        server.settle()?;
        samples.push(measure(&server, part, 0)?);
    }
    let status = block_on(server.status(leader))?;
    ensure!(
        status.header.is_some_and(|it| it.member_id == status.leader),
        "the leader has changed"
    );
    (0..VOTERS).try_for_each(|at| server.kill(at))?;
    Ok(samples)
}

fn add_learner(server: &mut Server, leader: usize, features: ServerFeatures) -> anyhow::Result<()> {
    let (config, at) = (server.new_member_config(features)?, server.pids()?.len());
    let request = MemberAddRequest { peer_urls: vec![config.peer.clone()], is_learner: true };
    block_on(async { call(&Connection::open(server.endpoint(leader)).await?, &request).await })?;
    // The new member compares its options with the list of any other one.
    (0..at).try_for_each(|other| server.wait_until_ready(other))?;
    server.start_new_member(&config)?;
    server.wait_until_ready(at)
}

/// Sends puts to the leader, while the first learner has this many watchers.
fn measure(
    server: &Server,
    leader: usize,
    options: &SteadyOptions,
    part: &'static str,
    watchers: u64,
) -> anyhow::Result<Sample> {
    let (endpoint, pid) = (server.endpoint(leader), server.pids()?[leader]);
    let learner = (watchers > 0).then(|| server.endpoint(VOTERS));
    let observe = async || {
        let mut watches = match learner {
            Some(learner) => Some(open_watches(learner, watchers).await?),
            None => None,
        };
        let (sent_before, before) = (read_counter(endpoint, SENT_BYTES).await?, Usage::of(pid)?);
        let mut events = 0;
        match &mut watches {
            Some((_, body)) => {
                timeout(options.time, count_events(body, &mut events)).await.unwrap_or(Ok(()))?
            }
            None => sleep(options.time).await,
        }
        let Usage { cpu, peak_bytes, .. } = Usage::of(pid)?;
        let sent_bytes = read_counter(endpoint, SENT_BYTES).await? - sent_before;
        Ok(Sample {
            part,
            p99: Duration::ZERO,
            cpu: cpu - before.cpu,
            sent_bytes,
            events,
            peak_bytes,
        })
    };
    let load = PacedLoad { keys: KEYS, value_size: options.value_size, rate: options.rate };
    let (sample, latencies) = load.run_during(endpoint, || block_on(observe()))?;
    Ok(Sample { p99: Duration::from_nanos(latencies.value_at_quantile(0.99)), ..sample })
}

/// Creates watchers on one stream, and waits until all exist.
async fn open_watches(
    endpoint: &str,
    count: u64,
) -> anyhow::Result<(h2::SendStream<bytes::Bytes>, Body)> {
    let connection = Connection::open(endpoint).await?;
    let (mut sender, response) = connection.method(rpc::WATCH.path)?.open().await?;
    for number in 0..count {
        let create = WatchCreateRequest { key: key(number % KEYS), ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        sender.send_data(frame(&request), false)?;
    }
    let (mut body, mut created) = (Body::from_response(response).await?, 0);
    while created < count {
        created += u64::from(next_response(&mut body).await?.created);
    }
    Ok((sender, body))
}

/// Ends only with an error.
async fn count_events(body: &mut Body, events: &mut u64) -> anyhow::Result<()> {
    loop {
        *events += next_response(body).await?.events.len() as u64;
    }
}

async fn next_response(body: &mut Body) -> anyhow::Result<WatchResponse> {
    let response: WatchResponse = body.message().await?.context("the stream has ended")?;
    ensure!(!response.canceled, "a watch was canceled: {}", response.cancel_reason);
    Ok(response)
}
