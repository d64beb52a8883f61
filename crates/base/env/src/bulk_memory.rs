//! The memory for work on a whole db file or backup: offline tools, restores and uploads.

use std::sync::LazyLock;

/// Returns the size of one cache or batch of such work, which has a few of them at a time. It is
/// 1/32 of the memory limit, between 1 and 32 MiB.
pub fn bulk_buffer_bytes() -> usize {
    static BYTES: LazyLock<usize> = LazyLock::new(|| {
        (crate::memory_limit().unwrap_or(u64::MAX) / 32).clamp(1 << 20, 32 << 20) as usize
    });
    *BYTES
}
