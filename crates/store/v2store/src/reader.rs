use std::collections::BTreeMap;
use std::sync::Arc;

use pintle_urltext::clean_path;

use crate::json::{self, NodeJson};
use crate::node::{Node, find};
use crate::stats::ReadCounters;
use crate::walk::{Scope, Visit, walk};
use crate::{Error, KEYS_DIRECTORY, UnixTime, auth};

/// The tree at one index, for reads by any thread. It is cheap to create and to clone. Writes that
/// happen in the meantime copy what they change.
#[derive(Debug, Clone)]
pub struct Reader {
    pub(crate) root: Arc<Node>,
    pub(crate) index: u64,
    pub(crate) counters: Arc<ReadCounters>,
}

impl Reader {
    /// Returns the index of the store.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Returns the paths (such as `/0/version`) and values of all files below a directory, also of
    /// hidden ones. This does not count as a read.
    pub fn files(&self, directory: &str) -> BTreeMap<String, String> {
        let mut files = BTreeMap::new();
        if let Ok(node) = find(&self.root, directory) {
            walk(node, directory, Scope::ALL, |visit, node, path| {
                if let (Visit::Before, Some(value)) = (visit, node.value()) {
                    files.insert(path.to_owned(), value.to_string());
                }
            });
        }
        files
    }

    /// Returns whether clients have stored keys, or users and roles.
    pub fn has_client_nodes(&self) -> bool {
        let has_children = |node: &Node| node.children().next().is_some();
        // Empty directories remain after all users and roles were deleted.
        find(&self.root, KEYS_DIRECTORY).is_ok_and(|node| has_children(node))
            || find(&self.root, auth::DIRECTORY).is_ok_and(|node| node.children().any(has_children))
    }

    /// Reads a node. The result of a directory has its children, or all nodes below if
    /// `is_recursive` is true. `now` only determines the shown `ttl`: overdue nodes exist until the
    /// log removes them.
    pub fn get(&self, path: &str, is_recursive: bool, now: UnixTime) -> Result<Found, Error> {
        let result = self.read(path, is_recursive, now);
        self.counters.count(&result);
        result
    }

    /// Reads a node for the member itself. This does not count as a read.
    pub(crate) fn read(
        &self,
        path: &str,
        is_recursive: bool,
        now: UnixTime,
    ) -> Result<Found, Error> {
        let path = clean_path(path);
        match find(&self.root, &path) {
            Ok(node) => Ok(Found {
                node: Arc::clone(node),
                path: path.into_owned(),
                index: self.index,
                is_recursive,
                now,
            }),
            Err(missing) => {
                Err(Error { code: missing.code, cause: missing.path.to_owned(), index: self.index })
            }
        }
    }
}

/// The result of a read.
#[derive(Debug, Clone)]
pub struct Found {
    node: Arc<Node>,
    path: String,
    index: u64,
    is_recursive: bool,
    now: UnixTime,
}

impl Found {
    /// Returns the index of the store at the time of the read, for the header `X-Etcd-Index`.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Returns the value of a file.
    pub fn value(&self) -> Option<&str> {
        self.node.value().map(|value| &**value)
    }

    /// Returns the names of all children, also of hidden ones, and the values of files.
    pub fn children(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.node.children().map(|child| (&*child.name, child.value().map(|value| &**value)))
    }

    /// Returns the body of the reply, without a line break. Nodes are always ordered by name; etcd
    /// orders them only on request. `prefix` is removed from the keys.
    pub fn to_json(&self, prefix: &str) -> Vec<u8> {
        let mut out = br#"{"action":"get","node":"#.to_vec();
        let path = self.path.strip_prefix(prefix).unwrap_or(&self.path);
        let max_depth = if self.is_recursive { usize::MAX } else { 1 };
        let scope = Scope { max_depth, includes_hidden: false };
        let mut is_first = true;
        walk(&self.node, path, scope, |visit, node, key| {
            let members = self.members(node, key);
            // After a child the text ends with its brace.
            let follows_child = out.last() == Some(&b'}');
            if visit == Visit::After {
                if follows_child {
                    out.push(b']');
                }
                members.write_end(&mut out);
                return;
            }
            if follows_child {
                out.push(b',');
            } else if !is_first {
                json::write_name(&mut out, "nodes");
                out.push(b'[');
            }
            is_first = false;
            members.write_start(&mut out);
        });
        out.push(b'}');
        out
    }

    fn members<'a>(&self, node: &'a Node, key: &'a str) -> NodeJson<'a> {
        NodeJson {
            key,
            value: node.value().map(|value| &**value),
            is_directory: node.is_directory(),
            expiration: node.expiration,
            ttl: node.expiration.map_or(0, |time| time.ttl(self.now)),
            modified_index: node.modified_index,
            created_index: node.created_index,
        }
    }
}
