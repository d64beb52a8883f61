//! `utl check` agrees with a real start.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown, symlink};
use std::path::{Path, PathBuf};

use pintle_e2e::{Cluster, Server};

use crate::gateway::http::{Connection, HttpRequest};
use crate::timing::TIMEOUT;
use crate::verdicts::{assert_can_start, check, diagnose};

const FLAGS: [&str; 2] = ["--snapshot-count=3", "--unsafe-no-fsync"];

/// Its name, a change of the directory `member`, and whether the member starts afterwards.
type Case = (&'static str, fn(&Path), bool);

fn snapshots(member: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(member.join("snap")).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> =
        paths.filter(|it| it.extension().is_some_and(|it| it == "snap")).collect();
    paths.sort();
    paths
}

fn damage_snapshots(member: &Path) {
    snapshots(member).iter().for_each(|path| fs::write(path, "damaged").unwrap());
}

/// Repeats a write until the log has recorded two snapshots, each before the file of the next.
fn write_snapshots(cluster: &Cluster, write: &HttpRequest) {
    let member = cluster.member(0);
    let written = pintle_e2e::wait_until(TIMEOUT, || {
        assert!(Connection::new(member.address()).send(write).status < 300);
        (snapshots(&member.data_dir().join("member")).len() > 2).then_some(())
    });
    written.expect("the member writes snapshots");
}

fn try_cases(cluster: &mut Cluster, cases: &[Case], verdict: fn(&Cluster, bool)) {
    cluster.stop(0).unwrap();
    cluster.save_data(0).unwrap();
    for (name, change, starts) in cases {
        eprintln!("{name}");
        cluster.roll_back(0).unwrap();
        change(&cluster.member(0).data_dir().join("member"));
        verdict(cluster, *starts);
        assert_eq!(cluster.restart(0).is_ok(), *starts, "{name}");
        cluster.kill(0).unwrap();
    }
}

#[test]
fn v2_keys_are_counted_and_need_a_snapshot_file() {
    let flags = [&FLAGS[..], &["--enable-v2"]].concat();
    let mut cluster = Cluster::start("check-v2", &[&Server::pintle()], &flags).unwrap();
    write_snapshots(&cluster, &HttpRequest::new("/v2/keys/dir/a?value=1", "").method("PUT"));
    let output = diagnose(cluster.member(0), &[]);
    assert!(output.stdout.contains("info: v2 keys: 1\n"), "{output:?}");
    let cases: [Case; 2] = [
        ("the newest", |it| fs::write(snapshots(it).pop().unwrap(), "damaged").unwrap(), true),
        ("all", damage_snapshots, false),
    ];
    try_cases(&mut cluster, &cases, |cluster, starts| {
        let output = check(cluster.member(0), &[]);
        let text = if starts { "info: v2 keys: 1\n" } else { "has no usable snapshot file" };
        assert!((output.code == 0) == starts && output.stdout.contains(text), "{output:?}");
    });
    assert_eq!(check(cluster.member(0), &["--enable-v2=false"]).code, 0);
}

#[test]
fn only_damage_that_stops_the_member_is_an_error() {
    let mut cluster = Cluster::start("check-v3", &[&Server::pintle()], &FLAGS).unwrap();
    write_snapshots(&cluster, &HttpRequest::new("/v3/kv/put", r#"{"key":"YQ=="}"#));
    fn receive_db(member: &Path, content: &[u8]) {
        for path in snapshots(member) {
            let (_, index) = path.to_str().unwrap().rsplit_once('-').unwrap();
            fs::write(member.join(format!("snap/{index}.db")), content).unwrap();
        }
        fs::remove_file(member.join("snap/db")).unwrap();
    }
    let cases: [Case; 4] = [
        ("damaged snapshot files", damage_snapshots, true),
        ("a dangling link", |it| symlink("nowhere", it.with_file_name("latest")).unwrap(), true),
        ("a received db", |it| receive_db(it, &fs::read(it.join("snap/db")).unwrap()), true),
        ("a damaged received db", |it| receive_db(it, &[7; 20_000]), false),
    ];
    try_cases(&mut cluster, &cases, |cluster, starts| assert_can_start(cluster.member(0), starts));
}

#[test]
#[ignore = "needs root"]
fn only_permissions_that_stop_the_member_are_an_error() {
    fn give_to_root(path: &Path, mode: u32) {
        if !path.exists() {
            fs::create_dir(path).unwrap();
        }
        chown(path, Some(0), None).unwrap();
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }
    let mut cluster = Cluster::start_as_service_user("owners", &[&Server::pintle()], &[]).unwrap();
    let unused = |it: &Path| {
        for name in ["../lost+found", "wal/lost+found", "snap/old"] {
            give_to_root(&it.join(name), 0o700);
        }
    };
    let cases: [Case; 5] = [
        ("unused directories", unused, true),
        ("the group may write", |it| give_to_root(&it.join("snap/db"), 0o660), true),
        ("a read-only db", |it| give_to_root(&it.join("snap/db"), 0o644), false),
        ("a closed log", |it| give_to_root(&it.join("wal"), 0o700), false),
        ("a closed member", |it| give_to_root(it, 0o700), false),
    ];
    try_cases(&mut cluster, &cases, |cluster, starts| {
        let mut command = cluster.service_user().command(&Server::pintle().path).unwrap();
        command.args(["utl", "check"]).arg(cluster.member(0).data_dir());
        let as_user = pintle_e2e::run(&mut command, "", cluster.temp_dir().path()).unwrap();
        for output in [as_user, check(cluster.member(0), &[])] {
            let verdict = (output.code == 0, output.stdout.contains("chown -R"));
            assert_eq!(verdict, (starts, !starts), "{output:?}");
        }
    });
}
