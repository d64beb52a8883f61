//! The gauges that are updated when the metrics are read.

use proto::etcdserverpb::AlarmType;
use state::MemberId;

use crate::status::{quota_bytes, signed};
use crate::{Node, metrics, v2_metrics};

impl Node {
    /// Updates the gauges that are not updated on each change.
    pub fn refresh_metrics(&self) {
        let member_status = &self.context.member_status;
        let views = self.shared.views();
        metrics::HAS_LEADER.set(i64::from(self.has_leader()));
        metrics::IS_LEADER.set(i64::from(self.is_leader()));
        metrics::IS_LEARNER.set(i64::from(self.is_learner()));
        metrics::LOG_LOST.set(i64::from(self.has_lost_log()));
        let sync_age_ms = env::pending_sync_age().as_micros().div_ceil(1000);
        metrics::PENDING_SYNC.set(i64::try_from(sync_age_ms).unwrap_or(i64::MAX));
        metrics::PROPOSALS_COMMITTED.set(signed(member_status.committed.read()));
        metrics::PROPOSALS_APPLIED.set(signed(member_status.applied.read()));
        metrics::QUOTA_BYTES.set(quota_bytes(&views));
        metrics::DB_SIZE.set(signed(views.backend.db().size()));
        metrics::DB_SIZE_IN_USE.set(signed(views.backend.db().size_in_use()));
        metrics::OPEN_READS.set(signed(views.backend.db().open_read_transactions() as u64));
        metrics::AUTH_REVISION.set(signed(views.auth.revision()));
        self.refresh_labelled();
        metrics::KEYS.set(signed(views.reader.live_keys() as u64));
        metrics::CURRENT_REVISION.set(views.reader.current_revision());
        metrics::COMPACT_REVISION.set(views.reader.compact_revision());
        let watch = views.hub.stats();
        metrics::WATCH_STREAMS.set(signed(watch.streams));
        metrics::WATCHERS.set(signed(watch.watchers));
        metrics::SLOW_WATCHERS.set(signed(watch.slow_watchers));
        metrics::PENDING_EVENTS.set(signed(watch.pending_events));
        if self.context.v2_members.is_enabled {
            v2_metrics::refresh(&self.v2_stats());
        }
    }

    /// Updates the gauges whose labels change, and removes the previous ones.
    fn refresh_labelled(&self) {
        let (member_id, views) = (&self.context.member_id, self.shared.views());
        let me = MemberId(*member_id).to_string();
        metrics::CLUSTER_VERSION.reset();
        if let Some(version) = views.members.cluster_version() {
            let version = crate::cluster_version::major_minor(version);
            metrics::CLUSTER_VERSION.with_label_values(&[version.as_str()]).set(1);
        }
        metrics::KNOWN_PEERS.reset();
        for member in views.members.list() {
            let remote = member.id.to_string();
            metrics::KNOWN_PEERS.with_label_values(&[me.as_str(), remote.as_str()]).set(1);
        }
        metrics::ALARMS.reset();
        for alarm in self.alarms() {
            let kind = AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |it| it.as_str_name());
            let id = MemberId(alarm.member_id).to_string();
            metrics::ALARMS.with_label_values(&[id.as_str(), kind]).set(1);
        }
    }
}
