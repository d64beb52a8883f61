//! `etcdserverpb.Lease`: leases, whose keys are deleted when they expire.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use pintle_node::{AuthInfo, RequiredPermission};
use pintle_proto::etcdserverpb::{
    InternalRaftRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use pintle_state::LeaseId;

use super::{Services, decode, decode_received, encode, kv};
use crate::rpc::{self, Caller, Replies, Requests};
use crate::status::Status;
use crate::trace;

/// Limit on the renewals of one stream that are in progress. Further requests wait.
const MAX_RENEWALS_PER_STREAM: usize = 1024;

pub(super) async fn grant(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let mut request: LeaseGrantRequest = decode(request)?;
    services.node.maintenance().check_quota(pintle_state::lease_cost()).await?;
    if request.id == 0 {
        request.id = services.node.leases().next_id();
    }
    let caller = caller.with_child_span("lease_grant", || {
        vec![trace::number("id", request.id), trace::number("ttl", request.ttl)]
    });
    services.authorizer.require_user(&caller).await?;
    let proposal = InternalRaftRequest { lease_grant: Some(request), ..Default::default() };
    kv::propose(&services, &caller, proposal).await
}

pub(super) async fn revoke(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: LeaseRevokeRequest = decode(request)?;
    let caller = caller.with_child_span("lease_revoke", || vec![trace::number("id", request.id)]);
    let proposal = InternalRaftRequest { lease_revoke: Some(request), ..Default::default() };
    kv::propose(&services, &caller, proposal).await
}

/// Renews a lease for each request. Clients renew all their leases on one stream, so the renewals
/// run concurrently. The responses have the order of the requests.
pub(super) async fn keep_alive(
    services: Arc<Services>,
    caller: Caller,
    mut requests: Box<dyn Requests>,
    mut replies: Box<dyn Replies>,
) -> Result<(), Status> {
    let mut renewals = stream::poll_fn(|cx| requests.poll_next(cx))
        .map(|request| renew(&services, &caller, request))
        .buffered(MAX_RENEWALS_PER_STREAM);
    while let Some(reply) = renewals.next().await {
        rpc::send(&mut *replies, reply?).await?;
    }
    Ok(())
}

/// Renews one lease. The response for an unknown lease has the TTL 0.
async fn renew(
    services: &Services,
    caller: &Caller,
    request: Result<Bytes, Status>,
) -> Result<Bytes, Status> {
    let LeaseKeepAliveRequest { id } = decode_received(request?)?;
    // Read first, since the revision must not be newer than the state that the renewal saw.
    let header = Some(services.node.header());
    services
        .authorizer
        .permit_authenticated(caller, RequiredPermission::WriteLeaseKeys(LeaseId(id)))
        .await?;
    let span = caller.span.as_ref();
    let _span = span.map(|span| span.child("lease_renew", vec![trace::number("id", id)]));
    let ttl = services.node.leases().renew(id).await?.unwrap_or(0);
    Ok(encode(&LeaseKeepAliveResponse { header, id, ttl }))
}

pub(super) async fn time_to_live(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: LeaseTimeToLiveRequest = decode(request)?;
    let header = Some(services.node.header());
    let permitted = match request.keys {
        true => {
            let required = RequiredPermission::ReadLeaseKeys(LeaseId(request.id));
            let revision = services.node.auth().store().revision();
            let user = services.authorizer.permit(&caller, required).await?;
            // As in etcd, root's token may be older. Only a change during the call counts.
            user.map(|user| AuthInfo { revision: revision.max(user.revision), ..user })
        }
        false => None,
    };
    let lease = services.node.leases().time_to_live(request.id, request.keys).await?;
    services.authorizer.check_auth_revision(permitted)?;
    let Some(lease) = lease else {
        let expired =
            LeaseTimeToLiveResponse { header, id: request.id, ttl: -1, ..Default::default() };
        return Ok(encode(&expired));
    };
    Ok(encode(&LeaseTimeToLiveResponse {
        header,
        id: request.id,
        ttl: lease.remaining_seconds,
        granted_ttl: lease.granted_seconds,
        keys: lease.keys,
    }))
}

pub(super) async fn leases(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let LeaseLeasesRequest {} = decode(request)?;
    services.authorizer.permit(&caller, RequiredPermission::ReadAllLeaseKeys).await?;
    let leases = services.node.leases().list().into_iter().map(|id| LeaseStatus { id }).collect();
    Ok(encode(&LeaseLeasesResponse { header: Some(services.node.header()), leases }))
}
