//! Log outputs.

use std::ffi::{OsStr, OsString};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pintle_env::{Clock, RealClock, Unpoisoned as _};
use pintle_goformat::{os_error_text, quoted};
use rustix::fs::{Access, access};
use rustix::io::Errno;

use crate::LogConfig;
use crate::config::JOURNAL;
use crate::journal::{self, Journal};
use crate::queue::{Queue, RenderedLine};
use crate::rotation::RotatingFile;

/// The time that an exit waits for all queued lines, before it skips to the last ones.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_millis(2500);
/// The time that an exit after a fatal error waits for these last lines.
pub(crate) const FAILURE_FLUSH_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between writes to a full pipe that does not block.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// All outputs. Each line is a single write, so that lines of several processes in one file are not
/// mixed.
#[derive(Debug, Clone)]
pub(crate) struct Outputs {
    all: Vec<Arc<Output>>,
    /// Kept when the outputs are replaced, so that earlier lines stay before later ones.
    stderr: Arc<Output>,
}

#[derive(Debug)]
enum Output {
    /// The thread that logs writes the line.
    Direct(Mutex<Target>),
    Queued(Queue),
}

#[derive(Debug)]
enum Target {
    Stderr,
    Stdout,
    File(File),
    Rotating(RotatingFile),
    /// With standard error, for lines that the journal refuses: they are too large, or it restarts.
    Journal(Journal, Arc<Output>),
    Memory(Arc<Mutex<Vec<u8>>>),
}

impl Outputs {
    pub(crate) fn stderr() -> Outputs {
        Outputs::only(Output::Direct(Mutex::new(Target::Stderr)))
    }

    pub(crate) fn queued_stderr() -> io::Result<Outputs> {
        Output::queued(Target::Stderr).map(Outputs::only)
    }

    pub(crate) fn memory(bytes: Arc<Mutex<Vec<u8>>>) -> Outputs {
        Outputs::only(Output::Direct(Mutex::new(Target::Memory(bytes))))
    }

    fn only(output: Output) -> Outputs {
        let stderr = Arc::new(output);
        Outputs { all: vec![Arc::clone(&stderr)], stderr }
    }

    /// Opens the outputs that replace these. They have queues if these have.
    pub(crate) fn open(
        &self,
        config: &LogConfig,
        clock: &Arc<dyn Clock>,
    ) -> Result<Outputs, OutputError> {
        // As in etcd, "default" is standard error, and repeated outputs are written once.
        let mut names: Vec<&OsStr> = config.outputs.iter().map(OsString::as_os_str).collect();
        for name in &mut names {
            if *name == "default" {
                *name = "stderr".as_ref();
            }
        }
        names.sort_unstable();
        names.dedup();
        if names.contains(&OsStr::new("/dev/null")) {
            names = vec!["/dev/null".as_ref()];
        }
        let all = names.into_iter().map(|name| {
            let target = match (name.to_str(), &config.rotation) {
                (Some("stderr"), _) => return Ok(Arc::clone(&self.stderr)),
                (Some("stdout"), _) => Target::Stdout,
                (Some(JOURNAL), _) => {
                    Target::Journal(Journal::open(journal::SOCKET)?, Arc::clone(&self.stderr))
                }
                (_, Some(rotation)) => {
                    Target::Rotating(RotatingFile::new(name, rotation.clone(), Arc::clone(clock)))
                }
                (_, None) => Target::File(open_file(name)?),
            };
            let output = match *self.stderr {
                Output::Direct(_) => Ok(Output::Direct(Mutex::new(target))),
                Output::Queued(_) => Output::queued(target),
            };
            let failure = |error| OutputError::Thread { name: name.into(), error };
            output.map(Arc::new).map_err(failure)
        });
        Ok(Outputs { all: all.collect::<Result<_, _>>()?, stderr: Arc::clone(&self.stderr) })
    }

    /// Writes a line to all outputs.
    pub(crate) fn write(&self, line: &Arc<RenderedLine>) {
        self.all.iter().for_each(|output| output.write(line));
    }

    pub(crate) fn write_to_stderr(&self, line: &Arc<RenderedLine>) {
        self.stderr.write(line);
    }

    /// Waits until the queued lines are written. A slow output gets only the last ones, and a stuck
    /// one is given up after `last_timeout`.
    pub(crate) fn flush(&self, last_timeout: Duration) {
        // Standard error is the last, because the journal passes lines on to it.
        let queues = || self.all.iter().chain([&self.stderr]).filter_map(|output| output.queue());
        let wait = |timeout| {
            let clock = RealClock::new();
            let deadline = clock.now() + timeout;
            for queue in queues() {
                queue.wait_until_written(deadline.saturating_sub(clock.now()));
            }
        };
        wait(FLUSH_TIMEOUT);
        queues().for_each(Queue::skip_to_last_lines);
        wait(last_timeout);
    }
}

impl Output {
    fn queued(mut target: Target) -> io::Result<Output> {
        Queue::start(move |line| target.write(line)).map(Output::Queued)
    }

    fn queue(&self) -> Option<&Queue> {
        match self {
            Output::Direct(_) => None,
            Output::Queued(queue) => Some(queue),
        }
    }

    fn write(&self, line: &Arc<RenderedLine>) {
        match self {
            // There is nowhere to report an error.
            Output::Direct(target) => _ = lock(target).write(line),
            Output::Queued(queue) => queue.push(line),
        }
    }
}

impl Target {
    fn write(&mut self, line: &Arc<RenderedLine>) -> io::Result<()> {
        let bytes = line.text.as_bytes();
        match self {
            Target::Stderr => write_inherited(io::stderr().as_fd(), bytes),
            Target::Stdout => write_inherited(io::stdout().as_fd(), bytes),
            Target::File(file) => file.write_all(bytes),
            Target::Rotating(file) => file.write(bytes),
            Target::Journal(journal, stderr) => {
                if journal.write(bytes).is_err() {
                    stderr.write(line);
                }
                Ok(())
            }
            Target::Memory(memory) => lock(memory).write_all(bytes),
        }
    }
}

/// Writes to standard output or error, which the parent may have made non-blocking. It does not
/// take the lock of `std`, for which other threads would wait if the output is stuck.
#[expect(clippy::disallowed_methods, reason = "the reader is another process")]
fn write_inherited(descriptor: BorrowedFd<'_>, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match rustix::io::write(descriptor, bytes) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => bytes = &bytes[written..],
            Err(Errno::INTR) => {}
            Err(Errno::AGAIN) => std::thread::sleep(RETRY_INTERVAL),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unpoisoned()
}

/// Fails if an output could not be opened. It creates no file.
pub fn check_writable(config: &LogConfig) -> Result<(), OutputError> {
    config.outputs.iter().try_for_each(|name| match name.to_str() {
        Some("default" | "stderr" | "stdout") => Ok(()),
        Some(JOURNAL) => Journal::open(journal::SOCKET).map(drop),
        // A rotating file is opened with its first line.
        _ if config.rotation.is_some() || is_writable(file_path(name)) => Ok(()),
        _ => Err(OutputError::NotWritable(name.clone())),
    })
}

fn is_writable(path: &Path) -> bool {
    let existing = if path.exists() { path } else { &path.with_file_name(".") };
    path.file_name().is_some() && !path.is_dir() && access(existing, Access::WRITE_OK).is_ok()
}

fn file_path(name: &OsStr) -> &Path {
    Path::new(name.as_bytes().strip_prefix(b"file://").map_or(name, OsStr::from_bytes))
}

fn open_file(name: &OsStr) -> Result<File, OutputError> {
    let file = OpenOptions::new().append(true).create(true).open(file_path(name));
    file.map_err(|error| OutputError::File { name: name.into(), error })
}

/// The reason why an output of the log cannot be used. The first two texts are etcd's.
#[derive(Debug, thiserror::Error)]
pub enum OutputError {
    #[error(
        "open sink {}: open {}: {}",
        quoted(.name), file_path(.name).display(), os_error_text(.error)
    )]
    File { name: OsString, error: std::io::Error },
    #[error("can't find journal (dial unixgram {socket}: connect: {})", os_error_text(.error))]
    Journal { socket: String, error: std::io::Error },
    #[error("the log file {} cannot be written", quoted(.0))]
    NotWritable(OsString),
    #[error("cannot start the thread for {}: {error}", quoted(.name))]
    Thread { name: OsString, error: std::io::Error },
}
