//! `etcdserverpb.Maintenance`: alarms, status, hashes, defragmentation and snapshots.

use std::sync::Arc;

use bytes::Bytes;
use pintle_goformat::{GoDuration, human_bytes};
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{
    AlarmRequest, DefragmentRequest, DefragmentResponse, DowngradeRequest, DowngradeResponse,
    HashKvRequest, HashKvResponse, HashRequest, HashResponse, InternalRaftRequest,
    MoveLeaderRequest, MoveLeaderResponse, StatusRequest,
};
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::{Services, decode, decode_received, encode, health, kv};
use crate::encode::Encoder;
use crate::rpc::{self, Caller, Replies, Requests};
use crate::status::Status;

/// Size of a snapshot chunk, as in etcd.
const SNAPSHOT_CHUNK_BYTES: usize = 32 * 1024;
/// The number of bytes of a snapshot that are read at a time, on a blocking thread.
const SNAPSHOT_READ_BYTES: usize = 1 << 20;

pub(super) async fn alarm(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: AlarmRequest = decode(request)?;
    match request.action == AlarmAction::Get as i32 {
        true => services.authorizer.require_user(&caller).await?,
        false => services.authorizer.require_admin(&caller).await?,
    }
    let proposal = InternalRaftRequest { alarm: Some(request), ..Default::default() };
    kv::propose(&services, &caller, proposal).await
}

pub(super) async fn status(
    services: Arc<Services>,
    _caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let StatusRequest {} = decode(request)?;
    Ok(encode(&services.node.status().response()))
}

pub(super) async fn defragment(
    services: Arc<Services>,
    _caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let DefragmentRequest {} = decode(request)?;
    // The work goes on if the client gives up. In a task of its own, its end is still reported.
    let task = tokio::spawn(async move { defragment_and_log(&services).await });
    task.await.unwrap_or(Err(pintle_node::Error::Stopped))?;
    Ok(encode(&DefragmentResponse::default()))
}

async fn defragment_and_log(services: &Services) -> Result<(), pintle_node::Error> {
    tracing::info!("starting defragment");
    let serving = health::begin_defragmentation(services);
    let outcome = services.node.maintenance().defragment().await;
    drop(serving);
    match &outcome {
        Ok(()) => tracing::info!("finished defragment"),
        Err(failure) => tracing::warn!(error = failure.to_string(), "failed to defragment"),
    }
    outcome
}

pub(super) async fn downgrade(
    services: Arc<Services>,
    _caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: DowngradeRequest = decode(request)?;
    let version = services.node.versions().downgrade(&request).await?;
    Ok(encode(&DowngradeResponse { header: Some(services.node.header()), version }))
}

pub(super) async fn hash(
    services: Arc<Services>,
    _caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let HashRequest {} = decode(request)?;
    let hash = services.node.maintenance().hash().await?;
    Ok(encode(&HashResponse { header: Some(services.node.header()), hash }))
}

pub(super) async fn hash_kv(
    services: Arc<Services>,
    _caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: HashKvRequest = decode(request)?;
    let before = services.node.header().revision;
    let hashed = services.node.maintenance().hash_kv(request.revision).await?;
    let mut header = services.node.header();
    if request.revision == 0 && hashed.revision >= before {
        // Clients that do not know `hash_revision` read it from the header. A hash that was stored
        // at a compaction may be older than the previous response, and the revision must not go
        // back.
        header.revision = hashed.revision;
    }
    Ok(encode(&HashKvResponse {
        header: Some(header),
        hash: hashed.hash,
        compact_revision: hashed.compact_revision,
        hash_revision: hashed.revision,
    }))
}

pub(super) async fn move_leader(
    services: Arc<Services>,
    _caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: MoveLeaderRequest = decode(request)?;
    services.node.membership().move_leader(request.target_id).await?;
    Ok(encode(&MoveLeaderResponse::default()))
}

/// Sends a copy of the database in chunks, followed by its SHA-256 in a message of its own.
pub(super) async fn snapshot(
    services: Arc<Services>,
    _caller: Caller,
    mut requests: Box<dyn Requests>,
    mut replies: Box<dyn Replies>,
) -> Result<(), Status> {
    if let Some(request) = rpc::next(&mut *requests).await {
        let _: pintle_proto::etcdserverpb::SnapshotRequest = decode_received(request?)?;
    }
    let image = services.node.maintenance().db_snapshot().await?;
    let version = services.node.status().storage_version();
    let total = image.len();
    let size = human_bytes(total);
    tracing::info!(
        "total-bytes" = total,
        size,
        "storage-version" = version,
        "sending database snapshot to client"
    );
    let started = Instant::now();
    let mut digest = Sha256::new();
    let mut sent = 0;
    while sent < total {
        let part = image.read(sent, SNAPSHOT_READ_BYTES).await?;
        for blob in part.chunks(SNAPSHOT_CHUNK_BYTES) {
            digest.update(blob);
            sent += blob.len() as u64;
            rpc::send(&mut *replies, encode_chunk(total - sent, blob, &version)).await?;
        }
    }
    let digest = digest.finalize();
    tracing::info!(
        "total-bytes" = total,
        "checksum-size" = digest.len(),
        "sending database sha256 checksum to client"
    );
    rpc::send(&mut *replies, encode_chunk(0, &digest, &version)).await?;
    tracing::info!(
        "total-bytes" = total,
        size,
        took = %GoDuration::from_std(started.elapsed()),
        "storage-version" = version,
        "successfully sent database snapshot to client"
    );
    Ok(())
}

/// Encodes a `SnapshotResponse`.
fn encode_chunk(remaining: u64, blob: &[u8], version: &str) -> Bytes {
    let mut encoder = Encoder::with_capacity(blob.len() + 64);
    encoder.uint64(2, remaining).bytes(3, blob).string(4, version);
    encoder.finish()
}
