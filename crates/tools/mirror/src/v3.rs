//! Copies the keys of a cluster to another one, and follows their changes.
//!
//! ```text
//!   Source: keys, watch --> Mirror --> Target: keys, position
//!       '-- time of leases --> Leases --> renewals
//! ```
//!
//! Guarantee: before a mirror continues, and before a drain succeeds, the copies equal the source
//! at the copied revision; if the source contradicts them, the mirror stops and changes none
//! without `resync`. If that revision is compacted, a copy without a lease is deleted only if a
//! member of the source has kept running.
//!
//! Invariants:
//!
//! - The position in the target covers exactly the changes that were written with it or before it,
//!   and is a condition of each write. So the process may be killed at any moment, and a second one
//!   cannot write. The exceptions are a user without access to the position, and a value that fills
//!   a whole request.
//! - A revision of the source is one transaction in the target, unless it is too large for that.
//! - Only keys that the mirror itself has written are deleted when all keys are compared.
//! - A lease has the same ID in both clusters.
//!
//! Files in reading order: `mirror`, `position`, `mirror/all_keys`, `comparison`, `source`,
//! `target`, `revisions`, `leases`, `session`, `failure`.

mod comparison;
mod failure;
mod leases;
mod mirror;
mod position;
mod revisions;
mod session;
mod source;
mod target;

pub use failure::Failure;
pub use mirror::{Goal, Mirror, Report};
pub use session::Session;
pub use source::Source;
pub use target::Target;
