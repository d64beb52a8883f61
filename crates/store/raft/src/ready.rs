//! The work that a node returns to its driver.

use crate::entry::Entry;
use crate::message::Message;
use crate::read_only::ReadState;
use crate::storage::Snapshot;
use crate::types::{EntryId, HardState, LogIndex, SoftState, Term};
use alloc::vec::Vec;

/// All work for the driver, filled in by [`crate::RawNode::ready`]. The driver reuses one value, so
/// that an idle node allocates nothing.
#[derive(Debug)]
pub struct Ready<P> {
    /// Set if the leader or the role has changed. Reads that are still unanswered at such a change
    /// are lost: request them again.
    pub soft_state: Option<SoftState>,
    /// Confirmed reads. Serve each one after its index is applied.
    pub read_states: Vec<ReadState<P>>,
    /// Messages to send at once, in parallel with the append: a leader need not wait for its own
    /// disk (thesis 10.2.1). Other messages are returned by [`crate::RawNode::on_append_done`].
    pub messages: Vec<Message<P>>,
    /// Data to write to storage, in order with all earlier appends.
    pub append: Option<StorageAppend<P>>,
    /// Entries to apply, in order with all earlier applies.
    ///
    /// If they contain a conf change, the append of the same `Ready` must be durable before the
    /// change is applied, since a crash must not undo a configuration. There is no append if the
    /// commit index was synced earlier.
    pub apply: Option<StorageApply<P>>,
}

impl<P> Default for Ready<P> {
    fn default() -> Self {
        Self {
            soft_state: None,
            read_states: Vec::new(),
            messages: Vec::new(),
            append: None,
            apply: None,
        }
    }
}

impl<P> Ready<P> {
    /// Returns whether there is no work.
    pub fn is_empty(&self) -> bool {
        self.soft_state.is_none()
            && self.read_states.is_empty()
            && self.messages.is_empty()
            && self.append.is_none()
            && self.apply.is_none()
    }

    pub(crate) fn clear(&mut self) {
        self.soft_state = None;
        self.read_states.clear();
        self.messages.clear();
        self.append = None;
        self.apply = None;
    }
}

/// Data to write to storage. Report its completion with [`crate::RawNode::on_append_done`].
///
/// Write hard state and entries atomically. If there is a snapshot, save and install it *before*
/// the entries, which follow it.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "the data must be written and the ticket reported"]
pub struct StorageAppend<P> {
    /// Set if it has changed.
    pub hard_state: Option<HardState>,
    /// Replaces the whole log and the state machine.
    pub snapshot: Option<Snapshot<P>>,
    /// Replace all stored entries from the first of these on.
    pub entries: Vec<Entry<P>>,
    /// Set if this and all earlier appends must be on disk before the ticket is reported. Otherwise
    /// only the commit index has changed, which can be recovered after a restart.
    pub must_sync: bool,
    pub ticket: AppendTicket,
}

/// Entries to apply to the state machine. Report their completion with
/// [`crate::RawNode::on_apply_done`].
#[derive(Debug, PartialEq, Eq)]
#[must_use = "the entries must be applied and the ticket reported"]
pub struct StorageApply<P> {
    /// Committed entries; never empty. They are stored, unless the driver has allowed others.
    pub entries: Vec<Entry<P>>,
    pub ticket: ApplyTicket,
}

/// Identifies an append in [`crate::RawNode::on_append_done`]. It cannot be copied, so each append
/// is reported once.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "an append that is never reported done blocks the node"]
pub struct AppendTicket(pub(crate) u64);

/// Identifies an apply in [`crate::RawNode::on_apply_done`]. It cannot be copied, so each apply is
/// reported once.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "an apply that is never reported done blocks the node"]
pub struct ApplyTicket(pub(crate) u64);

impl AppendTicket {
    /// Returns the number of the append. Appends are numbered from 1, without gaps.
    pub fn number(&self) -> u64 {
        self.0
    }
}

impl ApplyTicket {
    /// Returns the number of the apply. Applies are numbered from 1, without gaps.
    pub fn number(&self) -> u64 {
        self.0
    }
}

/// An append that was returned and is not yet reported done.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PendingAppend<P> {
    pub(crate) number: u64,
    /// The term at the time of the `Ready`. A completion from an earlier term does not make entries
    /// stable, see `Unstable::stable_to`.
    pub(crate) term: Term,
    pub(crate) responses: Vec<Message<P>>,
    pub(crate) stable: Option<EntryId>,
    pub(crate) snapshot: Option<EntryId>,
}

impl<P> PendingAppend<P> {
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the term at the time of the `Ready`.
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns the messages to send when the append is done. Messages to this node itself are its
    /// own vote and, as a leader, its own acknowledgement.
    pub fn responses(&self) -> &[Message<P>] {
        &self.responses
    }

    /// Returns the last entry that is stable when the append is done.
    pub fn stable(&self) -> Option<EntryId> {
        self.stable
    }

    /// Returns the snapshot that is installed when the append is done.
    pub fn snapshot(&self) -> Option<EntryId> {
        self.snapshot
    }
}

/// An apply that was returned and is not yet reported done.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PendingApply {
    pub(crate) number: u64,
    pub(crate) last: LogIndex,
    pub(crate) bytes: u64,
    pub(crate) payload_bytes: u64,
}
