use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// Collects why the client could not reach endpoints. It reports that as warnings and tries again,
/// so that a call which fails at last only knows that its time is over.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConnectionProblems {
    texts: Arc<Mutex<Vec<String>>>,
    has_any: Arc<AtomicBool>,
}

impl ConnectionProblems {
    /// Returns the problems since the last call, each once.
    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut *self.texts())
    }

    /// Returns whether a connection has ever failed, or was lost.
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    fn texts(&self) -> MutexGuard<'_, Vec<String>> {
        self.texts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Subscriber for ConnectionProblems {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::WARN || metadata.name() == client::Error::LOST_EVENT
    }

    fn event(&self, event: &Event<'_>) {
        self.has_any.store(true, Ordering::Relaxed);
        let mut error = ErrorText(None);
        event.record(&mut error);
        let mut texts = self.texts();
        if let Some(error) = error.0.filter(|error| !texts.contains(error)) {
            texts.push(error);
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// The field `error` of an event.
struct ErrorText(Option<String>);

impl Visit for ErrorText {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "error" {
            self.0 = Some(format!("{value:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ConnectionProblems;

    #[test]
    fn collects_each_error_once() {
        let problems = ConnectionProblems::default();
        tracing::subscriber::with_default(problems.clone(), || {
            for error in ["refused", "refused", "timeout"] {
                tracing::warn!(%error, "cannot connect");
            }
            tracing::info!(error = "no warning", "connected");
            tracing::warn!("no error");
        });
        assert_eq!(problems.take(), ["refused", "timeout"]);
        assert!(problems.take().is_empty());
    }
}
