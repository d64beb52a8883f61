//! Programs with a tree of commands, which behave as those of Go's library cobra.

mod completion;
mod examples;
mod find;
mod help;
mod parse;
mod similar;
#[cfg(test)]
mod tests;
mod topic;

use std::borrow::Cow;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use crate::flag::{Flag, FlagKind, Flags, flag};
use crate::similar::did_you_mean;

pub use completion::SHELLS;
pub use examples::{example_lines, shell_words};
pub use help::flag_lines;
pub use similar::similar_names;
pub use topic::Topic;

/// A program with its commands. `R` is the type of the functions that run them.
#[derive(Debug)]
pub struct Program<R: 'static> {
    /// The program itself, with its commands.
    pub root: Command<R>,
    /// The titles of the groups in which the help lists the commands.
    pub groups: &'static [&'static str],
    /// Flags that all commands have, sorted by name.
    pub global_flags: &'static [Flag],
    /// The help of each command lists the global flags.
    pub shows_global_flags: bool,
    /// The help begins with the command's description.
    pub shows_description: bool,
    /// The last line of each help text; may be empty.
    pub help_footer: &'static str,
    /// Examples for the help, in the format of `program/examples.rs`; may be empty.
    pub examples: &'static str,
}

/// A command of a [`Program`]: one that runs, or one with further commands.
#[derive(Debug)]
pub struct Command<R: 'static> {
    /// The usage line, which begins with the name: `get [options] <key> [range_end]`.
    pub usage: &'static str,
    /// A description of one line. Help does not list a command without one.
    pub short: &'static str,
    /// The description for the command's own help, if it is longer.
    pub long: &'static str,
    /// The title of its group in the help.
    pub group: &'static str,
    /// The command's own flags, sorted by name.
    pub flags: &'static [Flag],
    /// Its commands, in the order of suggestions. The help sorts them.
    pub commands: &'static [Command<R>],
    /// The valid values if the command takes exactly one argument.
    pub valid_arguments: &'static [&'static str],
    /// The function that runs it; `None` if it only has commands.
    pub run: Option<R>,
    /// Whether it came after another command with the same first letters. That one keeps the
    /// abbreviations which fit both.
    pub is_newer: bool,
    /// Whether unknown flags with two dashes are words, which the command passes on.
    pub passes_flags_on: bool,
}

/// The arguments of a command.
#[derive(Debug, Clone)]
pub struct Arguments {
    /// The values of its flags, and of the global ones.
    pub flags: Flags,
    /// All other arguments.
    pub words: Vec<OsString>,
    /// The number of `words` before `--`, if there was one.
    pub words_before_dashes: Option<usize>,
}

/// The result of [`Program::parse`]. All texts end with a line break.
#[derive(Debug)]
pub enum Request<R: 'static> {
    /// Run a command.
    Run(&'static R, Arguments),
    /// Print a help text to standard output.
    Help(String),
    /// Print to standard error that `help` does not know the command.
    UnknownTopic(String),
    /// Print to standard error that there is no such command, and exit with code 1.
    UnknownCommand(String),
    /// Print an error with the usage text to standard error, and exit with code 1.
    Invalid(String),
}

/// The commands from the program to the one that was found.
type Path<R> = [&'static Command<R>];

/// A flag that every command has.
pub(crate) static HELP: Flag = flag("help", FlagKind::Bool, "", "explain this command").letter('h');
/// The name of the command that prints help.
const HELP_COMMAND: &str = "help";

impl Arguments {
    /// Returns a word as text.
    pub fn text(&self, index: usize) -> Option<Cow<'_, str>> {
        self.words.get(index).map(|word| word.to_string_lossy())
    }

    /// Returns a word as bytes, such as a key.
    pub fn bytes(&self, index: usize) -> Option<Vec<u8>> {
        self.words.get(index).map(|word| word.as_bytes().to_vec())
    }
}

impl<R: 'static> Command<R> {
    /// A command without any text, for `..Command::EMPTY`.
    pub const EMPTY: Command<R> = Command {
        usage: "",
        short: "",
        long: "",
        group: "",
        flags: &[],
        commands: &[],
        valid_arguments: &[],
        run: None,
        is_newer: false,
        passes_flags_on: false,
    };

    /// Returns the commands that the help lists.
    fn listed_commands(&self) -> impl Iterator<Item = &Command<R>> {
        self.commands.iter().filter(|command| !command.short.is_empty())
    }

    /// Returns the name of the command.
    pub fn name(&self) -> &'static str {
        self.usage.split(' ').next().unwrap_or_default()
    }
}

impl<R: 'static> Program<R> {
    /// Finds the command that the arguments name, and parses its flags. The first argument is the
    /// one after the program's name.
    pub fn parse(&'static self, arguments: &[OsString]) -> Request<R> {
        let (path, rest) = match self.find(arguments) {
            Ok(found) => found,
            Err(error) => {
                let name = self.root.name();
                return Request::UnknownCommand(format!(
                    "{error}\nRun '{name} --help' for usage.\n"
                ));
            }
        };
        let command = path.last().copied().unwrap_or(&self.root);
        let parsed = match self.parse_flags(command, &rest) {
            Ok(Some(parsed)) => parsed,
            Ok(None) => return Request::Help(self.help(&path)),
            Err(error) => {
                return Request::Invalid(format!("Error: {error}\n{}\n", self.usage(&path)));
            }
        };
        if command.name() == HELP_COMMAND {
            return self.help_command(&parsed.words);
        }
        match &command.run {
            Some(run) => Request::Run(run, parsed),
            None => Request::Help(self.help(&path) + &unknown_command(command, &parsed)),
        }
    }

    /// Returns the help text of the command that `help` names.
    fn help_command(&'static self, words: &[OsString]) -> Request<R> {
        match self.find(words) {
            Ok((path, _)) => Request::Help(self.help(&path)),
            Err(_) => {
                let words: Vec<_> = words.iter().map(|word| word.display().to_string()).collect();
                let usage = self.usage(&[&self.root]);
                Request::UnknownTopic(format!(
                    "Unknown help topic [`{}`]\n{usage}",
                    words.join("` `")
                ))
            }
        }
    }
}

/// Returns a suggestion if the first word is similar to one of the commands.
fn unknown_command<R>(command: &Command<R>, arguments: &Arguments) -> String {
    let names = command.commands.iter().map(Command::name);
    let similar = arguments.text(0).map(|word| did_you_mean(&word, names)).unwrap_or_default();
    if similar.is_empty() { similar } else { similar + "\n" }
}

/// Returns true for an argument that is a flag.
fn is_flag(argument: &OsStr) -> bool {
    argument.as_encoded_bytes().starts_with(b"-")
}
