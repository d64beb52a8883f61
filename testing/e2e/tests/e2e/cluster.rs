//! Clusters of several members.
//!
//! Long run: `PINTLE_ROUNDS=50 cargo test --release -p pintle-e2e cluster -- --include-ignored`.

mod another_history;
mod bad_days;
mod checker;
mod corruption;
mod damage;
mod diagnosis;
pub(crate) mod discovery;
mod etcdctl;
mod exactly_once;
mod failover;
mod faults;
mod first_vote;
mod healing;
mod healing_rules;
mod hosts;
mod joining;
mod large_stores;
mod leader_priority;
mod lease;
mod lease_client;
pub(crate) mod load;
mod lost_log;
mod many_leases;
mod membership;
mod memory;
mod mixed;
mod no_leader;
mod proxies;
mod random_faults;
mod recover;
mod serving_learners;
mod sick_disks;
mod stale_reads;
mod stopping;
mod unusual_entries;
mod warnings;
mod watch_client;

use std::time::Duration;

/// Short elections, which a busy machine can also cause. A test that needs its leader to stay uses
/// `Cluster::start_with_stable_leader`.
const FLAGS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];

/// Longest time without writes if nobody waits for the election timeout of
/// `Cluster::start_with_stable_leader`, which is 30 s.
const MAX_GAP: Duration = Duration::from_secs(10);
