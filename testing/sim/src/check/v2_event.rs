//! Replies and events of the v2 API in a form that both the model and a member can produce.

use pintle_v2store::{Event, EventNode, WriteResult};

/// The state of a node in the tree or in an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct V2Node {
    /// `None` for a directory, and for a file that an event removes.
    pub(crate) value: Option<String>,
    pub(crate) is_directory: bool,
    /// Nanoseconds since the Unix epoch, or 0 for a permanent node.
    pub(crate) expiration: i64,
    pub(crate) modified_index: u64,
    pub(crate) created_index: u64,
}

/// A change of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct V2Event {
    pub(crate) action: &'static str,
    pub(crate) key: String,
    pub(crate) node: V2Node,
    pub(crate) prev_node: Option<V2Node>,
    pub(crate) is_refresh: bool,
}

/// An error reply: etcd's number and the index of the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct V2Error {
    pub(crate) code: u16,
    pub(crate) index: u64,
}

/// The reply to a write.
pub(crate) type V2Answer = Result<V2Event, V2Error>;

impl V2Event {
    /// Returns the index of the store after the change.
    pub(crate) fn index(&self) -> u64 {
        self.node.modified_index
    }

    pub(crate) fn is_removal(&self) -> bool {
        matches!(self.action, "delete" | "compareAndDelete" | "expire")
    }
}

impl From<&EventNode> for V2Node {
    fn from(node: &EventNode) -> Self {
        Self {
            value: node.value.as_deref().map(str::to_owned),
            is_directory: node.is_directory,
            expiration: node.expiration.map_or(0, |time| time.0),
            modified_index: node.modified_index,
            created_index: node.created_index,
        }
    }
}

impl From<&Event> for V2Event {
    fn from(event: &Event) -> Self {
        Self {
            action: event.action.name(),
            key: event.node.key.to_string(),
            node: (&event.node).into(),
            prev_node: event.prev_node.as_ref().map(V2Node::from),
            is_refresh: event.is_refresh,
        }
    }
}

/// Converts the reply of a member.
pub(crate) fn v2_answer(result: &WriteResult) -> V2Answer {
    match result {
        Ok(event) => Ok((&**event).into()),
        Err(error) => Err(V2Error { code: error.code.number(), index: error.index }),
    }
}

/// Removes a member from JSON objects, with the text before its value, for example `,"ttl":`.
pub(crate) fn without_member(json: &str, name: &str) -> String {
    let mut parts = json.split(name);
    let mut rest = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        rest.push_str(&part[part.find([',', '}']).unwrap_or(part.len())..]);
    }
    rest
}
