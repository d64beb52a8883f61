//! Computes the configuration that results from a conf change, and checks its invariants.

use crate::conf_change::{ChangeMethod, ConfChange, ConfChangeKind, ConfChangeSingle, ConfState};
use crate::error::ConfChangeError;
use crate::tracker::progress::Progress;
use crate::tracker::{InflightLimits, Membership, ProgressMap, Tracker};
use crate::types::{LogIndex, NodeId, NodeSet};
use alloc::vec::Vec;
use core::mem;

/// A copy of the configuration to which changes are applied. The original stays unchanged unless
/// all of them succeed.
pub(crate) struct Changer {
    config: Membership,
    peers: ProgressMap,
    last_index: LogIndex,
    limits: InflightLimits,
}

type ChangeResult = Result<(Membership, ProgressMap), ConfChangeError>;

impl Changer {
    /// `last_index` is the index from which new members are probed.
    pub(crate) fn new(tracker: &Tracker, last_index: LogIndex) -> Self {
        Self {
            config: tracker.config.clone(),
            peers: tracker.peers.clone(),
            last_index,
            limits: tracker.limits,
        }
    }

    /// Applies a conf change of any kind.
    pub(crate) fn change<P>(self, change: &ConfChange<P>) -> ChangeResult {
        match change.method() {
            ChangeMethod::LeaveJoint => self.leave_joint(),
            ChangeMethod::EnterJoint { auto_leave } => {
                self.enter_joint(auto_leave, change.changes())
            }
            ChangeMethod::Simple => self.simple(change.changes()),
        }
    }

    /// Enters a joint configuration: `(1 2 3)` becomes `(new)&&(1 2 3)` (thesis 4.3).
    pub(crate) fn enter_joint(
        mut self,
        auto_leave: bool,
        changes: &[ConfChangeSingle],
    ) -> ChangeResult {
        self.check()?;
        if self.config.is_joint() {
            return Err(ConfChangeError::AlreadyJoint);
        }
        if self.config.voters.incoming.is_empty() {
            // The first voter must be added by a simple change (in bootstrap and tests).
            return Err(ConfChangeError::ZeroVoterJoint);
        }
        self.config.voters.outgoing = self.config.voters.incoming.clone();
        self.apply(changes)?;
        self.config.auto_leave = auto_leave;
        self.finish()
    }

    /// Leaves a joint configuration: `(new)&&(old)` becomes `(new)`. Demoted voters become
    /// learners.
    pub(crate) fn leave_joint(mut self) -> ChangeResult {
        self.check()?;
        if !self.config.is_joint() {
            return Err(ConfChangeError::NotJoint);
        }
        for id in mem::take(&mut self.config.learners_next).iter() {
            self.config.learners.insert(id);
            if let Some(progress) = self.peers.get_mut(id) {
                progress.set_learner(true);
            }
        }
        for id in mem::take(&mut self.config.voters.outgoing).iter() {
            if !self.config.voters.incoming.contains(id) && !self.config.learners.contains(id) {
                self.peers.remove(id);
            }
        }
        self.config.auto_leave = false;
        self.finish()
    }

    /// Applies changes in one step. They may change at most one voter, so that the majorities
    /// before and after overlap (thesis 4.1).
    pub(crate) fn simple(mut self, changes: &[ConfChangeSingle]) -> ChangeResult {
        self.check()?;
        if self.config.is_joint() {
            return Err(ConfChangeError::SimpleInJoint);
        }
        let before = self.config.voters.incoming.clone();
        self.apply(changes)?;
        if count_differences(&before, &self.config.voters.incoming) > 1 {
            return Err(ConfChangeError::MoreThanOneVoterChanged);
        }
        self.finish()
    }

    /// Applies changes to the incoming voters.
    fn apply(&mut self, changes: &[ConfChangeSingle]) -> Result<(), ConfChangeError> {
        for change in changes {
            let Some(id) = change.node else { continue };
            match change.kind {
                ConfChangeKind::AddNode => self.make_voter(id),
                ConfChangeKind::AddLearnerNode => self.make_learner(id),
                ConfChangeKind::RemoveNode => self.remove(id),
                ConfChangeKind::UpdateNode => {}
            }
        }
        if self.config.voters.incoming.is_empty() {
            return Err(ConfChangeError::RemovedAllVoters);
        }
        Ok(())
    }

    fn make_voter(&mut self, id: NodeId) {
        match self.peers.get_mut(id) {
            None => self.add(id, false),
            Some(progress) => progress.set_learner(false),
        }
        self.config.learners.remove(id);
        self.config.learners_next.remove(id);
        self.config.voters.incoming.insert(id);
    }

    /// Makes a member a learner, or schedules it if the member is an outgoing voter, see
    /// [`Membership::learners_next`].
    fn make_learner(&mut self, id: NodeId) {
        let Some(progress) = self.peers.get_mut(id) else {
            self.add(id, true);
            self.config.learners.insert(id);
            return;
        };
        if progress.is_learner() {
            return;
        }
        self.config.voters.incoming.remove(id);
        if self.config.voters.outgoing.contains(id) {
            self.config.learners_next.insert(id);
        } else {
            progress.set_learner(true);
            self.config.learners.insert(id);
        }
    }

    fn remove(&mut self, id: NodeId) {
        self.config.voters.incoming.remove(id);
        self.config.learners.remove(id);
        self.config.learners_next.remove(id);
        // An outgoing voter still has to receive entries.
        if !self.config.voters.outgoing.contains(id) {
            self.peers.remove(id);
        }
    }

    fn add(&mut self, id: NodeId, is_learner: bool) {
        let mut progress = Progress::new(self.last_index, self.limits, is_learner);
        // Counts as active. Otherwise a quorum check could depose the leader before the new member
        // has responded.
        progress.set_recent_active(true);
        self.peers.insert(id, progress);
    }

    fn finish(self) -> ChangeResult {
        self.check()?;
        Ok((self.config, self.peers))
    }

    fn check(&self) -> Result<(), ConfChangeError> {
        let (config, peers) = (&self.config, &self.peers);
        let invariant = |holds: bool, what, id| {
            if holds { Ok(()) } else { Err(ConfChangeError::Invariant(what, id)) }
        };
        let voters = config.voters.incoming.iter().chain(config.voters.outgoing.iter());
        for id in voters.chain(config.learners.iter()).chain(config.learners_next.iter()) {
            invariant(peers.get(id).is_some(), "is a member without progress", id)?;
        }
        for id in config.learners_next.iter() {
            let waits = config.voters.outgoing.contains(id);
            invariant(waits, "is in learners_next and not an outgoing voter", id)?;
            let learner = peers.get(id).is_some_and(Progress::is_learner);
            invariant(!learner, "is in learners_next and already a learner", id)?;
        }
        for id in config.learners.iter() {
            invariant(!config.voters.contains(id), "is a learner and a voter", id)?;
            let learner = peers.get(id).is_some_and(Progress::is_learner);
            invariant(learner, "is a learner and not tracked as one", id)?;
        }
        if !config.is_joint() && (config.auto_leave || !config.learners_next.is_empty()) {
            return Err(ConfChangeError::NotJoint);
        }
        Ok(())
    }
}

/// Returns the number of members that are in only one of the sets.
fn count_differences(a: &NodeSet, b: &NodeSet) -> usize {
    a.iter().filter(|id| !b.contains(*id)).count() + b.iter().filter(|id| !a.contains(*id)).count()
}

/// Builds the configuration described by a stored `ConfState`, by applying conf changes with all
/// their checks.
///
/// For a joint state the outgoing voters are added first, one at a time. Then the joint
/// configuration is entered with a change that removes them and adds the incoming members.
pub(crate) fn restore(
    tracker: &Tracker,
    last_index: LogIndex,
    state: &ConfState,
) -> Result<(Membership, ProgressMap), ConfChangeError> {
    let single = |kind| move |id: &NodeId| ConfChangeSingle::new(kind, Some(*id));
    let add = single(ConfChangeKind::AddNode);
    let add_learner = single(ConfChangeKind::AddLearnerNode);
    let remove = single(ConfChangeKind::RemoveNode);

    let mut tracker = Tracker::new(tracker.limits);
    let incoming: Vec<ConfChangeSingle> = (state.voters.iter().map(add))
        .chain(state.learners.iter().map(add_learner))
        .chain(state.learners_next.iter().map(add_learner))
        .collect();
    let one_by_one = if state.voters_outgoing.is_empty() {
        incoming.clone()
    } else {
        state.voters_outgoing.iter().map(add).collect()
    };
    for change in &one_by_one {
        let (config, peers) =
            Changer::new(&tracker, last_index).simple(core::slice::from_ref(change))?;
        (tracker.config, tracker.peers) = (config, peers);
    }
    let (config, peers) = if state.voters_outgoing.is_empty() {
        (tracker.config, tracker.peers)
    } else {
        let changes: Vec<ConfChangeSingle> =
            state.voters_outgoing.iter().map(remove).chain(incoming).collect();
        Changer::new(&tracker, last_index).enter_joint(state.auto_leave, &changes)?
    };
    if !config.conf_state().equivalent(state) {
        return Err(ConfChangeError::NotEquivalent);
    }
    Ok((config, peers))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tracker::progress::ProgressState;
    use alloc::format;
    use alloc::string::{String, ToString};
    use proptest::prelude::*;

    const LIMITS: InflightLimits = InflightLimits { messages: 10, bytes: u64::MAX };

    fn id(id: u64) -> NodeId {
        NodeId::new(id).expect("not zero")
    }

    /// Parses changes such as `v1 l2 r3 u4`.
    fn changes(text: &str) -> Vec<ConfChangeSingle> {
        let change = |token: &str| {
            let kind = match &token[..1] {
                "v" => ConfChangeKind::AddNode,
                "l" => ConfChangeKind::AddLearnerNode,
                "r" => ConfChangeKind::RemoveNode,
                _ => ConfChangeKind::UpdateNode,
            };
            ConfChangeSingle::new(kind, NodeId::new(token[1..].parse().expect("an id")))
        };
        text.split_whitespace().map(change).collect()
    }

    /// Runs `simple ...`, `joint ...`, `autojoint ...` or `leave`, and returns the resulting
    /// configuration or error.
    fn run_command(tracker: &mut Tracker, command: &str) -> String {
        let (verb, text) = command.split_once(' ').unwrap_or((command, ""));
        let changer = Changer::new(tracker, LogIndex(7));
        let changed = match verb {
            "simple" => changer.simple(&changes(text)),
            "joint" => changer.enter_joint(false, &changes(text)),
            "autojoint" => changer.enter_joint(true, &changes(text)),
            "leave" => changer.leave_joint(),
            other => panic!("unknown verb {other}"),
        };
        match changed {
            Ok((config, peers)) => {
                (tracker.config, tracker.peers) = (config, peers);
                tracker.config.to_string()
            }
            Err(error) => error.to_string(),
        }
    }

    fn run_commands(steps: &[(&str, &str)]) {
        let mut tracker = Tracker::new(LIMITS);
        for (command, result) in steps {
            assert_eq!(run_command(&mut tracker, command), *result, "after {command:?}");
        }
    }

    #[test]
    fn simple_changes_move_one_voter_at_a_time() {
        run_commands(&[
            ("simple l1", "removed all voters"),
            ("simple v1", "voters=(1)"),
            ("simple v1", "voters=(1)"),
            ("simple v2", "voters=(1 2)"),
            ("simple l1", "voters=(2) learners=(1)"),
            ("simple l1", "voters=(2) learners=(1)"),
            ("simple r1", "voters=(2)"),
            ("simple r1", "voters=(2)"),
            ("simple v3", "voters=(2 3)"),
            ("simple r3", "voters=(2)"),
            ("simple r4", "voters=(2)"),
            ("simple u2", "voters=(2)"),
            ("simple v0", "voters=(2)"),
            ("simple v4 v5", "more than one voter changed without entering joint config"),
            ("simple v4 r2", "more than one voter changed without entering joint config"),
            ("simple r2", "removed all voters"),
            ("simple l2", "removed all voters"),
            // Two changes that affect one voter in total.
            ("simple v4 l5", "voters=(2 4) learners=(5)"),
            ("simple v5 r4 v4", "voters=(2 4 5)"),
            ("leave", "can't leave a non-joint config"),
        ]);
    }

    #[test]
    fn a_joint_configuration_rejects_further_changes() {
        run_commands(&[
            ("joint v1", "can't make a zero-voter config joint"),
            ("simple v1", "voters=(1)"),
            ("joint r1", "removed all voters"),
            ("joint", "voters=(1)&&(1)"),
            ("leave", "voters=(1)"),
            ("joint v2 v3", "voters=(1 2 3)&&(1)"),
            ("simple v4", "can't apply simple config change in joint config"),
            ("joint v4", "config is already joint"),
            ("leave", "voters=(1 2 3)"),
            ("leave", "can't leave a non-joint config"),
            ("autojoint r1 r2 v4", "voters=(3 4)&&(1 2 3) autoleave"),
            ("leave", "voters=(3 4)"),
        ]);
    }

    #[test]
    fn a_demoted_voter_becomes_a_learner_when_leaving_the_joint_configuration() {
        run_commands(&[
            ("simple v1", "voters=(1)"),
            ("joint v2 v3 l4", "voters=(1 2 3)&&(1) learners=(4)"),
            ("leave", "voters=(1 2 3) learners=(4)"),
            ("autojoint l1 l4 r4 v5", "voters=(2 3 5)&&(1 2 3) learners_next=(1) autoleave"),
            ("leave", "voters=(2 3 5) learners=(1)"),
            // Contradicting changes in one command.
            ("joint l2 v2", "voters=(2 3 5)&&(2 3 5) learners=(1)"),
            ("leave", "voters=(2 3 5) learners=(1)"),
            ("joint l2 r2", "voters=(3 5)&&(2 3 5) learners=(1)"),
            ("leave", "voters=(3 5) learners=(1)"),
            ("joint r3 l3", "voters=(5)&&(3 5) learners=(1) learners_next=(3)"),
            ("leave", "voters=(5) learners=(1 3)"),
        ]);
    }

    #[test]
    fn a_new_member_starts_in_probe_state_and_counts_as_active() {
        let mut tracker = Tracker::new(LIMITS);
        run_command(&mut tracker, "simple v1");
        run_command(&mut tracker, "simple l2");
        let learner = tracker.peers.get(id(2)).expect("a member");
        assert_eq!(learner.state(), ProgressState::Probe);
        assert_eq!((learner.matched(), learner.next()), (LogIndex(0), LogIndex(7)));
        assert!(learner.is_learner() && learner.recent_active());
        // A promotion keeps the progress.
        tracker.peers.get_mut(id(2)).expect("a member").maybe_update(LogIndex(9));
        run_command(&mut tracker, "simple v2");
        let voter = tracker.peers.get(id(2)).expect("a member");
        assert_eq!((voter.matched(), voter.is_learner()), (LogIndex(9), false));
    }

    #[test]
    fn restore_accepts_valid_conf_states_only() {
        let set =
            |text: &str| text.split_whitespace().map(|n| id(n.parse().expect("id"))).collect();
        let good = [
            ("", "", "", "", false),
            ("1 2 3", "", "", "", false),
            ("3 1 2", "5", "", "", false),
            ("1 2 3", "5", "1 2 4 6", "4", true),
            ("1", "", "2", "", false),
        ];
        for (voters, learners, outgoing, next, auto_leave) in good {
            let state = ConfState {
                voters: set(voters),
                learners: set(learners),
                voters_outgoing: set(outgoing),
                learners_next: set(next),
                auto_leave,
            };
            let (config, peers) =
                restore(&Tracker::new(LIMITS), LogIndex(3), &state).expect("good");
            assert!(config.conf_state().equivalent(&state), "{state:?}");
            let members = config.voters.ids().len() + config.learners.len();
            assert_eq!(peers.len(), members, "{state:?}");
        }
        let bad = [
            // Only learners; a voter that is also a learner; a joint state without incoming voters;
            // `learners_next` and `auto_leave` without a joint state.
            ("", "1", "", "", false),
            ("1", "1", "", "", false),
            ("", "", "1", "", false),
            ("1", "", "", "2", false),
            ("1", "", "", "", true),
        ];
        for (voters, learners, outgoing, next, auto_leave) in bad {
            let state = ConfState {
                voters: set(voters),
                learners: set(learners),
                voters_outgoing: set(outgoing),
                learners_next: set(next),
                auto_leave,
            };
            assert!(restore(&Tracker::new(LIMITS), LogIndex(3), &state).is_err(), "{state:?}");
        }
    }

    fn any_changes() -> impl Strategy<Value = Vec<(usize, u64)>> {
        proptest::collection::vec((0usize..4, 1u64..8), 0..8)
    }

    fn changes_from(raw: &[(usize, u64)]) -> Vec<ConfChangeSingle> {
        let kinds = [
            ConfChangeKind::AddNode,
            ConfChangeKind::AddLearnerNode,
            ConfChangeKind::RemoveNode,
            ConfChangeKind::UpdateNode,
        ];
        raw.iter().map(|(kind, n)| ConfChangeSingle::new(kinds[*kind], Some(id(*n)))).collect()
    }

    proptest! {
        /// A simple and a joint change lead to the same members, and the joint state in between can
        /// be restored.
        #[test]
        fn simple_and_joint_changes_lead_to_the_same_configuration(
            setup in any_changes(),
            change in any_changes(),
        ) {
            let mut tracker = Tracker::new(LIMITS);
            run_command(&mut tracker, "simple v1");
            for change in changes_from(&setup) {
                if let Ok((config, peers)) = Changer::new(&tracker, LogIndex(7)).simple(&[change]) {
                    (tracker.config, tracker.peers) = (config, peers);
                }
            }
            let change = changes_from(&change);
            let simple = Changer::new(&tracker, LogIndex(7)).simple(&change);
            let mut joint = tracker.clone();
            let entered = Changer::new(&tracker, LogIndex(7)).enter_joint(false, &change);
            if let Ok((config, peers)) = entered {
                let state = config.conf_state();
                let restored = restore(&tracker, LogIndex(7), &state);
                prop_assert_eq!(restored.map(|(config, _)| config), Ok(config.clone()));
                (joint.config, joint.peers) = (config, peers);
                let (config, peers) = Changer::new(&joint, LogIndex(7)).leave_joint()
                    .expect("a joint configuration can be left");
                if let Ok((simple, simple_peers)) = simple {
                    prop_assert_eq!(format!("{config}"), format!("{simple}"));
                    prop_assert_eq!(peers.len(), simple_peers.len());
                }
            } else {
                prop_assert!(simple.is_err());
            }
        }
    }
}
