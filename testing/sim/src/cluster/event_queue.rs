//! The queue of scheduled events.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_node::rejoin::Quorum;
use pintle_proto::raftpb;

use super::healer::{Caller, Request};
use super::renewals::ForwardedRenewal;

/// The position of a host in the list of hosts.
pub(super) type HostIndex = usize;

/// An event. Events for an earlier incarnation of a process are ignored.
#[derive(Debug)]
pub(super) enum Event {
    /// A member has scheduled work.
    Wake { host: HostIndex, incarnation: u64 },
    /// A message arrives.
    Deliver { from: HostIndex, to: HostIndex, link: u64, message: Box<raftpb::Message> },
    /// A snapshot arrives or is lost.
    Snapshot {
        from: HostIndex,
        incarnation: u64,
        to: HostIndex,
        lost: bool,
        sent: Box<SentSnapshot>,
    },
    /// The sender of a snapshot learns the result.
    SnapshotReported { host: HostIndex, incarnation: u64, to: u64, arrived: bool },
    /// A member notices a broken connection.
    ConnectionLost { host: HostIndex, incarnation: u64, peer: HostIndex },
    /// A connection is restored.
    ConnectionRestored { host: HostIndex, incarnation: u64, peer: HostIndex },
    /// A member's probe of its leader's machine ends.
    MachineProbed { host: HostIndex, incarnation: u64, has_answered: bool },
    /// A member learns that it was removed.
    RemovalNoticed { host: HostIndex, incarnation: u64 },
    /// A log sync is complete.
    Synced { host: HostIndex, incarnation: u64, number: u64 },
    /// The background threads of a member do their work.
    BackgroundWork { host: HostIndex, incarnation: u64 },
    /// A paused process continues.
    Resume { host: HostIndex, incarnation: u64 },
    /// A host starts.
    Start { host: HostIndex },
    /// A client sends its next request.
    Client { client: usize },
    /// A client's request times out.
    ClientTimeout { client: usize, request_number: u64 },
    /// A forwarded renewal or its response arrives.
    Renewal { from: HostIndex, to: HostIndex, renewal: ForwardedRenewal },
    /// A renewal of the client with many leases is due.
    RenewHeldLease { lease: i64 },
    /// A watcher connects again.
    Watch { watcher: usize },
    /// A watcher of the v2 API connects again.
    V2Watch { watcher: usize },
    /// A fault occurs.
    Fault,
    /// A partition ends.
    RepairLinks { partition_number: u64 },
    /// A member change is proposed.
    MemberChange,
    /// The pause of a healer ends, or its call. A call that has succeeded has a reply.
    Continue { caller: Caller, reply: Option<Box<Quorum>> },
    /// The call of a healer arrives at a member.
    Call { host: HostIndex, incarnation: u64, caller: Caller, request: Request },
    /// A fault occurs that makes a member heal.
    DataLoss,
    /// The operator looks at a cluster that heals.
    Operator,
}

impl Event {
    /// Returns the host and incarnation of the process that has to run for this event.
    pub(super) fn process(&self) -> Option<(HostIndex, u64)> {
        match self {
            Self::Wake { host, incarnation }
            | Self::SnapshotReported { host, incarnation, .. }
            | Self::ConnectionLost { host, incarnation, .. }
            | Self::ConnectionRestored { host, incarnation, .. }
            | Self::MachineProbed { host, incarnation, .. }
            | Self::RemovalNoticed { host, incarnation }
            | Self::Call { host, incarnation, .. }
            | Self::Synced { host, incarnation, .. }
            | Self::BackgroundWork { host, incarnation } => Some((*host, *incarnation)),
            _ => None,
        }
    }
}

/// A snapshot in transit.
#[derive(Debug)]
pub(super) struct SentSnapshot {
    pub(super) message: raftpb::Message,
    pub(super) image: Vec<u8>,
}

/// All scheduled events in order.
#[derive(Debug, Default)]
pub(super) struct EventQueue {
    now: Duration,
    /// Orders events with the same time.
    planned: u64,
    events: BTreeMap<(Duration, u64), Event>,
}

impl EventQueue {
    pub(super) fn now(&self) -> Duration {
        self.now
    }

    pub(super) fn schedule_at(&mut self, time: Duration, event: Event) {
        self.planned += 1;
        self.events.insert((time.max(self.now), self.planned), event);
    }

    pub(super) fn schedule_after(&mut self, delay: Duration, event: Event) {
        self.schedule_at(self.now + delay, event);
    }

    /// Returns the next event up to `end`. If there is none, sets the time to `end`.
    pub(super) fn next(&mut self, end: Duration) -> Option<Event> {
        let due = self.events.first_entry().filter(|first| first.key().0 <= end);
        let Some(due) = due else {
            self.now = self.now.max(end);
            return None;
        };
        let ((time, _), event) = due.remove_entry();
        self.now = time;
        Some(event)
    }

    /// Removes all events of watchers.
    pub(super) fn remove_watch_events(&mut self) {
        self.events
            .retain(|_, event| !matches!(event, Event::Watch { .. } | Event::V2Watch { .. }));
    }

    /// Removes all events of clients.
    pub(super) fn remove_client_events(&mut self) {
        self.events.retain(|_, event| {
            !matches!(event, Event::Client { .. } | Event::ClientTimeout { .. })
        });
    }
}
