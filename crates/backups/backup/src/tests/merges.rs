//! Merged segments, and objects that vanish under a running member.

use super::*;

impl Cluster {
    /// Makes one put in each of these seconds.
    pub(super) fn write_each_second(&mut self, seconds: usize) {
        for _ in 0..seconds {
            self.put(1);
            self.ship(SECOND);
        }
    }
}

#[test]
fn merged_segments_have_each_revision_and_time() {
    let mut place = Place::new();
    place.start(1, 1).write_each_second(95);
    let run = place.catalog().runs.remove(0);
    assert_eq!((run.segments.len(), run.replaced.len()), (9 + 5, 0));
    for second in 1..=95 {
        let expected = Ok((second as i64 + 2, 1));
        assert_eq!(place.find(Point::Revision(second as i64 + 2), None), expected);
        assert_eq!(place.find(Point::Time(UnixMillis(second * 1000)), None), expected);
    }
    assert_eq!(place.problems(), [""; 0]);
}

#[test]
fn a_restore_reads_segments_that_were_merged_after_its_listing() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    cluster.write_each_second(17);
    let catalog = place.catalog();
    let plan = Routes::find(&place.store, &catalog).unwrap().plan(Point::Newest, None).unwrap();
    cluster.write_each_second(10);
    assert!(place.store.read(&plan.segments.last().unwrap().to_string()).is_err());
    let disk = Arc::new(SimDisk::new(0)) as Arc<dyn Disk>;
    let db = DbFile { disk: &disk, path: Path::new("/db"), is_scratch: true };
    let replay = Replay::begin(&place.store, &plan, db, &|_, _| {}).unwrap();
    assert_eq!(replay.finish(|_, _| Ok(())).unwrap().applied().index, 18);
}

#[test]
fn segments_that_a_killed_merge_has_left_are_pruned() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    cluster.write_each_second(10);
    let names = place.catalog().runs.remove(0).segments.into_iter().map(|it| it.to_string());
    let seal = |name: String| place.store.seal(name.clone(), &place.store.read(&name).unwrap());
    let copies: Vec<_> = names.map(seal).collect();
    cluster.write_each_second(1);
    copies.iter().for_each(|copy| place.store.put(copy).unwrap());
    assert_eq!(place.catalog().runs[0].replaced.len(), 10);
    place.prune(1, 1, 0);
    assert_eq!(place.catalog().runs[0].replaced.len(), 0);
    cluster.write_each_second(10);
    assert_eq!((place.catalog().runs.len(), place.find(Point::Revision(5), None)), (1, Ok((5, 1))));
}

#[test]
fn each_lost_object_of_the_newest_point_is_noticed_within_seconds_also_by_an_idle_member() {
    for (lost, idle_seconds) in (0..6).flat_map(|lost| [(lost, 0), (lost, 100)]) {
        let mut place = Place::new();
        let mut cluster = place.start(1, 1);
        cluster.write_each_second(23);
        (0..idle_seconds).for_each(|_| cluster.ship(SECOND));
        let run = place.catalog().runs.remove(0);
        let log = [0, 1, 2, 4].map(|at| run.segments[at].to_string());
        let names = [&log[..], &[run.bases[0].to_string(), run.bases[0].part(1)]].concat();
        place.store.delete(&[vec![names[lost].clone()]], &|_| {}).unwrap();
        // The next base cannot be uploaded yet.
        place.disk.set_capacity(Some(0));
        (0..5).for_each(|_| cluster.ship(SECOND));
        let status = cluster.shipper.as_ref().unwrap().status();
        assert_eq!((status.shipped, status.logged_index, status.gaps), (None, None, 1), "{lost}");
        place.disk.set_capacity(None);
        cluster.ship(SECOND);
        assert_eq!(place.find(Point::Newest, None), Ok((25, 1)), "{lost}");
    }
}

#[test]
fn a_slow_search_takes_neither_a_merge_nor_a_prune_for_a_loss() {
    for hours in [0, 20] {
        let mut place = Place::new();
        let mut cluster = place.start(1, 1);
        cluster.write_each_second(7);
        place.clock.monotonic.advance(5 * SECOND);
        let search = cluster.shipper.as_mut().unwrap().begin_search().unwrap();
        cluster.write_each_second(20);
        cluster.work(hours);
        place.prune(1, 1, 0);
        let shipper = cluster.shipper.as_mut().unwrap();
        shipper.end_search(search.run());
        assert_eq!(shipper.status().gaps, 0);
    }
}
