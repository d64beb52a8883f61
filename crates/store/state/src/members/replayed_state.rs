//! Reconstruction of the key tree of the v2 API and of the membership from the snapshot file and
//! the log.
//!
//! The key tree is not in the db file. The membership is, but can be wrong there, and no etcd up to
//! 3.6 starts raft from it. etcd 3.5.0 to 3.5.19 never updated the record of an existing member, so
//! promoted learners are still learners there. A restore with etcd 3.4 left the members of the old
//! cluster in it.

use std::collections::BTreeSet;

use pintle_proto::Message as _;
use pintle_proto::raftpb::{ConfChange, ConfState, Entry, EntryType, Snapshot};
use pintle_v2store::{Store, UnixTime};

use super::cluster_files::{self, ClusterFileError, read_membership};
use super::{
    Attributes, ConfChangeContext, ConfChangeError, ConfChangeKind, Member, Membership, cluster_id,
};
use crate::{EntryRequest, Error, MemberId, State, Version, schema, v2_tree};

/// The key tree and the membership after some entry of the log. They start empty, as for a new
/// cluster, or from a snapshot.
#[derive(Debug)]
pub struct ReplayedState {
    membership: Membership,
    v2_store: Store,
    last_v2_request: u64,
}

/// The data of a raft snapshot cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotDataError {
    /// It is no v2 store.
    #[error(transparent)]
    Store(#[from] pintle_v2store::SnapshotError),
    /// It has invalid members.
    #[error(transparent)]
    ClusterFile(#[from] ClusterFileError),
}

impl ReplayedState {
    /// Starts before the first entry of the log. `history_len` is the number of v2 events to keep.
    pub fn empty(history_len: usize) -> Self {
        let (membership, v2_store) = (Membership::default(), Store::new(history_len));
        Self { membership, v2_store, last_v2_request: 0 }
    }

    /// Starts from a raft snapshot. `cluster` is the cluster id.
    pub fn at_snapshot(
        snapshot: &Snapshot,
        cluster: u64,
        history_len: usize,
    ) -> Result<Self, SnapshotDataError> {
        let mut v2_store = Store::new(history_len);
        v2_store.restore(pintle_v2store::Snapshot::decode(snapshot.data())?);
        let membership = read_membership(&v2_store.reader())?;
        let metadata = snapshot.metadata.as_ref();
        let conf_state = metadata.and_then(|metadata| metadata.conf_state.as_ref());
        let membership = with_conf_state(membership, conf_state, cluster);
        Ok(Self { membership, v2_store, last_v2_request: 0 })
    }

    /// Starts from the membership in the db file, without keys of the v2 API, if there is no
    /// snapshot.
    pub fn without_snapshot(
        membership: Membership,
        conf_state: Option<&ConfState>,
        cluster: u64,
        history_len: usize,
    ) -> Self {
        let membership = with_conf_state(membership, conf_state, cluster);
        Self { membership, ..Self::empty(history_len) }
    }

    /// Replays the entries that follow the start. `stored` is the membership in the db file, and
    /// `now` is the wall clock, which only determines the `ttl` in events.
    ///
    /// Tools do not know the member's `--max-learners`. Without it, a learner that has asked twice
    /// counts as refused at first only if another learner was there, as with the default of 1. If
    /// that is wrong, members and keys are the same, and only the indexes of v2 keys can differ.
    pub fn replay_all<E: From<Error>>(
        &mut self,
        mut entries: impl Iterator<Item = Result<Entry, E>> + Clone,
        stored: &Membership,
        max_learners: Option<usize>,
        now: UnixTime,
    ) -> Result<(), E> {
        while let Some(entry) = entries.next().transpose()? {
            // A learner that is refused has the same id if it asks again within a second. The db
            // file does not tell which attempt has succeeded, but v2 indexes depend on that.
            let was_refused = self.membership.learners().count() >= max_learners.unwrap_or(1)
                && is_repeated_addition(&entry, &entries)?;
            if !was_refused {
                self.replay(&entry, stored, now)?;
            }
        }
        Ok(())
    }

    fn replay(&mut self, entry: &Entry, stored: &Membership, now: UnixTime) -> Result<(), Error> {
        let malformed = |reason: String| Error::Entry { index: entry.index(), reason };
        let data = entry.data.clone().unwrap_or_default();
        match entry.r#type() {
            EntryType::EntryConfChange => {
                let change =
                    ConfChange::decode(data).map_err(|error| malformed(error.to_string()))?;
                self.replay_change(&change, stored).map_err(malformed)
            }
            EntryType::EntryNormal => {
                let request =
                    EntryRequest::read(&data).map_err(|error| malformed(error.to_string()))?;
                if matches!(request, EntryRequest::FromV2(_) | EntryRequest::V2(_)) {
                    self.last_v2_request = entry.index();
                }
                self.replay_request(entry.index(), request, now);
                Ok(())
            }
            EntryType::EntryConfChangeV2 => Err(malformed("conf change of version 2".to_owned())),
        }
    }

    fn replay_change(&mut self, change: &ConfChange, stored: &Membership) -> Result<(), String> {
        let kind = ConfChangeKind::of(change).ok_or("conf change of unknown type")?;
        let id = MemberId(change.node_id());
        // An added learner was accepted only if `--max-learners` allowed it at that time. If it was
        // accepted, the db file contains it as a member or as a removed id.
        let left_no_trace = stored.member(id).is_none() && !stored.is_removed(id);
        if kind == ConfChangeKind::AddLearnerNode && left_no_trace {
            return Ok(());
        }
        match self.membership.check_change(kind, id, change.context(), usize::MAX) {
            Ok(change) => {
                let changed = self.membership.apply_change(&change);
                cluster_files::record_change(&mut self.v2_store, &change, changed.as_ref());
                Ok(())
            }
            Err(ConfChangeError::Rejected(_)) => Ok(()),
            Err(ConfChangeError::Malformed(reason)) => Err(reason),
        }
    }

    fn replay_request(&mut self, log_index: u64, request: EntryRequest, now: UnixTime) {
        let request = match request {
            EntryRequest::Request(request) | EntryRequest::FromV2(request) => request,
            EntryRequest::V2(request) => {
                let version = self.membership.cluster_version();
                v2_tree::apply(&mut self.v2_store, log_index, &request, version, now);
                return;
            }
            EntryRequest::Empty => return,
        };
        if let Some(set) = &request.cluster_member_attr_set {
            let published = set.member_attributes.clone().unwrap_or_default();
            let attributes =
                Attributes { name: published.name, client_urls: published.client_urls };
            let member = self.membership.set_attributes(MemberId(set.member_id), attributes);
            if let Some(member) = member {
                cluster_files::record_attributes(&mut self.v2_store, &member);
            }
        }
        if let Some(set) = &request.cluster_version_set
            && let Ok(version) = set.ver.parse::<Version>()
        {
            self.membership.set_cluster_version(version);
            cluster_files::record_version(&mut self.v2_store, version);
        }
    }

    /// Returns the cluster version.
    pub fn cluster_version(&self) -> Option<Version> {
        self.membership.cluster_version()
    }

    /// Returns the index of the last replayed v2 request, or 0.
    pub fn last_v2_request(&self) -> u64 {
        self.last_v2_request
    }

    /// Adds data that only the db file has: names of members without client URLs (snapshot files
    /// omit them), ids removed before the log starts, and versions.
    fn merged_with(&self, stored: &Membership) -> Membership {
        let mut merged = self.membership.clone();
        let ids: Vec<_> = merged.members().map(|member| member.id).collect();
        for known in ids.into_iter().filter_map(|id| stored.member(id)) {
            merged.edit(known.id, |member| {
                if member.peer_urls.is_empty() {
                    member.peer_urls.clone_from(&known.peer_urls);
                }
                // Client URLs would say that the member has run. After a restore by etcd 3.4, the
                // db file has those of the former cluster.
                if member.client_urls.is_empty() {
                    member.name.clone_from(&known.name);
                }
            });
        }
        for id in stored.removed() {
            if merged.member(id).is_none() {
                merged.remove(id);
            }
        }
        merged.set_downgrade(stored.downgrade().clone());
        if let Some(version) = stored.cluster_version() {
            merged.set_cluster_version(version);
        }
        merged
    }
}

/// Returns whether an entry adds a learner without recording a limit, and the next change of that
/// id adds it too.
fn is_repeated_addition<E>(
    entry: &Entry,
    later: &(impl Iterator<Item = Result<Entry, E>> + Clone),
) -> Result<bool, E> {
    let change_of = |entry: &Entry| {
        let data = entry.data.as_ref().filter(|_| entry.r#type() == EntryType::EntryConfChange)?;
        let change = ConfChange::decode(data.clone()).ok()?;
        Some((ConfChangeKind::of(&change)?, change))
    };
    let Some((ConfChangeKind::AddLearnerNode, first)) = change_of(entry) else { return Ok(false) };
    if ConfChangeContext::from_json(first.context()).is_ok_and(|it| it.max_learners.is_some()) {
        return Ok(false);
    }
    for entry in later.clone() {
        if let Some((kind, _)) = change_of(&entry?).filter(|(_, it)| it.node_id == first.node_id) {
            return Ok(kind == ConfChangeKind::AddLearnerNode);
        }
    }
    Ok(false)
}

/// Returns `membership`, corrected by the raft configuration: only its voters and learners belong
/// to the cluster.
///
/// The configuration is ignored if it belongs to another cluster. This happens after a restore,
/// which leaves the configuration of the old cluster in the db file; pintle up to commit c4e578b
/// also copied it into snapshot files. It was replaced with the first conf change. So it can only
/// be wrong while the cluster still has its initial members, which the cluster id proves.
fn with_conf_state(
    mut membership: Membership,
    conf_state: Option<&ConfState>,
    cluster: u64,
) -> Membership {
    let Some(ConfState { voters, learners, .. }) = conf_state else { return membership };
    let ids = || voters.iter().chain(learners).map(|id| MemberId(*id));
    let outsiders: Vec<_> = membership
        .members()
        .map(|member| member.id)
        .filter(|id| ids().all(|it| it != *id))
        .collect();
    let same_members = outsiders.is_empty() && ids().all(|id| membership.member(id).is_some());
    if !same_members && cluster_id(membership.members().map(|member| member.id)) == cluster {
        return membership;
    }
    for id in outsiders {
        membership.forget(id);
    }
    for id in ids() {
        let is_learner = learners.contains(&id.0);
        if membership.edit(id, |member| member.is_learner = is_learner).is_none() {
            membership.insert(Member { id, is_learner, ..Member::default() });
        }
    }
    membership
}

/// A member whose record in the db file was corrected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CorrectedMember {
    /// The previous record, or `None` if there was none.
    pub stored: Option<Member>,
    /// The corrected member, or `None` if it does not belong to the cluster.
    pub corrected: Option<Member>,
}

impl State {
    /// Takes over the key tree of the v2 API, and replaces the stored membership by the one
    /// reconstructed from the log. Returns the differences to the stored one.
    pub fn complete(&mut self, mut replayed: ReplayedState) -> Vec<CorrectedMember> {
        let stored = self.views.members.membership();
        let merged = replayed.merged_with(&stored);
        cluster_files::correct(&mut replayed.v2_store, &merged);
        *self.views.v2_tree.write() = replayed.v2_store;
        if merged == stored {
            return Vec::new();
        }
        let mut corrections = Vec::new();
        let ids: BTreeSet<_> = stored.members().chain(merged.members()).map(|it| it.id).collect();
        for id in ids {
            let (before, after) = (stored.member(id), merged.member(id));
            if before != after {
                self.write([after.map_or_else(|| schema::member_deleted(id), schema::member_put)]);
                let (stored, corrected) = (before.cloned(), after.cloned());
                corrections.push(CorrectedMember { stored, corrected });
            }
        }
        let added = merged.removed().filter(|id| !stored.is_removed(*id));
        self.write(added.map(schema::removed_member_put));
        let revived = stored.removed().filter(|id| !merged.is_removed(*id));
        self.write(revived.map(schema::removed_member_deleted));
        if let (None, Some(version)) = (stored.cluster_version(), merged.cluster_version()) {
            self.write([schema::cluster_version(version)]);
        }
        *self.views.members.write() = merged;
        corrections
    }
}

#[cfg(test)]
mod tests {
    use pintle_proto::raftpb::{ConfChangeType, SnapshotMetadata};

    use super::*;

    fn member(id: u64, is_learner: bool) -> Member {
        let peer_urls = vec![format!("http://m{id}:2380")];
        let client_urls = vec![format!("http://m{id}:2379")];
        Member { id: MemberId(id), peer_urls, is_learner, name: format!("m{id}"), client_urls }
    }

    fn conf_state(voters: &[u64], learners: &[u64]) -> ConfState {
        ConfState { voters: voters.to_vec(), learners: learners.to_vec(), ..ConfState::default() }
    }

    fn ids(membership: &Membership) -> Vec<(u64, bool)> {
        membership.members().map(|member| (member.id.0, member.is_learner)).collect()
    }

    fn conf_change(index: u64, kind: ConfChangeType, member: Member, is_promote: bool) -> Entry {
        let node_id = Some(member.id.0);
        let context = ConfChangeContext { member, is_promote, max_learners: None }.to_json();
        let change = ConfChange {
            r#type: Some(kind as i32),
            node_id,
            context: Some(context.into()),
            ..ConfChange::default()
        };
        Entry {
            r#type: Some(EntryType::EntryConfChange as i32),
            index: Some(index),
            data: Some(change.encode_to_vec().into()),
            ..Entry::default()
        }
    }

    #[test]
    fn voters_are_taken_from_the_conf_state_of_the_snapshot() {
        // etcd 3.6 writes the membership of its db file, which is wrong after an upgrade from
        // 3.5.16.
        let stored =
            Membership::new([member(1, false), member(2, true), member(9, false)], [], None);
        let metadata = SnapshotMetadata {
            conf_state: Some(conf_state(&[1, 2], &[])),
            ..SnapshotMetadata::default()
        };
        let mut store = Store::new(1);
        cluster_files::correct(&mut store, &stored);
        let data = Some(store.snapshot().encode().into());
        let snapshot = Snapshot { data, metadata: Some(metadata) };
        let recorded = ReplayedState::at_snapshot(&snapshot, 7, 1).expect("a v2 store");
        assert_eq!(ids(&recorded.membership), [(1, false), (2, false)]);
        assert!(!recorded.membership.is_removed(MemberId(9)), "it never belonged to this cluster");
    }

    #[test]
    fn ignores_the_conf_state_of_the_cluster_before_a_restore() {
        let restored = || Membership::new([1, 2, 3].map(|id| member(id, false)), [], None);
        let cluster = cluster_id([1, 2, 3].map(MemberId));
        for old in [conf_state(&[1], &[]), conf_state(&[1, 2, 3, 4], &[]), conf_state(&[8], &[])] {
            assert_eq!(with_conf_state(restored(), Some(&old), cluster), restored(), "{old:?}");
        }
        let changed = conf_state(&[1, 2], &[]);
        let corrected = with_conf_state(restored(), Some(&changed), 7);
        assert_eq!(ids(&corrected), [(1, false), (2, false)]);
    }

    #[test]
    fn replays_a_learner_only_if_it_was_accepted() {
        use ConfChangeType::{ConfChangeAddLearnerNode, ConfChangeAddNode};
        let taken = conf_change(1, ConfChangeAddLearnerNode, member(2, true), false);
        let refused = conf_change(2, ConfChangeAddLearnerNode, member(3, true), false);
        let promotion = conf_change(3, ConfChangeAddNode, member(2, false), true);
        // A db file of etcd 3.5.16: the promotion was not written to it.
        let stored = Membership::new([member(1, false), member(2, true)], [], None);
        let mut recorded = ReplayedState::without_snapshot(
            Membership::new([member(1, false)], [], None),
            Some(&conf_state(&[1], &[])),
            7,
            1,
        );
        for entry in [taken, refused, promotion] {
            recorded.replay(&entry, &stored, UnixTime(0)).expect("conf changes");
        }
        assert_eq!(ids(&recorded.membership), [(1, false), (2, false)]);
    }

    #[test]
    fn a_learner_that_has_asked_twice_is_added_by_the_attempt_that_had_a_place() {
        let add =
            |id| conf_change(1, ConfChangeType::ConfChangeAddLearnerNode, member(id, true), false);
        let promote =
            |id| conf_change(1, ConfChangeType::ConfChangeAddNode, member(id, false), true);
        let stored = Membership::new([member(2, false), member(3, true)], [], None);
        let replay = |entries: &[Entry], limit| {
            let mut replayed = ReplayedState::empty(1);
            let entries = entries.iter().cloned().map(Ok::<_, Error>);
            replayed.replay_all(entries, &stored, limit, UnixTime(0)).expect("conf changes");
            assert_eq!(ids(&replayed.membership), ids(&stored));
            replayed.v2_store.snapshot().encode()
        };
        let log = [add(2), add(3), promote(2), add(3), add(2)];
        assert_eq!(replay(&log, None), replay(&[add(2), promote(2), add(3)], Some(1)));
        assert_eq!(replay(&log, Some(2)), replay(&log[..3], Some(2)));
        // A limit that was lowered since then loses no member and no promotion.
        replay(&log, Some(0));
    }

    #[test]
    fn client_urls_that_only_the_db_file_has_are_dropped() {
        let client_urls = vec!["http://old:2379".to_owned()];
        let stored = Membership::new([Member { client_urls, ..member(1, false) }], [], None);
        let unstarted = Member { client_urls: Vec::new(), ..member(1, false) };
        let membership = Membership::new([unstarted], [], None);
        let recorded = ReplayedState::without_snapshot(membership.clone(), None, 7, 1);
        assert_eq!(recorded.merged_with(&stored), membership);
    }

    #[test]
    fn names_and_old_removed_ids_are_taken_from_the_db_file() {
        let nameless = Member { name: String::new(), client_urls: Vec::new(), ..member(1, false) };
        let moved = Member { peer_urls: vec!["http://new:2380".to_owned()], ..member(2, false) };
        let membership =
            Membership::new([nameless.clone(), moved.clone()], [], Some(Version::new(3, 4)));
        let recorded = ReplayedState::without_snapshot(membership, None, 7, 1);
        let named = Member { name: "m1".to_owned(), ..nameless };
        let removed = [MemberId(2), MemberId(5)];
        let stored = Membership::new([named.clone(), member(2, false)], removed, None);
        let merged = recorded.merged_with(&stored);
        let expected = Membership::new([named, moved], [MemberId(5)], Some(Version::new(3, 4)));
        assert_eq!(merged, expected);
    }
}
