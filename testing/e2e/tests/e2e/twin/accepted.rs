//! The situations in which clients of pintle may suffer more than those of etcd. `COMPAT.md` lists
//! them for users. No rule accepts lost or wrong data, a lost lease, or a member that stays down.

use pintle_e2e::Files;

use super::comparison::Pair;
use super::schedule::{Fault, Role, Schedule, Step};

/// An accepted difference: a slow or stalled log, and a cut link at the same time.
pub(super) struct Difference {
    pub(super) name: &'static str,
    is_caused_by: fn(disk: &Step, link: &Step) -> bool,
    /// Returns whether a run took the course that explains the losses of a client.
    affects: fn(run: &Pair, client: &str) -> bool,
    /// The amounts by which such a client may exceed the usual margins.
    allowances: &'static [(&'static str, u64)],
}

pub(super) const DIFFERENCES: [Difference; 2] = [
    // etcd's leader hangs in its sync, and misses the partition. pintle refuses the writes that
    // require a leader, and needs an election after the stall.
    Difference {
        name: "a partitioned leader steps down while all disks stall",
        is_caused_by: |disk, link| {
            let all_stall = matches!(disk.fault, Fault::StallSyncs(_)) && disk.target.is_none();
            let is_cut_off = link.fault == Fault::Isolate && link.roles().contains(&Role::Leader);
            all_stall && is_cut_off && disk.start_ms <= link.start_ms
        },
        affects: |run, _| run.pintle.had_election && !run.etcd.had_election,
        allowances: &[
            ("failed writes", 12),
            ("write gap ms", 2_000),
            ("list gap ms", 2_000),
            ("watch gap ms", 2_000),
        ],
    },
    // One of the followers then has no contact with the new leader. etcd keeps its slow leader.
    // If the cut is older than two seconds, a follower reports it, and pintle's leader stays too.
    Difference {
        name: "a stalled leader hands over to a member with a cut link",
        is_caused_by: |disk, link| {
            let is_between_followers =
                link.links() == [(Role::FirstFollower, Role::SecondFollower)];
            disk.target == Some(Role::Leader)
                && is_between_followers
                && (link.start_ms..=link.start_ms + 2_000).contains(&disk.start_ms)
        },
        affects: |run, client| run.pintle.had_election && client.ends_with("Follower"),
        allowances: &[
            ("failed writes", 16),
            ("failed lists", 4),
            ("unanswered calls", 16),
            ("write gap ms", 4_000),
            ("list gap ms", 4_000),
            ("watch gap ms", 4_000),
        ],
    },
];

/// Returns the accepted difference that a schedule can cause.
pub(super) fn difference_in(schedule: &Schedule) -> Option<&'static Difference> {
    let holds_up_log = |step: &&Step| match step.fault {
        Fault::StallSyncs(files) | Fault::SlowSyncs(files, _) => files != Files::Db,
        _ => false,
    };
    DIFFERENCES.iter().find(|difference| {
        schedule.steps.iter().filter(holds_up_log).any(|disk| {
            let mut simultaneous = schedule.steps.iter().filter(|step| step.overlaps(disk));
            simultaneous.any(|link| (difference.is_caused_by)(disk, link))
        })
    })
}

impl Difference {
    /// Returns a run in which the allowances are subtracted from the figures of pintle.
    pub(super) fn subtract_from(&self, run: &Pair) -> Pair {
        let mut reduced = run.clone();
        for client in run.pintle.measures.keys().filter(|client| (self.affects)(run, client)) {
            for &(measure, allowance) in self.allowances {
                let rest = run.pintle.get(client, measure).saturating_sub(allowance);
                reduced.pintle.set(client, measure, rest);
            }
        }
        reduced
    }
}

#[cfg(test)]
mod tests {
    use super::super::{JUDGE_OF_KEPT, kept};
    use super::*;

    const PARTITION: &str = "StallSyncs(All) at all 3-12 s; Isolate at all 5-7 s";
    const HANDOVER: &str = "CutOneLink at FirstFollower 1-10 s; StallSyncs(Log) at Leader 3-12 s";

    #[test]
    fn each_rule_has_a_kept_schedule_and_needs_both_of_its_faults_at_once() {
        let kept = kept::read(&kept::path()).unwrap();
        for (seed, difference) in ["-90013", "-90089"].into_iter().zip(DIFFERENCES) {
            let (_, schedule) = kept.iter().find(|(name, _)| name.ends_with(seed)).unwrap();
            assert_eq!(difference_in(schedule).unwrap().name, difference.name);
        }
        for other in [
            PARTITION.replace("all 3", "Leader 3"),
            PARTITION.replace("all 5", "FirstFollower 5"),
            PARTITION.replace("5-7", "1-7"),
            PARTITION.replace("5-7", "12-14"),
            HANDOVER.replace("First", "Second"),
            HANDOVER.replace("1-10", "6-10"),
            HANDOVER.replace("3-12", "4-12"),
            HANDOVER.replace("Log", "Db"),
            HANDOVER.replace("Leader", "all"),
        ] {
            assert!(difference_in(&other.parse().unwrap()).is_none(), "{other}");
        }
    }

    #[test]
    fn a_rule_accepts_only_limited_losses_after_an_election() {
        for (schedule, client, measure, value, had_election, is_accepted) in [
            (PARTITION, "a at Leader", "failed writes", 20, true, true),
            (PARTITION, "a at Leader", "failed writes", 21, true, false),
            (PARTITION, "a at Leader", "failed writes", 20, false, false),
            (HANDOVER, "a at SecondFollower", "watch gap ms", 6_000, true, true),
            (HANDOVER, "a at SecondFollower", "watch gap ms", 6_000, false, false),
            (HANDOVER, "a at SecondFollower", "lost leases", 4, true, false),
            (HANDOVER, "a at Leader", "watch gap ms", 6_000, true, false),
        ] {
            let mut run = Pair::default();
            run.pintle.set(client, measure, value);
            run.pintle.had_election = had_election;
            let verdict = JUDGE_OF_KEPT.verdict(&schedule.parse().unwrap(), &vec![run; 4]).unwrap();
            assert_eq!(verdict.accepted.is_some(), is_accepted, "{client}: {measure} {value}");
            assert_eq!(verdict.has_failed(), !is_accepted, "{client}: {measure} {value}");
        }
    }
}
