//! Messages from other members, and events of the connections to them.

use std::sync::Arc;

use pintle_proto::raftpb;
use pintle_raft::NodeId;

use super::Stepped;
use crate::peer_events::incoming_snapshot::{
    ReceivedFile, snapshot_founding, snapshot_index, snapshot_message,
};
use crate::raft_loop::RaftLoop;
use crate::raft_loop::queue::{Command, PeerEvent};
use crate::{Error, PeerTransport, wire};

impl Stepped {
    /// Sets the transport to the other members. To be called once, before the first step.
    pub fn connect(&mut self, peers: Arc<dyn PeerTransport>) {
        self.context.peers.set(peers);
        self.raft_loop.update_peers();
    }

    /// Queues a message of another member for the next step. Fails if the message is invalid.
    pub fn deliver(&mut self, message: raftpb::Message) -> Result<(), Error> {
        self.input.peer_events.extend(
            wire::message_from_pb(message).map_err(Error::Malformed)?.map(PeerEvent::Message),
        );
        Ok(())
    }

    /// Reports that a message to a member was probably lost.
    pub fn report_unreachable(&mut self, id: u64) {
        self.input.peer_events.extend(NodeId::new(id).map(PeerEvent::Unreachable));
    }

    /// Reports that a connection from a member has broken.
    pub fn report_disconnected(&mut self, id: u64) {
        self.input.peer_events.extend(NodeId::new(id).map(PeerEvent::Disconnected));
    }

    /// Reports that a member has connected, for the first time or again.
    pub fn report_connected(&mut self, id: u64) {
        self.input.peer_events.extend(NodeId::new(id).map(PeerEvent::Connected));
    }

    /// Reports that sending a snapshot to a member has ended, and whether it has arrived.
    pub fn report_snapshot(&mut self, id: u64, arrived: bool) {
        let event = NodeId::new(id).map(|id| PeerEvent::SnapshotSent(id, arrived));
        self.input.peer_events.extend(event);
    }

    /// Receives a `MsgSnap` with its db file. The next step installs it.
    pub fn receive_snapshot(&mut self, message: raftpb::Message, db: &[u8]) -> Result<(), Error> {
        let founding = snapshot_founding(&message);
        let message = snapshot_message(message)?;
        let index = snapshot_index(&message);
        self.input.commands.push(Command::Call(Box::new(RaftLoop::begin_catch_up)));
        let mut file = ReceivedFile::create(Arc::clone(&self.context), index, founding)?;
        file.write(db)?;
        let (prepared, _) = file.prepare(message, self.context.cluster_id)?;
        self.input.commands.push(Command::Install(Box::new(prepared)));
        Ok(())
    }
}
