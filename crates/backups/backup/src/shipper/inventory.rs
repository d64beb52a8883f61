//! Checks that the target still has the newest base of a run, and all segments after it.
//!
//! The guarantee: the next search notices a loss. Only a download proves one, so a listing that
//! fails, lags behind the uploads or hides objects never ends a run.

use std::collections::VecDeque;
use std::time::Duration;

use crate::listing::{Windows, list_log, list_window};
use crate::{BaseName, Error, SegmentName, Store, segment};

const OBJECTS_PER_PAGE: usize = 1000;
/// The time for which the listings of some stores may lack a new object.
const LISTING_DELAY: Duration = Duration::from_secs(60);

/// The objects that the newest point of a run needs.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// The newest complete base, and the one that is being uploaded.
    complete: Option<Start>,
    begun: Option<Start>,
    /// The number of uploaded segments.
    uploaded: u64,
    /// The number of those that are in no window any more.
    merged: u64,
    /// The segments that are still needed, without those that a merge has replaced.
    log: VecDeque<SegmentName>,
    /// The last indexes of the latest uploads, each with its time. Only the first may be old.
    uploads: VecDeque<(u64, Duration)>,
    /// The time between two searches, for each page that they have to list.
    interval: Duration,
    /// The time of the next search.
    due: Duration,
}

/// A search for the objects that a run had uploaded when the search began.
#[derive(Debug)]
pub struct LossSearch {
    store: Store,
    start: Start,
    uploaded: u64,
    merged: u64,
    log: Vec<SegmentName>,
}

/// The result of a [`LossSearch`].
#[derive(Debug)]
pub struct SearchResult {
    base: BaseName,
    pages: u32,
    loss: Option<Error>,
}

/// A base, with the number of its parts and that of the first segment after it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Start {
    base: BaseName,
    parts: u64,
    sequence: u64,
}

impl Start {
    /// Returns a lost object of the base, or the loss of its name.
    pub(super) fn find_loss(self, store: &Store, label: Option<&str>) -> Option<Error> {
        let find_lost_label = || only_loss(store.read(&self.base.run.label_object(label?)));
        find_lost_part(store, self).or_else(find_lost_label)
    }
}

impl Inventory {
    pub(super) fn new(interval: Duration) -> Self {
        Self { interval, ..Self::default() }
    }

    pub(super) fn note_begun(&mut self, base: BaseName, parts: u64) {
        let after = self.log.iter().find(|name| name.end.index > base.position.index);
        let sequence = after.map_or(self.uploaded, |name| name.sequence);
        self.begun = Some(Start { base, parts, sequence });
    }

    pub(super) fn note_complete(&mut self, now: Duration) {
        (self.complete, self.due) = (self.begun.take(), now + self.interval);
    }

    pub(super) fn note_segment(&mut self, name: SegmentName, now: Duration) {
        self.uploaded = self.uploaded.max(name.sequence + 1);
        if name.window.is_none() {
            self.merged = name.sequence + 1;
        }
        for start in self.complete.iter_mut().chain(&mut self.begun) {
            if name.end.index <= start.base.position.index {
                start.sequence = start.sequence.max(name.sequence + 1);
            }
        }
        let first_needed = self.complete.map_or(0, |start| start.sequence);
        let first_needed = first_needed.min(self.merged.saturating_sub(1));
        while self.log.pop_front_if(|first| first.sequence < first_needed).is_some() {}
        while self.log.pop_back_if(|last| name.replaces(last)).is_some() {}
        self.log.push_back(name);
        while self.uploads.get(1).is_some_and(|(_, time)| *time + LISTING_DELAY < now) {
            self.uploads.pop_front();
        }
        self.uploads.push_back((name.end.index, now));
    }

    /// Returns the last index that was uploaded so long ago that each listing must have it.
    pub(super) fn listable_index(&self, now: Duration) -> u64 {
        let old = self.uploads.iter().take_while(|(_, time)| *time + LISTING_DELAY < now);
        old.last().map_or(0, |(index, _)| *index)
    }

    pub(super) fn begin_search(&mut self, store: &Store, now: Duration) -> Option<LossSearch> {
        let start = self.complete.filter(|_| now >= self.due)?;
        self.due = now + self.interval;
        let log = self.log.iter().copied().collect();
        let Self { uploaded, merged, .. } = *self;
        Some(LossSearch { store: store.clone(), start, uploaded, merged, log })
    }

    pub(super) fn newest_base(&self) -> Option<Start> {
        self.complete
    }

    /// Returns the loss that a search has found, unless there is a newer base by now.
    pub(super) fn end_search(&mut self, result: SearchResult, now: Duration) -> Option<Error> {
        if self.complete?.base != result.base {
            return None;
        }
        self.due = now + self.interval * result.pages;
        result.loss
    }
}

impl LossSearch {
    /// Lists the objects. This blocks for as long as the target takes.
    pub fn run(self) -> SearchResult {
        let (base, log) = (self.start.base, self.list());
        let pages = 1 + (log.as_ref().map_or(0, Vec::len) / OBJECTS_PER_PAGE) as u32;
        let loss =
            find_lost_part(&self.store, self.start).or_else(|| self.find_lost_segment(log.ok()?));
        SearchResult { base, pages, loss }
    }

    /// Lists the segments after the base, and the one that leads a reader to the open window.
    fn list(&self) -> Result<Vec<SegmentName>, Error> {
        let run = self.start.base.run;
        let mut log = list_log(&self.store, run, self.first_needed())?;
        if self.merged < self.uploaded {
            let next = log.iter().map(|name| name.sequence + 1).fold(self.merged, u64::max);
            log.extend(list_window(&self.store, run, next, Windows::One)?);
        }
        Ok(log)
    }

    fn first_needed(&self) -> u64 {
        match self.merged < self.uploaded {
            true => self.start.sequence.min(self.merged.saturating_sub(1)),
            false => self.start.sequence,
        }
    }

    fn find_lost_segment(&self, mut listed: Vec<SegmentName>) -> Option<Error> {
        listed.sort_by_key(|name| name.first_sequence);
        let mut next = self.first_needed();
        for name in listed {
            next = if name.has_sequence(next) { name.sequence + 1 } else { next };
        }
        let suspect = self.log.iter().find(|name| name.has_sequence(next))?;
        only_loss(segment::read(&self.store, suspect))
    }
}

fn find_lost_part(store: &Store, Start { base, parts, .. }: Start) -> Option<Error> {
    let suspect = match store.names(base.directory().trim_end_matches('/'), "") {
        Ok(listed) => {
            let mut names = (0..parts).map(|number| base.part(number)).chain([base.to_string()]);
            names.find(|name| !listed.contains(name))?
        }
        Err(_) => base.to_string(),
    };
    only_loss(store.read(&suspect))
}

fn only_loss<T>(read: Result<T, Error>) -> Option<Error> {
    read.err().filter(|error| error.bad_object().is_some())
}
