//! Creates the data directory of a member of a new cluster from a snapshot.
//!
//! ```text
//!   DATA/member.tmp/snap/db                      a copy of the snapshot, with the new members
//!                  /snap/TERM-INDEX.snap         the members for etcd up to 3.6
//!                  /wal/0...0-0...0.wal          a log that begins with the members
//!         | rename, when everything is synced
//!         v
//!   DATA/member
//! ```
//!
//! So after an error or a crash there is either a complete member or none. A separate directory for
//! the log is renamed last. A crash just before that leaves a member without its log. It has all
//! keys, pintle refuses to start it, and so does the next restore, which names the missing step.
//! If the directory for the log exists, it may be a mount point: the log is prepared inside it, and
//! its only segment is renamed.

mod first_log;
mod new_cluster;
pub(crate) mod snapshot_copy;
#[cfg(test)]
mod tests;
mod warnings;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bolt::FreePageSearch;
use env::Disk;
use mvcc::Backend;
use net::{InitialCluster, Url};
use state::V2Tree;

use crate::chown_advice::chown_advice;
use crate::data_dir::{self, DB, MEMBER, SNAP, WAL, remove_dir};
use crate::prepared_member::{PREPARED_MEMBER, PreparedMemberLock};
use crate::{DbOpener, Error, RestoreError};
use new_cluster::NewCluster;
pub use snapshot_copy::OnCopied;

/// The suffix of a separate directory for the log while it is prepared.
const PREPARED_WAL: &str = ".restore";
/// The only segment of a new log.
const FIRST_SEGMENT: &str = "0000000000000000-0000000000000000.wal";
/// The names that ext4, NFS servers and ZFS put into a fresh volume.
const VOLUME_NAMES: [&str; 3] = ["lost+found", ".snapshot", ".zfs"];

/// The snapshot to restore, and the member that gets it.
#[derive(Debug, Clone)]
pub struct RestoreOptions {
    /// The file with the snapshot.
    pub snapshot: PathBuf,
    /// The new data directory, which must be missing or empty.
    pub data_dir: PathBuf,
    /// A separate directory for the log, which must be missing or empty.
    pub wal_dir: Option<PathBuf>,
    /// The name of the member.
    pub name: String,
    /// The members of the new cluster.
    pub initial_cluster: InitialCluster,
    /// A text that makes the ids of the cluster and its members unique.
    pub cluster_token: String,
    /// The peer URLs of the member.
    pub peer_urls: Vec<Url>,
    /// Whether to restore a file without checking its checksum, such as the db file of a member.
    pub skip_hash_check: bool,
    /// The amount by which to raise the latest revision; 0 keeps it. All revisions up to the new
    /// one count as compacted.
    pub bump_revision: u64,
}

impl RestoreOptions {
    /// Returns the directory of the log, without a slash at the end, so that a suffix can be added.
    fn final_wal_dir(&self) -> PathBuf {
        let dir = self.wal_dir.clone().unwrap_or_else(|| data_dir::wal_dir(&self.data_dir));
        dir.components().collect()
    }
}

/// Restores a snapshot, and returns warnings for the user. Nothing is left behind after an error.
pub fn restore(
    disk: &Arc<dyn Disk>,
    options: &RestoreOptions,
    on_copied: OnCopied<'_>,
) -> Result<Vec<String>, Error> {
    restore_with_segments(disk, options, wal::Options::default().segment_bytes, on_copied)
}

/// The same as [`restore`], into a data directory that may have other files than a member.
pub fn restore_beside_other_files(
    disk: &Arc<dyn Disk>,
    options: &RestoreOptions,
) -> Result<Vec<String>, Error> {
    restore_with(disk, options, Steps { allows_other_files: true, ..Steps::default() })
}

/// The same as [`restore`], with log segments of the given size.
pub(crate) fn restore_with_segments(
    disk: &Arc<dyn Disk>,
    options: &RestoreOptions,
    segment_bytes: u64,
    on_copied: OnCopied<'_>,
) -> Result<Vec<String>, Error> {
    restore_with(disk, options, Steps { segment_bytes, on_copied, ..Steps::default() })
}

/// Writes a db file, which still has its former members, to a path. Returns it, and the keys of the
/// v2 API for the new member.
pub(crate) type MakeDb<'a> = &'a dyn Fn(&Path) -> Result<(Backend, Option<V2Tree>), Error>;

/// The parts of a restore that its callers choose.
#[derive(Clone, Copy)]
pub(crate) struct Steps<'a> {
    pub(crate) segment_bytes: u64,
    pub(crate) on_copied: OnCopied<'a>,
    /// Whether the data directory may have files that belong to no member.
    pub(crate) allows_other_files: bool,
    /// Writes the db file in place of a copy of the snapshot.
    pub(crate) make_db: Option<MakeDb<'a>>,
}

impl Default for Steps<'_> {
    fn default() -> Self {
        Self {
            segment_bytes: wal::Options::default().segment_bytes,
            on_copied: &|_, _| {},
            allows_other_files: false,
            make_db: None,
        }
    }
}

/// The same as [`restore`], with these steps.
pub(crate) fn restore_with(
    disk: &Arc<dyn Disk>,
    options: &RestoreOptions,
    steps: Steps<'_>,
) -> Result<Vec<String>, Error> {
    let cluster = NewCluster::new(options, &new_cluster::resolve)?;
    let target = Target::check(&**disk, options, steps)?;
    refuse_damaged_db(disk, &options.snapshot)?;
    log_progress(options, "restoring snapshot");
    let chown = chown_advice(&**disk, &options.data_dir, options.wal_dir.as_deref());
    let lock = PreparedMemberLock::acquire(&**disk, &options.data_dir)?;
    let restored = target.prepare(disk, options, &cluster, steps);
    let restored = restored.and_then(|warnings| target.publish(&**disk).map(|()| warnings));
    if restored.is_err() {
        target.remove(&**disk);
    }
    lock.release(&**disk);
    let mut warnings = restored?;
    warnings.extend(chown);
    log_progress(options, "restored snapshot");
    Ok(warnings)
}

/// Fails if the directories of the new member are in use.
pub(crate) fn check_destination(disk: &dyn Disk, options: &RestoreOptions) -> Result<(), Error> {
    Target::check(disk, options, Steps::default()).map(drop)
}

/// Fails if the snapshot is the db file of a stopped member, and does not match its checksums.
pub(crate) fn refuse_damaged_db(disk: &Arc<dyn Disk>, snapshot: &Path) -> Result<(), Error> {
    let opener = DbOpener { disk: Arc::clone(disk), lock_timeout: Some(Duration::ZERO) };
    match opener.checksums(snapshot).map(|_| opener.open_verified_image(snapshot)) {
        Some(Err(damaged @ Error::DamagedDb { .. })) => Err(damaged),
        _ => Ok(()),
    }
}

fn log_progress(options: &RestoreOptions, message: &str) {
    let (data_dir, wal_dir) = (&options.data_dir, options.final_wal_dir());
    tracing::info!(
        path = %options.snapshot.display(),
        "wal-dir" = %wal_dir.display(),
        "data-dir" = %data_dir.display(),
        "snap-dir" = %data_dir.join(MEMBER).join(SNAP).display(),
        "{message}"
    );
}

/// The directories of the restored member.
#[derive(Debug)]
struct Target {
    data_dir: PathBuf,
    /// The directories that did not exist: the data directory and those above it and above a
    /// separate log, each after those that it contains.
    new_dirs: Vec<PathBuf>,
    /// The prepared directory of the member.
    prepared: PathBuf,
    /// The prepared directory of the log.
    prepared_wal: PathBuf,
    /// The final directory of the log, if it is not in that of the member.
    separate_wal: Option<PathBuf>,
}

impl Target {
    /// Checks that there is no member yet.
    fn check(disk: &dyn Disk, options: &RestoreOptions, steps: Steps<'_>) -> Result<Self, Error> {
        let data_dir = options.data_dir.clone();
        let (prepared, wal_dir) = (data_dir.join(PREPARED_MEMBER), options.final_wal_dir());
        let inside_wal_dir = prepared_wal(&wal_dir.join(WAL));
        // An interrupted restore may have left its directories.
        let is_free = match steps.allows_other_files {
            true => disk.exists(&data_dir.join(MEMBER)).is_ok_and(|exists| !exists),
            false => is_unused(disk, &data_dir, &[&prepared, &wal_dir, &prepared_wal(&wal_dir)]),
        };
        if !is_free {
            return Err(explain_not_empty(disk, options).into());
        }
        let has_wal_dir = disk.exists(&wal_dir).map_err(Error::file("stat", &wal_dir))?;
        let half_created = inside_wal_dir.with_added_extension("tmp");
        if let Some(dir) = &options.wal_dir
            && !is_unused(disk, &wal_dir, &[&inside_wal_dir, &half_created])
        {
            return Err(RestoreError::WalDirExists(dir.clone()).into());
        }
        let (prepared_wal, separate_wal) = match wal_dir.strip_prefix(data_dir.join(MEMBER)) {
            Ok(inside) => (prepared.join(inside), None),
            Err(_) if has_wal_dir => (inside_wal_dir, Some(wal_dir)),
            Err(_) => (prepared_wal(&wal_dir), Some(wal_dir)),
        };
        if separate_wal.is_some()
            && !is_unused(disk, &prepared_wal, &[&prepared_wal.join(FIRST_SEGMENT)])
        {
            return Err(RestoreError::WalDirExists(prepared_wal).into());
        }
        let mut new_dirs = missing_dirs(disk, &data_dir)?;
        if let Some(dir) = &separate_wal {
            new_dirs.extend(missing_dirs(disk, parent(dir))?);
        }
        Ok(Self { data_dir, new_dirs, prepared, prepared_wal, separate_wal })
    }

    /// Writes all files to the prepared directories, and returns warnings.
    fn prepare(
        &self,
        disk: &Arc<dyn Disk>,
        options: &RestoreOptions,
        cluster: &NewCluster,
        steps: Steps<'_>,
    ) -> Result<Vec<String>, Error> {
        remove_dir(&**disk, &self.prepared_wal)?;
        let snap_dir = self.prepared.join(SNAP);
        disk.create_dir_all(&snap_dir).map_err(Error::file("mkdir", &snap_dir))?;
        let db = snap_dir.join(DB);
        let (backend, v2_tree) = match steps.make_db {
            Some(make_db) => make_db(&db)?,
            None => (copy_db(disk, &db, options, steps.on_copied)?, None),
        };
        let warnings = adapt_db(backend, options, cluster)?;
        let members = &cluster.members;
        let data = match v2_tree {
            Some(it) => state::initial_snapshot_data_with_keys(members, &it, options.bump_revision),
            None => state::initial_snapshot_data(members),
        };
        first_log::write(disk, &snap_dir, &self.prepared_wal, cluster, data, steps.segment_bytes)?;
        sync_dir(&**disk, &self.prepared)?;
        Ok(warnings)
    }

    /// Moves the complete member to its place.
    fn publish(&self, disk: &dyn Disk) -> Result<(), Error> {
        let member = self.data_dir.join(MEMBER);
        rename(disk, &self.prepared, &member)?;
        let new_dirs = self.new_dirs.iter().map(|dir| parent(dir));
        let published = new_dirs
            .chain([&*self.data_dir])
            .try_for_each(|dir| sync_dir(disk, dir))
            .and_then(|()| self.publish_wal(disk));
        published.inspect_err(|_| {
            let _ = remove_dir(disk, &member);
        })
    }

    fn publish_wal(&self, disk: &dyn Disk) -> Result<(), Error> {
        let Some(dir) = &self.separate_wal else { return Ok(()) };
        if self.prepared_wal.starts_with(dir) {
            let segment = dir.join(FIRST_SEGMENT);
            rename(disk, &self.prepared_wal.join(FIRST_SEGMENT), &segment)?;
            let synced = sync_dir(disk, dir).and_then(|()| remove_dir(disk, &self.prepared_wal));
            return synced.inspect_err(|_| {
                let _ = disk.remove_file(&segment);
            });
        }
        rename(disk, &self.prepared_wal, dir)?;
        sync_dir(disk, parent(dir)).inspect_err(|_| {
            let _ = remove_dir(disk, dir);
        })
    }

    /// Removes what was prepared, after an error. If that fails too, the next restore repeats it.
    fn remove(&self, disk: &dyn Disk) {
        let _ = remove_dir(disk, &self.prepared);
        let _ = remove_dir(disk, &self.prepared_wal);
        remove_empty_dirs(disk, &self.new_dirs);
    }
}

/// Returns whether a directory is missing, or is like a fresh volume but for the `allowed` paths.
fn is_unused(disk: &dyn Disk, dir: &Path, allowed: &[&Path]) -> bool {
    match disk.list(dir) {
        Ok(names) => names.iter().all(|name| {
            VOLUME_NAMES.contains(&name.as_str()) || allowed.contains(&dir.join(name).as_path())
        }),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Removes those of the directories that are empty, in this order.
pub(crate) fn remove_empty_dirs(disk: &dyn Disk, dirs: &[PathBuf]) {
    for dir in dirs {
        if disk.list(dir).is_ok_and(|names| names.is_empty()) {
            let _ = remove_dir(disk, dir);
        }
    }
}

/// Returns the directory in which a separate log is prepared.
pub(crate) fn prepared_wal(wal_dir: &Path) -> PathBuf {
    let mut prepared = wal_dir.as_os_str().to_owned();
    prepared.push(PREPARED_WAL);
    prepared.into()
}

/// Returns why a data directory with files is refused.
fn explain_not_empty(disk: &dyn Disk, options: &RestoreOptions) -> RestoreError {
    let exists = |path: &Path| disk.exists(path).unwrap_or(true);
    let (data_dir, wal_dir) = (options.data_dir.clone(), options.final_wal_dir());
    let inside = prepared_wal(&wal_dir.join(WAL));
    let has_log = !is_unused(disk, &wal_dir, &[&inside]) || exists(&data_dir::wal_dir(&data_dir));
    let prepared =
        if exists(&wal_dir) { inside.join(FIRST_SEGMENT) } else { prepared_wal(&wal_dir) };
    if exists(&data_dir.join(MEMBER)) && !has_log && exists(&prepared) {
        return RestoreError::Interrupted { data_dir, prepared, wal_dir };
    }
    RestoreError::DataDirNotEmpty(data_dir)
}

/// Copies the snapshot to a path, and opens the copy.
pub(crate) fn copy_db(
    disk: &Arc<dyn Disk>,
    path: &Path,
    options: &RestoreOptions,
    on_copied: OnCopied<'_>,
) -> Result<Backend, Error> {
    snapshot_copy::copy(&**disk, &options.snapshot, path, options.skip_hash_check, on_copied)?;
    // One commit needs few pages. But the search for free ones also finds damage, which the
    // checksum has excluded if there is one.
    let free_pages = match options.skip_hash_check {
        true => FreePageSearch::AllPages,
        false => FreePageSearch::None,
    };
    let db_options = bolt::Options { grow_bytes: 0, free_pages, ..bolt::Options::default() };
    Ok(Backend::open(Arc::clone(disk), path, db_options)?)
}

/// Makes the copied db file that of the new cluster, and returns warnings about its content.
fn adapt_db(
    backend: Backend,
    options: &RestoreOptions,
    cluster: &NewCluster,
) -> Result<Vec<String>, Error> {
    let bump_revision = options.bump_revision;
    // This may be the last copy, so a record that cannot be read does not stop the restore.
    let warnings = warnings::find(&backend, cluster).unwrap_or_else(|error| {
        vec![format!("the member may not start: {error}. Examine it with `etcdutl check`")]
    });
    if bump_revision > 0 {
        let latest = backend.latest_revision()?;
        let raised = i64::try_from(bump_revision).ok().and_then(|it| latest.checked_add(it));
        let raised = raised.filter(|revision| *revision < i64::MAX);
        let amount = bump_revision;
        let raised = raised.ok_or(RestoreError::RevisionTooLarge { latest, amount })?;
        tracing::info!(
            "latest-revision" = latest,
            "bump-amount" = amount,
            "new-latest-revision" = raised,
            "bumping latest revision"
        );
        tracing::info!(revision = raised, "marking revision compacted");
        backend.raise_revision(raised);
    }
    let (members, conf_state) = (&cluster.members, cluster.conf_state());
    state::replace_members(&backend, members, &conf_state, cluster.last_entry())?;
    for member in members {
        tracing::info!(
            "cluster-id" = format!("{:x}", cluster.id),
            "local-member-id" = "0",
            "added-peer-id" = member.id.to_string(),
            "added-peer-peer-urls" = ?member.peer_urls,
            "added-peer-is-learner" = false,
            "added member"
        );
    }
    backend.seal();
    backend.commit_sealed()?;
    Ok(warnings)
}

/// Returns the directory and those above it, as far as they do not exist.
pub(crate) fn missing_dirs(disk: &dyn Disk, dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut missing = Vec::new();
    for dir in dir.ancestors().filter(|dir| !dir.as_os_str().is_empty()) {
        if disk.exists(dir).map_err(Error::file("stat", dir))? {
            break;
        }
        missing.push(dir.to_owned());
    }
    Ok(missing)
}

fn rename(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), Error> {
    disk.rename(from, to).map_err(Error::file("rename", from))
}

pub(crate) fn sync_dir(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    disk.sync_dir(dir).map_err(Error::file("sync", dir))
}

pub(crate) fn parent(dir: &Path) -> &Path {
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}
