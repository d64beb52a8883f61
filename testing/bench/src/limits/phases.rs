//! The work that a cluster has to do within its limit.

use std::time::Duration;

use anyhow::{Context, ensure};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, MemberAddRequest, PutRequest, RangeRequest,
    WatchCreateRequest, WatchRequest,
};
use pintle_proto::rpc;
use tokio::task::JoinSet;

use super::host::Host;
use crate::calls::{block_on, call, read_counter, retry};
use crate::event_counter::EventCounter;
use crate::grpc::{Body, Connection, frame};
use crate::large::recovery::wait_for_learner;
use crate::large::store::{
    OBJECTS, Prefix, connect_to_all, current_revision, write_in_bulk, write_singly,
};
use crate::requests::value;
use crate::server::{Server, ServerFeatures, backup_dir};

pub(super) const VALUE_BYTES: usize = 256;
/// The connections to each member. They are enough to reach each of its threads.
const CONNECTIONS: usize = 40;
/// More writes than lie between two raft snapshots, plus those that a leader keeps after one.
const SMALL_WRITES: usize = 16_000;
/// The keys in each list, and the past events of each watch.
const READ_KEYS: usize = 10_000;

type Phase = fn(&mut Cluster<'_>) -> anyhow::Result<()>;

/// The phases with the names of their columns, in the order in which they run. The members end
/// in the phase before a start or a restore, so that their memory does not count for it.
pub(super) const PHASES: [(&str, Phase); 12] = [
    ("fill", fill),
    ("small puts", |cluster| rewrite(cluster, SMALL_WRITES, 1000, VALUE_BYTES, 200)),
    ("lists, watches", list_and_watch),
    ("large puts", |cluster| rewrite(cluster, 1600, 100, 100_000, 40)),
    ("burst", |cluster| rewrite(cluster, 400, 1, 1 << 20, 400).and_then(|()| kill(cluster))),
    ("start after kill", |cluster| cluster.server.restart_all()),
    ("compaction", |cluster| compact_and_defragment(cluster).and_then(|()| cluster.server.stop())),
    ("start after stop", |cluster| cluster.server.restart_all()),
    ("snapshot save", |cluster| cluster.run_client(&["snapshot", "save", "snapshot.db"])),
    ("snapshot to a member", send_snapshot),
    ("backup", back_up),
    ("restores", restore),
];

/// The members on a simulated host.
#[derive(Debug)]
pub(super) struct Cluster<'a> {
    host: &'a Host,
    server: Server,
    /// The client URLs of the voters, in the order of the members.
    endpoints: Vec<String>,
    keys: usize,
}

impl<'a> Cluster<'a> {
    pub(super) fn start(host: &'a Host, members: usize, keys: usize) -> anyhow::Result<Self> {
        let features =
            ServerFeatures { backups: true, prefers_snapshots: true, ..ServerFeatures::default() };
        let server = Server::start(&host.program(), host.dir(), 0, members, features)?;
        let endpoints = (0..members).map(|at| server.endpoint(at).to_owned()).collect();
        Ok(Self { host, server, endpoints, keys })
    }

    async fn connect(&self) -> anyhow::Result<Vec<Connection>> {
        connect_to_all(&[&self.endpoints[..]; CONNECTIONS].concat()).await
    }

    fn run_client(&self, command: &[&str]) -> anyhow::Result<()> {
        let client = ["ctl", "--command-timeout=15m", "--endpoints", &self.endpoints[0]];
        self.host.run(&[&client, command].concat())
    }
}

pub(super) fn idle() -> anyhow::Result<()> {
    block_on(async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(())
    })
}

fn fill(cluster: &mut Cluster<'_>) -> anyhow::Result<()> {
    write_in_bulk(&cluster.endpoints, cluster.keys, |at| OBJECTS.key(at), VALUE_BYTES).map(drop)
}

/// Puts `keys` keys again and again. A put that is refused is repeated.
fn rewrite(
    cluster: &Cluster<'_>,
    puts: usize,
    keys: usize,
    value_bytes: usize,
    in_flight: usize,
) -> anyhow::Result<()> {
    let put = |at: usize| {
        let (key, value) = (Prefix("rewritten").key(at), value(at as u64, value_bytes));
        frame(&PutRequest { key, value, ..PutRequest::default() })
    };
    let requests: Vec<_> = (0..keys).map(put).collect();
    block_on(async {
        let (connections, mut tasks) = (cluster.connect().await?, JoinSet::new());
        let mut remaining = requests.iter().cycle().zip(connections.iter().cycle()).take(puts);
        loop {
            for (request, connection) in remaining.by_ref().take(in_flight - tasks.len()) {
                let (request, mut put) = (request.clone(), connection.method(rpc::PUT.path)?);
                tasks.spawn_local(
                    async move { retry(async || put.call(request.clone()).await).await },
                );
            }
            let Some(done) = tasks.join_next().await else { return Ok(()) };
            done??;
        }
    })
}

/// Lists a part of the keys and replays past events on each connection, and lists all keys once.
fn list_and_watch(cluster: &mut Cluster<'_>) -> anyhow::Result<()> {
    block_on(async {
        let (connections, mut tasks) = (cluster.connect().await?, JoinSet::new());
        let revision = current_revision(&connections[0]).await?;
        tasks.spawn_local(list(connections[0].clone(), 0, cluster.keys));
        for (at, connection) in connections.into_iter().enumerate() {
            tasks.spawn_local(list(connection.clone(), at * READ_KEYS % cluster.keys, READ_KEYS));
            tasks.spawn_local(watch(connection, revision - READ_KEYS as i64));
        }
        tasks.join_all().await.into_iter().collect()
    })
}

async fn list(connection: Connection, first: usize, count: usize) -> anyhow::Result<()> {
    let (key, range_end) = (OBJECTS.key(first), OBJECTS.key(first + count));
    let request = frame(&RangeRequest { key, range_end, ..RangeRequest::default() });
    let mut range = connection.method(rpc::RANGE.path)?;
    retry(async || range.call(request.clone()).await).await.map(drop)
}

async fn watch(connection: Connection, start_revision: i64) -> anyhow::Result<()> {
    let (key, range_end) = ("/".into(), "0".into());
    let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let (mut sender, response) = connection.method(rpc::WATCH.path)?.open().await?;
    sender.send_data(frame(&create), false)?;
    let mut body = Body::from_response(response).await?;
    let (mut counter, mut events) = (EventCounter::default(), 0);
    while events < READ_KEYS as u64 {
        events += counter.count(&body.next().await?.context("a watch has ended")?)?.events;
    }
    Ok(())
}

fn kill(cluster: &mut Cluster<'_>) -> anyhow::Result<()> {
    (0..cluster.endpoints.len()).try_for_each(|at| cluster.server.kill(at))
}

fn compact_and_defragment(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    block_on(async {
        let connections = connect_to_all(&cluster.endpoints).await?;
        let revision = current_revision(&connections[0]).await?;
        connections[0].unary(&CompactionRequest { revision, physical: true }).await?;
        for connection in &connections {
            call(connection, &DefragmentRequest {}).await?;
        }
        Ok(())
    })
}

/// Has the leader send a snapshot: to a follower that has missed writes, and so holds two indexes,
/// or else to a new learner.
fn send_snapshot(Cluster { server, endpoints, .. }: &mut Cluster<'_>) -> anyhow::Result<()> {
    let leader = server.leader()?;
    let miss_writes = || write_singly(&endpoints[leader..=leader], SMALL_WRITES, OBJECTS);
    let receiver = if endpoints.len() >= 3 {
        let follower = (leader + 1) % endpoints.len();
        server.kill(follower)?;
        miss_writes()?;
        server.restart(follower)?;
        follower
    } else {
        let config = server.new_member_config(ServerFeatures::default())?;
        let request = MemberAddRequest { peer_urls: vec![config.peer.clone()], is_learner: true };
        block_on(async { call(&Connection::open(&endpoints[leader]).await?, &request).await })?;
        server.start_new_member(&config)?;
        block_on(wait_for_learner(server, endpoints.len(), &endpoints[leader]))?;
        endpoints.len()
    };
    let counter = "etcd_snap_db_save_total_duration_seconds_count";
    let snapshots = block_on(read_counter(server.endpoint(receiver), counter))?;
    ensure!(snapshots > 0, "the member has caught up without a snapshot");
    Ok(())
}

fn back_up(cluster: &mut Cluster<'_>) -> anyhow::Result<()> {
    cluster.run_client(&["backup", "now", "--name=last"])?;
    cluster.server.stop()
}

fn restore(Cluster { host, server, .. }: &mut Cluster<'_>) -> anyhow::Result<()> {
    host.run(&["utl", "snapshot", "restore", "snapshot.db", "--data-dir=from-snapshot"])?;
    let target = backup_dir(server.data_dir(0)).display().to_string();
    host.run(&["utl", "backup", "restore", &target, "--to-name=last", "--data-dir=from-backup"])
}
