//! The handle of a member for its callers: proposals, reads and settings.

use std::sync::Arc;
use std::time::Duration;

use mvcc::Hub;

use crate::context::Context;
use crate::driver::Shared;

/// A handle to a member. Clones refer to the same member.
#[derive(Clone)]
pub struct Node {
    pub(crate) context: Arc<Context>,
    pub(crate) shared: Arc<Shared>,
}

impl Node {
    /// The id of this member.
    pub fn member_id(&self) -> u64 {
        self.context.member_id
    }

    /// The id of the cluster.
    pub fn cluster_id(&self) -> u64 {
        self.context.cluster_id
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

    /// Returns the registry of the metrics of this member.
    pub fn metrics_registry(&self) -> &prometheus::Registry {
        &self.context.metrics.registry
    }

    /// Returns the hub of the watchers.
    pub fn watch_hub(&self) -> &Hub {
        &self.shared.hub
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
