//! Flags: their definition, and their values after parsing.

use std::ffi::{OsStr, OsString};

use pintle_goformat::{GoDuration, ParseNumberError, parse_bool, parse_int, parse_uint};

use crate::os_text::NOT_UTF8;

/// The definition of a flag: a row in a command's table.
#[derive(Debug)]
pub struct Flag {
    /// The name without dashes.
    pub name: &'static str,
    /// The type of its value.
    pub kind: FlagKind,
    /// The default value as text; empty for the empty or zero value of the type.
    pub default: &'static str,
    /// The description in the usage text, which does not list a flag without one.
    pub usage: &'static str,
    /// The letter of its short form, such as `w` for `-w`.
    pub letter: Option<char>,
    /// The command does not run without the flag.
    pub is_required: bool,
    /// The values that a shell offers for it.
    pub values: &'static [&'static str],
}

/// Returns the definition of a flag.
pub const fn flag(
    name: &'static str,
    kind: FlagKind,
    default: &'static str,
    usage: &'static str,
) -> Flag {
    Flag { name, kind, default, usage, letter: None, is_required: false, values: &[] }
}

/// A flag or an argument that the command does not accept. The text is that of etcd's programs.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UsageError {
    /// A number is too large or too small for its flag.
    #[error("{0}")]
    OutOfRange(String),
    #[error("{0}")]
    Invalid(String),
}

/// The type of a flag's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlagKind {
    /// Any text.
    Text,
    /// The path of a file or directory, which need not be valid UTF-8.
    Path,
    /// Texts separated by commas. The flag may be repeated: the first occurrence replaces the
    /// default, further ones add to it.
    List,
    /// A boolean; the flag alone means true.
    Bool,
    /// A duration in Go's format.
    Duration,
    /// A duration that may also have days and weeks, for flags that etcd does not have.
    Time,
    /// A signed number.
    Int,
    /// A signed number of seconds, which may also be written as a duration, such as `1m30s`.
    Seconds,
    /// An unsigned number of this many bits.
    Uint(u32),
}

/// The value of a flag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FlagValue {
    Text(String),
    Path(OsString),
    List(Vec<String>),
    Bool(bool),
    Duration(GoDuration),
    Int(i64),
    Uint(u64),
}

impl std::fmt::Display for FlagValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            FlagValue::Text(text) => f.write_str(text),
            FlagValue::Path(path) => write!(f, "{}", path.display()),
            FlagValue::List(list) => write!(f, "[{}]", list.join(",")),
            FlagValue::Bool(on) => write!(f, "{on}"),
            FlagValue::Duration(duration) => write!(f, "{duration}"),
            FlagValue::Int(number) => write!(f, "{number}"),
            FlagValue::Uint(number) => write!(f, "{number}"),
        }
    }
}

impl FlagKind {
    /// Returns the name of the type in the usage text.
    fn type_name(self) -> &'static str {
        match self {
            FlagKind::Text | FlagKind::Path => "string",
            FlagKind::List => "strings",
            FlagKind::Bool => "",
            FlagKind::Duration | FlagKind::Time => "duration",
            FlagKind::Int | FlagKind::Seconds => "int",
            FlagKind::Uint(32) => "uint32",
            FlagKind::Uint(_) => "uint",
        }
    }

    fn empty_value(self) -> FlagValue {
        match self {
            FlagKind::Text => FlagValue::Text(String::new()),
            FlagKind::Path => FlagValue::Path(OsString::new()),
            FlagKind::List => FlagValue::List(Vec::new()),
            FlagKind::Bool => FlagValue::Bool(false),
            FlagKind::Duration | FlagKind::Time => FlagValue::Duration(GoDuration(0)),
            FlagKind::Int | FlagKind::Seconds => FlagValue::Int(0),
            FlagKind::Uint(_) => FlagValue::Uint(0),
        }
    }

    /// Parses a value. The error is the reason that Go would give.
    pub(crate) fn parse(self, given: &OsStr) -> Result<FlagValue, UsageError> {
        let text = match given.to_str() {
            Some(text) => text,
            None if self == FlagKind::Path => "",
            None => return Err(UsageError::Invalid(NOT_UTF8.to_owned())),
        };
        let strconv = |function: &str, error: ParseNumberError| {
            let message = |reason| format!("strconv.{function}: parsing {text:?}: {reason}");
            match error {
                ParseNumberError::Syntax => UsageError::Invalid(message("invalid syntax")),
                ParseNumberError::Range => UsageError::OutOfRange(message("value out of range")),
            }
        };
        Ok(match self {
            FlagKind::Text => FlagValue::Text(text.to_owned()),
            FlagKind::Path => FlagValue::Path(given.to_owned()),
            FlagKind::List if text.is_empty() => FlagValue::List(Vec::new()),
            FlagKind::List => FlagValue::List(text.split(',').map(str::to_owned).collect()),
            FlagKind::Bool => {
                let invalid = || strconv("ParseBool", ParseNumberError::Syntax);
                FlagValue::Bool(parse_bool(text).ok_or_else(invalid)?)
            }
            FlagKind::Duration => FlagValue::Duration(
                GoDuration::parse(text).map_err(|error| UsageError::Invalid(error.to_string()))?,
            ),
            FlagKind::Time => {
                FlagValue::Duration(GoDuration::parse_as_typed(text).map_err(|_| {
                    UsageError::Invalid("write a time such as 90s or 7d".to_owned())
                })?)
            }
            FlagKind::Int => {
                FlagValue::Int(parse_int(text).map_err(|error| strconv("ParseInt", error))?)
            }
            FlagKind::Seconds => {
                match GoDuration::parse_as_typed(text).ok().filter(|time| time.0 > 0) {
                    Some(time) => FlagValue::Int(time.to_std().as_secs_f64().ceil() as i64),
                    None => FlagKind::Int.parse(given)?,
                }
            }
            FlagKind::Uint(bits) => {
                let number = parse_uint(text, bits);
                FlagValue::Uint(number.map_err(|error| strconv("ParseUint", error))?)
            }
        })
    }
}

impl Flag {
    /// Adds a short form of one letter.
    pub const fn letter(self, letter: char) -> Flag {
        Flag { letter: Some(letter), ..self }
    }

    /// Makes the flag a required one.
    pub const fn required(self) -> Flag {
        Flag { is_required: true, ..self }
    }

    /// Adds the values that a shell offers.
    pub const fn values(self, values: &'static [&'static str]) -> Flag {
        Flag { values, ..self }
    }

    fn default_value(&self) -> FlagValue {
        match self.default {
            "" => self.kind.empty_value(),
            text => {
                self.kind.parse(text.as_ref()).expect("tests check that all defaults are valid")
            }
        }
    }

    /// Returns the two columns of the usage text.
    pub fn usage_columns(&self) -> (String, String) {
        let letter = self.letter.map_or_else(|| "    ".to_owned(), |letter| format!("-{letter}, "));
        let left = format!("  {letter}--{} {}", self.name, self.kind.type_name());
        let default = match (self.default, self.kind) {
            ("", _) => String::new(),
            (default, FlagKind::Text | FlagKind::Path) => format!(" (default {default:?})"),
            (default, FlagKind::List) => format!(" (default [{default}])"),
            (default, _) => format!(" (default {default})"),
        };
        (left.trim_end().to_owned(), format!("{}{default}", self.usage))
    }
}

/// The values of a command's flags.
///
/// The typed getters panic if the command has no such flag or it has another type. That is a bug in
/// the program, which any call of the command would show.
#[derive(Debug, Clone)]
pub struct Flags {
    values: Vec<(&'static Flag, FlagValue)>,
    /// The names of the flags that were given.
    given: Vec<&'static str>,
}

impl Flags {
    /// Returns the defaults of flags from several tables.
    pub fn defaults_of(flags: impl Iterator<Item = &'static Flag>) -> Flags {
        let values = flags.map(|flag| (flag, flag.default_value())).collect();
        Flags { values, given: Vec::new() }
    }

    /// Adds the flags of another table with their values.
    pub fn extend(&mut self, other: Flags) {
        self.values.extend(other.values);
        self.given.extend(other.given);
    }

    /// Parses and sets a value, as if it had been given on the command line. The error is the
    /// reason that Go would give.
    pub fn set_text(&mut self, name: &str, text: &OsStr) -> Result<(), UsageError> {
        let Some((flag, _)) = self.values.iter().find(|(flag, _)| flag.name == name) else {
            return Err(UsageError::Invalid(format!("no such flag -{name}")));
        };
        let (name, value) = (flag.name, flag.kind.parse(text)?);
        let is_repeated = self.is_given(name);
        self.set(name, value, is_repeated);
        if !is_repeated {
            self.given.push(name);
        }
        Ok(())
    }

    /// Returns true if the flag was given, even with its default value.
    pub fn is_given(&self, name: &str) -> bool {
        self.given.contains(&name)
    }

    /// Returns the flags with their values in Go's format.
    pub fn iter(&self) -> impl Iterator<Item = (&'static Flag, String)> {
        self.values.iter().map(|(flag, value)| (*flag, value.to_string()))
    }

    /// Sets a value, or adds to a list that was set before.
    pub(crate) fn set(&mut self, name: &str, value: FlagValue, is_repeated: bool) {
        let Some((_, current)) = self.values.iter_mut().find(|(flag, _)| flag.name == name) else {
            return;
        };
        match (current, value) {
            (FlagValue::List(current), FlagValue::List(more)) if is_repeated => {
                current.extend(more);
            }
            (current, value) => *current = value,
        }
    }

    fn value(&self, name: &str) -> &FlagValue {
        let found = self.values.iter().find(|(flag, _)| flag.name == name);
        found.map_or_else(|| panic!("there is no flag {name}"), |(_, value)| value)
    }

    /// Returns a text.
    pub fn text(&self, name: &str) -> &str {
        match self.value(name) {
            FlagValue::Text(text) => text,
            other => panic!("flag {name} is {other:?}"),
        }
    }

    /// Returns a path; empty if it is not set.
    pub fn path(&self, name: &str) -> &OsStr {
        match self.value(name) {
            FlagValue::Path(path) => path,
            other => panic!("flag {name} is {other:?}"),
        }
    }

    /// Returns a list of texts.
    pub fn list(&self, name: &str) -> &[String] {
        match self.value(name) {
            FlagValue::List(list) => list,
            other => panic!("flag {name} is {other:?}"),
        }
    }

    /// Returns a boolean.
    pub fn bool(&self, name: &str) -> bool {
        match self.value(name) {
            FlagValue::Bool(on) => *on,
            other => panic!("flag {name} is {other:?}"),
        }
    }

    /// Returns a duration.
    pub fn duration(&self, name: &str) -> GoDuration {
        match self.value(name) {
            FlagValue::Duration(duration) => *duration,
            other => panic!("flag {name} is {other:?}"),
        }
    }

    /// Returns a signed number.
    pub fn int(&self, name: &str) -> i64 {
        match self.value(name) {
            FlagValue::Int(number) => *number,
            other => panic!("flag {name} is {other:?}"),
        }
    }

    /// Returns an unsigned number.
    pub fn uint(&self, name: &str) -> u64 {
        match self.value(name) {
            FlagValue::Uint(number) => *number,
            other => panic!("flag {name} is {other:?}"),
        }
    }
}
