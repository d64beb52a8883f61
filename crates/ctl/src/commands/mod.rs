//! The commands, and their table.

mod alarm;
mod auth;
mod check;
mod compaction;
mod completion;
mod context;
mod del;
mod diagnose;
mod elect;
mod endpoint;
mod get;
mod lease;
mod lock;
mod maintenance;
mod make_mirror;
mod member;
mod options;
mod put;
#[cfg(test)]
mod requests;
mod role;
mod session;
mod signals;
mod takeover;
mod txn;
mod user;
mod v2_keys;
mod version;
mod watch;
mod words;

use std::pin::Pin;

use cli::program::Program;

pub(crate) use version::VERSION;

use crate::global_flags::GLOBAL_FLAGS;
use crate::{Context, Error};

/// A row of the table of commands.
///
/// ```text
/// const COMMAND: Command = Command {
///     usage: "auth <enable or disable>",
///     short: "Enable or disable authentication.",
///     group: AUTHENTICATION,
///     commands: &[Command {
///         usage: "enable",
///         short: "Enables authentication",
///         run: Some(|context| Box::pin(enable(context))),
///         ..Command::EMPTY
///     }],
///     ..Command::EMPTY
/// };
/// ```
pub(crate) type Command = cli::program::Command<Run>;

/// The function that runs a command.
pub(crate) type Run =
    for<'a> fn(&'a mut Context) -> Pin<Box<dyn Future<Output = Result<(), Error>> + 'a>>;

/// The titles of the groups in the help text.
const KEY_VALUE: &str = "Key-value commands";
const MAINTENANCE: &str = "Cluster maintenance commands";
const CONCURRENCY: &str = "Concurrency commands";
const AUTHENTICATION: &str = "Authentication commands";
const UTILITY: &str = "Utility commands";

/// The program with all its commands.
pub(crate) static PROGRAM: Program<Run> = Program {
    root: Command {
        usage: "etcdctl",
        short: "A simple command line client for etcd3.",
        commands: &[
            get::COMMAND,
            put::COMMAND,
            del::COMMAND,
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
            options::COMMAND,
            Command {
                usage: "help [command]",
                short: "Help about any command",
                long: "Help provides help for any command in the application.\nSimply type etcdctl \
                       help [path to command] for full details.",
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
    help_footer: "Use \"etcdctl options\" for a list of global command-line options (applies to \
                  all commands).",
    examples: include_str!("examples.txt"),
};
