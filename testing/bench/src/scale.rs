//! Measures a member with many keys: memory, size of the db file, time to start, and rate of puts.

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use pintle_env::{Clock, RealClock};
use tokio::task::LocalSet;

use crate::compare::alternate;
use crate::fill::fill;
use crate::grpc::Connection;
use crate::load;
use crate::options::{LoadOptions, ScaleOptions};
use crate::process::Usage;
use crate::report::Report;
use crate::requests::KEYS;
use crate::server::{Server, ServerFeatures};
use crate::table::{format_number, median};

/// The measurements of one server.
#[derive(Debug)]
struct Outcome {
    fill_time: Duration,
    /// After filling.
    filled: Usage,
    db_bytes: u64,
    /// The time from the start of the process to the first response, after SIGKILL.
    start_after_kill: Duration,
    /// The same after SIGTERM.
    start_after_stop: Duration,
    restarted: Usage,
    /// Puts after the last restart.
    puts: Report,
    /// The same puts on a db with few keys.
    puts_with_few_keys: Report,
}

/// Measures all servers alternately and returns the table.
pub(crate) fn scale(options: &ScaleOptions) -> anyhow::Result<String> {
    let measurements = alternate(&options.servers, options.rounds, |name, program, number| {
        let puts_with_few_keys = {
            let server = start(options, program, number)?;
            run_puts(options, &server, KEYS, true)?
        };
        eprintln!("{name}, {KEYS} keys: {:.0} puts/s", puts_with_few_keys.throughput);
        let outcome =
            measure_server(options, start(options, program, number)?, puts_with_few_keys)?;
        eprintln!("{name}, {} keys: {:.0} puts/s", options.keys, outcome.puts.throughput);
        Ok(outcome)
    })?;
    Ok(render(options, &measurements))
}

fn start(options: &ScaleOptions, program: &Path, number: usize) -> anyhow::Result<Server> {
    Server::start(program, &options.dir, number, 1, ServerFeatures::default())
}

/// Puts random ones of these keys.
fn run_puts(
    options: &ScaleOptions,
    server: &Server,
    keys: u64,
    fill: bool,
) -> anyhow::Result<Report> {
    let (endpoints, pids) = (server.endpoints()?, server.pids()?);
    load::run(&LoadOptions { endpoints, pids, keys, fill, ..options.load.clone() })
}

fn measure_server(
    options: &ScaleOptions,
    mut server: Server,
    puts_with_few_keys: Report,
) -> anyhow::Result<Outcome> {
    let clock = RealClock::new();
    fill_member(options, server.endpoint(0))?;
    let fill_time = clock.now();
    let filled = settled_usage(&server)?;
    let db = server.db_file(0);
    let db_bytes = fs::metadata(&db).with_context(|| format!("read {}", db.display()))?.len();
    server.kill(0)?;
    let start_after_kill = timed_restart(&mut server)?;
    server.stop()?;
    let start_after_stop = timed_restart(&mut server)?;
    let restarted = settled_usage(&server)?;
    let puts = run_puts(options, &server, options.keys, false)?;
    Ok(Outcome {
        fill_time,
        filled,
        db_bytes,
        start_after_kill,
        start_after_stop,
        restarted,
        puts,
        puts_with_few_keys,
    })
}

fn fill_member(options: &ScaleOptions, endpoint: &str) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let mut connections = Vec::new();
        for _ in 0..options.load.connections {
            connections.push(Connection::open(endpoint).await?);
        }
        fill(&connections, options.keys, options.load.value_size).await?;
        Ok(())
    })
}

fn settled_usage(server: &Server) -> anyhow::Result<Usage> {
    server.settle()?;
    Usage::total_of(&server.pids()?)?.context("there are no members")
}

/// Returns the time until the member has responded to a read.
fn timed_restart(server: &mut Server) -> anyhow::Result<Duration> {
    let clock = RealClock::new();
    server.restart(0)?;
    Ok(clock.now())
}

fn render(options: &ScaleOptions, measurements: &[(String, Vec<Outcome>)]) -> String {
    let mut out = format!(
        "One member with {} keys and values of {} bytes. Start: time from the start of the process \
         to the first response to a read, after SIGKILL and after SIGTERM. Puts: {} in flight, \
         after the restarts; ratios to the same puts on {KEYS} keys. Medians of {} rounds.\n\n\
         | server | fill s | RSS MB | peak RSS MB | db MB | start after kill s | after stop s \
         | RSS MB after restart | puts/s | ratio | p99 us | ratio |\n\
         |---|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|\n",
        options.keys, options.load.value_size, options.load.in_flight, options.rounds
    );
    for (name, outcomes) in measurements {
        let median_of = |figure: fn(&Outcome) -> f64| median(outcomes.iter().map(figure));
        let value = |figure| format_number(median_of(figure));
        let seconds = |figure| format!("{:.2}", median_of(figure));
        let ratio = |figure, base| format!("{:.2}", median_of(figure) / median_of(base));
        let columns = [
            name.clone(),
            value(|outcome| outcome.fill_time.as_secs_f64()),
            value(|outcome| outcome.filled.resident_bytes as f64 / 1e6),
            value(|outcome| outcome.filled.peak_bytes as f64 / 1e6),
            value(|outcome| outcome.db_bytes as f64 / 1e6),
            seconds(|outcome| outcome.start_after_kill.as_secs_f64()),
            seconds(|outcome| outcome.start_after_stop.as_secs_f64()),
            value(|outcome| outcome.restarted.resident_bytes as f64 / 1e6),
            value(|outcome| outcome.puts.throughput),
            ratio(
                |outcome| outcome.puts.throughput,
                |outcome| outcome.puts_with_few_keys.throughput,
            ),
            value(|outcome| outcome.puts.p99_us),
            ratio(|outcome| outcome.puts.p99_us, |outcome| outcome.puts_with_few_keys.p99_us),
        ];
        writeln!(out, "| {} |", columns.join(" | ")).expect("writing to a String does not fail");
    }
    out
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::Duration;

    use super::{Outcome, render};
    use crate::options::{LoadOptions, ScaleOptions, StopCondition, Workload};
    use crate::process::Usage;
    use crate::report::Report;
    use crate::table::tests::report;

    #[test]
    fn a_row_has_ratios_to_the_puts_on_few_keys() {
        let load = LoadOptions {
            endpoints: Vec::new(),
            pids: Vec::new(),
            workload: Workload::Put,
            keys: 10_000,
            connections: 10,
            in_flight: 100,
            until: StopCondition::Requests(1),
            warm_up: Duration::ZERO,
            value_size: 256,
            fill: false,
            auth: false,
        };
        let (servers, dir) = (Vec::new(), PathBuf::new());
        let options = ScaleOptions { servers, keys: 3_000_000, rounds: 1, dir, load };
        let usage = |megabytes: u64| Usage {
            cpu: Duration::ZERO,
            resident_bytes: megabytes * 1_000_000,
            peak_bytes: megabytes * 2_000_000,
        };
        let outcome = Outcome {
            fill_time: Duration::from_secs(20),
            filled: usage(300),
            db_bytes: 1_200_000_000,
            start_after_kill: Duration::from_millis(2500),
            start_after_stop: Duration::from_millis(1250),
            restarted: usage(200),
            puts: Report { throughput: 900.0, p99_us: 150.0, ..report(1.0) },
            puts_with_few_keys: Report { throughput: 1000.0, p99_us: 100.0, ..report(1.0) },
        };
        let text = render(&options, &[("pintle".to_owned(), vec![outcome])]);
        let row = "| pintle | 20.0 | 300 | 600 | 1200 | 2.50 | 1.25 | 200 | 900 | 0.90 | 150 | \
                   1.50 |\n";
        assert!(text.ends_with(row), "{text}");
        let columns = |line: &str| line.matches('|').count();
        let lines: Vec<_> = text.lines().skip(2).collect();
        assert!(lines.iter().all(|line| columns(line) == columns(lines[0])), "{text}");
    }
}
