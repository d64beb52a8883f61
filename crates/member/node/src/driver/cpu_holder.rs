//! Keeps the CPU while a member waits for its disk or for the next request on a busy machine.
//!
//! Linux divides the CPU time between control groups, and between sessions. When all threads of
//! this process sleep, as during a sync of the log, a neighbour gets the CPU for a time slice of up
//! to 4 ms, and a thread that wakes up has to wait for its end. A thread that could always run
//! prevents that. This one has the lowest priority and offers the CPU to the other threads of the
//! process all the time. It runs only while requests come in and keep having to wait for
//! neighbours, and never under a CPU quota, which it would use up.

use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::Thread;
use std::time::Duration;

use pintle_env::{CpuUse, nanos};

use crate::context::Context;

/// The time for which the CPU is held after a request. In a shorter time, the turns of neighbours
/// would keep the next request from coming.
const HOLD_TIME: Duration = Duration::from_millis(10);
/// The interval at which a thread looks how long it has waited for a CPU. It spans many turns, so
/// that a short burst of another process does not count.
const MEASURE_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which the machine is taken for busy.
const BUSY_TIME: Duration = Duration::from_secs(4);
/// The share of its time that a thread must have waited. Beside neighbours that use up their time
/// slices it is about 70%, beside other members on the same two CPUs about 20%.
const MIN_WAITING: f64 = 0.5;
/// A process that uses a larger share of one CPU has no use for a thread that holds the CPU. What
/// it waits for is mostly its own threads, or another member on the same machine.
const MAX_LOAD: f64 = 0.15;

thread_local! {
    /// The time and the result of this thread's last measurement.
    static LAST_MEASUREMENT: Cell<Option<(Duration, CpuUse)>> = const { Cell::new(None) };
}

/// The handle of the thread that keeps the CPU for this process.
/// Times are in nanoseconds of the member's clock.
#[derive(Default)]
pub(crate) struct CpuHolder {
    /// Empty if no thread runs, as under a CPU quota.
    thread: OnceLock<Thread>,
    hold_until: AtomicU64,
    busy_until: AtomicU64,
    is_parked: AtomicBool,
}

impl CpuHolder {
    /// Holds the CPU for a short time from now, if the machine is busy. To be called by each thread
    /// for which a request waits.
    pub(crate) fn hold(&self, now: Duration) {
        let now_nanos = nanos(now);
        let Some(thread) = self.thread.get() else { return };
        if now_nanos >= self.busy_until.load(Ordering::Relaxed) {
            if !has_waited_for_neighbours(now) {
                return;
            }
            self.busy_until.store(nanos(now + BUSY_TIME), Ordering::Relaxed);
        }
        self.hold_until.store(nanos(now + HOLD_TIME), Ordering::SeqCst);
        if self.is_parked.swap(false, Ordering::SeqCst) {
            thread.unpark();
        }
    }

    /// Runs the thread, which sleeps at first, until it is unparked after the member has stopped.
    pub(crate) fn run(&self, context: &Context) {
        let (clock, stopped) = (&context.environment.clock, &context.member_status.stopped);
        let holds = || nanos(clock.now()) < self.hold_until.load(Ordering::SeqCst);
        self.thread.get_or_init(std::thread::current);
        pintle_env::lower_priority(19);
        while !stopped.is_set() {
            if holds() {
                std::thread::yield_now();
                continue;
            }
            self.is_parked.store(true, Ordering::SeqCst);
            // Whoever extends the time from here on sees the flag, and unparks this thread.
            if !holds() && !stopped.is_set() {
                std::thread::park();
            }
        }
    }
}

/// Takes a measurement of this thread if one is due. Returns whether it shows a busy machine.
fn has_waited_for_neighbours(now: Duration) -> bool {
    let last = LAST_MEASUREMENT.get();
    if last.is_some_and(|(time, _)| now < time + MEASURE_INTERVAL) {
        return false;
    }
    let cpu_use = CpuUse::read().unwrap_or_default();
    LAST_MEASUREMENT.set(Some((now, cpu_use)));
    last.is_some_and(|(time, before)| is_busy(now.saturating_sub(time), before, cpu_use))
}

/// Returns whether a thread has waited much for a CPU in an interval, though the process has used
/// little CPU time.
fn is_busy(interval: Duration, before: CpuUse, after: CpuUse) -> bool {
    after.waiting.saturating_sub(before.waiting) > interval.mul_f64(MIN_WAITING)
        && after.process.saturating_sub(before.process) < interval.mul_f64(MAX_LOAD)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_waits_of_a_process_with_little_work_make_the_machine_busy() {
        let ms = Duration::from_millis;
        let before = CpuUse { process: ms(500), waiting: ms(500) };
        let is_busy_with = |process: u64, waiting: u64| {
            let after = CpuUse { process: ms(500 + process), waiting: ms(500 + waiting) };
            is_busy(MEASURE_INTERVAL, before, after)
        };
        assert!(is_busy_with(10, 70));
        assert!(!is_busy_with(10, 30), "a burst of another process, or other members");
        assert!(!is_busy_with(80, 70), "its own threads");
    }
}
