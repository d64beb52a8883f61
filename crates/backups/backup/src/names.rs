//! The names of objects. They have all that is needed to choose objects without reading them.
//!
//! ```text
//! v1/CLUSTER-TIME-RANDOM/origin-HISTORY-INDEX                        its place among the runs
//!                       /NAME.name                                   keeps its base for ever
//!                       /NAME.member                                 its member, for people
//!                       /INDEX/part-N                                a piece of a base
//!                       /INDEX/base-REVISION-TIME                    its manifest, written last
//!                       /log/SEQUENCE-FIRSTINDEX-LASTINDEX-REVISION-TIME
//!                       /log/SEQUENCE_COUNT-FIRSTINDEX-LASTINDEX-REVISION-TIME   merged segments
//! recent/CLUSTER-TIME-RANDOM/WINDOW/SEQUENCE-FIRSTINDEX-…            waits for its merge
//! ```
//!
//! A merged segment is sorted after those that it replaces. So a listing has one or the other, even
//! if the merge happens between two of its pages.

use std::fmt;
use std::time::Duration;

use crate::Origin;

/// The directory with the runs of all formats.
pub(crate) const ROOT: &str = "v1";
/// The directory with the windows of the runs.
const RECENT: &str = "recent";
const NAME_SUFFIX: &str = ".name";
const MEMBER_SUFFIX: &str = ".member";
const MAX_NAME_CHARS: usize = 100;

/// A time by the clock of a member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnixMillis(pub u64);

/// A state of the cluster, and a time at which the shipping member had it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    /// The index of the last applied entry.
    pub index: u64,
    pub revision: i64,
    pub time: UnixMillis,
}

/// The name of a run. Runs are ordered by their start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RunId {
    pub start: UnixMillis,
    pub cluster_id: u64,
    pub random: u64,
}

/// The name of a base, which is that of its manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BaseName {
    pub run: RunId,
    pub position: Position,
}

/// The name of a segment. One without entries has a `first_index` after its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentName {
    pub run: RunId,
    /// The numbers of the first and the last segment in it, from 0 on. They differ after a merge.
    pub first_sequence: u64,
    pub sequence: u64,
    pub first_index: u64,
    pub end: Position,
    /// The number of the first segment in its window; `None` if it is in the directory of its run.
    pub window: Option<u64>,
}

/// The meaning of a name.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Name {
    Base(BaseName),
    Part {
        run: RunId,
        base_index: u64,
    },
    Segment(SegmentName),
    Origin(Origin),
    /// The name that a user has given to the base of the run.
    Label(String),
    /// The name of the member that has written the run.
    Member(String),
}

/// A text that cannot be the name of a backup.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the name of a backup has 1 to {MAX_NAME_CHARS} of the characters A-Z a-z 0-9 . _ -, and {0:?} \
     is no such name"
)]
pub struct InvalidLabel(String);

/// Checks the name that a user gives to a backup.
pub fn check_label(label: &str) -> Result<(), InvalidLabel> {
    match (1..=MAX_NAME_CHARS).contains(&label.len()) && label.chars().all(is_allowed) {
        true => Ok(()),
        false => Err(InvalidLabel(label.to_owned())),
    }
}

fn is_allowed(in_label: char) -> bool {
    in_label.is_ascii_alphanumeric() || "._-".contains(in_label)
}

impl UnixMillis {
    pub fn new(since_epoch: Duration) -> Self {
        Self(since_epoch.as_millis().try_into().unwrap_or(u64::MAX))
    }

    pub(crate) fn minus(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(Self::new(duration).0))
    }
}

impl fmt::Display for UnixMillis {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match i64::try_from(self.0).map(jiff::Timestamp::from_millisecond) {
            Ok(Ok(time)) => write!(out, "{time:.3}"),
            _ => write!(out, "{} ms", self.0),
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "revision {} at {}", self.revision, self.time)
    }
}

impl fmt::Display for RunId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}-{}-{:016x}", self.cluster_id, self.start.0, self.random)
    }
}

impl fmt::Display for BaseName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { revision, time, .. } = self.position;
        write!(out, "{}base-{revision}-{}", self.directory(), time.0)
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { run, first_sequence, sequence, first_index, end, window } = self;
        let directory =
            window.map_or_else(|| run.log_directory(), |number| run.window_directory(number));
        write!(out, "{directory}/{sequence:010}")?;
        if first_sequence < sequence {
            write!(out, "_{}", sequence - first_sequence + 1)?;
        }
        write!(out, "-{first_index}-{}-{}-{}", end.index, end.revision, end.time.0)
    }
}

impl BaseName {
    /// Returns the start of the names of all its objects.
    pub fn directory(&self) -> String {
        format!("{ROOT}/{}/{}/", self.run, self.position.index)
    }

    pub(crate) fn part(&self, number: u64) -> String {
        format!("{}part-{number}", self.directory())
    }
}

impl SegmentName {
    pub(crate) fn has_entry(&self, index: u64) -> bool {
        (self.first_index..=self.end.index).contains(&index)
    }

    pub(crate) fn has_sequence(&self, sequence: u64) -> bool {
        (self.first_sequence..=self.sequence).contains(&sequence)
    }

    /// Returns whether it was merged from another segment and its neighbours.
    pub(crate) fn replaces(&self, other: &Self) -> bool {
        let has_all = self.has_sequence(other.first_sequence) && self.has_sequence(other.sequence);
        let is_larger = self.first_sequence < other.first_sequence
            || self.sequence > other.sequence
            || other.window.is_some();
        self.run == other.run && has_all && is_larger && self.window.is_none()
    }
}

impl RunId {
    pub(crate) fn origin_object(&self, Origin { history, index }: Origin) -> String {
        format!("{ROOT}/{self}/origin-{history}-{index}")
    }

    pub(crate) fn label_object(&self, label: &str) -> String {
        format!("{ROOT}/{self}/{label}{NAME_SUFFIX}")
    }

    /// Characters that a label cannot have are replaced.
    pub(crate) fn member_object(&self, member: &str) -> String {
        let name = member.chars().map(|letter| if is_allowed(letter) { letter } else { '_' });
        let name: String = name.take(MAX_NAME_CHARS).collect();
        format!("{ROOT}/{self}/{}{MEMBER_SUFFIX}", if name.is_empty() { "_" } else { &name })
    }

    pub(crate) fn log_directory(&self) -> String {
        format!("{ROOT}/{self}/log")
    }

    pub(crate) fn windows_directory(&self) -> String {
        format!("{RECENT}/{self}")
    }

    pub(crate) fn window_directory(&self, first_sequence: u64) -> String {
        format!("{}/{first_sequence:010}", self.windows_directory())
    }

    /// Returns the run to which an object belongs.
    pub fn of_object(name: &str) -> Option<Self> {
        let rest = name.strip_prefix(ROOT).or_else(|| name.strip_prefix(RECENT))?;
        let (id, _) = rest.strip_prefix('/')?.split_once('/')?;
        let [cluster_id, start, random] = fields(id)?;
        let hex = |digits| u64::from_str_radix(digits, 16).ok();
        let start = UnixMillis(start.parse().ok()?);
        let run = Self { start, cluster_id: hex(cluster_id)?, random: hex(random)? };
        (run.to_string() == id).then_some(run)
    }
}

impl Name {
    /// Returns `None` unless a member could have written exactly this name.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let run = RunId::of_object(name)?;
        let (directory, file) = match name.split('/').collect::<Vec<_>>()[..] {
            [_, _, directory, file] => (directory, file),
            [ROOT, _, file] => return Self::parse_note(run, name, file),
            _ => return None,
        };
        let position = |index: &str, revision: &str, time: &str| {
            let time = UnixMillis(time.parse().ok()?);
            let index = index.parse().ok().filter(|index| *index < u64::MAX)?;
            Some(Position { index, revision: revision.parse().ok()?, time })
        };
        if directory == "log" || name.starts_with(RECENT) {
            let window = directory.parse().ok();
            let [sequence, first_index, index, revision, time] = fields(file)?;
            let (sequence, count) = sequence.split_once('_').unwrap_or((sequence, "1"));
            let (sequence, count): (u64, u64) = (sequence.parse().ok()?, count.parse().ok()?);
            let first_sequence = sequence.checked_sub(count.checked_sub(1)?)?;
            let (first_index, end) = (first_index.parse().ok()?, position(index, revision, time)?);
            let segment = SegmentName { run, first_sequence, sequence, first_index, end, window };
            let is_valid = (1..=end.index + 1).contains(&first_index) && sequence < u64::MAX;
            return (is_valid && segment.to_string() == name).then_some(Self::Segment(segment));
        }
        if let Some(["part", number]) = fields(file) {
            number.parse::<u64>().ok()?;
            return Some(Self::Part { run, base_index: directory.parse().ok()? });
        }
        let [_, revision, time] = fields(file)?;
        let base = BaseName { run, position: position(directory, revision, time)? };
        (base.to_string() == name).then_some(Self::Base(base))
    }

    /// Parses the name of an object that describes a whole run.
    fn parse_note(run: RunId, name: &str, file: &str) -> Option<Self> {
        if let Some(label) = file.strip_suffix(NAME_SUFFIX) {
            return check_label(label).ok().map(|()| Self::Label(label.to_owned()));
        }
        if let Some(member) = file.strip_suffix(MEMBER_SUFFIX) {
            return check_label(member).ok().map(|()| Self::Member(member.to_owned()));
        }
        let [_, history, index] = fields(file)?;
        let origin = Origin { history: history.parse().ok()?, index: index.parse().ok()? };
        (run.origin_object(origin) == name).then_some(Self::Origin(origin))
    }
}

pub(crate) fn fields<const COUNT: usize>(text: &str) -> Option<[&str; COUNT]> {
    text.split('-').collect::<Vec<_>>().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_that_are_written_are_read() {
        let run = RunId { start: UnixMillis(5), cluster_id: 0xab, random: 1 };
        let position = Position { index: 20, revision: 7, time: UnixMillis(9) };
        let (base, dir) = (BaseName { run, position }, format!("v1/{run}"));
        let (end, window) = (position, None);
        let segment =
            SegmentName { run, first_sequence: 3, sequence: 3, first_index: 21, end, window };
        let recent = SegmentName { window: Some(2), ..segment };
        let name = format!("recent/{run}/0000000002/0000000003-21-20-7-9");
        assert_eq!(Name::parse(&name), Some(Name::Segment(recent)));
        assert!(segment.replaces(&recent) && !recent.replaces(&segment));
        let member = Name::parse(&run.member_object("a/ä 1"));
        assert_eq!(member, Some(Name::Member("a___1".to_owned())));
        assert_eq!(dir, "v1/00000000000000ab-5-0000000000000001");
        let parse = |rest: &str| Name::parse(&format!("{dir}/{rest}"));
        assert_eq!(parse("20/base-7-9"), Some(Name::Base(base)));
        assert_eq!(Name::parse(&base.part(1)), Some(Name::Part { run, base_index: 20 }));
        assert_eq!(parse("log/0000000003-21-20-7-9"), Some(Name::Segment(segment)));
        let merged = SegmentName { first_sequence: 1, ..segment };
        assert_eq!(parse("log/0000000003_3-21-20-7-9"), Some(Name::Segment(merged)));
        assert!(merged.replaces(&segment) && merged.to_string() > segment.to_string());
        assert_eq!(parse("origin-2-5"), Some(Name::Origin(Origin { history: 2, index: 5 })));
        assert_eq!(parse("v1.2-old.name"), Some(Name::Label("v1.2-old".to_owned())));
        for other in ["log/0000000003_5-21-20-7-9", "a b.name", "a.name.tmp", "copy-2-5"] {
            assert_eq!(parse(other), None, "{other}");
        }
        for other in
            ["20/base-7-9.tmp", "20/copy-7-9", "log/3-21-20-7-9", "log/0000000003-22-20-7-9"]
        {
            assert_eq!(parse(other), None, "{other}");
        }
        assert_eq!(position.to_string(), "revision 7 at 1970-01-01T00:00:00.009Z");
    }
}
