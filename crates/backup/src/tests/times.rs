//! Restores to a time, beside members that are behind or have wrong clocks.

use super::*;

/// A member whose image arrives only after it has applied more entries.
struct Late(u64, Option<Image>);

impl Member for Late {
    fn applied(&self) -> u64 {
        self.0
    }

    fn is_up_to_date(&mut self) -> bool {
        true
    }

    fn poll_image(&mut self) -> Option<Image> {
        self.1.take()
    }
}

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
    assert_eq!(place.find(Point::Time(end.time), None), Ok((3, 1)));
    assert_eq!(end.time.0 + 1, overtaken_at.0);
    let error = place.find(Point::Time(overtaken_at), None).unwrap_err();
    assert!(error.ends_with(&format!("the nearest point is {end}")), "{error}");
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
        let image = cluster.state.poll_image();
        cluster.put(100);
        let written_at = place.now();
        place.clock.monotonic.advance(7 * HOUR);
        let mut member = Late(cluster.state.applied().index, image);
        while cluster.shipper.as_mut().unwrap().step(&mut member).unwrap().is_zero() {}
        let run = place.catalog().runs.pop().unwrap();
        assert_eq!(run.bases.len(), if is_first { 1 } else { 2 });
        assert!(run.bases.iter().all(|base| base.position.time <= written_at));
    }
}
