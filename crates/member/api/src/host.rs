//! The interface between the server and the services behind it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, watch};

use crate::budget::Account;
use crate::client_certificates::ClientCertificates;
use crate::connection_info::ListenerKind;
use crate::http_body::{HttpBody, Request};
use crate::limits::Keepalive;
use crate::open_calls::OpenCalls;
use crate::rpc::{BoxFuture, Caller, Rpc, Table};
use crate::status::Status;

/// The services behind a server's listeners: a member's, or those of the gRPC proxy.
pub trait Host: Sized + Send + Sync + 'static {
    /// Returns the rpc table.
    fn table(&self) -> &Table<Self>;
    /// Returns the maximum size of a request message.
    fn message_bytes(&self) -> usize;
    /// Returns the maximum number of concurrent calls per connection; 0 for no limit.
    fn concurrent_streams(&self) -> u32;
    /// Returns the keepalive settings of connections.
    fn keepalive(&self) -> Keepalive;
    /// Returns the signal that is set when the server stops.
    fn stop(&self) -> &watch::Sender<bool>;
    /// Handles the panic of a task that has unwound, and may have poisoned locks that others need.
    fn fail_after_panic(&self, _message: String) {}
    /// Returns a receiver of whether clients must wait for the end of the start; `None` for never.
    fn holds_clients(&self) -> Option<watch::Receiver<bool>> {
        None
    }
    /// Returns the table for the certificates of clients, if the host keeps one.
    fn client_certificates(&self) -> Option<&ClientCertificates> {
        None
    }
    /// Completes when the streams of a server that has begun to stop must end.
    fn stream_grace(&self) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }
    /// Returns the calls for which a stop waits; `None` if it waits for all connections.
    fn open_calls(&self) -> Option<&Arc<OpenCalls>> {
        None
    }
    /// Checks a call before its handler runs. Streams have no `request` at this point.
    fn admit(
        &self,
        caller: &Caller,
        rpc: &Rpc<Self>,
        request: Option<&Bytes>,
    ) -> Result<(), Status>;
    /// Completes when the cluster has no leader. The status ends streams whose clients require one.
    fn leaderless(&self) -> BoxFuture<Status>;
    /// Returns the duration above which sending a reply is logged; `None` if it is never logged.
    fn slow_request_threshold(&self) -> Option<Duration> {
        None
    }
    /// Returns a receiver of whether gRPC clients should move to other servers; `None` for never.
    fn moves_clients(&self) -> Option<watch::Receiver<bool>> {
        None
    }
    /// Runs the tasks of a runtime on this thread of the server, until `until` completes.
    fn run_thread(&self, runtime: &Arc<Runtime>, until: impl Future<Output = ()>) {
        runtime.block_on(until);
    }
    /// Returns whether the connections of different addresses take turns on a thread.
    fn has_fair_scheduling(&self) -> bool {
        false
    }
    /// Returns the memory that the process may use, which bounds the connections; `None` for any.
    fn memory_limit_bytes(&self) -> Option<usize> {
        None
    }
    /// Returns the permits to load parts of lists from the db file; `None` if the host has none.
    fn list_readers(&self) -> Option<Arc<Semaphore>> {
        None
    }
    /// Returns the account of a new connection; `None` if the host has no budget.
    fn open_account(&self) -> Option<Arc<Account>> {
        None
    }
    /// Responds to a request of plain HTTP.
    fn answer(
        self: Arc<Self>,
        listener_kind: ListenerKind,
        request: Request,
    ) -> BoxFuture<Response<HttpBody>>;
}
