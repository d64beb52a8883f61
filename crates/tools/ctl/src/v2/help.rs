//! Help texts in the layout of Go's library `urfave/cli`.

use pintle_cli::{Flag, FlagKind};

use super::global_flags::HELP;
use super::parse::names;
use crate::commands::{Command, VERSION};

/// Returns the text of `--version`.
pub(super) fn version() -> String {
    format!("etcdctl version: {VERSION}\nAPI version: 2\n")
}

/// Returns the help of the program, which also `help` below a group of commands shows.
pub(super) fn program(path: &[&Command]) -> String {
    let (name, last) = (full_name(path), last(path));
    let commands = commands(last);
    let flags = flags(last, true);
    format!(
        "NAME:\n   {name} - {}\n\nUSAGE:\n   {name} [global options] command [command options] \
         [arguments...]\n\nVERSION:\n   {VERSION}\n\nCOMMANDS:\n{commands}\nGLOBAL \
         OPTIONS:\n{flags}",
        last.short
    )
}

/// Returns the help of a group of commands.
pub(super) fn group(path: &[&Command]) -> String {
    let (name, last) = (full_name(path), last(path));
    let (commands, flags) = (commands(last), flags(last, true));
    format!(
        "NAME:\n   {name} - {}\n\nUSAGE:\n   {name} command [command options] [arguments...]\n\n\
         COMMANDS:\n{commands}\nOPTIONS:\n{flags}   \n",
        last.short
    )
}

/// Returns the help of a command.
pub(super) fn command(path: &[&Command]) -> String {
    let (name, last) = (full_name(path), last(path));
    let arguments = last.usage.split_once(' ').map_or("[arguments...]", |(_, arguments)| arguments);
    let options = if last.flags.is_empty() { "" } else { " [command options]" };
    let mut text =
        format!("NAME:\n   {name} - {}\n\nUSAGE:\n   {name}{options} {arguments}\n", last.short);
    if !last.long.is_empty() {
        text.push_str(&format!("\nDESCRIPTION:\n   {}\n", last.long));
    }
    if !last.flags.is_empty() {
        text.push_str(&format!("\nOPTIONS:\n{}   \n", flags(last, false)));
    }
    text
}

fn last<'a>(path: &[&'a Command]) -> &'a Command {
    path.last().copied().unwrap_or(&super::PROGRAM)
}

fn full_name(path: &[&Command]) -> String {
    path.iter().map(|command| command.name()).collect::<Vec<_>>().join(" ")
}

fn commands(group: &Command) -> String {
    columns(group.commands.iter().map(|command| {
        let name = if command.name() == "help" { "help, h" } else { command.name() };
        (name.to_owned(), command.short.to_owned())
    }))
}

fn flags(command: &Command, with_help: bool) -> String {
    // The program's own table has the flag, because it is not the last one there.
    let has_help = command.flags.iter().any(|flag| flag.name == HELP.name);
    let help = (with_help && !has_help).then_some(&HELP);
    columns(command.flags.iter().chain(help).map(flag_columns))
}

/// Returns the columns of a flag: its names with the kind of value, and the description. A word in
/// backquotes in the description is the kind of value.
fn flag_columns(flag: &Flag) -> (String, String) {
    let mut usage = flag.usage.to_owned();
    let mut parts = flag.usage.splitn(3, '`');
    let value = match (parts.next(), parts.next(), parts.next()) {
        (Some(before), Some(word), Some(after)) => {
            usage = format!("{before}{word}{after}");
            format!(" {word}")
        }
        _ if flag.kind == FlagKind::Bool => String::new(),
        _ => " value".to_owned(),
    };
    let names = names(flag).into_iter().map(|name| {
        let dashes = if name.len() == 1 { "-" } else { "--" };
        format!("{dashes}{name}{value}")
    });
    match (flag.kind, flag.default) {
        (FlagKind::Int, _) => usage.push_str(" (default: 0)"),
        (_, "") => {}
        (FlagKind::Text, default) => usage.push_str(&format!(" (default: {default:?})")),
        (_, default) => usage.push_str(&format!(" (default: {default})")),
    }
    (names.collect::<Vec<_>>().join(", "), usage)
}

fn columns(rows: impl Iterator<Item = (String, String)>) -> String {
    let rows: Vec<_> = rows.collect();
    let width = rows.iter().map(|(left, _)| left.len()).max().unwrap_or_default() + 2;
    rows.iter().map(|(left, right)| format!("   {left:width$}{right}\n")).collect()
}
