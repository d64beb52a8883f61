//! Waiting for other processes.

use std::sync::OnceLock;
use std::time::Duration;

use anyhow::Context as _;
use pintle_env::{Clock as _, RealClock};

/// Returns the time since the first call, to compute deadlines and durations.
pub fn now() -> Duration {
    static CLOCK: OnceLock<RealClock> = OnceLock::new();
    CLOCK.get_or_init(RealClock::new).now()
}

/// Calls `poll` until it returns a value. Returns `None` if it has not done so within `timeout`.
///
/// Other processes cannot wake this one, so it polls every 1 to 20 ms.
pub fn wait_until<T>(timeout: Duration, mut poll: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = now() + timeout;
    let mut pause = Duration::from_millis(1);
    loop {
        if let Some(value) = poll() {
            return Some(value);
        }
        if now() >= deadline {
            return None;
        }
        sleep(pause);
        pause = (pause * 2).min(Duration::from_millis(20));
    }
}

/// Repeats `attempt` until it succeeds. After `timeout`, fails with its last error.
pub(crate) fn repeat_until_ok<T, E: std::fmt::Debug>(
    timeout: Duration,
    action: &str,
    mut attempt: impl FnMut() -> Result<T, E>,
) -> anyhow::Result<T> {
    let mut last_error = None;
    let done = wait_until(timeout, || attempt().map_err(|error| last_error = Some(error)).ok());
    done.with_context(|| format!("{action} failed for {timeout:?}, last with {last_error:?}"))
}

/// Blocks this thread while other processes go on.
#[expect(clippy::disallowed_methods, reason = "another process cannot wake this one")]
pub fn sleep(duration: Duration) {
    std::thread::sleep(duration);
}
