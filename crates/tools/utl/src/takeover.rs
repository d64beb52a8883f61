//! Problems of a data directory of etcd when pintle or a newer etcd takes it over.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pintle_datadir::MemberDir;
use pintle_env::RealDisk;
use pintle_print::finding::Finding;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::Metadata;
use pintle_proto::raftpb::{ConfChange, EntryType};
use pintle_state::{CorrectedMember, MemberId, ReplayedState, State};
use pintle_v2store::UnixTime;
use pintle_wal::{SnapshotId, Wal};

use crate::{DbOpener, Error};

/// Finds a wrong member list and keys of the v2 API in the data directory of a stopped member. The
/// log is in `wal_dir`, or else in the data directory. Files that cannot be read have no findings
/// here, but in [`check`](crate::check). Nothing is changed.
pub fn check_takeover(data_dir: &Path, wal_dir: Option<&Path>) -> Vec<Finding> {
    let Ok(Some(TakenOver { wrong_members, has_v2_keys })) = take_over(data_dir, wal_dir) else {
        return Vec::new();
    };
    let mut findings = Vec::new();
    if !wrong_members.is_empty() {
        let wrong = wrong_members.join(", ");
        let text = format!("the member list in the db file is wrong: {wrong}");
        let remedy = "start pintle, which corrects it. etcd 3.6 would use the wrong list: before \
                      an upgrade, start the newest etcd 3.5";
        findings.push(Finding::warning(text, remedy));
    }
    if has_v2_keys {
        let text = "there are keys of the v2 API, which etcd 3.6 and newer do not keep";
        let remedy = "start all members of pintle with --enable-v2, or copy the keys to v3 keys \
                      with `pintle v2-migration start`";
        findings.push(Finding::warning(text, remedy));
    }
    findings
}

/// Returns the cluster version in the db file of a stopped member, if it can be read.
pub fn cluster_version(data_dir: &Path) -> Option<String> {
    let opener = DbOpener { disk: Arc::new(RealDisk), lock_timeout: Some(Duration::ZERO) };
    let image = opener.open_image(&MemberDir::of(data_dir).db()).ok()?;
    Some(pintle_state::recorded_cluster_version(&image.backend).ok()??.to_string())
}

/// The findings of a start of pintle.
struct TakenOver {
    /// Errors in the member list of the db file.
    wrong_members: Vec<String>,
    has_v2_keys: bool,
}

/// Loads the state in the same way as the start of a member, in memory only. Returns `None` without
/// a valid snapshot file.
fn take_over(data_dir: &Path, wal_dir: Option<&Path>) -> Result<Option<TakenOver>, Error> {
    let opener = DbOpener { disk: Arc::new(RealDisk), lock_timeout: Some(Duration::ZERO) };
    let disk = &*opener.disk;
    let member = MemberDir::of(data_dir);
    let wal_dir = member.wal_dir(wal_dir);
    let image = opener.open_image(&member.db())?;
    // The values are not needed.
    let store = pintle_mvcc::Options::without_values();
    let options = pintle_state::Options { store, ..pintle_state::Options::default() };
    let mut state = State::open(image.backend.clone(), options)?;
    let snapshots = Wal::valid_snapshots(disk, &wal_dir)?;
    let snapshot = snapshots.last().map(SnapshotId::from).unwrap_or_default();
    let log = pintle_wal::read(disk, &wal_dir, snapshot)?;
    let cluster_id = Metadata::decode(log.metadata).unwrap_or_default().cluster_id();
    let replayed = match snapshot.index {
        0 => Ok(ReplayedState::empty(1)),
        _ => {
            let name = pintle_wal::snap::file_name(snapshot.term, snapshot.index);
            let file = pintle_wal::snap::read(disk, &member.snap_dir().join(name))?;
            ReplayedState::at_snapshot(&file, cluster_id, 1)
        }
    };
    let Ok(mut replayed) = replayed else { return Ok(None) };
    let (applied, stored) = (state.applied().index, state.views().members.membership());
    // Acknowledged entries may follow the stored commit index.
    let entries = log.entries.read().map(|entry| entry.map_err(Error::from));
    replayed.replay_all(entries, &stored, None, UnixTime(0))?;
    // The db file may have these changes or not.
    let mut recently_changed = Vec::new();
    for entry in log.entries.after(applied).read() {
        let entry = entry?;
        if entry.r#type() == EntryType::EntryConfChange {
            let change = ConfChange::decode(entry.data.clone().unwrap_or_default());
            recently_changed.extend(change.map(|change| MemberId(change.node_id())));
        }
    }
    let mut corrections = state.complete(replayed);
    corrections.retain(|CorrectedMember { stored, corrected }| {
        let id = stored.as_ref().or(corrected.as_ref()).map(|member| member.id);
        id.is_some_and(|id| !recently_changed.contains(&id))
    });
    let wrong_members = corrections.iter().filter_map(describe).collect();
    let has_v2_keys = state.views().v2_tree.reader().has_client_nodes();
    Ok(Some(TakenOver { wrong_members, has_v2_keys }))
}

/// Describes a wrong record. Names and client URLs do not matter: members publish them at each
/// start.
fn describe(correction: &CorrectedMember) -> Option<String> {
    match (&correction.stored, &correction.corrected) {
        (Some(stored), None) => Some(format!("{} does not belong to the cluster", stored.id)),
        (None, Some(missing)) => Some(format!("{} is missing", missing.id)),
        (Some(stored), Some(corrected)) if stored.is_learner != corrected.is_learner => {
            let (is, was) = match corrected.is_learner {
                true => ("a learner", "a voter"),
                false => ("a voter", "a learner"),
            };
            Some(format!("{} is {is}, not {was}", stored.id))
        }
        (Some(stored), Some(corrected)) if stored.peer_urls != corrected.peer_urls => {
            Some(format!("{} has other peer URLs", stored.id))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use pintle_testkit::unpack_fixture;

    use super::*;
    use crate::fixture::{Fixture, append_v2_put, restore};

    #[test]
    fn finds_a_v2_key_after_the_stored_commit_index() {
        let dir = pintle_testkit::TempDir::new("takeover");
        let (snapshot, data_dir) = (dir.join("s.db"), dir.join("data"));
        std::fs::write(&snapshot, Fixture::new().snapshot_bytes()).expect("the disk works");
        let disk: Arc<dyn pintle_env::Disk> = Arc::new(RealDisk);
        restore(&disk, &snapshot, &data_dir);
        append_v2_put(&disk, &data_dir);
        let findings = check_takeover(&data_dir, None);
        let [finding] = findings.as_slice() else { panic!("{findings:?}") };
        assert!(finding.text.contains("keys of the v2 API"), "{finding}");
    }

    #[test]
    fn finds_the_wrong_member_list_of_etcd_3_5_16() {
        let name = "promoted-two/b";
        let segment = format!("{name}/member/wal/0000000000000000-0000000000000000.wal");
        let db = format!("{name}/member/snap/db");
        // Without the rest of the archive, which takes long to unpack.
        let files = ["--occurrence=1", &segment, &db];
        let dir = unpack_fixture("takeover.tar.gz", &files);
        // The end of the segment is zeros, which take long to read.
        let segment = File::options().write(true).open(dir.join(&segment));
        segment.expect("the log exists").set_len(1 << 20).expect("the disk works");
        let findings = check_takeover(&dir.join(name), None);
        let [finding] = findings.as_slice() else { panic!("{findings:?}") };
        let count = finding.text.matches("is a voter, not a learner").count();
        assert_eq!(count, 2, "{finding}");
    }
}
