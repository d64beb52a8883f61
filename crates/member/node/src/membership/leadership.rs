//! Transfers of the leadership.

use std::time::Duration;

use pintle_goformat::GoDuration;
use pintle_raft::NodeId;
use pintle_state::MemberId;

use super::Membership;
use crate::Error;
use crate::raft_loop::queue::Command;
use crate::status::Status;

/// Time that the removal of a leader waits for the transfer of its leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);

impl Membership<'_> {
    /// Transfers leadership to a voter. Returns when it leads.
    pub async fn move_leader(self, to: u64) -> Result<(), Error> {
        if !Status::new(self.driver).is_leader() {
            return Err(Error::NotLeader);
        }
        let voter = self.driver.views().members.member(MemberId(to));
        let voter = voter.filter(|member| !member.is_learner);
        let (Some(_), Some(id)) = (voter, NodeId::new(to)) else {
            return Err(Error::BadTransferee);
        };
        let (local_id, started) =
            (MemberId(self.context.member_id).to_string(), self.context.now());
        let transferee = MemberId(to).to_string();
        tracing::info!(
            "local-member-id" = local_id,
            "current-leader-member-id" = local_id,
            "transferee-member-id" = transferee,
            "leadership transfer starting"
        );
        let mut leaders = self.context.member_status.leaders();
        self.driver.queue.push_command(Command::Transfer(id));
        self.context.wake();
        let moved = leaders.wait_for(|leader| *leader == to);
        match tokio::time::timeout(self.context.limits.request_timeout, moved).await {
            Ok(Ok(_)) => {}
            Ok(Err(_)) => return Err(Error::Stopped),
            Err(_) => return Err(Error::TransferTimeout),
        }
        tracing::info!(
            "local-member-id" = local_id,
            "old-leader-member-id" = local_id,
            "new-leader-member-id" = transferee,
            took = %GoDuration::from_std(self.context.now().saturating_sub(started)),
            "leadership transfer finished"
        );
        Ok(())
    }

    /// Transfers leadership away from a member that is about to be removed, if that is possible
    /// within [`TRANSFER_TIMEOUT`].
    ///
    /// Without it, the other members would wait for an election timeout. The last of two voters
    /// would wait forever if the removed leader stopped before it had sent the commit index.
    pub(super) async fn transfer_leadership_from(self, id: u64) {
        let mut leaders = self.context.member_status.leaders();
        if *leaders.borrow() != id {
            return;
        }
        let transfer = async {
            let to = NodeId::new(self.successor_of(id).await?)?;
            self.driver.queue.push_command(Command::Transfer(to));
            self.context.wake();
            leaders.wait_for(|leader| *leader != id && *leader != 0).await.ok().map(drop)
        };
        // The removal is correct without a transfer, too.
        let _ = tokio::time::timeout(TRANSFER_TIMEOUT, transfer).await;
    }

    /// Returns the member that should lead instead of one that stops or is removed.
    pub(crate) async fn successor_of(self, leaving: u64) -> Option<u64> {
        self.driver.with_raft_loop(move |raft_loop| raft_loop.successor_of(leaving)).await.ok()?
    }

    /// Waits for a leader, and returns its id.
    pub(crate) async fn wait_leader(self) -> Result<u64, Error> {
        let mut leaders = self.context.member_status.leaders();
        let leader = leaders.wait_for(|leader| *leader != 0).await;
        leader.map(|leader| *leader).map_err(|_| Error::Stopped)
    }
}
