//! Decisions that the simulation does not meet: other processes, names, clusters and limits.

mod rules;

use std::path::Path;
use std::sync::Arc;

use pintle_env::{Access, Clock as _, Disk as _, ManualClock, SimDisk};
use pintle_state::Member;

use super::*;
use crate::{Bootstrap, RejoinOptions, Stepped};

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
            initial_members: Some(initial_members()),
            ..Policy::default()
        };
        let cluster_id = policy.initial_cluster_id();
        let served = |member: Member| Member { client_urls: member.peer_urls.clone(), ..member };
        let mut members: Vec<_> = initial_members().into_iter().map(served).collect();
        members.sort_by(|one, other| one.name.cmp(&other.name));
        let answer = |at| {
            let (state, process_id) = (DataState::Member, PROCESS + at - 1);
            let status = PeerStatus {
                process_id,
                state,
                cluster_id,
                max_learners: 2,
                ..PeerStatus::default()
            };
            Answer::new(url(at), Some(status), None)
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
        Options {
            rejoin: RejoinOptions { is_automatic: true, ..RejoinOptions::default() },
            bootstrap,
            ..Options::new("m1", "/data")
        }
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

    /// Opens the files of a member that has run, with `--rejoin-if-removed` and a delay.
    fn returning(&self) -> Rejoin {
        let mut member = self.start(&Self::options()).unwrap();
        member.step(self.clock.now()).and_then(|()| member.close()).unwrap();
        let rejoin_delay = Duration::from_secs(300);
        let options = Options {
            rejoin: RejoinOptions {
                if_removed: true,
                delay: rejoin_delay,
                ..Self::options().rejoin
            },
            ..Self::options()
        };
        Rejoin::open(&self.environment(), options).unwrap()
    }

    fn answers(&self) -> Answers {
        let (list, corrupt) = (self.list.clone(), self.corrupt.clone());
        let callers = self.callers.iter().filter_map(|at| list.members.get(*at));
        let requests = callers.map(|it| StreamRequest { from: it.id, to: list.members[0].id });
        let (at_urls, stream_requests) = (self.at_urls.clone(), requests.collect());
        let quorum = Ok(Quorum { list, revision: 1, obstacle: None, corrupt });
        Answers {
            at_urls,
            quorum,
            stream_requests,
            strangers: Vec::new(),
            is_asked_by_others: false,
        }
    }

    fn act(&self, rejoin: &mut Rejoin) -> Action {
        rejoin.next_action(&self.policy, &self.answers()).unwrap()
    }

    fn add_learner(&mut self) {
        let learner = Member { id: MemberId(4), is_learner: true, ..Member::default() };
        self.list.members.push(Member { peer_urls: vec![url(4)], ..learner });
        self.at_urls.push(Answer { url: url(4), ..self.at_urls[2].clone() });
    }

    fn answers_without_quorum(&self) -> Answers {
        let quorum = Err(NoQuorum("no quorum".to_owned()));
        let is_asked_by_others = !self.callers.is_empty();
        Answers { quorum, is_asked_by_others, ..self.answers() }
    }

    fn act_without_quorum(&self) -> Action {
        let (mut rejoin, answers) = (self.open(), self.answers_without_quorum());
        rejoin.next_action(&self.policy, &answers).unwrap();
        self.clock.advance(LISTENING_TIME);
        rejoin.next_action(&self.policy, &answers).unwrap()
    }

    fn set_status(&mut self, at: usize, change: impl FnOnce(&mut PeerStatus)) {
        change(self.at_urls[at].status.as_mut().unwrap());
    }

    fn write_marker(&self, text: &str) {
        let marker = Marker::decode(&format!("pintle rejoin 1\n{text}\n")).unwrap();
        marker.write(&self.disk, &pintle_datadir::MemberDir::of(Path::new("/data"))).unwrap();
    }

    /// Replaces the members in the db file.
    fn store_members(&self, members: &[Member]) {
        let state = open_db(&self.environment(), &Self::options()).unwrap().unwrap();
        let (backend, voters) = (&state.views().backend, Default::default());
        pintle_state::replace_members(backend, members, &voters, pintle_state::EntryId::default())
            .unwrap();
        backend.seal();
        backend.commit_sealed().unwrap();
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
fn an_entry_in_another_spelling_is_taken_only_if_it_is_unused_and_leads_to_this_process() {
    for (name, process_id, action) in
        [("", PROCESS, "Start(Join"), ("", 99, "Refuse"), ("m1", PROCESS, "Refuse")]
    {
        let (mut case, url) = (Case::new(), "http://m1.test:2380".to_owned());
        let (id, name, peer_urls) = (MemberId(99), name.to_owned(), vec![url.clone()]);
        let client_urls = if name.is_empty() { Vec::new() } else { peer_urls.clone() };
        case.list.members[0] = Member { id, name, peer_urls, client_urls, is_learner: true };
        case.at_urls[1].list = Some(case.list.clone());
        case.at_urls.push(Answer { url, ..case.at_urls[0].clone() });
        case.set_status(3, |status| status.process_id = process_id);
        assert_says(&case.act(&mut case.open()), action, "");
    }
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
fn a_learner_that_has_not_served_starts_again_only_while_its_id_is_unused() {
    let stopped_learner = || {
        let mut case = Case::new();
        let own = &mut case.list.members[0];
        (own.is_learner, own.client_urls) = (true, Vec::new());
        let Action::Start(bootstrap) = case.act(&mut case.open()) else { panic!("it waits") };
        let options = Options { bootstrap: Some(bootstrap), ..Case::options() };
        case.start(&options).unwrap().close().unwrap();
        assert!(!case.open().can_restart().unwrap());
        case
    };
    let case = stopped_learner();
    assert_says(&case.act_without_quorum(), "Wait", "no quorum");
    let mut answers = case.answers();
    answers.quorum.as_mut().unwrap().obstacle = Some("its own files fill the disk".to_owned());
    assert_says(&case.open().next_action(&case.policy, &answers).unwrap(), "Start(Join", "");
    case.open().note_serving().unwrap();
    assert!(case.open().can_restart().unwrap());

    // It was killed just as it began to serve, or another disk has served with the id.
    for (is_learner, auto_rejoin) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut case = stopped_learner();
        let own = &mut case.list.members[0];
        (own.is_learner, own.client_urls) = (is_learner, vec![url(1)]);
        let options = Options {
            rejoin: RejoinOptions { is_automatic: auto_rejoin, ..Case::options().rejoin },
            ..Case::options()
        };
        let open = |case: &Case| Rejoin::open(&case.environment(), options.clone()).unwrap();
        if !is_learner && !auto_rejoin {
            assert_says(&case.act(&mut open(&case)), "Refuse", "");
            assert!(case.start(&Case::options()).is_ok(), "its log starts without healing");
            continue;
        }
        case.corrupt = vec![MemberId(0)];
        assert_says(&case.act(&mut open(&case)), "Wait", "CORRUPT alarm");
        case.corrupt.clear();
        let mut answers = case.answers();
        answers.quorum.as_mut().unwrap().obstacle = Some("no rights".to_owned());
        assert_says(&open(&case).next_action(&case.policy, &answers).unwrap(), "Wait", "no rights");
        if is_learner {
            let silent = case.at_urls.pop();
            assert_says(&case.act(&mut open(&case)), "Wait", "too few voters run");
            case.at_urls.extend(silent);
        }
        assert_eq!(open(&case).old_ids(), [0; 0]);
        (0..2).for_each(|_| assert_says(&case.act(&mut open(&case)), "Remove", ""));
        assert_eq!(case.start(&Case::options()).is_ok(), is_learner, "it may still be promoted");
        if !auto_rejoin {
            case.list.members[0].is_learner = false;
            assert_says(&case.act(&mut open(&case)), "Refuse", "--auto-rejoin");
        }
        case.list.members.remove(0);
        assert_eq!(case.act(&mut open(&case)), Action::AddLearner);
    }
    // An operator has promoted it, and there is no quorum without it.
    for (voters, has_served, action) in
        [(2, false, "Start(Join"), (4, false, "Start(Join"), (2, true, "Wait")]
    {
        let mut case = stopped_learner();
        case.add_learner();
        case.list.members.truncate(voters);
        case.list.members.iter_mut().for_each(|member| member.is_learner = false);
        case.list.members[0].client_urls.extend(has_served.then(|| url(1)));
        case.at_urls[1].list = Some(case.list.clone());
        assert_says(&case.act_without_quorum(), action, "");
    }
    let mut case = stopped_learner();
    case.list.members.remove(0);
    assert_says(&case.act(&mut case.open()), "Refuse", "stays out");
}

#[test]
fn a_marker_that_says_unserved_is_outdated_once_the_db_file_has_the_own_urls() {
    for has_served in [false, true] {
        let case = Case::new();
        case.start(&Case::options()).unwrap().close().unwrap();
        let own = if has_served { &case.list.members[0] } else { &case.list.members[1] };
        case.store_members(std::slice::from_ref(own));
        case.write_marker("joining - - 0\n\nit has not served yet");
        assert_eq!(case.open().can_restart().unwrap(), has_served);
    }
}

#[test]
fn a_second_replacement_before_the_end_of_the_first_keeps_both_ids() {
    let mut case = Case::new();
    let first = case.list.members[0].id;
    assert_eq!(case.act(&mut case.open()), Action::Remove(first));
    (case.list.members[0].id, case.list.members[0].is_learner) = (MemberId(99), true);
    assert_eq!(case.act(&mut case.open()), Action::Remove(MemberId(99)));
    let rejoin = case.open();
    assert_eq!(
        (rejoin.old_ids(), rejoin.status(&case.policy).was_voter),
        (vec![first.0, 99], true)
    );
    assert_eq!(rejoin.reason(), Some("it has no data"));
}

#[test]
fn a_learner_that_was_removed_before_it_has_served_stays_out_after_a_restart() {
    for (rejoin_delay_at_start, has_asked, action) in
        [(false, false, "AddLearner"), (true, false, "Wait"), (true, true, "AddLearner")]
    {
        let mut case = Case::new();
        case.start(&Case::options()).unwrap().close().unwrap();
        let own = case.list.members.remove(0);
        let old_id = if has_asked { own.id.to_string() } else { "-".to_owned() };
        case.write_marker(&format!("joining - {old_id} 0\n\nit has not served yet"));
        case.at_urls[1].knows_removal = true;
        let (rejoin_if_removed, rejoin_delay) = (true, Duration::from_secs(300));
        let options = Options {
            rejoin: RejoinOptions {
                if_removed: rejoin_if_removed,
                delay: rejoin_delay,
                delay_at_start: rejoin_delay_at_start,
                ..Case::options().rejoin
            },
            ..Case::options()
        };
        assert_says(
            &case.act(&mut Rejoin::open(&case.environment(), options).unwrap()),
            action,
            "",
        );
    }
}

#[test]
fn a_volume_that_is_mounted_while_the_member_waits_ends_it_without_a_change() {
    for dir in ["/data/member", "/data/member/wal", "/data/member/snap"].map(Path::new) {
        let (case, away) = (Case::new(), Path::new("/data/away"));
        case.start(&Case::options()).unwrap().close().unwrap();
        case.disk.rename(dir, away).unwrap();
        let mut rejoin = case.open();
        if rejoin.can_restart().unwrap() {
            assert!(rejoin.note_damage(&Fatal::Metadata("the db file is missing".to_owned())));
        }
        case.disk.rename(away, dir).unwrap();
        assert_says(&case.act(&mut rejoin), "Refuse", "mounted late");
        assert!(case.open().can_restart().unwrap());
    }
}

#[test]
fn a_volume_that_is_mounted_after_the_removal_ends_the_member_only_once_it_is_added_again() {
    let (mut case, away) = (Case::new(), Path::new("/data/away"));
    let dirs =
        ["wal", "snap"].map(|it| (Path::new("/data/member").join(it), away.with_extension(it)));
    case.start(&Case::options()).unwrap().close().unwrap();
    dirs.iter().for_each(|(dir, away)| case.disk.rename(dir, away).unwrap());
    let mut rejoin = case.open();
    assert_says(&case.act(&mut rejoin), "Remove", "");
    let old = case.list.members.remove(0);
    assert_eq!(case.act(&mut rejoin), Action::AddLearner);
    dirs.iter().for_each(|(dir, away)| case.disk.rename(away, dir).unwrap());
    let silence = Answers { quorum: Err(NoQuorum("no quorum".to_owned())), ..case.answers() };
    assert_says(&rejoin.next_action(&case.policy, &silence).unwrap(), "Wait", "no quorum");
    assert_eq!(case.act(&mut rejoin), Action::AddLearner);
    let learner = Member { id: MemberId(99), is_learner: true, ..Member::default() };
    case.list.members.insert(0, Member { peer_urls: old.peer_urls, ..learner });
    assert_says(&case.act(&mut rejoin), "Refuse", "mounted late");
}

#[test]
fn another_cluster_is_refused_without_asking_its_quorum() {
    let mut case = Case::new();
    case.write_marker(&format!("joining {:x} - 0\n", case.list.cluster_id));
    let other = MemberList { cluster_id: 1, ..case.list.clone() };
    case.at_urls[1].list = Some(other);
    assert_says(&case.act_without_quorum(), "Refuse", "may be the only copy");
    case.at_urls[2].list = Some(case.list.clone());
    assert_says(&case.act_without_quorum(), "Wait", "no quorum");
}

#[test]
fn the_removal_of_a_learner_delays_a_new_member_but_no_replacement() {
    for is_new in [true, false] {
        let mut case = Case::new();
        let options = Options {
            rejoin: RejoinOptions { delay: Duration::from_secs(300), ..Case::options().rejoin },
            ..Case::options()
        };
        let mut rejoin = Rejoin::open(&case.environment(), options).unwrap();
        case.policy.may_add = true;
        case.list.members.retain(|member| !is_new || member.name != "m1");
        case.add_learner();
        case.set_status(1, |status| status.max_learners = 1);
        assert_says(&case.act(&mut rejoin), "Wait", "no place for a learner");
        case.list.members.pop();
        if is_new {
            assert_says(&case.act(&mut rejoin), "Wait", "--rejoin-delay");
            continue;
        }
        assert_says(&case.act(&mut rejoin), "Remove", "");
        case.list.members.remove(0);
        assert_eq!(case.act(&mut rejoin), Action::AddLearner);
        let promotion = case.open().promotion(MemberId(9), Some(1));
        assert!(!promotion.is_needless(&case.list), "it was a voter, also after a restart");
    }
}

#[test]
fn a_removed_member_returns_although_its_log_does_not_tell_its_id() {
    let mut case = Case::new();
    let mut rejoin = case.returning();
    case.disk.remove_dir_all(Path::new("/data/member/wal")).unwrap();
    assert!(rejoin.note_damage(&Fatal::Metadata("bad".to_owned())));
    case.list.members.remove(0);
    assert_eq!(case.act(&mut rejoin), Action::AddLearner);
}

#[test]
fn a_second_learner_needs_a_limit_of_two_on_every_member_but_a_silent_learner() {
    let mut case = Case::new();
    case.add_learner();
    let with_limits = case.at_urls.clone();
    let changes: [(fn(&mut Case), _); 5] = [
        (|case| case.set_status(0, |status| status.max_learners = 1), "Raise --max-learners"),
        (|case| case.set_status(3, |status| status.max_learners = 1), "Raise --max-learners"),
        (|case| case.at_urls[1].status = None, "\\\"m2\\\" does not tell its limit"),
        (|case| case.at_urls[3].status = None, "Start that member with pintle"),
        (|case| drop(case.at_urls.remove(2)), "\\\"m3\\\" does not tell its limit"),
    ];
    for (change, words) in changes {
        change(&mut case);
        assert_says(&case.act(&mut case.open()), "Wait", words);
        case.at_urls = with_limits.clone();
    }
    case.at_urls.pop();
    assert_says(&case.act(&mut case.open()), "Remove", "");
}

#[test]
fn a_running_member_is_replaceable_exactly_if_it_would_replace_itself() {
    let changes: [fn(&mut Case); 7] = [
        |_| {},
        |case| case.corrupt = vec![case.list.members[0].id],
        |case| case.corrupt = vec![MemberId(0)],
        |case| case.callers = vec![1],
        |case| drop(case.at_urls.remove(0)),
        |case| drop(case.list.members.pop()),
        |case| case.policy.peer_urls = vec![url(9)],
    ];
    let outcomes = changes.map(|change| {
        let mut case = Case::new();
        change(&mut case);
        let would_replace = matches!(case.act(&mut case.open()), Action::Remove(_));
        case.at_urls.iter_mut().for_each(|answer| answer.list = Some(case.list.clone()));
        assert_eq!(check_replaceable(&case.policy, &case.answers()).is_ok(), would_replace);
        would_replace
    });
    assert_eq!(outcomes, [true, true, false, false, false, false, false]);
}

#[test]
fn a_damaged_member_keeps_its_files_if_it_was_removed_or_the_cluster_is_another() {
    let changes: [(fn(&mut Case), _); 2] = [
        (|case| drop(case.list.members.remove(0)), "pintle member add m1 --learner"),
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
    assert_says(&act(|case| case.policy.initial_members = None), "Wait", "pintle recover");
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
    assert_says(&case.act_without_quorum(), "Wait", "pintle recover");
    case.list.members[0].client_urls.clear();
    case.at_urls[1].list = Some(case.list.clone());
    assert_says(&case.act_without_quorum(), "Start(Join", "");
}

#[test]
fn a_member_that_no_other_one_reaches_forms_no_cluster() {
    let mut case = Case::new();
    (0..3).for_each(|at| case.set_status(at, |status| status.state = DataState::Empty));
    assert!(matches!(case.act_without_quorum(), Action::Start(Bootstrap::New { .. })));
    case.callers.clear();
    let Action::Wait(_, reason) = case.act_without_quorum() else { panic!("it does not wait") };
    assert!(reason.contains("none has reached this one"), "{reason}");
}

#[test]
fn files_of_other_programs_survive_repeated_replacements() {
    let case = Case::new();
    let options = Options { wal_dir: Some("/log/".into()), ..Case::options() };
    let files = Files::new(&case.environment(), &options);
    for dir in ["/log/backups", "/data/member/snap/db.bak", "/log.old-2/backups", "/log.old-3"] {
        case.disk.create_dir_all(Path::new(dir)).unwrap();
    }
    for time in 1..=4 {
        case.start(&options).unwrap().close().unwrap();
        files.move_aside(time).unwrap();
        assert!(!files.has_log().unwrap());
        files.delete_older_copies(time).unwrap();
    }
    assert_eq!(case.disk.list(Path::new("/log")).unwrap(), ["backups", "old-1", "old-2", "old-4"]);
    assert!(case.has("/data/member/pintle/old-1/snap/db.bak") && case.has("/log.old-2/backups"));
    assert!(!case.has("/log.old-3") && !case.has("/data/member/pintle/old-3"));
}
