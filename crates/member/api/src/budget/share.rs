//! The account of a connection, and the shares of its calls.

use std::future::poll_fn;
use std::hash::{BuildHasher as _, Hash};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use tokio::sync::OwnedSemaphorePermit;

use super::fair_queue::{Origin, Ticket};
use super::lane::Lane;
use super::request_progress::Arrivals;
use super::{Budget, ConnectionWindow, Stage};

/// The use of the budget by one connection.
#[derive(Debug)]
pub struct Account {
    pub(super) budget: Arc<Budget>,
    id: u64,
    pub(super) arrivals: Arrivals,
}

impl Account {
    pub(super) fn new(budget: Arc<Budget>, id: u64) -> Self {
        Self { budget, id, arrivals: Arrivals::default() }
    }

    /// Returns whether calls wait for this stage.
    pub(crate) fn is_limited(&self, stage: Stage) -> bool {
        self.budget.lane(stage).is_some()
    }

    /// Returns the flow-control window of the connection; `None` if it can have the full one.
    pub(crate) fn open_window(&self) -> Option<ConnectionWindow> {
        Some(self.budget.window_sizes.as_ref()?.open())
    }

    /// Returns the size of the largest request that has taken a turn on this connection.
    pub(crate) fn largest_request_bytes(&self) -> usize {
        self.arrivals.largest_bytes.load(Relaxed)
    }

    /// Returns the bytes that the admitted requests of this connection have yet to deliver.
    pub(crate) fn awaited_bytes(&self) -> usize {
        self.arrivals.awaited_bytes.load(Relaxed)
    }

    /// Returns the permission to send large requests before their turns, if one is free.
    pub(crate) fn try_become_eager(&self) -> Option<OwnedSemaphorePermit> {
        let waiting = |stage| self.budget.lane(stage).map(Lane::waiting_calls);
        let has_queue = waiting(Stage::RequestBodies)? + waiting(Stage::Requests)? > 0;
        Arc::clone(&self.budget.eager_connections).try_acquire_owned().ok().filter(|_| !has_queue)
    }

    /// Queues a call of a client. Returns `None` if the stage has no limit.
    pub(crate) fn request(&self, stage: Stage, client: &impl Hash, bytes: usize) -> Option<Share> {
        let lane = self.budget.lane(stage)?;
        let origin = match self.budget.is_fair {
            true => Origin { client: self.budget.hasher.hash_one(client), connection: self.id },
            false => Origin::default(),
        };
        // More would not keep anybody else waiting longer.
        let bytes = bytes.clamp(1, lane.capacity());
        let ticket = lane.enqueue(origin, bytes);
        Some(Share { budget: Arc::clone(&self.budget), stage, origin, ticket, bytes })
    }
}

/// Bytes of the budget that a call holds or waits for, until this is dropped. Its owner must not
/// wait for a slow client meanwhile, except in the stages of bodies.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Arc<Budget>,
    stage: Stage,
    origin: Origin,
    ticket: Ticket,
    bytes: usize,
}

impl Share {
    /// Ready when the call has its bytes.
    pub(crate) fn poll_granted(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.lane().poll_admitted(self.ticket, cx)
    }

    /// Waits until the call has its bytes.
    pub(crate) async fn granted(&self) {
        poll_fn(|cx| self.poll_granted(cx)).await;
    }

    /// Returns the number of calls of the same connection that wait for this stage.
    pub(super) fn waiting_calls_of_connection(&self) -> usize {
        self.lane().waiting_calls_of(self.origin)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn budget(&self) -> &Budget {
        &self.budget
    }

    pub(super) fn lane(&self) -> &Lane {
        self.budget.lane(self.stage).expect("only stages with a lane have shares")
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.lane().remove(self.origin, self.ticket, self.bytes);
    }
}
