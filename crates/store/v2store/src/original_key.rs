//! Keys that are not UTF-8.
//!
//! The tree has U+FFFD for their invalid bytes, as etcd's snapshots do. So `m\xfcller`, `m\xf6ller`
//! and `m\u{fffd}ller` name the same node. That file or directory records its original name, and a
//! member refuses to propose a write with another one. The record never changes the result of a log
//! entry, because etcd and earlier versions of pintle do not keep it.
//!
//! Their snapshots lack the original names, so the next write to such a key succeeds and determines
//! its name. The check also misses a write that a member of etcd accepts, and two first writes at
//! different members at the same time. The log warns in all these cases.

use std::sync::Arc;

use pintle_proto::etcdserverpb::Request;

use crate::node::{Content, Node};
use crate::{Error, ErrorCode, Reader};

/// The nodes with ambiguous names on the path of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteTarget {
    /// All are those that the write means.
    Own,
    /// One does not exist.
    New,
    /// One exists, but its original name is unknown.
    Unknown,
}

/// Returns whether other keys are stored under the same name as this one.
pub fn is_ambiguous_key(key: &[u8]) -> bool {
    !key.is_ascii() && String::from_utf8_lossy(key).contains(char::REPLACEMENT_CHARACTER)
}

fn names(write: &Request) -> impl Iterator<Item = &[u8]> {
    write.path().split(|byte| *byte == b'/').filter(|name| !name.is_empty())
}

/// Returns the names in the path of a write, each with its node if that exists.
fn nodes<'a>(
    root: &'a Node,
    write: &'a Request,
) -> impl Iterator<Item = (&'a [u8], Option<&'a Node>)> {
    let mut node = Some(root);
    names(write).map(move |name| {
        node = node.and_then(|parent| match &parent.content {
            Content::Directory(it) => it.get(&String::from_utf8_lossy(name)).map(Arc::as_ref),
            Content::File(_) => None,
        });
        (name, node)
    })
}

/// Returns whether a write can only succeed on an existing node.
fn needs_existing_node(write: &Request) -> bool {
    let has_condition = write.prev_index() != 0 || !write.prev_value().is_empty();
    match write.method() {
        "PUT" => write.prev_exist.unwrap_or(has_condition || write.refresh()),
        method => method == "DELETE",
    }
}

impl Reader {
    /// Fails if the key of a write, or a directory above it, would be taken for another one.
    /// Deletions and updates may use the names that listings show.
    pub fn check_original_key(&self, write: &Request) -> Result<WriteTarget, Error> {
        let mut target = WriteTarget::Own;
        for (name, node) in nodes(&self.root, write).filter(|(name, _)| is_ambiguous_key(name)) {
            if str::from_utf8(name).is_ok() && needs_existing_node(write) {
                continue;
            }
            match node.map(|node| node.original_name.as_deref()) {
                Some(Some(original)) if *original != name.escape_ascii().to_string() => {
                    let cause = format!(
                        "the key would overwrite \"{original}\", since bytes that are not UTF-8 \
                         are stored as U+FFFD; use another name"
                    );
                    return Err(Error::in_request(ErrorCode::InvalidField, cause));
                }
                Some(None) => target = WriteTarget::Unknown,
                None if target == WriteTarget::Own => target = WriteTarget::New,
                _ => {}
            }
        }
        Ok(target)
    }
}

/// The original names that the nodes on the path of a write have after it.
pub(crate) struct OriginalNames(Vec<Option<Arc<String>>>);

impl OriginalNames {
    /// Reads the records before a write, which may replace a node. The first record of each stays.
    pub(crate) fn before(root: &Node, write: &Request) -> Option<Self> {
        if !is_ambiguous_key(write.path()) {
            return None;
        }
        let originals = nodes(root, write).map(|(name, node)| {
            let is_from_listing = str::from_utf8(name).is_ok() && needs_existing_node(write);
            let is_original = is_ambiguous_key(name) && !is_from_listing;
            let recorded = node.and_then(|node| node.original_name.clone());
            recorded.or_else(|| is_original.then(|| Arc::new(name.escape_ascii().to_string())))
        });
        Some(Self(originals.collect()))
    }

    /// Records the names after the write has succeeded.
    pub(crate) fn record(self, root: &mut Arc<Node>, write: &Request) {
        let mut node = Arc::make_mut(root);
        for (name, original) in names(write).zip(self.0) {
            let Content::Directory(directory) = &mut node.content else { return };
            let Some(child) = directory.get_mut(&String::from_utf8_lossy(name)) else { return };
            child.original_name = original;
            node = child;
        }
    }
}
