//! Ranges and read-only transactions, with their metrics and logs.
//!
//! A read locks the index for some keys at a time, and its revision is pinned against compaction in
//! between. Long reads run on blocking threads. `RangeStream` reads chunks at the revision of the
//! first one, which is not pinned.

mod running_read;

use std::sync::Arc;

use pintle_mvcc::{KeyRange, Range, RangeSize, Reader, RemainingRows};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{DeleteRangeRequest, RangeRequest, RequestOp, TxnRequest};
use pintle_state::{RangeReply, TxnReply, Views};

use crate::Error;
use crate::context::Context;
use crate::driver::Driver;
use crate::observability::metrics::Metrics;
use crate::observability::request_metrics::KeyOpCounts;
use crate::observability::slow_apply_log::{ReadReply, ReadRequest, SlowApplyLog};
use running_read::RunningRead;

/// Reads of more rows run on a blocking thread, because this one serves other clients too.
const INLINE_ROWS: usize = 2000;
/// The same for the bytes that a read copies.
const INLINE_COPIED_BYTES: usize = 1 << 20;
/// The size of the rows in a [`RangeRead`], beyond which they are left to its `remaining`.
const FIRST_ROWS_BYTES: usize = 512 << 10;

/// The reply to a range request. The rows of a large one are not in memory at once.
#[derive(Debug)]
pub struct RangeRead {
    /// The reply with the first rows.
    pub reply: RangeReply,
    /// The other rows, to be read while the client receives them.
    pub remaining: Option<Box<RemainingRows>>,
}

/// The handle for ranges and read-only transactions.
#[derive(Clone, Copy)]
pub struct Reads<'a> {
    context: &'a Context,
    driver: &'a Driver,
}

impl<'a> Reads<'a> {
    pub(crate) fn new(driver: &'a Driver) -> Self {
        Self { context: &driver.context, driver }
    }

    /// Passes the current store to a quick function, for example to get the size of a prefix.
    pub fn with_store<T>(self, read: impl FnOnce(&Reader) -> T) -> T {
        read(&self.driver.views().reader)
    }

    /// Estimates the rows that a range reads. A single key counts as none: it is read as quickly.
    pub fn size_of_range(self, request: &RangeRequest) -> RangeSize {
        if request.range_end.is_empty() {
            return RangeSize::default();
        }
        self.driver.views().reader.estimate_size(&pintle_state::to_mvcc_range(request))
    }

    /// Estimates the rows in the reply to a delete. The index no longer has their memory then.
    pub fn size_of_delete(self, request: &DeleteRangeRequest) -> RangeSize {
        if !request.prev_kv {
            return RangeSize::default();
        }
        let (key, range_end) = (request.key.clone(), request.range_end.clone());
        let size = self.size_of_range(&RangeRequest { key, range_end, ..Default::default() });
        RangeSize { copied_bytes: size.bytes, ..size }
    }

    /// Estimates the rows that the larger branch of a transaction reads.
    pub fn size_of_txn(self, request: &TxnRequest) -> RangeSize {
        let size_of_op = |op: &RequestOp| match &op.request {
            Some(Request::RequestRange(range)) => self.size_of_range(range),
            Some(Request::RequestDeleteRange(delete)) => self.size_of_delete(delete),
            Some(Request::RequestTxn(nested)) => pintle_proto::descend(|| self.size_of_txn(nested)),
            Some(Request::RequestPut(_)) | None => RangeSize::default(),
        };
        let [success, failure] = [&request.success, &request.failure]
            .map(|ops| ops.iter().fold(RangeSize::default(), |sum, op| sum + size_of_op(op)));
        std::cmp::max_by_key(success, failure, |size| size.bytes)
    }

    /// Answers a range request of about this size, which is linearizable unless it is marked as
    /// serializable. `permit` checks the permission of the caller, against the state that is read.
    pub async fn read_range(
        self,
        request: &RangeRequest,
        size: RangeSize,
        permit: impl Future<Output = Result<(), Error>>,
    ) -> Result<RangeRead, Error> {
        let mut read = RunningRead::new(self.driver, self.context, ReadRequest::Range(request));
        self.driver.workers.cpu_holder.hold(read.begun);
        let outcome = async {
            read.confirm(request.serializable).await?;
            permit.await?;
            self.range_up_to(request, size, FIRST_ROWS_BYTES).await
        };
        let outcome = outcome.await;
        read.end(outcome.as_ref().map(|it| ReadReply::Range(&it.reply, it.remaining.as_deref())));
        outcome
    }

    /// Makes a read that finds nothing, for health checks.
    pub async fn probe(self, serializable: bool) -> Result<(), Error> {
        let probe = RangeRequest { limit: 1, keys_only: true, serializable, ..Default::default() };
        self.read_range(&probe, RangeSize::default(), std::future::ready(Ok(()))).await.map(drop)
    }

    /// Answers a range request from the current state, with all rows.
    pub async fn range(self, request: &RangeRequest) -> Result<RangeReply, Error> {
        Ok(self.range_up_to(request, self.size_of_range(request), usize::MAX).await?.reply)
    }

    async fn range_up_to(
        self,
        request: &RangeRequest,
        size: RangeSize,
        max_bytes: usize,
    ) -> Result<RangeRead, Error> {
        let range = pintle_state::to_mvcc_range(request);
        let reader = self.driver.views().reader.clone();
        let is_short = is_short(reader.estimate_rows(&range, INLINE_ROWS), size);
        // The read counts itself: on a blocking thread, it goes on if the caller gives up.
        let read = move |log: &SlowApplyLog| {
            let begun = log.now();
            let outcome = reader.range_up_to(&range, max_bytes);
            log.metrics.observe_range(outcome.is_ok(), log.now().saturating_sub(begun));
            outcome.map_err(Error::from)
        };
        let inline = is_short.then(|| read(&self.context.slow_apply_log)).filter(is_final);
        let (result, remaining) = match inline {
            Some(outcome) => outcome?,
            None => {
                let log = self.context.slow_apply_log.clone();
                self.driver.run_read(is_short, move || read(&log)).await??
            }
        };
        Ok(RangeRead { reply: result.into(), remaining })
    }

    /// Answers a read-only transaction, which is linearizable unless all of its ranges are marked
    /// as serializable. `permit` checks the permission of the caller, against the state that is
    /// read.
    pub async fn read_txn(
        self,
        request: &TxnRequest,
        size: RangeSize,
        permit: impl Future<Output = Result<(), Error>>,
    ) -> Result<TxnReply, Error> {
        let mut read = RunningRead::new(self.driver, self.context, ReadRequest::Txn(request));
        let outcome = async {
            read.confirm(pintle_state::is_serializable(request)).await?;
            permit.await?;
            self.txn(request, size).await
        };
        let outcome = outcome.await;
        read.end(outcome.as_ref().map(ReadReply::Txn));
        outcome
    }

    /// Answers a read-only transaction from the current state.
    async fn txn(self, request: &TxnRequest, size: RangeSize) -> Result<TxnReply, Error> {
        let views = self.driver.views();
        let is_short = is_short(rows_of_txn(&views.reader, request), size);
        let inline = is_short.then(|| read_and_count(&views, request, &self.context.metrics));
        if let Some(outcome) = inline.filter(is_final) {
            return outcome;
        }
        let (views, request) = (views.clone(), request.clone());
        let metrics = Arc::clone(&self.context.metrics);
        self.driver.run_read(is_short, move || read_and_count(&views, &request, &metrics)).await?
    }
}

fn read_and_count(views: &Views, txn: &TxnRequest, metrics: &Metrics) -> Result<TxnReply, Error> {
    let reply = views.read_txn(txn).map_err(|error| match error {
        pintle_state::Error::Storage(error) => Error::from(error),
        error => Error::Storage(error.to_string()),
    })??;
    KeyOpCounts::of_reads(txn, &reply).count(metrics);
    Ok(reply)
}

/// Returns whether a read of this many rows may run on the thread of its client.
fn is_short(rows: usize, size: RangeSize) -> bool {
    rows <= INLINE_ROWS && size.copied_bytes <= INLINE_COPIED_BYTES
}

/// Returns whether the outcome of a read on the thread of its client stands. That thread gives up
/// on a stalled disk, for which a blocking thread can wait.
fn is_final<T>(outcome: &Result<T, Error>) -> bool {
    !matches!(outcome, Err(Error::Timeout))
}

/// Estimates the number of rows that a transaction reads, and stops above [`INLINE_ROWS`].
fn rows_of_txn(reader: &Reader, txn: &TxnRequest) -> usize {
    let compares = txn
        .compare
        .iter()
        .map(|compare| Range::of(KeyRange::new(compare.key.clone(), compare.range_end.clone())));
    let ranges = txn.success.iter().chain(&txn.failure).filter_map(|op| match &op.request {
        Some(Request::RequestRange(range)) => Some(pintle_state::to_mvcc_range(range)),
        _ => None,
    });
    let mut rows: usize = 0;
    for range in compares.chain(ranges) {
        rows = rows.saturating_add(reader.estimate_rows(&range, INLINE_ROWS));
        if rows > INLINE_ROWS {
            break;
        }
    }
    rows
}
