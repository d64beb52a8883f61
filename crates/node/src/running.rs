//! Starts and stops the threads of a member, and runs its periodic tasks.

use std::sync::mpsc;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use env::TimedDisk;
use proto::etcdserverpb::InternalRaftRequest;
use proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use tokio::sync::watch;

use crate::bootstrap::{Bootstrapped, Environment, bootstrap};
use crate::compaction_thread::CompactionWorker;
use crate::context::Context;
use crate::cpu_holder::CpuHolder;
use crate::db::DbWorker;
use crate::history_thread::HistoryThread;
use crate::node::{Node, Shared};
use crate::queue::{Command, Input};
use crate::snapshot::FileJob;
use crate::vacuum::{MIN_FREE_BYTES, Vacuum};
use crate::workers::{WorkerStates, Workers};
use crate::{Fatal, Options, PeerTransport};

/// Interval of checks of the cluster version.
const VERSION_INTERVAL: Duration = Duration::from_secs(4);

/// Pause before a proposal is repeated because there was no leader.
const LEADER_POLL: Duration = Duration::from_millis(5);

/// A running member. Call [`Running::stop`] to stop it in order.
pub struct Running {
    node: Node,
    options: Options,
    threads: Vec<JoinHandle<()>>,
    history_thread: HistoryThread,
}

impl Running {
    /// Opens the data directory, replays the log, and starts the threads.
    pub fn start(environment: Environment, options: Options) -> Result<Self, Fatal> {
        let disk = Arc::new(TimedDisk::new(environment.disk, Arc::clone(&environment.clock)));
        let environment = Environment { disk, ..environment };
        let Bootstrapped { context, mut raft_loop, .. } = bootstrap(&environment, &options)?;
        context.metrics.set_member_info(context.member_id, &options.features);
        let cpu_holder = CpuHolder::start(Arc::clone(&environment.clock)).map_err(thread_error)?;
        let (workers, WorkerStates { db, compaction, segment_jobs, sync_jobs, snapshot_jobs }) =
            Workers::new(
                &context,
                &mut raft_loop,
                &options,
                Vacuum::new(MIN_FREE_BYTES),
                cpu_holder,
            );
        let db = start_db(db).map_err(thread_error)?;
        let compaction =
            start_compactions(Arc::clone(&context), compaction).map_err(thread_error)?;
        let segment = start_segments(segment_jobs).map_err(thread_error)?;
        let shared = Arc::new(Shared::new(Arc::clone(&context), raft_loop, workers));
        let raft_loop = start_raft_loop(Arc::clone(&shared)).map_err(thread_error)?;
        let sync = start_syncs(Arc::downgrade(&shared), sync_jobs).map_err(thread_error)?;
        let snapshot =
            start_snapshots(Arc::downgrade(&shared), snapshot_jobs).map_err(thread_error)?;
        let threads = vec![raft_loop, db, compaction, snapshot, segment, sync];
        let node = Node { context, shared };
        let history_thread =
            HistoryThread::start(node.watch_hub().clone()).map_err(thread_error)?;
        Ok(Self { node, options, threads, history_thread })
    }

    /// Returns the handle for callers.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Sets the transport to the other members. To be called at most once; a member without one
    /// stays alone.
    pub fn connect(&self, peers: Arc<dyn PeerTransport>) {
        let Node { context, shared } = &self.node;
        context.peers.set(peers);
        shared.raft_loop().update_peers();
        context.wake();
    }

    /// Transfers the leadership before this member stops, so that no election timeout passes.
    pub async fn transfer_leadership(&self) {
        let (node, log) = (&self.node, self.node.context.member_log());
        if !node.is_leader() {
            return log.transfer_skipped_by_follower(node.context.member_status.leader.read());
        }
        if node.context.member_status.reads_without_quorum.is_set() {
            return log.transfer_skipped_by_single_voter();
        }
        // If most members are stopping, there is no quorum to answer.
        let election_timeout = self.options.tick * self.options.election_ticks;
        let transferred = match node.longest_connected_voter() {
            Some(to) => tokio::time::timeout(election_timeout, node.move_leader(to))
                .await
                .unwrap_or(Err(crate::Error::TransferTimeout)),
            None => Err(crate::Error::Unhealthy),
        };
        if let Err(failure) = transferred {
            log.transfer_failed(&failure);
        }
    }

    /// Returns a receiver of the error that has stopped the member; `None` while there is none.
    pub fn failure(&self) -> watch::Receiver<Option<Arc<Fatal>>> {
        self.node.context.member_status.failure()
    }

    /// Publishes the name and the client URLs of this member to the cluster. Then it is ready to
    /// serve clients.
    pub async fn publish(&self) -> Result<(), crate::Error> {
        tokio::select! {
            published = self.publish_attributes() => published,
            never = self.node.warn_without_leader() => match never {},
        }
    }

    async fn publish_attributes(&self) -> Result<(), crate::Error> {
        self.node.wait_for_cluster_version().await?;
        let member_id = self.node.context.member_id;
        let attributes = Attributes {
            name: self.options.name.clone(),
            client_urls: self.options.client_urls.clone(),
        };
        let set = ClusterMemberAttrSetRequest { member_id, member_attributes: Some(attributes) };
        self.propose(InternalRaftRequest {
            cluster_member_attr_set: Some(Box::new(set)),
            ..Default::default()
        })
        .await?;
        let timeout = self.options.request_timeout();
        self.node.context.member_log().published(
            &self.options.name,
            &self.options.client_urls,
            timeout,
        );
        if self.node.uses_v2() {
            // Before the first client can send a v2 request.
            self.node.check_v2_support().await;
        }
        if self.node.is_leader() { self.node.update_cluster_version().await } else { Ok(()) }
    }

    /// Compares the data of this member with that of the others if `InitialCorruptCheck` is on.
    pub async fn check_corruption_at_start(&self) -> Result<(), crate::Error> {
        if self.options.initial_corrupt_check {
            self.node.check_corruption_at_start().await
        } else {
            Ok(())
        }
    }

    /// Runs the periodic tasks of a member. Never returns.
    pub async fn watch(&self) {
        let Options { corrupt_check_interval, compact_hash_check_interval, .. } = self.options;
        tokio::join!(
            self.watch_versions(),
            self.node.watch_v2_support(),
            self.watch_downgrade(),
            self.node.warn_without_leader(),
            self.node.monitor_hashes(corrupt_check_interval),
            self.node.monitor_compaction_hashes(compact_hash_check_interval),
            self.node.expire_tokens(),
            self.node.monitor_quota(self.options.disarm_when_space),
        );
    }

    /// Updates the cluster version while this member leads, at once after an election.
    async fn watch_versions(&self) {
        let mut leaders = self.node.context.member_status.leaders();
        loop {
            let leader_changed = leaders.changed();
            let _ = tokio::time::timeout(VERSION_INTERVAL, leader_changed).await;
            if !self.node.is_leader() {
                continue;
            }
            if let Err(failure) = self.node.update_cluster_version().await {
                let error = failure.to_string();
                tracing::warn!(error, "failed to update cluster version");
            }
        }
    }

    /// Ends a downgrade once all members have the target version.
    async fn watch_downgrade(&self) {
        loop {
            tokio::time::sleep(self.options.downgrade_check_interval).await;
            if self.node.is_leader()
                && let Err(failure) = self.node.end_downgrade_if_done().await
            {
                let error = failure.to_string();
                tracing::warn!(error, "failed to cancel downgrade");
            }
        }
    }

    /// Proposes a request, and repeats it as long as there is no leader or the leader is lost.
    async fn propose(&self, request: InternalRaftRequest) -> Result<(), crate::Error> {
        loop {
            match self.node.propose(request.clone()).await {
                Err(
                    crate::Error::NoLeader
                    | crate::Error::LeaderLost
                    | crate::Error::NeverProposed
                    | crate::Error::Timeout,
                ) => {}
                other => return other.map(drop),
            }
            if self.node.context.member_status.stopped.is_set() {
                return Err(crate::Error::Stopped);
            }
            tokio::time::sleep(LEADER_POLL).await;
        }
    }

    /// Stops the threads and commits everything applied to the db file.
    pub fn stop(self) -> Result<(), Fatal> {
        let Self { node, threads, history_thread, .. } = self;
        drop(history_thread);
        let Node { context, shared } = node;
        context.member_status.stopped.set(true);
        context.wake();
        shared.workers.committer.stop();
        shared.workers.compactions.stop();
        // The thread may have ended after an error.
        let _ = shared.workers.snapshots.send(FileJob::Stop);
        let mut threads = threads.into_iter();
        for thread in threads.by_ref().take(4) {
            thread.join().map_err(|_| Fatal::Raft("a thread has panicked".to_owned()))?;
        }
        let failure = context.member_status.failure().borrow().clone();
        match failure {
            Some(failure) => Err(Fatal::Raft(failure.to_string())),
            None => shared.raft_loop().close(),
        }
    }
}

fn thread_error(source: std::io::Error) -> Fatal {
    Fatal::Io { what: "start a thread of", path: std::path::PathBuf::new(), source }
}

fn start_raft_loop(shared: Arc<Shared>) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name("raft".to_owned()).spawn(move || {
        let context = &shared.context;
        let set = context.raft_thread.set(std::thread::current());
        set.expect("a member has one raft thread");
        let mut input = Input::default();
        while !context.member_status.stopped.is_set() {
            let wake_at = {
                let mut raft_loop = shared.raft_loop();
                shared.step(&mut raft_loop, &mut input);
                raft_loop.wake_at()
            };
            if shared.queue.len() == 0 {
                std::thread::park_timeout(wake_at.saturating_sub(context.environment.clock.now()));
            }
        }
        // Callers that still wait get an error when their senders are dropped.
        shared.queue.take(&mut input);
    })
}

/// Starts the thread that syncs the log if syncs are slow. It ends with the last sender.
fn start_syncs(
    shared: Weak<Shared>,
    inbox: mpsc::Receiver<(u64, wal::SyncJob)>,
) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name("sync".to_owned()).spawn(move || {
        for (number, job) in inbox {
            let Some(shared) = shared.upgrade() else { return };
            let Context { environment, member_status, .. } = &*shared.context;
            let begun = environment.clock.now();
            let outcome = job.run().map_err(|error| error.to_string());
            let took = environment.clock.now().saturating_sub(begun);
            shared.context.metrics.wal_fsync.observe(took.as_secs_f64());
            member_status.record_sync(took);
            shared.queue.push_command(Command::Synced { number, outcome });
            shared.context.wake();
        }
    })
}

/// Starts the thread that writes snapshots, and deletes old files.
fn start_snapshots(
    shared: Weak<Shared>,
    inbox: mpsc::Receiver<FileJob>,
) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name("snapshots".to_owned()).spawn(move || {
        for job in inbox {
            if !job.run(&shared) {
                return;
            }
        }
    })
}

fn start_db(worker: DbWorker) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name("db".to_owned()).spawn(move || worker.run())
}

fn start_compactions(
    context: Arc<Context>,
    worker: CompactionWorker,
) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name("compaction".to_owned()).spawn(move || {
        if let Err(error) = worker.run() {
            context.fail(Fatal::Storage(error));
        }
    })
}

/// Starts the thread that prepares log segments. It ends with the last sender.
fn start_segments(inbox: mpsc::Receiver<wal::NextSegmentJob>) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name("segments".to_owned()).spawn(move || {
        for job in inbox {
            if let Err(error) = job.run() {
                // The log then creates the segment when it needs one, and reports its own error.
                tracing::warn!(error = %error, "failed to prepare the next log segment");
            }
        }
    })
}
