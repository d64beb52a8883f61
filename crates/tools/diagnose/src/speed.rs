//! Slow disks and networks.
//!
//! The figures for a disk cover the whole time since the member started.

use std::time::Duration;

use pintle_goformat::GoDuration;
use pintle_print::finding::Finding;

use crate::{Cluster, EndpointState, Metrics};

/// The leader's interval of heartbeats by default. Replies should take less time.
const HEARTBEAT: Duration = Duration::from_millis(100);
/// Disks on which more than 1% of the operations take longer are slow. These are buckets of the
/// histograms; etcd recommends 10 ms for the log and 25 ms for the db file.
const MAX_SYNC_TIME: Duration = Duration::from_millis(16);
const MAX_COMMIT_TIME: Duration = Duration::from_millis(32);
/// pintle commits the writes of seconds at once, and requests do not wait for that. This is the
/// bucket of etcd's alert for commits, which fires at 250 ms.
const MAX_DEFERRED_COMMIT_TIME: Duration = Duration::from_millis(256);

/// The metrics of the log and of the db file.
pub(crate) const SYNCS: &str = "etcd_disk_wal_fsync_duration_seconds";
pub(crate) const COMMITS: &str = "etcd_disk_backend_commit_duration_seconds";

/// Returns the findings about all members that answer.
pub(crate) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (state, _) in cluster.answering() {
        disk(cluster, state, &mut findings);
        latency(cluster, state, &mut findings);
    }
    findings
}

fn disk(cluster: &Cluster, state: &EndpointState, findings: &mut Vec<Finding>) {
    let max_commit_time =
        if state.metrics.is_pintle() { MAX_DEFERRED_COMMIT_TIME } else { MAX_COMMIT_TIME };
    for (what, histogram, limit) in [
        ("syncs of the log", SYNCS, MAX_SYNC_TIME),
        ("commits to the db file", COMMITS, max_commit_time),
    ] {
        if let Some(time) = state.metrics.slowest_percent(histogram).filter(|time| *time > limit) {
            let delays = format!("1% of the {what} take up to {}", rounded(time));
            let count = state.metrics.value(&format!("{histogram}_count")).unwrap_or_default();
            let slow_seconds = count / 100.0 * limit.as_secs_f64();
            findings.push(slow_disk(&cluster.title(state), &state.metrics, &delays, slow_seconds));
        }
    }
}

/// Names the CPU quota too if its pauses are long enough to explain the slowest calls of the disk.
fn slow_disk(title: &str, metrics: &Metrics, delays: &str, slow_seconds: f64) -> Finding {
    let remedy =
        "give the data directory an SSD of its own, or the member priority: ionice -c2 -n0 -p PID";
    match metrics.value("pintle_cpu_throttled_seconds_total").filter(|it| *it > slow_seconds) {
        Some(seconds) => Finding::warning(
            format!(
                "{title} has too little CPU or a slow disk: its CPU quota has paused it for \
                 {seconds:.1} s, and {delays}"
            ),
            format!("raise its CPU limit. If the delays remain, {remedy}"),
        ),
        None => Finding::warning(format!("{title} has a slow disk: {delays}"), remedy),
    }
}

fn latency(cluster: &Cluster, state: &EndpointState, findings: &mut Vec<Finding>) {
    let peers = state.metrics.slowest_percent("etcd_network_peer_round_trip_time_seconds");
    let read = state.read.as_ref().and_then(|read| read.as_ref().ok()).copied();
    for (what, time, remedy) in [
        ("connecting to it takes", Some(state.connect_time), "check the network from here"),
        ("a linearizable read takes", read, "check the disks and the network of the members"),
        (
            "1% of the round trips to other members take up to",
            peers,
            "check the network between the members, or raise --heartbeat-interval to the time of a \
             round trip and --election-timeout to ten times as much",
        ),
    ] {
        if let Some(time) = time.filter(|time| *time > HEARTBEAT) {
            let text = format!("{}: {what} {}", cluster.title(state), rounded(time));
            findings.push(Finding::warning(text, remedy));
        }
    }
}

/// Returns a duration with at most two decimals of milliseconds.
pub(crate) fn rounded(time: Duration) -> GoDuration {
    let step = if time < Duration::from_millis(10) { 10_000 } else { 1_000_000 };
    let nanos = GoDuration::from_std(time).0;
    GoDuration(nanos - nanos % step)
}
