//! Parses the flags of a command, with the rules and error texts of Go's library pflag.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use pintle_goformat::quoted;

use super::{Arguments, Command, HELP, Program, Topic, is_flag};
use crate::flag::{Flag, FlagKind, Flags, UsageError};
use crate::os_text::split_flag;
use crate::similar::did_you_mean;

impl<R: 'static> Program<R> {
    /// Parses the arguments after the name of a command. Returns `None` for a request for help. The
    /// error is the text after `Error: `.
    pub fn parse_flags(
        &'static self,
        command: &'static Command<R>,
        arguments: &[OsString],
    ) -> Result<Option<Arguments>, UsageError> {
        self.topic(vec![command.name()], command).parse_flags(self.root.name(), arguments)
    }
}

impl Topic {
    /// Like [`Program::parse_flags`], for a command of the program with this name.
    pub fn parse_flags(
        &self,
        program: &str,
        arguments: &[OsString],
    ) -> Result<Option<Arguments>, UsageError> {
        let known = || self.flags.iter().chain(self.global_flags).chain([&HELP]);
        let mut parser = Parser { known: known().collect(), flags: Flags::defaults_of(known()) };
        let (mut words, mut words_before_dashes) = (Vec::new(), None);
        let mut rest = arguments.iter();
        while let Some(argument) = rest.next() {
            if argument == "--" {
                words_before_dashes = Some(words.len());
                words.extend(rest.cloned());
                break;
            }
            let (word, _) = split_flag(argument);
            let is_unknown = |name| known().all(|flag| flag.name != name);
            let is_passed_on =
                self.passes_flags_on && word.strip_prefix("--").is_some_and(is_unknown);
            if !is_flag(argument) || argument.len() == 1 || is_passed_on {
                words.push(argument.clone());
            } else if argument.as_bytes().starts_with(b"--") {
                parser.parse_long(argument, &mut rest).map_err(UsageError::Invalid)?;
            } else {
                parser.parse_letters(argument, &mut rest).map_err(UsageError::Invalid)?;
            }
        }
        let flags = parser.flags;
        if flags.bool(HELP.name) {
            return Ok(None);
        }
        self.check_words(program, &words).map_err(UsageError::Invalid)?;
        let missing = self.flags.iter().filter(|flag| flag.is_required);
        let missing: Vec<_> = missing.filter(|flag| !flags.is_given(flag.name)).collect();
        if !missing.is_empty() {
            let names: Vec<_> = missing.iter().map(|flag| format!("\"{}\"", flag.name)).collect();
            return Err(UsageError::Invalid(format!(
                "required flag(s) {} not set",
                names.join(", ")
            )));
        }
        Ok(Some(Arguments { flags, words, words_before_dashes }))
    }

    /// Checks the argument of a command with a fixed list of valid ones.
    fn check_words(&self, program: &str, words: &[OsString]) -> Result<(), String> {
        let valid = self.valid_arguments;
        if valid.is_empty() {
            return Ok(());
        }
        let [word] = words else {
            return Err(format!("accepts 1 arg(s), received {}", words.len()));
        };
        if valid.iter().any(|valid| word == valid) {
            return Ok(());
        }
        let similar = did_you_mean(&word.to_string_lossy(), valid.iter().copied());
        let (word, name) = (quoted(word), self.full_name(program));
        Err(format!("invalid argument {word} for \"{name}\"{similar}"))
    }
}

struct Parser {
    known: Vec<&'static Flag>,
    flags: Flags,
}

impl Parser {
    /// Parses `--name`, `--name=value` or `--name value`.
    fn parse_long<'a>(
        &mut self,
        argument: &OsStr,
        rest: &mut impl Iterator<Item = &'a OsString>,
    ) -> Result<(), String> {
        let (word, value) = split_flag(argument);
        let name = word.strip_prefix("--").unwrap_or_default();
        if name.is_empty() || name.starts_with('-') {
            return Err(format!("bad flag syntax: {}", argument.display()));
        }
        let flag = self.known.iter().find(|flag| flag.name == name);
        let flag = *flag.ok_or_else(|| format!("unknown flag: --{name}{}", self.suggest(name)))?;
        let value = match value {
            Some(value) => value,
            None if flag.kind == FlagKind::Bool => "true".as_ref(),
            None => rest.next().ok_or_else(|| format!("flag needs an argument: --{name}"))?,
        };
        self.set(flag, value)
    }

    /// Parses `-i`, `-w json`, `-wjson`, `-w=json`, or several letters.
    fn parse_letters<'a>(
        &mut self,
        argument: &OsStr,
        rest: &mut impl Iterator<Item = &'a OsString>,
    ) -> Result<(), String> {
        let mut letters = argument.as_bytes().get(1..).unwrap_or_default();
        while let Some((&letter, after)) = letters.split_first() {
            let (letter, shown) = (char::from(letter), OsStr::from_bytes(letters).display());
            let flag = self.known.iter().find(|flag| flag.letter == Some(letter));
            let flag = *flag.ok_or_else(|| {
                // Go's own flags have one dash.
                let similar = self.suggest(split_flag(argument).0.trim_start_matches('-'));
                format!("unknown shorthand flag: {letter:?} in -{shown}{similar}")
            })?;
            let value = match after {
                [b'=', value @ ..] if !value.is_empty() => value,
                _ if flag.kind == FlagKind::Bool => {
                    self.set(flag, "true".as_ref())?;
                    letters = after;
                    continue;
                }
                [] => rest
                    .next()
                    .ok_or_else(|| format!("flag needs an argument: {letter:?} in -{shown}"))?
                    .as_bytes(),
                value => value,
            };
            return self.set(flag, OsStr::from_bytes(value));
        }
        Ok(())
    }

    /// Returns a line that suggests the flag with the most similar name.
    fn suggest(&self, name: &str) -> String {
        let names: Vec<_> = self.known.iter().map(|flag| format!("--{}", flag.name)).collect();
        did_you_mean(&format!("--{name}"), names.iter().map(String::as_str))
    }

    fn set(&mut self, flag: &'static Flag, value: &OsStr) -> Result<(), String> {
        self.flags.set_text(flag.name, value).map_err(|reason| {
            let letter = flag.letter.map(|letter| format!("-{letter}, ")).unwrap_or_default();
            format!(
                "invalid argument {} for \"{letter}--{}\" flag: {reason}",
                quoted(value),
                flag.name
            )
        })
    }
}
