//! The calls of a connection by slot, and the list of slots to poll.
//!
//! The slot of a call is that of its HTTP/2 stream. The timer and the stop signal of the connection
//! have slots too.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use pintle_env::Unpoisoned as _;
use pintle_http2::StreamKey;

/// The slots whose wakers were called, from any thread, since the connection's task took them.
#[derive(Debug, Default)]
pub(super) struct WokenSlots {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    slots: Vec<usize>,
    task: Option<Waker>,
}

impl WokenSlots {
    /// Sets the waker of the connection's task.
    pub(super) fn register(&self, task: &Waker) {
        let mut inner = self.inner.lock().unpoisoned();
        if !inner.task.as_ref().is_some_and(|known| known.will_wake(task)) {
            inner.task = Some(task.clone());
        }
    }

    /// Moves the slots to the end of `into`.
    pub(super) fn take(&self, into: &mut impl Extend<usize>) {
        let mut inner = self.inner.lock().unpoisoned();
        into.extend(inner.slots.drain(..));
    }

    fn add(&self, slot: usize) {
        let task = {
            let mut inner = self.inner.lock().unpoisoned();
            inner.slots.push(slot);
            // The first slot has woken the task for all that follow.
            if inner.slots.len() == 1 { inner.task.clone() } else { None }
        };
        if let Some(task) = task {
            task.wake();
        }
    }
}

/// The waker of one slot. It adds the slot to the list once, however often it is called before the
/// next poll.
#[derive(Debug)]
struct SlotWaker {
    woken: Arc<WokenSlots>,
    slot: usize,
    is_woken: AtomicBool,
}

impl Wake for SlotWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            self.woken.add(self.slot);
        }
    }
}

/// Polls futures so that they wake one slot.
#[derive(Debug)]
pub(super) struct SlotPoller {
    state: Arc<SlotWaker>,
    waker: Waker,
}

impl SlotPoller {
    pub(super) fn new(woken: &Arc<WokenSlots>, slot: usize) -> Self {
        let woken = Arc::clone(woken);
        let state = Arc::new(SlotWaker { woken, slot, is_woken: AtomicBool::new(false) });
        Self { waker: Waker::from(Arc::clone(&state)), state }
    }

    /// Has the slot polled again.
    pub(super) fn wake(&self) {
        self.waker.wake_by_ref();
    }

    /// Polls a future with the waker of this slot.
    pub(super) fn poll<F: Future + Unpin>(&self, future: &mut F) -> Poll<F::Output> {
        // A swap, not a store: it synchronizes with a waker that found the flag set and did
        // nothing, so that this poll sees what that waker's thread wrote before.
        self.state.is_woken.swap(false, Ordering::AcqRel);
        std::pin::Pin::new(future).poll(&mut Context::from_waker(&self.waker))
    }
}

/// The slot of a stream, with its current call.
#[derive(Debug)]
struct CallSlot<T> {
    poller: SlotPoller,
    call: Option<(StreamKey, T)>,
}

/// The calls of a connection.
#[derive(Debug)]
pub(super) struct Calls<T> {
    woken: Arc<WokenSlots>,
    slots: Vec<CallSlot<T>>,
}

impl<T> Calls<T> {
    pub(super) fn new(woken: &Arc<WokenSlots>) -> Self {
        Self { woken: Arc::clone(woken), slots: Vec::new() }
    }

    pub(super) fn insert(&mut self, key: StreamKey, call: T) {
        while self.slots.len() <= key.slot() {
            let poller = SlotPoller::new(&self.woken, self.slots.len());
            self.slots.push(CallSlot { poller, call: None });
        }
        self.slots[key.slot()].call = Some((key, call));
    }

    /// Returns the call of a stream, unless the slot belongs to another stream by now.
    pub(super) fn get(&mut self, key: StreamKey) -> Option<(&mut T, &SlotPoller)> {
        let call_slot = self.slots.get_mut(key.slot())?;
        let (of, call) = call_slot.call.as_mut()?;
        (*of == key).then_some((call, &call_slot.poller))
    }

    pub(super) fn remove(&mut self, key: StreamKey) -> Option<T> {
        let call_slot = self.slots.get_mut(key.slot())?;
        call_slot.call.take_if(|(of, _)| *of == key).map(|(_, call)| call)
    }

    /// Returns the stream whose call is in this slot.
    pub(super) fn key_at(&self, slot: usize) -> Option<StreamKey> {
        self.slots.get(slot)?.call.as_ref().map(|(key, _)| *key)
    }

    pub(super) fn keys(&self) -> Vec<StreamKey> {
        self.slots.iter().filter_map(|call_slot| Some(call_slot.call.as_ref()?.0)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use tokio::sync::oneshot;
    use tokio::time::sleep;

    use super::*;

    /// Another thread wakes the slot while the future is polled.
    #[tokio::test]
    async fn no_wake_is_lost_during_a_poll() {
        let woken = Arc::new(WokenSlots::default());
        let poller = SlotPoller::new(&woken, 7);
        let (outcomes, senders) = std::sync::mpsc::channel::<oneshot::Sender<()>>();
        let thread = std::thread::spawn(move || {
            for sender in senders {
                let _ = sender.send(());
            }
        });
        let mut slots = Vec::new();
        for round in 0..20_000 {
            let (sender, mut outcome) = oneshot::channel();
            outcomes.send(sender).expect("the other thread receives it");
            let mut polls = round % 5;
            let done = poll_fn(|cx| {
                woken.register(cx.waker());
                slots.clear();
                woken.take(&mut slots);
                assert!(slots.iter().all(|slot| *slot == 7));
                while poller.poll(&mut outcome).is_pending() {
                    if polls == 0 {
                        return Poll::Pending;
                    }
                    polls -= 1;
                }
                Poll::Ready(())
            });
            // The timer comes first, as its own wake would complete the future.
            tokio::select! {
                biased;
                () = sleep(Duration::from_secs(60)) => panic!("the wake was lost"),
                () = done => {}
            }
        }
        drop(outcomes);
        thread.join().expect("the thread does not panic");
    }

    #[test]
    fn a_call_is_found_only_by_the_key_of_its_stream() {
        let mut connection = pintle_http2::Connection::new(pintle_http2::Config::default());
        let mut keys = Vec::new();
        let mut open = |connection: &mut pintle_http2::Connection, id: u8, preface: &[u8]| {
            let mut block = Vec::new();
            for (name, value) in [(":method", "POST"), (":scheme", "http"), (":path", "/")] {
                pintle_http2::encode(&mut block, name.as_bytes(), value.as_bytes());
            }
            let header = [0, 0, block.len() as u8, 1, 4, 0, 0, 0, id];
            let bytes = [preface, &header, &block].concat();
            match connection.next(&mut &bytes[..]) {
                Some(pintle_http2::Event::Head { stream, .. }) => keys.push(stream),
                other => panic!("{other:?}"),
            }
        };
        let preface = [pintle_http2::PREFACE, &[0, 0, 0, 4, 0, 0, 0, 0, 0]].concat();
        open(&mut connection, 1, &preface);
        connection.fail(pintle_http2::ErrorCode::NO_ERROR, b"");
        let mut again = pintle_http2::Connection::new(pintle_http2::Config::default());
        let _ = again.next(&mut &preface[..]);
        open(&mut again, 3, b"");
        let [first, second] = keys[..] else { panic!("{keys:?}") };
        assert_eq!(first.slot(), second.slot());
        let mut calls = Calls::new(&Arc::new(WokenSlots::default()));
        calls.insert(first, "first");
        assert!(calls.get(second).is_none() && calls.remove(second).is_none());
        calls.insert(second, "second");
        assert!(calls.get(first).is_none());
        assert_eq!(calls.key_at(second.slot()), Some(second));
        assert_eq!(calls.remove(second), Some("second"));
        assert!(calls.keys().is_empty());
    }
}
