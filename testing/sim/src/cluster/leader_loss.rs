//! Simulations of a leader that is lost while all members get a steady stream of requests.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_node::Error;
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest};

use super::event_queue::HostIndex;
use super::{Cluster, ClusterPlan, Scenario};
use crate::violation::{CheckResult, Checker, ensure};

/// The time between two requests at one member.
const INTERVAL: Duration = Duration::from_millis(10);

/// The way in which a leader is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// Its process is killed.
    Kill,
    /// Its process is suspended for longer than the election timeout.
    Hang,
    /// Its process is suspended for most of the election timeout, which must cause no election.
    Pause,
    /// All packets of its machine are dropped.
    Vanish,
    /// It hands over.
    Transfer,
}

impl Loss {
    /// Returns the longest time that a request may take.
    fn longest_wait(self) -> Duration {
        Duration::from_millis(match self {
            Self::Kill | Self::Transfer => 200,
            Self::Vanish => 500,
            Self::Pause => 800,
            Self::Hang => 3100,
        })
    }
}

/// The requests of a script, by host and id.
#[derive(Debug, Default)]
pub(super) struct SteadyRequests {
    sent_at: BTreeMap<(HostIndex, u64), Duration>,
    longest_wait: Duration,
    errors: Vec<Error>,
}

impl SteadyRequests {
    /// Notes the end of any request of a member.
    pub(super) fn note_end(&mut self, key: (HostIndex, u64), now: Duration, error: Option<&Error>) {
        if let Some(sent_at) = self.sent_at.remove(&key) {
            self.longest_wait = self.longest_wait.max(now - sent_at);
            self.errors.extend(error.cloned());
        }
    }
}

/// No request at a member that stays up fails or waits long, and each write is executed once.
pub(super) fn lose_leader(seed: u64, loss: Loss) -> CheckResult {
    let members = if seed.is_multiple_of(3) { 5 } else { 3 };
    let mut cluster = start_cluster(seed, members, 100_000)?;
    let leader = cluster.leader().expect("a cluster without faults has a leader");
    let is_gone = |host: &HostIndex| *host == leader && matches!(loss, Loss::Kill | Loss::Vanish);
    let staying: Vec<_> = (0..members).filter(|host| !is_gone(host)).collect();
    let (revision, led) = (cluster.committed_state.model.revision(), cluster.stable_leader());
    let rounds = 20 + cluster.random.below(20);
    let mut puts = cluster.send_steadily(&staying, rounds)?;
    match loss {
        Loss::Kill => cluster.switch_off(leader)?,
        Loss::Hang => cluster.pause_host(leader, Duration::from_secs(3)),
        Loss::Pause => cluster.pause_host(leader, Duration::from_millis(700)),
        Loss::Vanish => (0..members).for_each(|other| cluster.cut_both(leader, other)),
        Loss::Transfer => {
            let to = cluster.hosts[(leader + 1) % members].id;
            cluster.call_member(leader, |member| member.transfer(to))?;
        }
    }
    puts += cluster.send_steadily(&staying, 350)?;
    cluster.network.restore_links();
    cluster.run_until(cluster.now() + Duration::from_secs(3))?;

    let (steady, leads) = (&cluster.steady, cluster.stable_leader());
    let is_served = steady.sent_at.is_empty() && steady.errors.is_empty();
    ensure(is_served && steady.longest_wait <= loss.longest_wait(), Checker::Serving, || {
        format!("{loss:?}: {steady:?}")
    })?;
    ensure((leads == led) == (loss == Loss::Pause), Checker::Stable, || {
        format!("{loss:?}: the leader was {led:?}, and is {leads:?}")
    })?;
    let executed = cluster.committed_state.model.revision() - revision;
    ensure(executed == puts, Checker::Log, || format!("{executed} of {puts} puts were executed"))
}

/// A follower's write is committed without it, and reaches it inside the snapshot of a new leader.
/// It must not be repeated when that follower applies an entry of a later term.
pub(super) fn hide_write_in_snapshot(seed: u64) -> CheckResult {
    let mut cluster = start_cluster(seed, 3, 5)?;
    let leader = cluster.leader().expect("a cluster without faults has a leader");
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    (0..3).for_each(|host| cluster.network.cut(host, follower));
    cluster.send_steadily(&[follower], 1)?;
    cluster.send_steadily(&[leader], 100)?;
    cluster.network.restore_links();
    cluster.network.cut(leader, follower);
    let to = cluster.hosts[other].id;
    cluster.call_member(leader, |member| member.transfer(to))?;
    let end = cluster.now() + Duration::from_secs(60);
    while cluster.report.snapshots == 0 {
        let event = cluster.events.next(end).expect("the follower gets a snapshot in time");
        cluster.handle_event(event)?;
    }
    // This loses the marker by which the follower would give the write up before the next term.
    cluster.network.flap(follower, other);
    cluster.network.restore_links();
    let to = cluster.hosts[leader].id;
    cluster.call_member(other, |member| member.transfer(to))?;
    cluster.run_until(cluster.now() + Duration::from_secs(5))?;
    let errors = &cluster.steady.errors;
    ensure(errors == &[Error::Timeout], Checker::Answer, || format!("the errors are {errors:?}"))
}

/// Starts a cluster whose members keep this many entries for those that are behind.
fn start_cluster(seed: u64, members: usize, kept_entries: u64) -> CheckResult<Cluster> {
    let scenario = Scenario::NoFaults;
    let plan = ClusterPlan { members: Some(members), scenario, ..ClusterPlan::default() };
    let mut cluster = Cluster::new(seed, plan)?;
    (cluster.is_calm, cluster.recovering) = (true, true);
    for host in 0..members {
        let raft = &mut cluster.hosts[host].options.raft;
        (raft.pre_vote, raft.catchup_entries, raft.snapshot_count) =
            (true, kept_entries, kept_entries);
        cluster.start(host)?;
    }
    cluster.run_until(Duration::from_secs(5))?;
    Ok(cluster)
}

impl Cluster {
    /// Sends a put and a read to each of these hosts, this many times. Returns the number of puts.
    fn send_steadily(&mut self, hosts: &[HostIndex], rounds: u64) -> CheckResult<i64> {
        let put = PutRequest { key: "steady".into(), ..PutRequest::default() };
        let request = InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() };
        for _ in 0..rounds {
            for &host in hosts {
                let member = self.hosts[host].member.as_mut().expect("the member stays up");
                let (write, read) = (member.propose(request.clone()), member.read());
                self.committed_state.record_proposal(write, request.clone())?;
                let now = self.now();
                self.steady.sent_at.extend([((host, write), now), ((host, read), now)]);
                self.step(host)?;
            }
            self.run_until(self.now() + INTERVAL)?;
        }
        Ok(rounds as i64 * hosts.len() as i64)
    }
}
