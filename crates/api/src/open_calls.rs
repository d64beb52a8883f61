//! The calls for which a stopping member waits.
//!
//! Guarantee: a stop waits only for calls that the member works on, or whose request or reply is
//! moving. Leases are renewed until then. A silent client delays a stop by less than a second, which
//! is the time after which a gRPC library first connects again.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use pintle_node::Node;
use tokio::sync::OnceCell;
use tokio::time::{Instant, Sleep, sleep};

/// The time without any event after which a stop no longer waits for a connection.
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
    calls: Arc<OpenCalls>,
    hold: Option<Hold>,
    silence: Option<Pin<Box<Sleep>>>,
}

impl ConnectionHold {
    pub(crate) fn new(calls: &Arc<OpenCalls>) -> Self {
        Self { calls: Arc::clone(calls), hold: Some(calls.hold()), silence: None }
    }

    /// Keeps the hold if the connection has calls and is not silent. During a stop, call it whenever
    /// the task of the connection is woken.
    pub(crate) fn update(&mut self, cx: &mut Context<'_>, has_calls: bool) {
        let is_silent = self.silence.as_ref().is_some_and(|silence| silence.is_elapsed());
        if is_silent || !has_calls {
            (self.hold, self.silence) = (None, None);
            return;
        }
        self.hold.get_or_insert_with(|| self.calls.hold());
        let silence = self.silence.get_or_insert_with(|| Box::pin(sleep(SILENCE)));
        silence.as_mut().reset(Instant::now() + SILENCE);
        let _ = silence.as_mut().poll(cx);
    }
}

/// Runs the last work of a connection, which delays a stop unless it is silent.
pub(crate) async fn hold_during<F: Future>(mut hold: Option<ConnectionHold>, work: F) -> F::Output {
    // Boxed, so that open connections do not have its memory twice.
    let mut work = Box::pin(work);
    let held = std::future::poll_fn(|cx| {
        if let Some(hold) = &mut hold {
            hold.update(cx, true);
        }
        work.as_mut().poll(cx)
    });
    held.await
}
