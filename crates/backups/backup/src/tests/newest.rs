//! The comparison of the newest points of two targets.

use super::*;

/// Returns the newest point of a new target, to which a cluster has uploaded for some hours.
/// Clusters with the same name have the same requests.
fn newest_after(cluster_id: u64, name: u64, hours: usize) -> NewestPoint {
    let mut place = Place::new();
    place.start(cluster_id, name).work(hours);
    NewestPoint::find(&place.store).unwrap().unwrap()
}

#[test]
fn a_replay_passes_through_the_end_of_a_target_that_is_behind_but_not_outdated() {
    let newest = newest_after(1, 1, 9);
    let passes = |hours| newest.passes_through(&newest_after(1, 1, hours)).unwrap();
    // The last base is from the sixth hour.
    assert_eq!([3, 7, 9, 10].map(passes), [false, true, true, false]);
}

#[test]
fn a_replay_never_passes_through_another_history_with_the_same_indexes_and_times() {
    let newest = newest_after(1, 1, 4);
    for (cluster_id, name, hours) in [(1, 2, 3), (1, 2, 4), (2, 1, 4)] {
        assert!(!newest.passes_through(&newest_after(cluster_id, name, hours)).unwrap());
    }
}

#[test]
fn a_target_that_has_lost_its_base_does_not_count_as_unused() {
    let mut place = Place::new();
    assert!(NewestPoint::find(&place.store).unwrap().is_none());
    place.start(1, 1).work(2);
    place.lose(&place.catalog().runs[0].bases[0]);
    assert!(NewestPoint::find(&place.store).is_err());
}
