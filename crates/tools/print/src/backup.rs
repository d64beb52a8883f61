//! The reports of `etcdutl backup`. Times are texts in UTC.

use crate::finding::Findings;
use crate::json::{self, Object};
use crate::{Printable, table};

/// A state of a cluster, and a time at which it had that.
#[derive(Debug, Clone)]
pub struct Point {
    /// The index of the last log entry.
    pub index: u64,
    /// The revision after that entry.
    pub revision: i64,
    /// The time.
    pub time: String,
}

/// Points that can all be restored.
#[derive(Debug, Clone)]
pub struct Range {
    /// The runs in which they are.
    pub runs: Vec<String>,
    /// The oldest point.
    pub start: Point,
    /// The newest point.
    pub end: Point,
    /// The number of full copies.
    pub bases: usize,
}

/// A backup to which a user has given a name.
#[derive(Debug, Clone)]
pub struct NamedBackup {
    /// The name.
    pub name: String,
    /// The run that has it.
    pub run: String,
    /// Its state.
    pub point: Point,
}

/// The content of a target.
#[derive(Debug, Clone)]
pub struct Listing {
    /// The oldest first.
    pub ranges: Vec<Range>,
    /// The same points for the table, in which each range has only the run that restores it.
    pub rows: Vec<Range>,
    /// The points before and after each time that cannot be restored.
    pub gaps: Vec<(Point, Point)>,
    /// The oldest first.
    pub names: Vec<NamedBackup>,
    /// The gaps as texts, and objects that belong to no range.
    pub findings: Findings,
}

/// The result of a command that verifies, restores or prunes.
#[derive(Debug, Clone)]
pub struct Report {
    /// Names for JSON, with their values as JSON.
    pub fields: Vec<(&'static str, String)>,
    /// The same and more, as texts.
    pub findings: Findings,
}

impl Point {
    /// Returns it as an object of JSON.
    pub fn json(&self) -> String {
        let object = Object::new().number("index", self.index).number("revision", self.revision);
        object.string("time", &self.time).finish()
    }
}

impl Printable for Listing {
    fn simple(&self, _hex: bool) -> String {
        let rows = self.rows.iter().map(|Range { runs, start, end, bases }| {
            let revisions = format!("{} to {}", start.revision, end.revision);
            vec![start.time.clone(), end.time.clone(), revisions, bases.to_string(), runs.join(" ")]
        });
        let header = ["from", "to", "revisions", "bases", "run"];
        let mut text = table::render(&header, &rows.collect::<Vec<_>>());
        let rows = self.names.iter().map(|NamedBackup { name, run, point }| {
            vec![name.clone(), point.time.clone(), point.revision.to_string(), run.clone()]
        });
        if !self.names.is_empty() {
            text += &table::render(&["name", "time", "revision", "run"], &rows.collect::<Vec<_>>());
        }
        text + &self.findings.lines()
    }

    fn json(&self, _hex: bool) -> String {
        let between = |start: &Point, end: &Point| {
            Object::new().raw("start", &start.json()).raw("end", &end.json())
        };
        let ranges = self.ranges.iter().map(|Range { runs, start, end, bases }| {
            let runs = json::array(runs.iter().map(|run| json::string(run)));
            between(start, end).number("bases", *bases as u64).raw("runs", &runs).finish()
        });
        let gaps = self.gaps.iter().map(|(start, end)| between(start, end).finish());
        let object =
            Object::new().raw("ranges", &json::array(ranges)).raw("gaps", &json::array(gaps));
        let names = self.names.iter().map(|NamedBackup { name, run, point }| {
            Object::new()
                .string("name", name)
                .string("run", run)
                .raw("point", &point.json())
                .finish()
        });
        object.raw("names", &json::array(names)).raw("findings", &self.findings.json_array()).line()
    }

    fn table(&self, hex: bool) -> Option<String> {
        Some(self.simple(hex))
    }
}

impl Printable for Report {
    fn simple(&self, _hex: bool) -> String {
        self.findings.lines()
    }

    fn json(&self, _hex: bool) -> String {
        let fields = self.fields.iter();
        let object = fields.fold(Object::new(), |object, (name, value)| object.raw(name, value));
        object.raw("findings", &self.findings.json_array()).line()
    }
}
