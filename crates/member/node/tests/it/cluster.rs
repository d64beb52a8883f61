//! A cluster in one thread, with simulated disks, clocks and network, and tests of it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use pintle_env::{Clock as _, ManualClock, SimDisk};
use pintle_node::{
    AutoCompaction, Bootstrap, DbSnapshot, LeaseTimeToLive, Options, Peer, PeerError, PeerHash,
    PeerResponse, PeerTransport, PeerVersion, RaftOptions, SnapshotMessage,
};
use pintle_node::{Environment, Stepped};
use pintle_proto::etcdserverpb::{InternalRaftRequest, Member, PutRequest};
use pintle_proto::raftpb;
use pintle_state::MemberChange;

const STEP: Duration = Duration::from_millis(10);

/// Keeps the messages and snapshots of a member until [`TestCluster::step`] delivers them.
#[derive(Default)]
pub(crate) struct RecordingTransport {
    pub(crate) messages: Mutex<Vec<raftpb::Message>>,
    snapshots: Mutex<Vec<(raftpb::Message, Vec<u8>)>>,
    pub(crate) peers: Mutex<Vec<Peer>>,
}

impl PeerTransport for RecordingTransport {
    fn set_peers(&self, peers: Vec<Peer>) {
        *self.peers.lock().unwrap() = peers;
    }

    fn send(&self, messages: &mut Vec<raftpb::Message>) {
        self.messages.lock().unwrap().append(messages);
    }

    fn send_snapshot(&self, message: SnapshotMessage, image: DbSnapshot) {
        self.snapshots.lock().unwrap().push((message.encode(), image.bytes().unwrap()));
    }

    fn active_for(&self, _: u64) -> Option<Duration> {
        Some(Duration::from_secs(60))
    }

    fn renew_lease(&self, _: u64, _: i64) -> PeerResponse<i64> {
        unreachable()
    }

    fn lease_time_to_live(&self, _: u64, _: i64, _: bool) -> PeerResponse<LeaseTimeToLive> {
        unreachable()
    }

    fn promote(&self, _: u64, _: u64, _: Option<Bytes>) -> PeerResponse<Vec<Member>> {
        unreachable()
    }

    fn hash_kv(&self, _: u64, _: i64) -> PeerResponse<PeerHash> {
        unreachable()
    }

    fn version(&self, _: u64) -> PeerResponse<PeerVersion> {
        unreachable()
    }
}

fn unreachable<T: Send + 'static>() -> PeerResponse<T> {
    Box::pin(async { Err(PeerError::Unreachable("the test network has no requests".to_owned())) })
}

/// A member of the cluster, with the disk, clock and options that survive its restarts.
pub(crate) struct TestMember {
    pub(crate) disk: SimDisk,
    pub(crate) clock: ManualClock,
    pub(crate) options: Options,
    pub(crate) transport: Arc<RecordingTransport>,
    /// `None` while it is down.
    pub(crate) stepped: Option<Stepped>,
    /// Whether its messages are dropped, in both directions.
    pub(crate) is_isolated: bool,
    /// Whether it runs no steps while its clock advances.
    pub(crate) is_paused: bool,
    /// Whether the syncs of its log do not return.
    pub(crate) is_stalled: bool,
}

pub(crate) struct TestCluster {
    pub(crate) members: Vec<TestMember>,
    /// Revision or error of each finished request, by its id.
    pub(crate) outcomes: BTreeMap<u64, Result<i64, String>>,
    /// Whether each finished read has succeeded, by its id.
    pub(crate) reads: BTreeMap<u64, bool>,
}

pub(crate) fn url(number: usize) -> String {
    format!("http://m{number}:2380")
}

impl TestCluster {
    pub(crate) fn new(members: usize) -> Self {
        let initial: Vec<_> = (0..members).map(|it| (format!("m{it}"), vec![url(it)])).collect();
        let mut cluster =
            Self { members: Vec::new(), outcomes: BTreeMap::new(), reads: BTreeMap::new() };
        for number in 0..members {
            let options = Options {
                name: format!("m{number}"),
                data_dir: PathBuf::from("/srv/data"),
                bootstrap: Some(Bootstrap::with_new(initial.clone(), "etcd-cluster")),
                raft: RaftOptions {
                    snapshot_count: 10,
                    catchup_entries: 5,
                    ..super::options(&PathBuf::from("/srv/data")).raft
                },
                ..super::options(&PathBuf::from("/srv/data"))
            };
            cluster.add(SimDisk::new(number as u64), options);
        }
        cluster
    }

    /// Adds a member with this disk, and starts it.
    pub(crate) fn add(&mut self, disk: SimDisk, options: Options) {
        let clock = ManualClock::default();
        let transport = Arc::default();
        let (stepped, is_isolated, is_paused) = Default::default();
        self.members.push(TestMember {
            disk,
            clock,
            options,
            transport,
            stepped,
            is_isolated,
            is_paused,
            is_stalled: false,
        });
        self.start(self.members.len() - 1);
    }

    pub(crate) fn start(&mut self, number: usize) {
        let member = &mut self.members[number];
        let environment = Environment {
            disk: Arc::new(member.disk.clone()),
            clock: Arc::new(member.clock.clone()),
        };
        member.transport = Arc::default();
        let mut stepped =
            Stepped::bootstrap(&environment, &member.options, 16 << 10).expect("the member starts");
        stepped.connect(Arc::clone(&member.transport) as Arc<dyn PeerTransport>);
        member.stepped = Some(stepped);
    }

    pub(crate) fn member(&mut self, number: usize) -> &mut Stepped {
        self.members[number].stepped.as_mut().expect("the member runs")
    }

    /// Stops a member without notice. The others see its connections break.
    pub(crate) fn kill(&mut self, number: usize) {
        let id = self.member(number).member_id();
        self.members[number].stepped = None;
        for member in &mut self.members {
            if let Some(stepped) = &mut member.stepped {
                stepped.report_disconnected(id);
            }
        }
    }

    /// Advances all clocks by [`STEP`], runs one step of each member, and delivers their messages.
    pub(crate) fn step(&mut self) {
        for member in &mut self.members {
            member.clock.advance(STEP);
            let Some(stepped) = member.stepped.as_mut().filter(|_| !member.is_paused) else {
                continue;
            };
            stepped.step(member.clock.now()).expect("the step succeeds");
            if !member.is_stalled {
                stepped.sync();
            }
            stepped.commit_sealed().expect("the disk works");
            while stepped.step_compaction(100).expect("the disk works").is_some() {}
            for (id, outcome) in stepped.outcomes() {
                let revision = outcome.map(|(_, revision)| revision).map_err(|it| it.to_string());
                self.outcomes.insert(id, revision);
            }
            for (id, outcome) in stepped.finished_reads() {
                self.reads.insert(id, outcome.is_ok());
            }
        }
        self.deliver();
    }

    fn deliver(&mut self) {
        for from in 0..self.members.len() {
            let transport = Arc::clone(&self.members[from].transport);
            let messages = std::mem::take(&mut *transport.messages.lock().unwrap());
            let snapshots = std::mem::take(&mut *transport.snapshots.lock().unwrap());
            for message in messages {
                if let Some(to) = self.reachable_member(from, message.to()) {
                    self.member(to).deliver(message).expect("the message is valid");
                }
            }
            for (message, db) in snapshots {
                let id = message.to();
                let to = self.reachable_member(from, id);
                if let Some(to) = to {
                    self.member(to).receive_snapshot(message, &db).expect("the snapshot is valid");
                }
                if let Some(sender) = &mut self.members[from].stepped {
                    sender.report_snapshot(id, to.is_some());
                }
            }
        }
    }

    /// Returns the position of the member with this id, if the sender can reach it.
    fn reachable_member(&self, from: usize, id: u64) -> Option<usize> {
        let to = self.members.iter().position(|member| {
            member.stepped.as_ref().is_some_and(|stepped| stepped.member_id() == id)
        })?;
        (!self.members[from].is_isolated && !self.members[to].is_isolated).then_some(to)
    }

    /// Runs steps until the condition holds, and returns the time that took. Panics after 20
    /// seconds.
    pub(crate) fn run_until(
        &mut self,
        expected: &str,
        condition: impl Fn(&Self) -> bool,
    ) -> Duration {
        for round in 0..2000 {
            if condition(self) {
                return STEP * round;
            }
            self.step();
        }
        panic!("timed out waiting for {expected}");
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        self.members.iter().position(|member| {
            !member.is_isolated && member.stepped.as_ref().is_some_and(Stepped::leads)
        })
    }

    pub(crate) fn put(&mut self, number: usize, key: &'static str) -> u64 {
        let key = Bytes::from_static(key.as_bytes());
        let put = PutRequest { value: key.clone(), key, ..PutRequest::default() };
        self.member(number).propose(InternalRaftRequest { put: Some(put), ..Default::default() })
    }

    pub(crate) fn revisions(&self) -> Vec<i64> {
        let running = self.members.iter().filter_map(|member| member.stepped.as_ref());
        running.map(|stepped| stepped.views().reader.current_revision()).collect()
    }

    pub(crate) fn has_same_revision(&self) -> bool {
        let revisions = self.revisions();
        revisions.iter().all(|revision| *revision == revisions[0])
    }
}

fn watch_of(key: &'static str) -> pintle_mvcc::WatchCreate {
    pintle_mvcc::WatchCreate {
        key: Bytes::from_static(key.as_bytes()),
        range_end: Bytes::new(),
        start_revision: 0,
        filters: pintle_mvcc::WatchFilters { no_put: false, no_delete: false },
        prev_kv: false,
        progress_notify: false,
        watch_id: 0,
        fragment: false,
    }
}

#[test]
fn a_slow_election_is_not_overtaken_by_another_one() {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let old = cluster.leader().expect("there is a leader");
    let new = (old + 1) % 3;
    let term =
        |it: &TestCluster| it.members[new].stepped.as_ref().unwrap().raft().hard_state.term.0;
    let (before, id) = (term(&cluster), cluster.member(new).member_id());
    cluster.member(old).transfer(id);
    cluster.run_until("a candidate", |cluster| term(cluster) > before);
    // First the voters wait for their disks, then the candidate.
    for is_candidate_slow in [false, true] {
        for (number, member) in cluster.members.iter_mut().enumerate() {
            member.is_paused = (number == new) == is_candidate_slow;
        }
        (0..40).for_each(|_| cluster.step());
    }
    cluster.members[new].is_paused = false;
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    assert_eq!((cluster.leader(), term(&cluster)), (Some(new), before + 1));
}

#[test]
fn puts_succeed_on_every_member() {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let ids: Vec<u64> = (0..3).map(|number| cluster.put(number, "k")).collect();
    cluster
        .run_until("responses", |cluster| ids.iter().all(|id| cluster.outcomes.contains_key(id)));
    let mut revisions: Vec<_> =
        ids.iter().map(|id| cluster.outcomes[id].clone().unwrap()).collect();
    revisions.sort_unstable();
    assert_eq!(revisions, [2, 3, 4]);
    cluster.run_until("equal revisions", TestCluster::has_same_revision);
    assert_eq!(cluster.revisions(), [4, 4, 4]);
}

#[test]
fn a_read_on_any_member_sees_all_acknowledged_writes() {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    for round in 0..10 {
        let put = cluster.put(round % 3, "k");
        cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&put));
        let revision = cluster.outcomes[&put].clone().unwrap();
        for number in 0..3 {
            let read = cluster.member(number).read();
            cluster.run_until("a read", |cluster| cluster.reads.contains_key(&read));
            assert!(cluster.reads[&read]);
            assert!(cluster.revisions()[number] >= revision);
        }
    }
}

#[test]
fn a_new_leader_is_elected_within_300_ms_when_the_leader_process_dies() {
    for members in [3, 5] {
        let mut cluster = TestCluster::new(members);
        cluster.run_until("a leader", |cluster| cluster.leader().is_some());
        let leader = cluster.leader().unwrap();
        let before = cluster.put(leader, "before");
        cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&before));
        cluster.kill(leader);
        // This put waits for the next leader.
        let after = cluster.put((leader + 1) % members, "after");
        let took = cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&after));
        assert!(cluster.outcomes[&after].is_ok());
        assert!(took < Duration::from_millis(300), "{took:?}");
        cluster.start(leader);
        cluster.run_until("equal revisions", TestCluster::has_same_revision);
    }
}

#[test]
fn a_silent_leader_is_replaced_within_two_election_timeouts() {
    for (members, is_paused) in [(3, false), (3, true), (5, false), (5, true)] {
        let mut cluster = TestCluster::new(members);
        cluster.run_until("a leader", |cluster| cluster.leader().is_some());
        let leader = cluster.leader().unwrap();
        let before = cluster.put(leader, "before");
        cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&before));
        let old = &mut cluster.members[leader];
        (old.is_isolated, old.is_paused) = (true, is_paused);
        let limit = old.options.raft.tick * old.options.raft.election_ticks * 2;
        let mut took = cluster.run_until("a new leader", |cluster| cluster.leader().is_some());
        let after = cluster.put(cluster.leader().unwrap(), "after");
        took += cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&after));
        assert!(cluster.outcomes[&after].is_ok() && took < limit, "{took:?}");
    }
}

/// The next leader is paused, so that the transfer takes a while. Then it either continues, or
/// stays paused until the transfer is aborted.
#[test]
fn requests_during_a_leadership_transfer_are_kept() {
    for (transfer_succeeds, leader_is_asked) in
        [(true, true), (true, false), (false, true), (false, false)]
    {
        let mut cluster = TestCluster::new(3);
        cluster.run_until("a leader", |cluster| cluster.leader().is_some());
        let leader = cluster.leader().unwrap();
        let (next, follower) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.members[next].is_paused = true;
        let next_id = cluster.member(next).member_id();
        cluster.member(leader).transfer(next_id);
        cluster.step();
        let put = cluster.put(follower, "k");
        let update = MemberChange::Update(pintle_state::MemberId(next_id), vec![url(7)]);
        let asked = if leader_is_asked { leader } else { follower };
        let change = cluster.member(asked).change_members(&update);
        for _ in 0..10 {
            cluster.step();
        }
        assert!(cluster.outcomes.is_empty(), "{:?}", cluster.outcomes);
        cluster.members[next].is_paused = !transfer_succeeds;
        cluster.run_until("responses", |cluster| cluster.outcomes.len() == 2);
        assert_eq!(cluster.outcomes[&put], Ok(2));
        assert!(cluster.outcomes[&change].is_ok(), "{:?}", cluster.outcomes);
        assert_eq!(cluster.leader(), Some(if transfer_succeeds { next } else { leader }));
    }
}

/// Clients write all the time while the leadership moves and a member restarts. Periodic compaction
/// must neither stop nor remove revisions that are younger than the period.
#[test]
fn periodic_compaction_keeps_the_same_history_under_each_leader() {
    const PERIOD: Duration = Duration::from_secs(2);
    let rounds = |time: Duration| (time.as_millis() / STEP.as_millis()) as usize;
    let mut cluster = TestCluster::new(3);
    for number in 0..3 {
        cluster.members[number].options.compaction.auto = AutoCompaction::Periodic(PERIOD);
        cluster.members[number].stepped = None;
        cluster.start(number);
    }
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let mut revisions = Vec::new();
    for round in 0..rounds(PERIOD * 15) {
        let leader = cluster.leader();
        match (round % rounds(PERIOD * 3), leader) {
            (200, Some(leader)) => {
                let next = cluster.member((leader + 1) % 3).member_id();
                cluster.member(leader).transfer(next);
            }
            (500, Some(leader)) => {
                cluster.kill((leader + 1) % 3);
                cluster.start((leader + 1) % 3);
            }
            _ => {}
        }
        if round % 10 == 0 {
            cluster.put(leader.unwrap_or(0), "k");
        }
        cluster.step();
        revisions.push(cluster.revisions().into_iter().max().unwrap());
        let compacted = (0..3).map(|at| cluster.member(at).views().reader.compact_revision()).max();
        let before = |time| revisions.len().checked_sub(rounds(time)).map_or(1, |at| revisions[at]);
        let (compacted, young) = (compacted.unwrap().max(1), before(PERIOD));
        assert!(compacted <= young, "round {round}: compacted {compacted}, {young} is to be kept");
        let old = before(PERIOD * 5);
        assert!(compacted >= old, "round {round}: compacted only {compacted} of {old}");
    }
}

#[test]
fn a_trickle_of_puts_is_committed_late_and_a_compaction_promptly() {
    let mut cluster = TestCluster::new(1);
    cluster.kill(0);
    cluster.members[0].options.storage.defers_commits = true;
    cluster.members[0].options.raft.snapshot_count = 100_000;
    cluster.start(0);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let trickle = |cluster: &mut TestCluster| {
        for _ in 0..1000 / STEP.as_millis() {
            cluster.put(0, "key");
            cluster.step();
        }
        cluster.member(0).views().backend.commits()
    };
    assert_eq!(trickle(&mut cluster), trickle(&mut cluster));
    let revision = cluster.revisions()[0];
    let compaction = pintle_proto::etcdserverpb::CompactionRequest { revision, physical: false };
    cluster
        .member(0)
        .propose(InternalRaftRequest { compaction: Some(compaction), ..Default::default() });
    trickle(&mut cluster);
    assert!(!cluster.member(0).views().backend.pending().frees_space);
}

#[test]
fn a_member_that_is_far_behind_gets_a_snapshot_and_its_watchers_miss_no_event() {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let leader = cluster.leader().unwrap();
    let isolated = (leader + 1) % 3;
    let hub = cluster.member(isolated).views().hub.clone();
    let mut stream = hub.open_stream();
    let create = watch_of("k");
    stream.create(create).expect("the watcher is created");
    cluster.members[isolated].is_isolated = true;
    let mut last = 0;
    for _ in 0..100 {
        last = cluster.put(leader, "k");
        cluster.step();
    }
    cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&last));
    cluster.members[isolated].is_isolated = false;
    cluster.run_until("equal revisions", TestCluster::has_same_revision);
    let status = cluster.member(isolated).raft();
    assert!(status.first_index.0 > 50, "the log starts after the missed entries: {status:?}");
    let mut seen = Vec::new();
    let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
    while seen.len() < 100 {
        let std::task::Poll::Ready(next) = stream.poll_next(&mut cx) else {
            cluster.step();
            continue;
        };
        let pintle_mvcc::WatchNext::Batch(batch) = next else { panic!("the stream has ended") };
        if let pintle_mvcc::WatchContent::Events(events) = &batch.content {
            seen.extend(events.iter().map(|event| event.event.revision.main));
        }
    }
    assert_eq!(seen, (2..102).collect::<Vec<i64>>());
    // The received snapshot survives a crash.
    cluster.kill(isolated);
    cluster.members[isolated].disk = cluster.members[isolated].disk.crash();
    cluster.start(isolated);
    cluster.run_until("equal revisions", TestCluster::has_same_revision);
}

#[test]
fn a_reader_of_the_db_file_that_a_snapshot_replaces_can_finish() {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let leader = cluster.leader().unwrap();
    let isolated = (leader + 1) % 3;
    let replaced = cluster.member(isolated).views().backend.clone();
    let reader = replaced.snapshot();
    let read_image = || {
        let mut image = vec![0; reader.image_len() as usize];
        assert_eq!(reader.read_image(0, &mut image).unwrap(), image.len());
        image
    };
    let before = read_image();
    cluster.members[isolated].is_isolated = true;
    for _ in 0..100 {
        cluster.put(leader, "k");
        cluster.step();
    }
    cluster.members[isolated].is_isolated = false;
    cluster.run_until("equal revisions", TestCluster::has_same_revision);
    assert!(!cluster.member(isolated).views().backend.is_same(&replaced));
    // Meanwhile, the space of removed files is freed.
    for _ in 0..200 {
        cluster.step();
    }
    // Only pages that the reader does not need may have changed.
    let (before, after) = (before.chunks(4096).skip(2), read_image());
    let mut pages = before.zip(after.chunks(4096).skip(2));
    assert!(pages.any(|(before, after)| before == after && after != [0; 4096]));
}

#[test]
fn a_single_member_keeps_no_large_requests_in_memory() {
    let mut cluster = TestCluster::new(1);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    for _ in 0..3 {
        let value = Bytes::from(vec![0; 200_000]);
        let put = PutRequest { key: "k".into(), value, ..PutRequest::default() };
        let request = InternalRaftRequest { put: Some(put), ..Default::default() };
        let id = cluster.member(0).propose(request);
        cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&id));
        let status = cluster.member(0).raft();
        assert!(status.first_index >= status.applied, "at most one is left: {status:?}");
    }
}

#[test]
fn a_removed_member_is_disconnected_and_cannot_be_removed_twice() {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let leader = cluster.leader().unwrap();
    let removed = (leader + 1) % 3;
    let id = cluster.member(removed).member_id();
    let change =
        cluster.member(leader).change_members(&MemberChange::Remove(pintle_state::MemberId(id)));
    cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&change));
    assert!(cluster.outcomes[&change].is_ok());
    assert_eq!(cluster.member(leader).views().members.list().len(), 2);
    assert_eq!(cluster.members[leader].transport.peers.lock().unwrap().len(), 1);
    let again =
        cluster.member(leader).change_members(&MemberChange::Remove(pintle_state::MemberId(id)));
    cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&again));
    assert!(cluster.outcomes[&again].as_ref().is_err_and(|error| error.contains("removed")));
}

#[test]
fn a_put_inside_a_snapshot_is_answered_at_once_and_one_after_it_succeeds() {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    (0..20).for_each(|_| cluster.step());
    let leader = cluster.leader().expect("there is a leader");
    let late = (leader + 1) % 3;
    let inside = cluster.put(late, "inside");
    cluster.step();
    cluster.members[late].is_isolated = true;
    (0..30).for_each(|_| _ = cluster.put(leader, "filler"));
    (0..20).for_each(|_| cluster.step());
    cluster.members[late].is_isolated = false;
    // Some of these are pending when the snapshot is installed, and come after it in the log.
    let mut later = Vec::new();
    while cluster.revisions()[late] == 1 {
        later.push(cluster.put(late, "later"));
        cluster.step();
    }
    let is_answered = |it: &TestCluster| later.iter().all(|id| it.outcomes.contains_key(id));
    assert!(cluster.run_until("the answers", is_answered) < Duration::from_millis(300));
    assert_eq!(cluster.outcomes[&inside], Err("request timed out".to_owned()));
    // The member has held the last one, and forwarded the one before it.
    assert!(later[later.len() - 2..].iter().all(|id| cluster.outcomes[id].is_ok()));
}

#[test]
fn a_member_with_data_calls_no_machine_that_only_its_options_name() {
    let mut cluster = TestCluster::new(3);
    cluster.step();
    cluster.member(0).close().unwrap();
    cluster.kill(0);
    cluster.members[0].options.bootstrap = TestCluster::new(4).members[0].options.bootstrap.clone();
    cluster.start(0);
    assert_eq!(cluster.members[0].transport.peers.lock().unwrap().len(), 2);
}
