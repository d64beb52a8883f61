//! A simulated run of one member.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use pintle_env::{Clock as _, DiskCall, ManualClock, Random, SimDisk};
use pintle_node::{
    Bootstrap, Environment, Error, Fatal, Options, RaftOptions, Stepped, StorageOptions,
};
use pintle_proto::etcdserverpb::{InternalRaftRequest, RangeRequest};
use pintle_proto::raftpb::Entry;

use crate::bit_flips::BitFlips;
use crate::check::Answer;
use crate::digest::Digest;
use crate::leases::LeaseChecker;
use crate::member_clock::{MemberClock, WALL_CLOCK_START};
use crate::model::Model;
use crate::model_reply::ModelReply;
use crate::proposals::{ProposalList, ProposalStatus};
use crate::recording_disk::{RecordingDisk, RemovedSegments};
use crate::reference::Reference;
use crate::v2_watcher::V2Watcher;
use crate::v2_workload::{V2ReadResult, V2Workload};
use crate::violation::{CheckResult, Checker, Violation, ensure};
use crate::watch::WatchRecorder;
use crate::workload::{Workload, WorkloadContext};

/// The options of a run.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// The number of actions.
    pub actions: u64,
    /// Whether there are also requests and watchers of the v2 API.
    pub uses_v2: bool,
    /// Whether bits of the db file flip, in place of failures of the disk.
    pub flips_bits: bool,
    /// A planted bug, to test the checkers.
    pub bug: Option<Bug>,
}

impl Default for Plan {
    fn default() -> Self {
        Self { actions: 150, uses_v2: false, flips_bits: false, bug: None }
    }
}

/// Bugs that can be planted to test the checkers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// The disk does not sync the log but reports success.
    UnsyncedLog,
    /// The disk does not sync the db file but reports success.
    UnsyncedDb,
    /// The consistent index of the db file includes an entry that was not applied.
    IndexAhead,
    /// The db file contains a lease that was never granted.
    ExtraLease,
    /// A tombstone in the db file is altered, which no reader notices.
    AlteredTombstone,
    /// A page of the db file has its keys in the wrong order.
    SwappedLeaseKeys,
    /// The log contains another value than the request.
    AlteredRequest,
    /// Answers contain a wrong revision.
    WrongRevision,
    /// Reads return a row that does not exist.
    ExtraRow,
    /// The member's clock runs at twice the speed.
    FastClock,
    /// The member is never stepped after a restart.
    NeverStepped,
    /// The log is deleted.
    MissingLog,
    /// The member runs without `--data-checksums`.
    NoChecksums,
}

/// The statistics of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Report {
    /// A checksum over all disk calls and all answers.
    pub digest: u64,
    /// Entries in the log.
    pub entries: u64,
    /// Requests that were answered.
    pub answers: u64,
    /// Power cuts.
    pub power_cuts: u64,
    /// Crashes of the process only.
    pub kills: u64,
    /// Power cuts that follow a start after a crash of the process only.
    pub power_cuts_after_kills: u64,
    /// Orderly stops.
    pub stops: u64,
    /// Requests rejected because of the quota.
    pub over_quota: u64,
    /// Disk failures, without power cuts, that ended the process.
    pub failures: u64,
    /// Starts that failed because of another disk failure.
    pub failed_starts: u64,
    /// Power cuts during a step of a start that still succeeded.
    pub unnoticed_power_cuts: u64,
    /// Requests without an answer that were applied.
    pub unanswered_done: u64,
    /// Requests without an answer that were lost.
    pub unanswered_lost: u64,
    /// Commits of the db file.
    pub commits: u64,
    /// Snapshots of the log.
    pub snapshots: u64,
    /// Purged log segments.
    pub purged: u64,
    /// Completed compactions.
    pub compactions: u64,
    /// Vacuum steps started by the member itself.
    pub vacuums: u64,
    /// Recorded reads.
    pub reads: u64,
    /// Received watch events.
    pub events: u64,
    /// Watchers that start at the compacted revision, from which changes were removed.
    pub watches_at_compaction: u64,
    /// Expired leases.
    pub expired: u64,
    /// Received watch events of the v2 API.
    pub v2_events: u64,
    /// Failures and refused starts because of a flipped bit.
    pub damages: u64,
}

impl Report {
    /// Adds the statistics of another run.
    pub fn add(&mut self, other: &Self) {
        self.digest = self.digest.rotate_left(1) ^ other.digest;
        self.entries += other.entries;
        self.answers += other.answers;
        self.power_cuts += other.power_cuts;
        self.kills += other.kills;
        self.power_cuts_after_kills += other.power_cuts_after_kills;
        self.stops += other.stops;
        self.over_quota += other.over_quota;
        self.failures += other.failures;
        self.failed_starts += other.failed_starts;
        self.unnoticed_power_cuts += other.unnoticed_power_cuts;
        self.unanswered_done += other.unanswered_done;
        self.unanswered_lost += other.unanswered_lost;
        self.commits += other.commits;
        self.snapshots += other.snapshots;
        self.purged += other.purged;
        self.compactions += other.compactions;
        self.vacuums += other.vacuums;
        self.reads += other.reads;
        self.events += other.events;
        self.watches_at_compaction += other.watches_at_compaction;
        self.expired += other.expired;
        self.v2_events += other.v2_events;
        self.damages += other.damages;
    }
}

/// Runs one seed.
pub fn run(seed: u64, plan: Plan) -> Result<Report, Violation> {
    let mut action = 0;
    let done = Run::new(seed, plan).and_then(|mut run| {
        let done = run.run();
        action = run.action;
        done
    });
    done.map_err(|(checker, what)| Violation { seed, action, checker, what })
}

/// A read and its result.
#[derive(Debug)]
pub(crate) struct ObservedRange {
    pub(crate) request: RangeRequest,
    pub(crate) reply: Answer,
}

pub(crate) struct Run {
    pub(crate) plan: Plan,
    pub(crate) action: u64,
    pub(crate) random: Random,
    pub(crate) workload: Workload,
    pub(crate) digest: Digest,
    pub(crate) removed_segments: RemovedSegments,
    pub(crate) disk: SimDisk,
    pub(crate) recording_disk: RecordingDisk,
    pub(crate) bit_flips: BitFlips,
    pub(crate) clock: ManualClock,
    pub(crate) options: Options,
    pub(crate) segment_bytes: u64,
    pub(crate) member: Option<Stepped>,
    pub(crate) proposals: ProposalList,
    pub(crate) reads: Vec<ObservedRange>,
    pub(crate) watch: Option<WatchRecorder>,
    v2_workload: Option<V2Workload>,
    pub(crate) v2_reads: Vec<V2ReadResult>,
    pub(crate) v2_watchers: Vec<V2Watcher>,
    pub(crate) leases: LeaseChecker,
    /// The log as read by the last recovery.
    pub(crate) log: Vec<Entry>,
    pub(crate) model: Model,
    pub(crate) reference: Reference,
    /// The consistent index of the last successful commit of the db file.
    pub(crate) committed_index: u64,
    /// Whether the last crash has left the unsynced writes in the cache.
    pub(crate) was_killed: bool,
    pub(crate) report: Report,
}

/// Tells whether the member is running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemberState {
    Running,
    Failed,
}

impl Run {
    fn new(seed: u64, plan: Plan) -> CheckResult<Self> {
        let mut random = Random::new(seed);
        let workload = Workload::new(random.split());
        let disk = SimDisk::new(random.next_u64());
        let (digest, removed_segments) = (Digest::default(), RemovedSegments::default());
        let options = options(&mut random);
        let min_lease_ttl = pintle_state::min_lease_ttl(options.raft.election_ticks, 100);
        let recording_disk =
            RecordingDisk::new(disk.clone(), digest.clone(), Arc::clone(&removed_segments), None);
        let segment_bytes = [8 << 10, 16 << 10, 64 << 10][random.index(3)];
        let (mut v2_workload, mut v2_watchers) = (None, Vec::new());
        let mut options = options;
        options.protections.data_checksums = plan.bug != Some(Bug::NoChecksums);
        options.protections.scrub_interval = Some(Duration::from_secs(3));
        if plan.uses_v2 {
            options.enable_v2 = true;
            options.v2_history_len = [10, 50, 250][random.index(3)];
            v2_watchers = V2Watcher::all(options.v2_history_len);
            v2_workload = Some(V2Workload::new(random.split(), 0));
        }
        Ok(Self {
            plan,
            action: 0,
            random,
            workload,
            digest,
            removed_segments,
            disk,
            recording_disk,
            bit_flips: BitFlips::default(),
            clock: ManualClock::default(),
            reference: Reference::new(&options)?,
            options,
            segment_bytes,
            member: None,
            proposals: ProposalList::default(),
            reads: Vec::new(),
            watch: None,
            v2_workload,
            v2_reads: Vec::new(),
            v2_watchers,
            leases: LeaseChecker::default(),
            log: Vec::new(),
            model: Model::new(min_lease_ttl),
            committed_index: 0,
            was_killed: false,
            report: Report::default(),
        })
    }

    fn run(&mut self) -> CheckResult<Report> {
        self.recover(true)?;
        while self.action < self.plan.actions {
            self.action += 1;
            self.run_action()?;
        }
        self.finish()?;
        self.report.entries = self.log.len() as u64;
        self.report.purged =
            crate::recording_disk::lock_segments(&self.removed_segments).len() as u64;
        self.report.damages = self.bit_flips.detected;
        self.report.digest = self.digest.value();
        Ok(self.report)
    }

    pub(crate) fn environment(&self) -> Environment {
        Environment {
            disk: Arc::new(self.recording_disk.clone()),
            clock: Arc::new(self.member_clock()),
        }
    }

    /// Returns the clock of the member. Its wall-clock time matters only for the v2 API.
    pub(crate) fn member_clock(&self) -> MemberClock {
        let start = if self.plan.uses_v2 { WALL_CLOCK_START } else { Duration::ZERO };
        MemberClock::new(self.clock.clone(), start)
    }

    /// Returns the member. Between two actions it is always running.
    pub(crate) fn member(&mut self) -> &mut Stepped {
        self.member.as_mut().expect("a member that failed was restarted")
    }

    fn run_action(&mut self) -> CheckResult {
        match self.random.below(100) {
            0..44 => self.propose(),
            44..56 => self.advance_clock(),
            56..66 => self.commit(),
            66..70 => {
                self.member().seal();
                Ok(())
            }
            70..76 => self.compact(),
            76..79 => {
                self.member().prepare_segment();
                Ok(())
            }
            79..81 => self.vacuum(),
            81..88 => self.read(),
            88..91 => self.renew(),
            91..96 if self.plan.flips_bits => {
                let member = self.member.as_ref().expect("the member runs");
                self.bit_flips.flip(&self.disk, member, &mut self.random);
                Ok(())
            }
            91..96 => {
                self.schedule_fault();
                Ok(())
            }
            96 => self.stop(),
            _ => {
                let cut = self.random.chance(2, 3);
                self.recover(cut)
            }
        }
    }

    fn propose(&mut self) -> CheckResult {
        for _ in 0..=self.random.below(4) {
            let context = WorkloadContext {
                member_id: self.member().member_id(),
                revision: self.member().views().reader.current_revision(),
                has_version: self.member().views().members.cluster_version().is_some(),
                has_alarm: !self.member().views().alarms.get(Default::default()).is_empty(),
            };
            let now = self.member_clock().unix();
            let v2 = self.v2_workload.as_mut();
            let v2 = v2.and_then(|v2| v2.chance(1, 2).then(|| Box::new(v2.write(now, true))));
            let request = match v2 {
                None => self.workload.request(context),
                v2 => InternalRaftRequest { v2, ..InternalRaftRequest::default() },
            };
            let mut proposed = request.clone();
            if self.plan.bug == Some(Bug::AlteredRequest)
                && let Some(put) = &mut proposed.put
            {
                put.value = bytes::Bytes::from_static(b"another value");
            }
            let id = self.member().propose(proposed);
            self.proposals.push(id, request)?;
        }
        if self.random.chance(3, 4) { self.step() } else { Ok(()) }
    }

    fn advance_clock(&mut self) -> CheckResult {
        let millis = [20, 100, 400, 2500][self.random.index(4)];
        self.clock.advance(Duration::from_millis(millis));
        self.step()
    }

    /// Steps the member and checks the results. Restarts it if it has failed.
    pub(crate) fn step(&mut self) -> CheckResult {
        if self.step_member()? == MemberState::Failed {
            self.recover_from_failure()
        } else {
            Ok(())
        }
    }

    pub(crate) fn step_member(&mut self) -> CheckResult<MemberState> {
        let now = self.clock.now();
        let earlier_failures = self.recording_disk.failures();
        let speed = if self.plan.bug == Some(Bug::FastClock) { 2 } else { 1 };
        let stepped = self.member().step(now * speed);
        self.collect_answers(now);
        if self.check_failure(stepped)? == MemberState::Failed {
            return Ok(MemberState::Failed);
        }
        // Snapshot files are written after a step, and the next one reports their failures.
        self.recording_disk.forget_failures(earlier_failures);
        let Self { member, leases, proposals, watch, report, .. } = self;
        let member = member.as_ref().expect("the member was stepped");
        // Before that, it may not have replayed the grants.
        if member.leads() {
            report.expired += leases.check(now, &member.views().leases, proposals)?;
        }
        if let Some(watch) = watch {
            report.events += watch.poll();
        }
        self.poll_v2_watchers()?;
        Ok(MemberState::Running)
    }

    pub(crate) fn poll_v2_watchers(&mut self) -> CheckResult {
        let Some(member) = &self.member else { return Ok(()) };
        for watcher in &mut self.v2_watchers {
            self.report.v2_events += watcher.poll(&member.views().v2_tree, self.action)?;
        }
        Ok(())
    }

    /// Records the answers.
    pub(crate) fn collect_answers(&mut self, now: Duration) {
        for (id, outcome) in self.member().outcomes() {
            let outcome = match outcome {
                Ok((reply, revision)) => (Ok(ModelReply::from(reply)), revision),
                // A rejection has no revision.
                Err(Error::Rejected(rejected)) => (Err(rejected), 0),
                Err(Error::NoLeader) => {
                    self.proposals.set_status(id, ProposalStatus::Dropped);
                    continue;
                }
                Err(_) => continue,
            };
            let (outcome, mut revision) = outcome;
            if let (Ok(ModelReply::V2(answer)), Some(v2)) = (&outcome, &mut self.v2_workload) {
                v2.learn(answer);
            }
            if let Ok(ModelReply::LeaseGrant { id, ttl }) = outcome {
                self.leases.granted(now, id, ttl);
            }
            if self.plan.bug == Some(Bug::WrongRevision) {
                revision += i64::from(outcome.is_ok());
            }
            self.digest.record("answer", &[id, revision.unsigned_abs()], &[]);
            self.report.answers += 1;
            self.proposals.set_status(id, ProposalStatus::Answered { outcome, revision });
        }
    }

    /// Checks that a member fails only after a disk failure or a flipped bit.
    pub(crate) fn check_failure<T>(&mut self, done: Result<T, Fatal>) -> CheckResult<MemberState> {
        let Err(failure) = done else { return Ok(MemberState::Running) };
        let is_damaged = self.bit_flips.explains(&failure, false)?;
        ensure(is_damaged || self.recording_disk.has_failed(), Checker::Bootstrap, || {
            format!("failed without a disk failure: {failure}")
        })?;
        Ok(MemberState::Failed)
    }

    fn recover_from_failure(&mut self) -> CheckResult {
        let is_off = self.disk.is_off();
        self.report.failures += u64::from(!is_off);
        let cut = is_off || self.random.chance(1, 2);
        self.recover(cut)
    }

    /// Stops the member in order. All of its state must then be in the db file.
    fn stop(&mut self) -> CheckResult {
        let applied = self.member().applied().index;
        let closed = self.member().close();
        if self.check_failure(closed)? == MemberState::Failed {
            return self.recover_from_failure();
        }
        self.report.stops += 1;
        self.committed_index = applied;
        let cut = self.random.chance(1, 2);
        self.recover(cut)
    }

    fn commit(&mut self) -> CheckResult {
        let committed = self.member().commit_sealed();
        self.report.commits += u64::from(matches!(committed, Ok(true)));
        if self.check_failure(committed)? == MemberState::Failed {
            return self.recover_from_failure();
        }
        self.record_committed_index();
        self.vacuum_if_due()
    }

    fn compact(&mut self) -> CheckResult {
        let limit = 1 + self.random.index(20);
        let stepped = self.member().step_compaction(limit);
        let done = matches!(stepped, Ok(Some(pintle_mvcc::CompactionProgress::Done)));
        self.report.compactions += u64::from(done);
        if self.check_failure(stepped)? == MemberState::Failed {
            self.recover_from_failure()
        } else {
            Ok(())
        }
    }

    /// Runs the steps of vacuum and scrub that are due, as the db thread does after a commit.
    fn vacuum_if_due(&mut self) -> CheckResult {
        // Runs are shorter than the delay of the vacuum, so pass a faster time.
        let now = self.clock.now() * 20;
        let step = self.member().vacuum(now);
        self.report.vacuums += u64::from(matches!(step, Ok(true)));
        let now = self.clock.now();
        let step = step.and_then(|_| self.member().scrub(now));
        if self.check_failure(step)? == MemberState::Failed {
            self.recover_from_failure()
        } else {
            Ok(())
        }
    }

    fn vacuum(&mut self) -> CheckResult {
        let pages = 1 + self.random.index(8);
        let step = self.member().views().backend.db().vacuum(pages);
        let step = step.map_err(|error| Fatal::Storage(pintle_mvcc::Error::from(error)));
        if self.check_failure(step)? == MemberState::Failed {
            self.recover_from_failure()
        } else {
            Ok(())
        }
    }

    /// Reads from the member as a client would, and records the result for a later check.
    fn read(&mut self) -> CheckResult {
        if !self.member().reads_without_quorum() {
            return Ok(());
        }
        if let Some(v2) = &mut self.v2_workload
            && v2.chance(1, 2)
        {
            let read = v2.read();
            let result = read.run(&self.member().views().v2_tree);
            self.v2_reads.push(result);
            return Ok(());
        }
        let reader = self.member().views().reader.clone();
        let (current, compacted) = (reader.current_revision(), reader.compact_revision());
        let request = self.workload.range(current, compacted);
        match reader.range(&pintle_state::to_mvcc_range(&request)) {
            Ok(ranged) => {
                let mut reply = Answer::from(pintle_state::RangeReply::from(ranged));
                if self.plan.bug == Some(Bug::ExtraRow)
                    && let Answer::Range { kvs, .. } = &mut reply
                {
                    kvs.push(Default::default());
                }
                self.report.reads += 1;
                self.reads.push(ObservedRange { request, reply });
                Ok(())
            }
            Err(_) if self.member().damage().is_some() => self.step(),
            // Only the read fails. The member continues.
            Err(error) => ensure(self.recording_disk.has_failed(), Checker::Seen, || {
                format!("{request:?} at {current} (compacted {compacted}): {error}")
            }),
        }
    }

    fn renew(&mut self) -> CheckResult {
        let now = self.clock.now();
        let id = 1 + self.random.below(4) as i64;
        if let Poll::Ready(Ok(Some(ttl))) = self.member().renew_lease(id).poll() {
            self.leases.renewed(now, id, ttl);
        }
        Ok(())
    }

    fn schedule_fault(&mut self) {
        let calls = [
            (DiskCall::Write, ".wal"),
            (DiskCall::Write, "snap/db"),
            (DiskCall::SyncData, ".wal"),
            (DiskCall::SyncData, "snap/db"),
            (DiskCall::Read, "snap/db"),
            (DiskCall::Create, ""),
            (DiskCall::Rename, ""),
            (DiskCall::Remove, ""),
            (DiskCall::SyncDir, ""),
            (DiskCall::SetLen, ""),
            (DiskCall::SyncData, ".snap"),
            (DiskCall::Write, ".snap"),
        ];
        match self.random.below(6) {
            0 => {
                let used = self.disk.used();
                self.disk.set_capacity(Some(used + self.random.below(50_000)));
            }
            1 | 2 => {
                let (call, part) = calls[self.random.index(calls.len())];
                let skip = self.random.below(6);
                self.disk.fail(call, part, skip);
            }
            _ => self.disk.crash_after(self.random.below(40)),
        }
    }
}

fn options(random: &mut Random) -> Options {
    let url = "http://localhost:2380";
    let mut options = Options {
        bootstrap: Some(Bootstrap::with_new([("simulated", [url])], "simulation")),
        raft: RaftOptions {
            pre_vote: random.chance(1, 2),
            snapshot_count: [3, 12, 40, 100_000][random.index(4)],
            max_snapshots: random.index(4),
            max_wals: random.index(4),
            initial_election_tick_advance: false,
            ..RaftOptions::default()
        },
        storage: StorageOptions {
            quota_bytes: [-1, -1, -1, 90_000][random.index(4)],
            batch_interval: Duration::from_millis([50, 500, 60_000][random.index(3)]),
            batch_limit: [3, 20, 10_000][random.index(3)],
            ..StorageOptions::default()
        },
        request_bytes: 1 << 20,
        value_budget_bytes: [0, 500, 1 << 20][random.index(3)],
        page_cache_bytes: [64 << 10, 4 << 20][random.index(2)],
        ..Options::new("simulated", "/data")
    };
    options.storage.defers_commits = options.storage.batch_limit > 20;
    options
}
