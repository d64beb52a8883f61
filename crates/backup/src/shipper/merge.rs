//! Replaces the small segments of a run by large ones, so that a week has about a thousand.
//!
//! The guarantee: a segment is deleted only after the target has taken the one that replaces it. A
//! failure only leaves more objects, so it does not count as a failed upload.

use std::time::Duration;

use crate::{SegmentName, Store};

/// The most memory for the compressed segments that wait for their merge.
const MAX_FRAME_BYTES: usize = 4 << 20;
/// The longest time in a merged segment. Pruning takes a much longer one for a pause of the run.
const MAX_TIME: Duration = Duration::from_secs(1800);
/// The number of deletions in one step, which the next upload has to wait for.
const DELETIONS_PER_STEP: usize = 32;

/// A compressed segment.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) name: SegmentName,
    pub(super) bytes: Vec<u8>,
    pub(super) content_bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Merger {
    /// The most segments in a merged one, and the most bytes of their entries.
    max_count: usize,
    max_content_bytes: usize,
    /// The uploaded segments since the last merge.
    names: Vec<SegmentName>,
    frames: Vec<u8>,
    content_bytes: usize,
    /// The objects that are still to be deleted.
    replaced: Vec<String>,
}

impl Merger {
    pub(super) fn new(max_count: usize, max_content_bytes: usize) -> Self {
        Self { max_count, max_content_bytes, ..Self::default() }
    }

    /// Adds a segment that the target has taken. Uploads the earlier ones as one if it does not fit
    /// to them, and returns the name of that.
    pub(super) fn add(&mut self, store: &Store, frame: Frame) -> Option<SegmentName> {
        let merged = if self.has_room_for(&frame) { None } else { self.upload(store) };
        if self.has_room_for(&frame) {
            self.names.push(frame.name);
            self.frames.extend(frame.bytes);
            self.content_bytes += frame.content_bytes;
        }
        merged
    }

    fn has_room_for(&self, Frame { name, bytes, content_bytes }: &Frame) -> bool {
        self.names.len() < self.max_count
            && self.frames.len() + bytes.len() <= MAX_FRAME_BYTES
            && self.content_bytes + content_bytes <= self.max_content_bytes
            && self.names.first().is_none_or(|it| name.end.time.minus(MAX_TIME) <= it.end.time)
    }

    fn upload(&mut self, store: &Store) -> Option<SegmentName> {
        let (names, frames) = (std::mem::take(&mut self.names), std::mem::take(&mut self.frames));
        self.content_bytes = 0;
        let [first, .., last] = names[..] else { return None };
        let merged = SegmentName { sequence: last.sequence, end: last.end, ..first };
        store.put(&store.seal_frames(merged.to_string(), frames)).ok()?;
        self.replaced.extend(names.iter().map(ToString::to_string));
        Some(merged)
    }

    /// Deletes some of the replaced segments. After an error, the others are left to a prune.
    pub(super) fn delete_some(&mut self, store: &Store) {
        let names = self.replaced.split_off(self.replaced.len().saturating_sub(DELETIONS_PER_STEP));
        if store.delete(&[names], &|_| {}).is_err() {
            self.replaced.clear();
        }
    }
}
