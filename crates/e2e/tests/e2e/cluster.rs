//! Clusters of several members.
//!
//! Long run: `PINTLE_ROUNDS=50 cargo test --release -p e2e cluster -- --nocapture`.

mod checker;
mod corruption;
pub(crate) mod discovery;
mod etcdctl;
mod failover;
mod faults;
mod hosts;
mod lease;
mod lease_client;
pub(crate) mod load;
mod lost_log;
mod many_leases;
mod membership;
mod memory;
mod mixed;
mod no_leader;
mod random_faults;
mod stale_reads;
mod warnings;
mod watch_client;

use std::path::Path;
use std::process::Command;

/// Elections are short, but a busy machine does not cause one.
const FLAGS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];

fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    let copied = Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status().unwrap();
    assert!(copied.success(), "copying {} ends with {copied}", from.display());
}
