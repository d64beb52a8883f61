use std::collections::VecDeque;

use pintle_env::Random;

use super::*;

const CAPACITY: usize = 800;

fn origin(client: u64, connection: u64) -> Origin {
    Origin { client, connection }
}

/// A queue with the calls that it has been given.
struct Model {
    queue: FairQueue,
    waiting: BTreeMap<Ticket, (Origin, usize)>,
    admitted: VecDeque<(Origin, usize)>,
}

impl Model {
    fn new() -> Self {
        let queue = FairQueue::new(CAPACITY);
        Self { queue, waiting: BTreeMap::new(), admitted: VecDeque::new() }
    }

    fn add(&mut self, origin: Origin, bytes: usize) -> Ticket {
        let ticket = self.queue.enqueue(origin, bytes);
        self.waiting.insert(ticket, (origin, bytes));
        self.admit();
        ticket
    }

    fn admit(&mut self) {
        while let Some(ticket) = self.queue.admit() {
            let (origin, bytes) = self.waiting.remove(&ticket).expect("the call waits");
            let mut earlier = self.waiting.range(..ticket);
            assert!(earlier.all(|(_, (other, _))| *other != origin), "calls keep their order");
            let (own, client) = (self.held(|it| it == origin), origin.client);
            assert!(own < CAPACITY * 3 / 4, "a connection at its limit gets no more");
            assert!(self.counted(client) < CAPACITY * 7 / 8, "nor does a client");
            self.admitted.push_back((origin, bytes));
        }
        assert_eq!(self.queue.held_bytes(), self.held(|_| true));
        assert_eq!(self.queue.waiting_bytes(), self.waiting.values().map(|it| it.1).sum::<usize>());
        assert!(self.waiting.is_empty() || self.queue.held_bytes() >= CAPACITY * 3 / 4);
    }

    fn held(&self, of: impl Fn(Origin) -> bool) -> usize {
        self.admitted.iter().filter(|(origin, _)| of(*origin)).map(|(_, bytes)| bytes).sum()
    }

    fn counted(&self, client: u64) -> usize {
        let origins: BTreeSet<_> = self.admitted.iter().map(|(origin, _)| *origin).collect();
        let own = origins.into_iter().filter(|origin| origin.client == client);
        own.map(|origin| self.held(|it| it == origin).min(CAPACITY * 3 / 4)).sum()
    }

    /// Ends an admitted call, and returns it.
    fn finish(&mut self, at: usize) -> (Origin, usize) {
        let (origin, bytes) = self.admitted.remove(at).expect("calls are admitted");
        self.queue.release(origin, bytes);
        self.admit();
        (origin, bytes)
    }

    /// Ends the oldest call, which its client repeats at once.
    fn repeat(&mut self) -> (Origin, usize) {
        let (origin, bytes) = self.finish(0);
        self.add(origin, bytes);
        (origin, bytes)
    }

    fn random_step(&mut self, random: &mut Random, max_bytes: usize) {
        let bytes = 1 + random.index(max_bytes);
        match random.index(8) {
            0..=3 => _ = self.add(origin(random.below(4), random.below(3)), bytes),
            4 if !self.waiting.is_empty() => {
                let at = random.index(self.waiting.len());
                let (&ticket, &(origin, _)) = self.waiting.iter().nth(at).expect("it is in range");
                self.waiting.remove(&ticket);
                self.queue.cancel(origin, ticket);
            }
            _ if !self.admitted.is_empty() => _ = self.finish(random.index(self.admitted.len())),
            _ => {}
        }
        self.admit();
    }
}

#[test]
fn random_calls_stay_within_the_capacity_are_served_and_leave_nothing() {
    for seed in 0..120 {
        let (mut random, mut model) = (Random::new(seed), Model::new());
        let max_bytes = [10, 100, 400, 3000][seed as usize % 4];
        for _ in 0..300 {
            model.random_step(&mut random, max_bytes);
            // The last call of a client, and the last of all, may exceed the limits.
            let largest = model.admitted.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
            assert!(model.queue.held_bytes() <= CAPACITY + 3 * largest, "seed {seed}");
        }
        // Nobody starves, although all clients repeat their calls for ever.
        let newest = model.queue.next_ticket;
        let mut rounds = 0;
        while model.waiting.range(..newest).next().is_some() {
            model.repeat();
            rounds += 1;
            assert!(rounds < 20_000, "seed {seed}");
        }
        while !model.admitted.is_empty() {
            model.finish(0);
        }
        let Model { queue, waiting, .. } = model;
        assert!(waiting.is_empty() && queue.clients.members.is_empty(), "seed {seed}");
        assert_eq!((queue.held_bytes, queue.clients.counted, queue.clients.order.len()), (0, 0, 0));
    }
}

#[test]
fn one_connection_or_client_cannot_close_the_queue() {
    for bytes in [1, 50, 100 * CAPACITY] {
        let mut model = Model::new();
        (0..700).for_each(|_| _ = model.add(origin(1, 1), bytes));
        let ticket = model.add(origin(1, 2), 1);
        assert!(!model.waiting.contains_key(&ticket), "another connection of the client");
        (3..150).for_each(|connection| _ = model.add(origin(1, connection), bytes));
        let ticket = model.add(origin(2, 1), 1);
        assert!(!model.waiting.contains_key(&ticket), "another client");
    }
}

#[test]
fn more_connections_and_larger_calls_give_no_larger_share() {
    let mut model = Model::new();
    (0..100).for_each(|connection| _ = model.add(origin(1, connection), 40));
    (0..200).for_each(|_| _ = model.add(origin(2, 0), 5));
    let mut served = [0, 0];
    for _ in 0..5000 {
        let (origin, bytes) = model.repeat();
        served[origin.client as usize - 1] += bytes;
    }
    assert!(served[0].abs_diff(served[1]) < served[0] / 4, "{served:?}");
}

#[test]
fn a_small_call_overtakes_the_large_ones_of_many_connections() {
    let mut model = Model::new();
    (0..100).for_each(|connection| _ = model.add(origin(1, connection), 400));
    (0..200).for_each(|_| _ = model.repeat());
    let ticket = model.add(origin(1, 100), 4);
    (0..4).for_each(|_| _ = model.repeat());
    assert!(!model.waiting.contains_key(&ticket));
}

#[test]
fn a_large_call_waits_no_longer_than_in_the_order_of_arrival() {
    let mut model = Model::new();
    (0..100).for_each(|connection| _ = model.add(origin(1, connection), 100));
    (0..200).for_each(|_| _ = model.repeat());
    let ticket = model.add(origin(1, 100), 500);
    (0..110).for_each(|_| _ = model.repeat());
    assert!(!model.waiting.contains_key(&ticket));
}
