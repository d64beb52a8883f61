//! Flow control for large requests, which wait for their turns at the client.
//!
//! A stream begins with a window for a small request, and gets the full one with its turn. That
//! would cost each large request a round trip. So a few connections that have sent one become
//! *eager*: their streams begin with the full window, until one of them must wait, or no large
//! request has come for a while. After such a pause, TCP needs several round trips anyway.
//!
//! The window of the whole connection is as large as its link needs (`link_window`), and as the
//! member's memory allows (`budget/connection_window`).

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use pintle_http2::{Config, StreamKey};
use tokio::time::Instant;

use super::ConnectionLoop;
use crate::budget::{ConnectionWindow, LargeRequest, SMALL_BYTES, Stage};
use crate::connection_info::ConnectionInfo;
use crate::grpc::call::{Call, CallState};
use crate::grpc::link_window::LinkWindow;
use crate::grpc::message::PREFIX_BYTES;
use crate::host::Host;

/// The time after its last large request for which a connection stays eager.
const EAGER_TIME: Duration = Duration::from_secs(2);
/// The payload of the ping that measures the round trip.
pub(super) const ROUND_TRIP_PING: [u8; 8] = *b"how far?";

/// Returns the settings of a connection with the windows that its budget allows.
pub(super) fn windows(
    info: &ConnectionInfo,
    link: &LinkWindow,
    window: Option<&ConnectionWindow>,
) -> Config {
    let mut config = Config::default();
    if info.account.as_ref().is_some_and(|it| it.is_limited(Stage::Requests)) {
        config.narrow_window_bytes = Some((PREFIX_BYTES + SMALL_BYTES) as u32);
    }
    let allowed_bytes = window.map_or(usize::MAX, ConnectionWindow::first_bytes);
    config.connection_window_bytes = link.bytes().min(allowed_bytes) as u32;
    config
}

impl<IO, H: Host> ConnectionLoop<IO, H> {
    /// Counts input, and adapts the connection's window to it.
    pub(super) fn count_input(&mut self, now: Instant, bytes: usize) {
        if !self.http2.are_settings_acknowledged() {
            self.link.extend_round_trip(now);
        }
        self.link.count_input(now, bytes);
        if self.link.begin_second_round_trip(now) {
            self.http2.ping(ROUND_TRIP_PING);
        }
        let mut window_bytes = self.link.bytes();
        if let (Some(window), Some(account)) = (&mut self.window, &self.info.account) {
            // This input is not processed yet.
            let unused_bytes = self.http2.unused_window_bytes().saturating_sub(bytes);
            let awaited_bytes = account.awaited_bytes().saturating_sub(bytes);
            let allowed_bytes = window.adapt(self.link.recent_bytes(), unused_bytes, awaited_bytes);
            window_bytes = window_bytes.min(allowed_bytes);
        }
        self.http2.set_connection_window(window_bytes as u32);
    }

    /// Lets the client send the rest of an incomplete request, unless that must wait for its turn.
    pub(super) fn continue_request(&mut self, key: StreamKey) {
        let Some((call, poller)) = self.calls.get(key) else { return };
        let Call { rpc: Some(rpc), body, state, .. } = call else { return };
        let CallState::Reading { caller, turn, unreleased_bytes } = state else { return };
        let len = body.announced_bytes();
        if turn.is_none() {
            let request = LargeRequest {
                bytes: len,
                is_size_known: true,
                buffered_bytes: SMALL_BYTES,
                started: Instant::now(),
            };
            *turn = rpc.queue_request(caller, request).map(Box::new);
        }
        if let Some(turn) = turn {
            match poller.poll(&mut poll_fn(|cx| turn.poll_receive(cx, body.received_bytes()))) {
                Poll::Pending => return self.end_eagerness(),
                Poll::Ready(Err(error)) => return self.end_call(key, error.into()),
                Poll::Ready(Ok(())) => {}
            }
        }
        if len > SMALL_BYTES {
            self.http2.widen_window(key);
        }
        self.http2.release(key, std::mem::take(unreleased_bytes));
    }

    /// Spares the next large requests a round trip, if the budget allows it.
    pub(super) fn expect_large_requests(&mut self) {
        let until = Instant::now() + EAGER_TIME;
        if let Some((_, end)) = &mut self.eager {
            *end = until;
        } else if let Some(permit) = self.info.account.as_ref().and_then(|it| it.try_become_eager())
        {
            self.eager = Some((permit, until));
            self.http2.set_narrow_windows(false);
        }
    }

    pub(super) fn eager_until(&self) -> Option<Instant> {
        self.eager.as_ref().map(|(_, until)| *until)
    }

    pub(super) fn end_eagerness(&mut self) {
        if self.eager.take().is_some() {
            self.http2.set_narrow_windows(true);
        }
    }
}
