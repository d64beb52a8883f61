//! Detection of a leader whose log contradicts this node's committed log. That happens only if
//! members have lost durable state: their disks were wiped or rolled back.
//!
//! The guarantee: a node takes nothing from a leader that it has found to contradict it, and is
//! told to stop only if the rules of Raft were broken.
//!
//! A [`Contradiction`] alone proves nothing, since a deposed leader may lack committed entries and
//! messages may be late. So the node ignores the message and asks that leader for a read index,
//! without offering to confirm it. The leader answers only after a quorum has confirmed it, later
//! than the question. Then no later term had a leader when the question was asked, so it must have
//! every entry that was committed by then (paper 5.4.3), and its answer must cover them (thesis
//! 6.4). A deposed leader never answers, and ignoring it costs nothing: it cannot commit, and steps
//! down at its next quorum check.
//!
//! etcd-io/raft answers without a quorum if there is one voter. That matters in two cases:
//!
//! - A restarted voter may answer with an old commit index. It does so in a new term, and the index
//!   is compared only within the term of the last committed entry.
//! - A leader that has removed itself still answers. The driver must drop messages of removed
//!   members; the question waits until the committed entries are applied, so that it knows them.

use crate::entry::{Entry, EntryBody, Payload};
use crate::log::RaftLog;
use crate::message::{Body, Message};
use crate::raw_node::RawNode;
use crate::storage::Storage;
use crate::types::{EntryId, LogIndex, NodeId, Term};
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;

/// A fact about a leader that cannot hold for a leader with all committed entries of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contradiction {
    /// Its term is lower than that of the last committed entry.
    LeaderTerm,
    /// One of its entries cannot be in one log with a committed one: an index has one term, and
    /// terms never decrease along a log.
    EntryTerm { ours: EntryId, theirs: EntryId },
    /// It has other data in an entry with this index and term.
    EntryData(EntryId),
    /// It leads the term of the last committed entry, and has this lower commit index.
    CommitIndex(LogIndex),
    /// Its snapshot differs from this node's state machine at this revision. Only the driver can
    /// find that, see [`HistoryCheck::suspect`].
    SnapshotData { snapshot: EntryId, revision: i64 },
}

/// A leader that contradicts this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnotherHistory {
    pub leader: NodeId,
    /// The term of the leader.
    pub term: Term,
    /// The last committed entry of this node.
    pub committed: EntryId,
    pub contradiction: Contradiction,
}

impl AnotherHistory {
    /// Returns whether the contradiction may be due to a late message of the current leader.
    pub fn may_be_late(&self) -> bool {
        matches!(self.contradiction, Contradiction::CommitIndex(_))
    }
}

impl fmt::Display for AnotherHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { leader, term, committed: EntryId { term: committed_term, index }, .. } = self;
        write!(f, "this member has committed index {index} of term {committed_term}, but ")?;
        write!(f, "leader {:x} of term {term} ", leader.get())?;
        match self.contradiction {
            Contradiction::LeaderTerm => f.write_str("is of an earlier term"),
            Contradiction::EntryTerm { ours, theirs } => write!(
                f,
                "has term {} at index {}, and this member term {} at index {}",
                theirs.term, theirs.index, ours.term, ours.index
            ),
            Contradiction::EntryData(id) => {
                write!(f, "has another request at index {} of term {}", id.index, id.term)
            }
            Contradiction::CommitIndex(index) => write!(f, "has committed only index {index}"),
            Contradiction::SnapshotData { snapshot, revision } => write!(
                f,
                "has sent a snapshot of index {} and term {} whose data differs at revision \
                 {revision}",
                snapshot.index, snapshot.term
            ),
        }
    }
}

/// The result of [`HistoryCheck::inspect`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Verdict {
    /// Pass the message to [`RawNode::step`].
    Accept,
    /// Drop the message, and send [`HistoryCheck::question`].
    Ignore,
    /// A quorum follows a leader with another history. Stop the node and keep its storage.
    Stop(AnotherHistory),
}

/// A filter for the messages of one node, which the driver calls before [`RawNode::step`].
#[derive(Clone, Debug, Default)]
pub struct HistoryCheck<P> {
    suspicion: Option<AnotherHistory>,
    /// The context of the question about this suspicion, once it was asked.
    context: Option<P>,
}

impl<P: Payload + PartialEq> HistoryCheck<P> {
    /// Compares a message of another member with the node's log.
    pub fn inspect<S: Storage<P>>(
        &mut self,
        node: &RawNode<P, S>,
        message: &Message<P>,
    ) -> Verdict {
        let is_sender = |it: &AnotherHistory| (it.leader, it.term) == (message.from, message.term);
        let suspicion = self.suspicion.filter(is_sender);
        if let (Some(suspicion), Body::ReadIndexResp { index, context, heartbeat_commit: None }) =
            (suspicion, &message.body)
            && self.context.as_ref() == Some(context)
        {
            return self.on_answer(suspicion, *index);
        }
        let is_like_heartbeat =
            matches!(message.body, Body::ReadIndexResp { heartbeat_commit: Some(_), .. });
        if !message.body.is_from_leader() && !is_like_heartbeat {
            return Verdict::Accept;
        }
        // Heartbeats too: without responses the leader steps down, unless a quorum shares its log.
        if suspicion.is_some_and(|it| !it.may_be_late()) {
            return Verdict::Ignore;
        }
        match find_contradiction(node.log(), message).filter(|_| message.is_well_formed()) {
            None => return Verdict::Accept,
            // The answer to the earlier question is still awaited.
            Some(Contradiction::CommitIndex(_)) if suspicion.is_some() => {}
            Some(contradiction) => self.suspect(node, message, contradiction),
        }
        Verdict::Ignore
    }

    /// Records a contradiction in a message of a leader.
    pub fn suspect<S: Storage<P>>(
        &mut self,
        node: &RawNode<P, S>,
        message: &Message<P>,
        contradiction: Contradiction,
    ) {
        let (leader, term) = (message.from, message.term);
        let committed = entry_id(node.log(), node.log().committed());
        self.suspicion =
            committed.map(|committed| AnotherHistory { leader, term, committed, contradiction });
        self.context = None;
    }

    /// Returns the last contradiction that was found, until its leader has answered.
    pub fn suspicion(&self) -> Option<&AnotherHistory> {
        self.suspicion.as_ref()
    }

    /// Returns the request for a read index that settles the suspicion. `new_context` must return a
    /// context that no member has used. Each question causes heartbeats, so send one per tick at
    /// most.
    pub fn question<S: Storage<P>>(
        &mut self,
        node: &RawNode<P, S>,
        new_context: impl FnOnce() -> P,
    ) -> Option<Message<P>> {
        let status = node.status();
        let suspicion = self.suspicion.filter(|it| it.committed.index <= status.applied)?;
        let context = self.context.get_or_insert_with(new_context).clone();
        // The quorum must consist of other members.
        let body = Body::ReadIndex { context, sender_confirms: false };
        Some(Message { from: status.id, to: suspicion.leader, term: Term::ZERO, body })
    }

    fn on_answer(&mut self, suspicion: AnotherHistory, index: LogIndex) -> Verdict {
        (self.suspicion, self.context) = (None, None);
        if suspicion.may_be_late() && index >= suspicion.committed.index {
            return Verdict::Accept;
        }
        Verdict::Stop(suspicion)
    }
}

/// Compares a message of a leader with the log. Errors of the storage are left to the node.
fn find_contradiction<P: Payload + PartialEq, S: Storage<P>>(
    log: &RaftLog<P, S>,
    message: &Message<P>,
) -> Option<Contradiction> {
    let committed = entry_id(log, log.committed())?;
    if message.term < committed.term {
        return Some(Contradiction::LeaderTerm);
    }
    let (first, entries, commit) = match &message.body {
        Body::Append { prev, entries, commit } => (*prev, &entries[..], *commit),
        Body::Snapshot { snapshot } => (snapshot.meta.id, &[][..], snapshot.meta.id.index),
        _ => return None,
    };
    // Later entries say nothing new, as their terms do not decrease.
    let last = log.last_index();
    let overlap = &entries[..entries.partition_point(|entry| entry.id.index <= last)];
    let mut ids = core::iter::once(first).chain(overlap.iter().map(|entry| entry.id));
    // Raft would answer with its commit index, of which this leader may have other entries or none.
    let is_behind = message.term == committed.term && first.index.max(commit) < committed.index;
    ids.find_map(|theirs| compare_terms(log, theirs))
        .or_else(|| compare_data(log, overlap))
        .or(is_behind.then_some(Contradiction::CommitIndex(commit)))
}

/// Compares an entry of a leader with the nearest committed entry whose term is known.
fn compare_terms<P: Payload, S: Storage<P>>(
    log: &RaftLog<P, S>,
    theirs: EntryId,
) -> Option<Contradiction> {
    let ours = entry_id(log, theirs.index.max(log.first_index().prev()).min(log.committed()))?;
    let fits = match theirs.index.cmp(&ours.index) {
        Ordering::Less => theirs.term <= ours.term,
        Ordering::Equal => theirs.term == ours.term,
        Ordering::Greater => theirs.term >= ours.term,
    };
    // etcd before 3.6 sends term zero for an index that is not in its log.
    (!fits && theirs.term != Term::ZERO).then_some(Contradiction::EntryTerm { ours, theirs })
}

/// Compares the proposals in entries with the same index and term, committed or not: raft would
/// keep its own, and acknowledge the leader's.
///
/// Conf changes are not compared. Each initial member creates the first ones for itself.
fn compare_data<P: Payload + PartialEq, S: Storage<P>>(
    log: &RaftLog<P, S>,
    theirs: &[Entry<P>],
) -> Option<Contradiction> {
    let theirs = &theirs[theirs.partition_point(|entry| entry.id.index < log.first_index())..];
    let (first, last) = (theirs.first()?.id.index, theirs.last()?.id.index);
    let mut ours = Vec::new();
    log.entries(first, last.min(log.last_index()).next(), u64::MAX, &mut ours).ok()?;
    let differs = |(ours, theirs): &(&Entry<P>, &Entry<P>)| {
        ours.id == theirs.id && proposal(ours) != proposal(theirs)
    };
    ours.iter().zip(theirs).find(differs).map(|(ours, _)| Contradiction::EntryData(ours.id))
}

/// Returns the data of a proposal. An empty one is the same as an empty entry on the wire.
fn proposal<P: Payload>(entry: &Entry<P>) -> Option<&P> {
    match &entry.body {
        EntryBody::Normal(payload) if payload.size() > 0 => Some(payload),
        _ => None,
    }
}

fn entry_id<P: Payload, S: Storage<P>>(log: &RaftLog<P, S>, index: LogIndex) -> Option<EntryId> {
    Some(EntryId { term: log.term(index).ok()??, index })
}
