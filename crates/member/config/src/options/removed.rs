//! A table of data: options of etcd 3.0 to 3.6 that 3.7 does not have.

use super::ValueKind::{self, Bool, OneOf, Text};

/// The successor of a removed option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Replacement {
    /// An option with another name and the same values.
    Renamed(&'static str),
    /// An option with this value, in place of a boolean option.
    Setting(&'static str, &'static str),
    /// A feature gate.
    FeatureGate(&'static str),
    /// No successor. Values of this type have no effect and are accepted; the text is advice.
    NoEffect(ValueKind, &'static str),
    /// An option that does not mean quite the same, so the old one is not accepted.
    Similar(&'static str),
}

use Replacement::{FeatureGate, NoEffect, Renamed, Setting, Similar};

impl Replacement {
    /// Returns the successor of the removed option with this name.
    pub(super) fn of(name: &str) -> Option<Replacement> {
        REMOVED_OPTIONS.iter().find(|(old, _)| *old == name).map(|(_, replacement)| *replacement)
    }

    /// The same for a key of the config file, which may be gone although its flag exists.
    pub(super) fn of_key(key: &str) -> Option<Replacement> {
        match key {
            "discovery-fallback" => Some(NoEffect(Text, NO_PROXY)),
            _ => Self::of(key),
        }
    }
}

const NO_PROXY: &str = "leave it out: the proxy of the v2 API is gone; the one of the v3 API is `etcd grpc-proxy start`";

pub(super) const REMOVED_OPTIONS: &[(&str, Replacement)] = &[
    ("ca-file", Similar("trusted-ca-file")),
    ("peer-ca-file", Similar("peer-trusted-ca-file")),
    ("debug", Setting("log-level", "debug")),
    ("log-output", Renamed("log-outputs")),
    ("log-package-levels", NoEffect(Text, "use log-level, which holds for all packages")),
    (
        "next-cluster-version-compatible",
        NoEffect(Bool, "leave it out: `pintle downgrade` needs no option"),
    ),
    (
        "experimental-enable-v2v3",
        NoEffect(
            OneOf(&[""]),
            "leave it out: keys of the v2 API are stored apart from those of the v3 API",
        ),
    ),
    ("proxy", NoEffect(OneOf(&["off"]), NO_PROXY)),
    ("proxy-failure-wait", NoEffect(Text, NO_PROXY)),
    ("proxy-refresh-interval", NoEffect(Text, NO_PROXY)),
    ("proxy-dial-timeout", NoEffect(Text, NO_PROXY)),
    ("proxy-write-timeout", NoEffect(Text, NO_PROXY)),
    ("proxy-read-timeout", NoEffect(Text, NO_PROXY)),
    ("experimental-initial-corrupt-check", FeatureGate("InitialCorruptCheck")),
    ("experimental-compact-hash-check-enabled", FeatureGate("CompactHashCheck")),
    ("experimental-enable-lease-checkpoint", FeatureGate("LeaseCheckpoint")),
    ("experimental-enable-lease-checkpoint-persist", FeatureGate("LeaseCheckpointPersist")),
    ("experimental-stop-grpc-service-on-defrag", FeatureGate("StopGRPCServiceOnDefrag")),
    ("experimental-txn-mode-write-with-shared-buffer", FeatureGate("TxnModeWriteWithSharedBuffer")),
    ("experimental-backend-bbolt-freelist-type", Renamed("backend-bbolt-freelist-type")),
    (
        "experimental-bootstrap-defrag-threshold-megabytes",
        Renamed("bootstrap-defrag-threshold-megabytes"),
    ),
    ("experimental-compact-hash-check-time", Renamed("compact-hash-check-time")),
    ("experimental-compaction-batch-limit", Renamed("compaction-batch-limit")),
    ("experimental-compaction-sleep-interval", Renamed("compaction-sleep-interval")),
    ("experimental-corrupt-check-time", Renamed("corrupt-check-time")),
    ("experimental-distributed-tracing-address", Renamed("distributed-tracing-address")),
    ("experimental-distributed-tracing-instance-id", Renamed("distributed-tracing-instance-id")),
    (
        "experimental-distributed-tracing-sampling-rate",
        Renamed("distributed-tracing-sampling-rate"),
    ),
    ("experimental-distributed-tracing-service-name", Renamed("distributed-tracing-service-name")),
    ("experimental-downgrade-check-time", Renamed("downgrade-check-time")),
    ("experimental-enable-distributed-tracing", Renamed("enable-distributed-tracing")),
    ("experimental-memory-mlock", Renamed("memory-mlock")),
    (
        "experimental-peer-skip-client-san-verification",
        Renamed("peer-skip-client-san-verification"),
    ),
    ("experimental-snapshot-catchup-entries", Renamed("snapshot-catchup-entries")),
    ("experimental-warning-apply-duration", Renamed("warning-apply-duration")),
    ("experimental-warning-unary-request-duration", Renamed("warning-unary-request-duration")),
    ("experimental-watch-progress-notify-interval", Renamed("watch-progress-notify-interval")),
    // The key in a config file of etcd 3.5 and 3.6.
    ("experimental-snapshot-catch-up-entries", Renamed("snapshot-catchup-entries")),
];
