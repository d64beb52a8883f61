//! The whole state after one entry, for a backup.

use std::sync::Arc;

use pintle_mvcc::QuotaExemption;
use pintle_proto::raftpb::{ConfState, Snapshot, SnapshotMetadata};

use crate::{EntryId, Options, State};

/// The parts of the state that are not in the db file. They are the content of a `.snap` file.
#[derive(Debug, Clone)]
pub struct SnapshotInfo {
    applied: EntryId,
    revision: i64,
    conf_state: ConfState,
    v2_tree: pintle_v2store::Snapshot,
}

/// The db file and the rest of the state after the same entry. While it exists, the pages of the db
/// file are not used again. They do not count towards the quota, or a slow backup would use it up.
#[derive(Debug, Clone)]
pub struct Image {
    info: SnapshotInfo,
    db: pintle_bolt::ReadTx,
    options: Options,
    _exemption: Arc<QuotaExemption>,
}

impl SnapshotInfo {
    /// Returns those of the current state, or `None` if it has no raft configuration.
    pub fn of(state: &State) -> Option<Self> {
        let (conf_state, views) = (state.conf_state()?.clone(), state.views());
        let (revision, v2_tree) = (views.reader.current_revision(), views.v2_tree.snapshot());
        Some(Self { applied: state.applied(), revision, conf_state, v2_tree })
    }

    /// Returns the last entry that it includes.
    pub fn applied(&self) -> EntryId {
        self.applied
    }

    /// Encodes the snapshot. This takes long if there are many keys of the v2 API.
    pub fn to_snapshot(&self) -> Snapshot {
        let metadata = SnapshotMetadata {
            conf_state: Some(self.conf_state.clone()),
            index: Some(self.applied.index),
            term: Some(self.applied.term),
        };
        Snapshot { data: Some(self.v2_tree.encode().into()), metadata: Some(metadata) }
    }
}

impl Image {
    /// Pairs `info` with the last commit of the db file, which must end with the same entry.
    pub fn new(info: SnapshotInfo, state: &State) -> Self {
        let (backend, options) = (&state.views().backend, state.options);
        Self { info, db: backend.snapshot(), options, _exemption: backend.exempt_reader().into() }
    }

    /// Returns the last entry that it includes.
    pub fn applied(&self) -> EntryId {
        self.info.applied
    }

    /// Returns the revision after that entry.
    pub fn revision(&self) -> i64 {
        self.info.revision
    }

    /// Returns the db file.
    pub fn db(&self) -> &pintle_bolt::ReadTx {
        &self.db
    }

    /// Returns the options of the member.
    pub fn options(&self) -> Options {
        self.options
    }

    /// Returns the rest of the state, as [`SnapshotInfo::to_snapshot`] does.
    pub fn snapshot(&self) -> Snapshot {
        self.info.to_snapshot()
    }
}
