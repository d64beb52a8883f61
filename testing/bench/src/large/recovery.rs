//! Measures a member that restarts, one that returns after missed writes, and a new one.

use std::time::Duration;

use anyhow::{Context, ensure};
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::{MemberAddRequest, MemberRemoveRequest, RangeRequest};

use super::LargeOptions;
use super::page_cache::{evict, time_cold_read};
use super::store::{Prefix, SMALL_VALUE_BYTES, Store, current_revision, write_singly};
use crate::calls::{block_on, call, read_counter, retry};
use crate::figures::Figure;
use crate::grpc::Connection;
use crate::paced::PacedLoad;
use crate::process::Usage;
use crate::server::{Server, ServerFeatures};

/// The writes of another client during a return.
const BYSTANDER: PacedLoad = PacedLoad { keys: 1000, value_size: SMALL_VALUE_BYTES, rate: 100 };
/// The writes during a join: 5 MB per second.
const JOIN_LOAD: PacedLoad = PacedLoad { keys: 1000, value_size: 20_000, rate: 250 };
/// A new member has caught up when it is at most this far behind the leader.
const MAX_LAG: Duration = Duration::from_millis(100);

/// Restarts a member that has missed nothing, until it responds to a linearizable read.
pub(super) fn restart(store: &mut Store) -> anyhow::Result<Vec<Figure>> {
    let server = &mut store.server;
    let (at, _) = kill_follower(server)?;
    let read_time = time_cold_read(&server.db_file(at))?;
    evict(server.data_dir(at))?;
    let clock = RealClock::new();
    server.restart(at)?;
    let time = clock.now();
    Ok(vec![
        Figure::seconds("time s", time),
        Figure::seconds("cold read of the db file s", read_time),
        Figure::ratio("time / cold read", time, read_time),
    ])
}

/// Restarts a member that has missed writes, until it responds to a linearizable read.
pub(super) fn return_to_cluster(
    store: &mut Store,
    options: &LargeOptions,
) -> anyhow::Result<Vec<Figure>> {
    let server = &mut store.server;
    let (at, others) = kill_follower(server)?;
    write_singly(&others, options.writes, Prefix("missed"))?;
    evict(server.data_dir(at))?;
    measure_catch_up(server, at, BYSTANDER, &others[0], |server| server.restart(at))
}

/// Adds a member and waits until it has caught up. It is a learner, because a sole member would
/// lose its quorum to a new voter.
pub(super) fn join(store: &mut Store) -> anyhow::Result<Vec<Figure>> {
    let server = &mut store.server;
    server.settle()?;
    let endpoints = server.endpoints()?;
    let (leader, at) = (&endpoints[0], endpoints.len());
    let config = server.new_member_config(ServerFeatures::default())?;
    let request = MemberAddRequest { peer_urls: vec![config.peer.clone()], is_learner: true };
    block_on(async { call(&Connection::open(leader).await?, &request).await })?;
    measure_catch_up(server, at, JOIN_LOAD, leader, |server| {
        server.start_new_member(&config)?;
        block_on(wait_for_learner(server, at, leader))
    })
}

/// Removes the member that [`join`] has added.
pub(super) fn remove_new_member(store: &mut Store) -> anyhow::Result<()> {
    let server = &mut store.server;
    let endpoints = server.endpoints()?;
    block_on(async {
        let status = server.status(endpoints.len() - 1).await?;
        let id = status.header.context("the response has no header")?.member_id;
        call(&Connection::open(&endpoints[0]).await?, &MemberRemoveRequest { id }).await
    })?;
    server.delete_last_member()
}

/// Kills an idle follower, or the sole member. Returns its index and the endpoints of the others,
/// that of the leader first.
fn kill_follower(server: &mut Server) -> anyhow::Result<(usize, Vec<String>)> {
    server.settle()?;
    let mut endpoints = server.endpoints()?;
    let at = (server.leader()? + 1) % endpoints.len();
    endpoints.retain(|endpoint| endpoint != server.endpoint(at));
    server.kill(at)?;
    Ok((at, endpoints))
}

/// Runs a load on the leader while `catch_up` starts the member `at` and waits for it.
fn measure_catch_up(
    server: &mut Server,
    at: usize,
    load: PacedLoad,
    leader: &str,
    catch_up: impl FnOnce(&mut Server) -> anyhow::Result<()> + Send,
) -> anyhow::Result<Vec<Figure>> {
    let (time, writes) = load.run_during(leader, || {
        let clock = RealClock::new();
        catch_up(server)?;
        Ok(clock.now())
    })?;
    let snapshots = read_counter(server.endpoint(at), "etcd_network_snapshot_receive_success");
    Ok(vec![
        Figure::seconds("time s", time),
        Figure::count("snapshots", block_on(snapshots)?),
        Figure::millis("slowest write ms", Duration::from_nanos(writes.max())),
        Figure::megabytes("peak RSS of that member MB", Usage::of(server.pids()?[at])?.peak_bytes),
    ])
}

/// Compares revisions, because a learner refuses linearizable reads.
pub(crate) async fn wait_for_learner(
    server: &mut Server,
    at: usize,
    leader: &str,
) -> anyhow::Result<()> {
    let leader = Connection::open(leader).await?;
    let request = RangeRequest { key: "/".into(), serializable: true, ..RangeRequest::default() };
    retry(async || {
        if server.check_running(at).is_err() {
            // The check after the attempts returns the error.
            return Ok(());
        }
        let learner = Connection::open(server.endpoint(at)).await?;
        // A member that starts holds requests back. The goal must be taken after that wait.
        learner.unary(&request).await.map_err(|error| anyhow::anyhow!("not ready: {error}"))?;
        let goal = current_revision(&leader).await?;
        tokio::time::sleep(MAX_LAG).await;
        let response = tokio::time::timeout(MAX_LAG, learner.unary(&request)).await??;
        let revision = response.header.context("the response has no header")?.revision;
        ensure!(revision >= goal, "the new member is at revision {revision} of {goal}");
        Ok(())
    })
    .await?;
    server.check_running(at)
}
