//! The flow-control window of a whole HTTP/2 connection to a member with little memory.
//!
//! If clients send faster than the member reads, their windows fill the kernel's socket buffers,
//! which count towards the member's memory limit. So a connection begins with a small window. A
//! distant client needs more, so a few busy connections get a large one. A window cannot be taken
//! back, so a connection keeps its place among those until only a small one is left.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The window of all connections to a member with a memory limit of 4 GiB or more.
const FULL_BYTES: usize = 8 << 20;
/// The parts of the memory limit for a small window, for a large one, and for all large ones.
const SMALL_DIVISOR: usize = 512;
const LARGE_DIVISOR: usize = 64;
const ALL_LARGE_DIVISOR: usize = 8;

/// The sizes of the windows of a member.
#[derive(Debug, Clone)]
pub(super) struct WindowSizes {
    small_bytes: usize,
    large_bytes: usize,
    large_places: Arc<Semaphore>,
}

impl WindowSizes {
    /// Returns the sizes for a memory limit; `None` if all connections can have the full window.
    pub(super) fn of_limit(member_bytes: usize) -> Option<Self> {
        let small_bytes = member_bytes / SMALL_DIVISOR;
        let large_bytes = (member_bytes / LARGE_DIVISOR).clamp(1, FULL_BYTES);
        (small_bytes < FULL_BYTES).then(|| {
            let places = member_bytes / ALL_LARGE_DIVISOR / large_bytes;
            Self { small_bytes, large_bytes, large_places: Arc::new(Semaphore::new(places)) }
        })
    }

    /// Returns the window of a new connection.
    pub(super) fn open(&self) -> ConnectionWindow {
        ConnectionWindow { sizes: self.clone(), large_place: None }
    }
}

/// The window of one connection.
pub(crate) struct ConnectionWindow {
    sizes: WindowSizes,
    large_place: Option<OwnedSemaphorePermit>,
}

impl ConnectionWindow {
    pub(crate) fn first_bytes(&self) -> u32 {
        self.sizes.small_bytes as u32
    }

    /// Returns the size for a connection that has just delivered `recent_bytes`, and may still send
    /// `unused_bytes`.
    pub(crate) fn adapt(&mut self, recent_bytes: usize, unused_bytes: usize) -> u32 {
        let WindowSizes { small_bytes, large_bytes, large_places } = &self.sizes;
        let is_busy = recent_bytes >= *small_bytes;
        if is_busy && self.large_place.is_none() {
            self.large_place = Arc::clone(large_places).try_acquire_owned().ok();
        } else if !is_busy && unused_bytes <= *small_bytes {
            self.large_place = None;
        }
        let bytes = if is_busy && self.large_place.is_some() { large_bytes } else { small_bytes };
        *bytes as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const SMALL: u32 = 256 << 10;
    const LARGE: u32 = 2 << 20;

    #[test]
    fn large_windows_are_bounded_until_they_are_used_up() {
        let sizes = WindowSizes::of_limit(128 * MIB).unwrap();
        let mut idle: Vec<_> = (0..8).map(|_| sizes.open()).collect();
        for window in &mut idle {
            assert_eq!(window.adapt(1000, 0), SMALL);
            assert_eq!(window.adapt(MIB, 0), LARGE);
            assert_eq!(window.adapt(1000, MIB), SMALL);
        }
        let (mut next, mut last) = (sizes.open(), sizes.open());
        assert_eq!(next.adapt(MIB, 0), SMALL);
        idle[0].adapt(1000, 200_000);
        assert_eq!((next.adapt(MIB, 0), last.adapt(MIB, 0)), (LARGE, SMALL));
        idle.pop();
        assert_eq!(last.adapt(MIB, 0), LARGE);
    }

    #[test]
    fn a_large_member_has_no_such_limits() {
        assert!(WindowSizes::of_limit(4096 * MIB).is_none());
    }
}
