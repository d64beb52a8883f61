//! The turns that the connections of one IP address take on a thread.
//!
//! Guarantee: however many connections an address has, the thread polls at most [`TURN_POLLS`] of
//! them before it looks for the input of other connections. The others wait in a queue.
//!
//! A connection works for 2 ms at a time, so thousands of busy connections or streams delay the
//! others by only a few milliseconds.

use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, Wake, Waker};

use pintle_env::Unpoisoned as _;

/// The number of polls in a turn. A turn costs one system call.
const TURN_POLLS: u64 = 32;

/// The addresses that have connections on a thread.
#[derive(Debug, Default)]
pub(crate) struct Addresses(HashMap<IpAddr, Weak<AddressTurns>>);

impl Addresses {
    /// Returns the turns of an address, which all its connections share.
    pub(crate) fn turns_of(&mut self, address: IpAddr) -> Arc<AddressTurns> {
        if let Some(turns) = self.0.get(&address).and_then(Weak::upgrade) {
            return turns;
        }
        if self.0.len() == self.0.capacity() {
            self.0.retain(|_, turns| turns.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        let turns = Arc::default();
        self.0.insert(address, Arc::downgrade(&turns));
        turns
    }
}

/// The queue of an address. As a waker, it begins the next turn.
#[derive(Debug, Default)]
pub(crate) struct AddressTurns(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    /// Each poll of a connection takes the next ticket.
    next_ticket: u64,
    /// The first ticket of the current turn.
    turn_start: u64,
    /// The connections whose tickets belong to later turns, in their order.
    waiting: VecDeque<Waker>,
    is_next_turn_scheduled: bool,
}

impl AddressTurns {
    /// Runs a connection, which must be the whole future of a task that is never aborted.
    pub(crate) async fn run(self: Arc<Self>, connection: impl Future<Output = ()>) {
        let (mut connection, mut ticket) = (pin!(connection), None);
        poll_fn(|cx| match self.has_turn(&mut ticket, cx.waker()) {
            true => connection.as_mut().poll(cx),
            false => Poll::Pending,
        })
        .await;
    }

    /// Returns whether a connection may be polled. If not, it keeps its ticket and is woken later.
    fn has_turn(self: &Arc<Self>, ticket: &mut Option<u64>, task: &Waker) -> bool {
        let mut queue = self.queue();
        let own = ticket.unwrap_or(queue.next_ticket);
        let has_turn = own < queue.turn_start + TURN_POLLS;
        if ticket.is_none() {
            queue.next_ticket += 1;
            if !has_turn {
                queue.waiting.push_back(task.clone());
            }
        }
        *ticket = (!has_turn).then_some(own);
        if !queue.waiting.is_empty() && !queue.is_next_turn_scheduled {
            queue.is_next_turn_scheduled = true;
            drop(queue);
            // The runtime calls this waker after it has looked for input.
            let next_turn = Waker::from(Arc::clone(self));
            let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&next_turn));
        }
        has_turn
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unpoisoned()
    }
}

impl Wake for AddressTurns {
    fn wake(self: Arc<Self>) {
        let mut queue = self.queue();
        queue.turn_start += TURN_POLLS;
        queue.is_next_turn_scheduled = false;
        let count = queue.waiting.len().min(TURN_POLLS as usize);
        let admitted: Vec<Waker> = queue.waiting.drain(..count).collect();
        drop(queue);
        admitted.into_iter().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn a_connection_overtakes_the_many_of_another_address() {
        const MANY: usize = 1000;
        let (mut addresses, mut tasks) = (Addresses::default(), JoinSet::new());
        let order = Arc::new(Mutex::new(Vec::new()));
        for number in 0..=MANY {
            let turns = addresses.turns_of([127, 0, 0, if number < MANY { 1 } else { 2 }].into());
            let order = Arc::clone(&order);
            tasks.spawn(turns.run(async move { order.lock().unwrap().push(number) }));
        }
        tasks.join_all().await;
        let mut order = order.lock().unwrap();
        let position = order.iter().position(|number| *number == MANY).unwrap();
        assert!((position as u64) < 2 * TURN_POLLS, "it ran after {position} others");
        order.remove(position);
        let is_in_turn = |(at, number): (usize, &usize)| (at.abs_diff(*number) as u64) < TURN_POLLS;
        assert!(order.len() == MANY && order.iter().enumerate().all(is_in_turn), "{order:?}");
    }

    #[tokio::test]
    async fn a_single_connection_goes_on_for_many_turns() {
        let turns = Addresses::default().turns_of([127, 0, 0, 1].into());
        let connection = Arc::clone(&turns).run(async {
            for _ in 0..10 * TURN_POLLS {
                tokio::task::yield_now().await;
            }
        });
        tokio::spawn(connection).await.unwrap();
        assert_eq!(turns.queue().turn_start, 10 * TURN_POLLS);
    }

    #[test]
    fn addresses_without_connections_are_forgotten() {
        let mut addresses = Addresses::default();
        let kept = addresses.turns_of([127, 0, 0, 1].into());
        for number in 0..10_000 {
            addresses.turns_of(std::net::Ipv4Addr::from_bits(number).into());
        }
        assert!(addresses.0.len() < 100);
        assert!(Arc::ptr_eq(&kept, &addresses.turns_of([127, 0, 0, 1].into())));
    }
}
