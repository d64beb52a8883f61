//! Runs the raft loop. The thread of a request runs a step itself if steps are short, which saves a
//! switch between threads; otherwise the raft thread does.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use pintle_env::nanos;

use super::Driver;
use crate::Fatal;
use crate::context::Context;
use crate::driver::workers::FileJob;
use crate::raft_loop::queue::Input;
use crate::raft_loop::{FollowUp, RaftLoop};

/// With a longer queue, the raft thread runs the step: the threads of requests have other work.
const INLINE_LIMIT: usize = 4;
/// If steps take longer than this (in microseconds), the raft thread runs them.
const INLINE_MICROS: u64 = 1000;

impl Driver {
    /// Runs one step with the queued input. A panic fails the member and not the calling thread,
    /// which may be that of any request.
    pub(crate) fn step(&self, raft_loop: &mut RaftLoop, input: &mut Input) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| self.run_step(raft_loop, input))) {
            self.fail_after_panic(raft_loop, &*panic);
            input.clear();
        }
    }

    /// Fails the member and all waiting requests. Its state may be inconsistent, so no other step
    /// runs, and the workers end.
    pub(crate) fn fail_after_panic(&self, raft_loop: &mut RaftLoop, payload: &dyn Any) {
        self.context.fail(Fatal::from_panic(payload));
        raft_loop.fail();
        self.workers.stop();
        self.queue.take(&mut Input::default());
    }

    fn run_step(&self, raft_loop: &mut RaftLoop, input: &mut Input) {
        let begun = self.context.environment.clock.now();
        self.queue.take(input);
        if !input.proposals.is_empty() || !input.peer_events.is_empty() {
            self.workers.cpu_holder.hold(begun);
        }
        // Any sync may stall, and other voters need the heartbeats of this member meanwhile.
        let may_wait = self.context.member_status.has_fast_syncs() && !raft_loop.has_other_voters();
        raft_loop.sync_inline(may_wait);
        match raft_loop.step(begun, input) {
            Ok(follow_up) => self.run_follow_up(follow_up),
            Err(failure) => self.context.fail(failure),
        }
        let took = (self.context.environment.clock.now() - begun).as_micros() as u64;
        let smoothed = self.step_micros.load(Ordering::Relaxed);
        self.step_micros.store((smoothed * 7 + took) / 8, Ordering::Relaxed);
    }

    fn run_follow_up(&self, follow_up: FollowUp) {
        if let Some(views) = follow_up.replaced {
            let store = views.reader.clone();
            // First, because the workers wake callers who then look at the state.
            self.replace_views(views);
            self.workers.committer.replace(store.backend().clone());
            self.workers.compactions.replace_store(store);
            // The next step answers the reads that have waited for this state.
            self.context.wake();
        }
        if follow_up.commit {
            self.workers.committer.commit_sealed();
        }
        for job in follow_up.compactions {
            self.workers.compactions.add(job);
        }
        self.prepare_segment(follow_up.next_segment);
        // The receiving threads end only when the member stops.
        if let Some(job) = follow_up.snapshot {
            let _ = self.workers.snapshots.send(Some(FileJob::WriteSnapshot(Box::new(job))));
        }
        if let Some(job) = follow_up.purge {
            let _ = self.workers.snapshots.send(Some(FileJob::Purge(job)));
        }
        for job in follow_up.log_reads {
            let _ = self.workers.snapshots.send(Some(FileJob::ReadLog(job)));
        }
        if let Some(job) = follow_up.long_apply {
            let _ = self.workers.applies.send(Some(job));
        }
        if let Some(job) = follow_up.log {
            let _ = self.workers.log.send(Some(job));
        }
    }

    /// Runs a step on this thread, unless another thread is running one. That one checks the queue
    /// after it has unlocked the raft loop. `run` is called with the lock held, and calls the step.
    pub(super) fn step_if_free(&self, run: impl FnOnce(&mut dyn FnMut())) {
        let Ok(mut raft_loop) = self.raft_loop.try_lock() else { return };
        run(&mut || self.step(&mut raft_loop, &mut Input::default()));
        let is_due_earlier =
            nanos(raft_loop.wake_at()) < self.wake_at_nanos.load(Ordering::Relaxed);
        drop(raft_loop);
        // Threads that found the raft loop locked have left their input to this one.
        if is_due_earlier || self.queue.len() > 0 {
            self.context.wake();
        }
    }

    /// Runs a step on the raft thread. Returns the time of the next one that is due without input.
    pub(crate) fn step_on_raft_thread(&self, input: &mut Input) -> Duration {
        let mut raft_loop = self.raft_loop();
        self.step(&mut raft_loop, input);
        let wake_at = raft_loop.wake_at();
        self.wake_at_nanos.store(nanos(wake_at), Ordering::Relaxed);
        wake_at
    }

    /// Has the queued input processed: on this thread if steps are short, else on the raft thread.
    pub(crate) fn step_or_wake(&self) {
        if self.step_micros.load(Ordering::Relaxed) > INLINE_MICROS {
            self.context.wake();
        } else {
            self.step_if_free(|step| step());
        }
    }
}

/// Wakes the raft thread if the task that was to run the step is dropped before.
struct WakeOnDrop<'a> {
    context: &'a Context,
    armed: bool,
}

impl Drop for WakeOnDrop<'_> {
    fn drop(&mut self) {
        if self.armed {
            self.context.wake();
        }
    }
}

impl Driver {
    /// Has the queued input processed after all other ready tasks of this thread have run, so that
    /// one step handles their requests too.
    pub(crate) async fn step_after_ready_tasks(&self) {
        if self.step_micros.load(Ordering::Relaxed) > INLINE_MICROS {
            self.context.wake();
            return;
        }
        let mut guard = WakeOnDrop { context: &self.context, armed: true };
        yield_to_ready_tasks().await;
        guard.armed = false;
        match self.queue.len() {
            0 => {}
            1..=INLINE_LIMIT if self.request_inline_step() => {}
            _ => self.context.wake(),
        }
    }
}

/// Lets the other ready tasks of this thread run. Unlike `tokio::task::yield_now` it does not poll
/// for I/O, which would cost two system calls per request.
pub(crate) async fn yield_to_ready_tasks() {
    let mut has_yielded = false;
    std::future::poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
