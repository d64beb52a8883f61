//! The space that prefixes use. It follows from the summaries in the index, without reading keys.
//!
//! A directory is a prefix that ends with a slash.

use std::cmp::Reverse;
use std::collections::VecDeque;

use bytes::Bytes;
use pintle_proto::prefix_end;

use super::Reader;
use crate::index::ScanRange;
use crate::{Growth, KeyRange, Usage};

/// The number of directories that one listing examines. That takes some tenths of a second.
pub const MAX_DIRECTORIES: usize = 100_000;
/// Directories with longer names are not listed, because each row has a copy of its name.
const MAX_LISTED_BYTES: usize = 1024;

impl Reader {
    /// Returns the space that the keys of a range use now.
    pub fn usage(&self, range: &KeyRange) -> Usage {
        self.shared.index().usage(&ScanRange::from(range))
    }

    /// Returns the space that the keys with a prefix use now.
    pub fn usage_of_prefix(&self, prefix: &Bytes) -> Usage {
        // A restored store may have a record with an empty key, which no client sees.
        let (key, end) = pintle_proto::key_range::with_prefix(prefix.clone());
        self.usage(&KeyRange::new(key, end))
    }

    /// Returns the growth of the whole store, which limits that of each prefix.
    pub fn growth(&self) -> Growth {
        self.shared.index().growth
    }

    /// Returns the directories with one more slash than a prefix, in their order. Those that have
    /// only history are included.
    pub fn directories(&self, prefix: &[u8]) -> impl Iterator<Item = Bytes> {
        let (mut from, end) = (Bytes::copy_from_slice(prefix), prefix_end(prefix));
        std::iter::from_fn(move || {
            let rest = ScanRange::from(&KeyRange::new(from.clone(), end.clone()));
            let directory = self.shared.index().find_directory(&rest, prefix)?;
            from = prefix_end(&directory);
            Some(directory)
        })
    }

    /// Returns the directories up to `depth` levels below a prefix, the largest first. It examines
    /// at most [`MAX_DIRECTORIES`], those of the upper levels first.
    pub fn largest_directories(&self, prefix: &Bytes, depth: u64) -> Vec<(Bytes, Usage)> {
        let (mut found, mut parents) = (Vec::new(), VecDeque::from([(prefix.clone(), depth)]));
        while let Some((parent, depth @ 1..)) = parents.pop_front() {
            let listed = self.directories(&parent).filter(|it| it.len() <= MAX_LISTED_BYTES);
            for directory in listed.take(MAX_DIRECTORIES - found.len()) {
                // `/` below the empty prefix is no level, and neither is `/app/` below `/app`.
                if directory.len() == prefix.len() + 1 {
                    parents.push_front((directory, depth));
                } else {
                    found.push((directory.clone(), self.usage_of_prefix(&directory)));
                    parents.push_back((directory, depth - 1));
                }
            }
        }
        found.sort_by_key(|(_, usage)| Reverse(usage.total_bytes()));
        found
    }
}
