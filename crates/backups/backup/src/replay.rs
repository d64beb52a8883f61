//! Makes a state from a base and entries, with the code by which a member applies them.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use pintle_env::{Access, BulkWriter, Disk, bulk_buffer_bytes};
use pintle_mvcc::{Backend, Bucket};
use pintle_proto::Message as _;
use pintle_proto::raftpb::Snapshot;
use pintle_state::{ReplayedState, State};

use crate::manifest::Manifest;
use crate::store::{MAX_OBJECT_BYTES, read_each};
use crate::{BaseName, Error, Plan, Position, SegmentName, Store, segment};

/// Is called for each object that has been read, with the number of those so far and of all.
pub type Progress<'a> = &'a dyn Fn(u64, u64);

/// The place of the db file of a replay. A file that is there is overwritten.
#[derive(Debug, Clone, Copy)]
pub struct DbFile<'a> {
    pub disk: &'a Arc<dyn Disk>,
    pub path: &'a Path,
    /// Whether it is deleted once it is open, so that it needs no syncs.
    pub is_scratch: bool,
}

/// A state that is being restored.
pub struct Replay<'a> {
    store: &'a Store,
    plan: &'a Plan,
    manifest: Manifest,
    state: State,
    progress: Progress<'a>,
}

impl<'a> Replay<'a> {
    /// Downloads and loads the base of a plan.
    pub fn begin(
        store: &'a Store,
        plan: &'a Plan,
        db: DbFile<'_>,
        progress: Progress<'a>,
    ) -> Result<Self, Error> {
        let manifest = Manifest::read(store, &plan.base)?;
        let total = manifest.parts() + plan.segments.len() as u64;
        let snapshot = download(store, &plan.base, &manifest, db, &|done| progress(done, total))?;
        let options = pintle_bolt::Options {
            grow_bytes: 0,
            no_sync: db.is_scratch,
            free_pages: pintle_bolt::FreePageSearch::Branches,
            ..pintle_bolt::Options::default()
        };
        let backend = Backend::open(Arc::clone(db.disk), db.path, options)?;
        if db.is_scratch {
            // From here on, an interruption leaves no decrypted data behind.
            db.disk.remove_file(db.path).map_err(Error::file(db.path))?;
        }
        let mut state = State::open(backend, manifest.state_options())?;
        let damaged = |problem| Error::damaged(&plan.base, problem);
        let (cluster_id, history_len) = (plan.base.run.cluster_id, manifest.v2_history_len);
        let tree = Snapshot::decode(&snapshot[..]).ok();
        let tree = tree.and_then(|snapshot| {
            ReplayedState::at_snapshot(&snapshot, cluster_id, history_len).ok()
        });
        state.complete(tree.ok_or_else(|| damaged("its keys of the v2 API cannot be read"))?);
        let Position { index, revision, .. } = plan.base.position;
        if (state.applied().index, state.views().reader.current_revision()) != (index, revision) {
            return Err(damaged("its db file does not have the index and revision in its name"));
        }
        Ok(Self { store, plan, manifest, state, progress })
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    /// Applies the entries up to the end of the plan, and calls `after_entry` after each. Returns
    /// the state, which is committed to the db file.
    pub fn finish(
        mut self,
        mut after_entry: impl FnMut(&State, Position) -> Result<(), Error>,
    ) -> Result<State, Error> {
        let (Plan { segments, end, .. }, store) = (self.plan, self.store);
        let (parts, total) = (self.manifest.parts(), self.manifest.parts() + segments.len() as u64);
        if let Some(mut job) = self.state.take_resumed_compaction() {
            self.state.run_compaction(&mut job, bulk_buffer_bytes())?;
        }
        let read = |name: &SegmentName| segment::read(store, name);
        // Another run may have had more memory, and so larger objects.
        let object_bytes = match segments.iter().all(|segment| segment.run == self.plan.base.run) {
            true => self.manifest.part_bytes,
            false => MAX_OBJECT_BYTES,
        };
        read_each(segments, object_bytes, read, |position, records| {
            let wanted = self.state.applied().index + 1..=end.index;
            for record in records {
                if wanted.contains(&record.entry.index()) {
                    self.apply(&record)?;
                    after_entry(&self.state, record.position())?;
                }
            }
            (self.progress)(parts + position as u64 + 1, total);
            Ok(())
        })?;
        self.state.commit()?;
        Ok(self.state)
    }

    /// Like [`Replay::finish`], but removes the alarms, which name members of the former cluster.
    pub fn finish_without_alarms(self) -> Result<State, Error> {
        let state = self.finish(|_, _| Ok(()))?;
        let (backend, all) = (&state.views().backend, Bound::Unbounded);
        for (alarm, _) in backend.range(Bucket::Alarm, all, all, usize::MAX)? {
            backend.delete(Bucket::Alarm, alarm);
        }
        Ok(state)
    }

    fn apply(&mut self, record: &segment::Record) -> Result<(), Error> {
        if let Some(mut job) = self.state.apply_stored(&record.entry)? {
            self.state.run_compaction(&mut job, bulk_buffer_bytes())?;
        }
        let (expected, found) = (record.revision, self.state.views().reader.current_revision());
        if found != expected {
            let (index, version) = (record.entry.index(), self.manifest.version.clone());
            return Err(Error::OtherRevision { index, expected, found, version });
        }
        Ok(self.state.commit_if_full(bulk_buffer_bytes())?)
    }
}

/// Writes the db file of a base, and returns its encoded snapshot.
fn download(
    store: &Store,
    base: &BaseName,
    manifest: &Manifest,
    DbFile { disk, path, .. }: DbFile<'_>,
    progress: &dyn Fn(u64),
) -> Result<Vec<u8>, Error> {
    let file = disk.open(path, Access::Create).map_err(Error::file(path))?;
    // A full disk is noticed here and not after minutes.
    file.set_len(0).and_then(|()| file.allocate(manifest.db_bytes)).map_err(Error::file(path))?;
    let (mut db, mut snapshot) = (BulkWriter::new(file), Vec::new());
    let names: Vec<_> = (0..manifest.parts()).map(|number| base.part(number)).collect();
    let read = |name: &String| store.read(name);
    read_each(&names, manifest.part_bytes, read, |number, part| {
        match (number as u64) < manifest.db_parts() {
            true => db.write_all(&part).map_err(Error::file(path))?,
            false => snapshot.extend_from_slice(&part),
        }
        progress(number as u64 + 1);
        Ok(())
    })?;
    db.finish().map_err(Error::file(path))?;
    Ok(snapshot)
}
