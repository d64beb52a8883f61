//! The queue between the threads that log and the thread that writes one output.
//!
//! Guarantee: adding a line never waits for the output. Lines keep their order. If some are lost,
//! a line in their place says how many.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use jiff::tz::TimeZone;
use pintle_env::Unpoisoned as _;

use crate::line::{self, Fields, LineHeader};
use crate::{Format, Level, layer};

/// The size from which a queue drops its older half. The newest lines may explain an exit.
const CAPACITY_BYTES: usize = 4 << 20;
/// The newest lines that stay when an exit cannot wait for all.
const LAST_BYTES: usize = 64 << 10;

static DROPPED_LINES: AtomicU64 = AtomicU64::new(0);

/// Returns the number of lines that the queued outputs of this process have lost, because they were
/// too slow or have failed. A line counts once for each output.
pub fn dropped_lines() -> u64 {
    DROPPED_LINES.load(Ordering::Relaxed)
}

/// A line with its line feed, and the time and style for a notice before it.
#[derive(Debug)]
pub(crate) struct RenderedLine {
    pub(crate) text: String,
    pub(crate) unix: Duration,
    pub(crate) format: Format,
    pub(crate) zone: TimeZone,
}

impl RenderedLine {
    /// Returns the line that says how many are missing before this one.
    fn notice(&self, dropped: u64) -> Arc<RenderedLine> {
        let mut fields = Fields::default();
        fields.raw("dropped-lines", &dropped.to_string());
        let header = LineHeader {
            level: Level::Warn,
            unix: self.unix,
            logger: None,
            caller: &layer::caller(file!(), line!()),
            message: "dropped log lines, because this output did not accept them",
        };
        let text = line::render(self.format, &header, &self.zone, &fields.json);
        Arc::new(RenderedLine { text, zone: self.zone.clone(), ..*self })
    }
}

/// The lines for one output. Its thread writes the rest and ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Queue {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    added: Condvar,
    written: Condvar,
}

#[derive(Debug, Default)]
struct State {
    lines: VecDeque<Arc<RenderedLine>>,
    bytes: usize,
    /// The number of all lines that were added.
    added: u64,
    /// The number of lines up to the last one whose write has returned.
    finished: u64,
    /// The lines that were dropped before the first one of `lines`.
    dropped: u64,
    is_closed: bool,
}

impl State {
    fn pop(&mut self) -> Option<Arc<RenderedLine>> {
        self.lines.pop_front().inspect(|line| self.bytes -= line.text.len())
    }

    /// Drops the oldest lines beyond a size, but never the newest one.
    fn truncate(&mut self, max_bytes: usize) {
        while self.bytes > max_bytes && self.lines.len() > 1 {
            self.pop();
            self.dropped += 1;
            DROPPED_LINES.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Queue {
    /// Starts the thread that passes the lines to `write`.
    pub(crate) fn start(
        write: impl FnMut(&Arc<RenderedLine>) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Queue> {
        let shared = Arc::new(Shared::default());
        let of_thread = Arc::clone(&shared);
        let thread = std::thread::Builder::new().name("log".to_owned());
        thread.spawn(move || of_thread.write_lines(write))?;
        Ok(Queue { shared })
    }

    pub(crate) fn push(&self, line: &Arc<RenderedLine>) {
        let mut state = self.shared.lock();
        state.lines.push_back(Arc::clone(line));
        state.bytes += line.text.len();
        state.added += 1;
        if state.bytes > CAPACITY_BYTES {
            state.truncate(CAPACITY_BYTES / 2);
        }
        drop(state);
        self.shared.added.notify_one();
    }

    /// Waits until the lines that were added so far are written, at most for this time.
    pub(crate) fn wait_until_written(&self, time: Duration) {
        let state = self.shared.lock();
        let added = state.added;
        drop(self.shared.written.wait_timeout_while(state, time, |state| state.finished < added));
    }

    /// Drops all but the newest lines.
    pub(crate) fn skip_to_last_lines(&self) {
        self.shared.lock().truncate(LAST_BYTES);
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.shared.lock().is_closed = true;
        self.shared.added.notify_one();
    }
}

impl Shared {
    fn write_lines(&self, mut write: impl FnMut(&Arc<RenderedLine>) -> io::Result<()>) {
        let mut unreported = 0;
        loop {
            let is_idle = |state: &mut State| state.lines.is_empty() && !state.is_closed;
            let state = self.added.wait_while(self.lock(), is_idle);
            let mut state = state.unpoisoned();
            let Some(line) = state.pop() else { return };
            let finished = state.added - state.lines.len() as u64;
            unreported += std::mem::take(&mut state.dropped);
            drop(state);
            if unreported > 0 && write(&line.notice(unreported)).is_ok() {
                unreported = 0;
            }
            if write(&line).is_err() {
                unreported += 1;
                DROPPED_LINES.fetch_add(1, Ordering::Relaxed);
            }
            self.lock().finished = finished;
            self.written.notify_all();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unpoisoned()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, sync_channel};

    use super::*;

    const LINE_BYTES: usize = 1024;
    const FITTING: usize = CAPACITY_BYTES / LINE_BYTES;

    fn push(queue: &Queue, numbers: std::ops::Range<usize>) {
        for number in numbers {
            let (text, unix) = (format!("{number:LINE_BYTES$}"), Duration::ZERO);
            let (format, zone) = (Format::Json, TimeZone::UTC);
            queue.push(&Arc::new(RenderedLine { text, unix, format, zone }));
        }
    }

    /// Returns a queue whose output takes a line only when the test reads it, and fails for one.
    fn unread_queue(failing: &'static str) -> (Queue, Receiver<String>) {
        let (output, lines) = sync_channel(0);
        let queue = Queue::start(move |line| match line.text.trim() {
            text if text == failing => Err(io::ErrorKind::StorageFull.into()),
            text => output.send(text.to_owned()).map_err(io::Error::other),
        });
        (queue.expect("the thread starts"), lines)
    }

    /// Reads all lines, of which notices must announce exactly the missing ones. Returns the number
    /// of those that have arrived.
    fn read_all(queue: Queue, lines: Receiver<String>, added: usize) -> usize {
        drop(queue);
        let (mut next, mut arrived) = (0, 0);
        for line in lines {
            let line: serde_json::Value = serde_json::from_str(&line).expect("it is JSON");
            if let Some(dropped) = line["dropped-lines"].as_u64() {
                next += dropped as usize;
            } else {
                assert_eq!(line, next);
                (next, arrived) = (next + 1, arrived + 1);
            }
        }
        assert_eq!(next, added);
        arrived
    }

    #[test]
    fn an_output_that_is_briefly_stuck_loses_nothing() {
        let (queue, lines) = unread_queue("");
        push(&queue, 0..FITTING);
        assert_eq!(read_all(queue, lines, FITTING), FITTING);
    }

    #[test]
    fn a_full_queue_drops_and_counts_its_oldest_lines() {
        let (queue, lines) = unread_queue("");
        push(&queue, 0..5 * FITTING);
        assert!(dropped_lines() >= 3 * FITTING as u64);
        assert!((FITTING / 2..FITTING + 2).contains(&read_all(queue, lines, 5 * FITTING)));
    }

    #[test]
    fn a_failed_write_is_reported_before_the_next_line() {
        let (queue, lines) = unread_queue("3");
        push(&queue, 0..6);
        assert_eq!(read_all(queue, lines, 6), 5);
    }

    #[test]
    fn an_exit_gives_up_waiting_and_keeps_the_last_lines() {
        let (queue, lines) = unread_queue("");
        push(&queue, 0..1000);
        queue.wait_until_written(Duration::from_millis(10));
        queue.skip_to_last_lines();
        assert!((64..=65).contains(&read_all(queue, lines, 1000)));
    }
}
