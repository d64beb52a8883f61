//! The values of all options, with their sources.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};

use pintle_goformat::{GoDuration, quoted};
use pintle_net::Url;

use super::feature_gates::FeatureGates;
use super::mentions::Mention;
use super::old_settings::OldSetting;
use super::{Finding, OPTIONS, OptionRow, Value, advice, find};

/// The source of an option's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The option is not set.
    Default,
    Flag,
    Environment,
    File,
}

/// A value for each option of the table.
///
/// The typed getters panic if the table has no such option or it has another type. That is a bug in
/// this crate, which any start would show.
#[derive(Debug, Clone)]
pub struct Settings {
    entries: Vec<(Value, Source)>,
    /// All keys of the config file, including unknown ones.
    pub(super) file_keys: BTreeSet<String>,
    /// The config file.
    pub path: Option<OsString>,
    /// Client certificate settings that only a config file has.
    pub client_cert_settings: ClientCertSettings,
    /// Invalid values and unknown options.
    pub problems: Vec<Finding>,
    /// Unknown keys of the config file.
    pub ignored: Vec<Finding>,
    /// Accepted options of older versions of etcd; flags come before variables.
    pub old: Vec<OldSetting>,
    /// The options that the sources ask for, also in ways that have no effect.
    pub(crate) mentions: Vec<Mention>,
    /// Options with an invalid value; they have their default.
    invalid: BTreeSet<&'static str>,
    /// Lines of options in the config file.
    lines: BTreeMap<&'static str, u64>,
    /// `--check-config` was given.
    pub check_only: bool,
    /// `--check-config=json` was given.
    pub checks_as_json: bool,
}

/// Keys of `client-transport-security` without a flag.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientCertSettings {
    /// `allowed-cn`
    pub allowed_cns: Vec<String>,
    /// `skip-client-san-verification`
    pub skip_san: bool,
}

impl Settings {
    /// Returns the default settings.
    pub fn defaults() -> Settings {
        let entries = OPTIONS.iter().map(|row| (row.default_value(), Source::Default)).collect();
        Settings {
            entries,
            file_keys: BTreeSet::new(),
            path: None,
            client_cert_settings: ClientCertSettings::default(),
            problems: Vec::new(),
            ignored: Vec::new(),
            old: Vec::new(),
            mentions: Vec::new(),
            invalid: BTreeSet::new(),
            lines: BTreeMap::new(),
            check_only: false,
            checks_as_json: false,
        }
    }

    fn position(name: &str) -> usize {
        let found = OPTIONS.iter().position(|row| row.name == name);
        found.unwrap_or_else(|| panic!("the table has no option {name}"))
    }

    /// Parses and sets the value of a flag or variable.
    pub fn set(&mut self, row: &OptionRow, given: &OsStr, source: Source) -> Result<(), Finding> {
        let at = Settings::position(row.name);
        let value = row.kind.read_os(given, &self.entries[at].0).map_err(Finding::new)?;
        self.entries[at] = (value, source);
        Ok(())
    }

    /// Sets an option as its flag would, after all sources have been read. A wrong name or value
    /// becomes one of the problems.
    pub fn set_by_name(&mut self, name: &str, given: &OsStr) {
        let problem = match find(name) {
            Some(_) if name == "config-file" => Finding::new("a config file must be read first"),
            Some(row) => {
                self.mentions.retain(|mention| mention.option != row.name);
                let Err(reason) = self.set(row, given, Source::Flag) else { return };
                let text = format!("invalid value {} for {name}: {reason}", quoted(given));
                return self.reject(row, Finding::new(text));
            }
            None => Finding::new(format!("unknown option {name:?}"))
                .with_advice(advice::for_option(name, given.to_str(), Source::Flag)),
        };
        self.problems.push(problem);
    }

    /// Sets a parsed value.
    pub(super) fn set_value(&mut self, row: &OptionRow, value: Value, source: Source) {
        self.entries[Settings::position(row.name)] = (value, source);
    }

    /// Adds a problem and marks the option as invalid.
    pub(super) fn reject(&mut self, row: &'static OptionRow, problem: Finding) {
        self.invalid.insert(row.name);
        self.problems.push(problem.at_line(self.line(row.name)));
    }

    /// Returns whether the option's value could be parsed.
    pub fn is_valid(&self, name: &str) -> bool {
        !self.invalid.contains(name)
    }

    /// Sets the option's line in the config file.
    pub(super) fn set_line(&mut self, row: &'static OptionRow, line: Option<u64>) {
        self.lines.extend(line.map(|line| (row.name, line)));
    }

    /// Returns the option's line in the config file.
    pub fn line(&self, name: &str) -> Option<u64> {
        self.lines.get(name).copied()
    }

    /// Returns the value of an option.
    pub fn value(&self, name: &str) -> &Value {
        &self.entries[Settings::position(name)].0
    }

    /// Returns the source of an option's value.
    pub fn source(&self, name: &str) -> Source {
        self.entries[Settings::position(name)].1
    }

    /// Returns whether an option was set, even if to its default.
    pub fn is_set(&self, name: &str) -> bool {
        self.source(name) != Source::Default || self.file_keys.contains(name)
    }

    /// Returns the options whose value differs from the default.
    #[cfg(test)]
    pub(crate) fn changed(&self) -> impl Iterator<Item = &'static OptionRow> {
        let entries = OPTIONS.iter().zip(&self.entries);
        entries.filter(|(row, entry)| row.default_value() != entry.0).map(|both| both.0)
    }

    pub fn text(&self, name: &str) -> String {
        match self.value(name) {
            Value::Text(text) => text.clone(),
            other => panic!("option {name} is {other:?}"),
        }
    }

    /// Returns a path; empty if it is not set.
    pub fn path(&self, name: &str) -> OsString {
        match self.value(name) {
            Value::Path(path) => path.clone(),
            other => panic!("option {name} is {other:?}"),
        }
    }

    pub fn paths(&self, name: &str) -> Vec<OsString> {
        match self.value(name) {
            Value::Paths(paths) => paths.clone(),
            other => panic!("option {name} is {other:?}"),
        }
    }

    pub fn flag(&self, name: &str) -> bool {
        match self.value(name) {
            Value::Bool(on) => *on,
            other => panic!("option {name} is {other:?}"),
        }
    }

    pub fn uint(&self, name: &str) -> u64 {
        match self.value(name) {
            Value::Uint(number) => *number,
            other => panic!("option {name} is {other:?}"),
        }
    }

    pub fn int(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Int(number) => *number,
            other => panic!("option {name} is {other:?}"),
        }
    }

    pub fn duration(&self, name: &str) -> GoDuration {
        match self.value(name) {
            Value::Duration(duration) => *duration,
            other => panic!("option {name} is {other:?}"),
        }
    }

    pub fn urls(&self, name: &str) -> Vec<Url> {
        match self.value(name) {
            Value::Urls(urls) => urls.clone(),
            other => panic!("option {name} is {other:?}"),
        }
    }

    pub fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            Value::List(list) => list.clone(),
            other => panic!("option {name} is {other:?}"),
        }
    }

    pub fn gates(&self, name: &str) -> FeatureGates {
        match self.value(name) {
            Value::Gates(gates) => gates.clone(),
            other => panic!("option {name} is {other:?}"),
        }
    }
}
