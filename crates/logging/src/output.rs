//! Log outputs.

use std::ffi::{OsStr, OsString};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use cli::{os_error_text, quoted};
use env::Clock;
use rustix::fs::{Access, access};

use crate::LogConfig;
use crate::config::JOURNAL;
use crate::journal::{self, Journal};
use crate::rotation::RotatingFile;

/// All outputs. Each line is a single write, so that lines of several processes in one file are not
/// mixed.
#[derive(Debug)]
pub(crate) struct Outputs {
    all: Vec<Output>,
}

#[derive(Debug)]
enum Output {
    Stderr,
    Stdout,
    File(Mutex<File>),
    Rotating(Mutex<RotatingFile>),
    Journal(Journal),
    Memory(Arc<Mutex<Vec<u8>>>),
}

impl Outputs {
    pub(crate) fn stderr() -> Outputs {
        Outputs { all: vec![Output::Stderr] }
    }

    pub(crate) fn memory(bytes: Arc<Mutex<Vec<u8>>>) -> Outputs {
        Outputs { all: vec![Output::Memory(bytes)] }
    }

    pub(crate) fn open(config: &LogConfig, clock: &Arc<dyn Clock>) -> Result<Outputs, String> {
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
        let all = names.into_iter().map(|name| match name.to_str() {
            Some("stderr") => Ok(Output::Stderr),
            Some("stdout") => Ok(Output::Stdout),
            Some(JOURNAL) => Journal::open(journal::SOCKET).map(Output::Journal),
            _ => match &config.rotation {
                Some(rotation) => {
                    let file = RotatingFile::new(name, rotation.clone(), Arc::clone(clock));
                    Ok(Output::Rotating(Mutex::new(file)))
                }
                None => open_file(name).map(|file| Output::File(Mutex::new(file))),
            },
        });
        Ok(Outputs { all: all.collect::<Result<_, String>>()? })
    }

    /// Writes a line to all outputs. Errors are ignored: there is nowhere to report them.
    pub(crate) fn write(&self, line: &[u8]) {
        for output in &self.all {
            let _ = output.write(line);
        }
    }
}

impl Output {
    fn write(&self, line: &[u8]) -> io::Result<()> {
        match self {
            Output::Stderr => io::stderr().lock().write_all(line),
            Output::Stdout => {
                let mut stdout = io::stdout().lock();
                stdout.write_all(line)?;
                stdout.flush()
            }
            Output::File(file) => lock(file).write_all(line),
            Output::Rotating(file) => lock(file).write(line),
            Output::Journal(journal) => journal.write(line),
            Output::Memory(bytes) => lock(bytes).write_all(line),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Fails if an output could not be opened. It creates no file.
pub fn check_writable(config: &LogConfig) -> Result<(), String> {
    config.outputs.iter().try_for_each(|name| match name.to_str() {
        Some("default" | "stderr" | "stdout") => Ok(()),
        Some(JOURNAL) => Journal::open(journal::SOCKET).map(drop),
        // A rotating file is opened with its first line.
        _ if config.rotation.is_some() || is_writable(file_path(name)) => Ok(()),
        _ => Err(format!("the log file {} cannot be written", quoted(name))),
    })
}

fn is_writable(path: &Path) -> bool {
    let existing = if path.exists() { path } else { &path.with_file_name(".") };
    path.file_name().is_some() && !path.is_dir() && access(existing, Access::WRITE_OK).is_ok()
}

fn file_path(name: &OsStr) -> &Path {
    Path::new(name.as_bytes().strip_prefix(b"file://").map_or(name, OsStr::from_bytes))
}

fn open_file(name: &OsStr) -> Result<File, String> {
    let path = file_path(name);
    OpenOptions::new().append(true).create(true).open(path).map_err(|error| {
        let (name, path) = (quoted(name), path.display());
        format!("open sink {name}: open {path}: {}", os_error_text(&error))
    })
}
