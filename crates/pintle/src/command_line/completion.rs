//! Shell completion. Each script passes the words of the line to `pintle __complete SHELL`, which
//! prints a candidate per line. The exit code is 1 if the shell is to offer files instead.
//!
//! Keys are offered if the cluster answers within half a second. Completion never asks for a
//! password.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::process::ExitCode;

use pintle_cli::program::{Arguments, Topic};
use pintle_cli::{Flag, FlagKind};
use pintle_config::options::ValueKind;

use super::find::{Call, find_flag, names_below};
use super::table::{Command, Runner, member_flags};
use super::{PROGRAM, output_flags};
use crate::run::print;

/// The first argument of a call by a script.
pub(super) const REQUEST: &str = "__complete";

/// Returns the script for a shell.
pub(super) fn script(shell: &str) -> &'static str {
    match shell {
        "zsh" => include_str!("completion/pintle.zsh"),
        "fish" => include_str!("completion/pintle.fish"),
        "powershell" => include_str!("completion/pintle.ps1"),
        _ => include_str!("completion/pintle.bash"),
    }
}

/// Answers a script. The arguments are the shell, and the words after the program's name as they
/// were typed. The last one is to be completed.
pub(super) fn answer(all: &[Command], arguments: &[OsString]) -> ExitCode {
    let arguments = Vec::from_iter(arguments.iter().map(|it| it.to_string_lossy().into_owned()));
    let (replaced, words) = match &arguments[..] {
        [shell, replaced, words @ ..] if shell == "bash" => (Some(replaced), join_for_bash(words)),
        [_, words @ ..] => (None, words.to_vec()),
        [] => return ExitCode::FAILURE,
    };
    let Some((last, before)) = words.split_last() else { return ExitCode::FAILURE };
    let before = Vec::from_iter(before.iter().map(|word| unquote(word).0.into()));
    let (typed, is_in_quotes) = unquote(last);
    let Some(candidates) = candidates(all, &before, &typed) else { return ExitCode::FAILURE };
    let line = |candidate: &String| {
        let rest = candidate.strip_prefix(&typed)?;
        match replaced {
            Some(start) => Some(format!("{start}{}\n", escape_for_bash(rest, is_in_quotes)?)),
            None => Some(format!("{candidate}\n")),
        }
    };
    print(&BTreeSet::from_iter(&candidates).into_iter().filter_map(line).collect::<String>());
    ExitCode::SUCCESS
}

/// Joins the parts into which bash splits a word such as `--endpoints=a:2379`.
fn join_for_bash(parts: &[String]) -> Vec<String> {
    let is_glue = |part: &str| !part.is_empty() && part.chars().all(|it| "=:@".contains(it));
    Vec::from_iter(parts.chunk_by(|one, next| is_glue(one) || is_glue(next)).map(<[_]>::concat))
}

/// Returns a word without its quoting, and whether a quote is still open.
fn unquote(word: &str) -> (String, bool) {
    let closed = |end: &str| {
        shlex::split(&format!("{word}{end}")).map(|words| (words.concat(), !end.is_empty()))
    };
    ["", "'", "\""].into_iter().find_map(closed).unwrap_or_default()
}

/// Returns text that bash can insert into the line; `None` if it could end the open quote. Keys are
/// written by others, and must never become a command.
fn escape_for_bash(text: &str, is_in_quotes: bool) -> Option<String> {
    if is_in_quotes {
        return (!text.contains(['\'', '"', '$', '`', '\\', '!'])).then(|| text.to_owned());
    }
    let is_plain = |it: char| !it.is_ascii() || it.is_alphanumeric() || "/._-+,:=@%".contains(it);
    let escape = |it| (!is_plain(it)).then_some('\\').into_iter().chain([it]);
    Some(text.chars().flat_map(escape).collect())
}

/// Returns the words that can follow those `before`, of which the caller takes the ones that begin
/// with `typed`. `None` stands for the names of files.
fn candidates(all: &[Command], before: &[OsString], typed: &str) -> Option<Vec<String>> {
    let before = before.strip_prefix(&["help".into()]).unwrap_or(before);
    let call = Call::find(all, before);
    if let Some((flag, value)) = typed.split_once('=').filter(|_| typed.starts_with("--")) {
        let values = values(&call, &call.rest, flag, value)?;
        return Some(Vec::from_iter(values.iter().map(|value| format!("{flag}={value}"))));
    }
    if let Some((flag, rest)) = call.rest.split_last()
        && call.awaits_value()
    {
        return values(&call, rest, &flag.to_string_lossy(), typed);
    }
    let topics = || call.commands.iter().map(|it| &it.topic);
    if typed.starts_with('-') {
        let flags = topics().flat_map(|it| it.flags.iter().chain(it.global_flags));
        let options = if takes_options(&call) { member_flags() } else { Vec::new() };
        let names = flags.map(|flag| flag.name).chain(options).chain(["help"]);
        return Some(Vec::from_iter(names.map(|name| format!("--{name}"))));
    }
    let topic = &call.commands[0].topic;
    let first_argument = topic.arguments.trim_start_matches("[options] ");
    let arguments = parse(topic, &call.rest).filter(|it| it.words.is_empty());
    match arguments {
        Some(it)
            if ["<key>", "[key ", "[prefix]"].iter().any(|it| first_argument.starts_with(it)) =>
        {
            return Some(pintle_ctl::suggest_keys(it, typed));
        }
        Some(it) if topic.path.first() == Some(&"context") && first_argument == "<name>" => {
            return Some(pintle_ctl::suggest_contexts(it));
        }
        _ => {}
    }
    let names = names_below(all, &call.path).chain(topic.valid_arguments.iter().copied());
    let mut names = Vec::from_iter(names.filter(|it| it.starts_with(typed)).map(str::to_owned));
    if call.path == ["check"] {
        // It takes a directory as well as commands.
        let entries = std::fs::read_dir(".").into_iter().flatten().flatten();
        let directories = entries.filter(|entry| entry.path().is_dir());
        let directories = directories.filter_map(|entry| entry.file_name().into_string().ok());
        names.extend(directories.filter(|it| it.starts_with(typed) && !it.contains('\n')));
    }
    Some(names).filter(|names| !names.is_empty() && call.word.is_none())
}

/// Returns the values of a flag. `rest` has the other arguments of the command.
fn values(call: &Call<'_>, rest: &[OsString], given: &str, typed: &str) -> Option<Vec<String>> {
    let topic = &call.commands[0].topic;
    let words: &[&str] = match find_flag(&call.commands, given.as_ref()) {
        Some(Flag { name: "context", .. }) => {
            return Some(pintle_ctl::suggest_contexts(parse(topic, rest)?));
        }
        Some(Flag { name: "prefix" | "dest-prefix", kind: FlagKind::Path, .. }) => {
            return Some(pintle_ctl::suggest_keys(parse(topic, rest)?, typed));
        }
        Some(Flag { name: "write-out", values, .. }) => {
            output_flags::formats_of(topic).map_or(values, |formats| formats.all)
        }
        Some(Flag { kind: FlagKind::Path, .. }) => return None,
        Some(Flag { kind: FlagKind::Bool, .. }) => &["true", "false"],
        Some(flag) => flag.values,
        None => match pintle_config::options::find(given.trim_start_matches('-'))?.kind {
            ValueKind::OneOf(words) | ValueKind::SomeOf(words) => words,
            ValueKind::Bool => &["true", "false"],
            _ => return None,
        },
    };
    Some(Vec::from_iter(words.iter().map(|word| (*word).to_owned())))
}

fn takes_options(call: &Call<'_>) -> bool {
    call.commands[0].runner == Runner::Member || call.commands[0].topic.passes_flags_on
}

fn parse(topic: &Topic, arguments: &[OsString]) -> Option<Arguments> {
    topic.parse_flags(PROGRAM, arguments).ok().flatten()
}
