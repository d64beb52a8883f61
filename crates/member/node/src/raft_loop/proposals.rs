//! The requests that wait for a leader, and those that wait for their entries.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use pintle_raft::ConfChange;

use super::RaftLoopOptions;
use super::held_forwarded::HeldForwarded;
use super::queue::{Proposal, ResponseSender};
use crate::Error;
use crate::wire::Payload;

/// Limit on requests that wait for a leader.
const HELD_LIMIT: usize = 5000;
/// Time after the first entry of a new leader in which a request of an earlier term may still reach
/// it, because the previous leader may have forwarded it.
const LATE_ENTRY_GRACE: Duration = Duration::from_millis(100);

/// A proposed request whose caller waits for the result.
pub(super) struct PendingRequest {
    pub(super) answer: ResponseSender,
    /// The term of the proposal.
    pub(super) term: u64,
    /// The time of the proposal.
    pub(super) since: Duration,
    /// Whether it has a fence, and this member will see its entry if that is committed.
    pub(super) may_repeat: bool,
}

/// A change of the members whose caller waits for the result.
pub(super) struct MemberChangeProposal {
    pub(super) id: u64,
    pub(super) change: ConfChange<Payload>,
    pub(super) answer: ResponseSender,
}

/// The requests without a result. Callers may have gone away, so sending an answer may fail.
pub(super) struct Proposals {
    pending: HashMap<u64, PendingRequest>,
    /// Requests that wait for a leader, for this member to catch up, or for its backlog.
    held: Vec<Proposal>,
    /// Changes of the members that wait for a leader.
    held_changes: Vec<MemberChangeProposal>,
    held_forwarded: HeldForwarded,
    /// The time from which requests of earlier terms are in doubt.
    give_up_at: Option<Duration>,
    /// The pending requests whose fate is unknown, each with its error in case it is lost.
    in_doubt: BTreeMap<u64, Error>,
    /// The id of a request without an effect, which follows those in doubt into the log.
    marker: Option<u64>,
}

impl Proposals {
    pub(super) fn new(options: &RaftLoopOptions) -> Self {
        Self {
            pending: HashMap::new(),
            held: Vec::new(),
            held_changes: Vec::new(),
            held_forwarded: HeldForwarded::new(options),
            give_up_at: None,
            in_doubt: BTreeMap::new(),
            marker: None,
        }
    }

    pub(super) fn add_pending(&mut self, id: u64, request: PendingRequest) {
        let replaced = self.pending.insert(id, request);
        assert!(replaced.is_none(), "each request has an id of its own");
    }

    /// Removes the request whose entry is being applied.
    pub(super) fn take_pending(&mut self, id: u64) -> Option<PendingRequest> {
        self.pending.remove(&id)
    }

    /// Returns the time of the oldest proposal for which a caller still waits.
    pub(super) fn oldest_awaited(&self) -> Option<Duration> {
        let awaited = self.pending.values().filter(|request| !request.answer.is_closed());
        awaited.map(|request| request.since).min()
    }

    /// Frees the memory of the requests for which nobody waits any more.
    pub(super) fn drop_abandoned(&mut self) {
        self.held.retain(|held| !held.is_abandoned());
        self.pending.retain(|_, pending| !pending.answer.is_closed());
    }

    /// Keeps a request until there is a leader, and this member has caught up and has room.
    pub(super) fn hold(&mut self, proposal: Proposal) {
        if self.held.len() >= HELD_LIMIT {
            self.held.retain(|held| held.answer.as_ref().is_some_and(|answer| !answer.is_closed()));
        }
        if self.held.len() < HELD_LIMIT {
            self.held.push(proposal);
        } else if let Some(answer) = proposal.answer {
            let _ = answer.send(Err(Error::TooManyRequests));
        }
    }

    pub(super) fn hold_change(&mut self, change: MemberChangeProposal) {
        self.held_changes.push(change);
    }

    pub(super) fn holds_requests(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn holds_changes(&self) -> bool {
        !self.held_changes.is_empty()
    }

    pub(super) fn take_held(&mut self) -> (Vec<MemberChangeProposal>, Vec<Proposal>) {
        (std::mem::take(&mut self.held_changes), std::mem::take(&mut self.held))
    }

    pub(super) fn forwarded(&mut self) -> &mut HeldForwarded {
        &mut self.held_forwarded
    }

    /// Fails the held requests of callers. They were never proposed, so they have no effect.
    pub(super) fn refuse_held(&mut self) {
        let proposals = self.held.extract_if(.., |held| held.answer.is_some());
        let changes = self.held_changes.drain(..).map(|change| change.answer);
        for answer in proposals.filter_map(|held| held.answer).chain(changes) {
            let _ = answer.send(Err(Error::NoLeader));
        }
    }

    /// Handles the first entry of a term. Requests of earlier terms that are not applied by now are
    /// lost. Only one without a fence may still arrive, if the previous leader has forwarded it.
    pub(super) fn on_new_term(&mut self, term: u64, now: Duration) {
        let lost = self.pending.extract_if(|_, it| it.may_repeat && it.term < term);
        // The callers start again in the order in which they are woken, and ids rise.
        for request in lost.collect::<BTreeMap<_, _>>().into_values() {
            let _ = request.answer.send(Err(Error::NotExecuted));
        }
        if !self.pending.is_empty() {
            self.give_up_at = Some(now + LATE_ENTRY_GRACE);
        }
    }

    /// Notes that the pending requests may be executed without this member's seeing their entries.
    pub(super) fn forbid_repetition(&mut self) {
        self.pending.values_mut().for_each(|pending| pending.may_repeat = false);
    }

    pub(super) fn give_up_at(&self) -> Option<Duration> {
        self.give_up_at
    }

    /// Returns true once, when the time for late entries is over.
    pub(super) fn end_grace(&mut self, now: Duration) -> bool {
        self.give_up_at.take_if(|at| *at <= now).is_some()
    }

    /// Puts the requests from before a term in doubt. Returns whether a new marker must follow
    /// them, since an earlier one may be lost.
    pub(super) fn doubt_before(&mut self, term: u64, error: &Error) -> bool {
        self.marker = None;
        self.in_doubt.retain(|id, _| self.pending.contains_key(id));
        for (id, _) in self.pending.iter().filter(|(_, pending)| pending.term < term) {
            self.in_doubt.entry(*id).or_insert_with(|| error.clone());
        }
        !self.in_doubt.is_empty()
    }

    pub(super) fn set_marker(&mut self, id: u64) {
        assert!(!self.in_doubt.is_empty(), "a marker follows requests that are in doubt");
        self.marker = Some(id);
    }

    /// Fails the requests that the marker has overtaken, if this is its id. Their results are
    /// unknown, as after a timeout.
    pub(super) fn check_marker(&mut self, applied_id: u64) {
        if self.marker.take_if(|id| *id == applied_id).is_none() {
            return;
        }
        for (id, error) in std::mem::take(&mut self.in_doubt) {
            if let Some(pending) = self.pending.remove(&id) {
                let _ = pending.answer.send(Err(error));
            }
        }
    }
}
