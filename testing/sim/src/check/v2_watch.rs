//! Checks the events that watchers of the v2 API have received.

use super::v2_event::V2Event;
use super::v2_store::V2Change;
use super::{Rule, RuleViolation, Timestamp, ensure};

/// An observation of a watcher, in order.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum V2WatchRecord {
    /// An event.
    Event {
        /// The time when it arrived.
        at: Timestamp,
        event: V2Event,
    },
    /// The member did not have the next events any more (error 401), so the client has read the
    /// tree at this index.
    Cleared { index: u64 },
}

/// A watcher that begins with the first event, and resumes after the last one it has received.
#[derive(Debug, Clone)]
pub(crate) struct V2WatchHistory {
    pub(crate) path: String,
    pub(crate) is_recursive: bool,
    pub(crate) records: Vec<V2WatchRecord>,
}

/// Tells whether a watcher receives a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Delivery {
    Required,
    /// The removal of a directory that did not contain the watched path. Only watchers that begin
    /// in the past receive it.
    Possible,
    None,
}

impl V2WatchHistory {
    /// Checks that the watcher has received each of its events once and in order, and all up to the
    /// end.
    pub(crate) fn check(&self, changes: &[V2Change]) -> Result<(), RuleViolation> {
        let mut rest = changes;
        let first_missed = |changes: &'_ [V2Change]| {
            let missed = changes.iter().find(|it| self.delivery(it) == Delivery::Required);
            missed.map(|change| change.event.clone())
        };
        for record in &self.records {
            match record {
                V2WatchRecord::Event { event, .. } => {
                    let is_same = |change: &V2Change| {
                        change.event == *event && self.delivery(change) != Delivery::None
                    };
                    let at = rest.iter().position(is_same);
                    let missed = first_missed(&rest[..at.unwrap_or(rest.len())]);
                    ensure(at.is_some() && missed.is_none(), Rule::WatchEvents, || {
                        format!("{} received {event:?}, expected {missed:?}", self.path)
                    })?;
                    rest = &rest[at.map_or(rest.len(), |at| at + 1)..];
                }
                V2WatchRecord::Cleared { index } => {
                    let next = changes.partition_point(|change| change.event.index() <= *index);
                    rest = &changes[next..];
                }
            }
        }
        let missed = first_missed(rest);
        ensure(missed.is_none(), Rule::WatchComplete, || {
            format!("{} has not received {missed:?}", self.path)
        })
    }

    fn delivery(&self, change: &V2Change) -> Delivery {
        let event = &change.event;
        let is_below = |path: &str, directory: &str| {
            path.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/'))
        };
        if event.is_refresh {
            Delivery::None
        } else if event.key == self.path
            || self.is_recursive && is_below(&event.key, &self.path)
            || change.removed.iter().any(|path| **path == *self.path)
        {
            Delivery::Required
        } else if event.is_removal() && is_below(&self.path, &event.key) {
            Delivery::Possible
        } else {
            Delivery::None
        }
    }
}

#[cfg(test)]
mod tests {
    use pintle_proto::etcdserverpb::Request;

    use super::super::v2_store::V2Store;
    use super::*;

    /// Returns the changes of a file, of another one, and of the removal of their directory.
    fn changes() -> Vec<V2Change> {
        let mut store = V2Store::default();
        for (method, path) in
            [("PUT", "/1/d/a"), ("PUT", "/1/d/b"), ("PUT", "/1/d/a"), ("DELETE", "/1/d")]
        {
            let request = Request {
                method: Some(method.to_owned()),
                path: Some(path.into()),
                recursive: Some(true),
                ..Request::default()
            };
            assert!(store.apply(1, false, &request).expect("a reply").is_ok());
        }
        store.changes
    }

    fn check(path: &str, received: &[usize]) -> Result<(), RuleViolation> {
        let changes = changes();
        let records = received.iter().map(|at| {
            let event = changes[*at].event.clone();
            V2WatchRecord::Event { at: 0, event }
        });
        let is_recursive = path == "/1/d";
        let history =
            V2WatchHistory { path: path.to_owned(), is_recursive, records: records.collect() };
        history.check(&changes)
    }

    #[test]
    fn reports_missing_and_repeated_events() {
        assert_eq!(check("/1/d/a", &[0, 2, 3]), Ok(()));
        assert_eq!(check("/1/d", &[0, 1, 2, 3]), Ok(()));
        // It may receive the removal of a directory in which it never was.
        assert_eq!(check("/1/d/c", &[]), Ok(()));
        assert_eq!(check("/1/d/c", &[3]), Ok(()));
        for received in [&[0, 2][..], &[0, 3], &[2, 3], &[0, 0, 2, 3], &[0, 1, 2, 3], &[2, 0, 3]] {
            assert!(check("/1/d/a", received).is_err(), "{received:?}");
        }
    }

    #[test]
    fn a_client_that_was_too_late_continues_after_its_read() {
        let changes = changes();
        let event = |at: usize| V2WatchRecord::Event { at: 0, event: changes[at].event.clone() };
        let mut history = V2WatchHistory {
            path: "/1/d".to_owned(),
            is_recursive: true,
            records: vec![event(0), V2WatchRecord::Cleared { index: 3 }, event(3)],
        };
        assert_eq!(history.check(&changes), Ok(()));
        history.records[1] = V2WatchRecord::Cleared { index: 2 };
        assert!(history.check(&changes).is_err());
    }
}
