//! The lock service gives the same answers in pintle and in etcd.

use bytes::Bytes;
use pintle_e2e::{Call, all_keys};
use pintle_proto::Rpc as _;
use pintle_proto::etcdserverpb::{
    CompactionRequest, LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, RangeRequest,
};
use pintle_proto::mvccpb::KeyValue;
use pintle_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest};

use crate::comparison::{Session, compare_servers, sleep_ms, with_timeout};
use crate::timing::ETCDCTL_TIMEOUTS;
use crate::watch::{WatchStream, on_key};

/// Grants leases with these IDs, which do not expire during the test.
pub(crate) async fn grant(session: &mut Session, ids: &[i64]) {
    for id in ids {
        session.record_call(LeaseGrantRequest { id: *id, ttl: 600 }).await;
    }
}

/// Returns all keys.
pub(crate) async fn keys(session: &Session) -> Vec<KeyValue> {
    with_timeout("all keys", session.grpc.call(&all_keys(0))).await.unwrap().kvs
}

/// Waits until there are this many keys, and records them.
pub(crate) async fn record_keys_when(session: &mut Session, count: usize) {
    let found = with_timeout("keys", async {
        loop {
            let found = keys(session).await;
            if found.len() == count {
                return found;
            }
            sleep_ms(5).await;
        }
    });
    let found = found.await;
    session.record("keys", found);
}

fn request(name: &'static str, lease: i64) -> LockRequest {
    LockRequest { name: name.into(), lease }
}

/// Sends a lock request without waiting for the lock.
async fn start_lock(
    session: &Session,
    name: &'static str,
    lease: i64,
    headers: &[(&'static str, &str)],
) -> Call {
    let mut call =
        with_timeout("a call", session.grpc.open_with(LockRequest::PATH, headers)).await.unwrap();
    call.send_last(&request(name, lease)).unwrap();
    call
}

async fn record_lock(session: &mut Session, call: &mut Call) {
    let reply = with_timeout("a lock", call.next::<LockResponse>()).await;
    session.record("locked", reply);
}

#[test]
#[ignore = "needs etcd"]
fn a_free_lock_is_acquired_at_once() {
    compare_servers(&[], async |session| {
        grant(session, &[0x10, 0xabc]).await;
        session.record_call(request("a", 0x10)).await;
        session.put("other", "").await;
        session.record_call(request("a", 0x10)).await;
        session.record_call(request("b", 0xabc)).await;
        session.record_call(request("b/c", 0xabc)).await;
        session.record_call(request("", 0xabc)).await;
        record_keys_when(session, 5).await;
        session.record_call(LeaseTimeToLiveRequest { id: 0x10, keys: true }).await;
        for key in ["a/10", "a/10", "nobody's", "", "other"] {
            session.record_call(UnlockRequest { key: key.into() }).await;
        }
        record_keys_when(session, 3).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn locks_with_an_unknown_lease_are_refused() {
    compare_servers(&[], async |session| {
        for lease in [1, -1, i64::MIN, i64::MAX] {
            session.record_call(request("a", lease)).await;
        }
        grant(session, &[-1, i64::MIN]).await;
        session.record_call(request("a", -1)).await;
        session.record_call(request("b", i64::MIN)).await;
        record_keys_when(session, 2).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn waiting_clients_acquire_a_lock_in_order() {
    compare_servers(&[], async |session| {
        grant(session, &[1, 2, 3, 4]).await;
        session.record_call(request("a", 1)).await;
        let mut second = start_lock(session, "a", 2, &[]).await;
        record_keys_when(session, 2).await;
        let mut third = start_lock(session, "a", 3, &[]).await;
        record_keys_when(session, 3).await;
        session.put("a/1", "a change is no end").await;
        session.record_call(UnlockRequest { key: "a/1".into() }).await;
        record_lock(session, &mut second).await;
        // Revoking the lease of a waiting client does not affect those before it.
        let mut fourth = start_lock(session, "a", 4, &[]).await;
        record_keys_when(session, 3).await;
        session.record_call(LeaseRevokeRequest { id: 3 }).await;
        session.record_call(LeaseRevokeRequest { id: 2 }).await;
        record_lock(session, &mut third).await;
        record_lock(session, &mut fourth).await;
        record_keys_when(session, 1).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn canceled_waiters_leave_the_queue() {
    compare_servers(&[], async |session| {
        grant(session, &[1, 2, 3, 4]).await;
        session.record_call(request("a", 1)).await;
        let second = start_lock(session, "a", 2, &[]).await;
        record_keys_when(session, 2).await;
        let mut third_key = WatchStream::open(&session.grpc).await;
        third_key.create(on_key("a/3")).await;
        let mut third = start_lock(session, "a", 3, &[("grpc-timeout", "3S")]).await;
        // Its key is put, and deleted at the deadline.
        third_key.record_next(session, 2).await;
        // At the deadline etcd resets the stream, and pintle answers. Clients enforce the deadline
        // themselves.
        with_timeout("a deadline", third.next::<LockResponse>()).await.unwrap_err();
        record_keys_when(session, 2).await;
        let mut fourth = start_lock(session, "a", 4, &[]).await;
        record_keys_when(session, 3).await;
        second.cancel();
        record_keys_when(session, 2).await;
        session.record_call(UnlockRequest { key: "a/1".into() }).await;
        record_lock(session, &mut fourth).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn waiting_for_a_lock_survives_a_compaction() {
    compare_servers(&[], async |session| {
        grant(session, &[1, 2]).await;
        session.record_call(request("a", 1)).await;
        let mut second = start_lock(session, "a", 2, &[]).await;
        record_keys_when(session, 2).await;
        // The waiting client watches from an earlier revision, so its watcher must have caught up.
        with_timeout("a watcher", async {
            while !has_one_synced_watcher(&session.member.get("/metrics").unwrap().1) {
                sleep_ms(5).await;
            }
        })
        .await;
        let revision = session.put("other", "").await;
        session.record_call(CompactionRequest { revision, physical: true }).await;
        session.record_call(UnlockRequest { key: "a/1".into() }).await;
        record_lock(session, &mut second).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_lock_without_a_lease_gets_one_of_a_minute() {
    compare_servers(&[], async |session| {
        let reply = with_timeout("a lock", session.grpc.call(&request("a", 0))).await.unwrap();
        let leases =
            with_timeout("leases", session.grpc.call(&LeaseLeasesRequest {})).await.unwrap().leases;
        let [lease] = leases[..] else { panic!("{leases:?}") };
        session.record("is named by its lease", reply.key == format!("a/{:x}", lease.id));
        let asked = LeaseTimeToLiveRequest { id: lease.id, keys: true };
        let lease = with_timeout("a lease", session.grpc.call(&asked)).await.unwrap();
        session.record("ttl", lease.granted_ttl);
        session.record("holds its key", lease.keys == [reply.key.clone()]);
        session.record("header", reply.header.unwrap().revision);
        let range = RangeRequest { key: reply.key, ..RangeRequest::default() };
        let found = with_timeout("the key", session.grpc.call(&range)).await.unwrap().kvs;
        session.record("value", (found[0].value == Bytes::new(), found[0].create_revision));
    });
}

/// The transaction in `docs/develop/locks.md` refuses writes of clients that have lost the lock
/// without noticing. It needs only the reply to `Lock`.
#[test]
#[ignore = "needs etcd"]
fn the_revision_of_a_lock_fences_off_earlier_holders() {
    compare_servers(&[], async |session| {
        let text =
            std::fs::read_to_string(pintle_e2e::workspace_root().join("docs/develop/locks.md"))
                .unwrap();
        let template = text.split("```txn\n").nth(1).and_then(|rest| rest.split("```").next());
        let template = template.expect("the document shows the transaction");
        let write_if_locked = |session: &Session, lock: &LockResponse, value: &str| {
            let revision = lock.header.as_ref().unwrap().revision;
            let key = String::from_utf8(lock.key.to_vec()).unwrap();
            let txn = template
                .replace("KEY", &key)
                .replace("REVISION+1", &(revision + 1).to_string())
                .replace("VALUE", value);
            let etcdctl = pintle_e2e::etcd_binary("etcdctl");
            let mut command = std::process::Command::new(etcdctl);
            command
                .args(ETCDCTL_TIMEOUTS)
                .arg("--endpoints")
                .arg(session.member.endpoint())
                .args(["txn", "--interactive=false"]);
            let output_dir = pintle_e2e::TempDir::new("fencing");
            let outcome = pintle_e2e::run(&mut command, &txn, output_dir.path()).unwrap();
            (outcome.code, outcome.stdout)
        };
        grant(session, &[1, 2]).await;
        let first = session.record_call(request("disk", 1)).await.unwrap();
        let written = write_if_locked(session, &first, "by the first");
        assert_eq!(written, (0, "SUCCESS\n\nOK\n".to_owned()));
        // The lease of the first client expires, and the next one gets the lock. Then the first one
        // writes.
        let mut second = start_lock(session, "disk", 2, &[]).await;
        record_keys_when(session, 3).await;
        session.record_call(LeaseRevokeRequest { id: 1 }).await;
        let second =
            with_timeout("the lock", second.next::<LockResponse>()).await.unwrap().unwrap();
        let late = write_if_locked(session, &first, "by the first, too late");
        assert_eq!(late, (0, "FAILURE\n".to_owned()));
        assert!(revision(&second) > revision(&first));
        let written = write_if_locked(session, &second, "by the second");
        session.record("written", written);
        // The transaction also fails after the same key was locked again.
        session.record_call(UnlockRequest { key: second.key.clone() }).await;
        let again = session.record_call(request("disk", 2)).await.unwrap();
        assert_eq!(again.key, second.key);
        let late = write_if_locked(session, &second, "from before");
        assert_eq!(late, (0, "FAILURE\n".to_owned()));
        assert!(revision(&again) > revision(&second));
        record_keys_when(session, 2).await;
    });
}

fn has_one_synced_watcher(metrics: &str) -> bool {
    let has = |line: &str| metrics.lines().any(|it| it == line);
    has("etcd_debugging_mvcc_watcher_total 1") && has("etcd_debugging_mvcc_slow_watcher_total 0")
}

fn revision(lock: &LockResponse) -> i64 {
    lock.header.as_ref().unwrap().revision
}
