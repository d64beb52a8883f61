use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pintle_env::{Access, Disk, File, failpoint};
use pintle_proto::raftpb::HardState;
use pintle_proto::{Message, walpb};

use crate::decoder::Decoder;
use crate::error::{Error, LOCK};
use crate::next_segment::{NextSegment, NextSegmentJob};
use crate::record::{Encoder, EntryRef};
use crate::repair::repair;
use crate::replay::{RecoveredLog, Replay, SnapshotId, newest_snapshot, valid_snapshots};
use crate::segment::{self, SegmentName};

/// The number of zeros written ahead of the log if no job has filled the whole segment with them.
/// A write of this size is large: zeros would cost it more than they save.
const ZERO_AHEAD_BYTES: usize = 256 << 10;
/// Writes of entries with this average size count as large too. Such entries fill a segment within
/// seconds, and writing its zeros at that rate would delay the syncs.
const LARGE_ENTRY_BYTES: usize = 8 << 10;
static ZEROS: [u8; ZERO_AHEAD_BYTES] = [0; ZERO_AHEAD_BYTES];

/// The limit of unsynced data. The log syncs by itself before an append would exceed it. A single
/// record may be longer. A higher limit lets a disk with slow syncs take more, and makes each start
/// write more.
const MAX_UNSYNCED_BYTES: u64 = 16 << 20;
/// The size at which a buffer of records is written, although more records follow.
const WRITE_BYTES: usize = 1 << 20;

/// Options of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// The size at which a segment is closed and the next one begins. Only tests change the
    /// default.
    pub segment_bytes: u64,
    /// Whether to sync files and directories (`--unsafe-no-fsync` turns it off).
    pub sync: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { segment_bytes: 64_000_000, sync: true }
    }
}

/// Whether appended records must be synced before the member acts on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "an append that must be synced is not durable before it is"]
pub enum MustSync {
    Yes,
    /// Only a commit index was written, or everything is synced already.
    No,
}

/// The write-ahead log of a member, open for appending.
///
/// After a failed write, sync or cut the content on disk is unknown, and every later call fails
/// with [`Error::Broken`].
#[derive(Debug)]
pub struct Wal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    options: Options,
    metadata: Vec<u8>,
    hard_state: HardState,
    /// The index of the last entry written.
    last_index: u64,
    /// The highest index of all snapshot records.
    snapshot_index: u64,
    /// The number of bytes written since the log was opened.
    written_bytes: u64,
    encoder: Encoder,
    /// The segments that must not be purged, oldest first. The last one is the tail.
    locked: Vec<LockedSegment>,
    tail: Tail,
    /// The number of bytes written since the last sync.
    unsynced: u64,
    /// Whether the entries of the last append were large.
    has_large_entries: bool,
    broken: bool,
    next: NextSegment,
}

/// A segment that is locked for as long as `file` is open.
#[derive(Debug)]
struct LockedSegment {
    name: SegmentName,
    file: Arc<dyn File>,
}

/// The segment to which records are appended.
#[derive(Debug)]
struct Tail {
    file: Arc<dyn File>,
    path: PathBuf,
    /// The offset of the next record.
    offset: u64,
    /// The offset up to which zeros were written ahead of the records.
    zeroed_to: u64,
    /// The bytes of the large writes since the segment was opened.
    large_bytes: u64,
}

impl Wal {
    /// Returns whether the directory has a log. This alone distinguishes a restart from a first
    /// start.
    pub fn exists(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
        segment::exists(disk, dir)
    }

    /// Creates a log atomically. `metadata` is an encoded `etcdserverpb.Metadata`.
    ///
    /// The directory may exist, also as a mount point or a link. Other files in it stay.
    pub fn create(disk: Arc<dyn Disk>, dir: &Path, metadata: &[u8]) -> Result<Self, Error> {
        Self::create_with(disk, dir, metadata, Options::default())
    }

    /// Creates a log like [`Wal::create`], with options.
    pub fn create_with(
        disk: Arc<dyn Disk>,
        dir: &Path,
        metadata: &[u8],
        options: Options,
    ) -> Result<Self, Error> {
        let dir: PathBuf = dir.components().collect();
        let check_no_log = || match segment::exists(&*disk, &dir) {
            Ok(true) => Err(Error::Exists(dir.clone())),
            other => other.map(drop).map_err(Error::io("list", &dir)),
        };
        check_no_log()?;
        disk.create_dir_all(&dir).map_err(Error::io("create", &dir))?;
        let path = dir.join(segment::UNFINISHED_FIRST_SEGMENT);
        let file = disk.open(&path, Access::Create).map_err(Error::io("create", &path))?;
        file.try_lock_segment().map_err(Error::io(LOCK, &path))?;
        // Another process may have finished a log before this one got the lock.
        let created = check_no_log().and_then(|()| {
            Self::write_first_segment(&disk, &dir, Arc::clone(&file), metadata, options)
        });
        if created.is_err() {
            // If this fails, the next `create` overwrites the file.
            let _ = disk.remove_file(&path);
        }
        created
    }

    /// Fills the unfinished first segment, and gives it its name when it is durable.
    fn write_first_segment(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        file: Arc<dyn File>,
        metadata: &[u8],
        options: Options,
    ) -> Result<Self, Error> {
        let name = SegmentName { sequence: 0, index: 0 };
        let path = dir.join(segment::UNFINISHED_FIRST_SEGMENT);
        let reserved = file.shorten(0).and_then(|()| file.allocate(options.segment_bytes));
        reserved.map_err(Error::io("reserve space for", &path))?;

        let tail = Tail { file: Arc::clone(&file), path, offset: 0, zeroed_to: 0, large_bytes: 0 };
        let locked = vec![LockedSegment { name, file }];
        let mut wal = Self::new(disk, dir, options, locked, tail, 0);
        wal.metadata = metadata.to_vec();
        wal.encoder.encode_crc();
        wal.encoder.encode_metadata(metadata);
        let initial_snapshot = walpb::Snapshot { index: Some(0), term: Some(0), conf_state: None };
        wal.encoder.encode_snapshot(&initial_snapshot.encode_to_vec());
        wal.write()?;
        wal.sync()?;
        wal.sync_dir(parent(dir))?;

        let path = dir.join(name.to_string());
        disk.rename(&wal.tail.path, &path).map_err(Error::io("rename", &wal.tail.path))?;
        wal.tail.path = path;
        wal.sync_dir(dir)?;
        Ok(wal)
    }

    fn new(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        options: Options,
        locked: Vec<LockedSegment>,
        tail: Tail,
        crc: u32,
    ) -> Self {
        Self {
            disk: Arc::clone(disk),
            dir: dir.to_owned(),
            options,
            metadata: Vec::new(),
            hard_state: HardState::default(),
            last_index: 0,
            snapshot_index: 0,
            written_bytes: 0,
            encoder: Encoder::new(crc),
            locked,
            tail,
            unsynced: 0,
            has_large_entries: false,
            broken: false,
            next: NextSegment::new(Arc::clone(disk), dir, options.segment_bytes),
        }
    }

    /// Opens the log at a snapshot from [`Wal::valid_snapshots`] (or at index 0), locks its
    /// segments and checks the entries after the snapshot. All of them are durable afterwards.
    ///
    /// A torn record at the end of the log is truncated.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        from: SnapshotId,
    ) -> Result<(Self, RecoveredLog), Error> {
        Self::open_with(disk, dir, from, Options::default())
    }

    /// Opens the log like [`Wal::open`], with options.
    pub fn open_with(
        disk: Arc<dyn Disk>,
        dir: &Path,
        from: SnapshotId,
        options: Options,
    ) -> Result<(Self, RecoveredLog), Error> {
        let dir: PathBuf = dir.components().collect();
        match Self::try_open(&disk, &dir, from, options) {
            Err(error) if error.is_unexpected_eof() => {
                let repaired = repair(&*disk, &dir)?;
                let (wal, recovered) = Self::try_open(&disk, &dir, from, options)?;
                Ok((wal, RecoveredLog { repaired, ..recovered }))
            }
            other => other,
        }
    }

    fn try_open(
        disk: &Arc<dyn Disk>,
        dir: &Path,
        from: SnapshotId,
        options: Options,
    ) -> Result<(Self, RecoveredLog), Error> {
        let mut locked = Vec::new();
        let mut files = Vec::new();
        for found in segment::select_from(segment::list(&**disk, dir)?, from.index)? {
            let path = dir.join(&found.name);
            let file = disk.open(&path, Access::ReadWrite).map_err(Error::io("open", &path))?;
            file.try_lock_segment().map_err(Error::io(LOCK, &path))?;
            locked.push(LockedSegment { name: found.parsed, file: Arc::clone(&file) });
            files.push((found.name, file));
        }
        let mut decoder = Decoder::from_files(dir, files)?;
        let mut replay = Replay::new(from);
        replay.read(&mut decoder)?;
        let (last_index, snapshot_index) = (replay.last_index, replay.snapshot_index);
        let recovered = replay.finish()?;

        let path = dir.join(decoder.segment());
        let file = match locked.last() {
            Some(last) => Arc::clone(&last.file),
            None => return Err(Error::NoSegments(dir.to_owned())),
        };
        let offset = decoder.offset();
        let tail = Tail { file, path, offset, zeroed_to: offset, large_bytes: 0 };
        let mut wal = Self::new(disk, dir, options, locked, tail, decoder.crc());
        wal.metadata = recovered.metadata.to_vec();
        wal.hard_state = recovered.hard_state;
        wal.last_index = last_index;
        wal.snapshot_index = snapshot_index;
        wal.next.release_space_if_full();
        wal.rewrite_tail(decoder.longest_record())?;
        // A killed process may have renamed files without syncing the directory.
        wal.sync_dir(dir)?;
        wal.sync_dir(parent(dir))?;
        Ok((wal, recovered))
    }

    /// Zeroes the file after the last record, and makes the records before it durable.
    ///
    /// Parts of torn records may follow the last valid record. If they stayed, a reader could take
    /// them for records that follow new ones.
    ///
    /// Recovered records may exist only in the page cache. A sync is enough for those of a killed
    /// process, but not for those whose sync failed: no later sync writes their pages. So the end
    /// of the log is written again. The rewritten part covers the data of one failed sync, which is
    /// at most `MAX_UNSYNCED_BYTES` plus one record.
    fn rewrite_tail(&mut self, longest_record: u64) -> Result<(), Error> {
        let Tail { file, path, offset, .. } = &self.tail;
        let len = file.len().map_err(Error::io("read the length of", path))?;
        file.set_len(*offset).map_err(Error::io("truncate", path))?;
        let rewritten = (*offset).min(MAX_UNSYNCED_BYTES + longest_record);
        let mut chunk = Vec::new();
        for start in (offset - rewritten..*offset).step_by(WRITE_BYTES) {
            chunk.resize(WRITE_BYTES.min((offset - start) as usize), 0);
            file.read_exact_at(&mut chunk, start).map_err(Error::io("read", path))?;
            file.write_all_at(&chunk, start).map_err(Error::io("write", path))?;
        }
        if self.reserves_space() {
            match file.allocate(len.max(self.options.segment_bytes)) {
                // The log uses the space that there is.
                Err(error) if is_disk_full(&error) => {}
                other => other.map_err(Error::io("reserve space for", path))?,
            }
        }
        self.sync()
    }

    /// Returns whether segments are preallocated. They are not if the log was opened on a disk
    /// without room for two of them, until a new segment finds that much.
    pub fn reserves_space(&self) -> bool {
        self.next.reserves_space()
    }

    /// Returns the snapshots that a member can start from (recorded in the log and committed),
    /// oldest first. It takes no locks.
    pub fn valid_snapshots(disk: &dyn Disk, dir: &Path) -> Result<Vec<walpb::Snapshot>, Error> {
        valid_snapshots(disk, dir)
    }

    /// Returns the last of [`Wal::valid_snapshots`], or index 0. It reads no older segments.
    pub fn newest_snapshot(disk: &dyn Disk, dir: &Path) -> Result<SnapshotId, Error> {
        newest_snapshot(disk, dir)
    }

    /// Appends entries, then the hard state, in one write per megabyte. It syncs only when more
    /// than 16 MiB would be unsynced, and when the segment is full and a new one begins.
    pub fn append(
        &mut self,
        entries: &[EntryRef<'_>],
        hard_state: Option<HardState>,
    ) -> Result<MustSync, Error> {
        let hard_state = hard_state.filter(|state| !is_empty(state));
        if entries.is_empty() && hard_state.is_none() {
            return Ok(MustSync::No);
        }
        let mut must_sync = !entries.is_empty();
        let bytes: usize = entries.iter().map(|entry| entry.data.len()).sum();
        if let Some(average) = bytes.checked_div(entries.len()) {
            self.has_large_entries = average >= LARGE_ENTRY_BYTES;
        }
        for entry in entries {
            self.limit_unsynced(entry.data.len())?;
            if self.encoder.bytes().len() >= WRITE_BYTES {
                self.write()?;
            }
            self.encoder.encode_entry(entry);
            self.last_index = entry.index;
        }
        if let Some(state) = hard_state {
            must_sync |= term_and_vote(&state) != term_and_vote(&self.hard_state);
            self.encoder.encode_state(&state);
            self.hard_state = state;
        }
        self.write()?;
        if self.tail.offset >= self.options.segment_bytes {
            self.cut(&[])?;
            return Ok(MustSync::No);
        }
        Ok(if must_sync { MustSync::Yes } else { MustSync::No })
    }

    /// Appends entries and the hard state durably, so that a crash leaves all of them or none, and
    /// in that case also the entries that they replace. They begin a new segment.
    pub fn append_atomically(
        &mut self,
        entries: &[EntryRef<'_>],
        hard_state: HardState,
    ) -> Result<(), Error> {
        self.hard_state = hard_state;
        self.cut(entries)
    }

    /// Syncs if `len` more bytes would exceed the limit of unsynced data. A failed sync then
    /// affects no more data than [`Wal::rewrite_tail`] writes again.
    fn limit_unsynced(&mut self, len: usize) -> Result<(), Error> {
        let waiting = self.unsynced + self.encoder.bytes().len() as u64;
        if waiting == 0 || waiting + len as u64 <= MAX_UNSYNCED_BYTES {
            return Ok(());
        }
        self.write()?;
        self.sync()
    }

    /// Syncs all appended records. After a failure the log must be reopened: the data may be lost,
    /// and a second sync would succeed without writing it.
    pub fn sync(&mut self) -> Result<(), Error> {
        if self.broken {
            return Err(Error::Broken);
        }
        assert!(self.encoder.bytes().is_empty(), "a sync covers all appended records");
        self.unsynced = 0;
        if !self.options.sync {
            return Ok(());
        }
        failpoint("walBeforeSync");
        let synced = self.tail.file.sync_data();
        self.broken = synced.is_err();
        synced.map_err(Error::io("sync", &self.tail.path))?;
        failpoint("walAfterSync");
        Ok(())
    }

    /// Returns the number of bytes written since the log was opened, without zeros written ahead.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// Records durably that a snapshot was saved. The snapshot becomes valid once a hard state that
    /// commits its index is durable. Only then may older segments be released.
    pub fn save_snapshot(&mut self, snapshot: &walpb::Snapshot) -> Result<(), Error> {
        let (Some(index), Some(_)) = (snapshot.index, snapshot.term) else {
            return Err(Error::IncompleteSnapshot);
        };
        if index > 0 && snapshot.conf_state.is_none() {
            return Err(Error::IncompleteSnapshot);
        }
        self.encoder.encode_snapshot(&snapshot.encode_to_vec());
        self.snapshot_index = self.snapshot_index.max(index);
        self.write()?;
        self.sync()
    }

    /// Unlocks the segments that a member with a snapshot at `index` no longer needs, so that
    /// [`purge`](crate::purge) can remove them.
    pub fn release_lock_to(&mut self, index: u64) {
        let first_after = self.locked.iter().position(|segment| segment.name.index >= index);
        // The segment before that one may contain the entries right after the snapshot.
        let keep_from = first_after.unwrap_or(self.locked.len()).saturating_sub(1);
        self.locked.drain(..keep_from);
        let newest = self.locked.last().expect("the tail stays locked");
        assert!(Arc::ptr_eq(&newest.file, &self.tail.file), "the newest segment is the tail");
    }

    /// Returns a job that creates the next segment. Returns `None` if that segment exists or is
    /// being created, or if the current one is less than a quarter full: a member that writes
    /// little should not write a whole segment of zeros at every start.
    pub fn next_segment_job(&self) -> Option<NextSegmentJob> {
        let due = self.tail.offset >= self.options.segment_bytes / 4;
        let needs_zeros = self.tail.large_bytes < self.tail.offset / 2;
        if due { self.next.start_job(needs_zeros) } else { None }
    }

    /// Syncs the log and closes it.
    pub fn close(mut self) -> Result<(), Error> {
        self.sync()
    }

    /// Writes the encoded records to the tail.
    fn write(&mut self) -> Result<(), Error> {
        if self.broken {
            self.encoder.clear();
            return Err(Error::Broken);
        }
        let written = self.write_encoded();
        self.encoder.clear();
        self.broken = written.is_err();
        written.map_err(Error::io("write", &self.tail.path))
    }

    fn write_encoded(&mut self) -> io::Result<()> {
        assert!(!self.broken, "nothing is written after a failed write or sync");
        let bytes = self.encoder.bytes();
        assert!(bytes.len().is_multiple_of(8), "frames are padded, so that no length is torn");
        let tail = &mut self.tail;
        tail.file.write_all_at(bytes, tail.offset)?;
        tail.offset += bytes.len() as u64;
        self.written_bytes += bytes.len() as u64;
        self.unsynced += bytes.len() as u64;
        let room = self.options.segment_bytes.saturating_sub(tail.offset);
        let wants_zeros = self.options.sync && self.next.reserves_space();
        if bytes.len() >= ZERO_AHEAD_BYTES || self.has_large_entries {
            tail.large_bytes += bytes.len() as u64;
        } else if wants_zeros && tail.offset > tail.zeroed_to && room > 0 {
            // A sync takes half as long again when it must also record that preallocated space is
            // in use. Zeros written ahead pay that cost once for many appends.
            let zeros = room.min(ZERO_AHEAD_BYTES as u64) as usize;
            tail.file.write_all_at(&ZEROS[..zeros], tail.offset)?;
            tail.zeroed_to = tail.offset + zeros as u64;
        }
        Ok(())
    }

    /// Closes the current segment and starts the next one with these entries. Both are durable
    /// afterwards.
    fn cut(&mut self, entries: &[EntryRef<'_>]) -> Result<(), Error> {
        let cut = self.start_next_segment(entries);
        self.broken |= cut.is_err();
        cut
    }

    fn start_next_segment(&mut self, entries: &[EntryRef<'_>]) -> Result<(), Error> {
        let segment = self.next.take()?;
        let full = &self.tail;
        full.file.set_len(full.offset).map_err(Error::io("truncate", &full.path))?;
        self.sync()?;

        let sequence = self.locked.last().map_or(0, |last| last.name.sequence) + 1;
        // A reader that starts at a snapshot with this index or a higher one reads only from the
        // new segment on, so the record of such a snapshot must not be in an older segment. A
        // recorded snapshot can be ahead of the entries: after a crash before its installation, the
        // leader may have sent entries instead.
        let index = self.last_index.max(self.snapshot_index).saturating_add(1);
        let name = SegmentName { sequence, index };
        let file = Arc::clone(&segment.file);
        self.locked.push(LockedSegment { name, file: segment.file });
        assert_eq!(self.unsynced, 0, "a segment is synced before the next one begins");
        let (path, zeroed_to) = (segment.path, segment.zeroed_to);
        self.tail = Tail { file, path, offset: 0, zeroed_to, large_bytes: 0 };
        self.encoder.encode_crc();
        self.encoder.encode_metadata(&self.metadata);
        for entry in entries {
            self.encoder.encode_entry(entry);
            self.last_index = entry.index;
        }
        if !is_empty(&self.hard_state) {
            self.encoder.encode_state(&self.hard_state);
        }
        self.write()?;
        self.sync()?;

        assert_eq!(self.unsynced, 0, "a segment is synced before it gets its name");
        let path = self.dir.join(name.to_string());
        let renamed = self.disk.rename(&self.tail.path, &path);
        renamed.map_err(Error::io("rename", &self.tail.path))?;
        self.tail.path = path;
        self.sync_dir(&self.dir)
    }

    fn sync_dir(&self, dir: &Path) -> Result<(), Error> {
        match self.options.sync {
            true => self.disk.sync_dir(dir).map_err(Error::io("sync", dir)),
            false => Ok(()),
        }
    }
}

fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn is_empty(state: &HardState) -> bool {
    term_and_vote(state) == (0, 0) && state.commit.unwrap_or_default() == 0
}

/// Returns the fields that must be durable before the member answers others. The commit index is
/// not one of them: the member learns it again from the leader.
fn term_and_vote(state: &HardState) -> (u64, u64) {
    (state.term.unwrap_or_default(), state.vote.unwrap_or_default())
}

fn parent(dir: &Path) -> &Path {
    match dir.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => dir,
    }
}
