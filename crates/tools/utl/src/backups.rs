//! The work on continuous backups: listing, verifying, restoring, and reading old keys.
//!
//! Files in reading order: this one, `time_text`, `listing`, `restore`, `old_keys`, `rights`.

mod listing;
mod old_keys;
mod restore;
mod rights;
mod time_text;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pintle_backup::{
    CLAIM_ADVICE, Candidate, Catalog, DbFile, HistoryId, Keys, Ownership, Position, Routes, Store,
};
use pintle_env::{Disk, Random};
use pintle_print::backup::Point;
use pintle_print::finding::Finding;
use pintle_restore::quote_for_shell;
use pintle_targets::TargetUrl;

use crate::Error;
pub(crate) use listing::{list, verify};
pub use old_keys::{OldKeys, OldState};
pub(crate) use restore::{Destination, NewMember, RestoreRequest, restore};
pub(crate) use rights::check;
pub(crate) use time_text::parse_time;

/// A target, with the objects that it had when it was opened.
#[derive(Debug)]
pub struct Backup {
    pub(crate) store: Store,
    pub(crate) catalog: Catalog,
    disk: Arc<dyn Disk>,
    /// The start of a command that restores it, with the URL and the key file.
    restore_command: String,
}

/// A directory for the db file of a replay, which is removed with this value.
struct ScratchDir<'a> {
    disk: &'a Arc<dyn Disk>,
    db_path: PathBuf,
}

impl Backup {
    /// Lists the target at a URL. An empty path stands for no key file.
    pub fn open(disk: Arc<dyn Disk>, url: &str, key_file: &Path) -> Result<Self, Error> {
        Self::open_run(disk, url, key_file, "")
    }

    /// Like [`Backup::open`], but skips the long logs of all runs other than that of `--run`.
    pub(crate) fn open_run(
        disk: Arc<dyn Disk>,
        url: &str,
        key_file: &Path,
        run: &str,
    ) -> Result<Self, Error> {
        let mut restore_command = format!("pintle backup restore {}", quote_for_shell(url));
        if key_file != Path::new("") {
            restore_command += " --backup-key-file=";
            restore_command += &quote_for_shell(&key_file.to_string_lossy());
        }
        let url = parse_url(url)?;
        let keys = Keys::read(key_file).map_err(|it| Error::BadBackup(it.to_string()))?;
        let target = pintle_targets::open_for_reading(&url, &disk, warn);
        let target = target.map_err(|it| Error::BadBackup(it.to_string()))?;
        let store = Store::new(target, keys).with_place(url.place());
        let catalog = Catalog::read_logs_of(&store, |id| id.to_string().ends_with(run))?;
        if catalog.runs.is_empty() {
            return Err(Error::BadBackup(format!("there is no backup at {url}: check the URL")));
        }
        Ok(Self { store, catalog, disk, restore_command })
    }
}

fn parse_url(url: &str) -> Result<TargetUrl, Error> {
    TargetUrl::parse(url).map_err(|problem| Error::BadBackup(format!("bad URL: {problem}")))
}

fn warn(text: &str) {
    // The command goes on without a place for its warnings.
    let _ = writeln!(std::io::stderr(), "warning: {text}");
}

/// Returns warnings if the target has no owner, or may be a bare mount point.
fn describe_dispute(routes: &Routes<'_>, restore_command: &str) -> Result<Vec<Finding>, Error> {
    let candidates = match routes.owner()? {
        Ownership::Disputed(candidates) => candidates,
        Ownership::Owned(owner) => {
            return Ok(Vec::from_iter(describe_emptied(routes.catalog, owner)));
        }
        Ownership::Empty => return Ok(Vec::new()),
    };
    let dispute = Finding::warning("several clusters have used this backup", CLAIM_ADVICE);
    let clusters = candidates.iter().map(|it| describe_cluster("one of them", it, restore_command));
    Ok([dispute].into_iter().chain(clusters).collect())
}

fn describe_cluster(subject: &str, cluster: &Candidate, restore_command: &str) -> Finding {
    Finding::warning(
        format!("{subject} has the run {cluster}"),
        format!(
            "to restore the end of that run into a new place, use `{restore_command} --run={}`",
            cluster.run
        ),
    )
}

fn describe_emptied(catalog: &Catalog, history: HistoryId) -> Option<Finding> {
    let remedy = "mount it and repeat this command, unless that volume is lost";
    catalog
        .is_emptied(history)
        .then(|| Finding::warning(pintle_backup::Error::Emptied.to_string(), remedy))
}

impl<'a> ScratchDir<'a> {
    /// Creates it in a directory, or in the temporary one of the system if that path is empty.
    fn new(disk: &'a Arc<dyn Disk>, parent: &Path) -> Result<Self, Error> {
        let parent = if parent == Path::new("") { std::env::temp_dir() } else { parent.to_owned() };
        let dir = parent.join(format!("pintle-backup-{:016x}", Random::from_os().next_u64()));
        disk.create_dir_all(&dir).map_err(Error::file("mkdir", &dir))?;
        Ok(Self { disk, db_path: dir.join("db") })
    }

    fn db(&self) -> DbFile<'_> {
        DbFile { disk: self.disk, path: &self.db_path, is_scratch: true }
    }
}

impl Drop for ScratchDir<'_> {
    fn drop(&mut self) {
        // The result of the command does not depend on it.
        let _ = self.disk.remove_dir_all(pintle_datadir::parent(&self.db_path));
    }
}

fn printed(Position { index, revision, time }: Position) -> Point {
    Point { index, revision, time: time.to_string() }
}
