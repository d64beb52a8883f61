//! Simulations of whole clusters over time: links that flap while the leader is healthy, and
//! leaders that crash. Drivers behave as the crate documentation describes. A seed determines
//! latencies and the times of all failures.
//!
//! `RAFT_FLAP_SEEDS=n cargo test -p pintle-raft flapping` runs more seeds.

use crate::harness::{Member, Payload, id, storage, voters};
use pintle_raft::{Config, Message, NodeId, StateRole};
use std::collections::{BTreeMap, BTreeSet};

/// One millisecond. All times are in microseconds.
const MS: u64 = 1000;
const TICK: u64 = 100 * MS;
/// Delay between the campaigns of two members that have lost the same leader.
const STAGGER: u64 = 25 * MS;
const ATTEMPTS: u64 = 3;

struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.next() % (high - low)
    }
}

enum Event {
    Tick(u64),
    /// A message arrives. The number identifies the connection on which it was sent.
    Deliver(Message<Payload>, u64),
    /// A member notices that a connection is lost or restored.
    ConnectionLost {
        at: u64,
        peer: u64,
    },
    ConnectionRestored {
        at: u64,
        peer: u64,
    },
    /// A member campaigns, unless a leader is known by then.
    Attempt {
        at: u64,
        lost_in_term: u64,
        number: u64,
    },
    /// A flapping link fails or is restored.
    LinkDown {
        flapping_link: usize,
    },
    LinkUp {
        flapping_link: usize,
    },
    Propose,
}

/// A link between the leader and a follower that fails repeatedly.
struct FlappingLink {
    /// The follower, or `None` for another one each time.
    fixed: Option<u64>,
    current: u64,
}

struct Simulation {
    rng: Rng,
    now: u64,
    events: BTreeMap<(u64, u64), Event>,
    next_event: u64,
    members: Vec<Member>,
    crashed: BTreeSet<u64>,
    /// Links that are down.
    down: BTreeSet<(u64, u64)>,
    /// The number of failures of each link.
    connection_epochs: BTreeMap<(u64, u64), u64>,
    /// The arrival time of the last message on each link, to keep messages in order.
    arrivals: BTreeMap<(u64, u64), u64>,
    flapping_links: Vec<FlappingLink>,
    flaps: usize,
    leader: u64,
}

fn link(a: u64, b: u64) -> (u64, u64) {
    (a.min(b), a.max(b))
}

impl Simulation {
    /// Creates a cluster of `n` members with a leader that all of them know.
    fn new(seed: u64, n: u64) -> Self {
        let all: Vec<u64> = (1..=n).collect();
        let config = |n| Config { seed, ..Config::new(id(n)) };
        let members = all.iter().map(|n| Member::new(config(*n), storage(voters(&all)))).collect();
        let mut simulation = Self {
            rng: Rng(seed),
            now: 0,
            events: BTreeMap::new(),
            next_event: 0,
            members,
            crashed: BTreeSet::new(),
            down: BTreeSet::new(),
            connection_epochs: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            flapping_links: Vec::new(),
            flaps: 0,
            leader: 1 + seed % n,
        };
        for at in 1..=n {
            let phase = simulation.rng.between(0, TICK);
            simulation.at(phase, Event::Tick(at));
        }
        simulation.at(500 * MS, Event::Propose);
        let leader = simulation.leader;
        simulation.member(leader).node.campaign().unwrap();
        simulation.process_member(leader);
        simulation.run(400 * MS);
        assert!((1..=n).all(|at| simulation.leader_of(at) == Some(leader)), "seed {seed}");
        simulation
    }

    fn at(&mut self, time: u64, event: Event) {
        self.next_event += 1;
        self.events.insert((time, self.next_event), event);
    }

    fn after(&mut self, delay: u64, event: Event) {
        self.at(self.now + delay, event);
    }

    fn member(&mut self, at: u64) -> &mut Member {
        &mut self.members[at as usize - 1]
    }

    fn size(&self) -> u64 {
        self.members.len() as u64
    }

    fn leader_of(&self, at: u64) -> Option<u64> {
        self.members[at as usize - 1].node.status().soft_state.leader.map(NodeId::get)
    }

    fn role(&self, at: u64) -> StateRole {
        self.members[at as usize - 1].node.status().soft_state.role
    }

    fn run(&mut self, until: u64) {
        while self.step(until) {}
        self.now = until;
    }

    /// Processes the next event before `until`. Returns false if there is none.
    fn step(&mut self, until: u64) -> bool {
        let Some(entry) = self.events.first_entry().filter(|e| e.key().0 < until) else {
            return false;
        };
        let ((time, _), event) = entry.remove_entry();
        self.now = time;
        self.handle_event(event);
        true
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Tick(at) => {
                if self.crashed.contains(&at) {
                    return;
                }
                self.member(at).node.tick();
                self.process_member(at);
                self.after(TICK, Event::Tick(at));
            }
            Event::Deliver(message, epoch) => {
                let (from, to) = (message.from.get(), message.to.get());
                let same_epoch =
                    self.connection_epochs.get(&link(from, to)).copied().unwrap_or(0) == epoch;
                if same_epoch && !self.crashed.contains(&to) {
                    let _ = self.member(to).node.step(message);
                    self.process_member(to);
                }
            }
            Event::ConnectionLost { at, peer } => self.connection_lost(at, peer),
            Event::ConnectionRestored { at, peer } => {
                if !self.down.contains(&link(at, peer)) {
                    self.member(at).node.remember_leader(id(peer));
                    self.process_member(at);
                }
            }
            Event::Attempt { at, lost_in_term, number } => self.attempt(at, lost_in_term, number),
            Event::LinkDown { flapping_link } => self.flap(flapping_link),
            Event::LinkUp { flapping_link } => {
                let follower = self.flapping_links[flapping_link].current;
                self.connect(self.leader, follower);
                // Longer than a response takes.
                let pause = match self.rng.next() % 4 {
                    0 => self.rng.between(500 * MS, 3000 * MS),
                    _ => self.rng.between(20 * MS, 150 * MS),
                };
                self.after(pause, Event::LinkDown { flapping_link });
            }
            Event::Propose => {
                let leader = self.leader;
                if !self.crashed.contains(&leader) {
                    let payload = self.now.to_be_bytes().to_vec();
                    let _ = self.member(leader).node.propose(payload);
                    self.process_member(leader);
                    let pause = self.rng.between(MS, 30 * MS);
                    self.after(pause, Event::Propose);
                }
            }
        }
    }

    /// Does what a driver does when a connection is lost.
    fn connection_lost(&mut self, at: u64, peer: u64) {
        if self.crashed.contains(&at) {
            return;
        }
        let node = &mut self.member(at).node;
        node.report_unreachable(id(peer));
        if node.status().soft_state.leader != Some(id(peer)) {
            return;
        }
        node.forget_leader();
        let status = node.status();
        let lost_in_term = status.hard_state.term.0;
        let voters = status.config.voters.ids();
        let others = voters.iter().filter(|n| n.get() != peer).count() as u64;
        let rank = voters.iter().filter(|n| n.get() != peer && n.get() < at).count() as u64;
        self.process_member(at);
        for number in 0..ATTEMPTS {
            let delay = STAGGER * (rank + others * number);
            self.after(delay, Event::Attempt { at, lost_in_term, number });
        }
    }

    fn attempt(&mut self, at: u64, lost_in_term: u64, number: u64) {
        let node = &mut self.member(at).node;
        let status = node.status();
        let retry = number > 0;
        if status.soft_state.leader.is_none() && (retry || status.hard_state.term.0 == lost_in_term)
        {
            let _ = node.pre_campaign();
        }
        if !self.crashed.contains(&at) {
            self.process_member(at);
        }
    }

    /// Does all work of a member and sends its messages.
    fn process_member(&mut self, at: u64) {
        self.member(at).stabilize();
        self.member(at).read_states.clear();
        for message in std::mem::take(&mut self.member(at).outbox) {
            let key = (at, message.to.get());
            let link = link(key.0, key.1);
            if self.down.contains(&link) {
                continue;
            }
            let epoch = self.connection_epochs.get(&link).copied().unwrap_or(0);
            let latency = self.rng.between(MS, 5 * MS);
            let earliest = self.arrivals.get(&key).copied().unwrap_or(0);
            let time = (self.now + latency).max(earliest);
            self.arrivals.insert(key, time);
            self.at(time, Event::Deliver(message, epoch));
        }
    }

    /// Breaks a link and loses the messages on it. Both members notice it.
    fn disconnect(&mut self, a: u64, b: u64) {
        self.down.insert(link(a, b));
        *self.connection_epochs.entry(link(a, b)).or_default() += 1;
        for (at, peer) in [(a, b), (b, a)] {
            let delay = self.rng.between(MS, 5 * MS);
            self.after(delay, Event::ConnectionLost { at, peer });
        }
    }

    fn connect(&mut self, a: u64, b: u64) {
        self.down.remove(&link(a, b));
        for (at, peer) in [(a, b), (b, a)] {
            let delay = self.rng.between(MS, 5 * MS);
            self.after(delay, Event::ConnectionRestored { at, peer });
        }
    }

    fn flap(&mut self, flapping_link: usize) {
        let taken: Vec<u64> =
            self.flapping_links.iter().map(|flapping_link| flapping_link.current).collect();
        let follower = self.flapping_links[flapping_link].fixed.unwrap_or_else(|| {
            loop {
                let n = self.rng.between(1, self.size() + 1);
                if n != self.leader && !taken.contains(&n) || n == taken[flapping_link] {
                    return n;
                }
            }
        });
        self.flapping_links[flapping_link].current = follower;
        self.flaps += 1;
        self.disconnect(self.leader, follower);
        let pause = match self.rng.next() % 4 {
            // Sometimes longer than an election timeout.
            0 => self.rng.between(500 * MS, 4000 * MS),
            _ => self.rng.between(5 * MS, 300 * MS),
        };
        self.after(pause, Event::LinkUp { flapping_link });
    }

    fn crash(&mut self, n: u64) {
        self.crashed.insert(n);
        for other in 1..=self.size() {
            if other != n && !self.down.contains(&link(n, other)) {
                self.disconnect(n, other);
            }
        }
    }
}

fn seeds(of_ci: u64) -> std::ops::Range<u64> {
    let seeds = std::env::var("RAFT_FLAP_SEEDS").map_or(of_ci, |n| n.parse().unwrap());
    0..seeds
}

/// Simulates flapping links and checks that leader and term do not change.
fn assert_links_do_not_depose_leader(n: u64, flapping: usize, in_turn: bool) {
    for seed in seeds(6) {
        let mut simulation = Simulation::new(seed, n);
        let leader = simulation.leader;
        let followers = (1..=n).filter(|n| *n != leader).skip(seed as usize % 2);
        for (flapping_link, follower) in followers.take(flapping).enumerate() {
            let fixed = (!in_turn).then_some(follower);
            simulation.flapping_links.push(FlappingLink { fixed, current: follower });
            let first = simulation.rng.between(500 * MS, 1000 * MS);
            simulation.at(first, Event::LinkDown { flapping_link });
        }
        let before = simulation.member(leader).commit();
        while simulation.step(20_000 * MS) {
            let now = simulation.now;
            assert_eq!(simulation.role(leader), StateRole::Leader, "seed {seed} at {now}");
            for member in &simulation.members {
                assert_eq!(member.term(), 1, "seed {seed} at {now}");
            }
        }
        assert!(simulation.flaps > 3 * flapping, "seed {seed}: {} flaps", simulation.flaps);
        assert!(
            simulation.member(leader).commit() > before + 500,
            "seed {seed}: the cluster commits entries"
        );
    }
}

#[test]
fn one_flapping_link_does_not_depose_the_leader() {
    assert_links_do_not_depose_leader(3, 1, false);
    assert_links_do_not_depose_leader(5, 1, false);
}

#[test]
fn two_flapping_links_of_five_do_not_depose_the_leader() {
    assert_links_do_not_depose_leader(5, 2, false);
}

/// A follower whose connection was just restored must not vote for the next one that loses it.
#[test]
fn links_flapping_in_turn_do_not_depose_the_leader() {
    assert_links_do_not_depose_leader(3, 1, true);
    assert_links_do_not_depose_leader(5, 2, true);
}

/// Crashes the leader and returns the time until all other members know the same new leader and it
/// has committed an entry.
fn measure_failover(seed: u64, n: u64, also_crashed: Option<u64>) -> u64 {
    let mut simulation = Simulation::new(seed, n);
    let death = simulation.rng.between(1000 * MS, 3000 * MS);
    simulation.run(death);
    let old = simulation.leader;
    simulation.crash(old);
    if let Some(more) = also_crashed {
        let other = 1 + (old + more) % n;
        simulation.crash(if other == old { 1 + old % n } else { other });
    }
    loop {
        assert!(simulation.step(death + 60_000 * MS), "seed {seed}: no leader is elected");
        let alive: Vec<u64> = (1..=n).filter(|n| !simulation.crashed.contains(n)).collect();
        let new = simulation.leader_of(alive[0]).filter(|new| *new != old);
        let agreed = alive.iter().all(|at| simulation.leader_of(*at) == new);
        if let Some(new) = new
            && agreed
            && simulation.role(new) == StateRole::Leader
        {
            let status = simulation.member(new).node.status();
            let committed = status.hard_state.commit == status.last_index;
            if committed {
                return simulation.now - death;
            }
        }
    }
}

#[test]
fn a_crashed_leader_is_replaced_within_a_few_message_delays() {
    for (n, also_crashed) in [(3, None), (5, None), (5, Some(1))] {
        let mut times: Vec<u64> =
            seeds(100).map(|seed| measure_failover(seed, n, also_crashed) / MS).collect();
        times.sort_unstable();
        let (half, most, last) =
            (times[times.len() / 2], times[times.len() * 9 / 10], times.last());
        eprintln!("{n} members: median {half} ms, 90% {most} ms, maximum {last:?} ms");
        assert!(half <= 60 && most <= 150 && last <= Some(&600), "{n} members: {times:?}");
    }
}
