//! Distributed tracing: a span for each sampled call, with child spans and events named as in etcd.
//! Off unless a [`Tracer`] is set. A client decides on sampling with the header `traceparent`;
//! other calls are sampled at a configured rate.
//!
//! A finished span goes into a bounded queue for the exporter. If the queue is full, the span is
//! dropped and counted; calls never wait.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use pintle_env::{Unpoisoned as _, nanos};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, RangeRequest, TxnRequest, WatchCreateRequest,
};
use pintle_proto::opentelemetry::any_value::Value;
use pintle_proto::opentelemetry::span::{Event, SpanKind};
use pintle_proto::opentelemetry::status::StatusCode;
use pintle_proto::opentelemetry::{self as otel, AnyValue, KeyValue};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::status::{Code, Status};

/// Maximum number of finished spans in the queue, the default of OpenTelemetry's libraries.
const MAX_QUEUED_SPANS: usize = 2048;
/// Longer text attributes, such as keys, are truncated.
const MAX_TEXT_BYTES: usize = 4096;
/// Longer `tracestate` headers are ignored. The standard requires support for 512 bytes.
const MAX_TRACESTATE_BYTES: usize = 512;
/// Maximum number of events of a span, since a stream may produce any number.
const MAX_EVENTS: usize = 128;
/// Flag of a sampled span.
const SAMPLED: u8 = 1;
/// Flag of a span that says with [`IS_REMOTE`] whether its parent is in another process.
const HAS_IS_REMOTE: u32 = 0x100;
/// Flag of a span whose parent is in another process.
const IS_REMOTE: u32 = 0x200;
const MILLION: u32 = 1_000_000;

/// Creates spans and queues the finished ones for the exporter.
#[derive(Debug)]
pub struct Tracer {
    /// Number of sampled calls in a million, for calls without `traceparent`.
    sampling_rate: u32,
    spans: mpsc::Sender<otel::Span>,
    dropped: AtomicU64,
}

impl Tracer {
    /// Creates a tracer that samples `sampling_rate` of a million calls. The receiver gets the
    /// finished spans.
    pub fn open(sampling_rate: u32) -> (Arc<Self>, mpsc::Receiver<otel::Span>) {
        let (spans, inbox) = mpsc::channel(MAX_QUEUED_SPANS);
        (Arc::new(Self { sampling_rate, spans, dropped: AtomicU64::new(0) }), inbox)
    }

    /// Returns the number of spans dropped since the last call of this function.
    pub fn take_dropped(&self) -> u64 {
        self.dropped.swap(0, Ordering::Relaxed)
    }

    /// Begins the span of a call; `None` if the call is not sampled. `now` is the time since 1970.
    pub(crate) fn begin(
        self: &Arc<Self>,
        name: impl FnOnce() -> String,
        context: Option<&TraceContext>,
        local: Option<SocketAddr>,
        now: Duration,
    ) -> Option<Arc<Span>> {
        let parent = context.and_then(TraceContext::parent);
        if parent.as_ref().map_or(self.sampling_rate == 0, |parent| parent.flags & SAMPLED == 0) {
            return None;
        }
        let (trace_id, parent_span_id) = match parent {
            Some(Parent { trace_id, span_id, .. }) => (trace_id, span_id),
            None => (random(16)?, Bytes::new()),
        };
        if parent_span_id.is_empty() && !is_sampled_id(&trace_id, self.sampling_rate) {
            return None;
        }
        let remote = if parent_span_id.is_empty() { 0 } else { IS_REMOTE };
        let state = context.filter(|_| remote != 0);
        let trace_state = state.and_then(|context| context.trace_state()).unwrap_or_default();
        let name = name();
        let mut attributes = vec![text("rpc.method", name.as_bytes())];
        attributes.push(text("rpc.system.name", b"grpc"));
        if let Some(local) = local {
            attributes.push(text("server.address", local.ip().to_string().as_bytes()));
            attributes.push(number("server.port", local.port().into()));
        }
        let data = otel::Span {
            trace_id,
            span_id: random(8)?,
            trace_state,
            parent_span_id,
            name,
            kind: SpanKind::Server.into(),
            start_time_unix_nano: nanos(now),
            attributes,
            flags: u32::from(SAMPLED) | HAS_IS_REMOTE | remote,
            ..otel::Span::default()
        };
        Some(Arc::new(Span::new(Arc::clone(self), data, true)))
    }
}

/// The tracing headers of a call, not parsed yet.
#[derive(Debug, Clone, Default)]
pub(crate) struct TraceContext {
    /// `traceparent`.
    pub(crate) parent: Option<Bytes>,
    /// `tracestate`.
    pub(crate) state: Option<Bytes>,
}

/// The client's span, parsed from `traceparent`.
#[derive(Debug, PartialEq, Eq)]
struct Parent {
    trace_id: Bytes,
    span_id: Bytes,
    flags: u8,
}

impl TraceContext {
    /// Parses `00-<trace id>-<span id>-<flags>`. Later versions may append more fields.
    fn parent(&self) -> Option<Parent> {
        let text = std::str::from_utf8(self.parent.as_ref()?).ok()?;
        let mut parts = text.splitn(5, '-');
        let mut next_field = |bytes| parse_hex(parts.next()?, bytes);
        let version = *next_field(1)?.first()?;
        let (trace_id, span_id) = (next_field(16)?, next_field(8)?);
        let flags = *next_field(1)?.first()?;
        let is_invalid = version == 0 && (parts.next().is_some() || flags > 3);
        let is_zero = |id: &Bytes| id.iter().all(|byte| *byte == 0);
        if version == 255 || is_invalid || is_zero(&trace_id) || is_zero(&span_id) {
            return None;
        }
        Some(Parent { trace_id, span_id, flags })
    }

    fn trace_state(&self) -> Option<String> {
        let state = self.state.as_ref().filter(|state| state.len() <= MAX_TRACESTATE_BYTES)?;
        let is_valid = state.iter().all(|byte| (0x20..0x7f).contains(byte));
        is_valid.then(|| String::from_utf8_lossy(state).into_owned())
    }
}

/// Decodes lower-case hexadecimal digits.
fn parse_hex(text: &str, bytes: usize) -> Option<Bytes> {
    HEXLOWER.decode(text.as_bytes()).ok().filter(|it| it.len() == bytes).map(Bytes::from)
}

/// Returns whether a new trace is sampled. Only its id decides, so that all members agree.
fn is_sampled_id(trace_id: &[u8], sampling_rate: u32) -> bool {
    let low = trace_id.last_chunk().map_or(0, |low| u64::from_be_bytes(*low) >> 1);
    u128::from(low) * u128::from(MILLION) < u128::from(sampling_rate) << 63
}

fn random(bytes: usize) -> Option<Bytes> {
    let mut id = vec![0; bytes];
    getrandom::fill(&mut id).ok()?;
    Some(id.into())
}

/// A running span. It ends when the last reference is dropped.
#[derive(Debug)]
pub(crate) struct Span {
    tracer: Arc<Tracer>,
    started: Instant,
    /// True for the span of a whole call, which counts as cancelled unless it gets an outcome.
    is_call: bool,
    data: Mutex<otel::Span>,
}

impl Span {
    fn new(tracer: Arc<Tracer>, data: otel::Span, is_call: bool) -> Self {
        Self { tracer, started: Instant::now(), is_call, data: Mutex::new(data) }
    }

    /// Begins a child span.
    pub(crate) fn child(&self, name: &str, attributes: Vec<KeyValue>) -> Option<Arc<Self>> {
        let data = self.data.lock().unpoisoned();
        let child = otel::Span {
            trace_id: data.trace_id.clone(),
            span_id: random(8)?,
            trace_state: data.trace_state.clone(),
            parent_span_id: data.span_id.clone(),
            name: name.to_owned(),
            kind: SpanKind::Internal.into(),
            start_time_unix_nano: self.now(&data),
            attributes,
            flags: u32::from(SAMPLED) | HAS_IS_REMOTE,
            ..otel::Span::default()
        };
        Some(Arc::new(Self::new(Arc::clone(&self.tracer), child, false)))
    }

    /// Adds an event, unless the span has [`MAX_EVENTS`] already.
    pub(crate) fn event(&self, name: &str, attributes: Vec<KeyValue>) {
        let mut data = self.data.lock().unpoisoned();
        if data.events.len() < MAX_EVENTS {
            let time_unix_nano = self.now(&data);
            data.events.push(Event { time_unix_nano, name: name.to_owned(), attributes });
        }
    }

    /// Records the result of the call.
    pub(crate) fn set_outcome(&self, refused: Option<&Status>) {
        let mut data = self.data.lock().unpoisoned();
        let code = refused.map_or(Code::Ok, |status| status.code);
        data.attributes.push(text("rpc.response.status_code", canonical_name(code).as_bytes()));
        // Errors that the client caused are not marked as errors of the server.
        data.status = refused.filter(|_| is_server_error(code)).map(|status| otel::Status {
            message: status.message.clone().into_owned(),
            code: StatusCode::Error.into(),
        });
    }

    fn now(&self, data: &otel::Span) -> u64 {
        data.start_time_unix_nano.saturating_add(nanos(self.started.elapsed()))
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        let has_code = |data: &otel::Span| {
            data.attributes.iter().any(|attribute| attribute.key == "rpc.response.status_code")
        };
        if self.is_call && !self.data.get_mut().is_ok_and(|data| has_code(data)) {
            self.set_outcome(Some(&Status::new(Code::Canceled, "context canceled")));
        }
        let Ok(data) = self.data.get_mut() else { return };
        let mut data = std::mem::take(data);
        data.end_time_unix_nano =
            data.start_time_unix_nano.saturating_add(nanos(self.started.elapsed()));
        if self.tracer.spans.try_send(data).is_err() {
            self.tracer.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Returns the name of a code as in the gRPC specification, for example `NOT_FOUND`.
fn canonical_name(code: Code) -> String {
    if code == Code::Canceled {
        return "CANCELLED".to_owned();
    }
    let mut out = String::new();
    for c in code.name().chars() {
        if c.is_ascii_uppercase() && !out.is_empty() && code != Code::Ok {
            out.push('_');
        }
        out.push(c.to_ascii_uppercase());
    }
    out
}

fn is_server_error(code: Code) -> bool {
    matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    )
}

/// Returns a text attribute. Invalid UTF-8 is replaced.
pub(crate) fn text(key: &str, value: &[u8]) -> KeyValue {
    let value_start = value.get(..MAX_TEXT_BYTES).unwrap_or(value);
    attribute(key, Value::StringValue(String::from_utf8_lossy(value_start).into_owned()))
}

pub(crate) fn number(key: &str, value: i64) -> KeyValue {
    attribute(key, Value::IntValue(value))
}

pub(crate) fn flag(key: &str, value: bool) -> KeyValue {
    attribute(key, Value::BoolValue(value))
}

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }) }
}

fn count(key: &str, count: usize) -> KeyValue {
    number(key, i64::try_from(count).unwrap_or(i64::MAX))
}

/// Returns the attributes of a range. As in etcd, a streamed one lacks `keys_only`.
pub(crate) fn range_attributes(range: &RangeRequest, is_streamed: bool) -> Vec<KeyValue> {
    let mut attributes = vec![
        text("range_begin", &range.key),
        text("range_end", &range.range_end),
        number("rev", range.revision),
        number("limit", range.limit),
        flag("count_only", range.count_only),
    ];
    if !is_streamed {
        attributes.push(flag("keys_only", range.keys_only));
    }
    attributes
}

pub(crate) fn delete_range_attributes(delete: &DeleteRangeRequest) -> Vec<KeyValue> {
    vec![text("range_begin", &delete.key), text("range_end", &delete.range_end)]
}

/// Returns the attributes of a transaction. As in etcd, they contain the first keys that are not
/// empty and the lease of the first put.
pub(crate) fn txn_attributes(txn: &TxnRequest) -> Vec<KeyValue> {
    let not_empty = |key: &&Bytes| !key.is_empty();
    let compared = txn.compare.iter().map(|compare| &compare.key).find(not_empty);
    let ops = || txn.success.iter().filter_map(|op| op.request.as_ref());
    let first_key = ops().filter_map(key_of).find(not_empty);
    let lease = ops().find_map(|op| match op {
        Request::RequestPut(put) => Some(put.lease),
        _ => None,
    });
    vec![
        text("compare_first_key", compared.map_or(&[], |key| key)),
        text("success_first_key", first_key.map_or(&[], |key| key)),
        text("success_first_type", ops().next().map_or("", type_of).as_bytes()),
        number("success_first_lease", lease.unwrap_or(-1)),
        count("compare_len", txn.compare.len()),
        count("success_len", txn.success.len()),
        count("failure_len", txn.failure.len()),
        flag("read_only", pintle_state::is_read_only(txn)),
    ]
}

fn key_of(op: &Request) -> Option<&Bytes> {
    match op {
        Request::RequestPut(put) => Some(&put.key),
        Request::RequestRange(range) => Some(&range.key),
        Request::RequestDeleteRange(delete) => Some(&delete.key),
        Request::RequestTxn(_) => None,
    }
}

fn type_of(op: &Request) -> &'static str {
    match op {
        Request::RequestPut(_) => "put",
        Request::RequestRange(_) => "range",
        Request::RequestDeleteRange(_) => "delete_range",
        Request::RequestTxn(_) => "txn",
    }
}

pub(crate) fn watch_attributes(create: &WatchCreateRequest) -> Vec<KeyValue> {
    vec![
        text("key", &create.key),
        text("range_end", &create.range_end),
        number("start_rev", create.start_revision),
        flag("progress_notify", create.progress_notify),
        flag("prev_kv", create.prev_kv),
        flag("fragment", create.fragment),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::Caller;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    fn caller(parent: &str) -> Caller {
        let parent = (!parent.is_empty()).then(|| Bytes::copy_from_slice(parent.as_bytes()));
        let trace = Some(Box::new(TraceContext { parent, state: Some("a=b".into()) }));
        Caller { trace, ..Caller::default() }
    }

    fn begin(sampling_rate: u32, parent: &str) -> Option<otel::Span> {
        let (tracer, mut spans) = Tracer::open(sampling_rate);
        let span = tracer.begin(
            || "a.S/M".to_owned(),
            caller(parent).trace.as_deref(),
            None,
            Duration::from_nanos(7),
        );
        span.as_ref()?.set_outcome(None);
        drop(span);
        spans.try_recv().ok()
    }

    #[test]
    fn a_client_decides_on_sampling_before_the_rate_does() {
        let span = begin(0, PARENT).expect("the call is sampled");
        assert_eq!(span.trace_id[..4], [0x0a, 0xf7, 0x65, 0x19]);
        assert_eq!(span.parent_span_id[..2], [0xb7, 0xad]);
        assert_eq!((span.trace_state.as_str(), span.flags), ("a=b", 0x301));
        assert!(begin(MILLION, &PARENT.replace("-01", "-00")).is_none());
        assert!(begin(0, "").is_none());
        let root = begin(MILLION, "").expect("all calls are sampled");
        assert!(root.parent_span_id.is_empty() && root.trace_state.is_empty());
        assert_eq!((root.trace_id.len(), root.span_id.len(), root.flags), (16, 8, 0x101));
    }

    #[test]
    fn invalid_traceparents_are_ignored() {
        for bad in [
            "00-0AF7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-more",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-04",
            "00-00000000000000000000000000000000-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
            "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331",
            "00-0af7651916cd43dd8448eb211c8031\u{fc}-b7ad6b7169203331-01",
            "nonsense",
        ] {
            assert!(begin(0, bad).is_none(), "{bad}");
        }
        assert!(begin(0, &PARENT.replace("00-0a", "01-0a")).is_some());
        assert!(begin(0, &(PARENT.replace("00-0a", "01-0a") + "-more")).is_some());
    }

    #[test]
    fn the_trace_id_decides_whether_a_trace_is_sampled() {
        let id = |low: u64| [[0; 8], low.to_be_bytes()].concat();
        assert!(is_sampled_id(&id(u64::MAX), MILLION) && is_sampled_id(&id(0), 1));
        assert!(
            is_sampled_id(&id((1 << 63) - 2), 500_000) && !is_sampled_id(&id(1 << 63), 500_000)
        );
        assert!(!is_sampled_id(&id(0), 0));
    }

    #[test]
    fn child_spans_belong_to_the_call_and_server_errors_are_recorded() {
        let (tracer, mut spans) = Tracer::open(0);
        let mut caller = caller(PARENT);
        caller.span =
            tracer.begin(|| "a.S/M".to_owned(), caller.trace.as_deref(), None, Duration::ZERO);
        let call = caller.span.clone().expect("the call is sampled");
        let put_caller = caller.with_child_span("put", || vec![text("key", &[b'k'; 5000])]);
        put_caller.span.as_ref().expect("the call is sampled").event("an event", Vec::new());
        drop(put_caller);
        let child = spans.try_recv().expect("the span is finished");
        call.set_outcome(Some(&Status::new(Code::Unavailable, "no leader")));
        drop(call);
        let call = spans.try_recv().expect("the span is finished");
        assert_eq!((&child.trace_id, &child.parent_span_id), (&call.trace_id, &call.span_id));
        assert_eq!((child.name.as_str(), child.events.len(), child.flags), ("put", 1, 0x101));
        assert_eq!(child.attributes, [text("key", &[b'k'; MAX_TEXT_BYTES])]);
        assert!(call.attributes.contains(&text("rpc.response.status_code", b"UNAVAILABLE")));
        assert_eq!(call.status.expect("the span has an error status").code(), StatusCode::Error);
    }

    #[test]
    fn a_dropped_call_is_recorded_as_cancelled() {
        let (tracer, mut spans) = Tracer::open(0);
        drop(tracer.begin(
            || "a.S/M".to_owned(),
            caller(PARENT).trace.as_deref(),
            None,
            Duration::ZERO,
        ));
        let call = spans.try_recv().expect("the span is finished");
        assert!(call.attributes.contains(&text("rpc.response.status_code", b"CANCELLED")));
        assert_eq!(call.status, None);
    }

    #[test]
    fn spans_beyond_the_queue_are_counted_as_dropped() {
        let (tracer, _spans) = Tracer::open(0);
        for _ in 0..MAX_QUEUED_SPANS + 3 {
            drop(tracer.begin(String::new, caller(PARENT).trace.as_deref(), None, Duration::ZERO));
        }
        assert_eq!((tracer.take_dropped(), tracer.take_dropped()), (3, 0));
    }
}
