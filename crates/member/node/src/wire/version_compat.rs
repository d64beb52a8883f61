//! Compatibility of log entries with members that run an older etcd.
//!
//! A member of etcd stops when it has to apply an unknown type of request. It ignores unknown
//! fields, and then has other data than the members that know them. So the cluster version decides
//! which requests may be proposed, and in which format.

use std::ops::ControlFlow;

use bytes::Bytes;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{AlarmType, InternalRaftRequest, RequestOp, TxnRequest, compare};
use pintle_state::{Version, may_have_members_older_than};

use crate::Error;

/// First version that publishes members and sets the cluster version with v3 requests; older ones
/// use v2 requests. It is also the first one that hashes passwords before they are proposed; before
/// it, each member hashes them when it applies the request.
const V3_MEMBERSHIP_REQUESTS: Version = Version::new(3, 5);
/// First version whose releases all have `AuthStatus`; 3.4.23 stops at it.
const AUTH_STATUS: Version = Version::new(3, 5);
/// First version with learners, lease checkpoints and users without a password.
const LEARNER_SUPPORT: Version = Version::new(3, 4);
/// First version with nested transactions, and with comparisons of ranges and leases.
const NESTED_TXNS: Version = Version::new(3, 3);
/// First version that tolerates the activation of an alarm of any type.
const UNKNOWN_ALARMS: Version = Version::new(3, 6);
/// First version that still checks permissions while an alarm is active.
const AUTH_DURING_ALARMS: Version = Version::new(3, 6);
/// First version that checks a request on all members as on the one whose client waits.
const CHECKS_ON_ALL_MEMBERS: Version = Version::new(3, 7);

/// An auth revision that is never outdated. Before 3.4.27 and 3.5.10, etcd skips the revoke of a
/// lease by an administrator if any user or role has changed since the revision in its header.
pub(crate) const ANY_AUTH_REVISION: u64 = u64::MAX;

/// Oldest version of members that pintle can share a cluster with. Older ones cannot read a db file
/// without a stored free list, which pintle would send them as a snapshot.
pub(crate) const MIN_MEMBER_VERSION: Version = Version { patch: 10, ..Version::new(3, 2) };

/// Returns an error if a member is too old to share a cluster with this one.
pub(crate) fn check_member_version(version: Version) -> Result<(), Error> {
    if version < MIN_MEMBER_VERSION { Err(Error::MemberTooOld(version)) } else { Ok(()) }
}

/// Returns the cluster version, or `None` if it says nothing about the members. That is so in a new
/// cluster, whose version is unset or 3.0 until all members have answered.
pub(crate) fn known_cluster_version(cluster_version: Option<Version>) -> Option<Version> {
    cluster_version.map(Version::to_minor).filter(|version| *version > Version::new(3, 0))
}

/// Returns whether log entries must contain passwords beside their hashes.
pub(crate) fn logs_plain_passwords(cluster_version: Option<Version>) -> bool {
    may_have_members_older_than(cluster_version, V3_MEMBERSHIP_REQUESTS)
}

/// Returns whether a member may execute a request that the others reject.
pub(crate) fn skips_checks(cluster_version: Option<Version>) -> bool {
    may_have_members_older_than(cluster_version, CHECKS_ON_ALL_MEMBERS)
}

/// Returns whether a member may check no permission while an alarm is active.
pub(crate) fn skips_auth_during_alarms(cluster_version: Option<Version>) -> bool {
    may_have_members_older_than(cluster_version, AUTH_DURING_ALARMS)
}

/// Returns whether all members know transactions in transactions.
pub(crate) fn knows_nested_txns(cluster_version: Option<Version>) -> bool {
    !may_have_members_older_than(cluster_version, NESTED_TXNS)
}

/// Encodes a request in the format of the cluster version. Returns an error if that does not
/// support the request.
pub(crate) fn encode(
    request: &InternalRaftRequest,
    cluster_version: impl FnOnce() -> Option<Version>,
) -> Result<Bytes, Error> {
    if let Some(v2) = &request.v2 {
        return Ok(v2.encode_to_vec().into());
    }
    let oldest = match &request.cluster_version_set {
        // All members run the version that is set, or a newer one.
        Some(set) => set.ver.parse().ok(),
        // All versions know puts. This saves most requests the lookup.
        None if request.put.is_some() => None,
        None => cluster_version(),
    };
    let oldest = known_cluster_version(oldest);
    if let Some(oldest) = oldest.filter(|oldest| *oldest < UNKNOWN_ALARMS) {
        check_supported(request, oldest)?;
    }
    let needs_v2_form = oldest.is_some_and(|oldest| oldest < V3_MEMBERSHIP_REQUESTS);
    let v2 = if needs_v2_form { pintle_state::to_v2_request(request) } else { None };
    let encoded = v2.map_or_else(|| request.encode_to_vec(), |request| request.encode_to_vec());
    Ok(encoded.into())
}

/// Returns whether a request is encoded as a v2 request for older members.
pub(crate) fn has_v2_form(request: &InternalRaftRequest) -> bool {
    request.cluster_member_attr_set.is_some() || request.cluster_version_set.is_some()
}

/// Returns an error if a member does not support learners.
pub(crate) fn check_learner(cluster_version: Option<Version>) -> Result<(), Error> {
    match known_cluster_version(cluster_version) {
        Some(cluster_version) if cluster_version < LEARNER_SUPPORT => {
            Err(unsupported_by_members("a learner", LEARNER_SUPPORT, cluster_version))
        }
        _ => Ok(()),
    }
}

/// Returns an error if a member does not support downgrades.
pub(crate) fn check_downgrade(cluster_version: Version) -> Result<(), Error> {
    if cluster_version < V3_MEMBERSHIP_REQUESTS {
        Err(unsupported_by_members("a downgrade", V3_MEMBERSHIP_REQUESTS, cluster_version))
    } else {
        Ok(())
    }
}

fn check_supported(request: &InternalRaftRequest, cluster_version: Version) -> Result<(), Error> {
    let no_password = request
        .auth_user_add
        .as_ref()
        .is_some_and(|add| add.options.as_ref().is_some_and(|options| options.no_password));
    // etcd 3.4 would accept the empty password afterwards.
    let only_hash =
        request.auth_user_change_password.as_ref().is_some_and(|it| it.password.is_empty());
    let unknown_alarm = request.alarm.is_some_and(|alarm| {
        alarm.action() == AlarmAction::Activate && alarm.alarm() == AlarmType::None
    });
    let new = [
        (unknown_alarm, "an alarm other than NOSPACE and CORRUPT", UNKNOWN_ALARMS),
        (only_hash, "a change to an empty or hashed password", V3_MEMBERSHIP_REQUESTS),
        (request.downgrade_info_set.is_some(), "a downgrade", V3_MEMBERSHIP_REQUESTS),
        (request.lease_checkpoint.is_some(), "a checkpoint of leases", LEARNER_SUPPORT),
        (request.auth_status.is_some(), "the status of auth", AUTH_STATUS),
        (no_password, "a user without a password", LEARNER_SUPPORT),
        (
            request.txn.as_ref().is_some_and(needs_nested_txns),
            "a transaction in a transaction, or a comparison of a range or a lease,",
            NESTED_TXNS,
        ),
    ];
    let unsupported =
        new.into_iter().find(|(is_there, _, since)| *is_there && cluster_version < *since);
    unsupported.map_or(Ok(()), |(_, what, since)| {
        Err(unsupported_by_members(what, since, cluster_version))
    })
}

fn unsupported_by_members(what: &'static str, since: Version, cluster_version: Version) -> Error {
    Error::OlderMembers { what, since, agreed: cluster_version }
}

fn needs_nested_txns(txn: &TxnRequest) -> bool {
    let is_txn = |op: &RequestOp| matches!(op.request, Some(Op::RequestTxn(_)));
    let of_lease = compare::CompareTarget::Lease as i32;
    txn.compare.iter().any(|it| it.target == of_lease || !it.range_end.is_empty())
        || txn.success.iter().chain(&txn.failure).any(is_txn)
}

/// Returns whether a transaction may delete a key and put it afterwards. A compaction at its
/// revision then removes the new value from the db file of etcd, which stops at the next read of
/// the key (etcd#22376). A put with `ignore_value` or `ignore_lease` stops it at once.
///
/// Only deletes from a key on are considered: etcd's check for duplicate keys, which pintle shares,
/// refuses the others.
pub(crate) fn puts_a_deleted_key(txn: &TxnRequest) -> bool {
    follow_deletes(txn, None).is_break()
}

/// Returns the key from which on all keys may be deleted after a transaction, given that before it.
/// Breaks at a put of such a key.
fn follow_deletes<'a>(
    txn: &'a TxnRequest,
    before: Option<&'a Bytes>,
) -> ControlFlow<(), Option<&'a Bytes>> {
    let lower = |one: Option<&'a Bytes>, other| one.into_iter().chain(other).min();
    let mut after = before;
    for branch in [&txn.success, &txn.failure] {
        let mut deleted_from = before;
        for op in branch {
            match &op.request {
                Some(Op::RequestPut(put)) if deleted_from.is_some_and(|from| *from <= put.key) => {
                    return ControlFlow::Break(());
                }
                Some(Op::RequestDeleteRange(delete)) if delete.range_end[..] == [0] => {
                    deleted_from = lower(deleted_from, Some(&delete.key));
                }
                Some(Op::RequestTxn(nested)) => {
                    deleted_from = pintle_proto::descend(|| follow_deletes(nested, deleted_from))?;
                }
                _ => {}
            }
        }
        after = lower(after, deleted_from);
    }
    ControlFlow::Continue(after)
}

/// Formats a cluster version as logs and responses show it, like `3.7`.
pub(crate) fn major_minor(version: Version) -> String {
    format!("{}.{}", version.major, version.minor)
}

#[cfg(test)]
mod tests {
    use pintle_proto::etcdserverpb::{
        AuthStatusRequest, Compare, DeleteRangeRequest, LeaseCheckpointRequest, PutRequest,
        RequestHeader,
    };
    use pintle_proto::membershippb::{
        Attributes, ClusterMemberAttrSetRequest, ClusterVersionSetRequest, DowngradeInfoSetRequest,
    };
    use pintle_state::EntryRequest;

    use super::*;

    fn at(minor: u64) -> Option<Version> {
        Some(Version::new(3, minor))
    }

    fn with_header(request: InternalRaftRequest) -> InternalRaftRequest {
        let header = Some(RequestHeader { id: 42, ..RequestHeader::default() });
        InternalRaftRequest { header, ..request }
    }

    fn member_attributes_request() -> InternalRaftRequest {
        let attributes = Attributes {
            name: "m1".to_owned(),
            client_urls: vec!["http://127.0.0.1:2379".to_owned()],
        };
        with_header(InternalRaftRequest {
            cluster_member_attr_set: Some(Box::new(ClusterMemberAttrSetRequest {
                member_id: 0x61,
                member_attributes: Some(attributes),
            })),
            ..Default::default()
        })
    }

    fn cluster_version_request(text: &str) -> InternalRaftRequest {
        let set = ClusterVersionSetRequest { ver: text.to_owned() };
        with_header(InternalRaftRequest {
            cluster_version_set: Some(Box::new(set)),
            ..Default::default()
        })
    }

    /// Returns whether a request is encoded as a v2 request. Checks that it decodes to the same.
    fn is_v2(request: &InternalRaftRequest, cluster_version: Option<Version>) -> bool {
        let encoded =
            encode(request, || cluster_version).expect("all versions support the request");
        match EntryRequest::read(&encoded).expect("the entry is valid") {
            EntryRequest::Request(read) => assert_eq!(*read, *request),
            EntryRequest::FromV2(read) => {
                assert_eq!(*read, *request);
                return true;
            }
            other => panic!("{other:?}"),
        }
        false
    }

    #[test]
    fn members_are_published_with_v2_requests_before_3_5() {
        for minor in [2, 3, 4] {
            assert!(is_v2(&member_attributes_request(), at(minor)), "3.{minor}");
        }
        for cluster_version in [None, at(0), at(5), at(7)] {
            assert!(!is_v2(&member_attributes_request(), cluster_version), "{cluster_version:?}");
        }
    }

    #[test]
    fn the_cluster_version_is_set_with_v2_requests_before_3_5() {
        for (next, cluster_version, old) in [
            ("3.4.0", None, true),
            ("3.4.0", at(2), true),
            ("3.7.0", at(4), false),
            ("3.0.0", None, false),
            ("3.7.0", None, false),
        ] {
            assert_eq!(
                is_v2(&cluster_version_request(next), cluster_version),
                old,
                "{cluster_version:?} to {next}"
            );
        }
    }

    #[test]
    fn requests_that_older_members_do_not_support_are_refused() {
        let downgrade = InternalRaftRequest {
            downgrade_info_set: Some(Box::new(DowngradeInfoSetRequest::default())),
            ..Default::default()
        };
        let checkpoint = InternalRaftRequest {
            lease_checkpoint: Some(LeaseCheckpointRequest::default()),
            ..Default::default()
        };
        let status = InternalRaftRequest {
            auth_status: Some(Box::new(AuthStatusRequest::default())),
            ..Default::default()
        };
        let compare = Compare { range_end: "b".into(), ..Compare::default() };
        let ranges = TxnRequest { compare: vec![compare], ..TxnRequest::default() };
        let inner = RequestOp { request: Some(Op::RequestTxn(TxnRequest::default())) };
        let nested = TxnRequest { failure: vec![inner], ..TxnRequest::default() };
        let txn = |txn| InternalRaftRequest { txn: Some(txn), ..Default::default() };
        for (request, since) in
            [(downgrade, 5), (checkpoint, 4), (status, 5), (txn(ranges), 3), (txn(nested), 3)]
        {
            assert!(encode(&request, || at(since)).is_ok(), "{request:?}");
            let refused = encode(&request, || at(since - 1));
            assert!(matches!(refused, Err(Error::OlderMembers { .. })), "{request:?}");
        }
        let put = InternalRaftRequest { put: Some(PutRequest::default()), ..Default::default() };
        assert!(encode(&put, || at(2)).is_ok());
        assert!(check_learner(at(3)).is_err());
        assert!(check_learner(at(4)).is_ok());
    }

    #[test]
    fn only_a_put_after_a_delete_of_its_key_on_the_same_path_harms_etcd() {
        let op = |request| RequestOp { request: Some(request) };
        let put = |key: &'static str| {
            op(Op::RequestPut(PutRequest { key: key.into(), ..Default::default() }))
        };
        let delete_from = |key: &'static str| {
            let (key, range_end) = (key.into(), "\0".into());
            op(Op::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false }))
        };
        let txn = |success, failure| TxnRequest { compare: Vec::new(), success, failure };
        let nested = |success, failure| op(Op::RequestTxn(txn(success, failure)));
        for (ops, is_harmful) in [
            (vec![delete_from("b"), put("b")], true),
            (vec![delete_from("\0"), put("a")], true),
            (vec![delete_from("b"), delete_from("x"), put("c")], true),
            (vec![delete_from("b"), nested(vec![], vec![put("c")])], true),
            (vec![nested(vec![delete_from("b")], vec![delete_from("x")]), put("c")], true),
            (vec![nested(vec![], vec![delete_from("b")]), nested(vec![put("c")], vec![])], true),
            (vec![delete_from("b"), put("a")], false),
            (vec![put("c"), delete_from("b")], false),
            (vec![nested(vec![delete_from("b")], vec![put("c")])], false),
            (vec![nested(vec![put("c")], vec![]), delete_from("b")], false),
        ] {
            assert_eq!(puts_a_deleted_key(&txn(ops.clone(), vec![])), is_harmful, "{ops:?}");
            assert_eq!(puts_a_deleted_key(&txn(vec![put("z")], ops)), is_harmful);
        }
    }

    #[test]
    fn members_before_3_2_10_are_refused() {
        let at = |minor, patch| check_member_version(Version { patch, ..Version::new(3, minor) });
        for refused in [at(2, 9), at(1, 20)] {
            let text = refused.expect_err("the version is too old").to_string();
            assert!(text.contains("3.2.10") && text.contains("stop all members"), "{text}");
        }
        assert_eq!(at(2, 10), Ok(()));
        assert_eq!(at(3, 0), Ok(()));
    }

    #[test]
    fn the_error_names_the_required_version() {
        let text = check_learner(at(2)).expect_err("3.2 has no learners").to_string();
        assert_eq!(text, "a learner needs etcd 3.4 on all members, and the cluster is at 3.2");
    }
}
