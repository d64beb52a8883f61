//! Finds the command that the arguments name.

use std::ffi::{OsStr, OsString};

use pintle_goformat::quoted;

use super::similar::similar_names;
use super::{Command, HELP, Program, is_flag};
use crate::flag::{Flag, FlagKind};
use crate::os_text::split_flag;

impl<R: 'static> Program<R> {
    /// Returns the path to the command, and the arguments without the names of commands. Flags may
    /// precede a name. Fails if the first word names no command.
    pub(super) fn find(
        &'static self,
        arguments: &[OsString],
    ) -> Result<(Vec<&'static Command<R>>, Vec<OsString>), String> {
        let (mut path, mut rest) = (vec![&self.root], arguments.to_vec());
        let mut command = &self.root;
        while let Some(at) = self.first_word(command, &rest) {
            let Some(next) = rest.get(at).and_then(|word| find_command(command.commands, word))
            else {
                break;
            };
            rest.remove(at);
            path.push(next);
            command = next;
        }
        match self.first_word(command, &rest).and_then(|at| rest.get(at)) {
            Some(word) if path.len() == 1 => Err(self.unknown_command(word)),
            _ => Ok((path, rest)),
        }
    }

    fn unknown_command(&self, word: &OsStr) -> String {
        let (word_text, name) = (quoted(word), self.root.name());
        let mut text = format!("Error: unknown command {word_text} for \"{name}\"");
        let find_similar = |is_newer| {
            let commands = self.root.commands.iter().filter(|it| it.is_newer == is_newer);
            similar_names(&word.to_string_lossy(), commands.map(Command::name))
        };
        let mut similar = find_similar(false);
        if similar.is_empty() {
            similar = find_similar(true);
        }
        if !similar.is_empty() {
            text.push_str("\n\nDid you mean this?\n");
            similar.iter().for_each(|name| text.push_str(&format!("\t{name}\n")));
        }
        text
    }

    /// Returns the index of the first argument that is neither a flag nor the value of one.
    fn first_word(&self, command: &Command<R>, arguments: &[OsString]) -> Option<usize> {
        let mut rest = arguments.iter().enumerate();
        while let Some((at, argument)) = rest.next() {
            if argument == "--" {
                return None;
            }
            if !is_flag(argument) {
                if argument.is_empty() {
                    continue;
                }
                return Some(at);
            }
            if self.takes_next(command, argument) {
                rest.next();
            }
        }
        None
    }

    /// Returns true if the next argument is the value of this flag. Unknown flags take one.
    fn takes_next(&self, command: &Command<R>, argument: &OsStr) -> bool {
        let (word, value) = split_flag(argument);
        // The library adds the flag `help` to a command only after it has found it.
        let help = std::ptr::eq(command, &self.root).then_some(&HELP);
        let mut known = command.flags.iter().chain(self.global_flags).chain(help);
        let is_bool = |flag: &Flag| flag.kind == FlagKind::Bool;
        if value.is_some() {
            false
        } else if let Some(name) = word.strip_prefix("--") {
            !known.any(|flag| flag.name == name && is_bool(flag))
        } else {
            let letter = word.chars().nth(1);
            argument.len() == 2 && !known.any(|flag| flag.letter == letter && is_bool(flag))
        }
    }
}

/// Returns the command with this name, or the only one whose name begins with it. Newer commands
/// count only if no other one does.
fn find_command<R: 'static>(
    commands: &'static [Command<R>],
    word: &OsStr,
) -> Option<&'static Command<R>> {
    let word = word.to_str()?;
    let exact = commands.iter().find(|command| command.name() == word);
    exact.or_else(|| {
        let all = || commands.iter().filter(|command| command.name().starts_with(word));
        let has_older = all().any(|command| !command.is_newer);
        let mut matches = all().filter(|command| !(has_older && command.is_newer));
        matches.next().filter(|_| matches.next().is_none())
    })
}
