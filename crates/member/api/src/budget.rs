//! The byte budget of large reads and writes in progress, and the turns that clients take.
//!
//! Guarantee: the large calls of one client do not keep other clients waiting, no call waits for a
//! client to read, and a client that stops sending holds up others only for a moment.
//!
//! So a call has a [`Share`] only while the member works on it: while its request arrives quickly
//! and is handled, while its write is in raft, and from before its rows are read until its reply
//! can be sent. A reply that is being sent has none; it keeps little memory instead. Shares are
//! taken in this order, so there is no deadlock. Small calls take none. Before all these, a large
//! request gets room for its body, which it keeps also if it arrives slowly (`request_room`).
//!
//! Short replies and long replies each have a quarter of the budget, so long ones delay no short
//! ones. A read also holds its share while its reply is compressed. Only puts, deletes and
//! transactions count as writes, together with the memory of the rows that they return.
//!
//! Outside the budget, a call keeps this much until its client has read everything:
//!
//! | call | memory |
//! |---|---|
//! | range in key order | 512 KiB of rows, a part of 256 KiB, and rows that were read ahead |
//! | other range, transaction, `prev_kv` | 32 bytes per row, uncached values, and one part |
//! | either as JSON | the same; above 1 MiB, the response has no `Content-Length` |
//! | `RangeStream` in key order | one message |
//! | watch stream | one response, or up to 96 KiB if its connection has few streams |
//!
//! A reply keeps rows that are overwritten while it is sent. Over gRPC without gzip, all watchers
//! of a value above 4 KiB share it.
//!
//! Files in reading order: `fair_queue`, `lane`, `share`, `request_room`, `request_progress`,
//! `request_turn`, `connection_window`, `write_window`, `write_turn`.

mod connection_window;
mod fair_queue;
mod lane;
mod request_progress;
mod request_room;
mod request_turn;
mod share;
mod write_turn;
mod write_window;

use std::hash::RandomState;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus::Registry;
use tokio::sync::Semaphore;

use crate::limits::ClientLimits;
use connection_window::WindowSizes;
use lane::{Lane, LaneMetrics};
use write_turn::Writes;

pub(crate) use connection_window::{ConnectionWindow, FULL_WINDOW_BYTES};
pub(crate) use request_room::LargeRequest;
pub(crate) use request_turn::RequestTurn;
pub use share::Account;
pub(crate) use share::Share;
pub(crate) use write_turn::WriteTurn;

/// Replies and writes up to this size are small.
pub(crate) const SMALL_BYTES: usize = 64 << 10;
/// The bytes with which a long read counts while it runs, beside its rows. This limits the number
/// of such reads, each of which keeps a core busy.
pub(crate) const READ_BYTES: usize = 4 << 20;
/// Replies up to this size do not wait for longer ones.
const SHORT_REPLY_BYTES: usize = 8 << 20;
/// The largest window of writes if there is no budget.
const MAX_WINDOW_BYTES: usize = 128 << 20;
/// The bytes of requests that one connection typically has on their way. The budget has room for
/// those of one connection at least.
const CONNECTION_REQUEST_BYTES: usize = 4 << 20;
/// The least room for the bodies of requests. A lane keeps an eighth for clients that hold nothing,
/// which must be more than a request of the default limit, 1.5 MiB.
const MIN_BODY_BYTES: usize = 16 << 20;
/// The part of the member's memory limit for requests that wait for room. It does not follow the
/// budget, because a member should refuse nothing for which it has the memory.
const QUEUE_DIVISOR: usize = 3;

/// A part of the budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    ShortReplies,
    LongReplies,
    /// Writes that are in raft.
    Writes,
    /// Large requests that arrive quickly, from the first bytes until the reply.
    Requests,
    /// The same, and those that arrive slowly or are next in line.
    RequestBodies,
    /// Further room for bodies, which slow senders do not get.
    QuickBodies,
    /// The beginnings of requests that wait for room. A call that gets no share at once is refused.
    QueuedBodies,
}

const STAGES: usize = 7;

impl Stage {
    /// Returns the stage of a reply of this size.
    pub(crate) fn of_reply(bytes: usize) -> Self {
        if bytes <= SHORT_REPLY_BYTES { Self::ShortReplies } else { Self::LongReplies }
    }
}

/// The budget of a member.
#[derive(Debug)]
pub(crate) struct Budget {
    /// By [`Stage`]; `None` if it has no limit.
    lanes: [Option<Lane>; STAGES],
    writes: Writes,
    /// The places for connections that may send large requests before their turns.
    eager_connections: Arc<Semaphore>,
    /// `None` if all connections have the full window.
    window_sizes: Option<WindowSizes>,
    /// A counter that rises while the turns of requests end in time, or slow ones make progress.
    queue_progress: AtomicU64,
    request_timeout: Duration,
    is_fair: bool,
    hasher: RandomState,
    next_connection: AtomicU64,
}

impl Budget {
    /// Creates the budget; `None` if the limits turn all of it off.
    pub(crate) fn new(
        limits: &ClientLimits,
        request_timeout: Duration,
        registry: &Registry,
    ) -> Option<Arc<Self>> {
        let ClientLimits { memory_bytes, member_bytes, fair_scheduling: is_fair, .. } = *limits;
        if memory_bytes.is_none() && !is_fair {
            return None;
        }
        let metrics = LaneMetrics::new(registry);
        let part = |kind| memory_bytes.map(|all| Lane::new(kind, all / 4, &metrics));
        let writes = Writes::new(memory_bytes.unwrap_or(MAX_WINDOW_BYTES));
        let request_bytes = memory_bytes.map(|all| all.max(CONNECTION_REQUEST_BYTES));
        let body_bytes = request_bytes.map(|bytes| bytes.saturating_mul(2).max(MIN_BODY_BYTES));
        // Without a budget, requests have no limits at all.
        let member_bytes = request_bytes.and(member_bytes);
        let queue_bytes = member_bytes.map(|all| all / QUEUE_DIVISOR);
        let eager_connections =
            Arc::new(Semaphore::new(request_bytes.unwrap_or(0) / CONNECTION_REQUEST_BYTES));
        let lanes = [
            part("short_replies"),
            part("long_replies"),
            is_fair.then(|| Lane::new("writes", writes.window_bytes(), &metrics)),
            request_bytes.map(|bytes| Lane::new("requests", bytes, &metrics)),
            body_bytes.map(|bytes| Lane::new("request_bodies", bytes, &metrics)),
            request_bytes.map(|bytes| Lane::new("quick_bodies", bytes, &metrics)),
            queue_bytes.map(|bytes| Lane::new("queued_bodies", bytes, &metrics)),
        ];
        let (hasher, next_connection) = (RandomState::new(), AtomicU64::new(0));
        Some(Arc::new(Self {
            lanes,
            writes,
            eager_connections,
            window_sizes: member_bytes.and_then(WindowSizes::of_limit),
            queue_progress: AtomicU64::new(0),
            request_timeout,
            is_fair,
            hasher,
            next_connection,
        }))
    }

    /// Returns the account of a new connection.
    pub(crate) fn open_account(self: &Arc<Self>) -> Arc<Account> {
        let id = self.next_connection.fetch_add(1, Ordering::Relaxed);
        Arc::new(Account::new(Arc::clone(self), id))
    }

    fn lane(&self, stage: Stage) -> Option<&Lane> {
        self.lanes[stage as usize].as_ref()
    }
}
