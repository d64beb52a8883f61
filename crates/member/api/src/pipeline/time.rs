//! The histogram of call durations, with `--metrics=extensive`.

use std::sync::OnceLock;

use prometheus::{Histogram, HistogramOpts, HistogramTimer, HistogramVec, Registry};

use crate::metrics::register_metric;
use crate::rpc::{Row, has_initial_metrics};

/// The histograms of all calls.
pub(crate) struct CallDurations {
    family: HistogramVec,
    /// Labels and histogram of each row of the rpc table.
    rows: Vec<([&'static str; 3], OnceLock<Histogram>)>,
}

impl CallDurations {
    pub(crate) fn new<H>(rows: &[Row<H>], registry: &Registry) -> Self {
        let opts = HistogramOpts::new(
            "grpc_server_handling_seconds",
            "Histogram of response latency (seconds) of gRPC that had been application-level \
             handled by the server.",
        );
        let family = HistogramVec::new(opts, &["grpc_type", "grpc_service", "grpc_method"]);
        let family = register_metric(registry, family);
        let rows = rows.iter().map(|&(service, method, kind)| {
            let labels = [kind.label(), service, method];
            if has_initial_metrics(service) {
                family.with_label_values(&labels);
            }
            (labels, OnceLock::new())
        });
        Self { rows: rows.collect(), family }
    }

    /// Returns a timer that observes the duration of a call when it is dropped.
    pub(super) fn start(&self, row: usize) -> HistogramTimer {
        let (labels, histogram) = &self.rows[row];
        histogram.get_or_init(|| self.family.with_label_values(labels)).start_timer()
    }
}
