//! Defragmentation of the db file on request.
//!
//! It frees what etcd's copy of the file frees, the empty parts of pages included, but needs no
//! space for a second file. Pages that a snapshot in progress reads are left for later.

use std::time::Duration;

use pintle_bolt::ShrinkStep;
use pintle_mvcc::Backend;
use prometheus::IntGauge;

use crate::observability::metrics::Metrics;
use crate::storage::vacuum::step_pages;

/// The pause after a step that a reader has blocked.
const READER_PAUSE: Duration = Duration::from_millis(10);
/// The number of such pauses in a row after which the pages are left to the reader. A range ends
/// sooner, while a snapshot takes as long as its receiver likes.
const MAX_READER_PAUSES: u32 = 300;

/// A defragmentation in progress. It fills the pages, then moves them to the start of the file.
pub(crate) struct Defragmentation {
    db: pintle_bolt::Db,
    repack: Option<pintle_bolt::Repack>,
    shrink: Option<pintle_bolt::Shrink>,
    reader_pauses: u32,
    inflight: IntGauge,
}

impl Defragmentation {
    pub(crate) fn new(backend: &Backend, metrics: &Metrics) -> Self {
        metrics.defrag_inflight.set(1);
        Self {
            db: backend.db().clone(),
            repack: Some(backend.repack()),
            shrink: None,
            reader_pauses: 0,
            inflight: metrics.defrag_inflight.clone(),
        }
    }

    /// Runs one small transaction. Returns the time until the next step, or `None` at the end.
    pub(crate) fn step(&mut self) -> Result<Option<Duration>, pintle_bolt::Error> {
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

    fn move_pages(&mut self, pages: usize) -> Result<Option<Duration>, pintle_bolt::Error> {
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
        self.inflight.set(0);
    }
}
