//! Measures what the clients of the followers see when the leader is lost.

use std::fmt::Write;
use std::time::Duration;

use anyhow::Context;
use pintle_env::{Clock, RealClock};
use pintle_proto::Rpc;
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};
use rustix::process::Signal;
use tokio::task::JoinSet;

use crate::calls::block_on;
use crate::compare::name_servers;
use crate::grpc::Connection;
use crate::machines;
use crate::options::{FailoverOptions, LeaderFailure};
use crate::requests::{key, value};
use crate::server::{Server, ServerFeatures};

/// The interval at which each follower gets a write and a read, whether or not earlier ones are
/// answered.
const INTERVAL: Duration = Duration::from_millis(5);
/// The time of the requests before the loss, and after it. An election ends within two seconds.
const BEFORE: Duration = Duration::from_millis(300);
const AFTER: Duration = Duration::from_millis(2500);
/// A request fails after this time, which is more than the limit of the servers.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The requests of one loss.
#[derive(Debug, Default)]
struct Round {
    writes: usize,
    failed_writes: usize,
    failed_reads: usize,
    /// The longest time of a request that has succeeded.
    longest_wait: Duration,
}

/// Runs all rounds on all servers alternately and returns the table.
pub(crate) fn failover(options: &FailoverOptions) -> anyhow::Result<String> {
    let has_machines = options.failure == LeaderFailure::Drop;
    if has_machines {
        machines::enter_own_network()?;
    }
    let mut servers = Vec::new();
    for (number, (name, program)) in name_servers(&options.servers)?.into_iter().enumerate() {
        let features = ServerFeatures { has_machines, ..ServerFeatures::default() };
        let server = Server::start(&program, &options.dir, number, options.members, features)?;
        servers.push((name, server, Vec::new()));
    }
    for number in 1..=options.rounds {
        for (name, server, rounds) in &mut servers {
            let round =
                lose_leader(server, options.failure).with_context(|| format!("round of {name}"))?;
            eprintln!("round {number}: {name} {round:?}");
            rounds.push(round);
        }
    }
    let rows = servers.into_iter().map(|(name, _, rounds)| (name, rounds)).collect();
    Ok(render(options, rows))
}

/// Makes the leader fail during a stream of requests. When all have ended, it is restarted, resumed
/// or connected again.
fn lose_leader(server: &mut Server, failure: LeaderFailure) -> anyhow::Result<Round> {
    let leader = server.leader()?;
    let followers = server.endpoints()?.split_off(1);
    let round = std::thread::scope(|scope| {
        let requests = scope.spawn(|| block_on(send_steadily(&followers)));
        block_on(async {
            tokio::time::sleep(BEFORE).await;
            match failure {
                LeaderFailure::Kill => server.kill(leader),
                LeaderFailure::Hang => server.signal(leader, Signal::STOP),
                LeaderFailure::Drop => server.machine(leader)?.set_plugged(false),
            }
        })?;
        requests.join().map_err(|_| anyhow::anyhow!("a thread panicked"))?
    })?;
    match failure {
        LeaderFailure::Kill => server.restart(leader)?,
        LeaderFailure::Hang => server.signal(leader, Signal::CONT)?,
        LeaderFailure::Drop => server.machine(leader)?.set_plugged(true)?,
    }
    server.wait_until_ready(leader)?;
    // The connections that have timed out meanwhile are made anew.
    server.settle()?;
    Ok(round)
}

async fn send_steadily(endpoints: &[String]) -> anyhow::Result<Round> {
    let mut connections = Vec::new();
    for endpoint in endpoints {
        connections.push(Connection::open(endpoint).await?);
    }
    let put = PutRequest { key: key(0), value: value(0, 16), ..PutRequest::default() };
    let get = RangeRequest { key: key(0), ..RangeRequest::default() };
    let (mut writes, mut reads) = (JoinSet::new(), JoinSet::new());
    let (clock, mut ticks) = (RealClock::new(), tokio::time::interval(INTERVAL));
    while clock.now() < BEFORE + AFTER {
        ticks.tick().await;
        for connection in &connections {
            writes.spawn_local(time_of(connection.clone(), put.clone()));
            reads.spawn_local(time_of(connection.clone(), get.clone()));
        }
    }
    let (writes, reads) = (writes.join_all().await, reads.join_all().await);
    let failed = |times: &[Option<Duration>]| times.iter().filter(|time| time.is_none()).count();
    Ok(Round {
        writes: writes.len(),
        failed_writes: failed(&writes),
        failed_reads: failed(&reads),
        longest_wait: writes.iter().chain(&reads).flatten().copied().max().unwrap_or(TIMEOUT),
    })
}

/// Returns the time that a request has taken, or `None` if it has failed. It is never repeated.
async fn time_of(connection: Connection, request: impl Rpc) -> Option<Duration> {
    let clock = RealClock::new();
    tokio::time::timeout(TIMEOUT, connection.unary(&request)).await.ok()?.ok()?;
    Some(clock.now())
}

fn render(options: &FailoverOptions, rows: Vec<(String, Vec<Round>)>) -> String {
    let description = match options.failure {
        LeaderFailure::Kill => "is killed (SIGKILL)",
        LeaderFailure::Hang => "hangs (SIGSTOP)",
        LeaderFailure::Drop => "loses all its packets",
    };
    let mut out = format!(
        "Requests at the followers while the leader {description}; {} members, {} alternating \
         rounds in one run, default timeouts. The times are the longest wait of a request that has \
         succeeded, in the median round and in the worst one.\n\n\
         | server | writes | failed writes | failed reads | p50 ms | max ms |\n\
         |---|--:|--:|--:|--:|--:|\n",
        options.members, options.rounds
    );
    for (name, mut rounds) in rows {
        rounds.sort_unstable_by_key(|round| round.longest_wait);
        let sum = |count: fn(&Round) -> usize| rounds.iter().map(count).sum::<usize>();
        let (writes, failed_writes, failed_reads) =
            (sum(|it| it.writes), sum(|it| it.failed_writes), sum(|it| it.failed_reads));
        let [p50, max] = [rounds.get(rounds.len() / 2), rounds.last()]
            .map(|round| round.map_or(0, |round| round.longest_wait.as_millis()));
        writeln!(out, "| {name} | {writes} | {failed_writes} | {failed_reads} | {p50} | {max} |")
            .expect("writing to a String does not fail");
    }
    out
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::Duration;

    use super::{Round, render};
    use crate::options::{FailoverOptions, LeaderFailure};

    #[test]
    fn a_row_has_all_failures_and_the_waits_of_the_median_and_the_worst_round() {
        let options = FailoverOptions {
            servers: Vec::new(),
            members: 3,
            rounds: 3,
            failure: LeaderFailure::Kill,
            dir: PathBuf::new(),
        };
        let rounds = [90, 10, 20].map(|ms| {
            let longest_wait = Duration::from_millis(ms);
            Round { writes: 100, failed_writes: 2, failed_reads: 1, longest_wait }
        });
        let text = render(&options, vec![("etcd".to_owned(), rounds.into())]);
        assert!(text.ends_with("| etcd | 300 | 6 | 3 | 20 | 90 |\n"), "{text}");
    }
}
