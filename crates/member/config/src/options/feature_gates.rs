//! etcd's feature gates.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use pintle_goformat::parse_bool;

/// The stage of a feature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Off by default.
    Alpha,
    /// On by default.
    Beta,
}

impl Stage {
    /// Returns the stage's name in metrics and help.
    pub fn as_str(self) -> &'static str {
        match self {
            Stage::Alpha => "ALPHA",
            Stage::Beta => "BETA",
        }
    }
}

/// A feature gate with its default.
#[derive(Debug)]
pub struct FeatureGate {
    pub name: &'static str,
    pub stage: Stage,
    pub default: bool,
}

const fn alpha(name: &'static str) -> FeatureGate {
    FeatureGate { name, stage: Stage::Alpha, default: false }
}

const fn beta(name: &'static str) -> FeatureGate {
    FeatureGate { name, stage: Stage::Beta, default: true }
}

/// All feature gates of etcd 3.7.1, sorted by name.
pub(crate) const FEATURE_GATES: &[FeatureGate] = &[
    alpha("AllAlpha"),
    FeatureGate { name: "AllBeta", stage: Stage::Beta, default: false },
    alpha("CompactHashCheck"),
    beta("FastLeaseKeepAlive"),
    alpha("InitialCorruptCheck"),
    alpha("LeaseCheckpoint"),
    alpha("LeaseCheckpointPersist"),
    alpha("PriorityRequest"),
    alpha("SetMemberLocalAddr"),
    alpha("StopGRPCServiceOnDefrag"),
    beta("TxnModeWriteWithSharedBuffer"),
];

/// The feature gates that were set; all others have their default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FeatureGates {
    set: BTreeMap<&'static str, bool>,
    /// The gates that were set by their own name, and not by `AllAlpha` or `AllBeta`.
    named: BTreeSet<&'static str>,
}

/// An error in `--feature-gates`, with etcd's text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FeatureGateError {
    #[error("missing bool value for {0}")]
    MissingValue(String),
    #[error("invalid value of {0}={1}, err: strconv.ParseBool: parsing {1:?}: invalid syntax")]
    BadValue(String, String),
    #[error("unrecognized feature gate: {0}")]
    Unknown(String),
}

impl FeatureGates {
    /// Parses `Name=true,Other=false` and adds it to the gates that are already set.
    pub fn with(&self, text: &str) -> Result<FeatureGates, FeatureGateError> {
        let mut requested = Vec::new();
        for item in text.split(',').filter(|item| !item.is_empty()) {
            let (name, value) = match item.split_once('=') {
                Some((name, value)) => (name.trim(), value.trim()),
                None => return Err(FeatureGateError::MissingValue(item.trim().to_owned())),
            };
            let on = parse_bool(value)
                .ok_or_else(|| FeatureGateError::BadValue(name.to_owned(), value.to_owned()))?;
            requested.push((name, on));
        }
        let mut gates = self.clone();
        let mut groups = Vec::new();
        for (name, on) in requested {
            let gate = FEATURE_GATES
                .iter()
                .find(|gate| gate.name == name)
                .ok_or_else(|| FeatureGateError::Unknown(name.to_owned()))?;
            gates.set.insert(gate.name, on);
            gates.named.insert(gate.name);
            match gate.name {
                "AllAlpha" => groups.push((Stage::Alpha, on)),
                "AllBeta" => groups.push((Stage::Beta, on)),
                _ => {}
            }
        }
        // `AllAlpha` and `AllBeta` set the gates that are not named, wherever they are in the list.
        for (stage, on) in groups {
            for gate in FEATURE_GATES.iter().filter(|gate| gate.stage == stage) {
                gates.set.entry(gate.name).or_insert(on);
            }
        }
        Ok(gates)
    }

    /// Returns name, stage and state of all gates.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &'static str, bool)> {
        FEATURE_GATES.iter().map(|gate| (gate.name, gate.stage.as_str(), self.enabled(gate.name)))
    }

    /// Returns whether a gate was set by its own name.
    pub(super) fn is_named(&self, name: &str) -> bool {
        self.named.contains(name)
    }

    /// Returns whether a gate is on.
    pub fn enabled(&self, name: &str) -> bool {
        let default = || FEATURE_GATES.iter().any(|gate| gate.name == name && gate.default);
        self.set.get(name).copied().unwrap_or_else(default)
    }
}

/// Formats the gates that were set as `Name=bool`, sorted by name.
impl fmt::Display for FeatureGates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs: Vec<_> = self.set.iter().map(|(name, on)| format!("{name}={on}")).collect();
        f.write_str(&pairs.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::FeatureGates;

    fn gates(text: &str) -> FeatureGates {
        FeatureGates::default().with(text).expect(text)
    }

    #[test]
    fn gates_have_their_default_until_they_are_set() {
        let none = gates("");
        assert!(none.enabled("FastLeaseKeepAlive") && !none.enabled("LeaseCheckpoint"));
        assert_eq!(none.to_string(), "");
        let some = gates(" LeaseCheckpoint = true ,,FastLeaseKeepAlive=0");
        assert!(!some.enabled("FastLeaseKeepAlive") && some.enabled("LeaseCheckpoint"));
        assert_eq!(some.to_string(), "FastLeaseKeepAlive=false,LeaseCheckpoint=true");
    }

    #[test]
    fn a_group_sets_the_gates_that_are_not_named() {
        let some = gates("AllAlpha=true,PriorityRequest=false");
        assert!(some.enabled("CompactHashCheck") && !some.enabled("PriorityRequest"));
        let beta = gates("AllBeta=false,FastLeaseKeepAlive=true");
        assert!(beta.enabled("FastLeaseKeepAlive"));
        assert!(!beta.enabled("TxnModeWriteWithSharedBuffer"));
    }

    #[test]
    fn errors_have_etcds_texts() {
        let cases = [
            ("X=true", "unrecognized feature gate: X"),
            ("LeaseCheckpoint", "missing bool value for LeaseCheckpoint"),
            (
                "LeaseCheckpoint=maybe",
                "invalid value of LeaseCheckpoint=maybe, err: strconv.ParseBool: parsing \
                 \"maybe\": invalid syntax",
            ),
        ];
        for (text, error) in cases {
            let found = FeatureGates::default().with(text).expect_err(text);
            assert_eq!(found.to_string(), error);
        }
    }
}
