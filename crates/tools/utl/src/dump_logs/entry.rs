//! The types of entries, and their text.

use std::fmt;

use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{InternalRaftRequest, Request};
use pintle_proto::json::internal_raft_request_to_text;
use pintle_proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType};
use pintle_v2store::UnixTime;

/// The data of an entry. Its text is that of `etcd-dump-logs`.
#[derive(Debug)]
pub(super) enum Content {
    /// A change of the members; `None` if it cannot be decoded.
    ConfChange(Option<ConfChange>),
    /// A request, with its text.
    Request(Box<InternalRaftRequest>, String),
    /// A request of the v2 API.
    V2(Box<Request>),
    /// Anything else.
    Unknown,
}

/// A name for `--entry-type`, and whether it includes an entry.
type TypeName = (&'static str, fn(&Content) -> bool);

const TYPE_NAMES: [TypeName; 12] = [
    ("ConfigChange", |it| matches!(it, Content::ConfChange(_))),
    ("Normal", |it| !matches!(it, Content::ConfChange(_))),
    ("Request", |it| matches!(it, Content::V2(_))),
    ("InternalRaftRequest", |it| it.is_request(|_| true)),
    ("IRRRange", |it| it.is_request(|it| it.range.is_some())),
    ("IRRPut", |it| it.is_request(|it| it.put.is_some())),
    ("IRRDeleteRange", |it| it.is_request(|it| it.delete_range.is_some())),
    ("IRRTxn", |it| it.is_request(|it| it.txn.is_some())),
    ("IRRCompaction", |it| it.is_request(|it| it.compaction.is_some())),
    ("IRRLeaseGrant", |it| it.is_request(|it| it.lease_grant.is_some())),
    ("IRRLeaseRevoke", |it| it.is_request(|it| it.lease_revoke.is_some())),
    ("IRRLeaseCheckpoint", |it| it.is_request(|it| it.lease_checkpoint.is_some())),
];

impl Content {
    /// Decodes the data of an entry. Returns `None` for conf changes of version 2, which etcd does
    /// not use.
    pub(super) fn read(entry: &Entry) -> Option<Self> {
        let data = entry.data.clone().unwrap_or_default();
        match entry.r#type() {
            EntryType::EntryConfChange => Some(Self::ConfChange(ConfChange::decode(data).ok())),
            EntryType::EntryConfChangeV2 => None,
            EntryType::EntryNormal => Some(match internal_raft_request_to_text(&data) {
                Ok(text) => {
                    let request = pintle_proto::stored::decode_request(&data).unwrap_or_default();
                    Self::request(request, text)
                }
                Err(_) => {
                    Request::decode(data).map_or(Self::Unknown, |request| Self::V2(request.into()))
                }
            }),
        }
    }

    /// Removes the password from a request to change it, as `etcd-dump-logs` does.
    fn request(mut request: InternalRaftRequest, text: String) -> Self {
        let change = request.auth_user_change_password.as_mut();
        let Some(change) = change.filter(|change| !change.password.is_empty()) else {
            return Self::Request(request.into(), text);
        };
        change.password = "<value removed>".to_owned();
        let text = internal_raft_request_to_text(&request.encode_to_vec()).unwrap_or_default();
        Self::Request(request.into(), text)
    }

    fn is_request(&self, has_type: fn(&InternalRaftRequest) -> bool) -> bool {
        matches!(self, Self::Request(request, _) if has_type(request))
    }
}

/// The type and the data, separated by a tab.
impl fmt::Display for Content {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ConfChange(None) => out.write_str("conf\t???"),
            Self::ConfChange(Some(change)) => {
                let kind = change.r#type.unwrap_or_default();
                let name = ConfChangeType::try_from(kind).map(|kind| kind.as_str_name().to_owned());
                let name = name.unwrap_or_else(|_| kind.to_string());
                write!(out, "conf\tmethod={name} id={:x}", change.node_id())
            }
            Self::Request(_, text) => write!(out, "norm\t{text}"),
            Self::V2(request) => write!(out, "norm\t{}", v2_text(request)),
            Self::Unknown => out.write_str("norm\t???"),
        }
    }
}

fn v2_text(request: &Request) -> String {
    let (method, path) = (request.method(), excerpt(request.path(), 64, 64));
    match method {
        "" => "noop".to_owned(),
        "SYNC" => {
            let time = UnixTime(request.time()).to_string().replace('T', " ");
            format!("method=SYNC time=\"{} +0000 UTC\"", time.trim_end_matches('Z'))
        }
        "QGET" | "DELETE" => format!("method={method} path={path}"),
        _ => format!("method={method} path={path} val={}", excerpt(request.val(), 128, 0)),
    }
}

/// Quotes a text. Of a long one, only its first and last bytes are left.
fn excerpt(text: &[u8], first: usize, last: usize) -> String {
    let parts = text.get(..first).zip(text.len().checked_sub(last).and_then(|at| text.get(at..)));
    match parts {
        Some((start, end)) if first + last <= text.len() => {
            format!("{}...{}", pintle_print::text::quote(start), pintle_print::text::quote(end))
        }
        _ => pintle_print::text::quote(text),
    }
}

/// The types of entries that are printed.
#[derive(Debug)]
pub(super) struct EntryFilter(Vec<TypeName>);

impl EntryFilter {
    /// Parses names separated by commas. Unknown ones are ignored with a warning.
    pub(super) fn parse(names: &str) -> Self {
        let find = |name: &str| {
            let known = TYPE_NAMES.iter().find(|(known, _)| *known == name).copied();
            if known.is_none() {
                let all = TYPE_NAMES.map(|(name, _)| name).join(", ");
                tracing::warn!("there is no entry type {name:?}, so it is ignored; use {all}");
            }
            known
        };
        Self(names.split(',').filter(|name| !name.is_empty()).filter_map(find).collect())
    }

    pub(super) fn passes(&self, content: &Content) -> bool {
        self.0.iter().any(|(_, includes)| includes(content))
    }
}
