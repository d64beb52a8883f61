//! Work on the files of a member: opening, committing, compacting and shrinking the db file, and
//! snapshots. It needs no raft loop.
//!
//! Files in reading order: `state_opener`, `damage`, `marker_file`, `member_list`, `db`, `vacuum`,
//! `scrub`, `defragment`, `compaction_thread`, `auto_compactor`, `snapshot`, `v2_keys_marker`,
//! `db_snapshot`.

pub(crate) mod auto_compactor;
pub(crate) mod compaction_thread;
pub(crate) mod damage;
pub(crate) mod db;
pub(crate) mod db_snapshot;
mod defragment;
pub(crate) mod disk_reserve;
pub(crate) mod founding;
pub(crate) mod kept_log;
pub(crate) mod marker_file;
pub(crate) mod member_list;
pub(crate) mod removals;
pub(crate) mod scrub;
pub(crate) mod snapshot;
pub(crate) mod state_opener;
pub(crate) mod v2_keys_marker;
pub(crate) mod vacuum;

use crate::Error;

/// Runs blocking work, such as long reads from disk, on a thread for that.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    crate::spawn_blocking(work).await.map_err(|_| Error::Stopped)?
}
