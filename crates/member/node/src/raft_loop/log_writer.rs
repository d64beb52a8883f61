//! The write-ahead log behind a queue, so that the raft loop need not wait for the disk.
//!
//! The guarantee: however long a write or sync of the log takes, the member goes on with heartbeats
//! and lease renewals. The raft loop only queues records, and the thread `sync` stores them.
//!
//! One sync runs at a time, and later appends wait for the next one. A step waits for the log only
//! to change the members, to install a snapshot, before it records a founding or another history,
//! or on a sole voter with fast syncs.

use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use pintle_env::Unpoisoned as _;
use pintle_proto::{raftpb, walpb};
use pintle_wal::{EntryRef, NextSegmentJob, Wal};

use crate::context::Context;
use crate::observability::slow_sync_log::SlowSyncLog;

/// A log entry in the form in which it is stored.
#[derive(Debug)]
pub(crate) struct StoredEntry {
    pub(crate) kind: raftpb::EntryType,
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) data: Bytes,
}

#[derive(Debug)]
enum Record {
    /// Entries, followed by a hard state.
    Append { entries: Vec<StoredEntry>, hard_state: Option<raftpb::HardState> },
    /// A snapshot of this member whose file is written.
    Snapshot(walpb::Snapshot),
}

/// The log of a member, and the records that are not written to it yet.
pub(crate) struct LogWriter {
    context: Arc<Context>,
    /// Never locked while the disk works. Raft's limits on entries in flight bound its size.
    queue: Mutex<Vec<Record>>,
    wal: Mutex<Wal>,
    slow_syncs: Mutex<SlowSyncLog>,
}

/// The work of the thread `sync`: it writes the queued records.
pub(crate) struct LogJob {
    pub(crate) log: Arc<LogWriter>,
    /// Set if a sync must follow, whose end is reported with this number.
    pub(crate) sync_number: Option<u64>,
}

impl LogWriter {
    pub(crate) fn new(context: Arc<Context>, wal: Wal) -> Arc<Self> {
        Arc::new(Self {
            context,
            queue: Mutex::default(),
            wal: Mutex::new(wal),
            slow_syncs: Mutex::default(),
        })
    }

    /// Queues entries and a hard state. They share one write with those that are queued already.
    pub(crate) fn queue_append(
        &self,
        new_entries: impl Iterator<Item = StoredEntry>,
        new_state: Option<raftpb::HardState>,
    ) {
        let mut queue = lock(&self.queue);
        if let Some(Record::Append { entries, hard_state }) = queue.last_mut() {
            entries.extend(new_entries);
            *hard_state = new_state.or(*hard_state);
        } else {
            queue.push(Record::Append { entries: new_entries.collect(), hard_state: new_state });
        }
    }

    /// Queues the record of a snapshot. Once it is durable, older segments may be deleted.
    pub(crate) fn queue_snapshot(&self, snapshot: walpb::Snapshot) {
        lock(&self.queue).push(Record::Snapshot(snapshot));
    }

    /// Writes the queued records. Returns the job that prepares the next segment, if that is due.
    pub(crate) fn write(&self) -> Result<Option<NextSegmentJob>, pintle_wal::Error> {
        // The log is locked first, so that records keep their order if two threads write.
        let mut wal = self.wal();
        let records = std::mem::take(&mut *lock(&self.queue));
        for record in records {
            match record {
                Record::Append { entries, hard_state } => {
                    let entries: Vec<_> = entries.iter().map(StoredEntry::to_ref).collect();
                    let _timer = self.context.metrics.wal_write.start_timer();
                    // Raft decides which appends need a sync.
                    let _ = wal.append(&entries, hard_state)?;
                }
                Record::Snapshot(snapshot) => {
                    wal.save_snapshot(&snapshot)?;
                    wal.release_lock_to(snapshot.index());
                }
            }
        }
        let written_bytes = i64::try_from(wal.written_bytes()).unwrap_or(i64::MAX);
        self.context.metrics.wal_write_bytes.set(written_bytes);
        Ok(wal.next_segment_job())
    }

    /// Makes the written records durable.
    pub(crate) fn sync(&self) -> Result<(), pintle_wal::Error> {
        let mut wal = self.wal();
        let begun = self.context.now();
        wal.sync()?;
        let took = self.context.now().saturating_sub(begun);
        self.context.metrics.wal_fsync.observe(took.as_secs_f64());
        self.context.member_status.record_sync(took);
        lock(&self.slow_syncs).record(begun + took, took, &self.context.cpu_throttling);
        Ok(())
    }

    /// Locks the log, which waits for a write or sync of another thread. Records that the caller
    /// writes come before the queued ones.
    pub(crate) fn wal(&self) -> MutexGuard<'_, Wal> {
        lock(&self.wal)
    }
}

impl StoredEntry {
    fn to_ref(&self) -> EntryRef<'_> {
        EntryRef { kind: self.kind, term: self.term, index: self.index, data: &self.data }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unpoisoned()
}
