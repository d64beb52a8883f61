//! The five rules, and the format of the marker.

use pintle_state::MemberChange;

use super::*;
use crate::storage::marker_file;

/// Returns a cluster that has removed `m1`, and a process that was started to bring it back.
fn removed() -> (Case, Rejoin) {
    let mut case = Case::new();
    let mut rejoin = case.returning();
    case.list.members.remove(0);
    case.at_urls[1].knows_removal = true;
    assert!(rejoin.note_removal());
    (case, rejoin)
}

fn unused_learner() -> Member {
    Member { id: MemberId(99), peer_urls: vec![url(1)], is_learner: true, ..Member::default() }
}

#[test]
fn files_are_given_up_only_with_a_proof_that_the_cluster_has_their_data() {
    let own_id = Case::new().list.members[0].id.0;
    for (known_members, seen_removal, knows_removal, revision, words) in [
        (2, None, true, 1, "AddLearner"),
        (1, Some(own_id), true, 1, "AddLearner"),
        (1, Some(7), true, 1, "by --force-new-cluster"),
        (0, Some(own_id), true, 1, "by --force-new-cluster"),
        (2, None, false, 1, "no voter knows"),
        (2, None, true, 0, "an older revision"),
    ] {
        let (mut case, mut rejoin) = removed();
        case.list.members[known_members..].iter_mut().for_each(|member| member.id.0 += 1);
        case.set_status(1, |status| status.removed_ids.extend(seen_removal));
        case.at_urls[1].knows_removal = knows_removal;
        let mut answers = case.answers();
        answers.quorum.as_mut().unwrap().revision = revision;
        assert_says(&rejoin.next_action(&case.policy, &answers).unwrap(), "", words);
        assert_eq!(case.has("/data/member/wal"), words != "AddLearner");
    }
}

#[test]
fn a_removed_member_returns_only_to_a_cluster_that_its_options_name() {
    for (given, action) in [(2, "AddLearner"), (8, "AddLearner"), (9, "Wait")] {
        let (mut case, mut rejoin) = removed();
        case.at_urls.push(Answer { url: url(8), ..case.at_urls[2].clone() });
        case.policy.given_urls = vec![url(1), url(given)];
        assert_says(&case.act(&mut rejoin), action, "");
    }
}

#[test]
fn files_are_not_given_up_to_a_cluster_with_another_founding() {
    let ids: Vec<_> = Case::new().list.members.iter().map(|member| member.id.0).collect();
    let founding = |request_id, ids: &[u64]| Founding { request_id, member_ids: ids.to_vec() };
    for (own, theirs, is_founder, action) in [
        (Some(founding(5, &ids)), founding(5, &ids), true, "AddLearner"),
        (Some(founding(6, &ids)), founding(5, &ids), true, "Refuse"),
        (Some(founding(6, &ids)), founding(5, &ids), false, "Refuse"),
        // Its files are from etcd, or it is a later member.
        (None, founding(5, &ids), true, "Refuse"),
        (None, founding(5, &ids), false, "AddLearner"),
        (None, founding(5, &ids[1..]), true, "AddLearner"),
    ] {
        let (mut case, mut rejoin) = removed();
        case.store_members(&Case::new().list.members);
        assert!(rejoin.can_restart().is_ok());
        if let Some(own) = own {
            let text = format!("pintle founding 1\n{}\n", own.encode());
            let path = Path::new("/data/member/pintle/founding");
            marker_file::write(&case.disk, path, &text).unwrap();
        }
        case.set_status(2, |it| (it.founding, it.is_founder) = (Some(theirs), is_founder));
        assert_says(&case.act(&mut rejoin), action, "");
        assert_eq!(case.has("/data/member/wal"), action == "Refuse");
    }
}

#[test]
fn a_member_vouches_for_removals_by_a_quorum_but_not_for_forced_ones() {
    let case = Case::new();
    drop(case.returning());
    // The forced entries are applied only at the next start.
    case.start(&Options { force_new_cluster: true, ..Case::options() }).unwrap();
    let mut member = case.start(&Case::options()).unwrap();
    member.step(case.clock.now()).unwrap();
    let learner = Member { peer_urls: vec![url(4)], ..unused_learner() };
    for change in [MemberChange::Add(learner), MemberChange::Remove(MemberId(99))] {
        member.change_members(&change);
        member.step(case.clock.now()).unwrap();
    }
    drop(member);
    assert_eq!(case.start(&Case::options()).unwrap().peer_status().removed_ids, [99]);
}

#[test]
fn a_member_that_has_seen_its_removal_stays_out_until_a_learner_is_added_for_it() {
    let (mut case, mut rejoin) = removed();
    rejoin.note_serving().unwrap();
    for _ in 0..2 {
        assert_says(&case.act(&mut rejoin), "Wait", "pintle member add m1 --learner");
        case.clock.advance(Duration::from_secs(3600));
    }
    case.list.members.insert(0, unused_learner());
    let callers = std::mem::take(&mut case.callers);
    assert_says(&case.act(&mut rejoin), "Wait", "may still run on another machine");
    assert!(case.open().can_restart().unwrap());
    case.callers = callers;
    assert_says(&case.act(&mut rejoin), "Start(Join", "member_id: 99");
}

#[test]
fn a_removed_member_exits_once_a_later_list_of_its_cluster_has_no_successor() {
    let (mut case, _) = removed();
    let mut rejoin = case.open();
    assert!(rejoin.note_removal());
    for (list, action) in [(Case::new().list, "Wait"), (case.list.clone(), "Leave")] {
        case.at_urls[1].list = Some(list);
        let answers = case.answers_without_quorum();
        assert_says(&rejoin.next_action(&case.policy, &answers).unwrap(), action, "");
    }
    let successor = Member { name: "m1".to_owned(), client_urls: vec![url(1)], ..unused_learner() };
    case.list.members.insert(0, Member { name: "other".to_owned(), ..successor.clone() });
    assert_says(&case.act(&mut rejoin), "Leave", "");
    case.list.members[0] = successor;
    assert_eq!(case.act(&mut rejoin), Action::Remove(MemberId(99)));
    assert!(rejoin.status(&case.policy).was_voter);
}

#[test]
fn a_clone_does_not_add_its_removed_original_again_also_after_a_restart() {
    let mut case = Case::new();
    (case.policy.may_add, case.callers) = (true, Vec::new());
    let mut clone = case.open();
    assert_says(&case.act(&mut clone), "Wait", "may still run on another machine");
    case.list.members.remove(0);
    assert_says(&case.act(&mut clone), "Refuse", "stays out");
    assert_says(&case.act(&mut case.open()), "Refuse", "stays out");
}

#[test]
fn no_cluster_forms_until_each_caller_has_answered_that_it_is_empty() {
    for has_password in [false, true] {
        let mut case = Case::new();
        case.policy.has_password = has_password;
        (1..3).for_each(|at| case.set_status(at, |status| status.state = DataState::Empty));
        let (mut rejoin, mut answers) = (case.open(), case.answers_without_quorum());
        assert_says(&rejoin.next_action(&case.policy, &answers).unwrap(), "Wait", "listen");
        assert_eq!(rejoin.status(&case.policy).state, DataState::Listening);
        case.clock.advance(LISTENING_TIME);
        for answer in [None, Some(Answer::new(url(4), None, Some(case.list.clone())))] {
            answers.strangers = vec![(url(4), answer)];
            assert_says(&rejoin.next_action(&case.policy, &answers).unwrap(), "Wait", "--join");
            assert_eq!(rejoin.status(&case.policy).state, DataState::Member);
        }
        assert_eq!(rejoin.known_urls().count(), usize::from(!has_password));
        answers.strangers[0].1 = Some(Answer::new(url(4), Some(PeerStatus::default()), None));
        assert_says(&rejoin.next_action(&case.policy, &answers).unwrap(), "Start(New", "");
        case.set_status(2, |status| status.state = DataState::Listening);
        assert_says(&case.act_without_quorum(), "Wait", "listen");
    }
}

#[test]
fn a_waiting_machine_takes_the_vote_of_a_removed_voter_but_not_of_one_that_heals() {
    for heals in [false, true] {
        let mut case = Case::new();
        case.list.members.remove(0);
        (case.policy.may_add, case.policy.max_voters) = (true, Some(2));
        assert_eq!(case.act(&mut case.open()), Action::AddLearner);
        case.set_status(1, |status| status.max_learners = 1);
        case.set_status(2, |status| status.was_voter = true);
        let mut spare = case.open();
        assert_says(&case.act(&mut spare), "Wait", "Raise --max-learners");
        let answer = case.at_urls.pop();
        assert_says(&case.act(&mut spare), "Wait", "pintle member remove");
        case.list.members.pop();
        assert_says(&case.act(&mut spare), "Wait", "");
        case.at_urls.extend(answer.filter(|_| heals));
        assert_says(&case.act(&mut spare), if heals { "Wait" } else { "AddLearner" }, "");
    }
}

#[test]
fn a_learner_that_an_operator_has_added_in_the_way_of_etcd_asks_for_no_vote() {
    for adds_itself in [false, true] {
        let mut case = Case::new();
        (case.policy.may_add, case.policy.keeps_added_role) = (true, true);
        let (mut rejoin, old) = (case.open(), case.list.members.remove(0));
        if adds_itself {
            assert_eq!(case.act(&mut rejoin), Action::AddLearner);
        }
        let (id, peer_urls) = (MemberId(9), old.peer_urls);
        case.list
            .members
            .insert(0, Member { id, peer_urls, is_learner: true, ..Member::default() });
        assert_says(&case.act(&mut case.open()), "Start", "");
        assert_eq!(case.open().promotion(id, None).is_needless(&case.list), !adds_itself);
    }
}

#[test]
fn a_learner_keeps_its_role_after_a_restart_and_after_a_loss_of_its_data() {
    let mut case = Case::new();
    case.list.members[0].is_learner = true;
    let stays = |max_voters| case.open().promotion(MemberId(9), max_voters).is_needless(&case.list);
    assert!(stays(Some(3)) && stays(None));
    assert_says(&case.act(&mut case.open()), "Remove", "");
    assert!(stays(Some(3)) && !stays(None));
}

#[test]
fn markers_keep_their_format() {
    for (text, has_loss, role) in [
        ("joining a1 - 5\n", false, Role::Undecided),
        ("joining a1 - 5\n\nit has not served yet", false, Role::Undecided),
        ("lost - - 5\ntwo\nlines", true, Role::Undecided),
        ("removing a1 b 5\nwhy\nit was a learner\nits earlier ids were 1f 2e", true, Role::Learner),
        ("joining a1 b 5\nwhy\nit has not served yet\nit was a voter", true, Role::Voter),
    ] {
        let text = format!("pintle rejoin 1\n{text}\n");
        let marker = Marker::decode(&text).unwrap();
        assert_eq!(
            (marker.encode(), marker.loss().is_some(), marker.role()),
            (text, has_loss, role)
        );
    }
}

#[test]
fn an_empty_member_that_was_removed_can_be_added_again_as_the_second_voter() {
    let mut case = Case::new();
    case.write_marker(&format!("lost {:x} 99 0\nremoved", case.list.cluster_id));
    case.list.members.pop();
    case.list.members[0].client_urls.clear();
    case.at_urls[1].list = Some(case.list.clone());
    assert!(status_at_start(&case.environment(), &Case::options()).is_ok());
    case.callers.clear();
    assert_says(&case.act_without_quorum(), "Start(Join", "");
}

#[test]
fn an_outdated_list_does_not_keep_a_wanted_member_out() {
    for (listing, action) in [([3, 4], "AddLearner"), ([2, 3], "Wait")] {
        let ((case, mut rejoin), old) = (removed(), Case::new().list);
        let ids = (old.cluster_id, old.members[0].id.0);
        let answers = listing.map(|at| Answer::new(url(at), None, Some(old.clone())));
        assert_eq!(rejoin.note_answers_at_start(ids, &[url(1)], &answers), Ok(()));
        assert_says(&case.act(&mut rejoin), action, "");
    }
}

#[test]
fn a_rolled_back_member_replaces_itself_only_while_it_still_joins() {
    let case = Case::new();
    assert!(!case.returning().note_damage(&Fatal::RolledBack));
    case.write_marker("joining - - 0\n\nit has not served yet");
    let mut rejoin = case.open();
    assert!(rejoin.note_damage(&Fatal::RolledBack));
    assert_says(&case.act(&mut rejoin), "Remove", "");
}

#[test]
fn an_outdated_machine_cannot_make_a_listed_member_give_up_its_files() {
    let mut case = Case::new();
    let (mut rejoin, ids) = (case.returning(), (case.list.cluster_id, case.list.members[0].id.0));
    case.at_urls[1].knows_removal = true;
    rejoin.note_answers_at_start(ids, &[url(1)], &case.at_urls).unwrap();
    assert!(rejoin.can_restart().unwrap() && rejoin.note_removal());
    assert_says(&case.act(&mut rejoin), "Refuse", "a quorum lists it");
}

#[test]
fn a_log_and_a_db_file_that_do_not_fit_are_given_up_only_if_they_share_a_volume() {
    let case = Case::new();
    let missing = pintle_wal::snap::read(&case.disk, Path::new("/data/missing.snap")).unwrap_err();
    for failure in [
        Fatal::DbWithoutLog("/data".into()),
        Fatal::LogBehindDb { last: 1, applied: 2 },
        Fatal::DbBehindSnapshot { consistent_index: 1, snapshot_index: 2 },
        Fatal::V2Snapshot(missing),
    ] {
        let options = Options { wal_dir: Some("/log".into()), ..Case::options() };
        assert!(!Rejoin::open(&case.environment(), options).unwrap().note_damage(&failure));
        assert!(case.open().note_damage(&failure));
    }
}

#[test]
fn a_damaged_member_keeps_a_readable_db_file_that_is_ahead_of_the_cluster() {
    for (revision, words) in [(0, "an older revision"), (1, "Remove")] {
        let case = Case::new();
        let mut rejoin = case.returning();
        case.store_members(&case.list.members);
        assert!(rejoin.can_restart().unwrap());
        assert!(rejoin.note_damage(&Fatal::Metadata("bad".to_owned())));
        let mut answers = case.answers();
        answers.quorum.as_mut().unwrap().revision = revision;
        assert_says(&rejoin.next_action(&case.policy, &answers).unwrap(), "", words);
    }
}

#[test]
fn a_third_voter_that_may_have_been_wiped_waits_for_a_quorum_and_names_the_way_out() {
    let mut case = Case::new();
    case.policy.initial_members = None;
    case.list.members[0].client_urls.clear();
    case.list.members[0].name.clear();
    case.at_urls[1].list = Some(case.list.clone());
    assert_says(&case.act_without_quorum(), "Wait", "start it once with the state existing");
}

#[test]
fn a_removed_member_starts_again_only_once_those_who_have_confirmed_that_are_wiped_or_list_it() {
    for (is_forced, is_empty, is_committed, action) in [
        (false, true, false, "Restart"),
        (false, false, true, "Restart"),
        (false, true, true, "Wait"),
        (true, true, false, "Wait"),
    ] {
        let (mut case, mut rejoin) = removed();
        let own_id = Case::new().list.members[0].id.0;
        case.set_status(2, |status| status.removed_ids.extend(is_committed.then_some(own_id)));
        rejoin.options.force_new_cluster = is_forced;
        rejoin.note_serving().unwrap();
        let mut act =
            |case: &Case| rejoin.next_action(&case.policy, &case.answers_without_quorum()).unwrap();
        case.at_urls[2].list = Some(case.list.clone());
        assert_says(&act(&case), "Wait", "stays out");
        // The answer of another member does not make up for its silence.
        let confirmer = case.at_urls.pop().unwrap();
        case.at_urls[1].list = Some(Case::new().list);
        assert_says(&act(&case), "Wait", "");
        case.at_urls[1].list = None;
        case.at_urls.push(Answer { list: (!is_empty).then(|| Case::new().list), ..confirmer });
        case.set_status(2, |it| it.state = if is_empty { DataState::Empty } else { it.state });
        assert_says(&act(&case), action, "");
        assert_eq!(rejoin.can_restart().unwrap(), action == "Restart");
        // This was no start of a process, so it takes back no later removal.
        assert!(rejoin.note_removal());
        assert_says(&case.act(&mut rejoin), "Wait", "stays out");
    }
}

#[test]
fn a_learner_confirms_only_a_removal_that_it_has_seen_committed_and_is_then_asked_again() {
    for has_seen in [false, true] {
        let (mut case, mut rejoin) = removed();
        let own_id = Case::new().list.members[0].id.0;
        case.list.members.push(Member { peer_urls: vec![url(4)], ..unused_learner() });
        let list = Some(case.list.clone());
        case.at_urls.push(Answer { url: url(4), list, ..case.at_urls[2].clone() });
        case.set_status(3, |status| {
            status.removed_ids = Vec::from_iter(has_seen.then_some(own_id))
        });
        rejoin.next_action(&case.policy, &case.answers_without_quorum()).unwrap();
        assert_eq!(rejoin.known_urls().any(|known| known == url(4)), has_seen);
    }
}

#[test]
fn an_added_member_needs_no_client_urls_if_a_quorum_awaits_it_and_it_has_never_started() {
    let starts_after = |change: fn(&mut Case)| {
        let mut case = Case::new();
        (case.policy.keeps_added_role, case.policy.initial_members) = (true, None);
        let (mut list, id) = (case.list.clone(), case.list.members[0].id);
        list.members[0] = Member { id, peer_urls: vec![url(1)], ..Member::default() };
        case.at_urls[1..].iter_mut().for_each(|answer| answer.list = Some(list.clone()));
        change(&mut case);
        case.act_without_quorum() == Action::StartAsAdded(id)
    };
    assert!(starts_after(|_| {}));
    assert!(!starts_after(|case| case.policy.keeps_added_role = false));
    assert!(!starts_after(|case| case.at_urls[2].list = Some(case.list.clone())));
    assert!(!starts_after(|case| case.at_urls[2].list = None));
    assert!(!starts_after(|case| case.callers.truncate(1)));
    assert!(!starts_after(|case| drop(case.damaged())));
}

#[test]
fn a_sole_founder_starts_although_its_url_leads_to_another_sole_member() {
    for (members, kind) in [(1, "Start"), (3, "Refuse")] {
        let mut case = Case::new();
        case.policy.initial_members = Some(case.list.members[..1].to_vec());
        case.list.members.truncate(members);
        case.at_urls = vec![Answer::new(url(1), None, Some(case.list.clone()))];
        assert_says(&case.act_without_quorum(), kind, "");
    }
}
