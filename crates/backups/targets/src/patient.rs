//! A target that repeats its downloads and listings, for a restore that has come a long way.

use std::io::{self, ErrorKind};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use bytes::Bytes;
use pintle_backup::{Target, Visitor};
use pintle_env::Unpoisoned as _;

/// The sum of the pauses after which a request is given up.
const PATIENCE: Duration = Duration::from_secs(300);
/// The same until the target has answered once. Nothing is lost by giving up then.
const FIRST_PATIENCE: Duration = Duration::from_secs(10);
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// A bucket whose reads outlast an outage of some minutes. Uploads and deletions are not repeated.
#[derive(Debug)]
pub(crate) struct Patient {
    target: Arc<dyn Target>,
    /// Gets a text for the user before each pause.
    report: fn(&str),
    has_answered: AtomicBool,
    is_cancelled: Mutex<bool>,
    cancelled: Condvar,
}

impl Patient {
    pub(crate) fn new(target: Arc<dyn Target>, report: fn(&str)) -> Self {
        let (has_answered, is_cancelled, cancelled) = Default::default();
        Self { target, report, has_answered, is_cancelled, cancelled }
    }

    /// Returns how long it is worth repeating a request that has failed like this.
    fn patience(&self, error: &io::Error) -> Duration {
        match (error.kind(), self.has_answered.load(Relaxed)) {
            (ErrorKind::ResourceBusy | ErrorKind::Other, true) => PATIENCE,
            (ErrorKind::ResourceBusy, false) => FIRST_PATIENCE,
            _ => Duration::ZERO,
        }
    }

    /// Waits, and returns false if the target is cancelled meanwhile.
    fn pause(&self, time: Duration) -> bool {
        let is_cancelled = self.is_cancelled.lock().unpoisoned();
        let waited = self.cancelled.wait_timeout_while(is_cancelled, time, |it| !*it);
        !*waited.unpoisoned().0
    }

    fn repeat<T>(&self, name: &str, mut request: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let (mut waited, mut pause) = (Duration::ZERO, FIRST_PAUSE);
        loop {
            let error = match request() {
                Err(error) if waited < self.patience(&error) => error,
                result => {
                    self.has_answered.fetch_or(result.is_ok(), Relaxed);
                    return result;
                }
            };
            (self.report)(&format!("cannot read {name}, and trying again: {error}"));
            if !self.pause(pause) {
                return Err(error);
            }
            (waited, pause) = (waited + pause, (2 * pause).min(MAX_PAUSE));
        }
    }
}

impl Target for Patient {
    fn put(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        self.target.put(name, bytes)
    }

    fn get(&self, name: &str) -> io::Result<Bytes> {
        self.repeat(name, || self.target.get(name))
    }

    /// A listing goes on after the last name that it has passed.
    fn list(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()> {
        let mut last = start.to_owned();
        self.repeat(directory, || {
            let start = last.clone();
            self.target.list(directory, &start, &mut |name| {
                self.has_answered.store(true, Relaxed);
                if name <= start {
                    return ControlFlow::Continue(());
                }
                last.clone_from(&name);
                visit(name)
            })
        })
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        self.target.delete(names)
    }

    fn cancel(&self) {
        *self.is_cancelled.lock().unpoisoned() = true;
        self.cancelled.notify_all();
        self.target.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its first listing fails after one name. Each download fails with this kind of error.
    #[derive(Debug)]
    struct Stumbling(AtomicBool, ErrorKind);

    impl Target for Stumbling {
        fn put(&self, _: &str, _: Bytes) -> io::Result<()> {
            Ok(())
        }

        fn get(&self, _: &str) -> io::Result<Bytes> {
            Err(self.1.into())
        }

        fn list(&self, _: &str, _: &str, visit: Visitor<'_>) -> io::Result<()> {
            let _ = visit("a".to_owned());
            if !self.0.swap(true, Relaxed) {
                return Err(io::Error::other("connection reset"));
            }
            let _ = visit("b".to_owned());
            Ok(())
        }

        fn delete(&self, _: &[String]) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_listing_goes_on_where_it_has_failed() {
        let target = Patient::new(Arc::new(Stumbling(false.into(), ErrorKind::Other)), |_| {});
        let mut names = Vec::new();
        let mut visit = |name| {
            names.push(name);
            ControlFlow::Continue(())
        };
        target.list("v1", "", &mut visit).unwrap();
        assert_eq!(names, ["a", "b"]);
    }

    #[test]
    fn a_wrong_address_or_a_refusal_is_not_tried_again() {
        for kind in [ErrorKind::Other, ErrorKind::PermissionDenied, ErrorKind::NotFound] {
            let target = Arc::new(Stumbling(false.into(), kind));
            assert!(Patient::new(target, |text| panic!("{text}")).get("a").is_err());
        }
    }
}
