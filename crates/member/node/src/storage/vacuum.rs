//! Background vacuum: shrinks the db file without a request for defragmentation.
//!
//! Commits reuse free pages, and a file that has grown will probably grow again. So the vacuum
//! waits until a quarter of the file has been free for a while. Then it moves pages from the end of
//! the file in small steps, with pauses between them, and leaves some pages free.
//!
//! Commits go first, and readers are not blocked: pages that they use are truncated later.
//! `Defragment` first fills partly empty pages, and then runs the same steps without pauses. It
//! waits briefly for readers of the moved pages, and warns if free pages remain.
//!
//! Both wait while another program has the file open. Removed and replaced files are closed and
//! never truncated, so their readers get all of them.

use std::time::Duration;

use pintle_goformat::GoDuration;

/// Smallest number of free bytes that is worth a vacuum.
pub(crate) const MIN_FREE_BYTES: u64 = 32 << 20;
/// Pages that one step moves, which takes about a millisecond. Each step reads all branch pages to
/// find them, so it moves more pages in a larger file.
const STEP_PAGES: std::ops::RangeInclusive<u64> = 64..=256;
const PAGES_PER_STEP_PAGE: u64 = 2048;

/// Time for which enough pages must have been free. Pages that a compaction or a large delete has
/// freed may be reused at once.
const MIN_FREE_TIME: Duration = Duration::from_secs(30);
/// Shortest pause between two steps, in which others can sync.
const MIN_PAUSE: Duration = Duration::from_millis(50);
/// Ratio of a pause to the duration of the step before it.
const PAUSE_FACTOR: u32 = 4;
/// Time until the next attempt after the disk was full, or no page could be moved because readers
/// use them or none fits.
const RETRY_INTERVAL: Duration = Duration::from_secs(600);

/// Decides when steps of the vacuum are due, and runs them. The caller passes the time.
#[derive(Debug)]
pub(crate) struct Vacuum {
    min_free_bytes: u64,
    /// Time since which there have been enough free pages.
    enough_free_since: Option<Duration>,
    not_before: Duration,
    run: Option<Run>,
    /// Set when a page of the file cannot be read. The vacuum does nothing more then.
    stopped: bool,
}

/// A vacuum in progress.
#[derive(Debug)]
struct Run {
    started: Duration,
    size_before: u64,
    moved_pages: u64,
    next_step: Duration,
}

impl Vacuum {
    /// Returns a vacuum that ignores less than this many free bytes.
    pub(crate) fn new(min_free_bytes: u64) -> Self {
        Self {
            min_free_bytes,
            enough_free_since: None,
            not_before: Duration::ZERO,
            run: None,
            stopped: false,
        }
    }

    /// Forgets everything about a file that was replaced.
    pub(crate) fn reset(&mut self) {
        *self = Self::new(self.min_free_bytes);
    }

    /// Returns the time of the next step, or `None` if there is nothing to do. Must be called again
    /// after every commit, which may change it.
    pub(crate) fn due(&mut self, now: Duration, db: &pintle_bolt::Db) -> Option<Duration> {
        if self.stopped {
            return None;
        }
        if let Some(run) = &self.run {
            return Some(run.next_step);
        }
        let (size, free) = sizes(db);
        if free < self.min_free_bytes || free < size / 4 {
            self.enough_free_since = None;
            return None;
        }
        let since = *self.enough_free_since.get_or_insert(now);
        Some((since + MIN_FREE_TIME).max(self.not_before))
    }

    /// Runs a step if one is due, and returns whether it did. Returns an error if the file cannot
    /// be written.
    pub(crate) fn step(
        &mut self,
        db: &pintle_bolt::Db,
        now: impl Fn() -> Duration,
    ) -> Result<bool, pintle_bolt::Error> {
        let started = now();
        if self.due(started, db).is_none_or(|due| due > started) {
            return Ok(false);
        }
        let mut run = self.run.take().unwrap_or_else(|| Run::begin(started, db));
        let step = match db.vacuum(step_pages(db)) {
            Ok(step) => step,
            Err(error) => return self.failed(error, started).map(|()| true),
        };
        run.moved_pages += step.moved_pages;
        let ended = now();
        let (size, free) = sizes(db);
        if free < size / 8 || free < self.min_free_bytes / 2 {
            self.end(run, ended, db);
        } else if !step.more {
            self.not_before = ended + RETRY_INTERVAL;
            self.end(run, ended, db);
        } else {
            run.next_step = ended + MIN_PAUSE.max((ended - started) * PAUSE_FACTOR);
            self.run = Some(run);
        }
        Ok(true)
    }

    fn end(&mut self, run: Run, now: Duration, db: &pintle_bolt::Db) {
        self.enough_free_since = None;
        let (size, free) = sizes(db);
        tracing::info!(
            "moved-pages" = run.moved_pages,
            "current-db-size-bytes-diff" = size as i64 - run.size_before as i64,
            "current-db-size-bytes" = size,
            "current-db-size-in-use-bytes" = size - free,
            took = %GoDuration::from_std(now - run.started),
            "finished background vacuum of the db file"
        );
    }

    fn failed(
        &mut self,
        error: pintle_bolt::Error,
        now: Duration,
    ) -> Result<(), pintle_bolt::Error> {
        self.enough_free_since = None;
        if error.is_disk_full() {
            tracing::warn!(error = %error, "background vacuum of the db file has to wait");
            self.not_before = now + RETRY_INTERVAL;
            return Ok(());
        }
        if error.is_write_failure() {
            return Err(error);
        }
        // Requests for this page fail on their own; the rest of the file is still usable.
        tracing::error!(error = %error, "background vacuum of the db file has stopped");
        self.stopped = true;
        Ok(())
    }
}

impl Run {
    fn begin(now: Duration, db: &pintle_bolt::Db) -> Self {
        let (size, free) = sizes(db);
        tracing::info!(
            "current-db-size-bytes" = size,
            "current-db-size-in-use-bytes" = size - free,
            "starting background vacuum of the db file"
        );
        Self { started: now, size_before: size, moved_pages: 0, next_step: now }
    }
}

/// Returns the number of pages that a step moves in this file.
pub(crate) fn step_pages(db: &pintle_bolt::Db) -> usize {
    let used = db.size_in_use() / db.page_size() as u64;
    (used / PAGES_PER_STEP_PAGE).clamp(*STEP_PAGES.start(), *STEP_PAGES.end()) as usize
}

/// Returns the size of the file and its free bytes.
fn sizes(db: &pintle_bolt::Db) -> (u64, u64) {
    let size = db.size();
    (size, size.saturating_sub(db.size_in_use()))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::path::Path;
    use std::sync::Arc;

    use bytes::Bytes;
    use pintle_env::{DiskCall, SimDisk};

    use super::*;

    const TEST_MIN_FREE_BYTES: u64 = 256 << 10;

    /// Returns a file of a few MiB with one key per page.
    fn filled(disk: &SimDisk) -> pintle_bolt::Db {
        let options = pintle_bolt::Options { grow_bytes: 0, cache_bytes: 0, ..Default::default() };
        let db = pintle_bolt::Db::open(Arc::new(disk.clone()), Path::new("/db"), options)
            .expect("the db opens");
        let mut tx = db.write();
        tx.create_bucket(b"b").expect("the bucket is created");
        tx.commit().expect("the commit succeeds");
        put(&db, 0..1000);
        db
    }

    fn put(db: &pintle_bolt::Db, keys: std::ops::Range<u32>) {
        let mut tx = db.write();
        for key in keys {
            let value = Bytes::from(vec![1; 3000]);
            tx.put(b"b", Bytes::from(key.to_be_bytes().to_vec()), value).expect("the put succeeds");
        }
        tx.commit().expect("the commit succeeds");
    }

    fn delete(db: &pintle_bolt::Db, keys: std::ops::Range<u32>) {
        let mut tx = db.write();
        for key in keys {
            tx.delete(b"b", &key.to_be_bytes()).expect("the deletion succeeds");
        }
        tx.commit().expect("the commit succeeds");
    }

    /// Advances the time to `until`, and returns the number of steps.
    fn run_until(
        vacuum: &mut Vacuum,
        db: &pintle_bolt::Db,
        now: &mut Duration,
        until: Duration,
    ) -> usize {
        let mut steps = 0;
        while let Some(due) = vacuum.due(*now, db).filter(|due| *due <= until) {
            *now = due.max(*now);
            assert!(vacuum.step(db, || *now).expect("the disk works"), "a step is due");
            steps += 1;
        }
        *now = until;
        steps
    }

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_mostly_empty_file_shrinks_and_keeps_some_free_pages() {
        let db = filled(&SimDisk::new(1));
        let mut vacuum = Vacuum::new(TEST_MIN_FREE_BYTES);
        let mut now = Duration::ZERO;
        assert_eq!(
            run_until(&mut vacuum, &db, &mut now, 100 * SECOND),
            0,
            "the file has no free pages"
        );
        delete(&db, 100..800);
        let before = db.size();
        assert_eq!(
            run_until(&mut vacuum, &db, &mut now, 129 * SECOND),
            0,
            "the pages were not free for long enough"
        );
        assert_eq!(db.size(), before);
        let steps = run_until(&mut vacuum, &db, &mut now, 300 * SECOND);
        assert!((3..20).contains(&steps), "{steps}");
        let (size, free) = sizes(&db);
        assert!(size < before / 2 && free < size / 6, "{size} {free}");
        assert_eq!(db.check(), []);
    }

    #[test]
    fn pages_that_are_reused_within_the_waiting_time_are_not_moved() {
        let db = filled(&SimDisk::new(2));
        let mut vacuum = Vacuum::new(TEST_MIN_FREE_BYTES);
        let mut now = Duration::ZERO;
        let size = db.size();
        for cycle in 1..20 {
            delete(&db, 100..800);
            assert_eq!(run_until(&mut vacuum, &db, &mut now, cycle * 50 * SECOND - 25 * SECOND), 0);
            put(&db, 100..800);
            assert_eq!(run_until(&mut vacuum, &db, &mut now, cycle * 50 * SECOND), 0);
        }
        assert!(db.size() <= size * 5 / 4, "{} {size}", db.size());
    }

    #[test]
    fn pages_held_by_a_reader_are_retried_after_ten_minutes() {
        let db = filled(&SimDisk::new(3));
        let mut vacuum = Vacuum::new(TEST_MIN_FREE_BYTES);
        let mut now = Duration::ZERO;
        let reader = db.read();
        delete(&db, 0..900);
        let before = db.size();
        let steps = run_until(&mut vacuum, &db, &mut now, 300 * SECOND);
        assert!(steps < 10, "{steps}");
        assert!(db.size() >= before);
        drop(reader);
        assert_eq!(run_until(&mut vacuum, &db, &mut now, 600 * SECOND), 0);
        assert!(run_until(&mut vacuum, &db, &mut now, 700 * SECOND) > 0);
        assert!(db.size() < before / 4);
    }

    #[test]
    fn a_long_step_makes_a_long_pause() {
        let db = filled(&SimDisk::new(4));
        let mut vacuum = Vacuum::new(TEST_MIN_FREE_BYTES);
        delete(&db, 0..900);
        assert_eq!(vacuum.due(Duration::ZERO, &db), Some(30 * SECOND));
        let now = Cell::new(30 * SECOND);
        let slow = || now.replace(now.get() + SECOND);
        assert!(vacuum.step(&db, slow).expect("the disk works"));
        // It began at 30 and ended at 31 seconds.
        assert_eq!(vacuum.due(now.get(), &db), Some(35 * SECOND));
    }

    #[test]
    fn a_failed_sync_ends_the_member_and_a_failed_read_only_the_vacuum() {
        let disk = SimDisk::new(5);
        let db = filled(&disk);
        delete(&db, 0..900);
        for (call, fatal) in
            [(DiskCall::SyncData, true), (DiskCall::Write, true), (DiskCall::Read, false)]
        {
            let mut vacuum = Vacuum::new(TEST_MIN_FREE_BYTES);
            let due = vacuum.due(Duration::ZERO, &db).expect("there are enough free pages");
            disk.fail(call, "db", 0);
            assert_eq!(vacuum.step(&db, || due).is_err(), fatal, "{call:?}");
            if !fatal {
                assert_eq!(vacuum.due(due, &db), None);
            }
        }
    }
}
