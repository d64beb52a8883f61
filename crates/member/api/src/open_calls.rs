//! The calls for which a stopping member waits.
//!
//! Guarantee: a stop waits only for calls that the member works on, or whose request or reply is
//! moving. While it waits, open gRPC streams can renew leases. A silent client delays a stop by
//! less than a second, which is the time after which a gRPC library first connects again.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::Context;
use std::time::Duration;

use pintle_node::Node;
use tokio::sync::OnceCell;
use tokio::time::{Sleep, sleep};

/// The time without any input or output after which a stop no longer waits for a connection.
const SILENCE: Duration = Duration::from_millis(500);
/// The time in which the last streams end, and the connections close.
const CLOSE_TIME: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A handler or connection delays the stop for as long as it has one of these.
pub(crate) type Hold = Arc<()>;

/// The open calls of a member.
pub struct OpenCalls {
    node: Node,
    holds: Hold,
    end: OnceCell<()>,
}

impl OpenCalls {
    pub(crate) fn new(node: Node) -> Arc<Self> {
        Arc::new(Self { node, holds: Hold::default(), end: OnceCell::new() })
    }

    pub(crate) fn hold(&self) -> Hold {
        Arc::clone(&self.holds)
    }

    /// Waits until no call delays the stop that has begun.
    async fn ended(&self) {
        let status = self.node.status();
        let wait = || async {
            status.stream_grace().await;
            // The handlers of the v2 API take no hold.
            while Arc::strong_count(&self.holds) > 1 || status.has_pending_proposals() {
                sleep(POLL_INTERVAL).await;
            }
        };
        self.end.get_or_init(wait).await;
    }

    /// Waits for as long as the stopping member renews leases. If it cannot reach the others, its
    /// clients are better off at another member.
    pub(crate) async fn renewal_grace(self: Arc<Self>) {
        tokio::select! {
            () = self.ended() => {}
            () = self.node.status().loss_of_contact() => {}
        }
    }

    /// Waits for as long as the stopping member keeps its connections.
    pub(crate) async fn connection_grace(&self) {
        self.ended().await;
        sleep(CLOSE_TIME).await;
    }
}

/// The hold of one connection, which it has from its start.
pub(crate) struct ConnectionHold {
    /// Leads to no hold if the host waits for all connections anyway.
    holds: Weak<()>,
    hold: Option<Hold>,
    /// The count of transferred bytes when it last changed, and the end of the silence since then.
    silence: Option<(u64, Pin<Box<Sleep>>)>,
}

impl ConnectionHold {
    pub(crate) fn new(calls: Option<&Arc<OpenCalls>>) -> Self {
        Self::with(calls.map(|calls| calls.hold()))
    }

    fn with(hold: Option<Hold>) -> Self {
        Self { holds: hold.as_ref().map(Arc::downgrade).unwrap_or_default(), hold, silence: None }
    }

    /// Keeps the hold while the connection has calls, and its count of transferred bytes rises.
    /// During a stop, call it after each poll of the connection.
    pub(crate) fn update(&mut self, cx: &mut Context<'_>, has_calls: bool, transferred_bytes: u64) {
        self.silence.take_if(|(bytes, _)| *bytes != transferred_bytes);
        let (_, end) =
            self.silence.get_or_insert_with(|| (transferred_bytes, Box::pin(sleep(SILENCE))));
        let is_silent = end.as_mut().poll(cx).is_ready();
        self.hold = if has_calls && !is_silent { self.holds.upgrade() } else { None };
    }

    /// Runs the last work of a connection, which delays a stop while bytes are transferred.
    pub(crate) async fn keep_during<F: Future + Unpin>(
        &mut self,
        mut work: F,
        transferred_bytes: impl Fn() -> u64,
    ) -> F::Output {
        let held = std::future::poll_fn(|cx| {
            let polled = Pin::new(&mut work).poll(cx);
            self.update(cx, true, transferred_bytes());
            polled
        });
        held.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_delays_a_stop_only_while_its_calls_move() {
        let holds = Hold::default();
        let mut hold = ConnectionHold::with(Some(Arc::clone(&holds)));
        for (pause_ms, has_calls, bytes, is_held) in [
            (0, true, 1, true),
            (400, true, 2, true),
            (400, true, 2, true),
            (200, true, 2, false),
            (100, true, 2, false),
            (100, true, 3, true),
            (100, false, 4, false),
        ] {
            sleep(Duration::from_millis(pause_ms)).await;
            hold.update(&mut Context::from_waker(std::task::Waker::noop()), has_calls, bytes);
            assert_eq!(Arc::strong_count(&holds) > 1, is_held, "{pause_ms} ms, {bytes} bytes");
        }
    }
}
