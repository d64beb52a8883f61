use std::fs;
use std::sync::Arc;
use std::time::Duration;

use pintle_env::{ManualClock, RealDisk};
use pintle_node::{Environment, Fatal, Options, Stepped, StorageOptions};
use pintle_print::finding::Severity;
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use pintle_testkit::TempDir;

use super::*;
use crate::fixture::{Fixture, restore};

const KEYS: usize = 200;

fn start(data_dir: &Path) -> Result<Stepped, Fatal> {
    let environment =
        Environment { disk: Arc::new(RealDisk), clock: Arc::new(ManualClock::default()) };
    let options = Options {
        storage: StorageOptions { no_fsync: true, ..StorageOptions::default() },
        ..Options::new("default", data_dir)
    };
    let mut member = Stepped::bootstrap(&environment, &options, 64 << 10)?;
    member.step(Duration::ZERO).map(|()| member)
}

fn put(member: &mut Stepped, key: String, value: String) {
    let put = Some(PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() });
    member.propose(InternalRaftRequest { put, ..InternalRaftRequest::default() });
    member.step(Duration::ZERO).unwrap();
}

/// Creates a member that was killed when its last write was only in the log. Returns its hash.
fn create_member(dir: &TempDir) -> u32 {
    fs::write(dir.join("s.db"), Fixture::new().snapshot_bytes()).unwrap();
    restore(&(Arc::new(RealDisk) as _), &dir.join("s.db"), &dir.join("old"));
    let mut member = start(&dir.join("old")).unwrap();
    member.views().backend.db().confirm_checksums();
    for number in 0..KEYS {
        put(&mut member, format!("key{number:03}"), format!("balance {number:03} {:100}", ""));
    }
    assert!(member.seal() && member.commit_sealed().unwrap());
    put(&mut member, "last".to_owned(), "only in the log".to_owned());
    member.views().reader.hash_kv(0).unwrap().hash
}

/// Changes the db file at the last occurrence of a text. Returns the new content of the file.
fn damage(dir: &TempDir, text: &str, change: fn(&mut [u8])) -> Vec<u8> {
    let path = MemberDir::of(&dir.join("old")).db();
    let mut bytes = fs::read(&path).unwrap();
    let used = bytes.len().min(1 << 20);
    let at = bytes[..used].windows(text.len()).rposition(|it| it == text.as_bytes()).unwrap();
    change(&mut bytes[at..at + text.len()]);
    fs::write(&path, &bytes).unwrap();
    bytes
}

fn opener() -> DbOpener {
    DbOpener { disk: Arc::new(RealDisk), lock_timeout: Some(Duration::ZERO) }
}

/// Returns the printed findings, and whether the copy is complete.
fn run(dir: &TempDir) -> Result<(String, bool), Error> {
    let options =
        SalvageOptions { data_dir: dir.join("old"), wal_dir: None, new_dir: dir.join("new") };
    let Salvaged { findings, is_complete } = salvage(&opener(), &options)?;
    Ok((findings.iter().map(|it| format!("{it}\n")).collect(), is_complete))
}

#[test]
fn a_flipped_bit_is_refused_by_other_commands_and_corrected_in_the_copy() {
    let dir = TempDir::new("salvage");
    let (hash, old) = (create_member(&dir), dir.join("old"));
    let damaged = damage(&dir, "balance 100", |bytes| bytes[8] = b'9');
    let db = MemberDir::of(&old).db();

    let findings = crate::check(&old, None);
    assert!(findings.iter().any(|it| it.text.contains("\"key100\"")), "{findings:?}");
    let error = findings.iter().find(|it| it.severity == Severity::Error).unwrap();
    assert!(error.text.contains("does not match its checksum"), "{error}");
    assert!(error.remedy.contains("pintle salvage"), "{error}");
    let defragmented = crate::defragment(&opener(), &old);
    let migrated = crate::migrate(&opener(), &old, pintle_state::Version::new(3, 6), true);
    let options = crate::fixture::restore_options(&db, &dir.join("restored"));
    let restored = pintle_restore::restore(&opener().disk, &options, Default::default());
    let restored = restored.map(drop).map_err(Error::from);
    for result in [defragmented, migrated, restored] {
        assert!(
            matches!(result, Err(Error::Files(pintle_restore::Error::DamagedDb { .. }))),
            "{result:?}"
        );
    }
    assert!(crate::hash_kv(&opener(), &db, 0).is_err());

    let (text, is_complete) = run(&dir).unwrap();
    assert!(is_complete && text.contains("nothing is lost"), "{text}");
    assert_eq!(start(&dir.join("new")).unwrap().views().reader.hash_kv(0).unwrap().hash, hash);
    assert!(fs::read(db).unwrap() == damaged);
    assert_eq!(RealDisk.list(&old.join("member/pintle")).unwrap(), ["db-checksums"]);
    let is_refused = matches!(run(&dir), Err(Error::Files(pintle_restore::Error::Restore(_))));
    assert!(is_refused, "the copy is not overwritten");
}

#[test]
fn the_copy_lacks_exactly_the_keys_that_are_named() {
    let dir = TempDir::new("salvage");
    create_member(&dir);
    damage(&dir, "balance 100", |bytes| bytes.fill(0));
    let (text, is_complete) = run(&dir).unwrap();
    assert!(!is_complete && text.contains("is lost") && text.contains("\"key100\""), "{text}");
    let member = start(&dir.join("new")).unwrap();
    let has = |key: &str| {
        member
            .views()
            .reader
            .kv_at(key.as_bytes(), member.views().reader.current_revision())
            .unwrap()
            .is_some()
    };
    for key in (0..KEYS).map(|number| format!("key{number:03}")) {
        assert_eq!(has(&key), !text.contains(&key), "{key}");
    }
    assert!(has("last") && has("key000"));
}

#[test]
fn nothing_is_written_if_the_members_and_the_applied_index_are_lost() {
    let dir = TempDir::new("salvage");
    create_member(&dir);
    damage(&dir, "members_removed", |bytes| bytes[8..].fill(b'x'));
    assert!(matches!(run(&dir), Err(Error::CannotSalvage(_))));
    assert!(!dir.join("new").exists());
}

#[test]
fn a_member_starts_after_commands_that_make_its_checksums_outdated() {
    let dir = TempDir::new("salvage");
    let (hash, old) = (create_member(&dir), dir.join("old"));
    for round in 0..4 {
        match round {
            2 => crate::migrate(&opener(), &old, pintle_state::Version::new(3, 6), true).unwrap(),
            _ => crate::defragment(&opener(), &old).unwrap(),
        }
        if round == 0 {
            let (text, is_complete) = run(&dir).unwrap();
            assert!(!is_complete && text.contains("no current and confirmed checksums"), "{text}");
        }
        assert_eq!(start(&old).unwrap().views().reader.hash_kv(0).unwrap().hash, hash);
    }
}
