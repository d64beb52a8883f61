//! CVE-2026-33413 (GHSA-q8m4-xhhv-38mg): members, alarms, leases and compaction were open to
//! callers without a user, or without the permission.

use pintle_proto::authpb::permission::Type;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, DefragmentRequest, HashKvRequest, HashRequest,
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, MemberAddRequest, MemberListRequest, MemberRemoveRequest,
    MoveLeaderRequest, PutRequest, StatusRequest,
};
use pintle_proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use pintle_proto::v3lockpb::{LockRequest, UnlockRequest};
use pintle_proto::{Message as _, Rpc, rpc};

use super::{
    ANONYMOUS, AuthMember, DENIED, ENTRY_POINTS, EntryPoint, INVALID_TOKEN, NO_USER, get, put,
};

/// Path and request of a call.
type Call = (&'static str, Vec<u8>);

fn call<R: Rpc>(request: &R) -> Call {
    (R::PATH, request.encode_to_vec())
}

fn raise_alarm() -> AlarmRequest {
    let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Nospace.into());
    AlarmRequest { action, alarm, member_id: 0 }
}

/// Calls that any user may make.
fn calls_for_any_user() -> Vec<Call> {
    vec![
        call(&MemberListRequest::default()),
        call(&StatusRequest {}),
        call(&AlarmRequest::default()),
        call(&LeaseGrantRequest { ttl: 600, id: 0 }),
    ]
}

/// Calls that need the role `root`.
fn calls_for_root() -> Vec<Call> {
    let peer_urls = vec!["http://127.0.0.1:1".to_owned()];
    vec![
        call(&MemberAddRequest { peer_urls, is_learner: true }),
        call(&MemberRemoveRequest { id: 1 }),
        call(&raise_alarm()),
        call(&CompactionRequest { revision: 1, physical: false }),
        call(&DefragmentRequest {}),
        call(&HashRequest {}),
        call(&HashKvRequest::default()),
        call(&MoveLeaderRequest { target_id: 1 }),
    ]
}

/// Calls about the key `z`, and about lease 2, to which it is attached.
fn calls_about_key_z() -> Vec<Call> {
    let leader_key = |name: &str, key: &str, lease| LeaderKey {
        name: name.as_bytes().to_vec().into(),
        key: key.as_bytes().to_vec().into(),
        rev: 2,
        lease,
    };
    let (z, with_lease) = (Some(leader_key("a", "z", 0)), Some(leader_key("a", "a/1", 2)));
    vec![
        call(&LeaseRevokeRequest { id: 2 }),
        call(&LeaseTimeToLiveRequest { id: 2, keys: true }),
        call(&LeaseLeasesRequest {}),
        (rpc::LEASE_KEEP_ALIVE.path, LeaseKeepAliveRequest { id: 2 }.encode_to_vec()),
        call(&LockRequest { name: "z".into(), lease: 0 }),
        call(&LockRequest { name: "a".into(), lease: 2 }),
        call(&UnlockRequest { key: "z".into() }),
        call(&CampaignRequest { name: "z".into(), ..CampaignRequest::default() }),
        call(&CampaignRequest { name: "a".into(), lease: 2, value: "1".into() }),
        call(&ProclaimRequest { leader: z.clone(), value: "mine".into() }),
        call(&ProclaimRequest { leader: with_lease, value: "mine".into() }),
        call(&LeaderRequest { name: "z".into() }),
        call(&ResignRequest { leader: z }),
    ]
}

fn start() -> AuthMember {
    let server = AuthMember::start(&[]);
    server.add_user("u", &[(Type::Readwrite, "a", "c")]);
    server.call_as_root(&LeaseGrantRequest { ttl: 600, id: 2 });
    server.call_as_root(&PutRequest { lease: 2, ..put("z", "secret") });
    server
}

fn assert_nothing_changed(server: &AuthMember) {
    assert_eq!(server.value("z").as_deref(), Some("secret"));
    assert_eq!(
        server.call_as_root(&get("a", "\0")).count,
        1,
        "there are no keys of locks or elections"
    );
    assert_eq!(server.call_as_root(&AlarmRequest::default()).alarms, []);
    assert_eq!(server.call_as_root(&MemberListRequest::default()).members.len(), 1);
}

/// CVE-2026-33413
#[test]
fn calls_without_a_valid_token_are_refused() {
    let server = start();
    server.tokens.borrow_mut().insert("forged".to_owned(), "abcdefghijklmnop.1".to_owned());
    for entry_point in ENTRY_POINTS {
        for (path, request) in
            [calls_for_any_user(), calls_for_root(), calls_about_key_z()].into_iter().flatten()
        {
            // A proxy answers this call itself, without asking a member.
            if entry_point == EntryPoint::Proxy && path == MemberListRequest::PATH {
                continue;
            }
            for (user, refusal) in [(ANONYMOUS, NO_USER), ("forged", INVALID_TOKEN)] {
                let outcome = server.call_path_as(entry_point, user, path, &request);
                assert_eq!(outcome, Err(refusal.to_owned()), "{entry_point:?}: {path} by {user:?}");
            }
        }
    }
    assert_nothing_changed(&server);
}

/// CVE-2026-33413
#[test]
fn users_need_permission_for_each_call() {
    let server = start();
    for entry_point in ENTRY_POINTS {
        for (calls, expected) in [
            (calls_for_any_user(), Ok(())),
            (calls_for_root(), Err(DENIED.to_owned())),
            (calls_about_key_z(), Err(DENIED.to_owned())),
        ] {
            for (path, request) in calls {
                let outcome = server.call_path_as(entry_point, "u", path, &request);
                assert_eq!(outcome, expected, "{entry_point:?}: {path}");
            }
        }
    }
    assert_nothing_changed(&server);
}
