//! Timeouts, counted in ticks of the driver.

use super::Raft;
use crate::entry::Payload;
use crate::storage::Storage;
use crate::types::StateRole;

impl<P: Payload, S: Storage<P>> Raft<P, S> {
    /// Processes one tick.
    pub(crate) fn tick(&mut self) {
        if self.halted().is_some() {
            return;
        }
        match self.role {
            StateRole::Leader => self.tick_leader(),
            StateRole::Follower | StateRole::PreCandidate | StateRole::Candidate => {
                self.tick_election();
            }
        }
    }

    fn tick_election(&mut self) {
        self.election_elapsed = self.election_elapsed.saturating_add(1);
        if self.is_promotable() && self.election_elapsed >= self.randomized_election_timeout {
            self.election_elapsed = 0;
            // If this is refused, the next timeout tries again.
            let _ = self.campaign();
        }
    }

    fn tick_leader(&mut self) {
        self.heartbeat_elapsed = self.heartbeat_elapsed.saturating_add(1);
        self.election_elapsed = self.election_elapsed.saturating_add(1);

        if self.election_elapsed >= self.config.election_tick {
            self.election_elapsed = 0;
            if self.config.check_quorum {
                self.check_quorum();
            }
            // A transfer that takes longer than an election timeout is aborted (thesis 3.10).
            self.transferee = None;
        }
        if self.role == StateRole::Leader && self.heartbeat_elapsed >= self.config.heartbeat_tick {
            self.heartbeat_elapsed = 0;
            self.broadcast_heartbeat();
        }
    }

    fn check_quorum(&mut self) {
        if !self.tracker.quorum_active() {
            self.become_follower(self.term, None);
        }
        let own = self.id;
        for (id, progress) in self.tracker.peers.iter_mut() {
            if id != own {
                progress.set_recent_active(false);
            }
        }
    }
}
