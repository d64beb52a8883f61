//! Targets that several clusters use. `sim` mixes these cases at random.

use super::*;
use crate::facts::Fact;

impl Place {
    fn with_uploader<T>(&self, cluster: &Cluster, call: impl FnOnce(Uploader<'_>) -> T) -> T {
        let ShipperStatus { run, listable_index, .. } = cluster.shipper.as_ref().unwrap().status();
        let identity = Identity { cluster_id: run.unwrap().cluster_id, ..self.identity.clone() };
        call(Uploader {
            store: &self.store,
            catalog: &self.catalog(),
            identity: &identity,
            run,
            listable_index,
        })
    }

    pub(super) fn status(&self, cluster: &Cluster) -> TargetStatus {
        let mut member = FixedMember(cluster.state.applied().index, None);
        self.with_uploader(cluster, |uploader| uploader.check(&mut member).unwrap())
    }

    fn claim(&self, cluster: &Cluster) -> Option<u64> {
        self.with_uploader(cluster, |uploader| {
            uploader.claim(cluster.state.applied().index).unwrap()
        })
    }

    /// Starts a cluster that was restored from the first history of another one.
    fn start_restored(&mut self, cluster_id: u64, source: u64) -> Cluster {
        let source = self.catalog().end_of(HistoryId { cluster_id: source, number: 0 });
        self.identity.source = Some(source);
        let cluster = self.start(cluster_id, cluster_id);
        self.identity.source = None;
        cluster
    }

    /// Makes all runs look like those of the second format.
    fn remove_members(&self) {
        let runs = self.catalog().runs;
        runs.iter().for_each(|run| self.lose(&run.id.member_object("")));
    }
}

#[test]
fn a_wiped_cluster_disputes_the_target_also_once_it_has_more_data() {
    let mut place = Place::new();
    place.identity.member_name = "m1".to_owned();
    place.start(1, 1).work(20);
    let before = Point::Time(UnixMillis::new(10 * HOUR));
    let mut wiped = place.start(1, 2);
    wiped.work(40);
    let after = Point::Time(UnixMillis::new(30 * HOUR));
    for point in [Point::Newest, Point::Revision(5), Point::Revision(30), after] {
        assert!(place.find(point, None).unwrap_err().contains("choose one with --run"), "{point}");
    }
    assert!(
        place
            .find(Point::Newest, None)
            .unwrap_err()
            .contains(" of m1, from revision 2 at 1970-01-01T20")
    );
    assert_eq!(place.find(before, None), Ok((12, 1)));
    assert!(matches!(place.expired(1, 1, 0), Err(Error::Disputed(_))));
    assert_eq!(place.claim(&wiped), None);
    assert_eq!(place.find(Point::Newest, None), Ok((42, 2)));
    assert_eq!(place.find(Point::Newest, Some(0)), Ok((22, 1)));
    assert!(
        place.find(before, None).is_err() && matches!(place.expired(1, 1, 0), Err(Error::NotOwner))
    );
}

#[test]
fn a_restored_cluster_owns_the_target_until_its_source_uploads_again() {
    for writes in [0, 1] {
        let mut place = Place::new();
        let mut source = place.start(1, 1);
        source.work(3);
        let mut restored = place.start_restored(2, 1);
        restored.work(1);
        assert_eq!(place.find(Point::Newest, None), Ok((3, 2)));
        assert_eq!(place.find(Point::Time(UnixMillis::new(2 * HOUR)), None), Ok((4, 1)));
        source.put(writes);
        source.ship(SECOND);
        // A later run does not take the target back.
        place.restart(&mut restored, 2);
        assert!(matches!(place.status(&source), TargetStatus::Disputed(_)), "{writes}");
        place.claim(&source);
        restored.work(9);
        assert_eq!(place.find(Point::Newest, None), Ok((5 + writes as i64, 1)));
        assert!(matches!(place.status(&restored), TargetStatus::OtherOwner(_)));
    }
}

#[test]
fn a_second_restore_from_the_first_cluster_needs_a_claim_and_leaves_the_other_try_behind() {
    let mut place = Place::new();
    place.start(1, 1).work(3);
    place.start_restored(2, 1).work(2);
    let second = place.start_restored(3, 1);
    assert!(place.is_disputed());
    place.claim(&second);
    let at = |hours| place.find(Point::Time(UnixMillis::new(hours * HOUR)), None).ok();
    assert_eq!((at(2u32), at(4)), (Some((4, 1)), None));
}

#[test]
fn a_chain_of_restores_has_an_owner_also_without_the_runs_in_its_middle() {
    let mut place = Place::new();
    place.start(1, 1).work(3);
    place.start_restored(2, 1).work(1);
    place.start_restored(3, 2);
    assert_eq!(place.find(Point::Newest, None), Ok((2, 3)));
    let between = find_objects_of_run(&place.store, &place.catalog().runs[1]).unwrap();
    place.store.delete(&between, &|_| {}).unwrap();
    assert_eq!(place.find(Point::Newest, None), Ok((2, 3)));
}

#[test]
fn a_comparison_that_has_failed_is_repeated() {
    let mut place = Place::new();
    let mut clusters = [place.start(1, 1), place.start(1, 2)];
    clusters.iter_mut().for_each(|cluster| cluster.work(1));
    let catalog = place.catalog();
    let path = Path::new("/backup").join(catalog.runs[1].segments[0].to_string());
    for is_disputed in [false, true] {
        place.disk.flip_bit(&path, 100).unwrap();
        assert_eq!(place.is_disputed(), is_disputed);
    }
    let has_later = |at: usize| has_later_run(&place.store, catalog.runs[at].id).unwrap();
    assert_eq!([0, 1].map(has_later), [true, false]);
}

#[test]
fn a_claim_counts_only_once_it_is_complete_and_not_for_a_later_cluster() {
    let mut place = Place::new();
    let (first, _) = (place.start(1, 1), place.start(2, 2));
    place.claim(&first);
    let history = HistoryId { cluster_id: 1, number: 0 };
    place.lose(&Fact::Claim { number: 1, history, other: history });
    assert!(place.is_disputed());
    place.claim(&first);
    assert_eq!(place.status(&first), TargetStatus::Owner(history));
    place.start(3, 3);
    assert!(place.is_disputed());
}

#[test]
fn the_other_members_follow_a_claim_that_has_left_a_clone_behind() {
    let mut place = Place::new();
    let mut members = [place.start(1, 1), place.start(1, 1), place.start(1, 2)];
    members.iter_mut().for_each(|member| member.work(2));
    assert_eq!(place.claim(&members[0]), Some(1));
    place.identity.history = Some(1);
    place.restart(&mut members[0], 1);
    members.iter_mut().for_each(|member| member.work(1));
    assert_eq!(place.claim(&members[0]), None);
    assert_eq!(place.status(&members[1]), TargetStatus::WrongHistory(1));
    assert!(matches!(place.status(&members[2]), TargetStatus::OtherOwner(_)));
    assert!(place.find(Point::Revision(3), None).unwrap_err().contains("without --run"));
    // The clone is behind by now, and still takes no new number.
    members[1].work(1);
    place.identity.history = Some(0);
    place.restart(&mut members[2], 1);
    assert!(matches!(place.status(&members[2]), TargetStatus::OtherOwner(_)));
}

#[test]
fn a_target_that_has_only_older_runs_than_the_last_base_counts_as_emptied() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    // An earlier claim does not count for a later loss.
    for _ in 0..2 {
        cluster.put(3);
        place.identity.history = Some(0);
        place.identity.base_index = cluster.state.applied().index;
        place.restart(&mut cluster, 1);
        assert_eq!(place.status(&cluster), TargetStatus::Emptied);
        place.claim(&cluster);
        assert!(matches!(place.status(&cluster), TargetStatus::Owner(_)));
    }
}

#[test]
fn a_new_run_is_watched_until_it_has_data_or_is_old() {
    let mut place = Place::new();
    place.start(1, 1);
    let first = place.catalog().runs[0].id;
    let empty = RunId { start: UnixMillis(first.start.0 + 1), ..first };
    place.store.put(&place.store.seal(empty.member_object("clone"), b"")).unwrap();
    let last = |recent| place.catalog().last_checked_run(1, recent);
    assert_eq!((last(first.start), last(UnixMillis(u64::MAX))), (Some(first), Some(empty)));
}

#[test]
fn a_target_that_was_emptied_is_reported_until_a_claim_and_restores_meanwhile() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    place.disk.remove_dir_all(Path::new("/backup")).unwrap();
    cluster.work(1);
    place.restart(&mut cluster, 1);
    assert_eq!(place.status(&cluster), TargetStatus::Emptied);
    assert_eq!(place.find(Point::Newest, None), Ok((3, 1)));
    // Only an operator may restore what could be a bare mount point.
    assert!(matches!(NewestPoint::find(&place.store), Err(Error::Emptied)));
    place.claim(&cluster);
    assert!(matches!(place.status(&cluster), TargetStatus::Owner(_)));
}

#[test]
fn in_the_second_format_only_a_cluster_that_began_after_the_end_of_another_succeeds_it() {
    for goes_on in [false, true] {
        let mut place = Place::new();
        let mut former = place.start(1, 1);
        let mut next = place.start(2, 2);
        next.work(2);
        former.work(goes_on.into());
        place.remove_members();
        assert_eq!(place.is_disputed(), goes_on);
        // The next run records that, so it still holds without the old one.
        place.restart(&mut next, 2);
        let old = find_objects_of_run(&place.store, &place.catalog().runs[1]).unwrap();
        place.store.delete(&old, &|_| {}).unwrap();
        assert_eq!(place.is_disputed(), goes_on);
    }
}

#[test]
fn a_copy_of_a_running_process_disputes_the_target() {
    let mut place = Place::new();
    place.start(1, 1).work(3);
    let mut name = place.catalog().runs[0].segments[1];
    let content = place.store.read(&name.to_string()).unwrap();
    name.end.time.0 += 1;
    place.store.put(&place.store.seal(name.to_string(), &content)).unwrap();
    assert!(place.is_disputed());
    // A replay could mix the segments of both.
    let restores = |revision| place.find(Point::Revision(revision), Some(0)).is_ok();
    assert_eq!([3, 4, 5].map(restores), [true, false, false]);
}

#[test]
fn a_member_that_takes_over_after_many_logins_leaves_no_gap() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    let buffer = cluster.stand_by(1 << 20);
    place.take_over(&mut cluster, &buffer, 1);
    cluster.log_in(50);
    cluster.shipper = None;
    cluster.put(5);
    place.take_over(&mut cluster, &buffer, 1);
    assert_eq!(place.find(Point::Revision(4), None), Ok((4, 1)));
}

#[test]
fn a_backup_on_request_leaves_no_gap_after_the_last_upload_of_an_idle_member() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    cluster.work(1);
    place.clock.monotonic.advance(30 * SECOND);
    place.upload_base(&mut cluster, None);
    let ranges = Routes::find(&place.store, &place.catalog()).unwrap().ranges().unwrap();
    assert_eq!((ranges.len(), find_gaps(&ranges)), (2, vec![]));
}

#[test]
fn a_name_needs_its_run_unless_it_is_the_owners() {
    let mut place = Place::new();
    let mut staging = place.start(1, 1);
    place.upload_base(&mut staging, Some("name"));
    let find = |place: &Place, run| place.catalog().find_label(&place.store, "name", run);
    let run = find(&place, None).unwrap();
    let production = place.start(2, 2);
    assert!(matches!(find(&place, None), Err(Error::LabelOfOther { .. })));
    place.claim(&production);
    assert!(matches!(find(&place, None), Err(Error::LabelOfOther { .. })));
    assert_eq!(find(&place, Some(run)).unwrap(), run);
}

#[test]
fn a_revision_that_the_owner_has_used_again_and_pruned_is_not_taken_from_its_source() {
    let mut place = Place::new();
    place.start(1, 1).work(5);
    place.start_restored(2, 1).work(40);
    place.prune(2, 1, 0);
    assert!(place.find(Point::Revision(4), None).unwrap_err().contains("without --run"));
    assert_eq!(place.find(Point::Revision(4), Some(0)), Ok((4, 1)));
}

#[test]
fn a_member_that_lacks_the_key_of_another_uploader_is_not_healthy() {
    let mut place = Place::new();
    let mut members = ["1", "2"].map(|digit| {
        place.store = place.store.with_keys(Keys::parse(digit.repeat(64).as_bytes()).unwrap());
        place.start(1, 1)
    });
    members.iter_mut().for_each(|member| member.work(1));
    let checked = place.with_uploader(&members[1], |it| it.check(&mut FixedMember(2, None)));
    assert!(matches!(checked, Err(Error::UnknownKey(_))), "{checked:?}");
}

#[test]
fn a_source_into_which_a_clone_has_uploaded_needs_a_run_also_after_a_restore() {
    let mut place = Place::new();
    let (mut production, mut clone) = (place.start(1, 1), place.start(1, 2));
    production.work(1);
    clone.work(3);
    place.upload_base(&mut clone, Some("name"));
    place.start_restored(2, 1);
    assert!(!place.is_disputed());
    let named = place.catalog().find_label(&place.store, "name", None);
    assert!(matches!(named, Err(Error::LabelOfOther { .. })));
    assert!(place.find(Point::Revision(4), None).unwrap_err().contains("without --run"));
}

#[test]
fn a_target_that_vanishes_while_a_base_waits_counts_as_emptied() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    place.identity.history = Some(0);
    place.disk.set_capacity(Some(0));
    place.restart(&mut cluster, 1);
    place.disk.remove_dir_all(Path::new("/backup")).unwrap();
    place.disk.set_capacity(None);
    cluster.work(1);
    assert_eq!(place.status(&cluster), TargetStatus::Emptied);
}

#[test]
fn a_restored_member_misses_its_source_only_in_the_target_that_had_it() {
    for (source_place, is_emptied) in [("/backup", true), ("/backup/", true), ("/other", false)] {
        let mut place = Place::new();
        place.store = place.store.with_place("/backup".to_owned());
        let history = HistoryId { cluster_id: 1, number: 0 };
        place.identity.source = Some(HistoryEnd { history, index: 1, time: UnixMillis(0) });
        place.identity.source_place = Some(source_place.to_owned());
        let restored = place.start(2, 2);
        assert_eq!(place.status(&restored) == TargetStatus::Emptied, is_emptied);
    }
}

#[test]
fn a_staging_copy_gives_no_point_without_its_run_also_after_production_is_restored() {
    let mut place = Place::new();
    let mut production = place.start(1, 1);
    let mut staging = place.start_restored(3, 1);
    production.work(1);
    staging.work(5);
    place.start_restored(2, 1);
    for point in [Point::Revision(6), Point::Time(UnixMillis::new(4 * HOUR))] {
        assert!(place.find(point, None).unwrap_err().contains("choose one with --run"), "{point}");
    }
}

#[test]
fn a_restore_from_an_emptied_target_is_no_claim() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    place.disk.remove_dir_all(Path::new("/backup")).unwrap();
    cluster.work(1);
    place.restart(&mut cluster, 1);
    let restored = place.start_restored(2, 1);
    assert_eq!(place.status(&restored), TargetStatus::Emptied);
    place.claim(&restored);
    assert!(matches!(place.status(&restored), TargetStatus::Owner(_)));
}

#[test]
fn a_dispute_with_a_clone_also_offers_the_run_that_has_come_after_it() {
    let mut place = Place::new();
    let (mut production, mut clone) = (place.start(1, 1), place.start(1, 2));
    clone.work(1);
    production.work(3);
    place.restart(&mut production, 1);
    production.work(1);
    let newest = place.catalog().runs[2].id.to_string();
    assert!(place.find(Point::Newest, None).unwrap_err().contains(&newest));
}

#[test]
fn an_idle_source_gives_no_time_after_the_restore() {
    let mut place = Place::new();
    let mut source = place.start(1, 1);
    let mut restored = place.start_restored(2, 1);
    place.claim(&restored);
    restored.work(2);
    source.ship(2 * HOUR);
    let at = |hours| place.find(Point::Time(UnixMillis::new(hours * HOUR)), None).ok();
    assert_eq!((at(1u32), at(3)), (Some((3, 2)), None));
}

#[test]
fn a_backup_on_request_does_not_hide_that_a_member_lacks_the_key_of_the_log() {
    let mut place = Place::new();
    let without_key = place.store.clone();
    place.store = without_key.with_keys(Keys::parse(&[b'1'; 64]).unwrap());
    let mut cluster = place.start(1, 1);
    cluster.work(1);
    place.store = without_key.with_keys(Keys::parse(&[b'2'; 64]).unwrap());
    place.upload_base(&mut cluster, None);
    let checked = place.catalog().check_newest_base(&place.store, 1);
    assert!(matches!(checked, Err(Error::UnknownKey(_))), "{checked:?}");
}

#[test]
fn the_newest_run_of_a_cluster_stays_protected_when_it_has_a_successor() {
    let mut place = Place::new();
    place.start(1, 1).work(3);
    place.start_restored(2, 1);
    assert!(is_protected(&place, 0));
}

fn is_protected(place: &Place, run: usize) -> bool {
    let catalog = place.catalog();
    may_have_last_copy(&Routes::find(&place.store, &catalog).unwrap(), &catalog.runs[run]).unwrap()
}

#[test]
fn an_older_run_is_protected_if_the_newer_one_cannot_be_read() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    cluster.write_each_second(3);
    place.restart(&mut cluster, 1);
    cluster.write_each_second(3);
    assert!(!is_protected(&place, 0) && is_protected(&place, 1));
    let base = place.catalog().runs[1].bases[0];
    for object in [base.part(0), base.to_string()] {
        place.lose(&object);
        assert!(is_protected(&place, 0) && is_protected(&place, 1));
    }
}

#[test]
fn a_rollback_stays_disputed_when_it_has_passed_the_lost_revision() {
    let mut place = Place::new();
    place.start(1, 1).write_each_second(2);
    let mut copy = Place::new().start(1, 2);
    copy.clock = Arc::clone(&place.clock);
    // Like the entries of a start, these have no revision.
    for _ in 0..3 {
        copy.apply(InternalRaftRequest { alarm: Some(Default::default()), ..Default::default() });
    }
    place.restart(&mut copy, 1);
    for _ in 0..5 {
        copy.write_each_second(1);
        assert!(place.is_disputed() && is_protected(&place, 0));
    }
}

#[test]
fn a_claim_sets_aside_other_clusters_but_not_the_source_of_a_restore() {
    let mut place = Place::new();
    place.start(1, 1).work(3);
    place.start_restored(2, 1).work(5);
    let revisions = |all: Vec<Candidate>| Vec::from_iter(all.iter().map(|it| it.end.revision));
    let [source, restored, empty] = [1, 2, 3].map(|cluster_id| HistoryId { cluster_id, number: 0 });
    assert_eq!(place.catalog().describe_set_aside(&place.store, restored), []);
    assert_eq!(place.catalog().describe_higher(source, Point::Revision(3)), []);
    let claimant = place.start(3, 3);
    place.claim(&claimant);
    assert_eq!(revisions(place.catalog().describe_set_aside(&place.store, empty)), [5, 7]);
    assert_eq!(revisions(place.catalog().describe_higher(empty, Point::Newest)), [5, 7]);
    assert_eq!(revisions(place.catalog().describe_higher(source, Point::Revision(3))), [7]);
}

#[test]
fn a_time_after_a_wipe_does_not_hide_the_lost_cluster() {
    let mut place = Place::new();
    place.start(1, 1).work(9);
    place.start(1, 2).work(2);
    let (catalog, time) = (place.catalog(), Point::Time(UnixMillis::new(10 * HOUR)));
    let choices = Routes::find(&place.store, &catalog).unwrap().choices(time).unwrap();
    let choices = Vec::from_iter(choices.iter().map(|(it, point)| (it.end.revision, *point)));
    assert_eq!(choices, [(11, Point::Newest), (4, time)]);
    assert_eq!(catalog.describe_higher(catalog.runs[1].history, time).len(), 1);
    // No choice leads to a later state than the user has asked for.
    let early = Point::Time(UnixMillis::new(HOUR));
    let choices = Routes::find(&place.store, &catalog).unwrap().choices(early).unwrap();
    assert_eq!(Vec::from_iter(choices.iter().map(|(_, point)| *point)), [early; 2]);
}

#[test]
fn each_point_is_restored_by_the_run_that_is_shown_for_it() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    let buffer = cluster.stand_by(1 << 20);
    for _ in 0..2 {
        cluster.shipper = None;
        place.take_over(&mut cluster, &buffer, 1);
        cluster.work(14);
    }
    let claimant = place.start(2, 2);
    place.claim(&claimant);
    let catalog = place.catalog();
    let routes = Routes::find(&place.store, &catalog).unwrap();
    let rows = routes.ranges_by_run().unwrap();
    assert!(routes.ranges().unwrap().len() < rows.len(), "a range has several runs");
    for (run, Range { start, end, .. }) in rows {
        for at in [start, end] {
            assert_eq!(routes.plan(Point::Time(at.time), Some(run)).unwrap().end.time, at.time);
        }
    }
    for point in (3..=30).map(Point::Revision) {
        let [(only, _)] = &routes.choices(point).unwrap()[..] else { panic!("{point}") };
        assert!(routes.plan(point, None).is_err() && routes.plan(point, Some(only.run)).is_ok());
    }
}
