//! [`Scenario::LeaderFaults`](super::Scenario): a client holds many leases while one leader after
//! the other fails.
//!
//! It renews each lease after a third of its TTL through a healthy member, and must not lose it.
//! Now and then it abandons a lease after a last renewal through any member; that lease must last
//! as long as the client was told.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_node::Feature;

use super::Cluster;
use super::client_workload::ClientRequest;
use super::event_queue::{Event, HostIndex};
use super::network::LinkQuality;
use super::renewals::Origin;
use crate::check::{LeaseRecord, LeaseResponse};
use crate::violation::{CheckResult, Checker, ensure};

const LEASES: usize = 120;
const TTLS: [i64; 4] = [2, 5, 12, 12];
/// A third of the longest TTL, so that renewals meet the checkpoints of their leases.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(4);
/// Time between a grant and the first renewal.
const GRANT_TIMEOUT: Duration = Duration::from_millis(300);

/// The client with many leases.
#[derive(Debug, Default)]
pub(super) struct LeaseHolder {
    /// The leases that must not be lost, each with the host that has its renewal in progress.
    held: BTreeMap<i64, Option<HostIndex>>,
    last_id: i64,
    /// The host of the last fault.
    faulty: Option<HostIndex>,
    is_fault_active: bool,
}

impl LeaseHolder {
    pub(super) fn is_faulty(&self, host: HostIndex) -> bool {
        self.faulty == Some(host)
    }
}

impl Cluster {
    /// Chooses delays and feature gates, and schedules the grants.
    pub(super) fn start_lease_holder(&mut self) {
        let delay_us = [(200, 1500), (5000, 6000), (20_000, 40_000)][self.random.index(3)];
        self.network.quality = LinkQuality { delay_us, ..LinkQuality::GOOD };
        let enabled = self.random.chance(1, 2);
        let gates = ["LeaseCheckpoint", "LeaseCheckpointPersist"];
        for host in &mut self.hosts {
            host.options.features = gates.map(|name| Feature { name, stage: "", enabled }).into();
            host.options.lease_checkpoint_interval = CHECKPOINT_INTERVAL;
        }
        for _ in 0..LEASES {
            let start = Duration::from_millis(1000 + self.random.below(4000));
            // A lease that does not exist is replaced.
            self.events.schedule_after(start, Event::RenewHeldLease { lease: 0 });
        }
    }

    fn healthy_host(&mut self) -> HostIndex {
        let host = self.random.index(self.hosts.len());
        (host + usize::from(self.holder.is_faulty(host))) % self.hosts.len()
    }

    /// Renews a lease, or replaces it by a new one.
    pub(super) fn renew_held_lease(&mut self, lease: i64) -> CheckResult {
        if self.recovering {
            return Ok(());
        }
        let host = self.healthy_host();
        if self.committed_state.model.leases.contains_key(&lease) && self.random.chance(3, 4) {
            self.holder.held.insert(lease, Some(host));
            return self.renew(host, lease, Origin::LeaseHolder);
        }
        if self.holder.held.remove(&lease).is_some() {
            let any = self.random.index(self.hosts.len());
            self.renew(any, lease, Origin::LeaseHolder)?;
        }
        // The ids of other clients are positive.
        self.holder.last_id -= 1;
        let (id, ttl) = (self.holder.last_id, TTLS[self.random.index(TTLS.len())]);
        self.events.schedule_after(GRANT_TIMEOUT, Event::RenewHeldLease { lease: id });
        if self.hosts[host].is_running()
            && let Some(member) = self.hosts[host].member.as_mut()
            && let Some(request) = (ClientRequest::Grant { id, ttl }).to_raft_request()
        {
            self.committed_state.record_proposal(member.propose(request.clone()), request)?;
        }
        self.step(host)
    }

    /// Handles the answer to a renewal.
    pub(super) fn complete_held_renewal(
        &mut self,
        host: HostIndex,
        id: i64,
        called: Duration,
        answer: &Result<Option<i64>, pintle_node::Error>,
    ) -> CheckResult {
        let returned = self.now();
        let mut pause = Duration::from_millis(self.random.below(60));
        if let Ok(Some(ttl)) = answer {
            self.report.renewals += 1;
            let ttl = Duration::from_secs(ttl.unsigned_abs());
            let response = LeaseResponse { id, called, returned, ttl };
            self.history.leases.push(LeaseRecord::Renewed(response));
            // The clocks of the members count whole microseconds.
            pause += Duration::from_micros(ttl.as_micros() as u64 / 3);
        }
        if *answer == Ok(None) || !self.committed_state.model.leases.contains_key(&id) {
            self.record_lease_end(id)?;
        }
        if let Some(at) = self.holder.held.get_mut(&id).filter(|at| **at == Some(host)) {
            *at = None;
            self.events.schedule_after(pause, Event::RenewHeldLease { lease: id });
        }
        Ok(())
    }

    /// Records that a lease does not exist any more, which must not be one that is held.
    pub(super) fn record_lease_end(&mut self, id: i64) -> CheckResult {
        let at = self.now();
        self.history.leases.push(LeaseRecord::NotFound { id, at });
        ensure(self.recovering || !self.holder.held.contains_key(&id), Checker::Lease, || {
            format!("lease {id} was lost at {at:?}, although it was renewed on time")
        })
    }

    /// Ends the current fault, or begins the next one if the cluster has recovered.
    pub(super) fn next_leader_fault(&mut self) -> CheckResult {
        if std::mem::take(&mut self.holder.is_fault_active) {
            self.network.restore_links();
            self.hosts.iter_mut().for_each(|host| host.set_sync_duration(None));
            self.events.schedule_after(Duration::from_secs(2), Event::Fault);
            return Ok(());
        }
        let Some(leader) = self.leader().filter(|_| self.has_converged()).filter(|_| {
            self.hosts.iter().flat_map(|host| &host.member).all(|it| it.next_sync().is_none())
        }) else {
            self.events.schedule_after(Duration::from_millis(100), Event::Fault);
            return Ok(());
        };
        (self.holder.faulty, self.holder.is_fault_active) = (Some(leader), true);
        for (lease, at) in self.holder.held.iter_mut().filter(|(_, at)| **at == Some(leader)) {
            *at = None;
            self.events.schedule_after(Duration::ZERO, Event::RenewHeldLease { lease: *lease });
        }
        let longest_ms = [2000, 9000][self.random.index(2)];
        let lasts_ms = 100 + self.random.below(longest_ms);
        let lasts = Duration::from_millis(lasts_ms);
        self.events.schedule_after(lasts, Event::Fault);
        let hosts = self.hosts.len();
        // The client of a single member has no other one to turn to.
        match self.random.below(if hosts == 1 { 2 } else { 7 }) {
            0 => self.pause_host(leader, lasts),
            1 => self.hosts[leader].set_sync_duration(Some(lasts)),
            2 => (0..hosts).for_each(|other| self.cut_both(leader, other)),
            3 => (0..hosts).for_each(|other| self.network.cut(other, leader)),
            4 => (0..hosts).for_each(|other| self.network.cut(leader, other)),
            5 => return self.crash_host_for(leader, false, lasts_ms),
            _ => return self.transfer(),
        }
        Ok(())
    }
}
