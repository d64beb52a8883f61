//! The offline tool for data directories and snapshots: the commands of etcdutl 3.7, those of
//! etcd-dump-logs and etcd-dump-db, and a check of all files.
//!
//! ```text
//!  arguments --cli::Program::parse--> commands --DbOpener, paths--> snapshot_status, hash_kv,
//!                                         |                         defragment, migrate, restore
//!                        pintle_print::Printable |                                |
//!                                         v                                v
//!                                  standard output                  files on a `Disk`
//! ```
//!
//! The functions for files can be used without the command line.
//!
//! Invariants: a file that is only read is never changed; a file is replaced, or a directory
//! created, with one rename after everything in it is synced; no db file is used while a member has
//! it open; a replaced file keeps its owner and mode.
//!
//! Files in reading order: `snapshot_status`, `hash_kv`, `defragment`, `migrate`, `v2_backup`,
//! `salvage`, `recover/`, `dump_logs/`, `dump_db/`, `check/`, `takeover`, `replay_check/`,
//! `key_usage`, `error`; `program`, `commands/`. The crate `restore` opens db files and writes new
//! members.

mod backups;
mod check;
mod commands;
mod defragment;
mod dump_db;
mod dump_logs;
mod error;
#[cfg(test)]
mod fixture;
mod hash_kv;
mod key_usage;
mod migrate;
mod program;
mod recover;
pub mod replay_check;
mod salvage;
mod snapshot_status;
mod takeover;
mod v2_backup;

pub use backups::{Backup, OldKeys, OldState};
pub use check::check;
pub use commands::{BACKUP_KEY_FLAG, BACKUP_RUN_FLAG, RESTORE_FLAGS};
pub use defragment::defragment;
pub use error::{Error, MigrationError, RecoverError};
pub use hash_kv::hash_kv;
pub use key_usage::key_usage;
pub use migrate::migrate;
pub use pintle_restore::{ChecksumVerifier, DbOpener, has_checksum};
pub use program::{run, run_parsed, run_with, topics};
pub use snapshot_status::{check_snapshot_pages, snapshot_status};
pub use takeover::{check_takeover, cluster_version};
pub use v2_backup::{V2Backup, back_up_v2};
