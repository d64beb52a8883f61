//! A simulated host with disk and clock, and the member that runs on it.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use pintle_env::{Disk as _, Random, SimDisk};
use pintle_node::{
    Bootstrap, DbSnapshot, Environment, Error, Fatal, LeaseTimeToLive, Options, OutgoingStream,
    Peer, PeerError, PeerHash, PeerResponse, PeerTransport, PeerVersion, RaftOptions,
    SnapshotMessage, Stepped, StorageOptions,
};
use pintle_proto::etcdserverpb::Member;
use pintle_proto::raftpb;
use pintle_wal::{SnapshotId, Wal};

use super::cases::{Case, CaseCounts};
use super::clock::HostClock;
use super::healer::Call;
use super::messages::Streams;
use super::renewals::{ActiveRenewal, ForwardedRenewal};
use super::supervision::Connections;
use crate::bit_flips::BitFlips;
use crate::digest::Digest;
use crate::file_damage::DB;
use crate::recording_disk::{RecordingDisk, RemovedSegments, lock_segments};
use crate::recovery::{WAL, log_with_purged_segments};

/// The directory that has the old copies of a member that has replaced itself.
const OWN_DIR: &str = "/data/member/pintle";

/// The messages that a member has sent since the last call.
#[derive(Default)]
pub(super) struct SentMessages {
    pub(super) messages: Vec<raftpb::Message>,
    pub(super) snapshots: Vec<(raftpb::Message, DbSnapshot)>,
    renewals: Vec<ForwardedRenewal>,
}

/// Records the messages that a member sends to its peers.
#[derive(Default)]
struct PeerRecorder {
    sent: Mutex<SentMessages>,
    /// The ids of its peers.
    known: Mutex<BTreeSet<u64>>,
    /// The ids of members that have sent it a message, and so can be reached.
    reachable: Mutex<BTreeSet<u64>>,
    connections: Mutex<Connections>,
    streams: Mutex<Streams>,
    is_unreached: bool,
}

impl PeerRecorder {
    fn sent(&self) -> MutexGuard<'_, SentMessages> {
        self.sent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Fails a request to a peer: the simulation only carries raft messages and renewals.
fn unreachable_peer<T: Send + 'static>() -> PeerResponse<T> {
    let error = PeerError::Unreachable("only messages are carried".to_owned());
    Box::pin(std::future::ready(Err(error)))
}

impl PeerTransport for PeerRecorder {
    fn set_peers(&self, others: Vec<Peer>) {
        let known = others.into_iter().map(|peer| peer.id).collect();
        *self.known.lock().unwrap_or_else(PoisonError::into_inner) = known;
    }

    fn send(&self, messages: &mut Vec<raftpb::Message>) {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let reachable = self.reachable.lock().unwrap_or_else(PoisonError::into_inner);
        let reached = |to: &u64| known.contains(to) || reachable.contains(to);
        let is_carried = |message: &raftpb::Message| {
            reached(&message.to()) && self.stream_to(message.to()).may_carry(message)
        };
        let carried: Vec<_> = messages.drain(..).filter(is_carried).collect();
        self.sent().messages.extend(carried);
    }

    fn send_snapshot(&self, message: SnapshotMessage, image: DbSnapshot) {
        self.sent().snapshots.push((message.encode(), image));
    }

    fn active_for(&self, id: u64) -> Option<Duration> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner).active_for(id)
    }

    fn stream_to(&self, id: u64) -> OutgoingStream {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner).to(id)
    }

    fn is_reached_by(&self, _: u64) -> bool {
        !self.is_unreached
    }

    fn renew_lease(&self, member: u64, lease: i64) -> PeerResponse<i64> {
        let (renewal, response) = ForwardedRenewal::new(member, lease);
        self.sent().renewals.push(renewal);
        response
    }

    fn lease_time_to_live(&self, _: u64, _: i64, _: bool) -> PeerResponse<LeaseTimeToLive> {
        unreachable_peer()
    }

    fn promote(&self, _: u64, _: u64, _: Option<Bytes>) -> PeerResponse<Vec<Member>> {
        unreachable_peer()
    }

    fn hash_kv(&self, _: u64, _: i64) -> PeerResponse<PeerHash> {
        unreachable_peer()
    }

    fn version(&self, _: u64) -> PeerResponse<PeerVersion> {
        unreachable_peer()
    }
}

/// A disk that no host has mounted, and the log segments that were removed from it.
pub(super) struct Volume {
    disk: SimDisk,
    removed_segments: RemovedSegments,
}

impl Volume {
    pub(super) fn is_empty(&self) -> bool {
        !self.disk.exists(Path::new("/data")).unwrap_or(true)
    }

    pub(super) fn empty(random: &mut Random) -> Self {
        Self { disk: SimDisk::new(random.next_u64()), removed_segments: RemovedSegments::default() }
    }
}

/// The commit index in a log, and the index of its last snapshot.
#[derive(Clone, Copy)]
pub(super) struct LoggedIndexes {
    commit: u64,
    snapshot: u64,
}

pub(super) struct Host {
    pub(super) options: Options,
    segment_bytes: u64,
    pub(super) disk: SimDisk,
    pub(super) recording_disk: RecordingDisk,
    pub(super) bit_flips: BitFlips,
    removed_segments: RemovedSegments,
    pub(super) clock: HostClock,
    pub(super) member: Option<Stepped>,
    pub(super) renewals: Vec<ActiveRenewal>,
    pub(super) calls: Vec<Call>,
    /// The wall-clock times at which a member has started.
    start_times: BTreeSet<(u64, Duration)>,
    peers: Arc<PeerRecorder>,
    /// The member's id, 0 before the first start.
    pub(super) id: u64,
    /// Counts starts and stops of the process.
    pub(super) incarnation: u64,
    /// The end of the current pause.
    pub(super) paused_until: Option<Duration>,
    /// The duration of a log sync. `None`: syncs complete at once, within the step.
    pub(super) sync_duration: Option<Duration>,
    /// The number of the sync in progress.
    pub(super) syncing: u64,
    /// The highest index that its log has had while all of it was synced.
    pub(super) highest_synced_index: u64,
    /// The time of the next scheduled step.
    pub(super) wake: Option<Duration>,
    /// The earliest time of the next step of its supervisor.
    pub(super) next_supervision: Duration,
    /// Set if the member was removed from the cluster.
    pub(super) has_left: bool,
    /// Whether its peer URL leads the others to another machine.
    pub(super) is_unreached: bool,
    /// The program that its process stands for. Only the fence of proposals differs.
    pub(super) requested_stream: OutgoingStream,
    /// The number of steps until all keys of the v2 API are compared.
    pub(super) steps_to_v2_comparison: u64,
}

impl Host {
    pub(super) fn new(options: Options, random: &mut Random, digest: &Digest) -> Self {
        let disk = SimDisk::new(random.next_u64());
        let removed_segments = RemovedSegments::default();
        let recording_disk =
            RecordingDisk::new(disk.clone(), digest.clone(), Arc::clone(&removed_segments), None);
        let start = Duration::from_secs(1 + random.below(100_000));
        Self {
            options,
            segment_bytes: [8 << 10, 16 << 10, 64 << 10][random.index(3)],
            disk,
            recording_disk,
            bit_flips: BitFlips::default(),
            removed_segments,
            clock: HostClock::new(start),
            member: None,
            renewals: Vec::new(),
            calls: Vec::new(),
            start_times: BTreeSet::new(),
            peers: Arc::default(),
            id: 0,
            incarnation: 0,
            paused_until: None,
            sync_duration: None,
            syncing: 0,
            highest_synced_index: 0,
            wake: None,
            next_supervision: Duration::ZERO,
            has_left: false,
            is_unreached: false,
            requested_stream: OutgoingStream::ToPintle,
            steps_to_v2_comparison: 0,
        }
    }

    /// Returns whether the process runs and is not paused.
    pub(super) fn is_running(&self) -> bool {
        self.member.is_some() && self.paused_until.is_none()
    }

    /// Returns the disk and the clock for the process around the member.
    pub(super) fn environment(
        &self,
        now: Duration,
        digest: &Digest,
    ) -> (RecordingDisk, Environment) {
        self.clock.set(now);
        let disk = RecordingDisk::new(self.disk.clone(), digest.clone(), Arc::default(), None);
        let clock = Arc::new(self.clock.member_clock());
        (disk.clone(), Environment { disk: Arc::new(disk), clock })
    }

    pub(super) fn bootstrap(
        &mut self,
        now: Duration,
        digest: &Digest,
        unsynced: Option<&'static str>,
    ) -> Result<(), Fatal> {
        let removed_segments = Arc::clone(&self.removed_segments);
        self.recording_disk =
            RecordingDisk::new(self.disk.clone(), digest.clone(), removed_segments, unsynced);
        self.clock.set(now);
        self.incarnation += 1;
        self.options.process_id = pintle_env::Random::new(self.incarnation).next_u64();
        self.steps_to_v2_comparison = 0;
        let clock = Arc::new(self.clock.member_clock());
        let environment = Environment { disk: Arc::new(self.recording_disk.clone()), clock };
        let mut member = Stepped::bootstrap(&environment, &self.options, self.segment_bytes)?;
        self.bit_flips.started();
        self.peers =
            Arc::new(PeerRecorder { is_unreached: self.is_unreached, ..PeerRecorder::default() });
        let peers: Arc<dyn PeerTransport> = self.peers.clone();
        member.connect(peers);
        member.sync_inline(self.sync_duration.is_none());
        self.id = member.member_id();
        self.member = Some(member);
        Ok(())
    }

    /// Counts the rare cases of a start. `logged` is from before the start.
    pub(super) fn record_start(
        &mut self,
        now: Duration,
        logged: Option<LoggedIndexes>,
        cases: &mut CaseCounts,
    ) {
        let is_first = self.start_times.insert((self.id, self.clock.wall_clock(now)));
        cases.record_if(!is_first, Case::RepeatedStartTime);
        let applied = self.member.as_ref().map_or(0, |member| member.applied().index);
        let is_beyond = logged.is_some_and(|LoggedIndexes { commit, snapshot }| {
            applied > commit && applied > snapshot + self.options.raft.snapshot_count
        });
        cases.record_if(is_beyond, Case::SnapshotBeyondLoggedCommit);
    }

    pub(super) fn logged_indexes(&self) -> Option<LoggedIndexes> {
        let snapshot =
            SnapshotId::from(Wal::valid_snapshots(&self.disk, self.wal_dir()).ok()?.last()?);
        let log = pintle_wal::read(&self.disk, self.wal_dir(), snapshot).ok()?;
        Some(LoggedIndexes { commit: log.hard_state.commit(), snapshot: snapshot.index })
    }

    /// Drops the member, and leaves the disk as it is.
    pub(super) fn stop_member(&mut self) {
        self.member = None;
        self.renewals.clear();
        self.calls.clear();
        self.incarnation += 1;
        self.paused_until = None;
        (self.wake, self.syncing) = (None, 0);
    }

    /// Crashes the process, or the whole machine if `cut` is set.
    pub(super) fn crash(&mut self, cut: bool) {
        self.stop_member();
        let may_lose_checksums = cut || self.recording_disk.has_failed();
        self.disk = if cut { self.disk.crash() } else { self.disk.kill() };
        self.bit_flips.crashed(&self.disk, may_lose_checksums);
    }

    pub(super) fn step(&mut self, now: Duration) -> Result<(), Fatal> {
        let local_time = self.clock.set(now);
        self.member.as_mut().map_or(Ok(()), |member| member.step(local_time))
    }

    /// Mounts another volume while no process runs. Returns the previous one.
    pub(super) fn swap_volume(&mut self, volume: Volume) -> Volume {
        self.bit_flips = BitFlips::default();
        self.disk.clear_faults();
        Volume {
            disk: std::mem::replace(&mut self.disk, volume.disk),
            removed_segments: std::mem::replace(
                &mut self.removed_segments,
                volume.removed_segments,
            ),
        }
    }

    /// Copies the volume while no process runs.
    pub(super) fn copy_volume(&mut self) -> Volume {
        let disk = self.disk.kill();
        self.disk = self.disk.kill();
        let removed_segments = lock_segments(&self.removed_segments).clone();
        Volume { disk, removed_segments: Arc::new(Mutex::new(removed_segments)) }
    }

    /// Forgets the segments of the previous log, before a new one begins.
    pub(super) fn forget_removed_segments(&mut self) {
        self.removed_segments = RemovedSegments::default();
    }

    pub(super) fn wal_dir(&self) -> &Path {
        self.options.wal_dir.as_deref().unwrap_or(Path::new(WAL))
    }

    /// Returns whether a log or a db file is in its place.
    pub(super) fn has_member_files(&self) -> bool {
        Wal::exists(&self.disk, self.wal_dir()).unwrap_or(false)
            || self.disk.exists(Path::new(DB)).unwrap_or(false)
    }

    /// Returns whether there are files that a member has moved aside.
    pub(super) fn has_old_copy(&self) -> bool {
        let names = self.disk.list(Path::new(OWN_DIR)).unwrap_or_default();
        names.iter().any(|name| name.starts_with("old-"))
    }

    /// Reads the whole log, starting with the first entry or the last received snapshot.
    pub(super) fn read_log(&self) -> Option<Vec<raftpb::Entry>> {
        let wal = self.wal_dir();
        let complete_log =
            log_with_purged_segments(&self.disk, wal, &self.removed_segments).ok()?;
        let marks = Wal::valid_snapshots(&complete_log, wal).ok()?;
        let marks = marks.iter().map(SnapshotId::from);
        let mut marks = std::iter::once(SnapshotId::default()).chain(marks);
        let read = marks.find_map(|mark| pintle_wal::read(&complete_log, wal, mark).ok())?;
        Some(read.load().ok()?.entries)
    }

    /// Records the sender of a message to this member.
    pub(super) fn add_sender(&self, from: u64) {
        self.peers.reachable.lock().unwrap_or_else(PoisonError::into_inner).insert(from);
    }

    pub(super) fn connections(&self) -> MutexGuard<'_, Connections> {
        self.peers.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn streams(&self) -> MutexGuard<'_, Streams> {
        self.peers.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn take_sent(&mut self) -> SentMessages {
        std::mem::take(&mut *self.peers.sent())
    }

    pub(super) fn take_forwarded_renewals(&mut self) -> Vec<ForwardedRenewal> {
        std::mem::take(&mut self.peers.sent().renewals)
    }

    pub(super) fn set_sync_duration(&mut self, duration: Option<Duration>) {
        self.sync_duration = duration;
        if let Some(member) = &mut self.member {
            member.sync_inline(duration.is_none());
        }
    }

    pub(super) fn receive(&mut self, message: raftpb::Message, db: &[u8]) -> Result<(), Error> {
        let member = self.member.as_mut().ok_or(Error::Stopped)?;
        member.receive_snapshot(message, db)
    }
}

/// Random options, common to all members of a cluster.
pub(super) fn options(random: &mut Random, members: usize) -> Options {
    let all = (0..members).map(|at| (name(at), [url(at)]));
    let raft = RaftOptions {
        pre_vote: !random.chance(1, 4),
        snapshot_count: [5, 20, 60, 100_000][random.index(4)],
        catchup_entries: [5, 30, 100_000][random.index(3)],
        catch_up_log_bytes: Some(0),
        max_snapshots: 2,
        max_wals: 2,
        ..RaftOptions::default()
    };
    let storage = StorageOptions {
        quota_bytes: -1,
        batch_interval: Duration::from_millis([50, 500, 60_000][random.index(3)]),
        batch_limit: [3, 20, 10_000][random.index(3)],
        ..StorageOptions::default()
    };
    Options {
        bootstrap: Some(Bootstrap::with_new(all, "simulation")),
        raft: RaftOptions { initial_election_tick_advance: random.chance(1, 2), ..raft },
        storage: StorageOptions { defers_commits: storage.batch_limit > 20, ..storage },
        // The few clients would hardly ever reach the default.
        busy_entries: 2,
        request_bytes: 1 << 20,
        max_learners: 2,
        value_budget_bytes: [0, 500, 1 << 20][random.index(3)],
        page_cache_bytes: [64 << 10, 4 << 20][random.index(2)],
        ..Options::new("", "/data")
    }
}

/// Returns the options of one member.
pub(super) fn options_of(at: usize, common: &Options) -> Options {
    Options { name: name(at), ..common.clone() }
}

fn name(at: usize) -> String {
    format!("m{at}")
}

pub(super) fn url(at: usize) -> String {
    format!("http://10.0.0.{}:2380", at + 1)
}
