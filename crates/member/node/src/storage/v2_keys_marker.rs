//! The file `member/pintle/v2-keys`, which says that the snapshot files have keys of the v2 API.
//!
//! A member without `--enable-v2` starts without a snapshot file, as etcd 3.7 does. But if it lost
//! keys that way, it would pass the loss on to each member that gets a snapshot from it.
//!
//! Only its existence counts. Its text is `pintle v2-keys 1`.

use pintle_datadir::{MemberDir, OwnFile};
use pintle_env::Disk;
use pintle_state::State;

use super::marker_file;

pub(crate) fn has_v2_keys(state: &State) -> bool {
    state.views().v2_tree.reader().has_client_nodes()
}

pub(crate) fn find_and_try_sync(disk: &dyn Disk, member_dir: &MemberDir) -> bool {
    marker_file::find_and_try_sync(disk, &member_dir.own_file(OwnFile::V2Keys))
}

/// Creates or deletes the marker, before the log records a new snapshot. A failure stops no member,
/// since etcd needs no such file. The next snapshot tries again, or the next start if only the
/// sync of a directory has failed.
pub(crate) fn set(disk: &dyn Disk, member_dir: &MemberDir, has_keys: bool) {
    let path = member_dir.own_file(OwnFile::V2Keys);
    let updated = match (disk.exists(&path).unwrap_or(false), has_keys) {
        (false, true) => marker_file::write(disk, &path, "pintle v2-keys 1\n"),
        (true, false) => pintle_env::remove_file(disk, &path),
        _ => Ok(()),
    };
    if let Err(error) = updated {
        tracing::warn!(path = %path.display(), %error, "cannot record whether there are v2 keys");
    }
}
