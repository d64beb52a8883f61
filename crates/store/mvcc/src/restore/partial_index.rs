//! The part of an index that is prepared while a db file arrives from another member.

use std::collections::HashMap;

use super::DecodedLeaf;
use crate::{Backend, Options};

/// The checksums and the decoded leaves of a db file, so that opening it reads little of it.
///
/// The records have no values. So nothing is prepared for a file whose values all fit into memory,
/// which is quick to read again.
#[derive(Debug, Default)]
pub struct PartialIndex {
    parser: pintle_bolt::ImageParser,
    /// By page id. Some are in free pages, and will not be used.
    leaves: HashMap<u64, DecodedLeaf>,
    bytes: usize,
    /// The limit of `bytes`. Records take several times the memory of the index if most are
    /// history. Further leaves are read from the file when it is opened.
    max_bytes: usize,
}

impl PartialIndex {
    /// Begins with a file that will be opened with these options.
    pub fn new(options: &Options) -> Self {
        let parser = pintle_bolt::ImageParser::new(options.value_budget_bytes as u64);
        Self { parser, max_bytes: options.open_buffer_bytes, ..Self::default() }
    }

    /// Takes the next bytes of the file.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.parser.feed(bytes, |leaf| {
            // The leaves of other buckets cannot be decoded.
            if self.bytes < self.max_bytes
                && let Ok(leaf) = DecodedLeaf::new(leaf, i64::MAX)
            {
                self.bytes += leaf.records.iter().map(|it| it.memory_bytes()).sum::<usize>();
                self.bytes += size_of::<DecodedLeaf>();
                self.leaves.insert(leaf.summary.extent.id, leaf);
            }
        });
    }

    /// Gives the checksums to the opened file, and returns the leaves by their page ids.
    pub(super) fn finish(self, backend: &Backend) -> HashMap<u64, DecodedLeaf> {
        if self.parser.finish(backend.db()) { self.leaves } else { HashMap::new() }
    }
}
