//! One cluster that uploads to the shared target.

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pintle_backup::{
    Buffer, Catalog, DbFile, Error, Identity, Merging, Plan, Routes, RunId, Shipper,
    ShipperOptions, Store, TargetStatus, Uploader,
};
use pintle_datadir::MemberDir;
use pintle_env::{Access, Disk, ManualClock, Random, SimDisk};
use pintle_mvcc::Backend;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader};
use pintle_proto::raftpb::{ConfState, Entry};
use pintle_state::{Image, SnapshotInfo, State};

use super::failure;
use crate::violation::CheckResult;

const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The numbers of writes.
pub(super) type Writes = BTreeSet<u64>;
type Tap = Box<dyn FnMut(Entry, &State)>;

pub(super) struct Site {
    pub(super) identity: Identity,
    /// Whether a claim for another cluster has seen it, or the one of which it is a copy.
    pub(super) is_ended: bool,
    machine: Machine,
    /// `None` while it is stopped.
    uploads: Option<(Shipper, Buffer)>,
}

struct Machine {
    state: State,
    tap: Option<Tap>,
    /// The source of the ids of its requests.
    random: Random,
}

impl Site {
    fn new(mut state: State, identity: Identity) -> Self {
        state.set_conf_state(ConfState::default());
        let machine = Machine { state, tap: None, random: Random::new(0) };
        Self { identity, is_ended: false, machine, uploads: None }
    }

    pub(super) fn empty(cluster_id: u64) -> CheckResult<Self> {
        Ok(Self::new(open(SimDisk::new(0))?, Identity { cluster_id, ..Identity::default() }))
    }

    pub(super) fn restored(routes: &Routes<'_>, plan: &Plan, cluster_id: u64) -> CheckResult<Self> {
        let (disk, member) =
            (Arc::new(SimDisk::new(0)) as Arc<dyn Disk>, MemberDir::of(Path::new("/data")));
        disk.create_dir_all(&member.snap_dir()).map_err(failure)?;
        let db = DbFile { disk: &disk, path: &member.db(), is_scratch: false };
        let state = routes.restore_member(plan, db, &|_, _| {}).map_err(failure)?;
        let files = Identity::files(disk, &member);
        Ok(Self::new(state, Identity::read(&files, "target", cluster_id, String::new())))
    }

    /// Returns a clone of its machine.
    pub(super) fn copy(&self) -> CheckResult<Self> {
        let (disk, db) = (SimDisk::new(0), self.machine.state.views().backend.snapshot());
        let mut bytes = vec![0; db.image_len() as usize];
        db.read_image(0, &mut bytes).map_err(failure)?;
        let file = disk.open(Path::new("/db"), Access::Create).map_err(failure)?;
        file.write_all_at(&bytes, 0).map_err(failure)?;
        Ok(Self { is_ended: self.is_ended, ..Self::new(open(disk)?, self.identity.clone()) })
    }

    pub(super) fn runs(&self) -> bool {
        self.uploads.is_some()
    }

    pub(super) fn run(&self) -> Option<RunId> {
        self.uploads.as_ref()?.0.status().run
    }

    pub(super) fn applied(&self) -> u64 {
        self.machine.state.applied().index
    }

    pub(super) fn stop(&mut self) {
        (self.uploads, self.machine.tap) = (None, None);
    }

    /// Starts or restarts it. As in a real member, the first entry comes before the backups begin.
    pub(super) fn start(
        &mut self,
        store: &Store,
        clock: &ManualClock,
        random: &mut Random,
    ) -> CheckResult {
        self.stop();
        self.machine.random = random.split();
        self.machine.apply(pintle_node::no_op_request())?;
        let buffer = Buffer::new(Arc::new(clock.clone()), 1 << 20);
        self.machine.tap =
            Some(Box::new(pintle_backup::tap(vec![buffer.clone()], self.machine.state.views())));
        self.begin_uploads(store, buffer, random);
        Ok(())
    }

    fn begin_uploads(&mut self, store: &Store, buffer: Buffer, random: &mut Random) {
        let options = ShipperOptions {
            identity: self.identity.clone(),
            log_interval: LOG_INTERVAL,
            full_interval: Duration::from_secs(1200),
            search_interval: Duration::from_secs(5),
            max_log_bytes: u64::MAX,
            object_bytes: NonZeroU64::MIN.saturating_add(1 << 20),
            merging: Merging { max_count: 3, uses_windows: random.chance(1, 2), deletes: true },
            spool: None,
            label: None,
        };
        self.uploads =
            Some((Shipper::new(store.clone(), buffer.clone(), options, random.split()), buffer));
    }

    /// Begins a new run in another history.
    pub(super) fn move_to(&mut self, history: u64, store: &Store, random: &mut Random) {
        self.identity.history = Some(history);
        let Some((shipper, buffer)) = self.uploads.take() else { return };
        drop(shipper);
        self.begin_uploads(store, buffer, random);
    }

    pub(super) fn write(&mut self, number: u64) -> CheckResult {
        let put = PutRequest { key: number.to_string().into(), ..PutRequest::default() };
        self.machine.apply(InternalRaftRequest { put: Some(put), ..Default::default() })
    }

    pub(super) fn writes(&self) -> Writes {
        let all = self
            .machine
            .state
            .views()
            .reader
            .range(&pintle_mvcc::Range::of(pintle_mvcc::KeyRange::all()));
        let rows = all.expect("the disk has no faults").kvs;
        let number = |row: &[u8]| {
            str::from_utf8(pintle_mvcc::KvFields::parse(row).ok()?.key).ok()?.parse().ok()
        };
        rows.iter().filter_map(|row| number(row.as_ref())).collect()
    }

    /// Uploads everything.
    pub(super) fn upload(&mut self, clock: &ManualClock) -> Result<(), Error> {
        let Some((shipper, _)) = &mut self.uploads else { return Ok(()) };
        loop {
            while shipper.step(&mut self.machine)?.is_zero() {}
            if shipper.status().logged_index >= Some(self.machine.state.applied().index) {
                self.identity.history = shipper.status().history;
                return Ok(());
            }
            clock.advance(LOG_INTERVAL);
        }
    }

    pub(super) fn check(
        &mut self,
        store: &Store,
        catalog: &Catalog,
    ) -> Result<TargetStatus, Error> {
        // This target lists each upload at once.
        let uploaded = self.uploads.as_ref().and_then(|(shipper, _)| shipper.status().logged_index);
        let (run, listable_index) = (self.run(), uploaded.unwrap_or(0));
        Uploader { store, catalog, identity: &self.identity, run, listable_index }
            .check(&mut self.machine)
    }
}

fn open(disk: SimDisk) -> CheckResult<State> {
    let backend = Backend::open(Arc::new(disk), Path::new("/db"), pintle_bolt::Options::default());
    State::open(backend.map_err(failure)?, pintle_state::Options::default()).map_err(failure)
}

impl Machine {
    /// Applies a request, and commits it to the db file.
    fn apply(&mut self, request: InternalRaftRequest) -> CheckResult {
        let header = Some(RequestHeader { id: self.random.next_u64(), ..RequestHeader::default() });
        let data = Some(InternalRaftRequest { header, ..request }.encode_to_vec().into());
        let index = Some(self.state.applied().index + 1);
        let entry = Entry { index, term: Some(1), r#type: Some(0), data };
        self.state.apply_stored(&entry).map_err(failure)?;
        self.tap.iter_mut().for_each(|tap| tap(entry.clone(), &self.state));
        self.state.seal();
        self.state.views().backend.commit_sealed().map(drop).map_err(failure)
    }
}

impl pintle_backup::Member for Machine {
    fn applied(&self) -> u64 {
        self.state.applied().index
    }

    fn is_up_to_date(&mut self) -> bool {
        true
    }

    fn add_entry(&mut self) {
        self.apply(pintle_node::no_op_request()).expect("the disk has no faults");
    }

    fn poll_image(&mut self) -> Option<Image> {
        Some(Image::new(SnapshotInfo::of(&self.state)?, &self.state))
    }
}
