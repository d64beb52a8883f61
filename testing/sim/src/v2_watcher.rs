//! A watcher of the v2 API that resumes by index at one member after another.

use std::task::{Context, Poll, Waker};

use pintle_state::V2Tree;
use pintle_v2store::{ErrorCode, WatchRequest, Watcher};

use crate::check::{Timestamp, V2WatchHistory, V2WatchRecord};
use crate::violation::{CheckResult, Checker, ensure};

/// Records the events that a client receives.
#[derive(Debug)]
pub(crate) struct V2Watcher {
    pub(crate) history: V2WatchHistory,
    /// Whether it receives more than one event per request.
    is_stream: bool,
    /// The number of events that members keep.
    history_len: u64,
    /// Whether members may still clear younger events: they do so once, at the first write with a
    /// cluster version above 3.5.
    may_lose_events: bool,
    watcher: Option<Watcher>,
    /// The index of the next event.
    next_index: u64,
}

impl V2Watcher {
    /// Creates the watchers of a run: of all keys, of a directory and of a file.
    pub(crate) fn all(history_len: usize) -> Vec<Self> {
        let paths = [("/1", true, true), ("/1/q", true, false), ("/1/d1/f0", false, false)];
        let watchers = paths.into_iter().map(|(path, is_recursive, is_stream)| Self {
            history: V2WatchHistory { path: path.to_owned(), is_recursive, records: Vec::new() },
            is_stream,
            history_len: history_len as u64,
            may_lose_events: true,
            watcher: None,
            next_index: 1,
        });
        watchers.collect()
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.watcher.is_some()
    }

    pub(crate) fn disconnect(&mut self) {
        self.watcher = None;
    }

    /// Starts a request for the events after the last one.
    pub(crate) fn connect(&mut self, tree: &V2Tree) -> CheckResult {
        let mut result = self.watch(tree);
        if let Err(error) = &result
            && error.code == ErrorCode::HistoryCleared
        {
            // The client reads all keys, and continues from there.
            let index = tree.reader().index();
            let is_old = index >= self.next_index + self.history_len;
            let is_expected = is_old || std::mem::take(&mut self.may_lose_events);
            ensure(is_expected, Checker::Watch, || {
                format!("index {} was cleared at index {index}: {error}", self.next_index)
            })?;
            self.history.records.push(V2WatchRecord::Cleared { index });
            self.next_index = index + 1;
            result = self.watch(tree);
        }
        let watcher = result.map_err(|error| (Checker::Watch, format!("cannot watch: {error}")))?;
        self.watcher = Some(watcher);
        Ok(())
    }

    fn watch(&self, tree: &V2Tree) -> Result<Watcher, pintle_v2store::Error> {
        tree.watch(WatchRequest {
            path: &self.history.path,
            is_recursive: self.history.is_recursive,
            is_stream: self.is_stream,
            wait_index: self.next_index,
        })
    }

    /// Receives all pending events from the connected member, and returns their number.
    pub(crate) fn poll(&mut self, tree: &V2Tree, at: Timestamp) -> CheckResult<u64> {
        let mut events = 0;
        let mut context = Context::from_waker(Waker::noop());
        while let Some(watcher) = &mut self.watcher
            && let Poll::Ready(event) = watcher.poll_next(&mut context)
        {
            // A stream that begins with an event of the past has no others.
            let is_past = event.as_ref().is_some_and(|it| it.index() <= watcher.start_index());
            let is_last = !self.is_stream || event.is_none() || is_past;
            if let Some(event) = event {
                events += 1;
                self.next_index = event.index() + 1;
                let event = (&*event).into();
                self.history.records.push(V2WatchRecord::Event { at, event });
            }
            if is_last {
                self.connect(tree)?;
            }
        }
        Ok(events)
    }
}
