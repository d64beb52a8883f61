//! Request handlers of the peer URLs.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http::header::{ACCEPT_LANGUAGE, ALLOW, AUTHORIZATION, CONTENT_TYPE, ORIGIN};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use pintle_goformat::json_list;
use pintle_node::{Node, PeerVersion};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseTimeToLiveResponse, Member, ResponseHeader,
};
use pintle_proto::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use pintle_proto::raftpb::Message;
use serde::Deserialize;
use serde_json::json;

use crate::authorizer::Authorizer;
use crate::cluster_info::{ASK_FOR_V2, MemberJson};
use crate::codec::StreamType;
use crate::copies;
use crate::headers::{self, CLUSTER_ID};
use crate::lease_renewals::{BATCH_CONTENT_TYPE, BATCH_PATH, decode_numbers, encode_numbers};
use crate::member_status;
use crate::rejection::Rejection;
use crate::served_connection::ServedConnection;
use crate::snapshot_receiver;
use crate::stream_writer::AttachedStream;
use crate::transport::Shared;

/// Upper limit of a posted raft message.
const MAX_MESSAGE_BYTES: usize = 64 << 20;
/// Upper limit of the body of other requests.
const MAX_REQUEST_BYTES: usize = 64 << 10;

pub(crate) type Body = BoxBody<Bytes, !>;
pub(crate) type HttpResponse = Response<Body>;
/// The response to a refused request.
pub(crate) type ErrorResponse = Box<HttpResponse>;

pub(crate) fn new_response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> HttpResponse {
    let mut response = Response::new(Full::new(body.into()).boxed());
    *response.status_mut() = status;
    if !content_type.is_empty() {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    }
    response
}

/// Returns an error response in the format of Go's `http.Error`.
pub(crate) fn error_response(status: StatusCode, text: &str) -> HttpResponse {
    let mut response = new_response(status, "text/plain; charset=utf-8", format!("{text}\n"));
    let nosniff = HeaderValue::from_static("nosniff");
    response.headers_mut().insert("x-content-type-options", nosniff);
    response
}

/// Returns an error response as JSON, as etcd does for errors of membership.
fn json_error_response(status: StatusCode, text: &str) -> HttpResponse {
    new_response(status, "application/json", json!({ "message": text }).to_string())
}

/// Handles one request.
pub(crate) async fn handle(
    shared: &Arc<Shared>,
    authorizer: &dyn Authorizer,
    request: Request<Incoming>,
    connection: Arc<ServedConnection>,
) -> HttpResponse {
    let Some(node) = shared.node() else {
        return error_response(StatusCode::SERVICE_UNAVAILABLE, "server stopped");
    };
    let path = request.uri().path().to_owned();
    let allowed = match path.as_str() {
        "/raft" | "/raft/snapshot" | "/leases" | "/leases/internal" | BATCH_PATH => Method::POST,
        _ if path.starts_with("/members/promote/") => Method::POST,
        "/raft/probing" | "/members" | "/members/hashkv" | "/version" | "/downgrade/enabled" => {
            Method::GET
        }
        member_status::PATH => Method::GET,
        _ if path.starts_with("/raft/stream/") => Method::GET,
        _ => return error_response(StatusCode::NOT_FOUND, "404 page not found"),
    };
    if request.method() != allowed {
        let mut response = error_response(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
        let allow =
            HeaderValue::from_str(allowed.as_str()).expect("a method is a valid header value");
        response.headers_mut().insert(ALLOW, allow);
        return response;
    }
    let acts_as_member = allowed == Method::POST || path.starts_with("/raft/stream/");
    if acts_as_member && is_from_browser(request.headers()) {
        // Not 403, which tells a member that it was removed.
        return error_response(StatusCode::BAD_REQUEST, "a web page cannot act as a member");
    }
    if copies::is_from_copy(shared, request.headers()).await {
        return reject_request(shared, request.headers(), Rejection::Copy);
    }
    let mut response = match path.as_str() {
        "/raft" => receive_message(shared, &node, request).await,
        "/raft/snapshot" => snapshot_receiver::handle_snapshot(shared, &node, request).await,
        "/raft/probing" => return respond_to_probe(&node),
        "/members" => members(&node),
        member_status::PATH => status(&node).await,
        "/members/hashkv" => hash_kv(shared, &node, request).await,
        "/version" => return version(&node, request.uri().query() == Some(ASK_FOR_V2)),
        "/downgrade/enabled" => downgrade_enabled(&node).await,
        "/leases" => return renew_lease(shared, &node, request).await,
        BATCH_PATH => return renew_leases(shared, &node, request).await,
        "/leases/internal" => return lease_time_to_live(shared, &node, request).await,
        path if path.starts_with("/raft/stream/") => {
            let mut response = attach_stream(shared, &node, &request, connection);
            // etcd's members check the version before the status.
            let version = HeaderValue::from_static(pintle_node::SERVER_VERSION);
            response.headers_mut().insert(headers::SERVER_VERSION, version);
            response
        }
        _ => promote_member(&node, authorizer, &request).await,
    };
    headers::insert_id(response.headers_mut(), CLUSTER_ID, shared.identity.cluster_id);
    response
}

/// Returns whether a request has headers that browsers send, and members do not. A page of any site
/// can reach a peer URL on localhost. If it has pointed its own name there, it can also set the
/// headers of members, and its `GET` has no `Origin`.
fn is_from_browser(headers: &HeaderMap) -> bool {
    headers.contains_key(ORIGIN) || headers.contains_key(ACCEPT_LANGUAGE)
}

/// Reads a request body. Returns an error response if it is larger than `limit` or no data arrives
/// within the read timeout.
async fn read_body(
    shared: &Shared,
    mut body: Incoming,
    limit: usize,
) -> Result<Bytes, ErrorResponse> {
    let mut bytes = BytesMut::new();
    loop {
        let frame = match tokio::time::timeout(shared.identity.read_timeout, body.frame()).await {
            Ok(Some(Ok(frame))) => frame,
            Ok(Some(Err(_))) | Err(_) => {
                let text = "error reading raft message";
                return Err(error_response(StatusCode::BAD_REQUEST, text).into());
            }
            Ok(None) => return Ok(bytes.freeze()),
        };
        let Ok(data) = frame.into_data() else { continue };
        if bytes.len() + data.len() > limit {
            let status = StatusCode::PAYLOAD_TOO_LARGE;
            return Err(error_response(status, "request body too large").into());
        }
        bytes.extend_from_slice(&data);
    }
}

/// Checks the sender's version and cluster. Returns an error response if they do not match.
pub(crate) fn check_headers(shared: &Shared, headers: &HeaderMap) -> Result<(), ErrorResponse> {
    let result = headers::check_compatibility(headers, shared.identity.cluster_id);
    result.map_err(|rejection| reject_request(shared, headers, rejection).into())
}

/// Returns the response to a rejected request, and logs a warning if the rejection is new.
fn reject_request(shared: &Shared, headers: &HeaderMap, rejection: Rejection) -> HttpResponse {
    let sender = headers::get_id(headers, &headers::SERVER_FROM).unwrap_or_default();
    if shared.rejections.record(sender, rejection) {
        let header = |name| headers::get_text(headers, name).unwrap_or_default();
        let recipient = headers::get_text(headers, &headers::RAFT_TO);
        let recipient = recipient.filter(|_| rejection == Rejection::MemberId);
        tracing::warn!(
            "local-member-id" = format!("{:x}", shared.identity.member_id),
            "local-member-cluster-id" = format!("{:x}", shared.identity.cluster_id),
            "local-member-server-version" = pintle_node::SERVER_VERSION,
            "local-member-server-minimum-cluster-version" = headers::MIN_SUPPORTED_VERSION_TEXT,
            "remote-peer-server-name" = format!("{sender:x}"),
            "remote-peer-server-version" = header(&headers::SERVER_VERSION),
            "remote-peer-server-minimum-cluster-version" = header(&headers::MIN_CLUSTER_VERSION),
            "remote-peer-cluster-id" = header(&CLUSTER_ID),
            "remote-peer-urls" = %json_list(headers::peer_urls(headers)),
            "remote-peer-id-header" = recipient,
            remedy = rejection.remedy(),
            "{}",
            rejection.message_of_receiver()
        );
    }
    error_response(rejection.status(), rejection.text())
}

/// Checks the sender and recipient of a raft message. Returns an error response if it is not
/// accepted.
pub(crate) fn check_message(
    shared: &Shared,
    node: &Node,
    sender: Option<u64>,
    message: &Message,
) -> Result<(), ErrorResponse> {
    // A member that forwards a proposal keeps the original sender in the message. It must not stop
    // because that sender was removed. The node drops such messages.
    if node.membership().is_removed(sender.unwrap_or(message.from())) {
        let text = crate::rejection::REMOVED_SENDER;
        return Err(json_error_response(StatusCode::FORBIDDEN, text).into());
    }
    if message.to() != shared.identity.member_id {
        // etcd responds with 403, which would stop an etcd member for good.
        let rejection = Rejection::MemberId;
        return Err(error_response(rejection.status(), rejection.text()).into());
    }
    Ok(())
}

/// Adds the sender as a remote if it is not a known member, so that it can receive responses.
pub(crate) fn add_unknown_sender(shared: &Arc<Shared>, node: &Node, headers: &HeaderMap) {
    let from = headers::get_id(headers, &headers::SERVER_FROM);
    if let Some(from) = from
        .filter(|from| !node.membership().is_member(*from) && !node.membership().is_removed(*from))
    {
        shared.add_remote(from, headers::peer_urls(headers));
    }
}

async fn receive_message(
    shared: &Arc<Shared>,
    node: &Node,
    request: Request<Incoming>,
) -> HttpResponse {
    let (parts, body) = request.into_parts();
    if let Err(response) = check_headers(shared, &parts.headers) {
        return *response;
    }
    add_unknown_sender(shared, node, &parts.headers);
    let bytes = match read_body(shared, body, MAX_MESSAGE_BYTES).await {
        Ok(bytes) => bytes,
        Err(response) => return *response,
    };
    let len = bytes.len();
    let Ok(message) = Message::decode(bytes) else {
        return error_response(StatusCode::BAD_REQUEST, "error unmarshalling raft message");
    };
    let from = format!("{:x}", message.from());
    shared.metrics.received_bytes.with_label_values(&[from.as_str()]).inc_by(len as u64);
    let sender = headers::get_id(&parts.headers, &headers::SERVER_FROM);
    if let Err(response) = check_message(shared, node, sender, &message) {
        return *response;
    }
    if let Some(counter) = shared.peer(message.from()).and_then(|it| it.append_counter.clone()) {
        counter.received(std::slice::from_ref(&message), len);
    }
    match node.peer_events().deliver([message]) {
        Ok(()) => new_response(StatusCode::NO_CONTENT, "", Bytes::new()),
        Err(error) => error_response(StatusCode::BAD_REQUEST, &error.to_string()),
    }
}

/// Responds with a stream of the messages for the member that requests it.
fn attach_stream(
    shared: &Arc<Shared>,
    node: &Node,
    request: &Request<Incoming>,
    connection: Arc<ServedConnection>,
) -> HttpResponse {
    let headers = request.headers();
    if let Err(response) = check_headers(shared, headers) {
        return *response;
    }
    let path = request.uri().path().strip_prefix("/raft/stream/").unwrap_or_default();
    let (stream_type, from) = match path.split_once('/') {
        Some(("msgapp", from)) => (StreamType::MsgApp, from),
        Some(("message", from)) => (StreamType::Message, from),
        _ => return error_response(StatusCode::NOT_FOUND, "invalid path"),
    };
    let Ok(from) = u64::from_str_radix(from, 16) else {
        return error_response(StatusCode::NOT_FOUND, "invalid from");
    };
    if node.membership().is_removed(from) {
        return reject_request(shared, headers, Rejection::Removed);
    }
    if from == shared.identity.member_id {
        // A peer URL of another member leads to this one, so it has received its own request.
        return reject_request(shared, headers, Rejection::MemberId);
    }
    let Some(peer) = shared.peer(from) else {
        add_unknown_sender(shared, node, headers);
        return reject_request(shared, headers, Rejection::UnknownSender);
    };
    if headers::get_id(headers, &headers::RAFT_TO) != Some(shared.identity.member_id) {
        return reject_request(shared, headers, Rejection::MemberId);
    }
    shared.rejections.clear(from);
    peer.note_stream_request(headers);
    tracing::info!(
        from = peer.local_id_text,
        to = peer.id_text,
        "stream-type" = stream_type.log_name(),
        "set message encoder"
    );
    let on_disconnect = {
        let (shared, peer) = (Arc::clone(shared), Arc::clone(&peer));
        move || {
            peer.log_writer_disconnected(
                stream_type,
                "lost TCP streaming connection with remote peer",
            );
            shared.report_unreachable(from);
        }
    };
    let writer = peer.requested_writer(stream_type);
    let AttachedStream { body, replaced_stream, dropped_messages } =
        writer.attach(headers::requested_stream(headers), connection, on_disconnect);
    node.peer_events().report_stream_request();
    if replaced_stream {
        let message = "closed TCP streaming connection with remote peer";
        peer.log_writer_disconnected(stream_type, message);
    }
    if dropped_messages {
        shared.report_unreachable(from);
    }
    tracing::info!(
        "stream-writer-type" = stream_type.log_name(),
        "local-member-id" = peer.local_id_text,
        "remote-peer-id" = peer.id_text,
        "established TCP streaming connection with remote peer"
    );
    Response::new(body.boxed())
}

fn respond_to_probe(node: &Node) -> HttpResponse {
    let now = jiff::Timestamp::try_from(std::time::SystemTime::UNIX_EPOCH + node.wall_clock())
        .unwrap_or(jiff::Timestamp::UNIX_EPOCH);
    new_response(
        StatusCode::OK,
        "text/plain; charset=utf-8",
        format!("{{\"OK\":true,\"Now\":\"{now}\"}}\n"),
    )
}

fn members_json(members: &[Member]) -> String {
    let members: Vec<MemberJson> = members.iter().map(MemberJson::from).collect();
    let json = serde_json::to_string(&members).expect("members can be serialized");
    format!("{json}\n")
}

async fn status(node: &Node) -> HttpResponse {
    match node.status().for_peers().await {
        Ok(status) => {
            let body = member_status::encode_with(&status, Some(&node.status().report()));
            new_response(StatusCode::OK, "application/json", body)
        }
        Err(error) => error_response(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    }
}

fn members(node: &Node) -> HttpResponse {
    new_response(StatusCode::OK, "application/json", members_json(&node.membership().list()))
}

/// Returns the versions of this member. `with_v2` adds whether it serves the v2 API.
fn version(node: &Node, with_v2: bool) -> HttpResponse {
    let PeerVersion { server, cluster, v2_enabled } = node.versions().reported();
    let storage = node.status().storage_version();
    let storage = if storage.is_empty() { "unknown" } else { &storage };
    let v2 = match v2_enabled.filter(|_| with_v2) {
        Some(true) => r#","v2":"enabled""#,
        Some(false) => r#","v2":"disabled""#,
        None => "",
    };
    let versions = format!(
        "{{\"etcdserver\":\"{server}\",\"etcdcluster\":\"{cluster}\",\"storage\":\"{storage}\"{v2}}}"
    );
    new_response(StatusCode::OK, "application/json", versions)
}

#[derive(Debug, Default, Deserialize)]
struct HashKvRequest {
    #[serde(default)]
    revision: i64,
}

async fn hash_kv(shared: &Shared, node: &Node, request: Request<Incoming>) -> HttpResponse {
    let (parts, body) = request.into_parts();
    let sender_cluster = headers::get_id(&parts.headers, &CLUSTER_ID);
    if sender_cluster.is_some_and(|id| id != shared.identity.cluster_id) {
        return reject_request(shared, &parts.headers, Rejection::ClusterId);
    }
    let bytes = match read_body(shared, body, MAX_REQUEST_BYTES).await {
        Ok(bytes) => bytes,
        Err(response) => return *response,
    };
    let Ok(request) = serde_json::from_slice::<HashKvRequest>(&bytes) else {
        return error_response(StatusCode::BAD_REQUEST, "error unmarshalling request");
    };
    match node.maintenance().hash_kv(request.revision).await {
        Ok(hash) => {
            let revision = node.header().revision;
            let mut fields = vec![format!("\"header\":{{\"revision\":{revision}}}")];
            let numbers = [
                ("hash", i64::from(hash.hash)),
                ("compact_revision", hash.compact_revision),
                ("hash_revision", hash.revision),
            ];
            let set = numbers.iter().filter(|(_, number)| *number != 0);
            fields.extend(set.map(|(name, number)| format!("\"{name}\":{number}")));
            new_response(StatusCode::OK, "application/json", format!("{{{}}}", fields.join(",")))
        }
        Err(error) => error_response(StatusCode::BAD_REQUEST, &format!("mvcc: {error}")),
    }
}

async fn downgrade_enabled(node: &Node) -> HttpResponse {
    match node.read_barrier().await {
        Ok(()) => {
            let downgrade = node.status().response().downgrade_info.unwrap_or_default();
            let mut response =
                new_response(StatusCode::OK, "text/plain", downgrade.enabled.to_string());
            if node.status().has_slow_disk() {
                response.headers_mut().insert(headers::SLOW_DISK, HeaderValue::from_static("true"));
            }
            response
        }
        Err(error) => {
            let text = format!("failed linearized read: etcdserver: {error}");
            error_response(StatusCode::INTERNAL_SERVER_ERROR, &text)
        }
    }
}

/// Promotes a learner. Followers forward this request to the leader, with the user's token.
async fn promote_member(
    node: &Node,
    authorizer: &dyn Authorizer,
    request: &Request<Incoming>,
) -> HttpResponse {
    let id = request.uri().path().strip_prefix("/members/promote/").unwrap_or_default();
    let Ok(id) = id.parse::<u64>() else {
        return error_response(StatusCode::NOT_FOUND, &format!("member {id} not found in cluster"));
    };
    let token = request.headers().get(AUTHORIZATION).filter(|token| !token.is_empty());
    let token = token.map(|token| Bytes::copy_from_slice(token.as_bytes()));
    let result = match authorizer.authorize_admin(token.clone()).await {
        Ok(()) => node.membership().promote(id, token).await,
        Err(error) => Err(error),
    };
    match result {
        Ok(members) => new_response(StatusCode::OK, "application/json", members_json(&members)),
        // The forwarding member compares these texts.
        Err(pintle_node::Error::Rejected(pintle_node::Rejected::MemberNotFound)) => {
            error_response(StatusCode::NOT_FOUND, "membership: ID not found")
        }
        Err(pintle_node::Error::Rejected(error @ pintle_node::Rejected::MemberNotLearner)) => {
            error_response(StatusCode::PRECONDITION_FAILED, &format!("membership: {error}"))
        }
        Err(error @ pintle_node::Error::LearnerNotReady) => {
            error_response(StatusCode::PRECONDITION_FAILED, &format!("etcdserver: {error}"))
        }
        Err(pintle_node::Error::Timeout) => {
            error_response(StatusCode::REQUEST_TIMEOUT, "etcdserver: request timed out")
        }
        Err(error) => {
            json_error_response(StatusCode::INTERNAL_SERVER_ERROR, &format!("etcdserver: {error}"))
        }
    }
}

/// Returns the response to a failed lease request.
fn lease_error_response(error: &pintle_node::Error) -> HttpResponse {
    match error {
        pintle_node::Error::Timeout => error_response(
            StatusCode::REQUEST_TIMEOUT,
            "waiting for node to catch up its applied index has timed out",
        ),
        other => error_response(StatusCode::BAD_REQUEST, &other.to_string()),
    }
}

fn lease_not_found() -> HttpResponse {
    error_response(StatusCode::NOT_FOUND, "lease not found")
}

async fn renew_lease(shared: &Shared, node: &Node, request: Request<Incoming>) -> HttpResponse {
    let bytes = match read_body(shared, request.into_body(), MAX_REQUEST_BYTES).await {
        Ok(bytes) => bytes,
        Err(response) => return *response,
    };
    let Ok(request) = LeaseKeepAliveRequest::decode(bytes) else {
        return error_response(StatusCode::BAD_REQUEST, "error unmarshalling request");
    };
    match node.leases().renew_here(request.id).await {
        Ok(Some(ttl)) => {
            let response = LeaseKeepAliveResponse { header: None, id: request.id, ttl };
            new_response(StatusCode::OK, "application/protobuf", response.encode_to_vec())
        }
        Ok(None) => lease_not_found(),
        Err(error) => lease_error_response(&error),
    }
}

/// Renews a batch of leases; see [`crate::lease_renewals`].
async fn renew_leases(shared: &Shared, node: &Node, request: Request<Incoming>) -> HttpResponse {
    if let Err(response) = check_headers(shared, request.headers()) {
        return *response;
    }
    let ids = match read_body(shared, request.into_body(), MAX_REQUEST_BYTES).await {
        Ok(bytes) => decode_numbers(&bytes),
        Err(response) => return *response,
    };
    let Some(ids) = ids else {
        return error_response(StatusCode::BAD_REQUEST, "error unmarshalling request");
    };
    match node.leases().renew_many_here(&ids).await {
        Ok(ttls) => {
            let ttls = encode_numbers(ttls.into_iter().map(Option::unwrap_or_default));
            new_response(StatusCode::OK, BATCH_CONTENT_TYPE, ttls)
        }
        Err(error) => lease_error_response(&error),
    }
}

async fn lease_time_to_live(
    shared: &Shared,
    node: &Node,
    request: Request<Incoming>,
) -> HttpResponse {
    let bytes = match read_body(shared, request.into_body(), MAX_REQUEST_BYTES).await {
        Ok(bytes) => bytes,
        Err(response) => return *response,
    };
    let request = LeaseInternalRequest::decode(bytes);
    let Some(request) = request.ok().and_then(|it| it.lease_time_to_live_request) else {
        return error_response(StatusCode::BAD_REQUEST, "error unmarshalling request");
    };
    match node.leases().time_to_live_here(request.id, request.keys).await {
        Ok(Some(lease)) => {
            let response = LeaseTimeToLiveResponse {
                header: Some(ResponseHeader::default()),
                id: request.id,
                ttl: lease.remaining_seconds,
                granted_ttl: lease.granted_seconds,
                keys: lease.keys,
            };
            let response = LeaseInternalResponse { lease_time_to_live_response: Some(response) };
            new_response(StatusCode::OK, "application/protobuf", response.encode_to_vec())
        }
        Ok(None) => lease_not_found(),
        Err(pintle_node::Error::NotPrimary) => {
            error_response(StatusCode::INTERNAL_SERVER_ERROR, "not a primary lessor")
        }
        Err(error) => lease_error_response(&error),
    }
}
