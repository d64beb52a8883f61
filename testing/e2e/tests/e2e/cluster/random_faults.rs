//! Random faults of fewer than half of the members, under load.

use std::collections::BTreeMap;

use pintle_e2e::{Cluster, Server};
use pintle_env::Random;

use super::FLAGS;
use super::load::Load;

/// Fault of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// SIGKILL.
    Killed,
    /// SIGTERM.
    Stopped,
    /// SIGSTOP.
    Paused,
    /// No packets reach it or leave it.
    CutOff,
    /// Packets to other members are dropped.
    OutboundCut,
    /// Packets from other members are dropped.
    InboundCut,
    /// A third of the packets in both directions are dropped.
    PacketLoss,
    /// It sends about 30 kB per second.
    LowBandwidth,
}

use Fault::{CutOff, InboundCut, Killed, LowBandwidth, OutboundCut, PacketLoss, Paused, Stopped};

/// Few entries are kept, so a member that was down for a second needs a snapshot.
pub(crate) const SNAPSHOT_FLAGS: [&str; 4] =
    [FLAGS[0], FLAGS[1], "--snapshot-count=100", "--snapshot-catchup-entries=20"];

const LINK_FAULTS: [Fault; 6] = [Killed, Stopped, Paused, CutOff, OutboundCut, InboundCut];

pub(crate) const HOST_FAULTS: [Fault; 8] =
    [Killed, Stopped, Paused, CutOff, OutboundCut, InboundCut, PacketLoss, LowBandwidth];

#[test]
fn five_members_survive_random_faults() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("random-faults", &[&pintle; 5], &SNAPSHOT_FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("random faults", 1) {
        FaultInjector::new(&mut cluster, seed, &LINK_FAULTS).run(5);
        crate::verdicts::assert_recovers(cluster.member(0));
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_mixed_cluster_survives_random_faults() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let servers = [&pintle, &etcd, &pintle, &etcd, &pintle];
    let mut cluster = Cluster::start("mixed-faults", &servers, &SNAPSHOT_FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("random faults, mixed cluster", 1) {
        FaultInjector::new(&mut cluster, seed, &LINK_FAULTS).run(5);
        cluster.check_equal_hashes().unwrap();
    }
}

/// Injects and repairs random faults.
pub(crate) struct FaultInjector<'a> {
    cluster: &'a mut Cluster,
    random: Random,
    faults: &'a [Fault],
    faulty: BTreeMap<usize, Fault>,
}

impl<'a> FaultInjector<'a> {
    pub(crate) fn new(cluster: &'a mut Cluster, seed: u64, faults: &'a [Fault]) -> Self {
        Self { cluster, random: Random::new(seed), faults, faulty: BTreeMap::new() }
    }

    /// Injects this many faults under load, repairs them all, and checks the history of the
    /// clients.
    pub(crate) fn run(mut self, faults: usize) {
        let load = Load::start(self.cluster, self.random.next_u64());
        load.wait_for_writes(20);
        for _ in 0..faults {
            if self.faulty.len() == (self.cluster.size() - 1) / 2 {
                self.repair_one();
            }
            self.inject_fault();
            let start = pintle_e2e::now();
            load.wait_for_writes(15 + self.random.index(30));
            eprintln!("writes continued after {:?}", pintle_e2e::now() - start);
        }
        while !self.faulty.is_empty() {
            self.repair_one();
        }
        for at in 0..self.cluster.size() {
            self.cluster.wait_until_ready(at).unwrap();
        }
        self.cluster.wait_for_leader().unwrap();
        load.wait_for_writes(20);
        load.finish(self.cluster).check("random faults");
    }

    /// Injects a fault into a healthy member, often the leader.
    fn inject_fault(&mut self) {
        let healthy: Vec<_> =
            (0..self.cluster.size()).filter(|at| !self.faulty.contains_key(at)).collect();
        let leader = self.cluster.leader().filter(|at| healthy.contains(at));
        let leader = leader.filter(|_| self.random.chance(1, 2));
        let member = leader.unwrap_or_else(|| healthy[self.random.index(healthy.len())]);
        let fault = self.faults[self.random.index(self.faults.len())];
        let start = pintle_e2e::now();
        match fault {
            Killed => self.cluster.kill(member).unwrap(),
            Stopped => _ = self.cluster.stop(member).unwrap(),
            Paused => self.cluster.pause(member).unwrap(),
            CutOff | OutboundCut | InboundCut | PacketLoss | LowBandwidth => {
                self.break_links(member, fault)
            }
        }
        eprintln!("m{member}: {fault:?} ({:?})", pintle_e2e::now() - start);
        self.faulty.insert(member, fault);
    }

    fn break_links(&self, member: usize, fault: Fault) {
        let hosts = || self.cluster.hosts().expect("these faults need hosts");
        if fault == LowBandwidth {
            return hosts().limit_rate(member, 250).unwrap();
        }
        for other in (0..self.cluster.size()).filter(|other| *other != member) {
            if matches!(fault, CutOff | OutboundCut) {
                self.cluster.block(member, other);
            }
            if matches!(fault, CutOff | InboundCut) {
                self.cluster.block(other, member);
            }
            if fault == PacketLoss {
                hosts().drop_packets(33, member, other).unwrap();
                hosts().drop_packets(33, other, member).unwrap();
            }
        }
    }

    /// Repairs one faulty member.
    fn repair_one(&mut self) {
        let Some((member, fault)) = self.faulty.pop_first() else { return };
        eprintln!("m{member}: repaired");
        match fault {
            // The member does not become ready as long as others cannot reach it.
            Killed | Stopped => self.cluster.restart_without_waiting(member).unwrap(),
            Paused => self.cluster.resume(member).unwrap(),
            CutOff | OutboundCut | InboundCut | PacketLoss | LowBandwidth => {
                self.cluster.heal();
                for (member, fault) in &self.faulty {
                    if !matches!(fault, Killed | Stopped | Paused) {
                        self.break_links(*member, *fault);
                    }
                }
            }
        }
    }
}
