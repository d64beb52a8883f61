//! The names of objects. They have all that is needed to choose objects without reading them.
//!
//! ```text
//! v1/CLUSTER-TIME-RANDOM/INDEX/part-N                                a piece of a base
//!                       /INDEX/base-REVISION-TIME                    its manifest, written last
//!                       /log/SEQUENCE-FIRSTINDEX-LASTINDEX-REVISION-TIME
//! ```

use std::fmt;
use std::time::Duration;

/// The directory with all objects of this format.
pub(crate) const ROOT: &str = "v1";

/// A time by the clock of a member, or by that of an object store.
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
    /// The number of earlier segments of the run.
    pub sequence: u64,
    pub first_index: u64,
    pub end: Position,
}

/// The meaning of a name.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Name {
    Base(BaseName),
    Part { run: RunId, base_index: u64 },
    Segment(SegmentName),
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
        let Self { run, sequence, first_index, end: Position { index, revision, time } } = self;
        write!(out, "{ROOT}/{run}/log/{sequence:010}-{first_index}-{index}-{revision}-{}", time.0)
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
}

impl RunId {
    /// Returns the run in whose directory an object is.
    pub(crate) fn of_object(name: &str) -> Option<Self> {
        let (id, _) = name.strip_prefix(ROOT)?.strip_prefix('/')?.split_once('/')?;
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
        let [_, _, directory, file] = name.split('/').collect::<Vec<_>>()[..] else { return None };
        let position = |index: &str, revision: &str, time: &str| {
            let time = UnixMillis(time.parse().ok()?);
            let index = index.parse().ok().filter(|index| *index < u64::MAX)?;
            Some(Position { index, revision: revision.parse().ok()?, time })
        };
        if directory == "log" {
            let [sequence, first_index, index, revision, time] = fields(file)?;
            let (sequence, first_index) = (sequence.parse().ok()?, first_index.parse().ok()?);
            let end = position(index, revision, time)?;
            let segment = SegmentName { run, sequence, first_index, end };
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
}

fn fields<const COUNT: usize>(text: &str) -> Option<[&str; COUNT]> {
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
        let segment = SegmentName { run, sequence: 3, first_index: 21, end: position };
        assert_eq!(dir, "v1/00000000000000ab-5-0000000000000001");
        let parse = |rest: &str| Name::parse(&format!("{dir}/{rest}"));
        assert_eq!(parse("20/base-7-9"), Some(Name::Base(base)));
        assert_eq!(Name::parse(&base.part(1)), Some(Name::Part { run, base_index: 20 }));
        assert_eq!(parse("log/0000000003-21-20-7-9"), Some(Name::Segment(segment)));
        for other in
            ["20/base-7-9.tmp", "20/copy-7-9", "log/3-21-20-7-9", "log/0000000003-22-20-7-9"]
        {
            assert_eq!(parse(other), None, "{other}");
        }
        assert_eq!(position.to_string(), "revision 7 at 1970-01-01T00:00:00.009Z");
    }
}
