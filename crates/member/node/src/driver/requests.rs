//! Proposals and read barriers, and the limits of requests.
//!
//! A caller that gives up drops its future, so nothing after an `await` runs. Guards count those.

use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pintle_goformat::GoDuration;
use pintle_proto::etcdserverpb::InternalRaftRequest;
use pintle_state::Reply;
use tokio::sync::oneshot;

use super::Driver;
use crate::Error;
use crate::observability::request_metrics::RequestKind;
use crate::raft_loop::queue::{Command, Proposal};
use crate::raft_loop::{AppliedRequest, RaftLoop};

/// Limit on queued requests; more are refused.
const QUEUE_LIMIT: usize = 5000;

/// Limit on queued reads; more are refused.
const READ_LIMIT: usize = 100_000;

/// The time after which a read barrier that ends without an answer counts as failed.
const FAILED_READ_TIME: Duration = Duration::from_millis(500);

impl Driver {
    /// Replicates a request of this member, and returns its result once it is applied. It may rest
    /// on the knowledge of a leader, so it fails when that leader is lost.
    pub(crate) async fn propose(
        &self,
        request: impl Into<Arc<InternalRaftRequest>>,
    ) -> Result<(Reply, i64), Error> {
        self.attempt(&mut request.into(), self.context.now(), false).await
    }

    /// Makes an attempt to replicate a client's request, whose time limit has `begun` earlier. The
    /// caller must repeat it after [`Error::NotExecuted`]. The header may name the user.
    pub(crate) fn propose_repeatable(
        &self,
        request: &mut Arc<InternalRaftRequest>,
        begun: Duration,
    ) -> impl Future<Output = Result<(Reply, i64), Error>> {
        self.attempt(request, begun, true)
    }

    async fn attempt(
        &self,
        request: &mut Arc<InternalRaftRequest>,
        begun: Duration,
        is_repeatable: bool,
    ) -> Result<(Reply, i64), Error> {
        let kind = RequestKind::of(request);
        let count_refused =
            |_: &Error| self.context.metrics.observe_request(kind, false, Duration::ZERO);
        let answer = self.enqueue(request, is_repeatable).inspect_err(count_refused)?;
        let given_up = DropGuard::new((), |()| self.record_failed(kind, begun, None));
        let outcome = self.wait_until_applied(answer, begun).await;
        DropGuard::dismiss(given_up);
        let AppliedRequest { reply, revision, timings } =
            outcome.inspect_err(|error| self.record_failed(kind, begun, Some(error)))?;
        let took = self.context.now().saturating_sub(begun);
        self.context.metrics.observe_request(kind, true, took);
        self.slow_request_log.proposal_done(kind, begun, took, &timings);
        Ok((reply, revision))
    }

    /// Counts and logs a queued proposal that has failed with an error, or whose caller has given
    /// up.
    fn record_failed(&self, kind: RequestKind, begun: Duration, error: Option<&Error>) {
        if error == Some(&Error::NotExecuted) {
            return;
        }
        let context = &*self.context;
        let took = context.now().saturating_sub(begun);
        // As in etcd, a request that was rejected when it was applied counts as a success.
        let was_applied = matches!(error, Some(Error::Rejected(_)));
        context.metrics.observe_request(kind, was_applied, took);
        if !was_applied && error != Some(&Error::Stopped) {
            context.metrics.proposals_failed.inc();
        }
        let phase = match context.member_status.leaderless_since(begun) {
            true => "waiting for a leader",
            false => "waiting for the log of a quorum and for apply",
        };
        self.slow_request_log.proposal_failed(kind, (phase, took), error);
    }

    async fn wait_until_applied(
        &self,
        outcome: oneshot::Receiver<Result<AppliedRequest, Error>>,
        begun: Duration,
    ) -> Result<AppliedRequest, Error> {
        let _pending = self.context.metrics.pending_proposal();
        let deadline = begun + self.context.limits.request_timeout;
        let answered = tokio::time::timeout(deadline.saturating_sub(self.context.now()), async {
            // The step that ends a delay takes the queue, or is followed by one that does.
            if !self.context.member_status.delays_proposals.is_set() {
                self.step_after_ready_tasks().await;
            }
            outcome.await
        });
        match answered.await {
            Ok(Ok(answered)) => answered,
            Ok(Err(_)) => Err(Error::Stopped),
            Err(_) if self.context.member_status.leaderless_since(begun) => {
                Err(Error::NeverProposed)
            }
            Err(_) => Err(Error::Timeout),
        }
    }

    fn enqueue(
        &self,
        request: &mut Arc<InternalRaftRequest>,
        is_repeatable: bool,
    ) -> Result<oneshot::Receiver<Result<AppliedRequest, Error>>, Error> {
        let context = &*self.context;
        if context.member_status.stopped.is_set() {
            return Err(Error::Stopped);
        }
        let agreed = || self.views().members.cluster_version();
        let mut proposal = Proposal::new(context.request_ids.next(), request, agreed)?;
        // The HTTP server has its own limit for v2 requests, as in etcd.
        let is_limited = proposal.request.v2.is_none();
        if is_limited && proposal.encoded.len() > context.limits.request_bytes {
            return Err(Error::TooLarge);
        }
        let (answer, outcome) = oneshot::channel();
        (proposal.answer, proposal.is_repeatable) = (Some(answer), is_repeatable);
        if self.queue.push_proposal(proposal, QUEUE_LIMIT) {
            Ok(outcome)
        } else {
            Err(Error::TooManyRequests)
        }
    }

    /// Returns when everything acknowledged before the call is visible to reads.
    pub(crate) async fn read_barrier(&self) -> Result<(), Error> {
        let context = &*self.context;
        if context.member_status.reads_without_quorum.is_set() {
            return Ok(());
        }
        if context.member_status.stopped.is_set() {
            return Err(Error::Stopped);
        }
        let (read, confirmed) = oneshot::channel();
        if !self.queue.push_read(read, READ_LIMIT) {
            return Err(Error::TooManyRequests);
        }
        // A caller that gives up at once says nothing about the cluster.
        let unanswered = DropGuard::new(context.now(), |begun| {
            if context.now().saturating_sub(begun) >= FAILED_READ_TIME {
                context.metrics.read_index_failed.inc();
            }
        });
        let confirmed = tokio::time::timeout(context.limits.request_timeout, async {
            self.step_after_ready_tasks().await;
            confirmed.await
        });
        let Ok(answer) = confirmed.await else {
            self.log_read_timeout();
            return Err(Error::Timeout);
        };
        DropGuard::dismiss(unanswered);
        answer.unwrap_or(Err(Error::Stopped))
    }

    /// Logs at most one line in a second, since thousands of reads can time out together.
    fn log_read_timeout(&self) {
        let second = self.context.now().as_secs();
        let is_first = self.read_timeout_second.swap(second, Ordering::Relaxed) != second;
        if is_first && self.context.member_status.serves.is_set() {
            tracing::warn!(
                timeout = %GoDuration::from_std(self.context.limits.request_timeout),
                "timed out waiting for read index response (local node might have slow network)"
            );
        }
    }

    /// Has the next step call a function with the raft loop, and returns its result.
    pub(crate) async fn with_raft_loop<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut RaftLoop) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (answer, result) = oneshot::channel();
        // The caller may have gone away.
        self.queue.push_command(Command::Call(Box::new(|it| drop(answer.send(call(it))))));
        // The last step may have run before the command was queued.
        if self.context.member_status.stopped.is_set() {
            return Err(Error::Stopped);
        }
        self.context.wake();
        result.await.map_err(|_| Error::Stopped)
    }

    /// Runs work within the time limit of a request.
    pub(crate) async fn within_request_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        tokio::time::timeout(self.context.limits.request_timeout, work).await.unwrap_or_else(|_| {
            match self.context.member_status.leader.read() != 0 {
                true => Err(Error::Timeout),
                false => Err(Error::NoLeader),
            }
        })
    }

    /// Runs long work on a blocking thread, after waiting for a permit.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.run_read(false, work).await
    }

    /// Runs a read on a blocking thread. A short one has come here because the disk is stalled, so
    /// it takes no permit from the long reads, which may need no disk.
    pub(crate) async fn run_read<T: Send + 'static>(
        &self,
        is_short: bool,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let permits = if is_short { &self.stalled_read_permits } else { &self.blocking_permits };
        let permit = Arc::clone(permits).acquire_owned().await;
        let permit = permit.map_err(|_| Error::Stopped)?;
        let work = move || {
            // The permit is held until the work is done, even if the caller has gone away.
            let _permit = permit;
            work()
        };
        crate::spawn_blocking(work).await.map_err(|_| Error::Stopped)
    }
}
