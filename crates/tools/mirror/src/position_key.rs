//! A key that stores how far a source was copied, and which guards the copies against a second
//! process.

use std::cmp::Ordering;
use std::fmt;

use bytes::Bytes;
use pintle_client::{ClusterClient, Error, has_revision};
use pintle_proto::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest};
use pintle_proto::txn;

/// Upper limit of the data in a transaction, if it has several keys. etcd's limit is 1.5 MiB.
pub(crate) const TRANSACTION_BYTES: usize = 1 << 20;

/// The key with the position. All copies are written by transactions that have its revision as a
/// condition. So they fail as soon as another process has written the position.
#[derive(Debug)]
pub(crate) struct PositionKey {
    key: Bytes,
    /// The revision of the position that this process has written or read; 0 if there is none.
    revision: i64,
}

/// The result of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Commit {
    /// It was executed, at this revision.
    Done(i64),
    /// Another condition was not met, so nothing was written.
    Refused,
    /// Another process has written the position, so nothing was written.
    TakenOver,
    /// The position is gone or older, as in a wiped or restored cluster, so nothing was written.
    Lost,
}

impl PositionKey {
    pub(crate) fn new(key: impl Into<Bytes>) -> PositionKey {
        PositionKey { key: key.into(), revision: 0 }
    }

    /// Returns the revision of the position that this process has written or read.
    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// Reads the position.
    pub(crate) async fn read(&mut self, client: &ClusterClient) -> Result<Option<Bytes>, Error> {
        let stored = client.get(self.key.clone()).await?.kvs.into_iter().next();
        self.revision = stored.as_ref().map_or(0, |kv| kv.mod_revision);
        Ok(stored.map(|kv| kv.value))
    }

    /// Reads the revision that the position has now; 0 if there is none.
    pub(crate) async fn read_revision(&self, client: &ClusterClient) -> Result<i64, Error> {
        Ok(client.get(self.key.clone()).await?.kvs.first().map_or(0, |kv| kv.mod_revision))
    }

    /// Executes operations, together with a write of the new position if there is one.
    pub(crate) async fn commit(
        &mut self,
        client: &ClusterClient,
        mut compare: Vec<Compare>,
        mut success: Vec<RequestOp>,
        position: Option<Bytes>,
    ) -> Result<Commit, Error> {
        compare.push(has_revision(self.key.clone(), self.revision));
        let writes_position = position.is_some();
        success.extend(position.map(|value| txn::put(self.key.clone(), value, 0)));
        let range = RangeRequest { key: self.key.clone(), ..Default::default() };
        let failure = vec![txn::range(range)];
        let request = TxnRequest { compare, success, failure };
        let response = client.write(&request).await?;
        if response.succeeded {
            let revision = response.header.map_or(0, |header| header.revision);
            if writes_position {
                self.revision = revision;
            }
            return Ok(Commit::Done(revision));
        }
        let current = txn::first_kv(&response.responses, 0).map_or(0, |kv| kv.mod_revision);
        Ok(match current.cmp(&self.revision) {
            Ordering::Less => Commit::Lost,
            Ordering::Equal => Commit::Refused,
            Ordering::Greater => Commit::TakenOver,
        })
    }
}

impl fmt::Display for PositionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.key))
    }
}
