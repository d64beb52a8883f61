//! `pintlepb.Backup`: a backup on request, and the content of a target. The server does the work.

use std::sync::Arc;

use bytes::Bytes;
use proto::pintlepb::{
    BackupListRequest, BackupListResponse, BackupNowRequest, BackupNowResponse, BackupPoint,
};

use super::{Services, decode, encode};
use crate::error;
use crate::rpc::{BoxFuture, Caller};
use crate::status::{Code, Status};

/// Uploads a backup with a name, which may be empty. Dropping the future cancels that.
pub type BackupHandler =
    Box<dyn Fn(String) -> BoxFuture<Result<Vec<BackupPoint>, Status>> + Send + Sync>;

/// Lists the target with a URL.
pub type BackupListHandler =
    Box<dyn Fn(String) -> BoxFuture<Result<BackupListResponse, Status>> + Send + Sync>;

/// Returns when all targets have the current state.
pub(super) async fn now(
    services: Arc<Services>,
    _: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let BackupNowRequest { name } = decode(request)?;
    let (upload, _) = handlers(&services)?;
    let points = unless_stopped(&services, upload(name)).await?;
    Ok(encode(&BackupNowResponse { header: Some(services.node.header()), points }))
}

/// Returns the points that can be restored from a target.
pub(super) async fn list(
    services: Arc<Services>,
    _: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let BackupListRequest { target } = decode(request)?;
    let (_, list) = handlers(&services)?;
    let reply = unless_stopped(&services, list(target)).await?;
    Ok(encode(&BackupListResponse { header: Some(services.node.header()), ..reply }))
}

fn handlers(services: &Services) -> Result<&(BackupHandler, BackupListHandler), Status> {
    services.backup_handlers.get().ok_or_else(|| {
        Status::new(Code::FailedPrecondition, "this member has no --backup-url".to_owned())
    })
}

async fn unless_stopped<T>(
    services: &Services,
    work: BoxFuture<Result<T, Status>>,
) -> Result<T, Status> {
    let mut stop = services.stop.subscribe();
    tokio::select! {
        result = work => result,
        _ = stop.wait_for(|stop| *stop) => Err(error::STOPPED),
    }
}
