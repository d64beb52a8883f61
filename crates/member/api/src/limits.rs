//! Limits and other options of the client API, and the keepalive of connections.

use std::time::Duration;

/// Options of the client API.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// `--max-request-bytes`: maximum size of a request in the log.
    pub request_bytes: usize,
    /// `--max-txn-ops`: maximum number of operations in one list of a transaction.
    pub txn_ops: usize,
    /// `--max-concurrent-streams`: maximum number of concurrent calls per connection.
    pub concurrent_streams: u32,
    /// `--watch-progress-notify-interval`.
    pub watch_progress_interval: Duration,
    /// `--warning-unary-request-duration`: slower unary calls are logged.
    pub warning_unary_duration: Duration,
    /// `--metrics=extensive`: whether there are histograms of call durations.
    pub extensive_metrics: bool,
    /// `--go-metrics`: whether `/metrics` has substitutes for those of Go's runtime.
    pub go_metrics: bool,
    /// `--enable-pprof`.
    pub pprof: bool,
    /// `--enable-v2`: whether the v2 API is served.
    pub v2: bool,
    /// The feature gate `StopGRPCServiceOnDefrag`.
    pub stop_serving_on_defrag: bool,
    pub keepalive: Keepalive,
    pub clients: ClientLimits,
}

/// The limits that keep one client from harming others. `None` is no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientLimits {
    /// `--request-memory-bytes`: the budget of large reads and writes in progress.
    pub memory_bytes: Option<usize>,
    /// The memory that the whole member may use. It bounds the requests that wait for the budget,
    /// and the connections.
    pub member_bytes: Option<usize>,
    /// `--fair-scheduling`: whether clients take turns for writes and large reads.
    pub fair_scheduling: bool,
    /// `--max-watches`.
    pub watches: Option<usize>,
    /// Whether `member_bytes` also bounds the watches, as it does without `--max-watches`.
    pub memory_bounds_watches: bool,
    /// `--max-watches-per-client`.
    pub watches_per_client: Option<usize>,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self {
            memory_bytes: Some(64 << 20),
            member_bytes: None,
            fair_scheduling: true,
            watches: None,
            memory_bounds_watches: true,
            watches_per_client: None,
        }
    }
}

/// gRPC's keepalive options of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keepalive {
    /// `--grpc-keepalive-min-time`: a client that pings more often is disconnected. Zero means
    /// gRPC's default of five minutes, as in etcd.
    pub min_time: Duration,
    /// `--grpc-keepalive-interval`: a client that is silent for this time is pinged. Zero: never.
    pub interval: Duration,
    /// `--grpc-keepalive-timeout`: a client that does not respond to a ping for this time is
    /// disconnected. Zero: no pings.
    pub timeout: Duration,
}

impl Default for Keepalive {
    fn default() -> Self {
        Self {
            min_time: Duration::from_secs(5),
            interval: Duration::from_secs(2 * 3600),
            timeout: Duration::from_secs(20),
        }
    }
}

/// Difference between the maximum sizes of a gRPC message and of a request, as in etcd.
const OVERHEAD_BYTES: usize = 512 * 1024;

impl Limits {
    /// Returns the maximum size of a request message, which is also the size at which watch
    /// responses are split.
    pub(crate) fn message_bytes(&self) -> usize {
        self.request_bytes + OVERHEAD_BYTES
    }
}
