//! A model of a cluster in steps of one second, in which each member has the real supervisor.

use pintle_env::Random;

use super::*;
use crate::PeerReport;
use crate::context::member_status::DECLINE_TIME;
use crate::supervisor::Settings;

/// The condition of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Health {
    Well,
    Disconnected,
    /// It is connected, but neither answers nor acknowledges.
    Hung,
    /// Its log is three seconds behind.
    Lagging,
    /// Its syncs take 300 ms, so that it hands over as the leader.
    SlowLog,
    /// Its disk is slow only while it leads.
    SlowAsLeader,
    /// It looks well, but transfers to it fail.
    Unelectable,
    /// It reaches only the leader.
    HalfCutOff,
    /// It hears only the leader, but its streams from the others have not ended yet.
    Deaf,
    /// The same, but it hears all except the last member.
    MissesLast,
    /// A `CORRUPT` alarm names it.
    Corrupt,
    /// It is a learner that only the leader reaches.
    RemoteLearner,
    /// It connects to the others, but they cannot connect to it.
    ClosedPort,
    /// The same, but the leader can.
    AdmitsOnlyLeader,
}

struct Model {
    /// The member with the id `at + 1`, as are all other lists.
    supervisors: Vec<Supervisor>,
    priorities: Vec<i64>,
    health: Vec<Health>,
    /// The last time at which a member was disconnected.
    disconnected_at: Vec<u64>,
    declines_until: Vec<u64>,
    leader: usize,
    now: u64,
    random: Random,
    /// Time and target of each transfer for a priority.
    transfers: Vec<(u64, usize)>,
    requests: usize,
    warnings: Vec<Obstacle>,
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn supervisor(id: u64, priority: i64) -> Supervisor {
    Supervisor::new(Settings { priority, ..Settings::of_test(id) })
}

fn observations<'a>(
    commit: u64,
    members: &'a dyn Fn() -> Vec<KnownMember>,
) -> LeaderObservations<'a> {
    let (disk, sync_duration) = (DiskState::Healthy, Duration::from_millis(2));
    LeaderObservations { leads: true, commit, log: None, disk, sync_duration, members }
}

impl Model {
    /// Returns a cluster whose first member leads.
    fn new(priorities: &[i64], seed: u64) -> Self {
        let size = priorities.len();
        let mut model = Self {
            supervisors: (1..).zip(priorities).map(|(id, it)| supervisor(id, *it)).collect(),
            priorities: priorities.to_vec(),
            health: vec![Health::Well; size],
            disconnected_at: vec![0; size],
            declines_until: vec![0; size],
            leader: 0,
            now: 0,
            random: Random::new(seed),
            transfers: Vec::new(),
            requests: 0,
            warnings: Vec::new(),
        };
        model.elect(0);
        model
    }

    fn elect(&mut self, leader: usize) {
        self.leader = leader;
        let now = seconds(self.now);
        self.supervisors.iter_mut().for_each(|it| it.note_leader(now, leader as u64 + 1));
    }

    fn sync_duration(&self, at: usize) -> Duration {
        Duration::from_millis(if self.health[at] == Health::SlowLog { 300 } else { 2 })
    }

    fn run(&mut self, time: u64) {
        for _ in 0..time {
            self.now += 1;
            for at in (0..self.health.len()).filter(|at| self.health[*at] == Health::Disconnected) {
                self.disconnected_at[at] = self.now;
            }
            let well: Vec<_> =
                (0..self.health.len()).filter(|at| self.health[*at] == Health::Well).collect();
            match self.health[self.leader] {
                Health::Well | Health::Lagging | Health::Unelectable => self.check_peers(),
                _ if well.is_empty() => {}
                health => {
                    if matches!(health, Health::SlowLog | Health::SlowAsLeader) {
                        self.declines_until[self.leader] = self.now + DECLINE_TIME.as_secs();
                    }
                    let next = well[self.random.index(well.len())];
                    self.elect(next);
                }
            }
        }
    }

    /// Returns the members as the leader sees them. The commit index is the time.
    fn members(&self) -> Vec<KnownMember> {
        let members = self.health.iter().enumerate().map(|(at, health)| KnownMember {
            id: at as u64 + 1,
            is_voter: *health != Health::RemoteLearner,
            is_corrupt: *health == Health::Corrupt,
            connected_for: (![Health::Disconnected, Health::ClosedPort].contains(health))
                .then(|| seconds(self.now - self.disconnected_at[at])),
            lacks_stream_for: match (self.health[self.leader], health) {
                (Health::ClosedPort, _) | (_, Health::Disconnected) => seconds(self.now),
                _ => Duration::ZERO,
            },
            matched: self.now.saturating_sub(if *health == Health::Lagging { 3 } else { 1 }),
        });
        members.collect()
    }

    fn report(&self, at: usize) -> Option<PeerReport> {
        let is_reached = |id: &u64| match (self.health[at], self.health[*id as usize - 1]) {
            (Health::HalfCutOff, _) | (_, Health::RemoteLearner) => *id == self.leader as u64 + 1,
            (_, Health::Disconnected | Health::ClosedPort | Health::AdmitsOnlyLeader) => false,
            _ => true,
        };
        let is_silent = |id: &u64| match self.health[at] {
            Health::Deaf => *id != self.leader as u64 + 1,
            Health::MissesLast => *id == self.health.len() as u64,
            _ => false,
        };
        (![Health::Hung, Health::ClosedPort].contains(&self.health[at])).then(|| PeerReport {
            priority: self.priorities[at],
            declines: self.now < self.declines_until[at],
            has_slow_disk: Some(self.health[at] == Health::SlowLog),
            sync_duration: Some(self.sync_duration(at)),
            reaches: Some((1..=self.health.len() as u64).filter(is_reached).collect()),
            silent: (1..=self.health.len() as u64).filter(is_silent).collect(),
            ..PeerReport::default()
        })
    }

    fn check_peers(&mut self) {
        let leader = self.leader;
        let Some(to) = self.step(DiskState::Healthy, None) else { return };
        self.transfers.push((self.now, to));
        assert!(self.priorities[to] > self.priorities[leader]);
        self.elect(if self.health[to] == Health::Unelectable { leader } else { to });
    }

    /// Runs a step of the leader's supervisor. Returns the member to which it transfers.
    fn step(&mut self, disk: DiskState, log: Option<LogPositions>) -> Option<usize> {
        self.step_at(seconds(self.now), disk, log)
    }

    fn step_at(
        &mut self,
        now: Duration,
        disk: DiskState,
        log: Option<LogPositions>,
    ) -> Option<usize> {
        let (members, mut transferee) = (self.members(), None);
        let members = || members.clone();
        let seen = LeaderObservations { disk, log, ..observations(self.now, &members) };
        for action in self.supervisors[self.leader].step_leader(now, &seen) {
            match action {
                LeaderAction::Ask(id) => {
                    let report = self.report(id as usize - 1);
                    self.supervisors[self.leader].note_report(now, id, report);
                    self.requests += 1;
                }
                LeaderAction::Transfer { to, .. } => transferee = Some(to as usize - 1),
                LeaderAction::Wait { obstacle, .. } => self.warnings.push(obstacle),
                LeaderAction::Probe | LeaderAction::Mute => {}
            }
        }
        transferee
    }

    /// Returns the member to which the leader would hand over if it stopped.
    fn successor(&self) -> Option<usize> {
        let members = || self.members();
        let (seen, id) = (observations(self.now, &members), self.leader as u64 + 1);
        let successor = self.supervisors[self.leader].successor_of(id, seconds(self.now), &seen);
        successor.map(|id| id as usize - 1)
    }

    /// Returns the transfers within a minute in which the leader's db file is stalled. They fail.
    fn transfers_during_stall(&mut self) -> Vec<usize> {
        (0..60).filter_map(|_| self.step_during_stall()).collect()
    }

    /// Returns the first transfer within five seconds in which only the others sync new entries.
    fn transfer_during_log_stall(&mut self, start: Duration) -> Option<usize> {
        (0..50).find_map(|step| {
            let last = 1 + step;
            let log = LogPositions { last, own: 0, acknowledged: last, others: last };
            self.step_at(start + Duration::from_millis(100 * step), DiskState::Healthy, Some(log))
        })
    }

    fn step_during_stall(&mut self) -> Option<usize> {
        self.now += 1;
        let (last, others) = (self.now, self.now - 1);
        let log = LogPositions { last, own: last, acknowledged: others, others };
        self.step(DiskState::Stalled, Some(log))
    }
}

#[test]
fn only_ready_members_get_the_leadership_once_a_minute_and_the_best_gets_it_in_the_end() {
    use Health::{Corrupt, Disconnected, Hung, Lagging, SlowAsLeader, SlowLog, Well};
    let mut transfers = 0;
    for seed in 0..200 {
        let mut random = Random::new(seed);
        let priorities: Vec<_> = (0..2 + seed % 4).map(|_| random.below(4) as i64 - 1).collect();
        let mut model = Model::new(&priorities, seed);
        let mut unready_at = vec![0; priorities.len()];
        for _ in 0..600 {
            if random.chance(1, 6) {
                let all = [
                    Well,
                    Well,
                    Well,
                    Well,
                    Corrupt,
                    Disconnected,
                    Hung,
                    Lagging,
                    SlowLog,
                    SlowAsLeader,
                ];
                model.health[random.index(priorities.len())] = all[random.index(all.len())];
            }
            let before = model.transfers.len();
            model.run(1);
            for at in (0..priorities.len())
                .filter(|at| ![Well, SlowAsLeader].contains(&model.health[*at]))
            {
                // A leader that is sick itself takes no look.
                if [Well, Lagging].contains(&model.health[model.leader]) {
                    unready_at[at] = model.now;
                }
            }
            let Some((now, to)) = model.transfers.get(before).copied() else { continue };
            assert!(now >= unready_at[to] + READY_TIME.as_secs(), "seed {seed}");
            let earlier = model.transfers[..before].iter().rfind(|(_, earlier)| *earlier == to);
            assert!(earlier.is_none_or(|(time, _)| now >= time + 60), "seed {seed}");
        }
        transfers += model.transfers.len();
        model.health.fill(Well);
        model.run(DECLINE_TIME.as_secs() + 30);
        assert_eq!(priorities.iter().max(), Some(&priorities[model.leader]), "seed {seed}");
        let settled = model.transfers.len();
        model.run(120);
        assert_eq!(model.transfers.len(), settled, "seed {seed}");
    }
    assert!(transfers > 100, "{transfers}");
}

#[test]
fn the_highest_priority_gets_the_leadership_after_ten_seconds() {
    let mut model = Model::new(&[-1, 0, 2, 1], 1);
    model.run(100);
    assert_eq!(model.transfers, [(12, 2)]);
}

#[test]
fn a_flapping_favourite_causes_one_transfer_a_minute() {
    let mut model = Model::new(&[0, 0, 0, 0, 1], 1);
    for _ in 0..40 {
        model.health[4] = Health::Well;
        model.run(14);
        model.health[4] = Health::Disconnected;
        model.run(1);
    }
    assert_eq!(model.transfers.len(), 10, "{:?}", model.transfers);
}

#[test]
fn a_leader_with_a_closed_port_tries_each_member_that_all_reach_once_a_minute() {
    use Health::{ClosedPort, Corrupt, Disconnected, HalfCutOff, Hung, Well};
    let cases: [(&[Health], &[usize]); 7] = [
        (&[ClosedPort, Well, Well], &[2, 1]),
        (&[ClosedPort, Well, Corrupt], &[1]),
        (&[ClosedPort, Well, Well, Well, Disconnected], &[3, 2, 1]),
        (&[ClosedPort, Well, HalfCutOff], &[]),
        (&[ClosedPort, Hung, Hung], &[]),
        // Voters that are down are no evidence.
        (&[ClosedPort, Well, Disconnected], &[]),
        (&[Well, Disconnected, Disconnected, Disconnected, Well], &[]),
    ];
    for (health, expected) in cases {
        let mut model = Model::new(&vec![0; health.len()], 0);
        model.health = health.to_vec();
        let transfers = (0..60).filter_map(|_| {
            model.now += 1;
            model.step(DiskState::Healthy, None)
        });
        assert_eq!(transfers.collect::<Vec<_>>(), expected, "{health:?}");
    }
}

#[test]
fn a_favourite_with_a_closed_port_does_not_get_the_leadership() {
    let mut model = Model::new(&[0, 0, 9], 0);
    for health in [Health::ClosedPort, Health::AdmitsOnlyLeader] {
        model.health[2] = health;
        model.run(200);
        assert_eq!(model.transfers, []);
    }
}

#[test]
fn a_failed_transfer_is_repeated_after_a_minute() {
    let mut model = Model::new(&[0, 1, 0], 1);
    model.health[1] = Health::Unelectable;
    model.run(150);
    assert_eq!(model.transfers, [(12, 1), (72, 1), (132, 1)]);
}

#[test]
fn a_favourite_with_a_sick_disk_does_not_make_the_leadership_go_back_and_forth() {
    for (health, transfers) in [(Health::SlowLog, 0), (Health::SlowAsLeader, 5)] {
        let mut model = Model::new(&[1, 0, 0], 1);
        model.health[0] = health;
        model.run(3600);
        assert_eq!(model.transfers.len(), transfers, "{health:?}");
    }
}

#[test]
fn equal_priorities_cost_one_request_per_connection() {
    let mut model = Model::new(&[3, 3, 3], 1);
    model.run(100);
    assert_eq!(model.requests, 2);
    // A restart between two looks.
    (model.disconnected_at[2], model.priorities[2]) = (model.now + 1, 4);
    model.run(13);
    assert_eq!(model.leader, 2);
}

#[test]
fn a_stopping_leader_prefers_the_highest_priority_among_those_that_are_ready() {
    let mut model = Model::new(&[5, -1, 0, 2], 1);
    model.run(3);
    assert_eq!(model.successor(), Some(3));
    use Health::{Corrupt, Disconnected, HalfCutOff, Hung, Lagging, SlowLog};
    for health in [Lagging, Hung, SlowLog, HalfCutOff, Corrupt, Disconnected] {
        model.health[3] = health;
        model.run(1);
        assert_eq!(model.successor(), Some(2), "{health:?}");
    }
}

#[test]
fn a_stopping_leader_passes_over_a_corrupt_member_also_if_priorities_are_equal() {
    let mut model = Model::new(&[0; 3], 1);
    model.run(10);
    model.disconnected_at[1] = model.now;
    model.run(10);
    assert_eq!(model.successor(), Some(2), "it has been connected the longest");
    model.health[2] = Health::Corrupt;
    assert_eq!(model.successor(), Some(1));
}

#[test]
fn a_favourite_that_reaches_only_the_leader_does_not_lead_and_the_log_says_why() {
    let mut model = Model::new(&[0, 0, 1], 1);
    model.health[2] = Health::HalfCutOff;
    model.run(100);
    assert_eq!(model.transfers, []);
    assert_eq!(model.warnings, [Obstacle::MissesVoter(2); 2]);
    model.health[2] = Health::Well;
    model.run(13);
    assert_eq!(model.leader, 2);
}

#[test]
fn a_leader_with_a_stalled_db_file_tries_each_fit_member_once_a_minute() {
    use Health::{Corrupt, HalfCutOff, Hung, SlowLog, Well};
    let cases: [(_, &[usize]); 6] = [
        ([Well, Well], &[2, 1]),
        ([Well, Corrupt], &[1]),
        ([Well, HalfCutOff], &[]),
        ([HalfCutOff, HalfCutOff], &[]),
        ([Well, SlowLog], &[]),
        ([Well, Hung], &[]),
    ];
    for ([second, third], expected) in cases {
        let mut model = Model::new(&[0; 3], 1);
        model.health = vec![Well, second, third];
        assert_eq!(model.transfers_during_stall(), expected, "{second:?}, {third:?}");
        assert_ne!(model.warnings, [], "{second:?}, {third:?}");
    }
}

#[test]
fn a_voter_that_is_down_casts_no_doubt_on_the_links_of_the_others() {
    use Health::{Deaf, Disconnected, Well};
    for (last, expected) in [(Disconnected, None), (Deaf, Some(Obstacle::DoubtfulLink))] {
        let mut model = Model::new(&[0; 5], 1);
        model.health = vec![Well, Well, Well, Well, last];
        model.run(1);
        let (others, peers) = (&model.members()[1..], &model.supervisors[0].peers);
        assert_eq!(obstacle_of_links(2, others, peers, seconds(model.now)), expected);
    }
}

#[test]
fn a_leader_with_a_stalled_log_mutes_itself_if_each_successor_would_need_it() {
    use Health::{Deaf, HalfCutOff, Hung, MissesLast, Well};
    let cases: [(&[Health], _); 7] = [
        (&[Well, Well, Well], Some(2)),
        (&[Well, HalfCutOff, HalfCutOff], None),
        (&[Well, Well, Deaf], None),
        // A member that gives no report, as etcd does.
        (&[Well, Deaf, Hung], None),
        (&[Well, Well, Well, Well, Deaf], Some(3)),
        (&[Well, Well, Well, Deaf, Deaf], None),
        (&[Well, Well, Well, MissesLast, Well], Some(2)),
    ];
    for (health, expected) in cases {
        // The stall begins at any time between two regular checks.
        for start_ms in (0..1000).step_by(100) {
            let mut model = Model::new(&vec![0; health.len()], 1);
            model.run(20);
            model.health = health.to_vec();
            let start = seconds(model.now) + Duration::from_millis(start_ms);
            assert_eq!(model.transfer_during_log_stall(start), expected, "{health:?} {start_ms}");
            let is_muted = model.supervisors[0].is_muted(start + seconds(5), || Some(0));
            assert_eq!(is_muted, expected.is_none(), "{health:?} {start_ms}");
        }
    }
}

#[test]
fn a_learner_that_only_the_leader_reaches_holds_up_no_transfer_for_a_disk() {
    let mut model = Model::new(&[0, 1, 0, 0], 1);
    model.health[3] = Health::RemoteLearner;
    model.run(30);
    assert_eq!(model.warnings, [Obstacle::MissesLearner(4)]);
    model.declines_until[1] = 1000;
    model.run(1);
    assert_eq!(model.transfers_during_stall(), [2, 1], "one that declines is the last choice");
}

#[test]
fn a_stalled_member_hands_over_each_time_that_it_leads_again() {
    let mut model = Model::new(&[0; 3], 1);
    for _ in 0..5 {
        let to = (0..3).find_map(|_| model.step_during_stall()).expect("it hands over");
        model.elect(to);
        model.elect(0);
    }
}
