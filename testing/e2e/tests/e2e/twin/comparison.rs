//! The figures in which one server is clearly worse than the other, in a single run.

use std::collections::BTreeSet;
use std::fmt;

use super::outcome::Outcome;

/// The measure of the members that do not serve in the end.
pub(super) const MEMBERS_DOWN: &str = "members down";
/// The measure of the time that a job takes.
pub(super) const JOB_TIME: &str = "time ms";

/// The start of the names of the clients behind a balancer.
const BALANCER: &str = "balancer";

const LOST_LEASES: &str = "lost leases";
const UNANSWERED: &str = "unanswered calls";

/// All measures, with the amounts by which one server may exceed the other: normal and wide.
///
/// A client makes four writes and one list per second, and holds four leases. The normal margins
/// stand for two to three seconds, by which two elections can differ.
const MEASURES: [(&str, u64, u64); 9] = [
    (LOST_LEASES, 2, 3),
    ("failed writes", 8, 24),
    ("failed lists", 3, 8),
    (UNANSWERED, 8, 24),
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
    /// Whether the first leader was cut off from both other members.
    pub(super) was_leader_cut_off: bool,
}

/// A measure of one client or job, or of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Figure {
    pub(super) subject: String,
    pub(super) measure: &'static str,
}

impl fmt::Display for Figure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} of {}", self.measure, self.subject)
    }
}

impl Pair {
    /// Returns the figures in which pintle is clearly worse. The clients behind a balancer count as
    /// one, because another of them may suffer in the next run.
    pub(super) fn losses(&self, margins: Margins) -> BTreeSet<Figure> {
        let mut losses = BTreeSet::new();
        for (measure, normal, wide) in MEASURES {
            let margin = match margins {
                Margins::Normal => normal,
                Margins::Wide => wide,
            };
            for subject in self.pintle.measures.keys() {
                if self.is_worse(subject, measure, margin) {
                    let subject = if subject.starts_with(BALANCER) { BALANCER } else { subject };
                    losses.insert(Figure { subject: subject.to_owned(), measure });
                }
            }
        }
        losses
    }

    /// Returns the pair with etcd in the place of pintle, so that the same rules apply to it.
    pub(super) fn swapped(&self) -> Self {
        Self { pintle: self.etcd.clone(), etcd: self.pintle.clone(), ..*self }
    }

    fn values(&self, subject: &str, measure: &str) -> (u64, u64) {
        (self.pintle.get(subject, measure), self.etcd.get(subject, measure))
    }

    /// Returns whether pintle exceeds etcd by more than a margin. Two advantages of etcd come from
    /// faults of its own, and do not count.
    fn is_worse(&self, subject: &str, measure: &str, margin: u64) -> bool {
        let (pintle, etcd) = self.values(subject, measure);
        let etcd = match measure {
            // etcd has refused calls at once because it has lost a leader that pintle has kept.
            UNANSWERED if self.etcd.had_election && !self.pintle.had_election => return false,
            // A leader of etcd renews leases for up to 2 s without a quorum, although a successor
            // may let them expire.
            LOST_LEASES if self.was_leader_cut_off && subject.ends_with("Leader") => return false,
            // After a restart, chance decides to which member a balancer passes a client.
            _ if subject.starts_with(BALANCER) => {
                let clients = self.etcd.measures.keys().filter(|it| it.starts_with(BALANCER));
                clients.map(|client| self.etcd.get(client, measure)).max().unwrap_or(0)
            }
            _ => etcd,
        };
        pintle > etcd + margin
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
            let Outcome { had_election, errors, .. } = outcome;
            writeln!(out, "  {name}: election {had_election}, errors {errors:?}")?;
            for violation in &outcome.violations {
                writeln!(out, "  violation of {name}: {violation}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn failed_writes(client: &str, pintle: u64, etcd: u64) -> Pair {
        let mut pair = Pair::default();
        pair.pintle.set(client, "failed writes", pintle);
        pair.etcd.set(client, "failed writes", etcd);
        pair
    }

    #[test]
    fn a_difference_within_the_margin_passes() {
        assert!(failed_writes("a", 18, 10).losses(Margins::Normal).is_empty());
        assert!(failed_writes("a", 0, 70).losses(Margins::Normal).is_empty());
        assert_eq!(failed_writes("a", 19, 10).losses(Margins::Normal).len(), 1);
        assert!(failed_writes("a", 19, 10).losses(Margins::Wide).is_empty());
    }

    #[test]
    fn quick_errors_and_renewals_of_etcd_count_unless_its_own_faults_cause_them() {
        let mut pair = Pair::default();
        for client in ["a at Leader", "a at FirstFollower"] {
            pair.pintle.set(client, UNANSWERED, 30);
            pair.pintle.set(client, LOST_LEASES, 4);
        }
        let losses = |pair: &Pair, at| [UNANSWERED, LOST_LEASES].map(|it| pair.is_worse(at, it, 2));
        assert_eq!(losses(&pair, "a at Leader"), [true, true]);
        (pair.etcd.had_election, pair.was_leader_cut_off) = (true, true);
        assert_eq!(losses(&pair, "a at Leader"), [false, false]);
        pair.pintle.had_election = true;
        assert_eq!(losses(&pair, "a at FirstFollower"), [true, true]);
    }

    #[test]
    fn clients_behind_a_balancer_are_compared_with_the_worst_of_their_kind() {
        let mut pair = failed_writes("balancer at Leader", 30, 0);
        pair.etcd.set("one-endpoint at FirstFollower", "failed writes", 30);
        assert!(pair.is_worse("balancer at Leader", "failed writes", 8));
        pair.etcd.set("balancer at FirstFollower", "failed writes", 30);
        assert!(!pair.is_worse("balancer at Leader", "failed writes", 8));
    }
}
