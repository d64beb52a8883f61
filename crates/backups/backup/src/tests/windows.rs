//! Segments that wait for their merge in windows, and buckets that keep or refuse objects.

use std::io::{self, ErrorKind};
use std::sync::atomic::AtomicBool;

use bytes::Bytes;

use super::*;
use crate::listing::LONG_LOG;

/// A bucket that replaces no object, and counts the names that it lists.
#[derive(Debug)]
struct WriteOnce {
    files: Directory,
    may_read: bool,
    loses_reply: AtomicBool,
    refuses_all: AtomicBool,
    listed: AtomicU64,
}

impl Target for WriteOnce {
    fn put(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        if self.refuses_all.load(Ordering::Relaxed) || self.files.get(name).is_ok() {
            return Err(ErrorKind::PermissionDenied.into());
        }
        self.files.put(name, bytes)?;
        match self.loses_reply.swap(false, Ordering::Relaxed) {
            true => Err(ErrorKind::ResourceBusy.into()),
            false => Ok(()),
        }
    }

    fn get(&self, name: &str) -> io::Result<Bytes> {
        if self.may_read { self.files.get(name) } else { Err(ErrorKind::PermissionDenied.into()) }
    }

    fn list(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()> {
        if self.refuses_all.load(Ordering::Relaxed) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        self.files.list(directory, start, &mut |name| {
            self.listed.fetch_add(1, Ordering::Relaxed);
            visit(name)
        })
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        self.files.delete(names)
    }
}

impl Place {
    fn with_windows(deletes: bool, may_read: bool) -> (Self, Arc<WriteOnce>) {
        let mut place = Self::new();
        let files = Directory::new(Arc::new(place.disk.clone()), "/backup".into());
        let (loses_reply, refuses_all, listed) = Default::default();
        let bucket = Arc::new(WriteOnce { files, may_read, loses_reply, refuses_all, listed });
        place.store = Store::new(Arc::clone(&bucket) as _, Keys::default());
        place.merging = Merging { max_count: 10, uses_windows: true, deletes };
        (place, bucket)
    }

    fn count(&self, directory: &str) -> usize {
        self.store.names(directory, "").unwrap().len()
    }
}

#[test]
fn a_listing_passes_only_the_open_window_and_a_prune_finds_the_others() {
    for deletes in [false, true] {
        let (mut place, bucket) = Place::with_windows(deletes, true);
        let mut cluster = place.start(1, 1);
        cluster.write_each_second(95);
        assert_eq!(place.count("recent"), if deletes { 5 } else { 95 });
        bucket.listed.store(0, Ordering::Relaxed);
        assert_eq!(place.catalog().runs[0].segments.len(), 9 + 5);
        assert!(bucket.listed.load(Ordering::Relaxed) < 25);
        for revision in 2..=97 {
            assert_eq!(place.find(Point::Revision(revision), None), Ok((revision, 1)));
        }
        cluster.work(30);
        place.prune(1, 1, 0);
        assert!(place.count("recent") < 12 && place.find(Point::Revision(50), None).is_err());
        assert_eq!(place.find(Point::Newest, None), Ok((127, 1)));
    }
}

#[test]
fn a_segment_whose_deletion_was_refused_goes_with_the_next_prune() {
    let (mut place, _) = Place::with_windows(false, true);
    let mut cluster = place.start(1, 1);
    cluster.write_each_second(25);
    cluster.work(30);
    let refused = place.store.names("recent", "").unwrap().remove(0);
    let mut groups = place.expired(1, 1, 0).unwrap();
    let at = groups.iter().position(|group| group.contains(&refused)).unwrap();
    groups[at].retain(|name| *name != refused);
    place.store.delete(&groups[..=at], &|_| {}).unwrap();
    place.prune(1, 1, 0);
    assert!(!place.store.names("recent", "").unwrap().contains(&refused));
}

#[test]
fn a_window_that_is_merged_during_a_listing_is_not_missed() {
    let (mut place, _) = Place::with_windows(true, true);
    place.start(1, 1).write_each_second(25);
    let found = listing::list_window(
        &place.store,
        place.catalog().runs[0].id,
        10,
        listing::Windows::AndLater,
    )
    .unwrap();
    assert_eq!(Vec::from_iter(found.iter().map(|it| (it.first_sequence, it.sequence))), [(10, 19)]);
}

#[test]
fn the_loss_of_a_window_or_of_the_segment_that_leads_to_it_is_noticed() {
    for lost in 1..4 {
        let (mut place, _) = Place::with_windows(true, true);
        let mut cluster = place.start(1, 1);
        cluster.write_each_second(22);
        place.lose(&place.catalog().runs[0].segments[lost]);
        (0..6).for_each(|_| cluster.ship(SECOND));
        assert_eq!(place.find(Point::Newest, None), Ok((24, 1)), "{lost}");
        assert_eq!(place.catalog().runs.len(), 2);
    }
}

#[test]
fn a_lost_reply_does_not_stop_the_uploads_to_a_bucket_that_replaces_nothing() {
    for (may_read, runs) in [(true, 1), (false, 2)] {
        let (mut place, bucket) = Place::with_windows(false, may_read);
        let mut cluster = place.start(1, 1);
        bucket.loses_reply.store(true, Ordering::Relaxed);
        cluster.write_each_second(40);
        let status = cluster.shipper.as_ref().unwrap().status();
        assert_eq!((status.logged_index, place.catalog().runs.len()), (Some(41), runs));
    }
}

#[test]
fn a_very_long_log_is_skipped_up_to_its_end_unless_it_is_wanted() {
    /// A run of the second format without merges.
    #[derive(Debug)]
    struct Long(RunId, AtomicU64);
    const COUNT: u64 = 20 * LONG_LOG + 123;

    impl Target for Long {
        fn put(&self, _: &str, _: Bytes) -> io::Result<()> {
            Ok(())
        }

        fn get(&self, _: &str) -> io::Result<Bytes> {
            Err(ErrorKind::NotFound.into())
        }

        fn list(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()> {
            let first = start.rsplit('/').next().and_then(|it| it.parse().ok()).unwrap_or(0);
            let end = if directory.starts_with("v1") { COUNT } else { 0 };
            let _ = (first..end).try_for_each(|at| {
                self.1.fetch_add(1, Ordering::Relaxed);
                visit(format!("v1/{}/log/{at:010}-{1}-{1}-1-{at}", self.0, at + 1))
            });
            Ok(())
        }

        fn delete(&self, _: &[String]) -> io::Result<()> {
            Ok(())
        }
    }

    let run = RunId { start: UnixMillis(0), cluster_id: 1, random: 1 };
    let target = Arc::new(Long(run, AtomicU64::new(0)));
    let store = Store::new(Arc::clone(&target) as _, Keys::default());
    let catalog = Catalog::read_logs_of(&store, |_| false).unwrap();
    assert_eq!(catalog.runs[0].end().map(|end| end.index), Some(COUNT));
    assert!(target.1.load(Ordering::Relaxed) < 2 * LONG_LOG);
}

#[test]
fn the_loss_of_the_last_merged_segment_of_a_finished_run_does_not_pass_for_its_end() {
    for (deletes, seconds) in [(true, 15), (true, 25), (false, 25)] {
        let (mut place, _) = Place::with_windows(deletes, true);
        let mut cluster = place.start(1, 1);
        place.upload_base(&mut cluster, None);
        cluster.write_each_second(seconds);
        let segments = &place.catalog().runs[0].segments;
        place.lose(segments.iter().rfind(|it| it.window.is_none()).unwrap());
        assert_eq!(place.find(Point::Newest, None).ok(), (!deletes).then_some((27, 1)));
        assert_eq!(place.problems().is_empty(), !deletes);
    }
}

#[test]
fn a_gap_and_an_emptied_bucket_are_noticed_after_a_time_without_access() {
    for is_emptied in [false, true] {
        let (mut place, bucket) = Place::with_windows(true, true);
        let mut cluster = place.start(1, 1);
        cluster.write_each_second(2);
        bucket.refuses_all.store(true, Ordering::Relaxed);
        cluster.put(200);
        cluster.write_each_second(35);
        if is_emptied {
            place.disk.remove_dir_all(Path::new("/backup")).unwrap();
        }
        bucket.refuses_all.store(false, Ordering::Relaxed);
        cluster.write_each_second(3);
        assert!(cluster.shipper.as_ref().unwrap().status().gaps > 0);
        assert_eq!(place.catalog().is_emptied(HistoryId { cluster_id: 1, number: 0 }), is_emptied);
    }
}
