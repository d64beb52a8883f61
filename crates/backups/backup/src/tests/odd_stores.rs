//! Stores that have all objects, but do not list them all.

use std::io;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::*;

/// Returns whether a listing from `start` on lacks an object.
type Hides = fn(name: &str, start: &str) -> bool;

#[derive(Debug)]
struct OddStore(Directory, Hides);

impl Target for OddStore {
    fn put(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        self.0.put(name, bytes)
    }

    fn get(&self, name: &str) -> io::Result<Bytes> {
        self.0.get(name)
    }

    fn list(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()> {
        self.0.list(directory, start, &mut |name| match self.1(&name, start) {
            true => ControlFlow::Continue(()),
            false => visit(name),
        })
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        self.0.delete(names)
    }
}

fn place_that(hides: Hides) -> Place {
    let mut place = Place::new();
    let files = Directory::new(Arc::new(place.disk.clone()), "/backup".into());
    place.store = Store::new(Arc::new(OddStore(files, hides)), Keys::default());
    place.merging.uses_windows = true;
    place
}

#[test]
fn a_store_that_skips_the_directory_at_the_start_restores_the_last_write() {
    for max_count in [1, 10] {
        let mut place = place_that(|name, start| name.starts_with(&format!("{start}/")));
        place.merging.max_count = max_count;
        let mut cluster = place.start(1, 1);
        for revision in 3..80 {
            cluster.write_each_second(1);
            assert_eq!(place.find(Point::Newest, None), Ok((revision, 1)));
            assert!(matches!(place.status(&cluster), TargetStatus::Owner(_)));
        }
    }
}

#[test]
fn uploads_that_are_not_listed_after_a_minute_are_reported_and_end_no_run() {
    let stores: [Hides; 4] = [
        |_, start| !start.is_empty(),
        |name, _| name.starts_with("recent/"),
        |name, _| name.contains("/log/0000000009_"),
        |name, _| name.contains("/0000000022-"),
    ];
    for (number, hides) in stores.into_iter().enumerate() {
        let mut place = place_that(hides);
        let mut cluster = place.start(1, 1);
        cluster.write_each_second(25);
        assert!(matches!(place.status(&cluster), TargetStatus::Owner(_)), "{number}");
        for _ in 0..3 {
            cluster.ship(61 * SECOND);
            assert!(matches!(place.status(&cluster), TargetStatus::PartlyListed(_)), "{number}");
        }
        assert_eq!(cluster.shipper.as_ref().unwrap().status().gaps, 0, "{number}");
    }
}

#[test]
fn the_trial_of_all_calls_lists_from_a_start_too() {
    let results = place_that(|_, start| !start.is_empty()).store.try_all_calls(1);
    assert_eq!(results.map(|result| result.is_ok()), [true, false, true, true]);
}

#[test]
fn a_segment_that_is_lost_long_after_its_upload_ends_the_run() {
    for lost in 0..4 {
        let mut place = place_that(|_, _| false);
        let mut cluster = place.start(1, 1);
        cluster.write_each_second(22);
        (0..3).for_each(|_| cluster.ship(61 * SECOND));
        place.lose(&place.catalog().runs[0].segments[lost]);
        cluster.ship(5 * SECOND);
        assert_eq!(cluster.shipper.as_ref().unwrap().status().gaps, 1, "{lost}");
    }
}
