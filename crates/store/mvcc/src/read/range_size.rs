//! Estimates of the size of a range, so that a caller can wait for memory before it reads.

use std::ops::{Add, ControlFlow};

use super::{Range, Reader};
use crate::index::{SCAN_CHUNK, ScanRange, StateAt};

/// The number of keys from whose sizes that of a longer range is extrapolated.
const SAMPLE_KEYS: usize = 128;
/// The assumed size of a row if the first keys have none.
const UNKNOWN_ROW_BYTES: usize = 4 << 10;

/// The rows that a range reads, including those that it drops after sorting or filtering.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RangeSize {
    /// The number of rows.
    pub rows: usize,
    /// Their encoded size.
    pub bytes: usize,
    /// The part of `bytes` that needs memory of its own. Other rows share that of the index.
    pub copied_bytes: usize,
}

impl Add for RangeSize {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            rows: self.rows.saturating_add(other.rows),
            bytes: self.bytes.saturating_add(other.bytes),
            copied_bytes: self.copied_bytes.saturating_add(other.copied_bytes),
        }
    }
}

impl RangeSize {
    fn of_row(state: StateAt<'_>, with_value: bool) -> Self {
        let is_shared = matches!(
            (state, with_value),
            (StateAt::Cached(_), true) | (StateAt::ValueEvicted(..), false)
        );
        let bytes = state.encoded_len(with_value);
        Self { rows: 1, bytes, copied_bytes: if is_shared { 0 } else { bytes } }
    }
}

impl Reader {
    /// Estimates the size of a range from its first keys and the number of the others. Reads only
    /// the index. A range that cannot be read has the size zero.
    pub fn estimate_size(&self, request: &Range) -> RangeSize {
        let Some((sample, rows)) = self.sample(request) else { return RangeSize::default() };
        let extrapolate = |bytes: usize| match sample.rows {
            0 => rows.saturating_mul(UNKNOWN_ROW_BYTES),
            sampled => bytes.saturating_mul(rows) / sampled,
        };
        let RangeSize { bytes, copied_bytes, .. } = sample;
        RangeSize { rows, bytes: extrapolate(bytes), copied_bytes: extrapolate(copied_bytes) }
    }

    /// Returns the first rows of a range, and the number of all.
    fn sample(&self, request: &Range) -> Option<(RangeSize, usize)> {
        if request.count_only || request.keys.is_empty() {
            return None;
        }
        let index = self.shared.index();
        let current = self.current_revision();
        let revision = self.shared.resolve_revision(request.revision, current).ok()?;
        let (range, wanted) = (ScanRange::from(&request.keys), request.rows_to_fetch());
        let (mut sample, mut keys) = (RangeSize::default(), 0);
        let flow = index.visit_in(request.direction(), &range, revision, &mut |entry| {
            if let Some(state) = entry.at(revision) {
                sample = sample + RangeSize::of_row(state, !request.needs_no_values());
            }
            keys += 1;
            match keys < SAMPLE_KEYS && sample.rows < wanted {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        });
        let mut rows = sample.rows;
        if flow.is_break() && rows < wanted {
            // Only the keys of the current revision are counted without visiting them.
            rows = index.count(&range, current, SCAN_CHUNK).count.clamp(rows, wanted);
        }
        Some((sample, rows))
    }
}
