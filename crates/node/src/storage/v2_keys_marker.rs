//! The file `member/pintle/v2-keys`, which says that a snapshot file must not be missing.
//!
//! A member without `--enable-v2` needs no snapshot file, since etcd 3.7 writes none. But if it had
//! keys of the v2 API and started without them, it would pass that loss on to each member that gets
//! a snapshot from it.
//!
//! It is text: `pintle v2-keys 1`, and a line with the index of the snapshot. It counts only while
//! that is the newest one in the log.

use std::io;

use datadir::{MemberDir, OwnFile};
use env::Disk;

use super::marker_file;

fn text(snapshot_index: u64) -> String {
    format!("pintle v2-keys 1\n{snapshot_index}\n")
}

/// Returns whether the marker exists, and names this snapshot.
pub(crate) fn names(disk: &dyn Disk, member_dir: &MemberDir, snapshot_index: u64) -> bool {
    let found = marker_file::read(disk, &member_dir.own_file(OwnFile::V2Keys));
    found.is_ok_and(|found| found == text(snapshot_index))
}

/// Lets the marker name this snapshot.
pub(crate) fn write(
    disk: &dyn Disk,
    member_dir: &MemberDir,
    snapshot_index: u64,
) -> io::Result<()> {
    if names(disk, member_dir, snapshot_index) {
        return Ok(());
    }
    marker_file::write(disk, &member_dir.own_file(OwnFile::V2Keys), &text(snapshot_index))
}
