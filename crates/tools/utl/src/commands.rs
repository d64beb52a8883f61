//! The commands, and their table.

mod backup;
mod check;
mod completion;
mod defrag;
mod dump_db;
pub(crate) mod dump_logs;
mod hashkv;
mod migrate;
mod recover;
mod restore;
mod salvage;
mod status;
#[cfg(test)]
mod tests;
mod version;

use std::ffi::OsString;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use pintle_cli::program::{Arguments, Program, Request};
use pintle_cli::{Flag, FlagKind, flag};
use pintle_print::{Format, Printable, Style, Unsupported};

use crate::{DbOpener, Error};

/// A row of the table of commands.
type Command = pintle_cli::program::Command<Run>;

/// The function that runs a command.
type Run = fn(&mut Context<'_>) -> Result<(), Failure>;

/// The flags of `snapshot restore`.
pub const RESTORE_FLAGS: &[Flag] = restore::COMMAND.flags;
pub use backup::{BACKUP_KEY_FLAG, BACKUP_RUN_FLAG};

/// The flag of commands that read a whole data directory.
const WAL_DIR_FLAG: Flag =
    flag("wal-dir", FlagKind::Path, "", "directory of the log, if it is not in the data directory");

/// The program with all its commands.
pub(crate) static PROGRAM: Program<Run> = Program {
    root: Command {
        usage: "etcdutl",
        short: "Works on backups and on the files of stopped members.",
        commands: &[
            defrag::COMMAND,
            Command {
                usage: "snapshot <subcommand>",
                short: "Works with backups of a member's db file",
                commands: &[restore::COMMAND, status::COMMAND],
                ..Command::EMPTY
            },
            hashkv::COMMAND,
            version::COMMAND,
            completion::COMMAND,
            migrate::COMMAND,
            dump_logs::COMMAND,
            dump_db::COMMAND,
            check::COMMAND,
            salvage::COMMAND,
            recover::COMMAND,
            backup::COMMAND,
            Command { usage: "help [command]", short: "Explains a command", ..Command::EMPTY },
        ],
        ..Command::EMPTY
    },
    groups: &[],
    global_flags: &[
        flag(
            "timeout",
            FlagKind::Duration,
            "10s",
            "how long to wait while another program has locked the db file; 0 has no limit",
        ),
        flag(
            "write-out",
            FlagKind::Text,
            "simple",
            "print as simple, table, json, fields or protobuf",
        )
        .letter('w')
        .values(&["simple", "table", "json", "fields", "protobuf"]),
    ],
    shows_global_flags: true,
    shows_description: false,
    help_footer: "",
    examples: include_str!("commands/examples.txt"),
};

/// All that a command needs.
pub(crate) struct Context<'a> {
    pub(crate) arguments: Arguments,
    pub(crate) opener: DbOpener,
    /// Whether the command runs under the name `pintle`, and not as etcdutl.
    pub(crate) is_pintle: bool,
    pub(crate) output: &'a mut dyn Write,
}

/// The reason why a command ends with another exit code than 0.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The command failed.
    Failed {
        /// The exit code.
        code: u8,
        /// The text after `Error: `.
        text: String,
    },
    /// The arguments are wrong, and the usage text shows the right ones. The exit code is 1.
    WrongUsage {
        /// The name of the command.
        command: &'static str,
        /// The text after `Error: `.
        text: String,
    },
}

impl Context<'_> {
    /// Returns the output format from `--write-out`.
    fn style(&self) -> Result<Style, Failure> {
        let format: Format = self.arguments.flags.text("write-out").parse()?;
        Ok(Style { format, ..Style::default() })
    }

    /// Returns the value of [`WAL_DIR_FLAG`], if it has one.
    fn wal_dir(&self) -> Option<&Path> {
        Some(Path::new(self.arguments.flags.path("wal-dir"))).filter(|dir| *dir != Path::new(""))
    }

    /// Prints a reply.
    fn print(&mut self, style: Style, reply: &impl Printable) -> Result<(), Failure> {
        let text = style.print(reply)?;
        Ok(self.output.write_all(&text)?)
    }
}

impl Failure {
    /// The number or the format of the arguments is wrong: 128.
    fn bad_arguments(text: impl Into<String>) -> Self {
        Self::Failed { code: 128, text: text.into() }
    }

    /// Anything without its own code: 1.
    fn failed(text: impl ToString) -> Self {
        Self::Failed { code: 1, text: text.to_string() }
    }

    /// Returns the text without the usage.
    pub(crate) fn into_text(self) -> String {
        match self {
            Self::Failed { text, .. } | Self::WrongUsage { text, .. } => text,
        }
    }

    /// Returns the exit code.
    pub(crate) fn code(&self) -> u8 {
        match self {
            Self::Failed { code, .. } => *code,
            Self::WrongUsage { .. } => 1,
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::failed(error)
    }
}

impl From<pintle_restore::Error> for Failure {
    fn from(error: pintle_restore::Error) -> Self {
        Self::failed(error)
    }
}

impl From<Unsupported> for Failure {
    fn from(error: Unsupported) -> Self {
        Self::Failed { code: 4, text: error.to_string() }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::failed(pintle_goformat::os_error_text(&error))
    }
}

/// Prints lines through a buffer. It is no error if nobody reads them to the end, as in
/// `dump-logs DIR | head`.
fn print_lines(
    output: &mut dyn Write,
    print: impl FnOnce(&mut dyn Write) -> Result<(), Error>,
) -> Result<(), Failure> {
    let mut buffer = BufWriter::new(output);
    let printed = print(&mut buffer);
    match printed.and(buffer.flush().map_err(Error::from)) {
        Err(Error::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => Ok(other?),
    }
}

/// Returns the usage text of a command.
pub(crate) fn usage_of(command: &str) -> String {
    match PROGRAM.parse(&[OsString::from(command), "--help".into()]) {
        Request::Help(text) => text,
        _ => String::new(),
    }
}
