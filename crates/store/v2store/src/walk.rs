//! Traversal of a tree without recursion, because a path may have thousands of elements.

use crate::node::Node;

/// Nodes to visit below the first one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scope {
    /// 1 for the children only.
    pub(crate) max_depth: usize,
    pub(crate) includes_hidden: bool,
}

impl Scope {
    pub(crate) const ALL: Self = Self { max_depth: usize::MAX, includes_hidden: true };
}

/// The reason of a call: a node is visited before and after its children.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Visit {
    Before,
    After,
}

/// Calls `visit` with `root` and the nodes below, ordered by name. `path` is the path of `root`.
pub(crate) fn walk(
    root: &Node,
    path: &str,
    scope: Scope,
    mut visit: impl FnMut(Visit, &Node, &str),
) {
    let mut path = path.to_owned();
    visit(Visit::Before, root, &path);
    // The current node and its ancestors. The numbers are the lengths of their parents' paths.
    let mut open = vec![(root, root.children(), 0)];
    loop {
        let depth = open.len();
        let Some((node, children, parent_len)) = open.last_mut() else { return };
        let is_included = |child: &&Node| scope.includes_hidden || !child.is_hidden();
        let child = if depth <= scope.max_depth { children.find(is_included) } else { None };
        if let Some(child) = child {
            let len = path.len();
            if !path.ends_with('/') {
                path.push('/');
            }
            path.push_str(&child.name);
            visit(Visit::Before, child, &path);
            open.push((child, child.children(), len));
        } else {
            visit(Visit::After, node, &path);
            path.truncate(*parent_len);
            open.pop();
        }
    }
}
