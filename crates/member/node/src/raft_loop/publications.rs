//! The request with which a starting member publishes its name and its client URLs.
//!
//! etcd sends it as soon as it knows the leader, and serves no client until it has applied the
//! entry. If the entry ends up in a snapshot instead, etcd tries again only after seven seconds.
//!
//! The guarantee: a leader proposes this request only when its sender takes entries, or when the
//! snapshot for that member is on its way. If the member needs another snapshot later, that one
//! can still contain the request, as with a leader that runs etcd.

use pintle_raft::{Body, EntryBody, Message, NodeId, ProgressState, StateRole};
use pintle_state::EntryRequest;

use super::RaftLoop;
use crate::wire::Payload;

impl RaftLoop {
    /// Returns whether a forwarded message is a publication that has to wait for its sender.
    pub(super) fn is_early_publication(&self, message: &Message<Payload>) -> bool {
        let Body::Propose { entries } = &message.body else { return false };
        self.may_need_snapshot(message.from)
            && matches!(&entries[..], [entry] if is_publication(entry))
    }

    /// Returns whether this member leads, and sends another one neither entries nor a snapshot yet.
    fn may_need_snapshot(&self, id: NodeId) -> bool {
        let status = self.parts.raft.status();
        let progress = status.progress.iter().find(|(member, _)| *member == id);
        status.soft_state.role == StateRole::Leader
            && progress.is_some_and(|(_, progress)| progress.state() != ProgressState::Replicate)
            && !self.outgoing_snapshots.is_sending_to(id)
    }
}

fn is_publication(entry: &EntryBody<Payload>) -> bool {
    let EntryBody::Normal(payload) = entry else { return false };
    match EntryRequest::read(&payload.encoded) {
        Ok(EntryRequest::Request(request) | EntryRequest::FromV2(request)) => {
            request.cluster_member_attr_set.is_some()
        }
        _ => false,
    }
}
