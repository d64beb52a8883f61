//! Finds the db file of a member that lacks writes which are in the log beside it.
//!
//! The guarantee: `snapshot restore` drops no write that the log in the same directory records as
//! committed, if pintle has run there. pintle commits its db file up to five seconds after the log,
//! and etcd after 100 ms.

use std::path::Path;

use pintle_datadir::{MEMBER, MemberDir};
use pintle_env::Disk;
use pintle_mvcc::Backend;
use pintle_proto::raftpb::{Entry, EntryType};
use pintle_state::EntryRequest;

use super::stored_log::StoredLog;
use crate::Error;

/// Fails if the file is the db file of a member of pintle, and lacks committed writes of its log.
/// It takes no lock, so the member may still run.
pub(crate) fn refuse_lagging_db(disk: &dyn Disk, db: &Path) -> Result<(), Error> {
    // The file can be a link into a member's directory, and that directory can contain links.
    let paths = [db.canonicalize(), std::path::absolute(db)];
    let mut members = paths.iter().flatten().filter_map(|db| MemberDir::of_db(db));
    // The checksums cannot tell which program wrote the file last: a power failure outdates them.
    let is_of_pintle = |member: &MemberDir| disk.exists(&member.own_dir()).unwrap_or(false);
    let Some(member) = members.find(is_of_pintle) else { return Ok(()) };
    if lacks_writes(disk, &member) != Some(true) {
        return Ok(());
    }
    // An old copy is not inside a data directory of its own.
    let dir = member.path();
    let dir = if dir.ends_with(MEMBER) { pintle_datadir::parent(dir) } else { dir };
    Err(Error::LaggingDb { db: db.to_owned(), dir: dir.to_owned() })
}

/// Returns `None` if the db file or the log cannot be read. The restore reports the first, and is
/// the remedy for the second.
fn lacks_writes(disk: &dyn Disk, member: &MemberDir) -> Option<bool> {
    let image = Backend::open_image(disk, &member.db(), pintle_bolt::Options::default(), None);
    let applied = pintle_state::stored_applied(&image.ok()?).ok()?.index;
    let log = StoredLog::read(disk, &member.snap_dir(), &member.wal_dir(None)).ok()?;
    // The member has crashed before it replaced its db file by a received one.
    if applied < log.start.index {
        return Some(true);
    }
    let missing = log.entries.after(applied).up_to(log.commit);
    Some(missing.read().map_while(Result::ok).any(|entry| is_write(&entry)))
}

/// Returns whether an entry may change keys, leases, users or roles. Keys of the v2 API do not
/// count, since no db file has them.
fn is_write(entry: &Entry) -> bool {
    let data = entry.data.as_ref().filter(|_| entry.r#type() == EntryType::EntryNormal);
    let Some(Ok(EntryRequest::Request(request))) = data.map(EntryRequest::read) else {
        return false;
    };
    request.put.is_some()
        || request.delete_range.is_some()
        || request.txn.as_ref().is_some_and(|txn| !pintle_state::is_read_only(txn))
        || request.lease_grant.is_some()
        || request.lease_revoke.is_some()
        || request.auth_enable.is_some()
        || request.auth_disable.is_some()
        || request.auth_user_add.is_some()
        || request.auth_user_delete.is_some()
        || request.auth_user_change_password.is_some()
        || request.auth_user_grant_role.is_some()
        || request.auth_user_revoke_role.is_some()
        || request.auth_role_add.is_some()
        || request.auth_role_delete.is_some()
        || request.auth_role_grant_permission.is_some()
        || request.auth_role_revoke_permission.is_some()
}
