use std::sync::Arc;

use crate::directory::{Children, Directory};
use crate::path::elements;
use crate::{ErrorCode, UnixTime};

/// A file or directory. Its path follows from its ancestors. Trees share nodes: a change copies the
/// node and its ancestors if another tree, such as a snapshot, uses them too.
#[derive(Debug, Clone)]
pub(crate) struct Node {
    /// The last element of the path, empty for the root.
    pub(crate) name: Box<str>,
    /// The name as it was first written, with escapes such as `\xfc`, if it has U+FFFD. That is
    /// rare, so the field has the size of one pointer.
    pub(crate) original_name: Option<Arc<String>>,
    pub(crate) created_index: u64,
    pub(crate) modified_index: u64,
    /// `None` if the node is permanent.
    pub(crate) expiration: Option<UnixTime>,
    pub(crate) content: Content,
}

#[derive(Debug, Clone)]
pub(crate) enum Content {
    File(Arc<str>),
    Directory(Directory),
}

/// A path that does not exist.
#[derive(Debug)]
pub(crate) struct Missing<'p> {
    /// [`ErrorCode::KeyNotFound`], or [`ErrorCode::NotADirectory`] if there is a file in the way.
    pub(crate) code: ErrorCode,
    /// The first missing path, or the path of the file.
    pub(crate) path: &'p str,
}

impl Node {
    /// Creates a permanent directory.
    pub(crate) fn directory(name: &str, index: u64) -> Self {
        Self {
            name: name.into(),
            original_name: None,
            created_index: index,
            modified_index: index,
            expiration: None,
            content: Content::Directory(Directory::default()),
        }
    }

    pub(crate) fn is_directory(&self) -> bool {
        matches!(self.content, Content::Directory(_))
    }

    /// Returns true if listings and recursive watchers skip the node.
    pub(crate) fn is_hidden(&self) -> bool {
        self.name.starts_with('_')
    }

    /// Returns the value of a file.
    pub(crate) fn value(&self) -> Option<&Arc<str>> {
        match &self.content {
            Content::File(value) => Some(value),
            Content::Directory(_) => None,
        }
    }

    /// Returns the children, ordered by name. A file has none.
    pub(crate) fn children(&self) -> Children<'_> {
        match &self.content {
            Content::File(_) => Children::default(),
            Content::Directory(directory) => directory.children(),
        }
    }
}

/// Finds the node at a path that is relative to `root` and begins with `/`.
pub(crate) fn find<'n, 'p>(
    root: &'n Arc<Node>,
    path: &'p str,
) -> Result<&'n Arc<Node>, Missing<'p>> {
    let mut node = root;
    let mut node_path = "/";
    for (name, path) in elements(path) {
        let Content::Directory(directory) = &node.content else {
            return Err(Missing { code: ErrorCode::NotADirectory, path: node_path });
        };
        node = directory.get(name).ok_or(Missing { code: ErrorCode::KeyNotFound, path })?;
        node_path = path;
    }
    Ok(node)
}

/// Returns the directory at `path` for changes. Creates missing ones with the given index. Returns
/// `None` if there is a file in the way.
pub(crate) fn directory_mut<'n>(
    root: &'n mut Arc<Node>,
    path: &str,
    index: u64,
) -> Option<&'n mut Directory> {
    let mut node = Arc::make_mut(root);
    for (name, _) in elements(path) {
        let Content::Directory(directory) = &mut node.content else { return None };
        if directory.get(name).is_none() {
            directory.insert(Arc::new(Node::directory(name, index)));
        }
        node = directory.get_mut(name)?;
    }
    match &mut node.content {
        Content::File(_) => None,
        Content::Directory(directory) => Some(directory),
    }
}
