//! The options of a member, read as etcd 3.7.1 reads them.
//!
//! ```text
//!  command line, environment, config file --options, sources--> Settings --member--> MemberConfig
//! ```
//!
//! Invariants: all options are in one table; an option that cannot take effect is an error.
//!
//! Files in reading order: `options`, `sources`, `member`, `log_options`.

pub mod log_options;
mod member;
pub mod options;
pub mod quota_file;
pub mod sources;

pub use member::*;
