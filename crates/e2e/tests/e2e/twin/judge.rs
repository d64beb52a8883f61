//! The rule by which pintle is worse than etcd.

use std::fmt;

use super::outcome::Outcome;

/// The measure of the members that do not serve in the end.
pub(super) const MEMBERS_DOWN: &str = "members down";
/// The measure of the time that a job takes.
pub(super) const JOB_TIME: &str = "time ms";

/// All measures, with the amounts by which pintle may exceed etcd: normal and wide.
///
/// A client makes four writes and one list per second, and holds four leases. The normal margins
/// stand for two to three seconds, by which two elections can differ.
const MEASURES: [(&str, u64, u64); 9] = [
    ("lost leases", 2, 3),
    ("failed writes", 8, 24),
    ("failed lists", 3, 8),
    ("unanswered calls", 8, 24),
    ("write gap ms", 2_500, 7_000),
    ("list gap ms", 3_000, 7_000),
    ("watch gap ms", 2_500, 7_000),
    (MEMBERS_DOWN, 0, 0),
    (JOB_TIME, 5_000, 15_000),
];

#[derive(Debug, Clone, Copy)]
pub(super) enum Margins {
    Normal,
    /// For a busy machine.
    Wide,
}

/// The outcomes of one schedule on both servers.
#[derive(Debug, Clone, Default)]
pub(super) struct Pair {
    pub(super) pintle: Outcome,
    pub(super) etcd: Outcome,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    /// pintle was worse once, which may be chance.
    Repeat,
    /// The reasons, of which there is at least one.
    Failed(Vec<String>),
}

/// Judges the runs of one seed. A violation of pintle fails at once. Otherwise, pintle must be
/// clearly worse in two runs, in the same measure of the same client.
pub(super) fn judge(pairs: &[Pair], margins: Margins) -> Verdict {
    let violations: Vec<_> = pairs.iter().flat_map(|pair| pair.pintle.violations.clone()).collect();
    if !violations.is_empty() {
        return Verdict::Failed(violations);
    }
    let mut reasons = Vec::new();
    for (measure, normal, wide) in MEASURES {
        let margin = match margins {
            Margins::Normal => normal,
            Margins::Wide => wide,
        };
        for subject in pairs[0].pintle.measures.keys() {
            let values: Vec<_> = pairs.iter().map(|pair| pair.values(subject, measure)).collect();
            if values.iter().all(|(pintle, etcd)| *pintle > etcd + margin) {
                let values = values.iter().map(|(pintle, etcd)| format!("{pintle} (etcd {etcd})"));
                let values = values.collect::<Vec<_>>().join(" and ");
                reasons.push(format!("{subject}: {measure} {values}"));
            }
        }
    }
    match (reasons.is_empty(), pairs.len()) {
        (true, _) => Verdict::Passed,
        (false, 1) => Verdict::Repeat,
        (false, _) => Verdict::Failed(reasons),
    }
}

impl Pair {
    fn values(&self, subject: &str, measure: &str) -> (u64, u64) {
        (self.pintle.get(subject, measure), self.etcd.get(subject, measure))
    }
}

impl fmt::Display for Pair {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for subject in self.pintle.measures.keys() {
            let values = MEASURES.iter().filter_map(|(measure, ..)| {
                let (pintle, etcd) = self.values(subject, measure);
                (pintle + etcd > 0).then(|| format!("{measure} {pintle}/{etcd}"))
            });
            writeln!(out, "  {subject:31} {}", values.collect::<Vec<_>>().join(", "))?;
        }
        for (name, outcome) in [("pintle", &self.pintle), ("etcd", &self.etcd)] {
            writeln!(out, "  errors of {name}: {:?}", outcome.errors)?;
            for violation in &outcome.violations {
                writeln!(out, "  violation of {name}: {violation}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed_writes(client: &str, pintle: u64, etcd: u64) -> Pair {
        let mut pair = Pair::default();
        pair.pintle.set(client, "failed writes", pintle);
        pair.etcd.set(client, "failed writes", etcd);
        pair
    }

    #[test]
    fn a_difference_within_the_margin_passes() {
        assert_eq!(judge(&[failed_writes("a", 18, 10)], Margins::Normal), Verdict::Passed);
        assert_eq!(judge(&[failed_writes("a", 0, 70)], Margins::Normal), Verdict::Passed);
        assert_eq!(judge(&[failed_writes("a", 19, 10)], Margins::Normal), Verdict::Repeat);
        assert_eq!(judge(&[failed_writes("a", 19, 10)], Margins::Wide), Verdict::Passed);
    }

    #[test]
    fn pintle_fails_if_the_same_client_is_worse_off_twice() {
        let after_a_loss = |second| judge(&[failed_writes("a", 30, 1), second], Margins::Normal);
        assert_eq!(after_a_loss(failed_writes("a", 2, 2)), Verdict::Passed);
        assert_eq!(after_a_loss(failed_writes("b", 30, 2)), Verdict::Passed);
        let reason = "a: failed writes 30 (etcd 1) and 40 (etcd 2)".to_owned();
        assert_eq!(after_a_loss(failed_writes("a", 40, 2)), Verdict::Failed(vec![reason]));
    }

    #[test]
    fn a_violation_of_pintle_fails_at_once_whatever_etcd_does() {
        let mut pair = Pair::default();
        pair.etcd.violations.push("lost".to_owned());
        assert_eq!(judge(std::slice::from_ref(&pair), Margins::Wide), Verdict::Passed);
        pair.pintle.violations.push("lost".to_owned());
        assert_eq!(judge(&[pair], Margins::Wide), Verdict::Failed(vec!["lost".to_owned()]));
    }
}
