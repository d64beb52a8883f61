use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pintle_bolt::{ChecksumOptions, OpenError};
use pintle_datadir::MemberDir;
use pintle_env::{Access, Disk, File};
use pintle_mvcc::Backend;

use crate::Error;

/// The time between two attempts to lock a file.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Opens db files, and waits while a member uses them.
#[derive(Debug, Clone)]
pub struct DbOpener {
    /// The disk with the files.
    pub disk: Arc<dyn Disk>,
    /// The time to wait for the lock of a db file; `None` waits without a limit.
    pub lock_timeout: Option<Duration>,
}

/// A locked file that is read as a db.
#[derive(Debug)]
pub struct Image {
    pub backend: Backend,
    /// Has the lock while it is open.
    _file: Arc<dyn File>,
}

impl DbOpener {
    /// Opens an existing db file. Fails if it does not match its checksums: any change makes those
    /// outdated, and so would hide the damage.
    pub fn open(&self, path: &Path) -> Result<Backend, Error> {
        self.open_file(path)?;
        if self.checksums(path).is_some() {
            self.open_verified_image(path)?;
        }
        self.wait_for_lock(|| {
            Backend::open(Arc::clone(&self.disk), path, pintle_bolt::Options::default())
        })
    }

    /// Like [`Self::open_image`], and compares all pages with their checksums, if there are any.
    pub fn open_verified_image(&self, path: &Path) -> Result<Image, Error> {
        let image = self.open_image(path)?;
        match image.backend.snapshot().verify() {
            Err(source) if source.is_damage() => {
                Err(Error::DamagedDb { path: path.to_owned(), source })
            }
            verified => Ok(verified.map(|()| image)?),
        }
    }

    /// Opens a db file or a snapshot for reading only. The pages of a member's db file are compared
    /// with their checksums when they are read.
    pub fn open_image(&self, path: &Path) -> Result<Image, Error> {
        let file = self.open_file(path)?;
        self.wait_for_lock(|| match file.try_lock_db() {
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                Err(OpenError::Locked { path: path.to_owned() })
            }
            // Some file systems have no locks for files that are open for reading only.
            _ => Ok(()),
        })?;
        let backend = Backend::open_image(
            &*self.disk,
            path,
            pintle_bolt::Options::default(),
            self.checksums(path),
        )?;
        Ok(Image { backend, _file: file })
    }

    /// Returns the options for reading the checksums of a member's db file, if it has any.
    pub(crate) fn checksums(&self, path: &Path) -> Option<ChecksumOptions> {
        let member = MemberDir::of_db(&std::path::absolute(path).ok()?)?;
        let options = pintle_mvcc::checksum_options(&self.disk, &member, drop);
        self.disk.exists(&options.path).ok()?.then_some(options)
    }

    /// Fails if the file does not exist.
    pub fn check_exists(&self, path: &Path) -> Result<(), Error> {
        self.open_file(path).map(drop)
    }

    fn open_file(&self, path: &Path) -> Result<Arc<dyn File>, Error> {
        self.disk.open(path, Access::Read).map_err(Error::file("stat", path))
    }

    /// Repeats `open` while another process has locked the file.
    fn wait_for_lock<T>(&self, open: impl Fn() -> Result<T, OpenError>) -> Result<T, Error> {
        let mut waited = Duration::ZERO;
        loop {
            match open() {
                Err(OpenError::Locked { .. })
                    if self.lock_timeout.is_none_or(|timeout| waited < timeout) =>
                {
                    sleep(RETRY_INTERVAL);
                    waited += RETRY_INTERVAL;
                }
                other => return Ok(other?),
            }
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "the other process cannot wake this one")]
fn sleep(time: Duration) {
    std::thread::sleep(time);
}

#[cfg(test)]
mod tests {
    use pintle_env::SimDisk;

    use super::*;

    #[test]
    fn waits_for_the_lock_only_until_the_timeout() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let opener = DbOpener { disk: Arc::clone(&disk), lock_timeout: Some(Duration::ZERO) };
        let path = Path::new("/db");
        let error = opener.open(path).expect_err("there is no file").to_string();
        assert!(error.starts_with("stat /db: "), "{error}");
        let options = pintle_bolt::Options { grow_bytes: 0, ..pintle_bolt::Options::default() };
        let member = Backend::open(disk, path, options).expect("a new db file");
        for opened in [opener.open(path).map(drop), opener.open_image(path).map(drop)] {
            assert!(matches!(opened, Err(Error::InUse(_))), "{opened:?}");
        }
        drop(member);
        drop(opener.open(path).expect("the lock is free"));
        opener.open_image(path).expect("the lock is free");
    }
}
