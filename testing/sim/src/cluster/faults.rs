//! Random faults.

use std::time::Duration;

use pintle_env::DiskCall;

use super::Cluster;
use super::event_queue::{Event, HostIndex};
use super::host::Host;
use super::network::LinkQuality;
use super::plan::{ClockFaults, ClusterBug, Fault, Scenario};
use crate::violation::CheckResult;

/// The duration of a sync on a stalled disk.
const STALL_MICROS: u64 = 6_000_000;

impl Cluster {
    pub(super) fn fault(&mut self) -> CheckResult {
        if self.recovering {
            return Ok(());
        }
        match self.plan.scenario {
            Scenario::FlappingLink => return self.flap_one_link(),
            Scenario::LeaderCrashes { others } => return self.crash_leader(others),
            Scenario::LeaderFaults => return self.next_leader_fault(),
            Scenario::SlowDisks => return self.next_slow_disks(),
            Scenario::ApplyAhead => return self.next_fault_while_ahead(),
            Scenario::RandomFaults | Scenario::NoFaults => {}
        }
        let pause = 1 + self.random.below(2 * self.faults.pause_ms);
        self.events.schedule_after(Duration::from_millis(pause), Event::Fault);
        if self.is_calm {
            return Ok(());
        }
        let Some(fault) = self.faults.choose(&mut self.random) else { return Ok(()) };
        self.digest.record("fault", &[fault as u64, self.now().as_micros() as u64], &[]);
        match fault {
            Fault::Crash => self.crash(),
            Fault::Stop => self.stop(),
            Fault::Pause => self.pause(),
            Fault::Partition => self.partition(),
            Fault::Flap => {
                let (one, other) = (self.any_host(), self.any_host());
                self.flap(one, other)
            }
            Fault::LinkQuality => {
                let is_bad = self.random.chance(1, 2);
                self.network.quality =
                    if is_bad { LinkQuality::random(&mut self.random) } else { LinkQuality::GOOD };
                Ok(())
            }
            Fault::SlowDisk => self.slow_disk(),
            Fault::FailingDisk => self.failing_disk(),
            Fault::FullDisk => self.full_disk(),
            Fault::Clock => self.change_clock(),
            Fault::Transfer => self.transfer(),
        }
    }

    pub(super) fn any_host(&mut self) -> HostIndex {
        // Faults of the leader have the most effect.
        let leader = self.leader().filter(|_| self.random.chance(1, 3));
        leader.unwrap_or_else(|| self.random.index(self.hosts.len()))
    }

    /// Returns the leader of the latest term.
    pub(super) fn leader(&self) -> Option<HostIndex> {
        let leads = |host: &HostIndex| {
            let member = self.hosts[*host].member.as_ref();
            let status = member.filter(|member| member.leads()).map(|member| member.raft());
            status.map(|status| (status.hard_state.term, *host))
        };
        (0..self.hosts.len()).filter_map(|host| leads(&host)).max().map(|(_, host)| host)
    }

    fn crash(&mut self) -> CheckResult {
        let (host, cut) = (self.any_host(), self.random.chance(1, 2));
        let all = self.random.chance(1, 12);
        for at in 0..self.hosts.len() {
            if (all || at == host) && self.has_process(at) {
                if cut && self.random.chance(1, 2) {
                    // During a later disk call.
                    self.hosts[at].disk.crash_after(self.random.below(12));
                } else {
                    self.crash_host(at, cut)?;
                }
            }
        }
        Ok(())
    }

    /// Stops a member in order. A leader first transfers its role.
    fn stop(&mut self) -> CheckResult {
        let host = self.any_host();
        let Some(member) = self.hosts[host].member.as_mut() else { return Ok(()) };
        let closed = member.close();
        self.deliver_results(host)?;
        if let Err(failure) = closed {
            return self.handle_failure(host, &failure);
        }
        self.report.stops += 1;
        let cut = self.random.chance(1, 2);
        self.crash_host(host, cut)
    }

    fn pause(&mut self) -> CheckResult {
        let host = self.any_host();
        if !self.hosts[host].is_running() {
            return Ok(());
        }
        let longest = [300, 2500, 8000][self.random.index(3)];
        let pause = Duration::from_millis(self.random.below(longest));
        self.pause_host(host, pause);
        Ok(())
    }

    pub(super) fn pause_host(&mut self, host: HostIndex, pause: Duration) {
        self.report.pauses += 1;
        let until = self.now() + pause;
        self.hosts[host].paused_until = Some(until);
        self.note_uploader_pause(host, until);
        let incarnation = self.hosts[host].incarnation;
        self.events.schedule_at(until, Event::Resume { host, incarnation });
    }

    fn partition(&mut self) -> CheckResult {
        self.report.partitions += 1;
        let hosts = self.hosts.len();
        let one = self.any_host();
        match self.random.below(4) {
            // Isolates one host.
            0 => (0..hosts).for_each(|other| self.cut_both(one, other)),
            // Cuts one direction of one link.
            1 => {
                let other = self.any_host();
                self.network.cut(one, other);
            }
            // Cuts one direction of all links of a host.
            2 => {
                let add_sender = self.random.chance(1, 2);
                for other in 0..hosts {
                    if add_sender {
                        self.network.cut(one, other);
                    } else {
                        self.network.cut(other, one);
                    }
                }
            }
            // Splits the hosts in two groups, sometimes with one host connected to both.
            _ => {
                let sides: Vec<u64> = (0..hosts).map(|_| self.random.below(2)).collect();
                let bridge = self.random.chance(1, 3).then_some(one);
                for left in 0..hosts {
                    for right in 0..left {
                        let is_bridge = [left, right].contains(&bridge.unwrap_or(hosts));
                        if sides[left] != sides[right] && !is_bridge {
                            self.cut_both(left, right);
                        }
                    }
                }
            }
        }
        self.partition_number += 1;
        let longest = [400, 3000, 9000][self.random.index(3)];
        let lasts = Duration::from_millis(self.random.below(longest));
        self.events
            .schedule_after(lasts, Event::RepairLinks { partition_number: self.partition_number });
        Ok(())
    }

    pub(super) fn cut_both(&mut self, one: HostIndex, other: HostIndex) {
        if one != other {
            self.network.cut(one, other);
            self.network.cut(other, one);
        }
    }

    /// Breaks the connections between two hosts. Both notice it and reconnect.
    fn flap(&mut self, one: HostIndex, other: HostIndex) -> CheckResult {
        if one == other {
            return Ok(());
        }
        self.report.flaps += 1;
        self.network.flap(one, other);
        for (host, peer) in [(one, other), (other, one)] {
            if self.hosts[host].member.is_some() {
                let (delay, incarnation) = (self.network.delay(), self.hosts[host].incarnation);
                self.events
                    .schedule_after(delay, Event::ConnectionLost { host, incarnation, peer });
                if self.hosts[peer].member.is_some() && !self.network.is_cut(host, peer) {
                    let dialled = delay + self.network.delay() * 3;
                    self.events.schedule_after(
                        dialled,
                        Event::ConnectionRestored { host, incarnation, peer },
                    );
                }
            }
        }
        Ok(())
    }

    /// Breaks the link between the leader and a follower. The follower changes slowly, so that two
    /// followers never lose the leader at the same time.
    fn flap_one_link(&mut self) -> CheckResult {
        let pause = 5 + self.random.below(300);
        self.events.schedule_after(Duration::from_millis(pause), Event::Fault);
        let Some(leader) = self.leader() else { return Ok(()) };
        let hosts = self.hosts.len();
        let follower = self.now().as_secs() as usize / 5 % (hosts - 1);
        let since_change = self.now().as_millis() % 5000;
        match since_change > 1000 {
            true => self.flap(leader, (leader + 1 + follower) % hosts),
            false => Ok(()),
        }
    }

    /// Crashes the leader and `others` other members.
    fn crash_leader(&mut self, others: usize) -> CheckResult {
        let all_there = self.hosts.iter().all(Host::is_running);
        let Some((leader, term)) = self.leader().zip(self.stable_leader()).filter(|_| all_there)
        else {
            self.events.schedule_after(Duration::from_millis(100), Event::Fault);
            return Ok(());
        };
        self.events
            .schedule_after(Duration::from_millis(8000 + self.random.below(500)), Event::Fault);
        self.failover.record_failure(self.events.now(), term.1);
        let hosts = self.hosts.len();
        let first = 1 + self.random.index(hosts - 1);
        self.crash_host_for(leader, false, 5000)?;
        let next = (0..hosts - 1).map(|at| (leader + 1 + (first + at) % (hosts - 1)) % hosts);
        next.take(others).try_for_each(|host| self.crash_host_for(host, false, 5000))
    }

    fn slow_disk(&mut self) -> CheckResult {
        let host = self.any_host();
        let slow = [0, 2_000, 40_000, 400_000, 1_500_000, STALL_MICROS][self.random.index(6)];
        self.report.stalls += u64::from(slow == STALL_MICROS);
        let sync_duration = (slow > 0).then_some(Duration::from_micros(slow));
        self.hosts[host].set_sync_duration(sync_duration);
        Ok(())
    }

    fn failing_disk(&mut self) -> CheckResult {
        let calls = [
            (DiskCall::Write, ".wal"),
            (DiskCall::Write, "snap/db"),
            (DiskCall::SyncData, ".wal"),
            (DiskCall::SyncData, "snap/db"),
            (DiskCall::SyncData, "snap.db"),
            (DiskCall::Create, ""),
            (DiskCall::Rename, ""),
            (DiskCall::Remove, ""),
            (DiskCall::SyncDir, ""),
            (DiskCall::SetLen, ""),
        ];
        let (host, (call, part)) = (self.any_host(), calls[self.random.index(calls.len())]);
        let skip = self.random.below(6);
        self.hosts[host].disk.fail(call, part, skip);
        Ok(())
    }

    fn full_disk(&mut self) -> CheckResult {
        let host = self.any_host();
        let disk = &self.hosts[host].disk;
        let used = disk.used();
        disk.set_capacity(Some(used + self.random.below(30_000)));
        Ok(())
    }

    fn change_clock(&mut self) -> CheckResult {
        let (host, now) = (self.any_host(), self.now());
        let clock = &mut self.hosts[host].clock;
        match self.faults.clocks {
            ClockFaults::Exact => return Ok(()),
            ClockFaults::Jumping if self.random.chance(1, 2) => {
                clock.jump(now, Duration::from_millis(self.random.below(20_000)));
            }
            ClockFaults::Skewed | ClockFaults::Jumping => {
                let permille = [500, 700, 1000, 1400, 2000][self.random.index(5)];
                clock.set_speed(now, permille);
            }
        }
        self.change_wall_clock(host);
        self.report.clocks += 1;
        self.hosts[host].wake = None;
        self.step(host)
    }

    pub(super) fn transfer(&mut self) -> CheckResult {
        let Some(leader) = self.leader() else { return Ok(()) };
        let to = self.random.index(self.hosts.len());
        let id = self.hosts[to].id;
        if to == leader || id == 0 || !self.hosts[leader].is_running() {
            return Ok(());
        }
        self.report.transfers += 1;
        self.call_member(leader, |member| member.transfer(id))
    }

    /// Applies the planted bug of the clocks.
    pub(super) fn apply_clock_bug(&mut self) {
        if self.plan.bug == Some(ClusterBug::FastClock) {
            let now = self.now();
            self.hosts.iter_mut().for_each(|host| host.clock.set_speed(now, 4000));
        }
    }
}
