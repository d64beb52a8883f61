//! The options that protect a cluster against sick disks, damaged data and runaway clients.

use super::MemoryBudget;
use crate::options::{Settings, Source};

pub(super) fn of_member(settings: &Settings) -> pintle_node::Protections {
    let duration = |name| Some(settings.duration(name).to_std()).filter(|it| !it.is_zero());
    pintle_node::Protections {
        disk_stall_timeout: duration("disk-stall-timeout"),
        slow_leader_transfer: settings.flag("slow-leader-transfer"),
        move_clients: settings.flag("move-clients"),
        disk_space_warning: settings.flag("disk-space-warning"),
        data_checksums: settings.flag("data-checksums"),
        scrub_interval: duration("scrub-interval"),
        history_check: settings.flag("history-check"),
    }
}

pub(super) fn client_limits(
    settings: &Settings,
    memory: &MemoryBudget,
) -> pintle_api::ClientLimits {
    let limit = |value: u64| (value != 0).then(|| usize::try_from(value).unwrap_or(usize::MAX));
    pintle_api::ClientLimits {
        memory_bytes: limit(memory.requests),
        member_bytes: memory.limit.and_then(limit),
        fair_scheduling: settings.flag("fair-scheduling"),
        watches: limit(settings.uint("max-watches")),
        memory_bounds_watches: settings.source("max-watches") == Source::Default,
        watches_per_client: limit(settings.uint("max-watches-per-client")),
    }
}
