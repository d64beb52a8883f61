//! The evidence that a delay comes from the CPU quota, although it looks like a slow disk.

use std::sync::{Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use pintle_env::{CpuQuota, Unpoisoned as _};
use prometheus::Counter;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const CAUSE: &str = "the CPU quota has paused the member; raise the CPU limit of its container, or \
                     CPUQuota= in its systemd unit";

/// The recent pauses of the process by its CPU quota.
#[derive(Debug, Default)]
pub(crate) struct CpuThrottling {
    quota: OnceLock<CpuQuota>,
    /// The total throttled time at the last two samples, the older one first.
    samples: Mutex<[Duration; 2]>,
}

impl CpuThrottling {
    /// Takes samples for ever, and counts the paused seconds. Returns at once if there is no quota.
    pub(crate) async fn watch(&self, paused_seconds: &Counter) {
        let Some(quota) = CpuQuota::find() else { return };
        *self.samples() = [quota.throttled_time(); 2];
        let quota = self.quota.get_or_init(|| quota);
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            paused_seconds.inc_by(self.record(quota.throttled_time()).as_secs_f64());
        }
    }

    /// Returns the text for the field `cause` if the quota can explain a delay that has just ended.
    pub(crate) fn cause_of(&self, delay: Duration) -> Option<&'static str> {
        self.explains(delay, self.quota.get()?.throttled_time()).then_some(CAUSE)
    }

    /// Returns the paused time since the last sample.
    fn record(&self, total: Duration) -> Duration {
        let mut samples = self.samples();
        *samples = [samples[1], total];
        total.saturating_sub(samples[0])
    }

    fn explains(&self, delay: Duration, total: Duration) -> bool {
        total.saturating_sub(self.samples()[0]) > delay / 2
    }

    fn samples(&self) -> MutexGuard<'_, [Duration; 2]> {
        self.samples.lock().unpoisoned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_pauses_of_a_similar_length_explain_a_delay() {
        let (throttling, ms) = (CpuThrottling::default(), Duration::from_millis);
        assert_eq!(throttling.cause_of(ms(200)), None);
        assert_eq!(throttling.record(ms(160)), ms(160));
        assert!(throttling.explains(ms(200), ms(160)));
        assert!(!throttling.explains(ms(2000), ms(160)));
        assert_eq!(throttling.record(ms(160)), ms(0));
        assert!(!throttling.explains(ms(200), ms(160)));
    }
}
