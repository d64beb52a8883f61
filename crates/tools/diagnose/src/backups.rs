//! The age, owner, gaps and failures of continuous backups.

use std::collections::BTreeSet;

use pintle_print::finding::{Finding, Severity};

use crate::Cluster;

/// An idle member uploads once a minute.
const MAX_AGE_SECONDS: f64 = 180.0;
/// A member that does not upload learns of the uploads of another one within two seconds.
pub const MAX_BACKUP_OVERDUE_SECONDS: f64 = 5.0;

/// Reports that pintle makes no backups. That is no warning, because a job may save snapshots.
pub(crate) fn find_absence(cluster: &Cluster) -> Option<Finding> {
    let has_pintle = cluster.answering().any(|(state, _)| state.metrics.is_pintle());
    let text = "no member that answers makes backups: set --backup-url, unless you save snapshots";
    (has_pintle && findings(cluster).is_empty()).then(|| Finding::info(text))
}

/// Returns the age of the newest backup that a running member has made.
pub(crate) fn age_seconds(cluster: &Cluster) -> Option<u64> {
    let members = cluster.answering().map(|(state, _)| &state.metrics);
    let times = members.flat_map(|metrics| metrics.values("pintle_backup_last_timestamp_seconds"));
    let newest = times.fold(0.0, f64::max);
    (newest > 0.0).then(|| (cluster.now as f64 - newest).round() as u64)
}

/// Returns the age of the newest backup, and whether any target has a problem.
pub(crate) fn summary(cluster: &Cluster) -> String {
    let findings = findings(cluster);
    let is_well = findings.iter().all(|finding| finding.severity == Severity::Info);
    match age_seconds(cluster) {
        _ if findings.is_empty() => "no member that answers has --backup-url".to_owned(),
        None => "nothing from the running members yet".to_owned(),
        Some(age) if is_well => format!("{age} s old"),
        Some(age) => format!("{age} s old, and has a PROBLEM"),
    }
}

/// Returns the findings about each target that a member has.
pub(crate) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let members = || cluster.answering().map(|(state, _)| &state.metrics);
    let samples = |name: &str| {
        let name = format!("pintle_backup_{name}");
        members().flat_map(|metrics| metrics.values_by(&name, "target")).collect::<Vec<_>>()
    };
    let mut findings = Vec::new();
    for target in samples("shipping").into_iter().map(|it| it.0).collect::<BTreeSet<_>>() {
        let highest = |name| {
            let values = samples(name).into_iter().filter(|(label, _)| *label == target);
            values.map(|(_, value)| value).fold(0.0, f64::max)
        };
        let age = |name| {
            Some(highest(name)).filter(|at| *at > 0.0).map(|at| (cluster.now as f64 - at).max(0.0))
        };
        // Older members do not have this metric.
        let has_index = samples("restorable_index").len() == samples("shipping").len();
        let is_restorable = !has_index || highest("restorable_index") > 0.0;
        let newest_age = age("last_timestamp_seconds").filter(|_| is_restorable);
        let newest = match newest_age {
            Some(age) => format!("has revision {}, {age:.0} s old", highest("last_revision")),
            None => "has nothing from the running members yet".to_owned(),
        };
        let rehearsal = match age("verified_timestamp_seconds") {
            Some(age) => format!("a restore was rehearsed {age:.0} s ago"),
            None => "no rehearsal of a restore has passed since the last restart".to_owned(),
        };
        let (subject, remedy) = (format!("the backup {target}"), "see the logs of the members");
        findings.push(if highest("failing") > 0.0 {
            Finding::warning(format!("{subject} cannot be written, and {newest}"), remedy)
        } else if highest("overdue_seconds") > MAX_BACKUP_OVERDUE_SECONDS {
            let lag = format!("is {:.0} s behind the cluster", highest("overdue_seconds"));
            Finding::warning(format!("{subject} {lag}, and {newest}"), remedy)
        } else if newest_age.is_none_or(|age| age > MAX_AGE_SECONDS) {
            Finding::warning(format!("{subject} {newest}"), remedy)
        } else if highest("disputed") > 0.0 {
            let text = "is also used by another cluster, or has lost its earlier backups";
            let remedy = "find the cause in the members' logs. If this cluster has lost its data, \
                          restore it. Otherwise mend the cause, and run `pintle backup claim`";
            Finding::warning(format!("{subject} {text}"), remedy)
        } else if highest("unreadable") > 0.0 {
            Finding::warning(format!("{subject} cannot be read, so a restore may fail"), remedy)
        } else {
            Finding::info(format!("{subject} {newest}; {rehearsal}"))
        });
        if highest("prune_failing") > 0.0 {
            let text = format!("{subject} grows, because its last prune has failed");
            findings.push(Finding::warning(text, remedy));
        }
        for (name, text, command) in [
            ("gaps_total", "has had gaps", "list"),
            ("verify_failures_total", "has failed a rehearsal since the last restart", "verify"),
            ("verify_skips_total", "has skipped a rehearsal since the last restart", "verify"),
        ] {
            let remedy = format!("run `pintle backup {command}`");
            findings.extend(
                (highest(name) > 0.0)
                    .then(|| Finding::warning(format!("{subject} {text}"), remedy)),
            );
        }
    }
    findings
}
