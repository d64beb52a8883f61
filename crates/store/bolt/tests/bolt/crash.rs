//! After power failures, failed calls and full disks the db is always at a commit.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pintle_bolt::{Db, Error, Options};
use pintle_env::{DiskCall, Random, SimDisk};

use crate::common::{Model, PATH, Workload, assert_consistent, contents, open, options, seeds};

/// The states that the db may have: the last acknowledged commit, or a failed one that may have
/// reached the disk.
#[derive(Debug, Clone, Default)]
struct PossibleStates {
    acknowledged: Model,
    uncertain: Vec<Model>,
}

impl PossibleStates {
    /// Checks the state of a db that was just opened. From now on it is the only possible one.
    fn check_and_adopt(&mut self, found: Model, what: &str) {
        let expected = found == self.acknowledged || self.uncertain.contains(&found);
        assert!(expected, "{what}: neither the last commit nor one that may have reached the disk");
        *self = Self { acknowledged: found, uncertain: Vec::new() };
    }
}

fn try_open(disk: &SimDisk, page_size: usize) -> Option<Db> {
    Db::open(Arc::new(disk.clone()), Path::new(PATH), options(page_size)).ok()
}

/// Commits until an error occurs, and records the states that may be on the disk.
fn commit_until_error(
    db: &Db,
    workload: &mut Workload,
    states: &mut PossibleStates,
    commits: u64,
) -> Result<(), Error> {
    for _ in 0..commits {
        let mut tx = db.write();
        let mut next = states.acknowledged.clone();
        workload.change(&mut tx, &mut next)?;
        if let Err(error) = tx.commit() {
            states.uncertain.push(next);
            return Err(error);
        }
        *states = PossibleStates { acknowledged: next, uncertain: Vec::new() };
        if workload.random.chance(1, 4) {
            db.vacuum(workload.random.index(40))?;
        }
    }
    Ok(())
}

/// Repeats random commits with a power failure at any moment, and checks the db after each.
fn crash_run(seed: u64) {
    let mut random = Random::new(seed);
    let page_size = [1024, 1024, 4096][random.index(3)];
    let mut disk = SimDisk::new(random.next_u64());
    let mut states = PossibleStates::default();
    let mut workload = Workload::new(random.next_u64(), [5, 30][random.index(2)]);
    workload.big_values = random.chance(1, 4);
    for run in 0..3 {
        disk.crash_after(random.below(60));
        if let Some(db) = try_open(&disk, page_size) {
            states.check_and_adopt(contents(&db.read()), &format!("seed {seed}, run {run}"));
            while commit_until_error(&db, &mut workload, &mut states, 20).is_ok() {}
        }
        disk = disk.crash();
    }
    let db = open(&disk, page_size);
    states.check_and_adopt(contents(&db.read()), &format!("seed {seed}, at last"));
    assert_consistent(&db);
    commit_until_error(&db, &mut workload, &mut states, 2).unwrap();
    assert_consistent(&db);
}

#[test]
fn a_power_failure_keeps_the_last_commit() {
    for seed in seeds(400) {
        crash_run(seed);
    }
}

/// Ends each run with a kill of the process or a power failure. A state that was read after an open
/// must persist, even if its commit was interrupted before its last sync.
fn kill_run(seed: u64) {
    let mut random = Random::new(seed);
    let mut disk = SimDisk::new(random.next_u64());
    let mut states = PossibleStates::default();
    let mut workload = Workload::new(random.next_u64(), [5, 30][random.index(2)]);
    for run in 0..12 {
        let db = open(&disk, 1024);
        states.check_and_adopt(contents(&db.read()), &format!("seed {seed}, run {run}"));
        assert_consistent(&db);
        match random.below(3) {
            0 => disk.fail(DiskCall::SyncData, PATH, random.below(8)),
            _ => disk.crash_after(random.below(30)),
        }
        let result = commit_until_error(&db, &mut workload, &mut states, 3);
        drop(db);
        let cut = result.is_ok() || random.chance(1, 2);
        disk = if cut { disk.crash() } else { disk.kill() };
    }
    states.check_and_adopt(contents(&open(&disk, 1024).read()), &format!("seed {seed}, at last"));
}

#[test]
fn a_state_read_after_a_kill_survives_a_power_failure() {
    for seed in seeds(100) {
        kill_run(seed);
    }
}

/// Lets the creation of a db fail at a sync, so that the file looks complete but is not durable.
/// The next process opens it, and commits until the power fails.
fn failed_creation_run(seed: u64, failed_sync: DiskCall) {
    let disk = SimDisk::new(seed);
    disk.fail(failed_sync, "", 0);
    assert!(try_open(&disk, 1024).is_none());

    let disk = disk.kill();
    let db = open(&disk, 1024);
    let mut states = PossibleStates::default();
    let mut workload = Workload::new(seed, 5);
    disk.crash_after(seed % 20);
    while commit_until_error(&db, &mut workload, &mut states, 1).is_ok() {}
    drop(db);

    let db = open(&disk.crash(), 1024);
    states.check_and_adopt(contents(&db.read()), &format!("seed {seed}"));
    assert_consistent(&db);
}

#[test]
fn a_new_file_whose_sync_has_failed_is_durable_after_the_next_open() {
    for seed in seeds(100) {
        failed_creation_run(seed, DiskCall::SyncData);
    }
}

#[test]
fn a_new_file_whose_directory_was_not_synced_is_durable_after_the_next_open() {
    for seed in seeds(100) {
        failed_creation_run(seed, DiskCall::SyncDir);
    }
}

/// Lets single disk calls fail. The db must stay at its last commit, also after a power failure.
fn fault_run(seed: u64) {
    let mut random = Random::new(seed);
    let page_size = [1024, 4096][random.index(2)];
    let mut disk = SimDisk::new(random.next_u64());
    let mut states = PossibleStates::default();
    let mut workload = Workload::new(random.next_u64(), 20);
    for run in 0..3 {
        let db = open(&disk, page_size);
        states.check_and_adopt(contents(&db.read()), &format!("seed {seed}, run {run}"));
        for fault in 0..8 {
            let call = [DiskCall::Write, DiskCall::SyncData, DiskCall::SyncData, DiskCall::SetLen];
            disk.fail(call[random.index(call.len())], PATH, random.below(4));
            if commit_until_error(&db, &mut workload, &mut states, 3).is_err() {
                let found = contents(&db.read());
                assert_eq!(found, states.acknowledged, "seed {seed}, {run}, {fault}");
                assert_consistent(&db);
            }
            if random.chance(1, 3) {
                break;
            }
        }
        drop(db);
        disk = disk.crash();
    }
    let db = open(&disk, page_size);
    states.check_and_adopt(contents(&db.read()), &format!("seed {seed}, at last"));
    assert_consistent(&db);
}

#[test]
fn a_failed_disk_call_keeps_the_last_commit() {
    for seed in seeds(100) {
        fault_run(seed);
    }
}

/// The meta page of a failed commit may have reached the disk, and a crash then restores this
/// commit.
#[test]
fn vacuum_keeps_the_pages_of_a_failed_commit() {
    for seed in seeds(20) {
        let disk = SimDisk::new(seed);
        let db = open(&disk, 1024);
        let mut tx = db.write();
        tx.create_bucket(b"b").unwrap();
        tx.commit().unwrap();
        let mut tx = db.write();
        tx.put(b"b", Bytes::from_static(b"k"), vec![1; 300_000].into()).unwrap();
        let meta_page_sync = 1;
        disk.fail(DiskCall::SyncData, PATH, meta_page_sync);
        tx.commit().unwrap_err();
        while db.vacuum(10).unwrap().more {}
        if seed % 2 == 0 {
            db.write().commit().unwrap();
        }
        drop(db);
        assert_consistent(&open(&disk.crash(), 1024));
    }
}

#[test]
fn a_full_disk_fails_only_the_commit() {
    for seed in seeds(8) {
        let mut disk = SimDisk::new(seed);
        let db = open(&disk, 4096);
        let mut states = PossibleStates::default();
        let mut workload = Workload::new(seed, 200);
        commit_until_error(&db, &mut workload, &mut states, 5).unwrap();
        disk.set_capacity(Some(disk.used() + workload.random.below(200_000)));
        let mut full = 0;
        while full < 3 {
            if let Err(error) = commit_until_error(&db, &mut workload, &mut states, 1) {
                assert!(error.is_disk_full(), "{error}");
                assert_eq!(contents(&db.read()), states.acknowledged);
                assert_consistent(&db);
                full += 1;
            }
            // A full disk fails the commit before its meta page is written, so it has no effect.
            states.uncertain.clear();
        }
        disk.set_capacity(None);
        commit_until_error(&db, &mut workload, &mut states, 5).unwrap();
        drop(db);
        disk = disk.crash();
        let db = open(&disk, 4096);
        states.check_and_adopt(contents(&db.read()), &format!("seed {seed}"));
        assert_consistent(&db);
    }
}

#[test]
fn a_failed_read_is_a_temporary_error() {
    let disk = SimDisk::new(9);
    let mut workload = Workload::new(9, 200);
    let mut states = PossibleStates::default();
    let small_cache = Options { cache_bytes: 0, ..options(1024) };
    let db = Db::open(Arc::new(disk.clone()), Path::new(PATH), small_cache).unwrap();
    commit_until_error(&db, &mut workload, &mut states, 5).unwrap();
    let mut failed = 0;
    for skip in 0..50 {
        disk.fail(DiskCall::Read, PATH, skip);
        while commit_until_error(&db, &mut workload, &mut states, 1).is_ok() {}
        failed += 1;
        states.uncertain.clear();
        assert_eq!(contents(&db.read()), states.acknowledged);
    }
    assert_eq!(failed, 50);
    assert_consistent(&db);
}
