//! Compares permission checks for random users, roles, permissions and requests with a simple
//! reference implementation. It checks for each relevant key of a request whether any permission of
//! the user's roles covers it.
//!
//! To test a million decisions, run `PINTLE_ROUNDS=500 cargo test --release -p pintle-state --test
//! it auth -- --nocapture`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use pintle_env::Random;
use pintle_proto::authpb::Permission;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{self as pb, InternalRaftRequest, RequestOp, TxnRequest};
use pintle_state::{AuthInfo, LeaseId, Rejected, RequiredPermission};

use crate::helpers::Machine;

const DECISIONS_IN_ROUND: usize = 2000;
const READ: i32 = 0;
const WRITE: i32 = 1;
const BOTH: i32 = 2;

#[test]
fn random_permission_checks_match_the_reference() {
    let rounds = std::env::var("PINTLE_ROUNDS").ok().and_then(|rounds| rounds.parse().ok());
    let rounds: u64 = rounds.unwrap_or(3);
    let mut counts = DecisionCounts::default();
    for seed in 0..rounds {
        Round::new(seed).run(&mut counts);
    }
    eprintln!("{counts:?}");
    // The test is only useful if all results occur often enough.
    let least = counts.decisions / 50;
    assert!(
        counts.permitted > least && counts.denied > least && counts.old_revision > least / 10,
        "{counts:?}"
    );
    assert!(counts.without_user > 0 && counts.auth_disabled > 0, "{counts:?}");
}

/// The number of decisions by result.
#[derive(Debug, Default)]
struct DecisionCounts {
    decisions: usize,
    permitted: usize,
    denied: usize,
    old_revision: usize,
    without_user: usize,
    auth_disabled: usize,
}

/// Access (read, write or both), key and range end.
type GrantedRange = (i32, Vec<u8>, Vec<u8>);

/// Users and roles in simple maps.
#[derive(Debug, Default)]
struct ReferenceAuth {
    enabled: bool,
    revision: u64,
    users: BTreeMap<String, BTreeSet<String>>,
    roles: BTreeMap<String, Vec<GrantedRange>>,
}

type CheckResult = Result<(), Rejected>;

impl ReferenceAuth {
    fn is_root(&self, user: &str) -> bool {
        self.users.get(user).is_some_and(|roles| roles.contains("root"))
    }

    fn check_admin(&self, auth_info: &AuthInfo) -> CheckResult {
        let user: &str = &auth_info.username;
        match () {
            () if !self.enabled => Ok(()),
            () if user.is_empty() => Err(Rejected::UserEmpty),
            () if !self.users.contains_key(user) => Err(Rejected::UserNotFound),
            () if self.is_root(user) => Ok(()),
            () => Err(Rejected::PermissionDenied),
        }
    }

    fn check_range(
        &self,
        auth_info: &AuthInfo,
        wanted: i32,
        key: &[u8],
        end: &[u8],
    ) -> CheckResult {
        let user: &str = &auth_info.username;
        match () {
            () if !self.enabled => Ok(()),
            () if auth_info.revision == 0 => Err(Rejected::UserEmpty),
            () if auth_info.revision < self.revision => Err(Rejected::AuthOldRevision),
            () if self.is_root(user) || self.covers_range(user, wanted, key, end) => Ok(()),
            () => Err(Rejected::PermissionDenied),
        }
    }

    /// Between two neighbouring range boundaries all keys have the same permissions. So it is
    /// enough to check the first key of each section.
    fn covers_range(&self, user: &str, wanted: i32, key: &[u8], end: &[u8]) -> bool {
        let Some(roles) = self.users.get(user) else { return false };
        let permissions = roles.iter().filter_map(|role| self.roles.get(role)).flatten();
        let stretches: Vec<_> = permissions
            .filter(|(kind, ..)| *kind == wanted || *kind == BOTH)
            .map(|(_, key, end)| (key.clone(), end_of(key, end)))
            .collect();
        let holds = |place: &[u8]| {
            stretches.iter().any(|(from, to)| {
                from.as_slice() <= place && to.as_ref().is_none_or(|to| place < to.as_slice())
            })
        };
        let last = end_of(key, end);
        let firsts = stretches.iter().flat_map(|(from, to)| to.iter().chain([from]));
        let mut firsts = firsts.filter(|first| {
            first.as_slice() > key && last.as_ref().is_none_or(|last| *first < last)
        });
        holds(key) && firsts.all(|first| holds(first))
    }

    fn check_lease(&self, auth_info: &AuthInfo, wanted: i32, keys: &[Bytes]) -> CheckResult {
        if self.check_admin(auth_info).is_ok() {
            return Ok(());
        }
        keys.iter().try_for_each(|key| self.check_range(auth_info, wanted, key, b""))
    }
}

/// Returns the exclusive end of a range, or `None` if it has no end.
fn end_of(key: &[u8], end: &[u8]) -> Option<Vec<u8>> {
    match end {
        [] => Some([key, &[0]].concat()),
        [0] => None,
        end => Some(end.to_vec()),
    }
}

struct Round {
    seed: u64,
    random: Random,
    machine: Machine,
    reference: ReferenceAuth,
}

impl Round {
    fn new(seed: u64) -> Self {
        let mut round = Self {
            seed,
            random: Random::new(seed),
            machine: Machine::new(),
            reference: ReferenceAuth { revision: 1, ..ReferenceAuth::default() },
        };
        for id in 1..4 {
            let grant = pb::LeaseGrantRequest { ttl: 600, id };
            let grant = InternalRaftRequest { lease_grant: Some(grant), ..Default::default() };
            round.machine.outcome(&grant).expect("a new lease");
        }
        round.change(&user_add("root"));
        round.change(&grant_role("root", "root"));
        round
    }

    fn run(mut self, counts: &mut DecisionCounts) {
        for _ in 0..DECISIONS_IN_ROUND {
            match self.random.below(12) {
                0..3 => self.change_something(),
                3 => self.switch_auth(),
                _ => {}
            }
            let auth_info = self.caller();
            let (asked, expected, actual) = match self.random.chance(1, 2) {
                true => self.check_at_the_api(&auth_info),
                false => self.check_at_apply(&auth_info),
            };
            assert_eq!(
                actual, expected,
                "seed {}: {auth_info:?} requests {asked}; {:?}",
                self.seed, self.reference
            );
            counts.decisions += 1;
            match expected {
                Ok(()) if !self.reference.enabled => counts.auth_disabled += 1,
                Ok(()) => counts.permitted += 1,
                Err(Rejected::AuthOldRevision) => counts.old_revision += 1,
                Err(Rejected::UserEmpty) => counts.without_user += 1,
                Err(_) => counts.denied += 1,
            }
        }
    }

    /// Returns a random user, usually with the current auth revision.
    fn caller(&mut self) -> AuthInfo {
        let username = self.user().into();
        let now = self.reference.revision;
        let revision = match self.random.below(20) {
            0 => now - 1,
            1 => 0,
            2 => now + 1,
            _ => now,
        };
        AuthInfo { username, revision }
    }

    fn user(&mut self) -> String {
        ["root", "a", "b", "c", "b", "c", "x", ""][self.random.index(8)].to_owned()
    }

    fn role(&mut self) -> String {
        ["r", "s", "t", "root"][self.random.index(4)].to_owned()
    }

    /// Returns one of a few keys, so that permissions often overlap: `a` to `f`, or the key right
    /// after one of them.
    fn key(&mut self) -> Bytes {
        let mut key = vec![b'a' + self.random.below(6) as u8];
        if self.random.chance(1, 5) {
            key.push(0);
        }
        key.into()
    }

    fn range(&mut self) -> (Bytes, Bytes) {
        let key = self.key();
        let end = match self.random.below(10) {
            0..4 => Bytes::new(),
            4 => Bytes::from_static(&[0]),
            _ => [self.key(), self.key()].into_iter().max().unwrap_or_default(),
        };
        // Empty ranges are covered by unit tests.
        let end = if !end.is_empty() && end[0] != 0 && end <= key { Bytes::new() } else { end };
        (key, end)
    }

    fn change_something(&mut self) {
        let (user, role) = (self.user(), self.role());
        let (key, range_end) = self.range();
        let request =
            match self.random.below(14) {
                0..2 => user_add(&user),
                2 => InternalRaftRequest {
                    auth_user_delete: Some(Box::new(pb::AuthUserDeleteRequest { name: user })),
                    ..Default::default()
                },
                3..6 => grant_role(&user, &role),
                6 => InternalRaftRequest {
                    auth_user_revoke_role: Some(Box::new(pb::AuthUserRevokeRoleRequest {
                        name: user,
                        role,
                    })),
                    ..Default::default()
                },
                7..9 => InternalRaftRequest {
                    auth_role_add: Some(Box::new(pb::AuthRoleAddRequest { name: role })),
                    ..Default::default()
                },
                9 if self.random.chance(1, 3) => InternalRaftRequest {
                    auth_role_delete: Some(Box::new(pb::AuthRoleDeleteRequest { role })),
                    ..Default::default()
                },
                10 => InternalRaftRequest {
                    auth_role_revoke_permission: Some(Box::new(
                        pb::AuthRoleRevokePermissionRequest { role, key, range_end },
                    )),
                    ..Default::default()
                },
                _ => {
                    let perm_type = self.random.below(3) as i32;
                    let perm = Some(Permission { perm_type, key, range_end });
                    let grant = pb::AuthRoleGrantPermissionRequest { name: role, perm };
                    InternalRaftRequest {
                        auth_role_grant_permission: Some(Box::new(grant)),
                        ..Default::default()
                    }
                }
            };
        self.change(&request);
    }

    fn switch_auth(&mut self) {
        if self.random.chance(1, 10) {
            self.change(&InternalRaftRequest {
                auth_disable: Some(Box::default()),
                ..Default::default()
            });
            return;
        }
        // `root` may have been deleted while auth was disabled.
        self.change(&user_add("root"));
        self.change(&grant_role("root", "root"));
        self.change(&InternalRaftRequest {
            auth_enable: Some(Box::default()),
            ..Default::default()
        });
    }

    /// Makes a change as `root`, and repeats it in the reference if it was accepted.
    fn change(&mut self, request: &InternalRaftRequest) {
        let header = pb::RequestHeader {
            id: 1,
            username: "root".into(),
            auth_revision: self.reference.revision,
        };
        let request = InternalRaftRequest { header: Some(header), ..request.clone() };
        let done = self.machine.outcome(&request).is_ok();
        if done {
            self.reference.change(&request);
        }
        let auth = &self.machine.state.views().auth;
        assert_eq!(auth.is_enabled(), self.reference.enabled, "{request:?}");
        assert_eq!(auth.revision(), self.reference.revision, "{request:?}");
    }

    fn keys_of(&self, id: i64) -> Vec<Bytes> {
        self.machine.state.views().leases.keys(LeaseId(id)).unwrap_or_default()
    }

    fn check_at_the_api(&mut self, auth_info: &AuthInfo) -> (String, CheckResult, CheckResult) {
        let (key, range_end) = self.range();
        let id = self.random.below(5) as i64;
        let txn = self.txn(2);
        let reference = &self.reference;
        let (need, expected) = match self.random.below(8) {
            0 => (RequiredPermission::Admin, reference.check_admin(auth_info)),
            1..4 => {
                let read = RequiredPermission::Read { key: &key, range_end: &range_end };
                (read, reference.check_range(auth_info, READ, &key, &range_end))
            }
            4 => (RequiredPermission::Txn(&txn), self.expect_txn(auth_info, &txn)),
            5 => {
                let keys = self.keys_of(id);
                (
                    RequiredPermission::ReadLeaseKeys(LeaseId(id)),
                    reference.check_lease(auth_info, READ, &keys),
                )
            }
            6 => {
                let keys = self.keys_of(id);
                (
                    RequiredPermission::WriteLeaseKeys(LeaseId(id)),
                    reference.check_lease(auth_info, WRITE, &keys),
                )
            }
            _ => {
                let keys: Vec<_> = (1..5).flat_map(|id| self.keys_of(id)).collect();
                (
                    RequiredPermission::ReadAllLeaseKeys,
                    reference.check_lease(auth_info, READ, &keys),
                )
            }
        };
        (
            format!("{need:?}"),
            expected,
            self.machine.state.views().check_permission(auth_info, need),
        )
    }

    fn check_at_apply(&mut self, auth_info: &AuthInfo) -> (String, CheckResult, CheckResult) {
        let txn = self.txn(2);
        let header = pb::RequestHeader {
            id: 1,
            username: auth_info.username.to_string(),
            auth_revision: auth_info.revision,
        };
        let mut request = InternalRaftRequest { header: Some(header), ..Default::default() };
        let expected = match self.random.below(6) {
            0 => {
                let id = self.random.below(5) as i64;
                request.lease_revoke = Some(pb::LeaseRevokeRequest { id });
                self.reference.check_lease(auth_info, WRITE, &self.keys_of(id))
            }
            1 => {
                let expected = self.expect_txn(auth_info, &txn);
                request.txn = Some(txn);
                expected
            }
            _ => {
                let op = self.op(0);
                let expected = self.expect_op(auth_info, &op);
                match op {
                    Request::RequestRange(range) => request.range = Some(Box::new(range)),
                    Request::RequestPut(put) => request.put = Some(put),
                    Request::RequestDeleteRange(delete) => request.delete_range = Some(delete),
                    Request::RequestTxn(txn) => request.txn = Some(txn),
                }
                expected
            }
        };
        let outcome = self.machine.outcome(&request).map(drop);
        // A permitted request may be rejected for other reasons.
        let actual = match outcome {
            Err(Rejected::LeaseNotFound | Rejected::KeyNotFound) => Ok(()),
            outcome => outcome,
        };
        let asked = format!("{request:?}");
        if request.lease_revoke.is_some() && actual.is_ok() {
            self.grant_leases_again();
        }
        (asked, expected, actual)
    }

    /// Grants revoked leases again, without keys.
    fn grant_leases_again(&mut self) {
        for id in 1..4 {
            let grant = pb::LeaseGrantRequest { ttl: 600, id };
            let grant = InternalRaftRequest { lease_grant: Some(grant), ..Default::default() };
            drop(self.machine.outcome(&grant));
        }
    }

    fn op(&mut self, depth: usize) -> Request {
        let (key, range_end) = self.range();
        let prev_kv = self.random.chance(1, 4);
        match self.random.below(if depth > 0 { 7 } else { 6 }) {
            0..2 => {
                Request::RequestRange(pb::RangeRequest { key, range_end, ..Default::default() })
            }
            2..5 => {
                let lease = self.random.below(12) as i64;
                let lease = if lease < 4 { lease } else { 0 };
                Request::RequestPut(pb::PutRequest { key, lease, prev_kv, ..Default::default() })
            }
            5 => Request::RequestDeleteRange(pb::DeleteRangeRequest { key, range_end, prev_kv }),
            _ => Request::RequestTxn(self.txn(depth - 1)),
        }
    }

    /// Returns a small txn, so that it is often permitted.
    fn txn(&mut self, depth: usize) -> TxnRequest {
        let mut compare = Vec::new();
        if self.random.chance(1, 2) {
            let (key, range_end) = self.range();
            compare.push(pb::Compare { key, range_end, ..Default::default() });
        }
        let mut ops = || {
            let count = self.random.below(2);
            (0..count).map(|_| RequestOp { request: Some(self.op(depth)) }).collect()
        };
        let (success, failure) = (ops(), ops());
        TxnRequest { compare, success, failure }
    }

    fn expect_txn(&self, auth_info: &AuthInfo, txn: &TxnRequest) -> CheckResult {
        for compare in &txn.compare {
            self.reference.check_range(auth_info, READ, &compare.key, &compare.range_end)?;
        }
        for op in txn.success.iter().chain(&txn.failure) {
            self.expect_op(auth_info, op.request.as_ref().expect("a request"))?;
        }
        Ok(())
    }

    fn expect_op(&self, auth_info: &AuthInfo, op: &Request) -> CheckResult {
        let check_range = |wanted, key: &Bytes, end: &Bytes| {
            self.reference.check_range(auth_info, wanted, key, end)
        };
        match op {
            Request::RequestRange(range) => check_range(READ, &range.key, &range.range_end),
            Request::RequestPut(put) => {
                let single = Bytes::new();
                check_range(WRITE, &put.key, &single)?;
                self.reference.check_lease(auth_info, WRITE, &self.keys_of(put.lease))?;
                if put.prev_kv { check_range(READ, &put.key, &single) } else { Ok(()) }
            }
            Request::RequestDeleteRange(delete) => {
                check_range(WRITE, &delete.key, &delete.range_end)?;
                if delete.prev_kv {
                    check_range(READ, &delete.key, &delete.range_end)
                } else {
                    Ok(())
                }
            }
            Request::RequestTxn(txn) => self.expect_txn(auth_info, txn),
        }
    }
}

impl ReferenceAuth {
    fn change(&mut self, request: &InternalRaftRequest) {
        let before = (self.enabled, self.users.clone());
        if request.auth_enable.is_some() {
            self.enabled = true;
            return;
        } else if request.auth_disable.is_some() {
            self.enabled = false;
        } else if let Some(add) = &request.auth_user_add {
            self.users.insert(add.name.clone(), BTreeSet::new());
        } else if let Some(delete) = &request.auth_user_delete {
            self.users.remove(&delete.name);
        } else if let Some(grant) = &request.auth_user_grant_role {
            self.users.entry(grant.user.clone()).or_default().insert(grant.role.clone());
        } else if let Some(revoke) = &request.auth_user_revoke_role {
            self.users.entry(revoke.name.clone()).or_default().remove(&revoke.role);
        } else if let Some(add) = &request.auth_role_add {
            self.roles.insert(add.name.clone(), Vec::new());
        } else if let Some(delete) = &request.auth_role_delete {
            self.roles.remove(&delete.role);
            self.users.values_mut().for_each(|roles| roles.retain(|role| *role != delete.role));
        } else if let Some(grant) = &request.auth_role_grant_permission {
            self.grant(grant);
        } else if let Some(revoke) = &request.auth_role_revoke_permission {
            let permissions = self.roles.entry(revoke.role.clone()).or_default();
            permissions.retain(|(_, key, end)| *key != revoke.key || *end != revoke.range_end);
        }
        // A request without an effect does not increment the revision.
        let is_grant = request.auth_user_grant_role.is_some();
        let is_switch = request.auth_disable.is_some();
        let same = (self.enabled, self.users.clone()) == before;
        if !(same && (is_grant || is_switch)) {
            self.revision += 1;
        }
    }

    /// As in etcd, only the first permission with this start key is updated.
    fn grant(&mut self, grant: &pb::AuthRoleGrantPermissionRequest) {
        let permission = grant.perm.as_ref().expect("a permission");
        let permissions = self.roles.entry(grant.name.clone()).or_default();
        let first = permissions.iter_mut().find(|(_, key, _)| *key == permission.key);
        match first {
            Some((kind, _, end)) if *end == permission.range_end => *kind = permission.perm_type,
            _ => {
                let (key, end) = (permission.key.to_vec(), permission.range_end.to_vec());
                permissions.push((permission.perm_type, key, end));
                permissions.sort_by(|one, other| one.1.cmp(&other.1));
            }
        }
    }
}

fn user_add(name: &str) -> InternalRaftRequest {
    let add = pb::AuthUserAddRequest { name: name.to_owned(), ..Default::default() };
    InternalRaftRequest { auth_user_add: Some(Box::new(add)), ..Default::default() }
}

fn grant_role(user: &str, role: &str) -> InternalRaftRequest {
    let grant = pb::AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
    InternalRaftRequest { auth_user_grant_role: Some(Box::new(grant)), ..Default::default() }
}
