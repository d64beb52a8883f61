//! Continuous backups: a member uploads full copies of its state (*bases*) and the entries that it
//! has applied (*segments*) into a directory that only this process writes (a *run*).
//!
//! The guarantee: a restore gives exactly the state at the point that was asked for, or fails and
//! names the nearest points. `docs/reference/backup-format.md` has the format.
//!
//! ```text
//!   apply --> Buffer --> Shipper --> Store --> Target
//!                                      |
//!                 Catalog --> Routes --+--> Plan --> replay
//!                                      +--> verify, prune
//! ```
//!
//! Invariants:
//!
//! - Apply only adds to a bounded buffer; it never waits for a target.
//! - A name has one content: a retry sends the same bytes.
//! - The log of a run has no holes. A member that misses an entry begins a new run.
//! - Runs are ordered by their origin and by indexes. Clocks decide only where an origin is
//!   missing.
//! - Cluster id, term and index do not identify an entry: after a wipe or a restore they repeat. So
//!   a replay goes from one run to another only where they have the same request.
//!
//! Files in reading order: `names`, `target`, `directory`, `keys`, `object`, `store`, `segment`,
//! `manifest`, `origin`; `secrets`, `buffer`, `shipper`; `catalog`, `routes`, `plan`, `times`,
//! `detours`, `replay`, `verify`, `prune`.

mod buffer;
mod catalog;
mod detours;
mod directory;
mod error;
mod keys;
mod manifest;
mod names;
mod object;
mod origin;
mod plan;
mod prune;
mod replay;
mod routes;
mod secrets;
mod segment;
mod shipper;
mod store;
mod target;
#[cfg(test)]
mod tests;
mod times;
mod verify;

pub use buffer::{Buffer, tap};
pub use catalog::{Catalog, Run};
pub use detours::Detours;
pub use directory::Directory;
pub use error::Error;
pub use keys::{KeyFileError, Keys, KeysError};
pub use names::{BaseName, InvalidLabel, Position, RunId, SegmentName, UnixMillis, check_label};
pub use origin::Origin;
pub use plan::{Plan, Point};
pub use prune::{Retention, find_expired, find_objects_of_run};
pub use replay::{DbFile, Progress, Replay};
pub use routes::{Route, Routes};
pub use shipper::{
    LossSearch, Member, SearchResult, Shipper, ShipperOptions, ShipperStatus, Spool,
};
pub use store::{Store, object_bytes};
pub use target::{ListedObject, Target, Visitor};
pub use times::{Range, find_gaps};
pub use verify::{Verification, verify};
