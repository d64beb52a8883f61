//! The space quota: the check of requests, warnings before it is used up, and automatic disarming
//! of this member's NOSPACE alarm.

use std::sync::Arc;
use std::time::Duration;

use pintle_goformat::human_bytes;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{AlarmRequest, AlarmType, InternalRaftRequest};

use super::Maintenance;
use crate::Error;
use crate::raft_loop::no_space_alarm_request;
use crate::status::Status;

/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// Percentages of the quota at which a warning is logged.
const WARNING_PERCENTS: [u64; 4] = [80, 90, 95, 99];
/// A level counts as reached until usage is more than this many percentage points below it, so that
/// usage that varies around it is logged once.
const HYSTERESIS_PERCENT: u64 = 5;
/// The alarm is disarmed when at most this percentage is used, so that it is not raised again soon.
const DISARM_BELOW_PERCENT: u64 = 90;

/// The number of the largest prefixes that are logged with an alarm.
const LOGGED_PREFIXES: usize = 5;

/// A change since the last check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LevelChange {
    /// Usage has reached a higher level.
    Reached(u64),
    /// Usage has dropped below all levels.
    BelowAll,
}

/// The highest level that usage has reached.
#[derive(Debug, Default)]
struct QuotaUsageLevel {
    reached: Option<u64>,
}

fn percent(used: u64, limit: u64) -> u64 {
    let percent_used = u128::from(used) * 100 / u128::from(limit.max(1));
    u64::try_from(percent_used).unwrap_or(u64::MAX)
}

impl QuotaUsageLevel {
    fn update(&mut self, percent_used: u64) -> Option<LevelChange> {
        let above = WARNING_PERCENTS.into_iter().rfind(|level| *level <= percent_used);
        let previous = self.reached;
        self.reached = match previous {
            Some(level_reached)
                if above < previous && percent_used + HYSTERESIS_PERCENT >= level_reached =>
            {
                previous
            }
            _ => above,
        };
        match (previous, self.reached) {
            (Some(_), None) => Some(LevelChange::BelowAll),
            (_, Some(level)) if self.reached > previous => Some(LevelChange::Reached(level)),
            _ => None,
        }
    }
}

impl Maintenance<'_> {
    /// Checks that a request of this cost fits into the quota. If not, raises the NOSPACE alarm
    /// before it returns the error, unless this member is a learner.
    pub async fn check_quota(self, cost: u64) -> Result<(), Error> {
        let views = self.driver.views();
        let Err(no_space) = views.check_quota(cost) else {
            let must_wait = cost > 0 && views.is_write_buffer_full();
            return if must_wait { Err(Error::TooManyRequests) } else { Ok(()) };
        };
        if !views.alarms.is_active(AlarmType::Nospace) && !Status::new(self.driver).is_learner() {
            let alarm = Some(no_space_alarm_request(self.context.member_id));
            let raise = Arc::new(InternalRaftRequest { alarm, ..Default::default() });
            if let Err(error) = self.driver.propose(raise).await {
                tracing::warn!(%error, "failed to raise the alarm that space is used up");
            }
        }
        Err(no_space.into())
    }

    /// Checks the used space periodically, and disarms this member's alarm if `disarm` is set.
    /// Never returns.
    pub(crate) async fn monitor_quota(self, disarm: bool) {
        let (mut level, mut had_alarm) = (QuotaUsageLevel::default(), false);
        loop {
            tokio::time::sleep(INTERVAL).await;
            let has_alarm = self.driver.views().alarms.is_active(AlarmType::Nospace);
            if has_alarm && !had_alarm {
                self.log_largest_prefixes().await;
            }
            had_alarm = has_alarm;
            let views = self.driver.views();
            let (used, limit) = (views.used_bytes(), views.quota().limit());
            if let Some(limit) = limit {
                log_level_change(level.update(percent(used, limit)), used, limit);
            }
            let is_below_limit =
                limit.is_none_or(|limit| percent(used, limit) <= DISARM_BELOW_PERCENT);
            if disarm && is_below_limit && self.has_nospace_alarm() {
                self.disarm_nospace_alarm(used).await;
            }
        }
    }

    async fn log_largest_prefixes(self) {
        let reader = self.driver.views().reader.clone();
        let largest = self.driver.run_blocking(move || reader.largest_directories(&"".into(), 2));
        let largest = largest.await.unwrap_or_default().into_iter().take(LOGGED_PREFIXES);
        let sizes: Vec<_> = largest
            .map(|(prefix, it)| {
                format!("{} {}", pintle_proto::json::quote(&prefix), human_bytes(it.total_bytes()))
            })
            .collect();
        if !sizes.is_empty() {
            tracing::warn!(
                "largest-prefixes" = sizes.join(", "),
                remedy = "see their keys and history with `pintle du`",
                "the NOSPACE alarm is active"
            );
        }
    }

    fn has_nospace_alarm(self) -> bool {
        let is_own_alarm = |alarm: &pintle_proto::etcdserverpb::AlarmMember| {
            alarm.alarm == AlarmType::Nospace as i32 && alarm.member_id == self.context.member_id
        };
        Status::new(self.driver).alarms().iter().any(is_own_alarm)
    }

    /// Disarms the alarm of this member only, as the usage of other members is not known here.
    async fn disarm_nospace_alarm(self, used: u64) {
        let alarm = AlarmRequest {
            action: AlarmAction::Deactivate as i32,
            member_id: self.context.member_id,
            alarm: AlarmType::Nospace as i32,
        };
        let request = InternalRaftRequest { alarm: Some(alarm), ..Default::default() };
        match self.driver.propose(request).await {
            Ok(_) => tracing::info!(
                "used-bytes" = used,
                used = human_bytes(used),
                "took back the NOSPACE alarm of this member, as there is space again"
            ),
            Err(failure) => tracing::warn!(
                error = failure.to_string(),
                "failed to take back the NOSPACE alarm of this member"
            ),
        }
    }
}

fn log_level_change(change: Option<LevelChange>, used_bytes: u64, limit: u64) {
    let (used, quota) = (human_bytes(used_bytes), human_bytes(limit));
    match change {
        Some(LevelChange::Reached(level)) => tracing::warn!(
            "used-bytes" = used_bytes,
            used,
            "quota-size-bytes" = limit,
            "quota-size" = quota,
            "used-percent-at-least" = level,
            "the space quota is nearly used up; delete keys and compact, or raise \
             --quota-backend-bytes"
        ),
        Some(LevelChange::BelowAll) => tracing::info!(
            "used-bytes" = used_bytes,
            used,
            "quota-size-bytes" = limit,
            "quota-size" = quota,
            "the space quota is no longer nearly used up"
        ),
        None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_warning_level_is_logged_once_until_usage_drops_below_it() {
        let mut level = QuotaUsageLevel::default();
        let mut update = |percent_used| level.update(percent_used);
        assert_eq!(update(79), None);
        assert_eq!(update(80), Some(LevelChange::Reached(80)));
        assert_eq!(update(83), None);
        assert_eq!(update(96), Some(LevelChange::Reached(95)), "only the highest level is logged");
        assert_eq!(update(94), None, "not far enough below the level");
        assert_eq!(update(96), None);
        assert_eq!(update(89), None, "a lower level is not logged");
        assert_eq!(update(91), Some(LevelChange::Reached(90)));
        assert_eq!(update(100), Some(LevelChange::Reached(99)));
        assert_eq!(update(u64::MAX - HYSTERESIS_PERCENT), None);
        assert_eq!(update(3), Some(LevelChange::BelowAll));
        assert_eq!(update(3), None);
    }

    #[test]
    fn percentages_above_100_are_exact() {
        assert_eq!(percent(50, 200), 25);
        assert_eq!(percent(u64::MAX, u64::MAX), 100);
        assert_eq!(percent(7, 0), 700);
        assert_eq!(percent(u64::MAX, 1), u64::MAX);
    }
}
