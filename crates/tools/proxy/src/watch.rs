//! `etcdserverpb.Watch`: uses one watch at a member for all watchers of the same range, and one
//! stream for all watches of the same login.
//!
//! ```text
//!   client --stream--> WatchStream --add_watcher--> SharedWatches: a Broadcast for each watch
//!                          ^                              |  ^
//!                          '--- ResponseQueue <--events---'  '--- MemberStream <--> member
//! ```
//!
//! Watchers and broadcasts have a next revision. A watcher can join any broadcast that is not ahead
//! of it; events that it has already received are skipped. When a broadcast has caught up with
//! another one, they are merged. A watcher is evicted when the queue of its client is full, and
//! joins a broadcast again, at the same revision, when the client has read the queue.
//!
//! A request or a response costs the same, however many other ranges are watched.

mod broadcast;
mod broadcasts;
mod member_stream;
mod response_queue;
mod shared_watches;
mod stream;
#[cfg(test)]
mod tests;

pub(crate) use member_stream::MemberStreams;
pub(crate) use stream::watch;
