//! Randomized crash tests: power failures, kills and failing calls at any moment, from seeds.
//!
//! The model is the list of appended records. After any fault, the reopened log must equal a prefix
//! of that list that includes every record covered by a successful sync.

use pintle_env::{DiskCall, Random};

use super::*;
use pintle_proto::Message;
use pintle_wal::{Decoder, Error, RecordType, purge};

#[derive(Debug, Clone, PartialEq)]
enum ModelRecord {
    /// `data` is the length and crc of the entry's data.
    Entry {
        term: u64,
        index: u64,
        data: (usize, u32),
    },
    State(HardState),
    /// An `installed` snapshot came from a leader and replaces the log.
    Snapshot {
        snapshot_id: SnapshotId,
        installed: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Default)]
struct LogContents {
    entries: Vec<(u64, u64, (usize, u32))>,
    hard_state: HardState,
}

impl LogContents {
    /// Returns the expected contents for a member that starts from `snapshot_id`.
    fn of(records: &[ModelRecord], snapshot_id: SnapshotId) -> LogContents {
        let mut contents = LogContents::default();
        for record in records {
            match record {
                ModelRecord::State(state) => contents.hard_state = *state,
                ModelRecord::Entry { term, index, data } => {
                    contents.entries.retain(|(_, before, _)| before < index);
                    contents.entries.push((*term, *index, *data));
                }
                ModelRecord::Snapshot { snapshot_id: at, installed } => {
                    if *installed && at.index <= snapshot_id.index {
                        contents.entries.clear();
                    }
                }
            }
        }
        contents.entries.retain(|(_, index, _)| *index > snapshot_id.index);
        contents
    }

    fn recovered(recovered: &LoadedLog) -> LogContents {
        let entries = recovered.entries.iter().map(|entry| {
            (
                entry.term.unwrap(),
                entry.index.unwrap(),
                digest(entry.data.as_deref().unwrap_or(&[])),
            )
        });
        LogContents { entries: entries.collect(), hard_state: recovered.hard_state }
    }
}

fn digest(data: &[u8]) -> (usize, u32) {
    (data.len(), crc32c::crc32c(data))
}

/// Returns all snapshots that the log has a record of, committed or not.
fn snapshots(disk: &SimDisk) -> Vec<SnapshotId> {
    let mut decoder = Decoder::open(disk, dir()).unwrap();
    let mut snapshots = Vec::new();
    while let Some(record) = decoder.next().unwrap() {
        if record.kind == RecordType::Snapshot {
            let snapshot = walpb::Snapshot::decode(record.data).unwrap();
            snapshots.push(SnapshotId::from(&snapshot));
        }
    }
    snapshots
}

fn newest_valid(records: &[ModelRecord]) -> SnapshotId {
    let mut commit = 0;
    for record in records {
        if let ModelRecord::State(state) = record {
            commit = state.commit.unwrap();
        }
    }
    let valid = records.iter().rev().find_map(|record| match record {
        ModelRecord::Snapshot { snapshot_id, .. } if snapshot_id.index <= commit => {
            Some(*snapshot_id)
        }
        _ => None,
    });
    valid.unwrap_or_default()
}

struct CrashTest {
    seed: u64,
    random: Random,
    disk: SimDisk,
    options: Options,
    wal: Option<Wal>,
    records: Vec<ModelRecord>,
    synced: usize,
    term: u64,
    commit: u64,
    last: u64,
    repairs: usize,
    lost: usize,
}

impl CrashTest {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let segment_bytes = [704, 2000, 5000, 20_000][random.index(4)];
        Self {
            seed,
            random,
            disk: disk(seed),
            options: small(segment_bytes),
            wal: None,
            records: Vec::new(),
            synced: 0,
            term: 1,
            commit: 0,
            last: 0,
            repairs: 0,
            lost: 0,
        }
    }

    fn plan_faults(&mut self) {
        if self.random.chance(1, 2) {
            self.disk.crash_after(self.random.below(60));
        }
        if self.random.chance(1, 3) {
            let calls = [
                DiskCall::Write,
                DiskCall::SyncData,
                DiskCall::SyncDir,
                DiskCall::Rename,
                DiskCall::SetLen,
            ];
            self.disk.fail(calls[self.random.index(5)], "", self.random.below(30));
        }
    }

    /// Ends the process: by a kill, or by a power failure of the machine.
    fn stop(&mut self) {
        let off = self.disk.is_off();
        let after =
            if off || self.random.chance(1, 2) { self.disk.crash() } else { self.disk.kill() };
        self.wal = None;
        self.disk = after;
        if self.random.chance(1, 4) {
            self.plan_faults();
        }
    }

    /// Opens the log as a member does, and restarts until no injected fault interferes.
    fn start(&mut self) {
        loop {
            match self.try_start() {
                Ok(wal) => {
                    self.wal = Some(wal);
                    self.plan_faults();
                    return;
                }
                Err(Error::Io { .. } | Error::Broken) => self.stop(),
                Err(error) => panic!("seed {}: {error}", self.seed),
            }
        }
    }

    fn try_start(&mut self) -> Result<Wal, Error> {
        let exists = Wal::exists(&self.disk, dir());
        let exists = exists.map_err(|source| Error::Io {
            action: "list",
            path: dir().to_owned(),
            source,
        })?;
        if !exists {
            assert_eq!(self.synced, 0, "seed {}: a synced log is gone", self.seed);
            self.records.clear();
            return Wal::create_with(shared(&self.disk), dir(), METADATA, self.options);
        }
        let valid = Wal::valid_snapshots(&self.disk, dir())?;
        let snapshot_id = SnapshotId::from(valid.last().expect("snapshot 0 or a later one"));
        let (wal, recovered) = open_at(shared(&self.disk), dir(), snapshot_id, self.options)?;
        assert_eq!(recovered.metadata, METADATA);
        self.check_recovered(snapshot_id, &recovered);
        Ok(wal)
    }

    /// Checks the recovered log against the model, and sets the model to it.
    fn check_recovered(&mut self, snapshot_id: SnapshotId, recovered: &LoadedLog) {
        let contents = LogContents::recovered(recovered);
        let newest = snapshots(&self.disk).pop().unwrap();
        let kept = (self.synced..=self.records.len()).rev().find(|kept| {
            let records = &self.records[..*kept];
            let snapshot = records.iter().rev().find_map(|record| match record {
                ModelRecord::Snapshot { snapshot_id, .. } => Some(*snapshot_id),
                _ => None,
            });
            newest_valid(records) == snapshot_id
                && snapshot.unwrap_or_default() == newest
                && LogContents::of(records, snapshot_id) == contents
        });
        let Some(kept) = kept else {
            let (seed, synced, records) = (self.seed, self.synced, &self.records);
            panic!(
                "seed {seed}: {snapshot_id:?} {contents:#?} does not begin {records:#?}, {synced} synced"
            );
        };
        self.lost += usize::from(kept < self.records.len());
        self.repairs += usize::from(recovered.repaired.is_some());
        self.records.truncate(kept);
        self.synced = kept;
        self.commit = contents.hard_state.commit.unwrap_or_default();
        self.last = contents.entries.last().map_or(snapshot_id.index, |(_, index, _)| *index);
        self.term = self.term.max(contents.hard_state.term.unwrap_or(1));
        for record in &mut self.records {
            if let ModelRecord::Snapshot { snapshot_id: at, installed } = record
                && at.index > snapshot_id.index
            {
                // The snapshot was not installed before the crash. Other members have committed the
                // entries that it covers, so the leader overwrites different ones before anything
                // more is committed here.
                *installed = false;
                self.term += 1;
                self.last = self.commit;
            }
        }
    }

    fn step(&mut self) -> Result<(), Error> {
        match self.random.below(20) {
            0 => self.snapshot()?,
            1 => self.install_snapshot()?,
            2 => self.release()?,
            3 => {
                if let Some(job) = self.wal.as_ref().unwrap().next_segment_job()
                    && self.random.chance(4, 5)
                {
                    job.run()?;
                }
            }
            4 => {
                self.wal.take().unwrap().close()?;
                self.synced = self.records.len();
                self.start();
            }
            5..=9 => {
                self.wal.as_mut().unwrap().sync()?;
                self.synced = self.records.len();
            }
            _ => self.append()?,
        }
        Ok(())
    }

    fn append(&mut self) -> Result<(), Error> {
        let mut entries = Vec::new();
        if self.random.chance(1, 8) && self.last > self.commit {
            // A new leader overwrites uncommitted entries.
            self.term += 1;
            self.last = self.commit + self.random.below(self.last - self.commit + 1);
        }
        for _ in 0..self.random.below(5) {
            self.last += 1;
            let len = match self.random.below(8) {
                0 => self.random.index(3000),
                1 => 0,
                _ => self.random.index(100),
            };
            let mut data = vec![0; len];
            if self.random.chance(9, 10) {
                self.random.fill(&mut data);
            }
            entries.push((self.last, data));
        }
        let state = self.random.chance(1, 2).then(|| {
            self.commit += self.random.below(self.last - self.commit + 1);
            state(self.term, self.random.below(2), self.commit)
        });
        let refs: Vec<EntryRef<'_>> =
            entries.iter().map(|(index, data)| entry(self.term, *index, data)).collect();
        for (index, data) in &entries {
            let (term, index, data) = (self.term, *index, digest(data));
            self.records.push(ModelRecord::Entry { term, index, data });
        }
        self.records.extend(state.map(ModelRecord::State));
        let wal = self.wal.as_mut().unwrap();
        let _ = wal.append(&refs, state)?;
        Ok(())
    }

    fn save_snapshot(&mut self, snapshot_id: SnapshotId, installed: bool) -> Result<(), Error> {
        self.records.push(ModelRecord::Snapshot { snapshot_id, installed });
        let record = snapshot_record(snapshot_id.index, snapshot_id.term);
        self.wal.as_mut().unwrap().save_snapshot(&record)?;
        self.synced = self.records.len();
        Ok(())
    }

    fn snapshot(&mut self) -> Result<(), Error> {
        let snapshot_id = newest_valid(&self.records);
        let contents = LogContents::of(&self.records, snapshot_id);
        let newest = self.newest_snapshot();
        let mut committed = contents.entries.iter().filter(|(_, index, _)| *index <= self.commit);
        match committed.next_back() {
            // A member never takes two snapshots at the same index.
            Some((term, index, _)) if *index > newest => {
                self.save_snapshot(SnapshotId { index: *index, term: *term }, false)
            }
            _ => Ok(()),
        }
    }

    fn newest_snapshot(&self) -> u64 {
        let indexes = self.records.iter().map(|record| match record {
            ModelRecord::Snapshot { snapshot_id, .. } => snapshot_id.index,
            _ => 0,
        });
        indexes.max().unwrap_or(0)
    }

    /// Installs a snapshot from a leader that is far ahead or has other entries.
    fn install_snapshot(&mut self) -> Result<(), Error> {
        self.term += 1;
        let least = self.commit.max(self.newest_snapshot());
        let index = least + 1 + self.random.below(self.last.saturating_sub(least) + 10);
        self.save_snapshot(SnapshotId { index, term: self.term }, true)?;
        let state = state(self.term, 0, index);
        self.records.push(ModelRecord::State(state));
        let _ = self.wal.as_mut().unwrap().append(&[], Some(state))?;
        self.wal.as_mut().unwrap().sync()?;
        self.synced = self.records.len();
        (self.commit, self.last) = (index, index);
        Ok(())
    }

    fn release(&mut self) -> Result<(), Error> {
        let durable = newest_valid(&self.records[..self.synced]);
        self.wal.as_mut().unwrap().release_lock_to(durable.index);
        purge(&self.disk, dir(), self.random.index(3))?;
        Ok(())
    }
}

fn run_seed(seed: u64) -> CrashTest {
    let mut test = CrashTest::new(seed);
    test.start();
    for _ in 0..40 {
        let stops = test.random.chance(1, 25);
        match test.step() {
            Ok(()) if !stops => {}
            Ok(()) | Err(Error::Io { .. } | Error::Broken) => {
                test.stop();
                test.start();
            }
            Err(error) => panic!("seed {seed}: {error}"),
        }
    }
    test.disk = test.disk.crash();
    test.wal = None;
    test.start();
    test
}

#[test]
fn synced_records_survive_crashes_and_failed_calls() {
    let seeds = std::env::var("PINTLE_SEEDS").ok().and_then(|seeds| seeds.parse().ok());
    let (mut repairs, mut lost, mut segments_made) = (0, 0, 0);
    for seed in 0..seeds.unwrap_or(1000) {
        let test = run_seed(seed);
        repairs += test.repairs;
        lost += test.lost;
        segments_made += segments(&test.disk).len();
    }
    assert!(repairs > 30, "{repairs} repairs, {lost} losses, {segments_made} segments");
    assert!(lost > repairs && segments_made > 1000);
}

#[test]
fn the_same_seed_gives_the_same_records() {
    for seed in [3, 77, 1234] {
        assert_eq!(run_seed(seed).records, run_seed(seed).records);
    }
}

#[test]
fn a_crash_during_create_leaves_a_whole_log_or_none() {
    for seed in 0..50 {
        for changes in 0.. {
            let disk = disk(seed);
            disk.crash_after(changes);
            let created = Wal::create_with(shared(&disk), dir(), METADATA, small(4096));
            let done = created.is_ok();
            drop(created);
            let after = disk.crash();
            if Wal::exists(&after, dir()).unwrap() {
                let (_, recovered) = open(&after, small(4096)).unwrap();
                assert_eq!((recovered.metadata.as_ref(), recovered.entries.len()), (METADATA, 0));
                assert_eq!(recovered.repaired, None);
            } else {
                assert!(!done, "a created log is gone");
                drop(create(&after, small(4096)));
            }
            if done {
                break;
            }
        }
    }
}

/// The run includes a cut, snapshots, segment jobs and a purge. It is repeated with the power
/// failure after each disk call in turn.
#[test]
fn a_power_failure_after_any_disk_call_loses_nothing_synced() {
    for seed in 0..20 {
        for changes in 0.. {
            let disk = disk(seed);
            let mut wal = create(&disk, small(2000));
            disk.crash_after(changes);
            let mut synced = 0;
            let result = (|| -> Result<(), Error> {
                for index in 1..=12 {
                    let data = [index as u8; 300];
                    let state = state(1, 1, index);
                    if wal.append(&[entry(1, index, &data)], Some(state))? == MustSync::Yes {
                        wal.sync()?;
                    }
                    synced = index;
                    match index {
                        3 | 10 => wal.save_snapshot(&snapshot_record(index, 1))?,
                        5 | 8 => {
                            if let Some(job) = wal.next_segment_job() {
                                job.run()?;
                            }
                        }
                        11 => {
                            wal.release_lock_to(10);
                            purge(&disk, dir(), 1)?;
                        }
                        _ => {}
                    }
                }
                Ok(())
            })();
            drop(wal);
            let after = disk.crash();
            let valid = Wal::valid_snapshots(&after, dir()).unwrap();
            let snapshot_id = SnapshotId::from(valid.last().unwrap());
            let opened = open_at(shared(&after), dir(), snapshot_id, small(2000));
            let (mut wal, recovered) = opened.unwrap();
            let last = snapshot_id.index + recovered.entries.len() as u64;
            assert!(last >= synced, "seed {seed}, change {changes}: {last} < {synced}");
            let commit = recovered.hard_state.commit.unwrap_or_default();
            assert!(commit >= synced && commit <= last);
            for (at, entry) in recovered.entries.iter().enumerate() {
                let index = snapshot_id.index + at as u64 + 1;
                assert_eq!(entry.index, Some(index));
                assert_eq!(entry.data.as_ref().unwrap().as_ref(), [index as u8; 300]);
            }
            let _ = wal.append(&[entry(2, last + 1, b"on")], None).unwrap();
            if result.is_ok() {
                break;
            }
        }
    }
}
