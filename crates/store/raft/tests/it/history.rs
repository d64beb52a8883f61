//! The rules by which a member finds that a leader has another history.

use crate::cluster::{entries, etcd_config, log_with_terms, message};
use crate::harness::{Member, Payload, voters};
use pintle_raft::{
    Body, Config, Contradiction, EntryBody, EntryId, HardState, HistoryCheck, LogIndex, Message,
    Snapshot, SnapshotMeta, Term, Verdict,
};

/// Returns member 1 in term 5. It has compacted its log up to index 2, and committed index 5.
///
/// ```text
/// index  1 2 | 3 4 5 | 6
/// term   1 2 | 2 4 4 | 5
/// ```
fn member() -> Member {
    let mut disk = log_with_terms(&[1, 2, 2, 4, 4, 5]);
    disk.set_hard_state(HardState { term: Term(5), vote: None, commit: LogIndex(5) });
    disk.compact(LogIndex(2)).unwrap();
    let mut member = Member::new(Config { request_overlap: true, ..etcd_config(1) }, disk);
    member.stabilize();
    member
}

fn append(prev: (u64, u64), terms: &[u64], commit: u64) -> Body<Payload> {
    let (prev, entries) = (EntryId::new(prev.0, prev.1), entries(prev.1 + 1, terms));
    Body::Append { prev, entries, commit: LogIndex(commit) }
}

/// Like [`append`], with other data in the last entry.
fn altered(prev: (u64, u64), terms: &[u64], body: EntryBody<Payload>) -> Body<Payload> {
    let mut append = append(prev, terms, 5);
    let Body::Append { entries, .. } = &mut append else { unreachable!() };
    entries.last_mut().unwrap().body = body;
    append
}

fn snapshot(term: u64, index: u64) -> Body<Payload> {
    let meta = SnapshotMeta { id: EntryId::new(term, index), conf_state: voters(&[1, 2, 3]) };
    Body::Snapshot { snapshot: Box::new(Snapshot { meta, data: Vec::new() }) }
}

const HEARTBEAT: Body<Payload> = Body::Heartbeat { commit: LogIndex::ZERO, context: None };

fn answer(from: u64, term: u64, index: u64, context: &str) -> Message<Payload> {
    let (index, context) = (LogIndex(index), context.into());
    message(from, 1, term, Body::ReadIndexResp { index, context, heartbeat_commit: None })
}

/// Returns a check that has ignored this message of member 2, and asked it with the context "q".
fn after_question(member: &Member, term: u64, body: Body<Payload>) -> HistoryCheck<Payload> {
    let mut check = HistoryCheck::default();
    assert_eq!(check.inspect(&member.node, &message(2, 1, term, body)), Verdict::Ignore);
    let question = check.question(&member.node, || "q".into());
    let body = Body::ReadIndex { context: "q".into(), sender_confirms: false };
    assert_eq!(question, Some(message(1, 2, 0, body)));
    check
}

#[test]
fn a_contradiction_stops_the_member_when_the_leader_is_confirmed() {
    use Contradiction::{CommitIndex, EntryData, EntryTerm, LeaderTerm};
    let id = |(term, index)| EntryId::new(term, index);
    let terms = |ours, theirs| EntryTerm { ours: id(ours), theirs: id(theirs) };
    let other = || EntryBody::Normal("other".into());
    for (term, body, expected) in [
        (3, HEARTBEAT, LeaderTerm),
        (6, append((4, 4), &[6], 4), terms((4, 5), (6, 5))),
        (6, append((2, 5), &[], 9), terms((4, 5), (2, 5))),
        (6, append((3, 1), &[], 9), terms((2, 2), (3, 1))),
        (6, append((3, 9), &[6], 9), terms((4, 5), (3, 9))),
        (6, snapshot(6, 4), terms((4, 4), (6, 4))),
        (6, snapshot(3, 9), terms((4, 5), (3, 9))),
        (6, altered((1, 1), &[2, 2], other()), EntryData(id((2, 3)))),
        (6, altered((4, 4), &[4], EntryBody::Empty), EntryData(id((4, 5)))),
        (6, altered((4, 5), &[5], other()), EntryData(id((5, 6)))),
        (4, append((2, 3), &[4], 4), CommitIndex(LogIndex(4))),
        (4, snapshot(4, 4), CommitIndex(LogIndex(4))),
    ] {
        let member = member();
        let mut check = after_question(&member, term, body.clone());
        let verdict = check.inspect(&member.node, &answer(2, term, 4, "q"));
        let Verdict::Stop(found) = verdict else { panic!("{body:?}: {verdict:?}") };
        assert_eq!((found.contradiction, found.committed), (expected, id((4, 5))), "{body:?}");
    }
}

#[test]
fn a_suspected_leader_is_not_confirmed_for_a_read_either() {
    let member = member();
    let mut check = after_question(&member, 6, append((2, 5), &[], 9));
    for context in ["q", "a read"] {
        let (index, context) = (LogIndex(4), context.into());
        let body = Body::ReadIndexResp { index, context, heartbeat_commit: Some(index) };
        assert_eq!(check.inspect(&member.node, &message(2, 1, 6, body)), Verdict::Ignore);
    }
}

#[test]
fn messages_that_fit_the_committed_log_are_accepted() {
    for (term, body) in [
        (4, HEARTBEAT),
        (6, append((0, 0), &[1, 2, 2, 4, 4, 5, 6], 0)),
        // The uncommitted entry is replaced, also by one of an earlier term.
        (6, append((4, 5), &[4, 6], 5)),
        // A new leader may know less about the commit index.
        (6, append((2, 3), &[4], 3)),
        // A heartbeat has overtaken this append.
        (4, append((4, 5), &[4], 4)),
        (6, append((0, 9), &[], 9)),
        (6, snapshot(1, 1)),
        (6, snapshot(4, 9)),
        (3, Body::PreVote { last: EntryId::new(2, 9) }),
    ] {
        let verdict = HistoryCheck::default().inspect(&member().node, &message(2, 1, term, body));
        assert_eq!(verdict, Verdict::Accept);
    }
}

#[test]
fn only_the_answer_of_the_same_leader_in_the_same_term_confirms_it() {
    let member = member();
    let mut check = after_question(&member, 6, append((4, 4), &[6], 4));
    let mut inspect = |message| check.inspect(&member.node, &message);
    // A deposed leader passes the question on, or answers when it is elected again.
    for other in [answer(3, 7, 9, "q"), answer(2, 7, 9, "q"), answer(2, 6, 9, "an earlier read")] {
        assert_eq!(inspect(other), Verdict::Accept);
    }
    assert_eq!(inspect(message(2, 1, 6, HEARTBEAT)), Verdict::Ignore);
    assert_eq!(inspect(message(2, 1, 7, HEARTBEAT)), Verdict::Accept);
    let Verdict::Stop(found) = inspect(answer(2, 6, 9, "q")) else { panic!("it is confirmed") };
    assert_eq!(
        found.to_string(),
        "this member has committed index 5 of term 4, but leader 2 of term 6 has term 6 at index \
         5, and this member term 4 at index 5"
    );
}

#[test]
fn a_late_append_of_the_current_leader_is_only_dropped() {
    let member = member();
    let mut check = after_question(&member, 4, append((2, 3), &[4], 4));
    for next in [message(2, 1, 4, HEARTBEAT), answer(2, 4, 5, "q")] {
        assert_eq!(check.inspect(&member.node, &next), Verdict::Accept);
    }
    assert_eq!(check.suspicion(), None);
}

#[test]
fn the_question_waits_until_the_committed_entries_are_applied() {
    let member = Member::new(etcd_config(1), member().node.storage().clone());
    let mut check = HistoryCheck::default();
    assert_eq!(check.inspect(&member.node, &message(2, 1, 3, HEARTBEAT)), Verdict::Ignore);
    assert_eq!(check.question(&member.node, || "q".into()), None);
}

#[test]
fn a_follower_asks_for_its_last_committed_proposal_again() {
    let respond = |member: &mut Member, term, body| {
        member.node.step(message(2, 1, term, body)).unwrap();
        member.stabilize();
        let Body::AppendResp { index, reject } = member.outbox.pop().unwrap().body else {
            panic!()
        };
        (index.0, reject.map(|hint| hint.index.0))
    };
    assert_eq!(respond(&mut member(), 6, append((5, 9), &[6], 9)), (9, Some(4)), "it is behind");
    assert_eq!(respond(&mut member(), 6, append((5, 6), &[6], 6)), (7, None), "an election");
    assert_eq!(respond(&mut member(), 5, append((5, 6), &[5], 7)), (7, None), "a restart");

    // It has missed an election, and the logs seem to match.
    let mut member = member();
    for _ in 0..2 {
        assert_eq!(respond(&mut member, 6, append((5, 6), &[6], 7)), (6, Some(4)));
    }
    assert_eq!(respond(&mut member, 6, append((4, 4), &[4, 5, 6], 8)), (7, None));
    assert_eq!(respond(&mut member, 6, append((6, 7), &[6], 8)), (8, None));
}
