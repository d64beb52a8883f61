mod long_apply;

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use pintle_mvcc::{
    Backend, Bucket, CompactJob, Hub, PartialIndex, Reader, Store, WatchOptions, Writer,
};
use pintle_proto::etcdserverpb::TxnRequest;
use pintle_proto::raftpb::ConfState;

use crate::alarm::AlarmSet;
use crate::auth::{
    Auth, AuthInfo, AuthStore, Caller, PermissionCheck, RequiredPermission, SkippedChecks,
};
use crate::lease::{Lease, LeaseTable};
use crate::members::Membership;
use crate::reply::TxnReply;
use crate::schema::{self, RecordWrite, keys};
use crate::{Alarms, Error, LeaseId, Leases, Members, QuotaBytes, Rejected, V2Tree, Version, txn};
pub use long_apply::{LongApply, LongApplyResult};

/// The size of the write buffer from which on it must fit into the rest of the quota.
const MAX_BUFFER_BEYOND_QUOTA: u64 = 64 << 20;

/// Options of the state machine. All but `quota` and the limits after it must be the same on
/// all members, because they determine the effect of entries.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The minimum TTL of a lease in seconds, see [`min_lease_ttl`](crate::min_lease_ttl).
    pub min_lease_ttl: i64,
    /// The maximum number of learners (`--max-learners`).
    pub max_learners: usize,
    /// Whether lease checkpoints are persisted even if the cluster version is below 3.6.
    pub persist_checkpoints: bool,
    /// The storage quota.
    pub quota: QuotaBytes,
    /// Memory limits of the key-value store.
    pub store: pintle_mvcc::Options,
    /// Memory limits of watches.
    pub watch: WatchOptions,
    /// The number of events of the v2 API that are kept for watchers.
    pub v2_history_len: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            min_lease_ttl: 2,
            max_learners: 1,
            persist_checkpoints: false,
            quota: QuotaBytes::from_flag(0),
            store: pintle_mvcc::Options::default(),
            watch: WatchOptions::default(),
            v2_history_len: pintle_v2store::DEFAULT_HISTORY_LEN,
        }
    }
}

/// The position of an entry in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct EntryId {
    /// The index of the entry.
    pub index: u64,
    /// The term in which the entry was proposed.
    pub term: u64,
}

/// The replicated state machine. One thread owns it and applies the entries of the log in order.
/// Other threads read it through [`Views`].
///
/// The effects of an entry are visible as soon as it is applied. They are durable when the backend
/// has committed the buffer that [`State::seal`] closed. The commit always includes the index of
/// the last entry.
pub struct State {
    pub(crate) writer: Writer,
    pub(crate) views: Views,
    pub(crate) options: Options,
    pub(crate) applied: EntryId,
    pub(crate) storage_version: Option<Version>,
    conf_state: Option<ConfState>,
    conf_state_changed: bool,
    /// The last applied entry according to the `meta` bucket.
    stored_applied: EntryId,
    resumed_compaction: Option<CompactJob>,
    keys_without_lease: Vec<(Bytes, LeaseId)>,
    /// Whether a [`LongApply`] has begun and not ended.
    is_applying: bool,
}

impl std::fmt::Debug for State {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("State").field("applied", &self.applied).finish_non_exhaustive()
    }
}

/// Shared handles for reading the state on other threads. Clones are cheap and read the same state.
#[derive(Clone)]
pub struct Views {
    /// The keys.
    pub reader: Reader,
    /// The watchers of keys.
    pub hub: Hub,
    /// The leases.
    pub leases: Leases,
    /// The alarms.
    pub alarms: Alarms,
    /// The members and the cluster version.
    pub members: Members,
    /// The users and roles.
    pub auth: Auth,
    /// The keys of the v2 API.
    pub v2_tree: V2Tree,
    /// The db file and its write buffers.
    pub backend: Backend,
    pub(crate) quota: QuotaBytes,
}

impl Views {
    /// Executes a read-only txn (see [`is_read_only`](crate::is_read_only)). All its ranges read
    /// the same revision.
    pub fn read_txn(&self, txn: &TxnRequest) -> Result<Result<TxnReply, Rejected>, Error> {
        txn::read_txn(&self.reader, txn)
    }

    /// Checks that a user has a permission. Everything is permitted while auth is disabled.
    pub fn check_permission(
        &self,
        auth_info: &AuthInfo,
        required: RequiredPermission<'_>,
    ) -> Result<(), Rejected> {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        let (auth, leases) = (self.auth.read(), self.leases.read());
        let caller = Caller { username: &auth_info.username, revision: auth_info.revision };
        PermissionCheck { auth: &auth, leases: &leases, caller, skipped: SkippedChecks::default() }
            .check_required(required)
    }

    /// Rejects a request whose cost exceeds the quota of this member. The API checks this before it
    /// proposes the request; `State::apply` checks it again.
    pub fn check_quota(&self, cost: u64) -> Result<(), Rejected> {
        let is_limited = cost > 0 && self.quota.limit().is_some();
        if is_limited { self.quota.check(self.used_bytes(), cost) } else { Ok(()) }
    }

    /// Returns the storage quota.
    pub fn quota(&self) -> QuotaBytes {
        self.quota
    }

    /// Returns the occupied bytes of the db file. As in etcd, pending changes do not count: they
    /// may fit into free pages.
    pub fn used_bytes(&self) -> u64 {
        self.backend.occupied_bytes()
    }

    /// Returns whether changes of this size should be committed now, so that the quota sees them.
    /// Their pages may be only half full.
    pub fn may_fill_quota(&self, pending_bytes: usize) -> bool {
        pending_bytes > 0 && self.quota.check(self.used_bytes(), 2 * pending_bytes as u64).is_err()
    }

    /// Returns whether commits are so far behind that the write buffer fills the rest of the quota.
    pub fn is_write_buffer_full(&self) -> bool {
        let buffered = self.buffered_bytes();
        buffered > MAX_BUFFER_BEYOND_QUOTA
            && self.quota.check(self.backend.occupied_bytes(), buffered).is_err()
    }

    fn buffered_bytes(&self) -> u64 {
        self.backend.pending().bytes as u64
    }

    /// Returns the storage version of the db file. A lower version counts only once it is
    /// committed, because operators then start an older etcd on the file.
    pub fn storage_version(&self) -> Result<Option<Version>, Error> {
        let read = || {
            let newest = self.backend.get(Bucket::Meta, keys::STORAGE_VERSION)?;
            let committed = match self.backend.snapshot().bucket(Bucket::Meta.name())? {
                Some(bucket) => bucket.get(keys::STORAGE_VERSION)?,
                None => None,
            };
            Ok::<_, pintle_mvcc::Error>([newest, committed])
        };
        Ok(read()?.iter().flatten().filter_map(|it| schema::read_storage_version(it)).max())
    }
}

impl State {
    /// Loads the state from a db file. Returns an error if a newer etcd wrote the file.
    pub fn open(backend: Backend, options: Options) -> Result<Self, Error> {
        Self::open_with(backend, options, PartialIndex::default())
    }

    /// Like [`State::open`], for a file whose bytes have all been passed to `partial`.
    pub fn open_with(
        backend: Backend,
        options: Options,
        partial: PartialIndex,
    ) -> Result<Self, Error> {
        let db = StateReader { backend: &backend };
        let applied =
            EntryId { index: db.get_u64(keys::CONSISTENT_INDEX)?, term: db.get_u64(keys::TERM)? };
        let stored = db.get(Bucket::Meta, keys::STORAGE_VERSION)?;
        let stored = stored.and_then(|value| schema::read_storage_version(&value));
        let storage_version = schema::stored_version(stored, applied.term > 0);
        if let Some(stored) = storage_version {
            schema::check_storage_version(stored)?;
        }
        let conf_state = match db.get(Bucket::Meta, keys::CONF_STATE)? {
            Some(value) => Some(schema::read_conf_state(&value)?),
            None => None,
        };
        let mut leases = db.leases(options.min_lease_ttl)?;
        let alarms = db.alarms()?;
        let membership = db.membership()?;
        if let Some(cluster) = membership.cluster_version() {
            schema::check_cluster_version(cluster)?;
        }
        let (auth, init_revision) = db.auth()?;
        let store = Store::open_with(backend.clone(), options.store, partial)?;
        let mut keys_without_lease = Vec::new();
        for (key, lease) in &store.lease_attachments {
            if !leases.attach(key, LeaseId(*lease)) {
                tracing::error!(lease = %LeaseId(*lease), "failed to attach a lease");
                keys_without_lease.push((key.clone(), LeaseId(*lease)));
            }
        }
        let views = Views {
            hub: Hub::new(Arc::new(store.reader.clone()), options.watch),
            reader: store.reader,
            leases: Leases::new(leases),
            alarms: Alarms::new(alarms),
            members: Members::new(membership),
            auth: Auth::new(auth),
            v2_tree: V2Tree::new(options.v2_history_len),
            backend,
            quota: options.quota,
        };
        let mut state = Self {
            writer: store.writer,
            views,
            options,
            applied,
            storage_version,
            conf_state,
            conf_state_changed: false,
            stored_applied: applied,
            resumed_compaction: store.resumed_compaction,
            keys_without_lease,
            is_applying: false,
        };
        state.write(init_revision);
        state.upgrade_storage_version()?;
        Ok(state)
    }

    /// Moves the watchers of `other`, which this state replaces, to this state. They continue from
    /// their current revision.
    pub fn take_watchers_from(&mut self, other: &Self) {
        let hub = other.views.hub.clone();
        hub.restored(Arc::new(self.views.reader.clone()));
        self.views.hub = hub;
        let v2_tree = other.views.v2_tree.clone();
        v2_tree.write().restore(self.views.v2_tree.snapshot());
        self.views.v2_tree = v2_tree;
    }

    /// Returns the last applied entry, or index 0 and term 0 before the first one.
    pub fn applied(&self) -> EntryId {
        self.applied
    }

    /// Sets the term of the last applied entry, which the caller takes from the log; 0 is unknown.
    /// etcd before 3.5 stores only the index, so the db file has no term or an outdated one.
    pub fn set_applied_term(&mut self, term: u64) {
        if term > 0 {
            self.applied.term = term;
        }
    }

    /// Returns the raft configuration from the db file, or the one set since.
    pub fn conf_state(&self) -> Option<&ConfState> {
        self.conf_state.as_ref()
    }

    /// Sets the configuration that raft returned for an accepted conf change.
    pub fn set_conf_state(&mut self, conf_state: ConfState) {
        self.conf_state = Some(conf_state);
        self.conf_state_changed = true;
    }

    /// Returns handles for reading the state on other threads.
    pub fn views(&self) -> &Views {
        &self.views
    }

    /// Returns the remaining work of a compaction that was not finished when the db file was last
    /// closed. Further calls return `None`.
    pub fn take_resumed_compaction(&mut self) -> Option<CompactJob> {
        self.resumed_compaction.take()
    }

    /// Returns the keys whose lease did not exist when the db file was opened. They never expire.
    pub fn keys_without_lease(&self) -> &[(Bytes, LeaseId)] {
        &self.keys_without_lease
    }

    /// Closes the active write buffer, including the index of the last applied entry, so that the
    /// backend can commit it. Returns false if there is nothing to write or the previous commit is
    /// not finished, and during a [`LongApply`].
    pub fn seal(&mut self) -> bool {
        if self.is_applying {
            return false;
        }
        // The db file gets only whole entries.
        self.writer.assert_no_unfinished_txn();
        assert!(self.applied.index >= self.stored_applied.index, "the stored index never falls");
        if self.applied != self.stored_applied {
            self.write([schema::consistent_index(self.applied.index)]);
            if self.applied.term > 0 {
                self.write([schema::term(self.applied.term)]);
            }
            self.stored_applied = self.applied;
        }
        if self.conf_state_changed
            && let Some(conf_state) = &self.conf_state
        {
            self.write([schema::conf_state(conf_state)]);
            self.conf_state_changed = false;
        }
        self.views.backend.seal()
    }

    /// Sets the storage version to an older one. The caller must make sure that the log since the
    /// last snapshot has no entries that the older etcd cannot read.
    pub fn downgrade_storage_version(&mut self, target: Version) -> Result<(), Error> {
        let Some(stored) = self.storage_version else { return Ok(()) };
        self.write(schema::migrate(stored, target)?);
        self.storage_version = Some(target.to_minor());
        Ok(())
    }

    /// Raises the storage version to the cluster version, if that is newer.
    pub(crate) fn upgrade_storage_version(&mut self) -> Result<(), Error> {
        let cluster = self.views.members.cluster_version();
        let (Some(stored), Some(cluster)) = (self.storage_version, cluster) else { return Ok(()) };
        if cluster > stored {
            self.write(schema::migrate(stored, cluster)?);
            self.storage_version = Some(cluster.to_minor());
        }
        Ok(())
    }

    /// Returns the cluster version if it is older than the storage version, as it is after a
    /// downgrade was enabled.
    ///
    /// Returns `None` for cluster versions below 3.5: a new cluster has such a version until the
    /// leader knows the versions of all members.
    pub fn storage_downgrade_target(&self) -> Option<Version> {
        let agreed = self.views.members.cluster_version()?.to_minor();
        schema::check_storage_version(agreed).ok()?;
        self.storage_version.filter(|stored| stored.to_minor() > agreed).map(|_| agreed)
    }

    pub(crate) fn write(&self, records: impl IntoIterator<Item = RecordWrite>) {
        records.into_iter().for_each(|record| record.write(&self.views.backend));
    }
}

/// Reads the records of the db file when the state is opened.
struct StateReader<'a> {
    backend: &'a Backend,
}

impl StateReader<'_> {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(self.backend.get(bucket, key).map_err(pintle_mvcc::Error::from)?)
    }

    fn get_u64(&self, key: &'static [u8]) -> Result<u64, Error> {
        match self.get(Bucket::Meta, key)? {
            Some(value) => schema::read_u64(Bucket::Meta, key, &value),
            None => Ok(0),
        }
    }

    fn read_all<T>(
        &self,
        bucket: Bucket,
        read: impl Fn(&[u8], &[u8]) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let all = self.backend.range(bucket, Bound::Unbounded, Bound::Unbounded, usize::MAX);
        all.map_err(pintle_mvcc::Error::from)?.iter().map(|(key, value)| read(key, value)).collect()
    }

    fn leases(&self, min_ttl: i64) -> Result<LeaseTable, Error> {
        let mut table = LeaseTable::default();
        for lease in self.read_all(Bucket::Lease, schema::read_lease)? {
            table.insert(Lease { ttl: lease.ttl.max(min_ttl), ..lease });
        }
        Ok(table)
    }

    fn alarms(&self) -> Result<AlarmSet, Error> {
        Ok(AlarmSet::new(self.read_all(Bucket::Alarm, |key, _| schema::read_alarm(key))?))
    }

    fn membership(&self) -> Result<Membership, Error> {
        let members = self.read_all(Bucket::Members, schema::read_member)?;
        let removed =
            self.read_all(Bucket::MembersRemoved, |key, _| schema::read_removed_member(key))?;
        let version = match self.get(Bucket::Cluster, keys::CLUSTER_VERSION)? {
            Some(value) => Some(schema::read_cluster_version(&value)?),
            None => None,
        };
        let mut membership = Membership::new(members, removed, version);
        if let Some(value) = self.get(Bucket::Cluster, keys::DOWNGRADE)? {
            membership.set_downgrade(schema::read_downgrade(&value)?);
        }
        Ok(membership)
    }

    fn auth(&self) -> Result<(AuthStore, Option<RecordWrite>), Error> {
        let enabled = self.get(Bucket::Auth, keys::AUTH_ENABLED)?;
        let revision = match self.get(Bucket::Auth, keys::AUTH_REVISION)? {
            Some(value) => schema::read_auth_revision(&value)?,
            None => 0,
        };
        let users = self.read_all(Bucket::AuthUsers, schema::read_user)?;
        let roles = self.read_all(Bucket::AuthRoles, schema::read_role)?;
        let enabled = enabled.is_some_and(|value| schema::read_auth_enabled(&value));
        let mut store = AuthStore::restore(enabled, revision, users, roles);
        let init_revision = store.init_revision();
        Ok((store, init_revision))
    }
}
