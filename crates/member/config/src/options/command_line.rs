//! The command line, parsed by the rules of Go's `flag` package, on which scripts for etcd rely.
//!
//! Flags have one dash or two, and their value after `=` or as the next argument. Boolean flags
//! take a value only after `=`. `--` ends the flags. The last occurrence of a flag counts.

use std::ffi::{OsStr, OsString};

use pintle_cli::split_flag;

use super::old_settings::OldSetting;
use super::removed::Replacement;
use super::secrets::{loggable_argument, quoted_argument, quoted_loggable};
use super::{Finding, Settings, Source, ValueKind, advice, find};

/// The result of parsing a command line.
#[derive(Debug)]
pub enum Parsed {
    /// The settings, and the arguments after the flags.
    Settings(Box<Settings>, Vec<OsString>),
    /// `--help` was given.
    Help,
    /// Settings with problems: unknown flags or invalid values.
    Invalid(Box<Settings>),
}

/// Parses a command line without the program's name.
pub fn parse(arguments: &[OsString]) -> Parsed {
    let mut settings = Settings::defaults();
    let mut rest = arguments;
    while let Some((argument, following)) = rest.split_first() {
        if argument.len() < 2 || !argument.as_encoded_bytes().starts_with(b"-") {
            break;
        }
        rest = following;
        if argument == "--" {
            break;
        }
        match parse_flag(argument, rest, &mut settings) {
            Some(consumed) => rest = rest.get(consumed..).unwrap_or_default(),
            None if settings.problems.is_empty() => return Parsed::Help,
            None => {}
        }
    }
    match settings.problems.is_empty() {
        true => Parsed::Settings(Box::new(settings), rest.to_vec()),
        false => Parsed::Invalid(Box::new(settings)),
    }
}

/// Parses one flag. Returns the number of following arguments that belong to it, or `None` for a
/// request for help.
fn parse_flag(argument: &OsStr, following: &[OsString], settings: &mut Settings) -> Option<usize> {
    let (flag, value) = split_flag(argument);
    let name = flag.strip_prefix("--").or(flag.strip_prefix('-')).unwrap_or(&flag);
    if name.is_empty() || name.starts_with('-') {
        let text = format!("bad flag syntax: {}", loggable_argument(&argument.to_string_lossy()));
        settings.problems.push(Finding::new(text));
        return Some(0);
    }
    if name == "check-config" {
        settings.check_only = true;
        settings.checks_as_json = value.is_some_and(|value| value == "json");
        return Some(0);
    }
    if let Some(consumed) = parse_old_flag(name, value, following, settings) {
        return Some(consumed);
    }
    let Some(row) = find(name) else {
        if matches!(name, "help" | "h") {
            return None;
        }
        // An argument without a dash after an unknown flag is taken for its value.
        let next = following.first().filter(|next| !next.as_encoded_bytes().starts_with(b"-"));
        let consumed = usize::from(value.is_none() && next.is_some());
        let given = value.or(next.map(OsString::as_os_str)).and_then(OsStr::to_str);
        let advice = advice::for_option(name, given, Source::Flag);
        let shown = loggable_argument(&format!("-{name}"));
        let text = format!("flag provided but not defined: {shown}");
        settings.problems.push(Finding { advice, unknown_flag: Some(shown), ..Finding::new(text) });
        return Some(consumed);
    };
    let Some((value, consumed)) = flag_value(row.kind, value, following) else {
        settings.reject(row, missing_value(name));
        return Some(0);
    };
    if let Err(reason) = settings.set(row, value, Source::Flag) {
        let advice = value.to_str().and_then(|it| advice::for_value(row, it, Source::Flag));
        settings
            .reject(row, invalid_value(name, row.kind, value, &reason.text).with_advice(advice));
    }
    Some(consumed)
}

/// Parses a flag of an older version. Returns the number of following arguments that belong to it,
/// or `None` if it is no such flag.
fn parse_old_flag(
    name: &str,
    value: Option<&OsStr>,
    following: &[OsString],
    settings: &mut Settings,
) -> Option<usize> {
    let replacement = Replacement::of(name)?;
    let kind = replacement.kind()?;
    let Some((value, consumed)) = flag_value(kind, value, following) else {
        settings.problems.push(missing_value(name));
        return Some(0);
    };
    match OldSetting::read(format!("--{name}"), replacement, value, Source::Flag) {
        Ok(old) => {
            settings.old.retain(|earlier| earlier.name != old.name);
            settings.old.push(old);
        }
        Err(reason) => {
            let advice = Some(replacement.advice(None, Source::Flag));
            settings.problems.push(invalid_value(name, kind, value, &reason).with_advice(advice));
        }
    }
    Some(consumed)
}

/// Returns the value of a flag, and the number of following arguments that belong to it.
fn flag_value<'a>(
    kind: ValueKind,
    value: Option<&'a OsStr>,
    following: &'a [OsString],
) -> Option<(&'a OsStr, usize)> {
    match value {
        Some(value) => Some((value, 0)),
        None if kind.is_switch() => Some(("true".as_ref(), 0)),
        None => Some((following.first()?.as_os_str(), 1)),
    }
}

fn missing_value(name: &str) -> Finding {
    Finding::new(format!("flag needs an argument: -{name}"))
}

fn invalid_value(name: &str, kind: ValueKind, value: &OsStr, reason: &str) -> Finding {
    let (what, flag) = if kind.is_switch() { ("boolean value", "") } else { ("value", "flag ") };
    Finding::new(format!(
        "invalid {what} {} for {flag}-{name}: {reason}",
        quoted_loggable(name, value)
    ))
}

/// The advice for an unknown command.
const COMMANDS: &str =
    "see --help for the commands; those of etcdctl begin with ctl, as in ctl get";

/// Returns the problem of an argument that is not a flag.
pub fn unexpected_argument(arguments: &[OsString], rest: &[OsString]) -> Option<Finding> {
    let argument = rest.first()?;
    let before = arguments.len().checked_sub(rest.len() + 1).and_then(|at| arguments.get(at));
    let switch = before.and_then(|flag| {
        let name = flag.to_str()?.trim_start_matches('-');
        find(name).filter(|row| row.kind == ValueKind::Bool)
    });
    let advice = switch.and_then(|row| advice::for_value(row, argument.to_str()?, Source::Flag));
    let is_command = arguments.len() == rest.len() + 1;
    let advice = advice.or_else(|| is_command.then(|| COMMANDS.to_owned()));
    let shown = quoted_argument(argument);
    Some(Finding::new(format!("{shown} is not a valid flag")).with_advice(advice))
}
