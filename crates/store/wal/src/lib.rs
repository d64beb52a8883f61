//! The write-ahead log and the snapshot files, in etcd's format.
//!
//! ```text
//!   append(entries, hard state)          save_snapshot          snap::save
//!        | frames in one buffer,              |                     |
//!        v one write                          v                     v
//!   0..0-0..0.wal  0..1-0..5.wal  0..2-0..9.wal (tail)       TERM-INDEX.snap
//!   |crc|meta|...| |crc|meta|state|...| ....|records|zeros|         ^
//!        |              |                   |     next: 0.tmp       |
//!        purge          release_lock_to     sync, cut                     read
//! ```
//!
//! Guarantees:
//!
//! * Records that a successful sync covered are read back by every later open, in order, even if
//!   records written after them are lost.
//! * A torn record (one that was only partly written) at the end of the log is truncated. A record
//!   whose bytes changed later is an error.
//! * After a failed write or sync the log accepts no more records.
//! * The memory for reading a log hardly depends on its size.
//! * No file content causes a panic.
//!
//! The crate does not interpret terms or entries, and knows neither the leader nor the time.
//!
//! Files in reading order: `record` (encoding), `decoder` (decoding), `replay` (the state that the
//! records add up to), `stored_entries`, `segment`, `repair`, `wal` (create, open, append, cut),
//! `next_segment`, `committed`, `tail`, `snap`.

mod committed;
mod decoder;
mod error;
mod next_segment;
mod record;
mod repair;
mod replay;
mod segment;
pub mod snap;
mod stored_entries;
mod tail;
mod wal;

pub use committed::{Bookmark, CommittedEntries, CommittedRead, count_segments_from};
pub use decoder::{Decoder, Record};
pub use error::Error;
pub use next_segment::NextSegmentJob;
pub use record::{EntryRef, RecordType};
pub use repair::RepairedSegment;
pub use replay::{LoadedLog, RecoveredLog, SnapshotId, read, read_from, read_until_damage};
pub use segment::{UNFINISHED_FIRST_SEGMENT, is_log_file, is_segment, purge};
pub use stored_entries::StoredEntries;
pub use tail::read_after;
pub use wal::{MustSync, Options, Wal};
