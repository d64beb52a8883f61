//! A B+tree of key entries in which each child has a summary.
//!
//! ```text
//!                 inner: separators  "c"  "m"
//!                        child       child       child        summary of each child:
//!                      live 40     live 52     live 7           existing keys, compactable keys,
//!                      last 90     last 12     last 88          last creation or deletion of a key
//!                        |           |           |
//!                      leaf        leaf        leaf           entries in key order
//! ```
//!
//! With the summaries the current keys of a range are counted without visiting them. A count at an
//! older revision r visits only subtrees in which a key was created or deleted after r; most writes
//! do neither. A compaction skips subtrees in which there is nothing to drop.

use std::ops::{AddAssign, SubAssign};

use bytes::Bytes;

use super::abbreviated_keys::AbbreviatedKeys;
use super::key_entry::{Change, KeyEntry};
use crate::Usage;

/// The maximum number of entries in a leaf.
pub(super) const LEAF_MAX: usize = 64;
/// The maximum number of children of an inner node.
pub(super) const INNER_MAX: usize = 64;
/// The capacity of a leaf grows by this many entries at a time, to waste little memory.
pub(super) const LEAF_GROWTH: usize = 8;

/// Totals of a subtree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Summary {
    /// The number of keys that exist now.
    pub(super) live: usize,
    /// The size of these keys with their values, and that of all other changes.
    bytes: u64,
    history_bytes: u64,
    /// The most slashes in a key, so that a search for directories skips plain keys.
    pub(super) max_slashes: usize,
    /// The number of keys that have older changes or are deleted.
    pub(super) compactable: usize,
    /// The size of the cached values in bytes.
    pub(super) cached_value_bytes: usize,
    /// An upper bound: no key of the subtree was created or deleted after this main revision.
    pub(super) last_create_or_delete: i64,
}

impl Summary {
    pub(super) fn usage(&self) -> Usage {
        Usage { keys: self.live as u64, bytes: self.bytes, history_bytes: self.history_bytes }
    }

    /// It has no `max_slashes`, because reading the key would miss the CPU's cache.
    fn of(entry: &KeyEntry) -> Self {
        let Usage { bytes, history_bytes, .. } = entry.usage();
        Self {
            bytes,
            history_bytes,
            max_slashes: 0,
            live: usize::from(entry.is_live()),
            compactable: usize::from(entry.is_compactable()),
            cached_value_bytes: entry.cached_value_bytes(),
            last_create_or_delete: 0,
        }
    }
}

impl AddAssign for Summary {
    fn add_assign(&mut self, other: Self) {
        self.live += other.live;
        self.bytes += other.bytes;
        self.history_bytes += other.history_bytes;
        self.max_slashes = self.max_slashes.max(other.max_slashes);
        self.compactable += other.compactable;
        self.cached_value_bytes += other.cached_value_bytes;
        self.last_create_or_delete = self.last_create_or_delete.max(other.last_create_or_delete);
    }
}

impl SubAssign for Summary {
    /// `last_create_or_delete` is unchanged: a bound that is too high makes reads slower but not
    /// wrong.
    fn sub_assign(&mut self, other: Self) {
        self.live -= other.live;
        self.bytes -= other.bytes;
        self.history_bytes -= other.history_bytes;
        self.compactable -= other.compactable;
        self.cached_value_bytes -= other.cached_value_bytes;
    }
}

#[derive(Debug)]
pub(super) enum Node {
    Leaf(Leaf),
    Inner(Box<Inner>),
}

#[derive(Debug, Default)]
pub(super) struct Leaf {
    pub(super) entries: Vec<KeyEntry>,
    max_slashes: usize,
    abbreviated_keys: AbbreviatedKeys,
}

/// `separators[i]` is greater than every key of `children[i]`, and at most the first key of
/// `children[i + 1]`.
#[derive(Debug)]
pub(super) struct Inner {
    pub(super) separators: Vec<Box<[u8]>>,
    abbreviated_keys: AbbreviatedKeys,
    pub(super) children: Vec<Child>,
}

#[derive(Debug)]
pub(super) struct Child {
    pub(super) summary: Summary,
    pub(super) node: Node,
}

/// The right half of a node that was split.
struct Split {
    separator: Box<[u8]>,
    right: Child,
}

/// The effect of a change on the summary and structure of a subtree.
#[derive(Default)]
struct ChangeEffect {
    before: Summary,
    after: Summary,
    split: Option<Split>,
}

impl Child {
    pub(super) fn empty() -> Self {
        Self { summary: Summary::default(), node: Node::Leaf(Leaf::default()) }
    }

    fn new(node: Node) -> Self {
        Self { summary: node.summarize(), node }
    }

    /// Creates a leaf from sorted entries.
    pub(super) fn leaf(entries: Vec<KeyEntry>) -> Self {
        let last_create_or_delete = entries.iter().map(KeyEntry::last_create_or_delete).max();
        let mut leaf = Self::new(Node::Leaf(Leaf::new(entries)));
        leaf.summary.last_create_or_delete = last_create_or_delete.unwrap_or(0);
        leaf
    }

    /// Creates a tree from its leaves, with a separator between each two of them.
    pub(super) fn from_leaves(leaves: Vec<Self>, separators: Vec<Box<[u8]>>) -> Self {
        let (mut children, mut separators) = (leaves, separators);
        while children.len() > 1 {
            let mut parents = Vec::with_capacity(children.len().div_ceil(INNER_MAX));
            let mut between_parents = Vec::with_capacity(parents.capacity());
            let (mut rest, mut rest_separators) = (children.into_iter(), separators.into_iter());
            while rest.len() > 0 {
                let group: Vec<Self> = rest.by_ref().take(INNER_MAX).collect();
                let inside = rest_separators.by_ref().take(group.len() - 1).collect();
                parents.push(Self::new(Node::Inner(Box::new(Inner::new(inside, group)))));
                between_parents.extend(rest_separators.next());
            }
            (children, separators) = (parents, between_parents);
        }
        children.pop().unwrap_or_else(Self::empty)
    }

    /// Recomputes the summary from the node. Entries do not store when their key was created or
    /// deleted, so a leaf keeps that bound.
    pub(super) fn recompute_summary(&mut self) {
        let last_create_or_delete = self.summary.last_create_or_delete;
        self.summary = self.node.summarize();
        if matches!(self.node, Node::Leaf(_)) {
            self.summary.last_create_or_delete = last_create_or_delete;
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&KeyEntry> {
        let mut node = &self.node;
        loop {
            match node {
                Node::Leaf(leaf) => return leaf.find(key).ok().map(|at| &leaf.entries[at]),
                Node::Inner(inner) => node = &inner.children[inner.child_of(key)].node,
            }
        }
    }

    /// Passes the entry of a key to `update`. If that returns a change, it becomes the newest
    /// state.
    pub(super) fn change(
        &mut self,
        key: &[u8],
        update: impl FnOnce(Option<&KeyEntry>) -> Option<(Bytes, Change)>,
    ) {
        if let Some(Split { separator, right }) = self.change_in_subtree(key, update).split {
            let left = std::mem::replace(self, Self::empty());
            let inner = Inner::new(vec![separator], vec![left, right]);
            *self = Self::new(Node::Inner(Box::new(inner)));
        }
    }

    /// Passes the entry of a key to `restore`, which may only bring its value back into memory.
    /// Returns the bytes that this has added.
    pub(super) fn restore_value(
        &mut self,
        key: &[u8],
        restore: impl FnOnce(&mut KeyEntry),
    ) -> usize {
        let added = match &mut self.node {
            Node::Leaf(leaf) => leaf.find(key).map_or(0, |at| {
                let before = leaf.entries[at].cached_value_bytes();
                restore(&mut leaf.entries[at]);
                leaf.entries[at].cached_value_bytes() - before
            }),
            Node::Inner(inner) => {
                let at = inner.child_of(key);
                inner.children[at].restore_value(key, restore)
            }
        };
        self.summary.cached_value_bytes += added;
        added
    }

    fn change_in_subtree(
        &mut self,
        key: &[u8],
        update: impl FnOnce(Option<&KeyEntry>) -> Option<(Bytes, Change)>,
    ) -> ChangeEffect {
        let mut effect = match &mut self.node {
            Node::Leaf(leaf) => leaf.change(key, update),
            Node::Inner(inner) => {
                let at = inner.child_of(key);
                let mut effect = inner.children[at].change_in_subtree(key, update);
                effect.split = effect.split.and_then(|split| inner.insert_split(at, split));
                effect
            }
        };
        self.summary += effect.after;
        self.summary -= effect.before;
        if let Some(split) = &mut effect.split {
            if matches!(self.node, Node::Leaf(_)) {
                split.right.summary.last_create_or_delete = self.summary.last_create_or_delete;
            }
            self.recompute_summary();
        }
        effect
    }
}

impl Node {
    pub(super) fn summarize(&self) -> Summary {
        let mut sum = Summary::default();
        match self {
            Self::Leaf(leaf) => {
                leaf.entries.iter().for_each(|entry| sum += Summary::of(entry));
                sum.max_slashes = leaf.max_slashes;
            }
            Self::Inner(inner) => inner.children.iter().for_each(|child| sum += child.summary),
        }
        sum
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.entries.len(),
            Self::Inner(inner) => inner.children.len(),
        }
    }

    const fn max_len(&self) -> usize {
        match self {
            Self::Leaf(_) => LEAF_MAX,
            Self::Inner(_) => INNER_MAX,
        }
    }
}

impl Inner {
    fn new(separators: Vec<Box<[u8]>>, children: Vec<Child>) -> Self {
        let mut inner = Self { separators, abbreviated_keys: AbbreviatedKeys::default(), children };
        inner.rebuild_abbreviated_keys();
        inner
    }

    fn rebuild_abbreviated_keys(&mut self) {
        self.abbreviated_keys =
            AbbreviatedKeys::of(self.separators.iter().map(|separator| separator.as_ref()));
    }

    /// Returns the only child that can contain the key.
    pub(super) fn child_of(&self, key: &[u8]) -> usize {
        match self.abbreviated_keys.find(key, |at| &self.separators[at]) {
            Ok(at) => at + 1,
            Err(at) => at,
        }
    }

    /// Returns the last child that can contain a key less than this one.
    pub(super) fn last_child_before(&self, key: &[u8]) -> usize {
        self.abbreviated_keys.find(key, |at| &self.separators[at]).unwrap_or_else(|at| at)
    }

    /// Inserts the right half of child `at`. Splits this node if it gets too many children.
    fn insert_split(&mut self, at: usize, split: Split) -> Option<Split> {
        let has_same_prefix = self.abbreviated_keys.insert(at, &split.separator);
        self.separators.insert(at, split.separator);
        self.children.insert(at + 1, split.right);
        if !has_same_prefix {
            self.rebuild_abbreviated_keys();
        }
        if self.children.len() <= INNER_MAX {
            return None;
        }
        // If keys arrive in ascending order, the left half does not change any more, so it is left
        // full.
        let keep = if at + 2 == self.children.len() { INNER_MAX } else { INNER_MAX / 2 };
        let children = self.children.split_off(keep);
        let separators = self.separators.split_off(keep);
        let separator = self.separators.pop().expect("there is one separator per remaining child");
        self.children.shrink_to_fit();
        self.separators.shrink_to_fit();
        self.rebuild_abbreviated_keys();
        let right = Inner::new(separators, children);
        Some(Split { separator, right: Child::new(Node::Inner(Box::new(right))) })
    }

    /// Removes empty children and merges small ones with a neighbour.
    pub(super) fn merge_small_children(&mut self) {
        let before = self.children.len();
        let mut at = 0;
        while at < self.children.len() {
            if self.children[at].node.len() == 0 {
                self.children.remove(at);
                if !self.separators.is_empty() {
                    self.separators.remove(at.saturating_sub(1));
                }
            } else if at > 0 && self.can_merge_with_next(at - 1) {
                self.merge_with_next(at - 1);
            } else {
                at += 1;
            }
        }
        if self.children.len() < before {
            self.rebuild_abbreviated_keys();
        }
    }

    fn can_merge_with_next(&self, at: usize) -> bool {
        let (left, right) = (&self.children[at].node, &self.children[at + 1].node);
        let max = left.max_len();
        left.len().min(right.len()) < max / 4 && left.len() + right.len() <= max / 4 * 3
    }

    fn merge_with_next(&mut self, at: usize) {
        let right = self.children.remove(at + 1);
        let separator = self.separators.remove(at);
        let left = &mut self.children[at];
        left.summary += right.summary;
        match (&mut left.node, right.node) {
            (Node::Leaf(left), Node::Leaf(right)) => {
                left.entries.reserve_exact(right.entries.len());
                left.entries.extend(right.entries);
                left.rebuild_abbreviated_keys();
            }
            (Node::Inner(left), Node::Inner(right)) => {
                left.separators.push(separator);
                left.separators.extend(right.separators);
                left.children.extend(right.children);
                left.rebuild_abbreviated_keys();
            }
            _ => unreachable!("all leaves have the same depth"),
        }
    }
}

impl Leaf {
    fn new(entries: Vec<KeyEntry>) -> Self {
        let mut leaf = Self { entries, ..Self::default() };
        leaf.rebuild_abbreviated_keys();
        leaf
    }

    /// Also counts their slashes.
    pub(super) fn rebuild_abbreviated_keys(&mut self) {
        self.abbreviated_keys = AbbreviatedKeys::of(self.entries.iter().map(KeyEntry::key));
        self.max_slashes = self.entries.iter().map(|it| count_slashes(it.key())).max().unwrap_or(0);
    }

    /// Returns the position of a key, or the position at which it would be inserted.
    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.abbreviated_keys.find(key, |at| self.entries[at].key())
    }

    fn change(
        &mut self,
        key: &[u8],
        update: impl FnOnce(Option<&KeyEntry>) -> Option<(Bytes, Change)>,
    ) -> ChangeEffect {
        let mut effect = ChangeEffect::default();
        match self.find(key) {
            Ok(at) => {
                let entry = &mut self.entries[at];
                let Some((newest, change)) = update(Some(entry)) else { return effect };
                debug_assert_eq!(crate::kv::canonical_key(&newest), key);
                effect.before = Summary::of(entry);
                entry.add_change(newest, change);
                effect.after = Summary::of(entry);
                if effect.before.live != effect.after.live {
                    effect.after.last_create_or_delete = change.main();
                }
            }
            Err(at) => {
                let Some((newest, change)) = update(None) else { return effect };
                debug_assert_eq!(crate::kv::canonical_key(&newest), key);
                let entry = KeyEntry::new(newest, change);
                effect.after =
                    Summary { last_create_or_delete: change.main(), ..Summary::of(&entry) };
                self.max_slashes = self.max_slashes.max(count_slashes(key));
                effect.after.max_slashes = self.max_slashes;
                self.insert(at, entry);
                effect.split = (self.entries.len() > LEAF_MAX).then(|| self.split(at));
            }
        }
        effect
    }

    fn insert(&mut self, at: usize, entry: KeyEntry) {
        let has_same_prefix = self.abbreviated_keys.insert(at, entry.key());
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(LEAF_GROWTH);
        }
        self.entries.insert(at, entry);
        if !has_same_prefix {
            self.rebuild_abbreviated_keys();
        }
    }

    fn split(&mut self, inserted: usize) -> Split {
        let ascending = inserted + 1 == self.entries.len();
        let right = self.entries.split_off(if ascending { LEAF_MAX } else { LEAF_MAX / 2 });
        self.entries.shrink_to_fit();
        self.rebuild_abbreviated_keys();
        let separator = shortest_between(
            self.entries.last().expect("each half of a full leaf has entries").key(),
            right.first().expect("each half of a full leaf has entries").key(),
        );
        Split { separator, right: Child::new(Node::Leaf(Leaf::new(right))) }
    }
}

pub(super) fn count_slashes(key: &[u8]) -> usize {
    key.iter().filter(|byte| **byte == b'/').count()
}

/// Returns the shortest prefix of `right` that is greater than `left`.
pub(super) fn shortest_between(left: &[u8], right: &[u8]) -> Box<[u8]> {
    let same = left.iter().zip(right).take_while(|(left, right)| left == right).count();
    right[..same + 1].into()
}
