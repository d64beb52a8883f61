//! The memory budget: the division of the memory that the process may use.
//!
//! The guarantee: by default, caches and buffers together get less than three quarters of the
//! limit, and never more than they get without one. They are seldom full at the same time. The rest
//! is for the index of the keys, for connections, and for the program itself.
//!
//! With the default options, memory use falls again within about 15 seconds after a burst of
//! writes. It stays higher while another member is away, whose missing entries are kept.

use crate::options::{Settings, Source};

/// The memory that is not divided, because it does not shrink with the limit: the program, and the
/// copies of a large value on its way through the member.
const RESERVED_BYTES: u64 = 64 << 20;

/// The most memory that each part of a member uses, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryBudget {
    /// The memory that the process may use; `None` if that is unknown.
    pub limit: Option<u64>,
    /// `--value-memory-bytes`.
    pub values: u64,
    /// `--page-cache-bytes`.
    pub page_cache: u64,
    /// Log entries that are not applied yet, or are kept for other members. Beyond this, members
    /// that are behind get entries from the disk, and writes wait.
    pub log_entries: u64,
    /// Applied changes that are not in the db file yet. Beyond this, writes wait for the disk.
    pub write_buffers: u64,
    /// `--request-memory-bytes`; 0 is no limit.
    pub requests: u64,
    /// `--recent-events-bytes`.
    pub recent_events: u64,
    /// Events that wait for slow watchers. Beyond this, those get them from the db file later.
    pub watches: u64,
    /// `--backup-buffer-bytes`, for each target.
    pub backup_buffer: u64,
}

impl MemoryBudget {
    /// Divides a limit. An option that the user has set keeps its value.
    pub(super) fn new(settings: &Settings, limit: Option<u64>) -> Self {
        let divided = limit.map(|all| all - RESERVED_BYTES.min(all / 2));
        let share =
            |divisor: u64, max: u64| divided.map_or(max, |all| (all / divisor).clamp(1, max));
        let option = |divisor: u64, name: &str| match settings.source(name) {
            Source::Default => share(divisor, settings.uint(name)),
            _ => settings.uint(name),
        };
        Self {
            limit,
            // They are in memory twice while the snapshot of a leader is opened.
            values: option(8, "value-memory-bytes"),
            page_cache: option(64, "page-cache-bytes"),
            log_entries: share(4, pintle_node::Options::MAX_LOG_MEMORY_BYTES),
            write_buffers: share(16, pintle_node::Options::MAX_WRITE_BUFFER_BYTES as u64),
            requests: option(16, "request-memory-bytes"),
            recent_events: option(64, "recent-events-bytes"),
            watches: share(16, pintle_node::Options::MAX_WATCH_MEMORY_BYTES as u64),
            // The targets and the log have the same entries, which are in memory only once.
            backup_buffer: option(6, "backup-buffer-bytes"),
        }
    }
}
