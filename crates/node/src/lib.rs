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
//! The raft loop is a struct without a thread. Under low load, the task that proposes a request
//! runs a step itself, including the sync, because a switch between threads takes a third of the
//! time of a write. Otherwise the raft thread runs the steps. A request is acknowledged after it is
//! synced in the log and applied; the db file is written later.
//!
//! This crate does not know gRPC, HTTP, TLS, JSON or flags.
//!
//! Files in reading order: `options`, `bootstrap`, `context`, `raft_loop`, `queue`, `node`,
//! `stepping`, `running`, then the modules that these use. `stepped` is the entry for simulations.

mod auto_compactor;
mod bootstrap;
mod cluster_version;
mod compaction_thread;
mod context;
mod corruption;
mod cpu_holder;
mod db;
mod db_snapshot;
mod defragment;
mod error;
mod force_new_cluster;
mod forward;
mod gauges;
mod history_thread;
mod leases;
mod lifecycle_log;
mod member_list;
mod member_stats;
mod member_status;
mod members;
mod metrics;
mod no_leader_warning;
mod node;
mod options;
mod peer_events;
mod peers;
mod queue;
mod quota_alarm;
mod raft_loop;
mod reads;
mod receive;
mod reply_size;
mod request_ids;
mod request_metrics;
mod request_text;
mod running;
mod slow_apply_log;
mod slow_request_log;
mod snapshot;
mod state_opener;
mod status;
mod stepped;
mod stepping;
mod tokens;
mod v2;
mod v2_members;
mod v2_metrics;
mod vacuum;
mod version_compat;
mod wire;
mod workers;

pub use auto_compactor::AutoCompaction;
pub use bootstrap::Environment;
pub use db_snapshot::DbSnapshot;
pub use error::{Error, Fatal};
pub use leases::LeaseTimeToLive;
pub use member_stats::{AppendRate, AppendStats, FollowerStats, Latency, MemberStats};
pub use mvcc::HashKv;
pub use node::Node;
pub use options::{Bootstrap, Feature, Options};
pub use peers::{Peer, PeerError, PeerHash, PeerResponse, PeerTransport, PeerVersion};
pub use reads::RangeRead;
pub use receive::IncomingSnapshot;
pub use request_text::text;
pub use running::Running;
pub use snapshot::SnapshotMessage;
pub use state::{AuthInfo, Member, MemberId, Rejected, RequiredPermission};
pub use stepped::{PendingRenewal, Stepped};

/// The version of etcd that this member implements.
pub const SERVER_VERSION: &str = "3.7.1";
