//! Options from environment variables, for options without a flag on the command line.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};

use super::old_settings::OldSetting;
use super::removed::Replacement;
use super::secrets::{HIDDEN, quoted_loggable};
use super::{Finding, OPTIONS, OptionRow, Settings, Source, advice};

/// A message about a variable. They are logged in this order, as in etcd.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// A variable that must not be set; it is ignored.
    Special { key: String, value: String },
    /// A variable has set an option.
    Used { name: String, value: String },
    /// A variable has set an option to a value with white space or quotes around it.
    QuotedValue { name: String, value: String },
    /// A variable with the prefix `ETCD_` that sets no option, as `NAME=***`. Its value may be a
    /// secret, also of another program.
    Unknown { variable: String, advice: Option<String> },
}

/// The variable of `--version`, which can be set by flag only.
const SPECIAL: &str = "ETCD_VERSION";

/// Sets options from variables, given as `(name, value)`. Returns messages, and the variables whose
/// flag is also given, which is an error.
pub fn apply(
    settings: &mut Settings,
    variables: &[(OsString, OsString)],
) -> (Vec<Notice>, Vec<String>) {
    let mut notices = Vec::new();
    let (special, variables): (Vec<_>, Vec<_>) =
        variables.iter().partition(|(key, value)| key == SPECIAL && !value.is_empty());
    for (key, value) in special {
        let (key, value) = (lossy(key), lossy(value));
        notices.push(Notice::Special { key, value });
    }
    let mut used = BTreeSet::new();
    for row in options_by_name() {
        let key = row.variable();
        let variable = variables.iter().find(|(name, value)| *name == *key && !value.is_empty());
        let Some((_, value)) = variable.filter(|_| settings.source(row.name) != Source::Flag)
        else {
            continue;
        };
        set_from_variable(settings, row, (key.clone(), value), &mut notices);
        used.insert(key);
    }
    let mut conflicts = Vec::new();
    for (key, value) in variables {
        // Option names are ASCII, so a name that is not valid UTF-8 is unknown.
        let key = lossy(key);
        if used.contains(&key) {
            continue;
        }
        let row = OPTIONS.iter().find(|row| row.variable() == key);
        if row.is_some_and(|row| settings.source(row.name) == Source::Flag) {
            conflicts.push(key);
        } else if let Some(old) = old_setting(&key, value) {
            settings.old.push(old);
        } else if let Some(name) = option_name(&key) {
            let variable = format!("{key}={}", if value.is_empty() { "" } else { HIDDEN });
            let value = value.to_str().map(advice::trim_quotes);
            let advice = advice::for_option(&name, value, Source::Environment);
            notices.push(Notice::Unknown { variable, advice: advice.filter(|_| row.is_none()) });
        }
    }
    (notices, conflicts)
}

/// Reads a variable of an older version. With an invalid value it is unknown, as in etcd 3.7.
fn old_setting(key: &str, value: &OsStr) -> Option<OldSetting> {
    let is_exact = key.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'));
    let name = option_name(key).filter(|_| is_exact && !value.is_empty())?;
    OldSetting::read(key.to_owned(), Replacement::of(&name)?, value, Source::Environment).ok()
}

fn set_from_variable(
    settings: &mut Settings,
    row: &'static OptionRow,
    (name, value): (String, &OsStr),
    notices: &mut Vec<Notice>,
) {
    if let Err(reason) = settings.set(row, value, Source::Environment) {
        let text = format!("invalid value {} for {name}: {reason}", quoted_loggable(&name, value));
        let advice = value.to_str().and_then(|it| advice::for_value(row, it, Source::Environment));
        settings.reject(row, Finding::new(text).with_advice(advice));
        return;
    }
    notices.push(Notice::Used { name: name.clone(), value: lossy(value) });
    let unquoted =
        value.to_str().map(|text| row.kind.read(advice::trim_quotes(text), &row.default_value()));
    if unquoted.is_some_and(|unquoted| unquoted.as_ref() != Ok(settings.value(row.name))) {
        notices.push(Notice::QuotedValue { name, value: lossy(value) });
    }
}

/// Returns the option that a variable is probably meant for, ignoring letter case and a byte-order
/// mark, which the first variable of a file may start with.
pub(super) fn option_name(key: &str) -> Option<String> {
    let key = advice::trim_quotes(key).to_ascii_lowercase();
    Some(key.strip_prefix("etcd_")?.replace('_', "-"))
}

/// Returns the text with replacement characters for invalid UTF-8.
fn lossy(text: &OsStr) -> String {
    text.display().to_string()
}

fn options_by_name() -> Vec<&'static OptionRow> {
    let mut rows: Vec<_> = OPTIONS.iter().collect();
    rows.sort_by_key(|row| row.name);
    rows
}
