//! Many requests at once: when they are due, and how long they take.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use pintle_client::Error as CallError;
use pintle_env::Unpoisoned as _;
use pintle_print::progress::{Progress, Unit};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// The amount of requests of a load.
#[derive(Debug, Clone, Copy)]
pub(super) enum Amount {
    /// So many requests per second, for some time.
    Rate { per_second: u32, duration: Duration },
    /// So many requests, as fast as possible. The first error ends the load.
    Total(u64),
}

/// The requests that have ended.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// The number of successful requests.
    pub(super) successes: u64,
    /// The number of occurrences of each error.
    errors: BTreeMap<String, u64>,
    /// The duration of the load.
    pub(super) took: Duration,
    /// The duration of the slowest successful request, in seconds.
    pub(super) slowest: f64,
    /// The sum of the durations, and of their squares.
    sum: f64,
    squares: f64,
}

impl Report {
    fn add(&mut self, took: Duration, result: Result<(), CallError>) {
        if let Err(error) = result {
            *self.errors.entry(error.to_string()).or_default() += 1;
            return;
        }
        let seconds = took.as_secs_f64();
        self.successes += 1;
        self.slowest = self.slowest.max(seconds);
        self.sum += seconds;
        self.squares += seconds * seconds;
    }

    /// Returns the lines about failed requests; none if all have succeeded.
    pub(super) fn describe_errors(&self) -> Vec<String> {
        if self.errors.is_empty() {
            return Vec::new();
        }
        let errors = self.errors.iter();
        let errors = errors.map(|(error, count)| format!("FAIL: ERROR({error}) -> {count}"));
        ["FAIL: too many errors".to_owned()].into_iter().chain(errors).collect()
    }

    /// Returns the number of successful requests per second.
    pub(super) fn rate(&self) -> f64 {
        self.successes as f64 / self.took.as_secs_f64()
    }

    /// Returns the standard deviation of the durations, in seconds.
    pub(super) fn deviation(&self) -> f64 {
        let count = (self.successes as f64).max(1.0);
        let average = self.sum / count;
        (self.squares / count - average * average).max(0.0).sqrt()
    }
}

/// A running load. Clones control the same one.
#[derive(Debug, Clone)]
pub(super) struct Load {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    amount: Amount,
    start: Instant,
    /// The time of the next request.
    next: Instant,
    /// The number of requests that have begun.
    begun: u64,
    is_stopped: bool,
    report: Report,
    progress: Progress,
}

impl Load {
    /// Prepares a load, which begins now.
    pub(super) fn new(amount: Amount) -> Load {
        let (action, total) = match amount {
            Amount::Rate { duration, .. } => ("Writing, seconds:", duration.as_secs()),
            Amount::Total(total) => ("Writing", total),
        };
        let start = Instant::now();
        let state = State {
            amount,
            start,
            next: start,
            begun: 0,
            is_stopped: false,
            report: Report::default(),
            progress: Progress::new(action, Unit::Items, Some(total)),
        };
        Load { state: Arc::new(Mutex::new(state)) }
    }

    /// Sends requests from `clients` tasks, each of which waits for its last one. Returns after the
    /// last request has ended.
    pub(super) async fn run<Call, Reply>(&self, clients: usize, call: Call) -> Report
    where
        Call: Fn(usize) -> Reply + Clone + Send + 'static,
        Reply: Future<Output = Result<(), CallError>> + Send + 'static,
    {
        let mut tasks = JoinSet::new();
        for client in 0..clients {
            let (load, call) = (self.clone(), call.clone());
            tasks.spawn(async move {
                while let Some(due) = load.begin() {
                    let now = Instant::now();
                    if due > now {
                        sleep_until(due).await;
                    }
                    let start = Instant::now();
                    let result = call(client).await;
                    load.end(start.elapsed(), result);
                }
            });
        }
        while tasks.join_next().await.is_some() {}
        let mut state = self.state();
        let took = state.start.elapsed();
        Report { took, ..std::mem::take(&mut state.report) }
    }

    /// Starts no further requests.
    pub(super) fn stop(&self) {
        self.state().is_stopped = true;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unpoisoned()
    }

    /// Returns the time of the next request; `None` at the end.
    fn begin(&self) -> Option<Instant> {
        let mut state = self.state();
        // If all clients were busy, the rate stays as it is: the delay is not caught up on.
        let due = state.next.max(Instant::now());
        let (is_over, interval) = match state.amount {
            Amount::Rate { per_second, duration } => {
                (due >= state.start + duration, Duration::from_secs(1) / per_second)
            }
            Amount::Total(total) => (state.begun >= total, Duration::ZERO),
        };
        if is_over || state.is_stopped {
            return None;
        }
        state.next = due + interval;
        state.begun += 1;
        Some(due)
    }

    fn end(&self, took: Duration, result: Result<(), CallError>) {
        let mut state = self.state();
        match state.amount {
            Amount::Rate { .. } => state.progress.set(state.start.elapsed().as_secs()),
            Amount::Total(_) => {
                state.progress.add(1);
                state.is_stopped |= result.is_err();
            }
        }
        state.report.add(took, result);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn keeps_the_rate() {
        let load = Load::new(Amount::Rate { per_second: 1000, duration: Duration::from_secs(2) });
        let report = load
            .run(10, |client| async move {
                sleep(if client == 0 { 5 * MILLISECOND } else { MILLISECOND }).await;
                Ok(())
            })
            .await;
        assert_eq!(report.successes, 2000);
        assert!((990.0..1010.0).contains(&report.rate()), "{report:?}");
        assert!((report.slowest - 0.005).abs() < 1e-9, "{report:?}");
        assert!((0.0005..0.002).contains(&report.deviation()), "{report:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_server_lowers_the_rate() {
        let load = Load::new(Amount::Rate { per_second: 1000, duration: Duration::from_secs(1) });
        let call = |_| async {
            sleep(100 * MILLISECOND).await;
            Ok(())
        };
        let report = load.run(10, call).await;
        assert!((90.0..=100.0).contains(&report.rate()), "{report:?}");
        assert!(report.deviation() < 1e-6, "{report:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn ends_after_the_total_or_an_error() {
        let report = Load::new(Amount::Total(25)).run(10, |_| async { Ok(()) }).await;
        assert_eq!((report.successes, report.describe_errors().len()), (25, 0));
        let call = |client| async move {
            sleep(MILLISECOND).await;
            if client == 0 { Err(CallError::Timeout) } else { Ok(()) }
        };
        let report = Load::new(Amount::Total(1000)).run(4, call).await;
        assert_eq!(
            report.describe_errors(),
            ["FAIL: too many errors", "FAIL: ERROR(context deadline exceeded) -> 1"]
        );
        assert!(report.successes < 10, "{report:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn stops_early() {
        let load = Load::new(Amount::Rate { per_second: 100, duration: Duration::from_secs(60) });
        let stopped = load.clone();
        tokio::spawn(async move {
            sleep(Duration::from_secs(1)).await;
            stopped.stop();
        });
        let report = load.run(1, |_| async { Ok(()) }).await;
        assert!((99..=102).contains(&report.successes), "{report:?}");
    }
}
