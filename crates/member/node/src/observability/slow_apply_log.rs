//! Warnings about slow and failed requests, with etcd's texts.

use std::sync::Arc;
use std::time::Duration;

use pintle_env::Clock;
use pintle_goformat::GoDuration;
use pintle_mvcc::RemainingRows;
use pintle_proto::etcdserverpb::{InternalRaftRequest, RangeRequest, TxnRequest};
use pintle_state::{OpReply, Outcome, RangeReply, Rejected, TxnReply};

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

/// A read that does not go through the log.
#[derive(Clone, Copy)]
pub(crate) enum ReadRequest<'a> {
    Range(&'a RangeRequest),
    Txn(&'a TxnRequest),
}

/// The reply to a read, with the rows of a range that are sent later.
#[derive(Clone, Copy)]
pub(crate) enum ReadReply<'a> {
    Range(&'a RangeReply, Option<&'a RemainingRows>),
    Txn(&'a TxnReply),
}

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
            took = %GoDuration::from_std(took),
            request = request_text::raft_request(request),
            response = "",
            error = rejection_text(rejected),
            "failed to apply request"
        );
    }

    /// Logs a slow read. It has neither reply nor error if its caller has given up.
    pub(crate) fn read_done(
        &self,
        took: Duration,
        request: ReadRequest<'_>,
        outcome: Result<ReadReply<'_>, Option<&crate::Error>>,
    ) {
        if took <= self.threshold {
            return;
        }
        let (prefix, request) = match request {
            ReadRequest::Range(range) => ("read-only range ", request_text::range(range)),
            ReadRequest::Txn(txn) => ("read-only txn ", request_text::txn(txn)),
        };
        let response = outcome.map(reply_text).unwrap_or_default();
        self.warn(took, prefix, &request, &response, outcome.err().map(error_text));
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
            took = %GoDuration::from_std(took),
            "expected-duration" = %GoDuration::from_std(expected),
            prefix,
            request,
            response,
            error,
            "apply request took too long"
        );
    }
}

fn reply_text(reply: ReadReply<'_>) -> String {
    match reply {
        ReadReply::Range(reply, remaining) => {
            let remaining = remaining.map_or((0, 0), |rows| (rows.count(), rows.bytes()));
            let count = reply.kvs.len() + remaining.0;
            let size = reply_size::range(reply) + remaining.1;
            format!("range_response_count:{count} size:{size}")
        }
        ReadReply::Txn(reply) => {
            let counts = reply.responses.iter().filter_map(|reply| match reply {
                OpReply::Range(rows) => Some(format!("range_response_count:{}", rows.kvs.len())),
                _ => None,
            });
            let counts: Vec<_> = counts.collect();
            format!("responses:<{}> size:{}", counts.join(" "), reply_size::txn(reply))
        }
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

/// Returns the text of an error. Without one, the caller has given up.
pub(super) fn error_text(error: Option<&crate::Error>) -> String {
    let Some(error) = error else { return "context canceled".to_owned() };
    match error {
        crate::Error::Rejected(rejected) => rejection_text(rejected),
        crate::Error::Compacted | crate::Error::FutureRevision => format!("mvcc: {error}"),
        _ => format!("etcdserver: {error}"),
    }
}
