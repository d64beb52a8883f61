//! The state of pintle during a replay check. Its db file is a temporary copy of the snapshot,
//! because the changes of a long log do not fit into memory.

use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pintle_env::{Disk as _, RealDisk, bulk_buffer_bytes};
use pintle_goformat::{human_bytes, os_error_text};
use pintle_mvcc::{Backend, CompactJob, Reader};
use pintle_print::progress::{Progress, Unit};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{CompactionRequest, InternalRaftRequest, RequestHeader};
use pintle_proto::raftpb::Entry;
use pintle_state::{QuotaBytes, State};

use crate::Error;
use crate::error::ReplayCheckError;

/// The size of the changes in one commit. As in a member, it is small, because the syncs of etcd
/// may wait behind it on the same disk.
const COMMIT_BYTES: usize = 4 << 20;

/// A file without a name, so that not even a kill leaves the keys behind.
pub(super) struct ScratchFile {
    file: File,
    dir: PathBuf,
    max_bytes: u64,
}

impl ScratchFile {
    /// Copies a snapshot, and verifies its checksum if it has one.
    pub(super) fn copy_of(snapshot: &Path, announce: &dyn Fn(String)) -> Result<Self, Error> {
        // /tmp is often kept in memory.
        let on_disk = Path::new("/var/tmp");
        let is_default = std::env::var_os("TMPDIR").is_none() && on_disk.is_dir();
        let dir = if is_default { on_disk.to_owned() } else { std::env::temp_dir() };
        let failed =
            |error| ReplayCheckError::Scratch { dir: dir.clone(), reason: os_error_text(&error) };
        let file = tempfile::tempfile_in(&dir).map_err(failed)?;
        let max_bytes = RealDisk.space(&dir).map_or(u64::MAX, |space| space.available_bytes / 2);
        let len = snapshot.metadata().map_err(Error::file("stat", snapshot))?.len();
        announce(format!("Copying the snapshot ({}) to {}.", human_bytes(len), dir.display()));
        let scratch = Self { file, dir, max_bytes };
        scratch.check_size(len)?;
        let progress = Progress::new("Copying", Unit::Bytes, Some(len));
        let (is_plain_db, on_copied) = (!crate::has_checksum(len), |done, _| progress.set(done));
        pintle_restore::copy_snapshot(
            &RealDisk,
            snapshot,
            &scratch.path(),
            is_plain_db,
            &on_copied,
        )?;
        Ok(scratch)
    }

    fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.file.as_raw_fd()).into()
    }

    /// Fails before the disk gets full, which may be that of etcd.
    fn check_size(&self, bytes: u64) -> Result<(), ReplayCheckError> {
        if bytes <= self.max_bytes {
            return Ok(());
        }
        let reason = format!("{} would be more than half of the free space", human_bytes(bytes));
        Err(ReplayCheckError::Scratch { dir: self.dir.clone(), reason })
    }
}

/// Returns the options of a store that needs little memory, and hashes each compaction.
pub(super) fn store_options() -> pintle_mvcc::Options {
    pintle_mvcc::Options {
        compaction_scan_bytes: u64::MAX,
        open_buffer_bytes: bulk_buffer_bytes(),
        ..pintle_mvcc::Options::without_values()
    }
}

/// The state to which the entries are applied.
pub(super) struct Replica {
    state: State,
    scratch: ScratchFile,
    /// The revision of the snapshot.
    pub(super) first_revision: i64,
}

impl Replica {
    pub(super) fn open(scratch: ScratchFile) -> Result<Self, Error> {
        let options = pintle_bolt::Options {
            grow_bytes: 0,
            no_sync: true,
            cache_bytes: COMMIT_BYTES,
            free_pages: pintle_bolt::FreePageSearch::Branches,
            ..pintle_bolt::Options::default()
        };
        let backend = Backend::open(Arc::new(RealDisk), &scratch.path(), options)?;
        let options = pintle_state::Options {
            // The limits of etcd are unknown, and change no key.
            max_learners: usize::MAX,
            quota: QuotaBytes::from_flag(-1),
            store: store_options(),
            ..pintle_state::Options::default()
        };
        let state = State::open(backend, options)?;
        let first_revision = state.views().reader.current_revision();
        Ok(Self { state, scratch, first_revision })
    }

    pub(super) fn reader(&self) -> &Reader {
        &self.state.views().reader
    }

    pub(super) fn applied_index(&self) -> u64 {
        self.state.applied().index
    }

    /// Finishes the compaction during which the snapshot was saved, if any.
    pub(super) fn resume_compaction(&mut self) -> Result<(), Error> {
        let job = self.state.take_resumed_compaction();
        self.finish_entry(job)
    }

    pub(super) fn apply(&mut self, entry: &Entry) -> Result<(), Error> {
        let job = self.state.apply_stored(entry)?;
        self.finish_entry(job)
    }

    /// Follows a compaction that etcd has made after the replayed entries.
    pub(super) fn compact(&mut self, revision: i64) -> Result<(), Error> {
        let request = InternalRaftRequest {
            header: Some(RequestHeader { id: 1, ..RequestHeader::default() }),
            compaction: Some(CompactionRequest { revision, physical: false }),
            ..InternalRaftRequest::default()
        };
        let (index, data) = (self.applied_index() + 1, request.encode_to_vec().into());
        self.apply(&Entry { index: Some(index), data: Some(data), ..Entry::default() })
    }

    pub(super) fn commit(&mut self) -> Result<(), Error> {
        Ok(self.state.commit()?)
    }

    fn finish_entry(&mut self, compaction: Option<CompactJob>) -> Result<(), Error> {
        let backend = self.reader().backend().clone();
        let commits = backend.commits();
        self.scratch.check_size(backend.db().size() + backend.pending().bytes as u64)?;
        match compaction {
            Some(mut job) => self.state.run_compaction(&mut job, COMMIT_BYTES)?,
            None => self.state.commit_if_full(COMMIT_BYTES)?,
        }
        if backend.commits() > commits {
            // The kernel would otherwise collect gigabytes, and write them all at once.
            self.scratch.file.sync_data().map_err(Error::file("sync", &self.scratch.dir))?;
        }
        Ok(())
    }
}
