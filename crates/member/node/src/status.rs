//! The status of the member and its cluster for clients.

mod gauges;

use pintle_proto::etcdserverpb::{
    AlarmMember, AlarmType, DowngradeInfo, ResponseHeader, StatusResponse,
};
use pintle_state::Views;
use tokio::sync::watch;

use crate::context::Context;
use crate::driver::Driver;
use crate::rejoin::PeerStatus;
use crate::supervisor::DiskState;
use crate::{Error, PeerReport, SERVER_VERSION};

/// The use of the store's quota.
#[derive(Debug, Clone, Copy)]
pub struct StoreSpace {
    /// The whole quota.
    pub quota_bytes: u64,
    /// The part of it that the db file does not use.
    pub free_bytes: u64,
    /// The size of the applied changes that are not in the db file yet.
    pub uncommitted_bytes: u64,
}

/// The handle for the status of this member: leader, alarms and sizes.
#[derive(Clone, Copy)]
pub struct Status<'a> {
    context: &'a Context,
    driver: &'a Driver,
}

impl<'a> Status<'a> {
    pub(crate) fn new(driver: &'a Driver) -> Self {
        Self { context: &driver.context, driver }
    }

    /// Returns the header for a response.
    pub(crate) fn header(self) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.context.cluster_id,
            member_id: self.context.member_id,
            revision: self.driver.views().reader.current_revision(),
            raft_term: self.context.member_status.term.read(),
        }
    }

    /// Returns the status that other members ask for.
    pub async fn for_peers(self) -> Result<PeerStatus, Error> {
        let members = self.driver.views().members.list();
        let is_fresh = members.iter().all(|member| member.client_urls.is_empty())
            && self.driver.with_raft_loop(|raft_loop| raft_loop.has_only_initial_entries()).await?;
        Ok(self.context.peer_status(&self.driver.views(), is_fresh))
    }

    /// Returns the report of this member for the supervisors of the others.
    pub fn report(self) -> PeerReport {
        self.context.report(&self.driver.views())
    }

    /// Returns the active alarms.
    pub fn alarms(self) -> Vec<AlarmMember> {
        self.driver.views().alarms.get(AlarmType::None)
    }

    /// Returns the response to a `Status` request.
    pub fn response(self) -> StatusResponse {
        let (member_status, views) = (&self.context.member_status, self.driver.views());
        let mut errors = Vec::new();
        if member_status.leader.read() == 0 {
            errors.push("etcdserver: no leader".to_owned());
        }
        if self.has_lost_log() {
            errors.push("etcdserver: raft log lost, member does not vote".to_owned());
        }
        if self.is_disk_stalled() {
            errors.push("etcdserver: disk is stalled".to_owned());
        }
        errors.extend(self.alarms().iter().map(alarm_text));
        let downgrade = views.members.downgrade();
        let db = views.backend.db();
        StatusResponse {
            header: Some(self.header()),
            version: SERVER_VERSION.to_owned(),
            db_size: signed(db.size()),
            leader: member_status.leader.read(),
            raft_index: member_status.committed.read(),
            raft_term: member_status.term.read(),
            raft_applied_index: member_status.durable.read(),
            errors,
            db_size_in_use: signed(db.size_in_use()),
            is_learner: self.is_learner(),
            storage_version: self.storage_version(),
            db_size_quota: quota_bytes(&views),
            downgrade_info: Some(DowngradeInfo {
                enabled: downgrade.enabled,
                target_version: downgrade.target_version,
            }),
        }
    }

    /// Returns the use of `--quota-backend-bytes`; `None` if there is no such limit.
    pub fn store_space(self) -> Option<StoreSpace> {
        let views = self.driver.views();
        let quota_bytes = views.quota().limit()?;
        // Read first, so that a commit in between counts twice instead of not at all.
        let uncommitted_bytes = views.backend.uncommitted_bytes() as u64;
        let free_bytes = quota_bytes.saturating_sub(views.used_bytes());
        Some(StoreSpace { quota_bytes, free_bytes, uncommitted_bytes })
    }

    /// Returns whether this member knows a leader.
    pub fn has_leader(self) -> bool {
        self.context.member_status.leader.read() != 0
    }

    /// Returns whether there is a leader, or the next one is expected.
    ///
    /// Members of etcd keep a lost leader for an election timeout. This member often notices the
    /// loss at once, and then expects the next leader for that time. If it has waited an election
    /// timeout to notice, it expects none.
    pub fn expects_leader(self) -> bool {
        let status = &self.context.member_status;
        self.has_leader() || !status.leader_expected_for(self.context.now()).is_zero()
    }

    /// Waits for a leader for as long as one is expected, and fails with [`Error::NoLeader`] then.
    pub async fn require_leader(self) -> Result<(), Error> {
        let status = &self.context.member_status;
        let patience = status.leader_expected_for(self.context.now());
        let elected = tokio::time::timeout(patience, status.wait_leader_other_than(0));
        elected.await.map_err(|_| Error::NoLeader)
    }

    /// Returns when no leader has been expected for two and a half election timeouts, which is the
    /// mean of etcd's time. Also returns when there is no leader and clients should move.
    pub async fn leaderless(self) {
        let (mut leaders, mut moves) = (self.context.member_status.leaders(), self.moves_clients());
        while leaders.wait_for(|leader| *leader == 0).await.is_ok() {
            let patience = self.context.member_status.leader_expected_for(self.context.now());
            let time_limit = patience + self.context.limits.election_timeout * 5 / 2;
            let led = leaders.wait_for(|leader| *leader != 0);
            tokio::select! {
                biased;
                led = tokio::time::timeout(time_limit, led) => if led.is_err() { return },
                _ = moves.wait_for(|moves| *moves) => return,
            }
        }
    }

    /// Waits for as long as streams go on after the stop of this member has begun.
    ///
    /// That is an election timeout if it has lost contact with the others or waits for a snapshot.
    /// It may be about to get the events that it has missed, and watchers that know no other member
    /// would otherwise wait for its restart.
    pub async fn stream_grace(self) {
        let status = &self.context.member_status;
        if status.catches_up.is_set() && !status.stopped.is_set() {
            tokio::time::sleep(self.context.limits.election_timeout).await;
        }
    }

    /// Returns when this member has lost contact with the others, or waits for a snapshot.
    pub async fn loss_of_contact(self) {
        while !self.context.member_status.catches_up.is_set() {
            self.context.member_status.ticked.notified().await;
        }
    }

    /// Returns whether any caller waits for the result of a proposal.
    pub fn has_pending_proposals(self) -> bool {
        self.context.metrics.proposals_pending.get() > 0
    }

    /// Returns whether a disk operation in progress has taken longer than `--disk-stall-timeout`.
    pub fn is_disk_stalled(self) -> bool {
        self.context.member_status.disk_state() == DiskState::Stalled
    }

    /// Returns when the disk is stalled.
    pub async fn disk_stall(self) {
        self.context.member_status.wait_for_disk(|state| *state == DiskState::Stalled).await;
    }

    /// Returns whether a disk operation has recently taken a quarter of `--disk-stall-timeout`.
    pub fn has_slow_disk(self) -> bool {
        self.context.member_status.disk_state() != DiskState::Healthy
    }

    /// Returns a receiver of whether this member cannot serve its clients, while others can.
    pub fn moves_clients(self) -> watch::Receiver<bool> {
        self.context.member_status.moves_clients()
    }

    /// Returns whether this member is the leader.
    pub fn is_leader(self) -> bool {
        self.context.member_status.leader.read() == self.context.member_id
    }

    /// Returns whether this member has lost a part of its raft log. Such a member is repaired by
    /// the leader, but no longer votes: it may have lost votes and entries that it has confirmed.
    pub fn has_lost_log(self) -> bool {
        self.context.member_status.log_lost.is_set()
    }

    /// Returns whether this member is a learner.
    pub fn is_learner(self) -> bool {
        self.context.member_status.learner.is_set()
    }

    /// Returns whether this member is a learner without `--learner-serves-clients`.
    pub fn refuses_clients(self) -> bool {
        self.is_learner() && !self.context.limits.learner_serves_clients
    }

    /// Returns whether this learner is about to ask for its promotion.
    pub fn wants_vote(self) -> bool {
        self.context.member_status.wants_vote.is_set()
    }

    /// Tells the other members whether this learner is about to ask for its promotion.
    pub fn set_wants_vote(self, wants_vote: bool) {
        self.context.member_status.wants_vote.set(wants_vote);
    }

    /// Returns whether this member is a learner that has not reached its final role. One that will
    /// serve as a learner may not know yet that it is one.
    pub fn is_unready_learner(self) -> bool {
        let status = &self.context.member_status;
        let is_starting = self.context.limits.learner_serves_clients && !status.serves.is_set();
        is_starting || (self.is_learner() && !status.stays_learner.is_set())
    }

    /// Returns whether this serving learner has no leader because the voters reject it, as they do
    /// after a restore. Its data will then never be current again.
    pub fn is_rejected_learner(self) -> bool {
        let Some(peers) = self.context.peers.get() else { return false };
        let mut voters = self.driver.views().members.list();
        voters.retain(|member| !member.is_learner);
        // A single one may just have replaced itself while this learner was away.
        let rejections = voters.iter().filter(|it| peers.is_rejected_by(it.id.0)).count();
        self.context.member_status.cut_off.is_set() && rejections > voters.len() / 2
    }

    /// Returns whether `--strict-membership` keeps this member unready for its peer URLs.
    pub fn has_wrong_peer_urls(self) -> bool {
        self.context.member_status.wrong_peer_urls.is_set()
    }

    pub fn set_wrong_peer_urls(self, are_wrong: bool) {
        self.context.member_status.wrong_peer_urls.set(are_wrong);
    }

    /// Records that this learner has its final role.
    pub fn stay_learner(self) {
        self.context.member_status.stays_learner.set(true);
    }

    /// Returns the schema version of the db file; empty if the file is too old to have one.
    pub fn storage_version(self) -> String {
        let version = self.driver.views().storage_version().ok().flatten();
        version.map_or_else(String::new, |it| it.to_string())
    }
}

/// Returns the quota as in etcd, where no quota is a negative number.
pub(crate) fn quota_bytes(views: &Views) -> i64 {
    views.quota().limit().map_or(-1, signed)
}

pub(crate) fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Returns an alarm in the text format of protobuf, which clients print.
fn alarm_text(alarm: &AlarmMember) -> String {
    let kind = match AlarmType::try_from(alarm.alarm) {
        Ok(kind) => kind.as_str_name().to_owned(),
        Err(_) => alarm.alarm.to_string(),
    };
    match alarm.member_id {
        0 => format!("alarm:{kind}"),
        id => format!("memberID:{id} alarm:{kind}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_have_the_text_format_of_protobuf() {
        let text = |member_id, alarm| alarm_text(&AlarmMember { member_id, alarm });
        assert_eq!(text(7, 1), "memberID:7 alarm:NOSPACE");
        assert_eq!(text(0, 2), "alarm:CORRUPT");
        assert_eq!(text(1, 9), "memberID:1 alarm:9");
    }
}
