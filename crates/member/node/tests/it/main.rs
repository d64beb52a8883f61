//! Tests of a single member with its threads, on a real disk.

mod apply_ahead;
mod bootstrap;
mod cluster;
mod damage;
mod etcd_data_dirs;
mod force_new_cluster;
mod leases;
mod stalls;
mod v2;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use pintle_env::{RealClock, RealDisk};
use pintle_node::{
    Bootstrap, CompactionOptions, Environment, Error, Options, RaftOptions, Running,
};
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
    AuthUserGrantRoleRequest, CompactionRequest, InternalAuthenticateRequest, InternalRaftRequest,
    PutRequest, RangeRequest, RequestHeader,
};
use pintle_proto::membershippb::DowngradeInfoSetRequest;
use pintle_testkit::TempDir;
use tokio::runtime::{Builder, Runtime};

const PEER_URL: &str = "http://127.0.0.1:2380";

fn options(data_dir: &Path) -> Options {
    Options {
        client_urls: vec!["http://127.0.0.1:2379".to_owned()],
        bootstrap: Some(Bootstrap::with_new([("n1", [PEER_URL])], "etcd-cluster")),
        compaction: CompactionOptions {
            pause: Duration::from_millis(1),
            ..CompactionOptions::default()
        },
        raft: RaftOptions { initial_election_tick_advance: false, ..RaftOptions::default() },
        value_budget_bytes: 1 << 20,
        page_cache_bytes: 1 << 20,
        ..Options::new("n1", data_dir)
    }
}

fn start(data_dir: &Path) -> Running {
    start_with(options(data_dir))
}

fn start_with(options: Options) -> Running {
    // Requests time out after two election timeouts, which no slow sync reaches.
    let options = Options { raft: RaftOptions { election_ticks: 600, ..options.raft }, ..options };
    let environment = Environment { disk: Arc::new(RealDisk), clock: Arc::new(RealClock::new()) };
    Running::start(environment, options).expect("the member starts")
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("the runtime starts")
}

fn put(key: &'static str) -> InternalRaftRequest {
    let put = PutRequest { key: key.into(), value: "v".into(), ..Default::default() };
    InternalRaftRequest { put: Some(put), ..Default::default() }
}

#[test]
fn puts_survive_restarts() {
    let directory = TempDir::new("restart");
    let runtime = runtime();
    for (number, key) in ["a", "b", "c"].into_iter().enumerate() {
        let running = start(directory.path());
        runtime.block_on(async {
            running.publish().await.expect("a single member becomes leader");
            let (_, revision) = running.node().propose(put(key)).await.expect("the put succeeds");
            assert_eq!(revision, number as i64 + 2);
            running.node().read_barrier().await.expect("the leader confirms the read");
            let all = RangeRequest {
                key: Bytes::from_static(b"\0"),
                range_end: Bytes::from_static(b"\0"),
                ..Default::default()
            };
            let read = running.node().reads().range(&all).await.expect("the range succeeds");
            assert_eq!(read.count, number as i64 + 1);
        });
        running.stop().expect("the member stops cleanly");
    }
}

/// The pause between the steps of a compaction is an option without an upper limit.
#[test]
fn a_member_stops_during_the_pause_of_a_compaction() {
    let directory = TempDir::new("rest");
    let pause = Duration::from_secs(3600);
    let options = Options {
        compaction: CompactionOptions {
            batch_limit: 1,
            pause,
            ..options(directory.path()).compaction
        },
        ..options(directory.path())
    };
    let running = start_with(options);
    runtime().block_on(async {
        running.publish().await.expect("a single member becomes leader");
        for key in ["a", "a", "b", "b"] {
            running.node().propose(put(key)).await.expect("the put succeeds");
        }
        let compaction = Some(CompactionRequest { revision: 5, physical: false });
        let request = InternalRaftRequest { compaction, ..Default::default() };
        running.node().propose(request).await.expect("the compaction succeeds");
    });
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || sender.send(running.stop()));
    let stopped =
        receiver.recv_timeout(Duration::from_secs(120)).expect("the pause is interrupted");
    stopped.expect("the member stops cleanly");
}

#[test]
fn a_second_member_on_the_same_directory_is_refused() {
    let directory = TempDir::new("lock");
    let running = start(directory.path());
    let environment = Environment { disk: Arc::new(RealDisk), clock: Arc::new(RealClock::new()) };
    let in_progress = directory.join("member/snap/tmp-snapshot");
    std::fs::write(&in_progress, "").expect("the directory is writable");
    let refused = Running::start(environment, options(directory.path())).map(drop);
    let refused = refused.expect_err("the directory is locked").to_string();
    assert!(refused.starts_with("another process holds the lock on"), "{refused}");
    assert!(in_progress.exists());
    running.stop().expect("the member stops cleanly");
    drop(start(directory.path()));
    assert!(!in_progress.exists());
}

#[test]
fn an_entry_without_an_effect_is_synced_also_with_auth_and_alarms() {
    use pintle_proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};

    // etcd's robustness suite reads only a few kinds of entries, among them this one.
    assert!(pintle_node::no_op_request().lease_revoke.is_some());
    let directory = TempDir::new("no-op");
    let running = start(directory.path());
    runtime().block_on(async {
        running.publish().await.expect("a single member becomes leader");
        enable_auth(&running).await;
        let node = running.node();
        assert_eq!(node.membership().sync_new_entry().await, Ok(()));
        for alarm in [AlarmType::Nospace, AlarmType::Corrupt] {
            let action = AlarmAction::Activate.into();
            let alarm = Some(AlarmRequest { action, member_id: 1, alarm: alarm.into() });
            let raised = node.propose(InternalRaftRequest { alarm, ..Default::default() }).await;
            assert_eq!(raised.map(|(_, revision)| revision), Ok(1));
            assert_eq!(node.membership().sync_new_entry().await, Ok(()));
        }
    });
    running.stop().expect("the member stops cleanly");
}

/// Creates the user `root` with the role `root`, and enables auth.
async fn enable_auth(running: &Running) {
    let root = || "root".to_owned();
    let user = AuthUserAddRequest { name: root(), ..Default::default() };
    let role = AuthRoleAddRequest { name: root() };
    let grant = AuthUserGrantRoleRequest { user: root(), role: root() };
    let steps = [
        InternalRaftRequest { auth_user_add: Some(Box::new(user)), ..Default::default() },
        InternalRaftRequest { auth_role_add: Some(Box::new(role)), ..Default::default() },
        InternalRaftRequest { auth_user_grant_role: Some(Box::new(grant)), ..Default::default() },
        InternalRaftRequest {
            auth_enable: Some(Box::new(AuthEnableRequest {})),
            ..Default::default()
        },
    ];
    for step in steps {
        running.node().propose(step).await.expect("the request succeeds");
    }
}

/// Authenticates `root`. The token consists of `letters` and the index before its entry.
async fn authenticate(running: &Running, letters: &str) -> String {
    let authenticate = InternalAuthenticateRequest {
        name: "root".to_owned(),
        simple_token: letters.to_owned(),
        ..Default::default()
    };
    let request =
        InternalRaftRequest { authenticate: Some(Box::new(authenticate)), ..Default::default() };
    match running.node().propose(request).await {
        Ok((
            pintle_state::Reply::Auth(pintle_state::AuthReply::Authenticated { token, .. }),
            _,
        )) => token,
        other => panic!("no token: {other:?}"),
    }
}

#[test]
fn auth_stays_enabled_after_a_restart_and_a_password_change_revokes_tokens() {
    let directory = TempDir::new("auth");
    let runtime = runtime();
    let running = start(directory.path());
    let node = running.node().clone();
    runtime.block_on(async {
        running.publish().await.expect("a single member becomes leader");
        assert!(!node.auth().is_enabled());
        enable_auth(&running).await;
        let token = authenticate(&running, "abc").await;
        let found = node.auth().user_of_token(&token).await.expect("the token is valid");
        assert_eq!((&*found.username, found.revision), ("root", node.auth().store().revision()));
        for other in ["", "abc", "abc.1", "abc.1.1", ".1", "abc.-1"] {
            assert_eq!(node.auth().user_of_token(other).await, None, "{other}");
        }
        let change = AuthUserChangePasswordRequest { name: "root".into(), ..Default::default() };
        let header = RequestHeader { username: "root".into(), ..Default::default() };
        let request = InternalRaftRequest {
            header: Some(header),
            auth_user_change_password: Some(Box::new(change)),
            ..Default::default()
        };
        node.propose(request).await.expect("root may change the password");
        assert_eq!(node.auth().user_of_token(&token).await, None, "the password was changed");
        // With other types of tokens there are no letters. The index alone must not be accepted.
        let bare = authenticate(&running, "").await;
        assert_eq!(node.auth().user_of_token(&bare).await, None);
    });
    drop(node);
    running.stop().expect("the member stops cleanly");
    let running = start(directory.path());
    runtime.block_on(running.publish()).expect("a single member becomes leader");
    assert!(running.node().auth().is_enabled());
    running.stop().expect("the member stops cleanly");
}

/// An entry that cannot be applied stops the member. Its partial effects must not reach the db
/// file, and all requests must fail.
#[test]
fn after_a_fatal_error_all_requests_are_refused() {
    let directory = TempDir::new("failure");
    let runtime = runtime();
    let running = start(directory.path());
    runtime.block_on(async {
        running.publish().await.expect("a single member becomes leader");
        let node = running.node();
        node.propose(put("a")).await.expect("the put succeeds");
        let set = DowngradeInfoSetRequest { enabled: true, ver: "none".to_owned() };
        let invalid =
            InternalRaftRequest { downgrade_info_set: Some(Box::new(set)), ..Default::default() };
        assert_eq!(node.propose(invalid).await.map(drop), Err(Error::Stopped));
        assert_eq!(node.propose(put("b")).await.map(drop), Err(Error::Stopped));
        assert_eq!(node.read_barrier().await, Err(Error::Stopped));
        assert_eq!(node.maintenance().flush().await, Err(Error::Stopped));
        assert_eq!(node.maintenance().defragment().await, Err(Error::Stopped));
        assert_eq!(node.maintenance().db_snapshot().await.map(drop), Err(Error::Stopped));
    });
    let failure = running.failure().borrow().clone().expect("the member has failed");
    assert!(failure.to_string().contains("downgrade target"), "{failure}");
    let stopped = running.stop().expect_err("the stop reports the failure").to_string();
    assert!(stopped.contains("downgrade target"), "{stopped}");
}

#[test]
fn at_most_four_long_reads_run_at_a_time() {
    let directory = TempDir::new("long-reads");
    let runtime = runtime();
    let running = start(directory.path());
    let (running_reads, max_running_reads) =
        (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    runtime.block_on(async {
        let reads = (0..40).map(|number| {
            let (node, running_reads, max_running_reads) = (
                running.node().clone(),
                Arc::clone(&running_reads),
                Arc::clone(&max_running_reads),
            );
            tokio::spawn(async move {
                let read = move || {
                    let now = 1 + running_reads.fetch_add(1, Ordering::SeqCst);
                    max_running_reads.fetch_max(now, Ordering::SeqCst);
                    (0..50).for_each(|_| std::thread::yield_now());
                    running_reads.fetch_sub(1, Ordering::SeqCst);
                    number
                };
                assert_eq!(node.run_blocking(read).await, Ok(number));
            })
        });
        for read in reads.collect::<Vec<_>>() {
            read.await.expect("the read ends");
        }
    });
    assert!((1..=4).contains(&max_running_reads.load(Ordering::SeqCst)));
    running.stop().expect("the member stops cleanly");
}
