//! Uploads the runs of one member to one target, in steps.
//!
//! The guarantee: a run has only entries that the member has applied, without a hole, and claims no
//! time at which the member was not known to be up to date or to apply an entry.
//!
//! The db file cannot reuse the pages of a base that is being uploaded, so after 30 seconds the
//! rest is copied to `member/pintle/backup.tmp`. If the disk has no room and the target takes
//! nothing, the base is given up and made again later.

mod base_upload;
mod inventory;
mod merge;

use std::num::NonZeroU64;
use std::time::Duration;

use pintle_env::Random;
use pintle_state::Image;

use crate::facts::Fact;
use crate::store::Sealed;
use crate::{
    BaseName, Buffer, Catalog, Error, Identity, Origin, Position, RunId, SegmentName, Store,
    UnixMillis, object, segment,
};
use base_upload::BaseUpload;
pub use base_upload::Spool;
use inventory::Inventory;
pub use inventory::{LossSearch, SearchResult};
use merge::Merger;
pub use merge::Merging;

/// The interval in which an idle run records that nothing has changed.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The longest interval between the uploads of a run that works. Pruning relies on it.
const MAX_LOG_INTERVAL: Duration = Duration::from_secs(3600);
/// A run that has a gap within this time was too slow for the load. If that happens again, the next
/// one begins after a pause, which doubles up to this time: each run costs a base.
const SHORT_RUN: Duration = Duration::from_secs(60);
/// The time for which the upload of an object may be refused before its run ends. It may exist
/// already, in a bucket that neither replaces objects nor lets this member read them.
const MAX_REFUSAL_TIME: Duration = Duration::from_secs(30);
/// The longest pause between two steps.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The member whose state is shipped.
pub trait Member {
    /// Returns the index of the last applied entry. Just after a start, it may be lower.
    fn applied(&self) -> u64;
    /// Returns whether the member has applied all that was acknowledged before this call.
    fn is_up_to_date(&mut self) -> bool;
    /// Proposes a request without an effect, which may get lost. Its id tells the log of this
    /// cluster from that of an idle copy, and its index gives an idle run room for another base.
    fn add_entry(&mut self);
    /// Returns the state at some moment since the first call after the previous image; `None` while
    /// there is none yet, or it must not be used.
    fn poll_image(&mut self) -> Option<Image>;
}

/// The intervals and sizes of uploads.
#[derive(Debug, Clone)]
pub struct ShipperOptions {
    pub identity: Identity,
    /// The interval in which new entries are uploaded.
    pub log_interval: Duration,
    /// The interval of bases.
    pub full_interval: Duration,
    /// The interval of the searches for lost objects.
    pub search_interval: Duration,
    /// A base comes earlier once the log since the last one exceeds both this and the db file.
    pub max_log_bytes: u64,
    /// The size of parts, and about the largest one of segments.
    pub object_bytes: NonZeroU64,
    pub merging: Merging,
    pub spool: Option<Spool>,
    /// The name that keeps the bases from being pruned.
    pub label: Option<String>,
}

/// The progress of a shipper.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShipperStatus {
    /// The current run.
    pub run: Option<RunId>,
    /// The number of the history of its last base, if that is known.
    pub history: Option<u64>,
    /// The index of that base.
    pub base_index: u64,
    /// The newest point that its uploads allow to restore. Like the next field, it is `None` from
    /// the loss of an object until the next base.
    pub shipped: Option<Position>,
    /// The index up to which the target has both a base and all entries of its log.
    pub logged_index: Option<u64>,
    /// The last index that its run had uploaded a minute ago. Each listing must have that by now.
    pub listable_index: u64,
    /// The size of the entries that are not uploaded yet.
    pub pending_bytes: usize,
    /// The number of runs that have ended because they missed an entry or lost an object, or that
    /// have begun too late to continue the run of another member.
    pub gaps: u64,
    /// The number of uploaded objects of bases, and of complete bases.
    pub parts: u64,
    pub bases: u64,
    /// The size of the db file in the newest of them.
    pub db_bytes: u64,
    /// The time for which the next run has waited for the member to catch up and give an image.
    pub waited_for_member: Duration,
}

impl ShipperStatus {
    /// Returns whether the target has taken or lost something that a restore needs.
    pub fn has_progress_since(&self, before: &Self) -> bool {
        (self.logged_index, self.parts) != (before.logged_index, before.parts)
    }
}

/// The uploads of a member. They end when this is dropped, and the buffer goes on as a standby's.
#[derive(Debug)]
pub struct Shipper {
    store: Store,
    buffer: Buffer,
    options: ShipperOptions,
    random: Random,
    status: ShipperStatus,
    preparation: Preparation,
    run: Option<Run>,
    /// The last complete base, whose run may have ended.
    newest_base: Option<inventory::Start>,
    /// The earliest time of the next run, and the pause after it if it is short.
    run_due: Duration,
    pause_after_short_run: Duration,
    /// The time since which the target refuses an upload.
    refused_since: Option<Duration>,
    /// The end of the last step or listing, if the next run waits for the member since then.
    waits_since: Option<Duration>,
    /// The encrypted base that keeps the next run from beginning, and the time of the next look.
    encrypted_base: Option<(String, Duration)>,
}

/// The steps before the next run, in their order.
#[derive(Debug)]
enum Preparation {
    /// The member could not catch up. Others may upload until it can, so it lists again then.
    Wait,
    List,
    /// The objects of the target, if it can be listed.
    CatchUp(Option<Catalog>),
    TakeImage(CaughtUp),
}

/// A moment after the listing at which the member was up to date.
#[derive(Debug)]
struct CaughtUp {
    catalog: Option<Catalog>,
    time: UnixMillis,
    applied: u64,
}

/// The result of looking for an encrypted base, which a run without a key needs for its uploads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Clearance {
    /// The run must look before its next upload.
    Due,
    /// The run must look before it uploads its next base, which would hide an encrypted one.
    DueForBase,
    Given,
    /// The target has denied the listing. If it refuses an upload too, the credentials may just be
    /// invalid for a while.
    Assumed,
}

#[derive(Debug)]
struct Run {
    id: RunId,
    origin: Option<Origin>,
    /// The objects that describe the run, until they are uploaded. The last one goes first.
    notes: Vec<Sealed>,
    first_index: u64,
    /// Whether its log is meant to follow that of another run, which no listing has confirmed yet.
    continues_run: bool,
    next_sequence: u64,
    next_index: u64,
    /// The end of the uploaded log.
    log_end: Option<Position>,
    /// The times at which the log is next looked at, and next gets an empty segment.
    log_due: Duration,
    idle_due: Duration,
    unsent: Option<(SegmentName, Sealed)>,
    merger: Merger,
    inventory: Inventory,
    has_ended: bool,
    clearance: Clearance,
    base: Option<BaseUpload>,
    /// The newest base that was begun, and the first and the newest complete one.
    begun: Position,
    complete: Option<(Position, Position)>,
    base_due: Duration,
    /// The earliest time at which an idle run asks for an entry again.
    entry_due: Duration,
    log_bytes_since_base: u64,
}

impl Shipper {
    pub fn new(store: Store, buffer: Buffer, options: ShipperOptions, random: Random) -> Self {
        Self {
            store,
            buffer,
            options,
            random,
            status: ShipperStatus::default(),
            preparation: Preparation::List,
            run: None,
            newest_base: None,
            run_due: Duration::ZERO,
            pause_after_short_run: Duration::ZERO,
            refused_since: None,
            waits_since: None,
            encrypted_base: None,
        }
    }

    pub fn status(&self) -> ShipperStatus {
        let unsent = self.run.as_ref().and_then(|run| run.unsent.as_ref());
        let pending_bytes =
            self.buffer.bytes() + unsent.map_or(0, |(_, sealed)| sealed.bytes.len());
        ShipperStatus { run: self.run.as_ref().map(|run| run.id), pending_bytes, ..self.status }
    }

    /// Uploads at most one segment and one part of a base. Returns the time until the next step.
    /// After an error, the next step repeats the upload.
    pub fn step(&mut self, member: &mut dyn Member) -> Result<Duration, Error> {
        let begun = if self.run.is_none() { self.begin_run(member)? } else { self.run.take() };
        let Some(mut run) = begun else { return Ok(POLL_INTERVAL) };
        let stepped = self.step_run(&mut run, member);
        if stepped.is_err() && run.clearance == Clearance::Assumed {
            run.clearance = Clearance::Due;
        }
        self.status.shipped = run.newest_point().or(self.status.shipped);
        let logged_index = run.log_end.map_or(run.first_index - 1, |end| end.index);
        self.status.logged_index = run.complete.map(|_| logged_index).or(self.status.logged_index);
        self.status.listable_index = run.inventory.listable_index(self.buffer.now());
        if run.has_ended && run.unsent.is_none() && run.base.is_none() {
            self.end_run();
            return stepped.map(|_| Duration::ZERO);
        }
        let (now, is_refused) = (self.buffer.now(), stepped.as_ref().is_err_and(is_refusal));
        self.refused_since = is_refused.then(|| self.refused_since.unwrap_or(now));
        let is_given_up = self.refused_since.take_if(|since| now >= *since + MAX_REFUSAL_TIME);
        if is_given_up.is_some() || matches!(stepped, Err(Error::Encrypted(_))) {
            self.buffer.end_run();
            // The next run counts a gap unless it can go on from here.
            self.status.logged_index.inspect(|index| self.buffer.note_uploaded(*index));
            return stepped;
        }
        self.run = Some(run);
        stepped
    }

    /// Like [`Shipper::step`] before a stop, without intervals. Returns whether all is uploaded.
    pub fn flush(&mut self, member: &mut dyn Member) -> Result<bool, Error> {
        let Some(run) = &mut self.run else { return Ok(true) };
        (run.log_due, run.idle_due, run.base_due) = (Duration::ZERO, Duration::MAX, Duration::MAX);
        run.log_bytes_since_base = 0;
        self.step(member)?;
        Ok(self.run.as_ref().is_none_or(|run| {
            run.next_index > member.applied() && (run.base.is_none() || run.complete.is_some())
        }))
    }

    /// Returns a search for lost objects if one is due. It may run on another thread, so that no
    /// upload waits for a listing.
    pub fn begin_search(&mut self) -> Option<LossSearch> {
        self.run.as_mut()?.inventory.begin_search(&self.store, self.buffer.now())
    }

    /// Takes the result of a search. If the newest point needs a lost object, the run ends.
    pub fn end_search(&mut self, result: SearchResult) {
        let Some(run) = &mut self.run else { return };
        if let Some(error) = run.inventory.end_search(result, self.buffer.now()) {
            tracing::warn!(%error, "the target has lost a part of the backup");
            (self.run, self.status.shipped, self.status.logged_index) = (None, None, None);
            self.end_run();
        }
    }

    fn end_run(&mut self) {
        self.status.gaps += 1;
        self.buffer.end_run();
        let now = self.buffer.now();
        let is_short = now < self.run_due + SHORT_RUN;
        let pause = if is_short { self.pause_after_short_run } else { Duration::ZERO };
        self.run_due = now + pause;
        self.pause_after_short_run = (2 * pause).clamp(Duration::from_secs(1), SHORT_RUN);
    }

    /// Takes the steps before a run as far as it can. Returns the image for its first base.
    fn prepare_run(&mut self, member: &mut dyn Member) -> Result<Option<(CaughtUp, Image)>, Error> {
        loop {
            self.preparation = match std::mem::replace(&mut self.preparation, Preparation::Wait) {
                Preparation::Wait if member.is_up_to_date() => Preparation::List,
                Preparation::Wait => return Ok(None),
                Preparation::List => match self.list_for_uploads() {
                    Ok(catalog) => Preparation::CatchUp(Some(catalog)),
                    Err(error @ Error::Encrypted(_)) => {
                        self.preparation = Preparation::List;
                        return Err(error);
                    }
                    // Uploads must not depend on the right to list.
                    Err(error) if is_refusal(&error) => Preparation::CatchUp(None),
                    Err(error) => {
                        self.preparation = Preparation::CatchUp(None);
                        return Err(error);
                    }
                },
                Preparation::CatchUp(catalog) => {
                    self.waits_since = Some(self.buffer.now());
                    let time = self.buffer.stamp();
                    if !member.is_up_to_date() {
                        return Ok(None);
                    }
                    let applied = member.applied();
                    member.add_entry();
                    Preparation::TakeImage(CaughtUp { catalog, time, applied })
                }
                Preparation::TakeImage(caught_up) => {
                    // An image that the previous run has asked for may be older, and would look
                    // like a rollback.
                    let is_current = |image: &Image| image.applied().index >= caught_up.applied;
                    let Some(image) = member.poll_image().filter(is_current) else {
                        self.preparation = Preparation::TakeImage(caught_up);
                        return Ok(None);
                    };
                    self.preparation = Preparation::List;
                    return Ok(Some((caught_up, image)));
                }
            }
        }
    }

    /// Lists the target, and fails if uploads would be readable beside an encrypted base. Listings
    /// of buckets cost money, so that error is repeated for a while.
    fn list_for_uploads(&mut self) -> Result<Catalog, Error> {
        let now = self.buffer.now();
        if let Some((base, _)) = self.encrypted_base.as_ref().filter(|(_, due)| now < *due) {
            return Err(Error::Encrypted(base.clone()));
        }
        let catalog = Catalog::read_logs_of(&self.store, |_| false)?;
        let checked = catalog.check_encryption(&self.store);
        if let Err(Error::Encrypted(base)) = &checked {
            self.encrypted_base = Some((base.clone(), now + self.options.search_interval));
        }
        checked.map(|()| catalog)
    }

    /// Fails unless the run may upload what it has ready. Without a key, it waits for a target that
    /// does not answer, and looks again at one that a mount has replaced.
    fn check_clearance(&mut self, run: &mut Run) -> Result<(), Error> {
        let has_uploads = run.unsent.is_some() || run.base.is_some() || !run.notes.is_empty();
        if self.store.has_key() || !has_uploads {
            return Ok(());
        }
        if run.clearance == Clearance::Due || self.store.lacks_run(run.id) {
            run.clearance = self.look_for_encryption()?;
        }
        Ok(())
    }

    fn look_for_encryption(&mut self) -> Result<Clearance, Error> {
        match self.list_for_uploads() {
            Ok(_) => Ok(Clearance::Given),
            Err(error) if is_refusal(&error) => Ok(Clearance::Assumed),
            Err(error) => Err(error),
        }
    }

    /// Checks at once that the target still has the base that was just uploaded. A volume may have
    /// been mounted meanwhile.
    pub fn check_base(&self) -> Result<(), Error> {
        let label = self.options.label.as_deref();
        let loss = self.newest_base.and_then(|base| base.find_loss(&self.store, label));
        loss.map_or(Ok(()), Err)
    }

    fn begin_run(&mut self, member: &mut dyn Member) -> Result<Option<Run>, Error> {
        if self.buffer.now() < self.run_due {
            return Ok(None);
        }
        let Some((caught_up, image)) = self.prepare_run(member)? else {
            let now = self.buffer.now();
            self.status.waited_for_member += now - self.waits_since.replace(now).unwrap_or(now);
            return Ok(None);
        };
        (self.status.waited_for_member, self.waits_since) = (Duration::ZERO, None);
        let (identity, index) = (&self.options.identity, image.applied().index);
        let origin = match &caught_up.catalog {
            Some(catalog) => Some(identity.choose_origin(catalog, index)),
            None => identity.history.map(|history| Origin { history, index: 0 }),
        };
        let uploaded = self.buffer.take_uploaded_index();
        let next_index = self.buffer.begin_run(index);
        self.status.gaps += u64::from(uploaded.is_some_and(|index| index + 1 < next_index));
        let (time, now) = (self.buffer.time_of_base(index), self.buffer.now());
        // The image has all entries from before the run's start. If the start were later, an entry
        // that another member has applied meanwhile would make the run look like a rollback.
        let start = caught_up.time.min(time);
        let id = RunId { start, cluster_id: identity.cluster_id, random: self.random.next_u64() };
        let mut run = Run {
            id,
            origin,
            notes: self.describe_run(id, origin, caught_up.catalog.as_ref()),
            first_index: next_index,
            continues_run: uploaded.is_some_and(|index| index + 1 >= next_index),
            next_sequence: 0,
            next_index,
            log_end: None,
            log_due: now,
            idle_due: now + IDLE_INTERVAL,
            unsent: None,
            merger: Merger::new(self.options.merging, self.options.object_bytes.get() as usize),
            inventory: Inventory::new(self.options.search_interval),
            has_ended: false,
            clearance: if caught_up.catalog.is_some() { Clearance::Given } else { Clearance::Due },
            base: None,
            begun: Position::default(),
            complete: None,
            base_due: now,
            entry_due: now,
            log_bytes_since_base: 0,
        };
        self.begin_base(&mut run, image, time);
        Ok(Some(run))
    }

    /// Returns the objects that must be in the target before any data of a run.
    fn describe_run(
        &self,
        run: RunId,
        origin: Option<Origin>,
        catalog: Option<&Catalog>,
    ) -> Vec<Sealed> {
        let ShipperOptions { identity, label, .. } = &self.options;
        let names = label.iter().map(|label| run.label_object(label));
        let names = names.chain([run.member_object(&identity.member_name)]);
        let names = names.chain(origin.map(|origin| run.origin_object(origin)));
        let mut notes: Vec<_> = names.map(|name| self.store.seal(name, b"")).collect();
        if let Some((catalog, origin)) = catalog.zip(origin) {
            let mut facts = identity.missing_facts(catalog, identity.id(origin.history));
            facts.extend(self.emptied_fact(catalog, origin));
            notes.extend(facts.into_iter().map(Store::seal_fact));
        }
        notes
    }

    /// Returns the fact that the earlier backups are gone, if that is so and is not recorded yet.
    fn emptied_fact(&self, catalog: &Catalog, origin: Origin) -> Option<Fact> {
        let (identity, claim) = (&self.options.identity, catalog.last_claim().next_number);
        let fact = Fact::Emptied { history: identity.id(origin.history), claim };
        let is_lost = identity.has_used(&self.store) && identity.has_lost_target(catalog);
        (is_lost && !catalog.facts.contains(&fact)).then_some(fact)
    }

    /// Records it if the earlier backups have gone since the run began. This comes just before each
    /// manifest, since a new base makes even a bare mount point look like a whole backup.
    fn check_for_emptied_target(&mut self, run: &mut Run) -> Result<(), Error> {
        let previous = run.complete.map(|(_, position)| BaseName { run: run.id, position });
        let has_previous =
            || previous.is_some_and(|base| self.store.read(&base.to_string()).is_ok());
        let expects_data = run.continues_run || self.options.identity.has_used(&self.store);
        if !expects_data || has_previous() {
            return Ok(());
        }
        // Uploads must not depend on listings.
        let Ok(catalog) = Catalog::read_logs_of(&self.store, |_| false) else { return Ok(()) };
        if std::mem::take(&mut run.continues_run) {
            // A bucket can return from an outage without the last uploads.
            let earlier = catalog.runs.iter().filter(|other| {
                other.id.cluster_id == run.id.cluster_id && !other.bases.is_empty()
            });
            let listed = earlier.map(crate::Run::highest_index).max().unwrap_or(0);
            self.status.gaps += u64::from(listed + 1 < run.first_index);
        }
        let fact = self.emptied_fact(&catalog, run.origin.unwrap_or_default());
        fact.map_or(Ok(()), |fact| self.store.put_fact(fact))
    }

    fn begin_base(&self, run: &mut Run, image: Image, time: UnixMillis) {
        assert!(run.base.is_none(), "a run uploads one base at a time");
        run.begun = Position { index: image.applied().index, revision: image.revision(), time };
        let (name, now) = (BaseName { run: run.id, position: run.begun }, self.buffer.now());
        let base = run.base.insert(BaseUpload::new(name, run.origin, image, &self.options, now));
        run.inventory.note_begun(name, base.parts());
        run.base_due = now.saturating_add(self.options.full_interval);
        run.log_bytes_since_base = 0;
    }

    fn step_run(&mut self, run: &mut Run, member: &mut dyn Member) -> Result<Duration, Error> {
        let now = self.buffer.now();
        let is_log_due = now >= run.log_due || self.buffer.is_half_full();
        if is_log_due && run.unsent.is_none() && !run.has_ended {
            self.cut_segment(run, member);
        }
        run.base.iter_mut().for_each(|base| base.spool_if_slow(&self.store, now));
        if member.applied() > run.begun.index
            && run.base.take_if(|base| base.is_stuck(now)).is_some()
        {
            // The spool has no room, so the disk may have none for a db file that keeps growing.
            run.base_due = now;
        }
        self.check_clearance(run)?;
        while let Some(note) = run.notes.last() {
            self.store.put(note)?;
            run.notes.pop();
        }
        self.upload_segment(run)?;
        if run.clearance == Clearance::DueForBase {
            run.clearance = self.look_for_encryption()?;
        }
        if run.base.as_ref().is_some_and(BaseUpload::lacks_only_manifest) {
            self.check_for_emptied_target(run)?;
        }
        if let Some(base) = &mut run.base {
            let is_complete = base.upload_next(&self.store)?;
            base.note_progress(self.buffer.now());
            self.status.parts += 1;
            if is_complete {
                run.inventory.note_complete(self.buffer.now());
                self.newest_base = run.inventory.newest_base();
                (self.status.bases, self.status.db_bytes) =
                    (self.status.bases + 1, base.db_bytes());
                self.status.history = run.origin.map(|origin| origin.history);
                self.status.base_index = run.begun.index;
                self.options.identity.history = self.status.history;
                self.options.identity.base_index = run.begun.index;
                let first = run.complete.map_or(run.begun, |(first, _)| first);
                (run.complete, run.base) = (Some((first, run.begun)), None);
            }
            return Ok(Duration::ZERO);
        }
        let max_log_bytes = self.options.max_log_bytes.max(self.status.db_bytes);
        let is_base_due =
            (now >= run.base_due || run.log_bytes_since_base > max_log_bytes) && !run.has_ended;
        if is_base_due && member.applied() <= run.begun.index && now >= run.entry_due {
            // A lifecycle rule would otherwise archive the only base of an idle cluster.
            run.entry_due = now + IDLE_INTERVAL.min(self.options.full_interval);
            member.add_entry();
        }
        if is_base_due
            && run.next_index > run.begun.index + 1
            && let Some(image) = member.poll_image()
        {
            let time = self.buffer.time_of_base(image.applied().index);
            self.begin_base(run, image, time);
            if !self.store.has_key() && run.clearance != Clearance::Due {
                run.clearance = Clearance::DueForBase;
            }
            return Ok(Duration::ZERO);
        }
        Ok(run.log_due.saturating_sub(self.buffer.now()).min(POLL_INTERVAL))
    }

    fn upload_segment(&self, run: &mut Run) -> Result<(), Error> {
        if let Some(merged) = run.merger.upload(&self.store)? {
            run.inventory.note_segment(merged, self.buffer.now());
        }
        run.unsent.iter().try_for_each(|(_, sealed)| self.store.put(sealed))?;
        if let Some((name, _)) = run.unsent.take() {
            self.buffer.note_segment_uploaded();
            run.log_end = Some(name.end);
            run.inventory.note_segment(name, self.buffer.now());
        }
        run.merger.delete_some(&self.store);
        Ok(())
    }

    /// Makes a segment of the waiting entries, or an empty one if that is due.
    fn cut_segment(&self, run: &mut Run, member: &mut dyn Member) {
        assert!(run.unsent.is_none(), "a segment is uploaded before the next one is made");
        let is_next = run.log_end.is_none_or(|end| end.index + 1 == run.next_index);
        assert!(is_next, "the log of a run has no holes");
        // An entry is in the buffer before it counts as applied.
        let (now, applied) = (self.buffer.now(), member.applied());
        let max_bytes = self.options.object_bytes.get() as usize;
        let records = self.buffer.take(run.next_index, max_bytes);
        let content = segment::encode(&records);
        let has_more = content.len() >= max_bytes;
        let interval = self.options.log_interval.min(MAX_LOG_INTERVAL);
        run.log_due = if has_more { now } else { now + interval };
        run.has_ended = self.buffer.is_clock_set_back();
        let end = match records.last() {
            Some(last) => last.position(),
            None if applied >= run.next_index => return run.has_ended = true,
            None if now < run.idle_due => return,
            None => {
                let time = self.buffer.stamp();
                if !member.is_up_to_date() || member.applied() >= run.next_index {
                    return;
                }
                Position { time, ..run.log_end.unwrap_or(run.begun) }
            }
        };
        let (sequence, first_index) = (run.next_sequence, run.next_index);
        let (first_sequence, window, frame) = (sequence, None, object::compress(&content));
        let name = SegmentName { run: run.id, first_sequence, sequence, first_index, end, window };
        let name = run.merger.add(&self.store, name, &frame, content.len());
        run.unsent = Some((name, self.store.seal_frames(name.to_string(), frame)));
        (run.next_sequence, run.next_index) = (sequence + 1, end.index + 1);
        run.idle_due = now + IDLE_INTERVAL;
        run.log_bytes_since_base += content.len() as u64;
    }
}

/// Returns whether a run that works, and whose clock does not jump, can upload at these two times.
pub(crate) fn is_without_pause(upload: UnixMillis, next: UnixMillis) -> bool {
    next.minus(2 * MAX_LOG_INTERVAL) <= upload
}

/// Returns whether the target has answered that this member lacks a right.
fn is_refusal(error: &Error) -> bool {
    matches!(error, Error::Target { .. }) && error.unreadable_object().is_some()
}

impl Drop for Shipper {
    fn drop(&mut self) {
        self.buffer.end_run();
    }
}

impl Run {
    fn newest_point(&self) -> Option<Position> {
        let (first, newest) = self.complete?;
        let in_log = self.log_end.filter(|end| end.index >= first.index);
        in_log.into_iter().chain([newest]).max_by_key(|point| (point.index, point.time))
    }
}
