//! The log, in the format of etcd's zap logger: one JSON object per line.
//!
//! Programs read these lines (test harnesses wait for some, log collectors index all), so the order
//! of keys, the format of times and durations, and the texts are the same as etcd's.
//!
//! ```text
//!  tracing events --layer--.
//!                           }--> LogLine --sampling--> render --> Output (stderr, stdout, files)
//!  Logger::line()  --------'
//! ```
//!
//! A process that serves clients calls [`Logger::start_queues`], so that none of its threads waits
//! for an output, and [`Logger::flush`] before it exits. Tools write their lines directly.
//!
//! Other crates log with `tracing`. The layer formats these fields like etcd:
//! - `error = %error` for errors, and etcd's keys: `"local-member-id" = %id`;
//! - `took = ?duration` becomes a duration in Go's format;
//! - `urls = ?list` becomes a JSON list of strings;
//! - `target: "raft"` is the name of the logger.
//!
//! Files in reading order: `lib`, `level`, `line`, `layer`, `sampling`, `config`, `output`,
//! `queue`, `rotation`, `journal`, `terminal`.

mod config;
mod journal;
mod layer;
mod level;
mod line;
mod output;
mod queue;
mod rotation;
mod sampling;
mod terminal;

use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use env::Clock;

pub use config::{JOURNAL, LogConfig};
pub use level::Level;
pub use line::{Format, LogLine};
pub use output::check_writable;
pub use queue::dropped_lines;
pub use rotation::{RotatingFile, Rotation};

use line::LineHeader;
use output::Outputs;
use queue::RenderedLine;
use sampling::Sampler;

/// Exit code of a Go program after a panic.
const PANIC_EXIT_CODE: i32 = 2;

/// Writes log lines. Clones share level, format and outputs.
#[derive(Debug, Clone)]
pub struct Logger {
    clock: Arc<dyn Clock>,
    sink: Arc<RwLock<Sink>>,
    /// Lines become events of `tracing` instead of going to the sink.
    emits_events: bool,
}

#[derive(Debug)]
struct Sink {
    level: Level,
    format: Format,
    zone: jiff::tz::TimeZone,
    sampler: Sampler,
    outputs: Outputs,
}

impl Sink {
    fn rendered(&self, text: String, unix: Duration) -> Arc<RenderedLine> {
        Arc::new(RenderedLine { text, unix, format: self.format, zone: self.zone.clone() })
    }
}

impl Logger {
    /// Returns the logger used before the options are known: JSON on standard error from level
    /// info.
    pub fn startup(clock: Arc<dyn Clock>) -> Logger {
        Logger::new(
            clock,
            Level::Info,
            Format::Json,
            Outputs::stderr(),
            jiff::tz::TimeZone::system(),
        )
    }

    /// Returns a logger whose lines go to the `tracing` subscriber of another program. It must not
    /// be installed.
    pub fn to_tracing() -> Logger {
        let (clock, zone) = (Arc::new(env::RealClock::new()), jiff::tz::TimeZone::UTC);
        let logger = Logger::new(clock, Level::Debug, Format::Json, Outputs::stderr(), zone);
        Logger { emits_events: true, ..logger }
    }

    fn new(
        clock: Arc<dyn Clock>,
        level: Level,
        format: Format,
        outputs: Outputs,
        zone: jiff::tz::TimeZone,
    ) -> Logger {
        let sink = Sink { level, format, zone, sampler: Sampler::new(), outputs };
        Logger { clock, sink: Arc::new(RwLock::new(sink)), emits_events: false }
    }

    /// Returns a logger for tests. It writes JSON of all levels into memory, at the Unix epoch.
    pub fn memory() -> (Logger, Arc<std::sync::Mutex<Vec<u8>>>) {
        let bytes = Arc::new(std::sync::Mutex::new(Vec::new()));
        let outputs = Outputs::memory(Arc::clone(&bytes));
        let clock = Arc::new(env::ManualClock::default());
        let logger =
            Logger::new(clock, Level::Debug, Format::Json, outputs, jiff::tz::TimeZone::UTC);
        (logger, bytes)
    }

    /// Makes this the process's logger: it receives all `tracing` events from now on.
    pub fn install(&self) {
        use tracing_subscriber::layer::SubscriberExt;
        let subscriber = tracing_subscriber::registry().with(layer::ZapLayer::new(self.clone()));
        // Fails only if this logger is installed already.
        let _ = tracing::subscriber::set_global_default(subscriber);
        let logger = self.clone();
        std::panic::set_hook(Box::new(move |panic| logger.exit_after_panic(panic)));
    }

    /// Logs a panic and ends the process with Go's exit code. This applies to every thread: a
    /// member must not continue without one of its threads.
    fn exit_after_panic(&self, panic: &std::panic::PanicHookInfo<'_>) {
        let message = panic.payload_as_str().unwrap_or("panic");
        let caller = panic
            .location()
            .map_or_else(|| "undefined".to_owned(), |at| layer::caller(at.file(), at.line()));
        LogLine::new(self, Level::Panic, message, caller).send();
        // The other threads go on meanwhile, so this must not wait as long as other failures.
        self.flush();
        std::process::exit(PANIC_EXIT_CODE);
    }

    /// Gives each output a bounded queue and a thread from now on. Call it before
    /// [`configure`](Self::configure).
    pub fn start_queues(&self) {
        match Outputs::queued_stderr() {
            Ok(all) => self.sink.write().unwrap_or_else(PoisonError::into_inner).outputs = all,
            Err(error) => self.warn("failed to start the thread of the log").error(error).send(),
        }
    }

    /// Waits until all lines so far are written, for at most 5 s.
    pub fn flush(&self) {
        self.outputs().flush(output::FLUSH_TIMEOUT);
    }

    /// Like [`Logger::flush`], but waits half a minute for the last lines. They have the reason of
    /// a failure, and their reader may be restarting.
    pub fn flush_after_failure(&self) {
        self.outputs().flush(output::FAILURE_FLUSH_TIMEOUT);
    }

    /// Writes plain text to standard error, after the lines so far.
    pub fn print_to_stderr(&self, text: String) {
        let sink = self.sink.read().unwrap_or_else(PoisonError::into_inner);
        sink.outputs.write_to_stderr(&sink.rendered(text, self.clock.unix()));
    }

    fn outputs(&self) -> Outputs {
        self.sink.read().unwrap_or_else(PoisonError::into_inner).outputs.clone()
    }

    /// Replaces level, format and outputs.
    pub fn configure(&self, config: &LogConfig) -> Result<(), String> {
        let outputs = self.outputs().open(config, &self.clock)?;
        let mut sink = self.sink.write().unwrap_or_else(PoisonError::into_inner);
        sink.level = config.level;
        sink.format = config.format;
        sink.outputs = outputs;
        drop(sink);
        tracing::callsite::rebuild_interest_cache();
        Ok(())
    }

    /// Returns the lowest level that is written.
    pub fn level(&self) -> Level {
        self.sink.read().unwrap_or_else(PoisonError::into_inner).level
    }

    /// Returns the time zone of the timestamps.
    fn zone(&self) -> jiff::tz::TimeZone {
        self.sink.read().unwrap_or_else(PoisonError::into_inner).zone.clone()
    }

    /// Starts a line; [`LogLine::send`] writes it.
    #[track_caller]
    pub fn line<'a>(&'a self, level: Level, message: &'a str) -> LogLine<'a> {
        let place = std::panic::Location::caller();
        LogLine::new(self, level, message, layer::caller(place.file(), place.line()))
    }

    /// Starts a line of level info.
    #[track_caller]
    pub fn info<'a>(&'a self, message: &'a str) -> LogLine<'a> {
        self.line(Level::Info, message)
    }

    /// Starts a line of level warn.
    #[track_caller]
    pub fn warn<'a>(&'a self, message: &'a str) -> LogLine<'a> {
        self.line(Level::Warn, message)
    }

    fn write(&self, level: Level, logger: Option<&str>, caller: &str, message: &str, fields: &str) {
        if self.emits_events {
            return emit_event(level, message, fields);
        }
        let sink = self.sink.read().unwrap_or_else(PoisonError::into_inner);
        let unix = self.clock.unix();
        if level < sink.level || !sink.sampler.allows(level, message, unix) {
            return;
        }
        let header = LineHeader { level, unix, logger, caller, message };
        let text = line::render(sink.format, &header, &sink.zone, fields);
        sink.outputs.write(&sink.rendered(text, unix));
    }
}

/// Emits a line as an event. Its fields become one JSON object, since `tracing` needs fixed names.
fn emit_event(level: Level, message: &str, fields: &str) {
    let fields = format_args!("{{{fields}}}");
    match level {
        Level::Debug => tracing::debug!(target: "server", %fields, "{message}"),
        Level::Info => tracing::info!(target: "server", %fields, "{message}"),
        Level::Warn => tracing::warn!(target: "server", %fields, "{message}"),
        _ => tracing::error!(target: "server", %fields, "{message}"),
    }
}

#[cfg(test)]
mod tests;
