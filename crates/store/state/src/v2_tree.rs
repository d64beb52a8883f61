use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use pintle_env::Unpoisoned as _;
use pintle_proto::etcdserverpb::Request;
use pintle_v2store::{
    Applied, Reader, Snapshot, Stats, Store, UnixTime, WatchRequest, Watcher, WriteTarget,
};

use crate::Version;

/// The first version whose snapshots do not have the index of the key tree.
const SNAPSHOTS_WITHOUT_INDEX: Version = Version::new(3, 6);

/// The key tree of the v2 API. It is in memory; snapshot files have a copy, and the log has all
/// later requests.
///
/// Clones are handles to the same tree, which only `State` changes.
#[derive(Debug, Clone)]
pub struct V2Tree {
    store: Arc<RwLock<Store>>,
}

impl V2Tree {
    pub(crate) fn new(history_len: usize) -> Self {
        Self { store: Arc::new(RwLock::new(Store::new(history_len))) }
    }

    /// Returns the current tree for reads.
    pub fn reader(&self) -> Reader {
        self.read().reader()
    }

    /// Begins a watch.
    pub fn watch(&self, request: WatchRequest<'_>) -> Result<Watcher, pintle_v2store::Error> {
        self.read().watch(request)
    }

    /// Returns the numbers of requests.
    pub fn stats(&self) -> Stats {
        self.read().stats()
    }

    /// Returns a copy for a snapshot file. This takes microseconds, also for large trees.
    pub fn snapshot(&self) -> Snapshot {
        self.read().snapshot()
    }

    /// Returns the time for a request that removes expired nodes, at most about `limit` of them;
    /// `None` if there are none.
    pub fn next_sync(&self, now: UnixTime, limit: usize) -> Option<UnixTime> {
        self.read().next_sync(now, limit)
    }

    fn read(&self) -> RwLockReadGuard<'_, Store> {
        self.store.read().unpoisoned()
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Store> {
        self.store.write().unpoisoned()
    }
}

/// Applies a request of a client of the v2 API, at an index of the log.
///
/// Members of a cluster from version 3.6 on may have started from snapshots without the index and
/// the events of the tree. So the first write continues without events, and with an index that
/// follows from the log. It is larger than all before, because no node has more than two events per
/// entry: one that creates it, and one that removes it.
pub(crate) fn apply(
    store: &mut Store,
    log_index: u64,
    request: &Request,
    cluster_version: Option<Version>,
    now: UnixTime,
) -> Applied {
    let is_write = matches!(request.method(), "PUT" | "POST" | "DELETE");
    if cluster_version.is_some_and(|version| version >= SNAPSHOTS_WITHOUT_INDEX)
        && !store.has_common_index()
        && is_write
    {
        store.continue_from(log_index * 2);
    }
    let is_utf8 = |bytes| str::from_utf8(bytes).is_ok();
    let may_hit_other_key = is_write
        && pintle_v2store::is_ambiguous_key(request.path())
        && matches!(store.reader().check_original_key(request), Ok(WriteTarget::Unknown) | Err(_));
    if may_hit_other_key || (is_write && !is_utf8(request.prev_value())) {
        tracing::warn!(
            index = log_index,
            path = request.path().escape_ascii().to_string(),
            "applying a v2 write whose key or prevValue is not UTF-8; the result may differ from \
             that of etcd, so compare the v2 keys of the members and make the client send UTF-8"
        );
    }
    store.apply(request, now)
}
