//! Copies the keys of the v2 API to v3 keys, online.
//!
//! ```text
//!   Source: tree, changes --> Copier --> Target: keys, records, position
//! ```
//!
//! Guarantee: "complete" means that each key that the v2 API lists has an equal copy, and that no
//! client has written or refreshed one during the quiet time; a source that contradicts the copies
//! changes none of them without `resync`.
//!
//! Invariants:
//!
//! - The position in the target covers exactly the changes that were written with it or before it.
//!   So the process may be killed at any moment.
//! - A key that another client has written is neither overwritten nor deleted.
//! - Of two processes with the same prefix, the one that was started last continues.
//!
//! The migration stops with an error if two keys would get the same name, or if a value exceeds
//! the target's `--max-request-bytes`.
//!
//! Files in reading order: `source`, `target`, `copier`, `history`, `copier/finish`, `names`.

mod copier;
mod history;
mod names;
mod source;
mod target;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use pintle_client::{ClusterClient, HttpClient, Options, V2Error};

use copier::Copier;
pub use copier::{Comparison, Preview};
pub use names::{count, examples};
use source::Source;
use target::Target;

use crate::retry::{RETRY_INTERVAL, is_transient};

/// The reason why the migration has stopped.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("v2 keys: {0}")]
    Source(#[from] V2Error),
    #[error("v3 keys: {0}")]
    Target(#[from] pintle_client::Error),
    #[error("another process has taken over the migration")]
    TakenOver,
    #[error("the v3 cluster has lost the position of the migration")]
    PositionLost,
    #[error(
        "the v2 cluster seems to be wiped or restored: {0}. The v3 keys stay, and may be the only \
         ones left"
    )]
    Diverged(String),
    /// The value is the prefix of the migration's records.
    #[error("the migration is already complete")]
    Finished(String),
    /// The copies come from another directory or cluster. `records` is the prefix of their records.
    #[error("the v3 keys are copies of {stored}, not of {ours}")]
    OtherSource { stored: String, ours: String, records: String },
    #[error(
        "clients still write v2 keys, such as {0}: stop them or take away their permission, and \
         run the command again"
    )]
    StillWritten(String),
    #[error("{0}")]
    Refused(String),
}

impl Failure {
    /// Returns true if the next attempt may succeed.
    fn is_transient(&self) -> bool {
        match self {
            Failure::Source(V2Error::Unreachable(_)) | Failure::PositionLost => true,
            // Internal errors, such as a timeout or an election.
            Failure::Source(V2Error::Api { code, .. }) => (300..400).contains(code),
            Failure::Target(error) => is_transient(error),
            _ => false,
        }
    }
}

/// The receiver of the messages and the progress of one attempt.
pub trait Report: std::fmt::Debug {
    /// Shows a message.
    fn line(&self, text: &str);

    /// Sets the number of writes and deletions so far.
    fn set_written(&self, count: u64);

    /// Sets the progress of a comparison that takes several transactions, in keys.
    fn set_compared(&self, done: usize, total: usize);
}

/// The directory of v2 keys to copy, and the place of the copies.
#[derive(Debug)]
pub struct Migration {
    source: Arc<Source>,
    target: Options,
    target_prefix: String,
    /// The number of clients that were created for the target.
    attempts: AtomicUsize,
    /// Copy all keys of the source at the start, whatever its history is.
    resync: bool,
    new_report: fn() -> Box<dyn Report>,
}

impl Migration {
    /// Creates a migration. `new_report` is called for each attempt.
    pub fn new(
        source: HttpClient,
        directory: &str,
        target: Options,
        target_prefix: &str,
        resync: bool,
        new_report: fn() -> Box<dyn Report>,
    ) -> Migration {
        let source = Arc::new(Source::new(source, directory));
        Migration {
            source,
            target,
            target_prefix: target_prefix.to_owned(),
            attempts: AtomicUsize::new(0),
            resync,
            new_report,
        }
    }

    fn target(&self) -> Result<Target, Failure> {
        // Each attempt begins at another endpoint: a member may accept connections but not answer.
        let mut options = self.target.clone();
        let first = self.attempts.fetch_add(1, Ordering::Relaxed) % options.endpoints.len().max(1);
        options.endpoints.rotate_left(first);
        Ok(Target::new(ClusterClient::pick_first(options)?, &self.target_prefix))
    }

    async fn open(&self, resync: bool) -> Result<Copier, Failure> {
        let report = (self.new_report)();
        Copier::open(Arc::clone(&self.source), self.target()?, report, resync).await
    }

    /// Returns what the migration would do, without writing anything.
    pub async fn preview(&self) -> Result<Preview, Failure> {
        let tree = self.source.read().await?;
        copier::preview(self.source.directory(), &tree, &mut self.target()?).await
    }

    /// Copies all keys and then each change. Ends only with an error.
    pub async fn follow(&self) -> Result<!, Failure> {
        let mut copier = self.open(self.resync).await?;
        loop {
            let Err(error): Result<!, _> = copier.follow().await;
            if !error.is_transient() {
                return Err(error);
            }
            copier.report(&format!("{error}; trying again"));
            copier = self.reopen().await?;
        }
    }

    /// Opens the migration again after a transient error. It continues from the stored position.
    async fn reopen(&self) -> Result<Copier, Failure> {
        loop {
            tokio::time::sleep(RETRY_INTERVAL).await;
            match self.open(false).await {
                Err(error) if error.is_transient() => {}
                result => return result,
            }
        }
    }

    /// Copies the last changes and ends the migration, if all keys are equal and no client writes
    /// for `quiet_time`.
    pub async fn finish(
        &self,
        quiet_time: Duration,
        skips_hidden: bool,
    ) -> Result<Comparison, Failure> {
        self.open(self.resync).await?.finish(quiet_time, skips_hidden).await
    }
}
