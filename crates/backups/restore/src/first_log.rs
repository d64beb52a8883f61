//! The first log of a new member, and its snapshot file. After a restore, both have the same bytes
//! as those of etcdutl 3.7.

use std::path::Path;
use std::sync::Arc;

use pintle_env::Disk;
use pintle_proto::etcdserverpb::Metadata;
use pintle_proto::raftpb::{
    ConfChange, ConfChangeType, Entry, EntryType, HardState, Snapshot, SnapshotMetadata,
};
use pintle_proto::{Message as _, walpb};
use pintle_wal::{EntryRef, Wal};

use crate::Error;
use crate::new_cluster::NewCluster;

/// The content of the log of a new member.
pub struct FirstLog<'a> {
    pub metadata: Metadata,
    pub entries: Box<dyn Iterator<Item = Result<Entry, pintle_wal::Error>> + 'a>,
    pub hard_state: HardState,
    pub snapshot: Option<Snapshot>,
}

impl<'a> FirstLog<'a> {
    /// Returns a log with one entry for each member, and a snapshot at the last entry.
    pub(crate) fn of(cluster: &'a NewCluster, snapshot_data: Vec<u8>) -> Self {
        let last = cluster.last_entry();
        let (index, term) = (Some(last.index), Some(last.term));
        let entries = (1..).zip(&cluster.members).map(move |(index, member)| {
            let change = ConfChange {
                r#type: Some(ConfChangeType::ConfChangeAddNode.into()),
                node_id: Some(member.id.0),
                context: Some(member.to_json().into()),
                ..ConfChange::default()
            };
            let (kind, data) = (EntryType::EntryConfChange.into(), change.encode_to_vec().into());
            Entry { r#type: Some(kind), term, index: Some(index), data: Some(data) }
        });
        let vote = cluster.members.first().map(|member| member.id.0);
        let metadata = SnapshotMetadata { conf_state: Some(cluster.conf_state()), index, term };
        Self {
            metadata: Metadata { node_id: Some(cluster.local_id.0), cluster_id: Some(cluster.id) },
            entries: Box::new(entries.map(Ok)),
            hard_state: HardState { term, vote, commit: index },
            snapshot: Some(Snapshot { data: Some(snapshot_data.into()), metadata: Some(metadata) }),
        }
    }

    /// Creates the log and the snapshot file, durably.
    pub fn write(
        self,
        disk: &Arc<dyn Disk>,
        snap_dir: &Path,
        wal_dir: &Path,
        segment_bytes: u64,
    ) -> Result<(), Error> {
        let options = pintle_wal::Options { segment_bytes, ..pintle_wal::Options::default() };
        let metadata = self.metadata.encode_to_vec();
        let mut wal = Wal::create_with(Arc::clone(disk), wal_dir, &metadata, options)?;
        for entry in self.entries {
            // The sync follows in any case.
            let _ = wal.append(&[EntryRef::from(&entry?)], None)?;
        }
        let _ = wal.append(&[], Some(self.hard_state))?;
        wal.sync()?;
        if let Some(snapshot) = self.snapshot {
            pintle_wal::snap::save(&**disk, snap_dir, &snapshot)?;
            let SnapshotMetadata { index, term, conf_state } =
                snapshot.metadata.unwrap_or_default();
            wal.save_snapshot(&walpb::Snapshot { index, term, conf_state })?;
        }
        Ok(())
    }
}
