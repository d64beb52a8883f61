//! The load by client and by prefix, for `pintle ctl top`.
//!
//! The guarantee: a recording has all requests that end during it, in bounded memory. Its totals
//! are exact, and a row lacks at most 0.4% of a total (see [`table`]).
//!
//! Nothing is recorded unless somebody asks. A call then costs one load of a flag.
//!
//! Calls without a key and v2 watches appear only in the table of clients. The events of v2 watches
//! are not counted.

mod request_key;
mod stream;
mod table;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use pintle_env::Unpoisoned as _;
use pintle_proto::key_range::prefix_at_depth;
use pintle_proto::pintlepb::Load;

use crate::client_id::ClientId;

pub(crate) use request_key::request_key;
pub(crate) use stream::record_stream;
use table::Table;

/// The number of recordings that can run at the same time.
pub(crate) const MAX_RECORDINGS: usize = 8;
/// Longer prefixes are cut.
const MAX_PREFIX_BYTES: usize = 128;

/// The recordings of a member.
#[derive(Default)]
pub(crate) struct LoadRecorder {
    is_recording: AtomicBool,
    recordings: Mutex<[Option<Tables>; MAX_RECORDINGS]>,
}

/// A running recording. Dropping it ends it.
pub(crate) struct Recording<'a> {
    recorder: &'a LoadRecorder,
    slot: usize,
}

/// The content of a recording.
#[derive(Default)]
pub(crate) struct Tables {
    /// The number of directories in a prefix.
    depth: usize,
    pub(crate) clients: Table<ClientId>,
    pub(crate) prefixes: Table<Vec<u8>>,
}

impl LoadRecorder {
    /// Starts a recording; `None` if too many are running.
    pub(crate) fn start(&self, depth: usize) -> Option<Recording<'_>> {
        let mut recordings = self.recordings();
        let slot = recordings.iter().position(Option::is_none)?;
        recordings[slot] = Some(Tables { depth, ..Tables::default() });
        self.is_recording.store(true, Ordering::Relaxed);
        Some(Recording { recorder: self, slot })
    }

    /// Returns whether it is worth preparing a call of [`Self::record`].
    pub(crate) fn is_recording(&self) -> bool {
        self.is_recording.load(Ordering::Relaxed)
    }

    /// Adds load to all recordings, as [`Tables::add`] does.
    pub(crate) fn record(&self, client: Option<&ClientId>, key: &[u8], load: Load) {
        for tables in self.recordings().iter_mut().flatten() {
            tables.add(client, key, load);
        }
    }

    fn recordings(&self) -> MutexGuard<'_, [Option<Tables>; MAX_RECORDINGS]> {
        self.recordings.lock().unpoisoned()
    }
}

impl Recording<'_> {
    /// Removes and returns all that was recorded so far.
    pub(crate) fn take(&self) -> Tables {
        self.recorder.recordings()[self.slot].as_mut().map(std::mem::take).unwrap_or_default()
    }
}

impl Drop for Recording<'_> {
    fn drop(&mut self) {
        let mut recordings = self.recorder.recordings();
        recordings[self.slot] = None;
        self.recorder.is_recording.store(recordings.iter().any(Option::is_some), Ordering::Relaxed);
    }
}

impl Tables {
    /// Adds load to a client if there is one, and to the prefix of a key if that is not empty.
    pub(crate) fn add(&mut self, client: Option<&ClientId>, key: &[u8], load: Load) {
        if let Some(client) = client {
            self.clients.add(client, load);
        }
        if !key.is_empty() {
            let key = key.get(..MAX_PREFIX_BYTES).unwrap_or(key);
            self.prefixes.add(prefix_at_depth(key, self.depth), load);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_recording_has_the_load_of_its_own_time() {
        let recorder = LoadRecorder::default();
        let record =
            |key: &[u8]| recorder.record(None, key, Load { requests: 1, ..Load::default() });
        let prefixes = |recording: Recording<'_>| {
            let rows = recording.take().prefixes.into_message(Into::into).rows;
            let mut prefixes: Vec<_> = rows.into_iter().map(|row| row.name).collect();
            prefixes.sort();
            prefixes
        };
        record(b"/before/");
        let first = recorder.start(1).expect("there is room");
        record(b"/a/b/c");
        let second = recorder.start(2).expect("there is room");
        record(b"/d/e/f");
        assert_eq!(prefixes(first), ["/a/", "/d/"]);
        assert!(recorder.is_recording());
        record(&[b'x'; 1000]);
        assert_eq!(prefixes(second), ["/d/e/".to_owned(), "x".repeat(MAX_PREFIX_BYTES)]);
        assert!(!recorder.is_recording());
    }

    #[test]
    fn the_number_of_recordings_is_limited() {
        let recorder = LoadRecorder::default();
        let mut recordings: Vec<_> = std::iter::from_fn(|| recorder.start(1)).take(100).collect();
        assert_eq!(recordings.len(), MAX_RECORDINGS);
        recordings.pop();
        assert!(recorder.start(1).is_some());
    }
}
