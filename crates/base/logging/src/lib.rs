//! The log, in the format of etcd's zap logger: one JSON object per line.
//!
//! Programs read these lines (test harnesses wait for some, log collectors index all), so the order
//! of keys, the format of times and durations, and the texts are the same as etcd's.
//!
//! ```text
//!  tracing events --layer--> sampling --> render --> Output (stderr, stdout, files)
//! ```
//!
//! A process that serves clients calls [`Logger::start_queues`], so that none of its threads waits
//! for an output, and [`Logger::flush`] before it exits. Tools write their lines directly.
//!
//! All crates log with `tracing`. The layer formats these fields like etcd:
//! - `error = %error` for errors, and etcd's keys: `"local-member-id" = %id`;
//! - `took = %GoDuration::from_std(took)` for durations, and `start = %time(start)` for times;
//! - `urls = %json_list(&urls)` becomes a list of strings, with that function of `goformat`;
//! - `target: "raft"` is the name of the logger;
//! - `fatal = true` gives an error the level `fatal`, which `tracing` lacks;
//! - a field whose value is `None` is left out.
//!
//! Files in reading order: `lib`, `level`, `line`, `layer`, `sampling`, `config`, `output`,
//! `queue`, `rotation`, `journal`, `terminal`, `scoped`.

mod config;
mod journal;
mod layer;
mod level;
mod line;
mod output;
mod queue;
mod rotation;
mod sampling;
mod scoped;
mod terminal;

use std::sync::{Arc, RwLock};
use std::time::{Duration, SystemTime};

use pintle_env::{Clock, Unpoisoned as _};

pub use config::{JOURNAL, LogConfig};
pub use level::Level;
pub use line::Format;
pub use output::{OutputError, check_writable};
pub use queue::dropped_lines;
pub use rotation::{RotatingFile, Rotation};
pub use scoped::{Capture, silenced};

use line::LineHeader;
use output::Outputs;
use queue::RenderedLine;
use sampling::Sampler;

/// Exit code of a Go program after a panic.
const PANIC_EXIT_CODE: i32 = 2;

/// The level, format and outputs of the log of a process. Clones share them.
#[derive(Debug, Clone)]
pub struct Logger {
    clock: Arc<dyn Clock>,
    sink: Arc<RwLock<Sink>>,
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

    fn new(
        clock: Arc<dyn Clock>,
        level: Level,
        format: Format,
        outputs: Outputs,
        zone: jiff::tz::TimeZone,
    ) -> Logger {
        let sink = Sink { level, format, zone, sampler: Sampler::new(), outputs };
        Logger { clock, sink: Arc::new(RwLock::new(sink)) }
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
        self.write(Level::Panic, None, &caller, message, "");
        // The other threads go on meanwhile, so this must not wait as long as other failures.
        self.flush();
        std::process::exit(PANIC_EXIT_CODE);
    }

    /// Gives each output a bounded queue and a thread from now on. Call it before
    /// [`configure`](Self::configure).
    pub fn start_queues(&self) {
        match Outputs::queued_stderr() {
            Ok(all) => self.sink.write().unpoisoned().outputs = all,
            Err(error) => tracing::warn!(%error, "failed to start the thread of the log"),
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
        let sink = self.sink.read().unpoisoned();
        sink.outputs.write_to_stderr(&sink.rendered(text, self.clock.unix()));
    }

    fn outputs(&self) -> Outputs {
        self.sink.read().unpoisoned().outputs.clone()
    }

    /// Replaces level, format and outputs.
    pub fn configure(&self, config: &LogConfig) -> Result<(), OutputError> {
        let outputs = self.outputs().open(config, &self.clock)?;
        let mut sink = self.sink.write().unpoisoned();
        sink.level = config.level;
        sink.format = config.format;
        sink.outputs = outputs;
        drop(sink);
        tracing::callsite::rebuild_interest_cache();
        Ok(())
    }

    /// Returns the lowest level that is written.
    fn level(&self) -> Level {
        self.sink.read().unpoisoned().level
    }

    fn write(&self, level: Level, logger: Option<&str>, caller: &str, message: &str, fields: &str) {
        let sink = self.sink.read().unpoisoned();
        let unix = self.clock.unix();
        if level < sink.level || !sink.sampler.allows(level, message, unix) {
            return;
        }
        let header = LineHeader { level, unix, logger, caller, message };
        let text = line::render(sink.format, &header, &sink.zone, fields);
        sink.outputs.write(&sink.rendered(text, unix));
    }
}

/// Returns a time in the format of the log, for a field such as `start = %time(start)`.
pub fn time(time: SystemTime) -> String {
    let unix = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    line::timestamp(unix, &jiff::tz::TimeZone::system())
}

#[cfg(test)]
mod tests;
