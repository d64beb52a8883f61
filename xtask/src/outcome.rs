//! The outcome of a test or check, and the rule for missing prerequisites.

use std::process::ExitStatus;

/// The prerequisites that may be missing even with `--require-all`, each with the reason.
const MAY_BE_MISSING: [(&str, &str); 2] = [
    ("IPv6", "often turned off in containers"),
    ("netem", "a kernel option; the links of other tests delay traffic without it"),
];

#[derive(Debug, PartialEq)]
pub(crate) enum Outcome {
    Passed,
    Failed(String),
    Skipped(String),
}

impl Outcome {
    pub(crate) fn of_status(status: ExitStatus) -> Self {
        if status.success() { Self::Passed } else { Self::Failed(status.to_string()) }
    }
}

/// The choice between skipping and failing if an outside program or a privilege is missing.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) enum Prerequisites {
    #[default]
    Optional,
    Required,
}

impl Prerequisites {
    /// Returns the outcome of a test or check that lacks this prerequisite.
    pub(crate) fn missing(self, name: &str) -> Outcome {
        match MAY_BE_MISSING.iter().find(|(known, _)| *known == name) {
            Some((_, reason)) => Outcome::Skipped(format!("missing: {name} ({reason})")),
            None if self == Self::Optional => Outcome::Skipped(format!("missing: {name}")),
            None => Outcome::Failed(format!("missing: {name}")),
        }
    }
}
