//! The reaction of a member to damage in its db file.
//!
//! Guarantee: a member that has found damage stops, and does not start again until confirmed
//! checksums prove that its db file is intact, or the operator has removed the file
//! `member/pintle/db-damaged`.
//!
//! Without that file, checksums that are lost or outdated at the next start would be computed from
//! the damaged pages. It is text: a line with the version of the format, then what is damaged.
//!
//! A page is read a second time before it counts as damaged, and free pages may have any content.
//! If the newest meta page is damaged, the file opens at the commit before and the log supplies the
//! rest. The member does not start if the log no longer reaches back that far.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use pintle_bolt::{ChecksumEvent, ChecksumOptions};
use pintle_datadir::{MemberDir, OwnFile};
use pintle_env::{Access, Disk};

use super::marker_file;
use crate::Fatal;

const FIRST_LINE: &str = "pintle db-damaged 1\n";
/// The number of bytes that are read from the file.
const MAX_RECORD_BYTES: usize = 4096;

/// Records damage in the db file of a member, and stops the member.
pub(crate) struct DamageGuard {
    disk: Arc<dyn Disk>,
    member_dir: MemberDir,
    /// The description of the first damage that this process has found.
    found: OnceLock<String>,
    /// Not set while the member starts.
    stop: OnceLock<Box<dyn Fn(Fatal) + Send + Sync>>,
}

impl fmt::Debug for DamageGuard {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("DamageGuard").field("found", &self.found).finish_non_exhaustive()
    }
}

impl DamageGuard {
    pub(crate) fn new(disk: Arc<dyn Disk>, member_dir: MemberDir) -> Self {
        Self { disk, member_dir, found: OnceLock::new(), stop: OnceLock::new() }
    }

    /// Sets the function that stops the running member.
    pub(crate) fn stop_with(&self, stop: impl Fn(Fatal) + Send + Sync + 'static) {
        self.stop.get_or_init(|| Box::new(stop));
    }

    /// Returns the options with which a db file reports its damage here.
    pub(crate) fn checksum_options(self: &Arc<Self>) -> ChecksumOptions {
        let guard = Arc::clone(self);
        pintle_mvcc::checksum_options(&self.disk, &self.member_dir, move |event| match event {
            ChecksumEvent::Damaged(error) => guard.report(&error.to_string()),
            ChecksumEvent::NotSaved(error) => tracing::warn!(
                path = %guard.member_dir.own_file(OwnFile::DbChecksums).display(),
                %error,
                "cannot write the checksums of the db file; until that succeeds, a restart would \
                 not notice damage"
            ),
        })
    }

    /// Records damage durably, and stops the member.
    pub(crate) fn report(&self, what: &str) {
        self.found.get_or_init(|| {
            if let Err(error) = self.write_record(what) {
                let path = self.record_path();
                tracing::warn!(path = %path.display(), %error, "cannot record the damage");
            }
            what.to_owned()
        });
        if let Some((stop, failure)) = self.stop.get().zip(self.failure()) {
            stop(failure);
        }
    }

    /// Returns the error for the damage that this process has found, if any.
    pub(crate) fn failure(&self) -> Option<Fatal> {
        self.found.get().map(|what| self.damaged(what.clone()))
    }

    /// Fails if an earlier run has found damage, unless the db file is now provably intact.
    pub(crate) fn check_earlier_damage(&self, db: &pintle_bolt::Db) -> Result<(), Fatal> {
        let path = self.record_path();
        // A failed sync must not hide the damage.
        if !marker_file::find_and_try_sync(&*self.disk, &path) {
            return Ok(());
        }
        if !db.checksum_state().is_some_and(|state| state.is_loaded && state.is_confirmed) {
            return Err(self.damaged(format!(
                "an earlier run has found that {}. If the db file was replaced since, remove {}",
                self.read_record().as_deref().unwrap_or("its content is wrong"),
                path.display()
            )));
        }
        db.read().verify().map_err(pintle_mvcc::Error::from)?;
        tracing::warn!(
            "the db file was damaged in an earlier run, and matches its checksums again"
        );
        if let Err(error) = pintle_env::remove_file(&*self.disk, &path) {
            tracing::warn!(path = %path.display(), %error, "cannot remove the record of damage");
        }
        Ok(())
    }

    fn damaged(&self, what: String) -> Fatal {
        let member_dir = self.member_dir.path();
        let data_dir = member_dir.parent().unwrap_or(member_dir).to_owned();
        Fatal::Damaged { data_dir, what }
    }

    fn record_path(&self) -> PathBuf {
        self.member_dir.own_file(OwnFile::DbDamaged)
    }

    fn write_record(&self, what: &str) -> io::Result<()> {
        let (path, text) = (self.record_path(), format!("{FIRST_LINE}{what}\n"));
        let mut dirs = path.ancestors().skip(1).take(2);
        dirs.clone().take(1).try_for_each(|dir| self.disk.create_dir_all(dir))?;
        let file = self.disk.open(&path, Access::Create)?;
        // An empty file counts too, and a full disk may have room for nothing else.
        dirs.try_for_each(|dir| self.disk.sync_dir(dir))?;
        file.write_all_at(text.as_bytes(), 0)?;
        file.set_len(text.len() as u64)?;
        file.sync_data()
    }

    fn read_record(&self) -> Option<String> {
        let mut bytes = vec![0; MAX_RECORD_BYTES];
        let file = self.disk.open(&self.record_path(), Access::Read).ok()?;
        let len = file.read_at(&mut bytes, 0).ok()?;
        let text = std::str::from_utf8(&bytes[..len]).ok()?;
        Some(text.strip_prefix(FIRST_LINE)?.trim_end().to_owned())
    }
}

/// Removes the checksum file before another db file replaces the one that it belongs to.
pub(crate) fn remove_checksums(disk: &dyn Disk, member_dir: &MemberDir) {
    // It need not exist. One that stays is recognized as outdated, short of a rare coincidence.
    let _ = pintle_env::remove_file(disk, &member_dir.own_file(OwnFile::DbChecksums));
}
