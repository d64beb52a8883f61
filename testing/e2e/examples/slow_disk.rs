//! Measures an ordinary day of three members, for the clients of one whose syncs take 200 ms.
//!
//! `PINTLE_BIN=$PWD/target/release/pintle cargo run --release -p pintle-e2e --example slow_disk`
//!
//! It is no command of `bench`, because it needs this crate's mixed clusters and faults of syncs.

use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use bytes::Buf as _;
use pintle_e2e::{Call, Cluster, Files, GrpcClient, Server, Status, now, reply_within};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    PutRequest, RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use pintle_proto::rpc;
use tokio::task::JoinSet;

const OBJECTS: u32 = 10_000;
const OBJECT_BYTES: usize = 2000;
const UPDATES_PER_SECOND: u32 = 300;
const UPDATES: u32 = 10 * UPDATES_PER_SECOND;
const UPDATES_PER_READ: u32 = 3;
const SLOW_SYNC: Duration = Duration::from_millis(200);

#[expect(clippy::print_stdout, reason = "the table is the result of this program")]
fn main() -> anyhow::Result<()> {
    let (pintle, etcd) = Server::pintle_and_etcd();
    println!("Milliseconds as p50 / p99 / maximum.\n");
    println!("| member | others | its role | its disk | writes | reads | events |");
    println!("|---|---|---|---|--:|--:|--:|");
    for (own, others) in [(&pintle, &pintle), (&pintle, &etcd), (&etcd, &etcd)] {
        let cluster = Cluster::start_with_sync_faults("slow-disk", &[own, others, others], &[])?;
        let client =
            cluster.runtime().block_on(GrpcClient::connect(cluster.member(0).address()))?;
        cluster.runtime().block_on(fill(&client)).map_err(failure)?;
        for (leader, is_slow) in [(1, false), (1, true), (0, true)] {
            cluster.heal_syncs(0);
            cluster.move_leader(leader)?;
            // The members finish the work of the previous load.
            pintle_e2e::sleep(Duration::from_secs(2));
            if is_slow {
                cluster.slow_syncs(0, Files::All, SLOW_SYNC);
            }
            let figures = cluster.runtime().block_on(measure(&client))?.map(summarize).join(" | ");
            let role = match (leader, cluster.wait_for_leader()?) {
                (0, 0) => "leader",
                (0, _) => "leader, hands over",
                _ => "follower",
            };
            let disk = if is_slow { "slow" } else { "healthy" };
            println!("| {} | {} | {role} | {disk} | {figures} |", own.name, others.name);
        }
    }
    Ok(())
}

fn failure(Status { message, .. }: Status) -> anyhow::Error {
    anyhow!("a call has failed: {message}")
}

fn key(object: u32) -> bytes::Bytes {
    format!("k{object:05}").into()
}

/// Writes an object whose value begins with the time. Returns the latency.
async fn put(client: GrpcClient, object: u32) -> Result<Duration, Status> {
    let start = now();
    let mut value = (start.as_micros() as u64).to_be_bytes().to_vec();
    value.resize(OBJECT_BYTES, b'v');
    client
        .call(&PutRequest { key: key(object), value: value.into(), ..Default::default() })
        .await?;
    Ok(now() - start)
}

async fn get(client: GrpcClient, object: u32) -> Result<Duration, Status> {
    let start = now();
    client.call(&RangeRequest { key: key(object), ..Default::default() }).await?;
    Ok(now() - start)
}

async fn fill(client: &GrpcClient) -> Result<(), Status> {
    for first in (0..OBJECTS).step_by(100) {
        latencies((first..first + 100).map(|object| put(client.clone(), object)).collect()).await?;
    }
    Ok(())
}

async fn latencies(calls: JoinSet<Result<Duration, Status>>) -> Result<Vec<Duration>, Status> {
    calls.join_all().await.into_iter().collect()
}

/// Returns the latencies of writes, reads and events. Calls do not wait for earlier ones.
async fn measure(client: &GrpcClient) -> anyhow::Result<[Vec<Duration>; 3]> {
    let watch = watch(client).await.map_err(failure)?;
    let events = tokio::spawn(reply_within(Duration::from_secs(60), event_latencies(watch)));
    let mut ticks = tokio::time::interval(Duration::from_secs(1) / UPDATES_PER_SECOND);
    let (mut writes, mut reads) = (JoinSet::new(), JoinSet::new());
    let mut random = pintle_env::Random::new(1);
    for update in 0..UPDATES {
        ticks.tick().await;
        let object = random.below(OBJECTS.into()) as u32;
        writes.spawn(put(client.clone(), object));
        if update % UPDATES_PER_READ == 0 {
            reads.spawn(get(client.clone(), object));
        }
    }
    let writes = latencies(writes).await.map_err(failure).context("writes")?;
    let reads = latencies(reads).await.map_err(failure).context("reads")?;
    let events = events.await?.map_err(failure).context("events")?;
    ensure!(events.len() == writes.len(), "the watch has ended early");
    Ok([writes, reads, events])
}

async fn watch(client: &GrpcClient) -> Result<Call, Status> {
    let mut watch = client.open(rpc::WATCH.path).await?;
    let create = WatchCreateRequest { key: key(0), range_end: key(OBJECTS), ..Default::default() };
    watch.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })?;
    watch.next::<WatchResponse>().await?;
    Ok(watch)
}

/// Returns the time from the start of each write until its event.
async fn event_latencies(mut watch: Call) -> Result<Vec<Duration>, Status> {
    let mut latencies = Vec::new();
    while latencies.len() < UPDATES as usize
        && let Some(response) = watch.next::<WatchResponse>().await?
    {
        for mut object in response.events.into_iter().filter_map(|event| event.kv) {
            latencies.push(now() - Duration::from_micros(object.value.get_u64()));
        }
    }
    watch.cancel();
    Ok(latencies)
}

fn summarize(mut latencies: Vec<Duration>) -> String {
    latencies.sort();
    let millis =
        |percent: usize| latencies[(latencies.len() - 1) * percent / 100].as_secs_f64() * 1e3;
    [50, 99, 100].map(|percent| format!("{:.1}", millis(percent))).join(" / ")
}
