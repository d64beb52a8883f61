//! Requests for a defragmentation, which the thread `db` runs.

use pintle_goformat::{GoDuration, human_bytes};

use super::Maintenance;
use crate::Error;

impl Maintenance<'_> {
    /// Shrinks the db file as far as possible. Requests are served meanwhile.
    pub async fn defragment(self) -> Result<(), Error> {
        // A snapshot may replace the file in the meantime.
        let sizes = || {
            let views = self.driver.views();
            (views.backend.db().size(), views.backend.db().size_in_use())
        };
        let (size, in_use) = sizes();
        let path = self.context.member_dir.db().display().to_string();
        tracing::info!(
            path,
            "current-db-size-bytes" = size,
            "current-db-size" = human_bytes(size),
            "current-db-size-in-use-bytes" = in_use,
            "current-db-size-in-use" = human_bytes(in_use),
            "defragmenting"
        );
        let started = self.context.now();
        let flushed = self.flush().await;
        let done = self.driver.workers.committer.vacuum().await;
        let took = self.context.now().saturating_sub(started);
        self.context.metrics.backend_defrag.observe(took.as_secs_f64());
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
            took = %GoDuration::from_std(took),
            "finished defragmenting directory"
        );
        Ok(())
    }

    /// Defragments at the start of the member, if that frees at least this many megabytes, as etcd
    /// does (`--bootstrap-defrag-threshold-megabytes`). Zero disables it.
    pub async fn defragment_at_start(self, threshold_megabytes: u64) -> Result<(), Error> {
        if threshold_megabytes == 0 {
            return Ok(());
        }
        let views = self.driver.views();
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
