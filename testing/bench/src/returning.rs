//! Measures how long a member needs to catch up after a restart.

use std::fmt::Write;
use std::path::Path;
use std::time::Duration;

use pintle_env::{Clock, RealClock};

use crate::compare::alternate;
use crate::load;
use crate::options::{LoadOptions, ReturnOptions, StopCondition};
use crate::server::{Server, ServerFeatures};
use crate::table::median;

/// Measures all servers alternately and returns the table.
pub(crate) fn return_to_cluster(options: &ReturnOptions) -> anyhow::Result<String> {
    let measurements = alternate(&options.servers, options.rounds, |name, program, number| {
        let time = measure_server(options, program, number)?;
        eprintln!("{name}: {time:?}");
        Ok(time)
    })?;
    Ok(render(options, &measurements))
}

/// Returns the time from the start of the process until the member has all writes.
fn measure_server(
    options: &ReturnOptions,
    program: &Path,
    number: usize,
) -> anyhow::Result<Duration> {
    let features = ServerFeatures::default();
    let mut server = Server::start(program, &options.dir, number, options.members, features)?;
    let absent = (server.leader()? + 1) % options.members;
    let mut endpoints = server.endpoints()?;
    endpoints.retain(|endpoint| endpoint != server.endpoint(absent));
    server.kill(absent)?;
    load::run(&LoadOptions { endpoints, ..options.load.clone() })?;
    let clock = RealClock::new();
    // This waits for a linearizable read, to which the member can respond when it has all writes.
    server.restart(absent)?;
    Ok(clock.now())
}

fn render(options: &ReturnOptions, measurements: &[(String, Vec<Duration>)]) -> String {
    let StopCondition::Requests(puts) = options.load.until else { return String::new() };
    let mut out = format!(
        "Time from the start of a member that was killed until it has the {puts} puts of {} bytes \
         that it missed. Medians of {} rounds.\n\n| server | seconds |\n|---|--:|\n",
        options.load.value_size, options.rounds
    );
    for (name, times) in measurements {
        let seconds = median(times.iter().map(Duration::as_secs_f64));
        writeln!(out, "| {name} | {seconds:.2} |").expect("writing to a String does not fail");
    }
    out
}
