//! The stored state of a mirror.
//!
//! If the mirror of another cluster already uses the key, this mirror appends `@` and the cluster
//! ID to the name. Position keys are never copied.
//!
//! If the user may not read and write the position, each start copies all keys, a second mirror
//! goes unnoticed, and a drain fails if the target has extra keys. If the user may not read the
//! copies either, each reconnection copies all keys, and a drain always fails.

use serde::{Deserialize, Serialize};

use super::revisions::Revisions;

/// The version of the format. Version 0 lacks `version`, `log`, `processes` and `diverged`.
pub(super) const VERSION: u32 = 1;

/// The progress of a copy. It is stored in a key of the target, with the writes that it
/// covers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    #[serde(default)]
    pub(super) version: u32,
    /// The ID of the source's cluster.
    pub(super) cluster_id: String,
    /// The first copied revision of the source; 0 if all keys are copied.
    pub(super) start: i64,
    /// The revision of the source up to which its changes are copied.
    pub(super) revision: i64,
    /// The first key that is not copied yet, while all keys are copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next_key: Option<Vec<u8>>,
    /// The ID of the lease that exists while the mirror runs.
    pub(super) lease: String,
    /// The revisions of the target in which only the mirror has written to its prefix.
    pub(super) written: Revisions,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) log: Option<LogPosition>,
    /// The start times of members of the source that had the copied history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) processes: Vec<String>,
    /// The last run has stopped because the source had another history.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) diverged: bool,
}

/// A raft index of the source, and its revision at about the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogPosition {
    pub(super) index: u64,
    pub(super) revision: i64,
}

impl LogPosition {
    /// Returns true if one log can have both positions. Each revision takes an entry, whereas a
    /// restore starts a new log and keeps or raises the revision.
    pub(super) fn can_precede(self, later: LogPosition) -> bool {
        let revisions = u64::try_from(later.revision.saturating_sub(self.revision)).unwrap_or(0);
        revisions <= later.index.saturating_sub(self.index)
    }
}

impl Position {
    /// Parses a stored position of this or an earlier version.
    pub(super) fn parse(value: &[u8]) -> Result<Position, String> {
        let position: Position = serde_json::from_slice(value).map_err(|it| it.to_string())?;
        if position.version > VERSION {
            return Err(format!("its version {} needs a newer pintle", position.version));
        }
        Ok(Position { version: VERSION, ..position })
    }
}

#[cfg(test)]
mod tests {
    use super::{LogPosition, Position};

    #[test]
    fn earlier_versions_are_read_and_later_ones_refused() {
        let fields = r#""cluster_id":"a","start":0,"revision":7,"lease":"b","written":[[3,3]]"#;
        let position = Position::parse(format!("{{{fields}}}").as_bytes()).expect("it is valid");
        let text = serde_json::to_string(&position).expect("it is valid");
        assert_eq!(text, format!(r#"{{"version":1,{fields}}}"#));
        assert!(Position::parse(format!(r#"{{"version":2,{fields}}}"#).as_bytes()).is_err());
    }

    #[test]
    fn each_revision_takes_a_log_entry() {
        let earlier = LogPosition { index: 100, revision: 50 };
        for (index, revision, expected) in
            [(110, 60, true), (90, 45, true), (109, 60, false), (5, 1_000_000, false)]
        {
            assert_eq!(earlier.can_precede(LogPosition { index, revision }), expected);
        }
    }
}
