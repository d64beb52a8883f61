//! The interface to the transport between members.
//!
//! Crate `peer` implements it with etcd's protocol; the simulation has its own.

pub(crate) mod append_stats;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use pintle_env::Unpoisoned as _;
use pintle_proto::etcdserverpb::Member;
use pintle_proto::raftpb;
use tokio::sync::Notify;

use crate::{AppendStats, DbSnapshot, HashKv, PeerReport, Question, SnapshotMessage};

/// A pending response of another member. It may be dropped at any time.
pub type PeerResponse<T> = Pin<Box<dyn Future<Output = Result<T, PeerError>> + Send>>;

/// Id and URLs of another member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The id of the member.
    pub id: u64,
    /// Its peer URLs, as they were configured.
    pub urls: Vec<String>,
    /// Whether it is a learner, for which no commit waits.
    pub is_learner: bool,
}

impl From<pintle_state::Member> for Peer {
    fn from(member: pintle_state::Member) -> Self {
        Self { id: member.id.0, urls: member.peer_urls, is_learner: member.is_learner }
    }
}

/// An error of a request to another member.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The lease or member does not exist.
    #[error("not found")]
    NotFound,
    /// The member has refused the request, with this text.
    #[error("{0}")]
    Refused(String),
    /// The request has timed out.
    #[error("request timed out")]
    Timeout,
    /// The member could not be reached, or its response was malformed.
    #[error("{0}")]
    Unreachable(String),
}

/// The hash of another member's keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerHash {
    /// The hash at the requested revision.
    pub hash: HashKv,
    /// The newest revision of the member.
    pub current_revision: i64,
}

/// The versions that another member reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerVersion {
    /// The version of the server, as `3.7.1`. Members with the v2 API report a lower one.
    pub server: String,
    /// The cluster version, as `3.7.0`, or `not_decided`.
    pub cluster: String,
    /// Whether the member serves the v2 API; `None` for members of etcd, which do not report it.
    pub v2_enabled: Option<bool>,
}

/// The health of another member that has served a linearizable read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerHealth {
    /// Whether it reports a slow or stalled disk, which members of etcd never do.
    pub has_slow_disk: bool,
}

/// The stream that another member has requested from this one, by the program that reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutgoingStream {
    /// pintle, which checks the term of a proposal.
    ToPintle,
    /// etcd, which checks it too.
    ToEtcd,
    /// pintle 0.1.0, which appends a proposal in any term.
    WithoutFence,
    /// There has been no lasting stream for this long, and there is none now. Messages are posted.
    MissingFor(Duration),
}

impl OutgoingStream {
    /// Returns whether a message may be sent while this is the stream to its receiver.
    pub fn may_carry(self, message: &raftpb::Message) -> bool {
        !has_fence(message) || matches!(self, Self::ToPintle | Self::ToEtcd)
    }
}

/// Returns whether a message is a proposal that may be appended in one term only.
pub fn has_fence(message: &raftpb::Message) -> bool {
    message.term() != 0 && message.r#type() == raftpb::MessageType::MsgProp
}

/// Sends messages and requests to the other members. Only `stop` may block.
///
/// Messages may be lost, duplicated and reordered, as raft allows. Only a `MsgProp` must never
/// arrive twice, because its entries would be applied twice. The transport reports losses with
/// [`PeerEvents::report_unreachable`](crate::PeerEvents::report_unreachable).
pub trait PeerTransport: Send + Sync + 'static {
    /// Replaces the list of other members: connects to new ones, and disconnects from those that
    /// are missing.
    fn set_peers(&self, peers: Vec<Peer>);

    /// Sends messages, in order for each member, and leaves the list empty. Messages to unknown
    /// members are dropped, and so are those that [`OutgoingStream::may_carry`] forbids.
    fn send(&self, messages: &mut Vec<raftpb::Message>);

    /// Sends a `MsgSnap`, followed by its db file. It must not be encoded on the calling thread.
    /// The transport reports the outcome with
    /// [`PeerEvents::report_snapshot`](crate::PeerEvents::report_snapshot), exactly once.
    fn send_snapshot(&self, message: SnapshotMessage, db: DbSnapshot);

    /// Returns for how long a member has been connected without interruption, or `None` if it is
    /// not connected.
    fn active_for(&self, id: u64) -> Option<Duration>;

    /// Returns whether the streams from a member have missed a heartbeat. This hints at a cut link
    /// some seconds before they end. By default none has.
    fn has_missed_heartbeat(&self, _id: u64) -> bool {
        false
    }

    /// Returns the stream to a member. By default there is one, without a fence.
    fn stream_to(&self, _id: u64) -> OutgoingStream {
        OutgoingStream::WithoutFence
    }

    /// Returns whether a member has connected to a peer URL of this one.
    fn is_reached_by(&self, id: u64) -> bool {
        !matches!(self.stream_to(id), OutgoingStream::MissingFor(_))
    }

    /// Returns whether the process at the URLs of a member refuses this one, for example as one of
    /// another cluster. By default none does.
    fn is_rejected_by(&self, _id: u64) -> bool {
        false
    }

    /// Returns whether the last connection from a member was one of etcd. By default none is.
    fn runs_etcd(&self, _id: u64) -> bool {
        false
    }

    /// Requests a member to renew a lease. Returns the renewed TTL in seconds.
    fn renew_lease(&self, member: u64, lease: i64) -> PeerResponse<i64>;

    /// Requests the remaining TTL of a lease, and its keys if `keys` is set, from a member.
    fn lease_time_to_live(
        &self,
        member: u64,
        lease: i64,
        keys: bool,
    ) -> PeerResponse<LeaseTimeToLive>;

    /// Requests a member to promote a learner, with the permissions of the user whose token it is.
    /// Returns all members after the promotion.
    fn promote(&self, member: u64, learner: u64, token: Option<Bytes>)
    -> PeerResponse<Vec<Member>>;

    /// Requests the hash of a member's keys at a revision; 0 means its newest. Compacted and future
    /// revisions fail with [`PeerError::Refused`] and etcd's text.
    fn hash_kv(&self, member: u64, revision: i64) -> PeerResponse<PeerHash>;

    /// Returns the number of appends that were exchanged with other members. Nothing is counted by
    /// default.
    fn append_stats(&self) -> AppendStats {
        AppendStats::default()
    }

    /// Requests the versions of a member.
    fn version(&self, member: u64) -> PeerResponse<PeerVersion>;

    /// Requests a member to make a linearizable read. The response needs no thread of the
    /// transport, which may be waiting for the disk. By default the request fails.
    fn probe_read(&self, _member: u64) -> PeerResponse<PeerHealth> {
        Box::pin(std::future::ready(Err(PeerError::NotFound)))
    }

    /// Requests a TCP handshake from the machine of a member. Fails if there is no answer within
    /// `wait`, or within four round trips if they take longer. By default it succeeds.
    fn probe_machine(&self, _member: u64, _wait: Duration) -> PeerResponse<()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Requests the report of a member. By default the request fails.
    fn report(&self, _member: u64) -> PeerResponse<PeerReport> {
        Box::pin(std::future::ready(Err(PeerError::NotFound)))
    }

    /// Requests the member list of a member. By default the request fails.
    fn members(&self, _member: u64) -> PeerResponse<Vec<Member>> {
        Box::pin(std::future::ready(Err(PeerError::NotFound)))
    }

    /// Requests the status of a member. One of etcd fails with [`PeerError::NotFound`],
    /// as all do by default.
    fn status(&self, _member: u64) -> PeerResponse<crate::rejoin::PeerStatus> {
        Box::pin(std::future::ready(Err(PeerError::NotFound)))
    }

    /// Ends the threads of the transport and drops its [`Node`](crate::Node), as the two would keep
    /// each other alive. Called when the member stops; the transport may have stopped before.
    fn stop(&self) {}
}

/// The transport of this member. It is empty until [`Running::connect`](crate::Running::connect) is
/// called; a single member works without it.
#[derive(Default)]
pub(crate) struct PeersHandle {
    peers: OnceLock<Arc<dyn PeerTransport>>,
    /// Members whose version could not be fetched the last time.
    without_version: Mutex<HashSet<u64>>,
    /// The `--max-learners` that members have last told.
    learner_limits: Mutex<BTreeMap<u64, usize>>,
    /// The questions of the supervisor that have not been asked yet.
    questions: Mutex<BTreeSet<Question>>,
    has_questions: Notify,
}

impl PeersHandle {
    pub(crate) fn get(&self) -> Option<&Arc<dyn PeerTransport>> {
        self.peers.get()
    }

    /// Records whether the version of a member could be fetched. Returns whether that has changed,
    /// so that a member that is down is logged once.
    pub(crate) fn record_version_result(&self, member: u64, is_known: bool) -> bool {
        let mut without = self.without_version.lock().unpoisoned();
        if is_known { without.remove(&member) } else { without.insert(member) }
    }

    pub(crate) fn learner_limits(&self) -> MutexGuard<'_, BTreeMap<u64, usize>> {
        self.learner_limits.lock().unpoisoned()
    }

    pub(crate) fn ask(&self, question: Question) {
        self.questions.lock().unpoisoned().insert(question);
        self.has_questions.notify_one();
    }

    pub(crate) async fn wait_for_questions(&self) {
        self.has_questions.notified().await;
    }

    pub(crate) fn take_questions(&self) -> BTreeSet<Question> {
        std::mem::take(&mut self.questions.lock().unpoisoned())
    }

    /// Sets the transport. Later calls have no effect.
    pub(crate) fn set(&self, peers: Arc<dyn PeerTransport>) {
        let _ = self.peers.set(peers);
    }
}

/// Remaining TTL and keys of a lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseTimeToLive {
    /// Remaining TTL in whole seconds.
    pub remaining_seconds: i64,
    /// Granted TTL in seconds.
    pub granted_seconds: i64,
    /// The keys attached to it in byte order, if they were requested.
    pub keys: Vec<Bytes>,
}
