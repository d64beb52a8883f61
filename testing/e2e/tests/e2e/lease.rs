//! Leases expire, renew and revoke as in etcd.
//!
//! etcd looks for expired leases every half second, so an expiry may be that late, and later on a
//! busy machine. It is never early. Upper limits are checked on simulated clocks, by `sim` and by
//! the tests of `node`.

use std::time::Duration;

use pintle_e2e::Call;
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest,
    RequestOp, TxnRequest, request_op,
};
use pintle_proto::mvccpb::event::EventType;
use pintle_proto::rpc;
use tokio::task::JoinSet;

use crate::comparison::{Session, compare_servers, sleep_ms, with_timeout};
use crate::watch::{WatchStream, on_all, revision};

/// TTL of leases that expire in a test. The calls that must come first take milliseconds.
const TTL: i64 = 10;

/// Asserts that the whole TTL has passed since a time before the grant or the last renewal.
fn assert_ttl_has_passed(since: Duration) {
    let lifetime = pintle_e2e::now() - since;
    assert!(lifetime.as_secs() >= TTL.unsigned_abs(), "{lifetime:?}");
}

async fn grant(session: &mut Session, id: i64, ttl: i64) {
    session.record_call(LeaseGrantRequest { id, ttl }).await;
}

async fn put_with_lease(session: &mut Session, key: &str, lease: i64) {
    let key = key.to_owned().into();
    session.record_call(PutRequest { key, lease, ..PutRequest::default() }).await;
}

/// Records all properties of a lease, and checks that its remaining TTL is in this range.
async fn record_lease(session: &mut Session, id: i64, remaining: std::ops::RangeInclusive<i64>) {
    for keys in [false, true] {
        let request = LeaseTimeToLiveRequest { id, keys };
        let mut reply = with_timeout("a time to live", session.grpc.call(&request)).await.unwrap();
        reply.keys.sort();
        assert!(
            remaining.contains(&reply.ttl),
            "{}: {remaining:?}, {reply:?}",
            session.server.name
        );
        reply.ttl = 0;
        session.record("lease", reply);
    }
}

/// A stream of lease renewals.
struct KeepAlive(Call);

impl KeepAlive {
    async fn open(session: &Session) -> Self {
        Self(with_timeout("a stream", session.grpc.open(rpc::LEASE_KEEP_ALIVE.path)).await.unwrap())
    }

    async fn renew(&mut self, id: i64) -> LeaseKeepAliveResponse {
        self.0.send(&LeaseKeepAliveRequest { id }).unwrap();
        let reply = with_timeout("a renewal", self.0.next::<LeaseKeepAliveResponse>()).await;
        reply.unwrap().expect("the stream has not ended")
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_lease_expires_after_its_ttl() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        stream.create(on_all()).await;
        let start = pintle_e2e::now();
        grant(session, 7, TTL).await;
        for key in ["b", "c", "a"] {
            put_with_lease(session, key, 7).await;
        }
        stream.record_next(session, 3).await;
        record_lease(session, 7, 0..=TTL).await;
        // All keys of the lease are deleted at one revision, in their order.
        stream.record_next(session, 1).await;
        assert_ttl_has_passed(start);
        record_lease(session, 7, -1..=-1).await;
        put_with_lease(session, "late", 7).await;
        session.record_call(LeaseRevokeRequest { id: 7 }).await;
        session.record_call(LeaseLeasesRequest {}).await;
        let renewed = KeepAlive::open(session).await.renew(7).await;
        session.record("renewed", renewed);
        // The ID can be used again.
        grant(session, 7, 1000).await;
        record_lease(session, 7, 900..=1000).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_lease_lives_while_it_is_renewed() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        stream.create(on_all()).await;
        grant(session, 7, TTL).await;
        put_with_lease(session, "a", 7).await;
        stream.record_next(session, 1).await;
        let mut keep_alive = KeepAlive::open(session).await;
        let mut last = pintle_e2e::now();
        for _ in 0..8 {
            last = pintle_e2e::now();
            let renewed = keep_alive.renew(7).await;
            session.record("renewed", renewed);
            sleep_ms(500).await;
        }
        stream.record_next(session, 1).await;
        assert_ttl_has_passed(last);
    });
}

#[test]
#[ignore = "needs etcd"]
fn the_remaining_ttl_counts_down() {
    compare_servers(&[], async |session| {
        for (id, ttl) in [(1, 300), (2, 1000), (3, 9_000_000_000)] {
            grant(session, id, ttl).await;
        }
        sleep_ms(1100).await;
        record_lease(session, 1, 200..=298).await;
        record_lease(session, 2, 900..=998).await;
        record_lease(session, 3, 8_999_999_900..=8_999_999_998).await;
        let mut keep_alive = KeepAlive::open(session).await;
        for id in [2, 3, 99, 0, -1, 2] {
            let renewed = keep_alive.renew(id).await;
            session.record("renewed", renewed);
        }
        record_lease(session, 2, 900..=1000).await;
        keep_alive.0.close().unwrap();
        let ended = with_timeout("the end of a stream", keep_alive.0.finish()).await;
        session.record("ended", ended);
    });
}

/// A killed member does not know how long it was down. It starts the whole TTL again.
#[test]
#[ignore = "needs etcd"]
fn a_lease_keeps_its_remaining_ttl_after_kill_9() {
    compare_servers(&[], async |session| {
        let granted = pintle_e2e::now();
        grant(session, 7, TTL).await;
        grant(session, 8, 1000).await;
        for (key, lease) in [("a", 7), ("b", 8), ("c", 7)] {
            put_with_lease(session, key, lease).await;
        }
        sleep_ms(1500).await;
        session.member.kill().unwrap();
        session.restart().await;
        record_lease(session, 7, 0..=TTL).await;
        record_lease(session, 8, 900..=1000).await;
        let mut stream = WatchStream::open(&session.grpc).await;
        stream.create(on_all()).await;
        stream.record_next(session, 1).await;
        assert_ttl_has_passed(granted);
        record_lease(session, 8, 900..=1000).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn an_expired_lease_does_not_return_after_a_restart() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        stream.create(on_all()).await;
        grant(session, 7, TTL).await;
        put_with_lease(session, "a", 7).await;
        stream.record_next(session, 2).await;
        session.member.kill().unwrap();
        session.restart().await;
        record_lease(session, 7, -1..=-1).await;
        session.record_call(LeaseLeasesRequest {}).await;
        session.record_call(pintle_e2e::all_keys(0)).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn lease_ids_and_ttls_are_checked_like_in_etcd() {
    compare_servers(&[], async |session| {
        let times = [1, 0, -1, i64::MIN, 9_000_000_000, 9_000_000_001, i64::MAX];
        for (id, ttl) in (10..).zip(times) {
            grant(session, id, ttl).await;
        }
        for id in [-5, i64::MIN, i64::MAX, 14, -5] {
            grant(session, id, 500).await;
        }
        put_with_lease(session, "a", -5).await;
        put_with_lease(session, "b", i64::MIN).await;
        put_with_lease(session, "c", -6).await;
        record_lease(session, -5, 400..=500).await;
        // For an ID of 0 the server assigns one.
        let mut chosen = Vec::new();
        for _ in 0..3 {
            let request = LeaseGrantRequest { id: 0, ttl: 100 };
            let reply = with_timeout("a grant", session.grpc.call(&request)).await.unwrap();
            assert!(reply.id > 0 && !chosen.contains(&reply.id), "{reply:?}");
            chosen.push(reply.id);
            session.record("chosen", LeaseGrantResponse { id: 0, ..reply });
        }
        session.record_call(LeaseRevokeRequest { id: -5 }).await;
        session.record_call(LeaseRevokeRequest { id: 0 }).await;
        record_lease(session, 0, -1..=-1).await;
        session.record_call(RangeRequest { key: "a".into(), ..RangeRequest::default() }).await;
    });
}

/// A lease must outlive an election.
#[test]
#[ignore = "needs etcd"]
fn the_minimum_ttl_depends_on_the_election_timeout() {
    compare_servers(&["--heartbeat-interval=100", "--election-timeout=7000"], async |session| {
        for (id, ttl) in [(1, 1), (2, 11), (3, 12)] {
            grant(session, id, ttl).await;
        }
        record_lease(session, 1, 0..=11).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_put_without_the_lease_detaches_the_key() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        grant(session, 7, TTL).await;
        grant(session, 8, 500).await;
        for key in ["bare", "kept", "moved", "deleted"] {
            put_with_lease(session, key, 7).await;
        }
        put_with_lease(session, "bare", 0).await;
        put_with_lease(session, "moved", 8).await;
        let ignore_lease = true;
        session
            .record_call(PutRequest { key: "kept".into(), ignore_lease, ..PutRequest::default() })
            .await;
        session.delete("deleted", "").await;
        put_with_lease(session, "deleted", 0).await;
        stream.create(on_all()).await;
        record_lease(session, 7, 0..=TTL).await;
        record_lease(session, 8, 400..=500).await;
        stream.record_next(session, 1).await;
        stream.record_no_response(session).await;
        session.record_call(pintle_e2e::all_keys(0)).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_thousand_leases_expire_together() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        stream.create(on_all()).await;
        let start = pintle_e2e::now();
        // On a busy machine, a thousand single calls would take longer than the leases last.
        let mut grants = JoinSet::new();
        for id in 1..=1000 {
            let grpc = session.grpc.clone();
            grants.spawn(async move { grpc.call(&LeaseGrantRequest { id, ttl: TTL }).await });
        }
        for reply in with_timeout("the grants", grants.join_all()).await {
            reply.unwrap();
        }
        for leases in (1..=1000).collect::<Vec<i64>>().chunks(100) {
            let put = |&lease: &i64| {
                let key = format!("key/{lease:04}").into();
                let request = PutRequest { key, lease, ..PutRequest::default() };
                RequestOp { request: Some(request_op::Request::RequestPut(request)) }
            };
            let success = leases.iter().map(put).collect();
            let request = TxnRequest { success, ..TxnRequest::default() };
            with_timeout("the puts", session.grpc.call(&request)).await.unwrap();
        }
        assert_eq!(stream.events_until(0, 11).await.len(), 1000);
        let mut deleted = stream.events_until(0, 1011).await;
        assert_ttl_has_passed(start);
        assert!(
            deleted.iter().map(revision).eq(12..=1011),
            "each lease is revoked at its own revision"
        );
        deleted.sort_by_key(|event| event.kv.as_ref().map(|kv| kv.key.clone()));
        let deleted: Vec<_> = deleted
            .into_iter()
            .map(|event| (event.r#type() == EventType::Delete, event.kv.unwrap_or_default().key))
            .collect();
        session.record("deleted", deleted);
        session.record_call(LeaseLeasesRequest {}).await;
    });
}
