//! The gauges that are updated when the metrics are read.

use pintle_proto::etcdserverpb::AlarmType;
use pintle_state::MemberId;

use super::Status;
use crate::status::{quota_bytes, signed};
use crate::wire::version_compat::major_minor;

impl Status<'_> {
    /// Updates the gauges that are not updated on each change.
    pub fn refresh_metrics(self) {
        let metrics = &self.context.metrics;
        let member_status = &self.context.member_status;
        let views = self.driver.views();
        metrics.has_leader.set(i64::from(self.has_leader()));
        metrics.is_leader.set(i64::from(self.is_leader()));
        metrics.is_learner.set(i64::from(self.is_learner()));
        metrics.log_lost.set(i64::from(self.has_lost_log()));
        let oldest = self.context.environment.disk.oldest_operation();
        let age = oldest.map(|it| self.context.now().saturating_sub(it.start)).unwrap_or_default();
        metrics.pending_sync.set(i64::try_from(age.as_micros().div_ceil(1000)).unwrap_or(i64::MAX));
        metrics.disk_stalled.set(i64::from(self.is_disk_stalled()));
        metrics.moves_clients.set(i64::from(*self.moves_clients().borrow()));
        metrics.proposals_committed.set(signed(member_status.committed.read()));
        metrics.proposals_applied.set(signed(member_status.durable.read()));
        metrics.quota_bytes.set(quota_bytes(&views));
        metrics.quota_used_bytes.set(signed(views.used_bytes()));
        metrics.db_size.set(signed(views.backend.db().size()));
        metrics.db_size_in_use.set(signed(views.backend.db().size_in_use()));
        metrics.open_reads.set(signed(views.backend.db().open_read_transactions() as u64));
        metrics.auth_revision.set(signed(views.auth.revision()));
        self.refresh_labelled();
        metrics.keys.set(signed(views.reader.live_keys() as u64));
        metrics.current_revision.set(views.reader.current_revision());
        metrics.compact_revision.set(views.reader.compact_revision());
        let watch = views.hub.stats();
        metrics.watch_streams.set(signed(watch.streams));
        metrics.watchers.set(signed(watch.watchers));
        metrics.slow_watchers.set(signed(watch.slow_watchers));
        metrics.pending_events.set(signed(watch.pending_events));
        if self.context.v2_members.is_enabled {
            metrics.v2().refresh(&self.driver.v2_tree.stats());
        }
    }

    /// Updates the gauges whose labels change, and removes the previous ones.
    fn refresh_labelled(self) {
        let metrics = &self.context.metrics;
        let (member_id, views) = (&self.context.member_id, self.driver.views());
        let me = MemberId(*member_id).to_string();
        metrics.cluster_version.reset();
        if let Some(version) = views.members.cluster_version() {
            let version = major_minor(version);
            metrics.cluster_version.with_label_values(&[version.as_str()]).set(1);
        }
        if let Some(max) = self.context.limits.max_cluster_version {
            metrics.max_cluster_version.with_label_values(&[major_minor(max).as_str()]).set(1);
        }
        metrics.known_peers.reset();
        for member in views.members.list() {
            let remote = member.id.to_string();
            metrics.known_peers.with_label_values(&[me.as_str(), remote.as_str()]).set(1);
        }
        if self.context.is_serving_learner() {
            let age = |time| self.context.now().saturating_sub(time).as_secs_f64();
            let age = self.context.member_status.current_at().map_or(f64::INFINITY, age);
            metrics.leader_contact_age.with_label_values::<&str>(&[]).set(age);
        } else {
            metrics.leader_contact_age.reset();
        }
        metrics.alarms.reset();
        for alarm in self.alarms() {
            let kind = AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |it| it.as_str_name());
            let id = MemberId(alarm.member_id).to_string();
            metrics.alarms.with_label_values(&[id.as_str(), kind]).set(1);
        }
    }
}
