use http::Method;
use pintle_cli::{FlagKind, flag};
use pintle_client::{HttpClient, HttpOptions};
use pintle_diagnose::Metrics;

use super::load::Amount;
use super::test_keys::{Puts, TestKeys};
use super::{AUTO_COMPACT, AUTO_DEFRAG, Size, free_space, write_now};
use crate::commands::Command;
use crate::{Context, Error};

const KEY_BYTES: usize = 512;
const VALUE_BYTES: usize = 512;
/// The metric with the memory of a server, in bytes.
const MEMORY: &str = "process_resident_memory_bytes";

/// `check datascale`.
pub(super) const COMMAND: Command = Command {
    usage: "datascale [options]",
    short: "Measures how much memory a member needs for a number of keys",
    long: "Writes test keys, reports how much the member's memory has grown, and deletes them.\n\
           Only the first of --endpoints is measured.",
    flags: &[
        AUTO_COMPACT,
        AUTO_DEFRAG,
        flag("load", FlagKind::Text, "s", "number of test keys, in rising order: s, m, l or xl")
            .values(&["s", "m", "l", "xl"]),
        flag(
            "prefix",
            FlagKind::Text,
            "/etcdctl-check-datascale/",
            "put the test keys under this prefix, which must be unused",
        ),
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let size = Size::read(context.flags())?;
    let total = match size {
        Size::Small => 10_000,
        Size::Medium => 100_000,
        Size::Large => 1_000_000,
        Size::ExtraLarge => 3_000_000,
    };
    let clients = size.clients();
    let mut keys = TestKeys::new(context, "").await?;
    let before = read_memory(context, "before").await?;
    write_now(
        context,
        format!(
            "Start data scale check for work load [{total} key-value pairs, {} bytes per \
             key-value, {clients} concurrent clients].",
            KEY_BYTES + VALUE_BYTES
        ),
    )?;
    let amount = Amount::Total(total);
    let puts = Puts { amount, clients, key_bytes: KEY_BYTES, value_bytes: VALUE_BYTES };
    let (report, signal) = keys.write(puts).await?;
    let after = read_memory(context, "after").await;
    let revision = keys.delete().await??;
    free_space(context, &keys.client, revision).await?;
    if let Some(code) = signal {
        return Err(Error::with_code(code, "interrupted"));
    }
    let used = after? - before;
    let errors = report.describe_errors();
    if errors.is_empty() {
        let megabytes = used / f64::from(1 << 20);
        let line = format!("PASS: Approximate system memory used : {megabytes:.2} MB.");
        return context.write_line(line);
    }
    errors.into_iter().try_for_each(|line| context.write_line(line))?;
    Err(Error::reported())
}

/// Returns the memory of the server at the first endpoint, in bytes. `when` is for the error text.
async fn read_memory(context: &mut Context, when: &str) -> Result<f64, Error> {
    let endpoint = context.endpoints().await?.into_iter().take(1).collect();
    let options = HttpOptions { tls: context.http_tls().await?, ..HttpOptions::default() };
    let reply = match HttpClient::new(endpoint, options) {
        Ok(client) => client.send(Method::GET, "/metrics", &[]).await,
        Err(error) => Err(error),
    };
    let memory = match &reply {
        Ok(reply) => Metrics::parse(&String::from_utf8_lossy(&reply.body))
            .value(MEMORY)
            .ok_or_else(|| format!("could not find: {MEMORY}")),
        Err(error) => Err(format!("fetch error: {error}")),
    };
    if let Err(problem) = &memory {
        context.write_line(problem)?;
        context
            .write_line(format_args!("FAIL: Could not read {MEMORY} {when} the put operations."))?;
    }
    memory.map_err(|_| Error::reported())
}
