//! The applied entries that wait for their upload to one target.
//!
//! The guarantee: while there is room, each member keeps an entry until it knows that the target
//! has it. So whichever member uploads after an outage leaves no gap.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use pintle_env::{Clock, Unpoisoned as _};
use pintle_proto::raftpb::{Entry, EntryType};
use pintle_state::{State, Views};

use crate::UnixMillis;
use crate::secrets::without_secrets;
use crate::segment::Record;

/// The number of entries that are kept although the target has them, so that the next run overlaps
/// the previous one.
const OVERLAP_ENTRIES: usize = 16;
/// The size above which the member that uploads keeps fewer of them, but at least one.
const OVERLAP_BYTES: usize = 2 << 20;
/// The memory of an entry beside its data.
const OVERHEAD_BYTES: usize = 128;
/// The most by which the times of a run may be ahead of a clock. A clock that is set back by more
/// ends the run, whose times cannot follow it.
pub(crate) const MAX_CLOCK_LEAD: Duration = Duration::from_secs(60);

/// A queue of at most `max_bytes`, plus one entry and those that a run has just taken. Clones refer
/// to the same queue.
#[derive(Debug, Clone)]
pub struct Buffer {
    queue: Arc<Mutex<Queue>>,
    clock: Arc<dyn Clock>,
    max_bytes: usize,
}

#[derive(Debug, Default)]
struct Queue {
    records: VecDeque<Record>,
    bytes: usize,
    /// Whether a run takes the records. If the queue is full, the newest ones are dropped then, so
    /// that the run gets as far as it can. Otherwise the oldest ones are.
    is_shipped: bool,
    /// The records of the segment that the run is uploading, after the overlap.
    taken: VecDeque<Record>,
    /// The index up to which other runs have uploaded, if that was noted since the last own run.
    uploaded_index: Option<u64>,
    last_time: UnixMillis,
}

/// Returns the function that a member calls after each entry, from the state of `views` on.
pub fn tap(buffers: Vec<Buffer>, views: &Views) -> impl FnMut(Entry, &State) + Send + use<> {
    let mut auth_revision = views.auth.revision();
    move |mut entry, state| {
        let Views { auth, reader, .. } = state.views();
        let before = std::mem::replace(&mut auth_revision, auth.revision());
        if let (EntryType::EntryNormal, Some(data)) = (entry.r#type(), &entry.data)
            && let Some(harmless) = without_secrets(data, auth, auth_revision != before)
        {
            entry.data = Some(harmless);
        }
        buffers.iter().for_each(|buffer| buffer.push(entry.clone(), reader.current_revision()));
    }
}

impl Buffer {
    pub fn new(clock: Arc<dyn Clock>, max_bytes: usize) -> Self {
        Self { queue: Arc::default(), clock, max_bytes }
    }

    fn push(&self, entry: Entry, revision: i64) {
        let mut queue = self.queue();
        let time = queue.stamp(&*self.clock);
        while !queue.is_shipped && queue.bytes >= self.max_bytes && queue.pop().is_some() {}
        if queue.bytes < self.max_bytes || queue.records.is_empty() {
            let record = Record { entry, revision, time };
            queue.bytes += cost(&record);
            queue.records.push_back(record);
        }
    }

    /// Notes up to which index the target has the entries, while this member does not ship.
    pub fn note_uploaded(&self, index: u64) {
        let mut queue = self.queue();
        if queue.is_shipped {
            return;
        }
        queue.uploaded_index = Some(index);
        while queue.records.get(OVERLAP_ENTRIES).is_some_and(|record| record.entry.index() <= index)
        {
            queue.pop();
        }
    }

    pub(crate) fn take_uploaded_index(&self) -> Option<u64> {
        self.queue().uploaded_index.take()
    }

    /// Notes that the target has all entries that the run has taken.
    pub(crate) fn note_segment_uploaded(&self) {
        let taken = &mut self.queue().taken;
        taken.drain(..taken.len().saturating_sub(OVERLAP_ENTRIES));
        while taken.len() > 1 && taken.iter().map(cost).sum::<usize>() > OVERLAP_BYTES {
            taken.pop_front();
        }
    }

    /// Returns the time of this moment in a run. It is not before that of any entry so far.
    pub(crate) fn stamp(&self) -> UnixMillis {
        self.queue().stamp(&*self.clock)
    }

    /// Returns the time for a base at this index: that of the first later entry in the buffer, or
    /// else this moment. The log of the run reaches that time, so no gap lies before the base.
    pub(crate) fn time_of_base(&self, index: u64) -> UnixMillis {
        let mut queue = self.queue();
        let next =
            queue.taken.iter().chain(&queue.records).find(|record| record.entry.index() > index);
        next.map(|record| record.time).unwrap_or_else(|| queue.stamp(&*self.clock))
    }

    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Returns the memory of the entries.
    pub(crate) fn bytes(&self) -> usize {
        self.queue().bytes
    }

    /// Returns whether so many entries wait that their upload must not.
    pub(crate) fn is_half_full(&self) -> bool {
        self.bytes() >= self.max_bytes / 2
    }

    pub(crate) fn is_clock_set_back(&self) -> bool {
        self.queue().last_time.minus(MAX_CLOCK_LEAD) > UnixMillis::new(self.clock.unix())
    }

    /// Keeps the newest consecutive entries for a run whose first base is at `base_index`. Returns
    /// the index of the first entry of the run.
    pub(crate) fn begin_run(&self, base_index: u64) -> u64 {
        let is_clock_set_back = self.is_clock_set_back();
        let mut queue = self.queue();
        let last = queue.records.back().map_or(0, |record| record.entry.index());
        if is_clock_set_back || last < base_index {
            *queue = Queue::default();
        }
        while let Some(first) = queue.records.front().map(|record| record.entry.index())
            && first + queue.records.len() as u64 != last + 1
        {
            queue.pop();
        }
        queue.is_shipped = true;
        let first = queue.records.front().map_or(u64::MAX, |record| record.entry.index());
        first.min(base_index + 1)
    }

    /// Puts back what the run has not uploaded, for the next one.
    pub(crate) fn end_run(&self) {
        let mut queue = self.queue();
        queue.is_shipped = false;
        while let Some(record) = queue.taken.pop_back() {
            queue.bytes += cost(&record);
            queue.records.push_front(record);
        }
    }

    /// Removes consecutive entries from `first_index` on, until they have `max_bytes`.
    pub(crate) fn take(&self, first_index: u64, max_bytes: usize) -> Vec<Record> {
        let (mut queue, mut records, mut bytes) = (self.queue(), Vec::new(), 0);
        while bytes < max_bytes
            && let Some(front) = queue.records.front()
            && front.entry.index() == first_index + records.len() as u64
        {
            bytes += front.encoded_len();
            records.extend(queue.pop());
        }
        queue.taken.extend(records.iter().cloned());
        records
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unpoisoned()
    }
}

impl Queue {
    fn stamp(&mut self, clock: &dyn Clock) -> UnixMillis {
        self.last_time = self.last_time.max(UnixMillis::new(clock.unix()));
        self.last_time
    }

    fn pop(&mut self) -> Option<Record> {
        self.records.pop_front().inspect(|record| self.bytes -= cost(record))
    }
}

fn cost(record: &Record) -> usize {
    record.entry.data().len() + OVERHEAD_BYTES
}
