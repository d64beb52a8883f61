//! Statistics of a member and of the appends between members, for `/v2/stats`.

use std::time::Duration;

use crate::Node;

/// The state of a member and its communication since its start.
#[derive(Debug, Clone, PartialEq)]
pub struct MemberStats {
    /// The name of the member.
    pub name: String,
    /// The id of the member.
    pub id: u64,
    /// The name of its raft state, for example `StateFollower`.
    pub raft_state: String,
    /// Its start, since 1970.
    pub started: Duration,
    /// The id of the last known leader; 0 before the first one.
    pub leader: u64,
    /// The beginning of its leadership, since 1970. Without a leader, the start of the member.
    pub leader_since: Duration,
    /// The time since then.
    pub leader_uptime: Duration,
    /// The appends that were exchanged with other members.
    pub appends: AppendStats,
}

/// Appends (`MsgApp`) that a member has exchanged with others.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AppendStats {
    /// Appends to all other members.
    pub sent: AppendRate,
    /// Appends of the leaders.
    pub received: AppendRate,
    /// Appends to each other member, by its id.
    pub followers: Vec<(u64, FollowerStats)>,
}

/// Number and current rate of appends. The rates are zero if there was none for a second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct AppendRate {
    /// Number of appends since the start.
    pub count: u64,
    /// Appends per second.
    pub per_second: f64,
    /// Bytes per second.
    pub bytes_per_second: f64,
}

/// Appends to one member.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct FollowerStats {
    /// Appends that were sent.
    pub successes: u64,
    /// Appends that could not be sent.
    pub failures: u64,
    /// The time until the member acknowledges an append; `None` before the first one.
    pub latency: Option<Latency>,
}

/// Durations in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq)]
#[expect(missing_docs, reason = "the names are clear")]
pub struct Latency {
    pub last: f64,
    pub average: f64,
    pub standard_deviation: f64,
    pub minimum: f64,
    pub maximum: f64,
}

/// The start of the member by both clocks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StartTime {
    pub(crate) monotonic: Duration,
    pub(crate) unix: Duration,
}

impl StartTime {
    /// Converts a later time of the monotonic clock to time since 1970. The result does not depend
    /// on later adjustments of the system's clock.
    fn unix_at(self, monotonic: Duration) -> Duration {
        self.unix + monotonic.saturating_sub(self.monotonic)
    }
}

impl Node {
    /// Returns whether this member serves the v2 API.
    pub fn is_v2_enabled(&self) -> bool {
        self.context.v2_members.is_enabled
    }

    /// Returns the statistics of this member. Appends are only counted if it serves the v2 API.
    pub fn member_stats(&self) -> MemberStats {
        let (context, members) = (&self.context, self.members());
        let (leader, elected) = context.member_status.last_leader();
        let elected = elected.max(context.start_time.monotonic);
        let name = members.into_iter().find(|member| member.id == context.member_id);
        MemberStats {
            name: name.map(|member| member.name).unwrap_or_default(),
            id: context.member_id,
            raft_state: self.shared.raft_loop().status().soft_state.role.to_string(),
            started: context.start_time.unix,
            leader,
            leader_since: context.start_time.unix_at(elected),
            leader_uptime: self.now().saturating_sub(elected),
            appends: context.peers.get().map(|it| it.append_stats()).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_converted_by_the_clocks_at_the_start() {
        let at = Duration::from_secs;
        let start = StartTime { monotonic: at(5), unix: at(1000) };
        assert_eq!(start.unix_at(at(7)), at(1002));
        assert_eq!(start.unix_at(at(1)), at(1000));
    }
}
