//! A [`FairQueue`] that the threads of a member share, with the wakers of the calls that wait.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use pintle_env::Unpoisoned as _;
use prometheus::{IntGauge, IntGaugeVec, Opts, Registry};

use super::fair_queue::{FairQueue, Origin, Ticket};
use crate::metrics::register_metric;

/// The gauges of all lanes.
pub(super) struct LaneMetrics {
    capacity: IntGaugeVec,
    held: IntGaugeVec,
    waiting_bytes: IntGaugeVec,
    waiting_calls: IntGaugeVec,
}

impl LaneMetrics {
    pub(super) fn new(registry: &Registry) -> Self {
        let gauges = |name: &str, help: &str| {
            let opts = Opts::new(format!("pintle_budget_{name}"), help);
            register_metric(registry, IntGaugeVec::new(opts, &["kind"]))
        };
        Self {
            capacity: gauges("capacity_bytes", "The bytes that large calls may have in flight."),
            held: gauges("in_flight_bytes", "The bytes that large calls have in flight."),
            waiting_bytes: gauges("waiting_bytes", "The bytes for which calls wait."),
            waiting_calls: gauges("waiting_calls", "The number of calls that wait for their turn."),
        }
    }
}

/// One part of the budget.
#[derive(Debug)]
pub(super) struct Lane {
    state: Mutex<State>,
    capacity: IntGauge,
    held: IntGauge,
    waiting_bytes: IntGauge,
    waiting_calls: IntGauge,
}

#[derive(Debug)]
struct State {
    queue: FairQueue,
    waiting: BTreeMap<Ticket, Option<Waker>>,
}

impl Lane {
    pub(super) fn new(kind: &str, capacity: usize, metrics: &LaneMetrics) -> Self {
        let state = State { queue: FairQueue::new(capacity), waiting: BTreeMap::new() };
        let lane = Self {
            state: Mutex::new(state),
            capacity: metrics.capacity.with_label_values(&[kind]),
            held: metrics.held.with_label_values(&[kind]),
            waiting_bytes: metrics.waiting_bytes.with_label_values(&[kind]),
            waiting_calls: metrics.waiting_calls.with_label_values(&[kind]),
        };
        lane.change(|_| ());
        lane
    }

    pub(super) fn capacity(&self) -> usize {
        self.capacity.get() as usize
    }

    pub(super) fn waiting_calls(&self) -> usize {
        self.waiting_calls.get() as usize
    }

    pub(super) fn waiting_calls_of(&self, origin: Origin) -> usize {
        self.lock().queue.waiting_calls_of(origin)
    }

    pub(super) fn set_capacity(&self, capacity: usize) {
        self.change(|state| state.queue.set_capacity(capacity));
    }

    /// Adds a call, which may be admitted at once.
    pub(super) fn enqueue(&self, origin: Origin, bytes: usize) -> Ticket {
        self.change(|state| {
            let ticket = state.queue.enqueue(origin, bytes);
            state.waiting.insert(ticket, None);
            ticket
        })
    }

    /// Ready when a call is admitted.
    pub(super) fn poll_admitted(&self, ticket: Ticket, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.lock();
        let Some(waker) = state.waiting.get_mut(&ticket) else { return Poll::Ready(()) };
        *waker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Ends a call, whether it waits or is admitted.
    pub(super) fn remove(&self, origin: Origin, ticket: Ticket, bytes: usize) {
        self.change(|state| match state.waiting.remove(&ticket) {
            Some(_) => state.queue.cancel(origin, ticket),
            None => state.queue.release(origin, bytes),
        });
    }

    /// Changes the state, and admits all calls for which there is room then.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.lock();
        let result = change(&mut state);
        let mut admitted = Vec::new();
        while let Some(ticket) = state.queue.admit() {
            admitted.extend(state.waiting.remove(&ticket).flatten());
        }
        self.capacity.set(state.queue.capacity() as i64);
        self.held.set(state.queue.held_bytes() as i64);
        self.waiting_bytes.set(state.queue.waiting_bytes() as i64);
        self.waiting_calls.set(state.waiting.len() as i64);
        drop(state);
        admitted.into_iter().for_each(Waker::wake);
        result
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unpoisoned()
    }
}
