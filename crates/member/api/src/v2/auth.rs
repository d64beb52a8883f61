//! `/v2/auth`: users and roles of the v2 API.

use bytes::Bytes;
use http::{Response, request};
use pintle_node::Node;
use pintle_proto::etcdserverpb;
use pintle_v2store::auth::{self, Call, Reply, Step};

use super::response::{add_header, status_code};
use super::{V2Api, client};
use crate::http_body::{Request, read_body};
use crate::status::Status;

/// Maximum size of a body, which is that of etcd's forms. etcd has no limit here.
const MAX_BODY_BYTES: usize = pintle_v2store::MAX_FORM_LEN;

/// Responds to a call. `path` is the decoded path after `/v2`.
pub(super) async fn answer(api: &V2Api, path: &str, mut request: Request) -> Response<Bytes> {
    let body = read_body(&mut request.body, MAX_BODY_BYTES).await.unwrap_or_default();
    let path = path.strip_prefix("/auth").unwrap_or_default();
    let call = Call { method: request.parts.method.as_str(), path, body: &body };
    let reply = run(api, &request.parts, call).await;
    to_response(&api.node, reply.unwrap_or_else(|_| Reply::internal_error()))
}

async fn run(api: &V2Api, request: &request::Parts, call: Call<'_>) -> Result<Reply, Status> {
    let node = &api.node;
    if matches!(call.method, "PUT" | "DELETE") {
        node.read_barrier().await?;
    }
    let reader = node.v2().reader();
    let client = client::authenticate(&api.auth, &reader, request).await?;
    let mut step = auth::run(&reader, &client, call);
    drop(reader);
    loop {
        step = match step {
            Step::Reply(reply) => return Ok(reply),
            Step::HashPassword(new) => {
                let hash = api.auth.passwords.hash_as_text(new.password().to_owned()).await?;
                new.next(hash)
            }
            Step::Propose(proposal) => {
                let written = node.v2().propose(with_all_fields(proposal.request())).await?;
                proposal.next(written.map(drop))
            }
        };
    }
}

/// Returns the request in the form of the log, which has almost all fields.
fn with_all_fields(request: &etcdserverpb::Request) -> etcdserverpb::Request {
    let empty = pintle_state::empty_v2_request();
    let etcdserverpb::Request { method, path, val, dir, prev_exist, .. } = request.clone();
    let (val, dir) = (val.or(empty.val), dir.or(empty.dir));
    etcdserverpb::Request { method, path, val, dir, prev_exist, ..empty }
}

pub(super) fn to_response(node: &Node, reply: Reply) -> Response<Bytes> {
    let mut response = Response::new(reply.body.into());
    *response.status_mut() = status_code(reply.status);
    let headers = response.headers_mut();
    if let Some(allow) = reply.allow {
        add_header(headers, "Allow", allow);
    }
    add_header(headers, "Content-Type", reply.content_type);
    if reply.content_type.starts_with("text/plain") {
        add_header(headers, "X-Content-Type-Options", "nosniff");
    }
    if reply.has_cluster_id {
        let cluster_id = node.v2().member_state().cluster_id;
        add_header(headers, "X-Etcd-Cluster-Id", &format!("{cluster_id:x}"));
    }
    if let Some(index) = reply.index {
        add_header(headers, "X-Etcd-Index", &index.to_string());
    }
    response
}
