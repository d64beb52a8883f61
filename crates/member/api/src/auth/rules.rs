//! The requirement of each call while auth is enabled, checked before its handler runs.

/// Requirement that a caller must meet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AccessRule {
    /// No authentication, as for logging in or for health checks.
    Anyone,
    /// Any authenticated user.
    AnyUser,
    /// The role `root`.
    Admin,
    /// Depends on the request: the handler checks it, or the log entry is checked when it is
    /// applied.
    CheckedByHandler,
}

/// Returns the rule of a call; [`AccessRule::Admin`] for calls that are not listed.
pub(super) fn access_rule(service: &str, method: &str) -> AccessRule {
    match (service, method) {
        ("etcdserverpb.KV", "Compact") => AccessRule::Admin,
        ("etcdserverpb.KV" | "etcdserverpb.Watch", _) => AccessRule::CheckedByHandler,
        ("etcdserverpb.Lease", "LeaseKeepAlive" | "LeaseGrant") => AccessRule::CheckedByHandler,
        ("etcdserverpb.Lease", _) => AccessRule::AnyUser,
        ("etcdserverpb.Cluster", _) => AccessRule::CheckedByHandler,
        ("etcdserverpb.Maintenance", "Status") => AccessRule::AnyUser,
        ("etcdserverpb.Maintenance", "Alarm") => AccessRule::CheckedByHandler,
        ("etcdserverpb.Auth", "Authenticate") => AccessRule::Anyone,
        ("etcdserverpb.Auth", _) => AccessRule::CheckedByHandler,
        // The range, txn and lease calls that they make are checked one by one.
        ("v3lockpb.Lock" | "v3electionpb.Election", _) => AccessRule::CheckedByHandler,
        ("pintlepb.Monitor", "Usage") => AccessRule::CheckedByHandler,
        ("pintlepb.Monitor", "Quotas" | "Process") => AccessRule::AnyUser,
        ("grpc.health.v1.Health", _) => AccessRule::Anyone,
        _ => AccessRule::Admin,
    }
}
