//! Types and values of options.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::time::Duration;

use pintle_cli::{NOT_UTF8, split_list};
use pintle_goformat::{GoDuration, ParseNumberError, parse_bool, parse_int, parse_uint};
use pintle_net::Url;

use super::feature_gates::FeatureGates;

/// The type of an option's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    /// Any text.
    Text,
    /// The path of a file or directory, which need not be valid UTF-8.
    Path,
    /// Paths separated by commas; sorted, without duplicates.
    Paths,
    /// A boolean; the flag alone means true.
    Bool,
    /// An unsigned number of this many bits.
    Uint(u32),
    /// A signed number.
    Int,
    /// A duration in Go's format.
    Duration,
    /// A duration as people write it, such as `7d`. A config file may also have nanoseconds, from
    /// this duration on. A smaller number was meant as seconds or milliseconds.
    Time(Duration),
    /// A number of bytes, which may have a unit.
    Size,
    /// The same, or a negative number.
    SignedSize,
    /// URLs separated by commas; sorted, without duplicates. An empty text keeps the current value.
    Urls,
    /// URLs separated by commas, or `*` alone.
    Origins,
    /// Texts separated by commas; sorted, without duplicates.
    Names,
    /// Texts separated by commas, in their order.
    List,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// Some of these words, separated by commas.
    SomeOf(&'static [&'static str]),
    /// Feature gates.
    Gates,
    /// Any text; it has no effect.
    Ignored,
}

/// The value of an option.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Text(String),
    Path(OsString),
    Paths(Vec<OsString>),
    Bool(bool),
    Uint(u64),
    Int(i64),
    Duration(GoDuration),
    Urls(Vec<Url>),
    List(Vec<String>),
    Gates(FeatureGates),
    Ignored,
}

/// Formats the value as a flag takes it.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let paths = |paths: &[OsString]| paths.join(OsStr::new(",")).display().to_string();
        match self {
            Value::Text(text) => f.write_str(text),
            Value::Path(path) => path.display().fmt(f),
            Value::Paths(list) => f.write_str(&paths(list)),
            Value::Bool(on) => on.fmt(f),
            Value::Uint(number) => number.fmt(f),
            Value::Int(number) => number.fmt(f),
            Value::Duration(duration) => duration.fmt(f),
            Value::Urls(urls) => {
                let urls: Vec<_> = urls.iter().map(Url::as_str).collect();
                f.write_str(&urls.join(","))
            }
            Value::List(list) => f.write_str(&list.join(",")),
            Value::Gates(gates) => gates.fmt(f),
            Value::Ignored => Ok(()),
        }
    }
}

impl ValueKind {
    /// Returns whether the flag may be given without a value.
    pub(crate) fn is_switch(self) -> bool {
        matches!(self, ValueKind::Bool | ValueKind::Ignored)
    }

    /// Returns the default value. An empty text gives an empty value of the type.
    pub(crate) fn default_value(self, text: &str) -> Value {
        let empty = match self {
            ValueKind::Path => Value::Path(OsString::new()),
            ValueKind::Paths => Value::Paths(Vec::new()),
            ValueKind::Urls => Value::Urls(Vec::new()),
            ValueKind::Origins | ValueKind::Names | ValueKind::List | ValueKind::SomeOf(_) => {
                Value::List(Vec::new())
            }
            ValueKind::Gates => Value::Gates(FeatureGates::default()),
            _ => Value::Text(String::new()),
        };
        if text.is_empty() {
            return empty;
        }
        self.read(text, &empty).expect("tests check that all defaults are valid")
    }

    /// Parses the value of a flag or variable, see [`ValueKind::read`].
    pub(crate) fn read_os(self, given: &OsStr, current: &Value) -> Result<Value, String> {
        match (self, given.to_str()) {
            (ValueKind::Path, _) => Ok(Value::Path(given.to_owned())),
            (ValueKind::Paths, _) => Ok(Value::Paths(paths(given))),
            (ValueKind::Ignored, _) => Ok(Value::Ignored),
            (_, Some(text)) => self.read(text, current),
            (_, None) => Err(NOT_UTF8.to_owned()),
        }
    }

    /// Parses a value. The error is the reason that Go's `flag` package would print.
    pub(crate) fn read(self, text: &str, current: &Value) -> Result<Value, String> {
        Ok(match self {
            ValueKind::Text => Value::Text(text.to_owned()),
            ValueKind::Path => Value::Path(text.into()),
            ValueKind::Paths => Value::Paths(paths(text.as_ref())),
            ValueKind::Bool => Value::Bool(parse_bool(text).ok_or("parse error")?),
            // In etcd, this option has its own type, which returns the error of `strconv`.
            ValueKind::Uint(32) => {
                Value::Uint(parse_uint(text, 32).map_err(|bad| strconv(bad, text))?)
            }
            ValueKind::Uint(bits) => Value::Uint(parse_uint(text, bits).map_err(short)?),
            ValueKind::Int => Value::Int(parse_int(text).map_err(short)?),
            ValueKind::Duration => {
                Value::Duration(GoDuration::parse(text).map_err(|_| "parse error".to_owned())?)
            }
            ValueKind::Time(_) => Value::Duration(
                GoDuration::parse_as_typed(text).map_err(|_| "the unit is missing or unknown")?,
            ),
            ValueKind::Size => Value::Uint(parse_uint(text, 64).or_else(|_| size(text))?),
            ValueKind::SignedSize => Value::Int(parse_int(text).or_else(|_| size(text))?),
            ValueKind::Urls if text.is_empty() => current.clone(),
            ValueKind::Urls => Value::Urls(urls(text)?),
            ValueKind::Origins if text == "*" => Value::List(vec![text.to_owned()]),
            ValueKind::Origins => Value::List(urls(text)?.iter().map(Url::to_string).collect()),
            ValueKind::Names => {
                let mut names = split(text);
                names.sort();
                names.dedup();
                Value::List(names)
            }
            ValueKind::List => Value::List(split(text)),
            ValueKind::OneOf(words) if words.contains(&text) => Value::Text(text.to_owned()),
            ValueKind::OneOf(_) => return Err("invalid value".to_owned()),
            ValueKind::SomeOf(words) => {
                let given = split(text);
                if let Some(bad) = given.iter().find(|word| !words.contains(&word.as_str())) {
                    return Err(format!("invalid value {bad:?}"));
                }
                Value::List(given)
            }
            ValueKind::Gates => {
                let Value::Gates(gates) = current else { return Ok(current.clone()) };
                Value::Gates(gates.with(text).map_err(|error| error.to_string())?)
            }
            ValueKind::Ignored => Value::Ignored,
        })
    }
}

fn size<T: TryFrom<u64>>(text: &str) -> Result<T, &'static str> {
    pintle_goformat::parse_bytes(text).and_then(|bytes| bytes.try_into().ok()).ok_or("not a size")
}

fn split(text: &str) -> Vec<String> {
    text.split(',').map(str::to_owned).collect()
}

fn paths(text: &OsStr) -> Vec<OsString> {
    let mut paths = split_list(text);
    paths.sort();
    paths.dedup();
    paths
}

fn urls(text: &str) -> Result<Vec<Url>, String> {
    let mut urls = pintle_net::parse_urls(text).map_err(|error| match text.contains('@') {
        // The error could quote a part of the password, for example as a port.
        true => "invalid URL; leave out the user and the password".to_owned(),
        false => error.to_string(),
    })?;
    urls.dedup();
    Ok(urls)
}

fn short(bad: ParseNumberError) -> String {
    match bad {
        ParseNumberError::Syntax => "parse error".to_owned(),
        ParseNumberError::Range => "value out of range".to_owned(),
    }
}

fn strconv(bad: ParseNumberError, text: &str) -> String {
    let reason = match bad {
        ParseNumberError::Syntax => "invalid syntax",
        ParseNumberError::Range => "value out of range",
    };
    format!("strconv.ParseUint: parsing {text:?}: {reason}")
}
