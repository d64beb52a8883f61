//! Lets a thread pass its freed memory back to the allocator.
//!
//! An allocator with a heap for each thread keeps a freed block in that heap until the thread
//! allocates again. After a burst of large requests, each idle thread would keep megabytes.

use std::sync::OnceLock;
use std::time::Duration;

/// The time between two calls of [`collect_freed_memory`] on a thread that has a timer for it.
pub const COLLECT_INTERVAL: Duration = Duration::from_secs(5);

static COLLECTOR: OnceLock<fn()> = OnceLock::new();

/// Sets the function that [`collect_freed_memory`] calls. Only the first call has an effect,
/// because a process has one allocator.
pub fn set_memory_collector(collect: fn()) {
    COLLECTOR.get_or_init(|| collect);
}

/// Makes the freed memory of this thread available to other threads and to the system. Does nothing
/// unless the program has called [`set_memory_collector`].
///
/// Like any call that frees a page, it may also return what other threads have just freed to the
/// system. That takes about 0.2 ms for each megabyte.
pub fn collect_freed_memory() {
    if let Some(collect) = COLLECTOR.get() {
        collect();
    }
}
