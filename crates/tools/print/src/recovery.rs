//! The report of `etcdutl recover`.

use crate::finding::Findings;
use crate::json::{self, Object};
use crate::{Printable, table};

/// The directories that are left of a cluster, and the steps to a new one.
#[derive(Debug, Clone)]
pub struct Recovery {
    /// All directories that were examined.
    pub directories: Vec<Directory>,
    /// Whether the new cluster is known to have all acknowledged writes.
    pub is_complete: bool,
    /// Damage, the choice, and what may be lost.
    pub findings: Findings,
    /// The steps that follow; empty unless a member was written.
    pub steps: Vec<Step>,
}

/// The content of one directory. Texts are empty, and numbers 0, if they are unknown.
#[derive(Debug, Clone, Default)]
pub struct Directory {
    /// The path.
    pub path: String,
    /// The id of its member, in hexadecimal.
    pub member_id: String,
    /// The name of its member.
    pub name: String,
    /// `voter`, `learner` or `removed`.
    pub role: &'static str,
    /// The term of the last log entry.
    pub last_term: u64,
    /// The index of the last log entry.
    pub last_index: u64,
    /// The highest index that its member knew to be committed.
    pub commit_index: u64,
    /// The revision after the last log entry.
    pub revision: i64,
    /// The parts that are damaged or missing, such as `db` and `log`.
    pub damage: Vec<&'static str>,
    /// The parts from which the new member is made.
    pub used: Vec<&'static str>,
}

/// A task of the operator.
#[derive(Debug, Clone)]
pub struct Step {
    /// The instruction.
    pub text: String,
    /// Its command lines.
    pub commands: Vec<String>,
}

impl Directory {
    fn row(&self) -> Vec<String> {
        let known = |number: String| if number == "0" { String::new() } else { number };
        vec![
            self.path.clone(),
            self.member_id.clone(),
            self.name.clone(),
            self.role.to_owned(),
            known(self.last_term.to_string()),
            known(self.last_index.to_string()),
            known(self.commit_index.to_string()),
            known(self.revision.to_string()),
            self.damage.join(", "),
            self.used.join(", "),
        ]
    }

    fn json(&self) -> String {
        Object::new()
            .string("path", &self.path)
            .string("member_id", &self.member_id)
            .string("name", &self.name)
            .string("role", self.role)
            .number("last_term", self.last_term)
            .number("last_index", self.last_index)
            .number("commit_index", self.commit_index)
            .number("revision", self.revision)
            .raw("damage", &strings(&self.damage))
            .raw("used", &strings(&self.used))
            .finish()
    }
}

fn strings(texts: &[impl AsRef<str>]) -> String {
    json::array(texts.iter().map(|text| json::string(text.as_ref())))
}

impl Printable for Recovery {
    fn simple(&self, hex: bool) -> String {
        let header = [
            "directory",
            "id",
            "name",
            "role",
            "term",
            "index",
            "commit",
            "revision",
            "damage",
            "used",
        ];
        let rows: Vec<_> = self.directories.iter().map(Directory::row).collect();
        let mut text = table::render(&header, &rows) + &self.findings.simple(hex);
        for (number, step) in (1..).zip(&self.steps) {
            text += &format!("\n{number}. {}\n", step.text);
            text.extend(step.commands.iter().map(|command| format!("     {command}\n")));
        }
        text
    }

    fn json(&self, _hex: bool) -> String {
        let steps = self.steps.iter().map(|step| {
            let object = Object::new().string("text", &step.text);
            object.raw("commands", &strings(&step.commands)).finish()
        });
        Object::new()
            .raw("directories", &json::array(self.directories.iter().map(Directory::json)))
            .bool("complete", self.is_complete)
            .raw("findings", &self.findings.json_array())
            .raw("steps", &json::array(steps))
            .line()
    }

    fn table(&self, hex: bool) -> Option<String> {
        Some(self.simple(hex))
    }
}
