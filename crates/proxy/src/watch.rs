//! `etcdserverpb.Watch`: uses one watch at a member for all watchers of the same range.
//!
//! ```text
//!   client --stream--> WatchStream --add_watcher--> Broadcasts: range -> broadcasts with watchers
//!                          ^                                      |  one watch at a member each
//!                          '------- ResponseQueue <--- events ----'
//! ```
//!
//! Watchers and broadcasts have a next revision. A watcher can join any broadcast that is not ahead
//! of it; events that it has already received are skipped. When a broadcast has caught up with
//! another one, they are merged. A watcher is evicted when the queue of its client is full, and
//! joins a broadcast again, at the same revision, when the client has read the queue.

mod broadcast;
mod response_queue;
mod stream;

pub(crate) use broadcast::Broadcasts;
pub(crate) use stream::watch;
