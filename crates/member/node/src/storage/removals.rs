//! The file `member/pintle/removals`, with the last ids whose removal this member has seen a quorum
//! commit. The cluster has all writes that these members had, unlike after `--force-new-cluster`.
//!
//! The first line is `pintle removals 1`, with the version of the format. Each further one has an
//! id in hexadecimal. The file is not synced: without an id, that member only keeps its old files.

use std::sync::Mutex;

use pintle_datadir::{MemberDir, OwnFile};
use pintle_env::{Access, Disk, Unpoisoned as _};

use super::marker_file;

const FIRST_LINE: &str = "pintle removals 1\n";
const MAX_IDS: usize = 100;

/// The content of the file.
pub(crate) struct Removals {
    ids: Mutex<Vec<u64>>,
    /// Entries up to this index may have been committed by force, also by etcd.
    commit_at_start: u64,
}

impl Removals {
    pub(crate) fn read(disk: &dyn Disk, member_dir: &MemberDir, commit_at_start: u64) -> Self {
        let text = marker_file::read(disk, &member_dir.own_file(OwnFile::Removals));
        let lines =
            text.iter().filter_map(|text| text.strip_prefix(FIRST_LINE)).flat_map(str::lines);
        let ids = lines.filter_map(|line| u64::from_str_radix(line, 16).ok()).collect();
        Self { ids: Mutex::new(ids), commit_at_start }
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.ids.lock().unpoisoned().clone()
    }

    /// Records that the entry with this index has removed an id.
    pub(crate) fn record(&self, disk: &dyn Disk, member_dir: &MemberDir, index: u64, id: u64) {
        if index <= self.commit_at_start {
            return;
        }
        let ids: Vec<_> = std::iter::once(id).chain(self.ids()).take(MAX_IDS).collect();
        let lines: String = ids.iter().map(|id| format!("{id:016x}\n")).collect();
        *self.ids.lock().unpoisoned() = ids;
        let path = member_dir.own_file(OwnFile::Removals);
        let written = disk.create_dir_all(&member_dir.own_dir()).and_then(|()| {
            disk.open(&path, Access::Create)?
                .write_all_at([FIRST_LINE, &lines].concat().as_bytes(), 0)
        });
        if let Err(error) = written {
            tracing::warn!(path = %path.display(), %error, "failed to record a removal");
        }
    }
}
