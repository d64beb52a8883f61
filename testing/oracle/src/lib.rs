//! Compares `crates/store/raft` with another implementation, raft-rs: two clusters, one of each,
//! get the same inputs from a seed, and must be in the same state whenever all messages are
//! processed.
//!
//! This crate contains only the test `tests/it`. raft-rs has other authors and also follows
//! etcd-io/raft. Where the two differ, one of them is wrong, or the difference is deliberate and
//! listed in `tests/it/main.rs`.
