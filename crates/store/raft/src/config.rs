//! The configuration of a node.

use crate::error::ConfigError;
use crate::read_only::ReadOnlyOption;
use crate::tracker::InflightLimits;
use crate::types::{LogIndex, NodeId};
use core::num::NonZeroU64;

/// The configuration of a node. [`Config::new`] returns the values that etcd's server uses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    pub id: NodeId,

    /// Election timeout in ticks: a follower that receives nothing from the leader for this long
    /// campaigns. Ten times `heartbeat_tick` is usual.
    pub election_tick: u32,
    /// Upper bound (exclusive) of the random number of ticks added to `election_tick`, so that
    /// members do not campaign at the same time. It is drawn again for each timeout. `None` means
    /// `election_tick`. Zero is for reproducible traces only.
    pub election_jitter: Option<u32>,
    /// Interval of the leader's heartbeats in ticks.
    pub heartbeat_tick: u32,
    /// Seed of the random election jitter. It is used for nothing else.
    pub seed: u64,

    /// Last index that the state machine has applied, on a restart. Entries up to this index are
    /// not returned in [`crate::Ready::apply`] again. `LogIndex::ZERO` means up to the first entry
    /// of the log.
    ///
    /// The storage's `ConfState` must belong to the same index. With an older configuration, a conf
    /// change that other members have seen applied would be undone.
    pub applied: LogIndex,

    /// Maximum size in bytes of the entries in one append message. One entry is always allowed.
    /// `None`: no limit.
    pub max_size_per_msg: Option<NonZeroU64>,
    /// Maximum size in bytes of committed entries that were returned in [`crate::Ready::apply`] and
    /// not yet reported as applied. One entry is always allowed. `None`: no limit.
    pub max_committed_size_per_ready: Option<NonZeroU64>,
    /// Returns committed entries in the same `Ready` as the append that stores them. Only for
    /// drivers that complete the append of a `Ready` before they start its apply. They then need
    /// one `Ready` instead of two.
    pub apply_unstable: bool,
    /// Maximum size in bytes of the proposals in a leader's log that are not yet applied. Further
    /// proposals are dropped. `None`: no limit.
    pub max_uncommitted_size: Option<NonZeroU64>,
    /// Maximum number of append messages in flight to one follower.
    pub max_inflight_msgs: usize,
    /// Maximum size in bytes of the entries in flight to one follower. `None`: no limit.
    pub max_inflight_bytes: Option<NonZeroU64>,
    /// Maximum number of reads that wait for confirmation. Further reads are dropped.
    pub max_pending_reads: usize,

    /// A leader that receives no responses from a quorum for an election timeout steps down, and
    /// members that receive heartbeats from a leader do not vote against it.
    pub check_quorum: bool,
    /// Runs a pre-vote before raising the term for an election (thesis 9.6).
    pub pre_vote: bool,
    pub read_only: ReadOnlyOption,
    /// Followers drop proposals instead of forwarding them to the leader.
    pub disable_proposal_forwarding: bool,
    /// Appends every proposed conf change, even an impossible one, which then causes an error when
    /// it is applied. For drivers with their own checks.
    pub disable_conf_change_validation: bool,
    /// A leader that is removed or demoted steps down when it applies the conf change. Turn it off
    /// only to reproduce traces of etcd-io/raft.
    pub step_down_on_removal: bool,
    /// A follower asks for its last committed proposal again, so that a [`crate::HistoryCheck`] can
    /// compare it: two histories may have equal terms. It does so whenever it rejects an append,
    /// which costs no round trip, and before it follows a new leader that has already committed
    /// entries without it, which costs one.
    pub request_overlap: bool,
    /// Whether the driver may still have entries that the storage has compacted. A leader then
    /// sends no snapshot by itself, see [`crate::RawNode::members_behind`].
    pub driver_has_old_entries: bool,
    /// Whether the heartbeats that confirm a read go only to voters. etcd-io/raft also sends them
    /// to learners, whose answers do not count.
    pub reads_ask_only_voters: bool,
    /// Whether a follower offers to confirm the leader for its own reads. Among three voters, the
    /// two are a quorum, which saves a round of heartbeats.
    pub follower_confirms_reads: bool,
    /// Records events for the TLA+ specification until [`crate::RawNode::take_trace`] returns them.
    /// There is no limit: the driver must take them regularly.
    pub trace: bool,
}

impl Config {
    pub const fn new(id: NodeId) -> Self {
        const MIB: Option<NonZeroU64> = NonZeroU64::new(1 << 20);
        Self {
            id,
            election_tick: 10,
            election_jitter: None,
            heartbeat_tick: 1,
            seed: 0,
            applied: LogIndex::ZERO,
            max_size_per_msg: MIB,
            max_committed_size_per_ready: MIB,
            apply_unstable: false,
            max_uncommitted_size: None,
            max_inflight_msgs: 512,
            max_inflight_bytes: None,
            max_pending_reads: 4096,
            check_quorum: true,
            pre_vote: true,
            read_only: ReadOnlyOption::Safe,
            disable_proposal_forwarding: false,
            disable_conf_change_validation: false,
            step_down_on_removal: true,
            request_overlap: false,
            driver_has_old_entries: false,
            reads_ask_only_voters: false,
            follower_confirms_reads: false,
            trace: false,
        }
    }

    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        if self.heartbeat_tick == 0 {
            return Err(ConfigError::HeartbeatTickZero);
        }
        if self.election_tick <= self.heartbeat_tick {
            return Err(ConfigError::ElectionTickNotAboveHeartbeatTick);
        }
        if self.max_inflight_msgs == 0 {
            return Err(ConfigError::MaxInflightMsgsZero);
        }
        if self.max_inflight_bytes.is_some()
            && limit(self.max_inflight_bytes) < limit(self.max_size_per_msg)
        {
            return Err(ConfigError::MaxInflightBytesBelowMaxSizePerMsg);
        }
        if self.read_only == ReadOnlyOption::LeaseBased && !self.check_quorum {
            return Err(ConfigError::LeaseBasedReadsWithoutCheckQuorum);
        }
        Ok(())
    }

    pub(crate) fn inflight_limits(&self) -> InflightLimits {
        InflightLimits { messages: self.max_inflight_msgs, bytes: limit(self.max_inflight_bytes) }
    }
}

/// Converts a limit to a number: `u64::MAX` if there is none.
pub(crate) fn limit(limit: Option<NonZeroU64>) -> u64 {
    limit.map_or(u64::MAX, NonZeroU64::get)
}
