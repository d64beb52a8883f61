//! The commands, and their table.

mod alarm;
mod auth;
mod backup;
mod check;
mod compaction;
mod completion;
mod console;
mod context;
mod del;
mod diagnose;
mod edit;
mod elect;
mod endpoint;
mod export;
mod get;
mod grant;
mod history;
mod import;
mod lease;
mod lock;
pub(crate) mod ls;
mod maintenance;
mod make_mirror;
mod member;
mod options;
mod put;
#[cfg(test)]
mod requests;
pub(crate) mod restart;
mod role;
mod session;
pub(crate) mod signals;
mod space;
mod status;
mod takeover;
mod top;
mod txn;
mod undelete;
mod user;
mod version;
mod watch;
mod words;

use std::pin::Pin;

use pintle_cli::program::Program;
use pintle_cli::{Flag, Flags};

pub(crate) use version::VERSION;

use crate::global_flags::GLOBAL_FLAGS;
use crate::{Context, Error};

/// A row of the table of commands.
///
/// ```text
/// const COMMAND: Command = Command {
///     usage: "auth <enable or disable>",
///     short: "Turns the check of users and permissions on or off",
///     group: AUTHENTICATION,
///     commands: &[Command {
///         usage: "enable",
///         short: "Makes clients log in; needs the user root",
///         run: Some(|context| Box::pin(enable(context))),
///         ..Command::EMPTY
///     }],
///     ..Command::EMPTY
/// };
/// ```
pub(crate) type Command = pintle_cli::program::Command<Run>;

/// The function that runs a command.
pub(crate) type Run =
    for<'a> fn(&'a mut Context) -> Pin<Box<dyn Future<Output = Result<(), Error>> + 'a>>;

/// The titles of the groups in the help text.
pub(crate) const KEY_VALUE: &str = "Key-value commands";
const MAINTENANCE: &str = "Cluster maintenance commands";
const CONCURRENCY: &str = "Concurrency commands";
const AUTHENTICATION: &str = "Authentication commands";
const UTILITY: &str = "Utility commands";

/// The program with all its commands.
pub(crate) static PROGRAM: Program<Run> = Program {
    root: Command {
        usage: "etcdctl",
        short: "Reads and writes the keys of a running cluster, and manages it.",
        commands: &[
            get::COMMAND,
            put::COMMAND,
            del::COMMAND,
            undelete::COMMAND,
            history::COMMAND,
            space::DU,
            export::COMMAND,
            import::COMMAND,
            txn::COMMAND,
            compaction::COMMAND,
            alarm::COMMAND,
            maintenance::DEFRAG,
            endpoint::COMMAND,
            maintenance::MOVE_LEADER,
            watch::COMMAND,
            version::COMMAND,
            lease::COMMAND,
            member::COMMAND,
            maintenance::SNAPSHOT,
            make_mirror::COMMAND,
            lock::COMMAND,
            elect::COMMAND,
            auth::COMMAND,
            user::COMMAND,
            role::COMMAND,
            check::COMMAND,
            completion::COMMAND,
            context::COMMAND,
            maintenance::DOWNGRADE,
            diagnose::COMMAND,
            takeover::COMMAND,
            top::COMMAND,
            space::QUOTA,
            backup::COMMAND,
            console::COMMAND,
            options::COMMAND,
            Command {
                usage: "help [command]",
                short: "Explains a command",
                group: UTILITY,
                ..Command::EMPTY
            },
        ],
        ..Command::EMPTY
    },
    groups: &[KEY_VALUE, MAINTENANCE, CONCURRENCY, AUTHENTICATION, UTILITY],
    global_flags: GLOBAL_FLAGS,
    shows_global_flags: false,
    shows_description: true,
    help_footer: "See \"etcdctl options\" for the flags that all commands share.",
    examples: include_str!("commands/examples.txt"),
};

/// The commands for a running cluster that exist only under the name `pintle`, or have further
/// flags there.
pub(crate) static OWN_PROGRAM: Program<Run> = Program {
    root: Command {
        usage: "pintle",
        commands: &[
            get::OWN_COMMAND,
            put::OWN_COMMAND,
            import::OWN_COMMAND,
            ls::COMMAND,
            edit::COMMAND,
            grant::COMMAND,
            status::COMMAND,
            restart::COMMAND,
        ],
        ..Command::EMPTY
    },
    examples: include_str!("commands/own_examples.txt"),
    ..PROGRAM
};

/// Returns the flags of a command without the last ones, which only `pintle` has.
const fn without_last(flags: &'static [Flag], count: usize) -> &'static [Flag] {
    flags.split_at(flags.len() - count).0
}

/// Fails if a flag is given together with one of the others.
fn refuse_with(flags: &Flags, name: &str, others: &[&str]) -> Result<(), Error> {
    match others.iter().find(|other| flags.is_given(name) && flags.is_given(other)) {
        Some(other) => {
            Err(Error::bad_arguments(format!("--{name} and --{other} exclude each other")))
        }
        None => Ok(()),
    }
}
