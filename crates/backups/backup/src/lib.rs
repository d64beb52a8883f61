//! Continuous backups: a member uploads full copies of its state (*bases*) and the entries that it
//! has applied (*segments*) into a directory that only this process writes (a *run*).
//!
//! `docs/reference/backup-format.md` has the format. The guarantees:
//!
//! 1. A restore gives exactly the state at the point that was asked for, or fails and names the
//!    nearest points. It never chooses between two histories: it takes the owner's, or asks.
//! 2. A member reports a healthy backup only if a plain restore would take its cluster's data.
//! 3. Only an undisputed owner is pruned, and only its own members prune it.
//! 4. A member without a key uploads nothing to a target whose newest base is encrypted.
//!
//! ```text
//!   apply --> Buffer --> Shipper --> Store --> Target
//!                                      |
//!                 Catalog --> Routes --+--> Plan --> replay
//!                     |                +--> verify, prune
//!                     +--> Ownership --> TargetStatus
//! ```
//!
//! Invariants:
//!
//! - Apply only adds to a bounded buffer; it never waits for a target.
//! - A name has one content: a retry sends the same bytes.
//! - The log of a run has no holes. A member that misses an entry begins a new run.
//! - Each run belongs to one history, in which points are ordered by their indexes.
//! - A replay goes from one run to another only where they have the same request.
//!
//! Files in reading order: `names`, `target`, `directory`, `keys`, `object`, `store`, `segment`,
//! `manifest`; `listing`, `catalog`, `history`, `facts`, `comparison`, `owner`; `secrets`,
//! `buffer`, `identity`, `encryption`, `shipper`, `uploader`; `routes`, `plan`, `times`, `replay`,
//! `restore`, `candidate`, `newest`, `verify`, `prune`.

mod buffer;
mod candidate;
mod catalog;
mod comparison;
mod directory;
mod encryption;
mod error;
mod facts;
mod history;
mod identity;
mod keys;
mod listing;
mod manifest;
mod names;
mod newest;
mod object;
mod owner;
mod plan;
mod prune;
mod replay;
mod restore;
mod routes;
mod secrets;
mod segment;
mod shipper;
mod store;
mod target;
#[cfg(test)]
mod tests;
mod times;
mod uploader;
mod verify;

pub use buffer::{Buffer, tap};
pub use candidate::Candidate;
pub use catalog::{Catalog, Run};
pub use directory::Directory;
pub use error::{CLAIM_ADVICE, Error};
pub use history::{HistoryEnd, HistoryId, Origin};
pub use identity::Identity;
pub use keys::{KeyFileError, Keys, KeysError};
pub use listing::has_later_run;
pub use names::{BaseName, InvalidLabel, Position, RunId, SegmentName, UnixMillis, check_label};
pub use newest::NewestPoint;
pub use owner::{Ownership, find_owner};
pub use plan::{Plan, Point};
pub use prune::{Retention, find_expired, find_objects_of_run, may_have_last_copy};
pub use replay::{DbFile, Progress, Replay};
pub use restore::Restore;
pub use routes::{Route, Routes};
pub use shipper::{
    LossSearch, Member, Merging, SearchResult, Shipper, ShipperOptions, ShipperStatus, Spool,
};
pub use store::{Store, object_bytes};
pub use target::{Target, Visitor};
pub use times::{Range, find_gaps};
pub use uploader::{TargetStatus, Uploader};
pub use verify::{Verification, find_lost_base, verify};
