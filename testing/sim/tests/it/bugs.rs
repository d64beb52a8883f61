//! Tests that the checkers of a single member detect planted bugs.

use pintle_sim::{Bug, Checker, Plan, run};

/// Checks that one of these checkers detects the bug, in up to three seeds.
#[track_caller]
fn is_detected(bug: Bug, by: &[Checker]) {
    let mut detected = 0;
    for seed in 0..20 {
        if let Err(violation) =
            run(seed, Plan { bug: Some(bug), uses_v2: seed % 2 == 1, ..Plan::default() })
        {
            assert!(by.contains(&violation.checker), "{bug:?} as {violation}");
            detected += 1;
        }
        if detected == 3 {
            return;
        }
    }
    assert!(detected > 0, "{bug:?} was not detected");
}

#[test]
fn detects_an_unsynced_log() {
    // If the db file was synced, it contains more entries than the log, which the member itself
    // detects.
    is_detected(Bug::UnsyncedLog, &[Checker::Acknowledged, Checker::Log, Checker::Bootstrap]);
}

#[test]
fn detects_an_unsynced_db_file() {
    use Checker::{Bootstrap, File, Hash, Index, State};
    is_detected(Bug::UnsyncedDb, &[Bootstrap, File, Hash, Index, State]);
}

#[test]
fn detects_a_consistent_index_ahead_of_its_data() {
    is_detected(Bug::IndexAhead, &[Checker::Index, Checker::Bootstrap]);
}

#[test]
fn detects_a_lease_that_was_never_granted() {
    is_detected(Bug::ExtraLease, &[Checker::Index, Checker::State]);
}

#[test]
fn detects_an_altered_tombstone() {
    is_detected(Bug::AlteredTombstone, &[Checker::Hash]);
}

#[test]
fn detects_a_page_with_unsorted_keys() {
    // Usually the member fails to read the page before it is checked.
    is_detected(Bug::SwappedLeaseKeys, &[Checker::Bootstrap, Checker::File]);
}

#[test]
fn detects_an_altered_request() {
    is_detected(Bug::AlteredRequest, &[Checker::Log]);
}

#[test]
fn detects_a_wrong_revision() {
    is_detected(Bug::WrongRevision, &[Checker::Answer]);
}

#[test]
fn detects_a_read_of_a_missing_row() {
    is_detected(Bug::ExtraRow, &[Checker::Seen]);
}

#[test]
fn detects_a_clock_that_is_too_fast() {
    is_detected(Bug::FastClock, &[Checker::Lease]);
}

#[test]
fn detects_a_member_that_does_not_serve() {
    is_detected(Bug::NeverStepped, &[Checker::Serving]);
}

#[test]
fn detects_a_deleted_log() {
    use Checker::{Acknowledged, Bootstrap, Log};
    is_detected(Bug::MissingLog, &[Acknowledged, Bootstrap, Log]);
}
