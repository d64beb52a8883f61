use std::ffi::OsString;
use std::future::pending;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cli::{GoDuration, os_error_text};
use env::{Access, BulkWriter, Disk as _, File, RealDisk};
use print::human_bytes;
use print::json::Object;
use print::progress::{Progress, Unit};
use proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};

use super::{Command, MAINTENANCE, files};
use crate::commands::signals::Signals;
use crate::{Context, Error, Stream};

/// A snapshot ends with its SHA-256 checksum, after a multiple of this size.
const SECTOR_BYTES: u64 = 512;
const CHECKSUM_BYTES: u64 = 32;
/// The number of bytes that are written at once, and how many such buffers wait for the disk.
const BUFFER_BYTES: usize = 256 << 10;
const QUEUE_LENGTH: usize = 16;

/// `snapshot`.
pub(in crate::commands) const SNAPSHOT: Command = Command {
    usage: "snapshot <subcommand>",
    short: "Works with backups of a member's db file",
    group: MAINTENANCE,
    commands: &[
        Command {
            usage: "save <filename>",
            short: "Downloads a backup of one member's db file",
            run: Some(|context| Box::pin(save(context))),
            ..Command::EMPTY
        },
        files::RESTORE,
        files::STATUS,
    ],
    ..Command::EMPTY
};

async fn save(context: &mut Context) -> Result<(), Error> {
    let [path] = context.arguments().words.as_slice() else {
        return Err(Error::bad_arguments("snapshot save expects one argument <filename>"));
    };
    let path = PathBuf::from(path);
    let endpoints = context.endpoints().await?;
    let [endpoint] = endpoints.as_slice() else {
        let endpoints = endpoints.join(" ");
        return Err(Error::interrupted(format!(
            "snapshot must be requested to one selected node, not multiple [{endpoints}]"
        )));
    };
    // Without the flag, a snapshot may take any time.
    let deadline = context.flags().is_given("command-timeout").then(|| context.deadline());
    let mut signals = Signals::new()?;
    let version = tokio::select! {
        version = download(context, endpoint, &path) => version?,
        () = wait_until(deadline) => return Err(Error::interrupted("context deadline exceeded")),
        code = signals.next() => return Err(Error::with_code(code, "interrupted")),
    };
    context.write_line(format_args!("Snapshot saved at {}", path.display()))?;
    match version.as_str() {
        "" => Ok(()),
        version => context.write_line(format_args!("Server version {version}")),
    }
}

/// Saves a snapshot, and returns the version of its server; members before 3.6 send none.
async fn download(context: &mut Context, endpoint: &str, path: &Path) -> Result<String, Error> {
    let (client, time_limit) = context.new_client_for(endpoint).await?;
    client.log_in(time_limit).await.map_err(|error| Error::interrupted(error.text))?;
    // This limits the time to connect, not that of the snapshot. etcdctl would wait forever.
    let client = client.with_deadline(Instant::now() + time_limit);
    let (part, file) = PartFile::create(path)?;
    log(context, "created temporary db file", &[("path", &part.path.display().to_string())])?;
    let start = Instant::now();
    let failed = |error: client::Error| Error::interrupted(error.to_string());
    let mut stream = client.stream("/etcdserverpb.Maintenance/Snapshot").await.map_err(failed)?;
    stream.send_last(&SnapshotRequest {}).map_err(failed)?;
    let first = stream.next::<SnapshotResponse>().await.map_err(failed)?.unwrap_or_default();
    log(context, "fetching snapshot", &[("endpoint", endpoint)])?;

    let version = first.version.clone();
    let size = copy(stream, first, file).await.map_err(|error| {
        let reason = match error {
            CopyError::Call(error) => error.to_string(),
            CopyError::File(error) => {
                format!("write {}: {}", part.path.display(), os_error_text(&error))
            }
        };
        Error::interrupted(format!("could not write snapshot: {reason}"))
    })?;
    if size % SECTOR_BYTES != CHECKSUM_BYTES {
        return Err(Error::interrupted(format!("sha256 checksum not found [bytes: {size}]")));
    }
    let took = GoDuration::from_std(start.elapsed()).to_string();
    let fields = [
        ("endpoint", endpoint),
        ("size", &human_bytes(size)),
        ("took", &took),
        ("etcd-version", &version),
    ];
    log(context, "fetched snapshot", &fields)?;

    RealDisk.rename(&part.path, path).map_err(|error| {
        let (part, target) = (part.path.display(), path.display());
        let reason = os_error_text(&error);
        Error::interrupted(format!("could not rename {part} to {target} ({reason})"))
    })?;
    log(context, "saved", &[("path", &path.display().to_string())])?;
    Ok(version)
}

/// The reason why a snapshot could not be copied to a file.
#[derive(Debug)]
enum CopyError {
    Call(client::Error),
    File(io::Error),
}

/// Writes a snapshot to a file, and returns its size when everything is on the disk. A thread
/// writes while the next messages arrive.
async fn copy(
    mut stream: Stream,
    first: SnapshotResponse,
    file: Arc<dyn File>,
) -> Result<u64, CopyError> {
    let (sender, mut receiver) = mpsc::channel::<Vec<u8>>(QUEUE_LENGTH);
    // Buffers are used again, because the first use of memory costs as much as a copy.
    let (unused, free) = std::sync::mpsc::channel::<Vec<u8>>();
    let writer = spawn_blocking(move || {
        let mut file = BulkWriter::new(file);
        while let Some(mut bytes) = receiver.blocking_recv() {
            file.write_all(&bytes)?;
            bytes.clear();
            // After the last part, nobody waits for it.
            let _ = unused.send(bytes);
        }
        file.finish()
    });
    let total = first.remaining_bytes + first.blob.len() as u64;
    let progress = Progress::new("Saving", Unit::Bytes, Some(total));
    let (mut next, mut buffer) = (Some(first), Vec::with_capacity(BUFFER_BYTES));
    while let Some(SnapshotResponse { blob, .. }) = next {
        if buffer.len() + blob.len() > BUFFER_BYTES {
            let empty = free.try_recv().unwrap_or_else(|_| Vec::with_capacity(BUFFER_BYTES));
            let full = std::mem::replace(&mut buffer, empty);
            // Without a receiver, writing has failed. The thread returns the error.
            if sender.send(full).await.is_err() {
                break;
            }
        }
        progress.add(blob.len() as u64);
        buffer.extend_from_slice(&blob);
        next = stream.next().await.map_err(CopyError::Call)?;
    }
    let _ = sender.send(buffer).await;
    drop(sender);
    let written = writer.await.map_err(io::Error::other).and_then(|result| result);
    written.map_err(CopyError::File)
}

/// The file for an incomplete snapshot. It is deleted unless it was renamed.
#[derive(Debug)]
struct PartFile {
    path: PathBuf,
}

impl PartFile {
    /// Creates the file, which only its owner can read, or empties an older one.
    fn create(target: &Path) -> Result<(PartFile, Arc<dyn File>), Error> {
        let mut path = OsString::from(target);
        path.push(".part");
        let path = PathBuf::from(path);
        let file = RealDisk.open(&path, Access::Create);
        match file.and_then(|file| file.shorten(0).map(|()| file)) {
            Ok(file) => Ok((PartFile { path }, file)),
            Err(error) => {
                let (path, reason) = (path.display(), os_error_text(&error));
                let text = format!("could not open {path} (open {path}: {reason})");
                Err(Error::interrupted(text))
            }
        }
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        // After a success there is none.
        let _ = env::remove_file(&RealDisk, &self.path);
    }
}

/// Writes a log line to standard error.
fn log(context: &mut Context, message: &str, fields: &[(&str, &str)]) -> Result<(), Error> {
    let line = Object::new().string("level", "info").string("msg", message);
    let line = fields.iter().fold(line, |line, (name, value)| line.string(name, value));
    context.write_error_line(line.finish())
}

async fn wait_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::PartFile;

    #[test]
    fn an_incomplete_file_is_deleted() {
        let name = format!("ctl-snapshot-{}", std::process::id());
        let target = std::env::temp_dir().join(name);
        let (part, file) = PartFile::create(&target).expect("the directory is writable");
        file.write_all_at(b"half", 0).expect("there is space");
        let path = part.path.clone();
        assert!(path.exists() && !target.exists());
        drop(part);
        assert!(!path.exists());

        let error = PartFile::create(&target.join("file")).expect_err("there is no directory");
        let path = target.join("file.part").display().to_string();
        let text = format!("could not open {path} (open {path}: no such file or directory)");
        assert_eq!((error.code, error.text), (5, text));
    }
}
