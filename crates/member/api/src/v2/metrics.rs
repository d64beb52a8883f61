//! The metrics `etcd_http_*` of requests for keys. They appear with the first request.

use http::StatusCode;
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, Registry, exponential_buckets};
use tokio::time::Instant;

use crate::metrics::{register_counters, register_metric};

pub(super) struct KeysMetrics {
    received: IntCounterVec,
    failed: IntCounterVec,
    durations: HistogramVec,
}

/// A request that is counted when this is dropped.
pub(super) struct CountedRequest<'a> {
    metrics: &'a KeysMetrics,
    method: &'a str,
    is_watch: bool,
    begun: Instant,
    /// The status of the response. If the client gives up, it stays that of a timeout.
    pub(super) status: StatusCode,
}

impl KeysMetrics {
    pub(super) fn new(registry: &Registry) -> Self {
        let durations = HistogramOpts::new(
            "etcd_http_successful_duration_seconds",
            "Bucketed histogram of processing time (s) of successfully handled requests \
             (non-watches), by method (GET/PUT etc.).",
        );
        let buckets = exponential_buckets(0.0005, 2.0, 13).expect("start and count are positive");
        Self {
            received: register_counters(
                registry,
                "etcd_http_received_total",
                "Counter of requests received into the system (successfully parsed and authd).",
                &["method"],
            ),
            failed: register_counters(
                registry,
                "etcd_http_failed_total",
                "Counter of handle failures of requests (non-watches), by method (GET/PUT etc.) \
                 and code (400, 500 etc.).",
                &["method", "code"],
            ),
            durations: register_metric(
                registry,
                HistogramVec::new(durations.buckets(buckets), &["method"]),
            ),
        }
    }

    /// Begins a request that is parsed and permitted. Of watches, only failures are counted.
    pub(super) fn begin<'a>(&'a self, method: &'a str, is_watch: bool) -> CountedRequest<'a> {
        if !is_watch {
            self.received.with_label_values(&[method]).inc();
        }
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        CountedRequest { metrics: self, method, is_watch, begun: Instant::now(), status }
    }
}

impl Drop for CountedRequest<'_> {
    fn drop(&mut self) {
        let Self { metrics, method, status, .. } = *self;
        if !status.is_success() {
            metrics.failed.with_label_values(&[method, status.as_str()]).inc();
        } else if !self.is_watch {
            let took = self.begun.elapsed().as_secs_f64();
            metrics.durations.with_label_values(&[method]).observe(took);
        }
    }
}
