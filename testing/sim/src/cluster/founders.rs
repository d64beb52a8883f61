//! Simulations of founders without `--auto-rejoin` that start on an empty disk while nobody
//! answers. The seed chooses the options, the size of the cluster, the delays and the restarts.

use std::time::Duration;

use super::event_queue::HostIndex;
use super::healer::publication;
use super::host::url;
use super::{Cluster, ClusterPlan, Scenario};
use crate::violation::{CheckResult, Checker, ensure};

/// A founder loses its disk while the only other members with the last write are down. The members
/// that lack this write must elect no leader. They can know of the loss only if the founders have
/// published their client URLs.
pub(super) fn wipe_founder(seed: u64, publishes: bool) -> CheckResult {
    let (mut cluster, quorum) = new_cluster(seed)?;
    let all = 0..cluster.hosts.len();
    cluster.found(all.clone(), publishes)?;
    (quorum..all.end).try_for_each(|host| cluster.switch_off(host))?;
    cluster.commit_put()?;
    (0..quorum).try_for_each(|host| cluster.switch_off(host))?;

    let wiped = quorum - 1;
    let empty = super::host::Volume::empty(&mut cluster.random);
    cluster.hosts[wiped].swap_volume(empty);
    cluster.committed_state.raft.forget_votes(cluster.hosts[wiped].id);
    (wiped..all.end).try_for_each(|host| cluster.switch_on(host))?;
    for _ in 0..4 {
        let pause = Duration::from_millis(2000 + cluster.random.below(4000));
        cluster.run_until(cluster.now() + pause)?;
        ensure(cluster.leader().is_none(), Checker::Acknowledged, || {
            "a member without the last write leads".to_owned()
        })?;
        let (host, cut) = (wiped + cluster.random.index(quorum), cluster.random.chance(1, 2));
        cluster.crash_host(host, cut)?;
    }
    (0..wiped).try_for_each(|host| cluster.switch_on(host))?;
    cluster.commit_put()
}

/// A founder starts for the first time after one of the others has died. Its vote is needed.
pub(super) fn start_late_founder(seed: u64) -> CheckResult {
    let (mut cluster, quorum) = new_cluster(seed)?;
    cluster.found(0..quorum, true)?;
    let dead = cluster.random.index(quorum);
    cluster.switch_off(dead)?;
    cluster.wait_until("the leader steps down", |it| it.leader().is_none())?;
    cluster.start(quorum)?;
    cluster.commit_put()
}

/// Returns a cluster in which no member runs yet, and the size of its quorum.
fn new_cluster(seed: u64) -> CheckResult<(Cluster, usize)> {
    let members = if seed.is_multiple_of(3) { 5 } else { 3 };
    let scenario = Scenario::NoFaults;
    let plan = ClusterPlan { members: Some(members), scenario, ..ClusterPlan::default() };
    let mut cluster = Cluster::new(seed, plan)?;
    (cluster.is_calm, cluster.recovering) = (true, true);
    Ok((cluster, members / 2 + 1))
}

impl Cluster {
    /// Starts founders, and waits until their db files have everything.
    fn found(&mut self, hosts: std::ops::Range<HostIndex>, publishes: bool) -> CheckResult {
        hosts.clone().try_for_each(|host| self.start(host))?;
        self.commit_put()?;
        for host in hosts.filter(|_| publishes) {
            let machine = &self.hosts[host];
            let request = publication(machine.id, machine.options.name.clone(), vec![url(host)]);
            self.propose_at(host, request)?;
        }
        self.run_until(self.now() + Duration::from_secs(10))
    }

    /// Waits for a leader, and until it has committed a put.
    fn commit_put(&mut self) -> CheckResult {
        // A leader that has lost its quorum steps down in this time.
        self.run_until(self.now() + Duration::from_secs(3))?;
        self.wait_until("there is a leader", |it| it.leader().is_some())?;
        let revision = self.committed_state.model.revision();
        self.propose_put(self.leader().expect("there is a leader"))?;
        self.wait_until("the put is committed", |it| it.committed_state.model.revision() > revision)
    }
}
