//! Conf changes: proposed one at a time, in effect when applied (thesis 4).

use super::Raft;
use crate::conf_change::{ChangeMethod, ConfChange, ConfState};
use crate::conf_changer::{self, Changer};
use crate::entry::{EntryBody, Payload};
use crate::error::{ConfChangeError, Fatal, StartError};
use crate::storage::Storage;
use crate::trace::TraceKind;
use crate::tracker::progress::Progress;
use crate::tracker::{Membership, ProgressMap, Tracker};
use crate::types::{LogIndex, NodeId, StateRole, Term};
use alloc::boxed::Box;

impl<P: Payload, S: Storage<P>> Raft<P, S> {
    /// Replaces impossible conf changes with `RejectedConfChange` entries, and records the index of
    /// the others.
    pub(super) fn check_conf_changes(&mut self, bodies: &mut [EntryBody<P>]) {
        let last = self.log.last_index();
        for (at, body) in bodies.iter_mut().enumerate() {
            let EntryBody::ConfChange(change) = body else { continue };
            if self.config.disable_conf_change_validation || self.can_propose(change) {
                self.pending_conf_index = last + at as u64 + 1;
                if !change.changes().is_empty() {
                    self.trace(|_| TraceKind::ChangeConf(change.changes().to_vec()));
                }
            } else {
                *body = EntryBody::RejectedConfChange;
            }
        }
    }

    /// Returns whether the change can be applied to the current configuration. No other change may
    /// be pending, so the configuration will be the same when the change is applied (etcd #7625).
    ///
    /// This also checks the resulting configuration: a change that fails when it is applied would
    /// stop every replica.
    fn can_propose(&self, change: &ConfChange<P>) -> bool {
        let pending = self.pending_conf_index > self.log.applied();
        let joint = self.tracker.config.is_joint();
        let leave = change.method() == ChangeMethod::LeaveJoint;
        if pending || joint != leave || (!joint && change.changes().is_empty()) {
            return false;
        }
        Changer::new(&self.tracker, self.log.last_index()).change(change).is_ok()
    }

    /// Applies a conf change to the current configuration.
    pub(crate) fn apply_conf_change(
        &mut self,
        at: LogIndex,
        change: &ConfChange<P>,
    ) -> Result<ConfState, ConfChangeError> {
        if at <= self.config_index {
            return self.apply_conf_change_before_snapshot(change);
        }
        let (config, peers) = Changer::new(&self.tracker, self.log.last_index()).change(change)?;
        self.config_index = at;
        let switched = self.switch_config(config, peers);
        self.record_failure(switched);
        Ok(self.tracker.config.conf_state())
    }

    /// Applies a conf change that is older than a received snapshot. It does not alter the current
    /// configuration, which is the snapshot's. But the old state machine is used until the snapshot
    /// is installed, and must be stored with its own configuration, which this returns.
    fn apply_conf_change_before_snapshot(
        &mut self,
        change: &ConfChange<P>,
    ) -> Result<ConfState, ConfChangeError> {
        let Some(old) = &self.config_before_snapshot else {
            // The snapshot is installed and includes the change.
            return Ok(self.tracker.config.conf_state());
        };
        let mut tracker = Tracker::new(self.tracker.limits);
        let last = self.log.last_index();
        (tracker.config, tracker.peers) = conf_changer::restore(&tracker, last, old)?;
        let (config, _) = Changer::new(&tracker, last).change(change)?;
        Ok(self.config_before_snapshot.insert(config.conf_state()).clone())
    }

    pub(super) fn switch_config(
        &mut self,
        config: Membership,
        peers: ProgressMap,
    ) -> Result<(), Fatal> {
        self.trace(|_| TraceKind::ApplyConfChange(config.voters.incoming.clone()));
        self.tracker.config = config;
        self.tracker.peers = peers;
        let own = self.tracker.peers.get(self.id).map(Progress::is_learner);
        self.is_learner = own == Some(true);
        if self.role != StateRole::Leader {
            return Ok(());
        }
        if own != Some(false) {
            // Removed or demoted. It would lead without a vote, and answer reads while the other
            // members may have another leader.
            if self.config.step_down_on_removal {
                self.become_follower(self.term, None);
            }
            return Ok(());
        }
        if self.maybe_commit()? {
            // The quorum may have become smaller.
            self.broadcast_append()?;
        } else {
            // New members need not wait for the next heartbeat.
            for at in 0..self.tracker.peers.len() {
                self.maybe_send_append(at, false)?;
            }
        }
        if self.transferee.is_some_and(|to| !self.tracker.config.voters.contains(to)) {
            self.transferee = None;
        }
        Ok(())
    }

    /// Records that entries up to `index` are applied. `bytes` is their size as counted by the
    /// apply limit.
    pub(crate) fn applied_to(&mut self, index: LogIndex, bytes: u64) {
        self.log.applied_to(index, bytes);
        // The last conf change is applied, and the joint configuration must be left automatically.
        // The proposal is dropped during a transfer; the next apply or the next leader then
        // proposes it again (etcd #12136, #14538). It is not proposed twice, because appending it
        // raises `pending_conf_index`.
        if self.tracker.config.auto_leave
            && self.role == StateRole::Leader
            && self.log.applied() >= self.pending_conf_index
        {
            let leave = EntryBody::ConfChange(Box::new(ConfChange::AutoLeave));
            if let Err(crate::error::StepError::Fatal(fatal)) = self.propose([leave]) {
                self.fail(fatal);
            }
        }
    }

    /// Creates the first entries of a new cluster: one conf change for each member, already
    /// committed, and equal on all members.
    pub(crate) fn bootstrap(
        &mut self,
        members: impl IntoIterator<Item = (NodeId, Option<P>)>,
    ) -> Result<(), StartError> {
        use crate::conf_change::{ConfChangeKind, ConfChangeSingle};
        if self.log.last_index() != LogIndex::ZERO {
            return Err(StartError::NotBootstrappable);
        }
        self.become_follower(Term(1), None);
        for (node, context) in members {
            let change = ConfChangeSingle::new(ConfChangeKind::AddNode, Some(node));
            let change = ConfChange::V1 { id: 0, change, context };
            // The change takes effect at once, so that the member can campaign. The application
            // applies it again later, which has no effect.
            let at = self.log.append(self.term, EntryBody::ConfChange(Box::new(change.clone())));
            self.apply_conf_change(at, &change).map_err(StartError::ConfState)?;
        }
        self.config_index = LogIndex::ZERO;
        if self.log.last_index() == LogIndex::ZERO {
            return Err(StartError::NotBootstrappable);
        }
        self.log.commit_bootstrap();
        Ok(())
    }
}
