//! Damages the files of a stopped member, for tests of the checkers.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pintle_env::{Access, Disk as _, SimDisk};

use crate::run::{Bug, Run};

pub(crate) const DB: &str = "/data/member/snap/db";

/// Applies the planned bug to the files.
pub(crate) fn apply_planted_bug(run: &Run) {
    let disk = &run.disk;
    match run.plan.bug {
        Some(Bug::MissingLog) => {
            // There may be no log yet.
            let _ = disk.remove_dir_all(Path::new("/data/member/wal"));
        }
        Some(Bug::IndexAhead) => skip_an_entry(disk),
        Some(Bug::ExtraLease) => change_db(disk, |tx| {
            // A lease with a TTL of 9 seconds in etcd's encoding; id 77 is in the key and in the
            // value.
            let key = Bytes::copy_from_slice(&77_u64.to_be_bytes());
            tx.put(b"lease", key, Bytes::from_static(&[8, 77, 16, 9])).ok()
        }),
        Some(Bug::AlteredTombstone) => change_db(disk, |tx| {
            let mut records = Vec::new();
            for record in tx.range(b"key", Bound::Unbounded, Bound::Unbounded).ok()? {
                records.push(record.ok()?);
            }
            let (key, value) = records.into_iter().rfind(|(key, _)| key.len() == 18)?;
            // Append a field: version 1.
            let value = [value.as_ref(), &[32, 1]].concat();
            tx.put(b"key", key, value.into()).ok()
        }),
        Some(Bug::SwappedLeaseKeys) => {
            // There may be no db file yet.
            let _ = swap_leases(disk);
        }
        _ => {}
    }
}

/// Increases the consistent index of the db file by one, so that the next entry is skipped.
pub(crate) fn skip_an_entry(disk: &SimDisk) {
    change_db(disk, |tx| {
        let index = tx.get(b"meta", b"consistent_index").ok()??;
        let index = u64::from_be_bytes(index.as_ref().try_into().ok()?) + 1;
        let value = Bytes::copy_from_slice(&index.to_be_bytes());
        tx.put(b"meta", Bytes::from_static(b"consistent_index"), value).ok()
    });
}

/// Swaps the first two keys of the lease bucket in every page that contains it inline. Reading all
/// leases still returns the same result.
fn swap_leases(disk: &SimDisk) -> std::io::Result<()> {
    // The key is followed by the bucket header, the header of the inline page, and its elements.
    const BEFORE_ELEMENTS: usize = 32;
    const ELEMENT: usize = 16;
    let file = disk.open(Path::new(DB), Access::ReadWrite)?;
    let mut bytes = vec![0; file.len()? as usize];
    file.read_exact_at(&mut bytes, 0)?;
    // The members bucket follows in the order of names, so this matches the whole key.
    let name = b"lease\0\0\0\0\0\0\0\0";
    let starts = bytes.iter().enumerate().filter(|(_, byte)| **byte == name[0]).map(|(at, _)| at);
    let found = starts.filter(|at| bytes[*at..].starts_with(name));
    let places: Vec<usize> = found.map(|at| at + 5 + BEFORE_ELEMENTS).collect();
    for at in places {
        let Some(elements) = bytes.get(at..at + 2 * ELEMENT) else { continue };
        let number = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| elements[at + byte]));
        // Keys of leases have eight bytes.
        if (number(8), number(ELEMENT + 8)) != (8, 8) {
            continue;
        }
        // Positions are relative to their element.
        let (first, second) = (number(4) - 16, number(ELEMENT + 4) + 16);
        let mut swapped = [&elements[ELEMENT..], &elements[..ELEMENT]].concat();
        swapped[4..8].copy_from_slice(&second.to_le_bytes());
        swapped[ELEMENT + 4..ELEMENT + 8].copy_from_slice(&first.to_le_bytes());
        file.write_all_at(&swapped, at as u64)?;
    }
    file.sync_data()
}

/// Changes the db file if there is one with data in it.
fn change_db(disk: &SimDisk, change: impl FnOnce(&mut pintle_bolt::WriteTx) -> Option<()>) {
    let open = pintle_bolt::Db::open(
        Arc::new(disk.clone()),
        Path::new(DB),
        pintle_bolt::Options::default(),
    );
    let Ok(db) = open else { return };
    let mut tx = db.write();
    if change(&mut tx).is_some() {
        tx.commit().expect("the disk has no faults");
    }
}
