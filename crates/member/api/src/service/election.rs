//! `v3electionpb.Election`: the oldest key of a queue leads, see [`super::queued_key`]. The value
//! of that key is what the leader proclaims.

use std::sync::Arc;

use bytes::Bytes;
use pintle_mvcc::{EventKind, WatchContent};
use pintle_proto::Message;
use pintle_proto::etcdserverpb::{ResponseHeader, TxnRequest};
use pintle_proto::mvccpb::KeyValue;
use pintle_proto::txn;
use pintle_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};

use super::local_client::LocalClient;
use super::queued_key::{self, OwnKeyError, QueuedKey};
use super::{Services, decode, decode_received, encode};
use crate::rpc::{self, Caller, Replies, Requests};
use crate::status::{Code, Status};

fn unknown_error(text: &'static str) -> Status {
    Status::new(Code::Unknown, text)
}

fn require_leader_key(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| unknown_error("\"leader\" field must be provided"))
}

/// Waits until the caller leads.
pub(super) async fn campaign(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let client = LocalClient::new(services, caller);
    let _counted = client.count_watch(request.len())?;
    let request: CampaignRequest = decode(request)?;
    let lease = client.lease_or_new(request.lease).await?;
    let prefix = queued_key::queue_prefix(&request.name);
    let key = queued_key::queue_key(&prefix, lease);
    let reply = client
        .txn(&TxnRequest {
            compare: vec![txn::has_create_revision(&key, 0)],
            success: vec![txn::put(key.clone(), request.value.clone(), lease)],
            failure: vec![txn::range(queued_key::get_key(&key))],
        })
        .await?;
    // A repeated request with the same lease keeps the place of its key in the queue, but may bring
    // a new value.
    let existing = txn::first_kv(&reply.responses, 0).filter(|_| !reply.succeeded);
    let has_new_value = existing.is_some_and(|existing| existing.value != request.value);
    let create_revision = match existing {
        Some(existing) => existing.create_revision,
        None => queued_key::header_revision(reply.header.as_ref()),
    };
    let leader = LeaderKey { name: request.name, key: key.clone(), rev: create_revision, lease };
    let queued = QueuedKey::new(client.clone(), key, create_revision);
    if has_new_value && let Err(status) = put_value(&client, &leader, request.value).await {
        queued.delete().await;
        return Err(status);
    }
    let waited = queued_key::wait_for_older_keys(&client, &prefix, create_revision).await;
    let checked = match waited {
        Ok(()) => queued_key::check_own_key(&client, &leader.key, create_revision).await,
        // etcd disconnects its callers when it stops, which deletes their keys.
        Err(status) if status == crate::error::STOPPED => {
            queued.delete().await;
            return Err(status);
        }
        Err(status) => Err(OwnKeyError::Read(status)),
    };
    // As in etcd, the key is deleted if the caller disconnects, but not if waiting fails. Nothing
    // may be awaited after this, or a caller that has given up would lead without knowing it.
    queued.keep();
    checked.map_err(|reason| match reason {
        OwnKeyError::Deleted => unknown_error("election: session is expired"),
        OwnKeyError::Read(status) => status,
    })?;
    Ok(encode(&CampaignResponse { header: reply.header, leader: Some(leader) }))
}

/// Puts a new value for the leader's key, if that still has its create revision.
async fn put_value(
    client: &LocalClient,
    leader: &LeaderKey,
    value: Bytes,
) -> Result<Option<ResponseHeader>, Status> {
    let request = TxnRequest {
        compare: vec![txn::has_create_revision(&leader.key, leader.rev)],
        success: vec![txn::put(leader.key.clone(), value, leader.lease)],
        failure: Vec::new(),
    };
    let reply = client.txn(&request).await?;
    if reply.succeeded { Ok(reply.header) } else { Err(unknown_error("election: not leader")) }
}

/// Changes the value of the leader.
pub(super) async fn proclaim(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: ProclaimRequest = decode(request)?;
    let mut leader = require_leader_key(request.leader)?;
    let client = LocalClient::new(services, caller);
    leader.lease = client.lease_or_new(leader.lease).await?;
    let header = put_value(&client, &leader, request.value).await?;
    Ok(encode(&ProclaimResponse { header }))
}

/// Deletes the key of a leader. As in etcd, it is no error if the caller does not lead.
pub(super) async fn resign(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: ResignRequest = decode(request)?;
    let leader = require_leader_key(request.leader)?;
    let delete = TxnRequest {
        compare: vec![txn::has_create_revision(&leader.key, leader.rev)],
        success: vec![txn::delete(leader.key)],
        failure: Vec::new(),
    };
    let reply = LocalClient::new(services, caller).txn(&delete).await?;
    Ok(encode(&ResignResponse { header: reply.header }))
}

/// Returns the key and value of the leader.
pub(super) async fn leader(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let request: LeaderRequest = decode(request)?;
    let prefix = queued_key::queue_prefix(&request.name);
    let reply = LocalClient::new(services, caller).range(&queued_key::get_oldest(&prefix)).await?;
    let kv = reply.kvs.into_iter().next().ok_or_else(|| unknown_error("election: no leader"))?;
    Ok(encode(&LeaderResponse { header: reply.header, kv: Some(kv) }))
}

/// Sends the leader's value and each later one, also those of later leaders. As in etcd, the stream
/// ends without an error if the keys cannot be read.
pub(super) async fn observe(
    services: Arc<Services>,
    caller: Caller,
    mut requests: Box<dyn Requests>,
    mut replies: Box<dyn Replies>,
) -> Result<(), Status> {
    let Some(request) = rpc::next(&mut *requests).await else { return Ok(()) };
    let (request, client) = (request?, LocalClient::new(services, caller));
    let _counted = client.count_watch(request.len())?;
    let request: LeaderRequest = decode_received(request)?;
    let observer = Observer { client, prefix: queued_key::queue_prefix(&request.name) };
    loop {
        match observer.observe_one_leader(&mut *replies).await {
            Ok(()) => {}
            Err(ObserveError::Read) => return Ok(()),
            Err(ObserveError::Send(status)) => return Err(status),
        }
    }
}

/// The reason why a leader is no longer observed.
enum ObserveError {
    /// The keys could not be read.
    Read,
    /// The client has disconnected.
    Send(Status),
}

struct Observer {
    client: LocalClient,
    prefix: Bytes,
}

impl Observer {
    /// Sends the values of the current or next leader until its key is deleted.
    async fn observe_one_leader(&self, replies: &mut dyn Replies) -> Result<(), ObserveError> {
        let reply = self.client.range(&queued_key::get_oldest(&self.prefix)).await;
        let reply = reply.map_err(|_| ObserveError::Read)?;
        let read_revision = queued_key::header_revision(reply.header.as_ref());
        let (header, kv) = match reply.kvs.into_iter().next() {
            Some(kv) => (reply.header.unwrap_or_default(), kv),
            None => self.next_put(read_revision).await.map_err(|_| ObserveError::Read)?,
        };
        let watcher = self.client.watch(kv.key.clone(), Bytes::new(), header.revision + 1).await;
        let mut watcher = watcher.map_err(|_| ObserveError::Read)?;
        send(replies, header, kv).await?;
        loop {
            let batch = watcher.next().await.map_err(|_| ObserveError::Read)?;
            let WatchContent::Events(events) = &batch.content else { continue };
            for event in events.iter() {
                if event.event.kind == EventKind::Delete {
                    return Ok(());
                }
                let kv = decode_kv(&event.event.kv).map_err(|_| ObserveError::Read)?;
                send(replies, self.header(batch.revision), kv).await?;
            }
        }
    }

    /// Waits for the first put into the queue at or after a revision.
    async fn next_put(&self, revision: i64) -> Result<(ResponseHeader, KeyValue), Status> {
        let range_end = pintle_proto::prefix_end(&self.prefix);
        let mut watcher = self.client.watch(self.prefix.clone(), range_end, revision).await?;
        loop {
            let batch = watcher.next().await?;
            let WatchContent::Events(events) = &batch.content else { continue };
            if let Some(put) = events.iter().find(|event| event.event.kind == EventKind::Put) {
                let kv = decode_kv(&put.event.kv)?;
                return Ok((self.header(kv.mod_revision), kv));
            }
        }
    }

    fn header(&self, revision: i64) -> ResponseHeader {
        ResponseHeader { revision, ..self.client.services().node.header() }
    }
}

async fn send(
    replies: &mut dyn Replies,
    header: ResponseHeader,
    kv: KeyValue,
) -> Result<(), ObserveError> {
    let message = encode(&LeaderResponse { header: Some(header), kv: Some(kv) });
    rpc::send(replies, message).await.map_err(ObserveError::Send)
}

/// Decodes a key-value pair as the store encodes it.
fn decode_kv(kv: &Bytes) -> Result<KeyValue, Status> {
    KeyValue::decode(kv.clone()).map_err(|failure| Status::new(Code::Internal, failure.to_string()))
}
