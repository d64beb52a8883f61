//! The functions that build the rows of the table.

use super::IGNORED;
use crate::options::{FileKey, Group, OptionRow, ValueKind};

pub(super) const fn member(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    row(Group::Member, name, kind, default, help)
}

pub(super) const fn clustering(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    row(Group::Clustering, name, kind, default, help)
}

pub(super) const fn security(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    row(Group::Security, name, kind, default, help)
}

pub(super) const fn auth(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    row(Group::Auth, name, kind, default, help)
}

pub(super) const fn monitoring(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    row(Group::Monitoring, name, kind, default, help)
}

pub(super) const fn logging(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    row(Group::Logging, name, kind, default, help)
}

pub(super) const fn tracing(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    row(Group::Tracing, name, kind, default, help)
}

pub(super) const fn features(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    row(Group::Features, name, kind, default, help)
}

pub(super) const fn unsafe_feature(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    row(Group::Unsafe, name, kind, default, help)
}

/// An option that etcd does not have.
pub(super) const fn extension(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    row(Group::Extensions, name, kind, default, help)
}

pub(super) const fn hidden(
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    row(Group::Hidden, name, kind, default, help)
}

/// An option that etcd accepts and ignores.
pub(super) const fn removed(name: &'static str) -> OptionRow {
    hidden(name, IGNORED, "", "Obsolete; ignored.").no_key()
}

const fn row(
    group: Group,
    name: &'static str,
    kind: ValueKind,
    default: &'static str,
    help: &'static str,
) -> OptionRow {
    let file = FileKey::FlagName;
    OptionRow { name, kind, default, group, file, help: [help, ""] }
}

impl OptionRow {
    /// Adds a second line of help.
    pub(super) const fn second_line(mut self, help: &'static str) -> OptionRow {
        self.help[1] = help;
        self
    }

    pub(super) const fn key_path(mut self, path: &'static [&'static str]) -> OptionRow {
        self.file = FileKey::Path(path);
        self
    }

    pub(super) const fn comma_separated(mut self) -> OptionRow {
        self.file = FileKey::CommaSeparated;
        self
    }

    pub(super) const fn no_key(mut self) -> OptionRow {
        self.file = FileKey::None;
        self
    }
}
