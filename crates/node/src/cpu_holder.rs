//! Keeps the CPU while a member waits for its disk or for the next request on a busy machine.
//!
//! Linux divides the CPU time between control groups, and between sessions. When all threads of
//! this process sleep, as during a sync of the log, a neighbour gets the CPU for a time slice of up
//! to 4 ms, and a thread that wakes up has to wait for its end. A thread that could always run
//! prevents that. This one has the lowest priority and offers the CPU to the other threads of the
//! process all the time. It runs only while requests come in and have recently had to wait for
//! neighbours, and never under a CPU quota, which it would use up.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use env::{Clock, CpuUse, nanos};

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
/// A process that uses a larger share of one CPU has no use for a thread that holds the CPU. What
/// it waits for is mostly its own threads, or another member on the same machine.
const MAX_LOAD: f64 = 0.15;

/// The last measurement of a thread.
#[derive(Clone, Copy)]
struct Measurement {
    time: Duration,
    cpu_use: CpuUse,
    /// The share of one CPU that the process used in about the last eight intervals.
    load: f64,
}

thread_local! {
    static LAST_MEASUREMENT: Cell<Measurement> =
        Cell::new(Measurement { time: Duration::ZERO, cpu_use: CpuUse::default(), load: 1.0 });
}

/// The handle of the thread that keeps the CPU for this process.
pub(crate) struct CpuHolder {
    shared: Arc<Shared>,
    /// `None` under a CPU quota.
    thread: Option<JoinHandle<()>>,
}

/// Times in nanoseconds of the member's clock.
struct Shared {
    clock: Arc<dyn Clock>,
    hold_until: AtomicU64,
    busy_until: AtomicU64,
    next_measurement: AtomicU64,
    is_parked: AtomicBool,
    stopped: AtomicBool,
}

impl CpuHolder {
    /// Returns a handle that never holds the CPU.
    pub(crate) fn without_thread(clock: Arc<dyn Clock>) -> Self {
        let shared = Arc::new(Shared {
            clock,
            hold_until: AtomicU64::new(0),
            busy_until: AtomicU64::new(0),
            next_measurement: AtomicU64::new(0),
            is_parked: AtomicBool::new(false),
            stopped: AtomicBool::new(false),
        });
        Self { shared, thread: None }
    }

    /// Starts the thread, which sleeps at first.
    pub(crate) fn start(clock: Arc<dyn Clock>) -> std::io::Result<Self> {
        let mut this = Self::without_thread(clock);
        if env::has_cpu_quota() {
            return Ok(this);
        }
        let (holder, name) = (Arc::clone(&this.shared), "cpu-holder".to_owned());
        let thread = std::thread::Builder::new().name(name).spawn(move || holder.run())?;
        this.thread = Some(thread);
        Ok(this)
    }

    /// Holds the CPU for a short time from now, if the machine is busy. To be called by the thread
    /// that handles a request.
    pub(crate) fn hold(&self, now: Duration) {
        let (shared, now_nanos) = (&*self.shared, nanos(now));
        let Some(thread) = &self.thread else { return };
        if now_nanos >= shared.busy_until.load(Ordering::Relaxed) {
            if now_nanos < shared.next_measurement.load(Ordering::Relaxed) {
                return;
            }
            shared.next_measurement.store(nanos(now + MEASURE_INTERVAL), Ordering::Relaxed);
            if !has_waited_for_neighbours(now) {
                return;
            }
            shared.busy_until.store(nanos(now + BUSY_TIME), Ordering::Relaxed);
        }
        shared.hold_until.store(nanos(now + HOLD_TIME), Ordering::SeqCst);
        if shared.is_parked.swap(false, Ordering::SeqCst) {
            thread.thread().unpark();
        }
    }
}

impl Drop for CpuHolder {
    fn drop(&mut self) {
        self.shared.stopped.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // The loop cannot panic.
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn run(&self) {
        env::lower_priority(19);
        while !self.stopped.load(Ordering::SeqCst) {
            if self.holds() {
                std::thread::yield_now();
                continue;
            }
            self.is_parked.store(true, Ordering::SeqCst);
            // Whoever extends the time from here on sees the flag, and unparks this thread.
            if !self.holds() && !self.stopped.load(Ordering::SeqCst) {
                std::thread::park();
            }
        }
    }

    fn holds(&self) -> bool {
        nanos(self.clock.now()) < self.hold_until.load(Ordering::SeqCst)
    }
}

/// Returns whether this thread has had to wait for neighbours since its last measurement, though
/// the process uses little CPU time.
fn has_waited_for_neighbours(now: Duration) -> bool {
    let Some(cpu_use) = CpuUse::read() else { return false };
    let last = LAST_MEASUREMENT.get();
    let elapsed = now.saturating_sub(last.time);
    if elapsed.is_zero() || elapsed > MAX_MEASURE_INTERVAL {
        LAST_MEASUREMENT.set(Measurement { time: now, cpu_use, load: last.load });
        return false;
    }
    let running = cpu_use.process.saturating_sub(last.cpu_use.process);
    let load = (last.load * 7.0 + running.div_duration_f64(elapsed)) / 8.0;
    LAST_MEASUREMENT.set(Measurement { time: now, cpu_use, load });
    let waiting = cpu_use.waiting.saturating_sub(last.cpu_use.waiting);
    let turns = cpu_use.turns.saturating_sub(last.cpu_use.turns);
    load < MAX_LOAD && waiting > NEIGHBOUR_WAIT * u32::try_from(turns).unwrap_or(u32::MAX)
}
