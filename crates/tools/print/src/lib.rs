//! Output of the command-line programs, with the texts of etcdctl and etcdutl 3.7.
//!
//! Each kind of reply has a type that implements [`Printable`]. A command passes it to [`Style`],
//! which returns the bytes for standard output.
//!
//! | module | for |
//! |---|---|
//! | [`json`] | messages as Go's `encoding/json` writes them, and objects of other forms |
//! | [`text`] | quoted and hexadecimal text, ids, the fields of a header |
//! | [`table`] | tables with borders |
//! | [`kv`], [`watch`] | replies about keys, and watch responses |
//! | [`kubernetes`] | objects of Kubernetes as YAML |
//! | [`lease`], [`cluster`], [`endpoint`], [`auth`] | all other replies of servers |
//! | [`snapshot`] | results of etcdutl |
//! | [`finding`] | problems of a cluster or a data directory, with remedies |
//! | [`recovery`] | the directories that are left after a lost quorum |
//! | [`backup`], [`key_history`] | the content of continuous backups, and old versions of keys |
//! | [`key_usage`] | the largest prefixes of a store |
//! | [`space`] | exact sizes of prefixes, and their quotas |
//! | [`top`] | the load of clients and prefixes |
//! | [`progress`] | the progress of long commands, on a terminal |
//!
//! This crate does not depend on sockets, files or command lines.

pub mod auth;
pub mod backup;
pub mod cluster;
pub mod endpoint;
pub mod finding;
pub mod json;
pub mod key_history;
pub mod key_usage;
pub mod kubernetes;
pub mod kv;
pub mod lease;
pub mod progress;
#[cfg(test)]
mod recorded;
pub mod recovery;
pub mod replay_check;
pub mod snapshot;
pub mod space;
pub mod table;
pub mod terminal;
pub mod text;
pub mod top;
pub mod undeleted_namespace;
pub mod watch;

use pintle_proto::json::WriteBytes;

/// A format of `--write-out`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Format {
    /// Plain text, which scripts parse.
    #[default]
    Simple,
    /// A line `"Name" : value` per field.
    Fields,
    /// One line of JSON.
    Json,
    /// The encoded message.
    Protobuf,
    /// A table with borders.
    Table,
}

impl std::str::FromStr for Format {
    type Err = Unsupported;

    fn from_str(name: &str) -> Result<Self, Unsupported> {
        match name {
            "simple" => Ok(Self::Simple),
            "fields" => Ok(Self::Fields),
            "json" => Ok(Self::Json),
            "protobuf" => Ok(Self::Protobuf),
            "table" => Ok(Self::Table),
            _ => {
                let formats = ["simple", "fields", "json", "protobuf", "table"];
                let similar = pintle_cli::did_you_mean(name, formats.into_iter());
                Err(Unsupported(format!("unsupported output format{similar}")))
            }
        }
    }
}

impl std::fmt::Display for Format {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(match self {
            Self::Simple => "simple",
            Self::Fields => "fields",
            Self::Json => "json",
            Self::Protobuf => "protobuf",
            Self::Table => "table",
        })
    }
}

/// The form of keys and values: `--decode`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Decode {
    /// As etcdctl prints them: base64 in JSON, and unchanged in plain text.
    #[default]
    None,
    /// In JSON, text is a string.
    Text,
    /// Objects of Kubernetes are YAML in plain text, and objects in JSON. All else is as with
    /// `Text`.
    Kubernetes,
}

impl std::str::FromStr for Decode {
    type Err = Unsupported;

    fn from_str(name: &str) -> Result<Self, Unsupported> {
        match name {
            "" => Ok(Self::None),
            "text" => Ok(Self::Text),
            "kubernetes" => Ok(Self::Kubernetes),
            _ => Err(Unsupported(format!("bad --decode {name:?}: use text or kubernetes"))),
        }
    }
}

/// The options of the output.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Style {
    /// `--write-out`.
    pub format: Format,
    /// `--hex`: ids, keys and values are hexadecimal.
    pub hex: bool,
    /// `--decode`.
    pub decode: Decode,
}

impl Style {
    /// Returns the bytes for standard output.
    pub fn print(&self, reply: &dyn Printable) -> Result<Vec<u8>, Unsupported> {
        let decoded = match (self.format, self.decode) {
            (Format::Simple, Decode::Kubernetes) => reply.yaml(),
            (Format::Json, Decode::Text) => reply.decoded_json(json::write_text),
            (Format::Json, Decode::Kubernetes) => reply.decoded_json(kubernetes::write_json),
            _ => None,
        };
        if let Some(text) = decoded {
            return Ok(text.into_bytes());
        }
        let bytes = match self.format {
            Format::Simple => Some(reply.simple_bytes(self.hex)),
            Format::Fields => reply.fields(self.hex).map(String::into_bytes),
            Format::Json => Some(reply.json(self.hex).into_bytes()),
            Format::Protobuf => reply.protobuf(),
            Format::Table => reply.table(self.hex).map(String::into_bytes),
        };
        bytes.ok_or_else(|| Unsupported(format!("{} not supported as output format", self.format)))
    }
}

/// The command does not support the format. The exit code is 4.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unsupported(pub String);

/// A reply that can be printed. `hex` is that of [`Style`].
pub trait Printable {
    /// Returns the reply as plain text.
    fn simple(&self, hex: bool) -> String;

    /// Returns the reply as plain text that need not be UTF-8. Replies with keys or values from the
    /// store implement this too; [`Style::print`] uses it.
    fn simple_bytes(&self, hex: bool) -> Vec<u8> {
        self.simple(hex).into_bytes()
    }

    /// Returns the reply as fields; `None` if the command does not support them.
    fn fields(&self, _hex: bool) -> Option<String> {
        None
    }

    /// Returns the reply as JSON, with a line break.
    fn json(&self, hex: bool) -> String;

    /// Returns the reply as plain text in which values are YAML; `None` if it has no values.
    fn yaml(&self) -> Option<String> {
        None
    }

    /// Returns the reply as JSON in which `write_bytes` writes keys and values; `None` if it has
    /// none.
    fn decoded_json(&self, _write_bytes: WriteBytes) -> Option<String> {
        None
    }

    /// Returns the encoded reply; `None` if the command does not support it.
    fn protobuf(&self) -> Option<Vec<u8>> {
        None
    }

    /// Returns the reply as a table; `None` if the command does not support it.
    fn table(&self, _hex: bool) -> Option<String> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_have_the_names_of_etcdctl() {
        for name in ["simple", "fields", "json", "protobuf", "table"] {
            assert_eq!(name.parse::<Format>().unwrap().to_string(), name);
        }
        for (name, advice) in [("", ""), ("JSON", "\nDid you mean json?"), ("nosuch", "")] {
            let error = name.parse::<Format>().unwrap_err();
            assert_eq!(error.to_string(), format!("unsupported output format{advice}"));
        }
    }
}
