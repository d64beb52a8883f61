//! The replicated state machine: applies log entries to keys, leases, alarms, members and users.
//!
//! ```text
//!   entry: index, term, bytes
//!     |  EntryRequest::read (also decodes the v2 requests of etcd up to 3.5)
//!     v
//!   State::apply: checks alarms, then permissions ──> Rejected (the same on every member)
//!     |                                           '─> Error (fatal: this member stops)
//!     |─ txn ──── mvcc: keys, history ──┐
//!     |─ lease    leases and their keys |── seal: one commit, including the entry's index
//!     |─ alarm, members, auth           |
//!     |─ schema   records of the db file┘
//!     |─ v2_tree  keys of the v2 API, in memory and in snapshot files
//!     v
//!   ApplyResult: Reply for the client, Effect for the node; Views for readers on other threads
//! ```
//!
//! Invariants:
//!
//! * The same entries produce the same bytes on every member, pintle or etcd. Only the used part of
//!   the quota differs between members; it changes a reply, never the data.
//! * The db file contains the effects of whole entries, of exactly those up to the stored index.
//! * A rejected request changes nothing and uses no revision, but its index counts as applied.
//!
//! This crate does not know the time (callers pass it to [`LeaseExpiry`]), threads, sockets, or
//! which member leads. Of waiting clients it knows only one bool: whether a reply is wanted.
//!
//! Files in reading order: `state`, `apply/`, `txn/`, `lease/`, `members/`, `alarm/`, `auth/`,
//! `quota`, `schema/`, `v2_request`, `v2_tree`, `reply`, `error`, `ids`, `version`, `go_json`,
//! `offline`.

mod alarm;
mod apply;
mod auth;
mod error;
mod go_json;
mod ids;
mod image;
mod lease;
mod members;
mod offline;
mod quota;
mod reply;
mod schema;
mod state;
mod txn;
mod v2_request;
mod v2_tree;
mod version;

pub use alarm::Alarms;
pub use apply::{ApplyResult, ConfChangeResult, Effect};
pub use auth::{Auth, AuthInfo, MAX_NAME_BYTES, RequiredPermission, check_granted_permission};
pub use error::{Error, Rejected};
pub use ids::{LeaseId, MemberId};
pub use image::{Image, SnapshotInfo};
pub use lease::{Lease, LeaseExpiry, LeaseExpiryOptions, Leases, Renewal, min_lease_ttl};
pub use members::{
    Attributes, ClusterFileError, ConfChangeContext, ConfChangeKind, CorrectedMember, Downgrade,
    Member, MemberChange, Members, Membership, RaftAttributes, ReplayedState, SnapshotDataError,
    cluster_id, member_id, read_membership,
};
pub use offline::{
    StoredSummary, initial_snapshot_data, initial_snapshot_data_with_keys,
    recorded_cluster_version, recorded_storage_version, remove_members, replace_members,
    set_storage_version, storage_version, stored_applied, stored_member_ids, stored_summary,
};
pub use quota::{QuotaBytes, lease_cost, put_cost, txn_cost};
pub use reply::{
    AuthReply, DeleteRangeReply, OpReply, Outcome, PutReply, RangeReply, Reply, TxnReply,
};
pub use schema::{conf_state_from_json, conf_state_to_json};
pub use state::{EntryId, LongApply, LongApplyResult, Options, State, Views};
pub use txn::{is_read_only, is_serializable, to_mvcc_range};
pub use v2_request::{EntryError, EntryRequest, empty_v2_request, to_v2_request};
pub use v2_tree::V2Tree;
pub use version::{Version, VersionError, may_have_members_older_than};
