//! Proposes requests of callers and of the member itself.

use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, InternalRaftRequest, LeaseRevokeRequest,
};
use pintle_raft::{DropReason, StateRole, StepError};

use super::RaftLoop;
use super::fence::Route;
use super::proposals::{MemberChangeProposal, PendingRequest};
use crate::observability::lifecycle_log;
use crate::raft_loop::queue::{Command, Proposal};
use crate::wire::{Payload, version_compat};
use crate::{Error, Fatal};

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
            Command::SnapshotWritten(Ok(written)) => self.on_snapshot_written(written)?,
            Command::SnapshotWritten(Err(error)) => {
                self.parts.snapshots.retry_if_disk_full(error, self.now)?;
            }
            Command::LogRead(read) => self.on_log_read(*read)?,
            Command::Applied(result) => self.on_long_apply_done(*result)?,
            Command::Call(call) => call(self),
        }
        Ok(())
    }

    fn propose_member_change(&mut self, proposal: MemberChangeProposal) {
        if !self.accepts_proposals() && !self.is_sole_voter() {
            self.proposals.hold_change(proposal);
            return;
        }
        let MemberChangeProposal { id, change, answer } = proposal;
        let term = self.parts.raft.status().hard_state.term.0;
        match self.parts.raft.propose_conf_change(change) {
            Ok(()) => {
                let pending = PendingRequest { answer, term, since: self.now, may_repeat: false };
                self.proposals.add_pending(id, pending);
            }
            // The caller may have gone away.
            Err(error) => drop(answer.send(Err(proposal_error(&error)))),
        }
    }

    pub(super) fn propose(&mut self, proposal: Proposal) {
        let Proposal { request, encoded, mut answer, is_repeatable } = proposal;
        let id = request.header.as_ref().map_or(request.id, |header| header.id);
        let term = self.parts.raft.status().hard_state.term.0;
        let is_refused = self.backlog_refuses(&request) && !self.catch_up.is_pending();
        if let Some(answer) = answer.take_if(|_| is_refused) {
            // The caller may have gone away.
            let _ = answer.send(Err(Error::TooManyRequests));
            return;
        }
        let route = if is_repeatable { self.route_to_leader() } else { Route::Unfenced };
        // A request of the leader itself must never be held: it could reach the next leader.
        let is_too_early =
            route == Route::Undecided || (answer.is_some() && self.must_callers_wait());
        if is_too_early || (!self.accepts_proposals() && !self.is_sole_voter()) {
            self.proposals.hold(Proposal { request, encoded, answer, is_repeatable });
            return;
        }
        // An entry in an older format is decoded from the log, as on other members.
        let request = Some(request).filter(|request| !version_compat::has_v2_form(request));
        let (payload, may_repeat) = (Payload { encoded, request }, route == Route::Fenced);
        let proposed = match may_repeat {
            true => self.parts.raft.propose_fenced(payload),
            false => self.parts.raft.propose(payload),
        };
        debug_assert_eq!(
            self.parts.raft.status().hard_state.term.0,
            term,
            "a request is pending with the term of its fence"
        );
        match proposed {
            Ok(()) => {
                if let Some(answer) = answer {
                    let pending = PendingRequest { answer, term, since: self.now, may_repeat };
                    self.proposals.add_pending(id, pending);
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

    /// Returns whether there is a leader that accepts proposals, as far as this member knows. A
    /// leader that is transferring its leadership drops them.
    pub(super) fn accepts_proposals(&self) -> bool {
        let status = self.parts.raft.status();
        status.soft_state.leader.is_some() && status.transferee.is_none()
    }

    /// Proposes the held requests if there is a leader that accepts them. Returns whether it may
    /// have proposed any.
    pub(super) fn propose_held(&mut self) -> bool {
        let has_proposals = self.proposals.holds_requests() && !self.must_callers_wait();
        let has_forwarded = !self.proposals.forwarded().is_empty()
            && !self.backlog_delays_forwarded()
            && !self.awaits_successor();
        let nothing_held = !has_proposals && !self.proposals.holds_changes() && !has_forwarded;
        if nothing_held || !self.accepts_proposals() {
            return false;
        }
        if has_forwarded {
            for (time_left, message) in self.proposals.forwarded().take(self.now) {
                if self.is_early_publication(&message) {
                    self.proposals.forwarded().push(self.now, time_left, message);
                } else {
                    // A refused message is lost, which raft allows for any message.
                    let _ = self.parts.raft.step(message);
                }
            }
        }
        let (changes, proposals) = self.proposals.take_held();
        for change in changes {
            if !change.answer.is_closed() {
                self.propose_member_change(change);
            }
        }
        for proposal in proposals {
            if !proposal.is_abandoned() {
                self.propose(proposal);
            }
        }
        true
    }

    pub(super) fn give_up_if_due(&mut self) {
        if self.proposals.end_grace(self.now) {
            self.propose_marker(self.parts.state.applied().term, &Error::LeaderLost);
        }
    }

    /// Finds out which pending requests were inside a snapshot that was just installed, and will
    /// therefore never be applied here. Others may still follow in the log.
    pub(super) fn give_up_after_snapshot(&mut self) {
        self.proposals.forbid_repetition();
        self.propose_marker(u64::MAX, &Error::Timeout);
    }

    /// Proposes a marker behind the requests from before a term.
    fn propose_marker(&mut self, term: u64, error: &Error) {
        if self.proposals.doubt_before(term, error) {
            let id = self.propose_no_op();
            self.proposals.set_marker(id);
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
    /// Returns the id of the request if it was proposed.
    pub(super) fn propose_as_leader(&mut self, request: InternalRaftRequest) -> Option<u64> {
        let status = self.parts.raft.status();
        let leads = status.soft_state.role == StateRole::Leader && status.transferee.is_none();
        leads.then(|| self.propose_own(request))
    }

    /// Proposes a request of this member, for whose result nobody waits. Returns its id.
    pub(super) fn propose_own(&mut self, request: InternalRaftRequest) -> u64 {
        let id = self.context.request_ids.next();
        let agreed = || self.parts.state.views().members.cluster_version();
        match Proposal::new(id, &mut request.into(), agreed) {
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
    /// writes of all. Neither is the size of a learner, also before its log lists it.
    pub(super) fn raise_no_space_alarm(&mut self) {
        let is_compacting = self.parts.state.views().reader.is_compacting_to(i64::MAX);
        let members = &self.parts.state.views().members;
        let own = members.member(pintle_state::MemberId(self.context.member_id));
        if own.is_none_or(|own| own.is_learner) || (!self.leads() && is_compacting.unwrap_or(false))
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
