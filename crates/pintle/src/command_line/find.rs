//! Finds the command that the arguments name. Unlike in `ctl`, names cannot be abbreviated, so that
//! a new command never breaks a script.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use pintle_cli::program::similar_names;
use pintle_cli::{Flag, FlagKind, most_similar, split_flag};
use pintle_config::options::ValueKind;
use pintle_config::options::quoted_argument;

use super::PROGRAM;
use super::table::{Command, Runner};

/// Words that people know from other programs, with what to write here.
const SYNONYMS: [(&[&str], &str); 6] = [
    (&["start", "serve", "server", "run", "agent"], "--data-dir DIR"),
    (&["set"], "put"),
    (&["rm", "delete", "remove"], "del"),
    (&["list", "keys"], "ls"),
    (&["health"], "diagnose"),
    (&["restore"], "snapshot restore"),
];

/// Arguments, divided into the names of a command and the rest.
pub(super) struct Call<'a> {
    pub(super) path: Vec<&'static str>,
    /// The commands with this path: one, or that of `ctl` and that of `utl`.
    pub(super) commands: Vec<&'a Command>,
    pub(super) rest: Vec<OsString>,
    /// The first one of the rest that is neither a flag nor the value of one.
    pub(super) word: Option<OsString>,
}

impl<'a> Call<'a> {
    pub(super) fn find(all: &'a [Command], arguments: &[OsString]) -> Self {
        let (mut path, mut rest) = (Vec::new(), arguments.to_vec());
        loop {
            let commands: Vec<_> = all.iter().filter(|it| it.topic.path == path).collect();
            let at = first_word(&commands, &rest);
            let word = at.map(|at| rest[at].clone());
            let name = word.as_ref().and_then(|word| names_below(all, &path).find(|it| word == it));
            let Some((at, name)) = at.zip(name) else { return Call { path, commands, rest, word } };
            rest.remove(at);
            path.push(name);
        }
    }

    /// Returns whether the rest has a word, and begins with a flag that only clients have.
    pub(super) fn is_for_a_client(&self) -> bool {
        let flag = self.rest.first().and_then(|first| find_flag(&self.commands, first));
        self.word.is_some()
            && flag.is_some_and(|flag| pintle_config::options::find(flag.name).is_none())
    }

    /// Returns whether the last argument is a flag that lacks its value.
    pub(super) fn awaits_value(&self) -> bool {
        let last = self.rest.last().filter(|last| is_flag(last) && *last != "--");
        last.is_some_and(|flag| takes_next(&self.commands, flag))
    }

    /// Returns the command that is meant, or a group if there is only its name.
    pub(super) fn choose(&self, all: &[Command]) -> Result<&'a Command, String> {
        let command = match self.commands[..] {
            [of_ctl, of_utl] if !of_ctl.topic.is_group => {
                self.choose_by_data_dir(of_ctl, of_utl)?
            }
            [_, of_utl] => of_utl,
            _ => self.commands[0],
        };
        if command.topic.is_group {
            self.refuse_word(all)?;
        }
        // `check perf` writes to the cluster, while `check DIR` only reads files.
        if let ["check", name] = self.path[..]
            && Path::new(name).is_dir()
        {
            return Err(format!(
                "{name} is a command and also a directory: write \"pintle ctl check {name}\" or \
                 \"pintle check ./{name}\""
            ));
        }
        Ok(command)
    }

    fn choose_by_data_dir(
        &self,
        of_ctl: &'a Command,
        of_utl: &'a Command,
    ) -> Result<&'a Command, String> {
        let only_of = |one: &Command, other: &Command| {
            let unknown = self.rest.iter().filter(|it| find_flag(&[other], it).is_none());
            unknown.filter_map(|it| find_flag(&[one], it)).next()
        };
        let has_data_dir = self.rest.iter().any(|it| split_flag(it).0 == "--data-dir");
        match (has_data_dir, only_of(of_ctl, of_utl), &self.word) {
            (true, Some(flag), _) => Err(format!(
                "--data-dir is for a stopped member, and --{} for running ones: leave one out",
                flag.name
            )),
            (_, _, Some(word)) => {
                Err(format!("put --data-dir or --endpoints before {}", quoted_argument(word)))
            }
            (true, ..) => Ok(of_utl),
            (false, ..) => Ok(of_ctl),
        }
    }

    /// Fails with a suggestion if a word follows the names.
    pub(super) fn refuse_word(&self, all: &[Command]) -> Result<(), String> {
        let Some(word) = &self.word else { return Ok(()) };
        let (text, above) = (word.to_string_lossy(), self.commands[0].topic.full_name(PROGRAM));
        let names = || names_below(all, &self.path);
        let is_first = self.commands[0].runner == Runner::Member;
        let synonym = SYNONYMS.iter().find(|(words, _)| is_first && words.contains(&&*text));
        let similar = synonym
            .map(|(_, name)| *name)
            .or_else(|| most_similar(&text, names().map(|name| (name, name))))
            .or_else(|| similar_names(&text, names()).first().copied());
        let advice = similar.map(|name| format!("\nDid you mean \"{above} {name}\"?"));
        Err(format!(
            "unknown command {} for \"{above}\"{}",
            quoted_argument(word),
            advice.unwrap_or_default()
        ))
    }
}

pub(super) fn names_below(all: &[Command], path: &[&str]) -> impl Iterator<Item = &'static str> {
    all.iter().filter_map(move |it| it.topic.name_below(path))
}

pub(super) fn is_flag(argument: &OsStr) -> bool {
    argument.as_encoded_bytes().starts_with(b"-")
}

pub(super) fn find_flag(commands: &[&Command], argument: &OsStr) -> Option<&'static Flag> {
    let (given, _) = split_flag(argument);
    let mut flags =
        commands.iter().flat_map(|it| it.topic.flags.iter().chain(it.topic.global_flags));
    flags.find(|flag| {
        given.strip_prefix("--") == Some(flag.name)
            || flag.letter.is_some_and(|letter| given == format!("-{letter}"))
    })
}

/// Returns the index of the first argument that is neither a flag nor the value of one. As in
/// `ctl`, an unknown flag has a value.
fn first_word(commands: &[&Command], arguments: &[OsString]) -> Option<usize> {
    let mut rest = arguments.iter().enumerate().take_while(|(_, argument)| *argument != "--");
    while let Some((at, argument)) = rest.next() {
        if !is_flag(argument) {
            return Some(at);
        }
        if takes_next(commands, argument) {
            rest.next();
        }
    }
    None
}

/// Returns whether the next argument is the value of this flag.
fn takes_next(commands: &[&Command], flag: &OsStr) -> bool {
    let (name, value) = split_flag(flag);
    let has_value = value.is_some() || (!name.starts_with("--") && name.len() > 2);
    let is_switch = find_flag(commands, flag).is_some_and(|it| it.kind == FlagKind::Bool);
    let option = pintle_config::options::find(name.trim_start_matches('-'));
    let is_of_member = option.is_some_and(|row| row.kind == ValueKind::Bool);
    !has_value && !is_switch && !is_of_member
}
