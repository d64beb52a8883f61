//! A simulated host with disk and clock, and the member that runs on it.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use env::{Random, SimDisk};
use node::{
    Bootstrap, DbSnapshot, Environment, Error, Fatal, LeaseTimeToLive, Options, Peer, PeerError,
    PeerHash, PeerResponse, PeerTransport, PeerVersion, SnapshotMessage, Stepped,
};
use proto::etcdserverpb::Member;
use proto::raftpb;
use wal::{SnapshotId, Wal};

use super::clock::HostClock;
use super::renewals::{ActiveRenewal, ForwardedRenewal};
use crate::bit_flips::BitFlips;
use crate::digest::Digest;
use crate::recording_disk::{RecordingDisk, RemovedSegments};
use crate::recovery::{WAL, log_with_purged_segments};
use crate::reference::MAX_LEARNERS;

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
        let carried = messages.drain(..).filter(|message| reached(&message.to()));
        self.sent().messages.extend(carried);
    }

    fn send_snapshot(&self, message: SnapshotMessage, image: DbSnapshot) {
        self.sent().snapshots.push((message.encode(), image));
    }

    fn active_for(&self, _: u64) -> Option<Duration> {
        None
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
    /// The time of the next scheduled step.
    pub(super) wake: Option<Duration>,
    /// Set if the member was removed from the cluster.
    pub(super) has_left: bool,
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
            peers: Arc::default(),
            id: 0,
            incarnation: 0,
            paused_until: None,
            sync_duration: None,
            syncing: 0,
            wake: None,
            has_left: false,
            steps_to_v2_comparison: 0,
        }
    }

    /// Returns whether the process runs and is not paused.
    pub(super) fn is_running(&self) -> bool {
        self.member.is_some() && self.paused_until.is_none()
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
        self.options.process_id = env::Random::new(self.incarnation).next_u64();
        self.steps_to_v2_comparison = 0;
        let clock = Arc::new(self.clock.member_clock());
        let environment = Environment { disk: Arc::new(self.recording_disk.clone()), clock };
        let mut member = Stepped::bootstrap(&environment, &self.options, self.segment_bytes)?;
        self.bit_flips.started();
        self.peers = Arc::default();
        let peers: Arc<dyn PeerTransport> = self.peers.clone();
        member.connect(peers);
        member.sync_inline(self.sync_duration.is_none());
        self.id = member.member_id();
        self.member = Some(member);
        Ok(())
    }

    /// Crashes the process, or the whole machine if `cut` is set.
    pub(super) fn crash(&mut self, cut: bool) {
        self.member = None;
        self.renewals.clear();
        self.incarnation += 1;
        self.paused_until = None;
        (self.wake, self.syncing) = (None, 0);
        let may_lose_checksums = cut || self.recording_disk.has_failed();
        self.disk = if cut { self.disk.crash() } else { self.disk.kill() };
        self.bit_flips.crashed(&self.disk, may_lose_checksums);
    }

    pub(super) fn step(&mut self, now: Duration) -> Result<(), Fatal> {
        let local_time = self.clock.set(now);
        self.member.as_mut().map_or(Ok(()), |member| member.step(local_time))
    }

    /// Reads the whole log, starting with the first entry or the last received snapshot.
    pub(super) fn read_log(&self) -> Option<Vec<raftpb::Entry>> {
        let complete_log = log_with_purged_segments(&self.disk, &self.removed_segments).ok()?;
        let marks = Wal::valid_snapshots(&complete_log, Path::new(WAL)).ok()?;
        let marks = marks.iter().map(SnapshotId::from);
        let mut marks = std::iter::once(SnapshotId::default()).chain(marks);
        let read = marks.find_map(|mark| wal::read(&complete_log, Path::new(WAL), mark).ok())?;
        Some(read.entries)
    }

    /// Records the sender of a message to this member.
    pub(super) fn add_sender(&self, from: u64) {
        self.peers.reachable.lock().unwrap_or_else(PoisonError::into_inner).insert(from);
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
    Options {
        bootstrap: Some(Bootstrap::with_new(all, "simulation")),
        pre_vote: !random.chance(1, 4),
        snapshot_count: [5, 20, 60, 100_000][random.index(4)],
        catchup_entries: [5, 30, 100_000][random.index(3)],
        // The few clients would hardly ever reach the default.
        busy_entries: 2,
        max_snapshots: 2,
        max_wals: 2,
        quota_bytes: -1,
        batch_interval: Duration::from_millis([50, 500, 60_000][random.index(3)]),
        batch_limit: [3, 20, 10_000][random.index(3)],
        request_bytes: 1 << 20,
        max_learners: MAX_LEARNERS,
        initial_election_tick_advance: random.chance(1, 2),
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
