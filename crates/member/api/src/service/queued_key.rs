//! The queue of keys behind `v3lockpb.Lock` and `v3electionpb.Election`.
//!
//! Each lock and each election has a name. A client joins the queue of a name with the key
//! `<name>/<lease id in hexadecimal>`, which is attached to its lease. The key with the lowest
//! create revision holds the lock or leads. The other clients wait until all older keys are
//! deleted, either by their clients or with their leases.

use bytes::Bytes;
use pintle_mvcc::{EventKind, WatchBatch, WatchContent};
use pintle_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use pintle_proto::etcdserverpb::{RangeRequest, ResponseHeader, TxnRequest};
use pintle_proto::{prefix_end, txn};

use super::local_client::LocalClient;
use crate::status::Status;

/// Returns the prefix of all keys in the queue of a name.
pub(super) fn queue_prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// Returns the key of a lease in a queue. The id is formatted as by Go's `%x`.
pub(super) fn queue_key(prefix: &Bytes, lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    let id = format!("{sign}{:x}", lease.unsigned_abs());
    [&prefix[..], id.as_bytes()].concat().into()
}

/// Returns the request for the oldest key of a queue, the one that holds the lock or leads.
pub(super) fn get_oldest(prefix: &Bytes) -> RangeRequest {
    RangeRequest {
        key: prefix.clone(),
        range_end: prefix_end(prefix),
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}

/// Returns the request for a single key.
pub(super) fn get_key(key: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), ..RangeRequest::default() }
}

pub(super) fn header_revision(header: Option<&ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Waits until no key of the queue has a create revision below this one, or the member stops.
///
/// A client watches only the key directly before its own, so that each deletion wakes one client
/// instead of all.
pub(super) async fn wait_for_older_keys(
    client: &LocalClient,
    prefix: &Bytes,
    create_revision: i64,
) -> Result<(), Status> {
    loop {
        let newest_older_key = RangeRequest {
            sort_order: SortOrder::Descend.into(),
            max_create_revision: create_revision - 1,
            ..get_oldest(prefix)
        };
        let reply = client.range(&newest_older_key).await?;
        let Some(older) = reply.kvs.first() else { return Ok(()) };
        let start_revision = header_revision(reply.header.as_ref());
        let mut watcher = client.watch(older.key.clone(), Bytes::new(), start_revision).await?;
        while !contains_delete(&client.services().unless_stopped(watcher.next()).await?) {}
    }
}

fn contains_delete(batch: &WatchBatch) -> bool {
    let WatchContent::Events(events) = &batch.content else { return false };
    events.iter().any(|event| event.event.kind == EventKind::Delete)
}

/// The reason why [`check_own_key`] failed.
pub(super) enum OwnKeyError {
    /// The key was deleted, usually because its lease has expired.
    Deleted,
    /// The key could not be read.
    Read(Status),
}

/// Checks that a key still has this create revision: its lease may have expired while the client
/// waited. Returns the header of the response.
pub(super) async fn check_own_key(
    client: &LocalClient,
    key: &Bytes,
    create_revision: i64,
) -> Result<Option<ResponseHeader>, OwnKeyError> {
    let reply = client.range(&get_key(key)).await.map_err(OwnKeyError::Read)?;
    match reply.kvs.first() {
        Some(kv) if kv.create_revision == create_revision => Ok(reply.header),
        _ => Err(OwnKeyError::Deleted),
    }
}

/// The key of a client that waits in a queue. It is deleted when this is dropped, which happens if
/// the client disconnects, so that no other client waits for it.
pub(super) struct QueuedKey {
    client: LocalClient,
    key: Bytes,
    create_revision: i64,
    delete_on_drop: bool,
}

impl QueuedKey {
    pub(super) fn new(client: LocalClient, key: Bytes, create_revision: i64) -> Self {
        Self { client, key, create_revision, delete_on_drop: true }
    }

    /// Ends the waiting without deleting the key.
    pub(super) fn keep(mut self) {
        self.delete_on_drop = false;
    }

    /// Deletes the key and waits for that.
    pub(super) async fn delete(mut self) {
        self.delete_on_drop = false;
        let delete = || delete_key(self.client.clone(), self.key.clone(), self.create_revision);
        // An election can lose the first attempt.
        if !delete().await {
            delete().await;
        }
    }
}

impl Drop for QueuedKey {
    fn drop(&mut self) {
        // Without a runtime the member is stopping. The key is then deleted with its lease.
        if self.delete_on_drop
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let key = std::mem::take(&mut self.key);
            // Nobody awaits this task; its proposal has a timeout.
            runtime.spawn(delete_key(self.client.clone(), key, self.create_revision));
        }
    }
}

/// Deletes a key if it still has this create revision. Returns whether the request has succeeded.
async fn delete_key(client: LocalClient, key: Bytes, create_revision: i64) -> bool {
    let request = TxnRequest {
        compare: vec![txn::has_create_revision(&key, create_revision)],
        success: vec![txn::delete(key)],
        failure: Vec::new(),
    };
    let Err(status) = client.txn(&request).await else { return true };
    tracing::warn!(error = status.to_string(), "failed to remove the key of a waiter");
    false
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use pintle_proto::v3electionpb::CampaignRequest;
    use pintle_proto::v3lockpb::LockRequest;

    use super::*;
    use crate::auth::TestMember;
    use crate::rpc::Caller;
    use crate::service::local_client::test_reads;
    use crate::service::{Services, election, encode, lock};

    /// Cancels a call in each of its reads, after the key before its own has been deleted.
    async fn cancel_in_each_read<Call: Future<Output = Result<Bytes, Status>>>(
        start: impl Fn(Arc<Services>, Bytes, i64) -> Call,
    ) {
        let member = TestMember::new().await;
        let client = LocalClient::new(Arc::clone(&member.services), Caller::default());
        let write = async |op| {
            let request = TxnRequest { success: vec![op], ..TxnRequest::default() };
            client.txn(&request).await.expect("a single member has a quorum");
        };
        let runtime = tokio::runtime::Handle::current().metrics();
        let older = Bytes::from("name/older");
        for reads in 1.. {
            let lease = client.lease_or_new(0).await.expect("a lease is granted");
            let own_key = get_key(&queue_key(&queue_prefix(b"name"), lease));
            let has_key = async || client.range(&own_key).await.expect("readable").count == 1;
            write(txn::put(older.clone(), Bytes::new(), 0)).await;
            let mut call = Box::pin(start(Arc::clone(&member.services), "name".into(), lease));
            for _ in 0..reads {
                let reply = test_reads::run_to_next(call.as_mut()).await;
                assert!(has_key().await);
                if let Some(reply) = reply {
                    reply.expect("the call wins");
                    assert_eq!(reads, 3, "it reads the older keys and its own, then ends");
                    return member.stop();
                }
                write(txn::delete(older.clone())).await;
            }
            let tasks = runtime.num_alive_tasks();
            drop(call);
            while runtime.num_alive_tasks() > tasks {
                tokio::task::yield_now().await;
            }
            assert!(!has_key().await, "the key is left in read {reads}");
        }
    }

    #[tokio::test]
    async fn a_campaign_that_is_cancelled_as_it_wins_leaves_no_key() {
        cancel_in_each_read(|services, name, lease| {
            let request = CampaignRequest { name, lease, value: Bytes::new() };
            election::campaign(services, Caller::default(), encode(&request))
        })
        .await;
    }

    #[tokio::test]
    async fn a_lock_that_is_cancelled_as_it_wins_leaves_no_key() {
        cancel_in_each_read(|services, name, lease| {
            lock::lock(services, Caller::default(), encode(&LockRequest { name, lease }))
        })
        .await;
    }

    #[test]
    fn a_key_is_the_name_and_the_lease_id_in_hexadecimal() {
        let prefix = queue_prefix(b"name");
        assert_eq!(queue_key(&prefix, 0x70cc_1b2a), "name/70cc1b2a");
        assert_eq!(queue_key(&prefix, 0), "name/0");
        assert_eq!(queue_key(&prefix, -1), "name/-1");
        assert_eq!(queue_key(&prefix, i64::MIN), "name/-8000000000000000");
        assert_eq!(prefix_end(&prefix), "name0");
    }
}
