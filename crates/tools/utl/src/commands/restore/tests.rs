use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pintle_datadir::MemberDir;
use pintle_env::{Access, Disk, DiskCall, SimDisk};
use pintle_mvcc::{Backend, Bucket};
use pintle_net::InitialCluster;
use pintle_proto::Message as _;
use pintle_restore::{Error, RestoreError, RestoreOptions, Steps};
use pintle_state::State;
use pintle_wal::{SnapshotId, Wal};

use crate::fixture::{Fixture, write_db};
use crate::hash_kv;

/// Small segments, as the simulated disk is in memory.
const SEGMENT_BYTES: u64 = 64 << 10;

/// The log that etcdutl 3.7.1 writes for the default options, without the zeros at its end.
const RECORDED_LOG: &str = "\
    040000000000008408041000000000002000000000000000080110bb81c7fc051a1608cdd2918bd2b881cf8e0110\
    b298eaf1948386fccd010e0000000000008208051094bbc7ed0e1a040800100000007200000000000086080210db\
    f28c8e071a680801100118012260100018cdd2918bd2b881cf8e0122517b226964223a3130323736363537373433\
    3933323937353433372c227065657255524c73223a5b22687474703a2f2f6c6f63616c686f73743a32333830225d\
    2c226e616d65223a2264656661756c74227d0000000000001900000000000087080310ffefac9c011a0f080110cd\
    d2918bd2b881cf8e011801000000000000001b000000000000850805108f9a8eec0a1a11080110011a0b08cdd291\
    8bd2b881cf8e010000000000";

/// The checksum in the snapshot file of the same restore.
const RECORDED_SNAPSHOT_CRC: u32 = 2_811_318_340;

fn options(snapshot: &Path) -> RestoreOptions {
    RestoreOptions {
        snapshot: snapshot.to_owned(),
        data_dir: "/parent/data".into(),
        wal_dir: None,
        name: "default".to_owned(),
        initial_cluster: cluster("default=http://localhost:2380"),
        cluster_token: "etcd-cluster".to_owned(),
        peer_urls: urls("http://localhost:2380"),
        skip_hash_check: false,
        bump_revision: 0,
    }
}

fn cluster(text: &str) -> InitialCluster {
    InitialCluster::parse(text).expect("the URLs are valid")
}

fn urls(text: &str) -> Vec<pintle_net::Url> {
    pintle_net::parse_urls(text).expect("the URLs are valid")
}

fn restore(disk: &SimDisk, options: &RestoreOptions) -> Result<Vec<String>, Error> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    pintle_restore::restore(
        &disk,
        options,
        Steps { segment_bytes: SEGMENT_BYTES, ..Steps::default() },
    )
}

fn open_state(disk: &SimDisk, data_dir: &Path) -> State {
    let db_path = MemberDir::of(data_dir).db();
    let options = pintle_bolt::Options { grow_bytes: 0, ..pintle_bolt::Options::default() };
    let backend = Backend::open(Arc::new(disk.clone()), &db_path, options);
    State::open(backend.expect("the db file is valid"), pintle_state::Options::default())
        .expect("the state is valid")
}

#[test]
fn the_files_equal_those_of_etcdutl() {
    let fixture = Fixture::new();
    let disk = &fixture.disk;
    let options = options(&fixture.snapshot);
    restore(disk, &options).expect("the snapshot is valid");

    let wal_dir = MemberDir::of(&options.data_dir).wal_dir(None);
    let segment = wal_dir.join("0000000000000000-0000000000000000.wal");
    let segment = disk.open(&segment, Access::Read).expect("there is a log");
    let mut log = vec![0; RECORDED_LOG.len() / 2];
    segment.read_exact_at(&mut log, 0).expect("the segment is longer");
    let log: String = log.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(log, RECORDED_LOG);

    let name = "0000000000000001-0000000000000001.snap";
    let snap_dir = options.data_dir.join("member/snap");
    let mut snapshot = pintle_wal::snap::read(disk, &snap_dir.join(name)).expect("a snapshot file");
    // etcd looks for members in the new tree, and counts that as a failed read.
    let data = String::from_utf8(snapshot.data().to_vec()).expect("JSON");
    snapshot.data = Some(data.replace("\"getsFail\":0", "\"getsFail\":1").into_bytes().into());
    assert_eq!(crc32c::crc32c(&snapshot.encode_to_vec()), RECORDED_SNAPSHOT_CRC);
    assert_eq!(disk.list(&snap_dir).expect("it exists"), [name, "db"]);
    assert_eq!(disk.list(&options.data_dir).expect("it exists"), ["member"]);
}

#[test]
fn the_restored_member_has_the_keys_and_the_new_members() {
    let fixture = Fixture::new();
    let options = RestoreOptions {
        name: "b".to_owned(),
        initial_cluster: cluster(
            "a=http://127.0.0.1:11,b=http://127.0.0.1:12,b=http://127.0.0.1:14,\
             c=http://127.0.0.1:13",
        ),
        cluster_token: "tk".to_owned(),
        peer_urls: urls("http://127.0.0.1:14,http://127.0.0.1:12"),
        bump_revision: 1000,
        ..options(&fixture.snapshot)
    };
    restore(&fixture.disk, &options).expect("the snapshot is valid");
    let db_path = MemberDir::of(&options.data_dir).db();
    let hash = hash_kv(&fixture.opener(), &db_path, 0).expect("the db file is valid");
    assert_eq!((hash.hash, hash.hash_revision, hash.compact_revision), (24_119_496, 1009, 1009));

    let state = open_state(&fixture.disk, &options.data_dir);
    let ids = [0x1b26_bfb4_db23_6326, 0x76a6_6092_c76f_497b, 0xe380_4b42_06fb_7eaa];
    let members = state.views().members.list();
    assert!(members.iter().map(|member| member.id.0).eq(ids), "{members:?}");
    assert_eq!((state.applied().index, state.applied().term), (3, 1));
    assert_eq!(state.conf_state().map(|it| it.voters.clone()), Some(ids.to_vec()));
    assert_eq!(state.views().reader.current_revision(), 1009);

    let disk: Arc<dyn Disk> = Arc::new(fixture.disk.clone());
    let wal_dir = MemberDir::of(&options.data_dir).wal_dir(None);
    let snapshots = Wal::valid_snapshots(&*disk, &wal_dir).expect("the log is valid");
    let newest = snapshots.last().map(SnapshotId::from).expect("there is a snapshot");
    assert_eq!(newest, SnapshotId { index: 3, term: 1 });
    let (_, log) = Wal::open(disk, &wal_dir, newest).expect("the log is valid");
    let log = log.load().expect("the entries are valid");
    assert!(log.entries.is_empty());
    let metadata =
        pintle_proto::etcdserverpb::Metadata::decode(log.metadata).expect("valid metadata");
    assert_eq!(metadata.node_id(), ids[0]);
    assert_eq!(metadata.cluster_id(), 0xbcfd_c832_aacd_1cb3);
}

#[test]
fn a_crash_leaves_a_complete_member_or_none() {
    let mut outcomes = BTreeSet::new();
    for changes in 0.. {
        let fixture = Fixture::new();
        let options = options(&fixture.snapshot);
        fixture.disk.crash_after(changes);
        let is_done = restore(&fixture.disk, &options).is_ok();
        let disk = fixture.disk.crash();
        let member = options.data_dir.join("member");
        let exists = disk.exists(&member).expect("the disk works");
        outcomes.insert((is_done, exists));
        if !exists {
            restore(&disk, &options).expect("the data directory counts as empty");
        }
        assert_eq!(open_state(&disk, &options.data_dir).views().reader.live_keys(), 5);
        let wal_dir = MemberDir::of(&options.data_dir).wal_dir(None);
        let snapshots = Wal::valid_snapshots(&disk, &wal_dir).expect("the log is valid");
        assert_eq!(snapshots.len(), 2, "crash after {changes} changes");
        if is_done {
            break;
        }
    }
    assert!(outcomes.contains(&(false, false)) && outcomes.contains(&(true, true)));
    assert!(!outcomes.contains(&(true, false)), "a successful restore is durable");
}

#[test]
fn a_crash_with_a_separate_log_leaves_at_most_one_step_undone() {
    let mut outcomes = BTreeSet::new();
    for changes in 0.. {
        let fixture = Fixture::new();
        let (wal_dir, options) = (Path::new("/log"), options(&fixture.snapshot));
        let options = RestoreOptions { wal_dir: Some(wal_dir.into()), ..options };
        fixture.disk.crash_after(changes);
        let is_done = restore(&fixture.disk, &options).is_ok();
        let disk = fixture.disk.crash();
        let exists = |path: &Path| disk.exists(path).expect("the disk works");
        let (has_member, has_log) = (exists(&options.data_dir.join("member")), exists(wal_dir));
        outcomes.insert((is_done, has_member, has_log));
        if !has_member {
            assert!(!has_log, "a member with a log and without keys would start empty");
            restore(&disk, &options).expect("the data directory counts as empty");
        } else if !has_log {
            let error = restore(&disk, &options).expect_err("a step is missing").to_string();
            assert!(error.ends_with("finish it with `mv /log.restore /log`"), "{error}");
            disk.rename(Path::new("/log.restore"), wal_dir).expect("the disk works");
        }
        assert_eq!(open_state(&disk, &options.data_dir).views().reader.live_keys(), 5);
        let snapshots = Wal::valid_snapshots(&disk, wal_dir).expect("the log is valid");
        assert_eq!(snapshots.len(), 2, "crash after {changes} changes");
        if is_done {
            break;
        }
    }
    let expected = [(false, false, false), (false, true, false), (false, true, true)];
    assert!(expected.iter().all(|outcome| outcomes.contains(outcome)), "{outcomes:?}");
    assert!(outcomes.contains(&(true, true, true)) && outcomes.len() == 4, "{outcomes:?}");
}

#[test]
fn an_error_leaves_nothing_behind() {
    let fixture = Fixture::new();
    let disk = &fixture.disk;
    let options = RestoreOptions { wal_dir: Some("/log/".into()), ..options(&fixture.snapshot) };
    for (call, path, skipped) in [
        (DiskCall::Write, "member.tmp", 0),
        (DiskCall::Create, "log.restore", 0),
        (DiskCall::Rename, "member.tmp/snap", 0),
        (DiskCall::Rename, "member.tmp", 1),
        // The first rename creates the log in its temporary directory.
        (DiskCall::Rename, "log.restore", 1),
    ] {
        disk.fail(call, path, skipped);
        restore(disk, &options).expect_err("the disk has failed");
        let names = disk.list(Path::new("/")).expect("the disk works");
        assert_eq!(names, ["original", "s.db"], "{call:?} {path}");
    }
    restore(disk, &options).expect("the disk works");
    assert_eq!(disk.list(&options.data_dir.join("member")).expect("it exists"), ["snap"]);
    assert_eq!(disk.list(Path::new("/log")).expect("it exists").len(), 1);
    let again = restore(disk, &options).expect_err("there is a member").to_string();
    assert_eq!(again, "data-dir \"/parent/data\" not empty or could not be read");
    let options = RestoreOptions { data_dir: "/other".into(), ..options };
    let again = restore(disk, &options).expect_err("there is a log").to_string();
    assert_eq!(again, "wal-dir \"/log/\" exists");
}

#[test]
fn a_second_restore_leaves_the_files_of_a_running_one_alone() {
    let fixture = Fixture::new();
    let options = options(&fixture.snapshot);
    let disk: Arc<dyn Disk> = Arc::new(fixture.disk.clone());
    let second = |_, _| {
        let error = restore(&fixture.disk, &options).expect_err("the directory is locked");
        assert!(matches!(error, Error::Restore(RestoreError::DataDirNotEmpty(_))), "{error}");
    };
    let steps = Steps { segment_bytes: SEGMENT_BYTES, on_copied: &second, ..Steps::default() };
    pintle_restore::restore(&disk, &options, steps).expect("the disk works");
    assert_eq!(open_state(&fixture.disk, &options.data_dir).views().reader.live_keys(), 5);
}

#[test]
fn a_member_restores_beside_other_files_but_not_beside_a_log() {
    let fixture = Fixture::new();
    let disk: Arc<dyn Disk> = Arc::new(fixture.disk.clone());
    let old_log = PathBuf::from("/log/old-1");
    disk.create_dir_all(&old_log).unwrap();
    let options = RestoreOptions { wal_dir: Some("/log".into()), ..options(&fixture.snapshot) };
    let steps =
        Steps { segment_bytes: SEGMENT_BYTES, allows_other_files: true, ..Steps::default() };
    pintle_restore::restore(&disk, &options, steps).unwrap();
    assert!(disk.exists(&old_log).unwrap());
    let options = RestoreOptions { data_dir: "/second".into(), ..options };
    let error = pintle_restore::restore(&disk, &options, steps).unwrap_err();
    assert!(matches!(error, Error::Restore(RestoreError::WalDirExists(_))), "{error}");
}

#[test]
fn files_that_no_restore_has_prepared_stay() {
    let fixture = Fixture::new();
    let options = options(&fixture.snapshot);
    let moved_aside = options.data_dir.join("member.tmp/snap");
    fixture.disk.create_dir_all(&moved_aside).unwrap();
    for _ in 0..2 {
        let error = restore(&fixture.disk, &options).unwrap_err().to_string();
        assert!(error.contains("member.tmp\" not empty"), "{error}");
    }
    assert!(fixture.disk.exists(&moved_aside).unwrap());
}

#[test]
fn checks_the_checksum() {
    let fixture = Fixture::new();
    let restore_file = |path: PathBuf, skip_hash_check| {
        restore(&fixture.disk, &RestoreOptions { skip_hash_check, ..options(&path) })
    };
    let missing = "snapshot missing hash but --skip-hash-check=false";
    for len in [0, 100, 5000, 8192] {
        let error = restore_file(fixture.truncated_snapshot(len), false);
        assert_eq!(error.expect_err("it has no checksum").to_string(), missing, "{len} bytes");
    }
    // A checksum of other bytes.
    let truncated = fixture.truncated_snapshot(8192 + 32);
    let error = restore_file(truncated, false).expect_err("the checksum is wrong");
    let is_mismatch = matches!(error, Error::Restore(RestoreError::ChecksumMismatch { .. }));
    assert!(is_mismatch, "{error}");
    let error = restore_file("/none".into(), false).expect_err("there is no file").to_string();
    assert!(error.starts_with("open /none: "), "{error}");

    for len in [0, 32] {
        let error = restore_file(fixture.truncated_snapshot(len), true).expect_err("it is empty");
        assert!(matches!(error, Error::Restore(RestoreError::Empty(_))), "{error}");
    }
    write_db(&fixture.disk, Path::new("/db"));
    restore_file("/db".into(), true).expect("the db file of a member can be restored");
}

#[test]
fn fresh_volumes_are_accepted_also_after_a_crash() {
    for changes in 0.. {
        let fixture = Fixture::new();
        let (data_dir, wal_dir) = (Path::new("/data"), Path::new("/log"));
        for volume in [data_dir, wal_dir] {
            fixture.disk.create_dir_all(&volume.join("lost+found")).unwrap();
            fixture.disk.sync_dir(volume).unwrap();
        }
        fixture.disk.sync_dir(Path::new("/")).unwrap();
        let options = RestoreOptions {
            data_dir: data_dir.into(),
            wal_dir: Some(wal_dir.into()),
            ..options(&fixture.snapshot)
        };
        fixture.disk.crash_after(changes);
        let is_done = restore(&fixture.disk, &options).is_ok();
        let disk = fixture.disk.crash();
        match restore(&disk, &options) {
            Ok(_) if !is_done => {}
            Err(Error::Restore(RestoreError::Interrupted { prepared, .. })) if !is_done => {
                disk.rename(&prepared, &wal_dir.join(prepared.file_name().unwrap())).unwrap();
            }
            Err(Error::Restore(RestoreError::DataDirNotEmpty(_))) => {}
            other => panic!("crash after {changes} changes: {other:?}"),
        }
        assert_eq!(open_state(&disk, data_dir).views().reader.live_keys(), 5);
        assert_eq!(Wal::valid_snapshots(&disk, wal_dir).expect("the log is valid").len(), 2);
        assert_eq!(disk.list(data_dir).unwrap(), ["lost+found", "member"]);
        assert!(disk.exists(&wal_dir.join("lost+found")).unwrap());
        if is_done {
            break;
        }
    }
}

#[test]
fn warns_of_the_state_that_the_new_cluster_inherits() {
    let warnings = |path: &str, records: &[(Bucket, &'static str, &'static str)]| {
        let (fixture, path) = (Fixture::new(), Path::new(path));
        let db_options = pintle_bolt::Options { grow_bytes: 0, ..pintle_bolt::Options::default() };
        let backend = Backend::open(Arc::new(fixture.disk.clone()), path, db_options).unwrap();
        for &(bucket, key, value) in records {
            backend.put(bucket, key.into(), value.into());
        }
        backend.seal();
        backend.commit_sealed().unwrap();
        drop(backend);
        let options = RestoreOptions { skip_hash_check: true, ..options(path) };
        restore(&fixture.disk, &options).expect("the db file is valid").join("\n")
    };
    let (usual, empty) = (warnings("/original", &[]), warnings("/empty", &[]));
    assert!(usual.contains("has leases") && !empty.contains("has leases"), "{usual}");
    assert!(empty.contains("no key was") && !usual.contains("no key was"), "{empty}");
    let downgrade = r#"{"target-version":"3.6.0","enabled":true}"#;
    for (record, text) in [
        ((Bucket::Alarm, "\x08\x2a\x10\x01", ""), "NOSPACE of the former member 2a"),
        ((Bucket::Alarm, "\x08\x2a\x10\x02", ""), "CORRUPT of the former member 2a"),
        ((Bucket::Alarm, "\x08", ""), "may not start"),
        ((Bucket::Auth, "authEnabled", "\x01"), "authentication is enabled"),
        ((Bucket::Members, "2a", r#"{"id":42}"#), "cluster of 2 members"),
        ((Bucket::Cluster, "downgrade", downgrade), "downgrade to 3.6.0"),
    ] {
        let found = warnings("/original", &[record]);
        assert!(found.contains(text) && !usual.contains(text), "{text}: {found}");
    }
}

/// Restores with `--safe`, some seconds after a fixed time. Returns revision, first id and
/// warnings.
fn restore_safely(fixture: &Fixture, options: &RestoreOptions, seconds: u64) -> (i64, u64, String) {
    let options = RestoreOptions { data_dir: format!("/at-{seconds}").into(), ..options.clone() };
    let safe_at = Some(std::time::Duration::from_secs(1_800_000_000 + seconds));
    let steps = Steps { segment_bytes: SEGMENT_BYTES, safe_at, ..Steps::default() };
    let warnings =
        pintle_restore::restore(&fixture.opener().disk, &options, steps).unwrap().concat();
    let state = open_state(&fixture.disk, &options.data_dir);
    (state.views().reader.current_revision(), state.views().members.list()[0].id.0, warnings)
}

#[test]
fn each_safe_restore_of_a_sole_member_gives_new_ids_and_a_higher_revision() {
    let fixture = Fixture::new();
    let old = options(&fixture.snapshot);
    let newer =
        RestoreOptions { skip_hash_check: true, ..options(Path::new("/at-0/member/snap/db")) };
    let restores = [(&old, 0), (&newer, 1), (&old, 2)];
    let [first, second, third] =
        restores.map(|(options, at)| restore_safely(&fixture, options, at));
    assert!(1_000_000_000 < first.0 && first.0 < second.0 && second.0 < third.0);
    assert!(first.1 != second.1 && first.1 != third.1 && second.1 != third.1);
}

#[test]
fn members_that_are_restored_safely_on_different_days_get_the_same_new_ids() {
    let (fixture, urls) = (Fixture::new(), ["http://localhost:2380", "http://localhost:2381"]);
    let initial_cluster = cluster(&format!("default={},b={}", urls[0], urls[1]));
    let options = RestoreOptions { initial_cluster, ..options(&fixture.snapshot) };
    let [first, second] = [0, 100_000].map(|at| restore_safely(&fixture, &options, at));
    assert_eq!((first.0, first.1), (second.0, second.1));
    assert!(
        urls.iter().all(|url| pintle_state::member_id(&[url], "etcd-cluster", None).0 != first.1)
    );
    assert!(first.2.contains("--bump-revision 3277439999991"), "{}", first.2);
    let again = RestoreOptions { bump_revision: 3_277_439_999_991, ..options };
    assert_ne!(restore_safely(&fixture, &again, 1).1, first.1);
}
