//! The flow-control window of a whole HTTP/2 connection to a member with little memory.
//!
//! If clients send faster than the member reads, their windows fill the kernel's socket buffers,
//! which count towards the member's memory limit. So a connection begins with a small window. A
//! distant client needs more, so a few busy connections get a large one. A window cannot be taken
//! back, so a connection keeps its place among those until only a small one is left.
//!
//! Idle connections can keep all places for ever. Large requests do not depend on them, because
//! their bytes have room in the budget, and are added to a small window.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The largest window. All connections can have it if the memory limit is 4 GiB or more.
pub(crate) const FULL_WINDOW_BYTES: usize = 8 << 20;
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
        let large_bytes = (member_bytes / LARGE_DIVISOR).clamp(1, FULL_WINDOW_BYTES);
        (small_bytes < FULL_WINDOW_BYTES).then(|| {
            let places = member_bytes / ALL_LARGE_DIVISOR / large_bytes;
            Self { small_bytes, large_bytes, large_places: Arc::new(Semaphore::new(places)) }
        })
    }

    /// Returns the window of a new connection.
    pub(super) fn open(&self) -> ConnectionWindow {
        ConnectionWindow { sizes: self.clone(), large_place: None, is_busy: false }
    }
}

/// The window of one connection.
pub(crate) struct ConnectionWindow {
    sizes: WindowSizes,
    large_place: Option<OwnedSemaphorePermit>,
    is_busy: bool,
}

impl ConnectionWindow {
    pub(crate) fn first_bytes(&self) -> usize {
        self.sizes.small_bytes
    }

    /// Takes or gives up a place for a connection that has just delivered `recent_bytes`, and may
    /// still send `unused_bytes`.
    pub(crate) fn adapt(&mut self, recent_bytes: usize, unused_bytes: usize) {
        let WindowSizes { small_bytes, large_places, .. } = &self.sizes;
        self.is_busy = recent_bytes >= *small_bytes;
        if self.is_busy && self.large_place.is_none() {
            self.large_place = Arc::clone(large_places).try_acquire_owned().ok();
        } else if !self.is_busy && unused_bytes <= *small_bytes {
            self.large_place = None;
        }
    }

    /// Returns the largest window for a connection whose admitted requests lack `awaited_bytes`.
    pub(crate) fn allowed_bytes(&self, awaited_bytes: usize) -> usize {
        let WindowSizes { small_bytes, large_bytes, .. } = self.sizes;
        match self.is_busy && self.large_place.is_some() {
            true => large_bytes,
            false => large_bytes.min(small_bytes + awaited_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const SMALL: usize = 256 << 10;
    const LARGE: usize = 2 << 20;

    fn adapt(window: &mut ConnectionWindow, recent_bytes: usize, unused_bytes: usize) -> usize {
        window.adapt(recent_bytes, unused_bytes);
        window.allowed_bytes(0)
    }

    #[test]
    fn large_windows_are_bounded_until_they_are_used_up() {
        let sizes = WindowSizes::of_limit(128 * MIB).unwrap();
        let mut idle: Vec<_> = (0..8).map(|_| sizes.open()).collect();
        for window in &mut idle {
            assert_eq!(adapt(window, 1000, 0), SMALL);
            assert_eq!(adapt(window, MIB, 0), LARGE);
            assert_eq!(adapt(window, 1000, MIB), SMALL);
        }
        let (mut next, mut last) = (sizes.open(), sizes.open());
        assert_eq!(adapt(&mut next, MIB, 0), SMALL);
        idle[0].adapt(1000, 200_000);
        assert_eq!((adapt(&mut next, MIB, 0), adapt(&mut last, MIB, 0)), (LARGE, SMALL));
        idle.pop();
        assert_eq!(adapt(&mut last, MIB, 0), LARGE);
    }

    #[test]
    fn admitted_requests_need_no_place_for_a_large_window() {
        let window = WindowSizes::of_limit(128 * MIB).unwrap().open();
        assert_eq!([MIB, 9 * MIB].map(|bytes| window.allowed_bytes(bytes)), [SMALL + MIB, LARGE]);
    }

    #[test]
    fn a_large_member_has_no_such_limits() {
        assert!(WindowSizes::of_limit(4096 * MIB).is_none());
    }
}
