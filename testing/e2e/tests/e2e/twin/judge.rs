//! The rule that tells a real difference from chance.
//!
//! A run has about 60 figures, so even etcd against itself loses some of them. A schedule with a
//! lost figure is therefore replayed five times. A server is worse if it loses that figure again in
//! at least four replays, and clearly so: its best value in these four must lose against the worst
//! of the other server. A figure that varies widely on both servers does not do that.
//!
//! The replays end as soon as the result is certain.

use std::collections::BTreeSet;

use super::accepted;
use super::comparison::{Figure, Margins, Pair};
use super::schedule::Schedule;

const REPLAYS: usize = 5;
/// The number of replays in which a server must lose a figure to be worse.
const LOST_REPLAYS: usize = 4;

#[derive(Debug, Clone, Copy)]
pub(super) struct Judge {
    pub(super) margins: Margins,
    /// Whether the schedules have been lost before. All their runs then count as replays, so that
    /// one lucky run does not let them pass.
    pub(super) were_lost_before: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    /// The lost or wrong data of pintle, or the reason why its run has no result.
    pub(super) violations: Vec<String>,
    /// The figures in which pintle is worse, without the accepted ones.
    pub(super) pintle_losses: Vec<Figure>,
    /// The figures that pintle has lost often enough, but with values that overlap those of etcd.
    /// They are only reported.
    pub(super) unclear_losses: Vec<Figure>,
    pub(super) etcd_losses: Vec<Figure>,
    /// The name of the accepted difference that explains further losses of pintle.
    pub(super) accepted: Option<&'static str>,
}

impl Verdict {
    pub(super) fn has_failed(&self) -> bool {
        !self.violations.is_empty() || !self.pintle_losses.is_empty()
    }
}

impl Judge {
    /// Judges the runs of a schedule so far. Returns `None` if it needs another one.
    pub(super) fn verdict(self, schedule: &Schedule, runs: &[Pair]) -> Option<Verdict> {
        let violations = Vec::from_iter(runs.iter().flat_map(|run| run.pintle.violations.clone()));
        if !violations.is_empty() {
            return Some(Verdict { violations, ..Verdict::default() });
        }
        let of_pintle = |run: &Pair| run.losses(self.margins);
        let of_etcd = |run: &Pair| run.swapped().losses(self.margins);
        let difference = accepted::difference_in(schedule);
        let not_accepted = |run: &Pair| match difference {
            Some(difference) => of_pintle(&difference.subtract_from(run)),
            None => of_pintle(run),
        };
        let pintle_losses = self.repeated_losses(runs, not_accepted, clearly_lost_replays)?;
        let has_accepted_losses =
            self.repeated_losses(runs, of_pintle, clearly_lost_replays)? != pintle_losses;
        let mut unclear_losses = self.repeated_losses(runs, not_accepted, lost_replays)?;
        unclear_losses.retain(|figure| !pintle_losses.contains(figure));
        Some(Verdict {
            violations,
            pintle_losses,
            unclear_losses,
            etcd_losses: match self.margins {
                Margins::Normal => self.repeated_losses(runs, of_etcd, clearly_lost_replays)?,
                // CI has no use for them, and saves the replays.
                Margins::Wide => Vec::new(),
            },
            accepted: difference.filter(|_| has_accepted_losses).map(|it| it.name),
        })
    }

    /// Returns the figures that were lost often enough, or `None` if the remaining replays decide
    /// whether there are any.
    fn repeated_losses(
        self,
        runs: &[Pair],
        losses: impl Fn(&Pair) -> BTreeSet<Figure>,
        count_replays: fn(&LossTable, &Figure) -> usize,
    ) -> Option<Vec<Figure>> {
        let (suspects, replays) = match self.were_lost_before {
            true => (runs.iter().flat_map(&losses).collect(), runs),
            false => (losses(runs.first()?), &runs[1..]),
        };
        if suspects.is_empty() && !self.were_lost_before {
            return Some(Vec::new());
        }
        let against_each = |own: &Pair| {
            let against = |other: &Pair| losses(&Pair { etcd: other.etcd.clone(), ..own.clone() });
            replays.iter().map(against).collect()
        };
        let table: Vec<_> = replays.iter().map(against_each).collect();
        let count = |figure: &Figure| count_replays(&table, figure);
        let highest = suspects.iter().map(count).max().unwrap_or(0);
        let remaining = REPLAYS - replays.len();
        let is_certain = highest >= LOST_REPLAYS || highest + remaining < LOST_REPLAYS;
        is_certain.then(|| suspects.into_iter().filter(|it| count(it) >= LOST_REPLAYS).collect())
    }
}

/// At `[a][b]`, the losses between pintle in replay `a` and etcd in replay `b`.
type LossTable = [Vec<BTreeSet<Figure>>];

fn lost_replays(table: &LossTable, figure: &Figure) -> usize {
    (0..table.len()).filter(|&at| table[at][at].contains(figure)).count()
}

/// Returns the size of the largest set of replays in which a figure is lost, however their runs are
/// paired.
fn clearly_lost_replays(table: &LossTable, figure: &Figure) -> usize {
    let to_set = |bits: u32| Vec::from_iter((0..table.len()).filter(|at| bits >> at & 1 == 1));
    let is_lost =
        |set: &Vec<usize>| set.iter().all(|&a| set.iter().all(|&b| table[a][b].contains(figure)));
    (0..1 << table.len()).map(to_set).filter(is_lost).map(|set| set.len()).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::super::comparison::tests::failed_writes;
    use super::*;

    const NEW: Judge = Judge { margins: Margins::Normal, were_lost_before: false };
    const KEPT: Judge = Judge { were_lost_before: true, ..NEW };

    /// Returns the verdict, and the number of runs that it needed.
    fn play(judge: Judge, runs: &[Pair]) -> (Verdict, usize) {
        let after = |count| Some((judge.verdict(&Schedule::default(), &runs[..count])?, count));
        (0..=runs.len()).find_map(after).unwrap()
    }

    #[test]
    fn a_server_is_worse_exactly_if_it_loses_four_of_five_replays() {
        for lost in 0..32_u64 {
            let replays = (0..5).map(|bit| failed_writes("a", 30 * (lost >> bit & 1), 0));
            let runs = Vec::from_iter([failed_writes("a", 30, 0)].into_iter().chain(replays));
            let is_worse = lost.count_ones() >= 4;
            assert_eq!(play(NEW, &runs).0.has_failed(), is_worse, "{lost:05b}");
            assert_eq!(play(KEPT, &runs[1..]).0.has_failed(), is_worse, "{lost:05b}");
            let (swapped, _) = play(NEW, &Vec::from_iter(runs.iter().map(Pair::swapped)));
            assert_eq!(swapped.etcd_losses.len(), usize::from(is_worse), "{lost:05b}");
            assert!(!swapped.has_failed());
        }
    }

    #[test]
    fn a_schedule_without_a_difference_runs_once_or_twice_if_it_is_kept() {
        let runs = vec![failed_writes("a", 3, 3); 6];
        assert_eq!(play(NEW, &runs), (Verdict::default(), 1));
        assert_eq!(play(KEPT, &runs), (Verdict::default(), 2));
    }

    #[test]
    fn values_that_overlap_are_chance_but_one_bad_run_of_etcd_excuses_nothing() {
        let clear_and_unclear = |values: [(u64, u64); 5]| {
            let runs = values.map(|(pintle, etcd)| failed_writes("a", pintle, etcd));
            let (verdict, _) = play(KEPT, &runs);
            (verdict.pintle_losses.len(), verdict.unclear_losses.len())
        };
        // Both servers were etcd in these replays.
        assert_eq!(clear_and_unclear([(25, 36), (42, 27), (42, 26), (32, 19), (51, 42)]), (0, 1));
        assert_eq!(clear_and_unclear([(42, 60), (42, 27), (42, 26), (36, 19), (51, 20)]), (1, 0));
    }

    #[test]
    fn replays_confirm_only_the_figures_of_the_first_run() {
        let runs = ["a", "b", "b", "b", "b", "b"].map(|client| failed_writes(client, 30, 0));
        assert_eq!(play(NEW, &runs), (Verdict::default(), 3));
    }

    #[test]
    fn losses_of_different_clients_add_up_only_behind_a_balancer() {
        let fails = |a, b| {
            let runs = [a, b, a, b, a].map(|client| failed_writes(client, 30, 0));
            play(KEPT, &runs).0.has_failed()
        };
        assert!(!fails("one-endpoint at Leader", "one-endpoint at FirstFollower"));
        assert!(fails("balancer at Leader", "balancer at FirstFollower"));
    }

    #[test]
    fn a_violation_of_pintle_fails_at_once_in_any_run_whatever_etcd_does() {
        for at in 0..5 {
            let mut runs = vec![failed_writes("a", 0, 30); 6];
            runs[at].etcd.violations.push("lost".to_owned());
            assert!(!play(NEW, &runs).0.has_failed());
            runs[at].pintle.violations.push("lost".to_owned());
            let (verdict, count) = play(NEW, &runs);
            assert!(verdict.has_failed() && count == at + 1);
        }
    }
}
