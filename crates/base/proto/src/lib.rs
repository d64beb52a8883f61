//! The protobuf messages of etcd, with the official package names, field names and numbers.
//!
//! ```text
//!   proto/<package>/*.proto --(cargo xtask codegen)--> src/generated/<package>.rs
//!                                                             |
//!   clients: etcdserverpb v3lockpb v3electionpb health  <-----+
//!   log:     raftpb walpb snappb etcdserverpb membershippb <--+
//!   db:      mvccpb leasepb authpb etcdserverpb <-------------'
//! ```
//!
//! Properties of all messages:
//!
//! * The encoding is canonical: fields are in ascending order, and in proto3 fields with their
//!   default value are omitted. The db records rely on this, because they are hashed and compared
//!   byte by byte.
//! * `bytes` are [`Bytes`](bytes::Bytes): decoding from a `Bytes` shares its memory.
//! * Enums are plain `i32` fields with typed accessors. Unknown numbers survive a round trip.
//! * Messages of the log (`raftpb`, `walpb`, `snappb`, [`Metadata`], [`Request`]) distinguish
//!   absent fields from zero. When writing, set the fields that etcd requires. When reading, use
//!   the accessors, which return zero for an absent field.
//!
//! Rarely used request types in [`InternalRaftRequest`] are boxed, so that the common ones are
//! cheap to move.
//!
//! Transactions can be nested deeper than a stack allows: recurse into them through [`descend`].
//!
//! [`stored`] decodes log entries, in which etcd allows more than in the generated decoders.
//!
//! [`rpc`] links the path of each gRPC method to the types of its request and its reply.
//!
//! [`json`] converts the messages of the client API to and from JSON, with generated tables.
//!
//! The crate has no behaviour: it neither validates nor executes requests.
//!
//! The `.proto` files document the fields.
//!
//! [`Metadata`]: etcdserverpb::Metadata
//! [`Request`]: etcdserverpb::Request
//! [`InternalRaftRequest`]: etcdserverpb::InternalRaftRequest

#[path = "generated/authpb.rs"]
pub mod authpb;
pub mod byte_text;
mod code;
#[path = "generated/etcdserverpb.rs"]
pub mod etcdserverpb;
#[path = "generated/json.rs"]
mod generated_json;
/// The package `grpc.health.v1`.
#[path = "generated/grpc.health.v1.rs"]
pub mod health;
pub mod interval_tree;
pub mod json;
pub mod key_range;
#[path = "generated/leasepb.rs"]
pub mod leasepb;
#[path = "generated/membershippb.rs"]
pub mod membershippb;
#[path = "generated/mvccpb.rs"]
pub mod mvccpb;
mod nested_txn;
/// The spans of OpenTelemetry and the RPC that exports them.
#[path = "generated/opentelemetry.rs"]
pub mod opentelemetry;
/// The calls that only pintle has.
#[path = "generated/pintlepb.rs"]
pub mod pintlepb;
#[path = "generated/raftpb.rs"]
pub mod raftpb;
pub mod rpc;
#[path = "generated/snappb.rs"]
pub mod snappb;
pub mod stored;
pub mod txn;
#[path = "generated/v3electionpb.rs"]
pub mod v3electionpb;
#[path = "generated/v3lockpb.rs"]
pub mod v3lockpb;
#[path = "generated/walpb.rs"]
pub mod walpb;

pub use code::Code;
pub use key_range::prefix_end;
pub use nested_txn::{MAX_TXN_LEVELS, descend};
pub use prost::{DecodeError, Message};
pub use rpc::Rpc;
