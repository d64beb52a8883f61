//! The request with which a starting member publishes its name and its client URLs.
//!
//! etcd sends it as soon as it knows the leader, and serves no client until it has applied the
//! entry. If the entry ends up in a snapshot instead, etcd tries again only after seven seconds.
//!
//! The guarantee: a leader keeps this request out of the snapshot that its sender needs. It holds
//! the request until that member takes entries, without which it could not get the result anyway.

use pintle_raft::{Body, EntryBody, Message, NodeId, ProgressState, StateRole, Status};
use pintle_state::EntryRequest;

use super::RaftLoop;
use crate::wire::Payload;

impl RaftLoop {
    /// Returns whether a forwarded message is a publication that has to wait for its sender.
    pub(super) fn is_early_publication(&self, message: &Message<Payload>) -> bool {
        let Body::Propose { entries } = &message.body else { return false };
        may_need_snapshot(&self.parts.raft.status(), message.from)
            && matches!(&entries[..], [entry] if is_publication(entry))
    }

    /// Proposes the publications that need not wait any longer. A former leader forwards them.
    pub(super) fn release_publications(&mut self) {
        if self.proposals.publications().is_empty() {
            return;
        }
        let status = self.parts.raft.status();
        let is_due = |message: &Message<Payload>| !may_need_snapshot(&status, message.from);
        for message in self.proposals.publications().take_if(self.now, is_due) {
            self.handle_message(message);
        }
    }
}

/// Returns whether this member leads, and does not know yet where the log of another one ends.
fn may_need_snapshot(status: &Status<'_>, id: NodeId) -> bool {
    let progress = status.progress.iter().find(|(member, _)| *member == id);
    status.soft_state.role == StateRole::Leader
        && progress.is_some_and(|(_, progress)| progress.state() != ProgressState::Replicate)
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
