//! The first log of a restored member, and its snapshot file. Both have the same bytes as those of
//! etcdutl 3.7.

use std::path::Path;
use std::sync::Arc;

use env::Disk;
use proto::etcdserverpb::Metadata;
use proto::raftpb::{ConfChange, ConfChangeType, EntryType, HardState, Snapshot, SnapshotMetadata};
use proto::{Message as _, walpb};
use wal::{EntryRef, MustSync, Wal};

use crate::Error;
use crate::new_cluster::NewCluster;

/// Creates the log, with one entry for each member, and a snapshot at the last entry.
pub(crate) fn write(
    disk: &Arc<dyn Disk>,
    snap_dir: &Path,
    wal_dir: &Path,
    cluster: &NewCluster,
    snapshot_data: Vec<u8>,
    segment_bytes: u64,
) -> Result<(), Error> {
    let metadata = Metadata { node_id: Some(cluster.local_id.0), cluster_id: Some(cluster.id) };
    let options = wal::Options { segment_bytes, ..wal::Options::default() };
    let metadata = metadata.encode_to_vec();
    let mut wal = Wal::create_with(Arc::clone(disk), wal_dir, &metadata, options)?;
    let last = cluster.last_entry();
    let changes: Vec<_> = cluster
        .members
        .iter()
        .map(|member| {
            let change = ConfChange {
                r#type: Some(ConfChangeType::ConfChangeAddNode.into()),
                node_id: Some(member.id.0),
                context: Some(member.to_json().into()),
                ..ConfChange::default()
            };
            change.encode_to_vec()
        })
        .collect();
    let entries: Vec<_> = (1..)
        .zip(&changes)
        .map(|(index, data)| EntryRef {
            kind: EntryType::EntryConfChange,
            term: last.term,
            index,
            data,
        })
        .collect();
    let vote = cluster.members.first().map(|member| member.id.0);
    let hard_state = HardState { term: Some(last.term), vote, commit: Some(last.index) };
    match wal.append(&entries, Some(hard_state))? {
        MustSync::Yes => wal.sync()?,
        MustSync::No => {}
    }
    let (index, term) = (Some(last.index), Some(last.term));
    let conf_state = Some(cluster.conf_state());
    let snapshot = Snapshot {
        data: Some(snapshot_data.into()),
        metadata: Some(SnapshotMetadata { conf_state: conf_state.clone(), index, term }),
    };
    wal::snap::save(&**disk, snap_dir, &snapshot)?;
    wal.save_snapshot(&walpb::Snapshot { index, term, conf_state })?;
    Ok(())
}
