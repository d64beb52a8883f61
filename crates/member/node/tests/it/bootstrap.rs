//! Tests of the start of members: in a new cluster, and in an existing one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pintle_env::{Access, Disk as _, ManualClock, SimDisk};
use pintle_node::{Bootstrap, Environment, Fatal, Member, MemberId, Options, Stepped};
use pintle_state::MemberChange;

use crate::cluster::{TestCluster, TestMember, url};

pub(crate) const NEW_MEMBER_ID: u64 = 0xabc;

fn options(name: &str, bootstrap: Option<Bootstrap>) -> Options {
    Options { name: name.to_owned(), bootstrap, ..super::options(Path::new("/srv/data")) }
}

pub(crate) fn start_member(disk: &SimDisk, options: &Options) -> Result<Stepped, Fatal> {
    let clock = ManualClock::default();
    let environment = Environment { disk: Arc::new(disk.clone()), clock: Arc::new(clock) };
    Stepped::bootstrap(&environment, options, 16 << 10)
}

/// Adds a member to the cluster, and starts it with the member list of the others.
pub(crate) fn add_member(cluster: &mut TestCluster, learner: bool) -> usize {
    let leader = cluster.leader().expect("there is a leader");
    let number = cluster.members.len();
    let new_member = Member {
        id: MemberId(NEW_MEMBER_ID),
        peer_urls: vec![url(number)],
        is_learner: learner,
        ..Member::default()
    };
    let change = cluster.member(leader).change_members(&MemberChange::Add(new_member));
    cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&change));
    assert_eq!(cluster.outcomes[&change].as_ref().err(), None);
    let bootstrap = Bootstrap::Join {
        cluster_id: cluster.member(leader).cluster_id(),
        member_id: NEW_MEMBER_ID,
        members: cluster.member(leader).views().members.list(),
    };
    let member = &cluster.members[leader];
    let options = Options {
        name: format!("m{number}"),
        bootstrap: Some(bootstrap),
        ..member.options.clone()
    };
    cluster.members.push(TestMember {
        is_stalled: false,
        disk: SimDisk::new(number as u64),
        clock: member.clock.clone(),
        options,
        transport: Arc::default(),
        stepped: None,
        is_isolated: false,
        is_paused: false,
    });
    cluster.start(number);
    number
}

pub(crate) fn three_members() -> TestCluster {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    cluster
}

pub(crate) fn put_repeatedly(cluster: &mut TestCluster, number: usize, times: usize) {
    for _ in 0..times {
        let put = cluster.put(number, "k");
        cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&put));
        assert!(cluster.outcomes[&put].is_ok());
    }
}

#[test]
fn initial_members_compute_the_same_ids_whatever_the_order_of_initial_cluster() {
    let names = [("a", ["http://a:1"]), ("b", ["http://b:1"]), ("c", ["http://c:1"])];
    let one = Bootstrap::with_new(names, "t");
    let mut other = names;
    other.reverse();
    assert_eq!(one, Bootstrap::with_new(other, "t"));
    assert_ne!(one, Bootstrap::with_new(names, "another"));
    let start = |name: &str| start_member(&SimDisk::new(1), &options(name, Some(one.clone())));
    let ids = ["a", "b", "c"].map(|name| {
        let member = start(name).expect("the member starts");
        (member.cluster_id(), member.member_id())
    });
    assert!(ids.iter().all(|(cluster, _)| *cluster == ids[0].0));
    let Bootstrap::New { members } = one else { panic!("the cluster is new") };
    let mut ids_of_members: Vec<_> = ids.iter().map(|(_, member)| MemberId(*member)).collect();
    ids_of_members.sort();
    assert_eq!(ids_of_members, members.iter().map(|member| member.id).collect::<Vec<_>>());
}

#[test]
fn a_member_that_is_not_in_initial_cluster_does_not_start() {
    let bootstrap = Bootstrap::with_new([("a", ["http://a:1"])], "t");
    let refused = start_member(&SimDisk::new(1), &options("b", Some(bootstrap))).map(drop);
    assert_eq!(
        refused.expect_err("the member is not listed").to_string(),
        "couldn't find local name \"b\" in the initial cluster configuration"
    );
    let refused = start_member(&SimDisk::new(1), &options("b", None)).map(drop);
    assert_eq!(
        refused.expect_err("there are no bootstrap options").to_string(),
        "there is no log in /srv/data/member/wal, and nothing says how to begin one"
    );
}

#[test]
fn a_cluster_restarts_from_its_data_dirs_without_bootstrap_options() {
    let mut cluster = three_members();
    put_repeatedly(&mut cluster, 0, 3);
    for number in 0..3 {
        cluster.kill(number);
        let member = &mut cluster.members[number];
        member.disk = member.disk.crash();
        member.options.bootstrap = None;
    }
    for number in 0..3 {
        cluster.start(number);
    }
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    put_repeatedly(&mut cluster, 1, 1);
    cluster.run_until("equal revisions", TestCluster::has_same_revision);
    assert_eq!(cluster.revisions(), [5, 5, 5]);
}

#[test]
fn a_new_member_gets_all_data_from_the_others() {
    // The leader's log is complete in the first case, and starts after a snapshot in the others.
    for (puts, learner) in [(2, false), (60, false), (60, true)] {
        let mut cluster = three_members();
        let leader = cluster.leader().unwrap();
        put_repeatedly(&mut cluster, leader, puts);
        let new_member = add_member(&mut cluster, learner);
        cluster.run_until("equal revisions", TestCluster::has_same_revision);
        let members = cluster.member(leader).views().members.list();
        assert_eq!(cluster.member(new_member).views().members.list(), members);
        assert_eq!(cluster.member(new_member).cluster_id(), cluster.member(leader).cluster_id());
        // The others know it now, so it can forward requests.
        put_repeatedly(&mut cluster, new_member, 1);
        // After a restart it reads its id from its own log.
        cluster.kill(new_member);
        cluster.members[new_member].options.bootstrap = None;
        cluster.members[new_member].disk = cluster.members[new_member].disk.crash();
        cluster.start(new_member);
        put_repeatedly(&mut cluster, new_member, 1);
        cluster.run_until("equal revisions", TestCluster::has_same_revision);
    }
}

#[test]
fn a_new_member_connects_to_the_others_before_its_log_lists_them() {
    let mut cluster = three_members();
    put_repeatedly(&mut cluster, 0, 2);
    let new_member = add_member(&mut cluster, false);
    let peers =
        |cluster: &TestCluster| cluster.members[new_member].transport.peers.lock().unwrap().len();
    assert_eq!(peers(&cluster), 3);
    cluster.run_until("equal revisions", TestCluster::has_same_revision);
    assert_eq!(peers(&cluster), 3);
}

#[test]
fn a_new_member_that_restarts_before_it_received_anything_still_joins() {
    let mut cluster = three_members();
    put_repeatedly(&mut cluster, 0, 2);
    let new_member = add_member(&mut cluster, false);
    cluster.kill(new_member);
    cluster.members[new_member].options.bootstrap = None;
    cluster.start(new_member);
    assert_eq!(cluster.member(new_member).member_id(), NEW_MEMBER_ID);
    cluster.run_until("equal revisions", TestCluster::has_same_revision);
}

#[test]
fn a_voter_starts_again_with_more_learners_than_its_max_learners() {
    let mut cluster = three_members();
    add_member(&mut cluster, true);
    cluster.run_until("a learner", |cluster| {
        let stepped = cluster.members[0].stepped.as_ref().expect("the member runs");
        stepped.views().members.list().len() == 4
    });
    cluster.member(0).seal();
    cluster.member(0).commit_sealed().expect("the disk works");
    cluster.kill(0);
    cluster.members[0].options.max_learners = 0;
    cluster.start(0);
    assert_eq!(cluster.member(0).views().members.list().len(), 4);
}

fn segment(disk: &SimDisk) -> PathBuf {
    let wal = Path::new("/srv/data/member/wal");
    let names = disk.list(wal).expect("the log directory exists");
    wal.join(names.iter().find(|name| name.ends_with(".wal")).expect("a segment exists"))
}

#[test]
fn a_torn_first_write_is_repeated_at_the_next_start() {
    let names = (0..3).map(|number| (format!("m{number}"), [url(number)]));
    let bootstrap = Bootstrap::with_new(names, "t");
    let options = options("m0", Some(bootstrap));
    let disk = SimDisk::new(1);
    drop(start_member(&disk, &options).expect("the member starts"));
    let empty = read(&disk, &segment(&disk));
    let mut member = start_member(&disk, &options).expect("the member starts again");
    member.step(std::time::Duration::ZERO).expect("the disk works");
    drop(member);
    let whole = read(&disk, &segment(&disk));
    let wrote = whole.iter().zip(empty.iter()).position(|(one, other)| one != other);
    let mut cut = wrote.expect("the log has changed");
    let mut cuts = 0;
    loop {
        // All records before this offset are complete, and zeros follow.
        let torn: Vec<u8> = whole[..cut].iter().chain(&empty[cut..]).copied().collect();
        let disk = SimDisk::new(1);
        drop(start_member(&disk, &options).expect("the member starts"));
        write(&disk, &segment(&disk), &torn);
        let mut member = start_member(&disk, &options).expect("the member starts again");
        member.step(std::time::Duration::ZERO).expect("the disk works");
        assert_eq!(member.views().members.list().len(), 3, "cut at {cut}");
        assert_eq!(member.raft().last_index.0, 3);
        // The header of a record has its length, and its padding to a multiple of 8 bytes.
        let head: [u8; 8] = whole[cut..cut + 8].try_into().expect("the slice has eight bytes");
        if head == [0; 8] {
            break;
        }
        let padding = if head[7] & 0x80 == 0 { 0 } else { usize::from(head[7] & 7) };
        let len = u64::from_le_bytes(head) & ((1 << 56) - 1);
        cut += 8 + len as usize + padding;
        cuts += 1;
    }
    assert_eq!(cuts, 4, "three entries and a hard state");
}

fn read(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let file = disk.open(path, Access::Read).expect("the file exists");
    let mut bytes = vec![0; file.len().expect("the file has a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("the file is readable");
    bytes
}

fn write(disk: &SimDisk, path: &Path, bytes: &[u8]) {
    let file = disk.open(path, Access::Create).expect("the file is created");
    file.set_len(0).expect("the file is truncated");
    file.write_all_at(bytes, 0).expect("the file is written");
}

#[test]
fn without_pre_vote_a_restarted_member_waits_a_whole_election_timeout() {
    let mut cluster = three_members();
    put_repeatedly(&mut cluster, 0, 1);
    cluster.kill(0);
    let member = &mut cluster.members[0];
    (member.options.raft.pre_vote, member.options.raft.initial_election_tick_advance) =
        (false, true);
    member.is_isolated = true;
    let election_timeout = member.options.raft.tick * member.options.raft.election_ticks;
    cluster.start(0);
    let term = |it: &TestCluster| it.members[0].stepped.as_ref().unwrap().raft().hard_state.term;
    let before = term(&cluster);
    assert!(cluster.run_until("a campaign", |cluster| term(cluster) > before) >= election_timeout);
}

#[test]
fn a_member_that_lost_its_log_and_its_vote_does_not_help_a_deposed_leader() {
    let [mut copy, mut cluster] = [(); 2].map(|()| three_members());
    let old = cluster.leader().unwrap();
    put_repeatedly(&mut cluster, old, 2);
    cluster.run_until("equal revisions", TestCluster::has_same_revision);
    (cluster.members[old].is_paused, cluster.members[old].is_isolated) = (true, true);
    let clock = std::mem::take(&mut cluster.members[old].clock);
    cluster.run_until("another leader", |cluster| cluster.leader().is_some());
    let new = cluster.leader().unwrap();
    put_repeatedly(&mut cluster, new, 1);
    cluster.members[new].is_isolated = true;

    let follower = 3 - old - new;
    copy.kill(follower);
    cluster.kill(follower);
    cluster.members[follower].disk = copy.members[follower].disk.clone();
    cluster.start(follower);
    let member = &mut cluster.members[old];
    (member.is_paused, member.is_isolated, member.clock) = (false, false, clock);
    cluster.run_until("the loss to be noticed", |cluster| {
        cluster.members[follower].stepped.as_ref().unwrap().raft().fatal.is_some()
    });
    let put = cluster.put(old, "second history");
    (0..300).for_each(|_| cluster.step());
    assert_eq!(cluster.outcomes.get(&put), None);
}

#[test]
fn a_member_with_the_data_of_another_history_gets_that_of_the_leader() {
    // Both clusters have the same ids, and their logs the same indexes and terms.
    let [mut other, mut cluster] = ["other", "k"].map(|key| {
        let mut cluster = three_members();
        cluster.put(0, key);
        cluster.run_until("the put", |cluster| cluster.revisions() == [2; 3]);
        cluster
    });
    let leader = cluster.leader().unwrap();
    let follower = (leader + 1) % 3;
    put_repeatedly(&mut cluster, leader, 2);
    other.kill(follower);
    cluster.kill(follower);
    cluster.members[follower].disk = other.members[follower].disk.clone();
    cluster.start(follower);
    put_repeatedly(&mut cluster, leader, 1);
    cluster.run_until("equal revisions", TestCluster::has_same_revision);
    assert_eq!(cluster.member(follower).views().reader.live_keys(), 1);
}

#[test]
fn old_snapshots_and_segments_are_deleted_at_start_when_the_limits_were_lowered() {
    let mut cluster = TestCluster::new(1);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let disk = cluster.members[0].disk.clone();
    let count = |folder: &str, ending: &str| {
        let files = disk.list(&Path::new("/srv/data/member").join(folder)).expect("the disk works");
        files.iter().filter(|name| name.ends_with(ending)).count()
    };
    for _ in 0..20 {
        put_repeatedly(&mut cluster, 0, 50);
    }
    // The last put may have begun a snapshot, whose purge follows.
    cluster.run_until("five snapshots", |_| count("snap", ".snap") == 5);
    assert!(count("wal", ".wal") > 2);
    cluster.kill(0);
    let options = &mut cluster.members[0].options;
    (options.raft.max_snapshots, options.raft.max_wals, options.raft.snapshot_count) =
        (2, 2, 1_000_000);
    cluster.start(0);
    cluster.step();
    assert_eq!((count("snap", ".snap"), count("wal", ".wal")), (2, 2));
}
