//! Decides which large requests of a connection get the full flow-control window.
//!
//! Guarantee: on a slow link, a small call waits behind at most one large request and the narrow
//! windows of the others.
//!
//! A client puts all that the windows allow into its socket, in front of any later call. So the
//! wide windows of a connection add up to no more than it has just delivered. Other requests go on
//! with narrow windows, which are enough for a slow link. On a quick one, the number of wide
//! windows doubles with each round trip.

use pintle_http2::{Connection, RequestWindow, StreamKey};
use tokio::time::Instant;

use crate::grpc::recent_bytes::RecentBytes;

/// The bytes of wide windows that a connection may have however slow it is.
const MIN_BYTES: usize = 1 << 20;

/// The wide windows of one connection.
pub(super) struct WideWindows {
    /// The bytes that the connection has just delivered.
    pub(super) input: RecentBytes,
    /// The streams that have got one, with the sizes of their requests. Some may have ended.
    streams: Vec<(StreamKey, usize)>,
    /// The last stream that was denied one.
    denied: Option<StreamKey>,
}

impl WideWindows {
    pub(super) fn new(now: Instant) -> Self {
        Self { input: RecentBytes::new(now), streams: Vec::new(), denied: None }
    }

    /// Widens the window of a request of this size if the link is quick enough. Returns whether the
    /// stream has the full window, or needs none.
    pub(super) fn widen(&mut self, http2: &mut Connection, key: StreamKey, bytes: usize) -> bool {
        if http2.request_window(key) != RequestWindow::Narrow {
            return true;
        }
        self.streams.retain(|(key, _)| http2.request_window(*key) == RequestWindow::Wide);
        let promised_bytes: usize = self.streams.iter().map(|(_, bytes)| bytes).sum();
        if promised_bytes >= self.input.bytes().max(MIN_BYTES) {
            self.denied = Some(key);
            return false;
        }
        self.streams.push((key, bytes));
        http2.widen_window(key);
        true
    }

    /// Returns whether a request of this size has just arrived at once, and no other is held back.
    pub(super) fn keeps_up(&self, http2: &Connection, bytes: usize) -> bool {
        let is_narrow = |key| http2.request_window(key) == RequestWindow::Narrow;
        self.input.bytes() >= bytes && !self.denied.is_some_and(is_narrow)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pintle_http2::{Config, ErrorCode, Event, PREFACE};

    use super::*;

    const MIB: usize = 1 << 20;

    /// Returns a connection with 20 open requests.
    fn connection() -> (Connection, Vec<StreamKey>) {
        let mut input = [PREFACE, b"\0\0\0\x04\0\0\0\0\0"].concat();
        for id in (1..40).step_by(2) {
            // HEADERS of `POST http:/`.
            input.extend([0, 0, 3, 1, 4, 0, 0, 0, id, 0x83, 0x86, 0x84]);
        }
        let config = Config { narrow_window_bytes: Some(65_536), ..Config::default() };
        let (mut http2, mut input, mut keys) = (Connection::new(config), &input[..], Vec::new());
        while let Some(Event::Head { stream, .. }) = http2.next(&mut input) {
            keys.push(stream);
        }
        (http2, keys)
    }

    #[test]
    fn wide_windows_add_up_to_what_has_just_arrived() {
        let ((mut http2, keys), start) = (connection(), Instant::now());
        let mut wide = WideWindows::new(start);
        let mut count_wide = |millis, bytes| {
            wide.input.add(start + Duration::from_millis(millis), bytes);
            keys.iter().filter(|key| wide.widen(&mut http2, **key, MIB)).count()
        };
        assert_eq!(count_wide(0, MIB), 1);
        assert_eq!(count_wide(500, MIB), 1);
        assert_eq!(count_wide(750, 2 * MIB), 3);
        assert_eq!(count_wide(1000, 2 * MIB), 4);
        assert_eq!(count_wide(1000, 50 * MIB), 20);
    }

    #[test]
    fn a_connection_does_not_keep_up_while_a_request_is_held_back() {
        let ((mut http2, keys), start) = (connection(), Instant::now());
        let mut wide = WideWindows::new(start);
        wide.input.add(start, MIB);
        assert!(wide.keeps_up(&http2, MIB) && !wide.keeps_up(&http2, MIB + 1));
        assert!(wide.widen(&mut http2, keys[0], MIB) && !wide.widen(&mut http2, keys[1], MIB));
        http2.reset(keys[0], ErrorCode::CANCEL);
        assert!(!wide.keeps_up(&http2, MIB));
        assert!(wide.widen(&mut http2, keys[1], MIB) && wide.keeps_up(&http2, MIB));
    }
}
