//! Failpoints with etcd's names, at which a test can stop or delay the process.
//!
//! They do nothing unless the cargo feature `failpoints` is enabled. Releases do not enable it.

/// A failpoint that the cargo feature `failpoints` makes configurable.
#[cfg(not(feature = "failpoints"))]
#[inline(always)]
pub fn failpoint(_name: &'static str) {}

#[cfg(feature = "failpoints")]
pub use enabled::{InvalidTerms, configure_failpoint, failpoint, failpoints};

#[cfg(feature = "failpoints")]
mod enabled {
    use std::collections::BTreeMap;
    use std::sync::{Mutex, MutexGuard};
    use std::time::Duration;

    use crate::Unpoisoned as _;

    static ACTIVE: Mutex<BTreeMap<String, ActiveFailpoint>> = Mutex::new(BTreeMap::new());

    #[derive(Debug, Clone)]
    struct ActiveFailpoint {
        terms: String,
        action: Action,
        /// The number of times that it will still act; `None` means no limit.
        left: Option<u64>,
    }

    #[derive(Debug, Clone, PartialEq)]
    enum Action {
        Panic,
        Sleep(Duration),
    }

    fn active() -> MutexGuard<'static, BTreeMap<String, ActiveFailpoint>> {
        ACTIVE.lock().unpoisoned()
    }

    /// Runs the action of a failpoint, if [`configure_failpoint`] has set one.
    pub fn failpoint(name: &'static str) {
        let action = {
            let mut active = active();
            let Some(point) = active.get_mut(name) else { return };
            match &mut point.left {
                Some(0) => return,
                Some(left) => *left -= 1,
                None => {}
            }
            point.action.clone()
        };
        match action {
            Action::Panic => panic!("failpoint {name}"),
            Action::Sleep(time) => sleep(time),
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the configured action is a delay")]
    fn sleep(time: Duration) {
        std::thread::sleep(time);
    }

    /// The part of a failpoint's terms that is not valid.
    #[derive(Debug, PartialEq, Eq)]
    pub struct InvalidTerms(pub String);

    /// Sets the action of a failpoint: `panic` or `sleep(MILLISECONDS)`, optionally preceded by
    /// `COUNT*`. `off` removes it.
    pub fn configure_failpoint(name: &str, terms: &str) -> Result<(), InvalidTerms> {
        if terms == "off" {
            active().remove(name);
            return Ok(());
        }
        let (left, action) = match terms.split_once('*') {
            Some((count, action)) => (Some(number(count)?), action),
            None => (None, terms),
        };
        let inside = |name: &str| {
            action.strip_prefix(name)?.strip_prefix('(')?.strip_suffix(')').map(str::trim)
        };
        let action = match (action, inside("sleep")) {
            (_, Some(time)) => Action::Sleep(Duration::from_millis(number(time)?)),
            ("panic", _) => Action::Panic,
            _ if inside("panic").is_some() => Action::Panic,
            _ => return Err(InvalidTerms(terms.to_owned())),
        };
        active().insert(name.to_owned(), ActiveFailpoint { terms: terms.to_owned(), action, left });
        Ok(())
    }

    fn number(text: &str) -> Result<u64, InvalidTerms> {
        text.trim().parse().map_err(|_| InvalidTerms(text.to_owned()))
    }

    /// Returns the names and terms of the configured failpoints.
    pub fn failpoints() -> Vec<(String, String)> {
        active().iter().map(|(name, point)| (name.clone(), point.terms.clone())).collect()
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn a_failpoint_acts_the_configured_number_of_times() {
            configure_failpoint("once", "1*panic").unwrap();
            assert!(std::panic::catch_unwind(|| failpoint("once")).is_err());
            failpoint("once");
            configure_failpoint("slow", "sleep(1)").unwrap();
            failpoint("slow");
            assert!(failpoints().contains(&("slow".to_owned(), "sleep(1)".to_owned())));
            configure_failpoint("slow", "off").unwrap();
            assert!(!failpoints().iter().any(|(name, _)| name == "slow"));
            for wrong in ["", "x*panic", "sleep(x)", "return(1)"] {
                assert!(configure_failpoint("wrong", wrong).is_err(), "{wrong}");
            }
        }
    }
}
