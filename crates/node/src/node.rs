//! The handle of a member for its callers: proposals, reads and settings.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Duration;

use mvcc::Hub;
use proto::etcdserverpb::{AlarmType, InternalRaftRequest};
use state::{AuthInfo, Reply, RequiredPermission, V2Tree, Views};
use tokio::sync::{Semaphore, oneshot};

use crate::Error;
use crate::context::Context;
use crate::driver::workers::Workers;
use crate::observability::request_metrics::RequestKind;
use crate::observability::slow_request_log::SlowRequestLog;
use crate::raft_loop::queue::{Proposal, Queue};
use crate::raft_loop::{AppliedRequest, RaftLoop, no_space_alarm_request};

/// Limit on queued requests; more are refused.
const QUEUE_LIMIT: usize = 5000;
/// Limit on queued reads; more are refused.
const READ_LIMIT: usize = 100_000;
/// Limit on concurrent long reads. Each of them keeps a core busy, which the threads of connections
/// need too.
const BLOCKING_LIMIT: usize = 4;

/// A handle to a member. Clones refer to the same member.
#[derive(Clone)]
pub struct Node {
    pub(crate) context: Arc<Context>,
    pub(crate) shared: Arc<Shared>,
}

/// The raft loop with its queue, its worker threads and the state that it publishes.
pub(crate) struct Shared {
    pub(crate) context: Arc<Context>,
    /// The readable state. Replaced when the member installs a snapshot of the leader.
    views: RwLock<Arc<Views>>,
    /// The hub of the watchers, which stays the same when the state is replaced.
    pub(crate) hub: Hub,
    /// The keys of the v2 API. The handle stays the same, too.
    pub(crate) v2_tree: V2Tree,
    /// Allows one snapshot to be received at a time.
    pub(crate) snapshot_permit: Arc<Semaphore>,
    pub(crate) queue: Queue,
    pub(crate) raft_loop: Mutex<RaftLoop>,
    pub(crate) workers: Workers,
    /// Logs slow requests with the time of each phase.
    pub(crate) slow_request_log: SlowRequestLog,
    /// Permits for long reads and other work on blocking threads.
    pub(crate) blocking_permits: Arc<Semaphore>,
    /// The moving average of the duration of steps.
    pub(crate) step_micros: AtomicU64,
}

impl Shared {
    pub(crate) fn new(context: Arc<Context>, raft_loop: RaftLoop, workers: Workers) -> Self {
        let views = raft_loop.state().views().clone();
        Self {
            context,
            hub: views.hub.clone(),
            v2_tree: views.v2_tree.clone(),
            views: RwLock::new(Arc::new(views)),
            snapshot_permit: Arc::new(Semaphore::new(1)),
            queue: Queue::default(),
            raft_loop: Mutex::new(raft_loop),
            workers,
            slow_request_log: SlowRequestLog::default(),
            blocking_permits: Arc::new(Semaphore::new(BLOCKING_LIMIT)),
            step_micros: AtomicU64::new(0),
        }
    }

    /// Returns the current state.
    pub(crate) fn views(&self) -> Arc<Views> {
        Arc::clone(&self.views.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the state that readers see.
    pub(crate) fn replace_views(&self, views: Views) {
        *self.views.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(views);
    }

    /// Locks the raft loop. If a holder of the lock has panicked, the member fails.
    pub(crate) fn raft_loop(&self) -> MutexGuard<'_, RaftLoop> {
        self.raft_loop.lock().unwrap_or_else(|poisoned| {
            let mut raft_loop = poisoned.into_inner();
            self.fail_after_panic(&mut raft_loop, &"the lock of the raft loop is poisoned");
            raft_loop
        })
    }
}

impl Node {
    /// Replicates a request and returns its result once it is applied. The header may name the
    /// user.
    pub async fn propose(&self, request: InternalRaftRequest) -> Result<(Reply, i64), Error> {
        let begun = self.now();
        let kind = RequestKind::of(&request);
        let outcome = self.propose_once(request).await;
        // As in etcd, a request that was rejected when it was applied counts as a success.
        let success = matches!(outcome, Ok(_) | Err(Error::Rejected(_)));
        let took = self.now().saturating_sub(begun);
        self.context.metrics.observe_request(kind, success, took);
        outcome.map(|AppliedRequest { reply, revision, timings }| {
            self.shared.slow_request_log.proposal_done(kind, begun, took, &timings);
            (reply, revision)
        })
    }

    async fn propose_once(&self, request: InternalRaftRequest) -> Result<AppliedRequest, Error> {
        let begun = self.now();
        let outcome = self.enqueue(request)?;
        let _pending = self.context.metrics.pending_proposal();
        let answered = tokio::time::timeout(self.context.limits.request_timeout, async {
            self.step_after_ready_tasks().await;
            outcome.await
        });
        match answered.await {
            Ok(Ok(answered)) => answered,
            Ok(Err(_)) => Err(Error::Stopped),
            Err(_) => {
                self.context.metrics.proposals_failed.inc();
                match self.context.member_status.leaderless_since(begun) {
                    true => Err(Error::NeverProposed),
                    false => Err(Error::Timeout),
                }
            }
        }
    }

    fn enqueue(
        &self,
        request: InternalRaftRequest,
    ) -> Result<oneshot::Receiver<Result<AppliedRequest, Error>>, Error> {
        let (context, shared) = (&*self.context, &*self.shared);
        if context.member_status.stopped.is_set() {
            return Err(Error::Stopped);
        }
        let agreed = || shared.views().members.cluster_version();
        let mut proposal = Proposal::new(context.request_ids.next(), request, agreed)?;
        // The HTTP server has its own limit for v2 requests, as in etcd.
        let is_limited = proposal.request.v2.is_none();
        if is_limited && proposal.encoded.len() > context.limits.request_bytes {
            return Err(Error::TooLarge);
        }
        let (answer, outcome) = oneshot::channel();
        proposal.answer = Some(answer);
        if shared.queue.push_proposal(proposal, QUEUE_LIMIT) {
            Ok(outcome)
        } else {
            Err(Error::TooManyRequests)
        }
    }

    /// Returns when everything acknowledged before the call is visible to reads.
    pub async fn read_barrier(&self) -> Result<(), Error> {
        let (context, shared) = (&*self.context, &*self.shared);
        if context.member_status.reads_without_quorum.is_set() {
            return Ok(());
        }
        if context.member_status.stopped.is_set() {
            return Err(Error::Stopped);
        }
        let (read, confirmed) = oneshot::channel();
        if !shared.queue.push_read(read, READ_LIMIT) {
            return Err(Error::TooManyRequests);
        }
        let confirmed = tokio::time::timeout(context.limits.request_timeout, async {
            self.step_after_ready_tasks().await;
            confirmed.await
        });
        match confirmed.await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(Error::Stopped),
            Err(_) => {
                self.context.metrics.read_index_failed.inc();
                Err(Error::Timeout)
            }
        }
    }

    /// Sets the duration above which a request is logged with the time of each phase; zero for
    /// none.
    pub fn set_slow_request_threshold(&self, longer_than: Duration) {
        self.shared.slow_request_log.set_threshold(longer_than);
    }

    /// Returns the duration above which a request is logged as slow; `None` if none is.
    pub fn slow_request_threshold(&self) -> Option<Duration> {
        self.shared.slow_request_log.threshold()
    }

    /// Checks that a request of this cost fits into the quota. If not, raises the NOSPACE alarm
    /// before it returns the error.
    pub async fn check_quota(&self, cost: u64) -> Result<(), Error> {
        let views = self.shared.views();
        let Err(no_space) = views.check_quota(cost) else {
            let must_wait = cost > 0 && views.is_write_buffer_full();
            return if must_wait { Err(Error::TooManyRequests) } else { Ok(()) };
        };
        if !views.alarms.is_active(AlarmType::Nospace) {
            let alarm = Some(no_space_alarm_request(self.context.member_id));
            let raise = InternalRaftRequest { alarm, ..Default::default() };
            if let Err(error) = self.propose(raise).await {
                tracing::warn!(%error, "failed to raise the alarm that space is used up");
            }
        }
        Err(no_space.into())
    }

    /// Returns the registry of the metrics of this member.
    pub fn metrics_registry(&self) -> &prometheus::Registry {
        &self.context.metrics.registry
    }

    /// Returns the hub of the watchers.
    pub fn watch_hub(&self) -> &Hub {
        &self.shared.hub
    }

    /// Returns the users and roles.
    pub fn auth(&self) -> state::Auth {
        self.shared.views().auth.clone()
    }

    /// Returns whether authentication is enabled.
    pub fn is_auth_enabled(&self) -> bool {
        self.shared.views().auth.is_enabled()
    }

    /// Checks that a user has a permission. Without authentication everybody has it.
    pub fn permit(&self, user: &AuthInfo, required: RequiredPermission<'_>) -> Result<(), Error> {
        Ok(self.shared.views().check_permission(user, required)?)
    }

    /// Returns the wall clock time since 1970.
    pub fn wall_clock(&self) -> Duration {
        self.context.environment.clock.unix()
    }

    /// Returns the time of the monotonic clock.
    pub(crate) fn now(&self) -> Duration {
        self.context.environment.clock.now()
    }
}

/// Runs blocking work, such as long reads from disk, on a thread for that.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(|_| Error::Stopped)?
}
