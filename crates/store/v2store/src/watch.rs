use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use pintle_env::Unpoisoned as _;

use crate::Event;
use crate::hub::Registration;

/// The maximum number of events that wait for the client of a stream.
const MAX_PENDING: usize = 100;

/// The events to wait for.
#[derive(Debug, Clone, Copy)]
pub struct WatchRequest<'a> {
    /// The path in the store, for example `/1/foo`. It need not exist.
    pub path: &'a str,
    /// Whether to include the nodes below, except hidden ones.
    pub is_recursive: bool,
    /// Whether to wait for further events after the first one.
    pub is_stream: bool,
    /// The index of the first event, or 0 for the next one.
    pub wait_index: u64,
}

/// A registered watch. Dropping it removes the registration.
#[derive(Debug)]
pub struct Watcher {
    pub(crate) queue: Arc<Queue>,
    pub(crate) start_index: u64,
    /// `None` if no further events follow.
    pub(crate) _registration: Option<Registration>,
}

impl Watcher {
    /// Returns the index of the store when the watch began, for the header `X-Etcd-Index`.
    pub fn start_index(&self) -> u64 {
        self.start_index
    }

    /// Returns the next event. `None` means that the watch has ended: the one event of a watch that
    /// is no stream was returned, the client was too slow for a stream, or events were lost because
    /// the member received a snapshot.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Arc<Event>>> {
        let mut state = self.queue.lock();
        if let Some(event) = state.events.pop_front() {
            return Poll::Ready(Some(event));
        }
        if state.has_ended {
            return Poll::Ready(None);
        }
        let replaced = match &state.waker {
            Some(waker) if waker.will_wake(context.waker()) => None,
            _ => state.waker.replace(context.waker().clone()),
        };
        // Dropping a waker runs foreign code, which may use another watcher.
        drop(state);
        drop(replaced);
        Poll::Pending
    }
}

/// The events that the client has not received yet.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    state: Mutex<QueueState>,
}

#[derive(Debug, Default)]
struct QueueState {
    events: VecDeque<Arc<Event>>,
    has_ended: bool,
    waker: Option<Waker>,
}

impl Queue {
    /// Adds an event. Returns false if the watch ends, because this was its last event or because
    /// the queue is full.
    pub(crate) fn push(
        &self,
        event: &Arc<Event>,
        is_stream: bool,
        wakers: &mut Vec<Waker>,
    ) -> bool {
        let mut state = self.lock();
        let has_space = state.events.len() < MAX_PENDING;
        if has_space {
            state.events.push_back(Arc::clone(event));
        }
        state.has_ended = !is_stream || !has_space;
        wakers.extend(state.waker.take());
        !state.has_ended
    }

    /// Ends the watch after the events that are already in the queue.
    pub(crate) fn end(&self, wakers: &mut Vec<Waker>) {
        let mut state = self.lock();
        state.has_ended = true;
        wakers.extend(state.waker.take());
    }

    fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock().unpoisoned()
    }
}
