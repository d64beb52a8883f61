//! Metrics of requests: durations by type, and counts of operations on keys.

use std::sync::OnceLock;
use std::time::Duration;

use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, PutRequest, RequestOp, TxnRequest,
};
use pintle_state::{OpReply, TxnReply};
use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounter, Registry};

use crate::observability::metrics::{Metrics, histogram_opts, register_metric};

macro_rules! request_kinds {
    ($($variant:ident, $field:ident, $name:literal;)*) => {
        /// Type of a request, with etcd's names.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum RequestKind {
            $($variant,)*
            /// A read-only transaction, which does not go through the log.
            ReadonlyTxn,
            Unknown,
        }

        impl RequestKind {
            const ALL: &[&str] = &[$($name,)* "ReadonlyTxn", "unknown"];

            pub(crate) fn of(request: &InternalRaftRequest) -> Self {
                $(if request.$field.is_some() {
                    return Self::$variant;
                })*
                Self::Unknown
            }
        }
    };
}

request_kinds! {
    Put, put, "Put";
    Txn, txn, "Txn";
    Range, range, "Range";
    DeleteRange, delete_range, "DeleteRange";
    Compaction, compaction, "Compaction";
    LeaseGrant, lease_grant, "LeaseGrant";
    LeaseRevoke, lease_revoke, "LeaseRevoke";
    LeaseCheckpoint, lease_checkpoint, "LeaseCheckpoint";
    Alarm, alarm, "Alarm";
    Authenticate, authenticate, "Authenticate";
    AuthEnable, auth_enable, "AuthEnable";
    AuthDisable, auth_disable, "AuthDisable";
    AuthStatus, auth_status, "AuthStatus";
    AuthUserAdd, auth_user_add, "AuthUserAdd";
    AuthUserDelete, auth_user_delete, "AuthUserDelete";
    AuthUserChangePassword, auth_user_change_password, "AuthUserChangePassword";
    AuthUserGrantRole, auth_user_grant_role, "AuthUserGrantRole";
    AuthUserGet, auth_user_get, "AuthUserGet";
    AuthUserRevokeRole, auth_user_revoke_role, "AuthUserRevokeRole";
    AuthRoleAdd, auth_role_add, "AuthRoleAdd";
    AuthRoleGrantPermission, auth_role_grant_permission, "AuthRoleGrantPermission";
    AuthRoleGet, auth_role_get, "AuthRoleGet";
    AuthRoleRevokePermission, auth_role_revoke_permission, "AuthRoleRevokePermission";
    AuthRoleDelete, auth_role_delete, "AuthRoleDelete";
    AuthUserList, auth_user_list, "AuthUserList";
    AuthRoleList, auth_role_list, "AuthRoleList";
    ClusterVersionSet, cluster_version_set, "ClusterVersionSet";
    ClusterMemberAttrSet, cluster_member_attr_set, "ClusterMemberAttrSet";
    DowngradeInfoSet, downgrade_info_set, "DowngradeInfoSet";
    DowngradeVersionTest, downgrade_version_test, "DowngradeVersionTest";
}

impl RequestKind {
    pub(crate) fn name(self) -> &'static str {
        Self::ALL[self as usize]
    }
}

/// A duration metric with one histogram per request type and outcome. Indexing them avoids the
/// lookup of labels. Histograms without a value are not shown, as in etcd.
#[derive(Debug)]
struct DurationMetric {
    family: HistogramVec,
    /// Returns the values of all labels except `success`, which is the last.
    labels: fn(RequestKind) -> Vec<&'static str>,
    histograms: [[OnceLock<Histogram>; 2]; RequestKind::ALL.len()],
}

impl DurationMetric {
    fn new(
        registry: &Registry,
        opts: HistogramOpts,
        names: &[&str],
        labels: fn(RequestKind) -> Vec<&'static str>,
    ) -> Self {
        let family = register_metric(registry, HistogramVec::new(opts, names));
        Self { family, labels, histograms: std::array::from_fn(|_| Default::default()) }
    }

    fn observe(&self, kind: RequestKind, success: bool, took: Duration) {
        let histogram_cell = &self.histograms[kind as usize][usize::from(success)];
        let histogram = histogram_cell.get_or_init(|| {
            let mut labels = (self.labels)(kind);
            labels.push(if success { "true" } else { "false" });
            self.family.with_label_values(&labels)
        });
        histogram.observe(took.as_secs_f64());
    }
}

/// The durations of requests, by type and outcome.
#[derive(Debug)]
pub(crate) struct RequestDurations {
    apply: DurationMetric,
    request: DurationMetric,
    range: DurationMetric,
}

impl RequestDurations {
    pub(crate) fn new(registry: &Registry) -> Self {
        let help = "The latency distributions of v2 apply called by backend.";
        let opts = histogram_opts("etcd_server_apply_duration_seconds", help, 0.0001, 20);
        let apply = DurationMetric::new(registry, opts, &["version", "op", "success"], |kind| {
            vec!["v3", kind.name()]
        });
        let help = "Response latency distribution in seconds for each type.";
        let opts = histogram_opts("etcd_server_request_duration_seconds", help, 0.001, 14);
        let request =
            DurationMetric::new(registry, opts, &["type", "success"], |kind| vec![kind.name()]);
        let help = "The latency distributions of txn.Range";
        let opts = histogram_opts("etcd_server_range_duration_seconds", help, 0.0001, 20);
        let range = DurationMetric::new(registry, opts, &["success"], |_| Vec::new());
        Self { apply, request, range }
    }
}

impl Metrics {
    /// Records the duration of an applied entry.
    pub(crate) fn observe_apply(&self, kind: RequestKind, success: bool, took: Duration) {
        self.durations.apply.observe(kind, success, took);
    }

    /// Records the duration of a request until its response.
    pub(crate) fn observe_request(&self, kind: RequestKind, success: bool, took: Duration) {
        self.durations.request.observe(kind, success, took);
    }

    /// Records the duration of a range that did not go through the log, and counts it.
    pub(crate) fn observe_range(&self, success: bool, took: Duration) {
        self.durations.range.observe(RequestKind::Range, success, took);
        self.ranges.inc();
    }
}

/// Numbers of operations on keys. As in etcd, the reads that a put or a compare needs count, too.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyOpCounts {
    ranges: u64,
    puts: u64,
    deletes: u64,
    put_bytes: u64,
}

impl KeyOpCounts {
    /// Counts the operations of a request that was applied successfully. `lease_keys` is the number
    /// of keys of a revoked lease.
    pub(crate) fn of(
        request: &InternalRaftRequest,
        txn: Option<&TxnReply>,
        lease_keys: usize,
    ) -> Self {
        let mut counts = Self::default();
        if let Some(put) = &request.put {
            counts.put(put);
        } else if let Some(request) = &request.txn {
            if let Some(reply) = txn {
                counts.txn(request, reply);
            }
        } else if let Some(delete) = &request.delete_range {
            counts.delete(delete);
        } else if request.range.is_some() {
            counts.ranges = 1;
        } else if request.lease_revoke.is_some() {
            counts.deletes = lease_keys as u64;
        }
        counts
    }

    /// Counts the operations of a read-only transaction.
    pub(crate) fn of_reads(request: &TxnRequest, reply: &TxnReply) -> Self {
        let mut counts = Self::default();
        counts.txn(request, reply);
        counts
    }

    /// Adds the numbers to the metrics. Skips zeros, as most requests are a single put or range.
    pub(crate) fn count(self, metrics: &Metrics) {
        let Self { ranges, puts, deletes, put_bytes } = self;
        let add = |counter: &IntCounter, by: u64| {
            if by > 0 {
                counter.inc_by(by);
            }
        };
        add(&metrics.ranges, ranges);
        add(&metrics.puts, puts);
        add(&metrics.deletes, deletes);
        if puts > 0 {
            metrics.put_bytes.add(i64::try_from(put_bytes).unwrap_or(i64::MAX));
        }
        if ranges + puts + deletes > 1 {
            metrics.txns.inc();
        }
    }

    fn put(&mut self, put: &PutRequest) {
        self.puts += 1;
        self.put_bytes += (put.key.len() + put.value.len()) as u64;
        self.ranges += u64::from(put.prev_kv || put.ignore_value || put.ignore_lease);
    }

    fn delete(&mut self, delete: &DeleteRangeRequest) {
        self.deletes += 1;
        self.ranges += u64::from(delete.prev_kv);
    }

    fn txn(&mut self, request: &TxnRequest, reply: &TxnReply) {
        self.ranges += request.compare.len() as u64;
        let branch = if reply.succeeded { &request.success } else { &request.failure };
        for (RequestOp { request }, reply) in branch.iter().zip(&reply.responses) {
            match (request, reply) {
                (Some(Op::RequestPut(put)), _) => self.put(put),
                (Some(Op::RequestDeleteRange(delete)), _) => self.delete(delete),
                (Some(Op::RequestRange(_)), _) => self.ranges += 1,
                (Some(Op::RequestTxn(request)), OpReply::Txn(reply)) => {
                    pintle_proto::descend(|| self.txn(request, reply));
                }
                (Some(Op::RequestTxn(_)) | None, _) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use pintle_proto::etcdserverpb::{Compare, RangeRequest};
    use pintle_state::{PutReply, RangeReply};

    use super::*;

    #[test]
    fn kinds_have_the_names_of_their_fields() {
        let request = InternalRaftRequest {
            downgrade_version_test: Some(Box::default()),
            ..Default::default()
        };
        assert_eq!(RequestKind::of(&request).name(), "DowngradeVersionTest");
        assert_eq!(RequestKind::of(&InternalRaftRequest::default()).name(), "unknown");
        assert_eq!(RequestKind::ReadonlyTxn.name(), "ReadonlyTxn");
    }

    #[test]
    fn a_txn_counts_the_branch_it_took() {
        let put = PutRequest {
            key: Bytes::from_static(b"k"),
            value: Bytes::from_static(b"value"),
            prev_kv: true,
            ..Default::default()
        };
        let op = |request| RequestOp { request: Some(request) };
        let nested = TxnRequest { success: vec![op(Op::RequestPut(put))], ..Default::default() };
        let request = TxnRequest {
            compare: vec![Compare::default()],
            success: vec![op(Op::RequestDeleteRange(DeleteRangeRequest::default()))],
            failure: vec![
                op(Op::RequestRange(RangeRequest::default())),
                op(Op::RequestTxn(nested)),
            ],
        };
        let inner = TxnReply {
            succeeded: true,
            responses: vec![OpReply::Put(PutReply::default())],
            ..Default::default()
        };
        let responses = vec![OpReply::Range(RangeReply::default()), OpReply::Txn(inner)];
        let reply = TxnReply { succeeded: false, responses, ..Default::default() };
        let counts = KeyOpCounts::of_reads(&request, &reply);
        assert_eq!(counts, KeyOpCounts { ranges: 3, puts: 1, deletes: 0, put_bytes: 6 });
    }
}
