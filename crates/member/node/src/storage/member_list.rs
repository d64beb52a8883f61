//! The members and the keys of the v2 API from snapshot files and the log, and the correction of
//! the list of members in the db file.
//!
//! Several versions of etcd have left wrong lists there, see [`ReplayedState`]. Raft must not
//! start from them: a member that misses voters takes writes for committed that most members do
//! not have.

use std::path::Path;

use pintle_env::Disk;
use pintle_raft::{ConfState, NodeId, Snapshot};
use pintle_state::{CorrectedMember, ReplayedState, State};
use pintle_wal::SnapshotId;

use crate::Fatal;
use crate::wire::{self, Payload};

/// Reads members and keys at a snapshot of the log from its file. Returns `None`, after a warning,
/// if that is missing or damaged.
pub(crate) fn at_snapshot(
    disk: &dyn Disk,
    snap_dir: &Path,
    snapshot: SnapshotId,
    cluster_id: u64,
    history_len: usize,
) -> Option<ReplayedState> {
    if snapshot.index == 0 {
        return Some(ReplayedState::empty(history_len));
    }
    let path = snap_dir.join(pintle_wal::snap::file_name(snapshot.term, snapshot.index));
    let read = pintle_wal::snap::read(disk, &path).map_err(|error| error.to_string());
    let replayed = read.and_then(|snapshot| {
        ReplayedState::at_snapshot(&snapshot, cluster_id, history_len)
            .map_err(|error| error.to_string())
    });
    let warn = |error: &String| {
        tracing::warn!(
            path = %path.display(),
            error,
            "cannot read the snapshot file; members are taken from the db file, and keys of the v2 \
             API are lost"
        );
    };
    replayed.inspect_err(warn).ok()
}

/// Returns whether etcd 2 has saved a snapshot. It had only the v2 API, and no db file.
pub(crate) fn is_before_v3(disk: &dyn Disk, snap_dir: &Path, snapshot: SnapshotId) -> bool {
    let path = snap_dir.join(pintle_wal::snap::file_name(snapshot.term, snapshot.index));
    let Ok(snapshot) = pintle_wal::snap::read(disk, &path) else { return false };
    // The raft configuration does not matter here.
    let replayed = ReplayedState::at_snapshot(&snapshot, 0, 1);
    let version = replayed.ok().and_then(|replayed| replayed.cluster_version());
    version.is_some_and(|version| version.major < 3)
}

/// Returns members and keys at a snapshot that another member has sent with `state`.
pub(crate) fn received(
    snapshot: &Snapshot<Payload>,
    state: &State,
    cluster_id: u64,
    history_len: usize,
) -> ReplayedState {
    let snapshot = wire::snapshot_to_pb(snapshot);
    ReplayedState::at_snapshot(&snapshot, cluster_id, history_len).unwrap_or_else(|error| {
        tracing::warn!(
            %error,
            "cannot read a received snapshot; members are taken from its db file, and keys of the \
             v2 API are lost"
        );
        let conf_state = snapshot.metadata.as_ref().and_then(|it| it.conf_state.as_ref());
        let stored = state.views().members.membership();
        ReplayedState::without_snapshot(stored, conf_state, cluster_id, history_len)
    })
}

/// Completes the state from the db file with the keys of the v2 API, and makes the stored members
/// those that were recorded. Logs the differences, and returns how many members were wrong.
pub(crate) fn complete(state: &mut State, replayed: ReplayedState) -> usize {
    let corrections = state.complete(replayed);
    for CorrectedMember { stored, corrected } in &corrections {
        tracing::warn!(
            stored = ?stored,
            corrected = ?corrected,
            "corrected a member in the db file, which did not agree with the snapshot file and \
             the log"
        );
    }
    corrections.len()
}

/// Stores raft's configuration of the stored members, and returns it.
pub(crate) fn configure(state: &mut State) -> Result<ConfState, Fatal> {
    let conf_state = configuration(state)?;
    let encoded = wire::conf_state_to_pb(&conf_state);
    if state.conf_state() != Some(&encoded) {
        state.set_conf_state(encoded);
    }
    Ok(conf_state)
}

/// Returns raft's configuration of the stored members.
fn configuration(state: &State) -> Result<ConfState, Fatal> {
    let mut conf_state = ConfState::default();
    for member in state.views().members.list() {
        let id = node_id(member.id.0)?;
        if member.is_learner {
            conf_state.learners.push(id);
        } else {
            conf_state.voters.push(id);
        }
    }
    Ok(conf_state)
}

/// Converts a member id for raft, which does not allow 0.
pub(crate) fn node_id(id: u64) -> Result<NodeId, Fatal> {
    NodeId::new(id).ok_or_else(|| Fatal::Metadata("member id 0".to_owned()))
}
