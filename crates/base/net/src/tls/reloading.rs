//! Values parsed from files, which are reloaded when the files change.
//!
//! Guarantee: valid files are read before the next handshake, and no client certificate is
//! accepted by an outdated revocation list.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use pintle_env::Unpoisoned as _;
use pintle_goformat::json_list;

use super::x509::{PemFile, ends_within_block};

/// A file changed within this time may change again without a new time stamp.
const RECENT_CHANGE: Duration = Duration::from_millis(100);

/// File metadata that shows whether the file has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FileStamp {
    inode: u64,
    size: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

/// Parses the contents of the files.
pub(super) type ReadFiles<T> = fn(&[PathBuf], &[Vec<u8>]) -> Result<T, String>;

/// A value parsed from files.
pub(super) struct Reloading<T> {
    paths: Vec<PathBuf>,
    read: ReadFiles<T>,
    state: Mutex<State<T>>,
}

struct State<T> {
    /// `None` if the files must be read again even without a change.
    stamps: Option<Vec<Option<FileStamp>>>,
    bytes: Vec<Vec<u8>>,
    value: Arc<T>,
    /// The reason why the files cannot be used now.
    logged_error: Option<String>,
}

impl<T> Reloading<T> {
    /// Loads the files for the first time. Fails if they are invalid.
    pub(super) fn new(paths: Vec<PathBuf>, read: ReadFiles<T>) -> Result<Self, String> {
        let stamps = unless_recent(stamps(&paths));
        let bytes = read_files(&paths)?;
        let value = Arc::new(read(&paths, &bytes)?);
        let state = Mutex::new(State { stamps, bytes, value, logged_error: None });
        Ok(Self { paths, read, state })
    }

    /// Returns the last valid value, after reloading changed files. The caller decides whether a
    /// new value is used, and then calls [`Self::log_use`].
    pub(super) fn current(&self) -> Arc<T> {
        let mut state = self.state();
        self.reload(&mut state, "their previous content stays in use");
        Arc::clone(&state.value)
    }

    /// Returns the value that the files have now. Fails while they are unreadable or invalid.
    pub(super) fn try_current(&self) -> Result<Arc<T>, String> {
        let mut state = self.state();
        let before = Arc::clone(&state.value);
        self.reload(&mut state, "connections are refused until they are repaired");
        if !Arc::ptr_eq(&before, &state.value) {
            self.log_use();
        }
        state.logged_error.clone().map_or_else(|| Ok(Arc::clone(&state.value)), Err)
    }

    /// Returns the last valid value, without a look at the files.
    pub(super) fn last_valid(&self) -> Arc<T> {
        Arc::clone(&self.state().value)
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unpoisoned()
    }

    /// Returns the path of the first file.
    pub(super) fn path(&self) -> &Path {
        &self.paths[0]
    }

    /// Returns whether the files were unreadable or invalid at the last reload.
    pub(super) fn has_error(&self) -> bool {
        self.state().logged_error.is_some()
    }

    pub(super) fn log_use(&self) {
        tracing::info!(
            files = %json_list(self.paths.iter().map(|path| path.display())),
            "TLS files have changed and are used now"
        );
    }

    /// Parses changed files. One that ends within a PEM block is probably still being written,
    /// and a damaged block may be an authority that is still needed, unless the file had it before.
    fn read_again(&self, before: &[Vec<u8>], now: &[Vec<u8>]) -> Result<T, String> {
        for (path, (before, now)) in self.paths.iter().zip(before.iter().zip(now)) {
            if ends_within_block(now) && !ends_within_block(before) {
                return Err(format!("{}: the last PEM block is incomplete", path.display()));
            }
            if let (None, Some(damage)) =
                (PemFile::parse(before).damage(), PemFile::parse(now).damage())
            {
                return Err(format!("{}: {damage}", path.display()));
            }
        }
        (self.read)(&self.paths, now)
    }

    /// Reads changed files. `consequence` is logged if they cannot be used.
    fn reload(&self, state: &mut State<T>, consequence: &str) {
        let stamps = stamps(&self.paths);
        if state.stamps.as_ref() == Some(&stamps) {
            return;
        }
        state.stamps = unless_recent(stamps);
        match read_files(&self.paths) {
            Ok(bytes) if bytes == state.bytes => state.logged_error = None,
            Ok(bytes) => match self.read_again(&state.bytes, &bytes) {
                Ok(value) => {
                    state.value = Arc::new(value);
                    state.bytes = bytes;
                    state.logged_error = None;
                }
                Err(error) => self.log_error_once(state, error, consequence),
            },
            Err(error) => {
                // An error such as "too many open files" ends without a change of the file.
                state.stamps = None;
                self.log_error_once(state, error, consequence);
            }
        }
    }

    fn log_error_once(&self, state: &mut State<T>, error: String, consequence: &str) {
        if state.logged_error.as_ref() == Some(&error) {
            return;
        }
        tracing::warn!(
            files = %json_list(self.paths.iter().map(|path| path.display())),
            error = %error,
            "TLS files have changed and cannot be used; {consequence}"
        );
        state.logged_error = Some(error);
    }
}

fn stamps(paths: &[PathBuf]) -> Vec<Option<FileStamp>> {
    let of = |path: &PathBuf| {
        let metadata = std::fs::metadata(path).ok()?;
        Some(FileStamp {
            inode: metadata.ino(),
            size: metadata.size(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        })
    };
    paths.iter().map(of).collect()
}

fn unless_recent(stamps: Vec<Option<FileStamp>>) -> Option<Vec<Option<FileStamp>>> {
    let now = super::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let recent = |stamps: &FileStamp| {
        let (seconds, nanos) = stamps.changed;
        let changed = Duration::new(
            u64::try_from(seconds).unwrap_or_default(),
            u32::try_from(nanos).unwrap_or_default(),
        );
        changed + RECENT_CHANGE > now
    };
    let unsettled = stamps.iter().flatten().any(recent);
    (!unsettled).then_some(stamps)
}

fn read_files(paths: &[PathBuf]) -> Result<Vec<Vec<u8>>, String> {
    let read = |path: &PathBuf| {
        std::fs::read(path).map_err(|error| {
            format!("open {}: {}", path.display(), pintle_goformat::os_error_text(&error))
        })
    };
    paths.iter().map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::Reloading;

    #[test]
    fn a_file_with_a_newly_damaged_block_is_not_used() {
        let block = "-----BEGIN A-----\nYWJj\n-----END A-----\n";
        let path = std::env::temp_dir().join(format!("pintle-damaged-{}", std::process::id()));
        std::fs::write(&path, block.repeat(2)).expect("the write succeeds");
        let file = Reloading::new(vec![path.clone()], |_, _| Ok(())).expect("the file is valid");
        std::fs::write(&path, block.replace('Y', "?") + block).expect("the write succeeds");
        let reloaded = file.try_current();
        std::fs::remove_file(path).expect("the file exists");
        assert!(reloaded.is_err_and(|error| error.contains("line 1 is damaged")));
    }

    #[test]
    fn a_failed_read_is_repeated_without_a_change_of_the_file() {
        let path = std::env::temp_dir().join(format!("pintle-reloading-{}", std::process::id()));
        std::fs::write(&path, "").expect("the write succeeds");
        let file = Reloading::new(vec![path.clone()], |_, _| Ok(())).expect("the file is valid");
        std::fs::remove_file(path).expect("the file exists");
        file.current();
        assert_eq!(file.state().stamps, None);
    }
}
