//! The states of members that report no status.

use std::collections::BTreeSet;

use super::*;
use crate::Refusal;

fn all_states() -> [Absence; 6] {
    let reason = || "reason".to_owned();
    [
        Absence::down(reason()),
        Absence::Down { reason: reason(), accepts_connections: true },
        Absence::WaitsForQuorum,
        Absence::WaitsWithoutData(reason()),
        Absence::InOtherCluster(7),
        Absence::RefusesLogin { refusal: Refusal::Token, reason: reason() },
    ]
}

#[test]
fn each_state_has_its_own_remedy_and_only_a_stopped_member_is_to_be_started() {
    let mut remedies = BTreeSet::new();
    for (at, absence) in all_states().into_iter().enumerate() {
        let mut endpoints = healthy();
        leave(&mut endpoints[1], absence.clone());
        let cluster = compared(endpoints);
        assert!(cluster.overview().contains(&format!("10.0.0.2:2379  {}\n", absence.state())));
        let error = problems_of(&cluster).into_iter().find(|it| it.severity == Severity::Error);
        let remedy = error.expect("an absent member is an error").remedy;
        assert_eq!(remedy.starts_with("start it"), at == 0, "{remedy}");
        assert_eq!(remedy.contains("member remove"), at < 2, "{remedy}");
        assert!(remedies.insert(remedy));
    }
}

#[test]
fn a_recovery_is_the_first_advice_only_if_too_few_voters_have_data() {
    let [down, _, waiting, empty, ..] = all_states();
    for (absences, words) in [
        ([&down, &down], "start the missing members"),
        ([&down, &empty], "start the missing members"),
        ([&waiting, &empty], "reach each other's peer URLs"),
        ([&empty, &empty], "if their volumes are only missing"),
    ] {
        let mut endpoints = healthy();
        endpoints[0].read = Some(Err("there is no leader".to_owned()));
        for (state, absence) in endpoints[1..].iter_mut().zip(absences) {
            leave(state, absence.clone());
        }
        let remedy = problems(endpoints).remove(0).remedy;
        assert!(remedy.contains(words), "{absences:?}: {remedy}");
    }
}

#[test]
fn a_member_that_has_formed_its_own_cluster_is_named_and_the_others_are_still_examined() {
    let mut endpoints = healthy();
    status(&mut endpoints[0]).header = Some(ResponseHeader { cluster_id: 7, ..Default::default() });
    status(&mut endpoints[0]).raft_applied_index += 1;
    endpoints[0].members.truncate(1);
    endpoints.pop();
    let texts = Vec::from_iter(problems(endpoints).into_iter().map(|finding| finding.text));
    let expected = "m1 (http://10.0.0.1:2379) is in another cluster: that one has the id 7";
    assert!(texts.len() > 1 && texts.contains(&expected.to_owned()), "{texts:?}");
}

#[test]
fn without_a_member_list_the_endpoints_show_whether_waiting_helps() {
    let [down, _, waiting, empty, ..] = all_states();
    for (absences, is_lost) in [
        ([&empty, &empty, &empty], true),
        ([&waiting, &empty, &empty], true),
        ([&waiting, &down, &empty], false),
        ([&down, &down, &down], false),
    ] {
        let mut endpoints = healthy();
        for (state, absence) in endpoints.iter_mut().zip(absences) {
            state.disown(absence.clone());
        }
        let remedies = String::from_iter(problems(endpoints).into_iter().map(|it| it.remedy));
        assert_eq!(remedies.contains("pintle recover"), is_lost, "{remedies}");
        assert_eq!(remedies.to_lowercase().contains("start it, "), !is_lost, "{remedies}");
    }
}
