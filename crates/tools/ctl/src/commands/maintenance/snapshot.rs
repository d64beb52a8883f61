//! `snapshot save`.
//!
//! The guarantee: exit code 0 means that the target has a whole snapshot with a correct checksum,
//! and with valid pages unless it is a stream. A command that fails leaves an older plain file as
//! it was, whatever other commands do.
//!
//! Under the name `pintle`, exit code 0 also means that the snapshot has all writes that were
//! acknowledged before the command began, and that no keys of the v2 API were seen. If some were,
//! the snapshot is saved and the exit code is 1. `--allow-incomplete` gives both up.

mod part_file;
mod target;
mod up_to_date;

use std::future::pending;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pintle_cli::{FlagKind, flag};
use pintle_client::Stream;
use pintle_diagnose::v2_keys;
use pintle_env::BulkWriter;
use pintle_goformat::{GoDuration, human_bytes, os_error_text};
use pintle_print::json::Object;
use pintle_print::progress::{Progress, Unit};
use pintle_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use pintle_proto::rpc;
use pintle_utl::ChecksumVerifier;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};

use super::{Command, MAINTENANCE, files};
use crate::commands::signals::Signals;
use crate::{Context, Error};
use part_file::{PartFile, ignore_unsupported};
use target::Target;

/// The flag that accepts the data of a member that is cut off, and the lack of its v2 keys.
const ALLOW_INCOMPLETE: &str = "allow-incomplete";
/// The longest time by which the question for v2 keys delays the end of the command.
const V2_TIME_LIMIT: Duration = Duration::from_secs(5);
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
            flags: &[flag(
                ALLOW_INCOMPLETE,
                FlagKind::Bool,
                "",
                "accept a member that is not up to date, or that has keys of the v2 API, which a \
                 snapshot lacks; only the name pintle needs this",
            )],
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
    let is_given =
        context.flags().is_given("endpoints") || context.variable("ETCDCTL_ENDPOINTS").is_some();
    let mut endpoints = context.endpoints().await?;
    if endpoints.len() > 1 && !is_given && context.context_name().is_some() {
        endpoints = vec![up_to_date::first_member(context, endpoints).await?];
    }
    let [endpoint] = endpoints.as_slice() else {
        let endpoints = endpoints.join(" ");
        return Err(Error::interrupted(format!(
            "snapshot must be requested to one selected node, not multiple [{endpoints}]"
        )));
    };
    // Without the flag, a snapshot may take any time.
    let deadline = context.flags().is_given("command-timeout").then(|| context.deadline());
    let mut signals = Signals::new()?;
    let Saved { version, is_stdout } = tokio::select! {
        // At the deadline, the check of the member has the better message.
        biased;
        saved = download(context, endpoint, &path, deadline) => saved?,
        () = wait_until(deadline) => return Err(Error::interrupted("context deadline exceeded")),
        code = signals.next() => return Err(Error::with_code(code, "interrupted")),
    };
    // The backup is complete, so neither the deadline nor a signal is an error.
    let tls = context.http_tls().await?;
    let has_v2_keys = tokio::select! {
        is_in_use = v2_keys::is_in_use(endpoint, tls, V2_TIME_LIMIT) => is_in_use,
        () = wait_until(deadline) => false,
        _ = signals.next() => false,
    };
    let mut lines = vec![format!("Snapshot saved at {}", path.display())];
    lines.extend((!version.is_empty()).then(|| format!("Server version {version}")));
    match is_stdout {
        true => context.write_error_line(lines.join("\n"))?,
        false => context.write_line(lines.join("\n"))?,
    }
    if has_v2_keys { report_v2_keys(context) } else { Ok(()) }
}

/// Returns whether it is an error if the snapshot lacks data of the cluster.
fn must_be_complete(context: &Context) -> bool {
    context.is_pintle && !context.flags().bool(ALLOW_INCOMPLETE)
}

fn report_v2_keys(context: &mut Context) -> Result<(), Error> {
    let text = "the member has keys or users of the v2 API, which are not in a snapshot. Save them \
                on its host with `ETCDCTL_API=2 etcdctl backup --data-dir DIR --backup-dir NEW`";
    if must_be_complete(context) {
        context.flush()?;
        let remedy = format!("Add --{ALLOW_INCOMPLETE} to accept a snapshot without them");
        return Err(Error::failed(format!("the file is saved, but {text}. {remedy}")));
    }
    context.write_error_line(Object::new().string("level", "warn").string("msg", text).finish())
}

/// The result of a download.
#[derive(Debug)]
struct Saved {
    /// The version of the server; members before 3.6 send none.
    version: String,
    /// The snapshot went to standard output, so nothing else may.
    is_stdout: bool,
}

/// Saves a snapshot. `deadline` is that of the whole command, if it has one.
async fn download(
    context: &mut Context,
    endpoint: &str,
    path: &Path,
    deadline: Option<Instant>,
) -> Result<Saved, Error> {
    let target = open_target(path).await?;
    let (client, time_limit) = context.new_client_for(endpoint).await?;
    client.log_in(time_limit).await.map_err(|error| Error::interrupted(Error::from(error).text))?;
    // This limits the time to connect, not that of the snapshot. etcdctl would wait forever.
    let limit_connecting = || client.clone().with_deadline(Instant::now() + time_limit);
    if must_be_complete(context) {
        // It shares the connection of the download, so a balancer sends both to the same member.
        let deadline = deadline.unwrap_or_else(|| context.deadline());
        up_to_date::check(context, &limit_connecting(), endpoint, deadline).await?;
    }
    let client = limit_connecting();
    let (part, output, is_stdout) = match target {
        Target::Stream { file, is_stdout } => (None, Output::Stream(file), is_stdout),
        Target::File(path) => {
            let part = PartFile::create(&path)?;
            let shown = part.path.display().to_string();
            log(context, "created temporary db file", &[("path", &shown)])?;
            let output = Output::File(BulkWriter::new(Arc::clone(&part.file)));
            (Some(part), output, false)
        }
    };
    let start = Instant::now();
    let failed = |error: pintle_client::Error| Error::interrupted(error.to_string());
    let mut stream = client.stream(rpc::SNAPSHOT).await.map_err(failed)?;
    stream.send_last(&SnapshotRequest {}).map_err(failed)?;
    let first = stream.next().await.map_err(failed)?.unwrap_or_default();
    log(context, "fetching snapshot", &[("endpoint", endpoint)])?;

    let version = first.version.clone();
    let (size, verifier) = copy(stream, first, output).await.map_err(|error| {
        let reason = match error {
            CopyError::Call(error) => error.to_string(),
            CopyError::File(error) => {
                let path = part.as_ref().map_or(path, |part| &part.path);
                format!("write {}: {}", path.display(), os_error_text(&error))
            }
        };
        Error::interrupted(format!("could not write snapshot: {reason}"))
    })?;
    if !pintle_utl::has_checksum(size) {
        return Err(Error::interrupted(format!("sha256 checksum not found [bytes: {size}]")));
    }
    if !verifier.matches() {
        let text = "the received snapshot does not match its sha256 checksum: save it again";
        return Err(Error::interrupted(text));
    }
    let took = GoDuration::from_std(start.elapsed()).to_string();
    let fields = [
        ("endpoint", endpoint),
        ("size", &human_bytes(size)),
        ("took", &took),
        ("etcd-version", &version),
    ];
    log(context, "fetched snapshot", &fields)?;

    if let Some(part) = part {
        let part = part.check_pages(endpoint).await?;
        // This blocks, so that neither a signal nor the deadline ends it half-way.
        part.publish()?;
    }
    log(context, "saved", &[("path", &path.display().to_string())])?;
    Ok(Saved { version, is_stdout })
}

async fn open_target(path: &Path) -> Result<Target, Error> {
    let owned = path.to_owned();
    let opened = spawn_blocking(move || Target::open(&owned)).await.map_err(io::Error::other)?;
    opened.map_err(|error| {
        Error::interrupted(format!("could not open {} ({})", path.display(), os_error_text(&error)))
    })
}

/// The writer for a [`Target`].
#[derive(Debug)]
enum Output {
    File(BulkWriter),
    Stream(std::fs::File),
}

impl Output {
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Output::File(writer) => writer.write_all(bytes),
            Output::Stream(file) => file.write_all(bytes),
        }
    }

    fn sync(self) -> io::Result<()> {
        match self {
            Output::File(writer) => writer.finish().map(drop),
            Output::Stream(file) => ignore_unsupported(file.sync_data()),
        }
    }
}

/// The reason why a snapshot could not be copied to a file.
#[derive(Debug)]
enum CopyError {
    Call(pintle_client::Error),
    File(io::Error),
}

/// Writes a snapshot, and returns its size and checksum when everything is on the disk. A thread
/// writes while the next messages arrive.
async fn copy(
    mut stream: Stream<SnapshotRequest, SnapshotResponse>,
    first: SnapshotResponse,
    mut output: Output,
) -> Result<(u64, ChecksumVerifier), CopyError> {
    let (sender, mut receiver) = mpsc::channel::<Vec<u8>>(QUEUE_LENGTH);
    // Buffers are used again, because the first use of memory costs as much as a copy.
    let (unused, free) = std::sync::mpsc::channel::<Vec<u8>>();
    let writer = spawn_blocking(move || {
        while let Some(mut bytes) = receiver.blocking_recv() {
            output.write_all(&bytes)?;
            bytes.clear();
            // After the last part, nobody waits for it.
            let _ = unused.send(bytes);
        }
        output.sync()
    });
    let total = first.remaining_bytes + first.blob.len() as u64;
    let progress = Progress::new("Saving", Unit::Bytes, Some(total));
    let (mut next, mut buffer) = (Some(first), Vec::with_capacity(BUFFER_BYTES));
    let (mut size, mut verifier) = (0, ChecksumVerifier::default());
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
        size += blob.len() as u64;
        verifier.update(&blob);
        buffer.extend_from_slice(&blob);
        next = stream.next().await.map_err(CopyError::Call)?;
    }
    let _ = sender.send(buffer).await;
    drop(sender);
    let written = writer.await.map_err(io::Error::other).and_then(|result| result);
    written.map(|()| (size, verifier)).map_err(CopyError::File)
}

/// Writes a log line to standard error.
fn log(context: &mut Context, message: &str, fields: &[(&str, &str)]) -> Result<(), Error> {
    // A person needs only the progress bar and the result.
    if pintle_cli::program_name() == "pintle"
        && std::io::IsTerminal::is_terminal(&std::io::stderr())
    {
        return Ok(());
    }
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
