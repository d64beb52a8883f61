//! The revisions of the target that tell copies from the keys of other clients.
//!
//! If other clients have written under the prefix more than 63 times, some copies may not be
//! recognized. The mirror leaves such keys alone, and prints their number.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use pintle_client::{ClusterClient, Error, Options, Watcher};
use pintle_proto::mvccpb::event::EventType;
use serde::{Deserialize, Serialize, Serializer};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::target::is_position;

/// Upper limits of ranges in the stored position, and in memory, where gaps wait for a
/// [`GapWatch`]. The shortest ranges are forgotten, so that their copies count as keys of others.
const MAX_STORED_RANGES: usize = 64;
const MAX_RANGES: usize = 1024;

/// Sorted ranges of revisions, with the first and the last one of each. A key of the target that
/// was last written in one of them is a copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub(super) struct Revisions(Vec<(i64, i64)>);

impl Revisions {
    /// Adds a range, unless it is empty.
    pub(super) fn add(&mut self, first: i64, last: i64) {
        if first > last {
            return;
        }
        self.0.insert(self.0.partition_point(|range| range.0 < first), (first, last));
        self.join(|_, _| false);
        self.truncate(MAX_RANGES);
    }

    /// Closes all gaps but those with the revisions of the keys that others have written.
    pub(super) fn close_gaps(&mut self, foreign: &BTreeSet<i64>) {
        self.join(|end, start| foreign.range(end..start).next().is_none());
    }

    /// Joins ranges that touch, or for which `closes(end of one, start of the next)` is true.
    fn join(&mut self, closes: impl Fn(i64, i64) -> bool) {
        self.0.dedup_by(|next, range| {
            let joins = next.0 <= range.1.saturating_add(1) || closes(range.1, next.0);
            if joins {
                range.1 = range.1.max(next.1);
            }
            joins
        });
    }

    /// Keeps the longest ranges and the last one, which may still grow.
    fn truncate(&mut self, limit: usize) {
        if self.0.len() > limit {
            let newest = self.0.pop();
            self.0.sort_by_key(|(first, last)| Reverse((last.saturating_sub(*first), *first)));
            self.0.truncate(limit - 1);
            self.0.sort_unstable();
            self.0.extend(newest);
        }
    }

    pub(super) fn contains(&self, revision: i64) -> bool {
        let index = self.0.partition_point(|(_, last)| *last < revision);
        self.0.get(index).is_some_and(|(first, _)| *first <= revision)
    }

    pub(super) fn last(&self) -> Option<i64> {
        self.0.last().map(|(_, last)| *last)
    }
}

impl Serialize for Revisions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut stored = self.clone();
        stored.truncate(MAX_STORED_RANGES);
        stored.0.serialize(serializer)
    }
}

/// A watch of the target that finds the revisions in which nobody has written to the prefix. They
/// close the gaps in [`Revisions`] that writes to other prefixes leave.
#[derive(Debug)]
pub(super) struct GapWatch {
    gaps: mpsc::Receiver<(i64, i64)>,
    task: JoinHandle<Result<(), Error>>,
}

impl GapWatch {
    pub(super) fn start(options: Options, prefix: String, mut next: i64) -> GapWatch {
        let (sender, gaps) = mpsc::channel(MAX_RANGES);
        let task = tokio::spawn(async move {
            let mut watch = Watcher::of_prefix(ClusterClient::pick_first(options)?, prefix, next);
            loop {
                for event in watch.next_events().await? {
                    let Some(kv) = &event.kv else { continue };
                    if next < kv.mod_revision {
                        // A gap that stays open is safe.
                        let _ = sender.try_send((next, kv.mod_revision - 1));
                    }
                    let is_write = event.r#type() == EventType::Put && !is_position(&kv.key);
                    next = next.max(kv.mod_revision + i64::from(is_write));
                }
            }
        });
        GapWatch { gaps, task }
    }

    /// Adds the revisions that were found. Returns false if the watch has ended.
    pub(super) fn add_to(&mut self, revisions: &mut Revisions) -> bool {
        while let Ok((first, last)) = self.gaps.try_recv() {
            revisions.add(first, last);
        }
        !self.task.is_finished()
    }
}

impl Drop for GapWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::{MAX_STORED_RANGES, Revisions};

    #[test]
    fn only_keys_of_others_separate_ranges() {
        let mut revisions = Revisions::default();
        for (first, last) in [(3, 3), (8, 8), (4, 5), (5, 5), (7, 6), (12, 12)] {
            revisions.add(first, last);
        }
        let known: Vec<_> = (1..14).filter(|&revision| revisions.contains(revision)).collect();
        assert_eq!(known, [3, 4, 5, 8, 12]);
        revisions.close_gaps(&[1, 11].into());
        assert_eq!(revisions.0, [(3, 8), (12, 12)]);
    }

    #[test]
    fn the_shortest_ranges_are_not_stored() {
        let mut revisions = Revisions::default();
        for revision in [1, 2, 4].into_iter().chain((10..).step_by(2).take(MAX_STORED_RANGES)) {
            revisions.add(revision, revision);
        }
        let text = serde_json::to_string(&revisions).expect("it is valid");
        let stored: Revisions = serde_json::from_str(&text).expect("it is valid");
        assert_eq!(stored.0.len(), MAX_STORED_RANGES);
        assert!(stored.contains(2) && !stored.contains(4) && !stored.contains(10));
        assert!(stored.contains(12));
    }
}
