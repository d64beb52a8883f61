use std::sync::Arc;

use crate::json::{self, NodeJson};
use crate::node::Node;
use crate::{ErrorCode, UnixTime};

/// The kind of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of the API")]
pub enum Action {
    Set,
    Create,
    Update,
    Delete,
    CompareAndSwap,
    CompareAndDelete,
    Expire,
}

impl Action {
    const ALL: [Self; 7] = [
        Self::Set,
        Self::Create,
        Self::Update,
        Self::Delete,
        Self::CompareAndSwap,
        Self::CompareAndDelete,
        Self::Expire,
    ];

    /// Returns the name in etcd's replies.
    pub fn name(self) -> &'static str {
        match self {
            Self::Set => "set",
            Self::Create => "create",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::CompareAndSwap => "compareAndSwap",
            Self::CompareAndDelete => "compareAndDelete",
            Self::Expire => "expire",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|action| action.name() == name)
    }

    /// Returns true if the action removes the node.
    pub(crate) fn is_removal(self) -> bool {
        matches!(self, Self::Delete | Self::CompareAndDelete | Self::Expire)
    }

    /// Returns true if the statistics count the error as a failure. Some errors count as successes,
    /// as in etcd.
    pub(crate) fn counts_as_failure(self, code: ErrorCode) -> bool {
        match self {
            Self::Update => !matches!(code, ErrorCode::RootIsReadOnly | ErrorCode::NotAFile),
            Self::Delete | Self::CompareAndSwap => code != ErrorCode::RootIsReadOnly,
            Self::CompareAndDelete => {
                !matches!(code, ErrorCode::NotAFile | ErrorCode::CompareFailed)
            }
            Self::Set | Self::Create | Self::Expire => true,
        }
    }
}

/// A change of the tree: the reply to a write, and the content of a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The kind of the change.
    pub action: Action,
    /// The node after the change. After a removal it has no value.
    pub node: EventNode,
    /// The node before the change.
    pub prev_node: Option<EventNode>,
    /// True if only the TTL changed on request of the client. Watchers do not see such events.
    pub is_refresh: bool,
}

/// The state of a node in an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventNode {
    /// The path in the store, for example `/1/foo`.
    pub key: Arc<str>,
    /// The value of a file.
    pub value: Option<Arc<str>>,
    /// True for a directory.
    pub is_directory: bool,
    /// `None` if the node is permanent.
    pub expiration: Option<UnixTime>,
    /// The remaining seconds at the time of the event, by the clock of this member.
    pub ttl: i64,
    /// The index of the last change.
    pub modified_index: u64,
    /// The index at which the node was created.
    pub created_index: u64,
}

impl Event {
    /// Returns the index of the store after the change. The header `X-Etcd-Index` contains it.
    pub fn index(&self) -> u64 {
        self.node.modified_index
    }

    /// Returns true if the HTTP status is 201 (Created) instead of 200.
    pub fn is_created(&self) -> bool {
        match self.action {
            Action::Create => true,
            Action::Set => self.prev_node.is_none(),
            _ => false,
        }
    }

    /// Returns the body of the reply, without a line break. `prefix` is removed from the keys.
    pub fn to_json(&self, prefix: &str) -> Vec<u8> {
        let mut out = Vec::new();
        self.write_json(prefix, &mut out);
        out.push(b'}');
        out
    }

    /// Returns the body of the reply to a request with `noValueOnSuccess`: it has no nodes, unless
    /// the action is a removal.
    pub fn to_json_without_value(&self, prefix: &str) -> Vec<u8> {
        if !self.action.is_removal() {
            return format!("{{\"action\":\"{}\"}}", self.action.name()).into_bytes();
        }
        self.to_json(prefix)
    }

    /// Appends the event as in a snapshot.
    pub(crate) fn write_snapshot_json(&self, out: &mut Vec<u8>) {
        self.write_json("", out);
        if self.is_refresh {
            json::write_number(out, "refresh", true);
        }
        out.push(b'}');
    }

    /// Appends the event without its last brace.
    fn write_json(&self, prefix: &str, out: &mut Vec<u8>) {
        out.push(b'{');
        json::write_string(out, "action", self.action.name());
        json::write_name(out, "node");
        self.node.write_json(prefix, out);
        if let Some(prev_node) = &self.prev_node {
            json::write_name(out, "prevNode");
            prev_node.write_json(prefix, out);
        }
    }
}

impl EventNode {
    /// Describes a node of the tree.
    pub(crate) fn new(node: &Node, key: &Arc<str>, now: UnixTime) -> Self {
        Self {
            key: Arc::clone(key),
            value: node.value().cloned(),
            is_directory: node.is_directory(),
            expiration: node.expiration,
            ttl: node.expiration.map_or(0, |time| time.ttl(now)),
            modified_index: node.modified_index,
            created_index: node.created_index,
        }
    }

    fn write_json(&self, prefix: &str, out: &mut Vec<u8>) {
        let members = NodeJson {
            key: self.key.strip_prefix(prefix).unwrap_or(&self.key),
            value: self.value.as_deref(),
            is_directory: self.is_directory,
            expiration: self.expiration,
            ttl: self.ttl,
            modified_index: self.modified_index,
            created_index: self.created_index,
        };
        members.write_start(out);
        members.write_end(out);
    }
}
