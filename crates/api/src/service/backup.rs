//! `pintlepb.Backup`: a backup on request. The server uploads it.

use std::sync::Arc;

use bytes::Bytes;
use proto::pintlepb::{BackupNowRequest, BackupNowResponse, BackupPoint};

use super::{Services, decode, encode};
use crate::error;
use crate::rpc::{BoxFuture, Caller};
use crate::status::{Code, Status};

/// Uploads a backup with a name, which may be empty. Dropping the future cancels that.
pub type BackupHandler =
    Box<dyn Fn(String) -> BoxFuture<Result<Vec<BackupPoint>, Status>> + Send + Sync>;

/// Returns when all targets have the current state.
pub(super) async fn now(
    services: Arc<Services>,
    _: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let BackupNowRequest { name } = decode(request)?;
    let upload = services.backup_handler.get().ok_or_else(|| {
        Status::new(Code::FailedPrecondition, "this member has no --backup-url".to_owned())
    })?;
    let mut stop = services.stop.subscribe();
    let points = tokio::select! {
        points = upload(name) => points?,
        _ = stop.wait_for(|stop| *stop) => return Err(error::STOPPED),
    };
    Ok(encode(&BackupNowResponse { header: Some(services.node.header()), points }))
}
