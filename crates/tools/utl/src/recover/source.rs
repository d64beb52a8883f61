//! A directory to recover from: its files, their damage, and their content.

use std::io::ErrorKind::PermissionDenied;
use std::path::{Path, PathBuf};

use pintle_datadir::{MemberDir, OLD_PREFIX, OwnFile};
use pintle_env::Disk;
use pintle_mvcc::Backend;
use pintle_print::finding::Finding;
use pintle_proto::etcdserverpb::AlarmType;
use pintle_proto::raftpb::{Entry, EntryType};
use pintle_restore::Image;
use pintle_state::{EntryId, Member, State};
use pintle_wal::SnapshotId;

use super::choice::{Candidate, DbCondition, EntryDigest};
use super::replay::{Content, replay};
use super::stored_log::StoredLog;
use crate::{DbOpener, Error};

/// The directories of a source.
#[derive(Debug, Clone)]
pub(super) struct SourceDirs {
    /// The directory as the user knows it.
    pub(super) path: PathBuf,
    pub(super) member_dir: MemberDir,
    pub(super) wal_dir: PathBuf,
}

/// An examined directory. Its member cannot start while this value exists.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) dirs: SourceDirs,
    /// `None` without a log.
    pub(super) cluster_id: Option<u64>,
    pub(super) db_path: PathBuf,
    /// `None` without a usable db file.
    pub(super) content: Option<Content>,
    /// The parts that are damaged or missing.
    pub(super) damage: Vec<&'static str>,
    /// Whether its member has stopped because the others had another history.
    pub(super) has_another_history: bool,
    pub(super) findings: Vec<Finding>,
    /// Whether the db file matches current and confirmed checksums.
    is_verified: bool,
    /// The snapshot after which its log is read.
    log_start: SnapshotId,
    /// The last entry of the stored log that belongs to the history of the db file.
    last_valid_index: u64,
    locks: Vec<Image>,
}

impl SourceDirs {
    pub(super) fn new(disk: &dyn Disk, path: &Path, wal_dir: Option<&Path>) -> Self {
        let member_dir = MemberDir::find(path, |path| disk.exists(path).unwrap_or(false));
        let wal_dir = member_dir.wal_dir(wal_dir);
        Self { path: path.to_owned(), member_dir, wal_dir }
    }

    /// Returns the directories that this member has set aside.
    pub(super) fn find_set_aside(&self, disk: &dyn Disk) -> Vec<Self> {
        let dir = self.member_dir.own_dir();
        let names = disk.list(&dir).unwrap_or_default();
        let old = names.iter().rev().filter(|name| name.starts_with(OLD_PREFIX));
        let set_aside = old.map(|name| {
            let mut places = pintle_datadir::old_wal_dirs(&self.wal_dir, name).into_iter();
            let separate = places.find(|place| disk.exists(place).unwrap_or(false));
            Self::new(disk, &dir.join(name), separate.as_deref())
        });
        set_aside.collect()
    }

    fn is_set_aside(&self) -> bool {
        let name = self.member_dir.path().file_name().unwrap_or_default();
        name.to_string_lossy().starts_with(OLD_PREFIX)
    }

    fn has_marker(&self, disk: &dyn Disk, marker: OwnFile) -> bool {
        disk.exists(&self.member_dir.own_file(marker)).unwrap_or(false)
    }

    fn snap_dir(&self) -> PathBuf {
        self.member_dir.snap_dir()
    }
}

/// Returns whether a member uses a file, or this user may not read it.
fn is_inaccessible(error: &Error) -> bool {
    match error {
        Error::Files(pintle_restore::Error::InUse(_)) => true,
        Error::Files(pintle_restore::Error::File { source, .. }) => {
            source.kind() == PermissionDenied
        }
        _ => false,
    }
}

impl Source {
    /// Locks and reads a directory. Fails if a member uses it, or this user may not read it. Damage
    /// becomes a finding.
    pub(super) fn examine(opener: &DbOpener, dirs: SourceDirs) -> Result<(Self, Candidate), Error> {
        let disk = &*opener.disk;
        let mut source = Self {
            db_path: dirs.member_dir.db(),
            has_another_history: dirs.has_marker(disk, OwnFile::AnotherHistory),
            dirs,
            cluster_id: None,
            content: None,
            damage: Vec::new(),
            findings: Vec::new(),
            is_verified: false,
            log_start: SnapshotId::default(),
            last_valid_index: u64::MAX,
            locks: Vec::new(),
        };
        if !disk.exists(source.dirs.member_dir.path()).unwrap_or(true) {
            source.report(
                "empty",
                "has no member",
                "check its path, and that its volume is mounted",
            );
            return Ok((source, Candidate::default()));
        }
        // Locked before the log is read, so that no member changes it meanwhile.
        let applied = match source.open_db(opener) {
            Err(error) if is_inaccessible(&error) => return Err(error),
            other => other,
        };
        let (mut log, mut candidate) = source.read_log(disk)?;
        let loaded =
            applied.and_then(|applied| source.load(opener, applied, &mut log, &mut candidate));
        if let Err(error) = loaded {
            let remedy = format!(
                "unless another directory has its entries, copy what is intact with `pintle \
                 salvage {} NEW_DIR`, and name that copy instead",
                source.dirs.path.display()
            );
            source.report("db", &format!("has no usable db file: {error}"), &remedy);
            if log.start.index > 0 {
                // With its older entries, the log can continue a db file that is further behind.
                log = log.extend_back(disk, &source.dirs.snap_dir(), &source.dirs.wal_dir);
                (candidate.start, candidate.entries) = digests(&log)?;
                candidate.commit = candidate.commit.min(log.last().0);
            }
        }
        source.log_start = log.start;
        if log.start.index > 0 && candidate.start.index == log.start.index {
            // The histories may have parted before the last snapshot.
            let (snap_dir, wal_dir) = (source.dirs.snap_dir(), &source.dirs.wal_dir);
            candidate.whole_log = Some(digests(&log.extend_back(disk, &snap_dir, wal_dir))?);
        }
        source.judge(disk, &mut candidate);
        Ok((source, candidate))
    }

    /// Returns the log again, without entries that its db file contradicts.
    pub(super) fn log(&self, disk: &dyn Disk) -> Result<StoredLog, Error> {
        if self.cluster_id.is_none() {
            return Ok(StoredLog::default());
        }
        let mut log =
            StoredLog::read_from(disk, &self.dirs.snap_dir(), &self.dirs.wal_dir, self.log_start)?;
        log.entries.truncate(self.last_valid_index);
        Ok(log)
    }

    /// Returns the state after a log. The changes stay in memory.
    pub(super) fn preview(
        &self,
        opener: &DbOpener,
        log: &StoredLog,
    ) -> Result<(State, Content), Error> {
        let options = pintle_bolt::Options::default();
        let backend = Backend::open_image(&*opener.disk, &self.db_path, options, None)?;
        replay(backend, log, |_| Ok(()))
    }

    /// Returns the record of its member, as far as its own files have it.
    pub(super) fn member(&self, candidate: &Candidate) -> Option<&Member> {
        self.content.as_ref()?.known_members.get(&candidate.member?)
    }

    fn report(&mut self, part: &'static str, text: &str, remedy: &str) {
        if !self.damage.contains(&part) {
            self.damage.push(part);
        }
        self.warn(text, remedy);
    }

    fn warn(&mut self, text: &str, remedy: &str) {
        self.findings
            .push(Finding::warning(format!("{} {text}", self.dirs.path.display()), remedy));
    }

    /// Locks and verifies the db file. Returns its last applied entry.
    fn open_db(&mut self, opener: &DbOpener) -> Result<EntryId, Error> {
        let image = opener.open_image(&self.db_path)?;
        let (backend, pages) = (image.backend.clone(), image.backend.snapshot());
        self.locks.push(image);
        pages.verify()?;
        if let Some(problem) = pages.check().first() {
            return Err(Error::UnusableDb(problem.to_string()));
        }
        let checksums = backend.db().checksum_state();
        self.is_verified = checksums.is_some_and(|state| state.is_loaded && state.is_confirmed);
        if !self.is_verified && self.dirs.has_marker(&*opener.disk, OwnFile::DbDamaged) {
            return Err(Error::UnusableDb("its member has found damage in it".to_owned()));
        }
        Ok(pintle_state::stored_applied(&backend)?)
    }

    fn read_log(&mut self, disk: &dyn Disk) -> Result<(StoredLog, Candidate), Error> {
        let log = match StoredLog::read(disk, &self.dirs.snap_dir(), &self.dirs.wal_dir) {
            Ok(log) => log,
            Err(error) => {
                let remedy = "if the log is elsewhere, name it with --source-wal-dir. --from takes \
                              the db file alone, without the latest writes and without v2 keys";
                self.report("log", &format!("has no usable log: {error}"), remedy);
                return Ok(Default::default());
            }
        };
        self.cluster_id = Some(log.cluster_id);
        if let Some(error) = &log.damage {
            let what = match error.is_unexpected_eof() {
                true => "is cut off, by a crash or by damage,",
                false => "is damaged",
            };
            let text = format!("has a log that {what} after entry {}: {error}", log.last().0);
            self.report("log", &text, "");
        }
        if log.lacks_snapshot_file() {
            let text = "has no usable snapshot file: its keys of the v2 API, if any, are lost";
            self.report("snapshot", text, "");
        }
        let (start, entries) = digests(&log)?;
        let candidate = Candidate {
            member: Some(log.member_id),
            start,
            entries,
            commit: log.commit.min(log.last().0),
            is_log_intact: log.damage.is_none(),
            ..Candidate::default()
        };
        Ok((log, candidate))
    }

    /// Finds the place of the db file in the log, and applies the entries after it.
    fn load(
        &mut self,
        opener: &DbOpener,
        mut applied: EntryId,
        log: &mut StoredLog,
        candidate: &mut Candidate,
    ) -> Result<(), Error> {
        if applied.index < log.start.index {
            // The member may have crashed before it replaced its db file by a received one.
            let received =
                self.db_path.with_file_name(pintle_wal::snap::db_file_name(log.start.index));
            if opener.check_exists(&received).is_ok() {
                self.db_path = received;
                applied = self.open_db(opener)?;
            }
        }
        if applied.index < log.start.index {
            let (applied, start) = (applied.index, log.start.index);
            let text = format!("it ends at entry {applied}, but the log begins after {start}");
            return Err(Error::UnusableDb(text));
        }
        // Records after a damage may have replaced the uncommitted entries before it.
        let is_replaced = log.damage.is_some()
            && applied.index > candidate.commit
            && candidate.term_at(applied.index) != Some(applied.term);
        if is_replaced || applied.index > candidate.last().index {
            self.last_valid_index = candidate.commit;
            log.entries.truncate(self.last_valid_index);
            if candidate.member.is_some() {
                let text = format!(
                    "has a log that ends before its db file: keys of the v2 API, if any, lack the \
                     changes after entry {}",
                    candidate.commit
                );
                self.report("log", &text, "");
            }
            // etcd 3.4 stores no term in the db file.
            let term = applied.term.max(log.last().1);
            (candidate.start, candidate.entries) = (EntryId { term, ..applied }, Vec::new());
            candidate.is_log_intact = false;
        }
        candidate.commit = candidate.commit.max(applied.index);
        let (state, content) = self.preview(opener, log)?;
        candidate.records = state.views().reader.record_checksums(content.committed_revision)?;
        self.content = Some(content);
        Ok(())
    }

    /// Decides how far the files can be trusted.
    fn judge(&mut self, disk: &dyn Disk, candidate: &mut Candidate) {
        if self.dirs.is_set_aside() || self.dirs.has_marker(disk, OwnFile::Rejoin) {
            let text = "is from a member that was joining, or replacing itself: its files may be \
                        damaged, outdated or incomplete";
            self.warn(text, "");
            candidate.is_log_intact = false;
        }
        if self.dirs.has_marker(disk, OwnFile::RolledBack) {
            self.warn("is from a member whose log was rolled back: it may lack writes", "");
            candidate.is_log_intact = false;
        }
        if self.has_another_history {
            let text = "is from a member that has stopped because the others had another history";
            self.warn(
                text,
                "it may have the only copy of writes: see docs/operate/another-history.md",
            );
            candidate.is_log_intact = false;
        }
        let Some(content) = &self.content else { return };
        let is_blamed = content.alarms.iter().any(|alarm| {
            alarm.alarm == AlarmType::Corrupt as i32
                && candidate.member.is_some_and(|id| id.0 == alarm.member_id)
        });
        let is_removed = candidate.member.is_some_and(|id| content.membership.is_removed(id));
        if is_blamed {
            self.warn("is from a member with the alarm CORRUPT: its keys may be wrong", "");
            candidate.records.clear();
        }
        // A member that was wiped, and has started again with the same id, looks like this.
        let has_served = self.member(candidate).is_some_and(|it| !it.client_urls.is_empty());
        if candidate.is_log_intact && !has_served && !is_removed {
            self.warn("is from a member that has never served clients, or has lost its data", "");
            candidate.is_log_intact = false;
        }
        candidate.db = match self.findings.is_empty() {
            true if self.is_verified => DbCondition::Intact,
            true => DbCondition::Unverified,
            false => DbCondition::Doubtful,
        };
    }
}

/// Returns the start of a log, and the digests of its entries.
fn digests(log: &StoredLog) -> Result<(EntryId, Vec<EntryDigest>), Error> {
    let start = EntryId { index: log.start.index, term: log.start.term };
    let digests = log.entries.read().map(|entry| entry.map(|entry| digest(&entry)));
    Ok((start, digests.collect::<Result<_, _>>()?))
}

/// Leaves out the data of conf changes, which members may encode differently.
fn digest(entry: &Entry) -> EntryDigest {
    let is_request = entry.r#type() == EntryType::EntryNormal;
    EntryDigest {
        term: entry.term(),
        crc: if is_request { crc32c::crc32c(entry.data()) } else { 0 },
    }
}
