//! Measures what a runaway client does to a well-behaved one, and to the memory of the members.
//!
//! Each row has a new cluster on loopback. It ends after its time, or as soon as a member has
//! outgrown the limit of memory or disk, so that no server can exhaust the machine.

mod bystander;
mod client;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use rustix::process::Signal;
use tokio::sync::oneshot;
use tokio::task::LocalSet;

use crate::compare::name_servers;
use crate::fill::fill;
use crate::grpc::Connection;
use crate::options::Target;
use crate::process::{Usage, lower_priority};
use crate::server::{Server, ServerFeatures, runtime};
use crate::table::format_number;

use bystander::{Bystander, Experience, LEASE_TTL, LEASES, LISTED_KEYS, PUT_INTERVAL};
pub(crate) use client::Runaway;
use client::{Counts, KEYS, RunawayClient, VALUE_SIZE};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
/// Nothing is compacted, so a flood of puts would fill the disk.
const MAX_DB_MIB: u64 = 4096;

/// Options of a measurement of runaway clients.
#[derive(Debug)]
pub(crate) struct RunawayOptions {
    /// Names and paths, as in [`crate::options::CompareOptions`].
    pub(crate) servers: Vec<(Option<String>, PathBuf)>,
    pub(crate) members: usize,
    /// The members that both clients use.
    pub(crate) target: Target,
    pub(crate) runaways: Vec<Runaway>,
    pub(crate) in_flight: usize,
    pub(crate) time: Duration,
    pub(crate) max_growth_mib: u64,
    /// Both clients have the same IP address, so that a server cannot tell them apart.
    pub(crate) same_address: bool,
    pub(crate) dir: PathBuf,
}

/// The result of one runaway on one cluster.
struct Outcome {
    bystander: Experience,
    runaway: Counts,
    growth: Growth,
}

/// The memory of the members during a row.
struct Growth {
    /// The largest increase of the resident memory of one member.
    mib: u64,
    duration: Duration,
    /// The reason why the row ended before its time.
    early_end: Option<String>,
}

/// Runs each runaway on a new cluster of each server, and prints the table row by row.
pub(crate) fn runaway(options: &RunawayOptions, print: &dyn Fn(&str)) -> anyhow::Result<()> {
    let servers = name_servers(&options.servers)?;
    pintle_net::raise_descriptor_limit().context("raise the limit of open files")?;
    print(&heading(options));
    for &runaway in &options.runaways {
        for (name, program) in &servers {
            let outcome = measure(options, runaway, program);
            let outcome = outcome.with_context(|| format!("{} with {name}", runaway.name()))?;
            print(&format!("| {} | {name} | {} |\n", runaway.name(), outcome.cells().join(" | ")));
        }
    }
    Ok(())
}

fn heading(options: &RunawayOptions) -> String {
    let RunawayOptions { members, in_flight, time, max_growth_mib, .. } = options;
    format!(
        "A runaway with {in_flight} calls in flight for {time:?}, on {} MiB of keys; members: \
         {members}, target: {}. The other client puts a key every {PUT_INTERVAL:?}, lists \
         {LISTED_KEYS} keys and holds {LEASES} leases of {LEASE_TTL:?}. Growth is that of the \
         resident memory of one member; a row ends beyond {max_growth_mib} MiB.\n\n\
         | runaway | server | errors | lost leases | put p99 ms | slowest list ms | growth MiB \
         | runaway: done/s | failed/s | note |\n|---|---|--:|--:|--:|--:|--:|--:|--:|---|\n",
        (KEYS * VALUE_SIZE as u64) >> 20,
        options.target.name(),
    )
}

impl Outcome {
    fn cells(&self) -> [String; 8] {
        let Outcome { bystander, runaway, growth } = self;
        let millis = |time: Duration| format_number(time.as_secs_f64() * 1e3);
        let seconds = growth.duration.as_secs_f64();
        let rate = |count: u64| format_number(count as f64 / seconds);
        let early_end = growth.early_end.as_ref();
        [
            bystander.errors.to_string(),
            bystander.lost_leases.to_string(),
            millis(bystander.put_p99),
            millis(bystander.slowest_list),
            growth.mib.to_string(),
            rate(runaway.done.get()),
            rate(runaway.failed.get()),
            early_end.map(|why| format!("ended after {seconds:.1} s: {why}")).unwrap_or_default(),
        ]
    }
}

fn measure(options: &RunawayOptions, runaway: Runaway, program: &Path) -> anyhow::Result<Outcome> {
    let features = ServerFeatures::default();
    let server = Server::start(program, &options.dir, 0, options.members, features)?;
    let all_endpoints = server.endpoints()?;
    let endpoints = options.target.select(&all_endpoints);
    let (runtime, tasks) = (runtime()?, LocalSet::new());
    let bystander = tasks.block_on(&runtime, async {
        let mut connections = Vec::new();
        for endpoint in &all_endpoints {
            connections.push(Connection::open(endpoint).await?);
        }
        fill(&connections, KEYS, VALUE_SIZE).await?;
        Bystander::connect(&endpoints[0]).await
    })?;
    // The files of the previous row are freed now, or they would delay the syncs of this one.
    rustix::fs::syncfs(std::fs::File::open(server.data_dir(0))?)?;
    let before = resident_bytes(&server)?;
    let client = RunawayClient {
        runaway,
        endpoints: endpoints.to_vec(),
        // All of 127.0.0.0/8 is loopback.
        address: [127, 0, 0, if options.same_address { 1 } else { 2 }].into(),
        in_flight: options.in_flight,
    };
    let (stop, stopped) = oneshot::channel::<()>();
    let running = std::thread::spawn(move || {
        lower_priority();
        client.run_until(async |_| drop(stopped.await))
    });
    let watching = watch_growth(&server, &before, options);
    let (growth, bystander) = tasks.block_on(&runtime, bystander.run_during(watching));
    // A member goes on with the calls that it has received, and may grow further.
    let killed = (0..options.members).try_for_each(|at| server.signal(at, Signal::KILL));
    drop(stop);
    let runaway = running.join().map_err(|_| anyhow::anyhow!("a thread panicked"))??;
    killed?;
    Ok(Outcome { bystander, runaway, growth: growth? })
}

fn resident_bytes(server: &Server) -> anyhow::Result<Vec<u64>> {
    server.pids()?.into_iter().map(|pid| Ok(Usage::of_process(pid)?.resident_bytes)).collect()
}

/// Samples the members until the row ends.
async fn watch_growth(
    server: &Server,
    before: &[u64],
    options: &RunawayOptions,
) -> anyhow::Result<Growth> {
    let started_at = tokio::time::Instant::now();
    let mut mib = 0;
    loop {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let now = resident_bytes(server)?;
        let growths = now.iter().zip(before).map(|(now, before)| now.saturating_sub(*before) >> 20);
        mib = growths.fold(mib, u64::max);
        let db_mib = |at| {
            let file = std::fs::metadata(server.data_dir(at).join("member/snap/db"));
            file.map_or(0, |file| file.len() >> 20)
        };
        let early_end = if mib > options.max_growth_mib {
            Some(format!("a member grew by more than {} MiB", options.max_growth_mib))
        } else if (0..options.members).any(|at| db_mib(at) > MAX_DB_MIB) {
            Some(format!("a db file grew beyond {MAX_DB_MIB} MiB"))
        } else {
            now.contains(&0).then(|| "a member has exited".to_owned())
        };
        let duration = started_at.elapsed();
        if early_end.is_some() || duration >= options.time {
            return Ok(Growth { mib, duration, early_end });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::client::{Counts, Runaway, RunawayClient};
    use crate::tests::{ResponseKind, serve, serve_http1};

    /// Runs a runaway until `count` is 5.
    fn run(runaway: Runaway, endpoint: String, count: fn(&Counts) -> u64) -> Counts {
        let address = [127, 0, 0, 2].into();
        let client = RunawayClient { runaway, endpoints: vec![endpoint], address, in_flight: 2 };
        let counted = client.run_until(async |counts| {
            while count(counts) < 5 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
        counted.expect("the runaway runs")
    }

    #[test]
    fn runaways_go_on_after_errors() {
        for response in [ResponseKind::ErrorStatus, ResponseKind::CloseConnection] {
            let endpoint = serve(response);
            for runaway in Runaway::ALL.into_iter().filter(|runaway| *runaway != Runaway::None) {
                let counts = run(runaway, endpoint.clone(), |counts| counts.failed.get());
                assert_eq!(counts.done.get(), 0, "{}", runaway.name());
            }
        }
    }

    #[test]
    fn answered_calls_are_counted() {
        let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n";
        for (runaway, endpoint) in [
            (Runaway::SortedRanges, serve(ResponseKind::Value(16))),
            (Runaway::Json, serve_http1(chunked)),
        ] {
            let counts = run(runaway, endpoint, |counts| counts.done.get());
            assert_eq!(counts.failed.get(), 0, "{}", runaway.name());
        }
    }
}
