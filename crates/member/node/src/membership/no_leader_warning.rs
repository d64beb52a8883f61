//! The warning that the cluster has no leader, with the members that are unreachable.

use pintle_goformat::json_list;
use pintle_state::Member;

use super::Membership;
use crate::observability::lifecycle_log::MemberLog;
use crate::quorum::quorum;
use crate::status::Status;

/// Connected and unreachable voters, as seen by this member.
#[derive(Debug, Default, PartialEq, Eq)]
struct VoterConnectivity {
    /// Number of connected voters, including this member if it is one.
    connected: usize,
    /// The other voters, as `m1 (8f832bb9513485d0) at http://10.0.0.1:2380`.
    unreachable: Vec<String>,
}

impl VoterConnectivity {
    fn new<'a>(
        voters: impl Iterator<Item = &'a Member>,
        is_connected: impl Fn(u64) -> bool,
    ) -> Self {
        let mut connectivity = Self::default();
        for voter in voters {
            if is_connected(voter.id.0) {
                connectivity.connected += 1;
                continue;
            }
            // Members have no name before their first start.
            let id = match voter.name.as_str() {
                "" => voter.id.to_string(),
                name => format!("{name} ({})", voter.id),
            };
            connectivity.unreachable.push(format!("{id} at {}", voter.peer_urls.join(",")));
        }
        connectivity
    }

    /// The number of voters.
    fn count(&self) -> usize {
        self.connected + self.unreachable.len()
    }

    /// The number of voters that must be connected to elect a leader.
    fn quorum(&self) -> usize {
        quorum(self.count())
    }

    /// Returns advice for the operator.
    fn remedy(&self) -> String {
        let missing = self.quorum().saturating_sub(self.connected);
        if missing == 0 {
            return "enough members are connected to elect a leader, but none is elected: look for \
                    warnings in the logs of the others, and compare --election-timeout with the \
                    latency of disks and network"
                .to_owned();
        }
        format!(
            "start at least {missing} of the unreachable members, or repair the connections to \
             them (other warnings may say what is wrong); writes and linearizable reads wait until \
             then. Only if most members are lost for good, restore the cluster from a snapshot"
        )
    }
}

impl Membership<'_> {
    /// Warns when there was no leader for about three election timeouts, once per loss.
    /// Never returns.
    pub(crate) async fn warn_without_leader(self) -> ! {
        loop {
            Status::new(self.driver).leaderless().await;
            let members = self.driver.views().members.list();
            let voters = members.iter().filter(|member| !member.is_learner);
            let transport = self.context.peers.get();
            let voters = VoterConnectivity::new(voters, |id| {
                id == self.context.member_id
                    || transport.is_some_and(|transport| transport.active_for(id).is_some())
            });
            warn(self.context.member_log(), &voters);
            if self.wait_leader().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

/// Warns that there was no leader for some time.
fn warn(log: MemberLog, voters: &VoterConnectivity) {
    tracing::warn!(
        "local-member-id" = log.member(),
        "cluster-id" = log.cluster(),
        "voting-members" = voters.count(),
        "connected-members" = voters.connected,
        quorum = voters.quorum(),
        "unreachable-members" = %json_list(&voters.unreachable),
        error = "etcdserver: no leader",
        remedy = voters.remedy(),
        "the cluster has no leader"
    );
}

#[cfg(test)]
mod tests {
    use pintle_state::MemberId;

    use super::*;

    fn voters(connected: &[u64]) -> VoterConnectivity {
        let member = |id: u64, name: &str| Member {
            id: MemberId(id),
            name: name.to_owned(),
            peer_urls: vec![format!("http://host{id}:2380")],
            ..Member::default()
        };
        let members = [member(1, "a"), member(2, "b"), member(3, "")];
        VoterConnectivity::new(members.iter(), |id| connected.contains(&id))
    }

    #[test]
    fn the_warning_names_the_members_that_are_missing() {
        let alone = voters(&[1]);
        let unreachable = ["b (2) at http://host2:2380", "3 at http://host3:2380"];
        assert_eq!(alone.unreachable, unreachable);
        assert_eq!((alone.count(), alone.connected, alone.quorum()), (3, 1, 2));
        assert!(alone.remedy().starts_with("start at least 1 of"), "{}", alone.remedy());
        let learner = voters(&[]);
        assert!(learner.remedy().starts_with("start at least 2 of"), "{}", learner.remedy());
    }

    #[test]
    fn a_connected_quorum_without_a_leader_gets_other_advice() {
        let remedy = voters(&[1, 2]).remedy();
        assert!(remedy.contains("--election-timeout"), "{remedy}");
    }
}
