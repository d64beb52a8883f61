//! The input queue of the raft loop: proposals, events of other members, reads and commands.

use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use pintle_env::Unpoisoned as _;
use pintle_proto::etcdserverpb::InternalRaftRequest;
use pintle_raft::{ConfChange, Message, NodeId};
use pintle_state::Version;
use tokio::sync::oneshot;

use crate::raft_loop::{AppliedRequest, LogRead, RaftLoop, ReceivedSnapshot};
use crate::storage::snapshot::WrittenSnapshot;
use crate::wire::{Payload, version_compat};
use crate::{Error, Fatal};

/// The sender for the result of a request.
pub(crate) type ResponseSender = oneshot::Sender<Result<AppliedRequest, Error>>;

/// A request to be replicated. It keeps the decoded form, so that the proposing member need not
/// decode the log entry.
#[derive(Debug)]
pub(crate) struct Proposal {
    pub(crate) request: Arc<InternalRaftRequest>,
    pub(crate) encoded: Bytes,
    pub(crate) answer: Option<ResponseSender>,
    /// Whether the caller repeats the request after [`Error::NotExecuted`].
    pub(crate) is_repeatable: bool,
}

impl Proposal {
    /// Sets the id in the header of a request, which may already name its user, and encodes it for
    /// the cluster version that `agreed` returns. The caller sets `answer` to receive the result.
    pub(crate) fn new(
        id: u64,
        shared: &mut Arc<InternalRaftRequest>,
        agreed: impl FnOnce() -> Option<Version>,
    ) -> Result<Self, Error> {
        let request = Arc::make_mut(shared);
        request.header.get_or_insert_default().id = id;
        if let Some(v2) = &mut request.v2 {
            // The log has it without the header.
            v2.id = Some(id);
        }
        let encoded = version_compat::encode(request, agreed)?;
        Ok(Self { request: Arc::clone(shared), encoded, answer: None, is_repeatable: false })
    }

    /// Returns whether the caller has given up. The request must then not be proposed any more.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.answer.as_ref().is_some_and(ResponseSender::is_closed)
    }
}

/// A message of another member, or an event of the connection to it.
#[derive(Debug)]
pub(crate) enum PeerEvent {
    Message(Message<Payload>),
    /// A message to the member was probably lost.
    Unreachable(NodeId),
    /// Sending a snapshot to the member has ended; `true` if it has arrived.
    SnapshotSent(NodeId, bool),
    /// A connection from the member has broken.
    Disconnected(NodeId),
    /// A connection from the member was given up for its silence.
    Silent(NodeId),
    /// The member has connected, for the first time or again.
    Connected(NodeId),
}

/// A linearizable read. Answered when the state has everything acknowledged before the request.
pub(crate) type Read = oneshot::Sender<Result<(), Error>>;

/// A command to the raft loop.
pub(crate) enum Command {
    /// Proposes a change of the members. Answered when it is applied.
    Change { id: u64, change: ConfChange<Payload>, answer: ResponseSender },
    /// Transfers the leadership to a member.
    Transfer(NodeId),
    /// Replaces the state by a received snapshot.
    Install(Box<ReceivedSnapshot>),
    /// Reports the end of a sync that a step has requested.
    Synced { number: u64, outcome: Result<(), pintle_wal::Error> },
    /// Reports that the file of a snapshot is written, or has failed.
    SnapshotWritten(Result<WrittenSnapshot, Fatal>),
    /// Reports old entries for another member.
    LogRead(Box<LogRead>),
    /// Reports that another thread has applied a request.
    Applied(Box<pintle_state::LongApplyResult>),
    /// Calls a function with the raft loop.
    Call(Box<dyn FnOnce(&mut RaftLoop) + Send>),
}

/// The queued input of one step.
#[derive(Default)]
pub(crate) struct Input {
    pub(crate) proposals: Vec<Proposal>,
    pub(crate) peer_events: Vec<PeerEvent>,
    pub(crate) reads: Vec<Read>,
    pub(crate) commands: Vec<Command>,
}

impl Input {
    fn len(&self) -> usize {
        self.proposals.len() + self.peer_events.len() + self.reads.len() + self.commands.len()
    }

    pub(crate) fn clear(&mut self) {
        self.proposals.clear();
        self.peer_events.clear();
        self.reads.clear();
        self.commands.clear();
    }
}

/// The input queue: many threads add to it, and a step takes everything.
#[derive(Default)]
pub(crate) struct Queue {
    input: Mutex<Input>,
    len: AtomicUsize,
}

impl Queue {
    /// Adds a proposal. Returns false if `limit` of them are queued.
    pub(crate) fn push_proposal(&self, proposal: Proposal, limit: usize) -> bool {
        let mut input = self.input();
        let has_room = input.proposals.len() < limit;
        if has_room {
            input.proposals.push(proposal);
            self.update_len(input);
        }
        has_room
    }

    /// Adds an event of another member. Returns false if `limit` of them are queued.
    pub(crate) fn push_peer_event(&self, event: PeerEvent, limit: usize) -> bool {
        let mut input = self.input();
        let has_room = input.peer_events.len() < limit;
        if has_room {
            input.peer_events.push(event);
            self.update_len(input);
        }
        has_room
    }

    /// Adds a read. Returns false if `limit` of them are queued.
    pub(crate) fn push_read(&self, read: Read, limit: usize) -> bool {
        let mut input = self.input();
        let has_room = input.reads.len() < limit;
        if has_room {
            input.reads.push(read);
            self.update_len(input);
        }
        has_room
    }

    /// Adds a command. There is no limit: commands are rare, and most callers wait for them.
    pub(crate) fn push_command(&self, command: Command) {
        let mut input = self.input();
        input.commands.push(command);
        self.update_len(input);
    }

    fn input(&self) -> MutexGuard<'_, Input> {
        self.input.lock().unpoisoned()
    }

    fn update_len(&self, input: MutexGuard<'_, Input>) {
        self.len.store(input.len(), Ordering::Release);
        drop(input);
        // A thread that adds input and then finds the raft loop locked relies on the holder of the
        // lock, which checks the length after it has unlocked. With a fence on both sides, one of
        // the two sees what the other has done.
        fence(Ordering::SeqCst);
    }

    /// Swaps the queued input with empty lists, whose memory is reused.
    pub(crate) fn take(&self, into: &mut Input) {
        debug_assert_eq!(into.len(), 0);
        let mut input = self.input();
        std::mem::swap(&mut *input, into);
        self.len.store(0, Ordering::Release);
    }

    /// Returns the length of the queue, read without the lock.
    pub(crate) fn len(&self) -> usize {
        fence(Ordering::SeqCst);
        self.len.load(Ordering::Acquire)
    }
}
