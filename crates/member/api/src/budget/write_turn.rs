//! The permission to propose a write. Small writes get it at once, unless there are very many.

use std::hash::Hash;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use pintle_env::Unpoisoned as _;
use pintle_node::Node;
use tokio::time::Instant;

use super::write_window::{AppliedWrite, WriteWindow};
use super::{Account, SMALL_BYTES, Share, Stage};

/// The least size with which a write counts. Together with the smallest window, this keeps the
/// number of writes below that at which the member refuses them.
const MIN_WRITE_BYTES: usize = 1 << 10;
/// The bytes of small writes that may be in raft without having waited for their turn.
const UNQUEUED_BYTES: usize = 1536 << 10;
/// A write keeps its turn, and waits, while this many windows of applied writes are not committed
/// to the db file, and at least the largest window. Otherwise a client could fill the memory faster
/// than the disk takes the data.
const UNCOMMITTED_WINDOWS: usize = 4;

/// The writes of a member that are in raft.
#[derive(Debug)]
pub(crate) struct Writes {
    unqueued_bytes: AtomicUsize,
    window: Mutex<WriteWindow>,
    max_window_bytes: usize,
    /// The origin of the times of the window.
    start: Instant,
}

impl Writes {
    pub(super) fn new(max_window_bytes: usize) -> Self {
        Self {
            unqueued_bytes: AtomicUsize::new(0),
            window: Mutex::new(WriteWindow::new(max_window_bytes)),
            max_window_bytes,
            start: Instant::now(),
        }
    }

    fn max_uncommitted_bytes(&self) -> usize {
        self.max_window_bytes.max(UNCOMMITTED_WINDOWS.saturating_mul(self.window_bytes()))
    }

    pub(super) fn window_bytes(&self) -> usize {
        self.window().bytes()
    }

    fn window(&self) -> MutexGuard<'_, WriteWindow> {
        self.window.lock().unpoisoned()
    }
}

/// A write that may be in raft until this is dropped.
pub(crate) enum WriteTurn<'a> {
    Unlimited,
    Unqueued { writes: &'a Writes, bytes: usize },
    Queued { share: Box<Share>, proposed_at: Duration },
}

impl<'a> WriteTurn<'a> {
    /// Waits for the turn of a request of this size, at most for the time limit of a request.
    pub(crate) async fn take<C: Hash>(
        node: &'a Node,
        account: Option<&'a Arc<Account>>,
        client: impl FnOnce() -> C,
        bytes: usize,
    ) -> Result<Self, pintle_node::Error> {
        let Some(account) = account.filter(|account| account.is_limited(Stage::Writes)) else {
            return Ok(Self::Unlimited);
        };
        let (writes, bytes) = (&account.budget.writes, bytes.max(MIN_WRITE_BYTES));
        if bytes <= SMALL_BYTES {
            let before = writes.unqueued_bytes.fetch_add(bytes, Relaxed);
            let turn = Self::Unqueued { writes, bytes };
            if before < UNQUEUED_BYTES {
                return Ok(turn);
            }
        }
        let Some(share) = account.request(Stage::Writes, &client(), bytes).map(Box::new) else {
            return Ok(Self::Unlimited);
        };
        let waiting = async {
            share.granted().await;
            node.maintenance().wait_for_commits(writes.max_uncommitted_bytes()).await
        };
        // Boxed, so that small writes do not need its memory.
        Box::pin(node.within_request_timeout(waiting)).await?;
        Ok(Self::Queued { share, proposed_at: writes.start.elapsed() })
    }

    /// Ends the turn of a write that was applied, and adapts the window to its latency.
    pub(crate) fn applied(self) {
        let Self::Queued { share, proposed_at } = &self else { return };
        let writes = &share.budget().writes;
        let mut window = writes.window();
        window.observe(AppliedWrite {
            bytes: share.bytes(),
            proposed_at: *proposed_at,
            applied_at: writes.start.elapsed(),
            others_wait: share.lane().waiting_calls() > 0,
        });
        share.lane().set_capacity(window.bytes());
    }
}

impl Drop for WriteTurn<'_> {
    fn drop(&mut self) {
        if let Self::Unqueued { writes, bytes } = self {
            writes.unqueued_bytes.fetch_sub(*bytes, Relaxed);
        }
    }
}
