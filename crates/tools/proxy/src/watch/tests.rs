//! The watches of one login, with the responses that a member could send.

use std::sync::Arc;

use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{ResponseHeader, WatchResponse};
use pintle_proto::mvccpb::{Event, KeyValue};

use super::broadcast::{WatchedRange, Watcher, revision_of, watcher_id};
use super::broadcasts::LOOKUPS;
use super::shared_watches::{INVALID_WATCH_ID, SharedWatches};

/// The revision of the member at the beginning.
const NOW: i64 = 4;

fn keys(key: &'static str) -> WatchedRange {
    WatchedRange { key: key.into(), ..WatchedRange::default() }
}

fn watcher(next_revision: i64) -> Watcher {
    Watcher { next_revision, ..Watcher::default() }
}

fn response(watch_id: i64, revision: i64) -> WatchResponse {
    let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
    WatchResponse { header, watch_id, ..WatchResponse::default() }
}

fn created(watch_id: i64) -> WatchResponse {
    WatchResponse { created: true, ..response(watch_id, NOW) }
}

fn put(watch_id: i64, revision: i64, size: usize) -> WatchResponse {
    let kv =
        |mod_revision| KeyValue { value: vec![0; size].into(), mod_revision, ..Default::default() };
    let event =
        Event { kv: Some(kv(revision)), prev_kv: Some(kv(revision - 1)), ..Event::default() };
    WatchResponse { events: vec![event], ..response(watch_id, revision) }
}

/// Returns watchers of the key `a`, which share the confirmed watch 0 of the first one.
fn sharing(watchers: &[&Watcher]) -> SharedWatches {
    let mut watches = SharedWatches::default();
    watches.note_revision(NOW);
    for (at, watcher) in watchers.iter().enumerate() {
        watches.add_watcher(&keys("a"), Watcher::clone(watcher));
        if at == 0 {
            watches.handle(&created(0));
        }
    }
    assert_eq!(watches.take_requests().len(), 1);
    watches
}

fn requests(watches: &mut SharedWatches) -> Vec<String> {
    let describe = |request| match request {
        RequestUnion::CreateRequest(it) => format!("{:?} from {}", it.key, it.start_revision),
        RequestUnion::CancelRequest(it) => format!("cancel {}", it.watch_id),
        RequestUnion::ProgressRequest(_) => "progress".to_owned(),
    };
    watches.take_requests().into_iter().map(describe).collect()
}

fn responses(watcher: &Watcher) -> Vec<WatchResponse> {
    let responses = std::iter::from_fn(|| watcher.queue.take());
    responses.map(|bytes| WatchResponse::decode(bytes).expect("a response")).collect()
}

/// Returns the revisions of the events in each response to the watcher.
fn revisions(watcher: &Watcher) -> Vec<Vec<i64>> {
    responses(watcher).iter().map(|it| it.events.iter().map(revision_of).collect()).collect()
}

fn request_progress(watches: &mut SharedWatches, key: &'static str, watcher: &Watcher) {
    assert!(watches.request_progress(&keys(key), watcher_id(&watcher.queue, watcher.watch_id)));
}

#[test]
fn each_watcher_gets_the_events_that_it_requested() {
    let (plain, previous) = (watcher(5), Watcher { prev_kv: true, ..watcher(5) });
    let (none, late) =
        (Watcher { no_put: true, ..watcher(5) }, Watcher { progress: true, ..watcher(7) });
    let mut watches = sharing(&[&plain, &previous, &none, &late]);
    assert_eq!(watches.coalesced_watchers(), 3);
    for response in [put(0, 4, 1), put(0, 5, 1), put(0, 6, 1), response(0, 9)] {
        watches.handle(&response);
    }
    assert_eq!(revisions(&plain), [[5], [6]]);
    assert_eq!(revisions(&late), [[0_i64; 0]]);
    assert_eq!(responses(&none), []);
    assert!(responses(&previous)[0].events[0].prev_kv.is_some());
    watches.restart();
    assert_eq!(requests(&mut watches), [r#"b"a" from 9"#], "no watch starts in the future");
}

#[test]
fn watches_share_a_stream_and_are_cancelled_also_before_their_confirmation() {
    let (first, gone, third) = (watcher(5), watcher(5), watcher(900));
    let mut watches = sharing(&[&first]);
    watches.add_watcher(&keys("b"), gone.clone());
    watches.add_watcher(&keys("c"), third.clone());
    watches.remove_watcher(&keys("b"), watcher_id(&gone.queue, 0));
    assert_eq!(requests(&mut watches), [r#"b"b" from 4"#, r#"b"c" from 4"#]);
    for response in [created(7), created(8), put(7, 5, 1), put(8, 899, 1), put(8, 900, 1)] {
        watches.handle(&response);
    }
    assert_eq!(requests(&mut watches), ["cancel 7"]);
    assert_eq!([first, gone, third].each_ref().map(revisions), [vec![], vec![], vec![vec![900]]]);
}

#[test]
fn a_progress_request_is_answered_once_and_not_by_events() {
    let (requesting, other) = (watcher(5), watcher(5));
    let mut watches = sharing(&[&requesting, &other]);
    request_progress(&mut watches, "a", &requesting);
    watches.handle(&put(0, 5, 1));
    assert_eq!(requesting.queue.take_progress(), []);
    watches.handle(&response(INVALID_WATCH_ID, 9));
    watches.handle(&response(INVALID_WATCH_ID, 10));
    assert_eq!(requesting.queue.take_progress(), [(0, 9)]);
    assert_eq!(other.queue.take_progress(), []);
    assert_eq!(requests(&mut watches), ["progress"]);
}

#[test]
fn an_answer_to_an_earlier_request_does_not_count_for_a_watch_of_the_past() {
    let (current, of_past) = (watcher(5), watcher(2));
    let mut watches = sharing(&[&current]);
    request_progress(&mut watches, "a", &current);
    watches.add_watcher(&keys("b"), of_past.clone());
    request_progress(&mut watches, "b", &of_past);
    // In etcd, a confirmation can overtake the answer.
    watches.handle(&created(1));
    watches.handle(&response(INVALID_WATCH_ID, NOW));
    assert_eq!(current.queue.take_progress(), [(0, NOW)]);
    assert_eq!(of_past.queue.take_progress(), []);
    assert_eq!(requests(&mut watches), ["progress", r#"b"b" from 2"#, "progress"]);
    watches.handle(&put(1, 3, 1));
    watches.handle(&response(INVALID_WATCH_ID, NOW));
    assert_eq!(
        (revisions(&of_past), of_past.queue.take_progress()),
        (vec![vec![3]], vec![(0, NOW)])
    );
}

#[test]
fn a_slow_watcher_is_evicted_at_its_revision() {
    let (slow, other) = (watcher(5), watcher(5));
    let (mut watches, mut revision) = (sharing(&[&slow, &other]), NOW);
    while watches.coalesced_watchers() > 0 {
        revision += 1;
        watches.handle(&put(0, revision, 1 << 20));
        assert_eq!(revisions(&other), [[revision]], "other watchers do not wait");
    }
    let evicted = Vec::from_iter(slow.queue.take_evicted().map(|(_, it)| it.next_revision));
    assert_eq!(evicted, [revision], "it continues at the first missed revision");
}

#[test]
fn a_watcher_joins_a_broadcast_that_is_behind_without_getting_an_event_twice() {
    let (current, behind) = (watcher(5), watcher(3));
    let mut watches = sharing(&[&current]);
    watches.add_watcher(&keys("a"), behind.clone());
    watches.handle(&put(0, 5, 1));
    assert_eq!(watches.coalesced_watchers(), 0, "an unconfirmed watch may still be rejected");
    for response in
        [created(1), put(0, 6, 1), put(1, 3, 1), put(1, 5, 1), put(1, 6, 1), put(1, 7, 1)]
    {
        watches.handle(&response);
    }
    assert_eq!(requests(&mut watches), [r#"b"a" from 3"#, "cancel 0"]);
    assert_eq!(revisions(&current), [[5], [6], [7]]);
    assert_eq!(revisions(&behind), [[3], [5], [6], [7]]);
}

#[test]
fn a_compaction_cancels_only_watchers_of_compacted_revisions() {
    let (compacted, remaining) = (watcher(3), watcher(8));
    let mut watches = sharing(&[&compacted, &remaining]);
    watches.handle(&WatchResponse { canceled: true, compact_revision: 5, ..response(0, 0) });
    assert_eq!(requests(&mut watches), ["cancel 0", r#"b"a" from 5"#]);
    assert!(
        responses(&compacted).iter().map(|it| (it.canceled, it.compact_revision)).eq([(true, 5)])
    );
    assert_eq!(responses(&remaining), []);
}

#[test]
fn a_lost_permission_cancels_the_watchers_of_that_range() {
    let (denied, other) = (watcher(5), watcher(5));
    let mut watches = sharing(&[&other]);
    watches.add_watcher(&keys("b"), denied.clone());
    let cancel_reason = "etcdserver: permission denied".to_owned();
    watches.handle(&WatchResponse { canceled: true, cancel_reason, ..created(INVALID_WATCH_ID) });
    assert!(responses(&denied)[0].canceled && !denied.queue.needs_login());
    assert!(responses(&other).is_empty() && Arc::strong_count(&denied.queue) == 1);
}

#[test]
fn an_ended_token_tells_each_watcher_where_to_resume_after_a_login() {
    let (early, late) = (watcher(5), watcher(9));
    let mut watches = sharing(&[&early, &late]);
    watches.cancel_all("rpc error: desc = etcdserver: invalid auth token".to_owned());
    for (watcher, revision) in [(early, 4), (late, 8)] {
        assert_eq!(responses(&watcher), [response(0, revision)]);
        assert!(watcher.queue.needs_login());
    }
}

#[test]
fn new_watches_wait_for_a_while_if_a_progress_request_gets_no_answer() {
    let asking = watcher(5);
    let mut watches = sharing(&[&asking]);
    request_progress(&mut watches, "a", &asking);
    watches.repeat_progress_request();
    watches.add_watcher(&keys("b"), watcher(5));
    assert_eq!(requests(&mut watches), ["progress"; 2]);
    (0..3).for_each(|_| watches.repeat_progress_request());
    assert_eq!(requests(&mut watches), ["progress", "progress", r#"b"b" from 4"#, "progress"]);
    watches.repeat_progress_request();
    watches.add_watcher(&keys("c"), watcher(5));
    watches.handle(&response(INVALID_WATCH_ID, NOW));
    assert_eq!(requests(&mut watches), ["progress", r#"b"c" from 4"#]);
}

#[test]
fn a_watch_that_starts_in_the_future_of_a_restored_member_is_created_again() {
    let mut watches = sharing(&[&watcher(5)]);
    watches.restart();
    watches.handle(&WatchResponse { created: true, ..response(0, 2) });
    assert_eq!(requests(&mut watches), [r#"b"a" from 4"#, "cancel 0", r#"b"a" from 2"#]);
}

#[test]
fn idle_watchers_of_other_keys_add_no_lookups() {
    let lookups_beside = |idle_watchers: i64| {
        let mut watches = sharing(&[&watcher(5)]);
        for watch_id in 1..=idle_watchers {
            let key = watch_id.to_string().into();
            watches.add_watcher(&WatchedRange { key, ..WatchedRange::default() }, watcher(5));
            watches.handle(&created(watch_id));
        }
        LOOKUPS.set(0);
        let (busy, watch_id) = (watcher(5), idle_watchers + 1);
        watches.add_watcher(&keys("b"), busy.clone());
        watches.handle(&created(watch_id));
        watches.handle(&put(watch_id, 5, 1));
        request_progress(&mut watches, "b", &busy);
        watches.handle(&response(INVALID_WATCH_ID, 9));
        watches.remove_watcher(&keys("b"), watcher_id(&busy.queue, 0));
        assert_eq!((revisions(&busy), busy.queue.take_progress()), (vec![vec![5]], vec![(0, 9)]));
        LOOKUPS.get()
    };
    assert!(lookups_beside(0) > 0);
    assert_eq!(lookups_beside(1000), lookups_beside(0));
}
