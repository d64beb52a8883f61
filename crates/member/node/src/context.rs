//! The state that the raft loop, the other threads and the callers of a member share.

mod forward;
pub(crate) mod lessor;
pub(crate) mod member_status;
pub(crate) mod request_ids;
mod supervision;
pub(crate) mod tokens;
pub(crate) mod v2_members;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::Thread;
use std::time::Duration;

use pintle_datadir::MemberDir;
use pintle_env::RemovedFiles;

use crate::context::lessor::SharedLessor;
use crate::context::member_status::MemberStatus;
use crate::context::request_ids::RequestIds;
use crate::context::tokens::SimpleTokens;
use crate::context::v2_members::V2Members;
use crate::observability::cpu_throttling::CpuThrottling;
use crate::observability::lifecycle_log::MemberLog;
use crate::observability::metrics::Metrics;
use crate::observability::slow_apply_log::SlowApplyLog;
use crate::storage::founding::FoundingRecord;
use crate::storage::removals::Removals;
use crate::storage::state_opener::StateOpener;
use crate::supervisor::Supervisor;
use crate::supervisor::rejoin::{DataState, PeerStatus};
use crate::transport::PeersHandle;
use crate::{Environment, Fatal, Options};

/// The identity, settings and shared state of a member.
pub(crate) struct Context {
    pub(crate) environment: Environment,
    pub(crate) start_time: StartTime,
    pub(crate) cluster_id: u64,
    pub(crate) member_id: u64,
    pub(crate) leader_priority: i64,
    pub(crate) member_dir: MemberDir,
    pub(crate) limits: Limits,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) state_opener: StateOpener,
    /// Files whose space the thread `snapshots` frees.
    pub(crate) removed_files: Arc<RemovedFiles>,
    pub(crate) request_ids: RequestIds,
    pub(crate) member_status: MemberStatus,
    pub(crate) lessor: SharedLessor,
    pub(crate) tokens: SimpleTokens,
    pub(crate) slow_apply_log: SlowApplyLog,
    pub(crate) peers: PeersHandle,
    pub(crate) v2_members: V2Members,
    /// Its lock is never held while a disk or another member is awaited.
    pub(crate) supervisor: Mutex<Supervisor>,
    /// The status for other members, as far as it is known at the start.
    pub(crate) first_status: PeerStatus,
    pub(crate) removals: Removals,
    pub(crate) founding: FoundingRecord,
    pub(crate) cpu_throttling: CpuThrottling,
    /// The thread `raft`, once it runs.
    pub(crate) raft_thread: OnceLock<Thread>,
    pub(crate) expiry_observer: OnceLock<ExpiryObserver>,
}

/// A function that gets the id of an expired lease, its keys, and the revision after the expiry.
type ExpiryObserver = Box<dyn Fn(i64, &[bytes::Bytes], i64) + Send + Sync>;

/// Limits of requests and of changes of the members.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) request_bytes: usize,
    pub(crate) request_timeout: Duration,
    pub(crate) election_timeout: Duration,
    /// The time for which a thread that serves clients waits for a read of the disk.
    pub(crate) disk_read_timeout: Option<Duration>,
    /// Whether changes of the members that endanger the quorum are refused.
    pub(crate) strict_reconfig: bool,
    pub(crate) max_learners: usize,
    pub(crate) max_cluster_version: Option<pintle_state::Version>,
    pub(crate) learner_serves_clients: bool,
}

impl Limits {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            request_bytes: options.request_bytes,
            request_timeout: options.request_timeout(),
            disk_read_timeout: options.protections.disk_stall_timeout,
            election_timeout: options.raft.tick * options.raft.election_ticks,
            strict_reconfig: options.raft.strict_reconfig_check,
            max_learners: options.max_learners,
            max_cluster_version: options.raft.max_cluster_version,
            learner_serves_clients: options.learner_serves_clients,
        }
    }
}

impl Context {
    /// Returns the time of the monotonic clock.
    pub(crate) fn now(&self) -> Duration {
        self.environment.clock.now()
    }

    /// Returns whether this member is a learner with `--learner-serves-clients`.
    pub(crate) fn is_serving_learner(&self) -> bool {
        self.limits.learner_serves_clients && self.member_status.learner.is_set()
    }

    /// Returns the directory of the db file and the snapshots.
    pub(crate) fn snap_dir(&self) -> PathBuf {
        self.member_dir.snap_dir()
    }

    /// Returns the status that other members ask for. A fresh cluster has never had a leader.
    pub(crate) fn peer_status(&self, views: &pintle_state::Views, is_fresh: bool) -> PeerStatus {
        let membership = views.members.membership();
        let voters = membership.voters().filter(|voter| voter.id.0 != self.member_id);
        let limits = voters.map(|voter| self.peers.learner_limits().get(&voter.id.0).copied());
        let founding = self.founding.get();
        PeerStatus {
            voters_max_learners: limits.min().flatten(),
            state: if is_fresh { DataState::Fresh } else { DataState::Member },
            has_keys: views.reader.current_revision() > 1,
            wants_vote: self.member_status.wants_vote.is_set(),
            removed_ids: self.removals.ids(),
            is_founder: founding.as_ref().is_some_and(|it| it.member_ids.contains(&self.member_id)),
            founding,
            ..self.first_status.clone()
        }
    }

    /// Returns the logger for events of this member in the cluster.
    pub(crate) fn member_log(&self) -> MemberLog {
        MemberLog { cluster_id: self.cluster_id, member_id: self.member_id }
    }

    /// Stops the member after an error that it cannot continue after.
    pub(crate) fn fail(&self, failure: Fatal) {
        self.member_status.fail(failure);
        self.wake();
    }

    /// Wakes the thread `raft`, which then looks at the queue.
    pub(crate) fn wake(&self) {
        if let Some(thread) = self.raft_thread.get() {
            thread.unpark();
        }
    }
}

/// The start of the member by both clocks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StartTime {
    pub(crate) monotonic: Duration,
    pub(crate) unix: Duration,
}

impl StartTime {
    /// Converts a later time of the monotonic clock to time since 1970. The result does not depend
    /// on later adjustments of the system's clock.
    pub(crate) fn unix_at(self, monotonic: Duration) -> Duration {
        self.unix + monotonic.saturating_sub(self.monotonic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_converted_by_the_clocks_at_the_start() {
        let at = Duration::from_secs;
        let start = StartTime { monotonic: at(5), unix: at(1000) };
        assert_eq!(start.unix_at(at(7)), at(1002));
        assert_eq!(start.unix_at(at(1)), at(1000));
    }
}
