//! Crashes and restarts of a member, and the checks after a restart.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pintle_env::{Access, Clock as _, Disk as _, SimDisk};
use pintle_node::Stepped;
use pintle_proto::etcdserverpb::{AlarmType, InternalRaftRequest, Request};
use pintle_proto::raftpb::Entry;
use pintle_state::{LeaseId, Rejected, Views};
use pintle_wal::{SnapshotId, Wal};

use crate::check::{decoded, keys_of_lease};
use crate::file_damage;
use crate::model::Model;
use crate::proposals::ProposalStatus;
use crate::recording_disk::{RecordingDisk, RemovedSegments, lock_segments};
use crate::run::{Bug, MemberState, Run};
use crate::v2_watcher::V2Watcher;
use crate::v2_workload::V2Read;
use crate::violation::{CheckResult, Checker, ensure};
use crate::watch::WatchRecorder;

pub(crate) const WAL: &str = "/data/member/wal";

impl Run {
    /// Crashes the member, restarts it until a start succeeds, and checks its state.
    pub(crate) fn recover(&mut self, mut cut: bool) -> CheckResult {
        if self.member.is_some() {
            let now = self.clock.now();
            self.collect_answers(now);
        }
        self.member = None;
        self.leases.crashed(&self.proposals);
        self.v2_watchers.iter_mut().for_each(V2Watcher::disconnect);
        loop {
            match cut {
                true => self.report.power_cuts += 1,
                false => self.report.kills += 1,
            }
            self.report.power_cuts_after_kills += u64::from(cut && self.was_killed);
            self.was_killed = !cut;
            self.disk = if cut { self.disk.crash() } else { self.disk.kill() };
            self.bit_flips.crashed(&self.disk, cut);
            if self.bit_flips.is_in_meta_page() {
                self.committed_index = 0;
            }
            file_damage::apply_planted_bug(self);
            self.clock.advance(Duration::from_millis(20 + self.random.below(3000)));
            if self.random.chance(1, 6) {
                self.disk.crash_after(self.random.below(30));
            }
            if self.start()? == MemberState::Running {
                return Ok(());
            }
            self.member = None;
            self.report.failed_starts += 1;
            cut = self.disk.is_off() || self.random.chance(1, 2);
        }
    }

    fn start(&mut self) -> CheckResult<MemberState> {
        let unsynced = match self.plan.bug {
            Some(Bug::UnsyncedLog) => Some(".wal"),
            Some(Bug::UnsyncedDb) => Some("snap/db"),
            _ => None,
        };
        let (digest, removed_segments) = (self.digest.clone(), Arc::clone(&self.removed_segments));
        self.recording_disk =
            RecordingDisk::new(self.disk.clone(), digest, removed_segments, unsynced);
        match Stepped::bootstrap(&self.environment(), &self.options, self.segment_bytes) {
            // A start goes on if only its checksums cannot be written.
            Ok(_) if self.disk.is_off() => return Ok(MemberState::Failed),
            Ok(member) => self.member = Some(member),
            Err(failure) => {
                let is_damaged = self.bit_flips.explains(&failure, true)?;
                let excused = is_damaged || self.recording_disk.has_failed();
                ensure(excused, Checker::Bootstrap, || format!("does not start: {failure}"))?;
                return Ok(MemberState::Failed);
            }
        }
        self.bit_flips.started();
        let corrected = self.member().corrected_members();
        ensure(corrected == 0, Checker::State, || "the list of members was wrong".to_owned())?;
        self.check_log()?;
        let checked = self.check_index();
        if self.unless_disk_failed(checked)? == MemberState::Failed
            || self.wait_until_serving()? == MemberState::Failed
        {
            return Ok(MemberState::Failed);
        }
        // The log now also contains the member's own proposals.
        self.check_log()?;
        let checked = self.check_state().and_then(|()| self.open_watch());
        self.unless_disk_failed(checked)
    }

    /// Ignores errors of a check that a disk failure has caused.
    fn unless_disk_failed(&self, checked: CheckResult) -> CheckResult<MemberState> {
        match checked {
            Ok(()) => Ok(MemberState::Running),
            Err(_) if self.recording_disk.has_failed() => Ok(MemberState::Failed),
            Err(found) => Err(found),
        }
    }

    /// Steps the member until it serves requests.
    fn wait_until_serving(&mut self) -> CheckResult<MemberState> {
        let last = self.log.len() as u64;
        for _ in 0..40 {
            if self.plan.bug != Some(Bug::NeverStepped)
                && self.step_member()? == MemberState::Failed
            {
                return Ok(MemberState::Failed);
            }
            // The power can fail in a write whose failure only the next step reports.
            if self.disk.is_off() {
                self.report.unnoticed_power_cuts += 1;
                return Ok(MemberState::Failed);
            }
            if self.member().reads_without_quorum() && self.member().applied().index >= last {
                return Ok(MemberState::Running);
            }
            self.clock.advance(Duration::from_millis(100));
        }
        Err((Checker::Serving, format!("does not serve, applied {:?}", self.member().applied())))
    }

    /// Checks the log against the proposals, and all answers against the log.
    fn check_log(&mut self) -> CheckResult {
        let entries = self.read_log()?;
        let kept = entries.len() >= self.log.len() && entries[..self.log.len()] == self.log[..];
        ensure(kept, Checker::Log, || {
            let same = entries.iter().zip(&self.log).take_while(|(now, then)| now == then).count();
            format!("{} entries, but {} before; equal: {same}", entries.len(), self.log.len())
        })?;
        for entry in &entries[self.log.len()..] {
            self.check_entry(entry)?;
            self.log.push(entry.clone());
        }
        let pending = self
            .proposals
            .recent()
            .filter(|proposal| proposal.status == ProposalStatus::Pending)
            .count();
        self.report.unanswered_lost += pending as u64;
        self.proposals.check_all_logged()?;
        for seen in std::mem::take(&mut self.reads) {
            let expected = self.model.range_as_of(&seen.request, &seen.reply);
            ensure(expected.as_ref() == Some(&seen.reply), Checker::Seen, || {
                format!("{seen:?}, expected {expected:?}")
            })?;
        }
        for seen in std::mem::take(&mut self.v2_reads) {
            seen.check(&self.model.v2)?;
        }
        match self.watch.take() {
            Some(watch) => watch.check(&self.model, false),
            None => Ok(()),
        }
    }

    fn check_entry(&mut self, entry: &Entry) -> CheckResult {
        let next = self.log.len() as u64 + 1;
        ensure(entry.index() == next, Checker::Log, || {
            format!("entry {} where {next} should be", entry.index())
        })?;
        self.reference.apply(entry)?;
        let Some((request, reply)) = self.model.apply_entry(entry)? else { return Ok(()) };
        let id = request.header.as_ref().map_or(0, |header| header.id);
        let revision = self.model.revision();
        let Some(proposal) = self.proposals.expect_next(id)? else {
            // The member itself proposes revocations of expired leases, what is left of others,
            // the removal of expired keys of the v2 API, and the alarm of an exceeded quota.
            let alarm = self.options.storage.quota_bytes > 0
                && request.alarm.is_some_and(|alarm| alarm.alarm == AlarmType::Nospace as i32);
            let lease = request.lease_revoke.is_some() || request.lease_checkpoint.is_some();
            let sync = request.v2.as_ref().is_some_and(|v2| self.is_timely_sync(v2));
            return ensure(alarm || lease || sync, Checker::Log, || {
                format!("entry {next} was never proposed: {request:?}")
            });
        };
        let plain = InternalRaftRequest { header: None, ..request };
        ensure(plain == proposal.request, Checker::Log, || {
            format!("entry {next} is {plain:?}, proposed was {:?}", proposal.request)
        })?;
        if let ProposalStatus::Answered { outcome, revision: answered } = &proposal.status {
            // A request that exceeds the quota is applied, but its answer is an error.
            if *outcome == Err(Rejected::NoSpace)
                && reply.is_ok()
                && self.options.storage.quota_bytes > 0
            {
                self.report.over_quota += 1;
                return Ok(());
            }
            let right = *outcome == reply && (*answered == revision || reply.is_err());
            return ensure(right, Checker::Answer, || {
                format!(
                    "{plain:?} was answered {outcome:?} at {answered}, not {reply:?} at {revision}"
                )
            });
        }
        self.report.unanswered_done += 1;
        Ok(())
    }

    /// Returns whether a request removes keys of the v2 API that have expired by now.
    fn is_timely_sync(&self, request: &Request) -> bool {
        let now = self.member_clock().unix().as_nanos() as i64;
        request.method() == "SYNC" && request.time() <= now
    }

    /// Reads all entries, including those of purged segments.
    fn read_log(&self) -> CheckResult<Vec<Entry>> {
        let unreadable = |error: String| (Checker::Log, format!("the log cannot be read: {error}"));
        let complete_log =
            log_with_purged_segments(&self.disk, Path::new(WAL), &self.removed_segments);
        let complete_log = complete_log.map_err(|error| unreadable(error.to_string()))?;
        let read = pintle_wal::read(&complete_log, Path::new(WAL), SnapshotId::default())
            .and_then(pintle_wal::RecoveredLog::load);
        Ok(read.map_err(|error| unreadable(error.to_string()))?.entries)
    }

    /// Checks the db file before the log is replayed: it must contain exactly the entries up to its
    /// consistent index.
    fn check_index(&mut self) -> CheckResult {
        let applied = self.member().applied().index;
        let snapshots = Wal::valid_snapshots(&self.disk, Path::new(WAL));
        let snapshots = snapshots.map_err(|error| (Checker::Log, error.to_string()))?;
        let newest = snapshots.last().map_or(0, |snapshot| snapshot.index.unwrap_or(0));
        self.report.snapshots = self.report.snapshots.max(snapshots.len() as u64 - 1);
        let (committed, last) = (self.committed_index, self.log.len() as u64);
        let right = applied >= newest && applied >= committed && applied <= last;
        ensure(right, Checker::Index, || {
            format!("{applied}, snapshot {newest}, commit {committed}, log {last}")
        })?;
        self.record_committed_index();
        let mut model = self.model.new_empty();
        for entry in &self.log[..applied as usize] {
            // The answers were checked with the log.
            model.apply_entry(entry)?;
        }
        let views = self.member().views().clone();
        let compared = compare(&views, &model, &[0]);
        let compared = compared.and_then(|()| self.compare_v2(&views, applied, &model));
        compared.map_err(|(_, what)| {
            (Checker::Index, format!("the db file at index {applied}: {what}"))
        })
    }

    /// Compares the keys of the v2 API after an entry with the model and the reference.
    fn compare_v2(&self, views: &Views, log_index: u64, model: &Model) -> CheckResult {
        if !self.plan.uses_v2 {
            return Ok(());
        }
        compare_v2(views, model)?;
        self.reference.check_v2_tree(log_index, &views.v2_tree, true)
    }

    /// Checks everything that readers can see against the model and the reference.
    fn check_state(&mut self) -> CheckResult {
        let oldest = self.model.compacted.max(1);
        let span = (self.model.revision() - oldest + 1).unsigned_abs();
        let mut revisions = vec![0, oldest];
        revisions.extend((0..3).map(|_| oldest + self.random.below(span) as i64));
        let views = self.member().views().clone();
        compare(&views, &self.model, &revisions)?;
        self.compare_v2(&views, self.log.len() as u64, &self.model)?;
        let readers = [&views.reader, &self.reference.state().views().reader];
        // After a compaction to revision 0, a request for the current hash returns a stored one
        // until the next start, as in etcd.
        let leftover = |reader: &&pintle_mvcc::Reader| {
            reader.compaction_hashes().iter().any(|hash| hash.revision == 0)
        };
        if !readers.iter().any(leftover) {
            let hashes = readers.map(|reader| reader.hash_kv(0).map_err(|error| error.to_string()));
            ensure(hashes[0].is_ok() && hashes[0] == hashes[1], Checker::Hash, || {
                format!("{:?}, the reference has {:?}", hashes[0], hashes[1])
            })?;
        }
        let problems = views.backend.db().check();
        ensure(problems.is_empty(), Checker::File, || format!("{problems:?}"))
    }

    fn open_watch(&mut self) -> CheckResult {
        let views = self.member().views().clone();
        let (current, oldest) =
            (views.reader.current_revision(), views.reader.compact_revision().max(1));
        let start = oldest + self.random.below((current - oldest + 2).unsigned_abs()) as i64;
        let mut changes = self.model.changes().iter().enumerate();
        let has_gap = changes.any(|(at, change)| {
            change.kv.mod_revision == start && self.model.is_compacted_away(at)
        });
        self.report.watches_at_compaction += u64::from(has_gap);
        self.watch = Some(WatchRecorder::open(&views.hub, start)?);
        self.v2_watchers.iter_mut().try_for_each(|watcher| watcher.connect(&views.v2_tree))
    }

    /// Reads the consistent index of the db file.
    pub(crate) fn record_committed_index(&mut self) {
        let tx = self.member().views().backend.snapshot();
        let index = tx.bucket(b"meta").ok().flatten();
        let index = index.and_then(|meta| meta.get(b"consistent_index").ok().flatten());
        if let Some(index) = index.and_then(|index| index.as_ref().try_into().ok()) {
            self.committed_index = u64::from_be_bytes(index);
        }
    }

    /// Ends the run: waits until all leases have expired, commits everything to the db file, and
    /// compares the state once more.
    pub(crate) fn finish(&mut self) -> CheckResult {
        self.recover(true)?;
        self.disk.crash_after(u64::MAX);
        for _ in 0..60 {
            self.clock.advance(Duration::from_millis(500));
            self.step()?;
        }
        let views = self.member().views().clone();
        let corrupt = views.alarms.is_active(AlarmType::Corrupt);
        ensure(corrupt || views.leases.is_empty(), Checker::Lease, || {
            format!("leases do not expire: {:?}", views.leases.list())
        })?;
        self.recover(false)?;
        self.check_v2_watchers()?;
        self.disk.crash_after(u64::MAX);
        let broken = |error: pintle_node::Fatal| (Checker::Bootstrap, error.to_string());
        while self.member().step_compaction(1000).map_err(broken)?.is_some() {}
        while self.member().seal() || self.member().commit_sealed().map_err(broken)? {
            self.member().commit_sealed().map_err(broken)?;
        }
        self.reference.flush()?;
        let views = self.member().views().clone();
        let (own_hash, reference_hash) =
            (views.reader.hash(), self.reference.state().views().reader.hash());
        ensure(
            matches!((&own_hash, &reference_hash), (Ok(own), Ok(expected)) if own == expected),
            Checker::Hash,
            || format!("all buckets: {own_hash:?}, the reference has {reference_hash:?}"),
        )?;
        let revisions: Vec<i64> =
            (self.model.compacted.max(1)..=self.model.revision()).chain([0]).collect();
        compare(&views, &self.model, &revisions)?;
        let problems = views.backend.db().check();
        ensure(problems.is_empty(), Checker::File, || format!("{problems:?}"))
    }
}

impl Run {
    /// Checks that all keys of the v2 API with a TTL have expired, and that its watchers have
    /// received all events.
    fn check_v2_watchers(&mut self) -> CheckResult {
        ensure(!self.model.v2.has_ttls(), Checker::Lease, || {
            "keys of the v2 API do not expire".to_owned()
        })?;
        self.poll_v2_watchers()?;
        for watcher in &self.v2_watchers {
            let checked = watcher.history.check(&self.model.v2.changes);
            checked.map_err(|broken| (Checker::Watch, broken.to_string()))?;
        }
        Ok(())
    }
}

/// Returns a disk with all segments of a log, including the purged ones.
pub(crate) fn log_with_purged_segments(
    disk: &SimDisk,
    wal: &Path,
    removed: &RemovedSegments,
) -> std::io::Result<SimDisk> {
    let removed = lock_segments(removed);
    if removed.is_empty() {
        return Ok(disk.clone());
    }
    let mut segments = removed.clone();
    for name in disk.list(wal)?.into_iter().filter(|name| name.ends_with(".wal")) {
        let file = disk.open(&wal.join(&name), Access::Read)?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_exact_at(&mut bytes, 0)?;
        segments.insert(name, bytes);
    }
    let complete_log = SimDisk::new(0);
    complete_log.create_dir_all(wal)?;
    for (name, bytes) in segments {
        complete_log.open(&wal.join(name), Access::Create)?.write_all_at(&bytes, 0)?;
    }
    Ok(complete_log)
}

/// Compares everything that readers can see with the model.
pub(crate) fn compare(views: &Views, model: &Model, revisions: &[i64]) -> CheckResult {
    let reader = &views.reader;
    let numbers = (reader.current_revision(), reader.compact_revision());
    let expected = (model.revision(), model.compacted);
    same("revision and compaction", &numbers, &expected)?;
    for &revision in revisions {
        let range =
            pintle_mvcc::Range { revision, ..pintle_mvcc::Range::of(pintle_mvcc::KeyRange::all()) };
        let ranged = reader.range(&range);
        let ranged =
            ranged.map_err(|error| (Checker::State, format!("rows at {revision}: {error}")))?;
        let rows: Vec<_> = ranged.kvs.iter().map(decoded).collect();
        let expected = model.rows(revision).map(|rows| rows.values().cloned().collect());
        same(&format!("rows at {revision}"), &Some(rows), &expected)?;
    }
    let leases: Vec<_> = views
        .leases
        .list()
        .into_iter()
        .map(|lease| (lease.id.0, (lease.ttl, lease.remaining_ttl)))
        .collect();
    same("leases", &leases, &model.leases.iter().map(|(id, lease)| (*id, *lease)).collect())?;
    let rows = model.rows(0).expect("the current revision exists");
    for id in model.leases.keys() {
        let keys = views.leases.keys(LeaseId(*id));
        same("keys of a lease", &keys, &Some(keys_of_lease(rows, *id)))?;
    }
    same("alarms", &views.alarms.get(AlarmType::None), &model.alarms_of(0))?;
    for member in views.members.list() {
        let (name, urls) = model.published.get(&member.id.0).cloned().unwrap_or_default();
        let expected = if name.is_empty() { member.name.clone() } else { name };
        same("member", &(member.name, member.client_urls), &(expected, urls))?;
    }
    let version = views.members.cluster_version().map(|version| version.to_string());
    same("cluster version", &version, &model.cluster_version)
}

/// Compares the keys of the v2 API with the model.
pub(crate) fn compare_v2(views: &Views, model: &Model) -> CheckResult {
    same("index of the v2 API", &views.v2_tree.reader().index(), &model.v2.index)?;
    V2Read::all().run(&views.v2_tree).check(&model.v2)
}

fn same<T: PartialEq + std::fmt::Debug>(what: &str, found: &T, expected: &T) -> CheckResult {
    ensure(found == expected, Checker::State, || {
        format!("{what}: {found:?}, expected {expected:?}")
    })
}
