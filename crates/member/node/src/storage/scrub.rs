//! The scrub, which reads the whole db file slowly and compares it with its checksums.
//!
//! Guarantee: damage in pages that no client reads is found within `--scrub-interval` plus the time
//! of a pass. No step keeps pages from being used again.
//!
//! Damage on the disk goes unnoticed while the operating system caches the page.

use std::time::Duration;

use crate::Options;

/// The bytes that one step reads.
const STEP_BYTES: usize = 1 << 20;
/// The pause after a step. A pass thus reads at most 10 MiB per second.
const STEP_PAUSE: Duration = Duration::from_millis(100);

/// The progress of the scrub.
#[derive(Debug, Default)]
pub(crate) struct Scrub {
    /// The time from the end of a pass to the next one.
    interval: Duration,
    /// The time of the next step; `None` for never.
    due: Option<Duration>,
    next_page: u64,
}

impl Scrub {
    /// Returns the scrub of a member that has just started, and so has read its whole file.
    pub(crate) fn new(options: &Options, now: Duration) -> Self {
        let protections = options.protections;
        let interval = protections.scrub_interval.filter(|_| protections.data_checksums);
        let due = interval.map(|interval| now.saturating_add(interval));
        Self { interval: interval.unwrap_or_default(), due, next_page: 0 }
    }

    /// Runs a step if one is due, and returns the time until the next one. Fails only for damage.
    pub(crate) fn step(
        &mut self,
        db: &pintle_bolt::Db,
        now: Duration,
    ) -> Result<Duration, pintle_bolt::Error> {
        let Some(due) = self.due else { return Ok(Duration::MAX) };
        if now < due {
            return Ok(due - now);
        }
        let pages = STEP_BYTES.div_ceil(db.page_size()) as u64;
        let next = match db.read().verify_pages(self.next_page, pages) {
            Ok(next) => next,
            Err(error) if error.is_damage() => return Err(error),
            // No wrong data comes from such pages, and they may be free.
            Err(error) => {
                tracing::warn!(page = self.next_page, %error, "the scrub skips unreadable pages");
                Some(self.next_page + pages)
            }
        };
        if next.is_none() {
            tracing::info!("db-size-bytes" = db.size(), "finished scrubbing the db file");
            // The checksum file can be damaged too, or was not written when the disk was full.
            save_checksums(db)?;
        }
        let pause = if next.is_some() { STEP_PAUSE } else { self.interval };
        (self.due, self.next_page) = (Some(now.saturating_add(pause)), next.unwrap_or(0));
        Ok(pause)
    }
}

/// Writes a new checksum file for the db file that the member uses. Fails only for damage.
pub(crate) fn save_checksums(db: &pintle_bolt::Db) -> Result<(), pintle_bolt::Error> {
    match db.save_checksums() {
        Err(error) if !error.is_damage() => {
            tracing::warn!(%error, "cannot compute the checksums of the db file");
            Ok(())
        }
        saved => saved,
    }
}
