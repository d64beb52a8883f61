//! The handle of a member for its callers: proposals, and a narrower handle for each topic.

use std::sync::Arc;
use std::time::Duration;

use pintle_mvcc::Hub;
use pintle_proto::etcdserverpb::{InternalRaftRequest, ResponseHeader};
use pintle_state::Reply;
use tokio::runtime::Runtime;

use crate::context::Context;
use crate::driver::Driver;
use crate::{
    Auth, Error, Fatal, Leases, Maintenance, Membership, PeerEvents, Reads, Status, V2, Versions,
};

/// A handle to a member. Clones refer to the same member.
#[derive(Clone)]
pub struct Node {
    pub(crate) context: Arc<Context>,
    pub(crate) driver: Arc<Driver>,
}

impl Node {
    /// Returns the handle for ranges and read-only transactions.
    pub fn reads(&self) -> Reads<'_> {
        Reads::new(&self.driver)
    }

    /// Returns the handle for renewals and remaining TTLs of leases.
    pub fn leases(&self) -> Leases<'_> {
        Leases::new(&self.driver)
    }

    /// Returns the handle for the list of members, its changes and transfers of the leadership.
    pub fn membership(&self) -> Membership<'_> {
        Membership::new(&self.driver)
    }

    /// Returns the handle for the versions of member and cluster, and for downgrades.
    pub fn versions(&self) -> Versions<'_> {
        Versions::new(&self.driver)
    }

    /// Returns the handle for snapshots, hashes, defragmentation and the quota of the db file.
    pub fn maintenance(&self) -> Maintenance<'_> {
        Maintenance::new(&self.driver)
    }

    /// Returns the handle for users, permissions and tokens.
    pub fn auth(&self) -> Auth<'_> {
        Auth::new(&self.driver)
    }

    /// Returns the handle for the v2 API.
    pub fn v2(&self) -> V2<'_> {
        V2::new(&self.driver)
    }

    /// Returns the handle for backups.
    pub fn backups(&self) -> crate::Backups<'_> {
        crate::Backups::new(&self.driver)
    }

    /// Returns the handle for the status of this member: leader, alarms and sizes.
    pub fn status(&self) -> Status<'_> {
        Status::new(&self.driver)
    }

    /// Returns the handle for messages, snapshots and connection events of other members.
    pub fn peer_events(&self) -> PeerEvents<'_> {
        PeerEvents::new(&self.driver)
    }

    /// Replicates a request and returns its result once it is applied. The header may name the
    /// user. Refuses a request that would stop a member of etcd, or that it would apply
    /// differently. A request that was certainly lost with a leader is repeated.
    pub fn propose(
        &self,
        request: impl Into<Arc<InternalRaftRequest>>,
    ) -> impl Future<Output = Result<(Reply, i64), Error>> {
        crate::writes::propose(&self.driver, request.into())
    }

    /// Returns when everything acknowledged before the call is visible to reads.
    pub fn read_barrier(&self) -> impl Future<Output = Result<(), Error>> {
        self.driver.read_barrier()
    }

    /// Returns the time limit of a request.
    pub fn request_timeout(&self) -> std::time::Duration {
        self.context.limits.request_timeout
    }

    /// Runs work within the time limit of a request.
    pub fn within_request_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> impl Future<Output = Result<T, Error>> {
        self.driver.within_request_timeout(work)
    }

    /// Runs long work on a blocking thread, after waiting for a permit.
    pub fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, Error>> {
        self.driver.run_blocking(work)
    }

    /// Runs the tasks of a runtime on this thread until `until` completes. Under low load, this
    /// thread also runs the steps of the raft loop that their requests need.
    pub fn run_with_steps(&self, runtime: &Arc<Runtime>, until: impl Future<Output = ()>) {
        self.driver.run_with_steps(runtime, until);
    }

    /// Returns the header for a response.
    pub fn header(&self) -> ResponseHeader {
        self.status().header()
    }

    /// The id of this member.
    pub fn member_id(&self) -> u64 {
        self.context.member_id
    }

    /// The random number that tells this process from others with the same options and files.
    pub fn process_id(&self) -> u64 {
        self.context.first_status.process_id
    }

    /// The id of the cluster.
    pub fn cluster_id(&self) -> u64 {
        self.context.cluster_id
    }

    /// Sets the duration above which a request is logged with the time of each phase; zero for
    /// none.
    pub fn set_slow_request_threshold(&self, longer_than: Duration) {
        self.driver.slow_request_log.set_threshold(longer_than);
    }

    /// Returns the duration above which a request is logged as slow; `None` if none is.
    pub fn slow_request_threshold(&self) -> Option<Duration> {
        self.driver.slow_request_log.threshold()
    }

    /// Returns the registry of the metrics of this member.
    pub fn metrics_registry(&self) -> &prometheus::Registry {
        &self.context.metrics.registry
    }

    /// Stops the member, because a task that works for it has panicked with this message.
    pub fn fail_after_panic(&self, message: String) {
        self.context.fail(Fatal::Panic(message));
    }

    /// Returns the hub of the watchers.
    pub fn watch_hub(&self) -> &Hub {
        &self.driver.hub
    }

    /// Returns the wall clock time since 1970.
    pub fn wall_clock(&self) -> Duration {
        self.context.environment.clock.unix()
    }
}
