//! The temporary file of `snapshot save`.
//!
//! Each command has its own, `TARGET.tmp-RANDOM.part`, so overlapping ones cannot mix their bytes,
//! even on a file system without locks. The lock only tells the file of a running command from
//! that of a killed one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use pintle_env::{Access, Disk as _, File, Random, RealDisk};
use pintle_goformat::os_error_text;
use tokio::task::spawn_blocking;

use crate::Error;

const INFIX: &str = ".tmp-";
const SUFFIX: &str = ".part";
const RANDOM_DIGITS: usize = 16;
/// The longest part of a file name that the user chooses. Linux allows 255 bytes in all.
const MAX_STEM_BYTES: usize = 255 - INFIX.len() - RANDOM_DIGITS - SUFFIX.len();

/// The file for an incomplete snapshot. Dropping it deletes it.
#[derive(Debug)]
pub(super) struct PartFile {
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn File>,
    target: PathBuf,
}

impl PartFile {
    /// Creates a file that only its owner can read, and removes those of killed commands.
    pub(super) fn create(target: &Path) -> Result<PartFile, Error> {
        remove_abandoned(target);
        Self::create_locked(target).map_err(|error| {
            // The text of etcdctl.
            let (path, reason) = (format!("{}{SUFFIX}", target.display()), os_error_text(&error));
            Error::interrupted(format!("could not open {path} (open {path}: {reason})"))
        })
    }

    fn create_locked(target: &Path) -> io::Result<PartFile> {
        let mut random = Random::from_os();
        let mut retries = 0..3;
        loop {
            let name = format!("{}{:0RANDOM_DIGITS$x}{SUFFIX}", prefix(target), random.next_u64());
            let path = target.with_file_name(name);
            let file = RealDisk.open(&path, Access::Create)?;
            let part = PartFile { path, file, target: target.to_owned() };
            // Until the file is locked, another command can take it for an abandoned one.
            let locked = part.file.try_lock_segment();
            let is_taken = locked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
            if (!is_taken && part.path.exists()) || retries.next().is_none() {
                return Ok(part);
            }
        }
    }

    /// Returns this file if its pages are valid. Otherwise it is set aside, as it may be the last
    /// copy. The checksum does not show such damage: the member computes it while it sends.
    pub(super) async fn check_pages(self, endpoint: &str) -> Result<PartFile, Error> {
        let path = self.path.clone();
        let checked = spawn_blocking(move || pintle_utl::check_snapshot_pages(&RealDisk, &path));
        let reason = match checked.await.map_err(io::Error::other)? {
            Ok(()) => return Ok(self),
            Err(pintle_utl::Error::Damaged(problems)) => {
                problems.first().map(ToString::to_string).unwrap_or_default()
            }
            Err(error) => error.to_string(),
        };
        let target = self.target.display().to_string();
        Err(Error::interrupted(format!(
            "the snapshot of {endpoint} is damaged ({reason}): save one of another member. \
             {target} is unchanged, and the download is kept as {} until the next damaged one",
            self.set_aside(endpoint).display()
        )))
    }

    /// Keeps this file, and returns its path. It is named after the endpoint, so that saves to
    /// targets with a date in their name do not fill the disk.
    fn set_aside(mut self, endpoint: &str) -> PathBuf {
        let endpoint = endpoint.replace(|it: char| !it.is_alphanumeric() && it != '.', "-");
        let kept = self.target.with_file_name(format!("{}.damaged", stem(&endpoint)));
        // Without a path, dropping deletes nothing.
        let part = std::mem::take(&mut self.path);
        if RealDisk.rename(&part, &kept).is_err() {
            return part;
        }
        // The damage is the error to report.
        let _ = RealDisk.sync_dir(parent(&kept));
        kept
    }

    /// Replaces the target durably by this file, which must be complete and synced.
    pub(super) fn publish(self) -> Result<(), Error> {
        let (part, target) = (self.path.display(), self.target.display());
        let failed = |step: String, error: io::Error| {
            Error::interrupted(format!("could not {step} ({})", os_error_text(&error)))
        };
        match RealDisk.rename(&self.path, &self.target) {
            // The target is a mount point, such as a single file in a container.
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
                self.overwrite().map_err(|error| failed(format!("copy {part} to {target}"), error))
            }
            Err(error) => Err(failed(format!("rename {part} to {target}"), error)),
            Ok(()) => ignore_unsupported(RealDisk.sync_dir(parent(&self.target)))
                .map_err(|error| failed(format!("sync the directory of {target}"), error)),
        }
    }

    /// Copies this file into the target, unless another command has locked that.
    fn overwrite(&self) -> io::Result<()> {
        let mut source = fs::File::open(&self.path)?;
        let mut target = fs::OpenOptions::new().write(true).open(&self.target)?;
        if matches!(target.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            return Err(io::Error::other(
                "another command uses it: save again when that has ended",
            ));
        }
        // A full disk is noticed while the older backup is still whole.
        let (len, flags) = (self.file.len()?, rustix::fs::FallocateFlags::KEEP_SIZE);
        ignore_unsupported(rustix::fs::fallocate(&target, flags, 0, len).map_err(Into::into))?;
        io::copy(&mut source, &mut target)?;
        target.set_len(len)?;
        target.sync_data()
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        // After a rename there is none.
        let _ = pintle_env::remove_file(&RealDisk, &self.path);
    }
}

/// Returns the start of the names of the temporary files for this target.
fn prefix(target: &Path) -> String {
    format!("{}{INFIX}", stem(&target.file_name().unwrap_or_default().to_string_lossy()))
}

/// Shortens a name to [`MAX_STEM_BYTES`].
fn stem(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_STEM_BYTES)]
}

/// Removes the temporary files for this target that no command has locked.
fn remove_abandoned(target: &Path) {
    let (dir, prefix) = (parent(target), prefix(target));
    for name in RealDisk.list(dir).unwrap_or_default() {
        let random = name.strip_prefix(&prefix).and_then(|rest| rest.strip_suffix(SUFFIX));
        let path = dir.join(&name);
        if random.is_some_and(|random| random.len() == RANDOM_DIGITS)
            && path.symlink_metadata().is_ok_and(|metadata| metadata.is_file())
            && let Ok(file) = RealDisk.open(&path, Access::ReadWrite)
            && file.try_lock_segment().is_ok()
        {
            // The backup does not depend on it.
            let _ = RealDisk.remove_file(&path);
        }
    }
}

/// Ignores the error of a call that pipes, devices and some network file systems do not have.
pub(super) fn ignore_unsupported(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| match error.kind() {
        io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported => Ok(()),
        _ => Err(error),
    })
}

/// Returns the directory that contains `path`.
pub(super) fn parent(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use pintle_testkit::TempDir;

    use super::*;

    fn written(target: &Path, content: &str) -> PartFile {
        let part = PartFile::create(target).unwrap();
        part.file.write_all_at(content.as_bytes(), 0).unwrap();
        part
    }

    #[test]
    fn overlapping_commands_leave_each_other_alone() {
        let dir = TempDir::new("part");
        let target = dir.join("s.db");
        let [first, failed, last] = ["first", "ha", "last"].map(|text| written(&target, text));
        first.publish().unwrap();
        failed.file.write_all_at(b"lf", 2).unwrap();
        drop(failed);
        assert_eq!(fs::read(&target).unwrap(), b"first");
        last.publish().unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"last");
        assert_eq!(RealDisk.list(dir.path()).unwrap(), ["s.db"]);
    }

    #[test]
    fn only_the_files_of_killed_commands_are_removed() {
        let dir = TempDir::new("part");
        let kept = ["s.db", "s.db.part", "s.db.tmp-1.part", "t.db.tmp-0123456789abcdef.part"];
        for name in kept.iter().chain(&["s.db.tmp-0123456789abcdef.part"]) {
            fs::write(dir.join(name), "x").unwrap();
        }
        drop(written(&dir.join("s.db"), "half"));
        assert_eq!(RealDisk.list(dir.path()).unwrap(), kept);
    }

    #[test]
    fn an_overwritten_target_loses_its_old_end() {
        let dir = TempDir::new("part");
        let target = dir.join("s.db");
        fs::write(&target, "a longer backup").unwrap();
        written(&target, "new").overwrite().unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"new");
    }

    #[test]
    fn a_missing_directory_has_the_error_of_etcdctl() {
        let dir = TempDir::new("part");
        let error = PartFile::create(&dir.join("none/file")).expect_err("there is no directory");
        let path = dir.join("none/file.part").display().to_string();
        let text = format!("could not open {path} (open {path}: no such file or directory)");
        assert_eq!((error.code, error.text), (5, text));
    }

    #[tokio::test]
    async fn the_last_damaged_download_of_each_endpoint_is_kept_beside_the_backup() {
        let dir = TempDir::new("part");
        fs::write(dir.join("1.db"), "good").unwrap();
        for (name, host) in [("1.db", "a"), ("2.db", "a"), ("1.db", "b")] {
            let part = written(&dir.join(name), name);
            let error = part.check_pages(&format!("{host}:1")).await.expect_err("it is no db");
            let kept = dir.join(&format!("{host}-1.damaged"));
            assert!(error.code == 5 && error.text.contains(kept.to_str().unwrap()), "{error}");
            assert_eq!(fs::read_to_string(kept).unwrap(), name);
        }
        assert_eq!(fs::read(dir.join("1.db")).unwrap(), b"good");
        assert_eq!(RealDisk.list(dir.path()).unwrap(), ["1.db", "a-1.damaged", "b-1.damaged"]);
    }

    #[test]
    fn a_target_may_have_the_longest_name() {
        for name in ["a".repeat(255), "\u{20ac}".repeat(85)] {
            let dir = TempDir::new("part");
            let abandoned = written(&dir.join(&name), "").path.clone();
            fs::write(abandoned, "half").unwrap();
            written(&dir.join(&name), "new").publish().unwrap();
            assert_eq!(RealDisk.list(dir.path()).unwrap(), [name]);
        }
    }
}
