//! The records of the log.

use pintle_print::finding::Finding;
use pintle_proto::Message as _;
use pintle_proto::raftpb::{Entry, EntryType};
use pintle_state::EntryRequest;
use pintle_wal::{Decoder, RecordType, SnapshotId};

use super::MemberDirs;

pub(super) fn missing_log(dirs: &MemberDirs) -> Finding {
    let wal_dir = dirs.wal_dir.display();
    let prepared = pintle_datadir::prepared_wal_beside(&dirs.wal_dir);
    if dirs.opener.disk.exists(&prepared).unwrap_or(false) {
        let text = format!("{wal_dir} has no log: a restore was interrupted before its last step");
        return Finding::error(text, format!("`mv {} {wal_dir}`", prepared.display()));
    }
    let remedy = format!("if the log is elsewhere, name it with --wal-dir; {}", dirs.restore_db());
    Finding::error(format!("{wal_dir} has no log, without which no member starts"), remedy)
}

/// Reports a torn last record. Returns whether there may be keys of the v2 API: the log has a
/// request for one, or lacks entries.
pub(super) fn scan(
    dirs: &MemberDirs,
    findings: &mut Vec<Finding>,
) -> Result<bool, pintle_wal::Error> {
    let disk = &*dirs.opener.disk;
    let names = disk.list(&dirs.wal_dir).unwrap_or_default();
    let last = names.iter().rfind(|name| pintle_wal::is_segment(name));
    let mut decoder = Decoder::open(disk, &dirs.wal_dir)?;
    let (mut last_index, mut may_have_v2_keys) = (0, false);
    loop {
        match decoder.next() {
            Ok(Some(record)) if record.kind == RecordType::Entry && !may_have_v2_keys => {
                let entry = Entry::decode(record.data).unwrap_or_default();
                may_have_v2_keys = entry.index() > last_index + 1 || is_v2_write(&entry);
                last_index = entry.index();
            }
            Ok(Some(record)) if record.kind == RecordType::Snapshot => {
                let snapshot =
                    pintle_proto::walpb::Snapshot::decode(record.data).unwrap_or_default();
                may_have_v2_keys |= SnapshotId::from(&snapshot).index > last_index;
            }
            Ok(Some(_)) => {}
            Ok(None) => return Ok(may_have_v2_keys),
            Err(error)
                if error.is_unexpected_eof() && last.is_some_and(|it| it == decoder.segment()) =>
            {
                findings.push(Finding::info(format!(
                    "the last record of the log is incomplete, as after a crash: the next start \
                     removes it ({error})"
                )));
                return Ok(may_have_v2_keys);
            }
            Err(error) => return Err(error),
        }
    }
}

fn is_v2_write(entry: &Entry) -> bool {
    let data = entry.data.as_ref().filter(|_| entry.r#type() == EntryType::EntryNormal);
    let Some(Ok(EntryRequest::V2(request))) = data.map(EntryRequest::read) else { return false };
    matches!(request.method(), "PUT" | "POST")
}
