use super::super::SeenEvent;
use super::super::test_operations::{delete, get, get_at, kv, lost_put, put, put_if, txn};
use super::*;

fn of(operations: Vec<Operation>) -> History {
    History { operations, ..History::default() }
}

#[track_caller]
fn holds(operations: Vec<Operation>) -> Replay {
    check_linearizable(&of(operations)).unwrap_or_else(|broken| panic!("{broken}"))
}

#[track_caller]
fn breaks(operations: Vec<Operation>, rule: Rule) {
    let broken = check_linearizable(&of(operations)).expect_err("a rule is violated");
    assert_eq!(broken.rule, rule, "{broken}");
}

#[test]
fn accepts_sequential_requests() {
    let replay = holds(vec![
        get(0, 1, 1, None),
        put(2, 3, "a", 2),
        get(4, 5, 2, Some(kv("k", "a", 2, 2, 1))),
        put(6, 7, "b", 3),
        delete(8, 9, 4, 1),
        delete(10, 11, 4, 0),
        get_at(12, 2, 4, Some(kv("k", "a", 2, 2, 1))),
        get(14, 15, 4, None),
    ]);
    assert_eq!((replay.revision, replay.changes.len()), (4, 3));
    assert_eq!(replay.called.get(&3), Some(&6));
}

#[test]
fn accepts_concurrent_requests_in_either_order() {
    for (revision, found) in [(1, None), (2, Some(kv("k", "a", 2, 2, 1)))] {
        holds(vec![put(0, 9, "a", 2), get(1, 2, revision, found)]);
    }
}

#[test]
fn reports_a_stale_read() {
    breaks(vec![put(0, 1, "a", 2), get(2, 3, 1, None)], Rule::RealTime);
    let mut serializable = get(2, 3, 1, None);
    if let Request::Range(range) = &mut serializable.request {
        range.serializable = true;
    }
    holds(vec![put(0, 1, "a", 2), serializable]);
}

#[test]
fn reports_a_read_of_a_later_write() {
    let early = get(0, 1, 2, Some(kv("k", "a", 2, 2, 1)));
    breaks(vec![early, put(2, 3, "a", 2)], Rule::RealTime);
}

#[test]
fn reports_a_revision_created_twice() {
    breaks(vec![put(0, 1, "a", 2), put(0, 1, "b", 2)], Rule::Linearizable);
}

#[test]
fn reports_a_lost_write() {
    let operations = vec![put(0, 1, "a", 2), put(2, 3, "b", 3), get(4, 5, 3, None)];
    breaks(operations, Rule::Linearizable);
    // The revision is used twice.
    breaks(vec![put(0, 1, "a", 2), put(2, 3, "b", 2)], Rule::Linearizable);
}

#[test]
fn reports_a_value_that_was_never_written() {
    let stray = get(2, 3, 2, Some(kv("k", "other", 2, 2, 1)));
    breaks(vec![put(0, 1, "a", 2), stray], Rule::Linearizable);
    let past = get_at(4, 2, 3, Some(kv("k", "b", 2, 2, 1)));
    breaks(vec![put(0, 1, "a", 2), put(2, 3, "b", 3), past], Rule::Linearizable);
}

#[test]
fn an_unanswered_put_may_create_a_revision() {
    let seen = get(6, 7, 3, Some(kv("k", "b", 2, 3, 2)));
    let replay = holds(vec![put(0, 1, "a", 2), lost_put(2, "b"), lost_put(2, "c"), seen.clone()]);
    assert_eq!((replay.unanswered_done, replay.called.get(&3)), (1, Some(&2)));
    // It was requested too late, or not at all.
    breaks(vec![put(0, 1, "a", 2), lost_put(8, "b"), seen.clone()], Rule::Linearizable);
    breaks(vec![put(0, 1, "a", 2), lost_put(2, "c"), seen], Rule::Linearizable);
}

#[test]
fn an_unanswered_put_may_be_lost() {
    let replay = holds(vec![lost_put(0, "b"), put(1, 2, "a", 2)]);
    assert_eq!(replay.unanswered_done, 0);
}

#[test]
fn an_unanswered_put_is_applied_at_most_once() {
    let twice = get(6, 7, 3, Some(kv("k", "b", 2, 3, 2)));
    breaks(vec![lost_put(0, "b"), twice], Rule::Linearizable);
    let twice = get(6, 7, 3, Some(kv("k", "b", 2, 3, 2)));
    holds(vec![lost_put(0, "b"), lost_put(0, "b"), twice]);
}

#[test]
fn the_search_backtracks() {
    // Only the version at the end shows that "x" was written after the deletion.
    let operations = vec![
        lost_put(0, "x"),
        lost_put(0, "y"),
        delete(1, 2, 3, 1),
        get(5, 6, 4, Some(kv("k", "x", 4, 4, 1))),
    ];
    let replay = holds(operations);
    assert_eq!(replay.changes[0].kv.value, "y");
    assert_eq!(replay.changes[2].kv.value, "x");
}

#[test]
fn reports_a_txn_that_took_the_wrong_branch() {
    let row = || kv("k", "a", 2, 2, 1);
    holds(vec![put(0, 1, "a", 2), txn(2, 3, put_if(2, "b"), 3, None)]);
    holds(vec![put(0, 1, "a", 2), txn(2, 3, put_if(7, "b"), 2, Some(row()))]);
    breaks(vec![put(0, 1, "a", 2), txn(2, 3, put_if(7, "b"), 3, None)], Rule::Linearizable);
    breaks(vec![put(0, 1, "a", 2), txn(2, 3, put_if(2, "b"), 2, Some(row()))], Rule::Linearizable);
}

#[test]
fn an_expired_lease_deletes_its_keys() {
    let mut hung = put(0, 1, "a", 2);
    if let Request::Put(put) = &mut hung.request {
        put.lease = 5;
    }
    // The lease has expired without a request.
    holds(vec![hung.clone(), get(2, 3, 3, None)]);
    let revoke = |called, revision| Operation {
        client: 3,
        called,
        request: Request::LeaseRevoke(5),
        outcome: Outcome::Answered { returned: called + 1, answer: Answer::Revoke { revision } },
    };
    holds(vec![hung.clone(), revoke(2, 3), get(4, 5, 3, None)]);
    // The second revocation finds no keys.
    holds(vec![hung.clone(), revoke(2, 3), revoke(4, 3), get(6, 7, 3, None)]);
    breaks(vec![hung.clone(), revoke(2, 2), get(4, 5, 2, None)], Rule::Linearizable);
    breaks(vec![put(0, 1, "a", 2), revoke(2, 3), get(4, 5, 3, None)], Rule::Linearizable);
}

#[test]
fn watch_events_determine_unanswered_requests() {
    let operations = vec![lost_put(0, "x"), lost_put(0, "y"), put(1, 2, "a", 3)];
    let seen = SeenEvent { at: 5, deleted: false, kv: kv("k", "y", 2, 2, 1) };
    let mut history = History { operations, events: vec![seen], ..History::default() };
    let replay = check_linearizable(&history).expect("the history is linearizable");
    assert_eq!(replay.changes[0].kv.value, "y");
    // The event was received before the request was sent.
    let early = SeenEvent { at: 0, ..history.events[0].clone() };
    history.operations[1].called = 1;
    let known = std::mem::replace(&mut history.events, vec![early]);
    assert!(check_linearizable(&history).is_err());
    history.events = known;
    history.events[0].kv.value = "z".into();
    assert!(check_linearizable(&history).is_err());
}

#[test]
fn accepts_a_history_with_existing_keys() {
    let row = kv("k", "old", 5, 8, 3);
    let operations = vec![get(0, 1, 9, Some(row.clone())), put(2, 3, "a", 10)];
    let history = History { revision: 9, rows: vec![row], operations, ..History::default() };
    let replay = check_linearizable(&history).expect("the history is linearizable");
    assert_eq!(replay.changes[0].kv.version, 4);
}

/// Histories generated by a real store, with concurrent and unanswered requests.
mod generated {
    use pintle_env::Random;

    use super::*;

    fn generate(seed: u64, lost_of_ten: u64) -> Vec<Operation> {
        let mut random = Random::new(seed);
        let (mut keys, mut operations) = (KvStore::new(1, []), Vec::new());
        for moment in 0..400_u64 {
            let value = format!("v{moment}");
            let request = match random.below(10) {
                0..5 => lost_put(0, &value).request,
                5 => delete(0, 0, 0, 0).request,
                6 | 7 => put_if(keys.revision - random.below(3) as i64, &value),
                _ => get(0, 0, 0, None).request,
            };
            let called = (moment * 10).saturating_sub(random.below(40));
            let returned = moment * 10 + random.below(40);
            let is_lost = random.chance(lost_of_ten, 10);
            let outcome = match (is_lost, random.chance(1, 2)) {
                (true, false) => Outcome::Unknown,
                (is_lost, _) => {
                    let answer = keys.apply(&request, &|_| None).expect("the request is valid");
                    match is_lost {
                        true => Outcome::Unknown,
                        false => Outcome::Answered { returned, answer },
                    }
                }
            };
            operations.push(Operation { client: moment, called, request, outcome });
        }
        let turned = random.index(operations.len());
        operations.rotate_left(turned);
        operations
    }

    #[test]
    fn accepts_generated_histories() {
        for seed in 0..60 {
            let lost = seed % 5;
            let checked = check_linearizable(&of(generate(seed, lost)));
            assert!(checked.is_ok(), "seed {seed}: {checked:?}");
        }
    }

    #[test]
    fn reports_an_altered_version() {
        let mut noticed = 0;
        for seed in 0..40 {
            let mut operations = generate(seed, 2);
            let mut random = Random::new(seed);
            let shown: Vec<&mut KeyValue> = operations
                .iter_mut()
                .filter_map(|operation| match &mut operation.outcome {
                    Outcome::Answered { answer: Answer::Range { kvs, .. }, .. } => kvs.first_mut(),
                    _ => None,
                })
                .collect();
            let at = random.index(shown.len());
            for (index, kv) in shown.into_iter().enumerate() {
                if index == at {
                    kv.version += 1;
                }
            }
            noticed += usize::from(check_linearizable(&of(operations)).is_err());
        }
        assert_eq!(noticed, 40);
    }
}
