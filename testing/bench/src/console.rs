//! Measures the calls of the web console on many keys, and the cost of a search for other clients.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use pintle_env::{Clock, RealClock};
use pintle_proto::json::base64_text as base64;
use serde_json::{Value, json};
use tokio::task::LocalSet;

use crate::compare::alternate;
use crate::fill::fill;
use crate::grpc::Connection;
use crate::http1::{HttpConnection, request};
use crate::options::SteadyOptions;
use crate::paced::PacedLoad;
use crate::requests::key;
use crate::server::{Server, ServerFeatures, runtime};
use crate::table::median;

const ROWS: [&str; 7] = [
    "a level above all keys, ms",
    "the level that has them all, ms",
    "first results of a search for every 10,000th key, ms",
    "search for the last key, in keys, ms",
    "the same in keys and values, ms",
    "p99 of puts, us",
    "the same during searches, us",
];

/// Measures each server, and returns the table.
pub(crate) fn console(options: &SteadyOptions) -> anyhow::Result<String> {
    let measurements = alternate(&options.servers, options.rounds, |_, program, number| {
        measure(options, program, number)
    })?;
    let SteadyOptions { keys, value_size, rate, rounds, .. } = options;
    let mut out = format!(
        "{keys} keys of {value_size} bytes, and {rate} puts per second for the p99. Medians of \
         {rounds} rounds.\n\n| server | measure | result |\n|---|---|--:|\n"
    );
    for (name, rounds) in &measurements {
        for (row, label) in ROWS.iter().enumerate() {
            writeln!(out, "| {name} | {label} | {:.1} |", median(rounds.iter().map(|it| it[row])))?;
        }
    }
    Ok(out)
}

/// Returns the figures of [`ROWS`].
fn measure(options: &SteadyOptions, program: &Path, number: usize) -> anyhow::Result<Vec<f64>> {
    let features = ServerFeatures { console: true, ..ServerFeatures::default() };
    let server = Server::start(program, &options.dir, number, 1, features)?;
    let (SteadyOptions { keys, value_size, rate, time, .. }, endpoint) =
        (options, server.endpoint(0));
    LocalSet::new().block_on(&runtime()?, async {
        fill(&[Connection::open(endpoint).await?], *keys, *value_size).await
    })?;
    server.settle()?;
    let search = |text: &[u8], in_values| json!({ "text": base64(text), "in_values": in_values });
    let last_key = key(keys.saturating_sub(1));
    let mut figures = Vec::new();
    for (name, arguments) in [
        ("list", json!({})),
        ("list", json!({ "key": base64(b"/bench/keys/") })),
        ("search", search(b"9999", true)),
        ("search", search(&last_key, false)),
        ("search", search(&last_key, true)),
    ] {
        let clock = RealClock::new();
        runtime()?.block_on(call_until_found(endpoint, name, arguments))?;
        figures.push(clock.now().as_secs_f64() * 1e3);
    }
    for searches in [false, true] {
        let activity = async {
            if !searches {
                std::future::pending::<()>().await;
            }
            loop {
                call_until_found(endpoint, "search", search(&last_key, true)).await?;
            }
        };
        let load = PacedLoad { keys: *keys, value_size: *value_size, rate: *rate };
        let ((), puts) = load.run_during(endpoint, || run_for(*time, activity))?;
        figures.push(puts.value_at_quantile(0.99) as f64 / 1e3);
    }
    Ok(figures)
}

fn run_for(time: Duration, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    runtime()?.block_on(async { tokio::time::timeout(time, work).await.unwrap_or(Ok(())) })
}

/// Asks for the pages of a call, as a browser does, until one has an entry or is the last.
async fn call_until_found(endpoint: &str, name: &str, mut arguments: Value) -> anyhow::Result<()> {
    let mut connection = HttpConnection::open(endpoint).await?;
    loop {
        let head =
            connection.send(&request(&format!("POST /console/api/{name}"), &arguments)).await?;
        let mut page: Value = serde_json::from_slice(&connection.read_body(&head).await?)?;
        anyhow::ensure!(page["entries"].is_array(), "{name} has failed: {page}");
        if page["next"].is_null() || !page["entries"][0].is_null() {
            return Ok(());
        }
        arguments["from"] = page["next"].take();
    }
}
