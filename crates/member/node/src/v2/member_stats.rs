//! Statistics of a member and of the appends between members, for `/v2/stats`.

use std::time::Duration;

use super::V2;
use crate::AppendStats;
use crate::membership::Membership;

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

impl V2<'_> {
    /// Returns the statistics of this member. Appends are only counted if it serves the v2 API.
    pub fn member_stats(self) -> MemberStats {
        let (context, members) = (self.context, Membership::new(self.driver).list());
        let (leader, elected) = context.member_status.last_leader();
        let elected = elected.max(context.start_time.monotonic);
        let name = members.into_iter().find(|member| member.id == context.member_id);
        MemberStats {
            name: name.map(|member| member.name).unwrap_or_default(),
            id: context.member_id,
            raft_state: context.member_status.role().to_string(),
            started: context.start_time.unix,
            leader,
            leader_since: context.start_time.unix_at(elected),
            leader_uptime: self.context.now().saturating_sub(elected),
            appends: context.peers.get().map(|it| it.append_stats()).unwrap_or_default(),
        }
    }
}
