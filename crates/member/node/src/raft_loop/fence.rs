//! Writes that are repeated after a change of the leader.
//!
//! The guarantee: a write at a member that stays up, and that reaches the new leader in time, is
//! delayed by the change. It does not fail, and is executed exactly once.
//!
//! The write is proposed with a *fence*: the term of its leader. Only that leader appends it, and
//! only in that term. Terms never fall along a log. So once this member has applied an entry of a
//! later term without having met the write, no log can commit it any more. Its caller then gets
//! [`Error::NotExecuted`](crate::Error::NotExecuted), and starts again. etcd checks the fence too.
//!
//! These writes can fail with an unknown result, as in etcd, and are never repeated:
//!
//! - The leader runs pintle 0.1.0, which ignores the fence.
//! - This member has no stream to the leader. A member can be swapped for another program at any
//!   moment, and only the request for a stream tells which one will read a message. After the end
//!   of a stream, writes wait for up to two heartbeats, which show that the leader is still alive.
//! - This member has installed a snapshot, which may contain the write.
//! - The proposal was lost, and the term has not changed.

use super::RaftLoop;
use crate::OutgoingStream;

/// The way in which a write that may be repeated gets to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    Fenced,
    Unfenced,
    /// The stream is missing, maybe because the leader has just died.
    Undecided,
}

impl RaftLoop {
    pub(super) fn route_to_leader(&self) -> Route {
        let Some(leader) = self.leader() else { return Route::Undecided };
        if leader.get() == self.context.member_id {
            return Route::Fenced;
        }
        let Some(peers) = self.context.peers.get() else { return Route::Unfenced };
        match peers.stream_to(leader.get()) {
            OutgoingStream::ToPintle | OutgoingStream::ToEtcd => Route::Fenced,
            OutgoingStream::WithoutFence => Route::Unfenced,
            OutgoingStream::MissingFor(time) => {
                // The last messages of a dead leader may be read just after the end of its stream.
                let lost_at = self.now.saturating_sub(time);
                let is_alive = self.catch_up.contact_at() >= lost_at + self.options.tick;
                if is_alive { Route::Unfenced } else { Route::Undecided }
            }
        }
    }
}
