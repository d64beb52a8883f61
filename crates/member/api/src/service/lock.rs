//! `v3lockpb.Lock`: locks that are held by the oldest key of a queue, see [`super::queued_key`].

use std::sync::Arc;

use bytes::Bytes;
use pintle_proto::etcdserverpb::TxnRequest;
use pintle_proto::txn;
use pintle_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};

use super::local_client::LocalClient;
use super::queued_key::{self, OwnKeyError, QueuedKey};
use super::{Services, decode, encode};
use crate::rpc::Caller;
use crate::status::{Code, Status};

/// Waits for the lock. The revision in the response header grows from holder to holder, so it can
/// serve as a fencing token.
pub(super) async fn lock(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let client = LocalClient::new(services, caller);
    let _counted = client.count_watch(request.len())?;
    let request: LockRequest = decode(request)?;
    let lease = client.lease_or_new(request.lease).await?;
    let prefix = queued_key::queue_prefix(&request.name);
    let key = queued_key::queue_key(&prefix, lease);
    let get_holder = || txn::range(queued_key::get_oldest(&prefix));
    let reply = client
        .txn(&TxnRequest {
            compare: vec![txn::has_create_revision(&key, 0)],
            success: vec![txn::put(key.clone(), Bytes::new(), lease), get_holder()],
            failure: vec![txn::range(queued_key::get_key(&key)), get_holder()],
        })
        .await?;
    // A repeated request with the same lease keeps the place of its key in the queue.
    let create_revision = match txn::first_kv(&reply.responses, 0) {
        Some(existing) if !reply.succeeded => existing.create_revision,
        _ => queued_key::header_revision(reply.header.as_ref()),
    };
    let holder = txn::first_kv(&reply.responses, 1);
    if holder.is_none_or(|holder| holder.create_revision == create_revision) {
        return Ok(encode(&LockResponse { header: reply.header, key }));
    }
    let queued = QueuedKey::new(client.clone(), key.clone(), create_revision);
    let waited = queued_key::wait_for_older_keys(&client, &prefix, create_revision).await;
    if let Err(status) = waited {
        queued.delete().await;
        return Err(status);
    }
    match queued_key::check_own_key(&client, &key, create_revision).await {
        Ok(header) => {
            queued.keep();
            Ok(encode(&LockResponse { header, key }))
        }
        Err(OwnKeyError::Deleted) => {
            queued.keep();
            Err(Status::new(Code::Unknown, "mutex: session is expired"))
        }
        Err(OwnKeyError::Read(status)) => {
            queued.delete().await;
            Err(status)
        }
    }
}

/// Deletes the key of a lock. As in etcd, it need not exist or belong to the caller.
pub(super) async fn unlock(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: UnlockRequest = decode(request)?;
    let reply = LocalClient::new(services, caller).delete(request.key).await?;
    Ok(encode(&UnlockResponse { header: reply.header }))
}
