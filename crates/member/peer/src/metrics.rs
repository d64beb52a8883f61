//! A table of data: network metrics, with etcd's names.

use prometheus::{
    HistogramOpts, HistogramVec, IntCounterVec, IntGaugeVec, Opts, Registry, exponential_buckets,
};

macro_rules! metrics {
    ($($field:ident: $type:ty = $metric:expr;)*) => {
        /// The network metrics of one member.
        pub(crate) struct Metrics {
            $(pub(crate) $field: $type,)*
        }

        impl Metrics {
            /// Creates the metrics. Fails if the registry has them already.
            pub(crate) fn register(registry: &Registry) -> prometheus::Result<Self> {
                let metrics = Self { $($field: $metric?,)* };
                $(registry.register(Box::new(metrics.$field.clone()))?;)*
                Ok(metrics)
            }

            /// Deletes the series about a removed member. Each replacement would add some for good.
            pub(crate) fn forget(&self, local: &str, remote: &str) {
                for labels in [&[remote][..], &[local, remote]] {
                    // This fails for each metric that has no such series.
                    $(_ = self.$field.remove_label_values(labels);)*
                }
            }
        }
    };
}

metrics! {
    sent_bytes: IntCounterVec = counters("etcd_network_peer_sent_bytes_total", "The total number of bytes sent to peers.", &["To"]);
    received_bytes: IntCounterVec = counters("etcd_network_peer_received_bytes_total", "The total number of bytes received from peers.", &["From"]);
    sent_failures: IntCounterVec = counters("etcd_network_peer_sent_failures_total", "The total number of send failures from peers.", &["To"]);
    received_failures: IntCounterVec = counters("etcd_network_peer_received_failures_total", "The total number of receive failures from peers.", &["From"]);
    disconnected_peers: IntCounterVec = counters("etcd_network_disconnected_peers_total", "The total number of disconnected peers.", &["Local", "Remote"]);
    snapshot_sent: IntCounterVec = counters("etcd_network_snapshot_send_success", "Total number of successful snapshot sends", &["To"]);
    snapshot_send_failures: IntCounterVec = counters("etcd_network_snapshot_send_failures", "Total number of snapshot send failures", &["To"]);
    snapshot_received: IntCounterVec = counters("etcd_network_snapshot_receive_success", "Total number of successful snapshot receives", &["From"]);
    snapshot_receive_failures: IntCounterVec = counters("etcd_network_snapshot_receive_failures", "Total number of snapshot receive failures", &["From"]);

    active_peers: IntGaugeVec = gauges("etcd_network_active_peers", "The current number of active peer connections.", &["Local", "Remote"]);
    snapshots_sending: IntGaugeVec = gauges("etcd_network_snapshot_send_inflights_total", "Total number of inflight snapshot sends", &["To"]);
    snapshots_receiving: IntGaugeVec = gauges("etcd_network_snapshot_receive_inflights_total", "Total number of inflight snapshot receives", &["From"]);
    url_mismatch: IntGaugeVec = gauges("pintle_peer_url_mismatch", "1 for each URL that a member advertises, if the cluster has other ones for it at which it is not reached.", &["member_id", "url"]);

    round_trip: HistogramVec = histograms("etcd_network_peer_round_trip_time_seconds", "Round-Trip-Time histogram between peers", "To", 0.0001, 16);
    snapshot_send_time: HistogramVec = histograms("etcd_network_snapshot_send_total_duration_seconds", "Total latency distributions of v3 snapshot sends", "To", 0.1, 10);
    snapshot_receive_time: HistogramVec = histograms("etcd_network_snapshot_receive_total_duration_seconds", "Total latency distributions of v3 snapshot receives", "From", 0.1, 10);
}

fn gauges(name: &str, help: &str, labels: &[&str]) -> prometheus::Result<IntGaugeVec> {
    IntGaugeVec::new(Opts::new(name, help), labels)
}

fn counters(name: &str, help: &str, labels: &[&str]) -> prometheus::Result<IntCounterVec> {
    IntCounterVec::new(Opts::new(name, help), labels)
}

fn histograms(
    name: &str,
    help: &str,
    label: &str,
    start: f64,
    count: usize,
) -> prometheus::Result<HistogramVec> {
    let buckets = exponential_buckets(start, 2.0, count)?;
    HistogramVec::new(HistogramOpts::new(name, help).buckets(buckets), &[label])
}
