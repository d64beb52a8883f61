//! The command-line client: the commands of etcdctl 3.7 and, in `v2`, those of 3.4 for the v2 API.
//!
//! ```text
//!  arguments --cli::Program::parse--> command and its Arguments
//!                                          |
//!                          run(&mut Context) --ClusterClient--> cluster
//!                                          |
//!                          pintle_print::Printable --Style--> standard output
//! ```
//!
//! To add a command, write a constant of type `Command` and an async function that takes a
//! `Context` (`commands/get.rs` is an example), and add the constant to the table in
//! `commands.rs`. Help texts, flags, abbreviations and error texts follow from the tables.
//!
//! Invariants: standard output has only what etcdctl would print there; errors are `Error`s up to
//! the exit code; commands use the [`Streams`] of their context, so tests need no process.
//!
//! Files in reading order: `program`, `commands`, `commands/get`, `context`, `error`,
//! `global_flags`, `environment`, `contexts`, `context_check`, `settings`, `srv_endpoints`,
//! `setup`, `group_guard`, `streams`, `go_number`, `input`, `quoted`, `event_process`,
//! `report`, `suggestions`, `waiting_members`, `v2_migration`.

mod commands;
mod context;
mod context_check;
mod contexts;
mod environment;
mod error;
mod event_process;
mod global_flags;
mod go_number;
mod group_guard;
mod input;
mod key_file;
mod program;
mod quoted;
mod report;
mod settings;
mod setup;
mod srv_endpoints;
mod streams;
mod suggestions;
#[cfg(test)]
mod tests;
mod v2;
mod v2_migration;
mod waiting_members;

pub use program::{own_topics, run, run_as_pintle, run_with, topics};
pub use report::WRITE_OUT;
pub use streams::Streams;
pub use suggestions::{suggest_contexts, suggest_keys};
pub use v2_migration::{COMMAND as V2_MIGRATION, start as start_v2_migration};

use context::Context;
use error::Error;
use report::Report;
