//! Wrong clocks, outages, unreadable objects, and commands beside a prune.

use super::*;

impl Place {
    fn damage(&self, name: &impl ToString) {
        self.disk.flip_bit(&Path::new("/backup").join(name.to_string()), 100).unwrap();
    }

    /// Starts a member whose spool has no room, with a target that takes nothing.
    fn start_during_outage(&mut self) -> Cluster {
        let mut cluster = self.start(1, 1);
        cluster.rewrite_keys();
        let (buffer, store) = (cluster.stand_by(1 << 30), self.store.clone());
        let options = ShipperOptions { spool: None, ..self.options(1) };
        cluster.shipper = Some(Shipper::new(store, buffer, options, self.random.split()));
        self.disk.set_capacity(Some(0));
        cluster.ship(SECOND);
        cluster
    }
}

#[test]
fn a_clock_that_is_far_ahead_for_a_while_prunes_nothing_within_the_retention() {
    for restarts in [false, true] {
        let mut place = Place::new();
        let mut cluster = place.start(1, 1);
        cluster.work(30);
        for (hours_ahead, hours) in [(30 * 24, 1), (0, 14)] {
            place.clock.hours_ahead.store(hours_ahead, Ordering::Relaxed);
            if restarts {
                place.restart(&mut cluster, 1);
            }
            cluster.work(hours);
            place.prune(1, 24, 0);
        }
        // These were written in the last 24 hours.
        for revision in (24..=31).chain(35..=47) {
            assert_eq!(place.find(Point::Revision(revision), None), Ok((revision, 1)));
        }
        assert!(place.find(Point::Revision(5), None).is_err(), "older points are still pruned");
    }
}

#[test]
fn a_member_that_takes_over_long_after_the_last_upload_leaves_no_gap_or_counts_it() {
    for (max_bytes, kept_writes, gaps) in [(1 << 20, 40, 0), (4000, 40, 1), (1 << 20, 5, 1)] {
        let mut place = Place::new();
        let (mut first, mut standby) = (place.start(1, 1), Place::new().start(1, 1));
        standby.clock = Arc::clone(&place.clock);
        let buffer = standby.stand_by(max_bytes);
        first.put(kept_writes);
        first.ship(SECOND);
        standby.put(40);
        buffer.note_uploaded(41);
        assert!(buffer.bytes() < 4000, "it keeps only the overlap");
        for _ in 0..60 {
            standby.put(1);
            place.clock.monotonic.advance(10 * SECOND);
        }
        place.take_over(&mut standby, &buffer, 1);
        assert_eq!(standby.shipper.as_ref().unwrap().status().gaps, gaps);
        assert_eq!(place.find(Point::Revision(43), None).is_ok(), gaps == 0);
    }
}

#[test]
fn a_member_that_loses_its_turn_during_an_outage_keeps_what_it_has_not_uploaded() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    let buffer = cluster.stand_by(1 << 20);
    place.take_over(&mut cluster, &buffer, 1);
    cluster.work(2);
    place.disk.set_capacity(Some(0));
    cluster.work(3);
    cluster.shipper = None;
    place.disk.set_capacity(None);
    place.take_over(&mut cluster, &buffer, 1);
    assert_eq!(place.find(Point::Revision(5), None), Ok((5, 1)));
}

#[test]
fn a_base_that_waits_for_the_target_uses_no_quota() {
    let mut cluster = Place::new().start_during_outage();
    let backend = cluster.state.views().backend.clone();
    let before = backend.db().size_in_use();
    (0..3).for_each(|_| cluster.rewrite_keys());
    // Only new records make the size of the file count.
    let put = PutRequest { key: "a".into(), value: vec![0; 1 << 20].into(), ..Default::default() };
    cluster.apply(InternalRaftRequest { put: Some(put), ..Default::default() });
    cluster.state.poll_image();
    assert!(backend.occupied_bytes() <= backend.db().size() - before);
}

#[test]
fn the_growth_for_a_base_uses_no_quota_after_its_upload_either() {
    let mut cluster = Place::new().start_during_outage();
    let backend = cluster.state.views().backend.clone();
    let (size, in_use) = (backend.db().size(), backend.db().size_in_use());
    (0..3).for_each(|_| cluster.rewrite_keys());
    let grown = (backend.db().size() - size).min(in_use);
    cluster.shipper = None;
    // It fits into none of the free pages.
    let put = PutRequest { key: "a".into(), value: vec![0; 1 << 20].into(), ..Default::default() };
    cluster.apply(InternalRaftRequest { put: Some(put), ..Default::default() });
    cluster.state.poll_image();
    assert!(grown > 0 && backend.occupied_bytes() <= backend.db().size() - grown);
}

#[test]
fn a_base_that_can_neither_be_uploaded_nor_spooled_is_given_up_and_made_again() {
    let mut place = Place::new();
    let mut cluster = place.start_during_outage();
    cluster.put(1);
    cluster.ship(40 * SECOND);
    cluster.put(1);
    place.disk.set_capacity(None);
    cluster.ship(SECOND);
    let run = place.catalog().runs.pop().unwrap();
    let indexes: Vec<_> = run.bases.iter().map(|base| base.position.index).collect();
    assert_eq!(indexes, [cluster.state.applied().index]);
    assert_eq!(place.problems(), [""; 0]);
}

#[test]
fn a_replay_carries_out_compactions() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    let buffer = cluster.stand_by(1 << 30);
    place.take_over(&mut cluster, &buffer, 1);
    (0..10).for_each(|_| cluster.rewrite_keys());
    (0..200).for_each(|_| cluster.ship(SECOND));
    let restored = place.restore(Point::Newest, None).unwrap();
    assert_eq!(restored.applied(), cluster.state.applied());
    let size = |state: &State| state.views().backend.db().size();
    assert!(size(&restored) <= size(&cluster.state), "{} bytes", size(&restored));
}

#[test]
fn a_point_in_a_damaged_segment_is_read_from_another_member_but_not_from_another_cluster() {
    for (name, damaged) in [(1, 0), (1, 1), (2, 0), (2, 1)] {
        let mut place = Place::new();
        let mut members = [place.start(1, 1), place.start(1, name)];
        for _ in 0..4 {
            members.iter_mut().for_each(|member| member.put(1));
            members.iter_mut().for_each(|member| member.ship(SECOND));
        }
        let segment = *place.catalog().runs[damaged].segment_with(3).unwrap();
        place.damage(&segment);
        let mut catalog = place.catalog();
        let plan = |catalog: &Catalog, point| {
            Routes::find(&place.store, catalog).unwrap().plan(point, None)
        };
        assert_eq!(plan(&catalog, Point::Revision(4)).is_ok(), name == 1);
        let time = Point::Time(segment.end.time.minus(Duration::from_millis(1)));
        assert_eq!(plan(&catalog, time).is_ok(), name == 1);
        catalog.forget(&segment.to_string());
        assert!(name != 1 || !plan(&catalog, Point::Newest).unwrap().segments.contains(&segment));
    }
}

#[test]
fn runs_with_a_retired_key_do_not_block_those_with_the_new_one() {
    let mut place = Place::new();
    let target = Arc::new(Directory::new(Arc::new(place.disk.clone()), "/backup".into()));
    let keys = |digit: &str| Keys::parse(digit.repeat(64).as_bytes()).unwrap();
    place.store = Store::new(Arc::clone(&target) as _, keys("1"));
    let (mut first, mut second) = (place.start(1, 1), place.start(1, 1));
    first.work(2);
    second.work(3);
    place.store = Store::new(target, keys("2"));
    place.restart(&mut second, 1);
    second.work(1);
    assert_eq!(place.find(Point::Newest, None), Ok((6, 1)));
    assert!(place.find(Point::Revision(3), None).unwrap_err().contains("--backup-key-file"));
}

#[test]
fn verify_reports_what_is_lost_after_its_listing_but_not_what_is_pruned() {
    let mut place = Place::new();
    place.start(1, 1).work(40);
    let (catalog, disk) = (place.catalog(), Arc::new(SimDisk::new(0)) as Arc<dyn Disk>);
    let db = DbFile { disk: &disk, path: Path::new("/db"), is_scratch: true };
    let routes = Routes::find(&place.store, &catalog).unwrap();
    let problems = || verify(&routes, usize::MAX, None, db, &|_, _| {}).unwrap().problems.len();
    place.prune(1, 1, 2);
    assert_eq!(problems(), 0);
    let newest = catalog.runs[0].segments.last().unwrap().to_string();
    place.store.delete(&[vec![newest]], &|_| {}).unwrap();
    assert_eq!(problems(), 1);
    place.disk.remove_dir_all(Path::new("/backup")).unwrap();
    assert!(problems() > 1);
}

#[test]
fn the_newest_two_bases_of_a_run_are_compared_in_a_shared_directory() {
    let mut place = Place::new();
    let mut members = [place.start(1, 1), place.start(1, 1)];
    for _ in 0..8 {
        members.iter_mut().for_each(|member| member.work(1));
    }
    let (catalog, disk) = (place.catalog(), Arc::new(SimDisk::new(0)) as Arc<dyn Disk>);
    let db = DbFile { disk: &disk, path: Path::new("/db"), is_scratch: true };
    let routes = Routes::find(&place.store, &catalog).unwrap();
    for run in &catalog.runs {
        assert_eq!(verify(&routes, 2, Some(run.id), db, &|_, _| {}).unwrap().compared_bases, 1);
    }
}

#[test]
fn the_trial_of_all_calls_leaves_nothing_behind_and_names_the_one_that_fails() {
    let place = Place::new();
    let works = || place.store.try_all_calls(1).map(|result| result.is_ok());
    assert_eq!(works(), [true; 4]);
    assert_eq!(place.disk.list(Path::new("/backup")).unwrap(), [""; 0]);
    place.disk.set_capacity(Some(0));
    assert_eq!(works(), [false, true, true, true]);
}

#[test]
fn a_last_run_that_has_lost_its_only_base_is_a_problem() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    cluster.put(1);
    place.restart(&mut cluster, 1);
    cluster.work(1);
    let find = || find_lost_base(&Routes::find(&place.store, &place.catalog()).unwrap());
    assert!(find().is_none());
    let base = place.catalog().runs[1].bases[0];
    place.disk.remove_dir_all(&Path::new("/backup").join(base.directory())).unwrap();
    assert!(matches!(find(), Some(Error::NewerData { .. })));
}
