//! Simulations of members and clusters, and tests that the checkers detect planted bugs.

mod bugs;
mod cluster_bugs;
mod clusters;
mod flipped_bits;
mod healing;
mod many_seeds;
mod recorded;
mod rollbacks;
mod seeds;
mod shared_target;

/// The program's allocator, with which long runs are quicker than with that of the system.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
