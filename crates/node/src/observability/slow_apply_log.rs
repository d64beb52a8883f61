//! Warnings about slow and failed requests, with etcd's texts.

use std::sync::Arc;
use std::time::Duration;

use env::Clock;
use mvcc::RemainingRows;
use proto::etcdserverpb::{InternalRaftRequest, RangeRequest, TxnRequest};
use state::{OpReply, Outcome, RangeReply, Rejected, TxnReply};

use crate::observability::metrics::Metrics;
use crate::observability::{reply_size, request_text};

/// Logs requests whose execution takes longer than a threshold.
#[derive(Debug, Clone)]
pub(crate) struct SlowApplyLog {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    /// `--warning-apply-duration`.
    pub(crate) threshold: Duration,
}

const RANGE_PREFIX: &str = "read-only range ";
const TXN_PREFIX: &str = "read-only txn ";

impl SlowApplyLog {
    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Logs an applied entry if it was slow or has failed.
    pub(crate) fn entry_applied(
        &self,
        took: Duration,
        request: &InternalRaftRequest,
        outcome: &Outcome,
    ) {
        let error = outcome.as_ref().err();
        if took > self.threshold {
            let response = outcome.as_ref().map_or(String::new(), reply_size::size_text);
            self.warn(
                took,
                "",
                &request_text::raft_request(request),
                &response,
                error.map(rejection_text),
            );
        }
        let Some(rejected) = error.filter(|rejected| **rejected != Rejected::Compacted) else {
            return;
        };
        tracing::warn!(
            took = ?took,
            request = request_text::raft_request(request),
            response = "",
            error = rejection_text(rejected),
            "failed to apply request"
        );
    }

    /// Logs a slow range that did not go through the log.
    pub(crate) fn range_read(
        &self,
        took: Duration,
        request: &RangeRequest,
        outcome: Result<(&RangeReply, Option<&RemainingRows>), &crate::Error>,
    ) {
        if took <= self.threshold {
            return;
        }
        let response = outcome.map_or(String::new(), |(reply, remaining)| {
            let remaining = remaining.map_or((0, 0), |rows| (rows.count(), rows.bytes()));
            let count = reply.kvs.len() + remaining.0;
            let size = reply_size::range(reply) + remaining.1;
            format!("range_response_count:{count} size:{size}")
        });
        self.warn(
            took,
            RANGE_PREFIX,
            &request_text::range(request),
            &response,
            outcome.err().map(error_text),
        );
    }

    /// Logs a slow read-only transaction that did not go through the log.
    pub(crate) fn txn_read(
        &self,
        took: Duration,
        request: &TxnRequest,
        outcome: Result<&TxnReply, &crate::Error>,
    ) {
        if took <= self.threshold {
            return;
        }
        let response = outcome.map_or(String::new(), |reply| {
            let counts = reply.responses.iter().filter_map(|reply| match reply {
                OpReply::Range(rows) => Some(format!("range_response_count:{}", rows.kvs.len())),
                _ => None,
            });
            let counts: Vec<_> = counts.collect();
            format!("responses:<{}> size:{}", counts.join(" "), reply_size::txn(reply))
        });
        self.warn(
            took,
            TXN_PREFIX,
            &request_text::txn(request),
            &response,
            outcome.err().map(error_text),
        );
    }

    fn warn(
        &self,
        took: Duration,
        prefix: &str,
        request: &str,
        response: &str,
        error: Option<String>,
    ) {
        self.metrics.slow_applies.inc();
        let expected = self.threshold;
        // Fields that are `None` are omitted.
        tracing::warn!(
            took = ?took,
            "expected-duration" = ?expected,
            prefix,
            request,
            response,
            error,
            "apply request took too long"
        );
    }
}

/// Returns the text of a rejection, with the package prefix that it has in etcd.
fn rejection_text(rejected: &Rejected) -> String {
    match rejected {
        Rejected::Compacted | Rejected::FutureRevision => format!("mvcc: {rejected}"),
        Rejected::LeaseNotFound | Rejected::LeaseExists | Rejected::LeaseTtlTooLarge => {
            rejected.to_string()
        }
        _ => format!("etcdserver: {rejected}"),
    }
}

fn error_text(error: &crate::Error) -> String {
    match error {
        crate::Error::Rejected(rejected) => rejection_text(rejected),
        crate::Error::Compacted | crate::Error::FutureRevision => format!("mvcc: {error}"),
        _ => format!("etcdserver: {error}"),
    }
}
