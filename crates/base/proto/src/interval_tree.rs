//! An interval tree: finds all key intervals that contain a key.
//!
//! It is an AVL tree in an arena, ordered by (start, end). Each node also stores the furthest end
//! in its subtree, so a search skips subtrees that end before the key. Equal intervals share a
//! node. Clients choose the intervals, so the tree must be strictly balanced; otherwise they could
//! make it degenerate into a list.

use std::cmp::Ordering;

use bytes::Bytes;

const NIL: u32 = u32::MAX;

/// The end of an interval. The variants are in ascending order: an open end is after all others.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum End {
    /// The interval ends before this key.
    Before(Bytes),
    /// The interval has no end.
    Open,
}

impl End {
    /// Returns true if `key` is before this end.
    pub fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < end.as_ref(),
            Self::Open => true,
        }
    }
}

/// The keys from `start` to `end`. Intervals are ordered by start, then by end.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyInterval {
    /// The first key.
    pub start: Bytes,
    /// The end.
    pub end: End,
}

impl KeyInterval {
    /// Converts `key` and `range_end` of a request. Returns `None` if the range is empty.
    pub fn of_request(start: Bytes, range_end: Bytes) -> Option<Self> {
        let end = match &range_end[..] {
            [] => End::Before([&start[..], &[0]].concat().into()),
            [0] => End::Open,
            _ => End::Before(range_end),
        };
        end.is_after(&start).then_some(Self { start, end })
    }
}

#[derive(Debug)]
struct Node<V> {
    interval: KeyInterval,
    values: Vec<V>,
    left: u32,
    right: u32,
    height: u8,
    /// The node with the furthest end in this subtree.
    furthest: u32,
}

/// A map from key intervals to values.
#[derive(Debug)]
pub struct IntervalTree<V = u32> {
    nodes: Vec<Node<V>>,
    free: Vec<u32>,
    root: u32,
}

impl<V> Default for IntervalTree<V> {
    fn default() -> Self {
        Self { nodes: Vec::new(), free: Vec::new(), root: NIL }
    }
}

impl<V: Clone> IntervalTree<V> {
    /// Inserts `value` at `interval`. Returns its position among the values of that interval.
    pub fn insert(&mut self, interval: &KeyInterval, value: V) -> u32 {
        if let Some(node) = self.find(interval) {
            let values = &mut self.node_mut(node).values;
            values.push(value);
            return to_u32(values.len() - 1);
        }
        let new_node = self.allocate(interval.clone(), value);
        self.root = self.insert_below(self.root, new_node);
        0
    }

    /// Removes the value at position `at` of `interval`. The last value of the interval moves to
    /// this position; it is returned if there is one.
    pub fn remove(&mut self, interval: &KeyInterval, at: u32) -> Option<V> {
        let node = self.find(interval).expect("removed values were inserted before");
        let values = &mut self.node_mut(node).values;
        values.swap_remove(at as usize);
        if let Some(moved) = values.get(at as usize) {
            return Some(moved.clone());
        }
        if values.is_empty() {
            self.root = self.remove_below(self.root, node);
            self.node_mut(node).interval = KeyInterval { start: Bytes::new(), end: End::Open };
            self.free.push(node);
        }
        None
    }

    /// Passes every value whose interval contains `key` to `visit`, in the order of the intervals.
    pub fn stab(&self, key: &[u8], visit: &mut impl FnMut(V)) {
        self.visit_below(self.root, key, &|start| start <= key, visit);
    }

    /// Passes every value whose interval shares a key with this one to `visit`.
    pub fn visit_overlapping(&self, interval: &KeyInterval, visit: &mut impl FnMut(V)) {
        self.visit_below(self.root, &interval.start, &|start| interval.end.is_after(start), visit);
    }

    /// Returns whether it has no values.
    pub fn is_empty(&self) -> bool {
        self.root == NIL
    }

    /// Visits the intervals that end after the key `first`, and whose start `is_before_end`.
    fn visit_below(
        &self,
        at: u32,
        first: &[u8],
        is_before_end: &impl Fn(&[u8]) -> bool,
        visit: &mut impl FnMut(V),
    ) {
        if at == NIL || !self.furthest_end(at).is_after(first) {
            return;
        }
        let node = self.node(at);
        self.visit_below(node.left, first, is_before_end, visit);
        if !is_before_end(&node.interval.start) {
            return;
        }
        if node.interval.end.is_after(first) {
            node.values.iter().cloned().for_each(&mut *visit);
        }
        self.visit_below(node.right, first, is_before_end, visit);
    }

    fn find(&self, interval: &KeyInterval) -> Option<u32> {
        let mut at = self.root;
        while at != NIL {
            let node = self.node(at);
            at = match interval.cmp(&node.interval) {
                Ordering::Less => node.left,
                Ordering::Greater => node.right,
                Ordering::Equal => return Some(at),
            };
        }
        None
    }

    fn allocate(&mut self, interval: KeyInterval, value: V) -> u32 {
        let reused = self.free.pop();
        let at = reused.unwrap_or(to_u32(self.nodes.len()));
        let node =
            Node { interval, values: vec![value], left: NIL, right: NIL, height: 1, furthest: at };
        match reused {
            Some(at) => *self.node_mut(at) = node,
            None => self.nodes.push(node),
        }
        at
    }

    /// Inserts `new_node` as a leaf of the subtree at `at`. Returns the new root of the subtree.
    fn insert_below(&mut self, at: u32, new_node: u32) -> u32 {
        if at == NIL {
            return new_node;
        }
        if self.node(new_node).interval < self.node(at).interval {
            let left = self.insert_below(self.node(at).left, new_node);
            self.node_mut(at).left = left;
        } else {
            let right = self.insert_below(self.node(at).right, new_node);
            self.node_mut(at).right = right;
        }
        self.balance(at)
    }

    /// Removes the node `removed` from the subtree at `at`. Returns the new root of the subtree.
    fn remove_below(&mut self, at: u32, removed: u32) -> u32 {
        if at == removed {
            return self.join_children(removed);
        }
        if self.node(removed).interval < self.node(at).interval {
            let left = self.remove_below(self.node(at).left, removed);
            self.node_mut(at).left = left;
        } else {
            let right = self.remove_below(self.node(at).right, removed);
            self.node_mut(at).right = right;
        }
        self.balance(at)
    }

    /// Joins the two subtrees of `removed` and returns the root. Its successor takes its place.
    fn join_children(&mut self, removed: u32) -> u32 {
        let (left, right) = (self.node(removed).left, self.node(removed).right);
        if left == NIL {
            return right;
        }
        if right == NIL {
            return left;
        }
        let (rest, first) = self.take_first(right);
        let successor = self.node_mut(first);
        successor.left = left;
        successor.right = rest;
        self.balance(first)
    }

    /// Removes the first node of the subtree at `at`. Returns the new root of the subtree, and the
    /// node.
    fn take_first(&mut self, at: u32) -> (u32, u32) {
        let left = self.node(at).left;
        if left == NIL {
            return (self.node(at).right, at);
        }
        let (rest, first) = self.take_first(left);
        self.node_mut(at).left = rest;
        (self.balance(at), first)
    }

    /// Updates height and furthest end of `at` and rebalances it. Its children must be correct.
    /// Returns the new root of the subtree.
    fn balance(&mut self, at: u32) -> u32 {
        let (left, right) = (self.node(at).left, self.node(at).right);
        let (left_height, right_height) = (self.height(left), self.height(right));
        if left_height > right_height + 1 {
            if self.height(self.node(left).left) < self.height(self.node(left).right) {
                let pivot = self.rotate_left(left);
                self.node_mut(at).left = pivot;
            }
            return self.rotate_right(at);
        }
        if right_height > left_height + 1 {
            if self.height(self.node(right).right) < self.height(self.node(right).left) {
                let pivot = self.rotate_right(right);
                self.node_mut(at).right = pivot;
            }
            return self.rotate_left(at);
        }
        self.update_summary(at);
        at
    }

    fn rotate_left(&mut self, at: u32) -> u32 {
        let up = self.node(at).right;
        let middle = self.node(up).left;
        self.node_mut(at).right = middle;
        self.node_mut(up).left = at;
        self.update_summary(at);
        self.update_summary(up);
        up
    }

    fn rotate_right(&mut self, at: u32) -> u32 {
        let up = self.node(at).left;
        let middle = self.node(up).right;
        self.node_mut(at).left = middle;
        self.node_mut(up).right = at;
        self.update_summary(at);
        self.update_summary(up);
        up
    }

    fn update_summary(&mut self, at: u32) {
        let (left, right) = (self.node(at).left, self.node(at).right);
        let height = self.height(left).max(self.height(right)) + 1;
        let mut furthest = at;
        for child in [left, right] {
            if child != NIL && *self.furthest_end(child) > self.node(furthest).interval.end {
                furthest = self.node(child).furthest;
            }
        }
        let node = self.node_mut(at);
        node.height = height;
        node.furthest = furthest;
    }

    fn furthest_end(&self, at: u32) -> &End {
        &self.node(self.node(at).furthest).interval.end
    }

    fn height(&self, at: u32) -> u8 {
        if at == NIL { 0 } else { self.node(at).height }
    }

    fn node(&self, at: u32) -> &Node<V> {
        &self.nodes[at as usize]
    }

    fn node_mut(&mut self, at: u32) -> &mut Node<V> {
        &mut self.nodes[at as usize]
    }
}

/// Converts an index to the type stored in the arena.
pub fn to_u32(index: usize) -> u32 {
    u32::try_from(index).expect("there are fewer than 2^32 watchers")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interval(start: &str, end: &str) -> KeyInterval {
        let end = if end.is_empty() {
            End::Open
        } else {
            End::Before(Bytes::copy_from_slice(end.as_bytes()))
        };
        KeyInterval { start: Bytes::copy_from_slice(start.as_bytes()), end }
    }

    fn number_interval(start: u32, end: u32) -> KeyInterval {
        interval(&format!("{start:06}"), &format!("{end:06}"))
    }

    fn stab(tree: &IntervalTree, key: &str) -> Vec<u32> {
        let mut found = Vec::new();
        tree.stab(key.as_bytes(), &mut |value| found.push(value));
        found
    }

    /// Checks order, balance, heights and furthest ends of a subtree. Appends its intervals in
    /// order and returns its height.
    fn check(tree: &IntervalTree, at: u32, out: &mut Vec<KeyInterval>) -> u8 {
        if at == NIL {
            return 0;
        }
        let node = tree.node(at);
        let first = out.len();
        let left = check(tree, node.left, out);
        out.push(node.interval.clone());
        let right = check(tree, node.right, out);
        assert!(left.abs_diff(right) <= 1, "not balanced at {:?}", node.interval);
        assert_eq!(node.height, left.max(right) + 1);
        let furthest = out[first..].iter().map(|interval| &interval.end).max();
        assert_eq!(Some(tree.furthest_end(at)), furthest);
        assert!(out.is_sorted());
        assert!(!node.values.is_empty());
        node.height
    }

    fn intervals(tree: &IntervalTree) -> Vec<KeyInterval> {
        let mut out = Vec::new();
        check(tree, tree.root, &mut out);
        out
    }

    #[test]
    fn stab_finds_every_interval_that_contains_the_key() {
        let mut tree = IntervalTree::default();
        for (value, (start, end)) in
            [("0", "1"), ("0", "2"), ("5", "6"), ("6", "8"), ("0", "3")].into_iter().enumerate()
        {
            tree.insert(&interval(start, end), to_u32(value));
        }
        assert_eq!(tree.furthest_end(tree.root), &interval("6", "8").end);
        assert_eq!(stab(&tree, "0"), [0, 1, 4]);
        assert_eq!(stab(&tree, "1"), [1, 4]);
        assert_eq!(stab(&tree, "2"), [4]);
        assert_eq!(stab(&tree, "3"), [0; 0]);
        assert_eq!(stab(&tree, "5"), [2]);
        assert_eq!(stab(&tree, "55"), [2]);
        assert_eq!(stab(&tree, "6"), [3]);
        assert_eq!(stab(&tree, "8"), [0; 0]);
    }

    #[test]
    fn an_interval_is_half_open() {
        let mut tree = IntervalTree::default();
        tree.insert(&interval("1", "3"), 7);
        let held = ["0", "1", "11", "2", "3"].map(|key| !stab(&tree, key).is_empty());
        assert_eq!(held, [false, true, true, true, false]);
    }

    #[test]
    fn an_open_end_is_after_every_key() {
        let mut tree = IntervalTree::default();
        tree.insert(&interval("8", ""), 1);
        tree.insert(&interval("\u{0}", ""), 2);
        assert_eq!(stab(&tree, "9"), [2, 1]);
        assert_eq!(stab(&tree, "7"), [2]);
        assert_eq!(stab(&tree, "\u{10ffff}\u{10ffff}"), [2, 1]);
    }

    #[test]
    fn ascending_inserts_keep_the_tree_balanced() {
        let mut tree = IntervalTree::default();
        for value in 0..1000 {
            tree.insert(&number_interval(value, value + 1), value);
        }
        assert_eq!(intervals(&tree).len(), 1000);
        assert!(tree.node(tree.root).height <= 14, "height {}", tree.node(tree.root).height);
        for value in 0..1000 {
            assert_eq!(tree.remove(&number_interval(value, value + 1), 0), None);
        }
        assert!(tree.is_empty());
    }

    #[test]
    fn a_search_compares_only_the_intervals_on_its_path() {
        let mut tree = IntervalTree::default();
        (0..1000).for_each(|value| _ = tree.insert(&number_interval(value, value + 1), value));
        let wanted = number_interval(500, 503);
        let (comparisons, mut found) = (std::cell::Cell::new(0), Vec::new());
        let is_before_end = |start: &[u8]| {
            comparisons.update(|count| count + 1);
            wanted.end.is_after(start)
        };
        tree.visit_below(tree.root, &wanted.start, &is_before_end, &mut |value| found.push(value));
        assert_eq!(found, [500, 501, 502]);
        assert!(comparisons.get() <= 2 * usize::from(tree.height(tree.root)), "{comparisons:?}");
    }

    #[test]
    fn removing_inner_nodes_keeps_order_and_furthest_ends() {
        let starts = [510, 82, 830, 11, 383, 647, 899, 261, 410, 514, 815, 888, 972, 238, 292, 953];
        let mut tree = IntervalTree::default();
        for start in starts {
            tree.insert(&number_interval(start, start + 1), start);
        }
        let mut left: Vec<u32> = starts.to_vec();
        left.sort_unstable();
        for removed in [514, 11, 510, 830, 383] {
            tree.remove(&number_interval(removed, removed + 1), 0);
            left.retain(|start| *start != removed);
            let expected: Vec<_> = left.iter().map(|at| number_interval(*at, at + 1)).collect();
            assert_eq!(intervals(&tree), expected);
            assert_eq!(stab(&tree, &format!("{removed:06}")), [0; 0]);
        }
    }

    #[test]
    fn equal_intervals_share_a_node() {
        let mut tree = IntervalTree::default();
        let shared = interval("a", "b");
        assert_eq!([1, 2, 3].map(|value| tree.insert(&shared, value)), [0, 1, 2]);
        assert_eq!(
            tree.insert(&interval("a", "c"), 4),
            0,
            "a different end makes a different interval"
        );
        assert_eq!(tree.remove(&shared, 0), Some(3));
        assert_eq!(stab(&tree, "a"), [3, 2, 4]);
        assert_eq!(tree.remove(&shared, 1), None);
        assert_eq!(tree.remove(&shared, 0), None);
        assert_eq!(stab(&tree, "a"), [4]);
    }

    #[test]
    fn equals_a_list_after_random_changes() {
        let mut random = 0x9e37_79b9_u64;
        let mut next = move |below: u64| {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            u32::try_from(random % below).expect("the number fits into u32")
        };
        let mut tree = IntervalTree::default();
        let mut list: Vec<(KeyInterval, u32)> = Vec::new();
        for step in 0..4000_u32 {
            if list.is_empty() || next(100) < 55 {
                let start = next(120);
                let end = start + 1 + next(40);
                let interval = if next(10) == 0 {
                    KeyInterval { end: End::Open, ..number_interval(start, end) }
                } else {
                    number_interval(start, end)
                };
                tree.insert(&interval, step);
                list.push((interval, step));
            } else {
                let (interval, value) = list.swap_remove(next(list.len() as u64) as usize);
                let node = tree.find(&interval).expect("the interval was inserted");
                let at = tree.node(node).values.iter().position(|own| *own == value);
                tree.remove(&interval, to_u32(at.expect("the value was inserted")));
            }
            if step % 64 == 0 {
                intervals(&tree);
            }
            let key = format!("{:06}", next(170));
            let mut found = stab(&tree, &key);
            found.sort_unstable();
            let mut expected: Vec<u32> = list
                .iter()
                .filter(|(interval, _)| {
                    interval.start <= key.as_bytes() && interval.end.is_after(key.as_bytes())
                })
                .map(|(_, value)| *value)
                .collect();
            expected.sort_unstable();
            assert_eq!(found, expected, "at {key}");
        }
    }
}
