//! Defragmentation of the db file on request.
//!
//! It frees what etcd's copy of the file frees, the empty parts of pages included, but needs no
//! space for a second file. Pages that a snapshot in progress reads are left for later.

use std::time::Duration;

use bolt::ShrinkStep;
use cli::human_bytes;
use mvcc::Backend;

use crate::vacuum::step_pages;
use crate::{Error, Node, metrics};

/// The pause after a step that a reader has blocked.
const READER_PAUSE: Duration = Duration::from_millis(10);
/// The number of such pauses in a row after which the pages are left to the reader. A range ends
/// sooner, while a snapshot takes as long as its receiver likes.
const MAX_READER_PAUSES: u32 = 300;

/// A defragmentation in progress. It fills the pages, then moves them to the start of the file.
pub(crate) struct Defragmentation {
    db: bolt::Db,
    repack: Option<bolt::Repack>,
    shrink: Option<bolt::Shrink>,
    reader_pauses: u32,
}

impl Defragmentation {
    pub(crate) fn new(backend: &Backend) -> Self {
        metrics::DEFRAG_INFLIGHT.set(1);
        Self {
            db: backend.db().clone(),
            repack: Some(backend.repack()),
            shrink: None,
            reader_pauses: 0,
        }
    }

    /// Runs one small transaction. Returns the time until the next step, or `None` at the end.
    pub(crate) fn step(&mut self) -> Result<Option<Duration>, bolt::Error> {
        let pages = step_pages(&self.db);
        let Some(repack) = &mut self.repack else { return self.move_pages(pages) };
        match repack.step(pages) {
            Ok(true) => {}
            Ok(false) => self.repack = None,
            Err(error) if error.is_disk_full() => {
                tracing::warn!(%error, "no space to fill pages of the db file; only moving them");
                self.repack = None;
            }
            Err(error) => return Err(error),
        }
        Ok(Some(Duration::ZERO))
    }

    fn move_pages(&mut self, pages: usize) -> Result<Option<Duration>, bolt::Error> {
        let step = self.shrink.get_or_insert_with(|| self.db.shrink()).step(pages)?;
        // The file is not truncated if another program has opened it during the step.
        if step == ShrinkStep::More || self.db.is_open_elsewhere() {
            self.reader_pauses = 0;
            return Ok(Some(Duration::ZERO));
        }
        if step == ShrinkStep::Blocked && self.reader_pauses < MAX_READER_PAUSES {
            self.reader_pauses += 1;
            return Ok(Some(READER_PAUSE));
        }
        if !self.db.is_shrunk() {
            let reason = match step {
                ShrinkStep::Blocked => "a snapshot or another long read uses them",
                _ => "the disk has no room to move large values, or writes keep freeing pages",
            };
            tracing::warn!(reason, "free pages remain in the db file; defragment again later");
        }
        Ok(None)
    }
}

impl Drop for Defragmentation {
    fn drop(&mut self) {
        metrics::DEFRAG_INFLIGHT.set(0);
    }
}

impl Node {
    /// Shrinks the db file as far as possible. Requests are served meanwhile.
    pub async fn defragment(&self) -> Result<(), Error> {
        // A snapshot may replace the file in the meantime.
        let sizes = || {
            let views = self.shared.views();
            (views.backend.db().size(), views.backend.db().size_in_use())
        };
        let (size, in_use) = sizes();
        let path = self.context.db_path.display().to_string();
        tracing::info!(
            path,
            "current-db-size-bytes" = size,
            "current-db-size" = human_bytes(size),
            "current-db-size-in-use-bytes" = in_use,
            "current-db-size-in-use" = human_bytes(in_use),
            "defragmenting"
        );
        let started = self.now();
        let flushed = self.flush().await;
        let done = self.shared.workers.committer.vacuum().await;
        let took = self.now().saturating_sub(started);
        metrics::BACKEND_DEFRAG.observe(took.as_secs_f64());
        flushed?;
        done.map_err(|_| Error::Stopped)?.map_err(Error::Storage)?;
        let (size_now, in_use_now) = sizes();
        tracing::info!(
            path,
            "current-db-size-bytes-diff" = difference(size_now, size),
            "current-db-size-bytes" = size_now,
            "current-db-size" = human_bytes(size_now),
            "current-db-size-in-use-bytes-diff" = difference(in_use_now, in_use),
            "current-db-size-in-use-bytes" = in_use_now,
            "current-db-size-in-use" = human_bytes(in_use_now),
            took = ?took,
            "finished defragmenting directory"
        );
        Ok(())
    }

    /// Defragments at the start of the member, if that frees at least this many megabytes, as etcd
    /// does (`--bootstrap-defrag-threshold-megabytes`). Zero disables it.
    pub async fn defragment_at_start(&self, threshold_megabytes: u64) -> Result<(), Error> {
        if threshold_megabytes == 0 {
            return Ok(());
        }
        let views = self.shared.views();
        let db = views.backend.db();
        let free = db.size().saturating_sub(db.size_in_use());
        let threshold = threshold_megabytes.saturating_mul(1 << 20);
        if free < threshold {
            tracing::info!(
                "current-db-size-bytes" = db.size(),
                "current-db-size" = human_bytes(db.size()),
                "current-db-size-in-use-bytes" = db.size_in_use(),
                "current-db-size-in-use" = human_bytes(db.size_in_use()),
                "bootstrap-defrag-threshold-bytes" = threshold,
                "bootstrap-defrag-threshold" = human_bytes(threshold),
                "Skipping defragmentation"
            );
            return Ok(());
        }
        self.defragment().await
    }
}

fn difference(now: u64, before: u64) -> i64 {
    now.cast_signed().wrapping_sub(before.cast_signed())
}
