//! Integration tests of the public interface.

mod arbitrary;
mod cluster;
mod etcd_differences;
mod failover;
mod flapping;
mod harness;
mod history;
mod known_issues;
mod mutants;
mod paper;
mod random;
mod scripts;
mod single_voter;
mod trace;
