//! The key tree of the v2 API as a plain map from paths to nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use pintle_proto::etcdserverpb::Request;

use super::v2_event::{V2Answer, V2Error, V2Event, V2Node};

/// The nodes below `/1` by path.
type Nodes = BTreeMap<Arc<str>, Arc<V2Node>>;

const NOT_FOUND: u16 = 100;
const COMPARE_FAILED: u16 = 101;
const NOT_A_FILE: u16 = 102;
const NOT_A_DIRECTORY: u16 = 104;
const EXISTS: u16 = 105;
const NOT_EMPTY: u16 = 108;

/// A change of the tree.
#[derive(Debug, Clone)]
pub(crate) struct V2Change {
    pub(crate) event: V2Event,
    /// The paths of all nodes that were removed with a directory.
    pub(crate) removed: Vec<Arc<str>>,
}

/// A model of the key tree that handles one request at a time.
#[derive(Debug, Clone, Default)]
pub(crate) struct V2Store {
    pub(crate) index: u64,
    nodes: Nodes,
    /// The nodes from each index on.
    past: Vec<(u64, Nodes)>,
    pub(crate) changes: Vec<V2Change>,
    /// Set once the index was raised to a number that follows from the log.
    has_common_index: bool,
}

impl V2Store {
    /// Applies a request at an index of the log. Returns `None` if it has no reply.
    pub(crate) fn apply(
        &mut self,
        log_index: u64,
        raises_index: bool,
        request: &Request,
    ) -> Option<V2Answer> {
        let path = text(request.path());
        if request.method() == "SYNC" {
            self.expire(request.time());
            return None;
        }
        if raises_index && !self.has_common_index {
            self.has_common_index = true;
            self.index = self.index.max(log_index * 2);
        }
        let answer = match request.method() {
            "PUT" => self.put(&path, request),
            "POST" => self.create(&format!("{path}/{:020}", self.index + 1), request),
            "DELETE" => self.delete(&path, request),
            _ => return None,
        };
        Some(answer.map_err(|code| V2Error { code, index: self.index }))
    }

    /// Returns whether any node has a TTL.
    pub(crate) fn has_ttls(&self) -> bool {
        self.nodes.values().any(|node| node.expiration != 0)
    }

    /// Returns the reply to a read at an index of the store, without expirations, or the number of
    /// the error.
    pub(crate) fn read(&self, index: u64, path: &str, is_recursive: bool) -> Result<String, u16> {
        let at = self.past.partition_point(|(since, _)| *since <= index);
        let none = Nodes::new();
        let nodes = at.checked_sub(1).map_or(&none, |at| &self.past[at].1);
        let mut out = "{\"action\":\"get\",\"node\":".to_owned();
        let max_depth = if is_recursive { usize::MAX } else { 1 };
        if path == "/1" {
            write_directory(&mut out, nodes, path, max_depth);
            out.push('}');
        } else {
            write_node(&mut out, nodes, path, &*find(nodes, path)?, max_depth);
        }
        out.push('}');
        Ok(out)
    }

    fn put(&mut self, path: &str, request: &Request) -> Result<V2Event, u16> {
        let has_condition = request.prev_index() != 0 || !request.prev_value().is_empty();
        if request.prev_exist == Some(false) {
            return self.create(path, request);
        }
        if request.prev_exist == Some(true) || has_condition {
            return self.change(path, request, has_condition);
        }
        let old = match find(&self.nodes, path) {
            Ok(old) if old.is_directory => return Err(NOT_A_FILE),
            Ok(old) => Some(old),
            Err(NOT_FOUND) if !request.refresh() => None,
            Err(code) => return Err(code),
        };
        Ok(self.insert("set", path, request, old))
    }

    fn create(&mut self, path: &str, request: &Request) -> Result<V2Event, u16> {
        match find(&self.nodes, path) {
            Ok(_) => Err(EXISTS),
            Err(NOT_FOUND) => Ok(self.insert("create", path, request, None)),
            Err(code) => Err(code),
        }
    }

    /// Creates or replaces a node, and creates missing parents.
    fn insert(
        &mut self,
        action: &'static str,
        path: &str,
        request: &Request,
        old: Option<Arc<V2Node>>,
    ) -> V2Event {
        let index = self.index + 1;
        let directory = V2Node {
            value: None,
            is_directory: true,
            expiration: 0,
            modified_index: index,
            created_index: index,
        };
        for parent in parents(path) {
            self.nodes.entry(parent.into()).or_insert_with(|| Arc::new(directory.clone()));
        }
        let kept = old.as_ref().filter(|_| request.refresh()).and_then(|old| old.value.clone());
        let value = kept.unwrap_or_else(|| text(request.val()));
        let node = V2Node {
            value: (!request.dir()).then_some(value),
            is_directory: request.dir(),
            expiration: request.expiration(),
            ..directory
        };
        self.nodes.insert(path.into(), Arc::new(node.clone()));
        self.publish(action, path, node, old, request.refresh())
    }

    /// Updates an existing node, or compares and swaps it.
    fn change(
        &mut self,
        path: &str,
        request: &Request,
        has_condition: bool,
    ) -> Result<V2Event, u16> {
        let old = find(&self.nodes, path)?;
        if old.is_directory && (has_condition || !request.val().is_empty()) {
            return Err(NOT_A_FILE);
        }
        check_condition(&old, request)?;
        let mut node = V2Node {
            expiration: request.expiration(),
            modified_index: self.index + 1,
            ..(*old).clone()
        };
        if !old.is_directory && !request.refresh() {
            node.value = Some(text(request.val()));
        }
        // The tree keeps the modified index of a directory.
        let modified_index = if old.is_directory { old.modified_index } else { self.index + 1 };
        self.nodes.insert(path.into(), Arc::new(V2Node { modified_index, ..node.clone() }));
        let action = if has_condition { "compareAndSwap" } else { "update" };
        Ok(self.publish(action, path, node, Some(old), request.refresh()))
    }

    fn delete(&mut self, path: &str, request: &Request) -> Result<V2Event, u16> {
        let old = find(&self.nodes, path)?;
        if request.prev_index() != 0 || !request.prev_value().is_empty() {
            if old.is_directory {
                return Err(NOT_A_FILE);
            }
            check_condition(&old, request)?;
            return Ok(self.remove("compareAndDelete", path, old));
        }
        if old.is_directory && !request.recursive() {
            if !request.dir() {
                return Err(NOT_A_FILE);
            }
            if children(&self.nodes, path).next().is_some() {
                return Err(NOT_EMPTY);
            }
        }
        Ok(self.remove("delete", path, old))
    }

    fn expire(&mut self, until: i64) {
        let is_due = |node: &V2Node| node.expiration != 0 && node.expiration <= until;
        while let Some((path, node)) = self
            .nodes
            .iter()
            .filter(|(_, node)| is_due(node))
            .min_by_key(|(path, node)| (node.expiration, Arc::clone(path)))
            .map(|(path, node)| (Arc::clone(path), Arc::clone(node)))
        {
            self.remove("expire", &path, node);
        }
    }

    fn remove(&mut self, action: &'static str, path: &str, old: Arc<V2Node>) -> V2Event {
        let removed: Vec<Arc<str>> =
            below(&self.nodes, path).map(|(path, _)| path.clone()).collect();
        self.nodes.remove(path);
        for path in &removed {
            self.nodes.remove(path);
        }
        let modified_index = self.index + 1;
        let node = V2Node { value: None, expiration: 0, modified_index, ..(*old).clone() };
        let event = self.publish(action, path, node, Some(old), false);
        if let Some(change) = self.changes.last_mut() {
            change.removed = removed;
        }
        event
    }

    fn publish(
        &mut self,
        action: &'static str,
        path: &str,
        node: V2Node,
        old: Option<Arc<V2Node>>,
        is_refresh: bool,
    ) -> V2Event {
        self.index = node.modified_index;
        let prev_node = old.map(|old| (*old).clone());
        let event = V2Event { action, key: path.to_owned(), node, prev_node, is_refresh };
        self.changes.push(V2Change { event: event.clone(), removed: Vec::new() });
        self.past.push((self.index, self.nodes.clone()));
        event
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the parents of a path below `/1`, from the top.
fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').skip(2).map(|(at, _)| &path[..at])
}

fn find(nodes: &Nodes, path: &str) -> Result<Arc<V2Node>, u16> {
    for parent in parents(path) {
        if !nodes.get(parent).ok_or(NOT_FOUND)?.is_directory {
            return Err(NOT_A_DIRECTORY);
        }
    }
    nodes.get(path).cloned().ok_or(NOT_FOUND)
}

fn check_condition(node: &V2Node, request: &Request) -> Result<(), u16> {
    let value = text(request.prev_value());
    let holds = (value.is_empty() || node.value.as_ref() == Some(&value))
        && (request.prev_index() == 0 || request.prev_index() == node.modified_index);
    if holds { Ok(()) } else { Err(COMPARE_FAILED) }
}

/// Returns all nodes below a directory.
fn below<'a>(
    nodes: &'a Nodes,
    path: &str,
) -> impl Iterator<Item = (&'a Arc<str>, &'a Arc<V2Node>)> {
    let start = format!("{path}/");
    let first: Arc<str> = start.as_str().into();
    nodes.range(first..).take_while(move |(path, _)| path.starts_with(&start))
}

fn children<'a>(
    nodes: &'a Nodes,
    path: &str,
) -> impl Iterator<Item = (&'a Arc<str>, &'a Arc<V2Node>)> {
    let start = path.len() + 1;
    below(nodes, path).filter(move |(path, _)| !path[start..].contains('/'))
}

/// Appends a node as in a reply, with the nodes below it up to a depth.
fn write_node(out: &mut String, nodes: &Nodes, path: &str, node: &V2Node, max_depth: usize) {
    match &node.value {
        Some(value) => {
            out.push_str(&format!("{{\"key\":\"{}\",\"value\":\"{value}\"", &path[2..]));
        }
        None => write_directory(out, nodes, path, max_depth),
    }
    let (modified, created) = (node.modified_index, node.created_index);
    out.push_str(&format!(",\"modifiedIndex\":{modified},\"createdIndex\":{created}}}"));
}

/// Appends a directory without its indexes.
fn write_directory(out: &mut String, nodes: &Nodes, path: &str, max_depth: usize) {
    out.push('{');
    if path != "/1" {
        out.push_str(&format!("\"key\":\"{}\",", &path[2..]));
    }
    out.push_str("\"dir\":true");
    if max_depth == 0 {
        return;
    }
    let mut separator = ",\"nodes\":[";
    for (path, node) in children(nodes, path) {
        out.push_str(separator);
        write_node(out, nodes, path, node, max_depth - 1);
        separator = ",";
    }
    if separator == "," {
        out.push(']');
    }
}
