//! The kinds of paths to which a snapshot can be saved.
//!
//! Links to a pipe or a device are followed if they belong to the caller or to root. These targets
//! are refused: a directory, a block device, a terminal, another user's named pipe, a stream shared
//! with standard error, and a redirection to a file with content.

use std::fs::{self, File, Metadata};
use std::io::{self, IsTerminal as _};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{PROC_SUPER_MAGIC, statfs};

use super::part_file::parent;

/// The longest chain of symbolic links, as in Linux.
const MAX_LINKS: usize = 40;

/// The destination of a snapshot.
#[derive(Debug)]
pub(super) enum Target {
    /// The path of a file that is created or replaced when the snapshot is complete.
    File(PathBuf),
    /// A pipe, a character device or an inherited descriptor, which gets the bytes as they arrive.
    Stream { file: File, is_stdout: bool },
}

impl Target {
    /// Opens the stream that the path leads to, if any. Blocks until a named pipe has a reader.
    ///
    /// A symbolic link to a file is replaced, as by etcdctl: `latest.db` may point to an older
    /// backup. So is any link of another user, and a pipe of another user is refused: with them,
    /// that user could read all keys.
    pub(super) fn open(path: &Path) -> io::Result<Target> {
        let (file, mut path) = (Target::File(path.to_owned()), path.to_owned());
        for _ in 0..MAX_LINKS {
            // The creation of the file reports any error.
            let Ok(metadata) = path.symlink_metadata() else { return Ok(file) };
            let is_trusted = [0, rustix::process::geteuid().as_raw()].contains(&metadata.uid());
            if metadata.is_file() || (metadata.is_symlink() && !is_trusted) {
                return Ok(file);
            }
            if metadata.file_type().is_fifo() && !is_trusted {
                let text = "the pipe belongs to another user: save to /dev/stdout, and redirect it";
                return Err(io::Error::other(text));
            }
            // `/dev/stdout` and `/dev/fd/3` lead to links in `/proc`, which stand for open files.
            let dir = parent(&path);
            if !metadata.is_symlink() || statfs(dir).is_ok_and(|it| it.f_type == PROC_SUPER_MAGIC) {
                return open_stream(&path);
            }
            path = dir.join(path.read_link()?);
        }
        Err(rustix::io::Errno::LOOP.into())
    }
}

fn open_stream(path: &Path) -> io::Result<Target> {
    let refuse = |text| Err(io::Error::other(text));
    let metadata = path.metadata()?;
    let kind = metadata.file_type();
    if kind.is_block_device() {
        return refuse("it is a block device, which does not keep the length: name a file");
    }
    if metadata.is_file() && metadata.len() > 0 {
        return refuse("it is redirected to a file that is not empty: name the file itself");
    }
    // `/dev/null` may get the snapshot and all messages.
    let shared = |descriptor: BorrowedFd<'_>| {
        duplicate_if_same(descriptor, &metadata).filter(|_| !kind.is_char_device())
    };
    if shared(io::stderr().as_fd()).is_some() {
        return refuse("messages would be mixed into the snapshot: send standard error elsewhere");
    }
    // A socket, or a pipe that another user's shell has created, cannot be opened again.
    if let Some(file) = shared(io::stdout().as_fd()) {
        return Ok(Target::Stream { file, is_stdout: true });
    }
    let file = fs::OpenOptions::new().write(true).open(path)?;
    if file.is_terminal() {
        return refuse("it is a terminal, which changes the bytes: use a pipe or a file");
    }
    Ok(Target::Stream { file, is_stdout: false })
}

/// Returns a duplicate of the descriptor if it refers to the given file.
fn duplicate_if_same(descriptor: BorrowedFd<'_>, other: &Metadata) -> Option<File> {
    let file = File::from(descriptor.try_clone_to_owned().ok()?);
    let metadata = file.metadata().ok()?;
    ((metadata.dev(), metadata.ino()) == (other.dev(), other.ino())).then_some(file)
}
