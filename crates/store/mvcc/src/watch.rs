//! Watch: delivers every change to the watchers of the key, in order and exactly once.
//!
//! ```text
//!  apply: Hub::publish -----.                background thread: Hub::poll_catch_up
//!                           v                                       |
//!               registry (locked briefly)  <-- unsynced watchers? --|
//!                 |  synced: keys by hash, ranges by interval tree  |  index, ring, history
//!                 |                                                 |
//!                 '-------> inbox of the watcher's stream <---------'
//!                                       |  wake
//!                                       v
//!                          task: WatchStream::poll_next
//! ```
//!
//! The registry keeps each watcher in one of four groups. The last three are unsynced:
//!
//! | group | next step | next group |
//! |---|---|---|
//! | synced | `Hub::publish` adds new events to the inbox | inbox full, if there is no room |
//! | index lookup | the history reader finds missed changes in the index | synced, inbox full |
//! | history scan | the history reader reads past revisions for the whole group | synced, inbox full |
//! | inbox full | the stream takes the responses from its inbox | index lookup, history scan |
//!
//! From index lookup a watcher moves to history scan if the index has no quick answer.
//!
//! There is only one history reader for all unsynced watchers. It reads nothing for a client that
//! has not received the previous events, so a stuck client costs no more than the memory of its
//! inbox.
//!
//! Invariant: a watcher receives matching revisions in order, complete and exactly once. All its
//! events go through one inbox, and it becomes synced under the lock of the registry, when all
//! published events have been added there.
//!
//! This module does not depend on clocks, threads, sockets, users or the encoding of responses.
//!
//! Files in reading order: `create`, `batch`, `hub`, `registry`, `inbox`, `stream`,
//! `history_reader`, `progress`; then `history`, `chunk_cache`, `watch_range`, `watcher_index`,
//! `event_ring`, `watched_keys`.

mod batch;
mod chunk_cache;
mod create;
mod event_ring;
mod history;
mod history_reader;
mod hub;
mod inbox;
mod progress;
mod registry;
mod stream;
mod watch_range;
mod watched_keys;
mod watcher_index;

pub use batch::{WatchBatch, WatchContent, WatchEvent, WatchEvents};
pub use create::{WatchCancelled, WatchCreate, WatchCreateError, WatchCreated, WatchFilters};
pub use history::{History, HistoryError, KeyChanges};
pub use hub::{Hub, WatchOptions, WatchStats};
pub use stream::{WatchNext, WatchStream};
