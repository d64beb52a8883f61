//! The byte budget of requests and replies in flight, and the turns that clients take.
//!
//! Guarantee: however many large calls a client makes, and whether or not it reads the replies,
//! their memory is bounded, and the calls of other clients go first. `docs/operate/overload.md` has
//! the bounds and the exceptions.
//!
//! ```text
//!   Requests ----> ShortReplies or LongReplies ----> Writes
//!   receive it     read the rows, send them          propose it, until it is applied
//! ```
//!
//! A call waits for a [`Share`] of each [`Stage`] that it needs. Each stage has bytes of its own,
//! and a call waits only while it holds shares of stages further left, so there is no deadlock.
//! Small calls take no share.
//!
//! Files in reading order: `fair_queue`, `lane`, `share`, `write_window`, `write_pace`,
//! `write_turn`, `stall`.

mod fair_queue;
mod lane;
mod share;
mod stall;
mod write_pace;
mod write_turn;
mod write_window;

use std::hash::RandomState;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus::{IntCounter, Registry};

use crate::limits::ClientLimits;
use crate::metrics::register_counter;
use lane::{Lane, LaneMetrics};
use write_turn::Writes;

pub use share::{Account, Share};
pub(crate) use share::{ReplyMemory, Transfer};
pub(crate) use stall::WatchedStream;
pub(crate) use write_turn::WriteTurn;

/// The initial flow-control window of a stream, which is the default of HTTP/2.
pub(crate) const STREAM_WINDOW_BYTES: u32 = (64 << 10) - 1;
/// Requests and replies up to this size take no share. With its prefix, one fits the window.
pub(crate) const SMALL_BYTES: usize = STREAM_WINDOW_BYTES as usize - 5;
/// The bytes with which a long read counts while it runs, beside its rows. This limits the number
/// of such reads, each of which keeps a core busy.
pub(crate) const READ_BYTES: usize = 4 << 20;
/// Replies up to this size do not wait for longer ones.
const SHORT_REPLY_BYTES: usize = 8 << 20;
/// The largest window of writes if there is no budget.
const MAX_WINDOW_BYTES: usize = 128 << 20;

/// A part of the budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Requests, from their first bytes until they are answered.
    Requests,
    ShortReplies,
    LongReplies,
    /// Writes that are in raft. Their memory is counted with the requests.
    Writes,
}

const STAGES: usize = 4;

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
    is_fair: bool,
    hasher: RandomState,
    next_connection: AtomicU64,
    closed_connections: IntCounter,
}

impl Budget {
    /// Creates the budget; `None` if the limits turn all of it off.
    pub(crate) fn new(limits: &ClientLimits, registry: &Registry) -> Option<Arc<Self>> {
        let ClientLimits { memory_bytes, fair_scheduling: is_fair, .. } = *limits;
        if memory_bytes.is_none() && !is_fair {
            return None;
        }
        let metrics = LaneMetrics::new(registry);
        let part = |kind, divisor| memory_bytes.map(|all| Lane::new(kind, all / divisor, &metrics));
        let writes = Writes::new(memory_bytes.unwrap_or(MAX_WINDOW_BYTES));
        let lanes = [
            part("requests", 2),
            part("short_replies", 4),
            part("long_replies", 4),
            is_fair.then(|| Lane::new("writes", writes.window_bytes(), &metrics)),
        ];
        let closed_connections = register_counter(
            registry,
            "pintle_budget_closed_connections_total",
            "The number of stalled connections that were closed because calls waited for memory.",
        );
        let (hasher, next_connection) = (RandomState::new(), AtomicU64::new(0));
        Some(Arc::new(Self { lanes, writes, is_fair, hasher, next_connection, closed_connections }))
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
