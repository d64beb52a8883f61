//! The faults of a twin run and their times, as a pure function of the seed.

mod text;

use pintle_e2e::Files;
use pintle_env::Random;

/// The time at which the first fault begins.
const FIRST_FAULT_MS: u64 = 1_000;
/// The time by which all faults have ended.
const LAST_FAULT_MS: u64 = 14_000;
/// The time at which the clients stop.
pub(super) const END_MS: u64 = 18_000;

/// Durations of faults: about an election, within the time limit of a call, and beyond a lease.
const DURATIONS_MS: [u64; 4] = [2_000, 3_800, 9_000, 9_000];

/// A member, by its part in raft.
///
/// The leader is that of the start. The other two get their roles when a fault first tells them
/// apart: if one of them has been elected by then, it is the first follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Leader,
    FirstFollower,
    SecondFollower,
}

pub(super) const ROLES: [Role; 3] = [Role::Leader, Role::FirstFollower, Role::SecondFollower];

/// Something that happens to a member for the time of a [`Step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// SIGKILL, and a start at the end.
    Kill,
    /// SIGTERM, SIGKILL soon after it, and a start at the end.
    Stop,
    /// Like `Stop`, but pintle returns as etcd and etcd as pintle. In etcd's run, it stays etcd.
    Swap,
    Pause,
    /// Like `Kill`, and the data directory is lost.
    Wipe,
    /// Like `Kill`, and the data directory returns to its state before the clients started.
    RollBack,
    /// SIGKILL, a start without the data directory, and another one with it at the end.
    MissingVolume,
    /// A copy of the machine runs beside it, without data.
    Clone,
    /// Like `Stop`, and a bit flips in a value that the clients list.
    FlipBit,
    Isolate,
    CutOutgoing,
    CutIncoming,
    /// Only the direction to the member of the next role is cut.
    CutOneLink,
    /// A delay in milliseconds, in both directions.
    Delay(u64),
    /// A delay in milliseconds.
    SlowSyncs(Files, u64),
    StallSyncs(Files),
    SlowReaders,
    /// A command of the client program. It may outlast its step, and its time is compared.
    Job(&'static str),
}

/// The faults to choose from, each with whether it strikes all members.
const FAULTS: [(Fault, bool); 29] = [
    (Fault::StallSyncs(Files::All), false),
    (Fault::Kill, false),
    (Fault::CutOutgoing, false),
    (Fault::StallSyncs(Files::All), true),
    (Fault::Pause, false),
    (Fault::SlowReaders, false),
    (Fault::Isolate, true),
    (Fault::Swap, false),
    (Fault::SlowSyncs(Files::All, 1200), false),
    (Fault::Job("import"), true),
    (Fault::Isolate, false),
    (Fault::StallSyncs(Files::Log), false),
    (Fault::CutIncoming, false),
    (Fault::Stop, false),
    (Fault::SlowSyncs(Files::All, 300), true),
    (Fault::CutOneLink, false),
    (Fault::Kill, true),
    (Fault::Job("compact"), true),
    (Fault::StallSyncs(Files::Db), false),
    (Fault::RollBack, false),
    (Fault::Delay(5), true),
    (Fault::Pause, true),
    (Fault::Job("defragment"), true),
    (Fault::Wipe, false),
    (Fault::SlowSyncs(Files::Log, 300), false),
    (Fault::FlipBit, false),
    (Fault::Delay(150), false),
    (Fault::Job("snapshot"), false),
    (Fault::Swap, true),
];

/// The part of a member that a fault occupies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Process,
    Data,
    Links,
    Latency,
    Syncs,
    Load,
}

impl Fault {
    fn part(self) -> Part {
        match self {
            Self::Kill | Self::Stop | Self::Swap | Self::Pause => Part::Process,
            Self::Wipe | Self::RollBack | Self::MissingVolume | Self::FlipBit => Part::Data,
            Self::Isolate | Self::CutOutgoing | Self::CutIncoming | Self::CutOneLink => Part::Links,
            Self::Delay(_) => Part::Latency,
            Self::SlowSyncs(..) | Self::StallSyncs(_) => Part::Syncs,
            Self::SlowReaders | Self::Job(_) | Self::Clone => Part::Load,
        }
    }

    /// Returns whether the member may be unable to return.
    pub(super) fn destroys_data(self) -> bool {
        self.part() == Part::Data
    }
}

/// A fault with its members and its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) fault: Fault,
    /// The member, or `None` for all.
    pub(super) target: Option<Role>,
    pub(super) start_ms: u64,
    pub(super) end_ms: u64,
}

impl Step {
    pub(super) fn roles(&self) -> Vec<Role> {
        self.target.map_or(ROLES.to_vec(), |role| vec![role])
    }

    /// Returns the senders and receivers whose traffic a fault of the network affects.
    pub(super) fn links(&self) -> Vec<(Role, Role)> {
        let roles = self.roles();
        let is_affected = |(from, to): &(Role, Role)| match self.fault {
            Fault::Isolate | Fault::Delay(_) => roles.contains(from) || roles.contains(to),
            Fault::CutOutgoing => roles.contains(from),
            Fault::CutIncoming => roles.contains(to),
            Fault::CutOneLink => roles.contains(from) && *to == ROLES[(*from as usize + 1) % 3],
            _ => false,
        };
        let links = ROLES.into_iter().flat_map(|from| ROLES.map(|to| (from, to)));
        links.filter(|(from, to)| from != to).filter(is_affected).collect()
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.start_ms < other.end_ms && other.start_ms < self.end_ms
    }

    /// Returns whether the two steps cannot be in one schedule.
    fn conflicts_with(&self, other: &Self) -> bool {
        let overlap = self.overlaps(other);
        match (self.fault.part(), other.fault.part()) {
            (Part::Load, Part::Load) => self.fault == other.fault,
            (Part::Load, _) | (_, Part::Load) => false,
            // If a second member fails too, raft does not promise to keep acknowledged writes.
            (Part::Data, _) | (_, Part::Data) => true,
            (own, others) if own != others => false,
            (Part::Links | Part::Latency, _) => {
                overlap && self.links().iter().any(|link| other.links().contains(link))
            }
            _ => overlap && self.roles().iter().any(|role| other.roles().contains(role)),
        }
    }
}

/// Everything that happens in a twin run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Schedule {
    pub(super) steps: Vec<Step>,
    /// Members keep so few entries that one that misses two seconds needs a snapshot.
    pub(super) has_short_log: bool,
    /// All members start as etcd, so that a swap is a takeover.
    pub(super) starts_as_etcd: bool,
    /// The members of pintle have `--auto-rejoin`.
    pub(super) heals: bool,
    /// The members of pintle use the mechanisms for large stores.
    pub(super) is_large: bool,
}

impl Schedule {
    /// Chooses one to three faults. Consecutive seeds go through all faults for the first one.
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let first = FAULTS[(seed % FAULTS.len() as u64) as usize];
        let mut steps = vec![random_step(&mut random, first, FIRST_FAULT_MS)];
        let count = [1, 2, 2, 3][random.index(4)];
        while steps.len() < count {
            let step = next_step(&mut random, &steps[0]);
            if !steps.iter().any(|earlier| earlier.conflicts_with(&step)) {
                steps.push(step);
            }
        }
        let has_swap = steps.iter().any(|step| step.fault == Fault::Swap);
        let starts_as_etcd = has_swap && random.chance(1, 2);
        Self {
            steps,
            has_short_log: random.chance(1, 2),
            starts_as_etcd,
            heals: false,
            is_large: false,
        }
    }

    /// Like [`Schedule::new`], for members that heal themselves. A missing volume takes the place
    /// of a swap, because etcd would refuse the option. Every third seed also has a clone.
    pub(super) fn with_healing(seed: u64) -> Self {
        let mut schedule = Self { starts_as_etcd: false, heals: true, ..Self::new(seed) };
        if schedule.has(Fault::Swap) {
            let fault = (Fault::MissingVolume, false);
            schedule.steps = vec![random_step(&mut Random::new(seed), fault, FIRST_FAULT_MS)];
        }
        if seed.is_multiple_of(3) {
            let clone = random_step(&mut Random::new(!seed), (Fault::Clone, false), FIRST_FAULT_MS);
            schedule.steps.push(clone);
        }
        schedule
    }

    /// Like [`Schedule::new`], with a large deletion, and with members that return from the log on
    /// disk. A kill takes the place of a swap, because etcd would refuse the options.
    pub(super) fn with_large_store(seed: u64) -> Self {
        let mut steps = Self::new(seed).steps;
        steps.iter_mut().filter(|it| it.fault == Fault::Swap).for_each(|it| it.fault = Fault::Kill);
        steps.push(random_step(
            &mut Random::new(!seed),
            (Fault::Job("delete"), true),
            FIRST_FAULT_MS,
        ));
        Self { steps, has_short_log: true, starts_as_etcd: false, heals: false, is_large: true }
    }

    pub(super) fn has(&self, fault: Fault) -> bool {
        self.steps.iter().any(|step| step.fault == fault)
    }

    /// Returns whether the first leader is cut off from both other members, by one fault or by two
    /// at the same time.
    pub(super) fn cuts_off_leader(&self) -> bool {
        let cuts_to = |follower| {
            let links = [(Role::Leader, follower), (follower, Role::Leader)];
            let cuts = self.steps.iter().filter(|step| step.fault.part() == Part::Links);
            cuts.filter(move |step| step.links().iter().any(|link| links.contains(link)))
        };
        cuts_to(Role::FirstFollower)
            .any(|first| cuts_to(Role::SecondFollower).any(|second| first.overlaps(second)))
    }

    pub(super) fn target_of(&self, fault: Fault) -> Option<Role> {
        self.steps.iter().find(|step| step.fault == fault)?.target
    }

    /// Returns the starts and ends of all steps in order: the time, whether it is a start, and the
    /// index of the step. At the same time, ends come first.
    pub(super) fn events(&self) -> Vec<(u64, bool, usize)> {
        let steps = self.steps.iter().enumerate();
        let both =
            steps.flat_map(|(at, step)| [(step.start_ms, true, at), (step.end_ms, false, at)]);
        let mut events: Vec<_> = both.collect();
        events.sort_unstable();
        events
    }
}

fn random_step(random: &mut Random, (fault, strikes_all): (Fault, bool), start_ms: u64) -> Step {
    let target = (!strikes_all).then(|| ROLES[random.index(ROLES.len())]);
    let duration_ms = match fault.part() {
        // The others have a leader before a member returns without its data.
        Part::Data => 6_000,
        Part::Load | Part::Latency => 9_000,
        _ => DURATIONS_MS[random.index(DURATIONS_MS.len())],
    };
    Step { fault, target, start_ms, end_ms: (start_ms + duration_ms).min(LAST_FAULT_MS) }
}

/// Returns a step that begins during the first step, or at its end.
fn next_step(random: &mut Random, first: &Step) -> Step {
    if let (Fault::StallSyncs(files), true) = (first.fault, random.chance(1, 2)) {
        // A disk that has stalled often stays slow.
        let fault = Fault::SlowSyncs(files, 1200);
        return Step { fault, start_ms: first.end_ms, end_ms: LAST_FAULT_MS, ..*first };
    }
    let start_ms = match random.chance(1, 4) {
        true => first.end_ms,
        false => first.start_ms + random.below((first.end_ms - first.start_ms) / 100) * 100,
    };
    let fault = FAULTS[random.index(FAULTS.len())];
    random_step(random, fault, start_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(fault: Fault, target: Option<Role>, start_ms: u64, end_ms: u64) -> Step {
        Step { fault, target, start_ms, end_ms }
    }

    #[test]
    fn a_schedule_depends_only_on_its_seed() {
        assert_eq!(Schedule::new(7), Schedule::new(7));
        assert_ne!(Schedule::new(7), Schedule::new(7 + FAULTS.len() as u64));
    }

    #[test]
    fn forty_seeds_have_every_fault_and_leave_time_to_recover() {
        let schedules: Vec<_> = (1..=40).map(Schedule::new).collect();
        let steps = || schedules.iter().flat_map(|schedule| &schedule.steps);
        for (fault, strikes_all) in FAULTS {
            assert!(
                steps().any(|step| step.fault == fault && step.target.is_none() == strikes_all)
            );
        }
        assert!(steps().all(|step| step.start_ms < step.end_ms && step.end_ms <= LAST_FAULT_MS));
        assert!(schedules.iter().any(|schedule| schedule.steps.len() == 1));
        assert!(schedules.iter().any(|schedule| schedule.starts_as_etcd));
        // The second event is a start.
        assert!(schedules.iter().any(|schedule| schedule.events()[1].1));
    }

    #[test]
    fn faults_overlap_unless_they_undo_each_other_or_excuse_lost_writes() {
        let (leader, follower) = (Some(Role::Leader), Some(Role::FirstFollower));
        let kill = step(Fault::Kill, leader, 1000, 5000);
        assert!(kill.conflicts_with(&step(Fault::Pause, None, 2000, 3000)));
        assert!(!kill.conflicts_with(&step(Fault::Pause, None, 5000, 6000)));
        assert!(!kill.conflicts_with(&step(Fault::Pause, follower, 2000, 3000)));
        assert!(!kill.conflicts_with(&step(Fault::Isolate, leader, 2000, 3000)));
        assert!(kill.conflicts_with(&step(Fault::Wipe, follower, 8000, 9000)));
        let cut = step(Fault::CutOutgoing, leader, 1000, 5000);
        assert!(cut.conflicts_with(&step(Fault::CutIncoming, follower, 2000, 3000)));
        assert!(!cut.conflicts_with(&step(Fault::CutOutgoing, follower, 2000, 3000)));
    }

    #[test]
    fn a_fault_ends_before_the_next_one_starts_at_the_same_time() {
        let steps = vec![step(Fault::Kill, None, 5, 9), step(Fault::Pause, None, 1, 5)];
        let schedule = Schedule { steps, ..Schedule::default() };
        assert_eq!(schedule.events(), [(1, true, 1), (5, false, 1), (5, true, 0), (9, false, 0)]);
    }
}
