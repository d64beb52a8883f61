//! Proposes requests of callers and of the member itself.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, InternalRaftRequest, LeaseRevokeRequest,
};
use raft::{ConfChange, DropReason, StateRole, StepError};

use super::{PendingRequest, RaftLoop};
use crate::observability::lifecycle_log;
use crate::raft_loop::queue::{Command, Proposal, ResponseSender};
use crate::wire::{Payload, version_compat};
use crate::{Error, Fatal};

/// Limit on requests that wait for a leader.
const HELD_LIMIT: usize = 5000;
/// Time after the first entry of a new leader in which a request of an earlier term may still reach
/// it, because the previous leader may have forwarded it.
const LATE_ENTRY_GRACE: Duration = Duration::from_millis(100);

/// A change of the members whose caller waits for the result.
pub(super) struct MemberChangeProposal {
    id: u64,
    change: ConfChange<Payload>,
    answer: ResponseSender,
}

/// A request without an effect, which follows pending requests whose fate is unknown into the log.
pub(super) struct Marker {
    id: u64,
    /// The ids of these requests, each with its error for the case that the marker overtakes it.
    earlier: BTreeMap<u64, Error>,
}

impl RaftLoop {
    pub(super) fn run_command(&mut self, command: Command) -> Result<(), Fatal> {
        match command {
            Command::Change { id, change, answer } => {
                self.propose_member_change(MemberChangeProposal { id, change, answer });
            }
            Command::Transfer(to) => self.transfer_leader(to),
            Command::Install(received_snapshot) => self.offer_snapshot(*received_snapshot)?,
            Command::Synced { number, outcome } => {
                outcome?;
                self.on_synced(number)?;
            }
            Command::SnapshotWritten(written) => self.on_snapshot_written(written?)?,
            Command::LogRead(read) => self.on_log_read(*read)?,
            Command::Applied(result) => self.on_long_apply_done(*result)?,
            Command::Call(call) => call(self),
        }
        Ok(())
    }

    fn propose_member_change(&mut self, proposal: MemberChangeProposal) {
        if !self.accepts_proposals() && !self.is_sole_voter() {
            self.held_changes.push(proposal);
            return;
        }
        let MemberChangeProposal { id, change, answer } = proposal;
        let term = self.parts.raft.status().hard_state.term.0;
        match self.parts.raft.propose_conf_change(change) {
            Ok(()) => {
                self.pending_requests.insert(id, PendingRequest { answer, term, since: self.now });
            }
            // The caller may have gone away.
            Err(error) => drop(answer.send(Err(proposal_error(&error)))),
        }
    }

    pub(super) fn propose(&mut self, proposal: Proposal) {
        let Proposal { request, encoded, mut answer } = proposal;
        let id = request.header.as_ref().map_or(request.id, |header| header.id);
        let term = self.parts.raft.status().hard_state.term.0;
        let is_refused = self.backlog_refuses(&request) && !self.catch_up.is_pending();
        if let Some(answer) = answer.take_if(|_| is_refused) {
            // The caller may have gone away.
            let _ = answer.send(Err(Error::TooManyRequests));
            return;
        }
        // A request of the leader itself must never be held: it could reach the next leader.
        let is_too_early = answer.is_some() && self.must_callers_wait();
        if is_too_early || (!self.accepts_proposals() && !self.is_sole_voter()) {
            self.hold(Proposal { request, encoded, answer });
            return;
        }
        // An entry in an older format is decoded from the log, as on other members.
        let request = Some(request).filter(|request| !version_compat::has_v2_form(request));
        let payload = Payload { encoded, request };
        match self.parts.raft.propose(payload) {
            Ok(()) => {
                if let Some(answer) = answer {
                    self.pending_requests
                        .insert(id, PendingRequest { answer, term, since: self.now });
                }
            }
            Err(failure) => {
                tracing::warn!(error = %failure, "raft proposal dropped");
                match answer {
                    // The caller counts the failure, also if it has gone away.
                    Some(answer) => drop(answer.send(Err(proposal_error(&failure)))),
                    None => self.context.metrics.proposals_failed.inc(),
                }
            }
        }
    }

    fn must_callers_wait(&mut self) -> bool {
        self.catch_up.is_pending() || self.backlog_delays_callers()
    }

    /// Frees the memory of the requests for which nobody waits any more.
    pub(super) fn drop_abandoned_requests(&mut self) {
        self.held_proposals.retain(|held| !held.is_abandoned());
        self.pending_requests.retain(|_, pending| !pending.answer.is_closed());
    }

    /// Returns whether there is a leader that accepts proposals, as far as this member knows. A
    /// leader that is transferring its leadership drops them.
    pub(super) fn accepts_proposals(&self) -> bool {
        let status = self.parts.raft.status();
        status.soft_state.leader.is_some() && status.transferee.is_none()
    }

    /// Keeps a request until there is a leader, and this member has caught up and has room.
    fn hold(&mut self, proposal: Proposal) {
        if self.held_proposals.len() >= HELD_LIMIT {
            self.held_proposals
                .retain(|held| held.answer.as_ref().is_some_and(|answer| !answer.is_closed()));
        }
        if self.held_proposals.len() < HELD_LIMIT {
            self.held_proposals.push(proposal);
        } else if let Some(answer) = proposal.answer {
            let _ = answer.send(Err(Error::TooManyRequests));
        }
    }

    /// Fails the held requests of callers. They were never proposed, so they have no effect.
    pub(super) fn refuse_held(&mut self) {
        let proposals = self.held_proposals.extract_if(.., |held| held.answer.is_some());
        let changes = self.held_changes.drain(..).map(|change| change.answer);
        for answer in proposals.filter_map(|held| held.answer).chain(changes) {
            let _ = answer.send(Err(Error::NoLeader));
        }
    }

    /// Proposes the held requests if there is a leader that accepts them. Returns whether it has.
    pub(super) fn propose_held(&mut self) -> bool {
        let has_proposals = !self.held_proposals.is_empty() && !self.must_callers_wait();
        let has_forwarded = !self.held_forwarded.is_empty()
            && !self.backlog_delays_forwarded()
            && !self.awaits_successor();
        let nothing_held = !has_proposals && self.held_changes.is_empty() && !has_forwarded;
        if nothing_held || !self.accepts_proposals() {
            return false;
        }
        if has_forwarded {
            for message in self.held_forwarded.take(self.now) {
                // A refused message is lost, which raft allows for any message.
                let _ = self.parts.raft.step(message);
            }
        }
        for change in std::mem::take(&mut self.held_changes) {
            if !change.answer.is_closed() {
                self.propose_member_change(change);
            }
        }
        for proposal in std::mem::take(&mut self.held_proposals) {
            if !proposal.is_abandoned() {
                self.propose(proposal);
            }
        }
        true
    }

    /// Handles the first entry of a new leader. Requests of earlier terms that are not applied by
    /// now are lost, unless the previous leader has forwarded them.
    pub(super) fn new_term_begins(&mut self) {
        if !self.pending_requests.is_empty() {
            self.give_up_at = Some(self.now + LATE_ENTRY_GRACE);
        }
    }

    pub(super) fn give_up_if_due(&mut self) {
        if self.give_up_at.is_none_or(|at| self.now < at) {
            return;
        }
        self.give_up_at = None;
        let term = self.parts.state.applied().term;
        let old = self.pending_requests.iter().filter(|(_, pending)| pending.term < term);
        self.propose_marker(old.map(|(id, _)| (*id, Error::LeaderLost)).collect());
    }

    /// Finds out which pending requests were inside a snapshot that was just installed, and will
    /// therefore never be applied here. Others may still follow in the log.
    pub(super) fn give_up_after_snapshot(&mut self) {
        self.propose_marker(self.pending_requests.keys().map(|id| (*id, Error::Timeout)).collect());
    }

    /// Proposes a marker behind these requests. It also replaces an earlier one, which may be lost.
    fn propose_marker(&mut self, mut earlier: BTreeMap<u64, Error>) {
        earlier.extend(self.marker.take().into_iter().flat_map(|marker| marker.earlier));
        earlier.retain(|id, _| self.pending_requests.contains_key(id));
        if !earlier.is_empty() {
            self.marker = Some(Marker { id: self.propose_no_op(), earlier });
        }
    }

    /// Fails the requests that the marker has overtaken, if this is its id. Their results are
    /// unknown, as after a timeout.
    pub(super) fn check_marker(&mut self, applied_id: u64) {
        let Some(marker) = self.marker.take_if(|marker| marker.id == applied_id) else { return };
        for (id, error) in marker.earlier {
            if let Some(pending) = self.pending_requests.remove(&id) {
                let _ = pending.answer.send(Err(error));
            }
        }
    }

    /// Proposes an automatic compaction if one is due.
    pub(super) fn compact_if_due(&mut self) {
        let (now, leads) = (self.now, self.leads());
        let current = self.parts.state.views().reader.current_revision();
        let Some(revision) = self.parts.compactor.tick(now, current, leads) else { return };
        lifecycle_log::auto_compaction_started(self.parts.compactor.mode(), revision);
        self.auto_compaction = Some((revision, now));
        let compaction = CompactionRequest { revision, physical: false };
        self.propose_as_leader(InternalRaftRequest {
            compaction: Some(compaction),
            ..Default::default()
        });
    }

    /// Proposes a request that depends on the knowledge of the leader. It is dropped if this member
    /// is not the leader, because forwarding it could revoke a renewed lease (etcd #15247).
    pub(super) fn propose_as_leader(&mut self, request: InternalRaftRequest) {
        let status = self.parts.raft.status();
        if status.soft_state.role == StateRole::Leader && status.transferee.is_none() {
            self.propose_own(request);
        }
    }

    /// Proposes a request of this member, for whose result nobody waits. Returns its id.
    pub(super) fn propose_own(&mut self, request: InternalRaftRequest) -> u64 {
        let id = self.context.request_ids.next();
        let agreed = || self.parts.state.views().members.cluster_version();
        match Proposal::new(id, request, agreed) {
            Ok(proposal) => self.propose(proposal),
            Err(error) => tracing::debug!(%error, "did not propose a request of this member"),
        }
        id
    }

    /// Proposes a request without an effect. Returns its id.
    pub(crate) fn propose_no_op(&mut self) -> u64 {
        self.propose_own(no_op_request())
    }

    /// A follower that catches up may apply faster than it compacts, which is no reason to stop the
    /// writes of all. Neither is the size of a serving learner, also before its log lists it.
    pub(super) fn raise_no_space_alarm(&mut self) {
        let is_compacting = self.parts.state.views().reader.is_compacting_to(i64::MAX);
        let members = &self.parts.state.views().members;
        let is_listed = members.member(state::MemberId(self.context.member_id)).is_some();
        if !is_listed
            || self.context.is_serving_learner()
            || (!self.leads() && is_compacting.unwrap_or(false))
        {
            return;
        }
        lifecycle_log::quota_exceeded(self.parts.state.views().quota().limit());
        self.propose_own(InternalRaftRequest {
            alarm: Some(no_space_alarm_request(self.context.member_id)),
            ..Default::default()
        });
    }
}

/// Returns the error for the caller of a refused proposal.
fn proposal_error(failure: &StepError) -> Error {
    match failure {
        StepError::Dropped(DropReason::UncommittedLimit | DropReason::TooManyReads) => {
            Error::TooManyRequests
        }
        StepError::Dropped(DropReason::Removed) | StepError::Fatal(_) => Error::Stopped,
        _ => Error::NoLeader,
    }
}

/// Returns a request that every version of etcd rejects when it applies it, without an effect: the
/// revoke of lease 0, which cannot be granted.
///
/// etcd's robustness suite reads the log, and stops at most other kinds, such as alarms and ranges.
/// An empty transaction would make an old etcd that is over its quota raise the NOSPACE alarm.
pub fn no_op_request() -> InternalRaftRequest {
    InternalRaftRequest { lease_revoke: Some(LeaseRevokeRequest { id: 0 }), ..Default::default() }
}

/// Returns whether this is a [`no_op_request`], whose rejection is no failure.
pub(super) fn is_no_op(request: &InternalRaftRequest) -> bool {
    request.lease_revoke.is_some_and(|revoke| revoke.id == 0)
}

/// Returns the request that activates the NOSPACE alarm of a member.
pub(crate) fn no_space_alarm_request(member_id: u64) -> AlarmRequest {
    AlarmRequest {
        action: AlarmAction::Activate as i32,
        member_id,
        alarm: AlarmType::Nospace as i32,
    }
}
