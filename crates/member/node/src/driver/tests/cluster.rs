//! Three members with the handles and workers of a server, but without its threads. The workers of
//! the member [`TESTED`] run only when the test says so; those of the others run at once.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use pintle_env::{ManualClock, SimDisk};
use pintle_mvcc::{HashKv, Reader};
use pintle_proto::etcdserverpb::{self, InternalRaftRequest, PutRequest};
use pintle_proto::raftpb;
use pintle_raft::NodeId;

use crate::bootstrap::{Bootstrapped, bootstrap_with_segments};
use crate::driver::Driver;
use crate::driver::workers::{WorkerStates, Workers};
use crate::peer_events::incoming_snapshot::{ReceivedFile, snapshot_message};
use crate::raft_loop::queue::{Command, Input, Proposal};
use crate::storage::vacuum::Vacuum;
use crate::{
    Bootstrap, CompactionOptions, DbSnapshot, Environment, LeaseTimeToLive, Node, Options, Peer,
    PeerHash, PeerResponse, PeerTransport, PeerVersion, RaftOptions, SnapshotMessage,
};

pub(super) const TESTED: usize = 0;
/// The free bytes from which the db file of the tested member is vacuumed.
pub(super) const MIN_FREE_BYTES: u64 = 256 << 10;

/// The messages and snapshots that are not delivered yet.
#[derive(Default)]
struct Network {
    messages: Mutex<Vec<raftpb::Message>>,
    snapshots: Mutex<Vec<(SnapshotMessage, DbSnapshot)>>,
    /// The id of a member whose connections count as broken.
    disconnected: Mutex<Option<u64>>,
    /// The id of a member that counts as one of etcd.
    etcd: Mutex<Option<u64>>,
}

impl PeerTransport for Network {
    fn set_peers(&self, _: Vec<Peer>) {}

    fn send(&self, messages: &mut Vec<raftpb::Message>) {
        self.messages.lock().unwrap().append(messages);
    }

    fn send_snapshot(&self, message: SnapshotMessage, db: DbSnapshot) {
        self.snapshots.lock().unwrap().push((message, db));
    }

    fn active_for(&self, id: u64) -> Option<Duration> {
        (*self.disconnected.lock().unwrap() != Some(id)).then_some(Duration::from_secs(60))
    }

    fn runs_etcd(&self, id: u64) -> bool {
        *self.etcd.lock().unwrap() == Some(id)
    }

    fn renew_lease(&self, _: u64, _: i64) -> PeerResponse<i64> {
        Box::pin(pending())
    }

    fn lease_time_to_live(&self, _: u64, _: i64, _: bool) -> PeerResponse<LeaseTimeToLive> {
        Box::pin(pending())
    }

    fn promote(&self, _: u64, _: u64, _: Option<Bytes>) -> PeerResponse<Vec<etcdserverpb::Member>> {
        Box::pin(pending())
    }

    fn hash_kv(&self, _: u64, _: i64) -> PeerResponse<PeerHash> {
        Box::pin(pending())
    }

    fn version(&self, _: u64) -> PeerResponse<PeerVersion> {
        Box::pin(pending())
    }
}

pub(in crate::driver) struct Member {
    pub(in crate::driver) node: Node,
    pub(super) workers: WorkerStates,
    pub(super) disk: SimDisk,
}

impl Member {
    fn start(
        number: usize,
        disk: SimDisk,
        clock: &ManualClock,
        network: &Arc<Network>,
        configure: fn(&mut Options),
    ) -> Self {
        let members = (0..3).map(|it| (format!("m{it}"), [format!("http://m{it}:2380")]));
        let mut options = Options {
            bootstrap: Some(Bootstrap::with_new(members, "")),
            raft: RaftOptions {
                // A step makes up for ten ticks at most, so no jump of the clock starts an
                // election.
                election_ticks: 30,
                snapshot_count: 5,
                catchup_entries: 2,
                catch_up_log_bytes: Some(0),
                max_snapshots: 1,
                max_wals: 1,
                ..RaftOptions::default()
            },
            compaction: CompactionOptions { batch_limit: 50, ..CompactionOptions::default() },
            value_budget_bytes: 100 << 10,
            page_cache_bytes: 0,
            ..Options::new(format!("m{number}"), "/data")
        };
        configure(&mut options);
        let environment =
            Environment { disk: Arc::new(disk.clone()), clock: Arc::new(clock.clone()) };
        let Bootstrapped { context, mut raft_loop, .. } =
            bootstrap_with_segments(&environment, &options, 64 << 10).unwrap();
        context.peers.set(Arc::clone(network) as _);
        let vacuum = Vacuum::new(if number == TESTED { MIN_FREE_BYTES } else { u64::MAX });
        let (handles, workers) = Workers::new(&context, &mut raft_loop, &options, vacuum);
        let driver = Arc::new(Driver::new(Arc::clone(&context), raft_loop, handles));
        Self { node: Node { context, driver }, workers, disk }
    }

    pub(super) fn store(&self) -> Reader {
        self.node.driver.views().reader.clone()
    }

    fn step_raft_loop(&self) {
        let Node { context, driver } = &self.node;
        driver.step(&mut driver.raft_loop(), &mut Input::default());
        self.step_log();
        let failure = context.member_status.failure().borrow().clone();
        assert!(failure.is_none(), "{failure:?}");
    }

    /// Runs all jobs of the thread `sync`.
    fn step_log(&self) {
        while let Ok(Some(job)) = self.workers.log_jobs.try_recv() {
            self.node.driver.run_log_job(job);
        }
    }

    /// Runs the next job of the threads `segments` and `snapshots`.
    pub(super) fn step_files(&self) {
        if let Ok(Some(job)) = self.workers.segment_jobs.try_recv() {
            job.run().unwrap();
        }
        if let Ok(Some(job)) = self.workers.apply_jobs.try_recv() {
            self.node.driver.run_apply_job(job);
        }
        if let Ok(Some(job)) = self.workers.snapshot_jobs.try_recv() {
            self.node.driver.run_file_job(job);
        }
    }

    fn step_workers(&mut self, compacts: bool) {
        while compacts && self.workers.compaction.step().unwrap().is_some() {}
        self.workers.db.step().unwrap();
        self.step_files();
    }

    /// Installs a snapshot at once.
    pub(super) fn install(&self, message: &SnapshotMessage, db: &DbSnapshot) {
        let Node { context, driver } = &self.node;
        let mut file = ReceivedFile::create(Arc::clone(context), message.index(), None).unwrap();
        file.write(&db.bytes().unwrap()).unwrap();
        let message = snapshot_message(message.encode()).unwrap();
        let (received, _) = file.prepare(message, context.cluster_id).unwrap();
        driver.queue.push_command(Command::Install(Box::new(received)));
        self.step_raft_loop();
    }
}

pub(in crate::driver) struct Cluster {
    pub(in crate::driver) members: [Member; 3],
    pub(in crate::driver) clock: ManualClock,
    network: Arc<Network>,
    configure: fn(&mut Options),
    pub(super) isolated: Option<usize>,
    /// If set, the isolated member still gets heartbeats, and its proposals are collected here.
    pub(super) delayed_proposals: Option<Mutex<Vec<raftpb::Message>>>,
    /// Whether the raft loop of the tested member runs no steps.
    pub(super) is_suspended: bool,
    /// Whether the other members finish their compactions, or send snapshots with unfinished ones.
    pub(super) others_compact: bool,
    /// Whether the next snapshot is kept for the test. The tested member does not get it then.
    pub(super) keeps_snapshot: bool,
    pub(super) kept_snapshot: Option<(SnapshotMessage, DbSnapshot)>,
    /// The hash of an undisturbed member after each write.
    pub(super) hashes: Vec<HashKv>,
}

impl Cluster {
    pub(in crate::driver) fn new(seed: u64) -> Self {
        Self::with_options(seed, |_| {})
    }

    pub(super) fn with_options(seed: u64, configure: fn(&mut Options)) -> Self {
        let (clock, network) = (ManualClock::default(), Arc::default());
        let members =
            [0, 1, 2].map(|it| Member::start(it, SimDisk::new(seed), &clock, &network, configure));
        Self {
            members,
            clock,
            network,
            configure,
            isolated: None,
            delayed_proposals: None,
            is_suspended: false,
            others_compact: true,
            keeps_snapshot: false,
            kept_snapshot: None,
            hashes: Vec::new(),
        }
    }

    /// Restarts the tested member after a power failure.
    pub(super) fn crash(&mut self) {
        let disk = self.members[TESTED].disk.crash();
        self.members[TESTED] =
            Member::start(TESTED, disk, &self.clock, &self.network, self.configure);
        (self.keeps_snapshot, self.kept_snapshot) = (false, None);
        self.report_snapshot(self.members[TESTED].node.member_id(), false);
    }

    /// Lets the connections of the isolated member count as broken, and all others as working.
    pub(super) fn notice_isolation(&self) {
        let id = self.isolated.map(|number| self.members[number].node.member_id());
        *self.network.disconnected.lock().unwrap() = id;
    }

    /// Lets the others take the tested member for one of etcd.
    pub(super) fn pose_as_etcd(&self) {
        *self.network.etcd.lock().unwrap() = Some(self.members[TESTED].node.member_id());
    }

    pub(super) fn report_snapshot(&self, to: u64, arrived: bool) {
        self.members
            .iter()
            .for_each(|member| member.node.peer_events().report_snapshot(to, arrived));
    }

    /// Lets one heartbeat interval pass, and delivers all messages.
    pub(super) fn tick(&mut self) {
        self.clock.advance(Duration::from_millis(100));
        self.members[usize::from(self.is_suspended)..].iter().for_each(Member::step_raft_loop);
        let snapshots = std::mem::take(&mut *self.network.snapshots.lock().unwrap());
        for (message, db) in snapshots {
            let to = self.number_of(message.to());
            let arrives = self.isolated != Some(to);
            if !arrives {
                self.report_snapshot(message.to(), false);
            } else if to != TESTED || !self.keeps_snapshot {
                self.members[to].install(&message, &db);
                self.report_snapshot(message.to(), true);
            }
            if arrives && std::mem::take(&mut self.keeps_snapshot) {
                self.kept_snapshot = Some((message, db));
            }
        }
        while self.deliver() {}
        self.members[1..].iter_mut().for_each(|it| it.step_workers(self.others_compact));
    }

    /// Delivers the waiting messages. Returns whether there were any.
    pub(super) fn deliver(&self) -> bool {
        self.members.iter().for_each(Member::step_log);
        let messages = std::mem::take(&mut *self.network.messages.lock().unwrap());
        for message in &messages {
            let [from, to] = [message.from(), message.to()].map(|id| self.number_of(id));
            let mut arrives = self.isolated != Some(from) && self.isolated != Some(to);
            match (&self.delayed_proposals, message.r#type()) {
                (Some(_), raftpb::MessageType::MsgHeartbeat) => arrives = true,
                (Some(delayed), raftpb::MessageType::MsgProp) if !arrives => {
                    delayed.lock().unwrap().push(message.clone());
                }
                _ => {}
            }
            if arrives {
                self.members[to].node.peer_events().deliver([message.clone()]).unwrap();
                self.members[to].step_log();
            }
        }
        !messages.is_empty()
    }

    /// Returns a heartbeat for the tested member from a leader with a higher term.
    pub(super) fn heartbeat_of_next_term(&self) -> raftpb::Message {
        let [to, from] = [TESTED, 1].map(|number| &self.members[number].node);
        raftpb::Message {
            r#type: Some(raftpb::MessageType::MsgHeartbeat as i32),
            from: Some(from.member_id()),
            to: Some(to.member_id()),
            term: Some(to.context.member_status.term.read() + 1),
            ..Default::default()
        }
    }

    /// Drops the waiting messages. Returns their number.
    pub(super) fn lose_messages(&self) -> usize {
        self.network.messages.lock().unwrap().drain(..).count()
    }

    fn number_of(&self, id: u64) -> usize {
        self.members.iter().position(|member| member.node.member_id() == id).unwrap()
    }

    /// Runs all members with all of their workers until they have nothing left to do.
    pub(super) fn settle(&mut self) {
        for _ in 0..12 {
            self.tick();
            self.members.iter_mut().for_each(|member| member.step_workers(true));
        }
    }

    /// Returns the leader, after an election if necessary.
    pub(super) fn leader(&mut self) -> Node {
        for _ in 0..1000 {
            let running = &self.members[usize::from(self.is_suspended)..];
            if let Some(leader) = running.iter().find(|member| member.node.status().is_leader()) {
                return leader.node.clone();
            }
            self.tick();
        }
        panic!("no leader is elected");
    }

    pub(super) fn make_leader(&mut self, number: usize) {
        let id = NodeId::new(self.members[number].node.member_id()).unwrap();
        for _ in 0..100 {
            self.leader().driver.queue.push_command(Command::Transfer(id));
            self.tick();
            if self.members[number].node.status().is_leader() {
                return;
            }
        }
        panic!("the leadership is not transferred");
    }

    /// Applies a request on all members that are not behind. Returns the revision after it.
    pub(super) fn write(&mut self, request: InternalRaftRequest) -> i64 {
        let Node { context, driver } = self.leader();
        let proposal =
            Proposal::new(context.request_ids.next(), &mut request.into(), || None).unwrap();
        assert!(driver.queue.push_proposal(proposal, usize::MAX));
        self.tick();
        let store = self.members[1].store();
        self.hashes.push(store.hash_kv(0).unwrap());
        store.current_revision()
    }

    /// Overwrites one of the last keys.
    pub(super) fn put(&mut self) -> i64 {
        let key = format!("z{}", self.hashes.len() % 3).into();
        let put = Some(PutRequest { key, ..Default::default() });
        self.write(InternalRaftRequest { put, ..Default::default() })
    }

    /// Cuts a follower off until it needs a snapshot, which will be kept for the test.
    pub(super) fn leave_behind(&mut self, number: usize) {
        self.put();
        self.isolated = Some(number);
        for _ in 0..7 {
            self.put();
        }
        (self.isolated, self.keeps_snapshot) = (None, true);
    }
}
