//! Behaviour of the log on a healthy disk, on a full one, and after failed calls.

use super::*;
use pintle_wal::{Error, purge};

#[test]
fn a_log_and_its_jobs_can_be_sent_to_other_threads() {
    fn moves<T: Send + 'static>(_: &T) {}
    let wal = create(&disk(1), small(80));
    moves(&wal);
    moves(&wal.next_segment_job().unwrap());
}

#[test]
fn appended_entries_and_hard_state_are_read_back() {
    let disk = disk(1);
    assert!(!Wal::exists(&disk, dir()).unwrap());
    let mut wal = create(&disk, Options::default());
    assert!(Wal::exists(&disk, dir()).unwrap());
    let big = vec![7; 300_000];
    let entries = [entry(1, 1, b""), entry(1, 2, b"x"), entry(2, 3, &big)];
    assert_eq!(wal.append(&entries, Some(state(2, 9, 2))).unwrap(), MustSync::Yes);
    wal.close().unwrap();
    let (_, recovered) = open(&disk, Options::default()).unwrap();
    assert_eq!(terms_and_indexes(&recovered), [(1, 1), (1, 2), (2, 3)]);
    assert_eq!(recovered.entries[2].data.as_ref().unwrap(), &big);
    assert_eq!(recovered.entries[0].data, None);
    assert_eq!(recovered.hard_state, state(2, 9, 2));
    assert_eq!(recovered.metadata, METADATA);
    assert_eq!(recovered.repaired, None);
}

#[test]
fn only_new_entries_votes_and_terms_need_a_sync() {
    let disk = disk(1);
    let mut wal = create(&disk, Options::default());
    assert_eq!(wal.append(&[], None).unwrap(), MustSync::No);
    assert_eq!(wal.append(&[], Some(HardState::default())).unwrap(), MustSync::No);
    assert_eq!(wal.append(&[], Some(state(1, 0, 0))).unwrap(), MustSync::Yes);
    assert_eq!(wal.append(&[], Some(state(1, 0, 1))).unwrap(), MustSync::No);
    assert_eq!(wal.append(&[], Some(state(1, 2, 1))).unwrap(), MustSync::Yes);
    assert_eq!(wal.append(&[entry(1, 1, b"")], None).unwrap(), MustSync::Yes);
    wal.close().unwrap();
    let (mut wal, _) = open(&disk, Options::default()).unwrap();
    assert_eq!(wal.append(&[], Some(state(1, 2, 7))).unwrap(), MustSync::No);
}

#[test]
fn an_overwritten_tail_is_dropped() {
    let disk = disk(1);
    let mut wal = create(&disk, Options::default());
    let first: Vec<_> = (1..=5).map(|index| entry(1, index, b"old")).collect();
    let _ = wal.append(&first, None).unwrap();
    let _ = wal.append(&[entry(2, 3, b"new")], Some(state(2, 1, 1))).unwrap();
    wal.close().unwrap();
    let (_, recovered) = open(&disk, Options::default()).unwrap();
    assert_eq!(terms_and_indexes(&recovered), [(1, 1), (1, 2), (2, 3)]);
}

/// etcd returns the old entries in this case.
#[test]
fn a_tail_overwritten_before_the_snapshot_stays_dropped() {
    let disk = disk(1);
    let mut wal = create(&disk, Options::default());
    let first: Vec<_> = (1..=9).map(|index| entry(1, index, b"old")).collect();
    let _ = wal.append(&first, None).unwrap();
    let _ = wal.append(&[entry(2, 3, b"new"), entry(2, 4, b"new")], None).unwrap();
    wal.save_snapshot(&snapshot_record(6, 2)).unwrap();
    let _ = wal.append(&[], Some(state(2, 1, 6))).unwrap();
    drop(wal);
    let from = |index, term| read_log(&disk, dir(), SnapshotId { index, term }).unwrap();
    assert_eq!(terms_and_indexes(&from(6, 2)), []);
    assert_eq!(terms_and_indexes(&from(0, 0)), [(1, 1), (1, 2), (2, 3), (2, 4)]);
}

#[test]
fn a_snapshot_from_a_leader_with_another_log_replaces_the_tail() {
    let disk = disk(1);
    let mut wal = create(&disk, Options::default());
    let entries: Vec<_> = (1..=9).map(|index| entry(1, index, b"")).collect();
    let _ = wal.append(&entries, Some(state(1, 1, 5))).unwrap();
    // A local snapshot keeps the entries after it. One from a leader with another log does not.
    wal.save_snapshot(&snapshot_record(5, 1)).unwrap();
    wal.save_snapshot(&snapshot_record(7, 2)).unwrap();
    let _ = wal.append(&[entry(2, 8, b"")], Some(state(2, 1, 7))).unwrap();
    drop(wal);
    let from = |index, term| read_log(&disk, dir(), SnapshotId { index, term }).unwrap();
    assert_eq!(terms_and_indexes(&from(5, 1)), [(1, 6), (1, 7), (2, 8)]);
    assert_eq!(terms_and_indexes(&from(7, 2)), [(2, 8)]);
}

#[test]
fn a_snapshot_ahead_of_the_entries_is_found_after_a_cut() {
    let disk = disk(1);
    let mut wal = create(&disk, small(2000));
    let _ = wal.append(&[entry(1, 1, b"")], Some(state(1, 1, 1))).unwrap();
    wal.save_snapshot(&snapshot_record(9, 2)).unwrap();
    drop(wal);
    // The snapshot was not installed, and the leader sent entries instead.
    let (mut wal, _) = open(&disk, small(2000)).unwrap();
    let _ = wal.append(&[entry(2, 2, &[1; 2000])], None).unwrap();
    let more: Vec<_> = (3..=10).map(|index| entry(2, index, b"")).collect();
    let _ = wal.append(&more, Some(state(2, 1, 9))).unwrap();
    drop(wal);
    assert_eq!(segments(&disk)[1], "0000000000000001-000000000000000a.wal");
    let valid = Wal::valid_snapshots(&disk, dir()).unwrap();
    let snapshot_id = SnapshotId::from(valid.last().unwrap());
    assert_eq!(snapshot_id, SnapshotId { index: 9, term: 2 });
    let (_, recovered) = open_at(shared(&disk), dir(), snapshot_id, small(2000)).unwrap();
    assert_eq!(terms_and_indexes(&recovered), [(2, 10)]);
}

#[test]
fn a_full_segment_is_followed_by_a_new_one() {
    let disk = disk(1);
    let mut wal = create(&disk, small(4000));
    for index in 1..=100 {
        let synced = wal.append(&[entry(1, index, &[1; 100])], Some(state(1, 1, index))).unwrap();
        let _ = synced;
    }
    let names = segments(&disk);
    assert!(names.len() > 3, "{names:?}");
    assert_eq!(names[0], "0000000000000000-0000000000000000.wal");
    assert!(names[1].starts_with("0000000000000001-00000000000000"));
    drop(wal);
    let (mut wal, recovered) = open(&disk, small(4000)).unwrap();
    assert_eq!(recovered.entries.len(), 100);
    assert_eq!(recovered.hard_state, state(1, 1, 100));
    let _ = wal.append(&[entry(1, 101, b"")], None).unwrap();
    drop(wal);
    assert_eq!(open(&disk, small(4000)).unwrap().1.entries.len(), 101);
}

#[test]
fn the_next_segment_can_be_created_ahead_of_time() {
    let disk = disk(1);
    let mut wal = create(&disk, small(4096));
    assert!(wal.next_segment_job().is_none(), "too early");
    let _ = wal.append(&[entry(1, 1, &[1; 1000])], None).unwrap();
    let job = wal.next_segment_job().unwrap();
    assert!(wal.next_segment_job().is_none());
    drop(job);
    wal.next_segment_job().unwrap().run().unwrap();
    assert!(wal.next_segment_job().is_none());
    assert_eq!(disk.list(dir()).unwrap()[0], "0.tmp");
    let _ = wal.append(&[entry(1, 2, &[1; 4000])], None).unwrap();
    assert_eq!(disk.list(dir()).unwrap()[1], "0000000000000001-0000000000000003.wal");
    let _ = wal.append(&[entry(1, 3, &[1; 1000])], None).unwrap();
    let late = wal.next_segment_job().unwrap();
    drop(wal);
    late.run().unwrap();
    assert_eq!(disk.list(dir()).unwrap().len(), 2, "no temporary file is left");
    assert_eq!(open(&disk, small(4096)).unwrap().1.entries.len(), 3);
}

#[test]
fn the_next_segment_gets_zeros_only_after_small_appends() {
    let writes_of_job = |entry_bytes: usize| {
        let disk = disk(1);
        let mut wal = create(&disk, small(4 << 20));
        let data = vec![1; entry_bytes];
        for index in 1..=(2 << 20) / entry_bytes {
            let _ = wal.append(&[entry(1, index as u64, &data)], None).unwrap();
        }
        let before = disk.changes();
        wal.next_segment_job().unwrap().run().unwrap();
        disk.changes() - before
    };
    assert!(writes_of_job(4 << 10) >= writes_of_job(16 << 10) + 4);
}

#[test]
fn a_reader_can_start_at_any_committed_snapshot() {
    let disk = disk(1);
    let mut wal = create(&disk, small(2000));
    for index in 1..=30 {
        let _ = wal.append(&[entry(1, index, &[1; 100])], Some(state(1, 1, index))).unwrap();
        if index % 10 == 0 {
            wal.save_snapshot(&snapshot_record(index, 1)).unwrap();
        }
    }
    wal.save_snapshot(&snapshot_record(31, 1)).unwrap();
    drop(wal);
    let valid = Wal::valid_snapshots(&disk, dir()).unwrap();
    let indexes: Vec<u64> = valid.iter().map(|snapshot| snapshot.index.unwrap()).collect();
    assert_eq!(indexes, [0, 10, 20, 30], "31 is not committed");
    assert_eq!(valid[1], snapshot_record(10, 1));

    let at = |index, term| read_log(&disk, dir(), SnapshotId { index, term });
    assert_eq!(at(20, 1).unwrap().entries.len(), 10);
    assert!(matches!(at(20, 2), Err(Error::SnapshotMismatch { found: 1, .. })));
    assert!(matches!(at(21, 1), Err(Error::SnapshotNotFound { index: 21, .. })));
    let snapshot_id = SnapshotId { index: 20, term: 1 };
    let (_, recovered) = open_at(shared(&disk), dir(), snapshot_id, small(2000)).unwrap();
    assert_eq!(recovered.entries[0].index, Some(21));
}

#[test]
fn rejects_an_incomplete_snapshot_record() {
    let disk = disk(1);
    let mut wal = create(&disk, Options::default());
    for broken in [
        walpb::Snapshot { index: None, ..snapshot_record(1, 1) },
        walpb::Snapshot { term: None, ..snapshot_record(1, 1) },
        walpb::Snapshot { conf_state: None, ..snapshot_record(1, 1) },
    ] {
        assert!(matches!(wal.save_snapshot(&broken), Err(Error::IncompleteSnapshot)));
    }
    wal.save_snapshot(&snapshot_record(1, 1)).unwrap();
}

#[test]
fn purge_removes_only_released_segments() {
    let disk = disk(1);
    let mut wal = create(&disk, small(1000));
    // One entry fills a segment: the names have indexes 0, 2, 3, ... 9.
    for index in 1..=8 {
        let _ = wal.append(&[entry(1, index, &[1; 1000])], Some(state(1, 1, index))).unwrap();
    }
    wal.save_snapshot(&snapshot_record(5, 1)).unwrap();
    assert_eq!(segments(&disk).len(), 9);
    assert_eq!(purge(&disk, dir(), 1).unwrap(), [""; 0]);
    wal.release_lock_to(5);
    let removed = purge(&disk, dir(), 1).unwrap();
    assert_eq!(removed.len(), 3);
    assert_eq!(segments(&disk)[0], "0000000000000003-0000000000000004.wal");
    assert_eq!(purge(&disk, dir(), 1).unwrap().len(), 0);
    let valid = Wal::valid_snapshots(&disk, dir()).unwrap();
    assert_eq!(valid, [snapshot_record(5, 1)]);
    drop(wal);
    let snapshot_id = SnapshotId::from(&valid[0]);
    let (mut wal, recovered) = open_at(shared(&disk), dir(), snapshot_id, small(1000)).unwrap();
    assert_eq!(terms_and_indexes(&recovered), [(1, 6), (1, 7), (1, 8)]);
    wal.release_lock_to(100);
    assert_eq!(purge(&disk, dir(), 2).unwrap().len(), 4);
    assert_eq!(segments(&disk).len(), 2);
}

#[test]
fn a_log_in_use_is_locked_but_can_be_read() {
    let disk = disk(1);
    let wal = create(&disk, Options::default());
    let error = open(&disk, Options::default()).unwrap_err();
    assert!(matches!(error, Error::Locked { .. }), "{error}");
    assert!(error.to_string().ends_with("is locked by another process"));
    assert!(read_log(&disk, dir(), SnapshotId::default()).is_ok());
    drop(wal);
    open(&disk, Options::default()).unwrap();
}

#[test]
fn other_files_survive_the_creation_and_the_purge_of_a_log() {
    let disk = disk(1);
    let beside = dir().with_added_extension("tmp").join("notes");
    let others = [dir().join("backups/monday.db"), dir().join("0.wal"), beside];
    for path in &others {
        disk.create_dir_all(path.parent().unwrap()).unwrap();
        disk.open(path, pintle_env::Access::Create).unwrap();
    }
    let mut wal = create(&disk, small(1000));
    let _ = wal.append(&[entry(1, 1, &[1; 1000])], None).unwrap();
    drop(wal);
    assert_eq!(purge(&disk, dir(), 1).unwrap(), ["0000000000000000-0000000000000000.wal"]);
    assert!(others.iter().all(|path| disk.exists(path).unwrap()));
}

#[test]
fn a_link_to_the_directory_stays_also_while_its_target_is_missing() {
    let root = pintle_testkit::TempDir::new("linked-log");
    let (link, target) = (root.join("link"), root.join("target"));
    std::os::unix::fs::symlink(&target, &link).unwrap();
    let create = || Wal::create_with(Arc::new(pintle_env::RealDisk), &link, METADATA, small(1000));
    create().unwrap_err();
    std::fs::create_dir(&target).unwrap();
    create().unwrap();
    assert!(link.is_symlink() && Wal::exists(&pintle_env::RealDisk, &target).unwrap());
}

#[test]
fn create_fails_where_a_log_exists() {
    let disk = disk(1);
    drop(create(&disk, Options::default()));
    let again = Wal::create(shared(&disk), dir(), METADATA);
    assert!(matches!(again, Err(Error::Exists(_))));
}

#[test]
fn a_missing_log_or_segment_is_an_error_that_names_it() {
    let disk = disk(1);
    disk.create_dir_all(dir()).unwrap();
    assert!(matches!(open(&disk, Options::default()), Err(Error::NoSegments(_))));
    let mut wal = create(&disk, small(1000));
    for index in 1..=4 {
        let _ = wal.append(&[entry(1, index, &[1; 1000])], Some(state(1, 1, index))).unwrap();
    }
    drop(wal);
    disk.remove_file(&dir().join("0000000000000002-0000000000000003.wal")).unwrap();
    let error = open(&disk, Options::default()).unwrap_err();
    assert!(matches!(error, Error::MissingSegment(_)), "{error}");
    disk.remove_file(&dir().join("0000000000000000-0000000000000000.wal")).unwrap();
    assert!(matches!(open(&disk, Options::default()), Err(Error::NoSegmentFor(0))));
}

#[test]
fn rejects_segments_with_different_metadata() {
    let disk = disk(1);
    let mut wal = create(&disk, small(1000));
    let _ = wal.append(&[entry(1, 1, &[1; 1000])], None).unwrap();
    drop(wal);
    let path = dir().join("0000000000000001-0000000000000002.wal");
    let bytes = read_file(&disk, &path);
    // Change one byte of the metadata and correct the crc.
    let mut other = METADATA.to_vec();
    other[3] ^= 1;
    let crc = u32::from_le_bytes(crc_before(&bytes).to_le_bytes());
    let crc = crc32c::crc32c_append(crc, &other);
    let record =
        pintle_proto::walpb::Record { r#type: Some(1), crc: Some(crc), data: Some(other.into()) };
    let mut changed = bytes[..frame_len(&bytes)].to_vec();
    changed.extend(frame(&record));
    write_file(&disk, &path, &changed);
    let error = open(&disk, Options::default()).unwrap_err();
    assert!(error.to_string().contains("conflicting metadata found"), "{error}");
}

#[test]
fn rejects_a_gap_between_entries() {
    let disk = disk(1);
    let mut wal = create(&disk, Options::default());
    let _ = wal.append(&[entry(1, 1, b""), entry(1, 3, b"")], None).unwrap();
    drop(wal);
    let error = open(&disk, Options::default()).unwrap_err();
    let text = "slice bounds out of range, snapshot[Index: 0, Term: 0], \
                current entry[Index: 3, Term: 1], len(ents): 1";
    assert!(error.to_string().contains(text), "{error}");
}

#[test]
fn after_a_full_disk_the_log_must_be_reopened() {
    let disk = disk(1);
    let mut wal = create(&disk, small(4096));
    disk.set_capacity(Some(disk.used() + 100));
    let error = wal.append(&[entry(1, 1, &[1; 5000])], None).unwrap_err();
    assert!(matches!(error, Error::DiskFull { .. }), "{error}");
    assert!(matches!(wal.append(&[entry(1, 1, b"")], None), Err(Error::Broken)));
    assert!(matches!(wal.sync(), Err(Error::Broken)));
    drop(wal);
    let (mut wal, recovered) = open(&disk, small(4096)).unwrap();
    assert_eq!(recovered.entries, []);
    let _ = wal.append(&[entry(1, 1, b"")], None).unwrap();
}

#[test]
fn after_a_failed_sync_the_log_must_be_reopened() {
    let disk = disk(1);
    let mut wal = create(&disk, Options::default());
    let _ = wal.append(&[entry(1, 1, b"x")], None).unwrap();
    disk.fail(pintle_env::DiskCall::SyncData, ".wal", 0);
    assert!(matches!(wal.sync(), Err(Error::Io { action: "sync", .. })));
    assert!(matches!(wal.append(&[entry(1, 2, b"")], None), Err(Error::Broken)));
    assert!(matches!(wal.sync(), Err(Error::Broken)));
}

/// After a failed sync the page cache has data that the disk does not have, and a later sync does
/// not write it. Entries that were read on a restart must survive a power failure all the same.
#[test]
fn entries_read_after_a_failed_sync_survive_a_power_failure() {
    let data = vec![7; 900 << 10];
    let long = vec![9; 7 << 20];
    for seed in 0..6 {
        let disk = disk(seed);
        let mut wal = create(&disk, Options::default());
        disk.fail(pintle_env::DiskCall::SyncData, ".wal", seed / 2 % 3);
        let mut index = 0;
        while index < 50 {
            let entries: Vec<_> = (index + 1..=index + 10)
                .map(|index| entry(1, index, if index % 8 == 0 { &long } else { &data }))
                .collect();
            index += 10;
            // With odd seeds, the log decides alone when to sync.
            let appended = match seed % 2 {
                0 => wal.append(&entries, None).and_then(|_| wal.sync()),
                _ => entries.chunks(1).try_for_each(|one| wal.append(one, None).map(drop)),
            };
            if appended.is_err() {
                break;
            }
        }
        assert!(index < 50, "seed {seed}: the sync has failed");
        drop(wal);
        let disk = disk.kill();
        let (wal, recovered) = open(&disk, Options::default()).unwrap();
        drop(wal);
        let disk = disk.crash();
        let (_, again) = open(&disk, Options::default()).unwrap();
        assert_eq!(again.entries.len(), recovered.entries.len(), "seed {seed}");
        assert!(again.entries == recovered.entries, "seed {seed}");
    }
}

#[test]
fn without_fsync_no_sync_is_called() {
    let disk = disk(1);
    let options = Options { sync: false, segment_bytes: 1000 };
    let mut wal = create(&disk, options);
    disk.fail(pintle_env::DiskCall::SyncData, "", 0);
    disk.fail(pintle_env::DiskCall::SyncDir, "", 0);
    for index in 1..=4 {
        let _ = wal.append(&[entry(1, index, &[1; 1000])], Some(state(1, 1, index))).unwrap();
    }
    wal.close().unwrap();
    assert_eq!(open(&disk, options).unwrap().1.entries.len(), 4);
}

fn frame_len(bytes: &[u8]) -> usize {
    let field = u64::from_le_bytes(bytes[..8].try_into().unwrap());
    8 + ((field & (u64::MAX >> 8)) as usize).next_multiple_of(8)
}

fn crc_before(bytes: &[u8]) -> u32 {
    use pintle_proto::Message;
    let len = bytes[0] as usize;
    pintle_proto::walpb::Record::decode(&bytes[8..8 + len]).unwrap().crc.unwrap()
}

fn frame(record: &pintle_proto::walpb::Record) -> Vec<u8> {
    use pintle_proto::Message;
    let body = record.encode_to_vec();
    let padding = body.len().next_multiple_of(8) - body.len();
    let top = if padding > 0 { (0x80 | padding as u64) << 56 } else { 0 };
    let mut bytes = (body.len() as u64 | top).to_le_bytes().to_vec();
    bytes.extend(body);
    bytes.resize(bytes.len() + padding, 0);
    bytes
}

#[test]
fn any_part_of_a_log_with_overwritten_entries_can_be_read_from_its_files() {
    let (disk, mut random) = (disk(1), pintle_env::Random::new(1));
    let (mut wal, data) = (create(&disk, small(3 << 20)), vec![7; 300_000]);
    let (mut expected, mut term) = (Vec::new(), 1);
    for round in 1..=60 {
        if round % 20 == 15 {
            expected.truncate(expected.len() - 1 - random.index(9));
            term += 1;
        }
        let (index, len) = (expected.len() as u64 + 1, random.index(data.len()));
        let _ = wal.append(&[entry(term, index, &data[..len])], Some(state(term, 1, 0))).unwrap();
        expected.push((index, term, len));
    }
    let entries = pintle_wal::read(&disk, dir(), SnapshotId::default()).unwrap().entries;
    let read = |part: pintle_wal::StoredEntries| -> Vec<_> {
        part.read().map(Result::unwrap).map(|it| (it.index(), it.term(), it.data().len())).collect()
    };
    assert_eq!(entries.count(), expected.len() as u64);
    for (at, &(index, term, _)) in expected.iter().enumerate() {
        assert_eq!(entries.term(index), Some(term));
        assert_eq!(read(entries.after(index - 1).up_to(index)), expected[at..=at]);
    }
    let mut joined = entries.clone();
    joined.continue_with(&entries, 17);
    assert_eq!(read(joined), expected);
    let tail = read(entries.after(entries.index_before_last_bytes(1 << 20)));
    assert!((1_000_000..2_400_000).contains(&tail.iter().map(|(.., len)| len).sum::<usize>()));
}
