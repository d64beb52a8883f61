//! Reads of committed entries, compared with a model of the log.

use pintle_env::Random;
use pintle_wal::CommittedRead;

use super::*;

fn read_after(after: u64) -> CommittedRead {
    CommittedRead { after, max_bytes: 100, max_segments: usize::MAX, bookmarks: Vec::new() }
}

/// Writes a log in which new leaders overwrite entries, and snapshots replace them. Returns the
/// committed term of each index, and the first index from which on the log has all entries.
fn write_random_log(disk: &SimDisk, random: &mut Random) -> (Vec<u64>, u64) {
    let mut wal = create(disk, small(1024));
    let (mut terms, mut term, mut commit, mut first) = (vec![0], 1, 0, 1);
    for _ in 0..60 {
        match random.below(40) {
            0..8 => {
                term += 1;
                terms.truncate(commit + 1 + random.index(terms.len() - commit));
            }
            8 => {
                term += 1;
                terms.truncate(commit + 1);
                commit += 1 + random.index(6);
                terms.resize(commit + 1, term);
                first = commit as u64 + 1;
                wal.save_snapshot(&snapshot_record(commit as u64, term)).unwrap();
                let _ = wal.append(&[], Some(state(term, 1, commit as u64))).unwrap();
            }
            9..12 => wal.save_snapshot(&snapshot_record(commit as u64, terms[commit])).unwrap(),
            _ => {}
        }
        let indexes = (terms.len() as u64..).take(1 + random.index(5));
        let entries: Vec<_> = indexes.map(|index| entry(term, index, b"a request")).collect();
        terms.extend(entries.iter().map(|_| term));
        commit += random.index(terms.len() - commit);
        let _ = wal.append(&entries, Some(state(term, 1, commit as u64))).unwrap();
    }
    terms.truncate(commit + 1);
    (terms, first)
}

/// Reads from an index on as far as possible, checks the terms, and returns the last index.
fn read_all(disk: &SimDisk, after: u64, terms: &[u64]) -> u64 {
    let mut read = read_after(after);
    while let Ok(Some(found)) = read.run(disk, dir()) {
        assert_eq!(found.previous_term, terms[read.after as usize]);
        for entry in found.entries {
            read.after += 1;
            assert_eq!((entry.index(), entry.term()), (read.after, terms[read.after as usize]));
        }
        read.bookmarks = found.bookmarks;
    }
    read.after
}

#[test]
fn exactly_the_committed_entries_are_read_and_none_that_is_damaged() {
    for seed in 0..60 {
        let (disk, mut random) = (disk(seed), Random::new(seed));
        let (terms, first) = write_random_log(&disk, &mut random);
        let commit = terms.len() as u64 - 1;
        for after in (1..commit).step_by(3) {
            assert_eq!(read_all(&disk, after, &terms) == commit, after >= first, "seed {seed}");
        }
        for name in segments(&disk).iter().rev() {
            disk.flip_any_bit(&dir().join(name)).unwrap();
            read_all(&disk, first, &terms);
        }
    }
}

#[test]
fn the_newest_snapshot_is_the_last_valid_one() {
    for seed in 0..60 {
        let disk = disk(seed);
        write_random_log(&disk, &mut Random::new(seed));
        let last = Wal::valid_snapshots(&disk, dir()).unwrap().last().map(SnapshotId::from);
        assert_eq!(Wal::newest_snapshot(&disk, dir()).ok(), last);
    }
}

#[test]
fn nothing_is_read_from_too_long_a_log() {
    let disk = disk(1);
    write_random_log(&disk, &mut Random::new(1));
    let read = CommittedRead { max_segments: 1, ..read_after(1) };
    assert!(read.run(&disk, dir()).unwrap().is_none());
}

#[test]
fn a_read_after_any_index_has_all_committed_entries_or_fails() {
    for seed in 0..60 {
        let (disk, mut random) = (disk(seed), Random::new(seed));
        let (terms, first) = write_random_log(&disk, &mut random);
        for after in (0..terms.len() as u64).step_by(3) {
            let log = pintle_wal::read_after(&disk, dir(), after);
            assert_eq!(log.is_ok(), after + 1 >= first, "seed {seed}, after {after}");
            let Ok(log) = log else { continue };
            let entries = log.entries.up_to(log.hard_state.commit());
            let found: Vec<_> = entries.read().map(|entry| entry.unwrap().term()).collect();
            assert_eq!(found, terms[after as usize + 1..], "seed {seed}, after {after}");
        }
        disk.remove_file(&dir().join(&segments(&disk)[1])).unwrap();
        let log = pintle_wal::read_after(&disk, dir(), 0);
        assert!(matches!(log, Err(pintle_wal::Error::MissingSegment(_))), "seed {seed}");
    }
}
