//! Ways to keep the events of one future or thread out of the log of the process.

use std::sync::{Arc, LazyLock, Mutex};

use jiff::tz::TimeZone;
use pintle_env::Unpoisoned as _;
use tracing::Dispatch;
use tracing::instrument::WithSubscriber as _;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::layer::SubscriberExt as _;

use crate::layer::ZapLayer;
use crate::output::Outputs;
use crate::{Format, Level, Logger};

/// A subscriber that wants no events. `Dispatch::none` would not do: `tracing` does not count it,
/// and would turn off for all threads each event that first occurs under it.
static SILENT: LazyLock<Dispatch> =
    LazyLock::new(|| Dispatch::new(tracing_subscriber::registry().with(LevelFilter::OFF)));

/// Runs a future without logging its events, for a repeated check whose caller logs the result.
pub async fn silenced<F: Future>(future: F) -> F::Output {
    // A program without a subscriber may have `tracing` forward its events to the crate `log`.
    // That would end for good with the first use of any subscriber.
    if LevelFilter::current() == LevelFilter::OFF {
        return future.await;
    }
    future.with_subscriber(SILENT.clone()).await
}

/// The events of the current thread as JSON lines, for tests.
#[derive(Debug)]
pub struct Capture {
    bytes: Arc<Mutex<Vec<u8>>>,
    _subscriber: DefaultGuard,
}

impl Capture {
    /// Starts to collect the events from the level info.
    pub fn start() -> Self {
        // With a single subscriber, a test on another thread could turn events off.
        LazyLock::force(&SILENT);
        let (bytes, clock) = (Arc::default(), Arc::new(pintle_env::ManualClock::default()));
        let outputs = Outputs::memory(Arc::clone(&bytes));
        let logger = Logger::new(clock, Level::Info, Format::Json, outputs, TimeZone::UTC);
        let subscriber = tracing_subscriber::registry().with(ZapLayer::new(logger));
        Self { bytes, _subscriber: tracing::subscriber::set_default(subscriber) }
    }

    /// Returns the lines so far.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes.lock().unpoisoned()).into()
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn an_event_that_was_silenced_once_is_logged_later() {
        let capture = Capture::start();
        let log = |attempt: u8| tracing::warn!(attempt, "checked");
        let silent = std::pin::pin!(silenced(async { log(1) }));
        assert!(silent.poll(&mut Context::from_waker(Waker::noop())).is_ready());
        assert_eq!(capture.text(), "");
        log(2);
        assert!(capture.text().contains("\"attempt\":2"));
    }
}
