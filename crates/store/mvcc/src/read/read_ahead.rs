//! The memory in which large reads load many rows of the db file together.
//!
//! Keys that are neighbours were written at different times, so each row of a list is in another
//! leaf. Only a large batch has many rows of the same leaf, which is then read once for all. The
//! guarantee: all reads together use at most the budget for this, and none waits for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The size with which a row counts at least, because of the lists that have it.
pub(super) const MIN_ROW_BYTES: usize = 256;

/// The memory that is free.
#[derive(Debug)]
pub(crate) struct ReadAheadBudget(Arc<AtomicUsize>);

/// A part of the budget, which returns to it when this is dropped.
#[derive(Debug)]
pub(super) struct ReadAhead {
    free: Arc<AtomicUsize>,
    bytes: usize,
}

impl ReadAheadBudget {
    pub(crate) fn new(bytes: usize) -> Self {
        Self(Arc::new(bytes.into()))
    }

    /// Takes the memory for rows of this size, or all that is free.
    pub(super) fn take(&self, row_bytes: usize) -> ReadAhead {
        let wanted = row_bytes.saturating_add(row_bytes / 2);
        let before =
            self.0.update(Ordering::Relaxed, Ordering::Relaxed, |it| it.saturating_sub(wanted));
        ReadAhead { free: Arc::clone(&self.0), bytes: before.min(wanted) }
    }
}

impl ReadAhead {
    /// Returns the size of the rows that fit. A third of the memory is for the lists of them.
    pub(super) fn row_bytes(&self) -> usize {
        self.bytes - self.bytes / 3
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        self.free.fetch_add(self.bytes, Ordering::Relaxed);
    }
}
