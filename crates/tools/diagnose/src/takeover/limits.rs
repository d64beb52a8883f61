//! The limits of a takeover from each release of etcd. The tables in the manual are generated from
//! this one and from `auth_limits`.

use std::ops::Range;

use pintle_print::finding::{Finding, Severity};

use super::auth_limits::AUTH_LIMITS;
use crate::versions::{OLD_HASHES, Release};
use crate::{Access, Cluster};

pub(super) struct Limit {
    pub(super) releases: &'static [Range<Release>],
    pub(super) severity: Severity,
    pub(super) scope: Scope,
    pub(super) text: &'static str,
    pub(super) remedy: &'static str,
}

/// The clusters to which a limit applies.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    All,
    /// Those with authentication.
    Auth,
    /// Those with authentication, and with users other than administrators.
    LimitedUsers,
}

const LIMITS: &[Limit] = &[
    Limit {
        releases: &[(0, 0, 0)..(3, 2, 0)],
        severity: Severity::Error,
        scope: Scope::All,
        text: "pintle cannot take over versions before 3.2",
        remedy: "upgrade to etcd 3.2.32 first",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 2, 10)],
        severity: Severity::Error,
        scope: Scope::All,
        text: "etcd before 3.2.10 cannot run beside newer members",
        remedy: "stop all members before you exchange the program, or upgrade to etcd 3.2.32 \
                 first",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 3, 0)],
        severity: Severity::Warning,
        scope: Scope::All,
        text: "beside this version, pintle rejects nested transactions, and comparisons of ranges \
               and leases",
        remedy: "use them only after the last swap",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 4, 0)],
        severity: Severity::Warning,
        scope: Scope::All,
        text: "beside this version, pintle rejects learners and users without a password. After \
               the last swap, you can return only by restoring a snapshot",
        remedy: "for a trial, leave one member on etcd, or upgrade to etcd 3.4 first",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 5, 0)],
        severity: Severity::Warning,
        scope: Scope::All,
        text: "at this cluster version, pintle rejects downgrades, and its log contains new \
               passwords in clear text, as that of etcd does",
        remedy: "protect the data directories and the continuous backups",
    },
    Limit {
        releases: &[(3, 4, 0)..(3, 6, 0)],
        severity: Severity::Info,
        scope: Scope::All,
        text: "while the cluster is held at this version, it has room for one learner",
        remedy: "leave that place free if members are to replace themselves",
    },
    Limit {
        releases: &[(3, 5, 0)..(3, 5, 26)],
        severity: Severity::Warning,
        scope: Scope::All,
        text: "this version can leave an old member list in the db file, with which etcd 3.6 does \
               not work",
        remedy: "pintle corrects the list. Before an upgrade to etcd 3.6, install etcd 3.5.26 or \
                 newer",
    },
    Limit {
        releases: OLD_HASHES,
        severity: Severity::Warning,
        scope: Scope::All,
        text: "until the next compaction, the hashes of this version can differ from those of \
               newer members",
        remedy: "remove --experimental-initial-corrupt-check and \
                 --experimental-corrupt-check-time while etcd and pintle run together",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 4, 31), (3, 5, 0)..(3, 5, 13)],
        severity: Severity::Warning,
        scope: Scope::All,
        text: "with pintle, Kubernetes starts to use progress requests of watches. This version \
               does not support them",
        remedy: "if you return to etcd under Kubernetes, restart the API servers",
    },
    Limit {
        releases: &[(3, 3, 0)..(3, 5, 33), (3, 6, 0)..(3, 6, 14), (3, 7, 0)..(3, 7, 1)],
        severity: Severity::Info,
        scope: Scope::All,
        text: "during the alarm NOSPACE, this version accepts a put in a nested transaction. \
               Members of pintle skip such a write",
        remedy: "do not let the store fill up while etcd and pintle run together",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 8, 0)],
        severity: Severity::Info,
        scope: Scope::All,
        text: "etcd can lose a key and stop if a transaction deletes all keys from that key on \
               (--from-key) and then puts it, so pintle rejects such transactions while etcd runs \
               or may return",
        remedy: "let clients use two transactions",
    },
];

/// Returns a finding for each limit that applies to a member.
pub(super) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let limits = LIMITS.iter().chain(AUTH_LIMITS).filter(|limit| match limit.scope {
        Scope::All => true,
        Scope::Auth => cluster.access.as_ref().is_none_or(Access::may_be_enabled),
        Scope::LimitedUsers => cluster.access.as_ref().is_none_or(Access::may_have_limited_users),
    });
    let finding = |limit: &Limit| {
        let is_certain = matches!(limit.scope, Scope::All)
            || cluster.access.as_ref().is_some_and(|access| access.is_enabled.is_some());
        let condition = if is_certain { "" } else { "if authentication is on, " };
        let members = super::members_with(cluster, limit.releases)?;
        let text = format!("{condition}{}: {members}", limit.text);
        Some(Finding { severity: limit.severity, text, remedy: limit.remedy.to_owned() })
    };
    limits.filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(releases: &Range<Release>) -> String {
        let ((_, first, first_patch), (_, minor, patch)) = (releases.start, releases.end);
        match (first, patch) {
            (0, _) => format!("before 3.{minor}"),
            _ if (first, first_patch + 1) == (minor, patch) => format!("3.{first}.{first_patch}"),
            (_, 0) if first_patch > 0 => format!("3.{first} from 3.{first}.{first_patch} on"),
            (_, 0) if first + 1 == minor => format!("3.{first}"),
            (_, 0) => format!("3.{first} to 3.{}", minor - 1),
            _ => format!("3.{first}.{first_patch} to 3.{minor}.{}", patch - 1),
        }
    }

    #[test]
    fn the_reference_has_all_limits() {
        let mut table = String::new();
        for (title, limits) in [("limit", LIMITS), ("limit with authentication", AUTH_LIMITS)] {
            table += &format!("\n| etcd | {title} | what to do |\n|---|---|---|\n");
            for Limit { releases, text, remedy, .. } in limits {
                let releases = Vec::from_iter(releases.iter().map(describe)).join(", ");
                table += &format!("| {releases} | {text} | {remedy} |\n");
            }
        }
        pintle_testkit::check_generated_page(
            "docs/reference/takeover-limits.md",
            "pintle-diagnose",
            &table,
        );
    }
}
