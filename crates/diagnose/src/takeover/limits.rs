//! The limits of a takeover from each release of etcd. The table in `docs/start/takeover.md` is
//! generated from this one.

use std::ops::Range;

use pintle_print::finding::{Finding, Severity};

use crate::versions::{OLD_HASHES, Release};
use crate::{Access, Cluster};

struct Limit {
    releases: &'static [Range<Release>],
    severity: Severity,
    /// Whether it applies only with authentication, and with users other than administrators.
    needs_users: bool,
    text: &'static str,
    remedy: &'static str,
}

const LIMITS: &[Limit] = &[
    Limit {
        releases: &[(0, 0, 0)..(3, 2, 0)],
        severity: Severity::Error,
        needs_users: false,
        text: "pintle cannot take over versions before 3.2",
        remedy: "upgrade to etcd 3.2.32 first",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 2, 10)],
        severity: Severity::Error,
        needs_users: false,
        text: "etcd before 3.2.10 cannot run beside newer members",
        remedy: "stop all members before you exchange the program, or upgrade to etcd 3.2.32 \
                 first",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 3, 0)],
        severity: Severity::Warning,
        needs_users: false,
        text: "beside this version, pintle rejects nested transactions, and comparisons of ranges \
               and leases",
        remedy: "use them only after the last swap",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 4, 0)],
        severity: Severity::Warning,
        needs_users: false,
        text: "beside this version, pintle rejects learners and users without a password. After \
               the last swap, you can return only by restoring a snapshot",
        remedy: "for a trial, leave one member on etcd, or upgrade to etcd 3.4 first",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 5, 0)],
        severity: Severity::Warning,
        needs_users: false,
        text: "at this cluster version, pintle rejects downgrades, and its log contains new \
               passwords in clear text, as that of etcd does",
        remedy: "protect the data directories and the continuous backups",
    },
    Limit {
        releases: &[(3, 4, 0)..(3, 6, 0)],
        severity: Severity::Info,
        needs_users: false,
        text: "while the cluster is held at this version, it has room for one learner",
        remedy: "leave that place free if members are to replace themselves",
    },
    Limit {
        releases: &[(3, 5, 0)..(3, 5, 26)],
        severity: Severity::Warning,
        needs_users: false,
        text: "this version can leave an old member list in the db file, with which etcd 3.6 does \
               not work",
        remedy: "pintle corrects the list. Before an upgrade to etcd 3.6, install etcd 3.5.26 or \
                 newer",
    },
    Limit {
        releases: OLD_HASHES,
        severity: Severity::Warning,
        needs_users: false,
        text: "until the next compaction, the hashes of this version can differ from those of \
               newer members",
        remedy: "remove --experimental-initial-corrupt-check and \
                 --experimental-corrupt-check-time while etcd and pintle run together",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 4, 31), (3, 5, 0)..(3, 5, 13)],
        severity: Severity::Warning,
        needs_users: false,
        text: "with pintle, Kubernetes starts to use progress requests of watches. This version \
               does not support them",
        remedy: "if you return to etcd under Kubernetes, restart the API servers",
    },
    Limit {
        releases: &[(3, 4, 0)..(3, 4, 44), (3, 5, 0)..(3, 5, 30), (3, 6, 0)..(3, 6, 11)],
        severity: Severity::Warning,
        needs_users: true,
        text: "this version accepts a put in a transaction without the permission for its lease \
               or previous value, and may not check nested transactions. Members of pintle skip \
               such a write",
        remedy: "if users without the role root send these, update etcd first, or stop the \
                 cluster for the swap",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 8, 0)],
        severity: Severity::Info,
        needs_users: false,
        text: "etcd can lose a key and stop if a transaction deletes all keys from that key on \
               (--from-key) and then puts it, so pintle rejects such transactions while etcd runs \
               or may return",
        remedy: "let clients use two transactions",
    },
];

/// Returns a finding for each limit that applies to a member.
pub(super) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let has_users = cluster.access.as_ref().is_none_or(Access::may_have_limited_users);
    let limits = LIMITS.iter().filter(|limit| has_users || !limit.needs_users);
    let finding = |limit: &Limit| {
        let text = format!("{}: {}", limit.text, super::members_with(cluster, limit.releases)?);
        Some(Finding { severity: limit.severity, text, remedy: limit.remedy.to_owned() })
    };
    limits.filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(releases: &Range<Release>) -> String {
        let ((_, first, _), (_, minor, patch)) = (releases.start, releases.end);
        match (first, patch) {
            (0, _) => format!("before 3.{minor}"),
            (_, 0) if first + 1 == minor => format!("3.{first}"),
            (_, 0) => format!("3.{first} to 3.{}", minor - 1),
            _ => format!("3.{first}.0 to 3.{minor}.{}", patch - 1),
        }
    }

    #[test]
    fn the_reference_in_the_guide_has_all_limits() {
        let mut table = "\n| etcd | limit | what to do |\n|---|---|---|\n".to_owned();
        for Limit { releases, text, remedy, .. } in LIMITS {
            let releases = Vec::from_iter(releases.iter().map(describe)).join(", ");
            table += &format!("| {releases} | {text} | {remedy} |\n");
        }
        pintle_testkit::check_generated_page("docs/start/takeover.md", "pintle-diagnose", &table);
    }
}
