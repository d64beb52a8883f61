//! Tests of streams whose clients read slowly or not at all.

use std::sync::Arc;
use std::task::{Context, Waker};

use pintle_mvcc::{WatchCreate, WatchOptions};

use crate::memory_store::{
    TestHub, WakeCounter, count_events, step_history_reader, take_batches, watch_range,
};

#[test]
fn history_is_not_read_ahead_for_a_slow_client() {
    let test = TestHub::new(WatchOptions {
        unsynced_bytes: 1,
        ring_revisions: 1,
        batch_revisions: 10,
        ..WatchOptions::default()
    });
    test.puts("a", 1000);
    let mut slow = test.hub.open_stream();
    slow.create(WatchCreate { start_revision: 2, ..watch_range("a", "b") }).unwrap();
    while step_history_reader(&test.hub) {}
    assert_eq!((test.store.reads(), test.hub.stats().pending_events), (1, 10));
    let mut quick = test.hub.open_stream();
    quick.create(WatchCreate { start_revision: 500, ..watch_range("a", "b") }).unwrap();
    assert_eq!(take_batches(&mut quick).iter().map(count_events).sum::<usize>(), 502);
    assert_eq!(take_batches(&mut slow).iter().map(count_events).sum::<usize>(), 1000);
}

#[test]
fn many_unread_streams_share_the_backlog_and_lose_no_event() {
    let test = TestHub::new(WatchOptions { backlog_events: 100, ..WatchOptions::default() });
    let mut streams: Vec<_> = (0..20).map(|_| test.hub.open_stream()).collect();
    for stream in &mut streams {
        stream.create(watch_range("a", "b")).unwrap();
    }
    test.puts("a", 500);
    assert_eq!(test.hub.stats().pending_events, 120);
    for stream in &mut streams {
        assert_eq!(take_batches(stream).iter().map(count_events).sum::<usize>(), 500);
    }
}

#[test]
fn paused_streams_do_not_hold_up_the_history_of_others() {
    let test = TestHub::new(WatchOptions { ring_revisions: 1, ..WatchOptions::default() });
    test.puts("a", 10);
    let mut streams: Vec<_> = (0..100).map(|_| test.hub.open_stream()).collect();
    let woken = Arc::new(WakeCounter::default());
    let waker = Waker::from(Arc::clone(&woken));
    for (number, stream) in streams.iter_mut().enumerate() {
        stream.create(WatchCreate { start_revision: 2, ..watch_range("a", "b") }).unwrap();
        assert!(stream.poll_next(&mut Context::from_waker(&waker)).is_pending());
        if number < 99 {
            stream.pause();
        }
    }
    while step_history_reader(&test.hub) {}
    assert_eq!(woken.count(), 1, "the last stream is woken, and no other");
}
