//! The output of `pintle --check-config=json`, with which the server judges options.

use std::collections::BTreeMap;
use std::io;
use std::process::Command;

use pintle_print::finding::Finding;
use serde::Deserialize;

#[derive(Debug, Deserialize)]
pub(super) struct ServerReport {
    /// The value that each option would have.
    settings: BTreeMap<String, String>,
    ignored: Vec<String>,
    warnings: Vec<String>,
    pub(super) problems: Vec<Problem>,
}

/// A reason for which the server would not start.
#[derive(Debug, Deserialize)]
pub(super) struct Problem {
    pub(super) text: String,
    advice: Option<String>,
    /// The flag with one dash, if no option has its name.
    pub(super) unknown_flag: Option<String>,
}

impl Problem {
    /// Returns the error, after the words that say what follows from it.
    pub(super) fn error(&self, outcome: &str) -> Finding {
        let advice = self.advice.as_deref().unwrap_or_default();
        Finding::error(format!("{outcome}: {}", self.text), advice)
    }
}

impl ServerReport {
    pub(super) fn of(server: &mut Command) -> io::Result<Self> {
        serde_json::from_slice(&server.output()?.stdout)
            .map_err(|_| io::Error::other("these arguments do not start a member"))
    }

    pub(super) fn setting(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", String::as_str)
    }

    pub(super) fn has_problems(&self) -> bool {
        !self.problems.is_empty()
    }

    /// Returns an error for each problem, and a warning for what is ignored or doubtful.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let errors = self.problems.iter().map(|problem| problem.error("option refused"));
        let ignored = self.ignored.iter().map(|text| format!("option without effect: {text}"));
        let warnings = self.warnings.iter().map(|text| format!("option: {text}"));
        errors.chain(ignored.chain(warnings).map(|text| Finding::warning(text, ""))).collect()
    }
}
