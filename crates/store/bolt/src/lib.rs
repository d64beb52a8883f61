//! The db file in bbolt's format, with one writer and any number of readers that do not block each
//! other.
//!
//! ```text
//!   ReadTx ... ReadTx            WriteTx              one at a time
//!      |          |                 |   nodes in memory on the path to each change
//!      |          |                 |   commit: rebalance, spill into free pages
//!      v          v                 v
//!   [ cache of checked pages ]   [ freelist ]         pending pages wait for older readers
//!      |                            |
//!      '------ pread --- file --- pwrite, sync, meta page, sync
//! ```
//!
//! The file is an array of pages. Commits alternate between two meta pages. The valid one with the
//! higher txid points to the root bucket, whose keys are the names of the buckets. All buckets are
//! copy-on-write B+trees.
//!
//! Guarantees:
//! - A page that any transaction can reach is never overwritten. So readers need no locks, and a
//!   crash at any moment leaves the last commit intact.
//! - A page freed by commit `n` is overwritten only once `n` is durable and every reader of an
//!   earlier state that could see the page is gone.
//! - Everything read from the file is checked before use. A corrupt page is an [`Error`] and never
//!   a panic. With [`ChecksumOptions`], so is a page that has changed since it was written.
//! - Written files have the structure that bbolt relies on (see [`ReadTx::check_shape`]), so that
//!   etcd can use them at any time. As in etcd, the freelist is not stored.
//!
//! The crate does not interpret keys and values: it knows no revisions, no protobuf and no raft
//! index. It does not map the file into memory and has no unsafe code.
//!
//! Files in reading order: `page` and `meta` (the format), `pager`, `cache`, `cursor`, `read`;
//! `node`, `write`, `rebalance`, `spill`, `page_runs`, `freelist`, `commit`; `db`, `open`, `walk`;
//! `check`, `image`, `vacuum`, `shrink`, `repack`; `checksums`, `checksum_file`, `verify`,
//! `salvage`; `leaves`, `image_parser`.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)
)]

mod bytes_at;
mod cache;
mod check;
mod checksum_file;
mod checksums;
mod commit;
mod cursor;
mod db;
mod error;
mod freelist;
mod image;
mod image_parser;
mod leaves;
mod many_values;
mod meta;
mod node;
mod open;
mod page;
mod page_runs;
mod pager;
mod read;
mod rebalance;
mod repack;
mod salvage;
mod shrink;
mod spill;
mod vacuum;
mod verify;
mod walk;
mod write;

pub use check::Problem;
pub use checksums::{ChecksumEvent, ChecksumOptions, ChecksumState};
pub use commit::CommitStats;
pub use db::{Db, FreePageSearch, Options};
pub use error::{Error, OpenError};
pub use image_parser::ImageParser;
pub use leaves::{Leaf, LeafExtent, Piece};
pub use read::{Bucket, Range, ReadTx};
pub use repack::Repack;
pub use salvage::{DamagedPage, SaveRecord};
pub use shrink::{Shrink, ShrinkStep};
pub use vacuum::VacuumStep;
pub use write::{WriteRange, WriteTx};
