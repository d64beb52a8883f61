//! Disks, space, alarms, and what occupies the space.

use pintle_goformat::human_bytes;
use pintle_print::finding::Finding;
use pintle_proto::etcdserverpb::{AlarmType, StatusResponse};

use crate::speed::{COMMITS, SYNCS, rounded};
use crate::{Cluster, EndpointState, remedies};

/// The parts of the quota from which on there is a warning or an error.
const NEARLY_FULL: f64 = 0.8;
const FULL: f64 = 0.95;
/// A file with less free space needs no defragmentation.
const MIN_FREE_BYTES: u64 = 100 << 20;
/// With fewer revisions, missing compactions are no problem yet.
const MANY_REVISIONS: i64 = 10_000;
const RETENTION: &str = "pintle_auto_compaction_retention";
/// In seconds.
const DAY: f64 = 86_400.0;
/// With more leases, each change of the leader takes long.
const MANY_LEASES: usize = 100_000;

/// Returns the findings about disks and space.
pub(crate) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let mut findings = Vec::new();
    alarms(cluster, &mut findings);
    for (state, status) in cluster.answering() {
        disk(cluster, state, &mut findings);
        space(cluster, state, status, &mut findings);
        findings.push(summary(cluster, state, status));
    }
    compactions(cluster, &mut findings);
    findings.extend(crate::prefixes::findings(cluster));
    keys(cluster, &mut findings);
    findings
}

fn alarms(cluster: &Cluster, findings: &mut Vec<Finding>) {
    for alarm in &cluster.alarms {
        let name = cluster.name(alarm.member_id);
        let disarm = cluster.command("alarm disarm");
        findings.push(match AlarmType::try_from(alarm.alarm) {
            Ok(AlarmType::Nospace) => {
                let largest = cluster.prefixes.describe_largest();
                let text = format!(
                    "alarm NOSPACE: the db file of {name} is full, and writes fail{largest}"
                );
                Finding::error(text, format!("{}, then {disarm}", free_space(cluster)))
            }
            Ok(AlarmType::Corrupt) => {
                let text = format!("alarm CORRUPT: the data of {name} differs from the others");
                Finding::error(text, format!("{}. Then {disarm}", remedies::RECONCILE))
            }
            _ => Finding::error(format!("{name} has an unknown alarm"), disarm),
        });
    }
}

/// Returns the latest revision.
fn revision(cluster: &Cluster) -> i64 {
    let headers = cluster.answering().filter_map(|(_, status)| status.header.as_ref());
    headers.map(|header| header.revision).max().unwrap_or_default()
}

/// Returns the commands that remove old revisions.
fn free_space(cluster: &Cluster) -> String {
    let compact = cluster.command(&format!("compaction {}", revision(cluster)));
    format!("{compact}, then {}", cluster.command("defrag --cluster"))
}

fn disk(cluster: &Cluster, state: &EndpointState, findings: &mut Vec<Finding>) {
    if state.metrics.value("pintle_disk_space_low") == Some(1.0) {
        let left = state.metrics.value("pintle_disk_available_bytes").unwrap_or_default();
        let (title, left) = (cluster.title(state), human_bytes(left as u64));
        let text = format!("the disk of {title} is nearly full: {left} are left");
        let remedy = "enlarge its volume or free space on it; the member stops when it is full";
        findings.push(Finding::warning(text, remedy));
    }
}

/// The space of a db file, in bytes.
struct Space {
    size: u64,
    in_use: u64,
    /// 0 if it is unknown.
    quota: u64,
    /// The part that counts for the quota.
    counted: u64,
}

impl Space {
    fn new(state: &EndpointState, status: &StatusResponse) -> Space {
        let size = status.db_size.unsigned_abs();
        let in_use = match status.db_size_in_use {
            // etcd before 3.4 does not tell.
            0 => size,
            in_use => in_use.unsigned_abs(),
        };
        let quota = match status.db_size_quota {
            0 => state.metrics.value("etcd_server_quota_backend_bytes").unwrap_or(0.0) as u64,
            quota => quota.unsigned_abs(),
        };
        let counted = match state.metrics.value("pintle_quota_used_bytes") {
            Some(bytes) => bytes as u64,
            None if state.metrics.is_pintle() => in_use,
            None => size,
        };
        Space { size, in_use, quota, counted }
    }

    /// Returns the used part of the quota.
    fn share(&self) -> f64 {
        if self.quota == 0 { 0.0 } else { self.counted as f64 / self.quota as f64 }
    }
}

fn space(
    cluster: &Cluster,
    state: &EndpointState,
    status: &StatusResponse,
    findings: &mut Vec<Finding>,
) {
    let space = Space::new(state, status);
    let (title, share) = (cluster.title(state), space.share());
    let is_fragmented = space.counted == space.size
        && space.size.saturating_sub(space.in_use) > (space.size / 2).max(MIN_FREE_BYTES);
    let defragment = cluster.command_at(&state.endpoint, "defrag");
    if share >= NEARLY_FULL {
        let text = format!(
            "{title} uses {:.0}% of its quota of {}. Writes fail when it is full",
            share * 100.0,
            human_bytes(space.quota)
        );
        let remedy = match is_fragmented {
            true => defragment,
            false => format!("{}. Or raise --quota-backend-bytes", free_space(cluster)),
        };
        let new = if share >= FULL { Finding::error } else { Finding::warning };
        findings.push(new(text, remedy));
    } else if is_fragmented {
        let free = human_bytes(space.size - space.in_use);
        let text = format!("the db file of {title} has {free} of free space");
        findings.push(Finding::warning(text, defragment));
    }
}

/// Returns whether etcd may find its quota full. It counts the whole file, and needs up to half as
/// much space again for values of about 2 kB.
pub(crate) fn may_not_fit_etcd(state: &EndpointState, status: &StatusResponse) -> bool {
    let Space { size, in_use, quota, .. } = Space::new(state, status);
    let has_quota = quota > 0 && status.db_size_quota >= 0;
    has_quota && size.max(in_use + in_use / 2) >= quota
}

/// Returns the main facts about a member.
fn summary(cluster: &Cluster, state: &EndpointState, status: &StatusResponse) -> Finding {
    let mut facts = vec![format!("version {}", status.version)];
    facts.extend(state.metrics.pintle_build());
    if state.member_id == Some(status.leader) {
        facts.push("leader".to_owned());
    }
    facts.push(format!("connected in {}", rounded(state.connect_time)));
    if let Some(Ok(time)) = &state.read {
        facts.push(format!("linearizable read in {}", rounded(*time)));
    }
    for (what, histogram) in [("log syncs", SYNCS), ("commits", COMMITS)] {
        if let Some(time) = state.metrics.slowest_percent(histogram) {
            facts.push(format!("99% of the {what} within {}", rounded(time)));
        }
    }
    let space = Space::new(state, status);
    let quota = match space.quota {
        0 => String::new(),
        quota => format!(", quota {}", human_bytes(quota)),
    };
    let (size, in_use) = (human_bytes(space.size), human_bytes(space.in_use));
    facts.push(format!("db {size} ({in_use} in use{quota})"));
    Finding::info(format!("{}: {}", cluster.title(state), facts.join(", ")))
}

/// Finds a store whose old revisions are never removed, and estimates when it is full.
fn compactions(cluster: &Cluster, findings: &mut Vec<Finding>) {
    let revision = revision(cluster);
    let compacted = |state: &EndpointState| {
        state.metrics.value("etcd_debugging_mvcc_compact_revision").is_none_or(|it| it > 0.0)
    };
    if revision < MANY_REVISIONS || cluster.answering().any(|(state, _)| compacted(state)) {
        return;
    }
    let times = cluster.answering().filter_map(|(state, status)| time_until_full(state, status));
    let until_full = match times.min_by(f64::total_cmp) {
        Some(..0.1) => ". At this rate, the db file is full within hours".to_owned(),
        Some(days) => format!(". At this rate, the db file is full in {days:.1} days"),
        None => String::new(),
    };
    let text = format!("none of the {revision} revisions was ever compacted{until_full}");
    let leader = cluster.answering().find(|(state, status)| state.member_id == Some(status.leader));
    let advice = "start the members with --auto-compaction-retention=1h";
    findings.extend(match leader.and_then(|(state, status)| compacts_in_time(state, status)) {
        Some(true) => None,
        // The first compaction of etcd may still be to come.
        None if leader.is_some_and(|(state, _)| state.uptime().is_some_and(|it| it < DAY)) => {
            Some(Finding::info(format!("{text}. Unless they have that option, {advice}")))
        }
        _ => Some(Finding::warning(text, format!("{advice}. Once: {}", free_space(cluster)))),
    });
}

/// Returns whether a leader's first compaction comes before its db file is full; `None` if the
/// leader does not tell.
fn compacts_in_time(state: &EndpointState, status: &StatusResponse) -> Option<bool> {
    let (unit, retention) = state.metrics.values_by(RETENTION, "unit").pop()?;
    let Space { counted, quota, .. } = Space::new(state, status);
    let room = match unit {
        "seconds" => time_until_full(state, status).map(|days| days * DAY),
        _ => status.header.map(|it| it.revision as f64 * quota as f64 / counted as f64),
    };
    Some(retention > 0.0 && room.is_none_or(|room| quota == 0 || retention < room))
}

/// Returns the days until the quota is used up if nothing is compacted, at the average rate since
/// the member's start.
fn time_until_full(state: &EndpointState, status: &StatusResponse) -> Option<f64> {
    let written = state.metrics.value("etcd_debugging_mvcc_total_put_size_in_bytes")?;
    let space = Space::new(state, status);
    let free = space.quota.checked_sub(space.counted).filter(|_| space.quota > 0)?;
    let days = free as f64 / (written / state.uptime()?) / DAY;
    days.is_finite().then_some(days)
}

fn keys(cluster: &Cluster, findings: &mut Vec<Finding>) {
    if let Some(count) = cluster.lease_count.filter(|count| *count > MANY_LEASES) {
        let text = format!("there are {count} leases, which delays each new leader");
        let remedy = "find the client that grants leases without revoking them, and let it use one \
                      lease for many keys";
        findings.push(Finding::warning(text, remedy));
    }
    findings.extend(cluster.v2_key_count.map(|count| Finding::info(format!("v2 keys: {count}"))));
    let Some((count, usage)) = &cluster.key_usage else { return };
    let leases = cluster.lease_count.map(|count| format!(", leases: {count}")).unwrap_or_default();
    findings.push(Finding::info(format!("keys: {count}{leases}")));
    findings.extend(usage.findings());
}
