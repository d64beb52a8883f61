//! Tests of the public API: against a model, against bbolt, and on a disk that crashes.
//!
//! BOLT_SEEDS=100 runs a hundred times as many seeds.

mod checksums;
mod common;
mod corrupt;
mod crash;
mod image;
mod model;
mod peers;
mod shrink;
mod threads;
mod vacuum;
