//! Tests with data directories of older versions of etcd, some of which have a wrong member list.
//! They were written by real servers.

use std::path::Path;

use pintle_env::{Access, Disk as _, SimDisk};
use pintle_node::{Member, Options};
use pintle_testkit::{ETCD_DATA, unpack_fixture};

use crate::cluster::TestCluster;

const CLUSTERS: &str = "takeover.tar.gz";

/// Copies a data directory to a simulated disk, without the zeros at the end of log segments.
fn copy_to_sim_disk(from: &Path) -> SimDisk {
    let disk = SimDisk::new(1);
    for part in ["wal", "snap"] {
        let folder = Path::new("/srv/data/member").join(part);
        disk.create_dir_all(&folder).expect("the directory is accessible");
        for file in
            std::fs::read_dir(from.join("member").join(part)).expect("the directory is accessible")
        {
            let file = file.expect("the file is accessible");
            let mut bytes = std::fs::read(file.path()).expect("the file is readable");
            if part == "wal" {
                let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
                bytes.truncate(used.next_multiple_of(8) + 8);
            }
            let copy = disk
                .open(&folder.join(file.file_name()), Access::Create)
                .expect("the file is accessible");
            copy.write_all_at(&bytes, 0).expect("the disk has space");
            copy.sync_data().expect("the disk works");
        }
        disk.sync_dir(&folder).expect("the disk works");
    }
    disk
}

/// Starts members on the data directories of a cluster.
fn start_members(data_dirs: &Path, names: &[&str], max_learners: usize) -> TestCluster {
    let mut cluster = TestCluster::new(0);
    for name in names {
        let options = Options {
            name: (*name).to_owned(),
            bootstrap: None,
            max_learners,
            ..super::options(Path::new("/srv/data"))
        };
        cluster.add(copy_to_sim_disk(&data_dirs.join(name)), options);
    }
    cluster
}

fn voter_names(cluster: &mut TestCluster) -> Vec<Vec<String>> {
    let list = |members: Vec<Member>| -> Vec<String> {
        let mut names: Vec<_> = members
            .into_iter()
            .map(|member| {
                assert!(!member.is_learner && member.client_urls.len() == 1, "{member:?}");
                member.name
            })
            .collect();
        names.sort_unstable();
        names
    };
    (0..cluster.members.len())
        .map(|number| list(cluster.member(number).views().members.list()))
        .collect()
}

#[test]
fn promoted_learners_vote_even_if_the_db_file_lists_them_as_learners() {
    for name in ["promoted-one", "promoted-two"] {
        let directory = unpack_fixture(CLUSTERS, &[name]);
        for max_learners in [1, 2] {
            let mut cluster = start_members(&directory.join(name), &["a", "b", "c"], max_learners);
            assert_eq!(voter_names(&mut cluster), vec![["a", "b", "c"]; 3]);
            cluster.run_until("a leader", |cluster| cluster.leader().is_some());
            let leader = cluster.leader().expect("there is a leader");
            assert_eq!(cluster.member(leader).raft().config.conf_state().voters.len(), 3);
            cluster.kill(leader);
            let put = cluster.put((leader + 1) % 3, "k");
            cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&put));
            assert!(cluster.outcomes[&put].is_ok(), "two of three members are a quorum");
            cluster.start(leader);
            cluster.run_until("equal revisions", TestCluster::has_same_revision);
            assert_eq!(voter_names(&mut cluster), vec![["a", "b", "c"]; 3]);
        }
    }
}

#[test]
fn one_of_three_members_does_not_become_leader() {
    let directory = unpack_fixture(CLUSTERS, &["promoted-two"]);
    let mut cluster = start_members(&directory.join("promoted-two"), &["a"], 2);
    for _ in 0..1000 {
        cluster.step();
    }
    assert_eq!(cluster.leader(), None);
}

#[test]
fn members_from_before_a_restore_are_removed() {
    let directory = unpack_fixture(CLUSTERS, &["restored-by-3.4"]);
    let mut cluster = start_members(&directory.join("restored-by-3.4"), &["a"], 1);
    let members = cluster.member(0).views().members.list();
    let [Member { name, client_urls, is_learner: false, .. }] = &members[..] else {
        panic!("{members:?}")
    };
    assert_eq!((name.as_str(), client_urls.len()), ("a", 0), "it has not run since the restore");
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
}

/// The db file has no raft configuration, and the log has v2 requests, which etcd 3.7 cannot
/// replay.
#[test]
fn snapshots_are_saved_in_a_data_dir_created_by_etcd_3_4() {
    let name = "./3.4.23-clean";
    let directory = unpack_fixture(ETCD_DATA, &[name]);
    let mut cluster = start_members(directory.path(), &[name], 1);
    let disk = cluster.members[0].disk.clone();
    let snapshots = move || -> Vec<String> {
        let files = disk.list(Path::new("/srv/data/member/snap")).expect("the disk works");
        files.into_iter().filter(|name| name.ends_with(".snap")).collect()
    };
    let before = snapshots().pop().expect("etcd has saved a snapshot");
    // The db file does not have the term of the last entry either, which snapshots need.
    cluster.member(0).seal();
    cluster.member(0).commit_sealed().expect("the disk works");
    cluster.step();
    let without_term = |name: &String| name.starts_with("0000000000000000-");
    assert!(!snapshots().iter().any(without_term), "{:?}", snapshots());
    cluster.run_until("a snapshot soon after the start", |_| snapshots().last() > Some(&before));
    let first = snapshots().pop().expect("a snapshot was saved");
    cluster.members[0].options.raft.snapshot_count = 10;
    cluster.kill(0);
    cluster.start(0);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    for _ in 0..50 {
        cluster.put(0, "k");
    }
    cluster.run_until("the next snapshot", |_| snapshots().last() > Some(&first));
}
