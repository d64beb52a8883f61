//! Maintenance of a running member: snapshots, hashes, defragmentation, quota and corruption.

mod confirm_checksums;
mod corruption;
mod defragment;
mod quota_alarm;

use std::sync::Arc;

use pintle_mvcc::HashKv;

use crate::context::Context;
use crate::driver::Driver;
use crate::storage::blocking;
use crate::{DbSnapshot, Error};

/// The handle for snapshots, hashes, defragmentation and the quota of the db file.
#[derive(Clone, Copy)]
pub struct Maintenance<'a> {
    context: &'a Context,
    driver: &'a Driver,
}

impl<'a> Maintenance<'a> {
    pub(crate) fn new(driver: &'a Driver) -> Self {
        Self { context: &driver.context, driver }
    }

    /// Returns when the compactions up to `revision` are finished and committed to the db file.
    pub async fn wait_compacted(self, revision: i64) -> Result<(), Error> {
        let mut changes = self.driver.workers.compactions.changes();
        loop {
            let store = self.driver.views().reader.clone();
            if store.is_compacting_to(revision)? {
                changes.changed().await.map_err(|_| Error::Stopped)?;
                continue;
            }
            self.flush().await?;
            // A snapshot may have brought a db file in which the compaction is not finished.
            if store.backend().is_same(&self.driver.views().backend) {
                return Ok(());
            }
        }
    }

    /// Returns when everything applied by now is committed to the db file.
    pub async fn flush(self) -> Result<(), Error> {
        let mut commits = self.driver.workers.committer.commits();
        let mut begun = None;
        loop {
            if self.context.member_status.stopped.is_set() {
                return Err(Error::Stopped);
            }
            let flush = self.driver.with_raft_loop(|it| it.flush(begun)).await?;
            let flush = flush.map_err(|_| Error::Stopped)?;
            // The next notification may be for an earlier commit, so the number decides.
            if flush.backend.commits() >= flush.commits {
                return Ok(());
            }
            if self.context.member_status.stopped.is_set() {
                return Err(Error::Stopped);
            }
            begun = Some(flush);
            commits.changed().await.map_err(|_| Error::Stopped)?;
        }
    }

    /// Returns when less than `bytes` of the applied changes wait for a commit to the db file.
    pub async fn wait_for_commits(self, bytes: usize) -> Result<(), Error> {
        let mut commits = self.driver.workers.committer.commits();
        while self.driver.views().backend.uncommitted_bytes() >= bytes {
            if self.context.member_status.stopped.is_set() {
                return Err(Error::Stopped);
            }
            commits.changed().await.map_err(|_| Error::Stopped)?;
        }
        Ok(())
    }

    /// Takes a snapshot of the db file with everything applied by now.
    pub async fn db_snapshot(self) -> Result<DbSnapshot, Error> {
        self.flush().await?;
        Ok(DbSnapshot::of(&self.driver.views().backend, &self.context.metrics))
    }

    /// Returns the hash of the whole db file.
    pub async fn hash(self) -> Result<u32, Error> {
        self.flush().await?;
        let reader = self.driver.views().reader.clone();
        let timer = self.context.metrics.hash.start_timer();
        let hash = self.run_hash(move || Ok(reader.hash()?)).await;
        timer.observe_duration();
        hash
    }

    /// Returns the hash of the key history up to a revision.
    pub async fn hash_kv(self, revision: i64) -> Result<HashKv, Error> {
        let reader = self.driver.views().reader.clone();
        let timer = self.context.metrics.hash_rev.start_timer();
        let hash = self.run_hash(move || Ok(reader.hash_kv(revision)?)).await;
        timer.observe_duration();
        hash
    }

    async fn run_hash<T: Send + 'static>(
        self,
        hash: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let permit = Arc::clone(&self.driver.hash_permits).acquire_owned().await;
        blocking(move || {
            // The permit is held until the work is done, even if the caller has gone away.
            let _permit = permit;
            hash()
        })
        .await
    }
}
