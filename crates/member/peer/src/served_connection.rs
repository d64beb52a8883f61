//! A connection of the server that other threads can advance too.
//!
//! The thread that has queued a few messages writes them itself, which saves waking the thread
//! `peer`. The socket does not block. Whatever it does not take at once is left to that thread.

use std::pin::Pin;
use std::sync::{Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use pintle_env::Unpoisoned as _;
use tokio::runtime::Handle;
use tokio::sync::Notify;

/// The handle of a connection for the stream that it carries.
#[derive(Default)]
pub(crate) struct ServedConnection {
    work: Mutex<Option<Work>>,
    closing: Notify,
}

struct Work {
    future: Pin<Box<dyn Future<Output = ()> + Send>>,
    is_done: bool,
    /// The waker of the connection's task.
    waker: Waker,
    runtime: Handle,
}

impl Work {
    fn poll(&mut self) -> Poll<()> {
        let mut context = Context::from_waker(&self.waker);
        self.is_done = self.is_done || self.future.as_mut().poll(&mut context).is_ready();
        if self.is_done { Poll::Ready(()) } else { Poll::Pending }
    }
}

/// Drops the future, which has the socket and refers to its connection, when the task ends.
struct EndOnDrop<'a>(&'a ServedConnection);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        let work = self.0.work().take();
        drop(work);
    }
}

impl ServedConnection {
    fn work(&self) -> MutexGuard<'_, Option<Work>> {
        self.work.lock().unpoisoned()
    }

    /// Runs the future that serves the connection, until it ends or the connection is closed.
    pub(crate) async fn run(&self, future: impl Future<Output = ()> + Send + 'static) {
        let _end = EndOnDrop(self);
        let waker = std::future::poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        *self.work() = Some(Work {
            future: Box::pin(future),
            is_done: false,
            waker,
            runtime: Handle::current(),
        });
        let served =
            std::future::poll_fn(|_| self.work().as_mut().map_or(Poll::Ready(()), Work::poll));
        tokio::select! {
            () = served => {}
            () = self.closing.notified() => {}
        }
    }

    pub(crate) fn close(&self) {
        self.closing.notify_one();
    }

    /// Advances the connection on this thread. Returns false if its task must be woken instead.
    pub(crate) fn advance(&self) -> bool {
        let Ok(mut work) = self.work.try_lock() else { return false };
        let Some(work) = work.as_mut() else { return false };
        let runtime = work.runtime.clone();
        let _entered = runtime.enter();
        work.poll().is_pending()
    }
}

impl std::fmt::Debug for ServedConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServedConnection").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn the_task_writes_what_a_full_socket_has_not_taken_from_another_thread() {
        let (mut socket, mut other_end) = tokio::io::duplex(4);
        let connection = Arc::new(ServedConnection::default());
        let is_queued = Arc::new(AtomicBool::new(false));
        let (own, flag) = (Arc::clone(&connection), Arc::clone(&is_queued));
        // Like a stream whose waker the sender has taken, this wakes nobody.
        let queued = std::future::poll_fn(move |_| match flag.load(Ordering::SeqCst) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        });
        let serve = async move {
            socket.write_u8(1).await.unwrap();
            queued.await;
            socket.write_all(b"a long message").await.unwrap();
        };
        tokio::spawn(async move { own.run(serve).await });
        other_end.read_u8().await.unwrap();
        is_queued.store(true, Ordering::SeqCst);
        assert!(std::thread::spawn(move || connection.advance()).join().unwrap());
        let mut received = String::new();
        other_end.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "a long message");
    }
}
