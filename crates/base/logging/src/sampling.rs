//! Log sampling as in zap: repeated messages are dropped so that they do not fill the disk.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::Level;

/// Number of equal messages written per second before sampling starts.
const FIRST: u64 = 100;
/// After that, one message in this number is written.
const THEREAFTER: u64 = 100;
const SLOTS_PER_LEVEL: usize = 1024;
const LEVELS: usize = Level::Fatal as usize + 1;

/// Counts messages by level and text. Texts with the same hash slot are counted together.
#[derive(Debug)]
pub(crate) struct Sampler {
    slots: Box<[Slot]>,
}

#[derive(Debug, Default)]
struct Slot {
    second: AtomicU64,
    count: AtomicU64,
}

impl Sampler {
    pub(crate) fn new() -> Sampler {
        Sampler { slots: (0..LEVELS * SLOTS_PER_LEVEL).map(|_| Slot::default()).collect() }
    }

    /// Counts a message and returns whether to write it.
    pub(crate) fn allows(&self, level: Level, message: &str, unix: Duration) -> bool {
        let mut hasher = DefaultHasher::new();
        message.hash(&mut hasher);
        let within = (hasher.finish() % SLOTS_PER_LEVEL as u64) as usize;
        let slot = &self.slots[level as usize * SLOTS_PER_LEVEL + within];
        // Plus one, because 0 marks a slot that was never used.
        let second = unix.as_secs() + 1;
        if slot.second.swap(second, Ordering::Relaxed) != second {
            slot.count.store(0, Ordering::Relaxed);
        }
        let nth = slot.count.fetch_add(1, Ordering::Relaxed) + 1;
        nth <= FIRST || (nth - FIRST).is_multiple_of(THEREAFTER)
    }
}
