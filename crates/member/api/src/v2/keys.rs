//! `/v2/keys`: reads, writes and watches of the key tree.

use std::sync::Arc;

use http::header::CONTENT_TYPE;
use http::{Response, request};
use http_body_util::BodyExt as _;
use pintle_node::Node;
use pintle_proto::Message as _;
use pintle_v2store::auth::KeyRequest;
use pintle_v2store::{
    Error, ErrorCode, Found, HttpRequest, KeysReply, KeysRequest, MAX_FORM_LEN, Operation,
    RejectedRequest, WatchRequest, WriteTarget,
};
use tokio::sync::MutexGuard;

use super::response;
use super::watch::WatchBody;
use super::{V2Api, client, load};
use crate::budget::{READ_BYTES, SMALL_BYTES, Stage, WriteTurn};
use crate::client_id::ClientId;
use crate::error;
use crate::http_body::{HttpBody, Request, read_body};
use crate::rpc::{BoxFuture, Caller};
use crate::status::Status;

/// Maximum number of children in a directory that is encoded at once.
const SMALL_DIRECTORY: usize = 200;

/// Responds to a request for keys.
pub(super) async fn answer(api: &V2Api, mut request: Request) -> Response<HttpBody> {
    let node = &api.node;
    let mut caller = Caller::default();
    request.describe_connection(&mut caller);
    let keys = match parse(node, &mut request).await {
        Ok(parsed) => parsed,
        Err(rejected) => return whole(node.v2().member_state().reply_to_rejected(&rejected)),
    };
    let Request { parts, client_gone, .. } = request;
    let failure = |error: Error| whole(node.v2().member_state().reply_to_error(&error));
    if let Err(error) = check_access(api, &keys, &parts).await {
        return failure(error);
    }
    let method = match &keys.operation {
        Operation::Replicated(request) if request.method() == "QGET" => "QGET",
        _ => parts.method.as_str(),
    };
    let mut counted = api.metrics.begin(method, matches!(keys.operation, Operation::Watch { .. }));
    let response = run(api, &caller, keys, &parts, client_gone).await.unwrap_or_else(failure);
    counted.status = response.status();
    response
}

/// Reads a request.
async fn parse(node: &Node, request: &mut Request) -> Result<KeysRequest, RejectedRequest> {
    let parts = &request.parts;
    let mut http = HttpRequest {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        query: parts.uri.query().unwrap_or_default(),
        content_type: parts.headers.get(CONTENT_TYPE).map(|it| it.as_bytes()).unwrap_or_default(),
        body: &[],
    };
    let limit = if http.may_have_form() { MAX_FORM_LEN + 1 } else { 0 };
    let body = read_body(&mut request.body, limit).await;
    let body = body.map_err(|_| Error::in_request(ErrorCode::InvalidForm, "unexpected EOF"))?;
    http.body = &body;
    KeysRequest::parse(&http, node.v2().time())
}

async fn run(
    api: &V2Api,
    caller: &Caller,
    keys: KeysRequest,
    parts: &request::Parts,
    client_gone: Option<BoxFuture<()>>,
) -> Result<Response<HttpBody>, Error> {
    let node = &api.node;
    match keys.operation {
        Operation::Watch { is_stream, wait_index } => {
            let counted = api.watch_limits.single_watch(load::client_of(parts), keys.path.len());
            let counted = counted.map_err(|status| with_text_of(&status))?;
            let watcher = node.v2().watch(WatchRequest {
                path: &keys.path,
                is_recursive: keys.is_recursive,
                is_stream,
                wait_index,
            })?;
            let reply = node.v2().member_state().reply_to_watch(watcher.start_index());
            let head = response::head(&reply);
            let body = WatchBody::new(api, watcher, counted, client_gone);
            Ok(head.map(|()| HttpBody::Stream(body.boxed_unsync())))
        }
        Operation::Replicated(write) if write.method() != "QGET" => {
            let _new_key = check_original_key(api, &write).await?;
            let client = || ClientId::of_connection(caller);
            let turn = WriteTurn::take(node, caller.account.as_ref(), client, write.encoded_len());
            let turn = turn.await.map_err(internal_error)?;
            let result = node.v2().propose(*write).await.map_err(internal_error)?;
            turn.applied();
            Ok(whole(node.v2().member_state().reply_to_write(&result, keys.without_nodes)))
        }
        read => {
            // With `quorum=true`, etcd sends the read through the log, which has the same effect.
            if matches!(read, Operation::Replicated(_)) {
                node.read_barrier().await.map_err(internal_error)?;
            }
            let found = node.v2().reader().get(&keys.path, keys.is_recursive, node.v2().time());
            reply_to_read(api, caller, found, keys.is_recursive).await
        }
    }
}

/// Refuses a write whose key is ambiguous if it would overwrite another key. For a new key, returns
/// a lock to hold until the write is applied, so that the check of the next new key sees it.
async fn check_original_key<'a>(
    api: &'a V2Api,
    write: &pintle_proto::etcdserverpb::Request,
) -> Result<Option<MutexGuard<'a, ()>>, Error> {
    if !pintle_v2store::is_ambiguous_key(write.path()) {
        return Ok(None);
    }
    api.node.read_barrier().await.map_err(internal_error)?;
    let check = || api.node.v2().reader().check_original_key(write);
    if check()? == WriteTarget::Own {
        return Ok(None);
    }
    let lock = api.new_key.lock().await;
    check().map(|_| Some(lock))
}

/// Encodes the reply to a read. That of a large directory waits for a share of the budget, and
/// takes long, so another thread encodes it.
async fn reply_to_read(
    api: &V2Api,
    caller: &Caller,
    found: Result<Found, Error>,
    is_recursive: bool,
) -> Result<Response<HttpBody>, Error> {
    let member = api.node.v2().member_state();
    let max_children = if is_recursive { 0 } else { SMALL_DIRECTORY };
    let is_small = |found: &Found| {
        let values = found.children().filter_map(|(_, value)| value).chain(found.value());
        found.children().nth(max_children).is_none()
            && values.map(str::len).sum::<usize>() <= SMALL_BYTES
    };
    if found.as_ref().map_or(true, is_small) {
        return Ok(whole(member.reply_to_read(&found)));
    }
    // The size is known only afterwards.
    let (stage, client) = (Stage::of_reply(READ_BYTES), ClientId::of_connection(caller));
    let share = caller.account.as_ref().and_then(|it| it.request(stage, &client, READ_BYTES));
    if let Some(share) = &share {
        share.granted().await;
    }
    let stopped = || with_text_of(&error::STOPPED);
    let permit = Arc::clone(&api.large_reads).acquire_owned().await.map_err(|_| stopped())?;
    let encode = move || {
        let _held = (permit, share);
        whole(member.reply_to_read(&found))
    };
    pintle_node::spawn_blocking(encode).await.map_err(|_| stopped())
}

async fn check_access(
    api: &V2Api,
    keys: &KeysRequest,
    request: &request::Parts,
) -> Result<(), Error> {
    let reader = api.node.v2().reader();
    let client = client::authenticate(&api.auth, &reader, request).await;
    let client = client.map_err(|status| with_text_of(&status))?;
    let is_write = !matches!(request.method.as_str(), "GET" | "HEAD");
    let key = KeyRequest { key: &keys.key, is_write, is_recursive: keys.is_recursive };
    client.check_access(&reader, key)
}

/// Returns the error of a request that the member could not execute.
fn internal_error(failure: pintle_node::Error) -> Error {
    with_text_of(&match failure {
        // The v2 API has one text for both.
        pintle_node::Error::NeverProposed => error::TIMEOUT,
        other => other.into(),
    })
}

fn with_text_of(status: &Status) -> Error {
    Error::in_request(ErrorCode::RaftInternal, status.message.clone())
}

fn whole(reply: KeysReply) -> Response<HttpBody> {
    response::head(&reply).map(|()| HttpBody::Whole(reply.body.into()))
}
