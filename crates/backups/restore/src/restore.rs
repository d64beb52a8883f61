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

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pintle_bolt::FreePageSearch;
use pintle_datadir::{MEMBER, MemberDir, parent, prepared_wal_beside, prepared_wal_inside};
use pintle_env::Disk;
use pintle_goformat::json_list;
use pintle_mvcc::Backend;
use pintle_net::{InitialCluster, Url};
use pintle_state::V2Tree;

use crate::dirs::{missing_dirs, remove_dir, remove_empty_dirs, rename, sync_dir};
use crate::new_cluster::{self, NewCluster};
use crate::prepared_member::PreparedMemberLock;
use crate::safe::{SAFE_BUMP, bump_by_clock};
use crate::{DbOpener, Error, OnCopied, RestoreError, chown_advice, copy_snapshot};
use crate::{FirstLog, warnings};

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
    /// Chooses the revision and the ids for a snapshot with this revision. Returns a warning if an
    /// earlier restore may have given the same.
    fn make_safe(&mut self, revision: i64, now: Duration) -> Option<String> {
        let (by_clock, mut warning) = (bump_by_clock(revision, now), None);
        if self.bump_revision == 0 && self.initial_cluster.members().len() == 1 {
            self.bump_revision = by_clock;
        } else if self.bump_revision == 0 {
            self.bump_revision = SAFE_BUMP;
            warning = Some(format!(
                "if the cluster was restored or recovered since this snapshot was saved, its \
                 revision and its ids would repeat: in that case, restore all members with the \
                 same --bump-revision {by_clock}"
            ));
        }
        self.cluster_token += &format!("-{revision}-{}", self.bump_revision);
        warning
    }

    /// Returns the id of the new cluster.
    pub fn cluster_id(&self) -> Result<u64, Error> {
        Ok(NewCluster::new(self, &new_cluster::resolve)?.id)
    }

    /// Returns the directory of the log, without a slash at the end, so that a suffix can be added.
    fn final_wal_dir(&self) -> PathBuf {
        let dir = MemberDir::of(&self.data_dir).wal_dir(self.wal_dir.as_deref());
        dir.components().collect()
    }
}

/// The parts of a restore that its callers choose.
#[derive(Clone, Copy)]
pub struct Steps<'a> {
    /// The size of the segments of the log.
    pub segment_bytes: u64,
    pub on_copied: OnCopied<'a>,
    /// Whether the directories of the data and the log may have files that belong to no member.
    pub allows_other_files: bool,
    /// The Unix time, for `--safe`. The revision is then raised also without an amount in the
    /// options, and the ids follow from it.
    pub safe_at: Option<Duration>,
}

impl Default for Steps<'_> {
    fn default() -> Self {
        Self {
            segment_bytes: pintle_wal::Options::default().segment_bytes,
            on_copied: &|_, _| {},
            allows_other_files: false,
            safe_at: None,
        }
    }
}

/// Restores a snapshot, and returns warnings for the user. Nothing is left behind after an error.
pub fn restore(
    disk: &Arc<dyn Disk>,
    options: &RestoreOptions,
    steps: Steps<'_>,
) -> Result<Vec<String>, Error> {
    let make_db = |path: &Path| copy_db(disk, path, options, steps.on_copied).map(|db| (db, None));
    restore_with_db(disk, options, steps, make_db)
}

/// The same as [`restore`], but `make_db` writes the db file to the given path. It returns the
/// file, which still has its former members, and the keys of the v2 API for the new member.
pub fn restore_with_db<E: From<Error>>(
    disk: &Arc<dyn Disk>,
    options: &RestoreOptions,
    steps: Steps<'_>,
    make_db: impl FnOnce(&Path) -> Result<(Backend, Option<V2Tree>), E>,
) -> Result<Vec<String>, E> {
    let mut cluster = NewCluster::new(options, &new_cluster::resolve).map_err(Error::from)?;
    let target = Target::check(&**disk, options, steps)?;
    refuse_damaged_db(disk, &options.snapshot)?;
    log_progress(options, "restoring snapshot");
    let chown = chown_advice(&**disk, &options.data_dir, options.wal_dir.as_deref());
    let lock = PreparedMemberLock::acquire(&**disk, &options.data_dir)?;
    let db_path = target.create_dirs(&**disk).map_err(E::from);
    let restored = db_path.and_then(|path| make_db(&path)).and_then(|db| {
        let (mut options, mut warnings) = (options.clone(), Vec::new());
        if let Some(now) = steps.safe_at {
            warnings.extend(options.make_safe(db.0.latest_revision().map_err(Error::from)?, now));
            cluster = NewCluster::new(&options, &new_cluster::resolve).map_err(Error::from)?;
        }
        warnings.extend(target.prepare(disk, &options, &cluster, db, steps.segment_bytes)?);
        target.publish(&**disk)?;
        Ok(warnings)
    });
    if restored.is_err() {
        target.remove(&**disk);
    }
    lock.release(&**disk);
    let mut warnings = restored?;
    warnings.extend(chown);
    log_progress(options, "restored snapshot");
    Ok(warnings)
}

/// Returns a revision that is at least [`SAFE_BUMP`] above the highest one of a backup. It is
/// rounded up, so that several members get the same one although the old cluster still uploads.
pub fn shared_revision(highest: i64) -> i64 {
    let step = SAFE_BUMP as i64;
    (highest.saturating_add(step) / step + 1).saturating_mul(step)
}

/// Fails if the directories of the new member are in use.
pub fn check_destination(disk: &dyn Disk, options: &RestoreOptions) -> Result<(), Error> {
    Target::check(disk, options, Steps::default()).map(drop)
}

/// Fails if the snapshot is the db file of a stopped member, and does not match its checksums.
fn refuse_damaged_db(disk: &Arc<dyn Disk>, snapshot: &Path) -> Result<(), Error> {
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
        "snap-dir" = %MemberDir::of(data_dir).snap_dir().display(),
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
    prepared: MemberDir,
    /// The prepared directory of the log.
    prepared_wal: PathBuf,
    /// The final directory of the log, if it is not in that of the member.
    separate_wal: Option<PathBuf>,
}

impl Target {
    /// Checks that there is no member yet.
    fn check(disk: &dyn Disk, options: &RestoreOptions, steps: Steps<'_>) -> Result<Self, Error> {
        let data_dir = options.data_dir.clone();
        let (prepared, wal_dir) = (MemberDir::prepared(&data_dir), options.final_wal_dir());
        let inside_wal_dir = prepared_wal_inside(&wal_dir);
        // An interrupted restore may have left its directories.
        let is_free = match steps.allows_other_files {
            true => disk.exists(&data_dir.join(MEMBER)).is_ok_and(|exists| !exists),
            false => is_unused(
                disk,
                &data_dir,
                &[prepared.path(), &wal_dir, &prepared_wal_beside(&wal_dir)],
            ),
        };
        if !is_free {
            return Err(explain_not_empty(disk, options).into());
        }
        let has_wal_dir = disk.exists(&wal_dir).map_err(Error::file("stat", &wal_dir))?;
        // Earlier versions created a log in this directory.
        let half_created = inside_wal_dir.with_added_extension("tmp");
        let is_wal_dir_free = || match steps.allows_other_files {
            true => pintle_wal::Wal::exists(disk, &wal_dir).is_ok_and(|exists| !exists),
            false => is_unused(disk, &wal_dir, &[&inside_wal_dir, &half_created]),
        };
        if let Some(dir) = &options.wal_dir
            && !is_wal_dir_free()
        {
            return Err(RestoreError::WalDirExists(dir.clone()).into());
        }
        let (prepared_wal, separate_wal) = match wal_dir.strip_prefix(data_dir.join(MEMBER)) {
            Ok(inside) => (prepared.path().join(inside), None),
            Err(_) if has_wal_dir => (inside_wal_dir, Some(wal_dir)),
            Err(_) => (prepared_wal_beside(&wal_dir), Some(wal_dir)),
        };
        let segment = prepared_wal.join(FIRST_SEGMENT);
        let unfinished = prepared_wal.join(pintle_wal::UNFINISHED_FIRST_SEGMENT);
        if separate_wal.is_some() && !is_unused(disk, &prepared_wal, &[&segment, &unfinished]) {
            return Err(RestoreError::WalDirExists(prepared_wal).into());
        }
        let mut new_dirs = missing_dirs(disk, &data_dir)?;
        if let Some(dir) = &separate_wal {
            new_dirs.extend(missing_dirs(disk, parent(dir))?);
        }
        Ok(Self { data_dir, new_dirs, prepared, prepared_wal, separate_wal })
    }

    /// Creates the prepared directories, and returns the path for the db file.
    fn create_dirs(&self, disk: &dyn Disk) -> Result<PathBuf, Error> {
        remove_dir(disk, &self.prepared_wal)?;
        let snap_dir = self.prepared.snap_dir();
        disk.create_dir_all(&snap_dir).map_err(Error::file("mkdir", &snap_dir))?;
        Ok(self.prepared.db())
    }

    /// Adapts the db file, writes the log and its snapshot, and returns warnings.
    fn prepare(
        &self,
        disk: &Arc<dyn Disk>,
        options: &RestoreOptions,
        cluster: &NewCluster,
        (backend, v2_tree): (Backend, Option<V2Tree>),
        segment_bytes: u64,
    ) -> Result<Vec<String>, Error> {
        let warnings = adapt_db(backend, options, cluster)?;
        let members = &cluster.members;
        let data = match v2_tree {
            Some(it) => {
                pintle_state::initial_snapshot_data_with_keys(members, &it, options.bump_revision)
            }
            None => pintle_state::initial_snapshot_data(members),
        };
        let snap_dir = self.prepared.snap_dir();
        FirstLog::of(cluster, data).write(disk, &snap_dir, &self.prepared_wal, segment_bytes)?;
        sync_dir(&**disk, self.prepared.path())?;
        Ok(warnings)
    }

    /// Moves the complete member to its place.
    fn publish(&self, disk: &dyn Disk) -> Result<(), Error> {
        let member = self.data_dir.join(MEMBER);
        rename(disk, self.prepared.path(), &member)?;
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
        let _ = remove_dir(disk, self.prepared.path());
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

/// Returns why a data directory with files is refused.
fn explain_not_empty(disk: &dyn Disk, options: &RestoreOptions) -> RestoreError {
    let exists = |path: &Path| disk.exists(path).unwrap_or(true);
    let (data_dir, wal_dir) = (options.data_dir.clone(), options.final_wal_dir());
    let inside = prepared_wal_inside(&wal_dir);
    let member = MemberDir::of(&data_dir);
    let has_log = !is_unused(disk, &wal_dir, &[&inside]) || exists(&member.wal_dir(None));
    let prepared =
        if exists(&wal_dir) { inside.join(FIRST_SEGMENT) } else { prepared_wal_beside(&wal_dir) };
    if exists(member.path()) && !has_log && exists(&prepared) {
        return RestoreError::Interrupted { data_dir, prepared, wal_dir };
    }
    RestoreError::DataDirNotEmpty(data_dir)
}

/// Copies the snapshot to a path, and opens the copy.
pub fn copy_db(
    disk: &Arc<dyn Disk>,
    path: &Path,
    options: &RestoreOptions,
    on_copied: OnCopied<'_>,
) -> Result<Backend, Error> {
    copy_snapshot(&**disk, &options.snapshot, path, options.skip_hash_check, on_copied)?;
    if options.skip_hash_check {
        tracing::warn!(
            "if this is the db file of a running or crashed member, it can lack the writes of the \
             last 5 seconds. `pintle recover` also takes those from the member's log"
        );
    }
    // One commit needs few pages. But the search for free ones also finds damage, which the
    // checksum has excluded if there is one.
    let free_pages = match options.skip_hash_check {
        true => FreePageSearch::AllPages,
        false => FreePageSearch::None,
    };
    let db_options =
        pintle_bolt::Options { grow_bytes: 0, free_pages, ..pintle_bolt::Options::default() };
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
        vec![format!("the member may not start: {error}. Examine it with `pintle check`")]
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
    pintle_state::replace_members(&backend, members, &conf_state, cluster.last_entry())?;
    for member in members {
        tracing::info!(
            "cluster-id" = format!("{:x}", cluster.id),
            "local-member-id" = "0",
            "added-peer-id" = member.id.to_string(),
            "added-peer-peer-urls" = %json_list(&member.peer_urls),
            "added-peer-is-learner" = false,
            "added member"
        );
    }
    backend.seal();
    backend.commit_sealed()?;
    Ok(warnings)
}
