//! The work of the raft loop for leases: confirmations of the leader, expiry and checkpoints.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{
    AlarmType, InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest, LeaseRevokeRequest,
    RequestHeader,
};
use pintle_raft::{Entry, EntryBody};
use pintle_state::{ApplyResult, EntryId, LeaseId, Reply};

use super::read_index::round_context;
use super::{RaftLoop, unrenewed_file};
use crate::wire::Payload;

/// Interval of checks for expired leases.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Pause between two batches of expired leases, which leaves time for the requests of clients.
const LEASE_BATCH_PAUSE: Duration = Duration::from_millis(50);
/// Limit on leases that expire or are checkpointed in one batch.
const LEASE_BATCH: usize = 1000;
/// The first byte of an encoded request to revoke a lease: field 9, with a length.
const REVOKE_TAG: u8 = (9 << 3) | 2;

/// The times and log indexes at which work for leases is due.
#[derive(Debug)]
pub(super) struct LeaseSchedule {
    next_check: Duration,
    /// The last confirmation of this leader at the time of the previous check.
    confirmed: Duration,
    /// The log index of the checkpoints that are proposed and not applied yet.
    checkpoint_index: Option<u64>,
    /// The time of the next search for stored checkpoints; `None` if there are none.
    next_cleanup: Option<Duration>,
    /// Log index and lease of the revokes of this leader that are not committed yet.
    proposed_revokes: VecDeque<(u64, LeaseId)>,
    /// The ids of the requests that revoke expired leases and are not applied yet, if expiry has an
    /// observer. In the log, they look like those of clients.
    expiry_requests: BTreeSet<u64>,
}

impl LeaseSchedule {
    pub(super) fn new(now: Duration) -> Self {
        let next_check = now + LEASE_CHECK_INTERVAL;
        Self {
            next_check,
            confirmed: now,
            checkpoint_index: None,
            next_cleanup: Some(now),
            proposed_revokes: VecDeque::new(),
            expiry_requests: BTreeSet::new(),
        }
    }

    /// Records that the state may have new checkpoints.
    pub(super) fn checkpoints_stored(&mut self) {
        self.next_cleanup.get_or_insert_default();
    }
}

impl RaftLoop {
    /// Starts the deadlines of all leases. `first` is the first entry of this leader.
    pub(super) fn promote_lessor(&mut self, first: EntryId) {
        let unrenewed = self.is_sole_voter().then(|| unrenewed_file::take(&self.context, first));
        let leases = self.parts.state.views().leases.list();
        // The step may have begun long ago, if it has replayed the log or waited for the disk.
        let now = self.context.environment.clock.now();
        self.context.lessor.lock().promote(now, leases, &unrenewed.flatten().unwrap_or_default());
        self.leases = LeaseSchedule::new(self.now);
    }

    /// Ends all renewals. A sole voter saves the remaining time of unrenewed leases.
    pub(super) fn stop_lessor(&self) {
        let unrenewed = {
            let mut lessor = self.context.lessor.lock();
            let unrenewed = lessor.expiry.unrenewed(self.now);
            lessor.demote();
            unrenewed
        };
        if self.is_sole_voter()
            && !unrenewed.is_empty()
            && let Err(error) =
                unrenewed_file::save(&self.context, self.parts.state.applied(), &unrenewed)
        {
            let text = "failed to save the remaining time of leases; they will get their whole TTL";
            tracing::warn!(%error, "{text}");
        }
    }

    /// Records the revokes among the new entries of a leader.
    pub(super) fn record_proposed_revokes(&mut self, entries: &[Entry<Payload>]) {
        for entry in entries {
            if let EntryBody::Normal(Payload { encoded, .. }) = &entry.body
                && encoded.starts_with(&[REVOKE_TAG])
                && self.leads()
                && let Ok(request) = InternalRaftRequest::decode(encoded.clone())
                && let Some(revoke) = request.lease_revoke
            {
                self.leases.proposed_revokes.push_back((entry.id.index.0, LeaseId(revoke.id)));
            }
        }
    }

    /// Tells the lessor of committed revokes and of a transfer, before other members hear of them.
    pub(super) fn update_lessor(&mut self) {
        if !self.leads() {
            return;
        }
        let status = self.parts.raft.status();
        let is_committed = |(index, _): &mut (u64, LeaseId)| *index <= status.hard_state.commit.0;
        while let Some((_, id)) = self.leases.proposed_revokes.pop_front_if(is_committed) {
            self.context.lessor.lock().committed_revokes.insert(id);
        }
        if status.transferee.is_some() {
            self.context.lessor.lock().is_transferring = true;
        }
    }

    /// Starts a round that confirms this leader, and proposes checkpoints, if the lessor needs it.
    pub(super) fn serve_lessor(&mut self, has_ticked: bool) {
        if !self.leads() {
            return;
        }
        let mut lessor = self.context.lessor.lock();
        lessor.is_transferring &= !self.accepts_proposals();
        if lessor.needs_round(self.now, has_ticked) {
            let number = self.context.request_ids.next();
            if self.parts.raft.read_index(round_context(number)).is_ok() {
                lessor.round_started(number, self.now);
            }
        }
        let applied = self.parts.state.applied().index;
        if self.leases.checkpoint_index > Some(applied) || !self.accepts_proposals() {
            return;
        }
        let checkpoints = lessor.expiry.next_checkpoints(self.now, LEASE_BATCH);
        drop(lessor);
        if self.leases.checkpoint_index.take().is_some() {
            self.context.lessor.changed.notify_waiters();
        }
        if !checkpoints.is_empty() {
            self.propose_as_leader(checkpoint_request(&checkpoints));
            self.leases.checkpoint_index = Some(self.parts.raft.status().last_index.0);
        }
    }

    /// Proposes to revoke expired leases, and to remove expired nodes of the v2 API.
    ///
    /// Renewals cannot reach a leader that is frozen or cut off. So leases expire only up to a
    /// short time after the confirmation that the previous check has seen: after such a fault, the
    /// waiting renewals have a whole interval to arrive.
    pub(super) fn expire_if_due(&mut self) {
        let now = self.now;
        if now < self.leases.next_check || !self.leads() || !self.accepts_proposals() {
            return;
        }
        if self.leases.checkpoint_index.is_some() {
            // Renewals that wait for a checkpoint must extend their leases before the next check.
            self.context.lessor.changed.notify_waiters();
        }
        let until = now.min(self.leases.confirmed + LEASE_CHECK_INTERVAL + self.options.tick * 3);
        let expired = self.context.lessor.lock().expiry.expired(until, LEASE_BATCH);
        let more = (expired.len() == LEASE_BATCH) | self.expire_v2_nodes();
        // This alarm rejects a revoke, but an older etcd may execute it. The lease expires again.
        let is_corrupt = self.parts.state.views().alarms.is_active(AlarmType::Corrupt);
        for id in expired.into_iter().filter(|_| !is_corrupt) {
            self.context.metrics.leases_expired.inc();
            let request_id = self.propose_as_leader(InternalRaftRequest {
                lease_revoke: Some(LeaseRevokeRequest { id: id.0 }),
                header: self.root_header(),
                ..Default::default()
            });
            if self.context.expiry_observer.get().is_some() {
                self.leases.expiry_requests.extend(request_id);
            }
        }
        let is_urgent = more && until == now;
        self.leases.next_check =
            now + if is_urgent { LEASE_BATCH_PAUSE } else { LEASE_CHECK_INTERVAL };
        let confirmed = self.context.lessor.lock().last_confirmation(now);
        self.leases.confirmed = confirmed.unwrap_or(self.leases.confirmed);
    }

    /// Calls the observer of expiry if an applied request has revoked a lease for that reason.
    pub(super) fn report_expiry(&mut self, request: &InternalRaftRequest, applied: &ApplyResult) {
        if let (Some(revoke), Some(header)) = (&request.lease_revoke, &request.header)
            && self.leases.expiry_requests.remove(&header.id)
            && let Ok(Reply::LeaseRevoke(keys)) = &applied.outcome
            && let Some(observer) = self.context.expiry_observer.get()
        {
            observer(revoke.id, keys, applied.revision);
        }
    }

    /// Proposes to clear all stored checkpoints, unless the feature gate `LeaseCheckpoint` is on.
    /// An etcd without it renews a lease only for the time of its checkpoint, but replies with the
    /// whole TTL. Followers do this too, since such an etcd may be the leader.
    pub(super) fn clear_checkpoints_if_due(&mut self) {
        let is_due = self.leases.next_cleanup.is_some_and(|at| at <= self.now);
        if !is_due || self.options.checkpoint_leases || !self.accepts_proposals() {
            return;
        }
        let leases = self.parts.state.views().leases.list().into_iter();
        let cleared: Vec<_> =
            leases.filter(|it| it.remaining_ttl > 0).map(|it| (it.id, 0)).collect();
        // The proposals may be lost.
        let retry_at = self.now + self.options.election_timeout;
        self.leases.next_cleanup = (!cleared.is_empty()).then_some(retry_at);
        for batch in cleared.chunks(LEASE_BATCH) {
            self.propose_own(checkpoint_request(batch));
        }
    }

    /// Returns the header for requests of the leader, which need a user if authentication is
    /// enabled.
    fn root_header(&self) -> Option<RequestHeader> {
        let auth = &self.parts.state.views().auth;
        auth.is_enabled().then(|| RequestHeader {
            username: "root".to_owned(),
            auth_revision: crate::wire::version_compat::ANY_AUTH_REVISION,
            ..RequestHeader::default()
        })
    }
}

fn checkpoint_request(remaining_ttls: &[(LeaseId, i64)]) -> InternalRaftRequest {
    let checkpoints = remaining_ttls
        .iter()
        .map(|&(id, remaining_ttl)| LeaseCheckpoint { id: id.0, remaining_ttl })
        .collect();
    let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints });
    InternalRaftRequest { lease_checkpoint, ..Default::default() }
}
