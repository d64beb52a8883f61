//! Requests that are applied on another thread.

use pintle_proto::etcdserverpb::{Compare, PutRequest, TxnRequest};

use crate::helpers::*;

fn machine_with_leased_keys() -> Machine {
    let mut machine = Machine::new();
    machine.apply(&grant_request(1, 100));
    for key in ["a", "b", "c"] {
        machine.apply(&put_request(PutRequest { lease: 1, ..put(key, "") }));
    }
    machine
}

#[test]
fn the_keys_of_deletions_leases_and_nested_compares_are_counted() {
    let compare = vec![Compare { key: bytes("a"), range_end: bytes("z"), ..Compare::default() }];
    let failure = vec![txn_op(TxnRequest { compare, ..TxnRequest::default() }), range_op("a", "")];
    let txn = txn_request(TxnRequest { failure, ..TxnRequest::default() });
    let requests =
        [put_request(put("a", "")), delete_request(delete("a", "c")), revoke_request(1), txn];
    let machine = machine_with_leased_keys();
    assert_eq!(requests.map(|request| machine.state.touched_keys(&request, 100)), [0, 2, 3, 4]);
}

#[test]
fn no_change_is_sealed_before_its_entry_counts_as_applied() {
    let mut machine = machine_with_leased_keys();
    let entry = machine.next_id();
    let done = machine.state.begin_long_apply(entry, revoke_request(1).into(), true).run();
    assert!(!machine.state.seal() && machine.state.applied() != entry);
    assert!(machine.state.end_long_apply(done).unwrap().outcome.is_ok());
    let machine = machine.restart(Default::default());
    assert_eq!((machine.state.applied(), machine.rows().len()), (entry, 0));
}
