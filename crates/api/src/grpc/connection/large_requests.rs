//! Flow control for large requests, which wait for their turns at the client.
//!
//! A stream begins with a window for a small request. It gets the full one with its turn, if the
//! link is quick enough (`wide_windows`). That would cost each large request a round trip. So a few
//! connections that have sent one quickly become *eager*: their streams begin with the full window,
//! until one of them is held back, or no large request has come for a while. After such a pause,
//! TCP needs several round trips anyway.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use pintle_http2::{Config, StreamKey};
use tokio::time::Instant;

use super::ConnectionLoop;
use crate::budget::{ConnectionWindow, LargeRequest, SMALL_BYTES, Stage};
use crate::connection_info::ConnectionInfo;
use crate::grpc::call::{Call, CallState};
use crate::grpc::message::PREFIX_BYTES;
use crate::host::Host;

/// The time after its last large request for which a connection stays eager.
const EAGER_TIME: Duration = Duration::from_secs(2);

/// Returns the settings of a connection with the windows that its budget allows.
pub(super) fn windows(info: &ConnectionInfo, window: Option<&ConnectionWindow>) -> Config {
    let mut config = Config::default();
    if info.account.as_ref().is_some_and(|it| it.is_limited(Stage::Requests)) {
        config.narrow_window_bytes = Some((PREFIX_BYTES + SMALL_BYTES) as u32);
    }
    if let Some(window) = window {
        config.connection_window_bytes = window.first_bytes();
    }
    config
}

impl<IO, H: Host> ConnectionLoop<IO, H> {
    /// Counts input, and adapts the connection's window to it.
    pub(super) fn count_input(&mut self, now: Instant, bytes: usize) {
        let input = &mut self.wide_windows.input;
        input.add(now, bytes);
        if let Some(window) = &mut self.window {
            let bytes = window.adapt(input.bytes(), self.http2.unused_window_bytes());
            self.http2.set_connection_window(bytes);
        }
    }

    /// Lets the client send the rest of an incomplete request, unless that must wait for its turn.
    pub(super) fn continue_request(&mut self, key: StreamKey) {
        let Some((call, poller)) = self.calls.get(key) else { return };
        let Call { rpc: Some(rpc), body, state, .. } = call else { return };
        let CallState::Reading { caller, turn, unreleased_bytes } = state else { return };
        let len = body.announced_bytes();
        if turn.is_none() {
            let request =
                LargeRequest { bytes: len, buffered_bytes: SMALL_BYTES, started: Instant::now() };
            *turn = rpc.queue_request(caller, request).map(Box::new);
        }
        if let Some(turn) = turn {
            match poller.poll(&mut poll_fn(|cx| turn.poll_receive(cx, body.received_bytes()))) {
                Poll::Pending => return self.end_eagerness(),
                Poll::Ready(Err(error)) => return self.end_call(key, error.into()),
                Poll::Ready(Ok(())) => {}
            }
        }
        let is_held_back = len > SMALL_BYTES && !self.wide_windows.widen(&mut self.http2, key, len);
        self.http2.release(key, std::mem::take(unreleased_bytes));
        if is_held_back {
            self.end_eagerness();
        }
    }

    /// Spares the next large requests a round trip after one of this size has arrived, if the link
    /// and the budget allow it.
    pub(super) fn expect_large_requests(&mut self, bytes: usize) {
        if !self.wide_windows.keeps_up(&self.http2, bytes) {
            return;
        }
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
