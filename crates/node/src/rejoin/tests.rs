//! Decisions that the simulation does not meet: other processes, names, clusters and limits.

use std::path::Path;
use std::sync::Arc;

use env::{Access, Clock as _, Disk as _, ManualClock, SimDisk};
use state::Member;

use super::*;
use crate::{Bootstrap, Stepped};

const PROCESS: u64 = 7;

fn url(at: u64) -> String {
    format!("http://10.0.0.{at}:2380")
}

fn initial_members() -> Vec<Member> {
    let all = (1..=3).map(|at| (format!("m{at}"), [url(at)]));
    let Bootstrap::New { members } = Bootstrap::with_new(all, "test") else { unreachable!() };
    members
}

/// The member `m1` with `--auto-rejoin`, and a running cluster of three that lists it.
struct Case {
    disk: SimDisk,
    clock: ManualClock,
    policy: Policy,
    list: MemberList,
    at_urls: Vec<Answer>,
    /// The positions in the list of the members that reach this process.
    callers: Vec<usize>,
    corrupt: Vec<MemberId>,
}

impl Case {
    fn new() -> Self {
        let policy = Policy {
            name: "m1".to_owned(),
            peer_urls: vec![url(1)],
            process_id: PROCESS,
            may_add: false,
            initial_members: Some(initial_members()),
            restores_snapshot: false,
        };
        let cluster_id = policy.initial_cluster_id();
        let served = |member: Member| Member { client_urls: member.peer_urls.clone(), ..member };
        let mut members: Vec<_> = initial_members().into_iter().map(served).collect();
        members.sort_by(|one, other| one.name.cmp(&other.name));
        let answer = |at| {
            let (state, process_id) = (DataState::Member, PROCESS + at - 1);
            let (has_keys, priority, max_learners) = (false, 0, 2);
            let status =
                PeerStatus { process_id, state, cluster_id, has_keys, priority, max_learners };
            Answer { url: url(at), status: Some(status), list: None }
        };
        let list = MemberList { cluster_id: cluster_id.unwrap(), members };
        let (disk, clock) = (SimDisk::new(1), ManualClock::default());
        let at_urls = (1..=3).map(answer).collect();
        Self { disk, clock, policy, list, at_urls, callers: vec![1, 2], corrupt: Vec::new() }
    }

    fn environment(&self) -> Environment {
        Environment { disk: Arc::new(self.disk.clone()), clock: Arc::new(self.clock.clone()) }
    }

    fn options() -> Options {
        let bootstrap = Some(Bootstrap::New { members: initial_members() });
        Options { auto_rejoin: true, bootstrap, ..Options::new("m1", "/data") }
    }

    fn open(&self) -> Rejoin {
        Rejoin::open(&self.environment(), Self::options()).unwrap()
    }

    fn start(&self, options: &Options) -> Result<Stepped, Fatal> {
        Stepped::bootstrap(&self.environment(), options, 8 << 10)
    }

    /// Creates the files of the member, and finds them damaged.
    fn damaged(&self) -> Option<Rejoin> {
        self.start(&Self::options()).unwrap().close().unwrap();
        let mut rejoin = self.open();
        rejoin.note_damage(&Fatal::Metadata("bad".to_owned())).then_some(rejoin)
    }

    fn act(&self, rejoin: &mut Rejoin) -> Action {
        let (list, corrupt) = (self.list.clone(), self.corrupt.clone());
        let callers = self.callers.iter().filter_map(|at| list.members.get(*at));
        let requests = callers.map(|it| StreamRequest { from: it.id, to: list.members[0].id });
        let (at_urls, stream_requests) = (self.at_urls.clone(), requests.collect());
        let quorum = Ok(Quorum { list, obstacle: None, corrupt });
        rejoin.next_action(&self.policy, &Answers { at_urls, quorum, stream_requests }).unwrap()
    }

    fn act_without_quorum(&self) -> Action {
        let (at_urls, quorum) = (self.at_urls.clone(), Err("no quorum".to_owned()));
        let answers = Answers { at_urls, quorum, stream_requests: Vec::new() };
        self.open().next_action(&self.policy, &answers).unwrap()
    }

    fn set_status(&mut self, at: usize, change: impl FnOnce(&mut PeerStatus)) {
        change(self.at_urls[at].status.as_mut().unwrap());
    }

    fn has(&self, path: &str) -> bool {
        self.disk.exists(Path::new(path)).unwrap()
    }
}

#[track_caller]
fn assert_says(action: &Action, kind: &str, words: &str) {
    let text = format!("{action:?}");
    assert!(text.starts_with(kind) && text.contains(words), "{text}");
}

#[test]
fn only_the_own_entry_is_removed_and_only_by_the_process_at_its_urls() {
    let change_and_act = |change: fn(&mut Case)| {
        let mut case = Case::new();
        change(&mut case);
        (case.act(&mut case.open()), case.has("/data/member/pintle/rejoin"))
    };
    assert_eq!(change_and_act(|_| {}), (Action::Remove(Case::new().list.members[0].id), true));
    let cases: [(fn(&mut Case), _, _); 10] = [
        (|case| case.set_status(0, |it| it.process_id = 99), "Refuse", "another process"),
        (|case| case.at_urls[0].status = None, "Refuse", "another process"),
        (|case| drop(case.at_urls.remove(0)), "Wait", "does not reach itself"),
        (|case| case.callers.clear(), "Wait", "no connection from m2, m3 has arrived"),
        (|case| case.callers = vec![0, 2], "Wait", "no connection from m2 has arrived"),
        (|case| case.corrupt = vec![MemberId(0)], "Wait", "CORRUPT alarm"),
        (|case| case.policy.name = "m9".to_owned(), "Refuse", "belongs to the member"),
        (|case| case.list.members[0].peer_urls.push(url(9)), "Refuse", "belongs to the member"),
        (|case| case.policy.name = "m2".to_owned(), "Refuse", "is in use"),
        (|case| drop(case.list.members.remove(0)), "Refuse", "with --join"),
    ];
    for (change, kind, words) in cases {
        let (action, has_marker) = change_and_act(change);
        assert_says(&action, kind, words);
        assert!(!has_marker, "{action:?}");
    }
}

#[test]
fn an_unused_id_is_taken_only_by_the_process_that_the_others_reach() {
    let mut case = Case::new();
    case.list.members[0].is_learner = true;
    case.list.members[0].client_urls.clear();
    let callers = std::mem::take(&mut case.callers);
    assert_says(&case.act(&mut case.open()), "Wait", "no connection from m2, m3 has arrived");
    case.callers = callers;
    assert_says(&case.act(&mut case.open()), "Start(Join", "");
}

#[test]
fn an_alarm_stops_a_replacement_only_if_its_member_may_run() {
    let mut case = Case::new();
    case.corrupt = vec![case.list.members[0].id, case.list.members[1].id, MemberId(99)];
    assert_says(&case.act(&mut case.open()), "Remove", "");
    case.at_urls[1].list = Some(case.list.clone());
    assert_says(&case.act(&mut case.open()), "Wait", "CORRUPT alarm");
    case.at_urls.remove(1);
    assert_says(&case.act(&mut case.open()), "Wait", "CORRUPT alarm");
}

#[test]
fn a_removed_member_joins_again_only_if_it_was_replaced_and_the_newer_id_is_gone() {
    let mut case = Case::new();
    case.start(&Case::options()).unwrap().close().unwrap();
    let note_removal = |case: &Case, change: fn(&mut MemberList)| {
        let (mut rejoin, mut list) = (case.open(), case.list.clone());
        change(&mut list);
        let answer = Answer { url: url(2), status: None, list: Some(list) };
        rejoin.note_removal(&[url(1)], &[answer]).then_some(rejoin)
    };
    assert!(note_removal(&case, |_| {}).is_none(), "the list is outdated");
    case.list.members[0].id = MemberId(99);
    let others: [fn(&mut MemberList); 3] = [
        |list| drop(list.members.remove(0)),
        |list| list.members[0].name.clear(),
        |list| list.cluster_id += 1,
    ];
    assert!(others.into_iter().all(|change| note_removal(&case, change).is_none()));

    let mut rejoin = note_removal(&case, |_| {}).unwrap();
    let callers = std::mem::take(&mut case.callers);
    assert_says(&case.act(&mut rejoin), "Wait", "may still run on another machine");
    assert!(case.open().can_restart().unwrap());
    case.callers = callers;
    assert_eq!(case.act(&mut rejoin), Action::Remove(MemberId(99)));
    case.list.members.remove(0);
    assert_eq!(case.act(&mut case.open()), Action::AddLearner);
    assert!(case.open().finish().unwrap());
    assert!(case.has(&format!("/data/member/pintle/old-{}/wal", case.clock.unix().as_secs())));
}

#[test]
fn a_second_learner_needs_a_limit_of_two_on_every_member() {
    let mut case = Case::new();
    let learner = Member { id: MemberId(4), is_learner: true, ..Member::default() };
    case.list.members.push(Member { peer_urls: vec![url(4)], ..learner });
    case.at_urls.push(Answer { url: url(4), ..case.at_urls[2].clone() });
    let with_limits = case.at_urls.clone();
    let changes: [fn(&mut Case); 3] = [
        |case| case.set_status(1, |status| status.max_learners = 1),
        |case| case.at_urls[1].status = None,
        |case| drop(case.at_urls.remove(2)),
    ];
    for change in changes {
        change(&mut case);
        assert_says(&case.act(&mut case.open()), "Wait", "no place for a learner");
        case.at_urls = with_limits.clone();
    }
    assert_says(&case.act(&mut case.open()), "Remove", "");
}

#[test]
fn a_damaged_member_keeps_its_files_if_it_was_removed_or_the_cluster_is_another() {
    let changes: [(fn(&mut Case), _); 2] = [
        (|case| drop(case.list.members.remove(0)), "If it was removed"),
        (|case| case.list.cluster_id += 1, "may be the only copy"),
    ];
    for (change, words) in changes {
        let mut case = Case::new();
        case.policy.may_add = true;
        let mut rejoin = case.damaged().unwrap();
        change(&mut case);
        assert_says(&case.act(&mut rejoin), "Refuse", words);
        assert!(case.open().can_restart().unwrap());
    }
}

#[test]
fn files_are_moved_after_the_removal_and_a_second_damage_must_be_an_hour_later() {
    let mut case = Case::new();
    let (all, mut copies) = (case.list.clone(), Vec::new());
    for _ in 0..2 {
        case.list = all.clone();
        let mut rejoin = case.damaged().unwrap();
        assert_says(&case.act(&mut rejoin), "Remove", "");
        assert!(case.has("/data/member/wal") && !case.open().can_restart().unwrap());
        let refusal = case.start(&Case::options()).err().unwrap().to_string();
        assert!(refusal.contains("has begun to replace itself"), "{refusal}");

        case.list.members.remove(0);
        assert_eq!(case.act(&mut case.open()), Action::AddLearner);
        copies.push(format!("/data/member/pintle/old-{}/snap/db", case.clock.unix().as_secs()));
        assert!(copies.iter().all(|copy| case.has(copy)) && !case.has("/data/member/wal"));
        assert!(case.open().finish().unwrap());
        case.clock.advance(MIN_TIME_BETWEEN_DAMAGES / 2);
        assert!(case.damaged().is_none());
        case.clock.advance(MIN_TIME_BETWEEN_DAMAGES / 2);
    }
    assert_eq!([case.has(&copies[0]), case.has(&copies[1])], [false, true]);
}

#[test]
fn a_marker_ends_with_a_forced_cluster_or_another_id_and_an_unknown_one_stops_the_start() {
    const PATH: &str = "/data/member/pintle/rejoin";
    let case = Case::new();
    let write = |text: &str| {
        let file = case.disk.open(Path::new(PATH), Access::Create).unwrap();
        file.set_len(0).and_then(|()| file.write_all_at(text.as_bytes(), 0)).unwrap();
    };
    case.act(&mut case.damaged().unwrap());
    case.start(&Options { force_new_cluster: true, ..Case::options() }).unwrap();
    assert!(!case.has(PATH));
    write("pintle rejoin 1\nlost - 1234 0\nreason\n");
    assert!(case.open().can_restart().unwrap() && !case.has(PATH));
    write("pintle rejoin 2\nlost - - 0\nreason\n");
    assert!(case.start(&Case::options()).err().unwrap().to_string().contains("newer version"));
}

#[test]
fn a_cluster_is_formed_only_with_members_that_form_the_same_one() {
    let act = |change: fn(&mut Case)| {
        let mut case = Case::new();
        case.set_status(1, |status| status.state = DataState::Empty);
        case.set_status(2, |status| status.state = DataState::Fresh);
        change(&mut case);
        case.act_without_quorum()
    };
    let restored = |case: &mut Case| case.set_status(2, |status| status.has_keys = true);
    assert_says(&act(|_| {}), "Start(New", "");
    assert_says(&act(restored), "Wait", "m3 was restored");
    assert_says(&act(|case| case.set_status(1, |it| it.cluster_id = Some(1))), "Wait", "another");
    assert_says(&act(|case| case.policy.initial_members = None), "Wait", "utl recover");
    assert_says(&act(|case| drop(case.at_urls.remove(1))), "Wait", "no answer from m2,");
    let etcd = |case: &mut Case| {
        (case.at_urls[1].status, case.at_urls[1].list) = (None, Some(case.list.clone()));
    };
    assert_says(&act(etcd), "Wait", "m2 belongs to a cluster");
}

#[test]
fn the_second_of_two_voters_starts_without_a_quorum_only_if_it_has_never_served() {
    let mut case = Case::new();
    case.list.members.pop();
    case.at_urls[1].list = Some(case.list.clone());
    assert_says(&case.act_without_quorum(), "Wait", "utl recover");
    case.list.members[0].client_urls.clear();
    case.at_urls[1].list = Some(case.list.clone());
    assert_says(&case.act_without_quorum(), "Start(Join", "");
}
