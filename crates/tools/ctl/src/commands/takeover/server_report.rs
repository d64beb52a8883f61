//! The output of `pintle --check-config=json`, with which the server judges options.

use std::collections::BTreeMap;
use std::io;
use std::process::Command;

use pintle_print::finding::Finding;
use serde::Deserialize;

pub(super) const REFUSED: &str = "option refused";

#[derive(Debug, Deserialize)]
pub(super) struct ServerReport {
    /// The value that each option would have.
    settings: BTreeMap<String, String>,
    ignored: Vec<String>,
    warnings: Vec<String>,
    problems: Vec<Problem>,
}

#[derive(Debug, Deserialize)]
struct Problem {
    text: String,
    advice: Option<String>,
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
        let errors = self.problems.iter().map(|Problem { text, advice }| {
            Finding::error(format!("{REFUSED}: {text}"), advice.as_deref().unwrap_or_default())
        });
        let ignored = self.ignored.iter().map(|text| format!("option without effect: {text}"));
        // The old etcd may not know the new name of a flag, and pintle can share a port.
        let matters = |it: &&String| !it.contains("is applied;") && !it.contains("on single port");
        let warnings = self.warnings.iter().filter(matters).map(|text| format!("option: {text}"));
        errors.chain(ignored.chain(warnings).map(|text| Finding::warning(text, ""))).collect()
    }
}
