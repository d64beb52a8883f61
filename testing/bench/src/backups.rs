//! Measures the cost of continuous backups to a directory, and the time of a restore.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::StatusRequest;
use tokio::task::LocalSet;

use crate::compare::alternate;
use crate::fill::fill;
use crate::grpc::Connection;
use crate::options::SteadyOptions;
use crate::paced::PacedLoad;
use crate::process::Usage;
use crate::server::{Server, ServerFeatures, backup_dir, runtime};
use crate::table::median;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(900);
const COLUMNS: [&str; 6] =
    ["CPU us per put", "p50 us", "p99 us", "peak MiB", "longest lag ms", "restore ms"];

/// Measures each server without and with backups, and returns the table.
pub(crate) fn backups(options: &SteadyOptions) -> anyhow::Result<String> {
    let measurements = alternate(&options.servers, options.rounds, |_, program, number| {
        Ok([measure(options, program, number, false)?, measure(options, program, number, true)?])
    })?;
    let SteadyOptions { keys, value_size, rate, time, rounds, .. } = options;
    let mut out = format!(
        "{rate} puts per second for {time:?}, on a member with {keys} keys of {value_size} bytes. \
         Medians of {rounds} rounds.\n\n| server | backups | {} |\n|---|---|{}\n",
        COLUMNS.join(" | "),
        "--:|".repeat(COLUMNS.len())
    );
    for (name, rounds) in &measurements {
        for (row, label) in ["off", "on"].into_iter().enumerate() {
            let cell = |column| format!("{:.1}", median(rounds.iter().map(|it| it[row][column])));
            let cells: Vec<_> = (0..COLUMNS.len()).map(cell).collect();
            writeln!(out, "| {name} | {label} | {} |", cells.join(" | "))?;
        }
    }
    Ok(out)
}

/// Returns the figures of [`COLUMNS`].
fn measure(
    options: &SteadyOptions,
    program: &Path,
    number: usize,
    backups: bool,
) -> anyhow::Result<Vec<f64>> {
    let features = ServerFeatures { backups, ..ServerFeatures::default() };
    let mut server = Server::start(program, &options.dir, number, 1, features)?;
    let SteadyOptions { keys, value_size, rate, time, .. } = *options;
    let (endpoint, target) = (server.endpoint(0).to_owned(), backup_dir(server.data_dir(0)));
    block_on(async { fill(&[Connection::open(&endpoint).await?], keys, value_size).await })?;
    server.settle()?;
    // The next start uploads a base with all keys, which counts for its peak memory.
    server.kill(0)?;
    if backups {
        fs::remove_dir_all(&target).context("remove the first backup")?;
    }
    server.restart(0)?;
    if backups {
        block_on(wait_for_file(&target, |name| name.starts_with("base-")))?;
    }
    server.settle()?;

    let (pid, load) = (server.pids()?[0], PacedLoad { keys, value_size, rate });
    let ((lag, cpu), puts) = load.run_during(&endpoint, || {
        let before = Usage::of(pid)?.cpu;
        let lag = block_on(longest_lag(&endpoint, backups.then_some(&target), time))?;
        Ok((lag, Usage::of(pid)?.cpu.saturating_sub(before)))
    })?;
    let peak_bytes = Usage::of(pid)?.peak_bytes;
    server.stop()?;
    let restore = if backups { restore(program, &target)? } else { Duration::ZERO };
    Ok(vec![
        cpu.as_secs_f64() * 1e6 / puts.len() as f64,
        puts.value_at_quantile(0.5) as f64 / 1e3,
        puts.value_at_quantile(0.99) as f64 / 1e3,
        (peak_bytes >> 20) as f64,
        lag.as_secs_f64() * 1e3,
        restore.as_secs_f64() * 1e3,
    ])
}

fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    LocalSet::new().block_on(&runtime()?, async { tokio::time::timeout(TIMEOUT, work).await? })
}

/// Returns the longest time that the newest revision has needed to reach the target.
async fn longest_lag(
    endpoint: &str,
    target: Option<&PathBuf>,
    time: Duration,
) -> anyhow::Result<Duration> {
    let (clock, connection) = (RealClock::new(), Connection::open(endpoint).await?);
    let mut longest = Duration::ZERO;
    while clock.now() < time {
        let asked_at = clock.now();
        let revision =
            connection.unary(&StatusRequest {}).await?.header.unwrap_or_default().revision;
        let Some(target) = target else {
            tokio::time::sleep(time).await;
            continue;
        };
        // A segment is called SEQUENCE-FIRSTINDEX-LASTINDEX-REVISION-TIME.
        let has_it = |name: &str| {
            let numbers: Vec<i64> = name.split('-').map_while(|it| it.parse().ok()).collect();
            matches!(numbers[..], [_, _, _, last, _] if last >= revision)
        };
        wait_for_file(target, has_it).await?;
        longest = longest.max(clock.now() - asked_at);
    }
    Ok(longest)
}

/// Waits for an object with such a name in any directory of any run.
async fn wait_for_file(target: &Path, is_wanted: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    let list = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.path());
    loop {
        let mut files = list(target.join("v1")).flat_map(list).flat_map(list);
        if files.any(|file| file.file_name().and_then(|it| it.to_str()).is_some_and(&is_wanted)) {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the time for a restore of the newest state.
fn restore(program: &Path, target: &Path) -> anyhow::Result<Duration> {
    let (clock, mut command) = (RealClock::new(), Command::new(program));
    command.args(["utl", "backup", "restore"]).arg(target);
    let output = command.arg("--data-dir").arg(target.with_extension("restored")).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(clock.now())
}
