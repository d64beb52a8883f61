//! The decisions about stopping a member.

use super::*;
use crate::{Refusal, Stop};

type Fault = fn(&mut EndpointState);

/// The states of a member, each with whether it then has a vote.
const STATES: [(Fault, bool); 7] = [
    (|_| {}, true),
    (|it| leave(it, Absence::down("refused")), false),
    // A firewall hides its client port.
    (|it| leave(it, Absence::down("there is no reply in time")), true),
    (|it| leave(it, Absence::RefusesLogin { refusal: Refusal::Tls, reason: String::new() }), true),
    (|it| it.write_error = Some("there is no reply in time".to_owned()), true),
    (|it| leave(it, Absence::WaitsForQuorum), false),
    (|it| leave(it, Absence::WaitsWithoutData(String::new())), false),
];

fn effect(states: [usize; 3]) -> Option<Stop> {
    let mut endpoints = healthy();
    endpoints.iter_mut().zip(states).for_each(|(state, at)| STATES[at].0(state));
    let cluster = Cluster::new(endpoints, NOW);
    Some(cluster.effect_of_stopping(cluster.find_member("m1").ok()?))
}

#[test]
fn no_stop_that_is_allowed_ends_a_quorum_which_serves() {
    let all = 0..STATES.len();
    for number in 0..all.end.pow(3) {
        let states = [0, 1, 2].map(|place| number / all.end.pow(place) % all.end);
        let votes = states.map(|at| STATES[at].1);
        let is_needed = votes[0] && votes[1] != votes[2] && states.contains(&0);
        let is_allowed = !matches!(effect(states), None | Some(Stop::Unsafe(_)));
        assert!(!(is_needed && is_allowed), "{states:?}");
        assert_eq!(effect(states) == Some(Stop::Safe), states == [0; 3], "{states:?}");
    }
}

#[test]
fn a_member_that_does_not_serve_can_be_mended() {
    for fault in 1..STATES.len() {
        assert_eq!(effect([fault, 0, 0]), Some(Stop::NotServing), "{fault}");
    }
    assert_eq!(effect([5, 4, 1]), Some(Stop::NoLeader));
}

#[test]
fn a_refusal_names_the_member_that_is_missing() {
    assert_eq!(effect([0, 0, 1]), Some(Stop::Unsafe("m3 does not answer: refused".to_owned())));
}

#[test]
fn only_voters_count_for_the_size_of_a_cluster() {
    let mut endpoints = healthy();
    endpoints.iter_mut().for_each(|state| state.members[2].is_learner = true);
    let cluster = Cluster::new(endpoints, NOW);
    let pauses = |name| cluster.downtime_without(cluster.find_member(name).unwrap()).is_some();
    assert_eq!(["m1", "2", "m3"].map(pauses), [true, true, false]);
}
