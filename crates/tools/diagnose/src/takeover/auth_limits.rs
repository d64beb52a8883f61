//! The limits of a takeover with authentication: the entries that an old etcd applies differently,
//! and the calls that it allows and pintle refuses.
//!
//! The test `trial::laxer_permissions` finds these calls. The ends of the ranges are from etcd's
//! history.

use std::ops::Range;

use pintle_print::finding::Severity;

use super::limits::{Limit, Scope};
use crate::versions::Release;

/// The releases from before March 2026, when etcd began to check the callers of most calls.
const WITH_OPEN_CALLS: &[Range<Release>] =
    &[(3, 2, 0)..(3, 4, 42), (3, 5, 0)..(3, 5, 28), (3, 6, 0)..(3, 6, 9)];
/// The remedy for releases beside which the members come to differ.
const UPDATE_FIRST: &str = "update etcd first, or swap all members while they are stopped";

pub(super) const AUTH_LIMITS: &[Limit] = &[
    Limit {
        releases: &[(3, 2, 0)..(3, 4, 28)],
        severity: Severity::Error,
        scope: Scope::Auth,
        text: "this version accepts a new password of more than 72 bytes, which pintle refuses. \
               Members of etcd then drop the writes that pintle acknowledges",
        remedy: UPDATE_FIRST,
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 4, 25), (3, 5, 0)..(3, 5, 8)],
        severity: Severity::Error,
        scope: Scope::Auth,
        text: "this version accepts a permission for an empty key or an invalid range, which \
               pintle refuses. Members of etcd then drop the writes that pintle acknowledges",
        remedy: UPDATE_FIRST,
    },
    Limit {
        releases: &[(3, 4, 0)..(3, 4, 27), (3, 5, 0)..(3, 5, 10)],
        severity: Severity::Error,
        scope: Scope::Auth,
        text: "this version does not revoke a lease for root if users have changed since the \
               login, while pintle does. The members then have different keys",
        remedy: UPDATE_FIRST,
    },
    Limit {
        releases: &[(3, 4, 20)..(3, 4, 22), (3, 5, 5)..(3, 5, 6)],
        severity: Severity::Error,
        scope: Scope::LimitedUsers,
        text: "this version can lose track of permissions after a restart or a snapshot. It then \
               drops writes that pintle acknowledges",
        remedy: UPDATE_FIRST,
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 3, 21), (3, 4, 0)..(3, 4, 8)],
        severity: Severity::Error,
        scope: Scope::Auth,
        text: "after a restart, this version can apply a change of users twice. It then drops \
               writes that pintle acknowledges",
        remedy: UPDATE_FIRST,
    },
    Limit {
        releases: WITH_OPEN_CALLS,
        severity: Severity::Warning,
        scope: Scope::Auth,
        text: "this version lists its members without a token, and pintle does not. Patroni up to \
               4.1.0 needs that, and would make PostgreSQL read-only",
        remedy: "before the first swap, upgrade Patroni to at least 3.3.9, 4.0.8 or 4.1.1 in its \
                 series",
    },
    Limit {
        releases: WITH_OPEN_CALLS,
        severity: Severity::Warning,
        scope: Scope::Auth,
        text: "this version allows calls that pintle refuses. Without a valid token: MemberList, \
               Alarm, LeaseGrant, LeaseRevoke, LeaseKeepAlive, LeaseTimeToLive and LeaseLeases. \
               Without the permission for the keys of a lease: LeaseKeepAlive, LeaseTimeToLive and \
               LeaseLeases. Without the role root: Compact, and Alarm to raise or disarm one",
        remedy: "let the clients of these calls log in, and give them the rights",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 4, 42), (3, 5, 0)..(3, 5, 28)],
        severity: Severity::Warning,
        scope: Scope::Auth,
        text: "this version allows Status without a token, and MoveLeader and Downgrade without \
               the role root. pintle refuses these calls",
        remedy: "let monitoring and scripts log in",
    },
    Limit {
        releases: &[(3, 4, 0)..(3, 4, 44), (3, 5, 0)..(3, 5, 30), (3, 6, 0)..(3, 6, 11)],
        severity: Severity::Warning,
        scope: Scope::Auth,
        text: "this version accepts a put in a Txn, and so Lock and Campaign, without the \
               permission for its lease or previous value, and may not check nested transactions. \
               Members of pintle skip such a write",
        remedy: "if clients send these, update etcd first, or stop the cluster for the swap",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 5, 33), (3, 6, 0)..(3, 6, 14), (3, 7, 0)..(3, 7, 1)],
        severity: Severity::Warning,
        scope: Scope::LimitedUsers,
        text: "this version allows a Watch from a key on (--from-key) with the permission for \
               only that key. pintle refuses it",
        remedy: "grant such users the whole range",
    },
    Limit {
        releases: &[(3, 5, 0)..(3, 5, 3)],
        severity: Severity::Warning,
        scope: Scope::Auth,
        text: "this version and pintle do not accept each other's simple tokens",
        remedy: "update etcd first, or give each client one endpoint",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 5, 36)],
        severity: Severity::Warning,
        scope: Scope::Auth,
        text: "during an alarm, this version executes DeleteRange, LeaseRevoke and changes of \
               users and roles without the permission, which pintle refuses. After such a call, \
               members of etcd can drop the writes that pintle acknowledges",
        remedy: "keep the store far from its quota while etcd and pintle run together, or swap all \
                 members while they are stopped",
    },
    Limit {
        releases: &[(3, 4, 28)..(3, 5, 0)],
        severity: Severity::Info,
        scope: Scope::Auth,
        text: "this version refuses a password of more than 72 bytes for a user without a \
               password, while pintle counts the change. Members of pintle then drop the writes \
               of etcd",
        remedy: "give such users no password while etcd and pintle run together",
    },
    Limit {
        releases: &[(3, 5, 3)..(3, 5, 12)],
        severity: Severity::Info,
        scope: Scope::Auth,
        text: "this version accepts a deleted administrator for another 100 ms. Members of pintle \
               skip these writes",
        remedy: "stop an administrator's clients before you delete the user",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 8, 0)],
        severity: Severity::Info,
        scope: Scope::LimitedUsers,
        text: "if a role has more than 12 permissions, and two begin at the same key, etcd and \
               pintle may differ in how they change the type of one",
        remedy: "while etcd and pintle run together, revoke such a permission before you grant it \
                 again",
    },
    Limit {
        releases: &[(3, 2, 0)..(3, 8, 0)],
        severity: Severity::Info,
        scope: Scope::Auth,
        text: "etcd allows Authenticate with an empty password, and pintle refuses it",
        remedy: "give such users a password before the swap",
    },
];
