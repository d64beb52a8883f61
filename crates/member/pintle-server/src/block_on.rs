//! Waits for a future on any thread. tokio's `block_on` would panic inside a runtime.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use pintle_env::{Clock as _, RealClock};

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Returns the output of a future that needs no runtime, or `None` after the timeout.
pub(crate) fn block_on<T>(future: impl Future<Output = T>, timeout: Duration) -> Option<T> {
    let clock = RealClock::new();
    let deadline = clock.now().saturating_add(timeout);
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    // A task of tokio that has used up its budget makes no progress until it yields.
    let mut future = pin!(tokio::task::unconstrained(future));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return Some(output),
            Poll::Pending => thread::park_timeout(deadline.checked_sub(clock.now())?),
        }
    }
}
