use std::task::Waker;
use std::time::Duration;

use super::*;
use crate::budget::request_progress::PROGRESS_INTERVAL;
use crate::budget::{Budget, SMALL_BYTES};
use crate::limits::ClientLimits;

const MIB: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(7);
const READY: Poll<Result<(), Error>> = Poll::Ready(Ok(()));
const REFUSED: Poll<Result<(), Error>> = Poll::Ready(Err(Error::TooManyRequests));
/// The requests of 1 MiB for which [`budget`] has room.
const ROOM: usize = 16;
const QUEUE_BYTES: usize = 40 * MIB;

/// Returns the budget of a member with about 128 MiB.
fn budget() -> Arc<Budget> {
    let (memory_bytes, member_bytes) = (Some(4 * MIB), Some(3 * QUEUE_BYTES));
    let limits = ClientLimits { memory_bytes, member_bytes, ..ClientLimits::default() };
    Budget::new(&limits, TIMEOUT, &Default::default()).unwrap()
}

/// Returns requests of 1 MiB on one connection from the address `127.0.0.host`.
fn requests(account: &Arc<Account>, host: u8, count: usize) -> Vec<RequestTurn> {
    let client = Some(IpAddr::from([127, 0, 0, host]));
    let request = LargeRequest {
        bytes: MIB,
        is_size_known: true,
        buffered_bytes: SMALL_BYTES,
        started: Instant::now(),
    };
    (0..count).flat_map(|_| RequestTurn::request(account, client, request)).collect()
}

/// Returns `count` requests on each of 18 connections from three hosts.
fn burst(budget: &Arc<Budget>, count: usize) -> Vec<RequestTurn> {
    (0..18).flat_map(|n| requests(&budget.open_account(), n % 3, count)).collect()
}

fn poll(turn: &mut RequestTurn, received_bytes: usize) -> Poll<Result<(), Error>> {
    turn.poll_receive(&mut Context::from_waker(Waker::noop()), received_bytes)
}

/// Returns the number of calls that may send. None may fail.
fn count_ready(turns: &mut [RequestTurn], received_bytes: usize) -> usize {
    let polls = turns.iter_mut().map(|turn| poll(turn, received_bytes));
    polls.filter(Poll::is_ready).inspect(|it| assert_eq!(*it, READY)).count()
}

#[tokio::test(start_paused = true)]
async fn requests_keep_their_turns_while_their_connection_makes_progress() {
    let mut turns = requests(&budget().open_account(), 1, 5);
    for step in 0..=200 {
        assert_eq!(count_ready(&mut turns, step * 30_000), 3);
        sleep(PROGRESS_INTERVAL / 5).await;
    }
    for _ in 0..2 {
        sleep(PROGRESS_INTERVAL * 2).await;
        count_ready(&mut turns, 6_000_000);
    }
    assert_eq!(count_ready(&mut turns, 6_000_000), 5);
}

#[tokio::test(start_paused = true)]
async fn a_request_times_out_only_if_the_queue_stands_still() {
    let mut turns = requests(&budget().open_account(), 1, 5);
    assert_eq!(count_ready(&mut turns, 0), 3);
    turns.remove(0);
    sleep(TIMEOUT * 2).await;
    assert_eq!(poll(&mut turns[3], 0), Poll::Pending);
    sleep(TIMEOUT * 2).await;
    assert_eq!(poll(&mut turns[3], 0), Poll::Ready(Err(Error::Timeout)));
}

#[tokio::test(start_paused = true)]
async fn slow_requests_are_bounded_and_never_fail_even_if_the_member_pauses() {
    let mut turns = burst(&budget(), 20);
    for step in 0..200 {
        sleep(PROGRESS_INTERVAL * if step % 10 == 9 { 12 } else { 1 }).await;
        assert!(count_ready(&mut turns, step / 2 * 100) <= ROOM, "{step}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_requests_of_many_hosts_leave_room_for_quick_ones() {
    let budget = budget();
    let mut slow = Vec::from_iter((0..40).flat_map(|n| requests(&budget.open_account(), n, 1)));
    for step in 0..20 {
        assert!(count_ready(&mut slow, step * 15_000) <= ROOM);
        sleep(PROGRESS_INTERVAL).await;
    }
    for host in 0..100 {
        assert_eq!(count_ready(&mut requests(&budget.open_account(), host, 1), SMALL_BYTES), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_pauses_loses_no_call_while_the_others_have_room() {
    let budget = budget();
    let mut turns = requests(&budget.open_account(), 1, 50);
    for _ in 0..200 {
        count_ready(&mut requests(&budget.open_account(), 2, 1), 0);
        assert!(count_ready(&mut turns, SMALL_BYTES) <= ROOM);
        sleep(PROGRESS_INTERVAL).await;
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_are_sent_one_after_the_other_over_an_uneven_link_are_not_refused() {
    let mut turns = burst(&budget(), 2);
    for step in 0..200 {
        for calls in turns.chunks_mut(2) {
            let (first, second) = calls.split_at_mut(1);
            count_ready(first, step / 4 * 1000);
            count_ready(second, 0);
        }
        sleep(PROGRESS_INTERVAL).await;
    }
}

#[tokio::test(start_paused = true)]
async fn stopped_requests_are_refused_only_while_others_wait_for_room() {
    let mut turns = burst(&budget(), 3);
    for interval in 0..200 {
        turns.retain_mut(|turn| poll(turn, 0) != REFUSED);
        assert!(PROGRESS_INTERVAL * interval >= TIMEOUT / 2 || turns.len() == 54);
        sleep(PROGRESS_INTERVAL).await;
    }
    assert!(turns.len() >= ROOM * 3 / 4);
    assert_eq!(count_ready(&mut turns, 0), turns.len());
}

#[tokio::test(start_paused = true)]
async fn new_calls_on_a_connection_do_not_hide_its_stopped_ones() {
    let account = budget().open_account();
    let (mut stopped, mut new) = (requests(&account, 1, ROOM * 3 / 4), Vec::new());
    for interval in 0..27 {
        stopped.retain_mut(|turn| poll(turn, 0) != REFUSED);
        new.extend(requests(&account, 1, usize::from(interval % 4 == 0)));
        count_ready(&mut new, 1000);
        sleep(PROGRESS_INTERVAL).await;
    }
    assert_eq!(poll(&mut new[0], 1000), READY);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_refuses_only_those_who_have_filled_it() {
    let budget = budget();
    let (flood, mut queued) = (budget.open_account(), Vec::new());
    let quick =
        (0..2).map(|host| budget.open_account().request(Stage::QuickBodies, &host, 4 * MIB));
    let quick: Vec<_> = quick.collect();
    let mut is_queued = |account: &Arc<Account>, host| {
        queued.extend(requests(account, host, 1));
        queued.pop_if(|turn| poll(turn, SMALL_BYTES) == REFUSED).is_none()
    };
    let places = QUEUE_BYTES / SMALL_BYTES;
    assert_eq!((0..2000).filter(|_| is_queued(&flood, 1)).count(), (ROOM + places) * 3 / 4);
    let connections = (0..2000).filter(|_| is_queued(&budget.open_account(), 1));
    assert_eq!(connections.count(), (ROOM + places) / 8);
    let hosts = (2..=255).filter(|host| is_queued(&budget.open_account(), *host));
    assert_eq!(hosts.count(), (ROOM + places) / 8);
    drop(quick);
}

#[tokio::test(start_paused = true)]
async fn a_quick_request_passes_a_queue_that_slow_ones_have_filled() {
    let budget = budget();
    let mut slow = Vec::from_iter((0..200).flat_map(|n| requests(&budget.open_account(), n, 5)));
    for _ in 0..20 {
        slow.retain_mut(|turn| poll(turn, 1000) != REFUSED);
        sleep(PROGRESS_INTERVAL / 2).await;
    }
    assert!(slow.len() < 1000);
    let mut quick = requests(&budget.open_account(), 1, 1);
    assert_eq!(poll(&mut quick[0], 1000), Poll::Pending);
    assert_eq!(poll(&mut quick[0], SMALL_BYTES), READY);
}

#[tokio::test(start_paused = true)]
async fn a_connection_awaits_the_rest_of_its_admitted_requests() {
    let account = budget().open_account();
    let mut turns = requests(&account, 1, 5);
    for received_bytes in [1000, 50_000] {
        assert_eq!(count_ready(&mut turns, received_bytes), 3);
        assert_eq!(account.awaited_bytes(), 3 * (MIB - received_bytes));
    }
    drop(turns);
    assert_eq!(account.awaited_bytes(), 0);
}
