//! Log file rotation, compatible with the lumberjack library that etcd uses.
//!
//! A full file is renamed to `NAME-TIME.EXT`; old files are removed by age and number.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use pintle_env::Clock;
use rustix::fs::{Access, access};
use rustix::io::Errno;

/// Suffix of compressed files.
const COMPRESSED: &[u8] = b".gz";
const MEGABYTE: u64 = 1024 * 1024;
const DEFAULT_MEGABYTES: u64 = 100;
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Time in file names, without the milliseconds: the library cannot format three digits after a
/// dot.
const TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S";

/// When to rotate, and which old files to keep.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rotation {
    /// 0 means 100.
    pub max_size_megabytes: u64,
    /// 0 means no limit.
    pub max_age_days: u64,
    /// 0 means no limit.
    pub max_backups: usize,
    /// Use local time instead of UTC in the names of old files.
    pub local_time: bool,
    /// Compress old files with gzip.
    pub compress: bool,
}

/// A log file with rotation.
#[derive(Debug)]
pub struct RotatingFile {
    path: PathBuf,
    rotation: Rotation,
    clock: Arc<dyn Clock>,
    open: Option<(File, u64)>,
    /// Thread that compresses old files. At most one runs; files that it misses are compressed
    /// after the next rotation.
    compressor: Option<JoinHandle<()>>,
}

impl RotatingFile {
    pub fn new(path: impl Into<PathBuf>, rotation: Rotation, clock: Arc<dyn Clock>) -> Self {
        RotatingFile { path: path.into(), rotation, clock, open: None, compressor: None }
    }

    /// Fails if a file at this path could not be opened or created. It creates nothing.
    pub fn check_writable(path: &Path) -> io::Result<()> {
        if path.is_dir() {
            return Err(Errno::ISDIR.into());
        }
        // The first write creates the missing directories.
        let path = std::path::absolute(path)?;
        let mut results = path.ancestors().map(|it| access(it, Access::WRITE_OK));
        Ok(results.find(|result| *result != Err(Errno::NOENT)).unwrap_or(Ok(()))?)
    }

    /// Appends a line, after a rotation if the file would exceed its maximum size.
    pub fn write(&mut self, line: &[u8]) -> io::Result<()> {
        let length = line.len() as u64;
        let (mut file, size) = match self.open.take() {
            Some(open) => open,
            None => self.open_or_create()?,
        };
        let mut size = size;
        if size > 0 && size + length > self.limit() {
            drop(file);
            file = self.rotate()?;
            size = 0;
        }
        // After an error, the size is read again. If lines that a full disk has refused counted,
        // rotations would replace all old files by empty ones.
        file.write_all(line)?;
        self.open = Some((file, size + length));
        Ok(())
    }

    fn limit(&self) -> u64 {
        let megabytes = match self.rotation.max_size_megabytes {
            0 => DEFAULT_MEGABYTES,
            megabytes => megabytes,
        };
        megabytes.saturating_mul(MEGABYTE)
    }

    fn open_or_create(&self) -> io::Result<(File, u64)> {
        let directory = self.path.parent().filter(|path| !path.as_os_str().is_empty());
        if let Some(directory) = directory {
            fs::create_dir_all(directory)?;
        }
        let file = owner_only().append(true).create(true).open(&self.path)?;
        let size = file.metadata()?.len();
        Ok((file, size))
    }

    fn rotate(&mut self) -> io::Result<File> {
        let now = self.clock.unix();
        let permissions = fs::metadata(&self.path)?.permissions();
        fs::rename(&self.path, self.backup_path(now))?;
        let file = owner_only().write(true).create(true).truncate(true).open(&self.path)?;
        file.set_permissions(permissions)?;
        // Files that could not be removed are removed after the next rotation.
        let _ = self.remove_old(now);
        if self.rotation.compress {
            let _ = self.compress_old();
        }
        Ok(file)
    }

    /// Compresses old files on another thread, so that logging does not wait.
    fn compress_old(&mut self) -> io::Result<()> {
        if self.compressor.as_ref().is_some_and(|compressor| !compressor.is_finished()) {
            return Ok(());
        }
        let plain = self.backups()?.into_iter().map(|(_, path)| path);
        let plain: Vec<_> = plain.filter(|path| !is_compressed(path)).collect();
        let compressor = std::thread::Builder::new().name("log-compressor".to_owned());
        // Files that could not be compressed are compressed after the next rotation.
        self.compressor = Some(compressor.spawn(move || {
            for path in plain {
                let _ = compress(&path);
            }
        })?);
        Ok(())
    }

    fn zone(&self) -> TimeZone {
        if self.rotation.local_time { TimeZone::system() } else { TimeZone::UTC }
    }

    fn backup_path(&self, now: Duration) -> PathBuf {
        let (prefix, extension) = self.name_parts();
        let nanoseconds = i128::try_from(now.as_nanos()).unwrap_or(i128::MAX);
        let instant = Timestamp::from_nanosecond(nanoseconds).unwrap_or(Timestamp::MAX);
        let local = self.zone().to_datetime(instant);
        let time = local.strftime(TIME_FORMAT);
        let milliseconds = local.subsec_nanosecond() / 1_000_000;
        let time = format!("{time}.{milliseconds:03}");
        let name = [&prefix, time.as_bytes(), &extension].concat();
        self.path.with_file_name(OsString::from_vec(name))
    }

    /// Returns `name-` and `.ext` for `name.ext`.
    fn name_parts(&self) -> (Vec<u8>, Vec<u8>) {
        let name = self.path.file_name().unwrap_or_default().as_bytes();
        let dot = name.iter().rposition(|byte| *byte == b'.').unwrap_or(name.len());
        let (stem, extension) = name.split_at(dot);
        ([stem, b"-"].concat(), extension.to_vec())
    }

    /// Removes the oldest files beyond the maximum number or age.
    fn remove_old(&self, now: Duration) -> io::Result<()> {
        let mut backups = self.backups()?;
        backups.sort_by_key(|backup| std::cmp::Reverse(backup.0));
        let days = self.rotation.max_age_days;
        let oldest =
            now.saturating_sub(DAY.saturating_mul(u32::try_from(days).unwrap_or(u32::MAX)));
        for (index, (time, path)) in backups.into_iter().enumerate() {
            let too_many = self.rotation.max_backups > 0 && index >= self.rotation.max_backups;
            let too_old = days > 0 && time < oldest;
            if too_many || too_old {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Returns old files with the time in their names. Other files in the directory are ignored.
    fn backups(&self) -> io::Result<Vec<(Duration, PathBuf)>> {
        let directory = self.path.parent().filter(|path| !path.as_os_str().is_empty());
        let (prefix, extension) = self.name_parts();
        let mut found = Vec::new();
        for entry in fs::read_dir(directory.unwrap_or(Path::new(".")))? {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.as_bytes();
            let time = name
                .strip_suffix(COMPRESSED)
                .unwrap_or(name)
                .strip_prefix(prefix.as_slice())
                .and_then(|name| name.strip_suffix(extension.as_slice()))
                .and_then(|time| self.time_of(str::from_utf8(time).ok()?));
            if let Some(time) = time {
                found.push((time, entry.path()));
            }
        }
        Ok(found)
    }

    fn time_of(&self, text: &str) -> Option<Duration> {
        let (seconds, milliseconds) = text.rsplit_once('.')?;
        if milliseconds.len() != 3 {
            return None;
        }
        let local = DateTime::strptime(TIME_FORMAT, seconds).ok()?;
        let instant = local.to_zoned_datetime(self.zone()).ok()?.timestamp();
        let seconds = u64::try_from(instant.as_second()).ok()?;
        Some(Duration::from_secs(seconds) + Duration::from_millis(milliseconds.parse().ok()?))
    }
}

impl Drop for RotatingFile {
    fn drop(&mut self) {
        if let Some(compressor) = self.compressor.take() {
            // A panic in any thread ends the process, so `join` cannot fail.
            let _ = compressor.join();
        }
    }
}

fn is_compressed(path: &Path) -> bool {
    path.as_os_str().as_bytes().ends_with(COMPRESSED)
}

/// Replaces a file with its compressed form, with the same permissions.
fn compress(path: &Path) -> io::Result<()> {
    let mut plain = File::open(path)?;
    let mut name = path.as_os_str().to_owned();
    name.push(OsStr::from_bytes(COMPRESSED));
    let target = PathBuf::from(name);
    let result =
        owner_only().write(true).create(true).truncate(true).open(&target).and_then(|file| {
            file.set_permissions(plain.metadata()?.permissions())?;
            let mut gzip = GzEncoder::new(file, Compression::default());
            io::copy(&mut plain, &mut gzip)?;
            gzip.finish()?.sync_all()
        });
    match result {
        Ok(()) => fs::remove_file(path),
        // The incomplete compressed file is removed.
        Err(error) => fs::remove_file(target).and(Err(error)),
    }
}

/// Returns options that create files with access for their owner only.
fn owner_only() -> OpenOptions {
    use std::os::unix::fs::OpenOptionsExt;
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_write_does_not_count_towards_the_rotation() -> io::Result<()> {
        let directory = std::env::temp_dir().join(format!("pintle-full-{}", std::process::id()));
        let path = directory.join("log");
        let rotation = Rotation { max_size_megabytes: 1, ..Rotation::default() };
        let mut file = RotatingFile::new(&path, rotation, Arc::new(pintle_env::RealClock::new()));
        file.write(b"")?;
        // Writes fail, because the file is open for reading.
        file.open = Some((File::open(&path)?, 0));
        assert!(file.write(&vec![0; 1 << 20]).is_err());
        file.write(b"line")?;
        assert_eq!(fs::read_dir(&directory)?.count(), 1);
        fs::remove_dir_all(directory)
    }
}
