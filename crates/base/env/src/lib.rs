//! Interfaces to the operating system: clock, disk, random numbers and failpoints.
//!
//! `raft`, `wal`, `bolt`, `mvcc` and `state` access the operating system only through this crate.
//! So the same code runs on a real machine and in a simulation that is determined by a seed.
//!
//! ```text
//!   Disk, File:  RealDisk                    SimDisk (seed, power failures, faults)
//!   Clock:       RealClock                   ManualClock
//!   Random:      Random::from_os             Random::new(seed)
//! ```
//!
//! Files in reading order: [`disk`](Disk), `real_disk`, `open_watch`, `removed_files`,
//! `bulk_writer`, `clock`, `random`, `sim_disk`, `failpoint`, `control_group`, `scheduling`,
//! `timed_disk`, `read_timeout`, `threads`, `poison`, `blocking_pool`, `bulk_memory`,
//! `freed_memory`.

mod blocking_pool;
mod bulk_memory;
mod bulk_writer;
mod clock;
mod control_group;
mod disk;
mod failpoint;
mod freed_memory;
mod open_watch;
mod poison;
mod random;
mod read_timeout;
mod real_disk;
mod removed_files;
mod scheduling;
mod sim_disk;
mod threads;
mod timed_disk;

pub use blocking_pool::{BlockingPool, PoolHandle};
pub use bulk_memory::bulk_buffer_bytes;
pub use bulk_writer::BulkWriter;
pub use clock::{Clock, ManualClock, RealClock, nanos};
pub use control_group::{CpuQuota, address_limit, anonymous_memory, has_cpu_quota, memory_limit};
pub use disk::{Access, Disk, DiskSpace, File, Ownership};
pub use failpoint::failpoint;
#[cfg(feature = "failpoints")]
pub use failpoint::{InvalidTerms, configure_failpoint, failpoints};
pub use freed_memory::{COLLECT_INTERVAL, collect_freed_memory, set_memory_collector};
pub use poison::Unpoisoned;
pub use random::Random;
pub use read_timeout::with_read_timeout;
pub use real_disk::RealDisk;
pub use removed_files::{RemovedFiles, remove_file};
pub use scheduling::{CpuUse, lower_priority};
pub use sim_disk::{DiskCall, SimDisk};
pub use threads::{ThreadError, pool_threads, spawn_thread};
pub use timed_disk::{PendingOperation, TimedDisk};
