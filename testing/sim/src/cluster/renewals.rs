//! Renewals of leases in progress, and their requests from followers to the leader.

use std::sync::{Arc, Weak, mpsc};
use std::task::Poll;
use std::time::Duration;

use pintle_node::{Error, PeerError, PeerResponse, PendingRenewal};
use pintle_state::LeaseId;

use super::Cluster;
use super::cases::Case;
use super::event_queue::{Event, HostIndex};
use super::plan::ClusterBug;
use crate::violation::CheckResult;

/// The time limit of a request in a member.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
/// Time after which TCP sends data again on a link that was cut.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(200);

type ResponseSender = mpsc::Sender<Result<i64, PeerError>>;

/// A renewal that a member has sent to the leader. Dropping it breaks its connection.
#[derive(Debug)]
pub(super) struct ForwardedRenewal {
    leader: u64,
    lease: i64,
    sender: Arc<ResponseSender>,
    /// Set on the way back.
    response: Option<Result<i64, PeerError>>,
}

impl ForwardedRenewal {
    pub(super) fn new(leader: u64, lease: i64) -> (Self, PeerResponse<i64>) {
        let (sender, receiver) = mpsc::channel();
        let response = std::future::poll_fn(move |_| match receiver.try_recv() {
            Err(mpsc::TryRecvError::Empty) => Poll::Pending,
            ended => Poll::Ready(ended.unwrap_or(Err(PeerError::Unreachable("reset".to_owned())))),
        });
        (Self { leader, lease, sender: Arc::new(sender), response: None }, Box::pin(response))
    }
}

/// The sender of a renewal.
pub(super) enum Origin {
    Client { client: usize, request_number: u64 },
    LeaseHolder,
    Member(HostIndex, ForwardedRenewal),
}

/// A renewal that a member is working on.
pub(super) struct ActiveRenewal {
    origin: Origin,
    lease: i64,
    arrived: Duration,
    pending: PendingRenewal,
    /// Alive while its last request to the leader has no response.
    forwarded: Weak<ResponseSender>,
}

impl Cluster {
    /// Passes a renewal to a member. A paused one begins with it when it resumes.
    pub(super) fn renew(&mut self, host: HostIndex, lease: i64, origin: Origin) -> CheckResult {
        let Some(member) = &self.hosts[host].member else { return Ok(()) };
        let pending = match origin {
            Origin::Member(..) => member.renew_lease_here(lease),
            Origin::Client { .. } | Origin::LeaseHolder => member.renew_lease(lease),
        };
        let (arrived, forwarded) = (self.now(), Weak::new());
        self.hosts[host].renewals.push(ActiveRenewal {
            origin,
            lease,
            arrived,
            pending,
            forwarded,
        });
        self.poll_renewals(host)?;
        if self.hosts[host].renewals.is_empty() { Ok(()) } else { self.step(host) }
    }

    /// Continues the renewals of a member, and sends their requests and answers.
    pub(super) fn poll_renewals(&mut self, host: HostIndex) -> CheckResult {
        if !self.hosts[host].is_running() {
            return Ok(());
        }
        self.hosts[host].clock.set(self.now());
        for mut renewal in std::mem::take(&mut self.hosts[host].renewals) {
            let result = self.poll_with_planted_bug(host, &mut renewal);
            for forwarded in self.hosts[host].take_forwarded_renewals() {
                renewal.forwarded = Arc::downgrade(&forwarded.sender);
                if let Some(&to) = self.by_id.get(&forwarded.leader) {
                    self.send_renewal(host, to, forwarded);
                }
            }
            match result {
                Poll::Ready(result) => self.answer_renewal(host, renewal, result)?,
                Poll::Pending if self.now() >= renewal.arrived + REQUEST_TIMEOUT => {
                    self.answer_renewal(host, renewal, Err(Error::Timeout))?;
                }
                Poll::Pending => self.hosts[host].renewals.push(renewal),
            }
        }
        Ok(())
    }

    fn poll_with_planted_bug(
        &self,
        host: HostIndex,
        renewal: &mut ActiveRenewal,
    ) -> Poll<Result<Option<i64>, Error>> {
        let bug = self.plan.bug;
        if bug == Some(ClusterBug::WaitsForOldLeader) && renewal.forwarded.strong_count() > 0 {
            return Poll::Pending;
        }
        let result = renewal.pending.poll();
        if bug == Some(ClusterBug::IgnoresProposedCheckpoint)
            && let Some(leader) = self.hosts[host].member.as_ref().filter(|it| it.leads())
            && let Some(lease) = leader.views().leases.lease(LeaseId(renewal.lease))
            && lease.remaining_ttl == 0
            && !self.holder.is_faulty(host)
        {
            return Poll::Ready(Ok(Some(lease.ttl)));
        }
        result
    }

    fn answer_renewal(
        &mut self,
        host: HostIndex,
        renewal: ActiveRenewal,
        result: Result<Option<i64>, Error>,
    ) -> CheckResult {
        let waits_for_disk = self.hosts[host].member.as_ref().is_some_and(|member| {
            let is_behind = member.raft().hard_state.commit.0 > member.applied().index
                || member.is_ahead_of_log();
            member.leads() && member.next_sync().is_some() && is_behind
        });
        let is_renewed = matches!(result, Ok(Some(_)));
        self.report.cases.record_if(is_renewed && waits_for_disk, Case::RenewalDuringSync);
        match (renewal.origin, result) {
            (Origin::Client { client, request_number }, Ok(ttl)) => {
                self.complete_renewal(client, request_number, ttl)
            }
            (Origin::Client { client, request_number }, Err(_)) => {
                self.time_out(client, request_number)
            }
            (Origin::LeaseHolder, result) => {
                self.complete_held_renewal(host, renewal.lease, renewal.arrived, &result)
            }
            (Origin::Member(follower, mut forwarded), result) => {
                let result = result.map_err(|error| PeerError::Refused(error.to_string()));
                forwarded.response = Some(result.and_then(|ttl| ttl.ok_or(PeerError::NotFound)));
                self.send_renewal(host, follower, forwarded);
                Ok(())
            }
        }
    }

    fn send_renewal(&mut self, from: HostIndex, to: HostIndex, renewal: ForwardedRenewal) {
        self.events.schedule_after(self.network.delay(), Event::Renewal { from, to, renewal });
    }

    /// Delivers a forwarded renewal or its response.
    pub(super) fn deliver_renewal(
        &mut self,
        from: HostIndex,
        to: HostIndex,
        mut renewal: ForwardedRenewal,
    ) -> CheckResult {
        if self.network.is_cut(from, to) {
            self.events.schedule_after(RETRANSMIT_INTERVAL, Event::Renewal { from, to, renewal });
            return Ok(());
        }
        let Some(response) = renewal.response.take() else {
            return self.renew(to, renewal.lease, Origin::Member(from, renewal));
        };
        // The member may have turned to another leader.
        let _ = renewal.sender.send(response);
        drop(renewal);
        self.poll_renewals(to)
    }
}
