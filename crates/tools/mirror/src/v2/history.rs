//! The decision whether a tree comes from the history that was copied. Cluster ID and index cannot
//! tell: a wiped or restored cluster uses them again.
//!
//! The migration stops at these signs:
//!
//! - The cluster has another ID or a lower index, or a file lacks a change that was copied.
//! - A file is gone, and no event has deleted it.
//! - A file is gone, the server has dropped the events, and there is a further reason for doubt: an
//!   earlier run has found another history, an old file has no copy, no file is left, or no member
//!   of the source has kept running.

use super::names::examples;
use super::source::SourceTree;
use super::target::{Copies, KeyCopy, Position};

/// The current states of source and target.
pub(super) struct Evidence<'a> {
    pub(super) tree: &'a SourceTree,
    pub(super) copies: &'a Copies,
    /// The sorted paths of the files whose v3 keys have other values.
    pub(super) different: Vec<String>,
    pub(super) position: &'a Position,
}

impl<'a> Evidence<'a> {
    /// Returns the v3 keys that the migration has written.
    fn own_copies(&self) -> impl Iterator<Item = (&'a String, &'a KeyCopy)> + use<'a> {
        self.copies.iter().filter(|(_, copy)| copy.key_revision != 0 && !copy.is_foreign())
    }

    /// Returns a fact that is impossible in the copied history.
    pub(super) fn contradiction(&self) -> Option<String> {
        let Evidence { tree, position, .. } = self;
        if tree.cluster_id != position.cluster_id {
            let (id, copied) = (&tree.cluster_id, &position.cluster_id);
            return Some(format!("its ID is {id} instead of {copied}"));
        }
        let covered = position.index.unwrap_or(0);
        let newest = self.own_copies().map(|(_, copy)| copy.index).fold(covered, u64::max);
        if tree.index < newest {
            return Some(format!("its index is {}, but {newest} was copied", tree.index));
        }
        let (path, _) = self.own_copies().find(|(path, copy)| {
            let Some(file) = tree.files.get(*path) else { return false };
            // A refresh raises the index of a file without an event, but keeps its value.
            let differs = self.different.binary_search(path).is_ok();
            file.index < copy.index || (differs && file.index <= covered.max(copy.index))
        })?;
        Some(format!("{path} lacks a change that was copied"))
    }

    /// Returns the paths of the copies whose files are gone.
    pub(super) fn vanished(&self) -> Vec<&'a str> {
        let paths = self.own_copies().map(|(path, _)| path.as_str());
        paths.filter(|path| !self.tree.files.contains_key(*path)).collect()
    }

    /// Returns a reason not to delete the vanished copies, for which there are no events any more.
    /// `has_kept_running` is true if a member of the source has run since the position was stored.
    pub(super) fn doubt(&self, has_kept_running: bool) -> Option<String> {
        let Evidence { tree, copies, position, .. } = self;
        let covered = position.index.unwrap_or(0);
        let mut files = tree.files.iter();
        let skipped = files.find(|(path, it)| it.index <= covered && !copies.contains_key(*path));
        if position.diverged {
            Some("an earlier run has found that".to_owned())
        } else if let Some((path, _)) = skipped {
            Some(format!("the copied index {covered} did not have {path}"))
        } else if tree.files.is_empty() {
            Some(format!("it has none of the copied keys: {}", examples(&self.vanished())))
        } else if !has_kept_running {
            let paths = examples(&self.vanished());
            Some(format!(
                "it lacks {paths}, the events are gone, and all members may have restarted"
            ))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::source::SourceFile;
    use super::{Evidence, KeyCopy, Position, SourceTree};

    #[test]
    fn only_a_later_state_of_the_copied_tree_is_accepted() {
        // A position of version 0.
        let position = r#"{"cluster_id":"","directory":"/","index":10,"finished":false}"#;
        let position: Position = serde_json::from_str(position).expect("it is valid");
        let copy = |index| KeyCopy { key_revision: 2, record_revision: 2, index };
        let copies = [("/a".to_owned(), copy(5)), ("/b".to_owned(), copy(10))].into();
        // The index of the tree, its files, and whether `/a` has another value.
        for (case, index, files, differs, is_accepted) in [
            ("deleted", 20, &[("/a", 5)][..], false, true),
            ("refreshed", 20, &[("/a", 7)], false, true),
            ("written", 20, &[("/a", 11), ("/c", 12)], true, true),
            ("lower index", 9, &[("/a", 5)], false, false),
            ("older file", 20, &[("/a", 4)], false, false),
            ("same index", 20, &[("/a", 5)], true, false),
            ("skipped write", 20, &[("/a", 7)], true, false),
            ("skipped file", 20, &[("/a", 5), ("/c", 8)], false, false),
            ("only new files", 20, &[("/c", 12)], false, true),
            ("empty", 20, &[], false, false),
        ] {
            let file = |index| SourceFile { value: String::new(), index, ttl: None };
            let files = files.iter().map(|&(path, index)| (path.to_owned(), file(index))).collect();
            let tree = SourceTree { index, files, ..SourceTree::default() };
            let different = differs.then(|| "/a".to_owned()).into_iter().collect();
            let evidence =
                Evidence { tree: &tree, copies: &copies, different, position: &position };
            let reason = evidence.contradiction().or_else(|| evidence.doubt(true));
            assert!(evidence.doubt(false).is_some(), "{case}");
            assert_eq!(reason.is_none(), is_accepted, "{case}: {reason:?}");
        }
    }
}
