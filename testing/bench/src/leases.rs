//! Counts the leases that one client loses when the leader changes.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::{LeaseLeasesRequest, MoveLeaderRequest};
use rustix::process::Signal;
use tokio::task::LocalSet;

use crate::compare::alternate;
use crate::fill::grant_leases;
use crate::grpc::Connection;
use crate::lease_client::{HeldLeases, keep_alive};
use crate::options::{LeaderChange, LeasesOptions, Target};
use crate::server::Server;

/// The result of one leader change.
#[derive(Debug)]
struct Outcome {
    lost_before: usize,
    /// Leases that the client has given up, or that the cluster no longer has, at the end.
    lost: usize,
    longest_gap: Duration,
}

/// Runs each leader change on a new cluster of each server, and prints the table row by row.
pub(crate) fn leases(options: &LeasesOptions, print: &dyn Fn(&str)) -> anyhow::Result<()> {
    let LeasesOptions { leases, ttl, members, rounds, .. } = options;
    print(&format!(
        "One client renews {leases} leases of {ttl:?} on one stream; {members} members, {:?} \
         apart; the worst of {rounds} rounds.\n\n\
         | leader change | client at | server | lost before the change | lost in total \
         | longest time between renewals s |\n|---|---|---|--:|--:|--:|\n",
        options.features.delay
    ));
    for &(change, target) in &options.cases {
        let measured = alternate(&options.servers, *rounds, |_, program, number| {
            measure(options, change, target, program, number)
        })?;
        for (name, outcomes) in measured {
            let worst = outcomes.iter().max_by_key(|outcome| (outcome.lost, outcome.longest_gap));
            let Outcome { lost_before, lost, longest_gap } = worst.context("no round has run")?;
            let gap = match lost {
                0 => format!("{:.1}", longest_gap.as_secs_f64()),
                _ => "-".to_owned(),
            };
            let (change, target) = (change.name(), target.name());
            print(&format!("| {change} | {target} | {name} | {lost_before} | {lost} | {gap} |\n"));
        }
    }
    Ok(())
}

fn measure(
    options: &LeasesOptions,
    change: LeaderChange,
    target: Target,
    program: &Path,
    number: usize,
) -> anyhow::Result<Outcome> {
    let server = Server::start(program, &options.dir, number, options.members, options.features)?;
    let leader = server.leader()?;
    let members = (0..options.members).map(|offset| (leader + offset) % options.members);
    let endpoints: Vec<_> = members.map(|at| server.endpoint(at)).collect();
    let used = if target == Target::Leader { &endpoints[..] } else { &endpoints[1..] };
    let (held, clock) = (RefCell::new(HeldLeases::new(options.ttl)), RealClock::new());
    let scenario = async {
        let connection = Connection::open(used[0]).await?;
        let granted = |id| held.borrow_mut().add(id, clock.now());
        grant_leases(&connection, options.leases, options.ttl, granted).await?;
        tokio::time::sleep(options.ttl).await;
        let lost_before = options.leases - held.borrow().alive(clock.now()).count();
        change_leader(&server, leader, (leader + 2) % options.members, change).await?;
        // A new leader starts each TTL again, so a lease can outlast the first one unrenewed.
        tokio::time::sleep(options.ttl * 2).await;
        let existing = list_leases(endpoints[1]).await?;
        let held = held.borrow();
        let kept = held.alive(clock.now()).filter(|id| existing.contains(id)).count();
        Ok(Outcome { lost_before, lost: options.leases - kept, longest_gap: held.longest_gap })
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = LocalSet::new().block_on(&runtime, async {
        tokio::select! {
            outcome = scenario => outcome,
            () = keep_alive(used, &held, &clock) => bail!("the client has no endpoints"),
        }
    });
    // A suspended process would not react to SIGTERM.
    server.signal(leader, Signal::KILL)?;
    outcome
}

async fn change_leader(
    server: &Server,
    leader: usize,
    transferee: usize,
    change: LeaderChange,
) -> anyhow::Result<()> {
    let unchanged = server.find_leader().await? == Some(leader);
    ensure!(unchanged, "the leader has changed by itself; repeat this on an idle machine");
    match change {
        LeaderChange::Kill => server.signal(leader, Signal::KILL),
        LeaderChange::Hang => server.signal(leader, Signal::STOP),
        LeaderChange::Transfer => {
            let header = server.status(transferee).await?.header;
            let target_id = header.context("the response has no header")?.member_id;
            let connection = Connection::open(server.endpoint(leader)).await?;
            connection.unary(&MoveLeaderRequest { target_id }).await.map(drop)
        }
    }
}

async fn list_leases(endpoint: &str) -> anyhow::Result<BTreeSet<i64>> {
    let connection = Connection::open(endpoint).await?;
    let response = connection.unary(&LeaseLeasesRequest {}).await?;
    Ok(response.leases.iter().map(|lease| lease.id).collect())
}
