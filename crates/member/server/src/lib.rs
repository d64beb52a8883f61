//! Another name of [`pintle_server`], so that programs that depend on `server` keep compiling.
//!
//! ```no_run
//! use server::{Config, Error, Member, StopReason};
//!
//! let member: pintle_server::Member = Member::start(Config::for_tests("/tmp/member"))?;
//! # Ok::<(), Error>(())
//! ```

pub use pintle_server::*;
