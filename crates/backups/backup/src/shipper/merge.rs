//! Replaces the small segments of a run by large ones, so that a week has about a thousand.
//!
//! The guarantee: a segment is deleted only after the target has taken the one that replaces it.

use std::collections::VecDeque;
use std::time::Duration;

use crate::store::Sealed;
use crate::{Error, SegmentName, Store};

/// The most memory for the compressed segments that wait for their merge.
const MAX_FRAME_BYTES: usize = 4 << 20;
/// The longest time in a merged segment. Pruning takes a much longer one for a pause of the run.
const MAX_TIME: Duration = Duration::from_secs(1800);
/// The number of deletions in one step, which the next upload has to wait for.
const DELETIONS_PER_STEP: usize = 32;

/// The way in which the segments of a run are merged.
#[derive(Debug, Clone, Copy)]
pub struct Merging {
    /// The most segments in a merged one.
    pub max_count: usize,
    /// Whether segments wait for their merge in windows, outside of the run's directory.
    pub uses_windows: bool,
    /// Whether they are deleted after it.
    pub deletes: bool,
}

#[derive(Debug)]
pub(super) struct Merger {
    merging: Merging,
    /// The most bytes of entries in a merged segment.
    max_content_bytes: usize,
    /// The segments since the last merge.
    names: Vec<SegmentName>,
    frames: Vec<u8>,
    content_bytes: usize,
    /// A merged segment that waits for its upload, and the segments in it.
    unsent: Option<(SegmentName, Sealed, Vec<SegmentName>)>,
    /// The objects that are still to be deleted, the oldest first. Readers rely on that order.
    replaced: VecDeque<String>,
}

impl Merger {
    pub(super) fn new(merging: Merging, max_content_bytes: usize) -> Self {
        let (names, frames, content_bytes, unsent, replaced) = Default::default();
        Self { merging, max_content_bytes, names, frames, content_bytes, unsent, replaced }
    }

    /// Adds the next segment with its compressed content, and returns its final name. If it does
    /// not fit to the earlier ones, their merge must be uploaded before it.
    pub(super) fn add(
        &mut self,
        store: &Store,
        mut name: SegmentName,
        frame: &[u8],
        content_bytes: usize,
    ) -> SegmentName {
        let has_room = |merger: &Self| {
            merger.names.len() < merger.merging.max_count
                && merger.frames.len() + frame.len() <= MAX_FRAME_BYTES
                && merger.content_bytes + content_bytes <= merger.max_content_bytes
                && merger
                    .names
                    .first()
                    .is_none_or(|first| name.end.time.minus(MAX_TIME) <= first.end.time)
        };
        if !has_room(self) {
            self.merge(store);
        }
        if has_room(self) {
            let first = self.names.first().unwrap_or(&name).sequence;
            name.window = self.merging.uses_windows.then_some(first);
            self.names.push(name);
            self.frames.extend(frame);
            self.content_bytes += content_bytes;
        }
        name
    }

    fn merge(&mut self, store: &Store) {
        assert!(self.unsent.is_none(), "a merged segment is uploaded before the next segment");
        let (names, frames) = (std::mem::take(&mut self.names), std::mem::take(&mut self.frames));
        self.content_bytes = 0;
        let (Some(&first), Some(last)) = (names.first(), names.last()) else { return };
        let merged = SegmentName { sequence: last.sequence, end: last.end, window: None, ..first };
        if merged != first {
            self.unsent = Some((merged, store.seal_frames(merged.to_string(), frames), names));
        }
    }

    /// Uploads the merged segment that waits, and returns its name.
    pub(super) fn upload(&mut self, store: &Store) -> Result<Option<SegmentName>, Error> {
        self.unsent.iter().try_for_each(|(_, sealed, _)| store.put(sealed))?;
        let Some((merged, _, names)) = self.unsent.take() else { return Ok(None) };
        if self.merging.deletes {
            self.replaced.extend(names.iter().map(ToString::to_string));
        }
        Ok(Some(merged))
    }

    /// Deletes some of the replaced segments. After an error, the others are left to a prune.
    pub(super) fn delete_some(&mut self, store: &Store) {
        let names = self.replaced.drain(..self.replaced.len().min(DELETIONS_PER_STEP)).collect();
        if store.delete(&[names], &|_| {}).is_err() {
            self.replaced.clear();
        }
    }
}
