//! The metrics of started and handled calls.

use crate::metrics::RpcMetrics;
use crate::status::Code;

/// Counts a call in the metrics. One that is dropped counts as cancelled.
pub(super) struct CallCounter {
    metrics: RpcMetrics,
    code: Code,
}

impl CallCounter {
    pub(super) fn begin(metrics: &RpcMetrics) -> Self {
        metrics.started();
        Self { metrics: metrics.clone(), code: Code::Canceled }
    }

    pub(super) fn end(mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for CallCounter {
    fn drop(&mut self) {
        self.metrics.handled(self.code);
    }
}
