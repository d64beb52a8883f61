//! GHSA-xg4h-6gfc-h4m8: a user with permission to read one key could watch all keys after it.
//!
//! etcd checks the permission only when a watch starts. pintle also ends the watch when the
//! permission is revoked.

use std::time::Duration;

use pintle_e2e::Client;
use pintle_proto::authpb::permission::Type;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    AuthRoleDeleteRequest, AuthRoleRevokePermissionRequest, AuthUserDeleteRequest,
    AuthUserRevokeRoleRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use pintle_proto::json;
use pintle_proto::v3electionpb::{LeaderRequest, LeaderResponse};
use pintle_proto::{Message as _, rpc};

use super::{ANONYMOUS, AuthMember, DENIED, ENTRY_POINTS, EntryPoint, INVALID_TOKEN, NO_USER, put};
use crate::gateway::generator;
use crate::gateway::streams::Stream;
use crate::watch::{WatchStream, on_all, on_key, on_range};

const UNAVAILABLE: u32 = 14;

/// Responses of a streaming call.
enum ResponseStream<'a> {
    Grpc(&'a Client, pintle_e2e::Call),
    Json(&'static str, Stream),
}

impl<'a> ResponseStream<'a> {
    fn open(
        server: &'a AuthMember,
        entry_point: EntryPoint,
        user: &str,
        path: &'static str,
        request: &[u8],
    ) -> Self {
        let token = server.token(user).unwrap_or_default();
        let client = match entry_point {
            EntryPoint::Grpc => &server.client,
            EntryPoint::Proxy => &server.proxied,
            EntryPoint::Gateway => {
                let mut post = generator::post(path, request);
                if !token.is_empty() {
                    post = post.header("Authorization", &token);
                }
                return Self::Json(path, Stream::open(server.member.address(), &post));
            }
        };
        let call = client.block_on(async |grpc| {
            let grpc = match &*token {
                "" => grpc.clone(),
                token => grpc.clone().with_token(token),
            };
            let mut call = grpc.open(path).await.unwrap();
            call.send_frame(0, request).unwrap();
            call
        });
        Self::Grpc(client, call)
    }

    /// Returns the next message, or `None` at the end or after an error.
    fn next<M: pintle_proto::Message + Default>(&mut self) -> Option<M> {
        match self {
            Self::Grpc(client, call) => client.block_on(async |_| call.next().await).ok()?,
            Self::Json(path, stream) => {
                let line = stream.line()?;
                let schema = json::method(path).expect("the method exists").response;
                let mut wire = Vec::new();
                json::json_to_wire(schema, line.get("result")?.to_string().as_bytes(), &mut wire)
                    .unwrap();
                Some(M::decode(&*wire).unwrap())
            }
        }
    }
}

fn watch<'a>(
    server: &'a AuthMember,
    entry_point: EntryPoint,
    user: &str,
    create: WatchCreateRequest,
) -> ResponseStream<'a> {
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    ResponseStream::open(server, entry_point, user, rpc::WATCH.path, &request.encode_to_vec())
}

fn observe<'a>(
    server: &'a AuthMember,
    entry_point: EntryPoint,
    user: &str,
    name: &'static str,
) -> ResponseStream<'a> {
    let request = LeaderRequest { name: name.into() };
    ResponseStream::open(server, entry_point, user, rpc::OBSERVE.path, &request.encode_to_vec())
}

/// GHSA-xg4h-6gfc-h4m8
#[test]
fn a_watch_needs_permission_to_read_all_of_its_keys() {
    let server = AuthMember::start(&[]);
    server.add_user("u", &[(Type::Read, "b", "")]);
    server.call_as_root(&put("b/1", "secret"));
    for entry_point in ENTRY_POINTS {
        let first = |user, create| -> WatchResponse {
            watch(&server, entry_point, user, create).next().expect("a response")
        };
        for create in [on_range("b", "\0"), on_range("b", "c"), on_all(), on_key("c"), on_key("")] {
            let refused = first("u", create.clone());
            assert!(refused.created && refused.canceled, "{entry_point:?} {create:?}: {refused:?}");
            assert!(refused.cancel_reason.ends_with(DENIED), "{entry_point:?}: {refused:?}");
        }
        let permitted = first("u", on_key("b"));
        assert!(permitted.created && !permitted.canceled, "{entry_point:?}: {permitted:?}");
        let refused = first(ANONYMOUS, on_key("b"));
        assert!(refused.canceled && refused.cancel_reason.ends_with(NO_USER), "{refused:?}");
        let leader: Option<LeaderResponse> = observe(&server, entry_point, "u", "b").next();
        assert_eq!(leader, None, "{entry_point:?}");
    }
}

/// Revokes the permission of a user, whose role has the same name.
type Revocation = fn(&AuthMember, String);

/// GHSA-xg4h-6gfc-h4m8
#[test]
fn a_watch_ends_when_its_read_permission_is_revoked() {
    let server = AuthMember::start(&[]);
    let revocations: [(&str, Revocation); 4] = [
        ("loses-permission", |server, role| {
            let (key, range_end) = ("a".into(), "c".into());
            server.call_as_root(&AuthRoleRevokePermissionRequest { role, key, range_end });
        }),
        ("loses-role", |server, name| {
            server.call_as_root(&AuthUserRevokeRoleRequest { role: name.clone(), name });
        }),
        ("role-is-deleted", |server, role| {
            server.call_as_root(&AuthRoleDeleteRequest { role });
        }),
        ("is-deleted", |server, name| {
            server.call_as_root(&AuthUserDeleteRequest { name });
        }),
    ];
    server.add_user("other", &[(Type::Read, "a", "c")]);
    for (user, revoke) in revocations {
        server.add_user(user, &[(Type::Read, "a", "c")]);
        server.call_as_root(&put("a/1", "leader"));
        let mut watches = Vec::new();
        for (entry_point, name) in
            ENTRY_POINTS.into_iter().flat_map(|it| [(it, "other"), (it, user)])
        {
            let mut watch = watch(&server, entry_point, name, on_key("a"));
            let mut observer = observe(&server, entry_point, name, "a");
            assert!(watch.next::<WatchResponse>().expect("a response").created);
            assert_eq!(leader_value(observer.next()).as_deref(), Some("leader"));
            watches.push((format!("{entry_point:?} {name}"), name == user, watch, observer));
        }
        server.call_as_root(&put("a", "1"));
        for (label, _, watch, _) in &mut watches {
            assert_eq!(watch.next::<WatchResponse>().expect("an event").events.len(), 1, "{label}");
        }
        revoke(&server, user.to_owned());
        server.call_as_root(&put("a", "secret"));
        server.call_as_root(&put("a/1", "secret"));
        for (label, is_revoked, mut watch, mut observer) in watches {
            let next: WatchResponse = watch.next().expect("an event or a cancellation");
            assert_eq!(
                (next.canceled, next.events.len()),
                (is_revoked, usize::from(!is_revoked)),
                "{label}"
            );
            let leader = leader_value(observer.next());
            assert_eq!(leader.as_deref(), (!is_revoked).then_some("secret"), "{label}");
        }
    }
}

fn leader_value(leader: Option<LeaderResponse>) -> Option<String> {
    let value = leader?.kv?.value;
    Some(String::from_utf8_lossy(&value).into_owned())
}

/// GHSA-xg4h-6gfc-h4m8. A client that only watches uses its token once, so the token expires during
/// the watch.
#[test]
fn an_expired_token_starts_no_watch_and_cancels_none() {
    const TTL: Duration = Duration::from_secs(5);
    let server = AuthMember::start(&["--auth-token-ttl=5"]);
    server.add_user("u", &[(Type::Read, "a", "c")]);
    let token = server.token("u").expect("the user has logged in");
    let mut watches = [&server.client, &server.proxied].map(|client| {
        client.block_on(async |grpc| {
            let mut stream = WatchStream::open(&grpc.clone().with_token(&token)).await;
            assert!(!stream.create(on_key("a")).await.canceled);
            (client, stream)
        })
    });
    // After an event, the proxy has made its last use of the token.
    server.call_as_root(&put("a", "0"));
    for (client, stream) in &mut watches {
        assert_eq!(client.block_on(async |_| stream.next().await).events.len(), 1);
    }
    pintle_e2e::sleep(TTL + Duration::from_millis(100));
    let revision = server.call_as_root(&put("a", "1")).header.unwrap().revision;
    for (client, stream) in &mut watches {
        client.block_on(async |grpc| {
            assert_eq!(stream.next().await.events.len(), 1);
            // A further watch ends the stream, so that the client logs in again and resumes.
            stream.send(RequestUnion::CreateRequest(on_key("b")));
            let progress = stream.next().await;
            assert!(!progress.created && progress.events.is_empty(), "{progress:?}");
            assert_eq!(progress.header.unwrap().revision, revision);
            assert_eq!(stream.try_receive().await.unwrap_err().code, UNAVAILABLE);
            // A client that keeps its token must not be sent into a loop.
            let mut stream = WatchStream::open(&grpc.clone().with_token(&token)).await;
            for _ in 0..2 {
                let refused = stream.create(on_key("a")).await;
                assert!(refused.cancel_reason.ends_with(INVALID_TOKEN), "{refused:?}");
            }
        });
    }
}

/// GHSA-xg4h-6gfc-h4m8
#[test]
fn a_watch_without_a_user_ends_when_auth_is_enabled() {
    let server = AuthMember::start_without_auth(&[]);
    server.client.call(&put("a/1", "leader")).unwrap();
    let mut watches = ENTRY_POINTS.map(|entry_point| {
        let mut watch = watch(&server, entry_point, ANONYMOUS, on_key("a"));
        let mut observer = observe(&server, entry_point, ANONYMOUS, "a");
        assert!(watch.next::<WatchResponse>().expect("a response").created);
        assert_eq!(leader_value(observer.next()).as_deref(), Some("leader"));
        (entry_point, watch, observer)
    });
    server.enable_auth();
    server.call_as_root(&put("a", "secret"));
    server.call_as_root(&put("a/1", "secret"));
    for (entry_point, watch, observer) in &mut watches {
        while let Some(next) = watch.next::<WatchResponse>() {
            assert!(next.events.is_empty(), "{entry_point:?}: {next:?}");
            if next.canceled {
                break;
            }
        }
        assert_eq!(leader_value(observer.next()), None, "{entry_point:?}");
    }
}
