//! A member of a cluster: start, raft loop, proposals, reads, snapshots and compactions.
//!
//! ```text
//!   callers --propose--> [ queue ] --> [ RaftLoop: raft, wal, state ] --results--> callers
//!                                         |          |        |
//!                              sealed buffers   compactions   log segments
//!                                         v          v        v
//!                                     [ db ]  [ compaction ]  [ segments ]      (threads)
//! ```
//!
//! The raft loop is a struct without a thread. Under low load, the thread of a request
//! runs a step itself, including the sync, because a switch between threads takes a third of the
//! time of a write. Otherwise the raft thread runs the steps. A request is acknowledged after it is
//! synced in the log and applied; the db file is written later.
//!
//! This crate does not know gRPC, HTTP, TLS, JSON or flags.
//!
//! The modules in reading order. Each uses only those before it.
//!
//! | modules | contents |
//! |---|---|
//! | `error`, `options`, `wire` | errors, settings, and the encoding of entries and messages |
//! | `observability` | metrics and log messages |
//! | `storage` | commits, compactions, vacuum and snapshots of the files |
//! | `supervisor` | the pure decisions that a member takes by itself |
//! | `transport` | the interface to other members |
//! | `context` | the state that threads share: status, lessor, tokens |
//! | `raft_loop`, `bootstrap` | the raft loop, and its creation from a data directory |
//! | `driver` | runs the raft loop for requests, and passes work to other threads |
//! | `status`, `reads`, `leases`, `auth` | one topic each, with its handle, such as [`Leases`] |
//! | `membership`, `maintenance`, `peer_events` | further topics with their handles |
//! | `monitor` | tasks that watch the disk, and get the answers for the supervisor |
//! | `older_etcd` | keeps requests out of the log that an older etcd would apply differently |
//! | `writes`, `v2` | the writes of clients, and the handle for the v2 API |
//! | `node` | [`Node`], which takes proposals and gives out the handles |
//! | `running`, `stepped` | a member with threads, and one without them for simulations |

mod auth;
mod backups;
mod blocking_pool;
mod bootstrap;
mod context;
mod driver;
mod error;
mod leases;
mod log_memory;
mod maintenance;
mod membership;
mod monitor;
mod node;
mod observability;
mod older_etcd;
mod options;
mod peer_events;
mod quorum;
mod raft_loop;
mod reads;
mod running;
mod status;
mod stepped;
mod storage;
mod supervisor;
mod transport;
mod v2;
mod wire;
mod writes;

pub use auth::Auth;
pub use backups::{Backups, PendingImage};
pub use blocking_pool::{BlockingPool, spawn_blocking};
pub use error::{Error, Fatal};
pub use leases::Leases;
pub use maintenance::Maintenance;
pub use membership::Membership;
pub use membership::cluster_version::Versions;
pub use node::Node;
pub use observability::metrics::register_metric;
pub use observability::request_text::text;
pub use options::{
    AutoCompaction, Bootstrap, CompactionOptions, Environment, Feature, Options, Protections,
    RaftOptions, RejoinOptions, StorageOptions,
};
pub use peer_events::PeerEvents;
pub use peer_events::incoming_snapshot::IncomingSnapshot;
pub use pintle_mvcc::HashKv;
pub use pintle_state::{AuthInfo, Image, Member, MemberId, Rejected, RequiredPermission, Version};
pub use raft_loop::{Tap, no_op_request};
pub use reads::{RangeRead, Reads};
pub use running::Running;
pub use status::{Status, StoreSpace};
pub use stepped::{PendingRenewal, Stepped};
pub use storage::db_snapshot::DbSnapshot;
pub use storage::snapshot::SnapshotMessage;
pub use supervisor::{
    BackupEvent, BackupHealth, BackupRole, BackupTargetId, PeerReport, Question, rejoin,
};
pub use transport::append_stats::{AppendRate, AppendStats, FollowerStats, Latency};
pub use transport::{
    LeaseTimeToLive, OutgoingStream, Peer, PeerError, PeerHash, PeerHealth, PeerResponse,
    PeerTransport, PeerVersion, has_fence,
};
pub use v2::V2;
pub use v2::member_stats::MemberStats;

/// The version of etcd that this member implements.
pub const SERVER_VERSION: &str = "3.7.1";
