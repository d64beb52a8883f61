//! Copies keys to a cluster and follows their changes: [`v3`] from v3 keys (`make-mirror`), and
//! [`v2`] from the tree of the v2 API (`v2-migration`, and `make-mirror` for v2 keys).
//!
//! Invariants of both:
//!
//! - The position is a key of the target. It is written with the copies that it covers, and is a
//!   condition of these writes. So a process may be killed at any moment, and only one can write.
//! - A source that contradicts the copies changes none of them, unless the caller asks for that.
//!
//! Each module states its guarantee and the exceptions.
//!
//! This crate does not depend on flags, exit codes, signals or a terminal. The caller passes
//! clients, receives messages and progress through a `Report`, and adds remedies to a `Failure`.
//!
//! Files in reading order: `position_key`, `source_processes`, `retry`, `v3`, `v2`.

mod position_key;
mod retry;
mod source_processes;
pub mod v2;
pub mod v3;
