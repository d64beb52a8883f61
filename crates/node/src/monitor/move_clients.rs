//! The decision that the clients of this member should move to other members.
//!
//! The guarantee: a member makes its clients move only while it has a stalled disk or no leader,
//! cannot serve a linearizable read, and a member with a healthy disk has just served one. Silence
//! of the others is no reason. It takes clients again when its reads are quick, or the others stop
//! serving.
//!
//! This is off by default. A member cannot tell whether a client knows another endpoint, and one
//! that does not is locked out.

use std::cell::RefCell;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::POLL_INTERVAL;
use crate::PeerHealth;
use crate::context::Context;
use crate::context::member_status::DiskState;
use crate::driver::Driver;

/// The number of election timeouts for which a read of another member shows that it serves.
const EVIDENCE_TIMEOUTS: u32 = 4;

/// Compares the linearizable reads of this member with those of the others.
#[derive(Debug, Default)]
struct MovePolicy {
    /// The election timeout: the time that this member gets to do what another one has done.
    patience: Duration,
    /// The time since which a read of this member waits.
    waiting_since: Option<Duration>,
    /// The first time at which another member has served a read, during that wait.
    overtaken_at: Option<Duration>,
    /// The last time at which another member has served a read.
    others_served_at: Option<Duration>,
    is_moving: bool,
}

impl MovePolicy {
    fn own_read_begun(&mut self, now: Duration) {
        self.waiting_since.get_or_insert(now);
    }

    /// A slow read ends no move. Otherwise a crawling disk would lose its clients again and again.
    fn own_read_served(&mut self, now: Duration) {
        let since = self.waiting_since.take().unwrap_or(now);
        self.overtaken_at = None;
        self.is_moving &= now >= since + self.patience;
    }

    fn other_read_served(&mut self, now: Duration) {
        self.others_served_at = Some(now);
        if self.waiting_since.is_some() {
            self.overtaken_at.get_or_insert(now);
        }
    }

    /// Returns whether the reads of other members matter now.
    fn needs_others(&self) -> bool {
        self.is_moving || self.waiting_since.is_some()
    }

    /// Returns whether clients should be at other members. `has_fault` is set while this member has
    /// a stalled disk or no leader.
    fn decide(&mut self, now: Duration, has_fault: bool) -> bool {
        let is_recent = |at| now < at + self.patience * EVIDENCE_TIMEOUTS;
        if !self.others_served_at.is_some_and(is_recent) {
            (self.is_moving, self.overtaken_at) = (false, None);
        }
        let is_left_behind = self.overtaken_at.is_some_and(|at| now >= at + self.patience);
        self.is_moving |= has_fault && is_left_behind;
        self.is_moving
    }
}

/// Publishes whether the clients of this member should move. Never returns.
///
/// A member with a leader and a healthy disk sends no requests for this.
pub(crate) async fn move_clients_while_unavailable(driver: &Driver) {
    let context = &*driver.context;
    loop {
        context.member_status.wait_for_trouble().await;
        let patience = context.limits.election_timeout;
        let policy = RefCell::new(MovePolicy { patience, ..MovePolicy::default() });
        tokio::select! {
            () = read_here(driver, &policy) => {}
            () = read_elsewhere(driver, &policy) => {}
            () = decide_during_trouble(context, &policy) => {}
        }
    }
}

async fn read_here(driver: &Driver, policy: &RefCell<MovePolicy>) {
    loop {
        policy.borrow_mut().own_read_begun(driver.context.now());
        if driver.read_barrier().await.is_ok() {
            policy.borrow_mut().own_read_served(driver.context.now());
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn read_elsewhere(driver: &Driver, policy: &RefCell<MovePolicy>) {
    loop {
        sleep(POLL_INTERVAL).await;
        if !policy.borrow().needs_others() {
            continue;
        }
        let mut probes = probe_other_voters(driver);
        while let Some(probe) = probes.join_next().await {
            // While all disks stall, a member that has applied everything still serves reads.
            if matches!(probe, Ok(Some(health)) if !health.has_slow_disk) {
                policy.borrow_mut().other_read_served(driver.context.now());
                break;
            }
        }
        sleep(driver.context.limits.election_timeout / 2).await;
    }
}

/// Asks all other voters for a linearizable read. Each task ends within two election timeouts, with
/// the health of its voter if that has served the read.
fn probe_other_voters(driver: &Driver) -> JoinSet<Option<PeerHealth>> {
    let context = &driver.context;
    let Some(transport) = context.peers.get() else { return JoinSet::new() };
    let members = driver.views().members.list().into_iter();
    let others = members.filter(|it| !it.is_learner && it.id.0 != context.member_id);
    let time_limit = context.limits.election_timeout * 2;
    let probes = others.map(|member| {
        let probe = tokio::time::timeout(time_limit, transport.probe_read(member.id.0));
        async move { probe.await.ok()?.ok() }
    });
    probes.collect()
}

/// Returns when the member has a leader, a healthy disk and its clients.
async fn decide_during_trouble(context: &Context, policy: &RefCell<MovePolicy>) {
    let status = &context.member_status;
    loop {
        sleep(POLL_INTERVAL).await;
        let (has_leader, disk) = (status.leader.read() != 0, status.disk_state());
        let has_fault = !has_leader || disk == DiskState::Stalled;
        let is_moving = policy.borrow_mut().decide(context.now(), has_fault);
        match (status.set_moves_clients(is_moving), is_moving) {
            (true, true) => tracing::warn!(
                reason = if has_leader { "the disk is stalled" } else { "there is no leader" },
                "moving gRPC clients to other members, which can serve them"
            ),
            (true, false) => tracing::info!("accepting gRPC clients again"),
            (false, _) => {}
        }
        if !is_moving && has_leader && disk == DiskState::Healthy {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use env::Random;

    use super::*;

    const SECOND: u64 = 1000;

    /// The periods, in milliseconds, of a member's troubles.
    struct Outage {
        fault: Range<u64>,
        /// Own reads end only after this period.
        reads_wait: Range<u64>,
        others_serve: Range<u64>,
    }

    /// Returns the times within a minute at which clients should be elsewhere.
    fn moving_times(outage: &Outage) -> Vec<u64> {
        let patience = Duration::from_millis(SECOND);
        let mut policy = MovePolicy { patience, ..MovePolicy::default() };
        let is_moving = |ms: &u64| {
            let now = Duration::from_millis(*ms);
            policy.own_read_begun(now);
            if !outage.reads_wait.contains(ms) {
                policy.own_read_served(now);
            }
            if policy.needs_others() && outage.others_serve.contains(ms) {
                policy.other_read_served(now);
            }
            policy.decide(now, outage.fault.contains(ms))
        };
        (0..60 * SECOND).step_by(100).filter(is_moving).collect()
    }

    #[test]
    fn clients_move_exactly_while_the_member_fails_and_others_serve() {
        let mut moves = 0;
        for seed in 0..2000 {
            let mut random = Random::new(seed);
            let [fault, reads_wait, others_serve] = [(); 3].map(|()| {
                let start = random.below(200) * 100;
                start..start + random.below(300) * 100
            });
            let overtaken = reads_wait.start.max(others_serve.start);
            let first = fault.start.max(overtaken + SECOND);
            // The first read after the wait is slow, and the next one is quick.
            let end = (reads_wait.end + 100).min(others_serve.end + 4 * SECOND - 100);
            let is_due = overtaken < others_serve.end && first < fault.end.min(reads_wait.end);
            let expected: Vec<u64> = (first..end).step_by(100).filter(|_| is_due).collect();
            moves += usize::from(!expected.is_empty());
            assert_eq!(
                moving_times(&Outage { fault, reads_wait, others_serve }),
                expected,
                "{seed}"
            );
        }
        assert!((300..1700).contains(&moves), "{moves}");
    }

    #[test]
    fn clients_stay_away_from_a_member_whose_reads_are_slow() {
        let at = Duration::from_secs;
        let mut policy = MovePolicy { patience: at(1), ..MovePolicy::default() };
        for start in [0, 3, 6] {
            policy.own_read_begun(at(start));
            policy.other_read_served(at(start));
            assert!(policy.decide(at(start + 2), start == 0));
            policy.own_read_served(at(start + 3));
            assert!(policy.decide(at(start + 3), false));
        }
    }
}
