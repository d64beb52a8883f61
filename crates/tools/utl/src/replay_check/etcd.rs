//! The etcd with which a replay is compared: a running member, or the db file of a stopped one.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pintle_datadir::MemberDir;
use pintle_env::RealDisk;
use pintle_mvcc::{HashKv, Reader, Store};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::RangeRequest;
use pintle_proto::mvccpb::KeyValue;

use super::replica::store_options;
use crate::{DbOpener, Error};

/// The state of a member of etcd before its log is read.
#[derive(Debug, Clone, Default)]
pub struct EtcdFacts {
    /// The name of the member or of its file, for messages.
    pub name: String,
    /// The id of its cluster. A db file does not have it.
    pub cluster_id: Option<u64>,
    /// The ids of all members.
    pub member_ids: Vec<u64>,
    /// An index up to which it has applied the log. The replay ends there.
    pub applied_index: u64,
    /// Its term; `None` for a stopped member, whose own log has all that it has applied.
    pub term: Option<u64>,
    /// Its revision, to which no entry after `applied_index` has contributed.
    pub revision: i64,
    /// Whether its hash can differ after a compaction at a deletion, although the keys are equal.
    pub may_have_old_hashes: bool,
    /// The bytes in use of its db file.
    pub db_bytes: u64,
    /// The resident memory of its process.
    pub memory_bytes: Option<u64>,
}

/// The questions to a member of etcd. An answer is `None` if the revision is compacted there.
pub trait Etcd {
    /// Returns its state before the replay check.
    fn facts(&self) -> &EtcdFacts;
    /// Returns its revision at this moment.
    fn current_revision(&self) -> Result<i64, Error>;
    /// Returns the result of `HashKV`.
    fn hash(&self, revision: i64) -> Result<Option<HashKv>, Error>;
    /// Returns the rows of a range.
    fn rows(&self, range: &RangeRequest) -> Result<Option<Vec<KeyValue>>, Error>;
}

/// The db file of a stopped member, or a copy of it.
#[derive(Debug)]
pub(super) struct StoppedEtcd {
    facts: EtcdFacts,
    reader: Reader,
}

impl StoppedEtcd {
    /// Opens the db file in a data directory. Fails if a member uses it.
    pub(super) fn open(data_dir: &Path) -> Result<Self, Error> {
        let opener = DbOpener { disk: Arc::new(RealDisk), lock_timeout: Some(Duration::ZERO) };
        let path = MemberDir::of(data_dir).db();
        // The lock ends here, so that etcd can start during a long replay check.
        let backend = opener.open_image(&path)?.backend;
        let reader = Store::open(backend.clone(), store_options())?.reader;
        let applied_index = pintle_state::stored_applied(&backend)?.index;
        let facts = EtcdFacts {
            name: path.display().to_string(),
            member_ids: pintle_state::stored_member_ids(&backend)?,
            applied_index,
            revision: reader.current_revision(),
            db_bytes: backend.db().size_in_use(),
            ..EtcdFacts::default()
        };
        Ok(Self { facts, reader })
    }
}

impl Etcd for StoppedEtcd {
    fn facts(&self) -> &EtcdFacts {
        &self.facts
    }

    fn current_revision(&self) -> Result<i64, Error> {
        Ok(self.facts.revision)
    }

    fn hash(&self, revision: i64) -> Result<Option<HashKv>, Error> {
        unless_compacted(self.reader.hash_kv(revision))
    }

    fn rows(&self, range: &RangeRequest) -> Result<Option<Vec<KeyValue>>, Error> {
        read_rows(&self.reader, range)
    }
}

/// Returns the rows of a range in a store; `None` if its revision is compacted.
pub(super) fn read_rows(
    reader: &Reader,
    range: &RangeRequest,
) -> Result<Option<Vec<KeyValue>>, Error> {
    let result = unless_compacted(reader.range(&pintle_state::to_mvcc_range(range)))?;
    let rows = result.map(|it| it.kvs.into_iter().map(KeyValue::decode).collect::<Result<_, _>>());
    rows.transpose().map_err(|error| Error::UnusableDb(error.to_string()))
}

fn unless_compacted<T>(result: Result<T, pintle_mvcc::Error>) -> Result<Option<T>, Error> {
    match result {
        Err(pintle_mvcc::Error::Compacted) => Ok(None),
        result => Ok(Some(result?)),
    }
}
