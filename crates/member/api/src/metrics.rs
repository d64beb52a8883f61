//! Metrics of calls and watches, with etcd's names.

mod sharded_histogram;

use std::sync::{Arc, OnceLock};

pub use pintle_node::register_metric;
use prometheus::{HistogramOpts, IntCounter, IntCounterVec, Opts, Registry, exponential_buckets};

use crate::status::Code;
use sharded_histogram::ShardedHistogram;

/// Number of pairs of call kind and API version that are counted without a lookup by labels.
const CACHED_CLIENT_COUNTERS: usize = 32;

pub(crate) fn register_counter(registry: &Registry, name: &str, help: &str) -> IntCounter {
    register_metric(registry, IntCounter::new(name, help))
}

/// Registers a family of counters. Each appears in `/metrics` after the first lookup of its labels.
pub(crate) fn register_counters(
    registry: &Registry,
    name: &str,
    help: &str,
    labels: &[&str],
) -> IntCounterVec {
    register_metric(registry, IntCounterVec::new(Opts::new(name, help), labels))
}

/// The metrics of the send loop of watch streams.
pub(crate) struct WatchMetrics {
    /// Events sent to watchers.
    pub(crate) events: IntCounter,
    /// Time to send a batch of events to a client.
    pub(crate) send: ShardedHistogram,
    /// `send` divided by the number of events.
    pub(crate) send_event: ShardedHistogram,
    /// Time to handle a request on a watch stream.
    pub(crate) control: ShardedHistogram,
    /// Time to send progress notifications.
    pub(crate) progress: ShardedHistogram,
}

impl WatchMetrics {
    pub(crate) fn new(registry: &Registry) -> Self {
        let buckets = exponential_buckets(0.001, 2.0, 14).expect("start and count are positive");
        let histogram = |name: &str, help: &str| {
            let opts = HistogramOpts::new(name, help).buckets(buckets.clone());
            register_metric(registry, ShardedHistogram::new(&opts))
        };
        Self {
            events: register_counter(
                registry,
                "etcd_debugging_mvcc_events_total",
                "Total number of events sent by this member.",
            ),
            send: histogram(
                "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
                "The total duration in seconds of running through the send loop watch stream \
                 response all events.",
            ),
            send_event: histogram(
                "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
                "The average duration in seconds of running through the send loop watch stream \
                 response, per event.",
            ),
            control: histogram(
                "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
                "The total duration in seconds of running through the send loop control stream \
                 response.",
            ),
            progress: histogram(
                "etcd_debugging_server_watch_send_loop_progress_duration_seconds",
                "The total duration in seconds of running through the progress loop control \
                 stream response.",
            ),
        }
    }
}

/// The number of calls by their kind and the API version of the client.
pub(crate) struct ClientMetrics {
    requests: IntCounterVec,
    /// The counters that were used first, with their labels. Clients have few different versions.
    cached: [OnceLock<(&'static str, String, IntCounter)>; CACHED_CLIENT_COUNTERS],
}

impl ClientMetrics {
    pub(crate) fn new(registry: &Registry) -> Self {
        let requests = register_counters(
            registry,
            "etcd_server_client_requests_total",
            "The total number of client requests per client version.",
            &["type", "client_api_version"],
        );
        Self { requests, cached: [const { OnceLock::new() }; CACHED_CLIENT_COUNTERS] }
    }

    pub(crate) fn count(&self, kind: &'static str, api_version: Option<&str>) {
        let version = api_version.unwrap_or("unknown");
        let look_up = || self.requests.with_label_values(&[kind, version]);
        for slot in &self.cached {
            let (of_kind, of_version, counter) =
                slot.get_or_init(|| (kind, version.to_owned(), look_up()));
            if *of_kind == kind && of_version == version {
                return counter.inc();
            }
        }
        look_up().inc();
    }
}

/// The families of counters that all RPCs of a table share.
pub(crate) struct RpcFamilies {
    started: IntCounterVec,
    handled: IntCounterVec,
    received: IntCounterVec,
    sent: IntCounterVec,
    received_bytes: LazyCounter,
    sent_bytes: LazyCounter,
}

impl RpcFamilies {
    pub(crate) fn new(registry: &Registry) -> Self {
        const LABELS: &[&str] = &["grpc_type", "grpc_service", "grpc_method"];
        let counters = |name, help, labels| register_counters(registry, name, help, labels);
        let lazy = |name, help| LazyCounter(counters(name, help, &[]), OnceLock::new());
        Self {
            started: counters(
                "grpc_server_started_total",
                "Total number of RPCs started on the server.",
                LABELS,
            ),
            handled: counters(
                "grpc_server_handled_total",
                "Total number of RPCs completed on the server, regardless of success or failure.",
                &["grpc_type", "grpc_service", "grpc_method", "grpc_code"],
            ),
            received: counters(
                "grpc_server_msg_received_total",
                "Total number of RPC stream messages received on the server.",
                LABELS,
            ),
            sent: counters(
                "grpc_server_msg_sent_total",
                "Total number of gRPC stream messages sent by the server.",
                LABELS,
            ),
            received_bytes: lazy(
                "etcd_network_client_grpc_received_bytes_total",
                "The total number of bytes received from grpc clients.",
            ),
            sent_bytes: lazy(
                "etcd_network_client_grpc_sent_bytes_total",
                "The total number of bytes sent to grpc clients.",
            ),
        }
    }

    /// Makes the counters of bytes appear before the first call.
    pub(crate) fn show_bytes(&self) {
        self.received_bytes.get();
        self.sent_bytes.get();
    }
}

/// A counter without labels that appears in `/metrics` after its first use.
struct LazyCounter(IntCounterVec, OnceLock<IntCounter>);

impl LazyCounter {
    fn get(&self) -> &IntCounter {
        self.1.get_or_init(|| self.0.with_label_values::<&str>(&[]))
    }
}

/// The metrics of an RPC. Each appears in `/metrics` after its first use or after [`Self::show`].
#[derive(Clone)]
pub(crate) struct RpcMetrics {
    counters: Arc<Counters>,
}

struct Counters {
    families: Arc<RpcFamilies>,
    labels: [&'static str; 3],
    started: OnceLock<IntCounter>,
    handled: [OnceLock<IntCounter>; Code::ALL.len()],
    received: OnceLock<IntCounter>,
    sent: OnceLock<IntCounter>,
}

impl RpcMetrics {
    pub(crate) fn new(
        families: &Arc<RpcFamilies>,
        service: &'static str,
        method: &'static str,
        kind: &'static str,
    ) -> Self {
        let counters = Counters {
            families: Arc::clone(families),
            labels: [kind, service, method],
            started: OnceLock::new(),
            handled: [const { OnceLock::new() }; Code::ALL.len()],
            received: OnceLock::new(),
            sent: OnceLock::new(),
        };
        Self { counters: Arc::new(counters) }
    }

    /// Makes all metrics appear before the first call.
    pub(crate) fn show(&self) {
        let counters = &*self.counters;
        counters.started();
        counters.received();
        counters.sent();
        for code in Code::ALL {
            counters.handled(code);
        }
    }

    pub(crate) fn started(&self) {
        self.counters.started().inc();
    }

    pub(crate) fn handled(&self, code: Code) {
        self.counters.handled(code).inc();
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.counters.received().inc();
        self.counters.families.received_bytes.get().inc_by(bytes as u64);
    }

    pub(crate) fn sent(&self, bytes: usize) {
        self.counters.sent().inc();
        self.counters.families.sent_bytes.get().inc_by(bytes as u64);
    }
}

impl Counters {
    fn started(&self) -> &IntCounter {
        self.started.get_or_init(|| self.families.started.with_label_values(&self.labels))
    }

    fn handled(&self, code: Code) -> &IntCounter {
        self.handled[code as usize].get_or_init(|| {
            let [kind, service, method] = self.labels;
            self.families.handled.with_label_values(&[kind, service, method, code.name()])
        })
    }

    fn received(&self) -> &IntCounter {
        self.received.get_or_init(|| self.families.received.with_label_values(&self.labels))
    }

    fn sent(&self) -> &IntCounter {
        self.sent.get_or_init(|| self.families.sent.with_label_values(&self.labels))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_counted_by_version_also_beyond_the_cache() {
        let metrics = ClientMetrics::new(&Registry::new());
        for version in (0..CACHED_CLIENT_COUNTERS).map(|minor| format!("3.{minor}")) {
            for kind in ["unary", "stream", "unary"] {
                metrics.count(kind, Some(&version));
            }
            let count = |kind: &str| metrics.requests.with_label_values(&[kind, &version]).get();
            assert_eq!((count("unary"), count("stream")), (2, 1), "{version}");
        }
    }

    #[test]
    fn bytes_appear_after_their_first_use() {
        let registry = Registry::new();
        let families = RpcFamilies::new(&registry);
        assert_eq!(registry.gather().len(), 0);
        families.show_bytes();
        assert_eq!(registry.gather().len(), 2);
    }
}
