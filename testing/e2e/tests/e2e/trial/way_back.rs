//! `--max-cluster-version`: the old etcd can return at any time.

use pintle_e2e::{Cluster, Server, all_keys};
use pintle_env::Random;

use super::{
    MAX_VERSION, ROOT, assert_output, compact, pintle, refused_requests, start_etcd,
    wait_for_version, write,
};
use crate::backups::{Backup, wait_for};
use crate::cluster::load::Load;

const ALL: [usize; 3] = [0, 1, 2];

#[test]
#[ignore = "needs etcd"]
fn etcd_3_4_returns_ten_times() {
    go_to_pintle_and_back(4);
}

#[test]
#[ignore = "needs etcd"]
fn etcd_3_5_returns_ten_times() {
    go_to_pintle_and_back(5);
}

#[test]
#[ignore = "needs etcd"]
fn etcd_3_6_returns_ten_times() {
    go_to_pintle_and_back(6);
}

fn go_to_pintle_and_back(minor: u32) {
    let (pintle_server, etcd, backup) =
        (Server::pintle(), Server::etcd_3(minor), Backup::in_directory());
    let (mut cluster, files) = start_etcd(minor, 3, &["--snapshot-count=500"]);
    refused_requests::prepare(&mut cluster);
    for (name, value) in [
        (MAX_VERSION, format!("3.{minor}").as_str()),
        ("ETCD_AUTO_REJOIN", "true"),
        ("ETCD_JOIN_USER", "root"),
        ("ETCD_JOIN_PASSWORD_FILE", &files.join("secret").to_string_lossy()),
        ("ETCD_BACKUP_URL", &backup.url),
    ] {
        cluster.set_variable(name, value);
    }
    // The first election is over, and the many later ones are to be short.
    for at in ALL {
        cluster.add_flag(at, "--heartbeat-interval=50");
        cluster.add_flag(at, "--election-timeout=500");
    }
    for (round, seed) in pintle_e2e::round_seeds("to pintle and back", 10).enumerate() {
        let mut random = Random::new(seed);
        if round == 6 {
            restore(&mut cluster, &backup);
        }
        // Old versions have other hashes after a compaction at a deletion.
        let put_revision = write(&cluster, "round");
        cluster.check_equal_hashes().unwrap();
        let load = Load::start(&cluster, seed);
        load.wait_for_writes(10);
        swap(&mut cluster, &pintle_server, &mut random);
        if round == 3 {
            let old_id = cluster.id(2).unwrap();
            cluster.restart_empty(2).unwrap();
            assert_ne!(cluster.wait_until_voter(2).unwrap(), old_id);
        }
        compact(&cluster, put_revision);
        refused_requests::send_all(&cluster, minor);
        load.wait_for_writes(20);
        swap(&mut cluster, &etcd, &mut random);
        load.wait_for_writes(10);
        load.finish(&cluster).check(&format!("round {round} with etcd 3.{minor}"));
        cluster.check_equal_hashes().unwrap();
    }
    assert_eq!(cluster.list_members().unwrap().len(), 3);
    assert_output(&pintle(&cluster, &["lease", "timetolive", "7", "--keys", ROOT]), 0, "leased");
}

/// Kills the members, either together or one after the other, and starts the other program.
fn swap(cluster: &mut Cluster, server: &Server, random: &mut Random) {
    if random.chance(1, 2) {
        ALL.iter().for_each(|at| cluster.kill(*at).unwrap());
        cluster.restart_all_as(&ALL, server).unwrap();
    } else {
        ALL.iter().for_each(|at| cluster.restart_as(*at, server).unwrap());
    }
}

/// Replaces the data of all members by the backup of pintle, and starts pintle on it.
fn restore(cluster: &mut Cluster, backup: &Backup) {
    cluster.restart_all_as(&ALL, &Server::pintle()).unwrap();
    let revision = write(cluster, "saved");
    let keys = cluster.call_until_ok(0, &all_keys(0)).unwrap().kvs;
    wait_for(cluster.member(0), "last_revision", revision);
    let members = ALL.map(|at| format!("m{at}={}", cluster.peer_url(at))).join(",");
    ALL.iter().for_each(|at| cluster.kill(*at).unwrap());
    for at in ALL {
        cluster.wipe(at).unwrap();
        let flags = [
            format!("--data-dir={}", cluster.member(at).data_dir().display()),
            format!("--name=m{at}"),
            format!("--initial-advertise-peer-urls={}", cluster.peer_url(at)),
            format!("--initial-cluster={members}"),
            format!("--to-revision={revision}"),
        ];
        backup.json("restore", &flags.each_ref().map(String::as_str));
    }
    cluster.restart_all_as(&ALL, &Server::pintle()).unwrap();
    assert_eq!(cluster.call_until_ok(0, &all_keys(0)).unwrap().kvs, keys);
}

#[test]
#[ignore = "needs etcd"]
fn a_new_cluster_is_held_until_the_option_is_removed() {
    for minor in 4..=6 {
        let pintle_server = Server::pintle();
        let mut cluster = Cluster::start("held", &[&pintle_server], &[]).unwrap();
        cluster.set_variable(MAX_VERSION, &format!("3.{minor}"));
        cluster.restart_empty(0).unwrap();
        cluster.wait_until_ready(0).unwrap();
        let revision = write(&cluster, "key");
        assert_output(&pintle(&cluster, &["status"]), 0, &format!("Return:  to etcd 3.{minor}\n"));
        cluster.restart_as(0, &Server::etcd_3(minor)).unwrap();
        assert_eq!(write(&cluster, "key"), revision + 1);
        cluster.set_variable(MAX_VERSION, "");
        cluster.restart_as(0, &pintle_server).unwrap();
        wait_for_version(&cluster, 7);
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_cluster_that_is_too_high_gets_back_by_downgrades() {
    let mut cluster = Cluster::start("too-high", &[&Server::pintle()], &[]).unwrap();
    cluster.set_variable(MAX_VERSION, "3.5");
    cluster.set_variable("ETCD_DOWNGRADE_CHECK_TIME", "100ms");
    cluster.restart(0).unwrap();
    let revision = write(&cluster, "key");
    let wait_for_words = |command: &[&str], words: &str| {
        let has_words = || pintle(&cluster, command).stdout.contains(words).then_some(());
        assert!(pintle_e2e::wait_until(crate::timing::TIMEOUT, has_words).is_some(), "{words}");
    };
    for target in ["3.6", "3.5"] {
        assert_output(&pintle(&cluster, &["diagnose"]), 0, &format!("downgrade enable {target}"));
        // The previous downgrade ends by itself.
        wait_for_words(&["downgrade", "enable", target], "success");
        wait_for_words(&["status"], &format!("to etcd {target}"));
    }
    assert!(cluster.member(0).log().contains("pintle downgrade enable 3.6"));
    assert_output(
        &pintle(&cluster, &["downgrade", "enable", "3.4"]),
        1,
        "invalid downgrade target",
    );
    cluster.restart_as(0, &Server::etcd_3(5)).unwrap();
    assert_eq!(write(&cluster, "key"), revision + 1);
}
