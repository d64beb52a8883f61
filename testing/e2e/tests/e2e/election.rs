//! The election service gives the same answers in pintle and in etcd.

use pintle_e2e::{Call, Client, Member, Server, TempDir, wait_until};
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, RangeRequest,
};
use pintle_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ResignRequest,
};
use pintle_proto::{Rpc as _, rpc};

use crate::comparison::{Session, compare_servers, with_timeout};
use crate::lock::{grant, record_keys_when};
use crate::timing::TIMEOUT;

fn campaign(value: &'static str, lease: i64) -> CampaignRequest {
    CampaignRequest { name: "e".into(), lease, value: value.into() }
}

fn leader_request() -> LeaderRequest {
    LeaderRequest { name: "e".into() }
}

fn proclaim(leader: &LeaderKey, value: &'static str) -> ProclaimRequest {
    ProclaimRequest { leader: Some(leader.clone()), value: value.into() }
}

fn resign(leader: &LeaderKey) -> ResignRequest {
    ResignRequest { leader: Some(leader.clone()) }
}

async fn campaign_successfully(session: &mut Session, request: CampaignRequest) -> LeaderKey {
    session
        .record_call(request)
        .await
        .and_then(|reply| reply.leader)
        .expect("there is no other candidate")
}

async fn start_campaign(session: &Session, value: &'static str, lease: i64) -> Call {
    let mut call = with_timeout("a call", session.grpc.open(CampaignRequest::PATH)).await.unwrap();
    call.send_last(&campaign(value, lease)).unwrap();
    call
}

async fn record_elected(session: &mut Session, call: &mut Call) -> Option<LeaderKey> {
    let reply = with_timeout("an election", call.next::<CampaignResponse>()).await;
    session.record("elected", &reply);
    reply.ok().flatten().and_then(|reply| reply.leader)
}

async fn observe(session: &Session) -> Call {
    let mut call = with_timeout("a stream", session.grpc.open(rpc::OBSERVE.path)).await.unwrap();
    call.send_last(&leader_request()).unwrap();
    call
}

async fn record_observed(session: &mut Session, observer: &mut Call) {
    let reply = with_timeout("an observed leader", observer.next::<LeaderResponse>()).await;
    session.record("observed", reply);
}

#[test]
#[ignore = "needs etcd"]
fn a_leader_proclaims_and_resigns() {
    compare_servers(&[], async |session| {
        grant(session, &[1, 2]).await;
        session.record_call(leader_request()).await;
        let leader = campaign_successfully(session, campaign("hello", 1)).await;
        session.record_call(leader_request()).await;
        session.record_call(proclaim(&leader, "still here")).await;
        campaign_successfully(session, campaign("still here", 1)).await;
        campaign_successfully(session, campaign("something else", 1)).await;
        session.record_call(leader_request()).await;
        let invalid = LeaderKey { rev: leader.rev + 1, ..leader.clone() };
        session.record_call(proclaim(&invalid, "never")).await;
        session.record_call(resign(&invalid)).await;
        let invalid = LeaderKey { lease: 99, ..leader.clone() };
        session.record_call(proclaim(&invalid, "never")).await;
        let other = LeaderKey { lease: 2, ..leader.clone() };
        session.record_call(proclaim(&other, "by another lease")).await;
        record_keys_when(session, 1).await;
        session.record_call(resign(&leader)).await;
        session.record_call(resign(&leader)).await;
        session.record_call(leader_request()).await;
        session.record_call(proclaim(&leader, "never")).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn requests_without_a_leader_or_lease_are_refused() {
    compare_servers(&[], async |session| {
        session.record_call(ProclaimRequest::default()).await;
        session.record_call(ResignRequest::default()).await;
        session.record_call(LeaderRequest::default()).await;
        for lease in [1, -1] {
            session.record_call(campaign("v", lease)).await;
            let leader = LeaderKey { lease, ..LeaderKey::default() };
            session.record_call(resign(&leader)).await;
            session.record_call(proclaim(&leader, "v")).await;
        }
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_campaign_without_a_lease_gets_one() {
    compare_servers(&[], async |session| {
        let reply =
            with_timeout("an election", session.grpc.call(&campaign("v", 0))).await.unwrap();
        let leases =
            with_timeout("leases", session.grpc.call(&LeaseLeasesRequest {})).await.unwrap().leases;
        let leader = reply.leader.unwrap();
        session.record("leads by it", leases.iter().any(|lease| lease.id == leader.lease));
        session.record("is named by it", leader.key == format!("e/{:x}", leader.lease));
        session.record("revision", (leader.rev, reply.header.unwrap().revision));
    });
}

#[test]
#[ignore = "needs etcd"]
fn candidates_become_leader_in_order() {
    compare_servers(&[], async |session| {
        grant(session, &[1, 2, 3, 4]).await;
        let first = campaign_successfully(session, campaign("first", 1)).await;
        let mut second = start_campaign(session, "second", 2).await;
        record_keys_when(session, 2).await;
        let third = start_campaign(session, "third", 3).await;
        record_keys_when(session, 3).await;
        let mut fourth = start_campaign(session, "fourth", 4).await;
        record_keys_when(session, 4).await;
        third.cancel();
        record_keys_when(session, 3).await;
        session.record_call(resign(&first)).await;
        record_elected(session, &mut second).await;
        session.record_call(LeaseRevokeRequest { id: 2 }).await;
        record_elected(session, &mut fourth).await;
        session.record_call(leader_request()).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn an_observer_gets_each_leader() {
    compare_servers(&[], async |session| {
        grant(session, &[1, 2]).await;
        let mut early = observe(session).await;
        let first = campaign_successfully(session, campaign("first", 1)).await;
        record_observed(session, &mut early).await;
        session.record_call(proclaim(&first, "says a")).await;
        record_observed(session, &mut early).await;
        let mut late = observe(session).await;
        record_observed(session, &mut late).await;
        session.record_call(proclaim(&first, "says b")).await;
        record_observed(session, &mut early).await;
        record_observed(session, &mut late).await;
        let mut second = start_campaign(session, "second", 2).await;
        record_keys_when(session, 2).await;
        session.record_call(resign(&first)).await;
        let second = record_elected(session, &mut second).await.unwrap();
        record_observed(session, &mut early).await;
        record_observed(session, &mut late).await;
        session.record_call(resign(&second)).await;
        campaign_successfully(session, campaign("first again", 1)).await;
        record_observed(session, &mut early).await;
        record_observed(session, &mut late).await;
    });
}

/// etcd tells such a candidate that it is the leader, though its key is gone and another one may
/// lead.
#[test]
fn a_candidate_with_a_revoked_lease_does_not_become_leader() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("election");
    let member = Member::start(&pintle, temp_dir.path(), &["--unsafe-no-fsync"]).unwrap();
    let client = Client::connect(&member).unwrap();
    for id in [1, 2] {
        client.call(&LeaseGrantRequest { id, ttl: 600 }).unwrap();
    }
    let first =
        client.call(&campaign("first", 1)).unwrap().leader.expect("there is no other candidate");
    std::thread::scope(|scope| {
        let second = scope.spawn(|| client.call(&campaign("second", 2)));
        let candidate_key = RangeRequest { key: "e/2".into(), ..RangeRequest::default() };
        let count = || client.call(&candidate_key).unwrap().count;
        wait_until(TIMEOUT, || (count() == 1).then_some(()))
            .expect("the second candidate is waiting");
        client.call(&LeaseRevokeRequest { id: 2 }).unwrap();
        client.call(&resign(&first)).unwrap();
        let refused = second.join().unwrap().expect_err("the lease was revoked");
        assert_eq!(refused.message, "election: session is expired");
    });
}
