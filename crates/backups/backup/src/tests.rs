//! A state machine that ships to a simulated disk, with the traps that `sim` does not have.

use std::num::NonZeroU64;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use pintle_env::{Clock, Disk, ManualClock, Random, SimDisk};
use pintle_mvcc::Backend;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{
    AuthUserAddRequest, AuthUserChangePasswordRequest, CompactionRequest,
    InternalAuthenticateRequest, InternalRaftRequest, PutRequest, RequestHeader,
};
use pintle_proto::raftpb::{ConfState, Entry};
use pintle_state::{Image, SnapshotInfo, State};

use super::*;

mod bad_days;
mod encryption;
mod merges;
mod newest;
mod odd_stores;
mod origins;
mod owners;
mod times;
mod windows;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

type Tap = Box<dyn FnMut(Entry, &State)>;

/// A clock whose wall-clock time can be set ahead.
#[derive(Debug, Default)]
struct TestClock {
    monotonic: ManualClock,
    hours_ahead: AtomicU64,
}

impl Clock for TestClock {
    fn now(&self) -> Duration {
        self.monotonic.now()
    }

    fn unix(&self) -> Duration {
        self.now() + HOUR * self.hours_ahead.load(Ordering::Relaxed) as u32
    }
}

/// A target, and the clock of its members.
struct Place {
    disk: SimDisk,
    store: Store,
    clock: Arc<TestClock>,
    random: Random,
    merging: Merging,
    /// The identity of the next shipper, but for the id of its cluster.
    identity: Identity,
}

struct Cluster {
    state: State,
    /// The value of its puts, and the start of its request ids.
    name: u64,
    clock: Arc<TestClock>,
    tap: Tap,
    shipper: Option<Shipper>,
}

impl Place {
    fn new() -> Self {
        let disk = SimDisk::new(1);
        let target = Directory::new(Arc::new(disk.clone()), "/backup".into());
        let store = Store::new(Arc::new(target), Keys::default());
        let merging = Merging { max_count: 10, uses_windows: false, deletes: true };
        let (clock, identity) = Default::default();
        Self { disk, store, clock, random: Random::new(1), merging, identity }
    }

    /// Starts an empty cluster, and its backups.
    fn start(&mut self, cluster_id: u64, name: u64) -> Cluster {
        let backend =
            Backend::open(Arc::new(SimDisk::new(1)), Path::new("/db"), Default::default());
        let mut state = State::open(backend.unwrap(), pintle_state::Options::default()).unwrap();
        state.set_conf_state(ConfState::default());
        let (clock, tap) = (Arc::clone(&self.clock), Box::new(|_, _: &State| {}));
        let mut cluster = Cluster { state, name, clock, tap, shipper: None };
        cluster.put(1);
        self.restart(&mut cluster, cluster_id);
        cluster
    }

    fn restart(&mut self, cluster: &mut Cluster, cluster_id: u64) {
        let buffer = cluster.stand_by(4000);
        self.take_over(cluster, &buffer, cluster_id);
    }

    fn take_over(&mut self, cluster: &mut Cluster, buffer: &Buffer, cluster_id: u64) {
        cluster.shipper = Some(self.shipper(buffer.clone(), cluster_id));
        cluster.ship(Duration::from_secs(1));
    }

    fn options(&self, cluster_id: u64) -> ShipperOptions {
        ShipperOptions {
            identity: Identity { cluster_id, ..self.identity.clone() },
            log_interval: Duration::from_secs(1),
            full_interval: 6 * HOUR,
            search_interval: Duration::from_secs(5),
            max_log_bytes: u64::MAX,
            object_bytes: NonZeroU64::new(16 << 10).unwrap(),
            merging: self.merging,
            label: None,
            spool: Some(Spool { disk: Arc::new(SimDisk::new(2)), path: "/spool".into() }),
        }
    }

    fn shipper(&mut self, buffer: Buffer, cluster_id: u64) -> Shipper {
        Shipper::new(self.store.clone(), buffer, self.options(cluster_id), self.random.split())
    }

    fn lose(&self, name: &impl ToString) {
        self.store.delete(&[vec![name.to_string()]], &|_| {}).unwrap();
    }

    fn catalog(&self) -> Catalog {
        Catalog::read(&self.store).unwrap()
    }

    fn restore(&self, point: Point, run: Option<usize>) -> Result<State, Error> {
        let (catalog, disk) = (self.catalog(), Arc::new(SimDisk::new(0)) as Arc<dyn Disk>);
        let run = run.map(|at| catalog.runs[at].id);
        let plan = Routes::find(&self.store, &catalog)?.plan(point, run);
        if (point, run) == (Point::Newest, None) {
            let quick = Routes::find_for_newest(&self.store, &catalog)?.plan(point, run);
            let end = |plan: &Plan| (plan.history, plan.end.index);
            assert_eq!(quick.as_ref().ok().map(end), plan.as_ref().ok().map(end));
        }
        let plan = plan?;
        let db = DbFile { disk: &disk, path: Path::new("/db"), is_scratch: true };
        Replay::begin(&self.store, &plan, db, &|_, _| {})?.finish(|_, _| Ok(()))
    }

    /// Returns the revision of a point with the name of its cluster, or the text of the error.
    fn find(&self, point: Point, run: Option<usize>) -> Result<(i64, u64), String> {
        let state = self.restore(point, run).map_err(|error| error.to_string())?;
        let reader = &state.views().reader;
        let kv = reader.kv_at(b"key", reader.current_revision()).unwrap().unwrap();
        Ok((reader.current_revision(), pintle_mvcc::KvFields::parse(&kv).unwrap().value[0].into()))
    }

    fn problems(&self) -> Vec<String> {
        let (catalog, disk) = (self.catalog(), Arc::new(SimDisk::new(0)) as Arc<dyn Disk>);
        let db = DbFile { disk: &disk, path: Path::new("/db"), is_scratch: true };
        let routes = Routes::find(&self.store, &catalog).unwrap();
        let problems = verify(&routes, usize::MAX, None, db, &|_, _| {}).unwrap().problems;
        problems.iter().map(Error::to_string).collect()
    }

    /// Returns the objects of the first history of a cluster that a prune deletes.
    fn expired(
        &self,
        cluster_id: u64,
        hours: u32,
        daily_bases: usize,
    ) -> Result<Vec<Vec<String>>, Error> {
        let (catalog, retention) = (self.catalog(), Retention { time: hours * HOUR, daily_bases });
        let history = HistoryId { cluster_id, number: 0 };
        find_expired(&Routes::find(&self.store, &catalog).unwrap(), history, retention)
    }

    fn is_disputed(&self) -> bool {
        matches!(find_owner(&self.store, &self.catalog()).unwrap(), Ownership::Disputed(_))
    }

    fn prune(&self, cluster_id: u64, hours: u32, daily_bases: usize) {
        let groups = self.expired(cluster_id, hours, daily_bases);
        self.store.delete(&groups.unwrap(), &|_| {}).unwrap();
        assert_eq!(self.problems(), [""; 0]);
    }
}

impl Cluster {
    /// Ends the uploads, and returns a new buffer of this size.
    fn stand_by(&mut self, max_bytes: usize) -> Buffer {
        let buffer = Buffer::new(Arc::clone(&self.clock) as _, max_bytes);
        (self.tap, self.shipper) = (Box::new(tap(vec![buffer.clone()], self.state.views())), None);
        buffer
    }

    fn apply(&mut self, request: InternalRaftRequest) {
        let index = self.state.applied().index + 1;
        let header =
            Some(RequestHeader { id: self.name << 32 | index, ..RequestHeader::default() });
        let data = Some(InternalRaftRequest { header, ..request }.encode_to_vec().into());
        let entry = Entry { index: Some(index), term: Some(1), r#type: Some(0), data };
        if let Some(mut job) = self.state.apply_stored(&entry).unwrap() {
            while job.step(1000).unwrap() != pintle_mvcc::CompactionProgress::Done {}
        }
        (self.tap)(entry, &self.state);
    }

    fn put(&mut self, count: usize) {
        let put = PutRequest {
            key: "key".into(),
            value: vec![self.name as u8].into(),
            ..Default::default()
        };
        for _ in 0..count {
            self.apply(InternalRaftRequest { put: Some(put.clone()), ..Default::default() });
        }
    }

    /// Writes about 200 kB anew, and compacts and commits.
    fn rewrite_keys(&mut self) {
        for key in 0..100 {
            let (key, value) = (format!("{key}").into(), vec![0; 2000].into());
            let put = Some(PutRequest { key, value, ..Default::default() });
            self.apply(InternalRaftRequest { put, ..Default::default() });
        }
        self.state.poll_image();
        let revision = self.state.views().reader.current_revision();
        let compaction = Some(CompactionRequest { revision, physical: false });
        self.apply(InternalRaftRequest { compaction, ..Default::default() });
        self.state.poll_image();
    }

    /// Lets time pass, and runs the shipper until it pauses or fails.
    fn ship(&mut self, time: Duration) {
        self.clock.monotonic.advance(time);
        let shipper = self.shipper.as_mut().unwrap();
        if let Some(search) = shipper.begin_search() {
            shipper.end_search(search.run());
        }
        while shipper.step(&mut self.state).is_ok_and(|pause| pause.is_zero()) {}
    }

    /// Makes one put in each of these hours.
    fn work(&mut self, hours: usize) {
        for _ in 0..hours {
            self.put(1);
            self.ship(HOUR);
        }
    }
}

/// A member that is up to date and has applied this index. Its image may be older.
struct FixedMember(u64, Option<Image>);

impl Member for FixedMember {
    fn applied(&self) -> u64 {
        self.0
    }

    fn is_up_to_date(&mut self) -> bool {
        true
    }

    fn add_entry(&mut self) {}

    fn poll_image(&mut self) -> Option<Image> {
        self.1.take()
    }
}

impl Member for State {
    fn applied(&self) -> u64 {
        State::applied(self).index
    }

    fn is_up_to_date(&mut self) -> bool {
        true
    }

    fn add_entry(&mut self) {}

    fn poll_image(&mut self) -> Option<Image> {
        self.seal();
        self.views().backend.commit_sealed().unwrap();
        Some(Image::new(SnapshotInfo::of(self)?, self))
    }
}

#[test]
fn a_run_that_has_lost_its_base_ends() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    place.disk.remove_dir_all(Path::new("/backup")).unwrap();
    cluster.work(1);
    assert_eq!(place.find(Point::Newest, None), Ok((3, 1)));
}

#[test]
fn nothing_is_pruned_while_a_needed_base_lacks_a_part() {
    let mut place = Place::new();
    place.start(1, 1).work(20);
    let part = place.catalog().runs[0].bases.last().unwrap().part(0);
    place.disk.remove_file(&Path::new("/backup").join(&part)).unwrap();
    assert_eq!(place.expired(1, 1, 0).unwrap_err().bad_object(), Some(&*part));
}

#[test]
fn no_base_is_pruned_if_the_one_that_replaces_it_is_damaged() {
    let mut place = Place::new();
    place.start(1, 1).work(20);
    let part = place.catalog().runs[0].bases.iter().nth_back(1).unwrap().part(0);
    let file = place.disk.open(&Path::new("/backup").join(&part), pintle_env::Access::ReadWrite);
    file.unwrap().write_all_at(b"flip", 20).unwrap();
    assert_eq!(place.expired(1, 1, 0).unwrap_err().bad_object(), Some(&*part));
}

#[test]
fn an_entry_that_a_member_gets_just_after_its_first_image_is_no_rollback() {
    /// While the member makes its image, another one applies and uploads an entry.
    struct Overtaken<'a>(&'a mut State, &'a mut Cluster);

    impl Member for Overtaken<'_> {
        fn applied(&self) -> u64 {
            Member::applied(self.0)
        }

        fn is_up_to_date(&mut self) -> bool {
            true
        }

        fn add_entry(&mut self) {}

        fn poll_image(&mut self) -> Option<Image> {
            self.1.ship(Duration::from_millis(5));
            self.1.put(1);
            self.1.ship(Duration::from_secs(1));
            self.0.poll_image()
        }
    }

    let mut place = Place::new();
    let mut first = place.start(1, 1);
    let Cluster { mut state, shipper, .. } = Place::new().start(1, 1);
    drop(shipper);
    let mut shipper = place.shipper(Buffer::new(Arc::clone(&place.clock) as _, 4000), 1);
    while shipper.step(&mut Overtaken(&mut state, &mut first)).unwrap().is_zero() {}
    assert_eq!((place.catalog().runs.len(), place.is_disputed()), (2, false));
}

#[test]
fn a_prune_keeps_the_retention_and_one_base_of_each_day() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    cluster.work(5 * 24 + 3);
    place.prune(1, 0, 0);
    assert_eq!(place.catalog().runs[0].bases.len(), 21);
    place.prune(1, 10, 4);
    let bases = place.catalog().runs.remove(0).bases;
    let hours: Vec<_> = bases.iter().map(|base| base.position.time.0 / 3_600_000).collect();
    assert_eq!(hours, [66, 90, 108, 114, 120]);
    assert_eq!(place.find(Point::Time(UnixMillis::new(112 * HOUR)), None), Ok((114, 1)));
    let error = place.find(Point::Revision(100), None).unwrap_err();
    assert!(
        error.contains("are: revision 92 at 1970-01-04T18") && error.contains("revision 110"),
        "{error}"
    );
}

#[test]
fn each_missing_or_damaged_object_is_named_and_earlier_points_restore() {
    let mut place = Place::new();
    place.start(1, 1).work(9);
    let run = place.catalog().runs.remove(0);
    // Nothing tells that the newest segment has ever existed.
    let segments = run.segments.iter().take(run.segments.len() - 1).map(ToString::to_string);
    for name in segments.skip(1).chain([run.bases[1].part(0)]) {
        let (path, moved) = (Path::new("/backup").join(&name), Path::new("/backup/moved"));
        place.disk.flip_bit(&path, 100).unwrap();
        assert!(place.problems()[0].starts_with(&format!("the object {name} is damaged")));
        place.disk.flip_bit(&path, 100).unwrap();
        place.disk.rename(&path, moved).unwrap();
        assert!(place.problems()[0].contains(" missing"), "{name}");
        assert_eq!(place.find(Point::Revision(3), None), Ok((3, 1)));
        assert!(place.find(Point::Newest, None).map_or(true, |found| found == (11, 1)), "{name}");
        place.disk.rename(moved, &path).unwrap();
    }
}

#[test]
fn a_full_buffer_ends_the_run_as_late_as_it_can_and_a_slow_base_is_spooled() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    place.disk.set_capacity(Some(0));
    cluster.put(100);
    cluster.ship(HOUR);
    place.disk.set_capacity(None);
    cluster.ship(Duration::from_secs(1));
    place.disk.set_capacity(Some(0));
    (0..3).for_each(|_| cluster.ship(Duration::from_secs(40)));
    place.disk.set_capacity(None);
    cluster.work(1);
    assert_eq!(cluster.shipper.as_ref().unwrap().status().gaps, 1);
    assert_eq!(place.find(Point::Revision(20), None), Ok((20, 1)));
    assert!(place.find(Point::Revision(90), None).unwrap_err().contains("revision 102 at"));
    assert_eq!((place.find(Point::Newest, None), place.problems()), (Ok((103, 1)), Vec::new()));
}

#[test]
fn a_load_that_overflows_the_buffer_again_and_again_causes_few_bases() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    for _ in 0..120 {
        cluster.put(100);
        cluster.ship(Duration::from_secs(1));
    }
    assert!((5..=9).contains(&place.catalog().runs.len()), "{}", place.catalog().runs.len());
    cluster.ship(HOUR);
    assert_eq!(place.find(Point::Newest, None), Ok((12_002, 1)));
}

#[test]
fn a_clock_that_was_a_year_ahead_ends_its_run() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    place.clock.hours_ahead.store(365 * 24, Ordering::Relaxed);
    cluster.work(1);
    place.clock.hours_ahead.store(0, Ordering::Relaxed);
    cluster.work(3);
    assert_eq!(place.find(Point::Time(UnixMillis::new(2 * HOUR + HOUR / 2)), Some(1)), Ok((5, 1)));
}

#[test]
fn no_object_has_a_token_or_a_plain_password() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    let (name, password) = (|| "user".to_owned(), |number| format!("secret {number}"));
    let add = |password| {
        Some(Box::new(AuthUserAddRequest { name: name(), password, ..Default::default() }))
    };
    let change =
        AuthUserChangePasswordRequest { name: name(), password: password(3), ..Default::default() };
    let login = InternalAuthenticateRequest {
        name: name(),
        password: password(3),
        simple_token: password(4),
    };
    for request in [
        InternalRaftRequest { auth_user_add: add(password(1)), ..Default::default() },
        // This one is rejected.
        InternalRaftRequest { auth_user_add: add(password(2)), ..Default::default() },
        InternalRaftRequest {
            auth_user_change_password: Some(change.into()),
            ..Default::default()
        },
        InternalRaftRequest { authenticate: Some(login.into()), ..Default::default() },
    ] {
        cluster.apply(request);
    }
    cluster.work(1);
    for name in place.store.names("v1", "").unwrap() {
        assert!(!place.store.read(&name).unwrap().windows(6).any(|it| it == b"secret"));
    }
    let restored = place.restore(Point::Newest, None).unwrap();
    let users =
        |state: &State| (state.views().auth.stored_password("user"), state.views().auth.revision());
    assert!(users(&restored) == users(&cluster.state) && users(&restored).0.starts_with(b"$2"));
}

#[test]
fn a_replay_that_differs_from_the_member_stops() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    let mut tap = std::mem::replace(&mut cluster.tap, Box::new(|_, _| {}));
    cluster.tap = Box::new(move |entry, state| tap(Entry { data: None, ..entry }, state));
    cluster.work(1);
    let error = place.find(Point::Newest, None).unwrap_err();
    assert!(error.contains("leads to revision 2, but led to 3") && error.contains("use pintle 0."));
}
