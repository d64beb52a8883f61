//! Parses command lines with the error texts of Go's library `urfave/cli`.

use std::ffi::{OsStr, OsString};

use pintle_cli::program::Arguments;
use pintle_cli::{Flag, FlagKind, Flags, split_flag};
use pintle_goformat::quoted;

use super::global_flags::HELP;
use super::help;
use crate::commands::{Command, Run};

/// The texts to print instead of running a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Usage {
    /// The text for standard output.
    pub(super) output: String,
    /// The text for standard error.
    pub(super) errors: String,
    /// The exit code.
    pub(super) code: u8,
}

impl Usage {
    fn help(output: String) -> Usage {
        Usage { output, errors: String::new(), code: 0 }
    }

    fn invalid(reason: &str, separator: &str, help: &str) -> Usage {
        let output = format!("Incorrect Usage{separator} {reason}\n\n{help}");
        Usage { output, errors: format!("{reason}\n"), code: 1 }
    }

    fn unknown_topic(name: &OsStr) -> Usage {
        let errors = format!("No help topic for '{}'\n", name.display());
        Usage { output: String::new(), errors, code: 3 }
    }
}

/// Finds the command that the arguments name, and parses its flags.
pub(super) fn parse(
    program: &'static Command,
    arguments: &[OsString],
) -> Result<(&'static Run, Arguments), Usage> {
    let (mut path, mut flags) = (vec![program], Flags::defaults_of([].into_iter()));
    let mut rest = arguments.to_vec();
    let mut group = program;
    loop {
        let group_help = || if path.len() == 1 { help::program(&path) } else { help::group(&path) };
        let (group_flags, words) = parse_flags(group.flags, &rest, false)
            .map_err(|reason| Usage::invalid(&reason, ".", &group_help()))?;
        if group_flags.bool(HELP.name) {
            return Err(Usage::help(group_help()));
        }
        if path.len() == 1 && group_flags.bool("version") {
            return Err(Usage::help(help::version()));
        }
        flags.extend(group_flags);
        let Some((name, words)) = words.split_first() else {
            return Err(Usage::help(group_help()));
        };
        if name == "help" || name == "h" {
            return Err(help_command(&path, words));
        }
        let command = find(group, name).ok_or_else(|| Usage::unknown_topic(name))?;
        path.push(command);
        rest = words.to_vec();
        if let Some(run) = &command.run {
            let invalid = |reason: String| Usage::invalid(&reason, ":", &help::command(&path));
            let (own_flags, words) = parse_flags(command.flags, &rest, true).map_err(invalid)?;
            if own_flags.bool(HELP.name) {
                return Err(Usage::help(help::command(&path)));
            }
            flags.extend(own_flags);
            return Ok((run, Arguments { flags, words, words_before_dashes: None }));
        }
        group = command;
    }
}

/// Returns the help for the commands below `path`, or for one of them.
fn help_command(path: &[&'static Command], words: &[OsString]) -> Usage {
    let (Some(name), Some(group)) = (words.first(), path.last()) else {
        return Usage::help(help::program(path));
    };
    match find(group, name) {
        Some(command) => Usage::help(help::command(&[path, &[command]].concat())),
        None => Usage::unknown_topic(name),
    }
}

fn find(group: &'static Command, name: &OsStr) -> Option<&'static Command> {
    group.commands.iter().find(|command| name == command.name())
}

/// Returns the names of a flag, the long one first.
pub(super) fn names(flag: &Flag) -> Vec<String> {
    let second = match flag.name {
        "readwrite" => Some("rw".to_owned()),
        _ => flag.letter.map(String::from),
    };
    [flag.name.to_owned()].into_iter().chain(second).collect()
}

/// Parses flags, and returns them with the other arguments. The flags of a command may be anywhere
/// before `--`, those of a group end at the first other argument.
fn parse_flags(
    table: &'static [Flag],
    arguments: &[OsString],
    may_follow_words: bool,
) -> Result<(Flags, Vec<OsString>), String> {
    let known: Vec<&'static Flag> = table.iter().chain([&HELP]).collect();
    let mut flags = Flags::defaults_of(known.iter().copied());
    let (mut words, mut given) = (Vec::new(), Vec::new());
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        if argument == "--" {
            break;
        }
        let is_word = !argument.as_encoded_bytes().starts_with(b"-") || argument == "-";
        if is_word {
            words.push(argument.clone());
            if may_follow_words {
                continue;
            }
            break;
        }
        let (name, value) = split_flag(argument);
        let name = name.strip_prefix("--").or_else(|| name.strip_prefix('-')).unwrap_or_default();
        let Some(flag) = known.iter().find(|flag| names(flag).iter().any(|one| one == name)) else {
            if !words.is_empty() {
                // Such as a negative number.
                words.push(argument.clone());
                continue;
            }
            return Err(match name.is_empty() || name.starts_with('-') {
                true => format!("bad flag syntax: {}", argument.display()),
                false => format!("flag provided but not defined: -{name}"),
            });
        };
        let value = match value {
            Some(value) => value,
            None if flag.kind == FlagKind::Bool => "true".as_ref(),
            None => rest.next().ok_or_else(|| format!("flag needs an argument: -{name}"))?,
        };
        set(&mut flags, flag, name, value)?;
        given.push((flag.name, name.to_owned()));
        if given.iter().any(|(long, other)| *long == flag.name && other != name) {
            let both: Vec<_> = names(flag).into_iter().rev().collect();
            return Err(format!("Cannot use two forms of the same flag: {}", both.join(" ")));
        }
    }
    words.extend(rest.cloned());
    Ok((flags, words))
}

fn set(flags: &mut Flags, flag: &Flag, name: &str, value: &OsStr) -> Result<(), String> {
    flags.set_text(flag.name, value).map_err(|reason| {
        let reason = match flag.kind {
            FlagKind::Text | FlagKind::List | FlagKind::Path => reason.to_string(),
            _ if matches!(reason, pintle_cli::UsageError::OutOfRange(_)) => {
                "value out of range".to_owned()
            }
            _ => "parse error".to_owned(),
        };
        let value = quoted(value);
        match flag.kind {
            FlagKind::Bool => format!("invalid boolean value {value} for -{name}: {reason}"),
            _ => format!("invalid value {value} for flag -{name}: {reason}"),
        }
    })
}
