//! A member of a pintle cluster inside your own program or test.
//!
//! ```no_run
//! # async fn example() -> Result<(), pintle_server::Error> {
//! use pintle_server::{Config, Member};
//!
//! let member = Member::start(Config::for_tests("/tmp/member"))?;
//! member.ready().await?;
//! println!("connect any etcd client to {:?}", member.client_urls());
//! member.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! Guarantee: a member shares no state with others in the process, and a stopped one leaves no
//! thread, socket or file lock behind. The crate installs no signal handler, logger, panic hook or
//! allocator, and never exits the process. It logs with `tracing`.
//!
//! The features `console` (the web console) and `cloud` (backups in buckets) are on by default.
//! Without one of them, a member refuses to start with the options that need it.
//!
//! This is the only crate of pintle with a stable API. `docs/develop/embedding.md` is its manual.
//!
//! One inotify descriptor and tokio's socket pair for signals are shared by all members, and stay
//! open. A DNS lookup that hangs, or an audit log whose disk does, keeps its thread until it
//! returns.
//!
//! The first use of TLS in a process takes 65 ms more, unless the build has
//! `AWS_LC_SYS_NO_JITTER_ENTROPY=1` in its environment.

// Files in reading order: `config`, `member`, `error`, `start`, `data_dir`, `listeners`,
// `certificates`, `free_ports`, `bootstrap`, `healing`, `run`, `part_options`, `audit_log`,
// `span_exporter`, `startup_log`, `failure_log`, `mlock`, `block_on`, `file_check`, `program`,
// `version`.

#![warn(missing_docs)]

mod audit_log;
mod backups;
mod block_on;
mod bootstrap;
mod certificates;
mod config;
#[cfg(feature = "console")]
mod console_thread;
mod data_dir;
mod error;
mod failure_log;
mod file_check;
mod free_ports;
mod healing;
mod listeners;
mod member;
mod metrics;
mod mlock;
mod part_options;
#[doc(hidden)]
pub mod program;
mod quota_file;
mod reported_settings;
mod run;
mod span_exporter;
mod start;
mod startup_log;
#[doc(hidden)]
pub mod version;

pub use self::config::Config;
pub use self::error::{Error, StopReason};
pub use self::member::Member;
