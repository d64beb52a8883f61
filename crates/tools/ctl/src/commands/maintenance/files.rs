//! Commands for files, which etcdctl had up to 3.5. They are those of `utl`. The help doesn't list
//! them.

use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard};

use pintle_env::Unpoisoned as _;
use pintle_print::json::Object;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::Command;
use crate::{Context, Error, environment};

/// `snapshot restore`.
pub(super) const RESTORE: Command = Command {
    usage: "restore <filename> [options]",
    long: "Deprecated name of `etcdutl snapshot restore`, which makes a data directory from a \
           backup.",
    flags: pintle_utl::RESTORE_FLAGS,
    run: Some(|context| Box::pin(async move { run(context, "snapshot restore") })),
    ..Command::EMPTY
};

/// `snapshot status`.
pub(super) const STATUS: Command = Command {
    usage: "status <filename>",
    long: "Deprecated name of `etcdutl snapshot status`, which checks a backup.",
    run: Some(|context| Box::pin(async move { run(context, "snapshot status") })),
    ..Command::EMPTY
};

/// Runs a command of `utl`.
pub(super) fn run(context: &mut Context, name: &str) -> Result<(), Error> {
    context.write_error_line(format_args!("Deprecated: Use `etcdutl {name}` instead.\n"))?;
    let mut arguments = context.arguments().clone();
    for problem in environment::apply(context.variables(), &mut arguments.flags)? {
        context.write_error_line(problem)?;
    }
    let (log, mut output) = (LogLines::default(), Vec::new());
    let result = tracing::subscriber::with_default(log.clone(), || {
        pintle_utl::run_parsed(name, arguments, context.is_pintle, &mut output)
    });
    for line in log.lines().drain(..) {
        context.write_error_line(line)?;
    }
    context.write(&output)?;
    result.map_err(|(code, text)| Error::with_code(code, text))
}

/// Collects the log lines of a command, in the format of `snapshot save`.
#[derive(Debug, Clone, Default)]
struct LogLines {
    lines: Arc<Mutex<Vec<String>>>,
}

impl LogLines {
    fn lines(&self) -> MutexGuard<'_, Vec<String>> {
        self.lines.lock().unpoisoned()
    }
}

impl Subscriber for LogLines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::INFO
    }

    fn event(&self, event: &Event<'_>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let level = event.metadata().level().as_str().to_lowercase();
        let line = Object::new().string("level", &level).string("msg", &fields.message);
        let others = fields.others.iter();
        let line = others.fold(line, |line, (name, value)| line.string(name, value));
        self.lines().push(line.finish());
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// The fields of an event as text.
#[derive(Default)]
struct Fields {
    message: String,
    others: Vec<(&'static str, String)>,
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        match field.name() {
            "message" => self.message = format!("{value:?}"),
            name => self.others.push((name, format!("{value:?}"))),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.others.push((field.name(), value.to_owned()));
    }
}
