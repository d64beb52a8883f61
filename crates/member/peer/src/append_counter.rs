//! Counts and times the appends that are exchanged with other members, for `/v2/stats`.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use pintle_env::Unpoisoned as _;
use pintle_node::{AppendRate, FollowerStats, Latency};
use pintle_proto::raftpb::{Message, MessageType};
use tokio::time::Instant;

/// Number of appends from which the rate is computed.
const WINDOW: usize = 200;
/// The rate is zero if there was no append for this long.
const IDLE_TIME: Duration = Duration::from_secs(1);

/// Counts appends in one direction.
#[derive(Debug, Default)]
struct RateCounter {
    count: u64,
    /// Time and size of the last appends.
    window: VecDeque<(Instant, usize)>,
    window_bytes: usize,
}

impl RateCounter {
    fn record(&mut self, now: Instant, bytes: usize) {
        self.count += 1;
        if self.window.len() >= WINDOW
            && let Some((_, bytes)) = self.window.pop_front()
        {
            self.window_bytes -= bytes;
        }
        self.window.push_back((now, bytes));
        self.window_bytes += bytes;
    }

    fn rate(&self, now: Instant) -> AppendRate {
        let idle = AppendRate { count: self.count, ..AppendRate::default() };
        let (Some((first, _)), Some((last, _))) = (self.window.front(), self.window.back()) else {
            return idle;
        };
        let seconds = last.duration_since(*first).as_secs_f64();
        if now.duration_since(*last) > IDLE_TIME || seconds <= 0.0 {
            return idle;
        }
        AppendRate {
            per_second: self.window.len() as f64 / seconds,
            bytes_per_second: self.window_bytes as f64 / seconds,
            ..idle
        }
    }
}

/// The appends of all members together.
#[derive(Debug, Default)]
pub(crate) struct TotalCounter {
    sent: Mutex<RateCounter>,
    received: Mutex<RateCounter>,
}

impl TotalCounter {
    /// Returns the rates of sent and received appends.
    pub(crate) fn rates(&self) -> (AppendRate, AppendRate) {
        let now = Instant::now();
        (lock(&self.sent).rate(now), lock(&self.received).rate(now))
    }
}

/// Counts the appends that are exchanged with one member, and times their acknowledgements.
#[derive(Debug)]
pub(crate) struct AppendCounter {
    total: Arc<TotalCounter>,
    follower: Mutex<Follower>,
}

#[derive(Debug, Default)]
struct Follower {
    successes: u64,
    failures: u64,
    /// The last index and the time of an append that is not acknowledged yet. One is timed at a
    /// time.
    timed_append: Option<(u64, Instant)>,
    latencies: Latencies,
}

/// Sums of durations in milliseconds.
#[derive(Debug, Default)]
struct Latencies {
    count: f64,
    sum: f64,
    sum_of_squares: f64,
    last: f64,
    minimum: f64,
    maximum: f64,
}

impl Latencies {
    fn record(&mut self, latency: Duration) {
        let latency = latency.as_nanos() as f64 / 1e6;
        self.minimum = if self.count > 0.0 { self.minimum.min(latency) } else { latency };
        self.maximum = self.maximum.max(latency);
        self.last = latency;
        self.count += 1.0;
        self.sum += latency;
        self.sum_of_squares += latency * latency;
    }

    fn summary(&self) -> Option<Latency> {
        let average = self.sum / self.count;
        // Rounding may make the variance negative.
        let variance = (self.sum_of_squares / self.count - average * average).max(0.0);
        (self.count > 0.0).then_some(Latency {
            last: self.last,
            average,
            standard_deviation: variance.sqrt(),
            minimum: self.minimum,
            maximum: self.maximum,
        })
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unpoisoned()
}

pub(crate) fn is_append(message: &Message) -> bool {
    message.r#type == Some(MessageType::MsgApp as i32)
}

impl AppendCounter {
    pub(crate) fn new(total: Arc<TotalCounter>) -> Self {
        Self { total, follower: Mutex::default() }
    }

    /// Records a message that was written to a stream, with its size.
    pub(crate) fn sent(&self, message: &Message, bytes: usize) {
        if !is_append(message) {
            return;
        }
        let now = Instant::now();
        lock(&self.total.sent).record(now, bytes);
        let mut follower = lock(&self.follower);
        follower.successes += 1;
        let last_index = message.index() + message.entries.len() as u64;
        // An append with only a commit index may get no answer.
        if !message.entries.is_empty() {
            follower.timed_append.get_or_insert((last_index, now));
        }
    }

    /// Records an append that could not be sent.
    pub(crate) fn failed(&self) {
        lock(&self.follower).failures += 1;
    }

    /// Forgets the append that is being timed, because it may have been lost with its connection.
    pub(crate) fn disconnected(&self) {
        lock(&self.follower).timed_append = None;
    }

    /// Records messages that were received together, with their size.
    pub(crate) fn received(&self, messages: &[Message], bytes: usize) {
        let now = Instant::now();
        for message in messages {
            if is_append(message) {
                lock(&self.total.received).record(now, bytes / messages.len());
            } else if message.r#type == Some(MessageType::MsgAppResp as i32) {
                let mut follower = lock(&self.follower);
                let timed = follower.timed_append;
                if let Some((_, sent)) = timed.filter(|(index, _)| message.index() >= *index) {
                    follower.timed_append = None;
                    follower.latencies.record(now.duration_since(sent));
                } else if message.reject() {
                    follower.timed_append = None;
                }
            }
        }
    }

    pub(crate) fn stats(&self) -> FollowerStats {
        let follower = lock(&self.follower);
        FollowerStats {
            successes: follower.successes,
            failures: follower.failures,
            latency: follower.latencies.summary(),
        }
    }
}

#[cfg(test)]
mod tests {
    use pintle_proto::raftpb::Entry;

    use super::*;

    fn append(index: u64, entries: usize) -> Message {
        let entries = vec![Entry::default(); entries];
        let kind = Some(MessageType::MsgApp as i32);
        Message { r#type: kind, index: Some(index), entries, ..Message::default() }
    }

    fn response(index: u64) -> Message {
        let kind = Some(MessageType::MsgAppResp as i32);
        Message { r#type: kind, index: Some(index), ..Message::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn the_rate_is_that_of_the_last_200_appends() {
        let total = Arc::new(TotalCounter::default());
        let counter = AppendCounter::new(Arc::clone(&total));
        counter.sent(&append(1, 1), 50);
        assert_eq!(total.rates().0, AppendRate { count: 1, ..AppendRate::default() });
        for _ in 0..300 {
            tokio::time::advance(Duration::from_millis(10)).await;
            counter.sent(&append(1, 1), 100);
            counter.sent(&response(1), 100);
        }
        let (sent, received) = total.rates();
        assert_eq!(sent.count, 301);
        assert!((100.0..102.0).contains(&sent.per_second), "{sent:?}");
        assert!((10_000.0..10_200.0).contains(&sent.bytes_per_second), "{sent:?}");
        assert_eq!(received, AppendRate::default());
        tokio::time::advance(Duration::from_millis(1001)).await;
        assert_eq!(total.rates().0, AppendRate { count: 301, ..AppendRate::default() });
    }

    #[tokio::test(start_paused = true)]
    async fn the_latency_is_the_time_until_an_append_is_acknowledged() {
        let counter = AppendCounter::new(Arc::default());
        let after = |millis| tokio::time::advance(Duration::from_millis(millis));
        counter.sent(&append(10, 2), 50);
        after(2).await;
        counter.sent(&append(12, 1), 50);
        counter.received(&[response(11)], 50);
        assert_eq!(counter.stats().latency, None);
        after(2).await;
        counter.received(&[response(12), response(13)], 50);
        counter.sent(&append(13, 0), 50);
        after(50).await;
        counter.sent(&append(13, 1), 50);
        after(8).await;
        counter.received(&[response(14)], 50);
        counter.failed();
        let stats = counter.stats();
        assert_eq!((stats.successes, stats.failures), (4, 1));
        let latency = stats.latency.expect("two appends were timed");
        let times = [latency.minimum, latency.maximum, latency.last, latency.average];
        assert_eq!(times.map(f64::round), [4.0, 8.0, 8.0, 6.0]);
        assert!((latency.standard_deviation - 2.0).abs() < 0.01);
        counter.sent(&append(13, 1), 50);
        counter.disconnected();
        after(100).await;
        counter.received(&[response(14)], 50);
        assert_eq!(counter.stats().latency, Some(latency));
    }
}
