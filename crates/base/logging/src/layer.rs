//! A `tracing` layer that writes events as log lines.

use std::fmt::Debug;

use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use crate::line::Fields;
use crate::{Level, Logger};

/// Crates whose debug and info events are not logged: they report single reads, writes and
/// wake-ups.
const NOISY_CRATES: &[&str] = &["h2", "hyper", "hyper_util", "mio", "tokio", "tower", "want"];

/// Writes the events that the logger's level allows.
#[derive(Debug)]
pub(crate) struct ZapLayer {
    logger: Logger,
}

impl ZapLayer {
    pub(crate) fn new(logger: Logger) -> ZapLayer {
        ZapLayer { logger }
    }
}

impl<S: Subscriber> Layer<S> for ZapLayer {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        let level = level_of(metadata);
        let root = metadata.target().split("::").next().unwrap_or_default();
        // `tracing` has no fatal level, so errors always pass.
        level >= self.logger.level().min(Level::Error)
            && (level >= Level::Warn || !NOISY_CRATES.contains(&root))
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(match self.logger.level() {
            Level::Debug => LevelFilter::DEBUG,
            Level::Info => LevelFilter::INFO,
            Level::Warn => LevelFilter::WARN,
            _ => LevelFilter::ERROR,
        })
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        let mut visitor = Visitor::default();
        event.record(&mut visitor);
        let caller =
            caller(metadata.file().unwrap_or("undefined"), metadata.line().unwrap_or_default());
        // A target that is no module path is the name of a logger.
        let target = metadata.target();
        let is_logger_name = metadata.module_path() != Some(target) && !target.contains("::");
        let logger = is_logger_name.then_some(target);
        let Visitor { message, fields, is_fatal } = visitor;
        let level = if is_fatal { Level::Fatal } else { level_of(metadata) };
        self.logger.write(level, logger, &caller, &message, &fields.json);
    }
}

fn level_of(metadata: &Metadata<'_>) -> Level {
    match *metadata.level() {
        tracing::Level::ERROR => Level::Error,
        tracing::Level::WARN => Level::Warn,
        tracing::Level::INFO => Level::Info,
        _ => Level::Debug,
    }
}

/// Returns the last directory, file name and line of a source location, without `src`.
pub(crate) fn caller(file: &str, line: u32) -> String {
    let mut parts = file.rsplit(['/', '\\']).filter(|part| *part != "src");
    let name = parts.next().unwrap_or("undefined");
    match parts.next() {
        Some(directory) => format!("{directory}/{name}:{line}"),
        None => format!("{name}:{line}"),
    }
}

#[derive(Default)]
struct Visitor {
    message: String,
    fields: Fields,
    is_fatal: bool,
}

impl Visit for Visitor {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            value.clone_into(&mut self.message);
        } else {
            self.fields.text(field.name(), value);
        }
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        match field.name() {
            "fatal" => self.is_fatal = value,
            name => self.fields.raw(name, if value { "true" } else { "false" }),
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.fields.raw(field.name(), &value.to_string());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.fields.raw(field.name(), &value.to_string());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        if value.is_finite() {
            self.fields.raw(field.name(), &value.to_string());
        } else {
            self.fields.text(field.name(), &value.to_string());
        }
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.fields.text(field.name(), &value.to_string());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let text = format!("{value:?}");
        if field.name() == "message" {
            self.message = text;
        } else if let Ok(items) = serde_json::from_str::<Vec<String>>(&text) {
            self.fields.raw(field.name(), &pintle_goformat::json_list(items));
        } else {
            self.fields.text(field.name(), &text);
        }
    }
}
