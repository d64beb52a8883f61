//! The space that keys use.

use std::iter::Sum;
use std::ops::{Add, AddAssign};

/// The number and the size of some keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// The number of keys that exist now.
    pub keys: u64,
    /// The size of these keys and their values.
    pub bytes: u64,
    /// The size of the replaced and deleted versions that are not compacted yet, each with
    /// [`Usage::VERSION_BYTES`]. A deletion is a version without a value.
    pub history_bytes: u64,
}

impl Usage {
    /// About the space that a version takes in the db file beside its key and value. Without it,
    /// a history of many small versions would seem to take little space.
    pub const VERSION_BYTES: u64 = 64;

    /// Returns the size with the history.
    pub fn total_bytes(self) -> u64 {
        self.bytes + self.history_bytes
    }

    /// Subtracts each measure, down to zero.
    pub fn saturating_sub(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    /// Returns the higher value of each measure.
    pub fn max(self, other: Self) -> Self {
        self.combine(other, u64::max)
    }

    fn combine(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            keys: combine(self.keys, other.keys),
            bytes: combine(self.bytes, other.bytes),
            history_bytes: combine(self.history_bytes, other.history_bytes),
        }
    }
}

impl Add for Usage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Sum for Usage {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Add::add)
    }
}

/// The sum of all increases of the usage since a store was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Growth {
    pub(crate) since_revision: i64,
    pub(crate) sum: Usage,
}

impl Growth {
    /// Returns the most by which any range has grown since an earlier value. Returns `None` if a
    /// snapshot has replaced the store in between.
    pub fn since(self, earlier: Self) -> Option<Usage> {
        (self.since_revision == earlier.since_revision)
            .then(|| self.sum.saturating_sub(earlier.sum))
    }
}
