//! Restores to a time, beside members that are behind or have wrong clocks.

use super::*;

impl Place {
    fn now(&self) -> UnixMillis {
        UnixMillis::new(self.clock.unix())
    }

    fn ranges(&self) -> Vec<Range> {
        Routes::find(&self.store, &self.catalog()).unwrap().ranges().unwrap()
    }
}

#[test]
fn a_time_has_the_entries_of_any_member_although_another_one_was_behind() {
    for is_first_behind in [false, true] {
        let mut place = Place::new();
        let (mut current, mut behind) = (place.start(1, 1), place.start(1, 1));
        if is_first_behind {
            std::mem::swap(&mut current, &mut behind);
        }
        current.put(5);
        current.ship(Duration::from_secs(10));
        behind.put(6);
        behind.ship(Duration::from_secs(1));
        assert_eq!(place.find(Point::Time(UnixMillis(5000)), None), Ok((7, 1)));
    }
}

#[test]
fn a_lost_segment_of_the_member_that_was_ahead_is_reported() {
    let mut place = Place::new();
    let (mut current, mut behind) = (place.start(1, 1), place.start(1, 1));
    current.write_each_second(3);
    let time = place.now().minus(SECOND / 2);
    current.write_each_second(3);
    behind.put(6);
    behind.ship(SECOND);
    let before = place.catalog();
    let lost_witness = |catalog| {
        let routes = Routes::find(&place.store, catalog).unwrap();
        routes.find_lost_witness(&routes.plan(Point::Time(time), None).unwrap())
    };
    assert_eq!(lost_witness(&before), None);
    place.lose(before.runs[0].segment_with(4).unwrap());
    assert_eq!(lost_witness(&place.catalog()), Some(before.runs[0].id));
}

#[test]
fn a_time_has_the_last_entries_of_the_member_before_one_that_was_behind() {
    let mut place = Place::new();
    let mut first = place.start(1, 1);
    first.put(5);
    place.clock.monotonic.advance(SECOND);
    let mut behind = place.start(1, 1);
    first.ship(Duration::ZERO);
    place.clock.monotonic.advance(10 * SECOND);
    behind.put(6);
    behind.ship(SECOND);
    assert_eq!(place.find(Point::Time(UnixMillis(8000)), None), Ok((7, 1)));
}

#[test]
fn a_member_that_was_ahead_counts_also_if_the_logs_have_no_request_in_common() {
    let mut place = Place::new();
    let (mut current, mut behind) = (place.start(1, 1), place.start(1, 1));
    let elect = |member: &mut Cluster| {
        let entry = Entry { index: Some(2), term: Some(2), r#type: Some(0), data: None };
        member.state.apply_stored(&entry).unwrap();
        (member.tap)(entry, &member.state);
        member.ship(10 * SECOND);
    };
    elect(&mut current);
    elect(&mut behind);
    assert_eq!(place.restore(Point::Time(UnixMillis(5000)), None).unwrap().applied().index, 2);
}

#[test]
fn a_time_is_listed_only_if_the_entries_of_all_members_can_be_restored() {
    let mut place = Place::new();
    let (mut current, mut behind) = (place.start(1, 1), place.start(1, 1));
    current.work(2);
    let overtaken_at = place.now();
    current.work(1);
    behind.work(1);
    let run = place.catalog().runs.remove(0);
    place.lose(&run.bases[0]);
    place.lose(&run.segments[1]);
    let [Range { end, .. }] = place.ranges()[..] else { panic!("there is one base") };
    // It has applied nothing for hours, so its times need its run.
    assert_eq!(place.find(Point::Time(end.time), Some(1)), Ok((3, 1)));
    assert_eq!(end.time.0 + 1, overtaken_at.0);
    let error = place.find(Point::Time(overtaken_at), Some(1)).unwrap_err();
    assert!(error.ends_with(&format!("the nearest point is {end}")), "{error}");
}

#[test]
fn a_time_that_only_a_run_with_a_pause_has_names_that_run_and_not_a_member_that_was_behind() {
    let mut place = Place::new();
    let (mut current, mut behind) = (place.start(1, 1), place.start(1, 1));
    let mut paused = Place::new().start(1, 1);
    paused.put(20);
    paused.clock = place.clock.clone();
    place.restart(&mut paused, 1);
    current.write_each_second(4);
    let point = Point::Time(place.now());
    behind.write_each_second(1);
    let run = place.catalog().runs.remove(0);
    place.lose(&run.bases[0]);
    place.lose(run.segment_with(4).unwrap());
    let error = place.find(point, None).unwrap_err();
    assert!(error.contains("was behind"), "{error}");

    place.clock.hours_ahead.store(720, Ordering::Relaxed);
    paused.write_each_second(1);
    let error = place.find(point, None).unwrap_err();
    assert!(error.contains(&format!("{} has a pause", place.catalog().runs[2].id)), "{error}");
    assert!(place.find(point, Some(2)).is_ok());
}

#[test]
fn a_member_whose_clock_is_far_behind_for_a_while_changes_no_earlier_time() {
    let mut place = Place::new();
    place.clock.hours_ahead.store(10, Ordering::Relaxed);
    let mut right = place.start(1, 1);
    right.work(20);
    let point = Point::Time(place.now().minus(5 * HOUR));
    let before = place.find(point, None).unwrap();

    let mut wrong = Place::new().start(1, 1);
    wrong.put(20);
    wrong.clock =
        Arc::new(TestClock { monotonic: place.clock.monotonic.clone(), ..Default::default() });
    place.restart(&mut wrong, 1);
    wrong.work(1);
    right.work(2);
    assert_eq!(place.find(point, None), Ok(before));

    // Both claim the time at which it has run.
    let catalog = place.catalog();
    let routes = Routes::find(&place.store, &catalog).unwrap();
    let plan = routes.plan(Point::Time(catalog.runs[1].bases[0].position.time), None).unwrap();
    let other = routes.find_other_state_at_time(&plan);
    assert_eq!(other.map(|(run, _)| run), Some(catalog.runs[0].id));
}

#[test]
fn a_base_has_no_later_time_than_the_writes_after_its_image() {
    for is_first in [true, false] {
        let mut place = Place::new();
        let mut cluster = place.start(1, 1);
        let buffer = cluster.stand_by(1 << 20);
        cluster.shipper = Some(place.shipper(buffer, 1));
        if !is_first {
            cluster.work(1);
        }
        cluster.put(1);
        let mut waiting = FixedMember(cluster.state.applied().index, None);
        cluster.shipper.as_mut().unwrap().step(&mut waiting).unwrap();
        let image = cluster.state.poll_image();
        cluster.put(100);
        let written_at = place.now();
        place.clock.monotonic.advance(7 * HOUR);
        let mut member = FixedMember(cluster.state.applied().index, image);
        while cluster.shipper.as_mut().unwrap().step(&mut member).unwrap().is_zero() {}
        let run = place.catalog().runs.pop().unwrap();
        assert_eq!(run.bases.len(), if is_first { 1 } else { 2 });
        assert!(run.bases.iter().all(|base| base.position.time <= written_at));
    }
}

#[test]
fn a_run_whose_clock_was_ahead_does_not_stand_for_that_time_when_it_has_come() {
    let mut place = Place::new();
    place.clock.hours_ahead.store(5, Ordering::Relaxed);
    let mut cluster = place.start(1, 1);
    cluster.work(2);
    place.clock.hours_ahead.store(0, Ordering::Relaxed);
    place.restart(&mut cluster, 1);
    cluster.work(5);
    let point = Point::Time(UnixMillis::new(5 * HOUR + HOUR / 2));
    assert_eq!(place.find(point, None), Ok((8, 1)));

    let catalog = place.catalog();
    let routes = Routes::find(&place.store, &catalog).unwrap();
    let other_revision = |point| {
        let other = routes.find_other_state_at_time(&routes.plan(point, None).unwrap());
        other.map(|(_, position)| position.revision)
    };
    assert_eq!(other_revision(point), Some(3));
    assert_eq!(other_revision(Point::Time(UnixMillis::new(3 * HOUR))), None);

    let plan = routes.plan(point, None).unwrap();
    let needed = catalog.runs[0].segments.last().unwrap();
    place.lose(needed);
    assert_eq!(routes.plan(point, None).unwrap_err().bad_object(), Some(&*needed.to_string()));
    place.lose(catalog.runs[1].segments.last().unwrap());
    assert!(routes.find_other_state_at_time(&plan).is_some(), "the names of its segments suffice");
}

#[test]
fn a_time_that_the_runs_before_and_after_a_wipe_both_claim_needs_a_choice() {
    let mut place = Place::new();
    place.clock.hours_ahead.store(5, Ordering::Relaxed);
    let mut cluster = place.start(1, 1);
    cluster.put(20);
    place.restart(&mut cluster, 1);
    cluster.work(2);
    place.clock.hours_ahead.store(0, Ordering::Relaxed);
    place.start(1, 2).work(5);
    let error = place.find(Point::Time(UnixMillis::new(5 * HOUR + HOUR / 2)), None).unwrap_err();
    assert!(error.contains("choose one with --run"), "{error}");
}

#[test]
fn a_time_needs_no_key_of_a_later_run() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    let buffer = cluster.stand_by(4000);
    place.take_over(&mut cluster, &buffer, 1);
    cluster.work(3);
    let target = Arc::new(Directory::new(Arc::new(place.disk.clone()), "/backup".into()));
    let with_key = Store::new(target, Keys::parse(&[b'1'; 64]).unwrap());
    let without_key = std::mem::replace(&mut place.store, with_key);
    cluster.shipper = None;
    place.take_over(&mut cluster, &buffer, 1);
    cluster.work(1);
    place.store = without_key;
    assert_eq!(place.find(Point::Time(UnixMillis::new(HOUR)), None), Ok((3, 1)));
}

#[test]
fn a_run_does_not_begin_with_an_image_that_the_previous_one_has_asked_for() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    let outdated = cluster.state.poll_image();
    cluster.work(2);
    let mut shipper = place.shipper(cluster.stand_by(4000), 1);
    shipper.step(&mut FixedMember(cluster.state.applied().index, outdated)).unwrap();
    while shipper.step(&mut cluster.state).unwrap().is_zero() {}
    assert_eq!((place.catalog().runs.len(), place.is_disputed()), (2, false));
}

#[test]
fn a_run_whose_clock_has_jumped_ahead_does_not_fill_a_later_gap() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    for hours_ahead in [720, 0] {
        place.clock.hours_ahead.store(hours_ahead, Ordering::Relaxed);
        cluster.write_each_second(5);
    }
    assert_eq!(place.find(Point::Time(place.now().minus(SECOND)), None), Ok((12, 1)));
    let error = place.find(Point::Time(UnixMillis::new(HOUR)), None).unwrap_err();
    assert!(error.contains("has jumped"), "{error}");
}

#[test]
fn a_member_that_boots_with_its_clock_behind_does_not_stand_for_earlier_times() {
    let mut place = Place::new();
    place.clock.hours_ahead.store(720, Ordering::Relaxed);
    let mut cluster = place.start(1, 1);
    cluster.work(1);
    let earlier = place.now();
    cluster.work(1);
    place.clock.hours_ahead.store(0, Ordering::Relaxed);
    place.restart(&mut cluster, 1);
    place.clock.hours_ahead.store(720, Ordering::Relaxed);
    cluster.work(1);
    assert_eq!(place.find(Point::Time(earlier.minus(SECOND)), None), Ok((3, 1)));
    assert!(place.find(Point::Time(earlier.minus(9 * HOUR)), None).is_err());
}

#[test]
fn the_times_of_entries_that_have_waited_for_hours_need_no_run() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    for _ in 0..5 {
        place.clock.monotonic.advance(HOUR);
        cluster.put(1);
    }
    cluster.ship(SECOND);
    assert_eq!(place.find(Point::Time(UnixMillis::new(3 * HOUR)), None), Ok((4, 1)));
}
