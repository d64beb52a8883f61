//! Calls every RPC of the table with every kind of caller, on a member with auth enabled.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pintle_env::{RealClock, SimDisk, Unpoisoned as _};
use pintle_proto::Message;
use pintle_proto::authpb::{Permission, UserAddOptions};
use pintle_proto::etcdserverpb as pb;
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use pintle_proto::v3lockpb::{LockRequest, UnlockRequest};

use super::{Auth, TokenOptions};
use crate::limits::{Keepalive, Limits};
use crate::rpc::{BoxFuture, Caller, Credentials, Kind, Replies, Requests};
use crate::service::Services;
use crate::status::{Code, Status};
use crate::{Access, error};

const KV: &str = "/etcdserverpb.KV/";
const LEASE: &str = "/etcdserverpb.Lease/";
const AUTH: &str = "/etcdserverpb.Auth/";

/// A single member with the users `root` and `u`, both with the password `p`. `u` may read and
/// write the keys `a..c`.
pub(crate) struct TestMember {
    pub(crate) services: Arc<Services>,
    running: pintle_node::Running,
}

impl TestMember {
    pub(crate) async fn new() -> Self {
        Self::with_limits(crate::ClientLimits::default()).await
    }

    pub(crate) async fn with_limits(clients: crate::ClientLimits) -> Self {
        let environment = pintle_node::Environment {
            disk: Arc::new(SimDisk::new(1)),
            clock: Arc::new(RealClock::new()),
        };
        let running = pintle_node::Running::start(environment, crate::grpc::test_options());
        let running = running.expect("a member starts on an empty disk");
        running.publish().await.expect("a single member has a leader");
        let limits = Limits {
            request_bytes: 1 << 20,
            txn_ops: 128,
            concurrent_streams: u32::MAX,
            watch_progress_interval: Duration::from_secs(600),
            warning_unary_duration: Duration::from_secs(600),
            extensive_metrics: true,
            stop_serving_on_defrag: false,
            clients,
            go_metrics: false,
            pprof: false,
            v2: true,
            keepalive: Keepalive::default(),
        };
        let auth = Auth::new(TokenOptions::Simple, 4, true).expect("simple tokens need no keys");
        let node = running.node().clone();
        let access = Access { gateway: true, ..Access::default() };
        let services = Services::new(node, limits, access, auth);
        Self { services, running }
    }

    async fn with_users() -> Self {
        let member = Self::new().await;
        let anonymous = Caller::default();
        for name in ["root", "u"] {
            let add = pb::AuthUserAddRequest {
                name: name.into(),
                password: "p".into(),
                ..Default::default()
            };
            member.call(&anonymous, AUTH, "UserAdd", &add).await.expect("the user is new");
        }
        let grant = |user: &str, role: &str| pb::AuthUserGrantRoleRequest {
            user: user.into(),
            role: role.into(),
        };
        member
            .call(&anonymous, AUTH, "UserGrantRole", &grant("root", "root"))
            .await
            .expect("user and role exist");
        let add = pb::AuthRoleAddRequest { name: "r".into() };
        member.call(&anonymous, AUTH, "RoleAdd", &add).await.expect("the role is new");
        member
            .call(&anonymous, AUTH, "RoleGrantPermission", &permission("a", "c"))
            .await
            .expect("the role exists");
        member
            .call(&anonymous, AUTH, "UserGrantRole", &grant("u", "r"))
            .await
            .expect("user and role exist");
        let enable = pb::AuthEnableRequest {};
        member.call(&anonymous, AUTH, "AuthEnable", &enable).await.expect("the user root exists");
        member
    }

    /// Returns the first reply of a call.
    async fn call_encoded(
        &self,
        caller: &Caller,
        path: &str,
        message: Bytes,
    ) -> Result<Bytes, Status> {
        let rpc = self.services.table.find(path).unwrap_or_else(|| panic!("{path} is not an RPC"));
        let (services, caller) = (Arc::clone(&self.services), caller.clone());
        match rpc.kind {
            Kind::Unary(handler) => handler(services, caller, message).await?.into_message(),
            Kind::ServerStream(handler) | Kind::Bidi(handler) => {
                let (requests, sent) = (OneRequest(Some(message)), SentReplies::default());
                let replies = Box::new(sent.clone());
                let outcome: BoxFuture<_> = handler(services, caller, Box::new(requests), replies);
                outcome.await?;
                let sent = sent.0.lock().unpoisoned();
                Ok(sent.first().cloned().unwrap_or_default())
            }
        }
    }

    pub(crate) async fn call(
        &self,
        caller: &Caller,
        service: &str,
        method: &str,
        request: &impl Message,
    ) -> Result<Bytes, Status> {
        self.call_encoded(caller, &format!("{service}{method}"), request.encode_to_vec().into())
            .await
    }

    async fn authenticate(&self, name: &str, password: &str) -> Result<String, Status> {
        let request = pb::AuthenticateRequest { name: name.into(), password: password.into() };
        let reply = self.call(&Caller::default(), AUTH, "Authenticate", &request).await?;
        Ok(pb::AuthenticateResponse::decode(reply).expect("a valid reply").token)
    }

    /// Returns a caller with a new token of this user.
    async fn login(&self, name: &str) -> Caller {
        with_token(&self.authenticate(name, "p").await.expect("the password is right"))
    }

    pub(crate) fn stop(self) {
        drop(self.services);
        self.running.stop().expect("the member stops");
    }
}

/// A request stream with one message.
struct OneRequest(Option<Bytes>);

impl Requests for OneRequest {
    fn poll_next(
        &mut self,
        _: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Result<Bytes, Status>>> {
        std::task::Poll::Ready(self.0.take().map(Ok))
    }
}

/// A reply stream that collects the messages.
#[derive(Clone, Default)]
struct SentReplies(Arc<std::sync::Mutex<Vec<Bytes>>>);

impl Replies for SentReplies {
    fn poll_ready(
        &mut self,
        _: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Result<(), Status>> {
        std::task::Poll::Ready(Ok(()))
    }

    fn send(&mut self, message: crate::StreamReply) -> Result<(), Status> {
        self.0.lock().unpoisoned().push(message.into_message());
        Ok(())
    }
}

fn with_token(token: &str) -> Caller {
    let token = Some(Bytes::copy_from_slice(token.as_bytes()));
    Caller { credentials: Credentials { token, ..Credentials::default() }, ..Caller::default() }
}

fn with_common_name(name: &str) -> Caller {
    let common_name = Some(name.into());
    let credentials = Credentials { common_name, ..Credentials::default() };
    Caller { credentials, ..Caller::default() }
}

fn permission(key: &'static str, range_end: &'static str) -> pb::AuthRoleGrantPermissionRequest {
    let perm = Permission { perm_type: 2, key: key.into(), range_end: range_end.into() };
    pb::AuthRoleGrantPermissionRequest { name: "r".into(), perm: Some(perm) }
}

fn put(key: &'static str, lease: i64) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: "v".into(), lease, ..Default::default() }
}

fn get(key: &'static str, range_end: &'static str) -> pb::RangeRequest {
    pb::RangeRequest { key: key.into(), range_end: range_end.into(), ..Default::default() }
}

fn encoded(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

/// All calls that check their caller, with requests that are valid up to that check.
fn all_calls() -> Vec<(&'static str, Bytes)> {
    let none = Bytes::new;
    let url = vec!["http://127.0.0.1:1".to_owned()];
    let add = pb::MemberAddRequest { peer_urls: url, ..Default::default() };
    let lease_keys = pb::LeaseTimeToLiveRequest { id: 9, keys: true };
    let campaign = CampaignRequest { name: "z".into(), lease: 0, value: none() };
    let leader = Some(LeaderKey { name: "z".into(), key: "z".into(), rev: 1, lease: 1 });
    let proclaim = ProclaimRequest { leader: leader.clone(), value: none() };
    vec![
        ("etcdserverpb.KV/Range", encoded(&get("z", ""))),
        ("etcdserverpb.KV/RangeStream", encoded(&get("z", ""))),
        ("etcdserverpb.KV/Put", encoded(&put("z", 0))),
        ("etcdserverpb.KV/DeleteRange", encoded(&get("z", ""))),
        ("etcdserverpb.KV/Txn", encoded(&txn_of(Op::RequestPut(put("z", 0))))),
        ("etcdserverpb.KV/Compact", none()),
        ("etcdserverpb.Lease/LeaseGrant", none()),
        ("etcdserverpb.Lease/LeaseRevoke", none()),
        ("etcdserverpb.Lease/LeaseKeepAlive", none()),
        ("etcdserverpb.Lease/LeaseTimeToLive", encoded(&lease_keys)),
        ("etcdserverpb.Lease/LeaseLeases", none()),
        ("etcdserverpb.Cluster/MemberAdd", encoded(&add)),
        ("etcdserverpb.Cluster/MemberRemove", none()),
        ("etcdserverpb.Cluster/MemberUpdate", none()),
        ("etcdserverpb.Cluster/MemberList", none()),
        ("etcdserverpb.Cluster/MemberPromote", none()),
        ("etcdserverpb.Maintenance/Alarm", none()),
        ("etcdserverpb.Maintenance/Status", none()),
        ("etcdserverpb.Maintenance/Defragment", none()),
        ("etcdserverpb.Maintenance/Hash", none()),
        ("etcdserverpb.Maintenance/HashKV", none()),
        ("etcdserverpb.Maintenance/Snapshot", none()),
        ("etcdserverpb.Maintenance/MoveLeader", none()),
        ("etcdserverpb.Maintenance/Downgrade", none()),
        ("etcdserverpb.Auth/AuthEnable", none()),
        ("etcdserverpb.Auth/AuthDisable", none()),
        ("etcdserverpb.Auth/UserAdd", none()),
        ("etcdserverpb.Auth/UserGet", encoded(&pb::AuthUserGetRequest { name: "root".into() })),
        ("etcdserverpb.Auth/UserList", none()),
        ("etcdserverpb.Auth/UserDelete", none()),
        ("etcdserverpb.Auth/UserChangePassword", none()),
        ("etcdserverpb.Auth/UserGrantRole", none()),
        ("etcdserverpb.Auth/UserRevokeRole", none()),
        ("etcdserverpb.Auth/RoleAdd", none()),
        ("etcdserverpb.Auth/RoleGet", encoded(&pb::AuthRoleGetRequest { role: "root".into() })),
        ("etcdserverpb.Auth/RoleList", none()),
        ("etcdserverpb.Auth/RoleDelete", none()),
        ("etcdserverpb.Auth/RoleGrantPermission", none()),
        ("etcdserverpb.Auth/RoleRevokePermission", none()),
        ("v3lockpb.Lock/Lock", encoded(&LockRequest { name: "z".into(), lease: 0 })),
        ("v3lockpb.Lock/Unlock", encoded(&UnlockRequest { key: "z".into() })),
        ("v3electionpb.Election/Campaign", encoded(&campaign)),
        ("v3electionpb.Election/Proclaim", encoded(&proclaim)),
        ("v3electionpb.Election/Leader", encoded(&LeaderRequest { name: "z".into() })),
        ("v3electionpb.Election/Resign", encoded(&ResignRequest { leader })),
        ("pintlepb.Monitor/Top", none()),
        ("pintlepb.Monitor/Usage", none()),
        ("pintlepb.Monitor/Quotas", none()),
        ("pintlepb.Monitor/Process", none()),
        ("pintlepb.Monitor/Report", none()),
        ("pintlepb.Backup/BackupNow", none()),
        ("pintlepb.Backup/BackupList", none()),
        ("pintlepb.Backup/BackupClaim", none()),
    ]
}

/// Calls that anyone may make. Streams are listed here if their handler checks each request.
const NO_USER_NEEDED: [&str; 7] = [
    "etcdserverpb.Auth/AuthStatus",
    "etcdserverpb.Auth/Authenticate",
    "etcdserverpb.Watch/Watch",
    "v3electionpb.Election/Observe",
    "grpc.health.v1.Health/Check",
    "grpc.health.v1.Health/List",
    "grpc.health.v1.Health/Watch",
];

/// Calls that any user may make, whatever its roles.
const ANY_USER_ALLOWED: [&str; 10] = [
    "pintlepb.Monitor/Process",
    "pintlepb.Monitor/Quotas",
    "etcdserverpb.Lease/LeaseGrant",
    "etcdserverpb.Lease/LeaseRevoke",
    "etcdserverpb.Lease/LeaseKeepAlive",
    "etcdserverpb.Lease/LeaseTimeToLive",
    "etcdserverpb.Lease/LeaseLeases",
    "etcdserverpb.Cluster/MemberList",
    "etcdserverpb.Maintenance/Alarm",
    "etcdserverpb.Maintenance/Status",
];

fn txn_of(op: Op) -> pb::TxnRequest {
    let failure = vec![pb::RequestOp { request: Some(op) }];
    pb::TxnRequest { failure, ..Default::default() }
}

fn is_auth_error(status: &Status) -> bool {
    *status == error::USER_EMPTY
        || *status == error::PERMISSION_DENIED
        || *status == error::INVALID_AUTH_TOKEN
}

#[tokio::test]
async fn every_call_checks_its_caller() {
    let member = TestMember::with_users().await;
    let calls = all_calls();
    for path in member.services.table.paths() {
        let name = path.trim_start_matches('/');
        let known = NO_USER_NEEDED.contains(&name) || calls.iter().any(|(call, _)| *call == name);
        assert!(known, "{path}: add it to all_calls or NO_USER_NEEDED");
    }
    let u = member.login("u").await;
    for (name, request) in calls {
        let path = format!("/{name}");
        let call_as =
            async |caller: &Caller| member.call_encoded(caller, &path, request.clone()).await;
        // Errors of Lock and Election have no code, as in etcd.
        let expected = |status: Status| match name.starts_with("v3") {
            true => Err(Status { code: Code::Unknown, ..status }),
            false => Err(status),
        };
        assert_eq!(
            call_as(&Caller::default()).await,
            expected(error::USER_EMPTY),
            "{name}: nobody"
        );
        let wrong = with_token("abcdefghijklmnop.1");
        let refused = expected(error::INVALID_AUTH_TOKEN);
        assert_eq!(call_as(&wrong).await, refused, "{name}: a wrong token");
        let outcome = call_as(&u).await;
        match ANY_USER_ALLOWED.contains(&name) {
            true => assert!(!outcome.is_err_and(|status| is_auth_error(&status)), "{name}: a user"),
            false => assert_eq!(outcome, expected(error::PERMISSION_DENIED), "{name}: a user"),
        }
    }
    member.stop();
}

#[tokio::test]
async fn users_log_in_with_the_right_password_only() {
    let member = TestMember::with_users().await;
    assert_eq!(member.authenticate("u", "x").await, Err(error::AUTH_FAILED));
    assert_eq!(member.authenticate("nobody", "p").await, Err(error::AUTH_FAILED));
    let root = member.login("root").await;
    let none = pb::AuthUserAddRequest {
        name: "none".into(),
        password: "p".into(),
        options: Some(UserAddOptions { no_password: true }),
        ..Default::default()
    };
    member.call(&root, AUTH, "UserAdd", &none).await.expect("root has all permissions");
    assert_eq!(member.authenticate("none", "p").await, Err(error::NO_PASSWORD_USER));
    let change = pb::AuthUserChangePasswordRequest {
        name: "u".into(),
        password: "other".into(),
        ..Default::default()
    };
    let u = member.login("u").await;
    member
        .call(&root, AUTH, "UserChangePassword", &change)
        .await
        .expect("root has all permissions");
    // The old password was cached as verified.
    assert_eq!(member.authenticate("u", "p").await, Err(error::AUTH_FAILED));
    assert!(member.authenticate("u", "other").await.is_ok());
    let outcome = member.call(&u, KV, "Range", &get("a", "")).await;
    assert_eq!(outcome, Err(error::INVALID_AUTH_TOKEN), "a new password invalidates the tokens");
    let disable = pb::AuthDisableRequest {};
    member.call(&root, AUTH, "AuthDisable", &disable).await.expect("root has all permissions");
    assert_eq!(member.authenticate("u", "other").await, Err(error::AUTH_NOT_ENABLED));
    // While auth is disabled, tokens are not checked.
    member.call(&u, KV, "Range", &get("z", "")).await.expect("auth is off");
    member.stop();
}

#[tokio::test]
async fn a_revoked_permission_no_longer_allows_reads() {
    let member = TestMember::with_users().await;
    let (root, u) = (member.login("root").await, member.login("u").await);
    let read_only = txn_of(Op::RequestRange(get("a", "c")));
    member.call(&u, KV, "Put", &put("a", 0)).await.expect("u may write");
    member.call(&u, KV, "Range", &get("a", "c")).await.expect("u may read");
    member.call(&u, KV, "Txn", &read_only).await.expect("u may read");
    let revoke = pb::AuthRoleRevokePermissionRequest {
        role: "r".into(),
        key: "a".into(),
        range_end: "c".into(),
    };
    member
        .call(&root, AUTH, "RoleRevokePermission", &revoke)
        .await
        .expect("root has all permissions");
    let denied = Err(error::PERMISSION_DENIED);
    assert_eq!(member.call(&u, KV, "Range", &get("a", "c")).await, denied);
    assert_eq!(member.call(&u, KV, "RangeStream", &get("a", "c")).await, denied);
    assert_eq!(member.call(&u, KV, "Txn", &read_only).await, denied);
    assert_eq!(member.call(&u, KV, "Put", &put("a", 0)).await, denied);
    let stale = pb::RangeRequest { serializable: true, ..get("a", "c") };
    assert_eq!(member.call(&u, KV, "Range", &stale).await, denied);
    member.stop();
}

#[tokio::test]
async fn lease_calls_need_permissions_for_the_attached_keys() {
    let member = TestMember::with_users().await;
    let (root, u) = (member.login("root").await, member.login("u").await);
    let grant = |id| pb::LeaseGrantRequest { ttl: 600, id };
    for id in [1, 2] {
        member.call(&u, LEASE, "LeaseGrant", &grant(id)).await.expect("any user may grant a lease");
    }
    member.call(&u, KV, "Put", &put("a", 1)).await.expect("u may write");
    member.call(&root, KV, "Put", &put("z", 2)).await.expect("root may write");
    let denied = Err(error::PERMISSION_DENIED);
    assert_eq!(member.call(&u, KV, "Put", &put("a", 2)).await, denied);
    let ttl = |id, keys| pb::LeaseTimeToLiveRequest { id, keys };
    member.call(&u, LEASE, "LeaseTimeToLive", &ttl(1, true)).await.expect("u may read a");
    member.call(&u, LEASE, "LeaseTimeToLive", &ttl(2, false)).await.expect("no keys are requested");
    assert_eq!(member.call(&u, LEASE, "LeaseTimeToLive", &ttl(2, true)).await, denied);
    assert_eq!(member.call(&u, LEASE, "LeaseLeases", &pb::LeaseLeasesRequest {}).await, denied);
    let renew = |id| pb::LeaseKeepAliveRequest { id };
    member.call(&u, LEASE, "LeaseKeepAlive", &renew(1)).await.expect("u may write a");
    assert_eq!(member.call(&u, LEASE, "LeaseKeepAlive", &renew(2)).await, denied);
    member.call(&root, LEASE, "LeaseKeepAlive", &renew(2)).await.expect("root has all permissions");
    let revoke = |id| pb::LeaseRevokeRequest { id };
    assert_eq!(member.call(&u, LEASE, "LeaseRevoke", &revoke(2)).await, denied);
    member.call(&u, LEASE, "LeaseRevoke", &revoke(1)).await.expect("u may write a");
    member.stop();
}

#[tokio::test]
async fn tokens_and_common_names_are_read_as_in_etcd() {
    let member = TestMember::with_users().await;
    let token = member.authenticate("u", "p").await.expect("the password is right");
    let range_with = async |credentials: Credentials| {
        let caller = Caller { credentials, ..Caller::default() };
        member.call(&caller, KV, "Range", &get("a", "")).await.map(drop)
    };
    let bytes = |text: &str| Some(Bytes::copy_from_slice(text.as_bytes()));
    let own = || Credentials { token: bytes(&token), ..Credentials::default() };
    assert_eq!(range_with(own()).await, Ok(()));
    let bearer = bytes(&format!("Bearer {token}"));
    assert_eq!(range_with(Credentials { token: bearer.clone(), ..own() }).await, Ok(()));
    let header = Credentials { token: None, authorization: bearer.clone(), ..own() };
    assert_eq!(range_with(header).await, Ok(()));
    let invalid = Err(error::INVALID_AUTH_TOKEN);
    let both = Credentials { token: bytes("x"), authorization: bearer, ..own() };
    assert_eq!(range_with(both).await, invalid, "`token` takes precedence over `authorization`");
    for wrong in ["", "x", "x.y", "x.1.2", "Bearer", "a.18446744073709551616"] {
        assert_eq!(
            range_with(Credentials { token: bytes(wrong), ..own() }).await,
            invalid,
            "{wrong}"
        );
    }
    let u = with_common_name("u");
    member.call(&u, KV, "Range", &get("a", "")).await.expect("the certificate authenticates u");
    let gateway = Credentials { by_gateway: true, ..u.credentials.clone() };
    assert_eq!(
        range_with(gateway).await,
        Err(error::USER_EMPTY),
        "the certificate belongs to the gateway"
    );
    let both = Credentials { token: bytes("x"), ..u.credentials };
    assert_eq!(range_with(both).await, invalid, "a token takes precedence over a certificate");
    let denied = member.call(&with_common_name("x"), KV, "Range", &get("a", "")).await;
    assert_eq!(denied, Err(error::PERMISSION_DENIED));
    member.stop();
}

#[tokio::test]
async fn a_watch_without_read_permission_is_cancelled_at_its_creation() {
    let member = TestMember::with_users().await;
    let u = member.login("u").await;
    let create = |range_end: &'static str| pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(
            pb::WatchCreateRequest {
                key: "b".into(),
                range_end: range_end.into(),
                ..Default::default()
            },
        )),
    };
    let create_watch = async |caller: &Caller, range_end| {
        let rpc = member.services.table.find("/etcdserverpb.Watch/Watch").expect("Watch is an RPC");
        let Kind::Bidi(handler) = rpc.kind else { panic!("Watch is bidirectional") };
        let sent = SentReplies::default();
        let requests = OneRequest(Some(encoded(&create(range_end))));
        let services = Arc::clone(&member.services);
        let mut call =
            handler(services, caller.clone(), Box::new(requests), Box::new(sent.clone()));
        // The stream stays open until the client ends it, so only the first reply is awaited.
        let first = std::future::poll_fn(|cx| {
            let _ = call.as_mut().poll(cx);
            let mut sent = sent.0.lock().unpoisoned();
            match sent.pop() {
                Some(first) => std::task::Poll::Ready(first),
                None => std::task::Poll::Pending,
            }
        });
        let response = pb::WatchResponse::decode(first.await).expect("a valid reply");
        (response.watch_id, response.canceled, response.cancel_reason)
    };
    assert_eq!(create_watch(&u, "c").await, (0, false, String::new()));
    let refused = |code: &str, text: &str| {
        (-1, true, format!("rpc error: code = {code} desc = etcdserver: {text}"))
    };
    let denied = refused("PermissionDenied", "permission denied");
    assert_eq!(create_watch(&u, "d").await, denied);
    assert_eq!(create_watch(&u, "\0").await, denied);
    let anonymous = create_watch(&Caller::default(), "c").await;
    assert_eq!(anonymous, refused("InvalidArgument", "user name is empty"));
    let wrong = create_watch(&with_token("x"), "c").await;
    assert_eq!(wrong, refused("Unauthenticated", "invalid auth token"));
    member.stop();
}

#[tokio::test]
async fn a_client_is_identified_by_its_user() {
    let member = TestMember::with_users().await;
    let pipeline: &crate::pipeline::Pipeline = (*member.services).as_ref();
    let client = |caller: Caller| pipeline.authorizer.client_of(&caller);
    assert_eq!(client(member.login("u").await).to_string(), "user:u");
    assert_eq!(client(with_common_name("root")).to_string(), "user:root");
    assert_eq!(client(with_token("unknown.999999")).to_string(), "local");
    member.stop();
}
