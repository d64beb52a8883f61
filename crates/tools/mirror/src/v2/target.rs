//! The copies in the v3 keys of the target, and the records about them.
//!
//! ```text
//!   PREFIX/a/b                              the copy of the v2 key /a/b
//!   pintle-v2-migration/PREFIX/position     how far the source was copied
//!   pintle-v2-migration/PREFIX/keys/a/b     index of the copied change
//! ```
//!
//! A copy and its record are written by one transaction, so they have the same revision until
//! another client writes the key. The slashes in PREFIX are encoded in the names of records.

use std::collections::BTreeMap;

use bytes::Bytes;
use pintle_client::{ClusterClient, PageReader, has_revision};
use pintle_proto::etcdserverpb::response_op::Response;
use pintle_proto::etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, RangeRequest, TxnRequest};
use pintle_proto::mvccpb::KeyValue;
use pintle_proto::txn::{delete, put, range};
use serde::{Deserialize, Serialize};

use super::Failure;
use crate::position_key::{Commit, PositionKey};

/// The version of the position. Version 0 lacks `version`, `diverged` and `processes`.
const VERSION: u32 = 1;
/// Records that are deleted by one request.
const RECORDS_PER_DELETION: usize = 10_000;

/// The keys of a cluster below a prefix.
#[derive(Debug)]
pub(super) struct Target {
    client: ClusterClient,
    prefix: String,
    /// The common prefix of all records, with a slash at the end.
    records: String,
    position: PositionKey,
}

/// The last copied change of the source. It is stored with the writes that it covers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    #[serde(default)]
    version: u32,
    /// The id of the source's cluster.
    pub(super) cluster_id: String,
    /// The copied directory.
    pub(super) directory: String,
    /// All changes up to this index of the source are copied. `None` if only a part of the keys is.
    pub(super) index: Option<u64>,
    /// The migration is complete: other clients write the keys now.
    pub(super) finished: bool,
    /// The last run has stopped because the source had another history.
    #[serde(default)]
    pub(super) diverged: bool,
    /// The start times of members of the source that had the copied history.
    #[serde(default)]
    pub(super) processes: Vec<String>,
}

impl Position {
    /// Returns the position before the first copy.
    pub(super) fn new(cluster_id: String, directory: String) -> Position {
        Position {
            version: VERSION,
            cluster_id,
            directory,
            index: None,
            finished: false,
            diverged: false,
            processes: Vec::new(),
        }
    }

    /// Returns an error if the copies below the prefix come from another source.
    pub(super) fn check_source(&self, stored: &Position, records: &str) -> Result<(), Failure> {
        let source = |position: &Position| {
            format!("{} of the cluster {}", position.directory, position.cluster_id)
        };
        let (ours, stored) = (source(self), source(stored));
        if ours == stored {
            return Ok(());
        }
        Err(Failure::OtherSource { stored, ours, records: records.to_owned() })
    }
}

/// A key in the target with its record. Revisions are 0 if there is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct KeyCopy {
    pub(super) key_revision: i64,
    pub(super) record_revision: i64,
    /// The index of the copied change.
    pub(super) index: u64,
}

/// The states of keys by their paths.
pub(super) type Copies = BTreeMap<String, KeyCopy>;

impl KeyCopy {
    /// Returns true if another client has written the key.
    pub(super) fn is_foreign(&self) -> bool {
        self.key_revision != 0 && self.key_revision != self.record_revision
    }

    /// Returns true if the key is there as the change with this index has left it.
    pub(super) fn is_current(&self, index: u64) -> bool {
        self.key_revision != 0 && self.index == index
    }

    fn add_key(&mut self, kv: &KeyValue) {
        self.key_revision = kv.mod_revision;
    }

    fn add_record(&mut self, kv: &KeyValue) {
        self.record_revision = kv.mod_revision;
        // Another client may have written it. Then the key is copied again.
        let index = std::str::from_utf8(&kv.value).ok().and_then(|it| it.parse().ok());
        self.index = index.unwrap_or(0);
    }
}

/// A write of a key that still has the expected revision.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Write<'a> {
    pub(super) path: &'a str,
    pub(super) expected_revision: i64,
    pub(super) action: Action<'a>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action<'a> {
    Put {
        value: &'a str,
        index: u64,
        lease: i64,
    },
    /// Delete the key and its record.
    Delete,
    /// Delete the record of a key that another client has written.
    Forget,
}

impl Target {
    /// Slashes at the end of the prefix are ignored, because paths begin with one.
    pub(super) fn new(client: ClusterClient, prefix: &str) -> Target {
        let prefix = prefix.trim_end_matches('/');
        let name = prefix.replace('%', "%25").replace('/', "%2F");
        let records = format!("pintle-v2-migration/{name}/");
        let position = PositionKey::new(format!("{records}position"));
        Target { client, prefix: prefix.to_owned(), records, position }
    }

    /// Returns the common prefix of all records.
    pub(super) fn records(&self) -> &str {
        &self.records
    }

    fn key(&self, path: &str) -> Bytes {
        format!("{}{path}", self.prefix).into()
    }

    fn record_key(&self, path: &str) -> Bytes {
        format!("{}keys{path}", self.records).into()
    }

    /// Reads the stored position.
    pub(super) async fn read_position(&mut self) -> Result<Option<Position>, Failure> {
        let Some(value) = self.position.read(&self.client).await? else { return Ok(None) };
        let invalid = |error: String| {
            Failure::Refused(format!("the key {}position is not valid: {error}", self.records))
        };
        match serde_json::from_slice(&value).map_err(|error| invalid(error.to_string()))? {
            Position { version, .. } if version > VERSION => {
                Err(invalid(format!("its version {version} needs a newer pintle")))
            }
            position => Ok(Some(position)),
        }
    }

    /// Returns an error if the last write of this process is lost.
    pub(super) async fn check_position(&mut self) -> Result<(), Failure> {
        let revision = self.position.read_revision(&self.client).await?;
        if revision < self.position.revision() { Err(Failure::PositionLost) } else { Ok(()) }
    }

    /// Reads the value of a copy.
    pub(super) async fn read_value(&mut self, path: &str) -> Result<Option<Bytes>, Failure> {
        let key = self.key(path);
        Ok(self.client.get(key).await?.kvs.pop().map(|kv| kv.value))
    }

    /// Reads the names of all keys below a path, with their records.
    pub(super) async fn read_copies(&mut self, below: &str) -> Result<Copies, Failure> {
        let mut copies = Copies::new();
        let start = self.key(&format!("{below}/"));
        let prefix_len = self.prefix.len();
        self.for_each_key(start, true, |kv| {
            if let Some(path) = text(&kv.key, prefix_len) {
                copies.entry(path).or_default().add_key(kv);
            }
        })
        .await?;
        let start = self.record_key(&format!("{below}/"));
        let prefix_len = self.record_key("").len();
        self.for_each_key(start, false, |kv| {
            if let Some(path) = text(&kv.key, prefix_len) {
                copies.entry(path).or_default().add_record(kv);
            }
        })
        .await?;
        Ok(copies)
    }

    /// Calls a function for all keys that begin like `start`, which ends with a slash.
    async fn for_each_key(
        &mut self,
        start: Bytes,
        keys_only: bool,
        mut visit: impl FnMut(&KeyValue),
    ) -> Result<(), Failure> {
        let range_end = pintle_proto::prefix_end(&start);
        let range = RangeRequest { key: start, range_end, keys_only, ..Default::default() };
        Ok(PageReader::default().for_each(&self.client, range, |kv| visit(&kv)).await?)
    }

    /// Calls a function with the relative path and the value of each key.
    pub(super) async fn for_each_value(
        &mut self,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), Failure> {
        let prefix_len = self.prefix.len();
        self.for_each_key(self.key("/"), false, |kv| visit(&kv.key[prefix_len..], &kv.value)).await
    }

    /// Reads single keys with their records.
    pub(super) async fn read_single_copies(&mut self, paths: &[&str]) -> Result<Copies, Failure> {
        let keys =
            paths.iter().flat_map(|path| [(self.key(path), true), (self.record_key(path), false)]);
        let success = keys
            .map(|(key, keys_only)| range(RangeRequest { key, keys_only, ..Default::default() }));
        let request = TxnRequest { success: success.collect(), ..Default::default() };
        let response = self.client.write(&request).await?;
        let mut kvs = response.responses.into_iter().map(|response| match response.response {
            Some(Response::ResponseRange(range)) => range.kvs.into_iter().next(),
            _ => None,
        });
        let mut copies = Copies::new();
        for path in paths {
            let mut copy = KeyCopy::default();
            let (key, record) = (kvs.next().flatten(), kvs.next().flatten());
            key.iter().for_each(|kv| copy.add_key(kv));
            record.iter().for_each(|kv| copy.add_record(kv));
            copies.insert((*path).to_owned(), copy);
        }
        Ok(copies)
    }

    /// Writes keys and the position in one transaction. Returns false if a key no longer has the
    /// expected revision, and writes nothing then.
    pub(super) async fn commit(
        &mut self,
        writes: &[Write<'_>],
        position: &Position,
    ) -> Result<bool, Failure> {
        let (mut compare, mut success) = (Vec::new(), Vec::new());
        for write in writes {
            let (key, record) = (self.key(write.path), self.record_key(write.path));
            compare.push(has_revision(key.clone(), write.expected_revision));
            match write.action {
                Action::Put { value, index, lease } => {
                    success.push(put(key, Bytes::copy_from_slice(value.as_bytes()), lease));
                    success.push(put(record, index.to_string().into(), 0));
                }
                Action::Delete => success.extend([delete(key), delete(record)]),
                Action::Forget => success.push(delete(record)),
            }
        }
        let value = serde_json::to_vec(position).expect("the position is valid JSON");
        match self.position.commit(&self.client, compare, success, Some(value.into())).await? {
            Commit::Done(_) => Ok(true),
            Commit::Refused => Ok(false),
            Commit::Lost => Err(Failure::PositionLost),
            Commit::TakenOver => Err(Failure::TakenOver),
        }
    }

    /// Creates a lease of this many seconds.
    pub(super) async fn grant_lease(&mut self, ttl: i64) -> Result<i64, Failure> {
        let request = LeaseGrantRequest { ttl, ..Default::default() };
        let response = self.client.write(&request).await?;
        Ok(response.id)
    }

    /// Deletes the records of all keys, but not the position.
    pub(super) async fn delete_records(&mut self) -> Result<(), Failure> {
        let first = self.record_key("/");
        let end = pintle_proto::prefix_end(&first);
        let mut names = Vec::new();
        self.for_each_key(first.clone(), true, |kv| names.push(kv.key.clone())).await?;
        let mut starts = vec![first];
        starts.extend(names.into_iter().step_by(RECORDS_PER_DELETION).skip(1));
        let ends = starts.iter().skip(1).cloned().chain([end]).collect::<Vec<_>>();
        for (key, range_end) in starts.into_iter().zip(ends) {
            let request = DeleteRangeRequest { key, range_end, ..Default::default() };
            self.client.write(&request).await?;
        }
        Ok(())
    }
}

/// Returns the path after a prefix, or `None` if it is not valid UTF-8: then the key is no copy.
fn text(key: &Bytes, prefix_len: usize) -> Option<String> {
    key.get(prefix_len..).and_then(|path| String::from_utf8(path.to_vec()).ok())
}
