//! Measures memory, log and db size of a cluster while one member is down.

use std::cell::{Cell, RefCell};
use std::fs;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::{CompactionRequest, HashKvRequest, HashKvResponse, RangeRequest};
use pintle_proto::rpc;
use tokio::task::LocalSet;

use crate::compare::name_servers;
use crate::fill::fill;
use crate::grpc::Connection;
use crate::options::{BoundedOptions, Workload};
use crate::process::Usage;
use crate::requests::{KEYS, RequestGenerator};
use crate::server::{Server, ServerFeatures};

const CONNECTIONS: usize = 10;
const IN_FLIGHT: usize = 100;
/// The number of revisions that remain after each compaction.
const REVISIONS_TO_KEEP: i64 = 10_000;
const COMPACTION_INTERVAL: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time limit for the member to catch up.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Kills a follower, writes to the other members and restarts it. Prints sizes periodically.
pub(crate) fn bounded(options: &BoundedOptions, print: &dyn Fn(&str)) -> anyhow::Result<()> {
    let mut servers = name_servers(&options.servers)?;
    let (name, program) = servers.pop().context("name a server with --pintle or --etcd")?;
    let mut server =
        Server::start(&program, &options.dir, 0, options.members, ServerFeatures::default())?;
    let leader = server.leader()?;
    let mut members: Vec<_> = (0..options.members).collect();
    members.swap(0, leader);
    let absent = members.pop().context("there are no members")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let clock = RealClock::new();
    print(&format!(
        "{name}: {} members, one of them killed; {IN_FLIGHT} concurrent puts of {} bytes to \
         {KEYS} keys, compacted every {} s.\n\n{TABLE_HEADER}",
        options.members,
        options.value_size,
        COMPACTION_INTERVAL.as_secs(),
    ));
    LocalSet::new().block_on(&runtime, fill_keys(&server, &members, options))?;
    server.kill(absent)?;
    let cluster = ClusterView { server: &server, members: &members, clock: &clock, print };
    let written = LocalSet::new().block_on(&runtime, run_puts(&cluster, options))?;
    let restarted_at = clock.now();
    server.restart(absent)?;
    let all_members = [&members[..], &[absent]].concat();
    let cluster = ClusterView { server: &server, members: &all_members, clock: &clock, print };
    let hash = LocalSet::new().block_on(&runtime, wait_for_equal_hashes(&cluster))?;
    let catch_up_seconds = clock.now().saturating_sub(restarted_at).as_secs_f64();
    let sizes =
        all_members.iter().map(|at| cluster.sizes(*at)).collect::<anyhow::Result<Vec<_>>>()?;
    print(&format!(
        "\n{written} puts were acknowledged. The killed member had caught up \
         {catch_up_seconds:.1} s after its restart; the hash of revision {} is {:08x} on all {} \
         members.\n\nSizes at the end, with the killed member last:\n\n\
         | member | RSS MB | peak RSS MB | log MB | db MB |\n|---|--:|--:|--:|--:|\n",
        hash.hash_revision,
        hash.hash,
        all_members.len(),
    ));
    for (number, sizes) in sizes.iter().enumerate() {
        let MemberUsage { resident, peak, log, db } = sizes.to_megabytes();
        print(&format!("| {} | {resident} | {peak} | {log} | {db} |\n", number + 1));
    }
    Ok(())
}

const TABLE_HEADER: &str = "\
| s | million puts | leader RSS MB | log MB | db MB | follower RSS MB | log MB | db MB |
|--:|--:|--:|--:|--:|--:|--:|--:|
";

/// The measured members of a cluster.
struct ClusterView<'a> {
    server: &'a Server,
    /// Indexes of the members, the leader first.
    members: &'a [usize],
    clock: &'a RealClock,
    print: &'a dyn Fn(&str),
}

/// Memory and disk usage of a member, in bytes.
struct MemberUsage {
    resident: u64,
    peak: u64,
    log: u64,
    db: u64,
}

impl MemberUsage {
    fn to_megabytes(&self) -> MemberUsage {
        let megabytes = |bytes: u64| bytes.div_ceil(1 << 20);
        MemberUsage {
            resident: megabytes(self.resident),
            peak: megabytes(self.peak),
            log: megabytes(self.log),
            db: megabytes(self.db),
        }
    }
}

impl ClusterView<'_> {
    fn sizes(&self, at: usize) -> anyhow::Result<MemberUsage> {
        let pids = self.server.pids()?;
        let usage = Usage::of(*pids.get(at).context("there is no such member")?)?;
        let data = self.server.data_dir(at);
        let log = directory_size(&data.join("member/wal"))?;
        let db = directory_size(&data.join("member/snap"))?;
        Ok(MemberUsage { resident: usage.resident_bytes, peak: usage.peak_bytes, log, db })
    }

    fn print_row(&self, started_at: Duration, puts: u64) -> anyhow::Result<()> {
        let seconds = self.clock.now().saturating_sub(started_at).as_secs();
        let mut row = format!("| {seconds} | {:.2} ", puts as f64 / 1e6);
        for at in self.members.iter().take(2) {
            let MemberUsage { resident, log, db, .. } = self.sizes(*at)?.to_megabytes();
            row.push_str(&format!("| {resident} | {log} | {db} "));
        }
        (self.print)(&format!("{row}|\n"));
        Ok(())
    }

    async fn connections(&self, count: usize) -> anyhow::Result<Vec<Connection>> {
        let mut connections = Vec::new();
        for at in self.members.iter().cycle().take(count) {
            connections.push(Connection::open(self.server.endpoint(*at)).await?);
        }
        Ok(connections)
    }
}

/// Files may be deleted while they are counted.
fn directory_size(directory: &Path) -> anyhow::Result<u64> {
    let files = fs::read_dir(directory).with_context(|| format!("list {}", directory.display()))?;
    let sizes = files.flatten().filter_map(|file| Some(file.metadata().ok()?.len()));
    Ok(sizes.sum())
}

async fn fill_keys(
    server: &Server,
    members: &[usize],
    options: &BoundedOptions,
) -> anyhow::Result<()> {
    let leader = members.first().context("there are no members")?;
    let connection = Connection::open(server.endpoint(*leader)).await?;
    fill(&[connection], KEYS, options.value_size).await?;
    Ok(())
}

/// Writes for the configured time. Returns the number of acknowledged puts.
async fn run_puts(cluster: &ClusterView<'_>, options: &BoundedOptions) -> anyhow::Result<u64> {
    let connections = cluster.connections(CONNECTIONS).await?;
    let acknowledged = Rc::new(Cell::new(0));
    let failure = Rc::new(RefCell::new(None));
    let slots: Vec<_> = (0..IN_FLIGHT)
        .zip(connections.iter().cycle())
        .map(|(slot, connection)| {
            let mut put = connection.method(rpc::PUT.path)?;
            let mut generator =
                RequestGenerator::new(Workload::Put, KEYS, slot, options.value_size);
            let (acknowledged, failure) = (Rc::clone(&acknowledged), Rc::clone(&failure));
            let writing = tokio::task::spawn_local(async move {
                loop {
                    match put.call(generator.next()).await {
                        Ok(_) => acknowledged.set(acknowledged.get() + 1),
                        Err(error) => {
                            failure.borrow_mut().get_or_insert(error);
                            return;
                        }
                    }
                }
            });
            Ok(writing.abort_handle())
        })
        .collect::<anyhow::Result<_>>()?;
    let first = connections.first().context("there are no connections")?;
    let started_at = cluster.clock.now();
    let (mut next_row_at, mut next_compaction_at) = (started_at, started_at + COMPACTION_INTERVAL);
    while cluster.clock.now() < started_at + options.time {
        if let Some(error) = failure.borrow_mut().take() {
            return Err(error);
        }
        if cluster.clock.now() >= next_row_at {
            cluster.print_row(started_at, acknowledged.get())?;
            next_row_at += options.every;
        }
        if cluster.clock.now() >= next_compaction_at {
            compact(first).await?;
            next_compaction_at = cluster.clock.now() + COMPACTION_INTERVAL;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    slots.iter().for_each(tokio::task::AbortHandle::abort);
    cluster.print_row(started_at, acknowledged.get())?;
    Ok(acknowledged.get())
}

async fn revision(connection: &Connection) -> anyhow::Result<i64> {
    let request = RangeRequest { key: "none".into(), ..RangeRequest::default() };
    let response = connection.unary(&request).await?;
    Ok(response.header.context("the response has no header")?.revision)
}

async fn compact(connection: &Connection) -> anyhow::Result<()> {
    let revision = revision(connection).await? - REVISIONS_TO_KEEP;
    if revision > 0 {
        let request = CompactionRequest { revision, physical: false };
        connection.unary(&request).await?;
    }
    Ok(())
}

/// Waits until all members have the current revision of the first one, and checks that their hashes
/// are equal.
async fn wait_for_equal_hashes(cluster: &ClusterView<'_>) -> anyhow::Result<HashKvResponse> {
    let connections = cluster.connections(cluster.members.len()).await?;
    let first = connections.first().context("there are no connections")?;
    let request = HashKvRequest { revision: revision(first).await? };
    let deadline = cluster.clock.now() + TIMEOUT;
    let mut hashes: Vec<HashKvResponse> = Vec::new();
    for connection in &connections {
        let hash = loop {
            // A member that has not caught up returns the error "future revision".
            match connection.unary(&request).await {
                Ok(hash) => break hash,
                Err(error) if cluster.clock.now() > deadline => return Err(error),
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        };
        hashes.push(HashKvResponse { header: None, ..hash });
    }
    let Some(expected) = hashes.first().cloned() else { bail!("there are no members") };
    ensure!(hashes.iter().all(|hash| *hash == expected), "hashes differ: {hashes:?}");
    Ok(expected)
}
