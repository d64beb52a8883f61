//! Changes of a db file that no member uses, for the offline tool.

use std::fmt::Display;
use std::ops::Bound;

use pintle_mvcc::{Backend, Bucket, CompactJob, CompactionProgress};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::AlarmMember;
use pintle_proto::raftpb::{ConfChange, ConfState, Entry, EntryType};
use pintle_v2store::{DEFAULT_HISTORY_LEN, Store, UnixTime};

use crate::members::cluster_files;
use crate::schema::{self, keys};
use crate::{Effect, EntryId, EntryRequest, Error, Member, MemberChange, State, V2Tree, Version};

/// The number of records that a compaction handles between two looks at the size of the changes.
const COMPACTION_STEP: usize = 10_000;

/// The state in a db file, as far as it can be read without loading the keys.
#[derive(Debug, Clone)]
pub struct StoredSummary {
    /// The active alarms.
    pub alarms: Vec<AlarmMember>,
    /// The number of members.
    pub members: usize,
    /// Whether there is a lease.
    pub has_leases: bool,
    /// Whether authentication is enabled.
    pub is_auth_enabled: bool,
    /// The target version of an enabled downgrade.
    pub downgrade_target: Option<String>,
}

/// Reads the summary of a db file.
pub fn stored_summary(backend: &Backend) -> Result<StoredSummary, Error> {
    let get = |bucket, key: &[u8]| backend.get(bucket, key).map_err(pintle_mvcc::Error::from);
    let records = |bucket, limit| {
        backend
            .range(bucket, Bound::Unbounded, Bound::Unbounded, limit)
            .map_err(pintle_mvcc::Error::from)
    };
    let alarms = records(Bucket::Alarm, usize::MAX)?;
    let auth = get(Bucket::Auth, keys::AUTH_ENABLED)?;
    let downgrade = get(Bucket::Cluster, keys::DOWNGRADE)?;
    let downgrade = downgrade.map(|value| schema::read_downgrade(&value)).transpose()?;
    Ok(StoredSummary {
        alarms: alarms.iter().map(|(key, _)| schema::read_alarm(key)).collect::<Result<_, _>>()?,
        members: records(Bucket::Members, usize::MAX)?.len(),
        has_leases: !records(Bucket::Lease, 1)?.is_empty(),
        is_auth_enabled: auth.is_some_and(|value| schema::read_auth_enabled(&value)),
        downgrade_target: downgrade.filter(|it| it.enabled).map(|it| it.target_version),
    })
}

/// Returns the ids of the members in a db file.
pub fn stored_member_ids(backend: &Backend) -> Result<Vec<u64>, Error> {
    let records = backend.range(Bucket::Members, Bound::Unbounded, Bound::Unbounded, usize::MAX);
    let records = records.map_err(pintle_mvcc::Error::from)?;
    records.iter().map(|(key, value)| Ok(schema::read_member(key, value)?.id.0)).collect()
}

/// Returns the cluster version that is recorded in a db file.
pub fn recorded_cluster_version(backend: &Backend) -> Result<Option<Version>, Error> {
    let field =
        backend.get(Bucket::Cluster, keys::CLUSTER_VERSION).map_err(pintle_mvcc::Error::from)?;
    field.map(|value| schema::read_cluster_version(&value)).transpose()
}

/// Replaces all members by those of a new cluster, whose log begins with entries up to `applied`.
/// Ids of removed members are forgotten.
pub fn replace_members(
    backend: &Backend,
    members: &[Member],
    conf_state: &ConfState,
    applied: EntryId,
) -> Result<(), Error> {
    remove_members(backend)?;
    members.iter().for_each(|member| schema::member_put(member).write(backend));
    schema::consistent_index(applied.index).write(backend);
    schema::term(applied.term).write(backend);
    schema::conf_state(conf_state).write(backend);
    Ok(())
}

/// Removes all members, and forgets the ids of earlier ones.
pub fn remove_members(backend: &Backend) -> Result<(), Error> {
    for bucket in [Bucket::Members, Bucket::MembersRemoved] {
        let old = backend.range(bucket, Bound::Unbounded, Bound::Unbounded, usize::MAX);
        for (key, _) in old.map_err(pintle_mvcc::Error::from)? {
            backend.delete(bucket, key);
        }
    }
    Ok(())
}

/// Returns the data of the first raft snapshot of a new cluster: the members in the key tree of the
/// v2 API, without any keys.
pub fn initial_snapshot_data(members: &[Member]) -> Vec<u8> {
    encode_with_members(Store::new(DEFAULT_HISTORY_LEN), members)
}

/// Like [`initial_snapshot_data`], with the keys and users of another cluster's tree. Its index is
/// raised by `index_bump`, and its events are dropped.
pub fn initial_snapshot_data_with_keys(
    members: &[Member],
    tree: &V2Tree,
    index_bump: u64,
) -> Vec<u8> {
    let mut store = Store::new(DEFAULT_HISTORY_LEN);
    store.restore(tree.snapshot());
    store.replace_cluster_files([]);
    // A larger index would not be accepted in a snapshot.
    store.continue_from(store.index().saturating_add(index_bump).min(u64::MAX / 4));
    encode_with_members(store, members)
}

fn encode_with_members(mut store: Store, members: &[Member]) -> Vec<u8> {
    for member in members {
        let change = MemberChange::Add(member.clone());
        cluster_files::record_change(&mut store, &change, Some(member));
    }
    store.snapshot().encode()
}

impl State {
    /// Applies an entry of a stored log, without raft and without a client. A compaction is only
    /// scheduled, and returned. If nobody runs it, a member does so after its start.
    pub fn apply_stored(&mut self, entry: &Entry) -> Result<Option<CompactJob>, Error> {
        let at = EntryId { index: entry.index(), term: entry.term() };
        let malformed =
            |reason: &dyn Display| Error::Entry { index: at.index, reason: reason.to_string() };
        let data = entry.data.clone().unwrap_or_default();
        if entry.r#type() != EntryType::EntryNormal {
            let change = ConfChange::decode(data).map_err(|error| malformed(&error))?;
            return self.apply_conf_change(at, &change).map(|_| None);
        }
        match EntryRequest::read(&data).map_err(|error| malformed(&error))? {
            EntryRequest::Request(request) | EntryRequest::FromV2(request) => {
                if let Effect::Compaction(job) = self.apply(at, &request, false)?.effect {
                    return Ok(Some(job));
                }
            }
            // The time only determines the `ttl` in replies and events.
            EntryRequest::V2(request) => drop(self.apply_v2(at, &request, UnixTime(0))),
            EntryRequest::Empty => self.apply_empty(at),
        }
        Ok(None)
    }

    /// Carries out a compaction of a replay, and commits it so that its pages are used again. The
    /// db file would otherwise get all that the replay writes, and exceed the quota.
    pub fn run_compaction(
        &mut self,
        job: &mut CompactJob,
        buffer_bytes: usize,
    ) -> Result<(), Error> {
        // It never has to wait: there are no readers, and all earlier ones are done.
        while job.step(COMPACTION_STEP)? == CompactionProgress::More {
            self.commit_if_full(buffer_bytes)?;
        }
        self.commit()
    }

    /// Commits the applied entries to the db file if their changes have reached this size.
    pub fn commit_if_full(&mut self, buffer_bytes: usize) -> Result<(), Error> {
        if self.views.backend.pending().bytes >= buffer_bytes { self.commit() } else { Ok(()) }
    }

    /// Commits the applied entries to the db file, on this thread.
    pub fn commit(&mut self) -> Result<(), Error> {
        self.seal();
        self.views.backend.commit_sealed().map_err(pintle_mvcc::Error::from)?;
        Ok(())
    }
}

/// Returns the storage version that is recorded in a db file. There is none before 3.6.
pub fn recorded_storage_version(backend: &Backend) -> Result<Option<Version>, Error> {
    let field =
        backend.get(Bucket::Meta, keys::STORAGE_VERSION).map_err(pintle_mvcc::Error::from)?;
    Ok(field.and_then(|value| schema::read_storage_version(&value)))
}

/// Returns the storage version of a db file, or `None` if etcd 3.4 or older has written it.
pub fn storage_version(backend: &Backend) -> Result<Option<Version>, Error> {
    let term = stored_number(backend, keys::TERM)?;
    Ok(schema::stored_version(recorded_storage_version(backend)?, term > 0))
}

/// Returns the last entry that was applied to a db file. etcd 3.4 stores no term, which is then 0.
pub fn stored_applied(backend: &Backend) -> Result<EntryId, Error> {
    let index = stored_number(backend, keys::CONSISTENT_INDEX)?;
    Ok(EntryId { index, term: stored_number(backend, keys::TERM)? })
}

fn stored_number(backend: &Backend, key: &'static [u8]) -> Result<u64, Error> {
    let value = backend.get(Bucket::Meta, key).map_err(pintle_mvcc::Error::from)?;
    value.map_or(Ok(0), |value| schema::read_u64(Bucket::Meta, key, &value))
}

/// Sets the storage version of a db file, without any checks.
pub fn set_storage_version(backend: &Backend, version: Version) {
    schema::storage_version(version).write(backend);
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use pintle_env::SimDisk;

    use super::*;
    use crate::{MemberId, Options, ReplayedState};

    fn member(id: u64) -> Member {
        let (name, peer_urls) = (format!("m{id}"), vec![format!("http://m{id}:2380")]);
        Member { id: MemberId(id), name, peer_urls, ..Member::default() }
    }

    fn backend() -> Backend {
        let options =
            pintle_bolt::Options { grow_bytes: 64 << 10, ..pintle_bolt::Options::default() };
        let backend = Backend::open(Arc::new(SimDisk::new(1)), Path::new("/db"), options);
        backend.expect("the db file can be created")
    }

    #[test]
    fn a_new_cluster_has_only_its_own_members() {
        let backend = backend();
        let applied = |index| EntryId { index, term: 1 };
        let conf_state = |voters| ConfState { voters, ..ConfState::default() };
        replace_members(&backend, &[member(1), member(2)], &conf_state(vec![1, 2]), applied(2))
            .expect("the db file is readable");
        backend.put(Bucket::MembersRemoved, "9".into(), "removed".into());
        replace_members(&backend, &[member(3)], &conf_state(vec![3]), applied(1))
            .expect("the db file is readable");
        let state = State::open(backend, Options::default()).expect("a valid state");
        assert_eq!(state.applied(), applied(1));
        assert_eq!(state.conf_state().map(|it| it.voters.clone()), Some(vec![3]));
        let membership = state.views().members.membership();
        assert_eq!(membership.members().cloned().collect::<Vec<_>>(), [member(3)]);
        assert_eq!(membership.removed().count(), 0);
    }

    #[test]
    fn the_first_snapshot_has_the_members() {
        let members = [member(1), member(2)];
        let data = initial_snapshot_data(&members);
        let snapshot = pintle_proto::raftpb::Snapshot { data: Some(data.into()), metadata: None };
        let replayed = ReplayedState::at_snapshot(&snapshot, 7, 10);
        let replayed = replayed.expect("the snapshot is valid");
        assert_eq!(replayed.cluster_version(), None);
        let text = String::from_utf8_lossy(snapshot.data());
        for member in &members {
            assert!(text.contains(&format!("/0/members/{}/raftAttributes", member.id)), "{text}");
        }
        assert!(text.contains(r#""CurrentIndex":2"#), "{text}");
    }

    #[test]
    fn the_storage_version_can_be_changed() {
        let backend = backend();
        assert_eq!(storage_version(&backend).expect("readable"), None);
        schema::term(2).write(&backend);
        assert_eq!(storage_version(&backend).expect("readable"), Some(Version::new(3, 5)));
        set_storage_version(&backend, Version::new(3, 7));
        assert_eq!(storage_version(&backend).expect("readable"), Some(Version::new(3, 7)));
        set_storage_version(&backend, Version::new(3, 5));
        assert_eq!(recorded_storage_version(&backend).expect("readable"), None);
    }
}
