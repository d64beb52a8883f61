//! `grpc.health.v1.Health`: the status of the member as the service with the empty name.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use pintle_proto::health::health_check_response::ServingStatus;
use pintle_proto::health::{
    HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse,
};

use super::{Services, decode, decode_received, encode};
use crate::rpc::{self, Caller, Replies, Requests};
use crate::status::{Code, Status};

pub(super) async fn check(
    services: Arc<Services>,
    _caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: HealthCheckRequest = decode(request)?;
    if !request.service.is_empty() {
        return Err(Status::new(Code::NotFound, "unknown service"));
    }
    Ok(encode(&reply(status(*services.serving.borrow()))))
}

pub(super) async fn list(
    services: Arc<Services>,
    _caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let HealthListRequest {} = decode(request)?;
    let all = reply(status(*services.serving.borrow()));
    Ok(encode(&HealthListResponse { statuses: BTreeMap::from([(String::new(), all)]) }))
}

pub(super) async fn watch(
    services: Arc<Services>,
    _caller: Caller,
    mut requests: Box<dyn Requests>,
    mut replies: Box<dyn Replies>,
) -> Result<(), Status> {
    let Some(request) = rpc::next(&mut *requests).await else { return Ok(()) };
    let request: HealthCheckRequest = decode_received(request?)?;
    if !request.service.is_empty() {
        rpc::send(&mut *replies, encode(&reply(ServingStatus::ServiceUnknown))).await?;
        // Services are never added later, so the status does not change.
        return std::future::pending().await;
    }
    let mut serving = services.serving.subscribe();
    loop {
        let now = status(*serving.borrow_and_update());
        rpc::send(&mut *replies, encode(&reply(now))).await?;
        if serving.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

fn status(serving: bool) -> ServingStatus {
    if serving { ServingStatus::Serving } else { ServingStatus::NotServing }
}

fn reply(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status as i32 }
}

/// Reports the member as serving, and logs that.
pub(super) fn announce_serving(services: &Services) {
    tracing::info!(service = "", status = "SERVING", "grpc service status changed");
    set_serving(services, true);
}

fn set_serving(services: &Services, serving: bool) {
    services.serving.send_if_modified(|now| std::mem::replace(now, serving) != serving);
}

/// A running defragmentation. With the feature gate `StopGRPCServiceOnDefrag` the member reports
/// that it does not serve until this is dropped, although it does.
pub(super) struct DefragmentationGuard<'a> {
    services: &'a Services,
}

pub(super) fn begin_defragmentation(services: &Services) -> DefragmentationGuard<'_> {
    if services.limits.stop_serving_on_defrag {
        tracing::warn!(
            service = "",
            status = "NOT_SERVING",
            reason = "defrag is active",
            "grpc service status changed"
        );
        set_serving(services, false);
    }
    DefragmentationGuard { services }
}

impl Drop for DefragmentationGuard<'_> {
    fn drop(&mut self) {
        announce_serving(self.services);
    }
}
