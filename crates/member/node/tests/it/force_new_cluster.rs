//! Tests of `--force-new-cluster`.

use std::path::Path;
use std::sync::Arc;

use pintle_env::SimDisk;
use pintle_node::{Member, MemberId, Options};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{InternalRaftRequest, Request};
use pintle_proto::raftpb::{ConfChange, ConfChangeType, EntryType, HardState};
use pintle_state::MemberChange;
use pintle_wal::{EntryRef, LoadedLog, SnapshotId, Wal};

use crate::bootstrap::{NEW_MEMBER_ID, add_member, put_repeatedly, start_member, three_members};
use crate::cluster::{TestCluster, url};

const WAL: &str = "/srv/data/member/wal";

fn read_log(disk: &SimDisk) -> LoadedLog {
    pintle_wal::read(disk, Path::new(WAL), SnapshotId::default())
        .and_then(pintle_wal::RecoveredLog::load)
        .expect("the log is valid")
}

fn append(disk: &SimDisk, entries: &[EntryRef<'_>], hard_state: HardState) {
    let options = pintle_wal::Options { segment_bytes: 16 << 10, sync: true };
    let disk = Arc::new(disk.clone());
    let (mut wal, _) =
        Wal::open_with(disk, Path::new(WAL), SnapshotId::default(), options).unwrap();
    let _ = wal.append(entries, Some(hard_state)).unwrap();
    wal.close().unwrap();
}

/// Appends the committed removal of a member to the log of a stopped one.
fn append_removal(disk: &SimDisk, id: u64) {
    let log = read_log(disk);
    let r#type = Some(ConfChangeType::ConfChangeRemoveNode.into());
    let data = &ConfChange { r#type, node_id: Some(id), ..Default::default() }.encode_to_vec();
    let (term, index) = (log.hard_state.term(), log.entries.last().unwrap().index() + 1);
    let entry = EntryRef { kind: EntryType::EntryConfChange, term, index, data };
    append(disk, &[entry], HardState { commit: Some(index), ..log.hard_state });
}

fn crash_all(cluster: &mut TestCluster) {
    for member in &mut cluster.members {
        member.stepped = None;
        member.disk = member.disk.crash();
        member.options.bootstrap = None;
    }
}

/// Forces a member, and checks that it is the sole voter at this revision and accepts a write: at
/// once, after a power failure without the option, and with the option again.
fn force(cluster: &mut TestCluster, number: usize, revision: i64) {
    for (is_forced, revision) in [true, false, true].into_iter().zip(revision..) {
        crash_all(cluster);
        cluster.members[number].options.force_new_cluster = is_forced;
        cluster.start(number);
        cluster.run_until("a leader", |cluster| cluster.leader() == Some(number));
        let member = cluster.member(number);
        let members = member.views().members.list();
        let members: Vec<_> = members.iter().map(|it| (it.id.0, it.is_learner)).collect();
        assert_eq!(members, [(member.member_id(), false)]);
        assert_eq!(member.views().reader.current_revision(), revision);
        put_repeatedly(cluster, number, 1);
    }
}

/// Returns a stopped cluster and its leader, whose log ends with an uncommitted change and a put.
/// `change` gets the ids of the leader and of a follower.
fn with_uncommitted(change: fn(MemberId, MemberId) -> MemberChange) -> (TestCluster, usize) {
    let mut cluster = three_members();
    // The first leader holds writes until a quorum has confirmed it.
    (0..10).for_each(|_| cluster.step());
    let leader = cluster.leader().unwrap();
    let [own, other] =
        [leader, (leader + 1) % 3].map(|number| MemberId(cluster.member(number).member_id()));
    cluster.members[leader].is_isolated = true;
    cluster.member(leader).change_members(&change(own, other));
    cluster.put(leader, "k");
    cluster.step();
    crash_all(&mut cluster);
    cluster.members[leader].is_isolated = false;
    let entries = read_log(&cluster.members[leader].disk).entries;
    assert_eq!(entries[entries.len() - 2].r#type(), EntryType::EntryConfChange);
    (cluster, leader)
}

#[test]
fn every_member_keeps_the_last_acknowledged_writes_of_both_apis() {
    // The last one is a learner.
    for survivor in 0..4 {
        let mut cluster = three_members();
        add_member(&mut cluster, true);
        let leader = cluster.leader().unwrap();
        put_repeatedly(&mut cluster, leader, 30);
        let (method, path) = (Some("PUT".to_owned()), Some("/1/k".into()));
        let v2 = Some(Box::new(Request { method, path, ..pintle_state::empty_v2_request() }));
        cluster.member(leader).propose(InternalRaftRequest { v2, ..Default::default() });
        put_repeatedly(&mut cluster, leader, 1);
        let cluster_id = cluster.member(leader).cluster_id();
        force(&mut cluster, survivor, 32);
        let member = cluster.member(survivor);
        assert_eq!(member.cluster_id(), cluster_id);
        assert_eq!(member.views().v2_tree.reader().files("/1").len(), 1);
    }
}

#[test]
fn writes_after_an_uncommitted_conf_change_are_kept() {
    fn add(number: usize) -> MemberChange {
        let peer_urls = vec![url(number)];
        MemberChange::Add(Member { id: MemberId(7), peer_urls, ..Member::default() })
    }
    let changes: [fn(MemberId, MemberId) -> MemberChange; 5] = [
        |own, _| MemberChange::Remove(own),
        |_, other| MemberChange::Remove(other),
        |_, _| add(7),
        // These two are rejected when they are applied.
        |_, _| add(0),
        |_, _| MemberChange::Promote(MemberId(7)),
    ];
    for change in changes {
        let (mut cluster, survivor) = with_uncommitted(change);
        force(&mut cluster, survivor, 2);
        add_member(&mut cluster, false);
        put_repeatedly(&mut cluster, 3, 1);
    }
}

#[test]
fn an_interrupted_start_changes_the_log_completely_or_not_at_all() {
    for interrupt in [SimDisk::crash, SimDisk::kill] {
        for changes in 0.. {
            let (mut cluster, survivor) = with_uncommitted(|own, _| MemberChange::Remove(own));
            let member = &mut cluster.members[survivor];
            let before = read_log(&member.disk);
            member.options.force_new_cluster = true;
            member.disk.crash_after(changes);
            let is_done = start_member(&member.disk, &member.options).is_ok();
            member.disk = interrupt(&member.disk);
            let after = read_log(&member.disk);
            let is_forced = after.hard_state.commit() == before.entries.len() as u64 + 2;
            assert!(is_forced || (after == before && !is_done), "after {changes} changes");
            force(&mut cluster, survivor, 2);
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn a_learner_whose_log_removes_all_voters_is_recovered() {
    let mut cluster = three_members();
    let learner = add_member(&mut cluster, true);
    put_repeatedly(&mut cluster, learner, 1);
    let voters = [0, 1, 2].map(|number| cluster.member(number).member_id());
    crash_all(&mut cluster);
    for id in voters {
        append_removal(&cluster.members[learner].disk, id);
    }
    force(&mut cluster, learner, 2);
}

#[test]
fn a_removed_member_is_refused_and_keeps_its_log() {
    let mut cluster = three_members();
    let id = cluster.member(0).member_id();
    crash_all(&mut cluster);
    let member = &cluster.members[0];
    append_removal(&member.disk, id);
    let before = read_log(&member.disk);
    let options = Options { force_new_cluster: true, ..member.options.clone() };
    let error = start_member(&member.disk, &options).map(drop).expect_err("it was removed");
    assert!(error.to_string().contains("was removed from its cluster"), "{error}");
    assert_eq!(read_log(&member.disk), before);
}

#[test]
fn a_member_that_is_not_in_its_log_gets_the_default_url_even_if_another_has_it() {
    let default_urls = vec!["http://localhost:2380".to_owned()];
    for has_entries in [false, true] {
        let mut cluster = three_members();
        let id = MemberId(cluster.member(0).member_id());
        cluster.member(0).change_members(&MemberChange::Update(id, default_urls.clone()));
        put_repeatedly(&mut cluster, 0, 1);
        let log = read_log(&cluster.members[0].disk);
        let number = add_member(&mut cluster, false);
        crash_all(&mut cluster);
        if has_entries {
            let entries: Vec<_> = log.entries.iter().map(EntryRef::from).collect();
            append(&cluster.members[number].disk, &entries, log.hard_state);
        }
        force(&mut cluster, number, 1 + i64::from(has_entries));
        let member = cluster.member(number).views().members.member(MemberId(NEW_MEMBER_ID));
        assert_eq!(member.unwrap().peer_urls, default_urls);
    }
}

/// etcd keeps no entries after it.
#[test]
fn idle_members_write_their_commit_index_to_the_log() {
    let mut cluster = three_members();
    put_repeatedly(&mut cluster, 0, 1);
    cluster.run_until("the commit index in all logs", |cluster| {
        let mut logs = cluster.members.iter().map(|member| read_log(&member.disk));
        logs.all(|log| log.hard_state.commit() == log.entries.len() as u64)
    });
}
