//! `pintlepb.Backup`: a backup on request, the content of a target, and its claim. The server does
//! the work.

use std::sync::Arc;

use bytes::Bytes;
use pintle_proto::pintlepb::{
    BackupClaimRequest, BackupClaimResponse, BackupListRequest, BackupListResponse,
    BackupNowRequest, BackupNowResponse, BackupPoint,
};

use super::{Services, decode, encode};
use crate::rpc::{BoxFuture, Caller};
use crate::status::{Code, Status};

/// Uploads a backup with a name, which may be empty. Dropping the future cancels that.
pub type BackupHandler =
    Box<dyn Fn(String) -> BoxFuture<Result<Vec<BackupPoint>, Status>> + Send + Sync>;

/// Lists the target with a URL.
pub type BackupListHandler =
    Box<dyn Fn(String) -> BoxFuture<Result<BackupListResponse, Status>> + Send + Sync>;

/// Claims the targets. Dropping the future cancels that.
pub type BackupClaimHandler =
    Box<dyn Fn() -> BoxFuture<Result<BackupClaimResponse, Status>> + Send + Sync>;

/// The handlers of the calls about backups.
pub struct BackupHandlers {
    /// Handles `BackupNow`.
    pub upload: BackupHandler,
    /// Handles `BackupList`.
    pub list: BackupListHandler,
    /// Handles `BackupClaim`.
    pub claim: BackupClaimHandler,
}

/// Returns when all targets have the current state.
pub(super) async fn now(
    services: Arc<Services>,
    _: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let BackupNowRequest { name } = decode(request)?;
    let upload = &handlers(&services)?.upload;
    let points = services.unless_stopped(upload(name)).await?;
    Ok(encode(&BackupNowResponse { header: Some(services.node.header()), points }))
}

/// Returns the points that can be restored from a target.
pub(super) async fn list(
    services: Arc<Services>,
    _: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let BackupListRequest { target } = decode(request)?;
    let list = &handlers(&services)?.list;
    let reply = services.unless_stopped(list(target)).await?;
    Ok(encode(&BackupListResponse { header: Some(services.node.header()), ..reply }))
}

/// Returns when the cluster owns the targets to which this member uploads.
pub(super) async fn claim(
    services: Arc<Services>,
    _: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let BackupClaimRequest {} = decode(request)?;
    let reply = services.unless_stopped((handlers(&services)?.claim)()).await?;
    Ok(encode(&BackupClaimResponse { header: Some(services.node.header()), ..reply }))
}

fn handlers(services: &Services) -> Result<&BackupHandlers, Status> {
    services.backup_handlers.get().ok_or_else(|| {
        Status::new(Code::FailedPrecondition, "this member has no --backup-url".to_owned())
    })
}
