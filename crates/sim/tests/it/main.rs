//! Simulations of members and clusters, and tests that the checkers detect planted bugs.

mod backups;
mod bugs;
mod cluster_bugs;
mod clusters;
mod flipped_bits;
mod healing;
mod rollbacks;
mod seeds;
