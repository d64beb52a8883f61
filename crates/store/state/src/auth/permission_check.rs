//! Permission checks of requests. They run when an entry is applied, where their result is part of
//! the replicated outcome, and in the API for reads, which have no log entry.

use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use super::permissions::Access;
use super::store::{AuthStore, Caller};
use crate::lease::LeaseTable;
use crate::{LeaseId, Rejected, Version, may_have_members_older_than};

/// The permission that a request without a log entry requires.
#[derive(Debug, Clone, Copy)]
pub enum RequiredPermission<'a> {
    /// The role `root`.
    Admin,
    /// Read permission for a range.
    Read {
        /// The first key.
        key: &'a [u8],
        /// The end of the range, encoded as in `RangeRequest`.
        range_end: &'a [u8],
    },
    /// Permission for everything that the txn may do.
    Txn(&'a TxnRequest),
    /// Read permission for all keys attached to a lease.
    ReadLeaseKeys(LeaseId),
    /// Read permission for all keys attached to any lease.
    ReadAllLeaseKeys,
    /// Write permission for all keys attached to a lease.
    WriteLeaseKeys(LeaseId),
}

/// Checks the permissions of one caller.
pub(crate) struct PermissionCheck<'a> {
    pub(crate) auth: &'a AuthStore,
    pub(crate) leases: &'a LeaseTable,
    pub(crate) caller: Caller<'a>,
    pub(crate) skipped: SkippedChecks,
}

/// Checks that members of older versions do not make. All members must skip them while the cluster
/// may have such members: if only some members rejected a request, their data would differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct SkippedChecks {
    /// Up to 3.2, the keys of a lease are not checked when it is revoked or when a put attaches a
    /// key to it.
    leases: bool,
    /// Up to 3.3, of a put in a txn only the key is checked, and nested txns are not checked.
    in_txns: bool,
}

impl SkippedChecks {
    /// Returns the checks to skip in a cluster with this cluster version.
    pub(crate) fn for_cluster_version(cluster: Option<Version>) -> Self {
        Self {
            leases: may_have_members_older_than(cluster, Version::new(3, 3)),
            in_txns: may_have_members_older_than(cluster, Version::new(3, 4)),
        }
    }
}

impl PermissionCheck<'_> {
    /// Checks that the caller has the required permission.
    pub(crate) fn check_required(&self, required: RequiredPermission<'_>) -> Result<(), Rejected> {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        let access = Access::Read;
        match required {
            RequiredPermission::Admin => self.auth.check_admin(self.caller),
            RequiredPermission::Read { key, range_end } => {
                self.auth.check_range(self.caller, access, key, range_end)
            }
            RequiredPermission::Txn(txn) => self.check_txn(txn),
            RequiredPermission::ReadLeaseKeys(id) => self.check_lease_keys(id, access),
            RequiredPermission::ReadAllLeaseKeys => {
                let mut leases = self.leases.leases();
                leases.try_for_each(|lease| self.check_lease_keys(lease.id, access))
            }
            RequiredPermission::WriteLeaseKeys(id) => self.check_lease_keys(id, Access::Write),
        }
    }

    /// Checks that the caller has the permissions for a request that is about to be applied.
    pub(crate) fn check_request(&self, request: &InternalRaftRequest) -> Result<(), Rejected> {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        if needs_admin(request) {
            return self.auth.check_admin(self.caller);
        }
        if let Some(range) = &request.range {
            self.check_range(range)
        } else if let Some(put) = &request.put {
            self.check_put(put)
        } else if let Some(delete) = &request.delete_range {
            // In txns etcd checks the read permission first, outside of them the write permission.
            // The order does not matter here, because both give the same error.
            self.check_delete_range(delete)
        } else if let Some(txn) = &request.txn {
            self.check_txn(txn)
        } else if let Some(revoke) = &request.lease_revoke {
            if self.skipped.leases {
                return Ok(());
            }
            self.check_lease_keys(LeaseId(revoke.id), Access::Write)
        } else if let Some(get) = &request.auth_user_get {
            self.check_own_or_admin(get.name == self.caller.username)
        } else if let Some(get) = &request.auth_role_get {
            self.check_own_or_admin(self.auth.user_has_role(self.caller.username, &get.role))
        } else {
            Ok(())
        }
    }

    fn check_own_or_admin(&self, own: bool) -> Result<(), Rejected> {
        self.auth.check_admin(self.caller).or_else(|denied| if own { Ok(()) } else { Err(denied) })
    }

    fn check_range(&self, range: &RangeRequest) -> Result<(), Rejected> {
        self.auth.check_range(self.caller, Access::Read, &range.key, &range.range_end)
    }

    fn check_put(&self, put: &PutRequest) -> Result<(), Rejected> {
        self.auth.check_range(self.caller, Access::Write, &put.key, &[])?;
        // The lease can delete the key. So only users who may write all keys of the lease may
        // attach keys to it, as for revoking it.
        if !self.skipped.leases {
            self.check_lease_keys(LeaseId(put.lease), Access::Write)?;
        }
        if put.prev_kv {
            self.auth.check_range(self.caller, Access::Read, &put.key, &[])?;
        }
        Ok(())
    }

    fn check_delete_range(&self, delete: &DeleteRangeRequest) -> Result<(), Rejected> {
        let (key, range_end) = (&delete.key, &delete.range_end);
        self.auth.check_range(self.caller, Access::Write, key, range_end)?;
        if delete.prev_kv {
            self.auth.check_range(self.caller, Access::Read, key, range_end)?;
        }
        Ok(())
    }

    /// Checks everything that the txn may do: all compares and all operations of both branches.
    fn check_txn(&self, txn: &TxnRequest) -> Result<(), Rejected> {
        for compare in &txn.compare {
            self.auth.check_range(self.caller, Access::Read, &compare.key, &compare.range_end)?;
        }
        txn.success.iter().chain(&txn.failure).try_for_each(|op| self.check_op(op))
    }

    fn check_op(&self, op: &RequestOp) -> Result<(), Rejected> {
        match &op.request {
            Some(Request::RequestRange(range)) => self.check_range(range),
            Some(Request::RequestPut(put)) if self.skipped.in_txns => {
                self.auth.check_range(self.caller, Access::Write, &put.key, &[])
            }
            Some(Request::RequestPut(put)) => self.check_put(put),
            Some(Request::RequestDeleteRange(delete)) => self.check_delete_range(delete),
            Some(Request::RequestTxn(txn)) if !self.skipped.in_txns => {
                pintle_proto::descend(|| self.check_txn(txn))
            }
            Some(Request::RequestTxn(_)) | None => Ok(()),
        }
    }

    fn check_lease_keys(&self, id: LeaseId, access: Access) -> Result<(), Rejected> {
        if id.is_none() || self.auth.check_admin(self.caller).is_ok() {
            return Ok(());
        }
        let mut keys = self.leases.iter_keys(id);
        keys.try_for_each(|key| self.auth.check_range(self.caller, access, key, &[]))
    }
}

fn needs_admin(request: &InternalRaftRequest) -> bool {
    request.auth_enable.is_some()
        || request.auth_disable.is_some()
        || request.auth_user_add.is_some()
        || request.auth_user_delete.is_some()
        || request.auth_user_change_password.is_some()
        || request.auth_user_grant_role.is_some()
        || request.auth_user_revoke_role.is_some()
        || request.auth_user_list.is_some()
        || request.auth_role_add.is_some()
        || request.auth_role_delete.is_some()
        || request.auth_role_grant_permission.is_some()
        || request.auth_role_revoke_permission.is_some()
        || request.auth_role_list.is_some()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use pintle_proto::authpb::Permission;
    use pintle_proto::authpb::permission::Type;
    use pintle_proto::etcdserverpb as pb;

    use super::*;
    use crate::lease::Lease;

    /// Returns a store where `u` may write `a..c` and read `b..d`, and leases 1 (with key `a`) and
    /// 2 (with keys `a` and `z`).
    fn auth_and_leases() -> (AuthStore, LeaseTable) {
        let mut auth = AuthStore::default();
        for name in ["root", "u"] {
            let add = pb::AuthUserAddRequest { name: name.into(), ..Default::default() };
            auth.user_add(&add, crate::auth::PasswordSalt([0; 16])).expect("new");
        }
        auth.user_grant_role("root", "root").expect("the root role always exists");
        auth.role_add("r").expect("new");
        auth.user_grant_role("u", "r").expect("user and role exist");
        for (kind, key, end) in [(Type::Write, "a", "c"), (Type::Read, "b", "d")] {
            let permission = Permission {
                perm_type: kind as i32,
                key: Bytes::from(key),
                range_end: Bytes::from(end),
            };
            auth.role_grant_permission("r", Some(&permission)).expect("valid");
        }
        auth.enable().expect("root exists");
        let mut leases = LeaseTable::default();
        for id in [1, 2] {
            leases.insert(Lease { id: LeaseId(id), ttl: 10, remaining_ttl: 0 });
        }
        leases.attach(b"a", LeaseId(1));
        leases.attach(b"z", LeaseId(2));
        (auth, leases)
    }

    fn check(username: &str, request: &InternalRaftRequest) -> Result<(), Rejected> {
        check_in_3_x(7, username, request)
    }

    /// Checks a request in a cluster of version `3.minor`.
    fn check_in_3_x(
        minor: u64,
        username: &str,
        request: &InternalRaftRequest,
    ) -> Result<(), Rejected> {
        let (auth, leases) = auth_and_leases();
        let caller = Caller { username, revision: auth.revision() };
        let skipped = SkippedChecks::for_cluster_version(Some(Version::new(3, minor)));
        PermissionCheck { auth: &auth, leases: &leases, caller, skipped }.check_request(request)
    }

    fn put(key: &'static str, lease: i64, prev_kv: bool) -> PutRequest {
        PutRequest { key: Bytes::from(key), lease, prev_kv, ..PutRequest::default() }
    }

    fn put_request(key: &'static str, lease: i64, prev_kv: bool) -> InternalRaftRequest {
        InternalRaftRequest { put: Some(put(key, lease, prev_kv)), ..Default::default() }
    }

    #[test]
    fn a_put_needs_write_and_with_prev_kv_also_read_permission() {
        assert_eq!(check("u", &put_request("a", 0, false)), Ok(()));
        assert_eq!(check("u", &put_request("c", 0, false)), Err(Rejected::PermissionDenied));
        assert_eq!(check("u", &put_request("a", 0, true)), Err(Rejected::PermissionDenied));
        assert_eq!(check("u", &put_request("b", 0, true)), Ok(()));
        assert_eq!(check("", &put_request("a", 0, false)), Err(Rejected::PermissionDenied));
    }

    #[test]
    fn using_a_lease_needs_write_permission_for_all_its_keys() {
        let revoke = |id| InternalRaftRequest {
            lease_revoke: Some(pb::LeaseRevokeRequest { id }),
            ..Default::default()
        };
        assert_eq!(check("u", &put_request("a", 1, false)), Ok(()));
        assert_eq!(check("u", &put_request("a", 2, false)), Err(Rejected::PermissionDenied));
        assert_eq!(check("u", &revoke(1)), Ok(()));
        assert_eq!(check("u", &revoke(2)), Err(Rejected::PermissionDenied));
        assert_eq!(check("u", &revoke(9)), Ok(()));
        assert_eq!(check("root", &revoke(2)), Ok(()));
    }

    #[test]
    fn a_txn_needs_permission_for_both_branches() {
        let nested = TxnRequest {
            failure: vec![RequestOp { request: Some(Request::RequestPut(put("z", 0, false))) }],
            ..TxnRequest::default()
        };
        let txn = |compare: &'static str, op: Request| InternalRaftRequest {
            txn: Some(TxnRequest {
                compare: vec![pb::Compare { key: Bytes::from(compare), ..Default::default() }],
                failure: vec![RequestOp { request: Some(op) }, RequestOp { request: None }],
                ..TxnRequest::default()
            }),
            ..Default::default()
        };
        assert_eq!(check("u", &txn("b", Request::RequestPut(put("a", 0, false)))), Ok(()));
        let denied = Err(Rejected::PermissionDenied);
        assert_eq!(check("u", &txn("a", Request::RequestPut(put("a", 0, false)))), denied);
        assert_eq!(check("u", &txn("b", Request::RequestTxn(nested))), denied);
    }

    #[test]
    fn skips_checks_that_members_of_older_versions_skip() {
        let revoke = InternalRaftRequest {
            lease_revoke: Some(pb::LeaseRevokeRequest { id: 2 }),
            ..Default::default()
        };
        let in_txn = |op| InternalRaftRequest {
            txn: Some(TxnRequest {
                success: vec![RequestOp { request: Some(op) }],
                ..TxnRequest::default()
            }),
            ..Default::default()
        };
        let put_in_txn = in_txn(Request::RequestPut(put("a", 2, false)));
        let read_in_txn = in_txn(Request::RequestPut(put("a", 0, true)));
        let nested = put_request("z", 0, false).put.expect("a put");
        let nested = RequestOp { request: Some(Request::RequestPut(nested)) };
        let nested = TxnRequest { success: vec![nested], ..TxnRequest::default() };
        let nested = in_txn(Request::RequestTxn(nested));
        // Each request with the first minor version that rejects it.
        for (request, since) in [
            (put_request("a", 2, false), 3),
            (revoke, 3),
            (put_in_txn, 4),
            (read_in_txn, 4),
            (nested, 4),
        ] {
            let denied = Err(Rejected::PermissionDenied);
            assert_eq!(check_in_3_x(since - 1, "u", &request), Ok(()), "{request:?}");
            assert_eq!(check_in_3_x(since, "u", &request), denied, "{request:?}");
            assert_eq!(check_in_3_x(0, "u", &request), denied, "a new cluster: {request:?}");
        }
        assert_eq!(
            check_in_3_x(2, "u", &put_request("z", 0, false)),
            Err(Rejected::PermissionDenied),
            "all versions check the key of a put"
        );
    }

    #[test]
    fn users_may_read_their_own_user_and_roles() {
        let user = |name: &str| InternalRaftRequest {
            auth_user_get: Some(Box::new(pb::AuthUserGetRequest { name: name.into() })),
            ..Default::default()
        };
        let role = |role: &str| InternalRaftRequest {
            auth_role_get: Some(Box::new(pb::AuthRoleGetRequest { role: role.into() })),
            ..Default::default()
        };
        assert_eq!(check("u", &user("u")), Ok(()));
        assert_eq!(check("u", &user("root")), Err(Rejected::PermissionDenied));
        assert_eq!(check("u", &role("r")), Ok(()));
        assert_eq!(check("u", &role("root")), Err(Rejected::PermissionDenied));
        assert_eq!(check("root", &user("u")), Ok(()));
        let list =
            InternalRaftRequest { auth_user_list: Some(Box::default()), ..Default::default() };
        assert_eq!(check("u", &list), Err(Rejected::PermissionDenied));
        assert_eq!(check("root", &list), Ok(()));
    }

    #[test]
    fn a_lease_grant_needs_no_permission_at_apply() {
        let grant = InternalRaftRequest {
            lease_grant: Some(pb::LeaseGrantRequest { ttl: 1, id: 1 }),
            ..Default::default()
        };
        assert_eq!(check("", &grant), Ok(()));
    }
}
