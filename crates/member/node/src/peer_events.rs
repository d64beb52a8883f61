//! Messages of other members, and events of the connections to them, for the raft loop.

pub(crate) mod incoming_snapshot;

use std::sync::Arc;

use pintle_proto::raftpb;
use pintle_raft::NodeId;

use crate::context::Context;
use crate::driver::Driver;
use crate::raft_loop::queue::PeerEvent;
use crate::{Error, wire};

/// Largest number of messages of other members that wait for the raft loop. More are dropped; raft
/// sends them again.
const MAX_WAITING_MESSAGES: usize = 16 * 1024;

/// The handle for messages, snapshots and connection events of other members.
#[derive(Clone, Copy)]
pub struct PeerEvents<'a> {
    context: &'a Context,
    driver: &'a Arc<Driver>,
}

impl<'a> PeerEvents<'a> {
    pub(crate) fn new(driver: &'a Arc<Driver>) -> Self {
        Self { context: &driver.context, driver }
    }

    /// Queues messages of other members, in order, and handles them. Messages beyond the limit of
    /// the queue are dropped. Returns an error at the first malformed message; the messages before
    /// it are handled, the others are not.
    pub fn deliver(self, messages: impl IntoIterator<Item = raftpb::Message>) -> Result<(), Error> {
        let mut result = Ok(());
        for message in messages {
            match wire::message_from_pb(message) {
                Ok(Some(message)) => {
                    self.driver
                        .queue
                        .push_peer_event(PeerEvent::Message(message), MAX_WAITING_MESSAGES);
                }
                Ok(None) => {}
                Err(error) => {
                    result = Err(Error::Malformed(error));
                    break;
                }
            }
        }
        self.driver.step_or_wake();
        result
    }

    /// Reports that a message to this member was probably lost.
    pub fn report_unreachable(self, id: u64) {
        self.report(id, PeerEvent::Unreachable);
    }

    /// Reports whether a snapshot has arrived at this member.
    pub fn report_snapshot(self, id: u64, arrived: bool) {
        self.report(id, |id| PeerEvent::SnapshotSent(id, arrived));
    }

    /// Reports that an incoming connection of this member has broken, probably because its process
    /// has died. If it led, an election starts without waiting for the election timeout.
    pub fn report_disconnected(self, id: u64) {
        self.report(id, PeerEvent::Disconnected);
    }

    /// Reports that an incoming connection of this member was given up for its silence. Its process
    /// may only pause, so a leader keeps the whole election timeout.
    pub fn report_silent(self, id: u64) {
        self.report(id, PeerEvent::Silent);
    }

    /// Reports that an incoming connection of this member is established, or is back.
    pub fn report_connected(self, id: u64) {
        self.report(id, PeerEvent::Connected);
    }

    /// Reports that another member has requested a stream, for which writes may wait.
    pub fn report_stream_request(self) {
        self.context.wake();
    }

    /// Stops this member, as the others say that it was removed from the cluster.
    pub fn report_removed(self) {
        self.context.fail(crate::Fatal::Removed);
    }

    /// Stops this member, as another one has found its original at its peer URL.
    pub fn report_copy(self) {
        self.context.fail(crate::Fatal::RunsElsewhere);
    }

    fn report(self, id: u64, event: impl FnOnce(NodeId) -> PeerEvent) {
        if let Some(id) = NodeId::new(id) {
            self.driver.queue.push_peer_event(event(id), usize::MAX);
            self.context.wake();
        }
    }
}
