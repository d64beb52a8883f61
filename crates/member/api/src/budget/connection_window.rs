//! The flow-control window of a whole HTTP/2 connection to a member with little memory.
//!
//! If clients send faster than the member reads, their windows fill the kernel's socket buffers,
//! which count towards the member's memory limit. So a connection begins with a small window. A
//! distant client needs more, so a few busy connections get a large one. A window cannot be taken
//! back, so a connection keeps its place among those until only a small one is left.
//!
//! Idle connections can keep all these places for ever, so large requests have places of their own.
//! With one, the window has about the bytes that admitted requests still lack. It is therefore
//! used up when they are complete, and only a cancelled request can keep such a place.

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
    request_places: Arc<Semaphore>,
}

impl WindowSizes {
    /// Returns the sizes for a memory limit; `None` if all connections can have the full window.
    pub(super) fn of_limit(member_bytes: usize) -> Option<Self> {
        let small_bytes = member_bytes / SMALL_DIVISOR;
        let large_bytes = (member_bytes / LARGE_DIVISOR).clamp(1, FULL_WINDOW_BYTES);
        (small_bytes < FULL_WINDOW_BYTES).then(|| {
            let places = member_bytes / ALL_LARGE_DIVISOR / large_bytes;
            let places = || Arc::new(Semaphore::new(places));
            Self { small_bytes, large_bytes, large_places: places(), request_places: places() }
        })
    }

    /// Returns the window of a new connection.
    pub(super) fn open(&self) -> ConnectionWindow {
        ConnectionWindow { sizes: self.clone(), large_place: None, request_place: None }
    }
}

/// The window of one connection.
pub(crate) struct ConnectionWindow {
    sizes: WindowSizes,
    large_place: Option<OwnedSemaphorePermit>,
    request_place: Option<OwnedSemaphorePermit>,
}

impl ConnectionWindow {
    pub(crate) fn first_bytes(&self) -> usize {
        self.sizes.small_bytes
    }

    /// Returns the largest size for a connection that has just delivered `recent_bytes`, may still
    /// send `unused_bytes`, and whose admitted requests lack `awaited_bytes`.
    pub(crate) fn adapt(
        &mut self,
        recent_bytes: usize,
        unused_bytes: usize,
        awaited_bytes: usize,
    ) -> usize {
        let WindowSizes { small_bytes, large_bytes, ref large_places, ref request_places } =
            self.sizes;
        let is_used_up = unused_bytes <= small_bytes;
        let is_busy = recent_bytes >= small_bytes;
        let is_large = use_place(&mut self.large_place, large_places, is_busy, is_used_up);
        let awaits_more = !is_large && awaited_bytes > small_bytes;
        match use_place(&mut self.request_place, request_places, awaits_more, is_used_up) {
            // Other calls take a part of the window, and what is left counts as used up.
            true => (awaited_bytes + small_bytes / 2).min(large_bytes),
            false if is_large => large_bytes,
            false => small_bytes,
        }
    }
}

/// Returns whether a place is wanted and held. An unwanted one is given up with its window.
fn use_place(
    place: &mut Option<OwnedSemaphorePermit>,
    places: &Arc<Semaphore>,
    is_wanted: bool,
    is_used_up: bool,
) -> bool {
    if is_wanted && place.is_none() {
        *place = Arc::clone(places).try_acquire_owned().ok();
    } else if !is_wanted && is_used_up {
        *place = None;
    }
    is_wanted && place.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const SMALL: usize = 256 << 10;
    const LARGE: usize = 2 << 20;

    fn adapt(window: &mut ConnectionWindow, recent_bytes: usize, unused_bytes: usize) -> usize {
        window.adapt(recent_bytes, unused_bytes, 0)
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
        idle[0].adapt(1000, 200_000, 0);
        assert_eq!((adapt(&mut next, MIB, 0), adapt(&mut last, MIB, 0)), (LARGE, SMALL));
        idle.pop();
        assert_eq!(adapt(&mut last, MIB, 0), LARGE);
    }

    #[test]
    fn only_cancelled_requests_keep_their_places() {
        let sizes = WindowSizes::of_limit(128 * MIB).unwrap();
        let mut windows: Vec<_> = (0..20).map(|_| sizes.open()).collect();
        for (unused_bytes, widened) in [(SMALL, 20), (MIB, 8)] {
            let sizes = windows.iter_mut().map(|window| {
                let size = window.adapt(0, 0, MIB);
                assert_eq!(window.adapt(0, unused_bytes, 0), SMALL);
                size
            });
            assert_eq!(sizes.filter(|size| *size > MIB).count(), widened);
        }
    }

    #[test]
    fn a_large_member_has_no_such_limits() {
        assert!(WindowSizes::of_limit(4096 * MIB).is_none());
    }
}
