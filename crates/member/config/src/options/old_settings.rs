//! Flags, variables and keys of older versions of etcd.
//!
//! Guarantee: an option of etcd 3.4 to 3.6 that has an exact successor sets it, one without effect
//! is accepted, and each causes a warning. If the successor is set as well, its value counts. A
//! variable or key that would cause an error is ignored, because etcd 3.7 starts with it.

use std::ffi::OsStr;

use super::advice::setting_text;
use super::removed::Replacement;
use super::{OptionRow, Settings, Source, Value, ValueKind, find};

/// An accepted option of an older version.
#[derive(Debug, Clone)]
pub struct OldSetting {
    /// The flag, variable or key as it was written.
    pub name: String,
    /// The option that it has set.
    pub applied_to: Option<&'static str>,
    /// The line in the config file.
    pub(super) line: Option<u64>,
    replacement: Replacement,
    value: Value,
    source: Source,
    /// The error that it would cause, if it is ignored for that reason.
    problem: Option<String>,
}

impl Replacement {
    /// Returns the type of the old option's value, or `None` if no value is accepted.
    pub(super) fn kind(self) -> Option<ValueKind> {
        match self {
            Self::Renamed(name) => find(name).map(|row| row.kind),
            Self::Setting(..) | Self::FeatureGate(_) => Some(ValueKind::Bool),
            Self::NoEffect(kind, _) => Some(kind),
            Self::Similar(_) => None,
        }
    }
}

impl OldSetting {
    /// Parses the value of an old option. The error is the reason why it is not accepted.
    pub(super) fn read(
        name: String,
        replacement: Replacement,
        given: &OsStr,
        source: Source,
    ) -> Result<OldSetting, String> {
        let kind = replacement.kind().ok_or("no exact successor")?;
        let value = kind.read_os(given, &kind.default_value(""))?;
        Ok(OldSetting {
            name,
            applied_to: None,
            line: None,
            replacement,
            value,
            source,
            problem: None,
        })
    }

    /// Returns the name, the effect, and what to write instead.
    pub fn warning(&self, settings: &Settings) -> String {
        let line = self.line.map(|line| format!(" (line {line})")).unwrap_or_default();
        if let Some(problem) = &self.problem {
            return format!(
                "{}{line} is ignored: {problem}; correct it or leave it out",
                self.name
            );
        }
        let advice = self.replacement.advice(Some(&self.value.to_string()), self.source);
        let is_held = !settings.value("max-cluster-version").to_string().is_empty();
        let effect = match self.successor() {
            Some(_) if self.applied_to.is_some() && is_held => {
                format!("is applied; once the old etcd need not return, {advice} instead")
            }
            Some(_) if self.applied_to.is_some() => format!("is applied; {advice} instead"),
            Some(row) => {
                let value = settings.value(row.name).to_string();
                let other = setting_text(row, Some(&value), settings.source(row.name));
                format!("is overridden by {other}; leave it out")
            }
            None => format!("has no effect; {advice}"),
        };
        format!("{}{line} {effect}", self.name)
    }

    fn successor(&self) -> Option<&'static OptionRow> {
        match self.replacement {
            Replacement::Renamed(name) => find(name),
            Replacement::Setting(name, _) if self.value == Value::Bool(true) => find(name),
            Replacement::FeatureGate(_) => find("feature-gates"),
            _ => None,
        }
    }

    /// Returns the value for the successor, or `None` if it is already set.
    fn new_value(&self, settings: &Settings, row: &OptionRow) -> Option<Value> {
        match self.replacement {
            Replacement::FeatureGate(gate) if settings.gates(row.name).is_named(gate) => None,
            Replacement::FeatureGate(gate) => {
                row.kind.read(&format!("{gate}={}", self.value), settings.value(row.name)).ok()
            }
            _ if settings.source(row.name) != Source::Default => None,
            Replacement::Setting(_, value) => Some(Value::Text(value.to_owned())),
            _ => Some(self.value.clone()),
        }
    }
}

/// Sets the successors of [`Settings::old`]. All other options must have been read.
/// `find_problems` returns the errors that would stop a start.
pub(crate) fn apply(settings: &mut Settings, find_problems: fn(&Settings) -> Vec<String>) {
    let problems_after = |mut trial: Settings| {
        set_successors(&mut trial);
        find_problems(&trial)
    };
    // Each is tried beside all others, since some are valid only together.
    for at in 0..settings.old.len() {
        if settings.old[at].source == Source::Flag {
            continue;
        }
        let mut without = settings.clone();
        without.old.remove(at);
        let (all, others) = (problems_after(settings.clone()), problems_after(without));
        settings.old[at].problem = all.into_iter().find(|problem| !others.contains(problem));
    }
    set_successors(settings);
}

fn set_successors(settings: &mut Settings) {
    let mut all = std::mem::take(&mut settings.old);
    for old in all.iter_mut().filter(|old| old.problem.is_none()) {
        let Some(row) = old.successor() else { continue };
        let Some(value) = old.new_value(settings, row) else { continue };
        let mut source = settings.source(row.name);
        if source == Source::Default {
            source = old.source;
            settings.set_line(row, old.line);
        }
        settings.set_value(row, value, source);
        old.applied_to = Some(row.name);
    }
    settings.old = all;
}
