//! The allocator, and the return of freed memory to the system.
//!
//! The allocator keeps freed memory for reuse, since new pages cost more than most requests. Under
//! large writes, it keeps about as much as is in use. The guarantee: a member that is close to its
//! limit keeps none, and an idle member returns it within seconds.

use std::ffi::c_long;
use std::time::Duration;

use mimalloc::sys::{mi_option_arena_reserve, mi_option_purge_delay};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The time after which freed memory may be returned. The default is a second.
const PURGE_DELAY_MS: c_long = 10;
/// The addresses that the allocator reserves at a time. This is its usual amount.
const ARENA_KIB: c_long = 1 << 20;
/// A member is close to its limit if less than this, or less than a quarter, is left.
const MIN_HEADROOM_BYTES: u64 = 64 << 20;
/// The growth that is assumed until the next check.
const GROWTH_BYTES_PER_MS: u64 = 512 << 10;

/// Sets the options for all programs.
pub(crate) fn configure() {
    // Under `ulimit -d` or `-v`, it keeps the small arenas that `.cargo/config.toml` sets. They
    // leave room for the stacks of threads.
    if pintle_env::address_limit().is_none() {
        mimalloc::option_set(mi_option_arena_reserve, ARENA_KIB);
    }
    mimalloc::option_set(mi_option_purge_delay, PURGE_DELAY_MS);
}

/// Starts the thread that returns the freed memory of a member.
pub(crate) fn start_returning_memory() {
    // The thread below cannot reach the heaps of other threads, so they empty those themselves.
    pintle_env::set_memory_collector(|| mimalloc::collect(false));
    let limit = pintle_env::memory_limit().unwrap_or(u64::MAX);
    let started = pintle_env::spawn_thread("memory", move || {
        loop {
            let spare = spare_bytes(limit, pintle_env::anonymous_memory().unwrap_or(0));
            let is_close = spare == 0;
            mimalloc::option_set(mi_option_purge_delay, if is_close { 0 } else { PURGE_DELAY_MS });
            mimalloc::collect(is_close);
            let pause_ms = (spare / GROWTH_BYTES_PER_MS).clamp(50, 1000);
            std::thread::park_timeout(Duration::from_millis(pause_ms));
        }
    });
    if let Err(error) = started {
        tracing::warn!(%error, "freed memory is returned to the system late");
    }
}

/// Returns by how much a member can grow until it is close to its limit.
fn spare_bytes(limit: u64, used: u64) -> u64 {
    limit.saturating_sub(used).saturating_sub(MIN_HEADROOM_BYTES.max(limit / 4))
}
