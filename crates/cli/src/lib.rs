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
//! Numbers, booleans and durations have the formats of Go's standard library, and sizes that of
//! etcd's output and log.
//!
//! Invariants: arguments need not be valid UTF-8, but only paths may contain other bytes; no
//! argument leads to a panic.
//!
//! This crate does not depend on what a command does.
//!
//! [`program`] has the same for programs with a tree of commands, such as etcdctl.
//!
//! Files in reading order: `number`, `duration`, `size`, `os_text`, `similar`, `flag`, `command`,
//! `program/`.

mod command;
mod duration;
mod flag;
mod number;
mod os_text;
pub mod program;
mod similar;
mod size;

pub use command::{Command, Parsed, program_name};
pub use duration::{GoDuration, ParseDurationError};
pub use flag::{Flag, FlagKind, Flags, flag};
pub use number::{ParseNumberError, parse_bool, parse_int, parse_uint};
pub use os_text::{NOT_UTF8, os_error_text, quoted, split_flag, split_list};
pub use similar::{did_you_mean, most_similar};
pub use size::{human_bytes, parse_bytes};
