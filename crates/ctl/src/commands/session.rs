//! Parts of `lock` and `elect`: a key that lasts as long as the command, and the wait for older
//! keys. Other clients of etcd use the same keys, so all of them can share a lock or an election.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use bytes::Bytes;
use client::Error as CallError;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, LeaseGrantResponse,
    PutRequest, RangeRequest, RangeResponse, RequestOp, TxnResponse, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use proto::mvccpb::KeyValue;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::lease::KeepAlive;
use crate::key_range::prefix_end;
use crate::{Client, Context, Error};

/// The delay before a broken watch starts again.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The gRPC status codes after which a new attempt may succeed.
const INTERNAL: u32 = 13;
const UNAVAILABLE: u32 = 14;
const FAILED_PRECONDITION: u32 = 9;

/// A key with a lease, which is renewed until the session is dropped.
#[derive(Debug)]
pub(super) struct Session {
    /// A client whose calls take any time.
    pub(super) client: Client,
    /// The start of the keys of all that take part: the name and a slash.
    pub(super) prefix: Bytes,
    /// The key of this session: the prefix and the lease.
    pub(super) key: Bytes,
    lease: i64,
    renewal: JoinHandle<()>,
}

impl Session {
    /// Grants a lease of `ttl` seconds, and starts to renew it.
    pub(super) async fn start(
        context: &mut Context,
        name: &OsStr,
        ttl: i64,
    ) -> Result<Session, Error> {
        let client = context.client_without_timeout().await?;
        let request = LeaseGrantRequest { ttl, id: 0 };
        let limited = client.clone().with_call_timeout(context.given_timeout());
        let reply: LeaseGrantResponse =
            limited.read("/etcdserverpb.Lease/LeaseGrant", &request).await?;
        let lease = reply.id;
        let mut keep_alive = KeepAlive::new(context, client.clone(), lease);
        let renewal = tokio::spawn(async move { while keep_alive.next().await.is_some() {} });
        let prefix = [name.as_bytes(), b"/"].concat();
        let key = [&prefix[..], format!("{lease:x}").as_bytes()].concat().into();
        Ok(Session { client, prefix: prefix.into(), key, lease, renewal })
    }

    /// Waits until the lease has ended. The session is of no use then.
    pub(super) async fn expired(&mut self) {
        // The task has no result, and nobody cancels it before.
        let _ = (&mut self.renewal).await;
    }

    /// Returns the condition that the key was created at this revision; 0 if it does not exist.
    pub(super) fn created_at(&self, revision: i64) -> Compare {
        Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: self.key.clone(),
            target_union: Some(TargetUnion::CreateRevision(revision)),
            ..Compare::default()
        }
    }

    /// Returns the request to write the key with the session's lease.
    pub(super) fn put(&self, value: Bytes) -> RequestOp {
        let (key, lease) = (self.key.clone(), self.lease);
        operation(Request::RequestPut(PutRequest { key, value, lease, ..PutRequest::default() }))
    }

    /// Deletes the key within `--command-timeout`, so that others need not wait for the end of the
    /// lease.
    pub(super) async fn delete_key(&self, context: &Context) -> Result<(), Error> {
        let client = self.client.clone().with_deadline(context.deadline());
        let request = DeleteRangeRequest { key: self.key.clone(), ..DeleteRangeRequest::default() };
        client.write::<DeleteRangeResponse>("/etcdserverpb.KV/DeleteRange", &request).await?;
        Ok(())
    }

    /// Returns the request to read the key.
    pub(super) fn get(&self) -> RangeRequest {
        RangeRequest { key: self.key.clone(), ..RangeRequest::default() }
    }

    /// Returns the request to read the oldest key of all that take part: that of the owner.
    pub(super) fn get_owner(&self) -> RangeRequest {
        self.one_key(SortOrder::Ascend)
    }

    fn one_key(&self, order: SortOrder) -> RangeRequest {
        RangeRequest {
            key: self.prefix.clone(),
            range_end: prefix_end(&self.prefix),
            limit: 1,
            sort_order: order.into(),
            sort_target: SortTarget::Create.into(),
            ..RangeRequest::default()
        }
    }

    /// Waits until all keys that were created before this revision are deleted. It watches only the
    /// newest of them, so that each deletion wakes one client.
    pub(super) async fn wait_for_older_keys(&self, revision: i64) -> Result<(), CallError> {
        let request =
            RangeRequest { max_create_revision: revision - 1, ..self.one_key(SortOrder::Descend) };
        loop {
            let reply: RangeResponse = self.client.read("/etcdserverpb.KV/Range", &request).await?;
            let revision = reply.header.unwrap_or_default().revision;
            let Some(newest) = reply.kvs.into_iter().next() else { return Ok(()) };
            wait_for_change(&self.client, newest.key, Bytes::new(), revision).await?;
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

/// Returns a request for a transaction.
pub(super) fn operation(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// Returns the first key that a transaction has read with this request.
pub(super) fn key_value(reply: &TxnResponse, request: usize) -> Option<&KeyValue> {
    match &reply.responses.get(request)?.response {
        Some(Response::ResponseRange(range)) => range.kvs.first(),
        _ => None,
    }
}

/// Waits until a key or range may have changed after a revision. The caller then reads it again.
pub(super) async fn wait_for_change(
    client: &Client,
    key: Bytes,
    range_end: Bytes,
    revision: i64,
) -> Result<(), CallError> {
    let start_revision = revision + 1;
    let request =
        WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
    match watch_once(client, request).await {
        Err(CallError::Lost(_) | CallError::Status { code: INTERNAL | UNAVAILABLE, .. }) => {
            sleep(RETRY_DELAY).await;
            Ok(())
        }
        result => result,
    }
}

/// Waits for the first event of a watch, or until its history is compacted.
async fn watch_once(client: &Client, request: WatchCreateRequest) -> Result<(), CallError> {
    let mut stream = client.stream("/etcdserverpb.Watch/Watch").await?;
    let request_union = Some(RequestUnion::CreateRequest(request));
    stream.send(&WatchRequest { request_union })?;
    while let Some(response) = stream.next::<WatchResponse>().await? {
        if response.canceled && response.compact_revision == 0 {
            let (code, message) = (FAILED_PRECONDITION, response.cancel_reason);
            return Err(CallError::Status { code, message });
        }
        if response.canceled || !response.events.is_empty() {
            return Ok(());
        }
    }
    Err(CallError::Lost("the server has ended the watch".to_owned()))
}
