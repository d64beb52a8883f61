//! Measures how long writes are interrupted when the leader fails.

use std::cell::RefCell;
use std::fmt::Write;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context;
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::PutRequest;
use pintle_proto::rpc;
use rustix::process::Signal;
use tokio::sync::Notify;
use tokio::task::LocalSet;

use crate::compare::name_servers;
use crate::grpc::Connection;
use crate::options::{FailoverOptions, LeaderFailure};
use crate::requests::{key, value};
use crate::server::{Server, ServerFeatures};

/// The interval at which a write is sent to each remaining member, without waiting for earlier
/// ones.
const REQUEST_INTERVAL: Duration = Duration::from_millis(2);
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs all rounds on all servers alternately and returns the table.
pub(crate) fn failover(options: &FailoverOptions) -> anyhow::Result<String> {
    let mut servers = Vec::new();
    for (number, (name, program)) in name_servers(&options.servers)?.into_iter().enumerate() {
        let server = Server::start(
            &program,
            &options.dir,
            number,
            options.members,
            ServerFeatures {
                relay: options.failure == LeaderFailure::Cut,
                ..ServerFeatures::default()
            },
        );
        servers.push((name, server?, Vec::new()));
    }
    for round in 1..=options.rounds {
        for (name, server, waits) in &mut servers {
            let wait =
                fail_leader(server, options.failure).with_context(|| format!("round of {name}"))?;
            eprintln!("round {round}: {name} {wait:?}");
            waits.push(wait);
        }
    }
    let rows = servers.into_iter().map(|(name, _, waits)| (name, waits)).collect();
    Ok(render(options, rows))
}

/// Makes the leader fail and returns the time until the next acknowledged write. Afterwards the
/// leader is restarted, resumed or connected again.
fn fail_leader(server: &mut Server, failure: LeaderFailure) -> anyhow::Result<Duration> {
    let leader = server.leader()?;
    let remaining: Vec<_> = (0..server.pids()?.len()).filter(|at| *at != leader).collect();
    let remaining =
        remaining.into_iter().map(|at| server.endpoint(at).to_owned()).collect::<Vec<_>>();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let clock = Rc::new(RealClock::new());
    let wait = LocalSet::new().block_on(&runtime, async {
        let mut connections = Vec::new();
        for endpoint in &remaining {
            connections.push(Connection::open(endpoint).await?);
        }
        let failed_at = clock.now();
        match failure {
            LeaderFailure::Kill => server.kill(leader)?,
            LeaderFailure::Hang => server.signal(leader, Signal::STOP)?,
            LeaderFailure::Cut => server.relay()?.cut_off(Some(leader)),
        }
        let written = wait_for_write(&connections, &clock).await?;
        anyhow::Ok(written.saturating_sub(failed_at))
    })?;
    match failure {
        LeaderFailure::Kill => server.restart(leader)?,
        LeaderFailure::Hang => server.signal(leader, Signal::CONT)?,
        LeaderFailure::Cut => server.relay()?.cut_off(None),
    }
    Ok(wait)
}

/// Requests sent while there is no leader may be lost or delayed, so new ones are sent
/// continuously.
async fn wait_for_write(
    connections: &[Connection],
    clock: &Rc<RealClock>,
) -> anyhow::Result<Duration> {
    let first = Rc::new(RefCell::new(None));
    let written = Rc::new(Notify::new());
    let started = clock.now();
    let mut attempts = tokio::task::JoinSet::new();
    while clock.now() < started + TIMEOUT {
        for connection in connections {
            let mut put = connection.method(rpc::PUT.path)?;
            let (first, written, clock) = (first.clone(), written.clone(), clock.clone());
            attempts.spawn_local(async move {
                let request = PutRequest { key: key(0), value: value(0, 16), ..Default::default() };
                if put.unary(&request).await.is_ok() {
                    first.borrow_mut().get_or_insert(clock.now());
                    written.notify_one();
                }
            });
        }
        let _ = tokio::time::timeout(REQUEST_INTERVAL, written.notified()).await;
        if let Some(moment) = *first.borrow() {
            return Ok(moment);
        }
    }
    anyhow::bail!("no write was acknowledged within {TIMEOUT:?}")
}

fn render(options: &FailoverOptions, rows: Vec<(String, Vec<Duration>)>) -> String {
    let description = match options.failure {
        LeaderFailure::Kill => "is killed (SIGKILL)",
        LeaderFailure::Hang => "hangs (SIGSTOP)",
        LeaderFailure::Cut => "is cut off",
    };
    let mut out = format!(
        "Time from the moment when the leader {description} to the next acknowledged write; {} \
         members, {} alternating rounds in one run, default timeouts.\n\n\
         | server | p50 ms | p90 ms | p99 ms | max ms |\n|---|--:|--:|--:|--:|\n",
        options.members, options.rounds
    );
    for (name, mut waits) in rows {
        waits.sort_unstable();
        let at = |share: f64| {
            let rank = (share * waits.len() as f64).ceil() as usize;
            let wait = waits.get(rank.clamp(1, waits.len().max(1)) - 1).copied();
            format!("{:.0}", wait.unwrap_or_default().as_secs_f64() * 1e3)
        };
        let (p50, p90, p99, max) = (at(0.5), at(0.9), at(0.99), at(1.0));
        writeln!(out, "| {name} | {p50} | {p90} | {p99} | {max} |")
            .expect("writing to a String does not fail");
    }
    out
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::Duration;

    use super::render;
    use crate::options::{FailoverOptions, LeaderFailure};

    #[test]
    fn rows_have_percentiles_of_the_waits() {
        let options = FailoverOptions {
            servers: Vec::new(),
            members: 3,
            rounds: 100,
            failure: LeaderFailure::Kill,
            dir: PathBuf::new(),
        };
        let waits = (1..=100).rev().map(Duration::from_millis).collect();
        let text = render(&options, vec![("pintle".to_owned(), waits)]);
        assert!(text.ends_with("| pintle | 50 | 90 | 99 | 100 |\n"), "{text}");
    }
}
