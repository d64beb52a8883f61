//! The steps around the handler of each call. The rpc table wraps all handlers in them, so gRPC
//! and the JSON gateway share them.
//!
//! [`Call::unary`] and [`Call::stream`] are the list of the steps. Each step is in the file
//! with its name; `authorize` is in `auth`, the handlers are in `service`.

mod audit;
mod authenticate;
mod request_stats;
mod time;
mod trace;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use pintle_node::Node;

use crate::audit::AuditSlot;
use crate::auth::Authorizer;
use crate::load::{LoadRecorder, record_stream};
use crate::open_calls::OpenCalls;
use crate::rpc::{Caller, Replies, Requests};
use crate::status::Status;
use crate::trace::Tracer;
use crate::unary_reply::UnaryReply;

use authenticate::authenticate;
pub(crate) use time::CallDurations;

/// The state of the steps, which all calls of a member share.
pub(crate) struct Pipeline {
    /// The source of the wall clock time.
    pub(crate) node: Node,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) audit: AuditSlot,
    pub(crate) load: Arc<LoadRecorder>,
    pub(crate) open_calls: Arc<OpenCalls>,
    /// Set if calls are traced.
    pub(crate) tracer: OnceLock<Arc<Tracer>>,
    /// `None` unless `--metrics=extensive` is set.
    pub(crate) durations: Option<CallDurations>,
    /// Slower unary calls are logged.
    pub(crate) warning_unary_duration: Duration,
}

/// A call of the rpc table.
pub(crate) struct Call {
    /// The full service name, as in `etcdserverpb.KV`.
    pub(crate) service: &'static str,
    pub(crate) method: &'static str,
    /// Its position in the table.
    pub(crate) row: usize,
}

impl Call {
    /// Runs a call with one request and one response. If the client gives up, the future is
    /// dropped, and the steps that have begun end with that.
    pub(crate) async fn unary<H: AsRef<Pipeline>, F, R>(
        &'static self,
        host: Arc<H>,
        caller: Caller,
        request: Bytes,
        handler: impl FnOnce(Arc<H>, Caller, Bytes) -> F,
    ) -> Result<UnaryReply, Status>
    where
        F: Future<Output = Result<R, Status>>,
        R: Into<UnaryReply>,
    {
        let pipeline = H::as_ref(&host);
        let _hold = pipeline.open_calls.hold();
        let _timer = pipeline.durations.as_ref().map(|durations| durations.start(self.row));
        let (mut caller, span) = trace::begin(self, pipeline, caller);
        let user = authenticate(pipeline, &caller).await;
        let audit = audit::begin(self, pipeline, &mut caller, user, Some(&request));
        let stats = request_stats::begin(self, pipeline, &caller, &request);
        let outcome = match pipeline.authorizer.authorize(&caller, self.service, self.method).await
        {
            Ok(()) => handler(Arc::clone(&host), caller, request).await.map(Into::into),
            Err(status) => Err(status),
        };
        trace::end(span, &outcome);
        request_stats::end(stats, &outcome);
        audit::end(audit, &outcome);
        outcome
    }

    /// Runs a call with a stream of requests or responses.
    pub(crate) async fn stream<H: AsRef<Pipeline>, F>(
        &'static self,
        host: Arc<H>,
        caller: Caller,
        requests: Box<dyn Requests>,
        replies: Box<dyn Replies>,
        handler: impl FnOnce(Arc<H>, Caller, Box<dyn Requests>, Box<dyn Replies>) -> F,
    ) -> Result<(), Status>
    where
        F: Future<Output = Result<(), Status>>,
    {
        let pipeline = H::as_ref(&host);
        let _timer = pipeline.durations.as_ref().map(|durations| durations.start(self.row));
        let (mut caller, span) = trace::begin(self, pipeline, caller);
        // These steps are boxed, so that a stream does not keep their memory.
        let user = Box::pin(authenticate(pipeline, &caller)).await;
        let audit = audit::begin(self, pipeline, &mut caller, user, None);
        let (client, name) = (pipeline.authorizer.client_of(&caller), (self.service, self.method));
        let (requests, replies) = record_stream(&pipeline.load, client, name, requests, replies);
        let authorized = pipeline.authorizer.authorize(&caller, self.service, self.method);
        let outcome = match Box::pin(authorized).await {
            Ok(()) => handler(Arc::clone(&host), caller, requests, replies).await,
            Err(status) => Err(status),
        };
        trace::end(span, &outcome);
        audit::end(audit, &outcome);
        outcome
    }
}
