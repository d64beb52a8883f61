//! The commands of etcdctl 3.4 for the v2 API, which `ETCDCTL_API=2` selects.
//!
//! ```text
//!  arguments --parse--> command and its Arguments, or a help text
//!                           |
//!            run(&mut Context) --Client--> /v2/keys, /v2/members, /v2/auth
//! ```
//!
//! Invariants: the texts and exit codes are those of etcdctl, which has other rules for flags and
//! errors here than for v3. The text of an `Error` is printed without a prefix.
//!
//! Files in reading order: `parse`, `help`, `client`, `keys`, `reply`, `watch`, `member`, `health`,
//! `auth`, `user`, `role`, `import`, `backup`,
//! `global_flags`.

mod auth;
mod backup;
mod client;
mod global_flags;
mod health;
mod help;
mod import;
mod keys;
mod member;
mod parse;
mod reply;
mod role;
#[cfg(test)]
mod tests;
mod user;
mod watch;

use std::ffi::OsString;
use std::io::Write as _;

use crate::commands::Command;
use crate::program::run_command;
use crate::{Context, Error, Streams};

use parse::Usage;

/// The program with all its commands, in the order of the help.
static PROGRAM: Command = Command {
    usage: "etcdctl",
    short: "Reads and writes the keys of the v2 API.",
    flags: global_flags::GLOBAL_FLAGS,
    commands: &[
        backup::COMMAND,
        health::COMMAND,
        keys::MK,
        keys::MKDIR,
        keys::RM,
        keys::RMDIR,
        keys::GET,
        keys::LS,
        keys::SET,
        keys::SETDIR,
        keys::UPDATE,
        keys::UPDATEDIR,
        watch::WATCH,
        watch::EXEC_WATCH,
        member::COMMAND,
        import::COMMAND,
        user::COMMAND,
        role::COMMAND,
        auth::COMMAND,
        Command { usage: "help [command]", short: "Explains a command", ..Command::EMPTY },
    ],
    ..Command::EMPTY
};

/// Runs the program, and returns the exit code.
pub(crate) fn run(
    is_pintle: bool,
    arguments: &[OsString],
    variables: Vec<(OsString, OsString)>,
    mut streams: Streams,
) -> u8 {
    // As in `program::run_with`, nobody could be told about write errors.
    match parse::parse(&PROGRAM, arguments) {
        Err(Usage { output, errors, code }) => {
            let _ = streams.output.write_all(output.as_bytes());
            let _ = streams.errors.write_all(errors.as_bytes());
            code
        }
        Ok((run, arguments)) => {
            let mut context = Context::new(arguments, variables, streams);
            context.is_pintle = is_pintle;
            let Err(Error { code, text, .. }) = run_command(run, &mut context) else { return 0 };
            if !text.is_empty() {
                let _ = context.write_error_line(text);
            }
            code
        }
    }
}

/// Returns the error of a command about keys. The exit code is 1 for invalid arguments, 2 if no
/// server can be reached, and 4 for errors of servers.
fn failed(code: u8, reason: impl std::fmt::Display) -> Error {
    Error::with_code(code, format!("Error:  {reason}"))
}

/// Returns the error of a command about members, users or roles.
fn refused(reason: impl Into<String>) -> Error {
    Error::with_code(1, reason)
}
