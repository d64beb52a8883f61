//! Clean paths and percent-encoding, for URLs, keys of the v2 API and status messages of gRPC.
//!
//! Invariant: no input leads to a panic.
//!
//! This crate does not depend on the syntax of whole URLs, which is in `net`. Callers decide which
//! bytes need an escape, and have their own error texts.
//!
//! Files in reading order: `path`, `percent_encoding`.

mod path;
mod percent_encoding;

pub use path::{canonical_path, clean_path};
pub use percent_encoding::{DecodedByte, percent_decode, percent_encode, unescape_valid};
