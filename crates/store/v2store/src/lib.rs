//! The key tree of etcd's v2 API.
//!
//! ```text
//!   log entry --> Store::apply --> tree ----> Reader (any thread) --> JSON of the reply
//!                                    |  `---> Snapshot (any thread) --> JSON of the .snap file
//!                                    v
//!                                  Event --> history (ring) --> watchers that begin in the past
//!                                    `-----> hub ------------> Watcher: queue and waker
//!
//!   HTTP request --> KeysRequest::parse --> log entry, read or watch --> KeysReply
//! ```
//!
//! Invariants:
//!
//! - The same requests produce the same tree and indexes on every member. Only the `ttl` of events
//!   and the statistics of reads may differ.
//! - Each successful write, and each expired node, adds one event and increments the index by one.
//!   A failed request changes nothing but the statistics.
//! - Nodes expire only through `SYNC` requests with the leader's time. Reads show overdue nodes.
//! - Trees share their nodes. A change copies the path to the node if a reader or snapshot uses it,
//!   so these never block writes.
//! - No function recurses into the tree: a path may have thousands of elements.
//! - Replies and snapshots are the bytes of etcd 3.4, including its oddities.
//!
//! The crate does not depend on raft, sockets, threads or the clock: the caller passes the time.
//!
//! Files in reading order: `time`, `path`, `error`; `node`, `directory`, `walk`; `event`, `json`;
//! `reader`, `history`, `watch`, `hub`, `expiry`, `stats`; `store`, `request`; `json_reader`,
//! `snapshot`, `original_key`. For HTTP: `url`, `media_type`, `form`; `keys_request`, `keys_reply`;
//! `auth`.

pub mod auth;
mod directory;
mod error;
mod event;
mod expiry;
mod form;
mod history;
mod hub;
mod json;
mod json_reader;
mod keys_reply;
mod keys_request;
mod media_type;
mod node;
mod original_key;
mod path;
mod reader;
mod request;
mod snapshot;
mod stats;
mod store;
mod time;
mod url;
mod walk;
mod watch;

pub use error::{Error, ErrorCode};
pub use event::{Action, Event, EventNode};
pub use form::MAX_FORM_LEN;
pub use keys_reply::{KeysReply, MemberState, event_line};
pub use keys_request::{
    HttpRequest, KEYS_DIRECTORY, KeysRequest, MAX_PATH_DEPTH, Operation, RejectedRequest,
};
pub use original_key::{WriteTarget, is_ambiguous_key};
pub use reader::{Found, Reader};
pub use request::Applied;
pub use snapshot::{Snapshot, SnapshotError};
pub use stats::Stats;
pub use store::{
    CLUSTER_DIRECTORY, Condition, DEFAULT_HISTORY_LEN, DeleteScope, NewNode, Store, Ttl,
    WriteResult,
};
pub use time::UnixTime;
pub use watch::{WatchRequest, Watcher};
