//! Writes the data directory of a new member, for `utl`, `--initial-snapshot` and
//! `--initial-backup`.
//!
//! Invariants: after an error or a crash there is a complete member or none; an existing member is
//! never changed; a db file that does not match its checksums is never copied by a restore.
//!
//! This crate knows no flags and no terminal. `datadir` has the names of the files.
//!
//! Files in reading order: `error`, `dirs`, `checksum`, `db_opener`, `prepared_member`,
//! `chown_advice`, `snapshot_copy`, `new_cluster`, `first_log`, `warnings`, `safe`, `restore`.
//! The tests of whole restores are in `utl`, which has a snapshot of etcd.

mod checksum;
mod chown_advice;
mod db_opener;
mod dirs;
mod error;
mod first_log;
mod new_cluster;
mod prepared_member;
mod restore;
mod safe;
mod snapshot_copy;
mod warnings;

pub use checksum::{CHUNK_BYTES, ChecksumVerifier, has_checksum, verify_checksum};
pub use chown_advice::{chown_advice, quote_for_shell};
pub use db_opener::{DbOpener, Image};
pub use dirs::sync_dir;
pub use error::{Error, RestoreError};
pub use first_log::FirstLog;
pub use prepared_member::write_member;
pub use restore::{
    RestoreOptions, Steps, check_destination, copy_db, restore, restore_with_db, shared_revision,
};
pub use safe::SAFE_BUMP;
pub use snapshot_copy::{OnCopied, copy_snapshot};
