//! The children of a directory.

use std::mem;
use std::slice;
use std::sync::Arc;

use crate::node::{Content, Node};

/// The maximum number of nodes in a chunk.
const CHUNK_LEN: usize = 64;

type Chunk = Vec<Arc<Node>>;

/// Nodes ordered by name, in chunks. A copy shares the chunks, so copying 100,000 children takes
/// some 10 us. A change copies only its chunk.
#[derive(Debug, Clone, Default)]
pub(crate) struct Directory {
    /// No chunk is empty.
    chunks: Vec<Arc<Chunk>>,
}

impl Directory {
    pub(crate) fn children(&self) -> Children<'_> {
        Children { chunks: self.chunks.iter(), nodes: Default::default() }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Arc<Node>> {
        let chunk = self.chunks.get(self.find_chunk(name))?;
        chunk.get(find_node(chunk, name).ok()?)
    }

    /// Returns a child for changes.
    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut Node> {
        let at = self.find_chunk(name);
        let chunk = self.chunks.get_mut(at)?;
        let position = find_node(chunk, name).ok()?;
        Arc::make_mut(chunk).get_mut(position).map(Arc::make_mut)
    }

    /// Adds a node. It replaces one with the same name.
    pub(crate) fn insert(&mut self, node: Arc<Node>) {
        let at = self.find_chunk(&node.name);
        let Some(chunk) = self.chunks.get_mut(at) else {
            self.chunks.push(Arc::new(vec![node]));
            return;
        };
        match find_node(chunk, &node.name) {
            Ok(position) => {
                if let Some(old) = Arc::make_mut(chunk).get_mut(position) {
                    *old = node;
                }
            }
            Err(position) if chunk.len() < CHUNK_LEN => {
                Arc::make_mut(chunk).insert(position, node);
            }
            // Ascending names, as in queues, leave full chunks behind.
            Err(CHUNK_LEN) => self.chunks.insert(at + 1, Arc::new(vec![node])),
            Err(position) => {
                let lower = Arc::make_mut(chunk);
                let mut upper = lower.split_off(CHUNK_LEN / 2);
                match position.checked_sub(lower.len()) {
                    Some(position) => upper.insert(position, node),
                    None => lower.insert(position, node),
                }
                self.chunks.insert(at + 1, Arc::new(upper));
            }
        }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Arc<Node>> {
        let at = self.find_chunk(name);
        let next_len = self.chunks.get(at + 1).map_or(CHUNK_LEN, |next| next.len());
        let chunk = self.chunks.get_mut(at)?;
        let position = find_node(chunk, name).ok()?;
        let chunk = Arc::make_mut(chunk);
        let removed = chunk.remove(position);
        if chunk.is_empty() {
            self.chunks.remove(at);
        } else if chunk.len() + next_len <= CHUNK_LEN / 2 {
            let next = self.chunks.remove(at + 1);
            if let Some(chunk) = self.chunks.get_mut(at) {
                Arc::make_mut(chunk).extend(next.iter().cloned());
            }
        }
        Some(removed)
    }

    /// Returns the position of the only chunk that can contain the name.
    fn find_chunk(&self, name: &str) -> usize {
        let starts_before =
            |chunk: &Arc<Chunk>| chunk.first().is_some_and(|node| *node.name <= *name);
        self.chunks.partition_point(starts_before).saturating_sub(1)
    }
}

fn find_node(chunk: &Chunk, name: &str) -> Result<usize, usize> {
    chunk.binary_search_by(|node| (*node.name).cmp(name))
}

/// Drops the nodes below without recursion, because a path may have thousands of elements.
impl Drop for Directory {
    fn drop(&mut self) {
        let mut chunks = mem::take(&mut self.chunks);
        while let Some(chunk) = chunks.pop() {
            // Chunks and nodes that others use stay.
            for node in Arc::into_inner(chunk).into_iter().flatten() {
                if let Some(mut node) = Arc::into_inner(node)
                    && let Content::Directory(directory) = &mut node.content
                {
                    chunks.append(&mut directory.chunks);
                }
            }
        }
    }
}

/// An iterator over the children of a directory, ordered by name.
#[derive(Debug, Default)]
pub(crate) struct Children<'a> {
    chunks: slice::Iter<'a, Arc<Chunk>>,
    nodes: slice::Iter<'a, Arc<Node>>,
}

impl<'a> Iterator for Children<'a> {
    type Item = &'a Node;

    fn next(&mut self) -> Option<&'a Node> {
        loop {
            if let Some(node) = self.nodes.next() {
                return Some(node);
            }
            self.nodes = self.chunks.next()?.iter();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use pintle_env::Random;

    use super::*;

    fn names(directory: &Directory) -> Vec<String> {
        directory.children().map(|node| node.name.to_string()).collect()
    }

    #[test]
    fn children_are_ordered_and_copies_do_not_change() {
        let mut random = Random::new(1);
        let mut directory = Directory::default();
        let mut model = BTreeSet::new();
        let mut copies = Vec::new();
        for step in 0..20_000 {
            let name = random.below(2000).to_string();
            // Grows first, then shrinks.
            if random.chance(if step < 10_000 { 2 } else { 8 }, 10) {
                assert_eq!(directory.remove(&name).is_some(), model.remove(&name));
            } else {
                directory.insert(Arc::new(Node::directory(&name, step)));
                model.insert(name);
            }
            if step % 2000 == 0 {
                copies.push((directory.clone(), model.clone()));
            }
        }
        copies.push((directory, model));
        for (directory, model) in copies {
            assert_eq!(names(&directory), Vec::from_iter(model.iter().cloned()));
            assert!(model.iter().all(|name| directory.get(name).is_some()));
            assert!(directory.chunks.len() <= model.len() / 8 + 1);
        }
    }

    #[test]
    fn ascending_names_fill_their_chunks() {
        let mut directory = Directory::default();
        for index in 0..6400 {
            directory.insert(Arc::new(Node::directory(&format!("{index:020}"), index)));
        }
        assert_eq!(directory.chunks.len(), 100);
        for index in 0..6400 {
            assert!(directory.remove(&format!("{index:020}")).is_some());
        }
        assert!(directory.chunks.is_empty());
    }
}
