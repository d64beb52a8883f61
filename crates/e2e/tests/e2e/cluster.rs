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
use std::sync::{Condvar, Mutex, PoisonError};

/// Elections are short, but a busy machine does not cause one.
const FLAGS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];

/// The number of clusters that may run at the same time. More of them would compete for the
/// processors until their elections fail.
const MAX_CLUSTERS: usize = 2;

static RUNNING_CLUSTERS: Mutex<usize> = Mutex::new(0);
static CLUSTER_ENDED: Condvar = Condvar::new();

/// The right to run clusters, until it is dropped. Has their number.
pub(crate) struct ClusterLock(usize);

/// Waits until another cluster may run.
pub(crate) fn cluster_lock() -> ClusterLock {
    lock_clusters(1)
}

/// Waits until no other cluster runs. For tests with short time limits.
pub(crate) fn only_cluster_lock() -> ClusterLock {
    lock_clusters(MAX_CLUSTERS)
}

fn lock_clusters(count: usize) -> ClusterLock {
    let running = RUNNING_CLUSTERS.lock().unwrap_or_else(PoisonError::into_inner);
    let is_full = |running: &mut usize| *running + count > MAX_CLUSTERS;
    let running = CLUSTER_ENDED.wait_while(running, is_full);
    *running.unwrap_or_else(PoisonError::into_inner) += count;
    ClusterLock(count)
}

impl Drop for ClusterLock {
    fn drop(&mut self) {
        *RUNNING_CLUSTERS.lock().unwrap_or_else(PoisonError::into_inner) -= self.0;
        CLUSTER_ENDED.notify_all();
    }
}

fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    let copied = Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status().unwrap();
    assert!(copied.success(), "copying {} ends with {copied}", from.display());
}
