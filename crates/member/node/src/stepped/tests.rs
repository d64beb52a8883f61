mod full_disk;

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::OnceLock;
use std::task::{self, Wake};

use bytes::Bytes;
use pintle_env::{Access, Clock as _, Disk as _, DiskCall, ManualClock, SimDisk};
use pintle_proto::etcdserverpb::PutRequest;
use pintle_proto::raftpb;
use pintle_state::LeaseId;
use pintle_wal::{SnapshotId, Wal};

use super::*;
use crate::Bootstrap;
use crate::RaftOptions;

fn bootstrap(disk: &SimDisk, clock: &ManualClock) -> Stepped {
    try_bootstrap(disk, clock).expect("the member starts")
}

fn try_bootstrap(disk: &SimDisk, clock: &ManualClock) -> Result<Stepped, Fatal> {
    bootstrap_with_url(disk, clock, "http://localhost:2380")
}

fn bootstrap_with_url(disk: &SimDisk, clock: &ManualClock, url: &str) -> Result<Stepped, Fatal> {
    Stepped::bootstrap(&environment(disk, clock), &options(url), 16 << 10)
}

fn environment(disk: &SimDisk, clock: &ManualClock) -> Environment {
    Environment { disk: Arc::new(disk.clone()), clock: Arc::new(clock.clone()) }
}

fn options(url: &str) -> Options {
    Options {
        bootstrap: Some(Bootstrap::with_new([("alone", [url])], "")),
        raft: RaftOptions {
            snapshot_count: 10,
            initial_election_tick_advance: false,
            ..RaftOptions::default()
        },
        request_bytes: 1 << 20,
        value_budget_bytes: 1 << 20,
        page_cache_bytes: 1 << 20,
        ..Options::new("alone", "/srv/etcd/data")
    }
}

fn put(key: &'static str) -> InternalRaftRequest {
    let put = PutRequest { key: Bytes::from_static(key.as_bytes()), ..PutRequest::default() };
    InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() }
}

/// Puts a key and returns the revision of the answer.
fn put_acknowledged(member: &mut Stepped, clock: &ManualClock) -> i64 {
    member.step(clock.now()).expect("the step succeeds");
    let id = member.propose(put("k"));
    member.step(clock.now()).expect("the step succeeds");
    let outcomes = member.outcomes();
    let [(answered, Ok((_, revision)))] = &outcomes[..] else { panic!("{outcomes:?}") };
    assert_eq!(*answered, id);
    *revision
}

#[test]
fn a_new_member_that_is_closed_before_its_first_step_starts_again() {
    let (disk, clock) = (SimDisk::new(1), ManualClock::default());
    bootstrap(&disk, &clock).close().expect("the member closes");
    assert_eq!(put_acknowledged(&mut bootstrap(&disk, &clock), &clock), 2);
}

/// Notes the applied index of the status at the instant at which an answer is sent.
struct IndexAtAnswer(Arc<Context>, OnceLock<u64>);

impl Wake for IndexAtAnswer {
    fn wake(self: Arc<Self>) {
        self.1.get_or_init(|| self.0.member_status.durable.read());
    }
}

#[test]
fn the_status_includes_a_change_of_the_members_once_that_is_answered() {
    let (disk, clock) = (SimDisk::new(1), ManualClock::default());
    let mut member = bootstrap(&disk, &clock);
    put_acknowledged(&mut member, &clock);
    let before = member.context.member_status.durable.read();
    let own = pintle_state::MemberId(member.context.member_id);
    let id = member.change_members(&MemberChange::Update(own, vec!["http://other:1".into()]));
    let seen = Arc::new(IndexAtAnswer(Arc::clone(&member.context), OnceLock::new()));
    let answer = Pin::new(member.pending_requests.get_mut(&id).expect("the change is pending"));
    assert!(answer.poll(&mut task::Context::from_waker(&Arc::clone(&seen).into())).is_pending());
    member.step(clock.now()).expect("the step succeeds");
    assert_eq!(seen.1.get(), Some(&(before + 1)));
}

#[test]
fn the_remaining_time_of_leases_is_checkpointed_if_enabled() {
    for enabled in [false, true] {
        let (disk, clock) = (SimDisk::new(1), ManualClock::default());
        let feature = crate::Feature { name: "LeaseCheckpoint", stage: "ALPHA", enabled };
        let options = Options { features: vec![feature], ..options("http://localhost:2380") };
        let mut member = Stepped::bootstrap(&environment(&disk, &clock), &options, 16 << 10)
            .expect("the member starts");
        member.step(clock.now()).expect("the step succeeds");
        let grant = pintle_proto::etcdserverpb::LeaseGrantRequest { id: 7, ttl: 1000 };
        let request =
            InternalRaftRequest { lease_grant: Some(grant), ..InternalRaftRequest::default() };
        member.propose(request);
        member.step(clock.now()).expect("the step succeeds");
        clock.advance(Duration::from_secs(301));
        member.step(clock.now()).expect("the step succeeds");
        let lease = member.views().leases.lease(LeaseId(7)).expect("the lease exists");
        assert_eq!(lease.remaining_ttl, if enabled { 699 } else { 0 });
    }
}

#[test]
fn a_lease_does_not_expire_while_its_renewal_waits_for_a_checkpoint_to_be_cleared() {
    let (disk, clock) = (SimDisk::new(1), ManualClock::default());
    let options = Options {
        features: vec![crate::Feature { name: "LeaseCheckpoint", stage: "", enabled: true }],
        lease_checkpoint_interval: Duration::from_secs(2),
        ..options("http://localhost:2380")
    };
    let mut member = Stepped::bootstrap(&environment(&disk, &clock), &options, 16 << 10)
        .expect("the member starts");
    let tick = |member: &mut Stepped| {
        clock.advance(Duration::from_millis(100));
        member.step(clock.now()).expect("the step succeeds");
    };
    tick(&mut member);
    let lease_grant = Some(pintle_proto::etcdserverpb::LeaseGrantRequest { id: 7, ttl: 4 });
    member.propose(InternalRaftRequest { lease_grant, ..InternalRaftRequest::default() });
    (0..25).for_each(|_| tick(&mut member));

    member.sync_inline(false);
    let mut renewal = member.renew_lease(7);
    for _ in 0..60 {
        assert!(renewal.poll().is_pending(), "the disk stalls for longer than the TTL");
        tick(&mut member);
    }
    while member.sync() {
        tick(&mut member);
    }
    assert_eq!(renewal.poll(), std::task::Poll::Ready(Ok(Some(4))));
}

#[test]
fn a_sole_voter_becomes_leader_if_steps_are_more_frequent_than_syncs() {
    let (disk, clock) = (SimDisk::new(1), ManualClock::default());
    let mut member = bootstrap(&disk, &clock);
    member.sync_inline(false);
    for _ in 0..20 {
        for _ in 0..3 {
            member.step(clock.now()).expect("the step succeeds");
        }
        member.sync();
    }
    assert!(member.leads(), "term {}", member.raft().hard_state.term.0);
}

#[test]
fn the_first_acknowledged_write_survives_a_power_failure_in_new_directories() {
    for seed in 0..20 {
        let (disk, clock) = (SimDisk::new(seed), ManualClock::default());
        let mut member = bootstrap(&disk, &clock);
        assert_eq!(put_acknowledged(&mut member, &clock), 2);
        drop(member);

        // Half of the members are killed before the power failure.
        let disk = if seed % 2 == 0 { disk.kill() } else { disk };
        let disk = disk.crash();
        clock.advance(Duration::from_secs(1));
        let mut member = bootstrap(&disk, &clock);
        assert_eq!(put_acknowledged(&mut member, &clock), 3, "seed {seed}");
    }
}

#[test]
fn a_flush_waits_only_for_changes_applied_before_it() {
    let (disk, clock) = (SimDisk::new(1), ManualClock::default());
    let mut member = bootstrap(&disk, &clock);
    put_acknowledged(&mut member, &clock);
    let first = member.raft_loop.flush(None).expect("the member has not failed");
    assert!(first.sealed);
    // More is written before that buffer is committed.
    put_acknowledged(&mut member, &clock);
    let second = member.raft_loop.flush(None).expect("the member has not failed");
    assert_eq!((second.sealed, second.commits), (false, first.commits + 1));
    assert!(member.commit_sealed().expect("the commit succeeds"));
    assert_eq!(member.views().backend.commits(), first.commits);
    assert!(
        member.raft_loop.flush(Some(second.clone())).expect("the member has not failed").sealed
    );
    put_acknowledged(&mut member, &clock);
    assert!(member.commit_sealed().expect("the commit succeeds"));
    assert_eq!(member.views().backend.commits(), second.commits);
    assert!(
        !member.raft_loop.flush(Some(second.clone())).expect("the member has not failed").sealed,
        "the flush is complete"
    );
}

const DB: &str = "/srv/etcd/data/member/snap/db";
const SNAP: &str = "/srv/etcd/data/member/snap";
const WAL: &str = "/srv/etcd/data/member/wal";

fn read(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let file = disk.open(path, Access::Read).expect("the file exists");
    let mut bytes = vec![0; file.len().expect("the file has a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("the file is readable");
    bytes
}

fn write(disk: &SimDisk, path: &Path, bytes: &[u8]) {
    let file = disk.open(path, Access::Create).expect("the file can be created");
    file.set_len(0).expect("the file can be truncated");
    file.write_all_at(bytes, 0).expect("the file is writable");
}

/// Puts a key several times, with a commit of the db file after each. Returns the last revision.
fn put_times(member: &mut Stepped, clock: &ManualClock, times: usize) -> i64 {
    let mut revision = 0;
    for _ in 0..times {
        revision = put_acknowledged(member, clock);
        member.seal();
        member.commit_sealed().expect("the commit succeeds");
    }
    revision
}

fn names(disk: &SimDisk, dir: &str, suffix: &str) -> Vec<PathBuf> {
    let names = disk.list(Path::new(dir)).expect("the file exists").into_iter();
    names.filter(|name| name.ends_with(suffix)).map(|name| Path::new(dir).join(name)).collect()
}

#[test]
fn a_member_starts_with_damaged_or_missing_snapshot_files() {
    for broken in [true, false] {
        let (disk, clock) = (SimDisk::new(1), ManualClock::default());
        let mut member = bootstrap(&disk, &clock);
        put_times(&mut member, &clock, 40);
        drop(member);
        let snaps = names(&disk, SNAP, ".snap");
        assert!(snaps.len() > 1, "{snaps:?}");
        for snap in &snaps {
            if broken {
                write(&disk, snap, b"no snapshot");
            } else {
                disk.remove_file(snap).expect("the file exists");
            }
        }
        let mut member = bootstrap(&disk, &clock);
        assert_eq!(put_times(&mut member, &clock, 40), 81);
        drop(member);
        bootstrap(&disk, &clock);
    }
}

#[test]
fn incomplete_files_are_removed_at_the_next_start() {
    let (disk, clock) = (SimDisk::new(1), ManualClock::default());
    drop(bootstrap(&disk, &clock));
    write(&disk, &Path::new(SNAP).join("tmp-0000000000000001-0000000000000002"), b"half");
    write(&disk, &Path::new(SNAP).join("db.tmp.1"), b"half");
    drop(bootstrap(&disk, &clock));
    assert_eq!(disk.list(Path::new(SNAP)).expect("the file exists"), ["db"]);
}

#[test]
fn log_entries_that_the_db_file_lacks_are_replayed() {
    let (disk, clock) = (SimDisk::new(2), ManualClock::default());
    let mut member = bootstrap(&disk, &clock);
    put_times(&mut member, &clock, 3);
    let early = read(&disk, Path::new(DB));
    put_times(&mut member, &clock, 3);
    drop(member);
    write(&disk, Path::new(DB), &early);
    let mut member = bootstrap(&disk, &clock);
    assert_eq!(put_acknowledged(&mut member, &clock), 8);
    drop(member);
    // Without a db file, the whole log is replayed.
    disk.remove_file(Path::new(DB)).expect("the file exists");
    let mut member = bootstrap(&disk, &clock);
    assert_eq!(put_acknowledged(&mut member, &clock), 9);
}

#[test]
fn a_db_file_that_is_behind_the_snapshot_or_ahead_of_the_log_is_refused() {
    let (disk, clock) = (SimDisk::new(3), ManualClock::default());
    let mut member = bootstrap(&disk, &clock);
    put_times(&mut member, &clock, 3);
    let (early, segments) = (read(&disk, Path::new(DB)), names(&disk, WAL, ".wal"));
    let [segment] = &segments[..] else { panic!("{segments:?}") };
    let early_log = read(&disk, segment);
    put_times(&mut member, &clock, 30);
    drop(member);
    let late = read(&disk, Path::new(DB));

    write(&disk, Path::new(DB), &early);
    let refused = try_bootstrap(&disk, &clock).map(drop);
    assert!(matches!(refused, Err(Fatal::DbBehindSnapshot { .. })), "{refused:?}");
    disk.remove_file(Path::new(DB)).expect("the file exists");
    let refused = try_bootstrap(&disk, &clock).map(drop);
    assert!(matches!(refused, Err(Fatal::DbBehindSnapshot { .. })), "{refused:?}");

    write(&disk, Path::new(DB), &late);
    assert_eq!(names(&disk, WAL, ".wal"), segments);
    let late_log = read(&disk, segment);
    write(&disk, segment, &early_log);
    let refused =
        try_bootstrap(&disk, &clock).map(drop).expect_err("the db file is newer than the log");
    assert!(refused.to_string().contains("do not belong together"), "{refused}");

    // The matching files work again.
    write(&disk, segment, &late_log);
    let mut member = bootstrap(&disk, &clock);
    assert_eq!(put_acknowledged(&mut member, &clock), 35);
}

/// Returns the disk of a member at revision 4 that has received a db file at revision 7, and has
/// stopped at the sync that commits this snapshot in its log.
fn disk_with_unsynced_snapshot(seed: u64, clock: &ManualClock) -> SimDisk {
    let (disk, leader_disk) = (SimDisk::new(seed), SimDisk::new(seed));
    put_times(&mut bootstrap(&disk, clock), clock, 3);
    let mut leader = bootstrap(&leader_disk, clock);
    put_times(&mut leader, clock, 6);
    let applied = leader.raft_loop.state().applied();
    let snapshot = pintle_proto::walpb::Snapshot {
        index: Some(applied.index),
        term: Some(applied.term),
        conf_state: Some(raftpb::ConfState::default()),
    };
    let received = Path::new(SNAP).join(pintle_wal::snap::db_file_name(snapshot.index()));
    write(&disk, &received, &read(&leader_disk, Path::new(DB)));
    let file = disk.open(&received, Access::ReadWrite).expect("the file exists");
    file.sync_data().and_then(|()| disk.sync_dir(Path::new(SNAP))).expect("the disk works");

    let (mut wal, mut log) =
        Wal::open(Arc::new(disk.clone()), Path::new(WAL), SnapshotId::default())
            .expect("the log is intact");
    wal.save_snapshot(&snapshot).expect("the disk works");
    log.hard_state.commit = snapshot.index;
    let _ = wal.append(&[], Some(log.hard_state)).expect("the disk works");
    disk.fail(DiskCall::SyncData, ".wal", 0);
    wal.sync().expect_err("the sync fails");
    disk.kill()
}

#[test]
fn a_start_that_installs_a_received_db_file_survives_a_power_failure() {
    let clock = ManualClock::default();
    for changes in 0.. {
        let disk = disk_with_unsynced_snapshot(changes, &clock);
        disk.crash_after(changes);
        let has_started = try_bootstrap(&disk, &clock).is_ok();
        assert!(has_started || disk.is_off(), "only the power failure stops the start");

        let found = bootstrap(&disk.crash(), &clock).views().reader.current_revision();
        if has_started {
            assert_eq!(found, 7);
            break;
        }
        assert!([4, 7].contains(&found), "{found} after {changes} changes");
    }
}

#[test]
fn a_marker_that_a_start_has_found_survives_a_power_failure() {
    let survives = |name: &str, seed| {
        let marker = Path::new("/srv/etcd/data/member/pintle").join(name);
        let (disk, clock) = (SimDisk::new(seed), ManualClock::default());
        put_acknowledged(&mut bootstrap(&disk, &clock), &clock);
        // A start that can check all pages would remove the record of damage.
        pintle_env::remove_file(&disk, &marker.with_file_name("db-checksums")).expect("it exists");
        disk.fail(DiskCall::SyncDir, "pintle", 0);
        crate::storage::marker_file::write(&disk, &marker, "1 9 99\n").expect_err("the sync fails");

        let disk = disk.kill();
        let has_started = try_bootstrap(&disk, &clock).is_ok();
        assert_eq!(has_started, ["rolled-back", "v2-keys"].contains(&name), "{name}");
        disk.crash().exists(&marker).expect("the disk works")
    };
    let mut lost = vec!["rolled-back", "v2-keys", "db-damaged", "rejoin", "another-history"];
    lost.retain(|name| !(0..20).all(|seed| survives(name, seed)));
    assert!(lost.is_empty(), "{lost:?}");
}

#[test]
fn an_empty_log_is_refused_for_another_member_or_a_newer_db_file() {
    let (disk, clock) = (SimDisk::new(6), ManualClock::default());
    let elsewhere = "http://elsewhere:2380";
    drop(bootstrap(&disk, &clock));
    let refused = bootstrap_with_url(&disk, &clock, elsewhere)
        .map(drop)
        .expect_err("the log belongs to another member");
    assert!(refused.to_string().contains("was begun for member"), "{refused}");
    let [segment] = &names(&disk, WAL, ".wal")[..] else { panic!("expected one segment") };
    let blank = read(&disk, segment);
    let mut member = bootstrap(&disk, &clock);
    put_times(&mut member, &clock, 3);
    drop(member);
    // A log with entries determines the ids of its member.
    drop(
        bootstrap_with_url(&disk, &clock, elsewhere)
            .expect("an existing member ignores the initial URLs"),
    );

    write(&disk, segment, &blank);
    let refused =
        try_bootstrap(&disk, &clock).map(drop).expect_err("the db file is newer than the log");
    assert!(refused.to_string().contains("do not belong together"), "{refused}");
}

#[test]
fn acknowledged_writes_survive_a_full_disk() {
    for seed in 0..20 {
        let (disk, clock) = (SimDisk::new(seed), ManualClock::default());
        let mut member = bootstrap(&disk, &clock);
        let mut revision = put_times(&mut member, &clock, 1 + seed as usize);
        disk.set_capacity(Some(disk.used() + seed * 700));
        let failure = loop {
            member.propose(put("k"));
            if let Err(failure) = member.step(clock.now()) {
                break failure;
            }
            let [(_, Ok((_, now)))] = member.outcomes()[..] else { panic!("expected an answer") };
            revision = now;
            if seed % 2 == 0 {
                member.seal();
                if let Err(failure) = member.commit_sealed() {
                    break failure;
                }
            }
        };
        assert!(failure.to_string().contains("space"), "{failure}");
        assert!(member.step(clock.now()).is_err() || seed % 2 == 0);
        drop(member);
        // On the full disk the start may fail. With space again, the member has all acknowledged
        // writes.
        drop(try_bootstrap(&disk, &clock));
        disk.set_capacity(None);
        let mut member = bootstrap(&disk, &clock);
        let after = put_acknowledged(&mut member, &clock);
        assert!((revision + 1..=revision + 2).contains(&after), "{revision} {after}");
    }
}

#[test]
fn a_member_stops_working_after_a_failed_log_sync() {
    let (disk, clock) = (SimDisk::new(4), ManualClock::default());
    let mut member = bootstrap(&disk, &clock);
    put_acknowledged(&mut member, &clock);
    disk.fail(DiskCall::SyncData, ".wal", 0);
    member.propose(put("k"));
    member.step(clock.now()).expect_err("the sync fails");
    assert!(matches!(member.outcomes()[..], [(_, Err(Error::Stopped))]));
    member.propose(put("k"));
    assert!(matches!(member.step(clock.now()), Err(Fatal::Failed)));
    assert!(matches!(member.outcomes()[..], [(_, Err(Error::Stopped))]));
    assert!(!member.seal());
    assert!(matches!(member.close(), Err(Fatal::Failed)));
}

#[test]
fn a_failed_step_reports_the_committed_entry_and_not_the_one_that_it_replaces() {
    let (disk, clock) = (SimDisk::new(4), ManualClock::default());
    let mut options = options("http://localhost:2380");
    // Otherwise the member first asks the new leader for an earlier entry, to compare it.
    options.protections.history_check = false;
    let mut member = Stepped::bootstrap(&environment(&disk, &clock), &options, 16 << 10)
        .expect("the member starts");
    put_acknowledged(&mut member, &clock);
    member.sync_inline(false);
    member.propose(put("k"));
    member.step(clock.now()).expect("the step succeeds");
    let (index, term) = member.log().pop().expect("the log has entries");
    disk.fail(DiskCall::SyncData, ".wal", 0);
    assert!(member.sync());

    let entry = raftpb::Entry { index: Some(index), term: Some(term + 1), ..Default::default() };
    let append = raftpb::Message {
        r#type: Some(raftpb::MessageType::MsgApp as i32),
        from: Some(2),
        to: Some(member.member_id()),
        term: Some(term + 1),
        index: Some(index - 1),
        log_term: Some(term),
        entries: vec![entry],
        commit: Some(index),
        ..Default::default()
    };
    member.deliver(append).expect("the message is valid");
    assert!(matches!(member.step(clock.now()), Err(Fatal::Wal(_))));

    assert_eq!(member.log().pop(), Some((index, term)), "the new entry is not stored");
    assert_eq!(member.raft().hard_state.commit.0, index);
    assert_eq!(member.entry(index).map(|entry| entry.term()), Some(term + 1));
    assert_eq!(member.entry(index + 1), None);
    assert!(member.applied().index < index);
    assert!(matches!(member.close(), Err(Fatal::Failed)));
    let (_, log) = Wal::open(Arc::new(disk.kill()), Path::new(WAL), SnapshotId::default())
        .expect("the log is intact");
    assert!(log.hard_state.commit() < index, "the replaced entry is not committed on the disk");
}

#[test]
fn a_sole_voter_confirms_reads_while_a_change_of_the_members_is_not_applied() {
    let (disk, clock) = (SimDisk::new(1), ManualClock::default());
    let mut member = bootstrap(&disk, &clock);
    put_acknowledged(&mut member, &clock);
    member.sync_inline(false);
    member.change_members(&MemberChange::Promote(pintle_state::MemberId(2)));
    for is_applied in [false, true] {
        member.step(clock.now()).expect("the step succeeds");
        assert_eq!(member.context.member_status.reads_without_quorum.is_set(), is_applied);
        member.sync();
    }
}

#[test]
fn a_long_backlog_is_applied_in_several_steps() {
    let (disk, clock) = (SimDisk::new(1), ManualClock::default());
    let mut member = bootstrap(&disk, &clock);
    put_acknowledged(&mut member, &clock);
    (0..40_000).for_each(|_| _ = member.propose(put("k")));
    member.step(clock.now()).expect("the step succeeds");
    let answered = member.outcomes().len();
    assert!(answered < 40_000 && member.wake_at() == clock.now());
    member.step(clock.now()).expect("the step succeeds");
    assert_eq!(answered + member.outcomes().len(), 40_000);
}
