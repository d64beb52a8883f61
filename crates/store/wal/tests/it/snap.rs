//! Tests of snapshot files.

use std::collections::BTreeSet;
use std::path::PathBuf;

use pintle_proto::raftpb::{ConfState, Snapshot, SnapshotMetadata};
use pintle_wal::{Error, snap};

use super::*;

fn snap_dir() -> &'static Path {
    Path::new("/data")
}

fn snapshot(term: u64, index: u64) -> Snapshot {
    let conf_state = Some(ConfState { voters: vec![1], ..ConfState::default() });
    let metadata = SnapshotMetadata { conf_state, index: Some(index), term: Some(term) };
    Snapshot { data: Some(format!("{{{term} {index}}}").into()), metadata: Some(metadata) }
}

fn save(disk: &SimDisk, term: u64, index: u64) -> PathBuf {
    snap::save(disk, snap_dir(), &snapshot(term, index)).unwrap().unwrap()
}

#[test]
fn snapshots_are_listed_newest_first() {
    let disk = disk(1);
    assert_eq!(snap::save(&disk, snap_dir(), &Snapshot::default()).unwrap(), None);
    assert!(snap::list(&disk, snap_dir()).unwrap().is_empty());
    for (term, index) in [(1, 10), (2, 16), (1, 300)] {
        let path = save(&disk, term, index);
        assert_eq!(path, snap_dir().join(snap::file_name(term, index)));
        assert_eq!(snap::read(&disk, &path).unwrap(), snapshot(term, index));
    }
    let names = snap::list(&disk, snap_dir()).unwrap();
    assert_eq!(names[0], "0000000000000002-0000000000000010.snap");
    assert_eq!(names[1], "0000000000000001-000000000000012c.snap");
}

#[test]
fn an_unreadable_snapshot_file_is_an_error() {
    let disk = disk(1);
    save(&disk, 1, 1);
    let files: [(u64, Vec<u8>, &str); 5] = [
        (2, Vec::new(), "snap: empty snapshot"),
        (3, vec![0x08, 1], "snap: empty snapshot"),
        (4, vec![0x12, 1, 1], "snap: empty snapshot"),
        (5, vec![0x08, 1, 0x12, 1, 1], "snap: crc mismatch"),
        (6, vec![0xff; 9], "snap: cannot decode the snapshot: "),
    ];
    for (index, bytes, text) in &files {
        let path = snap_dir().join(snap::file_name(1, *index));
        write_file(&disk, &path, bytes);
        let error = snap::read(&disk, &path).unwrap_err();
        assert!(error.to_string().starts_with(text), "{error}");
    }
}

#[test]
fn every_flipped_bit_of_a_snapshot_is_noticed_or_harmless() {
    let bytes = snap::encode(&snapshot(3, 500));
    for bit in 0..bytes.len() * 8 {
        let mut changed = bytes.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        if let Ok(read) = snap::decode(changed.into()) {
            assert_eq!(read, snapshot(3, 500));
        }
    }
    for len in 0..bytes.len() {
        assert!(snap::decode(bytes[..len].to_vec().into()).is_err());
    }
}

#[test]
fn old_snapshot_files_and_received_dbs_are_removed() {
    let disk = disk(1);
    for index in 1..=5 {
        save(&disk, 1, index);
        write_file(&disk, &snap_dir().join(snap::db_file_name(index)), b"db");
    }
    // The log does not have this one.
    save(&disk, 1, 6);
    write_file(&disk, &snap_dir().join("db"), b"db");
    write_file(&disk, &snap_dir().join("db.tmp.123"), b"db");
    let removed = snap::purge(&disk, snap_dir(), 3, 5).unwrap();
    let expected =
        ["0000000000000001-0000000000000001.snap", "0000000000000001-0000000000000002.snap"];
    assert_eq!(removed, expected);
    let released = snap::release_dbs(&disk, snap_dir(), 5).unwrap();
    let older = (1..5).map(snap::db_file_name);
    assert_eq!(released, older.collect::<Vec<_>>());
    assert_eq!(snap::list(&disk, snap_dir()).unwrap().len(), 4);
    assert!(disk.exists(&snap_dir().join("db")).unwrap());
    assert!(!disk.exists(&snap_dir().join("db.tmp.123")).unwrap());
}

#[test]
fn a_saved_snapshot_survives_a_power_failure_after_any_disk_call() {
    for seed in 0..300 {
        for changes in 0.. {
            let disk = disk(seed);
            save(&disk, 1, 1);
            disk.crash_after(changes);
            // The second save replaces a file of the same name.
            let saves = [(1, 2), (1, 2)];
            let saved: Vec<_> = saves
                .iter()
                .map(|(term, index)| {
                    snap::save(&disk, snap_dir(), &snapshot(*term, *index)).is_ok()
                })
                .collect();
            let after = disk.crash();
            let names = snap::list(&after, snap_dir()).unwrap();
            let newest = snap::read(&after, &snap_dir().join(&names[0])).unwrap();
            assert!(newest == snapshot(1, 2) || (!saved[0] && newest == snapshot(1, 1)));
            if saved == [true, true] {
                break;
            }
        }
    }
}

#[test]
fn a_snapshot_that_cannot_be_written_leaves_nothing_behind() {
    let disk = disk(1);
    disk.set_capacity(Some(10));
    let error = snap::save(&disk, snap_dir(), &snapshot(1, 2)).unwrap_err();
    assert!(matches!(error, Error::DiskFull { .. }), "{error}");
    assert_eq!(disk.list(snap_dir()).unwrap(), [""; 0]);
    let names: BTreeSet<String> = disk.list(snap_dir()).unwrap().into_iter().collect();
    assert!(names.is_empty());
}
