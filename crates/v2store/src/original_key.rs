//! Keys that are not UTF-8.
//!
//! The tree has U+FFFD for their invalid bytes, as etcd's snapshots do. So `m\xfcller` and
//! `m\xf6ller` name the same node. That node records the original key, and a member refuses to
//! propose a write for the other one. The record never changes the result of a log entry, because
//! etcd and earlier versions of pintle do not keep it.

use std::sync::Arc;

use proto::etcdserverpb::Request;

use crate::node::{Node, directory_mut, find};
use crate::path::split;
use crate::walk::{Scope, walk};
use crate::{Error, ErrorCode, Reader};

/// The node that a write with a key that is not UTF-8 would change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteTarget {
    /// It was written with the same key, or gets a unique name.
    Own,
    /// It does not exist, or its original key is unknown.
    Unclaimed,
}

impl Reader {
    /// Checks a write whose key is not UTF-8. Fails if it would replace or delete another key.
    pub fn check_original_key(&self, write: &Request) -> Result<WriteTarget, Error> {
        if write.method() == "POST" {
            return Ok(WriteTarget::Own);
        }
        let path = String::from_utf8_lossy(write.path());
        let Ok(target) = find(&self.root, &path) else { return Ok(WriteTarget::Unclaimed) };
        let key = write.path().escape_ascii().to_string();
        let is_covered = |other: &str| {
            other.strip_prefix(&key).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        // The removal of a directory, and its TTL, also affect the nodes below.
        let mut has_other_key = false;
        walk(target, &path, Scope::ALL, |_, node, _| {
            has_other_key |= node.original_key.as_ref().is_some_and(|other| !is_covered(other));
        });
        if has_other_key {
            let cause = "the key is not UTF-8 and would overwrite another one that differs only \
                         in its invalid bytes; convert it to UTF-8";
            return Err(Error::in_request(ErrorCode::InvalidField, cause));
        }
        Ok(if target.original_key.is_some() { WriteTarget::Own } else { WriteTarget::Unclaimed })
    }
}

/// Records the key of a successful write in the node at `path`, unless the write has deleted it.
pub(crate) fn record(root: &mut Arc<Node>, path: &str, write: &Request) {
    let (parent, name) = split(path);
    let Some(node) = directory_mut(root, parent, 0).and_then(|it| it.get_mut(name)) else { return };
    let key = write.path().escape_ascii();
    let key = if write.method() == "POST" { format!("{key}/{name}") } else { key.to_string() };
    node.original_key = Some(Arc::new(key));
}
