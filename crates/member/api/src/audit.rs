//! The audit log: one JSON line for each call, with user, client address, keys and outcome. Off
//! unless an [`Audit`] is set. Lines go into a bounded queue, so calls never wait for the writer.
//!
//! The guarantee: a line has a `revision` only if its call, or the expiry of its lease, has created
//! that revision. So the logs of all members together have at most one line for a change of a key.
//!
//! The leader writes the line of an expired lease. Its `keys` are the deleted keys, to which
//! `--audit-log-prefixes` applies.

mod effects;
mod running_call;
mod targets;

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use pintle_proto::Message;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use pintle_proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};
use pintle_proto::v3lockpb::{LockRequest, UnlockRequest};
use serde_json::{Value, json};

use crate::status::{Code, Status};

use effects::Effects;
pub(crate) use effects::SharedEffects;
pub(crate) use running_call::{AuditSlot, AuditedUser, RunningCall};

/// Maximum number of lines in the queue. More are lost; the next line contains their number.
const MAX_QUEUED_LINES: usize = 4096;
/// Maximum number of keys in a line, and of operations.
const MAX_KEYS: usize = 32;
/// Longer keys are truncated.
const MAX_KEY_BYTES: usize = 256;
/// The service of requests to `/v2/keys`.
pub(crate) const V2_KEYS: &str = "v2.keys";

/// Selects the calls that are logged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuditFilter {
    /// Methods (`Put`), services (`etcdserverpb.KV`) or both (`etcdserverpb.KV/Put`). If empty, all
    /// methods are logged.
    pub methods: Vec<String>,
    /// Key prefixes. If empty, all calls are logged, including those without keys.
    pub prefixes: Vec<Bytes>,
}

/// A line of the audit log, without its line feed.
pub type AuditLine = String;

/// Queues the lines of the audit log.
#[derive(Debug)]
pub struct Audit {
    filter: AuditFilter,
    lines: SyncSender<AuditLine>,
    lost: AtomicU64,
}

/// A finished call.
pub(crate) struct AuditedCall<'a> {
    pub(crate) service: &'static str,
    pub(crate) method: &'static str,
    pub(crate) remote: Option<SocketAddr>,
    /// The authenticated user, if any.
    pub(crate) user: Option<&'a str>,
    /// The request of a unary call, or the path below a service of the v2 API.
    pub(crate) request: Option<&'a Bytes>,
    /// `None` if the client gave up.
    pub(crate) outcome: Option<&'a Result<(), Status>>,
    pub(crate) effects: Option<&'a Effects>,
    /// Time since 1970.
    pub(crate) started: Duration,
    pub(crate) took: Duration,
}

impl Audit {
    /// Creates an audit log. The receiver gets the lines to write.
    pub fn open(filter: AuditFilter) -> (Self, Receiver<AuditLine>) {
        let (lines, receiver) = sync_channel(MAX_QUEUED_LINES);
        (Self { filter, lines, lost: AtomicU64::new(0) }, receiver)
    }

    /// Logs the expiry of a lease, as a revocation without a client. `now` is the time since 1970.
    pub(crate) fn record_expiry(&self, lease: i64, keys: &[Bytes], revision: i64, now: Duration) {
        self.record(&AuditedCall {
            service: pintle_proto::rpc::LEASE_REVOKE.service,
            method: pintle_proto::rpc::LEASE_REVOKE.name,
            remote: None,
            user: None,
            request: None,
            outcome: Some(&Ok(())),
            effects: Some(&Effects::of_expiry(lease, keys, revision)),
            started: now,
            took: Duration::ZERO,
        });
    }

    pub(crate) fn includes_method(&self, service: &str, method: &str) -> bool {
        self.filter.includes_method(service, method)
    }

    pub(crate) fn record(&self, call: &AuditedCall<'_>) {
        if !self.filter.includes_method(call.service, call.method) {
            return;
        }
        let mut keys = call
            .request
            .map_or_else(Vec::new, |request| keys_of_call(call.service, call.method, request));
        keys.extend(call.effects.iter().flat_map(|it| &it.lease_keys).map(KeyRange::single));
        if !self.filter.includes_keys(&keys) {
            return;
        }
        let lost = self.lost.swap(0, Ordering::Relaxed);
        if self.lines.try_send(format_line(call, &keys, lost)).is_err() {
            self.lost.fetch_add(lost + 1, Ordering::Relaxed);
        }
    }
}

impl AuditFilter {
    fn includes_method(&self, service: &str, method: &str) -> bool {
        let is_match = |method_filter: &String| match method_filter.split_once('/') {
            Some((service_name, name)) => service_name == service && name == method,
            None => method_filter == method || method_filter == service,
        };
        self.methods.is_empty() || self.methods.iter().any(is_match)
    }

    fn includes_keys(&self, keys: &[KeyRange]) -> bool {
        let is_included =
            |keys: &KeyRange| self.prefixes.iter().any(|prefix| keys.overlaps_prefix(prefix));
        self.prefixes.is_empty() || keys.iter().any(is_included)
    }
}

/// A key or a range of keys.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct KeyRange {
    key: Bytes,
    range_end: Bytes,
    /// Whether the key is of the v2 API. It can be a directory with further keys.
    is_v2_node: bool,
}

impl KeyRange {
    fn new(key: &Bytes, range_end: &Bytes) -> Self {
        Self { key: key.clone(), range_end: range_end.clone(), is_v2_node: false }
    }

    fn single(key: &Bytes) -> Self {
        Self::new(key, &Bytes::new())
    }

    /// Returns whether the call may access keys with this prefix.
    fn overlaps_prefix(&self, prefix: &Bytes) -> bool {
        if self.key.starts_with(prefix) {
            return true;
        }
        if self.is_v2_node {
            let is_below = self.key.ends_with(b"/") || prefix.get(self.key.len()) == Some(&b'/');
            return is_below && prefix.starts_with(&self.key);
        }
        let has_no_end = self.range_end[..] == [0];
        // The range starts before the prefix and must end after its first key.
        !self.range_end.is_empty() && self.key < *prefix && (has_no_end || *prefix < self.range_end)
    }

    fn to_json(&self) -> Value {
        if self.range_end.is_empty() {
            return json!(printable(&self.key));
        }
        json!([printable(&self.key), printable(&self.range_end)])
    }
}

/// Returns a key as text, escaped if it is not UTF-8.
fn printable(key: &[u8]) -> String {
    let is_short = key.len() <= MAX_KEY_BYTES;
    let start = &key[..key.len().min(MAX_KEY_BYTES)];
    match std::str::from_utf8(start) {
        Ok(text) if is_short => text.to_owned(),
        _ => format!("{}{}", start.escape_ascii(), if is_short { "" } else { "..." }),
    }
}

/// Returns the keys in the request of a call.
fn keys_of_call(service: &str, method: &str, request: &Bytes) -> Vec<KeyRange> {
    fn decode_keys<M: Message + Default>(
        request: &Bytes,
        keys: impl FnOnce(M) -> Vec<KeyRange>,
    ) -> Vec<KeyRange> {
        M::decode(request.clone()).map_or_else(|_| Vec::new(), keys)
    }
    let keys_below = |name: &Bytes| {
        let [key, range_end] = b"/0".map(|end| [&name[..], &[end]].concat().into());
        vec![KeyRange::new(&key, &range_end)]
    };
    match (service, method) {
        (V2_KEYS, _) => vec![KeyRange { is_v2_node: true, ..KeyRange::single(request) }],
        ("etcdserverpb.KV", "Range") => {
            decode_keys(request, |request: RangeRequest| vec![range_keys(&request)])
        }
        ("etcdserverpb.KV", "Put") => {
            decode_keys(request, |request: PutRequest| vec![KeyRange::single(&request.key)])
        }
        ("etcdserverpb.KV", "DeleteRange") => {
            decode_keys(request, |request: DeleteRangeRequest| vec![delete_keys(&request)])
        }
        ("etcdserverpb.KV", "Txn") => {
            decode_keys(request, |request: TxnRequest| txn_keys(&request))
        }
        ("v3lockpb.Lock", "Lock") => {
            decode_keys(request, |request: LockRequest| keys_below(&request.name))
        }
        ("v3lockpb.Lock", "Unlock") => {
            decode_keys(request, |request: UnlockRequest| vec![KeyRange::single(&request.key)])
        }
        ("v3electionpb.Election", "Campaign") => {
            decode_keys(request, |request: CampaignRequest| keys_below(&request.name))
        }
        ("v3electionpb.Election", "Leader") => {
            decode_keys(request, |request: LeaderRequest| keys_below(&request.name))
        }
        ("v3electionpb.Election", "Proclaim") => {
            decode_keys(request, |request: ProclaimRequest| {
                request.leader.iter().map(|leader| KeyRange::single(&leader.key)).collect()
            })
        }
        ("v3electionpb.Election", "Resign") => decode_keys(request, |request: ResignRequest| {
            request.leader.iter().map(|leader| KeyRange::single(&leader.key)).collect()
        }),
        _ => Vec::new(),
    }
}

fn range_keys(range: &RangeRequest) -> KeyRange {
    KeyRange::new(&range.key, &range.range_end)
}

fn delete_keys(delete: &DeleteRangeRequest) -> KeyRange {
    KeyRange::new(&delete.key, &delete.range_end)
}

/// Returns the keys of both branches, whichever was executed, and those of the comparisons.
fn txn_keys(txn: &TxnRequest) -> Vec<KeyRange> {
    let mut keys = Vec::new();
    add_txn_keys(txn, &mut keys);
    let mut seen = HashSet::new();
    keys.retain(|range| seen.insert(range.clone()));
    keys
}

fn add_txn_keys(txn: &TxnRequest, keys: &mut Vec<KeyRange>) {
    keys.extend(txn.compare.iter().map(|compare| KeyRange::new(&compare.key, &compare.range_end)));
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(Request::RequestRange(range)) => keys.push(range_keys(range)),
            Some(Request::RequestPut(put)) => keys.push(KeyRange::single(&put.key)),
            Some(Request::RequestDeleteRange(delete)) => keys.push(delete_keys(delete)),
            Some(Request::RequestTxn(nested)) => {
                pintle_proto::descend(|| add_txn_keys(nested, keys))
            }
            None => {}
        }
    }
}

fn format_line(call: &AuditedCall<'_>, keys: &[KeyRange], lost: u64) -> AuditLine {
    let (code, message) = match call.outcome {
        Some(Ok(())) => (Code::Ok, ""),
        Some(Err(status)) => (status.code, &*status.message),
        None => (Code::Canceled, "the caller gave up"),
    };
    let mut line = json!({
        "unix_ms": u64::try_from(call.started.as_millis()).unwrap_or(u64::MAX),
        "took_us": u64::try_from(call.took.as_micros()).unwrap_or(u64::MAX),
        "remote": call.remote.map(|remote| remote.to_string()),
        "method": format!("{}/{}", call.service, call.method),
        "keys": keys.iter().take(MAX_KEYS).map(KeyRange::to_json).collect::<Vec<_>>(),
        "outcome": code.name(),
    });
    if let Some(effects) = call.effects {
        effects.add_fields(&mut line);
    }
    if let Some(request) = call.request {
        for (name, value) in targets::of_call(call.service, call.method, request) {
            line[name] = value;
        }
    }
    if let Some(user) = call.user {
        line["user"] = json!(user);
    }
    if keys.len() > MAX_KEYS {
        line["more_keys"] = json!(keys.len() - MAX_KEYS);
    }
    if !message.is_empty() {
        line["message"] = json!(message);
    }
    if lost > 0 {
        line["lost_before"] = json!(lost);
    }
    line.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use pintle_proto::etcdserverpb::RequestOp;

    fn call<'a>(method: &'static str, request: &'a Bytes) -> AuditedCall<'a> {
        AuditedCall {
            service: "etcdserverpb.KV",
            method,
            remote: Some(([127, 0, 0, 1], 9).into()),
            user: None,
            request: Some(request),
            outcome: Some(&Ok(())),
            effects: None,
            started: Duration::from_millis(5),
            took: Duration::from_micros(7),
        }
    }

    fn put(key: &'static str) -> Bytes {
        PutRequest { key: key.into(), value: "secret".into(), ..Default::default() }
            .encode_to_vec()
            .into()
    }

    fn range(key: &'static [u8], range_end: &'static [u8]) -> Bytes {
        let (key, range_end) = (Bytes::from_static(key), Bytes::from_static(range_end));
        RangeRequest { key, range_end, ..Default::default() }.encode_to_vec().into()
    }

    #[test]
    fn a_line_contains_keys_but_no_values() {
        let (audit, lines) = Audit::open(AuditFilter::default());
        audit.record(&call("Put", &put("a\"b")));
        assert_eq!(
            lines.try_recv().expect("the call was logged"),
            concat!(
                r#"{"keys":["a\"b"],"method":"etcdserverpb.KV/Put","outcome":"OK","#,
                r#""remote":"127.0.0.1:9","took_us":7,"unix_ms":5}"#
            )
        );
        let refused = Err(Status::new(Code::NotFound, "no lease"));
        let range = range(b"\xff", b"\0");
        audit.record(&AuditedCall { outcome: Some(&refused), ..call("Range", &range) });
        let line = lines.try_recv().expect("the call was logged");
        assert!(line.contains(r#""keys":[["\\xff","\u0000"]]"#), "{line}");
        assert!(line.contains(r#""message":"no lease","method""#), "{line}");
        let garbage = Bytes::from_static(b"\xff");
        audit.record(&AuditedCall { outcome: None, user: Some("u"), ..call("Range", &garbage) });
        let line = lines.try_recv().expect("the call was logged");
        assert!(line.contains(r#""keys":[]"#) && line.contains("Canceled"), "{line}");
        assert!(line.contains(r#""user":"u""#), "{line}");
    }

    #[test]
    fn filters_match_methods_and_key_prefixes() {
        let prefixes = vec![Bytes::from_static(b"m/")];
        let methods = ["Put", "etcdserverpb.KV/Range", "other.S/Txn"].map(str::to_owned).into();
        let (audit, lines) = Audit::open(AuditFilter { methods, prefixes });
        let is_recorded = |method, request: Bytes| {
            audit.record(&call(method, &request));
            lines.try_recv().is_ok()
        };
        assert!(is_recorded("Put", put("m/1")) && !is_recorded("Put", put("n/1")));
        assert!(!is_recorded("Txn", Bytes::new()), "the filter names another service");
        assert!(is_recorded("Range", range(b"a", b"\0")), "the range has no end");
        assert!(
            is_recorded("Range", range(b"a", b"m0")) && is_recorded("Range", range(b"m/5", b"m/6"))
        );
        assert!(
            !is_recorded("Range", range(b"a", b"m/")) && !is_recorded("Range", range(b"m0", b"\0"))
        );
    }

    #[test]
    fn lines_beyond_the_queue_are_counted_as_lost() {
        let (audit, lines) = Audit::open(AuditFilter::default());
        for _ in 0..MAX_QUEUED_LINES + 3 {
            audit.record(&call("Put", &put("a")));
        }
        assert_eq!(lines.try_iter().count(), MAX_QUEUED_LINES);
        audit.record(&call("Put", &put("a")));
        assert!(lines.try_recv().expect("the call was logged").contains(r#""lost_before":3"#));
    }

    #[test]
    fn a_directory_of_the_v2_api_has_the_prefixes_below_it() {
        let overlaps = |key: &'static str, prefix: &'static str| {
            let keys = keys_of_call(V2_KEYS, "GET", &key.into());
            keys[0].overlaps_prefix(&prefix.into())
        };
        for key in ["/", "/a", "/a/", "/a/b", "/a/bc", "/a/b/c"] {
            assert!(overlaps(key, "/a/b"), "{key}");
        }
        for key in ["/a/", "/a/a", "/b", "/a/b/c"] {
            assert_eq!(overlaps(key, "/a/b/d"), key == "/a/", "{key}");
        }
        assert!(!overlaps("/a", "/ab"));
    }

    #[test]
    fn a_txn_lists_each_key_once() {
        let op = |request| RequestOp { request: Some(request) };
        let put = || Request::RequestPut(PutRequest { key: "a".into(), ..Default::default() });
        let nested = TxnRequest { failure: vec![op(put())], ..Default::default() };
        let delete = DeleteRangeRequest { key: "b".into(), ..Default::default() };
        let txn = TxnRequest {
            success: vec![op(put()), op(Request::RequestTxn(nested))],
            failure: vec![op(Request::RequestDeleteRange(delete))],
            ..Default::default()
        };
        let found = keys_of_call("etcdserverpb.KV", "Txn", &txn.encode_to_vec().into());
        assert_eq!(found, [KeyRange::single(&"a".into()), KeyRange::single(&"b".into())]);
    }
}
