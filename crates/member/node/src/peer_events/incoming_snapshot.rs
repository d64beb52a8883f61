//! Snapshots from a leader: received into a file, opened, then installed by the raft loop.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use pintle_env::{Access, BulkWriter};
use pintle_mvcc::PartialIndex;
use pintle_proto::raftpb;
use pintle_raft::{Body, Message};
use pintle_state::State;
use prometheus::HistogramTimer;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::PeerEvents;
use crate::context::Context;
use crate::driver::Driver;
use crate::raft_loop::queue::Command;
use crate::raft_loop::{RaftLoop, ReceivedSnapshot};
use crate::storage::founding::Founding;
use crate::storage::{blocking, member_list};
use crate::wire::{self, Payload};
use crate::{Error, Fatal};

/// A snapshot whose db file is being received. Dropping it removes the file.
pub struct IncomingSnapshot {
    driver: Arc<Driver>,
    message: Message<Payload>,
    file: ReceivedFile,
    _permit: OwnedSemaphorePermit,
}

/// The db file of a snapshot that is being received.
pub(crate) struct ReceivedFile {
    context: Arc<Context>,
    index: u64,
    founding: Option<Founding>,
    /// The temporary path. The next start removes files whose name begins with "tmp".
    path: PathBuf,
    /// `None` after a failure.
    writer: Option<Writer>,
    is_complete: bool,
    /// Measures the whole transfer; discarded if it fails.
    timer: Option<HistogramTimer>,
}

/// The two consumers of the bytes that arrive.
struct Writer {
    file: BulkWriter,
    index: PartialIndex,
}

impl PeerEvents<'_> {
    /// Starts to receive the db file of a `MsgSnap`. Fails while another one is being received, or
    /// the log is stalled.
    pub async fn begin_snapshot(self, message: raftpb::Message) -> Result<IncomingSnapshot, Error> {
        let permit = Arc::clone(&self.driver.snapshot_permit).try_acquire_owned();
        let permit = permit.map_err(|_| Error::TooManyRequests)?;
        let founding = snapshot_founding(&message);
        let message = snapshot_message(message)?;
        let index = snapshot_index(&message);
        let context = Arc::clone(&self.driver.context);
        self.driver.queue.push_command(Command::Call(Box::new(RaftLoop::begin_catch_up)));
        context.wake();
        wait_for_log(&context).await?;
        let file = blocking(move || ReceivedFile::create(context, index, founding)).await?;
        Ok(IncomingSnapshot { driver: Arc::clone(self.driver), message, file, _permit: permit })
    }
}

impl IncomingSnapshot {
    /// Appends bytes to the db file.
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), Error> {
        let writer = self.file.writer.take();
        self.file.writer = blocking(move || write(writer, &bytes).map(Some)).await?;
        Ok(())
    }

    /// Checks the complete db file and installs it if it is newer than the current state. Returns
    /// when that is done.
    pub async fn finish(self) -> Result<(), Error> {
        let Self { driver, message, file, _permit } = self;
        let cluster_id = driver.context.cluster_id;
        let prepared = blocking(move || file.prepare(message, cluster_id)).await;
        let (prepared, done) = prepared?;
        driver.queue.push_command(Command::Install(Box::new(prepared)));
        driver.context.wake();
        done.await.map_err(|_| Error::Stopped)
    }
}

/// Waits for the end of a sync of the log. During a stall this member could not install a snapshot,
/// and the leader would keep all new entries in memory for it.
async fn wait_for_log(context: &Context) -> Result<(), Error> {
    let status = &context.member_status;
    let synced = async {
        while status.syncs_log.is_set() {
            status.ticked.notified().await;
        }
    };
    let synced = tokio::time::timeout(context.limits.election_timeout, synced).await;
    synced.map_err(|_| Error::Storage("a sync of the log is stalled".to_owned()))
}

/// Decodes a `MsgSnap`.
pub(crate) fn snapshot_message(message: raftpb::Message) -> Result<Message<Payload>, Error> {
    let malformed = |reason: &str| Error::Malformed(reason.to_owned());
    let message = wire::message_from_pb(message).map_err(Error::Malformed)?;
    let message = message.ok_or_else(|| malformed("no snapshot"))?;
    match &message.body {
        Body::Snapshot { snapshot } if snapshot.meta.id.index.0 > 0 => Ok(message),
        _ => Err(malformed("no snapshot")),
    }
}

/// Returns the founding in the context of a `MsgSnap`. etcd sends none.
pub(crate) fn snapshot_founding(message: &raftpb::Message) -> Option<Founding> {
    Founding::decode(str::from_utf8(message.context()).ok()?)
}

pub(crate) fn snapshot_index(message: &Message<Payload>) -> u64 {
    match &message.body {
        Body::Snapshot { snapshot } => snapshot.meta.id.index.0,
        _ => 0,
    }
}

impl ReceivedFile {
    pub(crate) fn create(
        context: Arc<Context>,
        index: u64,
        founding: Option<Founding>,
    ) -> Result<Self, Error> {
        let path = context.snap_dir().join(format!("tmp-{index:016x}.snap.db"));
        let disk = &*context.environment.disk;
        // An interrupted transfer may have left a file.
        let _ = pintle_env::remove_file(disk, &path);
        let file = disk.open(&path, Access::Create);
        let file = file.map_err(|error| storage_error("create", &error))?;
        let timer = Some(context.metrics.snap_db_save.start_timer());
        let writer = Some(Writer {
            file: BulkWriter::new(file),
            index: context.state_opener.partial_index(),
        });
        Ok(Self { context, index, founding, path, writer, is_complete: false, timer })
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.writer = Some(write(self.writer.take(), bytes)?);
        Ok(())
    }

    /// Syncs the file, opens it and gives it its final name.
    pub(crate) fn prepare(
        mut self,
        mut message: Message<Payload>,
        cluster_id: u64,
    ) -> Result<(ReceivedSnapshot, oneshot::Receiver<()>), Error> {
        let timer = self.context.metrics.snap_db_fsync.start_timer();
        let writer = self.writer.take().ok_or(Error::Stopped)?;
        writer.file.finish().map_err(|error| storage_error("sync", &error))?;
        timer.observe_duration();
        let state = self.open_state(writer.index, &mut message, cluster_id).map_err(|error| {
            Error::Storage(format!("the db file of the snapshot cannot be used: {error}"))
        })?;
        let name = pintle_wal::snap::db_file_name(self.index);
        let path = self.path.with_file_name(name);
        let disk = &self.context.environment.disk;
        disk.rename(&self.path, &path).map_err(|error| storage_error("rename", &error))?;
        let dir = path.parent().expect("the file is in the snap directory");
        disk.sync_dir(dir).map_err(|error| storage_error("sync the directory of", &error))?;
        self.is_complete = true;
        if let Some(timer) = self.timer.take() {
            timer.observe_duration();
        }
        let (answer, done) = oneshot::channel();
        let (index, founding) = (self.index, self.founding.take());
        Ok((ReceivedSnapshot { message, index, state, founding, path, answer }, done))
    }

    /// Opens the db file, and completes the state with what the message has. The member list may be
    /// wrong if the leader is etcd 3.5, so the message gets raft's configuration of the corrected
    /// members.
    fn open_state(
        &self,
        index: PartialIndex,
        message: &mut Message<Payload>,
        cluster_id: u64,
    ) -> Result<State, Fatal> {
        let mut state = self.context.state_opener.open_received(&self.path, index)?;
        if state.applied().index != self.index {
            return Err(Fatal::Bootstrap(format!(
                "it holds the state at index {}, not at {}",
                state.applied().index,
                self.index
            )));
        }
        let Body::Snapshot { snapshot } = &mut message.body else { return Ok(state) };
        state.set_applied_term(snapshot.meta.id.term.0);
        let history_len = self.context.state_opener.v2_history_len();
        let replayed = member_list::received(snapshot, &state, cluster_id, history_len);
        member_list::complete(&mut state, replayed);
        snapshot.meta.conf_state = member_list::configure(&mut state)?;
        Ok(state)
    }
}

impl Drop for ReceivedFile {
    fn drop(&mut self) {
        if let Some(timer) = self.timer.take() {
            timer.stop_and_discard();
        }
        if !self.is_complete {
            // A leftover file only uses space.
            let Context { environment, removed_files, .. } = &*self.context;
            let _ = removed_files.remove(&*environment.disk, &self.path);
        }
    }
}

/// Appends bytes to a file. The writer is lost if this fails.
fn write(writer: Option<Writer>, bytes: &[u8]) -> Result<Writer, Error> {
    let mut writer = writer.ok_or(Error::Stopped)?;
    writer.index.feed(bytes);
    writer.file.write_all(bytes).map_err(|error| storage_error("write", &error))?;
    Ok(writer)
}

fn storage_error(what: &str, error: &std::io::Error) -> Error {
    Error::Storage(format!("{what} a received snapshot: {error}"))
}
