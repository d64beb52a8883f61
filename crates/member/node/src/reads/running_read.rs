//! The metrics and log lines of a read, also of one whose caller gives up.

use std::time::Duration;

use crate::Error;
use crate::context::Context;
use crate::driver::Driver;
use crate::observability::request_metrics::RequestKind;
use crate::observability::slow_apply_log::{ReadReply, ReadRequest};

/// A read in progress. If it is dropped before its end, it is recorded as given up.
pub(super) struct RunningRead<'a> {
    driver: &'a Driver,
    context: &'a Context,
    /// `None` once the read is recorded.
    request: Option<ReadRequest<'a>>,
    pub(super) begun: Duration,
    /// The time at which the leader was confirmed; `None` until then.
    confirmed: Option<Duration>,
}

impl<'a> RunningRead<'a> {
    pub(super) fn new(driver: &'a Driver, context: &'a Context, request: ReadRequest<'a>) -> Self {
        let begun = context.now();
        Self { driver, context, request: Some(request), begun, confirmed: Some(begun) }
    }

    /// Waits for a read barrier, unless the read is serializable.
    pub(super) async fn confirm(&mut self, is_serializable: bool) -> Result<(), Error> {
        if !is_serializable {
            self.confirmed = None;
            self.driver.read_barrier().await?;
            self.confirmed = Some(self.context.now());
        }
        Ok(())
    }

    pub(super) fn end(mut self, outcome: Result<ReadReply<'_>, &Error>) {
        self.record(outcome.map_err(Some));
    }

    fn record(&mut self, outcome: Result<ReadReply<'_>, Option<&Error>>) {
        let Some(request) = self.request.take() else { return };
        let ended = self.context.now();
        let took = ended.saturating_sub(self.begun);
        let (kind, counted) = match (request, self.confirmed) {
            (ReadRequest::Range(_), _) => (RequestKind::Range, took),
            // As in etcd, a transaction is counted from the confirmation of the leader.
            (ReadRequest::Txn(_), Some(at)) => (RequestKind::ReadonlyTxn, ended.saturating_sub(at)),
            (ReadRequest::Txn(_), None) => (RequestKind::ReadonlyTxn, took),
        };
        let confirmed = self.confirmed.unwrap_or(ended).saturating_sub(self.begun);
        self.driver.slow_request_log.read_done(kind, took, confirmed, outcome.map(drop));
        self.context.metrics.observe_request(kind, outcome.is_ok(), counted);
        self.context.slow_apply_log.read_done(counted, request, outcome);
    }
}

impl Drop for RunningRead<'_> {
    fn drop(&mut self) {
        self.record(Err(None));
    }
}
