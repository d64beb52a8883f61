//! Steps of the raft loop on the threads that serve clients.
//!
//! The guarantee: a step that waits for the disk keeps no connection from being served for longer
//! than about 200 ms.
//!
//! A task never runs a step itself. It asks its thread, which leaves the runtime for the step and
//! enters it again afterwards. Meanwhile another thread can run the tasks of that runtime.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};
use std::time::Duration;

use pintle_env::Unpoisoned as _;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use super::Driver;

/// The duration of a step after which another thread runs the tasks of its runtime.
const TAKEOVER_AFTER: Duration = Duration::from_millis(100);

thread_local! {
    static REQUEST: RefCell<StepRequest> = RefCell::default();
}

/// The means by which tasks ask their thread for a step.
#[derive(Default)]
struct StepRequest {
    /// The member whose steps this thread runs, by the address of its driver; 0 for none.
    driver: usize,
    is_requested: bool,
    /// Wakes the future that makes the thread leave its runtime.
    waker: Option<Waker>,
}

/// The step for which a thread has left its runtime, if there is one.
#[derive(Default)]
pub(super) struct InlineStep(Mutex<Option<LeftRuntime>>);

struct LeftRuntime {
    runtime: Arc<Runtime>,
    since: Duration,
    /// Set while another thread runs the runtime, which it leaves when this is dropped.
    takeover: Option<oneshot::Sender<()>>,
}

impl InlineStep {
    fn lock(&self) -> MutexGuard<'_, Option<LeftRuntime>> {
        self.0.lock().unpoisoned()
    }
}

impl Driver {
    /// Runs the tasks of a runtime until `until` completes, and the steps that they ask for.
    pub(crate) fn run_with_steps(&self, runtime: &Arc<Runtime>, until: impl Future<Output = ()>) {
        REQUEST.set(StepRequest { driver: self.address(), ..StepRequest::default() });
        // This timer also comes before the timeout of any new request. That saves a system call,
        // with which the runtime wakes itself for a timer that is earlier than all others.
        runtime.spawn(async {
            loop {
                tokio::time::sleep(pintle_env::COLLECT_INTERVAL).await;
                pintle_env::collect_freed_memory();
            }
        });
        let mut until = pin!(until);
        let mut is_step_next = poll_fn(|cx| match take_request(cx.waker()) {
            true => Poll::Ready(true),
            false => until.as_mut().poll(cx).map(|()| false),
        });
        // The reads of a step have no timeout: it cannot go on without them.
        let timeout = self.context.limits.disk_read_timeout;
        while pintle_env::with_read_timeout(timeout, || runtime.block_on(&mut is_step_next)) {
            self.step_if_free(|step| {
                let (runtime, since) = (Arc::clone(runtime), self.context.now());
                *self.inline_step.lock() = Some(LeftRuntime { runtime, since, takeover: None });
                step();
                *self.inline_step.lock() = None;
            });
        }
        REQUEST.take();
    }

    /// Asks this thread for a step. Returns false if it runs none for this member.
    pub(super) fn request_inline_step(&self) -> bool {
        REQUEST.with_borrow_mut(|request| {
            if request.driver != self.address() {
                return false;
            }
            request.is_requested = true;
            if let Some(waker) = request.waker.take() {
                waker.wake();
            }
            true
        })
    }

    /// Has a blocking thread run the tasks of a thread that is held up in a step, until it ends.
    pub(crate) fn take_over_blocked_runtime(&self) {
        let now = self.context.now();
        let mut step = self.inline_step.lock();
        let Some(left) = step.as_mut() else { return };
        if left.takeover.is_none() && now >= left.since + TAKEOVER_AFTER {
            let (takeover, step_ended) = oneshot::channel();
            left.takeover = Some(takeover);
            let (runtime, timeout) =
                (Arc::clone(&left.runtime), self.context.limits.disk_read_timeout);
            let run_tasks = move || runtime.block_on(step_ended);
            drop(crate::spawn_blocking(move || pintle_env::with_read_timeout(timeout, run_tasks)));
        }
    }

    fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }
}

/// Returns whether a task has asked for a step. If not, the next one that does wakes `waker`.
fn take_request(waker: &Waker) -> bool {
    REQUEST.with_borrow_mut(|request| {
        if !request.is_requested {
            request.waker = Some(waker.clone());
        }
        std::mem::take(&mut request.is_requested)
    })
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::runtime::Builder;

    use super::*;
    use crate::driver::tests::cluster::Cluster;
    use crate::raft_loop::queue::Command;

    #[tokio::test]
    async fn tasks_run_while_their_thread_is_held_up_in_a_step() {
        let cluster = Cluster::new(1);
        let driver = Arc::clone(&cluster.members[0].node.driver);
        let runtime = Arc::new(Builder::new_current_thread().enable_time().build().unwrap());
        let (tasks, own) = (runtime.handle().clone(), Arc::clone(&driver));
        let (stop, stopped) = oneshot::channel::<()>();
        let until = async { drop(stopped.await) };
        let thread = std::thread::spawn(move || own.run_with_steps(&runtime, until));

        // The second round shows that the thread has got its runtime back.
        for _ in 0..2 {
            let ((enter, entered), (release, released)) = (oneshot::channel(), mpsc::channel());
            driver.queue.push_command(Command::Call(Box::new(move |_| {
                enter.send(()).unwrap();
                released.recv().unwrap()
            })));
            let own = Arc::clone(&driver);
            tasks.spawn(async move { own.step_after_ready_tasks().await });
            entered.await.unwrap();
            cluster.clock.advance(TAKEOVER_AFTER);
            driver.take_over_blocked_runtime();
            let thread_id = || tasks.spawn(async { std::thread::current().id() });
            assert_ne!(thread_id().await.unwrap(), thread.thread().id());
            release.send(()).unwrap();
            while thread_id().await.unwrap() != thread.thread().id() {}
            driver.step_micros.store(0, std::sync::atomic::Ordering::Relaxed);
        }
        drop(stop);
        thread.join().unwrap();
    }
}
