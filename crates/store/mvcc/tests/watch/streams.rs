//! Tests of watch streams: each creates watchers, applies transactions and checks the responses.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use pintle_mvcc::{
    Event, EventKind, EventPrevKv, History, HistoryError, Hub, Revision, WatchCreate,
    WatchCreateError, WatchFilters, WatchNext, WatchOptions, WatchStats,
};

use crate::memory_store::{
    PrevKvMode, TestHub, WakeCounter, count_events, format_batch, next_batch, op,
    step_history_reader, take_batches, take_lines, watch_key, watch_range,
};

fn test_hub() -> TestHub {
    TestHub::new(WatchOptions::default())
}

/// Creates a hub with small limits: two responses per inbox, four revisions in the ring.
fn small_buffers() -> TestHub {
    TestHub::new(WatchOptions {
        inbox_responses: 2,
        ring_revisions: 4,
        batch_revisions: 3,
        ..WatchOptions::default()
    })
}

#[test]
fn a_key_watcher_receives_later_changes_of_its_key() {
    let test = test_hub();
    test.txn("a=0");
    let mut stream = test.hub.open_stream();
    let created = stream.create(watch_key("a")).unwrap();
    assert_eq!((created.watch_id, created.revision), (0, 2));
    assert_eq!(take_lines(&mut stream), [""; 0]);
    test.txn("a=1");
    test.txn("b=1");
    test.txn("-a");
    assert_eq!(take_lines(&mut stream), ["0 @3: a=1@3", "0 @5: -a@5"]);
}

#[test]
fn ranges_exclude_their_end_or_are_open_ended() {
    let test = test_hub();
    let mut stream = test.hub.open_stream();
    for create in
        [watch_range("b", "d"), watch_range("c", "\0"), watch_range("", "\0"), watch_key("")]
    {
        stream.create(create).unwrap();
    }
    test.txn("a=1 b=1 c=1 d=1");
    assert_eq!(
        take_lines(&mut stream),
        ["2 @2: a=1@2 b=1@2 c=1@2 d=1@2", "0 @2: b=1@2 c=1@2", "1 @2: c=1@2 d=1@2"]
    );
    test.txn("\0=1");
    assert_eq!(take_lines(&mut stream), ["3 @3: \0=1@3", "2 @3: \0=1@3"]);
}

#[test]
fn a_synced_watcher_receives_one_response_per_revision() {
    let test = test_hub();
    let mut stream = test.hub.open_stream();
    stream.create(watch_range("a", "z")).unwrap();
    test.txn("a=1 b=1 zz=1");
    test.txn("b=2 -a");
    assert_eq!(take_lines(&mut stream), ["0 @2: a=1@2 b=1@2", "0 @3: b=2@3 -a@3"]);
}

#[test]
fn a_past_start_revision_is_replayed_first() {
    let test = test_hub();
    test.puts("a", 3);
    let mut stream = test.hub.open_stream();
    let created = stream.create(WatchCreate { start_revision: 3, ..watch_key("a") }).unwrap();
    assert_eq!(created.revision, 4);
    assert_eq!(
        next_batch(&mut stream).as_ref().map(format_batch).as_deref(),
        Some("0 @4: a=1@3 a=2@4")
    );
    test.txn("a=9");
    assert_eq!(take_lines(&mut stream), ["0 @5: a=9@5"]);
}

#[test]
fn a_revision_that_is_too_large_for_the_ring_may_arrive_during_a_step_of_the_history_reader() {
    let test = TestHub::new(WatchOptions { ring_bytes: 1, ..WatchOptions::default() });
    test.store.enable_index(10);
    test.puts("a", 3);
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { prev_kv: true, ..watch_key("a") }).unwrap();
    stream.create(WatchCreate { start_revision: 2, ..watch_key("b") }).unwrap();
    let others = (0..20_000).map(|number| op(&format!("{number}=")));
    test.store.publish_at_next_lookup(others.chain([op("a=9")]).collect(), stream.hub());
    assert_eq!(take_lines(&mut stream), ["0 @5: a=9@5<a=2@4"]);
}

#[test]
fn a_start_at_the_current_revision_includes_it() {
    let test = test_hub();
    test.puts("a", 3);
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { start_revision: 4, ..watch_key("a") }).unwrap();
    assert_eq!(take_lines(&mut stream), ["0 @4: a=2@4"]);
}

#[test]
fn a_future_start_revision_skips_earlier_events() {
    let test = test_hub();
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { start_revision: 4, ..watch_key("a") }).unwrap();
    test.puts("a", 4);
    assert_eq!(take_lines(&mut stream), ["0 @4: a=2@4", "0 @5: a=3@5"]);
}

#[test]
fn a_compacted_start_revision_cancels_the_watcher_and_keeps_its_id() {
    let test = test_hub();
    test.puts("a", 5);
    test.store.compact(4);
    let mut stream = test.hub.open_stream();
    let create = WatchCreate { start_revision: 3, watch_id: 7, ..watch_key("a") };
    assert_eq!(stream.create(create.clone()).unwrap().watch_id, 7);
    assert_eq!(take_lines(&mut stream), ["7 @0: compacted 4"]);
    test.txn("a=9");
    assert_eq!(take_lines(&mut stream), [""; 0]);
    assert_eq!(stream.create(create.clone()), Err(WatchCreateError::DuplicateId));
    assert_eq!(test.hub.stats().watchers, 1);
    assert_eq!(stream.cancel(7).unwrap().revision, 7);
    assert!(stream.create(create).is_ok());
}

#[test]
fn a_watcher_can_start_at_the_compacted_revision() {
    let test = test_hub();
    test.puts("a", 5);
    test.store.compact(4);
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { start_revision: 4, ..watch_key("a") }).unwrap();
    assert_eq!(take_lines(&mut stream), ["0 @6: a=2@4 a=3@5 a=4@6"]);
}

#[test]
fn rejects_a_negative_start_revision() {
    let mut stream = test_hub().hub.open_stream();
    let error = stream.create(WatchCreate { start_revision: -1, ..watch_key("a") }).unwrap_err();
    assert_eq!(error.to_string(), "etcdserver: mvcc: required revision has been compacted");
}

#[test]
fn rejects_an_empty_range() {
    let mut stream = test_hub().hub.open_stream();
    for (start, end) in [("b", "b"), ("b", "a"), ("foo", "f")] {
        let error = stream.create(watch_range(start, end)).unwrap_err();
        assert_eq!(error.to_string(), "mvcc: watcher range is empty");
    }
    assert!(stream.create(watch_range("a", "b")).is_ok());
}

#[test]
fn assigns_unused_ids_from_zero() {
    let test = test_hub();
    let mut stream = test.hub.open_stream();
    let mut create = |watch_id| {
        stream.create(WatchCreate { watch_id, ..watch_key("a") }).map(|created| created.watch_id)
    };
    assert_eq!(create(0), Ok(0));
    assert_eq!(create(1), Ok(1));
    assert_eq!(create(-5), Ok(-5));
    assert_eq!(create(0), Ok(2));
    let error = create(1).unwrap_err();
    assert_eq!(error.to_string(), "mvcc: duplicate watch ID provided on the WatchStream");
    assert!(stream.cancel(0).is_some());
    let created = stream.create(watch_key("a")).unwrap();
    assert_eq!(created.watch_id, 3, "ids are not reused");
    let mut other = test.hub.open_stream();
    assert_eq!(other.create(watch_key("a")).unwrap().watch_id, 0, "each stream has its own ids");
}

#[test]
fn filters_drop_events_and_empty_responses() {
    let test = test_hub();
    let mut stream = test.hub.open_stream();
    let filtered = |no_put, no_delete| WatchCreate {
        filters: WatchFilters { no_put, no_delete },
        ..watch_range("a", "z")
    };
    for create in [filtered(true, false), filtered(false, true), filtered(true, true)] {
        stream.create(create).unwrap();
    }
    test.txn("a=1 b=1");
    test.txn("-a c=1 -b");
    assert_eq!(take_lines(&mut stream), ["1 @2: a=1@2 b=1@2", "0 @3: -a@3 -b@3", "1 @3: c=1@3"]);
    let late = WatchCreate { start_revision: 1, ..filtered(true, false) };
    stream.create(late).unwrap();
    assert_eq!(take_lines(&mut stream), ["3 @3: -a@3 -b@3"]);
}

#[test]
fn prev_kv_is_set_except_for_created_keys() {
    for prev_kv_mode in [PrevKvMode::Encoded, PrevKvMode::InHistory] {
        let mut test = test_hub();
        test.prev_kv_mode = prev_kv_mode;
        let mut stream = test.hub.open_stream();
        let create = WatchCreate { prev_kv: true, ..watch_range("a", "z") };
        stream.create(create.clone()).unwrap();
        stream.create(watch_key("a")).unwrap();
        let mut with = Vec::new();
        for ops in ["a=1", "a=2 b=1", "-a -b", "a=3"] {
            test.txn(ops);
            with.extend(take_lines(&mut stream).into_iter().filter(|line| line.starts_with('0')));
        }
        let expected = [
            "0 @2: a=1@2",
            "0 @3: a=2@3<a=1@2 b=1@3",
            "0 @4: -a@4<a=2@3 -b@4<b=1@3",
            "0 @5: a=3@5",
        ];
        assert_eq!(with, expected, "{prev_kv_mode:?}");
        test.store.compact(3);
        stream.create(WatchCreate { start_revision: 3, ..create }).unwrap();
        assert_eq!(
            take_lines(&mut stream),
            ["2 @5: a=2@3 b=1@3 -a@4<a=2@3 -b@4<b=1@3 a=3@5"],
            "compacted previous values are omitted ({prev_kv_mode:?})"
        );
    }
}

#[test]
fn cancel_is_answered_once_and_drops_queued_responses() {
    let test = test_hub();
    let mut stream = test.hub.open_stream();
    stream.create(watch_key("a")).unwrap();
    stream.create(WatchCreate { watch_id: 9, ..watch_key("a") }).unwrap();
    test.txn("a=1");
    test.txn("a=2");
    assert_eq!(next_batch(&mut stream).as_ref().map(format_batch).as_deref(), Some("0 @2: a=1@2"));
    assert_eq!(stream.cancel(9).unwrap().revision, 3);
    assert_eq!(stream.cancel(9), None);
    assert_eq!(stream.cancel(33), None);
    stream.create(WatchCreate { watch_id: 9, ..watch_key("a") }).unwrap();
    assert_eq!(
        take_lines(&mut stream),
        ["0 @3: a=2@3"],
        "the new watcher does not receive events of the old one"
    );
    assert_eq!(test.hub.stats().pending_events, 0);
}

#[test]
fn catch_up_sends_whole_revisions_in_bounded_batches() {
    let test = small_buffers();
    for value in 0..12 {
        test.txn(&format!("a={value} b={value}"));
    }
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { start_revision: 1, ..watch_range("a", "z") }).unwrap();
    let batches = take_batches(&mut stream);
    let mut seen = Vec::new();
    for batch in &batches {
        assert_eq!(batch.revision, 13, "the header must have the current revision");
        let pintle_mvcc::WatchContent::Events(events) = &batch.content else { panic!("{batch:?}") };
        let mut mains: Vec<_> =
            events.iter().map(|expected| expected.event.revision.main).collect();
        assert_eq!(mains.len() % 2, 0, "revisions must not be split");
        seen.extend(mains.clone());
        mains.dedup();
        assert!(mains.len() <= 4);
    }
    let expected: Vec<i64> = (2..=13).flat_map(|main| [main, main]).collect();
    assert_eq!(seen, expected);
    assert!(batches.len() > 2);
}

#[test]
fn a_watcher_with_a_full_inbox_loses_no_events() {
    let test = small_buffers();
    let mut slow = test.hub.open_stream();
    let mut quick = test.hub.open_stream();
    slow.create(watch_key("a")).unwrap();
    quick.create(watch_key("a")).unwrap();
    for value in 0..20 {
        test.txn(&format!("a={value}"));
        assert_eq!(take_lines(&mut quick).len(), 1, "a slow client must not delay others");
    }
    let stats = test.hub.stats();
    assert_eq!((stats.slow_watchers, stats.pending_events), (1, 2));
    let received = take_lines(&mut slow).join(" ");
    let seen: Vec<&str> = received.split(' ').filter(|word| word.starts_with("a=")).collect();
    let expected: Vec<String> = (0..20).map(|value| format!("a={value}@{}", value + 2)).collect();
    assert_eq!(seen, expected);
    let stats = test.hub.stats();
    assert_eq!((stats.slow_watchers, stats.pending_events), (0, 0));
    test.txn("a=x");
    assert_eq!(take_lines(&mut slow), ["0 @22: a=x@22"]);
}

#[test]
fn a_slow_watcher_is_served_from_the_ring_if_possible() {
    let test = small_buffers();
    let mut stream = test.hub.open_stream();
    stream.create(watch_key("a")).unwrap();
    test.puts("a", 5);
    assert_eq!(take_lines(&mut stream), ["0 @2: a=0@2", "0 @3: a=1@3", "0 @6: a=2@4 a=3@5 a=4@6"]);
    assert_eq!(test.store.reads(), 0);
}

#[test]
fn a_slow_watcher_passed_by_compaction_is_cancelled_after_its_queued_events() {
    let test = small_buffers();
    let mut stream = test.hub.open_stream();
    stream.create(watch_key("a")).unwrap();
    test.puts("a", 10);
    test.store.compact(9);
    assert_eq!(take_lines(&mut stream), ["0 @2: a=0@2", "0 @3: a=1@3", "0 @0: compacted 9"]);
    assert_eq!(test.hub.stats(), WatchStats { streams: 1, watchers: 1, ..WatchStats::default() });
}

#[test]
fn compaction_during_catch_up_cancels_the_watcher() {
    let test = small_buffers();
    test.puts("a", 20);
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { start_revision: 2, ..watch_key("a") }).unwrap();
    let first = next_batch(&mut stream).unwrap();
    assert_eq!(format_batch(&first), "0 @21: a=0@2 a=1@3 a=2@4");
    test.store.compact(15);
    assert_eq!(take_lines(&mut stream), ["0 @0: compacted 15"]);
}

#[test]
fn compaction_during_a_history_read_cancels_the_watcher() {
    let test = small_buffers();
    test.puts("a", 20);
    test.store.compact_at_next_read(15);
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { start_revision: 2, ..watch_key("a") }).unwrap();
    stream.create(WatchCreate { start_revision: 15, ..watch_key("a") }).unwrap();
    let received = take_lines(&mut stream);
    assert_eq!(received[0], "0 @0: compacted 15");
    assert!(received[1..].iter().all(|line| line.starts_with("1 @21")), "{received:?}");
}

#[test]
fn a_new_watcher_does_not_inherit_the_unsynced_state_of_its_id() {
    let test = small_buffers();
    let mut stream = test.hub.open_stream();
    let create = WatchCreate { watch_id: 7, ..watch_key("a") };
    stream.create(create.clone()).unwrap();
    test.puts("a", 5);
    assert_eq!(test.hub.stats().slow_watchers, 1);
    stream.cancel(7);
    stream.create(create).unwrap();
    assert_eq!(take_lines(&mut stream), [""; 0]);
    test.txn("a=9");
    assert_eq!(take_lines(&mut stream), ["7 @7: a=9@7"]);
    assert_eq!(test.hub.stats(), WatchStats { streams: 1, watchers: 1, ..WatchStats::default() });
}

#[test]
fn progress_is_not_sent_while_a_newer_watcher_catches_up() {
    let test = small_buffers();
    test.puts("a", 20);
    let mut stream = test.hub.open_stream();
    stream.create(watch_key("b")).unwrap();
    stream.request_progress();
    stream.create(WatchCreate { start_revision: 2, ..watch_key("a") }).unwrap();
    let mut received = take_lines(&mut stream);
    assert_eq!(received.pop().unwrap(), "-1 @21: progress");
    assert!(received.iter().all(|line| line.starts_with("1 @21: a=")), "{received:?}");
    stream.request_progress();
    assert_eq!(take_lines(&mut stream), ["-1 @21: progress"]);
}

#[test]
fn compaction_does_not_affect_synced_watchers() {
    let test = test_hub();
    let mut stream = test.hub.open_stream();
    stream.create(watch_key("a")).unwrap();
    test.puts("b", 20);
    test.store.compact(20);
    test.txn("a=1");
    assert_eq!(take_lines(&mut stream), ["0 @22: a=1@22"]);
}

#[test]
fn requested_progress_needs_a_watcher_and_all_of_them_synced() {
    let test = test_hub();
    test.puts("a", 2);
    let mut stream = test.hub.open_stream();
    stream.request_progress();
    assert_eq!(take_lines(&mut stream), [""; 0], "no progress without a watcher");
    stream.create(watch_key("a")).unwrap();
    stream.request_progress();
    assert_eq!(take_lines(&mut stream), ["-1 @3: progress"]);
    stream.create(WatchCreate { start_revision: 2, ..watch_key("a") }).unwrap();
    stream.request_progress();
    assert_eq!(
        take_lines(&mut stream),
        ["1 @3: a=0@2 a=1@3", "-1 @3: progress"],
        "the answer waits until the watcher is synced"
    );
    test.txn("a=9");
    stream.request_progress();
    assert_eq!(
        take_lines(&mut stream),
        ["0 @4: a=9@4", "1 @4: a=9@4", "-1 @4: progress"],
        "progress is queued behind the events that it covers"
    );
}

#[test]
fn no_progress_before_a_future_start_or_after_a_compaction_cancel() {
    let test = test_hub();
    test.puts("b", 2);
    let mut stream = test.hub.open_stream();
    stream
        .create(WatchCreate { start_revision: 5, progress_notify: true, ..watch_key("a") })
        .unwrap();
    stream.start_progress(Duration::ZERO, Duration::from_secs(1));
    test.txn("b=1");
    stream.request_progress();
    stream.tick_progress(Duration::from_secs(1));
    assert_eq!(take_lines(&mut stream), [""; 0]);
    test.txn("b=2");
    stream.request_progress();
    stream.tick_progress(Duration::from_secs(2));
    assert_eq!(take_lines(&mut stream), ["-1 @5: progress", "0 @5: progress"]);
    test.store.compact(5);
    stream.create(WatchCreate { start_revision: 2, ..watch_key("a") }).unwrap();
    assert_eq!(take_lines(&mut stream), ["1 @0: compacted 5"]);
    stream.request_progress();
    assert_eq!(take_lines(&mut stream), [""; 0], "no progress while a cancelled watcher exists");
    stream.cancel(1);
    assert_eq!(take_lines(&mut stream), ["-1 @5: progress"]);
}

#[test]
fn no_progress_while_a_watcher_is_unsynced() {
    let test = small_buffers();
    let mut stream = test.hub.open_stream();
    stream.create(watch_key("a")).unwrap();
    test.puts("a", 3);
    assert_eq!(test.hub.stats().slow_watchers, 1);
    stream.request_progress();
    assert_eq!(
        take_lines(&mut stream),
        ["0 @2: a=0@2", "0 @3: a=1@3", "0 @4: a=2@4", "-1 @4: progress"]
    );
}

#[test]
fn periodic_progress_is_sent_to_idle_watchers() {
    let test = test_hub();
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { progress_notify: true, ..watch_key("a") }).unwrap();
    stream.create(watch_key("a")).unwrap();
    let at = Duration::from_secs;
    assert_eq!(stream.tick_progress(at(5)), None, "the timer is not enabled");
    stream.start_progress(at(10), at(10));
    assert_eq!(stream.tick_progress(at(19)), Some(at(20)));
    assert_eq!(take_lines(&mut stream), [""; 0]);
    assert_eq!(stream.tick_progress(at(21)), Some(at(31)));
    assert_eq!(take_lines(&mut stream), ["0 @1: progress"], "the first expiry sends progress");
    test.txn("a=1");
    assert_eq!(take_lines(&mut stream).len(), 2);
    stream.tick_progress(at(31));
    assert_eq!(take_lines(&mut stream), [""; 0], "no progress is sent after an event");
    stream.tick_progress(at(41));
    assert_eq!(take_lines(&mut stream), ["0 @2: progress"]);
    test.txn("b=1");
    stream.tick_progress(at(51));
    assert_eq!(take_lines(&mut stream), ["0 @3: progress"]);
}

#[test]
fn watchers_resume_at_their_revision_after_a_restore() {
    let test = test_hub();
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { prev_kv: true, ..watch_key("a") }).unwrap();
    stream.create(WatchCreate { start_revision: 9, ..watch_key("a") }).unwrap();
    test.txn("a=1");
    let restored = Arc::new(test.store.copy());
    for value in 2..9 {
        let ops = [crate::memory_store::op(&format!("a={value}"))];
        restored.apply(&ops, PrevKvMode::Encoded);
    }
    test.hub.restored(Arc::clone(&restored) as Arc<dyn History>);
    assert_eq!(test.hub.revision(), 9);
    assert_eq!(test.hub.stats().slow_watchers, 2);
    assert_eq!(
        take_lines(&mut stream),
        [
            "0 @2: a=1@2",
            "0 @9: a=2@3<a=1@2 a=3@4<a=2@3 a=4@5<a=3@4 a=5@6<a=4@5 a=6@7<a=5@6 a=7@8<a=6@7 a=8@9<a=7@8",
            "1 @9: a=8@9",
        ]
    );
    let (revision, events) = restored.apply(&[crate::memory_store::op("a=9")], PrevKvMode::Encoded);
    test.hub.publish(revision, events);
    assert_eq!(take_lines(&mut stream), ["0 @10: a=9@10<a=8@9", "1 @10: a=9@10"]);
}

#[test]
fn a_restore_does_not_cancel_synced_watchers() {
    let test = test_hub();
    let mut stream = test.hub.open_stream();
    stream.create(watch_key("a")).unwrap();
    test.puts("b", 20);
    let restored = Arc::new(test.store.copy());
    restored.apply(&[crate::memory_store::op("a=1")], PrevKvMode::Encoded);
    restored.compact(20);
    test.hub.restored(Arc::clone(&restored) as Arc<dyn History>);
    assert_eq!(take_lines(&mut stream), ["0 @22: a=1@22"]);
    restored.compact(22);
    stream.create(WatchCreate { start_revision: 30, ..watch_key("a") }).unwrap();
    let store = Arc::clone(&restored);
    test.hub.restored(restored);
    assert_eq!(
        take_lines(&mut stream),
        [""; 0],
        "a watcher that starts in the future is not affected"
    );
    assert_eq!(test.hub.stats().slow_watchers, 0);
    stream.cancel(0);
    for _ in 23..=30 {
        let (revision, events) =
            store.apply(&[crate::memory_store::op("a=2")], PrevKvMode::Encoded);
        test.hub.publish(revision, events);
    }
    assert_eq!(take_lines(&mut stream), ["1 @30: a=2@30"]);
}

#[test]
fn wakes_the_task_once_between_polls() {
    let test = test_hub();
    let mut stream = test.hub.open_stream();
    stream.create(watch_key("a")).unwrap();
    let wakes = Arc::new(WakeCounter::default());
    let waker = Waker::from(Arc::clone(&wakes));
    let mut cx = Context::from_waker(&waker);
    assert!(stream.poll_next(&mut cx).is_pending());
    test.txn("b=1");
    assert_eq!(wakes.count(), 0, "not woken for other keys");
    test.puts("a", 5);
    assert_eq!(wakes.count(), 1);
    while stream.poll_next(&mut cx).is_ready() {}
    test.puts("a", 5);
    assert_eq!(wakes.count(), 2);
    while stream.poll_next(&mut cx).is_ready() {}
    stream.create(WatchCreate { start_revision: 1, ..watch_key("a") }).unwrap();
    while step_history_reader(&test.hub) {}
    assert_eq!(wakes.count(), 3, "events read from history wake the task");
}

#[test]
fn dropping_a_stream_removes_its_watchers() {
    let test = small_buffers();
    test.puts("a", 5);
    let mut keeper = test.hub.open_stream();
    keeper.create(watch_key("a")).unwrap();
    let mut stream = test.hub.open_stream();
    for start_revision in [0, 0, 2, 3, 1000] {
        stream.create(WatchCreate { start_revision, ..watch_key("a") }).unwrap();
        stream.create(WatchCreate { start_revision, ..watch_range("a", "\0") }).unwrap();
    }
    test.puts("a", 3);
    assert!(next_batch(&mut stream).is_some());
    drop(stream);
    take_lines(&mut keeper);
    let expected = WatchStats { streams: 1, watchers: 1, ..WatchStats::default() };
    assert_eq!(test.hub.stats(), expected);
    test.txn("a=9");
    assert_eq!(take_lines(&mut keeper), ["0 @10: a=9@10"]);
}

#[test]
fn a_stream_fails_when_history_cannot_be_read() {
    let test = small_buffers();
    test.puts("a", 20);
    test.store.break_disk();
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { start_revision: 2, ..watch_key("a") }).unwrap();
    let mut cx = Context::from_waker(Waker::noop());
    while step_history_reader(&test.hub) {}
    assert!(matches!(stream.poll_next(&mut cx), Poll::Ready(WatchNext::Failed)));
    assert!(matches!(stream.poll_next(&mut cx), Poll::Ready(WatchNext::Failed)));
    let error = stream.failure().unwrap();
    assert_eq!(*error, HistoryError::Unreadable("the disk is gone".to_owned()));
}

#[test]
fn a_watcher_far_behind_does_not_delay_the_others() {
    let test = small_buffers();
    test.puts("a", 100);
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { start_revision: 2, ..watch_key("a") }).unwrap();
    stream.create(WatchCreate { start_revision: 99, ..watch_key("a") }).unwrap();
    stream.create(WatchCreate { start_revision: 60, ..watch_key("a") }).unwrap();
    let ids: Vec<i64> = take_batches(&mut stream).iter().map(|batch| batch.watch_id).collect();
    let last = |id| ids.iter().rposition(|own| *own == id).unwrap();
    assert!(last(1) <= 2, "{ids:?}");
    assert!(last(2) < last(0), "{ids:?}");
}

#[test]
fn watchers_that_reconnect_together_share_history_reads() {
    let test = TestHub::new(WatchOptions { ring_revisions: 1, ..WatchOptions::default() });
    test.puts("a", 500);
    let mut streams: Vec<_> = (0..50).map(|_| test.hub.open_stream()).collect();
    for (at, stream) in (0..).zip(&mut streams) {
        stream.create(WatchCreate { start_revision: 100 + at, ..watch_key("a") }).unwrap();
        let received = take_lines(stream).join(" ");
        assert_eq!(received.matches("a=").count(), usize::try_from(402 - at).unwrap());
    }
    assert!(test.store.reads() < 5, "{} reads", test.store.reads());
}

#[test]
fn a_thousand_watchers_of_one_stream_catch_up_together() {
    let test = test_hub();
    test.puts("a", 3);
    let mut stream = test.hub.open_stream();
    for _ in 0..1000 {
        stream.create(WatchCreate { start_revision: 3, ..watch_key("a") }).unwrap();
    }
    assert_eq!(test.hub.stats().slow_watchers, 1000);
    while step_history_reader(&test.hub) {}
    assert_eq!(test.hub.stats().slow_watchers, 0);
    assert_eq!(take_lines(&mut stream).len(), 1000);
}

#[test]
fn events_are_not_delivered_before_they_are_published() {
    let test = small_buffers();
    test.puts("a", 10);
    let options = WatchOptions { batch_revisions: 3, ..WatchOptions::default() };
    let hub = Hub::new(Arc::clone(&test.store) as Arc<dyn History>, options);
    let (revision, events) =
        test.store.apply(&[crate::memory_store::op("a=x")], PrevKvMode::Encoded);
    let mut stream = hub.open_stream();
    for start_revision in [10, 11, 12] {
        stream.create(WatchCreate { start_revision, ..watch_key("a") }).unwrap();
    }
    assert_eq!(take_lines(&mut stream), ["0 @11: a=8@10 a=9@11", "1 @11: a=9@11"]);
    hub.publish(revision, events);
    let mut received = take_lines(&mut stream);
    received.sort();
    assert_eq!(received, ["0 @12: a=x@12", "1 @12: a=x@12", "2 @12: a=x@12"]);
}

#[test]
fn an_empty_inbox_accepts_a_response_of_any_size() {
    let test = TestHub::new(WatchOptions { inbox_bytes: 10, ..WatchOptions::default() });
    let mut stream = test.hub.open_stream();
    stream.create(watch_key("a")).unwrap();
    test.puts("a", 3);
    assert_eq!(test.hub.stats().pending_events, 1);
    assert_eq!(take_lines(&mut stream), ["0 @2: a=0@2", "0 @4: a=1@3 a=2@4"]);
}

#[test]
fn responses_share_the_encoded_event() {
    let test = test_hub();
    let mut streams: Vec<_> = (0..3).map(|_| test.hub.open_stream()).collect();
    for stream in &mut streams {
        stream.create(WatchCreate { fragment: true, ..watch_key("a") }).unwrap();
    }
    let kv = Bytes::from_static(b"encoded");
    let event = Event {
        kind: EventKind::Put,
        revision: Revision::new(2, 0),
        key: Bytes::from_static(b"a"),
        kv: kv.clone(),
        prev_kv: EventPrevKv::None,
    };
    test.hub.publish(2, Arc::from([event]));
    for stream in &mut streams {
        let batch = next_batch(stream).unwrap();
        assert!(batch.fragment);
        let pintle_mvcc::WatchContent::Events(events) = batch.content else {
            panic!("the batch has no events")
        };
        assert_eq!(events.len(), 1);
        assert_eq!(events.iter().next().unwrap().event.kv.as_ptr(), kv.as_ptr());
    }
}

#[test]
fn hub_and_streams_can_be_sent_to_other_threads() {
    fn shared(_: &(impl Send + Sync + Clone + 'static)) {}
    fn owned(_: &(impl Send + 'static)) {}
    let test = test_hub();
    shared(&test.hub);
    owned(&test.hub.open_stream());
}

#[test]
#[should_panic(expected = "revisions must be published without gaps")]
fn publishing_with_a_gap_panics() {
    let test = test_hub();
    test.hub.publish(3, Arc::from([]));
}

#[test]
fn polling_a_stream_reads_no_history() {
    let test = small_buffers();
    test.puts("a", 100);
    let mut stream = test.hub.open_stream();
    stream.create(WatchCreate { start_revision: 2, ..watch_key("a") }).unwrap();
    let mut cx = Context::from_waker(Waker::noop());
    assert!(stream.poll_next(&mut cx).is_pending());
    assert_eq!(test.store.reads(), 0);
    assert!(take_lines(&mut stream).last().unwrap().ends_with("a=99@101"));
}

#[test]
fn watchers_of_unchanged_keys_catch_up_without_reading_history() {
    let test = small_buffers();
    test.store.enable_index(10);
    for at in 0..50 {
        test.txn(&format!("quiet{at}=1"));
    }
    test.puts("busy", 500);
    let mut streams: Vec<_> = (0..50).map(|_| test.hub.open_stream()).collect();
    for (at, stream) in streams.iter_mut().enumerate() {
        let quiet = watch_key(&format!("quiet{at}"));
        stream.create(WatchCreate { start_revision: 52, ..quiet }).unwrap();
        assert_eq!(take_lines(stream), [""; 0]);
    }
    assert_eq!((test.store.reads(), test.hub.stats().slow_watchers), (0, 0));
    test.txn("quiet49=2");
    assert_eq!(take_lines(&mut streams[49]), ["0 @552: quiet49=2@552"]);
}

#[test]
fn unsynced_streams_share_history_reads() {
    let options =
        WatchOptions { ring_revisions: 1, batch_revisions: 10, ..WatchOptions::default() };
    let test = TestHub::new(options);
    test.puts("a", 1000);
    let mut streams: Vec<_> = (0..100).map(|_| test.hub.open_stream()).collect();
    for stream in &mut streams {
        stream.create(WatchCreate { start_revision: 2, ..watch_range("a", "b") }).unwrap();
    }
    let mut received = vec![0; streams.len()];
    while received.iter().any(|count| *count < 1000) {
        while step_history_reader(&test.hub) {}
        for (stream, received) in streams.iter_mut().zip(&mut received) {
            let mut cx = Context::from_waker(Waker::noop());
            while let Poll::Ready(WatchNext::Batch(batch)) = stream.poll_next(&mut cx) {
                *received += count_events(&batch);
            }
        }
    }
    assert!(test.store.reads() <= 101, "{} reads of 10 revisions", test.store.reads());
}
