//! The time for which the streams of a stopping member go on.
//!
//! Guarantee: a stop waits for the writes in progress, and renews leases meanwhile. After that, no
//! client can delay it by more than [`LAST_REPLIES_TIME`].

use std::sync::Arc;
use std::time::Duration;

use pintle_node::Node;
use tokio::sync::OnceCell;

/// The time in which clients can read their last replies. With it, a member that restarts at once
/// is back for the first reconnect of a gRPC library, which comes after a second.
pub(crate) const LAST_REPLIES_TIME: Duration = Duration::from_millis(500);

/// The grace of all streams of a member. Clones end at the same moment.
#[derive(Clone)]
pub(crate) struct StreamGrace {
    node: Node,
    end: Arc<OnceCell<()>>,
}

impl StreamGrace {
    pub(crate) fn new(node: Node) -> Self {
        Self { node, end: Arc::default() }
    }

    /// Waits until the streams must end. Call it only after the stop has begun.
    pub(crate) async fn ended(self) {
        self.end.get_or_init(|| self.node.status().stream_grace()).await;
    }
}
