//! Findings of the commands that examine a cluster or a data directory.

use std::fmt;

use crate::json::{self, Object};
use crate::{Printable, table};

/// The effect of what was found. The worst is the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Something does not work: a member cannot start, or a cluster does not answer.
    Error,
    /// It works, but needs attention.
    Warning,
    /// Good to know; nothing has to be done.
    Info,
}

impl fmt::Display for Severity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Error => "error",
            Self::Warning => "warning",
            Self::Info => "info",
        })
    }
}

/// One finding, which takes one line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Its effect.
    pub severity: Severity,
    /// The finding, with names and values, and what that means. There is no full stop at the
    /// end.
    pub text: String,
    /// The remedy; empty if nothing has to be done. There is no full stop at the end.
    pub remedy: String,
}

impl Finding {
    /// Creates a finding of the severity [`Severity::Error`].
    pub fn error(text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { severity: Severity::Error, text: text.into(), remedy: remedy.into() }
    }

    /// Creates a finding of the severity [`Severity::Warning`].
    pub fn warning(text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { severity: Severity::Warning, text: text.into(), remedy: remedy.into() }
    }

    /// Creates a finding of the severity [`Severity::Info`].
    pub fn info(text: impl Into<String>) -> Self {
        Self { severity: Severity::Info, text: text.into(), remedy: String::new() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.severity, one_line(&self.text))?;
        if self.remedy.is_empty() {
            return Ok(());
        }
        write!(out, ". Remedy: {}", one_line(&self.remedy))
    }
}

/// Replaces line breaks, which error texts of the operating system or of servers can have.
fn one_line(text: &str) -> String {
    text.lines().collect::<Vec<_>>().join(" ")
}

/// All findings, the worst first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Findings(Vec<Finding>);

impl Findings {
    /// Sorts the findings by severity.
    pub fn new(mut findings: Vec<Finding>) -> Self {
        findings.sort_by_key(|finding| finding.severity);
        Self(findings)
    }

    /// Returns whether there is an error.
    pub fn has_errors(&self) -> bool {
        self.0.iter().any(|finding| finding.severity == Severity::Error)
    }

    /// Returns a line for each finding.
    pub(crate) fn lines(&self) -> String {
        self.0.iter().map(|finding| format!("{finding}\n")).collect()
    }

    /// Returns the findings as an array of objects.
    pub fn json_array(&self) -> String {
        json::array(self.0.iter().map(|finding| {
            Object::new()
                .string("severity", &finding.severity.to_string())
                .string("text", &finding.text)
                .string("remedy", &finding.remedy)
                .finish()
        }))
    }
}

impl Printable for Findings {
    fn simple(&self, _hex: bool) -> String {
        if self.0.is_empty() {
            return "no problems found\n".to_owned();
        }
        self.lines()
    }

    fn json(&self, _hex: bool) -> String {
        Object::new().raw("findings", &self.json_array()).line()
    }

    fn table(&self, _hex: bool) -> Option<String> {
        let row = |finding: &Finding| {
            vec![finding.severity.to_string(), finding.text.clone(), finding.remedy.clone()]
        };
        let rows: Vec<_> = self.0.iter().map(row).collect();
        Some(table::render(&["severity", "text", "remedy"], &rows))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_finding_is_the_first_line() {
        let findings = Findings::new(vec![
            Finding::info("3 members"),
            Finding::error("no\nlog", "restore a snapshot"),
        ]);
        assert!(findings.has_errors());
        let text = "error: no log. Remedy: restore a snapshot\ninfo: 3 members\n";
        assert_eq!(findings.simple(false), text);
        let json = r#"{"findings":[{"severity":"error","text":"no\nlog","remedy":"restore a "#;
        let json = format!("{json}snapshot\"}},");
        assert!(findings.json(false).starts_with(&json), "{}", findings.json(false));
        let none = Findings::new(Vec::new());
        assert_eq!(
            (none.simple(false).as_str(), none.has_errors()),
            ("no problems found\n", false)
        );
    }
}
