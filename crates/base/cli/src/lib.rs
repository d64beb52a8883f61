//! Command lines in the formats of etcd's programs, for all of pintle's programs.
//!
//! ```text
//!  arguments --Command::parse--> Flags
//!                  |
//!          a table of `Flag`s
//! ```
//!
//! A program defines each command as a table of flags. The usage text, the defaults, the parser and
//! its error texts follow from the table, and are those of etcd's library for commands (`pflag`).
//!
//! Invariants: arguments need not be valid UTF-8, but only paths may contain other bytes; no
//! argument leads to a panic.
//!
//! This crate does not depend on what a command does.
//!
//! [`program`] has the same for programs with a tree of commands, such as etcdctl.
//!
//! Files in reading order: `os_text`, `similar`, `flag`, `command`, `program/`.

mod command;
mod flag;
mod os_text;
pub mod program;
mod similar;

pub use command::{Command, program_name};
pub use flag::{Flag, FlagKind, Flags, UsageError, flag};
pub use os_text::{NOT_UTF8, split_flag, split_list};
pub use similar::{did_you_mean, most_similar};
