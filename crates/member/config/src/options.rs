//! The options of the server, all defined in one table.
//!
//! A row of [`OPTIONS`] defines an option: flag, environment variable and config file key (the last
//! two are derived from the flag unless the row says otherwise), type, default, help and group.
//!
//! ```text
//!  command line --command_line--> Settings --environment--> Settings ---.
//!                                                                        }--> config::MemberConfig
//!  --config-file --------------------config_file----------> Settings ---'
//! ```
//!
//! Parsing continues after an error. [`Settings`] collects errors as [`Finding`]s, so that the user
//! sees all of them at once, each with a value to write instead.
//!
//! Files in reading order: `table`, `value`, `feature_gates`, `finding`, `settings`,
//! `command_line`, `environment`, `yaml`, `config_file`, `tls_info_keys`, `removed`,
//! `old_settings`, `mentions`, `advice`, `help`.

pub mod advice;
pub mod command_line;
pub mod config_file;
pub mod environment;
pub mod feature_gates;
mod finding;
pub mod help;
pub(crate) mod mentions;
pub(crate) mod old_settings;
mod public_command_line;
mod removed;
mod secrets;
pub mod settings;
mod table;
mod tls_info_keys;
pub mod value;
mod yaml;

pub use finding::Finding;
pub use public_command_line::public_command_line;
pub use secrets::{loggable, loggable_argument, quoted_argument};
pub use settings::{ClientCertSettings, Settings, Source};
pub use table::OPTIONS;
pub use value::{Value, ValueKind};

/// The heading under which help lists an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Group {
    Member,
    Clustering,
    Security,
    Auth,
    Monitoring,
    Logging,
    Tracing,
    Features,
    Unsafe,
    /// Options that etcd does not have.
    Extensions,
    /// Not listed: options in the short usage, and obsolete ones.
    Hidden,
}

/// The key of an option in a config file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileKey {
    /// The same as the flag.
    FlagName,
    /// The same as the flag. The value is a text with commas, although other lists are YAML lists.
    CommaSeparated,
    /// Another key, or one in nested objects.
    Path(&'static [&'static str]),
    /// The option cannot be set in a config file.
    None,
}

/// One option.
#[derive(Debug)]
pub struct OptionRow {
    /// The flag without dashes.
    pub name: &'static str,
    /// The type of its value.
    pub kind: ValueKind,
    /// The default value as text.
    pub default: &'static str,
    pub group: Group,
    pub file: FileKey,
    /// One or two lines of help.
    help: [&'static str; 2],
}

impl OptionRow {
    /// Returns the environment variable that sets the option.
    pub fn variable(&self) -> String {
        format!("ETCD_{}", self.name.to_uppercase().replace('-', "_"))
    }

    /// Returns the keys that lead to the option in a config file, separated by dots.
    pub fn key(&self) -> Option<String> {
        match &self.file {
            FileKey::FlagName | FileKey::CommaSeparated => Some(self.name.to_owned()),
            FileKey::Path(path) => Some(path.join(".")),
            FileKey::None => None,
        }
    }

    /// Returns the lines of help.
    pub fn help(&self) -> impl Iterator<Item = &'static str> {
        self.help.into_iter().filter(|line| !line.is_empty())
    }

    /// Returns the default value.
    pub(crate) fn default_value(&self) -> Value {
        self.kind.default_value(self.default)
    }
}

/// Returns the row of an option.
pub fn find(name: &str) -> Option<&'static OptionRow> {
    OPTIONS.iter().find(|row| row.name == name)
}

#[cfg(test)]
mod advice_tests;
#[cfg(test)]
mod old_settings_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod unit_tests;
