//! The sizes of the flow-control windows of whole HTTP/2 connections.
//!
//! If clients send faster than the member reads, their windows fill the kernel's socket buffers,
//! which count towards the member's memory limit. So a connection begins with a small window. A
//! distant client needs more, so the busy connections share a further part of the limit, in
//! proportion to what they send. From a limit of 4 GiB, all windows have the full size.

use std::sync::Mutex;

use tokio::time::Instant;

use super::RecentBytes;

const FULL_WINDOW_BYTES: usize = 8 << 20;
/// The part of the memory limit that each connection may have.
const MIN_WINDOW_DIVISOR: usize = 512;
/// The part of the memory limit that the busy connections share.
const SHARED_DIVISOR: usize = 16;
/// A window is at most this multiple of the recent input, since it cannot be taken back.
const GROWTH_FACTOR: usize = 4;

/// The windows of all connections of a member.
#[derive(Debug)]
pub(super) struct ConnectionWindows {
    min_bytes: usize,
    shared_bytes: usize,
    input: Mutex<RecentBytes>,
}

impl ConnectionWindows {
    /// Creates them for a memory limit; `None` is no limit.
    pub(super) fn new(member_bytes: Option<usize>) -> Self {
        let limit = member_bytes.unwrap_or(usize::MAX);
        Self {
            min_bytes: FULL_WINDOW_BYTES.min(limit / MIN_WINDOW_DIVISOR),
            shared_bytes: limit / SHARED_DIVISOR,
            input: Mutex::new(RecentBytes::new(Instant::now())),
        }
    }

    pub(super) fn first_window_bytes(&self) -> usize {
        self.min_bytes
    }

    /// Counts new input of a connection, and returns its window. `recent_bytes` includes that input.
    pub(super) fn window_bytes(
        &self,
        now: Instant,
        new_bytes: usize,
        recent_bytes: usize,
    ) -> usize {
        if self.min_bytes == FULL_WINDOW_BYTES {
            return FULL_WINDOW_BYTES;
        }
        let mut input = self.input.lock().expect("no holder of this lock panics");
        input.add(now, new_bytes);
        let part = recent_bytes as f64 / input.bytes().max(recent_bytes) as f64;
        let share = (self.shared_bytes as f64 * part) as usize;
        share
            .min(recent_bytes.saturating_mul(GROWTH_FACTOR))
            .clamp(self.min_bytes, FULL_WINDOW_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Lets each connection use up its window in several rounds, and returns the sum of the windows.
    fn total_after(member_bytes: Option<usize>, connections: usize, rounds: usize) -> usize {
        let (all, now) = (ConnectionWindows::new(member_bytes), Instant::now());
        let mut states = vec![(all.first_window_bytes(), 0); connections];
        for _ in 0..rounds {
            for (window, recent) in &mut states {
                *recent += *window;
                *window = all.window_bytes(now, *window, *recent);
            }
        }
        states.iter().map(|(window, _)| window).sum()
    }

    #[test]
    fn a_sole_busy_connection_soon_has_the_full_window() {
        let windows = [0, 1, 2, 3].map(|rounds| total_after(Some(128 * MIB), 1, rounds));
        assert_eq!(windows, [MIB / 4, MIB, 5 * MIB, 8 * MIB]);
        assert_eq!(total_after(None, 40, 0), 40 * FULL_WINDOW_BYTES);
    }

    #[test]
    fn many_busy_connections_share_a_part_of_the_limit() {
        for rounds in 0..20 {
            assert!(total_after(Some(128 * MIB), 40, rounds) < 24 * MIB, "{rounds}");
        }
    }
}
