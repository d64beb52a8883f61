//! Gives the [supervisor](crate::supervisor) the observations that need no raft loop, and carries
//! out the actions that follow from them.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::MutexGuard;

use pintle_env::Unpoisoned as _;
use pintle_proto::etcdserverpb::AlarmType;
use pintle_state::Views;

use super::Context;
use crate::PeerReport;
use crate::supervisor::{Action, DiskState, Observations, Supervisor};

impl Context {
    pub(crate) fn supervisor(&self) -> MutexGuard<'_, Supervisor> {
        self.supervisor.lock().unpoisoned()
    }

    /// Runs a step of the supervisor.
    pub(crate) fn supervise<V: Deref<Target = Views>>(&self, views: impl FnOnce() -> V) {
        if self.supervisor().is_idle() {
            return;
        }
        let (views, status) = (views(), &self.member_status);
        let mut others = views.members.list();
        let is_listed = others.iter().any(|member| member.id.0 == self.member_id);
        others.retain(|member| member.id.0 != self.member_id);
        let seen = Observations {
            serves: status.serves.is_set(),
            is_serving_learner: self.is_serving_learner(),
            has_leader: status.leader.read() != 0,
            commit_index: status.committed.read(),
            disk: status.disk_state(),
            has_corrupt_alarm: !views.alarms.get(AlarmType::Corrupt).is_empty(),
            wall_clock: self.environment.clock.unix(),
            is_listed,
            others: &others,
        };
        let actions = self.supervisor().step(self.now(), &seen);
        for action in actions {
            match action {
                Action::Ask(question) => self.peers.ask(question),
                Action::SendClientsAway => {
                    status.set_moves_clients(true);
                    let reason =
                        if seen.has_leader { "the disk is stalled" } else { "there is no leader" };
                    tracing::warn!(
                        reason,
                        "moving gRPC clients to other members, which can serve them"
                    );
                }
                Action::TakeClientsBack => {
                    status.set_moves_clients(false);
                    tracing::info!("accepting gRPC clients again");
                }
            }
        }
    }

    /// Returns the report of this member for the supervisors of the others.
    pub(crate) fn report(&self, views: &Views) -> PeerReport {
        let (status, transport) = (&self.member_status, self.peers.get());
        let ids = views.members.list().into_iter().map(|member| member.id.0);
        let supervisor = self.supervisor();
        // Without a leader, this member may have other data than the one that asks.
        let backup_histories = match status.leader.read() {
            0 => BTreeMap::new(),
            _ => supervisor.backup_histories(),
        };
        let (backups, restorable_indexes) =
            (supervisor.backup_roles(), supervisor.restorable_indexes());
        drop(supervisor);
        let reaches: Option<Vec<_>> =
            transport.map(|it| ids.filter(|id| it.active_for(*id).is_some()).collect());
        let is_silent = |id: &u64| transport.is_some_and(|it| it.has_missed_heartbeat(*id));
        let silent = reaches.iter().flatten().copied().filter(is_silent).collect();
        PeerReport {
            priority: self.leader_priority,
            declines: status.declines_leadership(self.now()),
            has_slow_disk: Some(status.disk_state() != DiskState::Healthy),
            sync_duration: Some(status.sync_duration()),
            reaches,
            silent,
            backups,
            restorable_indexes,
            backup_histories,
        }
    }
}
