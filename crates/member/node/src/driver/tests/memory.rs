//! Checks the guarantees of `raft_loop/backlog.rs` and `raft_loop/unneeded_entries.rs`, and the
//! memory of the log at a start.
//!
//! The tested member commits its db file, and applies long requests, only in `Cluster::settle`.

use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, LeaseRevokeRequest, PutRequest,
};
use tokio::sync::oneshot;

use super::cluster::{Cluster, TESTED};
use crate::raft_loop::AppliedRequest;
use crate::raft_loop::queue::Proposal;
use crate::{Error, Feature, Node, Options, RaftOptions};

const VALUE_BYTES: usize = 2000;
/// The numbers of values for which the log and the write buffers have memory.
const LOG_VALUES: usize = 20;
const BUFFER_VALUES: usize = 5;

type Answer = oneshot::Receiver<Result<AppliedRequest, Error>>;

fn with_little_memory(options: &mut Options) {
    options.log_memory_bytes = (LOG_VALUES * VALUE_BYTES) as u64;
    options.stalled_log_memory_bytes = 3 * options.log_memory_bytes;
    options.write_buffer_bytes = BUFFER_VALUES * VALUE_BYTES;
    (options.raft.snapshot_count, options.raft.catchup_entries) = (10_000, 5000);
    options.raft.catch_up_log_bytes = None;
}

fn start(leader: usize, configure: fn(&mut Options)) -> Cluster {
    let mut cluster = Cluster::with_options(1, configure);
    cluster.make_leader(leader);
    cluster.settle();
    cluster
}

fn put(value_bytes: usize) -> InternalRaftRequest {
    let put =
        PutRequest { key: "k".into(), value: vec![1; value_bytes].into(), ..Default::default() };
    InternalRaftRequest { put: Some(put), ..Default::default() }
}

/// Queues the request of a client at a member.
fn call(cluster: &Cluster, member: usize, request: InternalRaftRequest) -> Answer {
    let Node { context, driver } = &cluster.members[member].node;
    let mut proposal =
        Proposal::new(context.request_ids.next(), &mut request.into(), || None).unwrap();
    let (answer, result) = oneshot::channel();
    proposal.answer = Some(answer);
    assert!(driver.queue.push_proposal(proposal, usize::MAX));
    result
}

fn entries_in_memory(cluster: &Cluster) -> usize {
    cluster.members[TESTED].node.driver.raft_loop().log_ids().len()
}

fn assert_all_catch_up(cluster: &mut Cluster) {
    (0..10).for_each(|_| cluster.settle());
    let hashes = cluster.members.each_ref().map(|member| member.store().hash_kv(0).unwrap());
    assert_eq!(hashes, [hashes[1]; 3]);
}

#[test]
fn a_member_whose_db_file_is_stalled_stays_within_its_memory_and_goes_on_afterwards() {
    for (leader, called) in [(TESTED, TESTED), (TESTED, 1), (1, TESTED), (1, 1)] {
        let without_reserve = |options: &mut Options| {
            with_little_memory(options);
            options.stalled_log_memory_bytes = 0;
        };
        let (mut cluster, mut answers) = (start(leader, without_reserve), Vec::new());
        for _ in 0..2 * LOG_VALUES {
            answers.push(call(&cluster, called, put(VALUE_BYTES)));
            cluster.tick();
        }
        let buffered = cluster.members[TESTED].store().backend().uncommitted_bytes();
        assert!(buffered <= (BUFFER_VALUES + 1) * VALUE_BYTES, "{buffered} bytes");
        // A leader has further room for small requests of other members.
        let room = if leader == TESTED && called != TESTED { LOG_VALUES / 2 } else { 1 };
        assert!(
            entries_in_memory(&cluster) <= LOG_VALUES + room,
            "leader {leader}, called {called}"
        );
        assert_all_catch_up(&mut cluster);
        let is_ok = |answer: &mut Answer| matches!(answer.try_recv(), Ok(Ok(_)));
        assert!(answers.iter_mut().all(is_ok), "leader {leader}, called {called}");
    }
}

#[test]
fn a_stalled_member_that_the_quorum_needs_takes_entries_up_to_its_reserve() {
    for (leader, writes_before_loss) in [(1, 0), (1, 3 * LOG_VALUES / 2), (TESTED, 0)] {
        let (mut cluster, mut answers) = (start(leader, with_little_memory), Vec::new());
        for count in 0..4 * LOG_VALUES {
            cluster.isolated = (count >= writes_before_loss).then_some(2);
            answers.push(call(&cluster, 1, put(VALUE_BYTES)));
            cluster.tick();
        }
        let written = answers.iter_mut().filter_map(|answer| answer.try_recv().ok()?.ok()).count();
        assert!(written > 2 * LOG_VALUES, "leader {leader}: {written} writes");
        assert!(entries_in_memory(&cluster) <= 3 * LOG_VALUES + 1);
        cluster.isolated = None;
        assert_all_catch_up(&mut cluster);
    }
}

#[test]
fn a_start_loads_no_more_entries_than_the_member_has_kept_while_it_ran() {
    let mut cluster = start(1, with_little_memory);
    for _ in 0..2 * LOG_VALUES {
        cluster.write(put(VALUE_BYTES));
        cluster.settle();
    }
    let kept = entries_in_memory(&cluster);
    assert!(kept <= LOG_VALUES / 4, "{kept} entries");
    cluster.crash();
    assert_eq!(entries_in_memory(&cluster), kept);
    cluster.put();
    assert_all_catch_up(&mut cluster);
}

#[test]
fn requests_are_refused_while_over_5000_committed_entries_wait() {
    let mut cluster = start(TESTED, |options| {
        options.keys_per_step = 0;
        options.features = vec![Feature { name: "PriorityRequest", stage: "ALPHA", enabled: true }];
    });
    let is_refused = |cluster: &mut Cluster, request| {
        let mut answer = call(cluster, TESTED, request);
        cluster.tick();
        matches!(answer.try_recv(), Ok(Err(Error::TooManyRequests)))
    };
    let add_entries = |cluster: &mut Cluster, count| {
        let _answers: Vec<_> = (0..count).map(|_| call(cluster, 1, put(0))).collect();
        (0..3).for_each(|_| cluster.tick());
    };
    let revoke = || InternalRaftRequest {
        lease_revoke: Some(LeaseRevokeRequest { id: 1 }),
        ..Default::default()
    };
    cluster.write(put(0));
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "z".into(), prev_kv: false };
    cluster.write(InternalRaftRequest { delete_range: Some(delete), ..Default::default() });
    add_entries(&mut cluster, 4990);
    assert!(!is_refused(&mut cluster, put(0)));
    add_entries(&mut cluster, 20);
    assert!(is_refused(&mut cluster, put(0)) && !is_refused(&mut cluster, revoke()));
    add_entries(&mut cluster, 5000);
    assert!(is_refused(&mut cluster, revoke()));
    cluster.settle();
    assert!(!is_refused(&mut cluster, put(0)));
}

/// Returns a cluster that has just applied 20 entries of 10 kB, of which 13 fill a small log.
fn start_with_burst(leader: usize, isolated: Option<usize>) -> Cluster {
    write_burst(start(leader, |options| options.raft = default_log_limits(options)), isolated)
}

fn default_log_limits(options: &Options) -> RaftOptions {
    RaftOptions {
        snapshot_count: 10_000,
        catchup_entries: 5000,
        catch_up_log_bytes: None,
        max_wals: 5,
        ..options.raft
    }
}

fn write_burst(mut cluster: Cluster, isolated: Option<usize>) -> Cluster {
    cluster.isolated = isolated;
    for _ in 0..20 {
        cluster.write(put(10_000));
    }
    cluster
}

fn wait_seconds(cluster: &mut Cluster, seconds: usize) {
    (0..10 * seconds).for_each(|_| cluster.tick());
}

#[test]
fn entries_leave_the_memory_some_seconds_after_all_members_have_them() {
    for leader in [TESTED, 1] {
        let mut cluster = start_with_burst(leader, None);
        wait_seconds(&mut cluster, 5);
        assert!(entries_in_memory(&cluster) > 20);
        wait_seconds(&mut cluster, 2);
        assert_eq!(entries_in_memory(&cluster), 13);
    }
}

#[test]
fn entries_stay_in_memory_if_they_could_not_be_sent_from_the_disk() {
    let few_segments = |options: &mut Options| {
        options.raft = RaftOptions { max_wals: 3, ..default_log_limits(options) };
    };
    let no_reads = |options: &mut Options| {
        options.raft = RaftOptions { catch_up_log_bytes: Some(0), ..default_log_limits(options) };
    };
    for configure in [few_segments, no_reads] {
        let mut cluster = write_burst(start(1, configure), None);
        wait_seconds(&mut cluster, 10);
        assert!(entries_in_memory(&cluster) > 20);
    }
}

#[test]
fn the_last_request_stays_in_memory_however_large_it_is() {
    let mut cluster = start_with_burst(1, None);
    cluster.write(put(200_000));
    cluster.make_leader(2);
    wait_seconds(&mut cluster, 7);
    assert_eq!(entries_in_memory(&cluster), 2, "the request, and the entry of the new leader");
}

#[test]
fn entries_stay_in_memory_while_a_member_is_away_or_known_to_be_behind() {
    for (leader, is_noticed) in [(TESTED, false), (TESTED, true), (1, true)] {
        let mut cluster = start_with_burst(leader, Some(2));
        if is_noticed {
            cluster.notice_isolation();
        }
        wait_seconds(&mut cluster, 10);
        assert!(entries_in_memory(&cluster) > 20, "leader {leader}");
        cluster.isolated = None;
        cluster.notice_isolation();
        assert_all_catch_up(&mut cluster);
        assert_eq!(entries_in_memory(&cluster), 13, "leader {leader}");
    }
}

#[test]
fn a_new_leader_sends_the_entries_that_it_has_dropped_from_its_disk() {
    let mut cluster = start_with_burst(1, Some(2));
    wait_seconds(&mut cluster, 7);
    assert_eq!(entries_in_memory(&cluster), 13);
    cluster.make_leader(TESTED);
    (cluster.isolated, cluster.keeps_snapshot) = (None, true);
    assert_all_catch_up(&mut cluster);
    assert!(cluster.kept_snapshot.is_none());
    assert!(cluster.members[TESTED].node.context.metrics.catch_up_entries.get() > 0);
}
