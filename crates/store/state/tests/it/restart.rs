//! Restarts: the state from the db file must equal that of all entries up to the stored index.

use pintle_mvcc::Bucket;
use pintle_proto::etcdserverpb::PutRequest;
use pintle_state::{EntryId, LeaseId, Options};
use pintle_testkit::TempDir;

use crate::helpers::{
    Machine, bytes, compact_request, delete, delete_request, grant_request, put, put_request,
    revoke_request, run_compaction,
};

#[test]
fn state_is_send_and_views_are_shareable() {
    fn moves<T: Send>() {}
    fn goes_everywhere<T: Clone + Send + Sync + 'static>() {}
    moves::<pintle_state::State>();
    moves::<pintle_state::ApplyResult>();
    goes_everywhere::<pintle_state::Views>();
}

#[test]
fn a_new_db_file_has_the_same_records_as_etcds() {
    let dir = TempDir::new("state");
    let mut machine = Machine::open(&dir.join("db"), Options::default());
    assert_eq!(machine.state.applied(), EntryId::default());
    assert_eq!(machine.revision(), 1);
    machine.commit();
    let backend = machine.state.views().backend.clone();
    let revision = backend.get(Bucket::Auth, b"authRevision").expect("readable");
    assert_eq!(revision, Some(bytes("\0\0\0\0\0\0\0\x01")));
    // The index 0 is never written.
    assert_eq!(backend.get(Bucket::Meta, b"consistent_index").expect("readable"), None);
}

#[test]
fn leases_and_attached_keys_survive_a_restart() {
    let mut machine = Machine::new();
    for id in [1, 2, 3] {
        machine.apply(&grant_request(id, 10));
    }
    let with = |key: &str, lease| put_request(PutRequest { lease, ..put(key, "v") });
    for (key, lease) in [("moved", 1), ("kept", 1), ("freed", 1), ("gone", 1), ("old", 3)] {
        machine.apply(&with(key, lease));
    }
    machine.apply(&with("moved", 2));
    machine.apply(&with("freed", 0));
    machine.apply(&delete_request(delete("gone", "")));
    machine.apply(&revoke_request(3));

    let mut machine = machine.restart(Options { min_lease_ttl: 20, ..Options::default() });
    let leases = machine.state.views().leases.clone();
    assert_eq!(leases.len(), 2);
    assert_eq!(leases.keys(LeaseId(1)), Some(vec![bytes("kept")]));
    assert_eq!(leases.keys(LeaseId(2)), Some(vec![bytes("moved")]));
    assert_eq!(leases.lease(LeaseId(1)).map(|lease| lease.ttl), Some(20));
    machine.apply(&revoke_request(1));
    assert_eq!(machine.rows().len(), 2);
}

#[test]
fn a_key_of_a_missing_lease_is_not_attached_after_a_restart() {
    let mut machine = Machine::new();
    machine.apply(&grant_request(1, 10));
    machine.apply(&put_request(PutRequest { lease: 1, ..put("k", "v") }));
    machine.state.views().backend.delete(Bucket::Lease, bytes("\0\0\0\0\0\0\0\x01"));
    let mut machine = machine.restart(Options::default());
    assert!(machine.state.views().leases.is_empty());
    // A put with `ignore_lease` keeps the id of the missing lease and must not fail.
    let keep = PutRequest { ignore_lease: true, ..put("k", "w") };
    machine.outcome(&put_request(keep)).expect("the key exists");
    assert_eq!(machine.rows(), ["k=w 2/3/2/1"]);
}

#[test]
fn entries_after_the_stored_index_are_applied_again_with_the_same_result() {
    let mut machine = Machine::new();
    let requests = [
        grant_request(1, 10),
        put_request(PutRequest { lease: 1, ..put("a", "1") }),
        put_request(put("b", "1")),
        delete_request(delete("b", "")),
        put_request(put("b", "2")),
        compact_request(4),
        revoke_request(1),
    ];
    for request in &requests[..3] {
        run_compaction(machine.apply(request).effect);
    }
    // The db file has the first three entries. Applying them again must have no effect.
    let mut again = machine.restart(Options::default());
    assert_eq!(again.state.applied(), EntryId { index: 3, term: 2 });
    for (index, request) in (1..).zip(&requests) {
        let at = EntryId { index, term: 2 };
        run_compaction(again.state.apply(at, request, true).expect("an entry").effect);
    }
    let again = again.restart(Options::default());
    assert_eq!(again.rows(), ["b=2 5/5/1/0"]);
    assert_eq!(again.revision(), 6);
    assert!(again.state.views().leases.is_empty());
}

#[test]
fn seals_nothing_without_changes() {
    let mut machine = Machine::new();
    machine.apply(&put_request(put("a", "1")));
    machine.commit();
    assert!(!machine.state.seal());
    machine.state.apply_empty(EntryId { index: 9, term: 3 });
    assert!(machine.state.seal(), "the applied index has changed");
}

#[test]
fn a_compaction_resumes_after_a_restart() {
    let mut machine = Machine::new();
    for value in ["1", "2", "3"] {
        machine.apply(&put_request(put("a", value)));
    }
    machine.apply(&compact_request(4));
    let mut machine = machine.restart(Options::default());
    assert_eq!(machine.state.views().reader.compact_revision(), 4);
    let job = machine.state.take_resumed_compaction().expect("an unfinished compaction");
    run_compaction(pintle_state::Effect::Compaction(job));
    assert!(machine.state.take_resumed_compaction().is_none());
    machine.commit();
    let backend = &machine.state.views().backend;
    let finished = backend.get(Bucket::Meta, b"finishedCompactRev").expect("readable");
    assert!(finished.is_some());
}
