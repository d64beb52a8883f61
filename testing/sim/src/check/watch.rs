//! Checks the events that watchers have received.

use pintle_proto::mvccpb::Event;
use pintle_proto::mvccpb::event::EventType;

use super::kv_store::Change;
use super::{Replay, Rule, RuleViolation, Timestamp, ensure};

/// A message to a watcher, in order.
#[derive(Debug, Clone, PartialEq)]
pub enum WatchRecord {
    /// The watcher was created, or created again.
    Created {
        /// The start revision, 0 for the one after `revision`.
        start_revision: i64,
        /// The store's revision in the response.
        revision: i64,
    },
    /// Events.
    Events {
        /// The time when they arrived.
        at: Timestamp,
        /// The store's revision in the response.
        revision: i64,
        /// The events.
        events: Vec<Event>,
        /// Set if the response is a fragment and more events follow.
        fragment: bool,
    },
    /// A progress notification.
    Progress {
        /// The time when it arrived.
        at: Timestamp,
        /// All events up to this revision were sent.
        revision: i64,
    },
    /// The watcher was cancelled because its events were compacted.
    Compacted {
        /// The oldest available revision.
        compact_revision: i64,
    },
}

/// A watcher and its messages over all connections.
#[derive(Debug, Clone, Default)]
pub struct Watcher {
    /// Start of the watched range.
    pub key: Vec<u8>,
    /// End of the watched range.
    pub range_end: Vec<u8>,
    /// Set to receive the previous key-value pairs.
    pub prev_kv: bool,
    /// Set to filter out puts.
    pub no_put: bool,
    /// Set to filter out deletions.
    pub no_delete: bool,
    /// The messages received.
    pub records: Vec<WatchRecord>,
}

/// Checks a watcher. With `until` it must have received all events up to that revision.
pub fn check_watch(
    watcher: &Watcher,
    replay: &Replay,
    until: Option<i64>,
) -> Result<(), RuleViolation> {
    let wanted = replay.changes.iter().filter(|change| watcher.wants(change)).collect();
    let mut check = WatchCheck {
        watcher,
        replay,
        wanted,
        next: None,
        needs: 0,
        fragment: false,
        cancelled: false,
    };
    for record in &watcher.records {
        check.check_record(record)?;
    }
    let missed = check.upcoming().map(|change| &change.kv);
    let late = until.is_some_and(|until| {
        !check.cancelled && missed.is_some_and(|missed| missed.mod_revision <= until)
    });
    ensure(!late, Rule::WatchComplete, || format!("not received until {until:?}: {missed:?}"))
}

impl Watcher {
    fn wants(&self, change: &Change) -> bool {
        let key = change.kv.key.as_ref();
        let inside = match &self.range_end[..] {
            [] => key == self.key,
            [0] => key >= &self.key[..],
            end => key >= &self.key[..] && key < end,
        };
        inside && !(if change.deleted { self.no_delete } else { self.no_put })
    }
}

struct WatchCheck<'a> {
    watcher: &'a Watcher,
    replay: &'a Replay,
    wanted: Vec<&'a Change>,
    /// The position of the next expected event; `None` before the start.
    next: Option<usize>,
    /// The first revision whose events it has not received.
    needs: i64,
    fragment: bool,
    cancelled: bool,
}

impl<'a> WatchCheck<'a> {
    fn upcoming(&self) -> Option<&'a Change> {
        self.wanted.get(self.next?).copied()
    }

    fn check_record(&mut self, record: &WatchRecord) -> Result<(), RuleViolation> {
        match record {
            WatchRecord::Created { start_revision, revision } => {
                let start = match start_revision {
                    0 => revision + 1,
                    start => *start,
                };
                let first_known = start.max(self.replay.first_revision + 1);
                let before = |change: &&Change| change.kv.mod_revision < first_known;
                self.next = Some(self.wanted.partition_point(before));
                (self.needs, self.fragment, self.cancelled) = (start, false, false);
                Ok(())
            }
            WatchRecord::Events { at, revision, events, fragment } => {
                for event in events {
                    self.check_event(*at, *revision, event)?;
                }
                self.fragment = *fragment;
                self.check_whole()
            }
            WatchRecord::Progress { at, revision } => {
                self.check_not_early(*at, *revision)?;
                let missed = self.upcoming().map(|change| &change.kv);
                let missed = missed.filter(|missed| missed.mod_revision <= *revision);
                ensure(missed.is_none(), Rule::WatchProgress, || {
                    format!("progress to {revision}, but {missed:?} was not received")
                })?;
                self.needs = self.needs.max(revision + 1);
                Ok(())
            }
            WatchRecord::Compacted { compact_revision } => {
                self.cancelled = true;
                let real = *compact_revision <= self.replay.compacted;
                ensure(real && self.needs < *compact_revision, Rule::WatchCompacted, || {
                    let newest = self.replay.compacted;
                    let needs = self.needs;
                    format!("compacted to {compact_revision} (newest: {newest}), needs {needs}")
                })
            }
        }
    }

    fn check_event(
        &mut self,
        at: Timestamp,
        revision: i64,
        event: &Event,
    ) -> Result<(), RuleViolation> {
        let expected = self.upcoming();
        let kv = event.kv.clone().unwrap_or_default();
        let deleted = event.r#type == EventType::Delete as i32;
        let same = |change: &Change| change.deleted == deleted && change.kv == kv;
        ensure(!self.cancelled && expected.is_some_and(same), Rule::WatchEvents, || {
            format!("received {event:?}, expected {expected:?}")
        })?;
        self.check_not_early(at, kv.mod_revision)?;
        ensure(revision >= kv.mod_revision, Rule::WatchAhead, || {
            format!("{event:?} came when the revision was {revision}")
        })?;
        // The previous pair is read when the event is sent, and may have been compacted.
        let before = expected.and_then(|change| change.prev_kv.as_ref());
        let gone = event.prev_kv.is_none()
            && (!self.watcher.prev_kv || kv.mod_revision <= self.replay.compacted);
        ensure(gone || event.prev_kv.as_ref() == before, Rule::WatchEvents, || {
            format!("received {event:?}, expected the previous pair {before:?}")
        })?;
        self.next = self.next.map(|next| next + 1);
        self.needs = kv.mod_revision + 1;
        Ok(())
    }

    fn check_not_early(&self, at: Timestamp, revision: i64) -> Result<(), RuleViolation> {
        let called = self.replay.called.get(&revision);
        let known = revision <= self.replay.revision;
        ensure(known && called.is_none_or(|called| *called <= at), Rule::WatchAhead, || {
            format!("revision {revision} arrived at {at}, requested at {called:?}")
        })
    }

    /// Checks that all changes of a revision arrive together.
    fn check_whole(&self) -> Result<(), RuleViolation> {
        let torn = self.upcoming().filter(|change| change.kv.mod_revision < self.needs);
        ensure(self.fragment || torn.is_none(), Rule::WatchAtomic, || {
            format!("{torn:?} did not arrive with the rest of its revision")
        })
    }
}

#[cfg(test)]
mod tests;
