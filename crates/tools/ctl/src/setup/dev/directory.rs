//! The directory with the data and the logs of the members.

use std::io::{self, PipeWriter, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use super::ports::Ports;
use crate::Error;
use crate::setup::{at, files};

/// The pipe ends without a line when `dev` and all its members have died.
const CLEANER: &str = r#"read -r line || rm -rf -- "$1""#;

pub(super) struct Directory {
    pub(super) path: PathBuf,
    temporary: Option<TempDir>,
    /// A shell that deletes a temporary directory after `kill -9`, and its pipe. A machine may have
    /// no shell.
    cleaner: Option<(Child, PipeWriter)>,
}

impl Directory {
    /// Creates a temporary directory if `given` is empty. A given one records the flags at its
    /// first use, and they must not change.
    pub(super) fn claim(given: &Path, ports: &Ports) -> Result<Self, Error> {
        if given.as_os_str().is_empty() {
            let dir = TempDir::with_prefix("pintle-dev-").map_err(at(&std::env::temp_dir()))?;
            let cleaner = start_cleaner(dir.path()).ok();
            return Ok(Self { path: dir.path().to_owned(), temporary: Some(dir), cleaner });
        }
        let members = ports.addresses.len();
        if members > 1 && ports.given.port() == 0 {
            return Err(Error::bad_arguments(
                "the members in --data-dir must find each other again: give --address with a port",
            ));
        }
        let (flags, path) =
            (format!("--members {members} --address {}\n", ports.given), given.join("dev-flags"));
        let refuse = |problem: &str| Err(Error::failed(format!("{} {problem}", given.display())));
        match std::fs::read_to_string(&path) {
            Ok(former) if former == flags => {}
            Ok(former) => return refuse(&format!("has a cluster that needs {}", former.trim())),
            Err(_) if given.read_dir().is_ok_and(|mut entries| entries.next().is_some()) => {
                return refuse("has other files: name a new directory");
            }
            Err(_) => files::write(&path, &flags)?,
        }
        Ok(Self { path: given.to_owned(), temporary: None, cleaner: None })
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.temporary.is_some()
    }

    /// Returns the standard input of a member, which keeps the directory until the member ends.
    pub(super) fn hold(&self) -> io::Result<Stdio> {
        match &self.cleaner {
            Some((_, pipe)) => pipe.try_clone().map(Stdio::from),
            None => Ok(Stdio::null()),
        }
    }
}

fn start_cleaner(dir: &Path) -> io::Result<(Child, PipeWriter)> {
    let (reader, writer) = io::pipe()?;
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", CLEANER, "cleaner"]).arg(dir);
    shell.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
    // A signal to the group of this process must not reach it.
    Ok((shell.process_group(0).spawn()?, writer))
}

impl Drop for Directory {
    fn drop(&mut self) {
        drop(self.temporary.take());
        if let Some((shell, pipe)) = &mut self.cleaner {
            // Somebody may have killed the shell.
            let _ = pipe.write_all(b"\n");
            let _ = shell.wait();
        }
    }
}
