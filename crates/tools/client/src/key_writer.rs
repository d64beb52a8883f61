//! Puts many keys, for imports and for undoing deletions.
//!
//! The guarantee: it replaces no version of a key that the caller has not allowed, and takes no
//! lock in the name of its former owner. After any interruption, the same keys can be put again.

use std::collections::HashMap;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use pintle_proto::Code;
use pintle_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::response_op::Response;
use pintle_proto::etcdserverpb::{
    Compare, LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use pintle_proto::mvccpb::KeyValue;
use tokio::sync::Mutex;

use crate::{ClusterClient, Error};

/// The number of batches that are written at the same time.
const CONCURRENT_BATCHES: usize = 4;
/// The number of further attempts after the loss of a member or of the leader.
const MAX_RETRIES: u32 = 2;
/// The codes for a request that is too large, that the user may not make, or whose lease has ended.
const REFUSALS: [Code; 4] =
    [Code::InvalidArgument, Code::PermissionDenied, Code::ResourceExhausted, Code::NotFound];

/// A key to put.
#[derive(Debug, Clone)]
pub struct ConditionalPut {
    /// The key, its value and its lease.
    pub put: PutRequest,
    /// The revision of the version that it replaces: 0 for a missing key, and `None` for any.
    pub replaces: Option<i64>,
}

impl ConditionalPut {
    /// Returns the put that brings a deleted key back.
    pub fn if_missing(KeyValue { key, value, lease, .. }: KeyValue) -> Self {
        Self { put: PutRequest { key, value, lease, ..PutRequest::default() }, replaces: Some(0) }
    }
}

/// The result for one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PutOutcome {
    /// It was missing, and was put.
    Created,
    /// It has replaced another version.
    Overwritten,
    /// It already has this value and lease.
    Unchanged,
    /// It is not at the version to replace, and stays.
    Differs,
    /// It is left out, because its lease has ended.
    LeaseEnded,
    /// It is left out, because it is named like a lock. Its owner may have released it.
    Lock,
    /// The server does not accept it.
    Refused(Error),
}

/// Compares keys with those of a cluster, and puts them.
#[derive(Debug)]
pub struct KeyWriter {
    client: ClusterClient,
    is_dry_run: bool,
    /// Whether a lease exists, by its id.
    leases: Mutex<HashMap<i64, bool>>,
}

impl KeyWriter {
    /// The most keys of a batch, which is the default limit of a server.
    pub const BATCH_KEYS: usize = 128;
    /// A batch ends with the put that reaches this size.
    pub const BATCH_BYTES: usize = 256 << 10;

    /// Creates a writer. In a dry run, it only compares.
    pub fn new(client: ClusterClient, is_dry_run: bool) -> Self {
        Self { client, is_dry_run, leases: Mutex::default() }
    }

    /// Runs the writes of batches, several at a time. Their results keep their order.
    pub fn run_batches<T>(
        writes: impl Iterator<Item = impl Future<Output = T>>,
    ) -> impl Stream<Item = T> {
        stream::iter(writes).buffered(CONCURRENT_BATCHES)
    }

    /// Puts any number of keys, and passes each with its outcome to `report`.
    pub async fn write_all(
        &self,
        puts: &[ConditionalPut],
        mut report: impl FnMut(&PutRequest, PutOutcome),
    ) -> Result<(), Error> {
        let (mut rest, mut writes) = (puts, Vec::new());
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take(Self::BATCH_KEYS).take_while(|it| {
                let has_room = bytes < Self::BATCH_BYTES;
                bytes += it.put.key.len() + it.put.value.len();
                has_room
            });
            let (batch, others) = rest.split_at(fitting.count());
            writes.push(self.write(batch));
            rest = others;
        }
        let (mut results, mut puts) = (Self::run_batches(writes.into_iter()), puts.iter());
        while let Some(outcomes) = results.next().await {
            outcomes?.into_iter().zip(&mut puts).for_each(|(outcome, it)| report(&it.put, outcome));
        }
        Ok(())
    }

    /// Puts a batch, and returns the outcome of each key. A transaction that fails without an
    /// effect is halved, until it is within the limits or the key with the problem is found.
    pub async fn write(&self, batch: &[ConditionalPut]) -> Result<Vec<PutOutcome>, Error> {
        let mut outcomes = Vec::new();
        let mut parts = vec![batch];
        let mut retries = 0;
        let mut in_doubt = HashMap::new();
        // A put that may replace any version compares too, so that it can be repeated after a lost
        // reply. But a busy key would fail that comparison forever.
        let mut skips_comparisons = false;
        while let Some(part) = parts.pop() {
            match (self.try_write(part, skips_comparisons, &mut in_doubt).await, part) {
                (Ok(Some(found)), _) => outcomes.extend(found),
                (Ok(None), _) => {
                    skips_comparisons = batch.iter().all(|put| put.replaces.is_none());
                    parts.push(part);
                }
                (Err(Error::Status { code: Code::NotFound, .. }), [only])
                    if only.put.lease != 0 =>
                {
                    self.leases.lock().await.insert(only.put.lease, false);
                    outcomes.push(PutOutcome::LeaseEnded);
                }
                (Err(error), [_]) if is_refusal(&error) => {
                    outcomes.push(PutOutcome::Refused(error))
                }
                (Err(error), [_, _, ..]) if is_refusal(&error) => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
                // The next attempt reads the keys again, so it finds what this one has written.
                (Err(error), _)
                    if error.needs_new_connection()
                        && retries < MAX_RETRIES
                        && !skips_comparisons =>
                {
                    retries += 1;
                    parts.push(part);
                }
                (Err(error), _) => return Err(error),
            }
        }
        Ok(outcomes)
    }

    /// Returns `None` if another client has changed one of the keys since they were read.
    /// `in_doubt` has the outcomes of the puts whose replies were lost.
    async fn try_write(
        &self,
        puts: &[ConditionalPut],
        skips_comparisons: bool,
        in_doubt: &mut HashMap<Bytes, PutOutcome>,
    ) -> Result<Option<Vec<PutOutcome>>, Error> {
        let (mut outcomes, mut txn) = (Vec::new(), TxnRequest::default());
        let current = self.read_current(puts).await?;
        for (ConditionalPut { put, replaces }, current) in puts.iter().zip(current) {
            let revision = current.as_ref().map_or(0, |kv| kv.mod_revision);
            let outcome = match current {
                _ if self.has_ended(put.lease).await? => PutOutcome::LeaseEnded,
                Some(kv) if kv.value == put.value && kv.lease == put.lease => PutOutcome::Unchanged,
                _ if replaces.is_some_and(|wanted| wanted != revision) => PutOutcome::Differs,
                _ if is_lock(put) => PutOutcome::Lock,
                Some(_) => PutOutcome::Overwritten,
                None => PutOutcome::Created,
            };
            if matches!(outcome, PutOutcome::Created | PutOutcome::Overwritten) {
                if !skips_comparisons {
                    txn.compare.push(has_revision(put.key.clone(), revision));
                }
                txn.success.push(RequestOp { request: Some(Request::RequestPut(put.clone())) });
            }
            let earlier = in_doubt.get(&put.key).filter(|_| outcome == PutOutcome::Unchanged);
            outcomes.push(earlier.cloned().unwrap_or(outcome));
        }
        if self.is_dry_run || txn.success.is_empty() {
            return Ok(Some(outcomes));
        }
        let reply = self.client.write(&txn).await;
        if reply.as_ref().is_err_and(Error::needs_new_connection) {
            in_doubt.extend(puts.iter().map(|wanted| wanted.put.key.clone()).zip(outcomes.clone()));
        }
        Ok(reply?.succeeded.then_some(outcomes))
    }

    async fn read_current(&self, puts: &[ConditionalPut]) -> Result<Vec<Option<KeyValue>>, Error> {
        let mut txn = TxnRequest::default();
        for ConditionalPut { put, .. } in puts {
            let range = RangeRequest { key: put.key.clone(), ..RangeRequest::default() };
            txn.success.push(RequestOp { request: Some(Request::RequestRange(range)) });
        }
        let reply = self.client.read(&txn).await?;
        let found = reply.responses.into_iter().map(|op| match op.response {
            Some(Response::ResponseRange(mut range)) => range.kvs.pop(),
            _ => None,
        });
        Ok(found.collect())
    }

    async fn has_ended(&self, id: i64) -> Result<bool, Error> {
        if id == 0 {
            return Ok(false);
        }
        if let Some(exists) = self.leases.lock().await.get(&id) {
            return Ok(!exists);
        }
        let exists = self.client.read(&LeaseTimeToLiveRequest { id, keys: false }).await?.ttl >= 0;
        self.leases.lock().await.insert(id, exists);
        Ok(!exists)
    }
}

/// Returns the condition that a key was last changed at a revision, or is missing for 0.
pub fn has_revision(key: Bytes, revision: i64) -> Compare {
    let target_union = Some(TargetUnion::ModRevision(revision));
    Compare { key, target: CompareTarget::Mod.into(), target_union, ..Compare::default() }
}

/// etcd's locks and elections name their keys after their leases.
fn is_lock(put: &PutRequest) -> bool {
    put.lease != 0 && put.key.ends_with(format!("/{:x}", put.lease).as_bytes())
}

fn is_refusal(error: &Error) -> bool {
    let has_code = matches!(error, Error::Status { code, .. } if REFUSALS.contains(code));
    has_code && !error.needs_new_token()
}
