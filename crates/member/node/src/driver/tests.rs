//! A simulation that overlaps every pair of background jobs on one member.
//!
//! The jobs call [`Node`] as the API and the transport do. A seed decides who runs the next step:
//! one of the jobs, the raft loops, or a worker. Some runs end with a power failure half-way.
//! `PINTLE_OVERLAP_SEEDS` sets the number of runs for each ordered pair.

mod batches;
mod catch_up;
pub(super) mod cluster;
mod large;
mod memory;

use std::cell::{RefCell, RefMut};
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use pintle_env::{Access, Disk as _, Random, SimDisk};
use pintle_mvcc::{Backend, Bucket, KeyRange, Range};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, InternalRaftRequest, PutRequest, RequestOp, TxnRequest,
};
use pintle_state::State;
use tokio::runtime::{Builder, Runtime};

use self::cluster::{Cluster, MIN_FREE_BYTES, TESTED};
use crate::storage::db::{DbWorker, Ended};
use crate::{DbSnapshot, Node, SnapshotMessage};

/// The number of steps after which a job counts as stuck.
const MAX_STEPS: u64 = 10_000;
const CHUNK_BYTES: usize = 512 << 10;
const STUCK_JOB: &str = "a job does not end";
const NO_COMMITS: &str = "the member no longer commits its db file";

#[derive(Debug, Clone, Copy)]
enum Job {
    Commit,
    Defragment,
    Vacuum,
    Compact,
    RaftSnapshot,
    SendSnapshot,
    SaveSnapshot,
    InstallSnapshot,
    Hash,
    LargeRange,
}

const JOBS: [Job; 10] = [
    Job::Commit,
    Job::Defragment,
    Job::Vacuum,
    Job::Compact,
    Job::RaftSnapshot,
    Job::SendSnapshot,
    Job::SaveSnapshot,
    Job::InstallSnapshot,
    Job::Hash,
    Job::LargeRange,
];

/// The state that the jobs share.
struct Simulation {
    cluster: RefCell<Cluster>,
    /// The tested member.
    node: Node,
    /// Held by a job while it decides who leads and who is behind.
    roles: tokio::sync::Mutex<()>,
}

impl Simulation {
    /// Creates a cluster whose db files have free pages at the start, and half-empty ones behind.
    fn new(seed: u64) -> Self {
        let mut cluster = Cluster::new(seed);
        let key = |number: usize| format!("k{number:03}").into();
        let put = |number| {
            let value = vec![number as u8; 2500].into();
            Request::RequestPut(PutRequest { key: key(number), value, ..Default::default() })
        };
        let delete = |number| {
            Request::RequestDeleteRange(DeleteRangeRequest {
                key: key(number),
                ..Default::default()
            })
        };
        cluster.write(txn((0..300).map(put)));
        cluster.settle();
        cluster.write(txn((0..130).chain((130..200).step_by(2)).map(delete)));
        begin_compaction(&mut cluster);
        cluster.settle();
        cluster.write(txn((280..300).map(put)));
        let node = cluster.members[TESTED].node.clone();
        Self { cluster: RefCell::new(cluster), node, roles: tokio::sync::Mutex::default() }
    }

    fn cluster(&self) -> RefMut<'_, Cluster> {
        self.cluster.borrow_mut()
    }

    fn store(&self) -> pintle_mvcc::Reader {
        self.node.driver.views().reader.clone()
    }

    async fn run(&self, job: Job) {
        match job {
            Job::Commit => self.commit().await,
            Job::Defragment => self.node.maintenance().defragment().await.unwrap(),
            Job::Vacuum => self.vacuum().await,
            Job::Compact => self.compact().await,
            Job::RaftSnapshot => self.raft_snapshot().await,
            Job::SendSnapshot => self.send_snapshot().await,
            Job::SaveSnapshot => self.save_snapshot().await,
            Job::InstallSnapshot => self.install_snapshot().await,
            Job::Hash => self.hash().await,
            Job::LargeRange => self.large_range().await,
        }
    }

    async fn commit(&self) {
        self.cluster().put();
        let applied = applied_index(&self.node);
        self.node.maintenance().flush().await.unwrap();
        assert!(stored_number(&self.node, "consistent_index") >= applied);
    }

    async fn vacuum(&self) {
        loop {
            let db = self.store().backend().db().clone();
            if db.size() - db.size_in_use() < MIN_FREE_BYTES.max(db.size() / 4) {
                return;
            }
            self.cluster().clock.advance(Duration::from_secs(100));
            next_step().await;
        }
    }

    async fn compact(&self) {
        let revision = begin_compaction(&mut self.cluster());
        while self.store().compact_revision() < revision {
            next_step().await;
        }
        self.node.maintenance().wait_compacted(revision).await.unwrap();
        assert!(stored_number(&self.node, "finishedCompactRev") >= revision.cast_unsigned());
    }

    async fn raft_snapshot(&self) {
        let files = || {
            let context = &self.node.context;
            let mut names = context.environment.disk.list(&context.snap_dir()).unwrap();
            names.retain(|name| name.ends_with(".snap"));
            names
        };
        let before = files();
        for _ in 0..6 {
            self.cluster().put();
            next_step().await;
        }
        // The old file is deleted once the log has recorded the new one.
        while files().iter().any(|name| before.contains(name)) {
            next_step().await;
        }
    }

    /// Returns the snapshot that a leader sends to a follower.
    async fn cause_snapshot(&self, from: usize, to: usize) -> (SnapshotMessage, DbSnapshot) {
        self.cluster().make_leader(from);
        self.cluster().leave_behind(to);
        loop {
            next_step().await;
            self.cluster().tick();
            if let Some(snapshot) = self.cluster().kept_snapshot.take() {
                return snapshot;
            }
        }
    }

    async fn send_snapshot(&self) {
        let roles = self.roles.lock().await;
        let (message, db) = self.cause_snapshot(TESTED, 2).await;
        drop(roles);
        assert_eq!(self.check_snapshot(db).await, message.index());
    }

    async fn save_snapshot(&self) {
        let applied = applied_index(&self.node);
        let db = self.node.maintenance().db_snapshot().await.unwrap();
        assert!(self.check_snapshot(db).await >= applied);
    }

    /// Reads a snapshot in chunks, checks it, and returns its index.
    async fn check_snapshot(&self, db: DbSnapshot) -> u64 {
        let (disk, path) = (SimDisk::new(0), Path::new("/db"));
        let file = disk.open(path, Access::Create).unwrap();
        for offset in (0..db.len()).step_by(CHUNK_BYTES) {
            file.write_all_at(&db.read(offset, CHUNK_BYTES).await.unwrap(), offset).unwrap();
        }
        let backend = Backend::open(Arc::new(disk), path, pintle_bolt::Options::default()).unwrap();
        assert_eq!(backend.db().check(), []);
        let state = State::open(backend, pintle_state::Options::default()).unwrap();
        assert!(self.cluster().hashes.contains(&state.views().reader.hash_kv(0).unwrap()));
        state.applied().index
    }

    async fn install_snapshot(&self) {
        let _roles = self.roles.lock().await;
        let (message, db) = self.cause_snapshot(1, TESTED).await;
        let mut incoming = self.node.peer_events().begin_snapshot(message.encode()).await.unwrap();
        incoming.write(db.bytes().unwrap().into()).await.unwrap();
        assert!(applied_index(&self.node) < message.index());
        incoming.finish().await.unwrap();
        assert!(applied_index(&self.node) >= message.index());
        self.cluster().report_snapshot(message.to(), true);
        self.cluster().put();
    }

    async fn hash(&self) {
        self.node.maintenance().hash().await.unwrap();
        let hash = self.node.maintenance().hash_kv(0).await.unwrap();
        assert!(self.cluster().hashes.contains(&hash));
    }

    async fn large_range(&self) {
        let all = Range::of(KeyRange::all());
        let expected = self.store().range(&all).unwrap();
        let (mut read, remaining) = self.store().range_up_to(&all, 1).unwrap();
        let mut remaining = remaining.unwrap();
        while remaining.count() > 0 {
            next_step().await;
            read.kvs.extend(remaining.read_part().unwrap());
        }
        assert!(read == expected);
    }

    /// Checks that the member commits without being asked, and has the db file of the others, also
    /// after a power failure.
    fn check_member(&self) -> Result<(), &'static str> {
        let mut cluster = self.cluster();
        for _ in 0..2 {
            cluster.put();
            cluster.settle();
            let [tested, other, _] = &cluster.members;
            if stored_number(&tested.node, "consistent_index") != applied_index(&other.node) {
                return Err(NO_COMMITS);
            }
            assert_eq!(tested.store().backend().db().check(), []);
            assert_eq!(tested.store().hash().unwrap(), other.store().hash().unwrap());
            cluster.crash();
        }
        Ok(())
    }
}

fn txn(requests: impl Iterator<Item = Request>) -> InternalRaftRequest {
    let success = requests.map(|request| RequestOp { request: Some(request) }).collect();
    let txn = Some(TxnRequest { success, ..Default::default() });
    InternalRaftRequest { txn, ..Default::default() }
}

/// Overwrites keys, and requests a compaction of their old values. Returns its revision.
fn begin_compaction(cluster: &mut Cluster) -> i64 {
    let [_, revision, _] = [(); 3].map(|()| cluster.put());
    let compaction = Some(CompactionRequest { revision, physical: true });
    cluster.write(InternalRaftRequest { compaction, ..Default::default() });
    revision
}

fn applied_index(node: &Node) -> u64 {
    node.driver.raft_loop().state().applied().index
}

/// Returns a field of the bucket `meta` in the db file, regardless of the write buffers.
fn stored_number(node: &Node, key: &str) -> u64 {
    let meta = node.driver.views().backend.snapshot().bucket(Bucket::Meta.name()).unwrap().unwrap();
    u64::from_be_bytes(*meta.get(key.as_bytes()).unwrap().unwrap().first_chunk().unwrap())
}

/// Ends the current step of a job.
async fn next_step() {
    crate::driver::stepping::yield_to_ready_tasks().await;
}

/// A running job. It is polled only after it was woken, so a lost notification leaves it stuck.
struct Task<'a> {
    future: Option<Pin<Box<dyn Future<Output = ()> + 'a>>>,
    woken: Arc<Woken>,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

impl Task<'_> {
    /// Polls the job, then runs its blocking work. The only blocking thread is occupied during the
    /// poll, so that the order of the two is always the same.
    fn step(&mut self, runtime: &Runtime) {
        let Some(future) = &mut self.future else { return };
        if !self.woken.0.swap(false, Ordering::SeqCst) {
            return;
        }
        let (release, occupied) = mpsc::channel::<()>();
        runtime.spawn_blocking(move || occupied.recv());
        let waker = Waker::from(Arc::clone(&self.woken));
        if future.as_mut().poll(&mut Context::from_waker(&waker)) == Poll::Ready(()) {
            self.future = None;
        }
        drop(release);
        runtime.block_on(runtime.spawn_blocking(|| ())).unwrap();
    }
}

/// Runs two jobs. The second begins while the first is in progress.
fn overlap(
    jobs: [Job; 2],
    seed: u64,
    step_db: fn(&mut DbWorker) -> Result<Duration, Ended>,
) -> Result<(), &'static str> {
    eprintln!("{jobs:?}, seed {seed}");
    let runtime =
        Builder::new_current_thread().enable_time().max_blocking_threads(1).build().unwrap();
    let _entered = runtime.enter();
    let mut random = Random::new(seed * 100 + jobs[0] as u64 * 10 + jobs[1] as u64);
    let simulation = Simulation::new(seed);
    simulation.cluster().others_compact = random.chance(1, 2);
    let mut tasks = jobs.map(|job| Task {
        future: Some(Box::pin(simulation.run(job))),
        woken: Arc::new(Woken(AtomicBool::new(true))),
    });
    // Some are up to 16 times as fast as others.
    let actors: Vec<_> = (0..6).flat_map(|actor| vec![actor; 1 << random.index(5)]).collect();
    let crash_at = (seed % 3 == 2).then(|| random.below(80));
    tasks.iter_mut().for_each(|task| task.step(&runtime));
    for step in 0..MAX_STEPS {
        if crash_at == Some(step) {
            simulation.cluster().crash();
        }
        if crash_at == Some(step) || tasks.iter().all(|task| task.future.is_none()) {
            drop(tasks);
            return simulation.check_member();
        }
        let tested = || RefMut::map(simulation.cluster(), |it| &mut it.members[TESTED]);
        match actors[random.index(actors.len())] {
            job @ (0 | 1) => tasks[job].step(&runtime),
            2 => simulation.cluster().tick(),
            3 => _ = step_db(&mut tested().workers.db).unwrap(),
            4 => _ = tested().workers.compaction.step().unwrap(),
            _ => tested().step_files(),
        }
    }
    Err(STUCK_JOB)
}

#[test]
fn every_pair_of_background_jobs_can_overlap() {
    let seeds = std::env::var("PINTLE_OVERLAP_SEEDS").map_or(3, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        for jobs in JOBS.into_iter().flat_map(|first| JOBS.map(|second| [first, second])) {
            assert_eq!(overlap(jobs, seed, DbWorker::step), Ok(()));
        }
    }
}

#[test]
fn a_defragmentation_that_keeps_the_replaced_file_is_detected() {
    let run = |seed, step_db| overlap([Job::Defragment, Job::InstallSnapshot], seed, step_db);
    let seed = (0..100).find(|seed| run(*seed, DbWorker::step_with_late_replacement).is_err());
    assert_eq!(run(seed.expect("the bug is detected"), DbWorker::step), Ok(()));
}

#[test]
fn a_physical_compaction_ends_in_the_db_file_that_a_snapshot_has_brought() {
    for seed in 3..15 {
        assert_eq!(overlap([Job::Compact, Job::InstallSnapshot], seed, DbWorker::step), Ok(()));
    }
}
