mod cluster;
mod lagging_db;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use pintle_env::{Access, SimDisk};
use pintle_node::Stepped;
use pintle_print::Printable as _;
use pintle_proto::etcdserverpb::{
    AuthRoleAddRequest, InternalRaftRequest, LeaseGrantRequest, PutRequest, Request,
};
use pintle_state::{LeaseId, MemberChange, MemberId};

use super::*;
use crate::fixture::write_file;
use cluster::{Cluster, SEGMENT_BYTES, dir, open};

const BUMP: u64 = 1000;

fn options(dirs: &[&str]) -> RecoverOptions {
    RecoverOptions { dirs: dirs.iter().map(PathBuf::from).collect(), ..RecoverOptions::default() }
}

fn take(disk: &SimDisk, options: &RecoverOptions) -> Result<Survey, Error> {
    let opener = DbOpener { disk: Arc::new(disk.clone()), lock_timeout: Some(Duration::ZERO) };
    Survey::take(&opener, options)
}

fn new_member(dir: &str, accepts_loss: bool) -> NewMember {
    NewMember {
        data_dir: dir.into(),
        wal_dir: None,
        name: None,
        peer_urls: None,
        bump_revision: BUMP,
        accepts_loss,
        segment_bytes: SEGMENT_BYTES,
    }
}

/// Writes `/new`, and returns the report with the started member.
fn recover(disk: &SimDisk, options: &RecoverOptions, accepts_loss: bool) -> (String, Stepped) {
    let survey = take(disk, options).unwrap();
    let written = survey.write(&new_member("/new", accepts_loss));
    let report = survey.report(written.as_ref().ok()).simple(false);
    assert!(written.is_ok() && survey.is_complete() != accepts_loss, "{written:?}\n{report}");
    (report, open(disk, "/new"))
}

/// Returns the exit code of a command line, and all that it has printed.
fn run(disk: &SimDisk, arguments: &str) -> (u8, String) {
    let arguments: Vec<_> = arguments.split(' ').map(OsString::from).collect();
    let (mut output, mut errors) = (Vec::new(), Vec::new());
    let code = crate::run_with(&arguments, Arc::new(disk.clone()), &mut output, &mut errors);
    (code, String::from_utf8([output, errors].concat()).unwrap())
}

/// Returns the revisions of the acknowledged puts that a member lacks.
fn lost(member: &Stepped, acknowledged: &BTreeMap<String, i64>) -> Vec<i64> {
    let reader = &member.views().reader;
    let is_kept = |key: &str| {
        let found = reader.kv_at(key.as_bytes(), reader.current_revision()).unwrap();
        found.is_some_and(|kv| find(&kv, &format!("value of {key} ")).is_some())
    };
    acknowledged.iter().filter(|(key, _)| !is_kept(key)).map(|(_, revision)| *revision).collect()
}

fn find(bytes: &[u8], text: &str) -> Option<usize> {
    bytes.windows(text.len()).position(|it| it == text.as_bytes())
}

/// Returns the paths of a member's files that end with `suffix`.
fn files(disk: &SimDisk, dir: &Path, suffix: &str) -> Vec<PathBuf> {
    let Ok(names) = disk.list(dir) else {
        return Vec::from_iter(dir.to_string_lossy().ends_with(suffix).then(|| dir.to_owned()));
    };
    names.iter().flat_map(|name| files(disk, &dir.join(name), suffix)).collect()
}

/// Returns the start of a file, which has all that these tests write.
fn read(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let mut bytes = vec![0; 256 << 10];
    let len = disk.open(path, Access::Read).unwrap().read_at(&mut bytes, 0).unwrap();
    bytes.truncate(len);
    bytes
}

/// Flips a bit in each copy of a key's value in these files of a member.
fn damage(disk: &SimDisk, at: usize, suffix: &str, key: &str) {
    for path in files(disk, &dir(at), suffix) {
        while let Some(offset) = find(&read(disk, &path), &format!("value of {key}")) {
            disk.flip_bit(&path, offset as u64 * 8).unwrap();
        }
    }
}

/// Returns a cluster in which `m2` has missed the last five of 35 puts.
fn cluster_with_a_lagging_member() -> Cluster {
    let mut cluster = Cluster::start(3, 1);
    cluster.acknowledge_puts(30);
    cluster.run(5);
    cluster.members[2] = None;
    cluster.acknowledge_puts(5);
    cluster
}

/// Runs a cluster with isolated, killed and removed members.
fn run_with_faults(seed: u64, random: &mut Random) -> Cluster {
    let size = 3 + random.index(3);
    let mut cluster = Cluster::start(size, seed);
    for _ in 0..20 + random.index(100) {
        let at = random.index(size);
        match random.index(40) {
            0..2 => cluster.is_isolated[at] ^= true,
            2 => cluster.members[at] = None,
            3 | 4 => cluster.restart(at),
            5 if cluster.members[at].is_some() && random.chance(1, 3) => {
                let members = cluster.member(at).views().members.list();
                let change = MemberChange::Remove(members[random.index(members.len())].id);
                if members.len() > 2 {
                    cluster.member(at).change_members(&change);
                }
            }
            6 => cluster.run(30),
            _ => cluster.put(at),
        }
        cluster.run(1);
    }
    cluster
}

#[test]
fn acknowledged_writes_are_lost_only_as_far_as_the_report_says() {
    let seeds = std::env::var("PINTLE_ROUNDS").map_or(30, |rounds| rounds.parse().unwrap());
    let (mut promises, mut losses) = (0, 0);
    for seed in 0..seeds {
        let mut random = Random::new(seed);
        let cluster = run_with_faults(seed, &mut random);
        let size = cluster.members.len();
        // A power failure can leave the checksums of a db file outdated.
        let ((disk, acknowledged), damaged_files) = match seed % 2 {
            0 => (cluster.crash(), ["none", "none", ".wal"]),
            _ => (cluster.kill(), ["none", "/db", ".wal"]),
        };
        for round in 0..4 {
            let dirs: Vec<_> = (0..size).filter(|_| random.chance(1, 2)).map(dir).collect();
            let key = format!("key{:04}", random.index(acknowledged.len() + 1));
            damage(&disk, random.index(size), damaged_files[random.index(3)], &key);
            let changes = disk.changes();
            let survey = take(&disk, &RecoverOptions { dirs, ..options(&[]) }).unwrap();
            let report = format!("seed {seed}\n{}", survey.report(None).simple(false));
            assert!(disk.changes() == changes && survey.contradictions.is_empty(), "{report}");
            let Ok(plan) = &survey.plan else { continue };
            let new_dir = format!("/new{round}");
            let (name, peer_urls) = (Some("new".to_owned()), Some("http://new:2380".to_owned()));
            survey.write(&NewMember { name, peer_urls, ..new_member(&new_dir, true) }).unwrap();
            let lost = lost(&open(&disk, &new_dir), &acknowledged);
            assert!(lost.is_empty() || !survey.is_complete(), "{lost:?} {report}");
            let commit = survey.candidates[plan.choice.log].commit;
            let uncommitted = survey.candidates[plan.choice.log].last().index - commit;
            let safe = plan.content.revision - uncommitted as i64;
            assert!(lost.iter().all(|revision| *revision > safe), "{lost:?} {report}");
            promises += usize::from(survey.is_complete());
            losses += usize::from(!lost.is_empty());
        }
    }
    assert!(promises >= 10 && losses >= 3, "{promises} promises, {losses} losses");
}

#[test]
fn a_follower_that_was_killed_with_its_leader_has_the_last_put() {
    let (disk, acknowledged) = cluster_with_a_lagging_member().crash();
    let contents = || {
        let paths = (0..3).flat_map(|at| files(&disk, &dir(at), ""));
        paths.map(|path| (read(&disk, &path), path)).collect::<Vec<_>>()
    };
    let before = contents();
    let (report, member) = recover(&disk, &options(&["/m2", "/m1"]), false);
    assert!(report.contains("data of /m1") && report.contains("not known to be committed"));
    assert_eq!(lost(&member, &acknowledged), [0; 0]);
    assert_eq!(member.views().reader.current_revision(), 36 + BUMP as i64);
    assert!(report.contains("pintle --name m1 --data-dir /new\n"), "{report}");
    assert!(report.contains("--name m2 --data-dir EMPTY_DIR --join http://m1:2380\n"), "{report}");
    assert!(contents() == before);

    take(&disk, &options(&["/m1", "/m2"])).unwrap().write(&new_member("/again", false)).unwrap();
    let ids = |member: &Stepped| [member.cluster_id(), member.member_id()];
    let mut all = [ids(&member), ids(&open(&disk, "/again")), ids(&open(&disk, "/m1"))].concat();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), 6, "each recovery has its own ids");
}

#[test]
fn a_possible_loss_is_named_and_needs_consent() {
    let (disk, acknowledged) = cluster_with_a_lagging_member().crash();
    let (code, text) = run(&disk, "recover /m2 --data-dir /new");
    let loss =
        "acknowledged writes after revision 31 may be lost: no intact log was seen of m0, m1,";
    assert!(code == 1 && text.contains(loss) && text.contains("--yes"), "{text}");
    assert!(!disk.exists(Path::new("/new")).unwrap());
    let (code, json) = run(&disk, "recover /m2 -w json");
    assert!(code == 0 && json.contains(r#""complete":false"#), "{json}");
    let from = RecoverOptions { from: Some("/m2/".into()), ..options(&["/m1", "/m2"]) };
    let (report, member) = recover(&disk, &from, true);
    assert!(report.contains("after revision 31 are lost: /m1 has committed"), "{report}");
    assert_eq!(lost(&member, &acknowledged), [32, 33, 34, 35, 36]);
}

#[test]
fn the_log_of_a_member_with_a_damaged_db_file_continues_an_older_one() {
    let (disk, acknowledged) = cluster_with_a_lagging_member().kill();
    damage(&disk, 1, "/db", "key0003");
    let (code, text) = run(&disk, "recover /m1");
    assert!(code == 1 && text.contains("pintle salvage /m1 NEW_DIR"), "{text}");
    let (report, member) = recover(&disk, &options(&["/m1", "/m2"]), false);
    assert!(report.contains("data of /m2 and the later log entries of /m1"), "{report}");
    assert_eq!(lost(&member, &acknowledged), [0; 0]);
}

#[test]
fn a_damaged_log_is_used_up_to_the_damage_but_proves_nothing() {
    for zeroes_a_sector in [false, true] {
        let (disk, acknowledged) = cluster_with_a_lagging_member().kill();
        let mut segments = files(&disk, &dir(1), ".wal").into_iter();
        let segment = segments.find(|it| find(&read(&disk, it), "key0034").is_some()).unwrap();
        let mut bytes = read(&disk, &segment);
        let offset = find(&bytes, "value of key0034").unwrap();
        match zeroes_a_sector {
            true => bytes[offset - 100..offset].fill(0),
            false => bytes[offset] ^= 1,
        }
        write_file(&disk, &segment, &bytes);
        let (report, member) = recover(&disk, &options(&["/m1", "/m2"]), true);
        assert!(report.contains("/m1 has a log that is"), "{report}");
        assert_eq!(lost(&member, &acknowledged), [36]);
    }
}

#[test]
fn damage_before_the_last_snapshot_does_not_matter() {
    let (disk, acknowledged) = cluster_with_a_lagging_member().kill();
    damage(&disk, 1, ".wal", "key0000");
    let (_, member) = recover(&disk, &options(&["/m1", "/m2"]), false);
    assert_eq!(lost(&member, &acknowledged), [0; 0]);
}

#[test]
fn leases_roles_and_v2_keys_are_kept_and_a_lost_snapshot_file_is_reported() {
    let mut cluster = Cluster::start(1, 1);
    let v2_put = |path: &'static str| {
        let (method, path) = (Some("PUT".to_owned()), Some(path.into()));
        let v2 = Some(Box::new(Request { method, path, ..pintle_state::empty_v2_request() }));
        InternalRaftRequest { v2, ..InternalRaftRequest::default() }
    };
    cluster.write(v2_put("/1/in-snapshot"));
    cluster.acknowledge_puts(50);
    let none = InternalRaftRequest::default;
    let lease_grant = Some(LeaseGrantRequest { id: 7, ttl: 600 });
    let put = Some(PutRequest { key: "lock".into(), lease: 7, ..PutRequest::default() });
    let auth_role_add = Some(AuthRoleAddRequest { name: "reader".into() }.into());
    for request in [
        InternalRaftRequest { lease_grant, ..none() },
        InternalRaftRequest { put, ..none() },
        InternalRaftRequest { auth_role_add, ..none() },
        v2_put("/1/in-log"),
    ] {
        cluster.member(0).propose(request);
    }
    cluster.member(0).step(Duration::ZERO).unwrap();
    let auth_revision = cluster.member(0).views().auth.revision();
    let (disk, _) = cluster.kill();

    // The older snapshot file suffices.
    let mut snapshots = files(&disk, &dir(0), ".snap");
    disk.remove_file(&snapshots.pop().unwrap()).unwrap();
    let (report, member) = recover(&disk, &options(&["/m0"]), false);
    assert!(report.contains("--data-dir /new --enable-v2") && report.contains("leases stay"));
    let views = member.views();
    let v2_keys = views.v2_tree.reader().files(pintle_v2store::KEYS_DIRECTORY);
    assert_eq!(Vec::from_iter(v2_keys.keys()), ["/1/in-log", "/1/in-snapshot"]);
    assert!(views.v2_tree.reader().index() > BUMP);
    assert_eq!(views.leases.keys(LeaseId(7)).unwrap(), ["lock"]);
    assert_eq!((views.auth.revision(), views.members.list().len()), (auth_revision, 1));

    snapshots.iter().for_each(|path| disk.remove_file(path).unwrap());
    let (code, text) = run(&disk, "recover /m0 --data-dir /other");
    assert!(code == 1 && text.contains("keys of the v2 API, if any, are lost"), "{text}");
}

#[test]
fn separate_logs_and_directories_that_were_set_aside_are_read() {
    let (disk, acknowledged) = cluster_with_a_lagging_member().kill();
    disk.rename(Path::new("/m2/member/wal"), Path::new("/log2")).unwrap();
    let (code, text) = run(&disk, "recover /m2");
    assert!(code == 1 && text.contains("name it with --source-wal-dir"), "{text}");
    let db_alone = "recover /m2 --from /m2 --yes --data-dir /db-alone";
    assert!(run(&disk, db_alone).1.contains("--name of the new member is unknown"));
    let (code, text) = run(&disk, "recover /m0 /m2 --source-wal-dir /m2/=/log2");
    assert!(code == 0 && text.contains("no acknowledged write is lost"), "{text}");

    let old = Path::new("/m1/member/pintle/old-20260101");
    disk.create_dir_all(old).unwrap();
    disk.rename(Path::new("/m1/member/snap"), &old.join("snap")).unwrap();
    disk.rename(Path::new("/m1/member/wal"), Path::new("/log1.old-20260101")).unwrap();
    let wal_dirs = vec![("/m1".into(), "/log1/".into()), ("/m2".into(), "/log2".into())];
    let (report, member) =
        recover(&disk, &RecoverOptions { wal_dirs, ..options(&["/m1", "/m2"]) }, true);
    assert!(report.contains("old-20260101 is from a member that was joining"), "{report}");
    assert_eq!(lost(&member, &acknowledged), [0; 0]);
    let with_log = "recover /m1 --source-wal-dir /m1=/log1";
    disk.create_dir_all(Path::new("/log1")).unwrap();
    let with_log_beside = run(&disk, with_log);
    disk.rename(Path::new("/log1.old-20260101"), Path::new("/log1/old-20260101")).unwrap();
    assert_eq!(run(&disk, with_log), with_log_beside);
    disk.rename(Path::new("/log1/old-20260101"), &old.join("wal")).unwrap();
    let (code, text) = run(&disk, "recover /m1/member/pintle/old-20260101");
    assert!(code == 0 && text.contains("and revision 36"), "{text}");
    let (code, text) = run(&disk, "salvage /m1/member/pintle/old-20260101 /salvaged");
    assert!(code == 2 && text.contains("wrote /salvaged"), "{text}");
}

#[test]
fn a_log_that_was_rolled_back_does_not_count_as_complete() {
    let (disk, _) = cluster_with_a_lagging_member().kill();
    assert!(run(&disk, "recover /m0 /m2").1.contains("no acknowledged write is lost"));
    disk.create_dir_all(Path::new("/m2/member/pintle")).unwrap();
    disk.open(Path::new("/m2/member/pintle/rolled-back"), Access::Create).unwrap();
    let (_, text) = run(&disk, "recover /m0 /m2");
    assert!(text.contains("was rolled back") && text.contains("may be lost"), "{text}");
}

#[test]
fn wiped_members_that_have_formed_a_cluster_with_the_same_ids_are_not_chosen_silently() {
    let mut cluster = Cluster::start(3, 1);
    cluster.acknowledge_puts(5);
    let acknowledged = cluster.acknowledged.clone();
    cluster.members.fill_with(|| None);
    for at in [0, 1] {
        cluster.disk.remove_dir_all(&dir(at)).unwrap();
        cluster.restart(at);
    }
    cluster.run(1);
    let wiped = take(&cluster.disk, &options(&["/m0"]));
    assert!(matches!(wiped, Err(Error::Files(pintle_restore::Error::InUse(_)))), "{wiped:?}");
    cluster.members[0] = None;
    let (_, text) = run(&cluster.disk, "recover /m0 /m2");
    assert!(text.contains("has lost its data") && text.contains("may be lost"), "{text}");
    cluster.restart(0);
    cluster.run(60);
    cluster.put(0);
    cluster.run(10);
    let (disk, _) = cluster.kill();
    let (code, text) = run(&disk, "recover /m0 /m1 /m2 --data-dir /new --yes");
    assert!(code == 1 && text.contains("different committed entries"), "{text}");
    let from = RecoverOptions { from: Some("/m2".into()), ..options(&["/m0", "/m1", "/m2"]) };
    assert_eq!(lost(&recover(&disk, &from, true).1, &acknowledged), [0; 0]);
}

#[test]
fn histories_that_have_parted_before_the_last_snapshot_are_told_apart() {
    // With many puts, the old segments of the log are gone, too.
    for (puts, difference) in [(45, "different committed entries"), (3000, "different keys")] {
        let mut cluster = Cluster::start(3, 1);
        cluster.acknowledge_puts(5);
        cluster.members.fill_with(|| None);
        for at in [0, 1] {
            cluster.disk.remove_dir_all(&dir(at)).unwrap();
            cluster.restart(at);
        }
        cluster.run(60);
        let first = cluster.member(0).member_id();
        cluster.member(0).transfer(first);
        cluster.run(8);
        cluster.acknowledge_puts(puts);
        let (code, text) = run(&cluster.kill().0, "recover /m0 /m2 --data-dir /new --yes");
        assert!(code == 1 && text.contains(difference), "{text}");
    }
}

#[test]
fn damage_in_a_db_file_without_checksums_is_found_by_the_other_directories() {
    let mut cluster = Cluster::start(3, 1);
    cluster.acknowledge_puts(30);
    cluster.run(30);
    let (disk, _) = cluster.kill();
    disk.remove_dir_all(&dir(0).join("member/pintle")).unwrap();
    damage(&disk, 0, "/db", "key0001");
    let (code, text) = run(&disk, "recover /m0 /m1 /m2 --data-dir /new");
    assert!(code == 1 && text.contains("/m0 and /m2 have different keys at revision 3"), "{text}");
    assert!(!text.contains("/m1 and /m2"), "{text}");
}

#[test]
fn a_removed_member_is_a_valid_source_but_proves_nothing() {
    let mut cluster = Cluster::start(3, 1);
    cluster.acknowledge_puts(3);
    let removed = MemberId(cluster.member(2).member_id());
    cluster.member(0).change_members(&MemberChange::Remove(removed));
    cluster.run(5);
    let (disk, acknowledged) = cluster.kill();
    let survey = take(&disk, &options(&["/m2"])).unwrap();
    let report = survey.report(None).simple(false);
    assert!(report.contains(" removed ") && !survey.is_complete(), "{report}");
    let (name, peer_urls) = (Some("new".to_owned()), Some("http://new:2380".to_owned()));
    survey.write(&NewMember { name, peer_urls, ..new_member("/new", true) }).unwrap();
    let member = open(&disk, "/new");
    assert!(member.leads());
    assert_eq!(lost(&member, &acknowledged), [0; 0]);
}

#[test]
fn bad_arguments_are_refused_and_nothing_is_written() {
    let (disk, _) = cluster_with_a_lagging_member().kill();
    recover(&disk, &options(&["/m0", "/m1"]), false);
    disk.create_dir_all(Path::new("/empty")).unwrap();
    disk.create_dir_all(Path::new("/x")).unwrap();
    disk.rename(Path::new("/m2/member"), Path::new("/x/member.tmp")).unwrap();
    disk.create_dir_all(Path::new("/log.restore/precious")).unwrap();
    let changes = disk.changes();
    for (arguments, error) in [
        ("--yes", "requires the data directories"),
        ("/m0 /typo", "open /typo: "),
        ("/m0 /m0/member", "/m0/member is named twice"),
        ("/m0 /new", "belong to different clusters: /m0 to "),
        ("/m0 --from /m1", "--from names /m1, which is none"),
        ("/m0 --source-wal-dir /log", "use DATA_DIR=WAL_DIR"),
        ("/m0 --source-wal-dir /m1=/m1", "--source-wal-dir names /m1, which is none"),
        ("/m0 --wal-dir /log", "--wal-dir is for the new member"),
        ("/empty --data-dir /n --yes", "no member can be made from these files"),
        ("/m0 /m1 --data-dir /m1", "not empty"),
        ("/m0 /m1 --data-dir /n -w fields", "not supported"),
        ("/m0 /m1 --data-dir /n --initial-advertise-peer-urls m0", "bad --name or"),
        ("/m0 /m1 --data-dir /n --wal-dir /log", "wal-dir \"/log.restore\" exists"),
        ("/m0 /x/member.tmp --data-dir /x", "would be replaced by temporary files"),
    ] {
        let (code, text) = run(&disk, &format!("recover {arguments}"));
        assert!(code != 0 && text.contains(error), "{arguments}: {text}");
    }
    assert_eq!(disk.changes(), changes);
}

#[test]
fn a_crash_leaves_a_complete_member_or_none() {
    let mut cluster = Cluster::start(2, 1);
    cluster.acknowledge_puts(3);
    let (mut disk, acknowledged) = cluster.crash();
    for changes in 0.. {
        let survey = take(&disk, &options(&["/m1"])).unwrap();
        disk.crash_after(changes);
        let is_done = survey.write(&new_member("/new", false)).is_ok();
        disk = disk.crash();
        let exists = disk.exists(Path::new("/new/member")).unwrap();
        assert!(exists || !is_done, "a recovery that has succeeded is durable");
        if exists {
            assert_eq!(lost(&open(&disk, "/new"), &acknowledged), [0; 0], "{changes}");
            break;
        }
    }
}
