//! Keeps the CPU while a member waits for its disk or for the next request on a busy machine.
//!
//! Linux divides the CPU time between control groups, and between sessions. When all threads of
//! this process sleep, as during a sync of the log, a neighbour gets the CPU for a time slice of up
//! to 4 ms, and a thread that wakes up has to wait for its end. A thread that could always run
//! prevents that. This one has the lowest priority and offers the CPU to the other threads of the
//! process all the time. It runs only while requests come in and keep having to wait for
//! neighbours, and never under a CPU quota, which it would use up.

use std::cell::RefCell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::Thread;
use std::time::Duration;

use env::{CpuUse, nanos};

use crate::context::Context;

/// The time for which the CPU is held after a request. In a shorter time, the turns of neighbours
/// would keep the next request from coming.
const HOLD_TIME: Duration = Duration::from_millis(10);
/// The interval at which a thread looks how long it has waited for a CPU.
const MEASURE_INTERVAL: Duration = Duration::from_millis(10);
/// An interval between two measurements that is too long for a conclusion.
const MAX_MEASURE_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which the machine is taken for busy.
const BUSY_TIME: Duration = Duration::from_secs(2);
/// The mean time for which a thread waits for its turn if neighbours use up their time slices.
/// Threads of the same process give way sooner.
const NEIGHBOUR_WAIT: Duration = Duration::from_millis(1);
/// The number of the last eight intervals that must have such waits. A short burst of another
/// process must not cost [`BUSY_TIME`] of a CPU.
const MIN_WAITING_INTERVALS: u32 = 5;
/// A process that uses a larger share of one CPU has no use for a thread that holds the CPU. What
/// it waits for is mostly its own threads, or another member on the same machine.
const MAX_LOAD: f64 = 0.15;

/// The last measurement of a thread.
struct Measurement {
    time: Duration,
    cpu_use: CpuUse,
    /// The share of one CPU that the process used in about the last eight intervals.
    load: f64,
    /// One bit for each of the last eight intervals, set if the thread had long waits in it.
    waits: u8,
}

impl Measurement {
    fn new() -> Self {
        Self { time: Duration::ZERO, cpu_use: CpuUse::default(), load: 1.0, waits: 0 }
    }

    /// Adds the interval up to `now`. Returns whether the thread has had to wait for neighbours in
    /// it and in most intervals before, though the process uses little CPU time.
    fn update(&mut self, now: Duration, cpu_use: CpuUse) -> bool {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.time, now));
        let before = std::mem::replace(&mut self.cpu_use, cpu_use);
        if elapsed.is_zero() || elapsed > MAX_MEASURE_INTERVAL {
            return false;
        }
        let running = cpu_use.process.saturating_sub(before.process);
        self.load = (self.load * 7.0 + running.div_duration_f64(elapsed)) / 8.0;
        let turns = u32::try_from(cpu_use.turns.saturating_sub(before.turns)).unwrap_or(u32::MAX);
        let has_waited = cpu_use.waiting.saturating_sub(before.waiting) > NEIGHBOUR_WAIT * turns;
        self.waits = self.waits << 1 | u8::from(has_waited);
        has_waited && self.waits.count_ones() >= MIN_WAITING_INTERVALS && self.load < MAX_LOAD
    }
}

thread_local! {
    static LAST_MEASUREMENT: RefCell<Measurement> = RefCell::new(Measurement::new());
}

/// The handle of the thread that keeps the CPU for this process.
/// Times are in nanoseconds of the member's clock.
#[derive(Default)]
pub(crate) struct CpuHolder {
    /// Empty if no thread runs, as under a CPU quota.
    thread: OnceLock<Thread>,
    hold_until: AtomicU64,
    busy_until: AtomicU64,
    next_measurement: AtomicU64,
    is_parked: AtomicBool,
}

impl CpuHolder {
    /// Holds the CPU for a short time from now, if the machine is busy. To be called by the thread
    /// that handles a request.
    pub(crate) fn hold(&self, now: Duration) {
        let now_nanos = nanos(now);
        let Some(thread) = self.thread.get() else { return };
        if now_nanos >= self.busy_until.load(Ordering::Relaxed) {
            if now_nanos < self.next_measurement.load(Ordering::Relaxed) {
                return;
            }
            self.next_measurement.store(nanos(now + MEASURE_INTERVAL), Ordering::Relaxed);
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
        env::lower_priority(19);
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

/// Takes a measurement of this thread. Returns whether it shows a busy machine.
fn has_waited_for_neighbours(now: Duration) -> bool {
    let Some(cpu_use) = CpuUse::read() else { return false };
    LAST_MEASUREMENT.with_borrow_mut(|last| last.update(now, cpu_use))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Measures one interval per character: `w` with long waits for a CPU, `.` without, and `_` for
    /// a long pause. Returns the positions at which the machine is taken for busy.
    fn busy_at(load: f64, intervals: &str) -> Vec<usize> {
        let mut last = Measurement { load, ..Measurement::new() };
        let is_busy = |(_, interval): &(usize, char)| {
            let elapsed = if *interval == '_' { BUSY_TIME } else { MEASURE_INTERVAL };
            let waiting = if *interval == 'w' { NEIGHBOUR_WAIT * 8 } else { Duration::ZERO };
            let cpu_use = CpuUse {
                process: last.cpu_use.process + elapsed.mul_f64(load),
                waiting: last.cpu_use.waiting + waiting,
                turns: last.cpu_use.turns + 2,
            };
            last.update(last.time + elapsed, cpu_use)
        };
        intervals.chars().enumerate().filter(is_busy).map(|(at, _)| at).collect()
    }

    #[test]
    fn short_bursts_of_other_processes_do_not_make_the_machine_busy() {
        assert_eq!(busy_at(0.05, "w...w...w...ww......www.......w"), [0; 0]);
    }

    #[test]
    fn lasting_waits_make_the_machine_busy_until_they_end() {
        assert_eq!(busy_at(0.05, "www.ww_w_......w"), [5, 7]);
    }

    #[test]
    fn a_process_with_much_work_waits_for_itself() {
        assert_eq!(busy_at(0.5, "wwwwwwww"), [0; 0]);
    }
}
