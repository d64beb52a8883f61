//! The order of runs, whatever their clocks say, and bases with a name.

use super::*;
use crate::manifest::Manifest;

impl Cluster {
    /// Applies entries that change no revision, and uploads them.
    pub(super) fn log_in(&mut self, count: usize) {
        let authenticate = Some(Box::default());
        (0..count).for_each(|_| {
            self.apply(InternalRaftRequest {
                authenticate: authenticate.clone(),
                ..Default::default()
            })
        });
        self.ship(Duration::from_secs(1));
    }
}

impl Place {
    /// Makes a run look like one whose member could not list the target.
    fn remove_origin(&self, run: &Run) {
        self.lose(&run.id.origin_object(run.origin.unwrap()));
        for base in &run.bases {
            let manifest = Manifest { origin: None, ..Manifest::read(&self.store, base).unwrap() };
            self.store.put(&self.store.seal(base.to_string(), &manifest.encode())).unwrap();
        }
    }

    /// Uploads only a base, as `backup now` does.
    pub(super) fn upload_base(&mut self, cluster: &mut Cluster, label: Option<&str>) -> Shipper {
        let options = ShipperOptions { label: label.map(str::to_owned), ..self.options(1) };
        let buffer = Buffer::new(Arc::clone(&self.clock) as _, 0);
        let mut shipper = Shipper::new(self.store.clone(), buffer, options, self.random.split());
        while shipper.status().bases == 0 {
            shipper.step(&mut cluster.state).unwrap();
        }
        shipper
    }
}

#[test]
fn a_requested_base_that_has_lost_a_part_or_its_name_is_no_success() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    let shipper = place.upload_base(&mut cluster, Some("named"));
    shipper.check_base().unwrap();
    let run = place.catalog().runs.into_iter().find(|run| run.label.is_some()).unwrap();
    for object in [run.id.label_object("named"), run.bases[0].part(0)] {
        place.lose(&object);
        assert_eq!(shipper.check_base().unwrap_err().bad_object(), Some(&*object));
    }
}

#[test]
fn a_run_whose_clock_is_far_behind_is_the_newest_and_keeps_its_retention() {
    let mut place = Place::new();
    place.clock.hours_ahead.store(30 * 24, Ordering::Relaxed);
    let mut cluster = place.start(1, 1);
    cluster.work(30);
    place.clock.hours_ahead.store(0, Ordering::Relaxed);
    cluster.put(1);
    place.restart(&mut cluster, 1);
    cluster.work(50);
    place.prune(1, 24, 0);
    assert_eq!(place.find(Point::Newest, None), Ok((83, 1)));
    for revision in 60..=83 {
        assert_eq!(place.find(Point::Revision(revision), None), Ok((revision, 1)));
    }
    assert!(place.find(Point::Revision(40), None).is_err(), "older points are still pruned");
}

#[test]
fn a_wipe_is_noticed_although_the_clock_is_behind() {
    let mut place = Place::new();
    place.clock.hours_ahead.store(30 * 24, Ordering::Relaxed);
    place.start(1, 1).work(3);
    place.clock.hours_ahead.store(0, Ordering::Relaxed);
    place.start(1, 2);
    assert!(place.find(Point::Newest, None).unwrap_err().contains("choose one with --run"));
}

#[test]
fn newer_entries_without_a_revision_in_a_run_without_a_base_stop_a_restore() {
    for has_segment in [false, true] {
        let mut place = Place::new();
        let mut cluster = place.start(1, 1);
        cluster.stand_by(4000);
        cluster.apply(InternalRaftRequest {
            authenticate: Some(Box::default()),
            ..Default::default()
        });
        place.restart(&mut cluster, 1);
        cluster.log_in(has_segment.into());
        let runs = place.catalog().runs;
        place.store.delete(&[vec![runs[1].bases[0].to_string()]], &|_| {}).unwrap();
        let error = place.find(Point::Newest, None).unwrap_err();
        assert!(error.ends_with(&format!("use --run {}", runs[0].id)), "{error}");
        assert_eq!(place.find(Point::Newest, Some(0)), Ok((2, 1)));
    }
}

#[test]
fn only_a_base_with_a_name_outlasts_the_retention_and_holds_no_other_object() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    for label in [None, Some("before"), Some("twice"), Some("twice")] {
        cluster.put(1);
        place.upload_base(&mut cluster, label);
        cluster.work(1);
        assert_eq!(
            place.find(Point::Newest, None).unwrap().0,
            cluster.state.views().reader.current_revision()
        );
    }
    cluster.work(40);
    place.prune(1, 1, 0);
    let catalog = place.catalog();
    assert_eq!(
        (catalog.runs.len(), catalog.find_label(&place.store, "before", None).unwrap()),
        (4, catalog.runs[1].id)
    );
    assert_eq!(place.find(Point::Newest, Some(1)), Ok((5, 1)));
    assert!(place.find(Point::Revision(6), None).is_err());
    assert!(matches!(
        catalog.find_label(&place.store, "twice", None),
        Err(Error::AmbiguousLabel { .. })
    ));
    assert!(catalog.find_label(&place.store, "twice", Some(catalog.runs[3].id)).is_ok());
}

#[test]
fn a_member_that_has_just_started_begins_no_new_history() {
    struct Restarted<'a>(&'a mut State);
    impl Member for Restarted<'_> {
        fn applied(&self) -> u64 {
            0
        }

        fn is_up_to_date(&mut self) -> bool {
            true
        }

        fn add_entry(&mut self) {}

        fn poll_image(&mut self) -> Option<pintle_state::Image> {
            self.0.poll_image()
        }
    }
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    let buffer = cluster.stand_by(4000);
    place.shipper(buffer, 1).step(&mut Restarted(&mut cluster.state)).unwrap();
    let histories = place.catalog().runs.into_iter().map(|run| run.origin.unwrap().history);
    assert_eq!(Vec::from_iter(histories), [0, 0]);
}

#[test]
fn a_run_without_an_origin_hides_no_wipe() {
    for without_origin in 0..3 {
        let mut place = Place::new();
        place.start(1, 1).work(2);
        let mut wiped = place.start(1, 2);
        wiped.work(10);
        place.restart(&mut wiped, 1);
        let runs = place.catalog().runs;
        place.remove_origin(&runs[without_origin]);
        assert!(place.is_disputed(), "{without_origin}");
    }
}

#[test]
fn a_run_with_a_wrong_clock_keeps_its_place_after_the_loss_of_its_origin() {
    let mut place = Place::new();
    place.clock.hours_ahead.store(30 * 24, Ordering::Relaxed);
    let mut cluster = place.start(1, 1);
    cluster.work(2);
    place.clock.hours_ahead.store(0, Ordering::Relaxed);
    cluster.put(1);
    place.restart(&mut cluster, 1);
    cluster.work(2);
    for Run { id, origin, .. } in place.catalog().runs {
        place.lose(&id.origin_object(origin.unwrap()));
        assert_eq!(place.find(Point::Newest, None), Ok((7, 1)));
    }
}

#[test]
fn the_newest_state_is_found_over_a_run_that_links_two_others() {
    let mut place = Place::new();
    let (mut first, mut second) = (place.start(1, 1), place.start(1, 1));
    second.work(4);
    second.put(1);
    place.restart(&mut second, 1);
    second.work(1);
    // The run that ends last by the clock has the least data, and no request of the third one.
    first.work(2);
    place.remove_origin(&place.catalog().runs[0]);
    assert_eq!(place.find(Point::Newest, None), Ok((8, 1)));
}

#[test]
fn a_run_that_begins_after_the_loss_of_an_origin_has_the_right_history() {
    let mut place = Place::new();
    let lose_newest_origin = |place: &Place| {
        let Run { id, origin, .. } = place.catalog().runs.pop().unwrap();
        place.lose(&id.origin_object(origin.unwrap()));
    };
    place.start(1, 1).work(2);
    lose_newest_origin(&place);
    let mut wiped = place.start(1, 2);
    place.identity.history = Some(1);
    wiped.work(5);
    lose_newest_origin(&place);
    place.restart(&mut wiped, 1);
    let histories = place.catalog().runs.into_iter().map(|run| run.origin.unwrap().history);
    assert_eq!(Vec::from_iter(histories), [0, 1, 1]);
}

#[test]
fn an_origin_has_what_others_have_uploaded_while_the_member_was_cut_off() {
    struct CutOff;
    impl Member for CutOff {
        fn applied(&self) -> u64 {
            0
        }

        fn is_up_to_date(&mut self) -> bool {
            false
        }

        fn add_entry(&mut self) {}

        fn poll_image(&mut self) -> Option<pintle_state::Image> {
            None
        }
    }
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    let mut shipper = place.shipper(Buffer::new(Arc::clone(&place.clock) as _, 0), 1);
    shipper.step(&mut CutOff).unwrap();
    cluster.work(3);
    shipper.step(&mut cluster.state).unwrap();
    assert_eq!(place.catalog().runs[1].origin, Some(Origin { history: 0, index: 4 }));
}
