//! Raft consensus as a pure state machine: calls and messages in, [`Ready`] out.
//!
//! The semantics are those of etcd-io/raft, so that mixed clusters work. The code is our own.
//!
//! ```text
//!      propose, read_index, campaign ...        messages of other members
//!                     |                                   |
//!                     v                                   v
//!                .----------------- RawNode -------------------.
//!                |  role: follower | candidate | leader        |
//!     tick  ---> |  log: unstable entries on top of Storage    |
//!                |  tracker: configuration, member progress    |
//!                '---------------------------------------------'
//!                     |               |                 |
//!                 Ready.append    Ready.messages    Ready.apply
//!                     v               v                 v
//!              write, fsync       send now         apply, then call
//!              call on_append_done,                on_apply_done
//!              send the messages it returns
//! ```
//!
//! # The driver loop
//!
//! Storage is written asynchronously: the driver writes appends and applies entries in order, and
//! reports when each one is done. This loop does everything synchronously:
//!
//! ```
//! use pintle_raft::{Config, ConfState, EntryBody, MemStorage, NodeId, RawNode, Ready, StateRole};
//!
//! let id = NodeId::new(1).unwrap();
//! let mut storage = MemStorage::<&str>::new();
//! storage.set_conf_state(ConfState { voters: vec![id], ..ConfState::default() });
//! let mut node = RawNode::new(Config::new(id), storage)?;
//! let (mut ready, mut outbox, mut state) = (Ready::default(), Vec::new(), Vec::new());
//!
//! node.campaign()?;
//! let mut proposed = false;
//! while node.has_ready() {
//!     node.ready(&mut ready)?;
//!     outbox.append(&mut ready.messages);
//!     if let Some(append) = ready.append.take() {
//!         // Write to the write-ahead log here, and sync it if `append.must_sync`.
//!         let storage = node.storage_mut();
//!         if let Some(hard_state) = append.hard_state {
//!             storage.set_hard_state(hard_state);
//!         }
//!         if let Some(snapshot) = append.snapshot {
//!             storage.apply_snapshot(snapshot)?;
//!         }
//!         storage.append(append.entries)?;
//!         node.on_append_done(append.ticket, &mut outbox)?;
//!     }
//!     if let Some(apply) = ready.apply.take() {
//!         for entry in &apply.entries {
//!             match &entry.body {
//!                 EntryBody::Normal(payload) => state.push(payload.clone()),
//!                 EntryBody::ConfChange(change) => {
//!                     node.apply_conf_change(entry.id.index, change)?;
//!                 }
//!                 EntryBody::Empty | EntryBody::RejectedConfChange => {}
//!             }
//!         }
//!         node.on_apply_done(apply.ticket)?;
//!     }
//!     // Send the messages in `outbox` here.
//!     if !proposed && node.status().soft_state.role == StateRole::Leader {
//!         node.propose("hello")?;
//!         proposed = true;
//!     }
//! }
//! assert_eq!(state, ["hello"]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Fast failover
//!
//! When the connection to the leader breaks, followers can elect a new leader without waiting for
//! the election timeout. The driver of each follower
//!
//! 1. calls [`RawNode::forget_leader`] at once, after which the follower grants pre-votes;
//! 2. calls [`RawNode::pre_campaign`] after a delay that differs between the members, unless a
//!    leader is known or the term has changed by then. If two members campaign at the same time,
//!    one of them calls [`RawNode::cancel_pre_campaign`]. Without a leader, each member repeats the
//!    pre-vote a few times with growing delays, in case the votes were split;
//! 3. calls [`RawNode::remember_leader`] if the connection is restored before a new leader is
//!    elected.
//!
//! This is safe at any time: it only shortens the wait before a pre-vote. A broken link does not
//! depose a healthy leader, because members that still receive its heartbeats reject the pre-vote
//! (this needs [`Config::check_quorum`] on all members), and a pre-vote does not raise the term.
//! One case is not covered: if several links fail one after another within less time than a
//! response takes, the response to one pre-vote may be counted for the next.
//!
//! # Outside of this crate
//!
//! The crate uses no clock, disk, socket, thread or source of randomness (`no_std` enforces it). It
//! does not encode anything and does not interpret the payload of entries. Reply to a client when
//! its entry is *applied*, not when it is appended.
//!
//! # Invariants
//!
//! - There is at most one leader per term. A leader never changes its log. If two logs have an
//!   entry with the same index and term, they are equal up to that entry. Committed entries are in
//!   the log of every later leader.
//! - `applied <= applying <= committed <= last_index`; `matched < next` for every member.
//! - Votes, vote requests and acknowledgements are sent after the state that they depend on is on
//!   disk ([`Body::waits_for_append`]).
//! - Term, vote and commit index never decrease. A member votes once per term.
//! - A message from a peer can make a node respond, ignore it or fail ([`Fatal`]). It cannot cause
//!   a panic.
//!
//! # Deliberate differences from etcd-io/raft v3.7.0
//!
//! All of them are local decisions, so mixed clusters work. Traces of the two differ by these
//! points only. Tests are in `tests/it/etcd_differences.rs` unless they are named after an issue.
//!
//! | this crate | etcd-io/raft | reason | test |
//! |---|---|---|---|
//! | `Vote` waits for the candidate's own append | sent at once | a candidate that crashes before its term is on disk campaigns in the same term again, with another log, and gets votes again | `vote_requests_wait_until_the_term_is_on_disk` |
//! | a committed conf change forces a synced commit index | no sync | a crash must not undo an applied configuration | `a_committed_conf_change_syncs_the_commit_index` |
//! | a sole voter also answers reads only after a commit in its term | at once | it does not know before which entries were committed | `raft_105_a_restarted_sole_voter_delays_reads_until_its_first_commit` |
//! | "sole voter" means that this node is the only voter | there is one voter | a removed leader also sees one voter | `a_removed_leader_is_not_the_sole_voter` |
//! | a removed or demoted leader steps down | optional, off in etcd | it would lead without a vote | `a_leader_that_is_removed_or_demoted_steps_down` |
//! | a vote refused by a member that is no longer a voter carries the commit index | refused without it | the candidate may not know that the member's removal is committed, and wait for its vote forever | `a_vote_refused_by_a_removed_member_carries_the_commit_index` |
//! | size limits always allow one entry | a limit of 0 blocks a restarted node | liveness | `the_smallest_size_limits_do_not_block_a_restarted_member` |
//! | one definition of "leave joint" for proposing and applying; the resulting configuration is checked when proposed | two definitions; only the form is checked | a change that is accepted and then fails to apply stops every replica | `impossible_conf_changes_are_rejected_when_proposed` |
//! | an append may hold a snapshot and entries (snapshot first); a missing snapshot is retried later | undefined; panic | both occur | `a_snapshot_and_entries_share_one_append`, `a_leader_without_a_snapshot_retries_later` |
//! | a conf change older than a received snapshot does not change the snapshot's configuration | applied, which fails or corrupts it | with asynchronous storage an apply may be in progress when the snapshot arrives | `a_conf_change_from_before_a_snapshot_does_not_change_its_configuration` |
//! | reads of an earlier leadership are dropped, and the number of pending reads is limited | kept, unlimited | memory; no client waits for them | `a_deposed_leader_answers_no_reads`, `etcd_12680_reads_beyond_the_limit_are_dropped` |
//! | lease-based reads end with the first `TimeoutNow` of a term | continue | the transfer target may be elected at once | `openraft_1747_a_transfer_ends_the_read_lease` |
//! | a lost log, a conflicting committed entry and failing storage are [`Fatal`] errors | panic | the driver decides | `raft_25_a_member_that_lost_its_log_takes_no_part_in_elections`, `openraft_1892_conflicting_committed_entries_stop_the_member` |
//! | a member that rejects an entry it has acknowledged gets a heartbeat, and is probed from the start | the same append is repeated forever | a lost log is repaired | `raft_104_the_leader_repairs_a_member_that_lost_its_log` |
//! | applied entries count as committed after a restart | an applied index beyond the stored commit index panics | a state machine may be saved when a commit index is not | `applied_entries_count_as_committed_after_a_restart` |
//! | entries of an append must be consecutive, with terms that do not decrease | trusted | peers cannot break the log | `rejects_malformed_appends` |
//! | proposals and commit indexes since the last `Ready` go in one append, and have one response | each is sent on its own | fewer messages | `proposals_share_their_messages` |
//! | a proposal with a term is dropped by all but the leader of that term | the same, but a later term deposes the receiver, and a follower of that term panics | its sender repeats it in a later term | `a_fenced_proposal_is_appended_only_by_the_leader_of_its_term` |
//! | with [`Config::follower_confirms_reads`], a follower and its leader are the quorum for its reads, if two are enough | a round of heartbeats | one round trip instead of two | `a_follower_confirms_the_leader_for_its_own_read` |
//! | messages of term zero are ignored like those of any earlier term | treated as local calls, in any term | messages from outside are never local | `messages_of_term_zero_are_ignored` |
//!
//! # Files, in reading order
//!
//! - `types`, `entry`, `conf_change`, `message`: basic types
//! - `storage`, `storage/mem`: the interface to the driver's storage
//! - `config`, `error`
//! - `quorum`, `quorum/majority`, `quorum/joint`: committed index and vote results
//! - `tracker`, `tracker/progress`, `tracker/inflights`: the leader's view of the members
//! - `conf_changer`: computes a new configuration from a conf change
//! - `log_unstable`, `log`, `read_only`
//! - `raft` and `raft/*`: the roles
//! - `ready`, `raw_node`, `status`: the public interface
//! - `history`: detects leaders that contradict the committed log, after wipes and rollbacks
//! - `describe`: the text format of scripts; `trace`: events for the TLA+ specification

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod conf_change;
mod conf_changer;
mod config;
mod describe;
mod entry;
mod error;
mod history;
mod log;
mod log_unstable;
mod message;
mod quorum;
mod raft;
mod raw_node;
mod read_only;
mod ready;
mod rng;
mod status;
mod storage;
mod trace;
mod tracker;
mod types;

pub use conf_change::{
    ConfChange, ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfState,
};
pub use config::Config;
pub use entry::{Entry, EntryBody, Payload};
pub use error::{
    CampaignError, ConfChangeError, ConfigError, DropReason, Fatal, OutOfOrder, StartError,
    StepError, StorageError,
};
pub use history::{AnotherHistory, Contradiction, HistoryCheck, Verdict};
pub use message::{Body, Message};
pub use quorum::VoteResult;
pub use quorum::joint::JointConfig;
pub use raft::{MAX_OVERLAP, SnapshotStatus};
pub use raw_node::RawNode;
pub use read_only::{ReadOnlyOption, ReadState};
pub use ready::{AppendTicket, ApplyTicket, PendingAppend, Ready, StorageAppend, StorageApply};
pub use status::Status;
pub use storage::mem::MemStorage;
pub use storage::{Snapshot, SnapshotMeta, Storage};
pub use trace::{TraceEvent, TraceKind};
pub use tracker::Membership;
pub use tracker::progress::{Progress, ProgressState};
pub use types::{EntryId, HardState, LogIndex, NodeId, NodeSet, SoftState, StateRole, Term};
