//! Comparison of two stores, of which one is said to be a later state of the other.

use crate::record::RecordKey;
use crate::{Error, Reader, Revision};

/// The largest number of records that are compared in one place.
const SAMPLE_RECORDS: usize = 1000;

impl Reader {
    /// Returns a revision that shows that `later` has not developed from this store: it lacks the
    /// revision, or has another change there. Neither store may be written meanwhile; compactions
    /// may run.
    ///
    /// `None` is no proof of the opposite. Only records that `later` has not compacted are
    /// compared, and at most 1000 records or 4 MiB in each of three places: the oldest ones, those
    /// of the last 1000 revisions of this store, and those of its last revision.
    pub fn find_difference(&self, later: &Self) -> Result<Option<i64>, Error> {
        let last = self.current_revision();
        if later.current_revision() < last {
            return Ok(Some(later.current_revision() + 1));
        }
        for first in [0, (last + 1 - SAMPLE_RECORDS as i64).max(0), last] {
            let from = RecordKey::put(Revision::new(first, 0));
            for (key, value) in later.backend().scan(from, last, SAMPLE_RECORDS)?.records {
                let revision = key.revision.main;
                let is_equal = match self.backend().scan(key, revision, 1)?.records.first() {
                    Some((own_key, own_value)) if *own_key == key => *own_value == value,
                    _ => revision <= self.compact_revision(),
                };
                if !is_equal {
                    return Ok(Some(revision));
                }
            }
        }
        Ok(None)
    }
}
