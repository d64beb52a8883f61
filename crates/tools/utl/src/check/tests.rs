use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use pintle_env::RealDisk;
use pintle_mvcc::{Backend, Bucket, Store};
use pintle_print::finding::{Finding, Severity};
use pintle_state::Version;
use pintle_testkit::TempDir;

use super::{check, files};
use crate::fixture::{Fixture, restore};

const SEGMENT: &str = "member/wal/0000000000000000-0000000000000000.wal";
const SNAPSHOT: &str = "member/snap/0000000000000001-0000000000000001.snap";
const DB: &str = "member/snap/db";
/// The id of the restored member.
const MEMBER_ID: &str = "8e9e05c52164694d";

/// A restored member with a directory of its own.
struct Member {
    dir: TempDir,
}

impl Member {
    fn new() -> Self {
        let dir = TempDir::new("check");
        let snapshot = dir.join("s.db");
        fs::write(&snapshot, Fixture::new().snapshot_bytes()).expect("the disk works");
        restore(&(Arc::new(RealDisk) as _), &snapshot, &dir.join("data"));
        Self { dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.join("data").join(name)
    }

    /// Returns the findings that are more than information.
    fn problems(&self) -> Vec<Finding> {
        let mut findings = check(&self.path(""), None);
        findings.retain(|finding| finding.severity != Severity::Info);
        findings
    }

    fn change_bytes(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = fs::read(self.path(name)).expect("the file exists");
        change(&mut bytes);
        fs::write(self.path(name), bytes).expect("the disk works");
    }

    fn change_db(&self, change: impl FnOnce(&Backend)) {
        let options = pintle_bolt::Options { grow_bytes: 0, ..pintle_bolt::Options::default() };
        let backend = Backend::open(Arc::new(RealDisk), &self.path(DB), options);
        let backend = backend.expect("the db file is valid");
        change(&backend);
        backend.seal();
        backend.commit_sealed().expect("the disk works");
    }
}

#[test]
fn a_restored_member_has_no_problems_and_is_not_changed() {
    let member = Member::new();
    let read = |name| fs::read(member.path(name)).expect("the file exists");
    let before = [SEGMENT, SNAPSHOT, DB].map(read);
    let findings = check(&member.path(""), None);
    let texts: Vec<_> = findings.iter().map(ToString::to_string).collect();
    assert!(texts.iter().all(|text| text.starts_with("info: ")), "{texts:?}");
    let expected = "info: revision 9, compacted up to 5; 5 keys, 1 leases (1 without keys), \
                    authentication disabled, storage version 3.7.0";
    assert!(texts.iter().any(|text| text == expected), "{texts:?}");
    assert_eq!([SEGMENT, SNAPSHOT, DB].map(read), before);
}

#[test]
fn each_damage_has_its_finding() {
    type Damage = fn(&Member);
    let cases: [(Damage, &str); 16] = [
        (|it| fs::remove_dir_all(it.path("member")).unwrap(), "error: DATA has no files of a"),
        (
            |it| fs::remove_dir_all(it.path("member/wal")).unwrap(),
            "error: DATA/member/wal has no l",
        ),
        (
            |it| fs::rename(it.path("member/wal"), it.path("member/wal.restore")).unwrap(),
            "error: DATA/member/wal has no log: a restore was interrupted before its last step. \
             Remedy: `mv DATA/member/wal.restore DATA/member/wal`",
        ),
        (|it| it.change_bytes(SEGMENT, |it| it[150] ^= 1), "error: the log cannot be read"),
        (|it| fs::remove_file(it.path(SNAPSHOT)).unwrap(), "warning: the newest snapshot file can"),
        (|it| it.change_bytes(SNAPSHOT, |it| it[20] ^= 1), "warning: the newest snapshot file can"),
        (|it| fs::remove_file(it.path(DB)).unwrap(), "error: DATA/member/snap/db is missing"),
        (|it| it.change_bytes(DB, |it| it.truncate(9000)), "error: the db file cannot be opened"),
        (
            |it| it.change_bytes(DB, |it| it[8192..].fill(0)),
            "warning: DATA/member/snap/db is damaged",
        ),
        (
            |it| it.change_db(|db| pintle_state::set_storage_version(db, Version::new(3, 8))),
            "error: the content of the db file is not valid: storage version 3.8",
        ),
        (
            |it| {
                it.change_db(|db| {
                    put(db, Bucket::Meta, "consistent_index", &[0, 0, 0, 0, 0, 0, 0, 9])
                })
            },
            "error: the log ends at index 1, but the db file holds index 9",
        ),
        (mark_as_removed, "error: member 8e9e05c52164694d was removed from the cluster"),
        (
            |it| it.change_db(|db| put(db, Bucket::Alarm, "\x08\x01\x10\x01", b"")),
            "warning: the alarm NOSPACE of member 1 is active",
        ),
        (|it| it.change_db(put_leased), "warning: 1 keys have a lease that does not exist"),
        (
            |it| fs::create_dir(it.path("proxy")).unwrap(),
            "error: DATA has the directories `member` and `proxy`",
        ),
        (
            |it| fs::set_permissions(it.path(""), Permissions::from_mode(0o755)).unwrap(),
            "warning: other users have access to DATA",
        ),
    ];
    for (damage, expected) in cases {
        let member = Member::new();
        damage(&member);
        let data_dir = member.path("");
        let data_dir = data_dir.to_str().expect("the path is valid UTF-8").trim_end_matches('/');
        let expected = expected.replace("DATA", data_dir);
        let problems: Vec<_> = member.problems().iter().map(ToString::to_string).collect();
        let is_found = problems.iter().any(|problem| problem.starts_with(&expected));
        assert!(is_found, "{expected}: {problems:?}");
    }
}

fn mark_as_removed(member: &Member) {
    member.change_db(|db| put(db, Bucket::MembersRemoved, MEMBER_ID, b"removed"));
    assert_eq!(member.problems(), [], "a start corrects the db file from the snapshot file");
    fs::remove_file(member.path(SNAPSHOT)).expect("the file exists");
}

fn put(db: &Backend, bucket: Bucket, key: &'static str, value: &'static [u8]) {
    db.put(bucket, Bytes::from_static(key.as_bytes()), Bytes::from_static(value));
}

/// Puts a key with a lease that was never granted.
fn put_leased(db: &Backend) {
    let mut store =
        Store::open(db.clone(), pintle_mvcc::Options::default()).expect("a valid store");
    let mut txn = store.writer.txn();
    txn.put(b"leased", b"", 7);
    txn.finish();
}

#[test]
fn what_a_start_repairs_is_no_problem() {
    let member = Member::new();
    // The length of a record whose data was not written before a crash.
    member.change_bytes(SEGMENT, |bytes| {
        let end = bytes.iter().rposition(|byte| *byte != 0).expect("there are records") + 1;
        bytes[end.next_multiple_of(8)] = 100;
    });
    fs::write(member.path("member/snap/db.tmp.1"), "").expect("the disk works");
    let texts: Vec<_> = check(&member.path(""), None).iter().map(ToString::to_string).collect();
    assert!(texts[0].starts_with("info: temporary files, which the next start removes"));
    assert!(texts[1].starts_with("info: the last record of the log is incomplete"), "{texts:?}");
    assert_eq!(member.problems(), []);
}

#[test]
fn says_that_a_member_is_running() {
    let member = Member::new();
    member.change_db(|_| {
        let findings = check(&member.path(""), None);
        assert!(findings[0].text.starts_with("a member is running"), "{findings:?}");
        assert_eq!(findings.len(), 1);
    });
}

#[test]
fn warns_of_a_full_disk() {
    let finding = files::check_space(Path::new("/data"), 5 << 20).expect("there is little space");
    assert!(finding.text.starts_with("the disk of /data has only 5.2 MB left"), "{finding}");
    assert_eq!(files::check_space(Path::new("/data"), 1 << 30), None);
}

#[test]
fn permissions_of_files_that_a_member_does_not_open_are_no_problem() {
    use std::os::unix::fs::{DirBuilderExt as _, chown};

    let member = Member::new();
    for name in ["", "member", "member/snap", "member/wal", SEGMENT, SNAPSHOT, DB] {
        // Files of root are not checked. Other users may not do this, and need not.
        let _ = chown(member.path(name), Some(65534), None);
    }
    for name in ["lost+found", "backups", "member/wal/lost+found"] {
        fs::DirBuilder::new().mode(0o500).create(member.path(name)).expect("the disk works");
    }
    assert!(member.problems().is_empty(), "{:?}", member.problems());
}
