//! Client for the calls that `v3lockpb.Lock` and `v3electionpb.Election` make on behalf of their
//! caller.
//!
//! etcd makes these calls with its client library, over a connection to itself. Here the handlers
//! are called directly. They get the credentials of the caller, so that requests and permissions
//! are checked as if the caller had made the calls itself.

use std::sync::Arc;

use bytes::Bytes;
use pintle_mvcc::{WatchBatch, WatchContent, WatchCreate, WatchFilters, WatchNext, WatchStream};
use pintle_proto::Message;
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, LeaseGrantResponse, RangeRequest,
    RangeResponse, TxnRequest, TxnResponse,
};

use super::{Services, decode, encode, kv, lease};
use crate::auth::{StreamLogin, WatchPermission};
use crate::error;
use crate::rpc::Caller;
use crate::status::{Code, Status};
use crate::unary_reply::UnaryReply;
use crate::watch_limits::CountedStream;

/// The TTL of a lease for a caller that brings none.
const SESSION_TTL_SECONDS: i64 = 60;

/// Calls the handlers of this member as its caller.
#[derive(Clone)]
pub(super) struct LocalClient {
    services: Arc<Services>,
    caller: Caller,
}

impl LocalClient {
    pub(super) fn new(services: Arc<Services>, caller: Caller) -> Self {
        // Only the call as a whole requires a leader. The key of a waiter that has given up must be
        // deleted also if that has to wait for one.
        Self { services, caller: Caller { require_leader: false, ..caller } }
    }

    pub(super) fn services(&self) -> &Services {
        &self.services
    }

    async fn call<
        Reply: Message + Default,
        F: Future<Output = Result<impl Into<UnaryReply>, Status>>,
    >(
        &self,
        handler: impl FnOnce(Arc<Services>, Caller, Bytes) -> F,
        request: &impl Message,
    ) -> Result<Reply, Status> {
        let reply = handler(Arc::clone(&self.services), self.caller.clone(), encode(request));
        // Boxed, so that a call that waits for a lock does not keep its memory.
        let reply = Box::pin(reply).await.and_then(|reply| reply.into().into_message());
        decode(reply.map_err(without_code)?).map_err(without_code)
    }

    pub(super) async fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Status> {
        #[cfg(test)]
        test_reads::begin().await;
        self.call(kv::range, request).await
    }

    pub(super) async fn txn(&self, request: &TxnRequest) -> Result<TxnResponse, Status> {
        self.call(kv::txn, request).await
    }

    pub(super) async fn delete(&self, key: Bytes) -> Result<DeleteRangeResponse, Status> {
        let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
        self.call(kv::delete_range, &request).await
    }

    /// Returns the given lease id, or grants a lease if it is 0.
    pub(super) async fn lease_or_new(&self, id: i64) -> Result<i64, Status> {
        if id != 0 {
            return Ok(id);
        }
        let request = LeaseGrantRequest { ttl: SESSION_TTL_SECONDS, id: 0 };
        let granted: LeaseGrantResponse = self.call(lease::grant, &request).await?;
        Ok(granted.id)
    }

    /// Counts the call as one watch. It does so before it joins a queue: a refusal while it waits
    /// would cost it its place.
    pub(super) fn count_watch(&self, request_bytes: usize) -> Result<CountedStream, Status> {
        let client = self.services.authorizer.client_of(&self.caller);
        self.services.watch_limits.single_watch(client, request_bytes)
    }

    /// Watches a range from `start_revision` on.
    pub(super) async fn watch(
        &self,
        key: Bytes,
        range_end: Bytes,
        start_revision: i64,
    ) -> Result<KeyWatcher, Status> {
        let services = Arc::clone(&self.services);
        let mut login = StreamLogin::default();
        let permitted = services.authorizer.permit_watch(
            &self.caller,
            &mut login,
            key.clone(),
            range_end.clone(),
        );
        let permission = permitted.await.map_err(client_error)?;
        let mut stream = services.node.watch_hub().open_stream();
        let filters = WatchFilters::default();
        let create =
            WatchCreate { key, range_end, start_revision, filters, ..WatchCreate::default() };
        stream.create(create).map_err(|error| Status::new(Code::Unknown, error.to_string()))?;
        Ok(KeyWatcher { services, permission, stream })
    }
}

/// A stream with one watcher. It fails when the caller may no longer read the keys.
pub(super) struct KeyWatcher {
    services: Arc<Services>,
    permission: Option<WatchPermission>,
    stream: WatchStream,
}

impl KeyWatcher {
    /// Returns the next events; their content is always [`WatchContent::Events`].
    pub(super) async fn next(&mut self) -> Result<WatchBatch, Status> {
        loop {
            match std::future::poll_fn(|cx| self.stream.poll_next(cx)).await {
                WatchNext::Failed => {
                    let text = self.stream.failure().map_or_else(String::new, ToString::to_string);
                    return Err(Status::new(Code::Unknown, text));
                }
                WatchNext::Batch(batch) => match &batch.content {
                    WatchContent::Events(_) => {
                        let permission = self.permission.as_mut();
                        self.services.authorizer.recheck_watch(permission).map_err(client_error)?;
                        return Ok(batch);
                    }
                    WatchContent::Progress => {}
                    WatchContent::Compacted { .. } => return Err(without_code(error::COMPACTED)),
                },
            }
        }
    }
}

/// Replaces the code of an error by `Unknown`, except that of an exceeded deadline. The errors of
/// etcd's client library have no code, so callers of Lock and Election see only the text.
fn without_code(status: Status) -> Status {
    match status.code {
        Code::DeadlineExceeded => status,
        _ => Status { code: Code::Unknown, ..status },
    }
}

fn client_error(failure: pintle_node::Error) -> Status {
    without_code(failure.into())
}

/// Pauses in reads. In a cluster, a call can be cancelled while its read waits for a quorum; the
/// sole voter of a test would answer at once.
#[cfg(test)]
pub(super) mod test_reads {
    use std::cell::Cell;
    use std::pin::Pin;
    use std::task::Poll;

    thread_local! {
        static HAS_BEGUN: Cell<bool> = const { Cell::new(false) };
    }

    pub(super) async fn begin() {
        HAS_BEGUN.set(true);
        tokio::task::yield_now().await;
    }

    /// Runs a call until it begins its next read. Returns its result if it ends before that.
    pub(crate) async fn run_to_next<F: Future>(mut call: Pin<&mut F>) -> Option<F::Output> {
        HAS_BEGUN.set(false);
        std::future::poll_fn(|cx| match call.as_mut().poll(cx) {
            Poll::Pending if HAS_BEGUN.get() => Poll::Ready(None),
            polled => polled.map(Some),
        })
        .await
    }
}
