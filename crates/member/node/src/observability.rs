//! The metrics and log messages of a member.
//!
//! Files in reading order: `metrics`, `request_metrics`, `v2_metrics`, `lifecycle_log`,
//! `slow_request_log`, `slow_apply_log`, `slow_sync_log`, `request_text`, `reply_size`.

pub(crate) mod cpu_throttling;
pub(crate) mod lifecycle_log;
pub(crate) mod metrics;
mod reply_size;
pub(crate) mod request_metrics;
pub(crate) mod request_text;
pub(crate) mod slow_apply_log;
pub(crate) mod slow_request_log;
pub(crate) mod slow_sync_log;
mod v2_metrics;
