//! The multi-version key-value store: each changing transaction gets a revision, and each revision
//! can be read until it is compacted.
//!
//! ```text
//!                 apply thread                     any thread                background thread
//!                      |                               |                             |
//!                 Writer, WriteTxn                  Reader  <---- watch         CompactJob
//!                      |                               |                             |
//!          .-----------+---------------.---------------+-----------------------------'
//!          v                           v
//!   [ index, in memory ]        [ backend ]  active -> sealed -> db file
//!    key: newest state,          record by revision: the encoded KeyValue
//!         older revisions
//! ```
//!
//! A put is encoded once, as `mvccpb.KeyValue`. The same bytes are the record in the db file, the
//! newest state in the index (while the memory budget allows), the row of a range response and the
//! `kv` of a watch event.
//!
//! Invariants:
//!
//! - There is one writer. Its changes are in index and backend immediately, but readers see them
//!   only when the revision is published at the end of the transaction.
//! - The lock of the index is held briefly: for 64 operations of a write or 1000 keys of a read. A
//!   longer read continues at its revision, which is pinned against compaction in the meantime.
//! - Index and backend agree: each revision in the index has its record.
//! - Results and hashes depend on revisions only. They do not depend on the progress of a
//!   compaction, on what is cached in memory, or on what has reached the disk.
//! - The bytes are etcd's: keys and values of records, compaction marks, hashes.
//!
//! This crate does not depend on raft, users, sockets or the wall clock.
//!
//! Files in reading order: `revision`, `key_range`, `kv`, `record`, `event`; `index` (`key_entry`,
//! `older_changes`, `abbreviated_keys`, `tree`, `walk`, `builder`); `backend` (`write_buffer`,
//! `scan`, `checksums`); `store`, `restore`, `write`, `read` (`range_scan`, `remaining_rows`),
//! `history`, `compact`, `hash`, `raise_revision`, `compare`; `watch`.

mod backend;
mod compact;
mod compare;
mod error;
mod event;
mod hash;
mod history;
mod index;
mod key_range;
mod kv;
mod raise_revision;
mod read;
mod record;
mod restore;
mod revision;
mod store;
mod usage;
mod watch;
mod write;

pub use backend::{Backend, Bucket, PendingWrites, QuotaExemption, checksum_options};
pub use compact::{CompactJob, CompactionProgress};
pub use error::Error;
pub use event::{Event, EventKind, EventPrevKv};
pub use hash::HashKv;
pub use key_range::KeyRange;
pub use kv::KvFields;
pub use read::{
    MAX_DIRECTORIES, Range, RangeResult, RangeSize, Reader, RemainingRows, SortOrder, SortTarget,
};
pub use record::RecordKey;
pub use restore::PartialIndex;
pub use revision::Revision;
pub use store::{Options, Store, Task};
pub use usage::{Growth, Usage};
pub use watch::{
    History, HistoryError, Hub, KeyChanges, WatchBatch, WatchCancelled, WatchContent, WatchCreate,
    WatchCreateError, WatchCreated, WatchEvent, WatchEvents, WatchFilters, WatchNext, WatchOptions,
    WatchStats, WatchStream,
};
pub use write::{DeletedKey, PreviousKv, TxnResult, WriteTxn, Writer};
