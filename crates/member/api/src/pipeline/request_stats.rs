//! The log line `request stats` of slow unary calls; at log level debug, of all unary calls. Also
//! their load, while it is recorded.

use std::time::Duration;

use bytes::Bytes;
use pintle_goformat::GoDuration;
use pintle_node::text;
use pintle_proto::Message;
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, RangeRequest, RangeResponse, RequestOp,
    TxnRequest, TxnResponse,
};
use pintle_proto::pintlepb::Load;
use pintle_proto::rpc;
use tokio::time::Instant;

use super::{Call, Pipeline};
use crate::load::request_key;
use crate::rpc::Caller;
use crate::status::Status;
use crate::unary_reply::UnaryReply;

/// A running unary call that is logged when this is dropped, if it was slow.
pub(super) struct RunningCall<'a> {
    call: &'static Call,
    pipeline: &'a Pipeline,
    /// Address and credentials only. A recording that begins later needs them, too.
    caller: Caller,
    request: Bytes,
    /// The response without the rows of a large range, and its whole length; `None` if the call
    /// failed or the client gave up.
    response: Option<(Bytes, usize)>,
    begun: Instant,
}

/// Begins to measure a call.
pub(super) fn begin<'a>(
    call: &'static Call,
    pipeline: &'a Pipeline,
    caller: &Caller,
    request: &Bytes,
) -> RunningCall<'a> {
    let (remote, credentials) = (caller.remote, caller.credentials.clone());
    RunningCall {
        call,
        pipeline,
        caller: Caller { remote, credentials, ..Caller::default() },
        request: request.clone(),
        response: None,
        begun: Instant::now(),
    }
}

/// Logs a call that has an outcome, if it was slow.
pub(super) fn end(mut running: RunningCall<'_>, outcome: &Result<UnaryReply, Status>) {
    if let Ok(reply) = outcome {
        running.response = Some((reply.without_large_rows().clone(), reply.message_len()));
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        let took = self.begun.elapsed();
        if self.pipeline.load.is_recording() {
            self.record_load(took);
        }
        let is_long_by_design =
            [rpc::TOP.name, rpc::BACKUP_NOW.name, rpc::BACKUP_LIST.name, rpc::BACKUP_CLAIM.name]
                .contains(&self.call.method);
        let slow = took > self.pipeline.warning_unary_duration && !is_long_by_design;
        if slow || tracing::enabled!(tracing::Level::DEBUG) {
            self.log(took, slow);
        }
    }
}

/// Counts and sizes of a request and its response, and the request's text without values.
#[derive(Debug, PartialEq, Eq)]
struct Summary {
    request_count: i64,
    request_size: i64,
    response_count: i64,
    response_size: i64,
    content: String,
}

macro_rules! log_line {
    ($level:ident, $start:ident, $took:ident, $remote:ident, $kind:ident, $summary:ident) => {
        tracing::$level!(
            "start time" = %pintle_logging::time($start),
            "time spent" = %GoDuration::from_std($took),
            remote = $remote,
            "response type" = $kind,
            "request count" = $summary.request_count,
            "request size" = $summary.request_size,
            "response count" = $summary.response_count,
            "response size" = $summary.response_size,
            "request content" = $summary.content,
            "request stats"
        )
    };
}

impl RunningCall<'_> {
    fn record_load(&self, waited: Duration) {
        let Call { service, method, .. } = *self.call;
        if method == rpc::TOP.name {
            return;
        }
        // These wait for other clients by design.
        let is_queued = method == rpc::LOCK.name || method == rpc::CAMPAIGN.name;
        let load = Load {
            requests: 1,
            received_bytes: self.request.len() as u64,
            sent_bytes: self.response.as_ref().map_or(0, |(_, len)| *len as u64),
            wait_us: if is_queued { 0 } else { waited.as_micros() as u64 },
            watches: 0,
        };
        let client = self.pipeline.authorizer.client_of(&self.caller);
        let key = request_key(service, method, &self.request);
        self.pipeline.load.record(Some(&client), &key, load);
    }

    fn log(&self, took: Duration, slow: bool) {
        let start = std::time::UNIX_EPOCH + self.pipeline.node.wall_clock().saturating_sub(took);
        let remote = self
            .caller
            .remote
            .map_or_else(|| "No remote client info.".to_owned(), |remote| remote.to_string());
        let kind = format!("/{}/{}", self.call.service, self.call.method);
        let response = self.response.as_ref().map(|(response, len)| (response, *len));
        let summary = summarize(self.call, &self.request, response);
        // At log level debug every request is logged at that level, as in etcd.
        if tracing::enabled!(tracing::Level::DEBUG) {
            log_line!(debug, start, took, remote, kind, summary);
        } else if slow {
            log_line!(warn, start, took, remote, kind, summary);
        }
    }
}

/// Summarizes a call; `response` is with its length.
fn summarize(call: &Call, request: &Bytes, response: Option<(&Bytes, usize)>) -> Summary {
    let (response, response_len) = response.unzip();
    let of_kv = call.service == "etcdserverpb.KV";
    let known = match call.method {
        "Range" if of_kv => of_range(request, response),
        "Put" if of_kv => decoded::<PutRequest>(request).map(|put| (1, None, 0, text::put(&put))),
        "DeleteRange" if of_kv => decoded::<DeleteRangeRequest>(request).map(|delete| {
            let reply = response.and_then(decoded::<DeleteRangeResponse>);
            (0, None, reply.map_or(0, |reply| reply.deleted), text::delete_range(&delete))
        }),
        "Txn" if of_kv => of_txn(request, response),
        _ => None,
    };
    let Some((request_count, request_size, response_count, content)) = known else {
        return Summary {
            request_count: -1,
            request_size: -1,
            response_count: -1,
            response_size: -1,
            content: String::new(),
        };
    };
    let request_size = request_size.unwrap_or_else(|| to_i64(request.len()));
    let response_size = to_i64(response_len.unwrap_or(0));
    Summary { request_count, request_size, response_count, response_size, content }
}

/// Request count, request size if it is not the length of the message, response count and text.
type Known = Option<(i64, Option<i64>, i64, String)>;

fn of_range(request: &Bytes, response: Option<&Bytes>) -> Known {
    let range = decoded::<RangeRequest>(request)?;
    let count = response.and_then(decoded::<RangeResponse>).map_or(0, |reply| reply.count);
    Some((0, None, count, text::range(&range)))
}

/// Counts the branch that the transaction took, and nothing if it was refused.
fn of_txn(request: &Bytes, response: Option<&Bytes>) -> Known {
    let Some(reply) = response.and_then(decoded::<TxnResponse>) else {
        return Some((0, Some(0), 0, String::new()));
    };
    let txn = decoded::<TxnRequest>(request)?;
    let taken = if reply.succeeded { &txn.success } else { &txn.failure };
    let size: usize = taken.iter().map(RequestOp::encoded_len).sum();
    let count = i64::try_from(taken.len()).unwrap_or(i64::MAX);
    Some((count, Some(i64::try_from(size).unwrap_or(i64::MAX)), 0, text::txn(&txn)))
}

fn decoded<M: Message + Default>(bytes: &Bytes) -> Option<M> {
    M::decode(bytes.clone()).ok()
}

fn to_i64(len: usize) -> i64 {
    i64::try_from(len).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use pintle_proto::etcdserverpb::request_op::Request as Op;

    use super::*;

    fn encoded(message: &impl Message) -> Bytes {
        message.encode_to_vec().into()
    }

    /// The numbers are those of etcd 3.7.1 for the same requests.
    #[test]
    fn requests_are_logged_without_values() {
        static PUT: Call = Call { service: "etcdserverpb.KV", method: "Put", row: 0 };
        let put = PutRequest { key: "a".into(), value: "x\"y".into(), ..Default::default() };
        let expected = Summary {
            request_count: 1,
            request_size: 8,
            response_count: 0,
            response_size: 3,
            content: "key:\"a\" value_size:3 ".to_owned(),
        };
        assert_eq!(summarize(&PUT, &encoded(&put), Some((&Bytes::from("abc"), 3))), expected);
    }

    #[test]
    fn a_txn_is_logged_with_the_branch_it_took() {
        static TXN: Call = Call { service: "etcdserverpb.KV", method: "Txn", row: 0 };
        let range = RangeRequest { key: "b".into(), ..Default::default() };
        let delete =
            DeleteRangeRequest { key: "c".into(), range_end: "d".into(), ..Default::default() };
        let op = |request| RequestOp { request: Some(request) };
        let txn = TxnRequest {
            compare: Vec::new(),
            success: vec![op(Op::RequestRange(range))],
            failure: vec![op(Op::RequestDeleteRange(delete))],
        };
        let reply = TxnResponse { succeeded: false, ..Default::default() };
        let found = summarize(&TXN, &encoded(&txn), Some((&encoded(&reply), 0)));
        assert_eq!((found.request_count, found.request_size, found.response_size), (1, 8, 0));
        assert_eq!(summarize(&TXN, &encoded(&txn), None).request_count, 0);
    }

    #[test]
    fn other_calls_are_logged_by_name_only() {
        static GRANT: Call = Call { service: "etcdserverpb.Lease", method: "LeaseGrant", row: 0 };
        let found = summarize(&GRANT, &Bytes::new(), Some((&Bytes::from("abc"), 3)));
        assert_eq!((found.request_size, found.response_size), (-1, -1));
        assert_eq!(found.content, "");
    }
}
