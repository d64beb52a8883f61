use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use crate::UnixTime;
use crate::node::Node;
use crate::path::limits_below;
use crate::walk::{Scope, Visit, walk};

/// The nodes with a TTL.
///
/// Nodes that expire at the same time are ordered by path, so that all members remove them in the
/// same order, also those that have started from a snapshot.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    by_time: BTreeSet<(UnixTime, Arc<str>)>,
    by_path: BTreeMap<Arc<str>, UnixTime>,
}

impl Expiry {
    /// Collects the nodes with a TTL from a tree.
    pub(crate) fn of_tree(root: &Node) -> Self {
        let mut expiry = Self::default();
        walk(root, "/", Scope::ALL, |visit, node, path| {
            if let (Visit::Before, Some(_)) = (visit, node.expiration) {
                expiry.set(&Arc::from(path), node.expiration);
            }
        });
        expiry
    }

    /// Sets the expiration of a node. `None` makes it permanent.
    pub(crate) fn set(&mut self, path: &Arc<str>, expiration: Option<UnixTime>) {
        self.remove(path);
        if let Some(time) = expiration {
            self.by_time.insert((time, Arc::clone(path)));
            self.by_path.insert(Arc::clone(path), time);
        }
    }

    /// Forgets the nodes below a removed directory.
    pub(crate) fn remove_below(&mut self, path: &str) {
        let (first, end) = limits_below(path);
        let limits = [first, end].map(|limit| Bound::Excluded(Arc::<str>::from(limit)));
        for (path, time) in self.by_path.extract_if(<(_, _)>::from(limits), |_, _| true) {
            self.by_time.remove(&(time, path));
        }
    }

    /// Returns the node that expires next.
    pub(crate) fn first(&self) -> Option<&(UnixTime, Arc<str>)> {
        self.by_time.first()
    }

    /// Returns the expirations up to `now`, in their order.
    pub(crate) fn overdue(&self, now: UnixTime) -> impl Iterator<Item = UnixTime> {
        self.by_time.iter().map(|(time, _)| *time).take_while(move |time| *time <= now)
    }

    fn remove(&mut self, path: &Arc<str>) {
        if let Some(time) = self.by_path.remove(path) {
            self.by_time.remove(&(time, Arc::clone(path)));
        }
    }
}
