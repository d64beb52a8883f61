//! The sizes of transactions, and of pages of keys.

/// Upper limit of the data in a transaction, if it has several keys. etcd's limit is 1.5 MiB.
pub(crate) const TRANSACTION_BYTES: usize = 1 << 20;
/// Size of a page above which the next one has fewer keys.
const PAGE_BYTES: usize = 4 << 20;

/// The number of keys in the next request with values.
#[derive(Debug)]
pub(crate) struct PageLimit {
    pub(crate) keys: i64,
    pub(crate) max_keys: i64,
}

impl PageLimit {
    /// Adapts the limit to the size of the last page.
    pub(crate) fn adapt(&mut self, page_bytes: usize) {
        let keys = if page_bytes > PAGE_BYTES { self.keys / 2 } else { self.keys * 2 };
        self.keys = keys.clamp(1, self.max_keys);
    }
}
