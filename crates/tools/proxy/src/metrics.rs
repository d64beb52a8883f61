//! The metrics of the proxy, with etcd's names.

use pintle_api::register_metric;
use prometheus::{IntCounter, IntGauge, Registry};

/// The metrics of the cache and of shared watches. Clones update the same values.
#[derive(Debug, Clone)]
pub(crate) struct Metrics {
    pub(crate) watchers: IntGauge,
    pub(crate) events: IntCounter,
    pub(crate) cache_keys: IntGauge,
    pub(crate) cache_hits: IntGauge,
    pub(crate) cache_misses: IntGauge,
}

impl Metrics {
    pub(crate) fn new(registry: &Registry) -> Self {
        let gauge = |name: &str, help: &str| register_metric(registry, IntGauge::new(name, help));
        let events = IntCounter::new(
            "etcd_grpc_proxy_events_coalescing_total",
            "Total number of events coalescing",
        );
        Self {
            watchers: gauge(
                "etcd_grpc_proxy_watchers_coalescing_total",
                "Total number of current watchers coalescing",
            ),
            events: register_metric(registry, events),
            cache_keys: gauge(
                "etcd_grpc_proxy_cache_keys_total",
                "Total number of keys/ranges cached",
            ),
            cache_hits: gauge("etcd_grpc_proxy_cache_hits_total", "Total number of cache hits"),
            cache_misses: gauge(
                "etcd_grpc_proxy_cache_misses_total",
                "Total number of cache misses",
            ),
        }
    }

    #[cfg(test)]
    pub(crate) fn for_test() -> Self {
        Self::new(&Registry::new())
    }
}
