//! Keeps requests out of the log that an older etcd would apply differently.
//!
//! The guarantee: while the members have `--max-cluster-version`, that version of etcd can take the
//! place of any member that serves, also after a kill. It then replays the end of the log, so the
//! rules for mixed clusters hold although no etcd is running. `wire/version_compat.rs` has the
//! formats of old versions, and the requests that they do not know.
//!
//! Old versions execute requests that 3.7.1 rejects when it applies them:
//!
//! * Up to 3.6, etcd drops the outermost ranges of a transaction unless its own client waits. It
//!   then checks neither their revisions nor their permissions.
//! * Up to 3.5, etcd checks no permission at all after it has applied an alarm.
//! * Older patch releases skip some permissions in transactions, and the NOSPACE alarm in nested
//!   ones.
//!
//! So alarms and permissions are checked before the proposal. If users or roles change after that,
//! the auth revision in the request makes etcd reject it too, wherever it checks any permission.
//! A request that etcd may not check at all carries no auth revision, so that both execute it after
//! an unrelated change. They still differ if that change revokes the request's own permission.

use std::sync::Arc;
use std::time::Duration;

use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{AlarmType, InternalRaftRequest, RequestOp, TxnRequest};
use pintle_state::{AuthInfo, OpReply, Reply, RequiredPermission, Views};

use crate::driver::Driver;
use crate::wire::version_compat::{self, ANY_AUTH_REVISION};
use crate::{Error, Versions};

/// Proposes a request in a form that has the same effect in each etcd that may apply it. This is
/// one attempt, see [`Driver::propose_repeatable`].
pub(crate) async fn propose(
    driver: &Driver,
    request: &mut Arc<InternalRaftRequest>,
    begun: Duration,
) -> Result<(Reply, i64), Error> {
    if request.v2.is_some() {
        driver.context.v2_members.check_write()?;
        return driver.propose_repeatable(request, begun).await;
    }
    let is_held = driver.context.limits.max_cluster_version.is_some();
    if request.txn.as_ref().is_some_and(version_compat::puts_a_deleted_key) {
        if is_held {
            return Err(Error::TxnHarmsReturningEtcd);
        }
        if let Some(member) = Box::pin(Versions::new(driver).find_possible_etcd()).await {
            return Err(Error::TxnHarmsEtcd { member });
        }
    }
    if is_held || version_compat::skips_checks(driver.views().members.cluster_version()) {
        return Box::pin(propose_checked(driver, InternalRaftRequest::clone(request), begun)).await;
    }
    driver.propose_repeatable(request, begun).await
}

async fn propose_checked(
    driver: &Driver,
    mut request: InternalRaftRequest,
    begun: Duration,
) -> Result<(Reply, i64), Error> {
    let ignores_revision = may_ignore_auth_revision(&driver.views(), &request);
    if ignores_revision || !is_known_to_pass(&driver.views(), &request) {
        // This member may not have applied the last change of permissions or alarms yet.
        driver.read_barrier().await?;
        driver.views().check_alarms_and_permission(&request)?;
    }
    if (ignores_revision || is_revoke_of_admin(&driver.views(), &request))
        && let Some(header) = &mut request.header
    {
        header.auth_revision = ANY_AUTH_REVISION;
    }
    let can_nest = version_compat::knows_nested_txns(driver.views().members.cluster_version());
    let [in_success, in_failure] = match request.txn.as_mut().filter(|_| can_nest) {
        Some(txn) => {
            [&mut txn.success, &mut txn.failure].map(|ops| nest_ranges(ops, ignores_revision))
        }
        None => Default::default(),
    };
    let (mut reply, revision) = driver.propose_repeatable(&mut Arc::new(request), begun).await?;
    if let Reply::Txn(txn) = &mut reply {
        let positions = if txn.succeeded { in_success } else { in_failure };
        unnest_replies(&mut txn.responses, &positions);
    }
    Ok((reply, revision))
}

/// Returns whether no alarm and no permission stands in the way. A token from another member can be
/// newer than the permissions here.
fn is_known_to_pass(views: &Views, request: &InternalRaftRequest) -> bool {
    let auth_revision = request.header.as_ref().map_or(0, |header| header.auth_revision);
    auth_revision <= views.auth.revision() && views.check_alarms_and_permission(request).is_ok()
}

/// Returns whether an old etcd may execute a user's request although its auth revision is outdated.
fn may_ignore_auth_revision(views: &Views, request: &InternalRaftRequest) -> bool {
    let has_user = request.header.as_ref().is_some_and(|header| header.auth_revision != 0);
    let has_alarm = [AlarmType::Nospace, AlarmType::Corrupt].map(|it| views.alarms.is_active(it));
    let is_unchecked = has_alarm.contains(&true)
        && version_compat::skips_auth_during_alarms(views.members.cluster_version());
    has_user
        && views.auth.is_enabled()
        && (is_unchecked || request.txn.as_ref().is_some_and(has_only_nested_writes))
}

/// An outermost comparison, put or deletion makes every etcd check the auth revision.
fn has_only_nested_writes(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    txn.compare.is_empty()
        && ops.all(|op| matches!(op.request, Some(Op::RequestTxn(_) | Op::RequestRange(_))))
}

/// Returns whether an administrator revokes a lease, which only an old etcd rejects as outdated.
fn is_revoke_of_admin(views: &Views, request: &InternalRaftRequest) -> bool {
    let (Some(_), Some(header)) = (&request.lease_revoke, &request.header) else { return false };
    let user =
        AuthInfo { username: header.username.as_str().into(), revision: header.auth_revision };
    views.check_permission(&user, RequiredPermission::Admin).is_ok()
}

/// Moves each range that names a revision into a transaction of its own, where every etcd checks
/// it. A check before the proposal could be overtaken by a compaction. Without an auth revision,
/// `all` ranges must move for the sake of their permissions. Returns their positions.
fn nest_ranges(ops: &mut [RequestOp], all: bool) -> Vec<usize> {
    let mut positions = Vec::new();
    for (position, op) in ops.iter_mut().enumerate() {
        if matches!(&op.request, Some(Op::RequestRange(range)) if all || range.revision != 0) {
            let success = vec![std::mem::take(op)];
            op.request = Some(Op::RequestTxn(TxnRequest { success, ..TxnRequest::default() }));
            positions.push(position);
        }
    }
    positions
}

/// Gives the replies the form of the request before [`nest_ranges`].
fn unnest_replies(replies: &mut [OpReply], positions: &[usize]) {
    for &position in positions {
        if let Some(OpReply::Txn(nested)) = replies.get_mut(position)
            && let Some(range) = nested.responses.pop()
        {
            replies[position] = range;
        }
    }
}
