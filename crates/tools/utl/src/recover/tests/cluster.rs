//! Members in one thread and on one simulated disk, whose directories the tests recover from.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use pintle_env::{Clock as _, ManualClock, SimDisk};
use pintle_node::{
    Bootstrap, DbSnapshot, Environment, LeaseTimeToLive, Options, Peer, PeerError, PeerHash,
    PeerResponse, PeerTransport, PeerVersion, RaftOptions, SnapshotMessage, Stepped,
};
use pintle_proto::etcdserverpb::{InternalRaftRequest, Member, PutRequest};
use pintle_proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use pintle_proto::raftpb::Message;

pub(super) const SEGMENT_BYTES: u64 = 4 << 10;

/// The messages on their way, each with its db file if it is a snapshot.
#[derive(Default)]
struct Network(Mutex<Vec<(Message, Option<Vec<u8>>)>>);

fn refuse<T: Send + 'static>() -> PeerResponse<T> {
    Box::pin(std::future::ready(Err(PeerError::Timeout)))
}

impl PeerTransport for Network {
    fn send(&self, messages: &mut Vec<Message>) {
        self.0.lock().unwrap().extend(messages.drain(..).map(|message| (message, None)));
    }

    fn send_snapshot(&self, message: SnapshotMessage, db: DbSnapshot) {
        self.0.lock().unwrap().push((message.encode(), Some(db.bytes().unwrap())));
    }

    fn set_peers(&self, _: Vec<Peer>) {}

    fn version(&self, _: u64) -> PeerResponse<PeerVersion> {
        refuse()
    }

    fn hash_kv(&self, _: u64, _: i64) -> PeerResponse<PeerHash> {
        refuse()
    }

    fn promote(&self, _: u64, _: u64, _: Option<Bytes>) -> PeerResponse<Vec<Member>> {
        refuse()
    }

    fn lease_time_to_live(&self, _: u64, _: i64, _: bool) -> PeerResponse<LeaseTimeToLive> {
        refuse()
    }

    fn renew_lease(&self, _: u64, _: i64) -> PeerResponse<i64> {
        refuse()
    }

    fn active_for(&self, _: u64) -> Option<Duration> {
        Some(Duration::MAX)
    }
}

/// The members `m0`, `m1`, ... in the directories `/m0`, `/m1`, ...
pub(super) struct Cluster {
    pub(super) disk: SimDisk,
    /// `None` for those that are down.
    pub(super) members: Vec<Option<Stepped>>,
    pub(super) is_isolated: Vec<bool>,
    /// The keys of acknowledged puts, with their revisions.
    pub(super) acknowledged: BTreeMap<String, i64>,
    proposed: BTreeMap<u64, String>,
    defers_commits: bool,
    clock: ManualClock,
    network: Arc<Network>,
}

pub(super) fn dir(at: usize) -> PathBuf {
    format!("/m{at}").into()
}

/// Opens an existing member, which then has applied what it knows to be committed.
pub(super) fn open(disk: &SimDisk, dir: &str) -> Stepped {
    let environment =
        Environment { disk: Arc::new(disk.clone()), clock: Arc::new(ManualClock::default()) };
    let options = Options { enable_v2: true, ..Options::new("", dir) };
    let mut member = Stepped::bootstrap(&environment, &options, SEGMENT_BYTES).unwrap();
    member.step(Duration::ZERO).unwrap();
    member
}

impl Cluster {
    /// Starts members that have all published their client URLs. `m0` leads.
    pub(super) fn start(size: usize, seed: u64) -> Self {
        Self::start_with(size, seed, false)
    }

    /// Like [`Self::start`], but the db files follow the logs as late as those of a real member.
    pub(super) fn start_deferring_commits(size: usize, seed: u64) -> Self {
        Self::start_with(size, seed, true)
    }

    fn start_with(size: usize, seed: u64, defers_commits: bool) -> Self {
        let mut cluster = Self {
            disk: SimDisk::new(seed),
            members: (0..size).map(|_| None).collect(),
            is_isolated: vec![false; size],
            acknowledged: BTreeMap::new(),
            proposed: BTreeMap::new(),
            defers_commits,
            clock: ManualClock::default(),
            network: Arc::default(),
        };
        (0..size).for_each(|at| cluster.restart(at));
        cluster.run(60);
        let first = cluster.member(0).member_id();
        cluster.member(0).transfer(first);
        cluster.run(8);
        for at in 0..size {
            let (name, client_urls) = (format!("m{at}"), vec![format!("http://m{at}:2379")]);
            let member_id = cluster.member(at).member_id();
            let member_attributes = Some(Attributes { name, client_urls });
            let set = Box::new(ClusterMemberAttrSetRequest { member_id, member_attributes });
            cluster.write(InternalRaftRequest {
                cluster_member_attr_set: Some(set),
                ..InternalRaftRequest::default()
            });
        }
        assert!(cluster.member(0).leads());
        cluster
    }

    pub(super) fn member(&mut self, at: usize) -> &mut Stepped {
        self.members[at].as_mut().expect("the member runs")
    }

    /// Kills a member if it runs, and starts it.
    pub(super) fn restart(&mut self, at: usize) {
        self.members[at] = None;
        let all =
            (0..self.members.len()).map(|at| (format!("m{at}"), [format!("http://m{at}:2380")]));
        let mut options = Options {
            bootstrap: Some(Bootstrap::with_new(all, "")),
            raft: RaftOptions { snapshot_count: 20, catchup_entries: 5, ..RaftOptions::default() },
            enable_v2: true,
            ..Options::new(format!("m{at}"), dir(at))
        };
        options.storage.defers_commits = self.defers_commits;
        let environment =
            Environment { disk: Arc::new(self.disk.clone()), clock: Arc::new(self.clock.clone()) };
        let mut member = Stepped::bootstrap(&environment, &options, SEGMENT_BYTES).unwrap();
        member.connect(Arc::clone(&self.network) as _);
        self.members[at] = Some(member);
    }

    /// Proposes a put of a new key at a member, if that runs.
    pub(super) fn put(&mut self, at: usize) {
        let Some(member) = &mut self.members[at] else { return };
        let key = format!("key{:04}", self.proposed.len());
        let value = format!("value of {key} {:100}", "").into();
        let put = Some(PutRequest { key: key.clone().into(), value, ..PutRequest::default() });
        let id = member.propose(InternalRaftRequest { put, ..InternalRaftRequest::default() });
        self.proposed.insert(id, key);
    }

    /// Proposes a request at `m0`, and gives all members the time to apply it.
    pub(super) fn write(&mut self, request: InternalRaftRequest) {
        self.member(0).propose(request);
        self.run(5);
    }

    /// Has `m0` acknowledge puts. The others do not learn that the last one is committed.
    pub(super) fn acknowledge_puts(&mut self, count: usize) {
        for _ in 0..count {
            let before = self.acknowledged.len();
            self.put(0);
            self.run(3);
            assert_eq!(self.acknowledged.len(), before + 1);
        }
    }

    /// Runs rounds in each of which all members make a step, and their messages arrive.
    pub(super) fn run(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.clock.advance(Duration::from_millis(40));
            for slot in &mut self.members {
                let Some(member) = slot else { continue };
                let stepped = member.step(self.clock.now());
                for (id, outcome) in member.outcomes() {
                    let key = self.proposed.get(&id).cloned();
                    self.acknowledged.extend(key.zip(outcome.ok().map(|(_, revision)| revision)));
                }
                match stepped {
                    Err(pintle_node::Fatal::Removed) => *slot = None,
                    other => other.and_then(|()| member.commit_sealed().map(drop)).unwrap(),
                }
            }
            self.deliver();
        }
    }

    fn deliver(&mut self) {
        let messages = std::mem::take(&mut *self.network.0.lock().unwrap());
        for (message, db) in messages {
            let find = |id| {
                self.members
                    .iter()
                    .position(|it| it.as_ref().is_some_and(|it| it.member_id() == id))
            };
            let (Some(from), to_id) = (find(message.from()), message.to()) else { continue };
            let to = find(to_id).filter(|to| !self.is_isolated[from] && !self.is_isolated[*to]);
            if db.is_some() {
                self.member(from).report_snapshot(to_id, to.is_some());
            }
            match (to, db) {
                (Some(to), Some(db)) => self.member(to).receive_snapshot(message, &db).unwrap(),
                (Some(to), None) => self.member(to).deliver(message).unwrap(),
                (None, _) => {}
            }
        }
    }

    /// Cuts the power of all members. Returns the disk and the acknowledged puts.
    pub(super) fn crash(self) -> (SimDisk, BTreeMap<String, i64>) {
        (self.disk.crash(), self.acknowledged)
    }

    /// Kills all members. Returns the disk and the acknowledged puts.
    pub(super) fn kill(self) -> (SimDisk, BTreeMap<String, i64>) {
        (self.disk.kill(), self.acknowledged)
    }
}
