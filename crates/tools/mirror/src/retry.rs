//! The rules for a new attempt after an error.

use std::time::Duration;

use pintle_client::Error;

/// Pause before a new attempt after a transient error.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Returns true if a call that has failed with this error may succeed later.
pub(crate) fn is_transient(error: &Error) -> bool {
    match error {
        Error::Status { .. } => !error.is_permanent() || error.is_from_learner(),
        Error::Lost(_) | Error::Timeout | Error::Unreachable { .. } => true,
        _ => false,
    }
}
