//! The decisions of one part of the budget: which call gets its bytes next, and when.
//!
//! The client that holds the fewest bytes goes first, and of its connections the one that holds
//! the fewest. The calls of a connection keep their order. A call is admitted while the bytes in
//! use are below its limit, whatever its own size:
//!
//! | the call comes from | limit |
//! |---|---|
//! | a connection that holds bytes | 3/4 of the capacity |
//! | another connection of a client that holds bytes | 7/8 |
//! | a client that holds nothing | the capacity |
//!
//! A connection or client counts with at most its own limit. So however large its calls are, and
//! however long it keeps them, it cannot close the queue to the others.

use std::collections::{BTreeMap, BTreeSet};

#[cfg(test)]
mod tests;

/// The origin of a call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) client: u64,
    pub(super) connection: u64,
}

/// The number of a call. Numbers ascend.
pub(super) type Ticket = u64;

/// The calls that hold bytes, and those that wait for them.
#[derive(Debug, Default)]
pub(super) struct FairQueue {
    capacity: usize,
    clients: Group<Group<Connection>>,
    held_bytes: usize,
    waiting_bytes: usize,
    /// All bytes that were granted so far.
    clock: u64,
    next_ticket: Ticket,
}

/// The time of the clock now, and when all calls that wait now are admitted.
#[derive(Debug, Clone, Copy)]
struct Round {
    start: u64,
    end: u64,
}

/// A client or a connection.
trait Holder: Default {
    /// Returns the bytes that it holds.
    fn held(&self) -> usize;
    /// Returns the size of its next call; `None` if none waits.
    fn next_bytes(&self) -> Option<usize>;
}

#[derive(Debug, Default)]
struct Connection {
    held: usize,
    waiting: BTreeMap<Ticket, usize>,
}

impl Holder for Connection {
    fn held(&self) -> usize {
        self.held
    }

    fn next_bytes(&self) -> Option<usize> {
        self.waiting.first_key_value().map(|(_, bytes)| *bytes)
    }
}

/// The clients of a queue, or the connections of a client, as far as they hold or wait.
#[derive(Debug, Default)]
struct Group<T> {
    members: BTreeMap<u64, Member<T>>,
    /// `counted`, `due` and id of the members that wait.
    order: BTreeSet<(usize, u64, u64)>,
    /// The sum of `counted` of all members.
    counted: usize,
}

#[derive(Debug, Default)]
struct Member<T> {
    holder: T,
    /// The bytes that it holds, up to its limit.
    counted: usize,
    /// The time of the clock at which its next call would be done if all that wait were served at
    /// the same rate, or in their order if that is earlier. So a small call overtakes large ones,
    /// but not for ever.
    due: Option<u64>,
}

impl<T: Holder> Holder for Group<T> {
    fn held(&self) -> usize {
        self.counted
    }

    fn next_bytes(&self) -> Option<usize> {
        self.first()?.1.next_bytes()
    }
}

impl<T: Holder> Group<T> {
    /// Returns the member whose turn it is.
    fn first(&self) -> Option<(u64, &T)> {
        let (.., id) = self.order.first()?;
        Some((*id, &self.members.get(id)?.holder))
    }

    /// Changes a member, which counts with at most `limit` bytes, and puts it into its place.
    fn update(&mut self, id: u64, limit: usize, round: Round, change: impl FnOnce(&mut T)) {
        let member = self.members.entry(id).or_default();
        if let Some(due) = member.due {
            self.order.remove(&(member.counted, due, id));
        }
        let held_before = member.holder.held();
        change(&mut member.holder);
        if member.holder.held() > held_before {
            member.due = None;
        }
        self.counted -= member.counted;
        member.counted = member.holder.held().min(limit);
        self.counted += member.counted;
        let rivals = self.order.len() as u64;
        let due =
            |bytes: usize| member.due.unwrap_or(round.end.min(round.start + bytes as u64 * rivals));
        member.due = member.holder.next_bytes().map(due);
        match member.due {
            Some(due) => _ = self.order.insert((member.counted, due, id)),
            None if member.counted == 0 => _ = self.members.remove(&id),
            None => {}
        }
    }
}

impl FairQueue {
    pub(super) fn new(capacity: usize) -> Self {
        let mut queue = Self::default();
        queue.set_capacity(capacity);
        queue
    }

    pub(super) fn set_capacity(&mut self, capacity: usize) {
        // The three limits must differ.
        self.capacity = capacity.max(8);
    }

    pub(super) fn capacity(&self) -> usize {
        self.capacity
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    pub(super) fn waiting_calls_of(&self, origin: Origin) -> usize {
        let client = self.clients.members.get(&origin.client);
        let connection = client.and_then(|it| it.holder.members.get(&origin.connection));
        connection.map_or(0, |it| it.holder.waiting.len())
    }

    /// Adds a call that waits for at least one byte.
    pub(super) fn enqueue(&mut self, origin: Origin, bytes: usize) -> Ticket {
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.waiting_bytes += bytes;
        self.update(origin, |connection| _ = connection.waiting.insert(ticket, bytes));
        ticket
    }

    /// Removes a call that waits.
    pub(super) fn cancel(&mut self, origin: Origin, ticket: Ticket) {
        let mut bytes = None;
        self.update(origin, |connection| bytes = connection.waiting.remove(&ticket));
        self.waiting_bytes -= bytes.unwrap_or(0);
    }

    /// Ends an admitted call.
    pub(super) fn release(&mut self, origin: Origin, bytes: usize) {
        self.held_bytes -= bytes;
        self.update(origin, |connection| connection.held -= bytes);
    }

    /// Admits the next call, if there is room for it.
    pub(super) fn admit(&mut self) -> Option<Ticket> {
        let (client, connections) = self.clients.first()?;
        let (connection, calls) = connections.first()?;
        let limit = match (calls.held, connections.counted) {
            (0, 0) => self.capacity,
            (0, _) => self.client_limit(),
            _ => self.connection_limit(),
        };
        if self.clients.counted >= limit {
            return None;
        }
        let (&ticket, &bytes) = calls.waiting.first_key_value()?;
        self.clock += bytes as u64;
        self.waiting_bytes -= bytes;
        self.held_bytes += bytes;
        self.update(Origin { client, connection }, |connection| {
            connection.waiting.pop_first();
            connection.held += bytes;
        });
        Some(ticket)
    }

    fn connection_limit(&self) -> usize {
        self.capacity / 4 * 3
    }

    fn client_limit(&self) -> usize {
        self.capacity / 8 * 7
    }

    fn update(&mut self, origin: Origin, change: impl FnOnce(&mut Connection)) {
        let connection_limit = self.connection_limit();
        let round = Round { start: self.clock, end: self.clock + self.waiting_bytes as u64 };
        self.clients.update(origin.client, self.client_limit(), round, |connections| {
            connections.update(origin.connection, connection_limit, round, change);
        });
    }
}
