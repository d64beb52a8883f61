//! `--leader-priority`: the transfer of the leadership to a preferred member.
//!
//! The guarantee: a leader hands over to a voter of higher priority once that has been connected
//! and caught up, with a healthy disk, for 10 s. No member gets the leadership this way more than
//! once a minute.
//!
//! Elections are not affected: a member of low priority must win if it alone has the newest entry.
//! While all priorities are equal, a leader asks each voter once per connection, and no more.

mod policy;

use proto::etcdserverpb::AlarmType;
use state::MemberId;
use tokio::task::JoinSet;

use crate::driver::Driver;
use crate::membership::Membership;
use crate::{PeerError, PeerPriority};
use policy::{LOOK_INTERVAL, Look, Policy, Voter};

/// Transfers the leadership to members of higher priority, and names the successor for a stop.
/// Never returns.
pub(crate) async fn follow_priorities(driver: &Driver) {
    let context = &driver.context;
    let mut policy = Policy::new(context.leader_priority);
    let mut leaders = context.member_status.leaders();
    loop {
        let leader = *leaders.borrow_and_update();
        policy.leader_changed(context.now(), leader);
        context.member_status.successor.set(0);
        tokio::select! {
            _ = leaders.changed() => {}
            to = wait_for_favourite(driver, &mut policy), if leader == context.member_id => {
                tracing::info!(
                    "transferee-member-id" = %MemberId(to),
                    "transferring leadership to a member with a higher --leader-priority"
                );
                context.metrics.priority_transfers.inc();
                if let Err(failure) = Membership::new(driver).move_leader(to).await {
                    context.member_log().transfer_failed(&failure);
                }
            }
        }
    }
}

/// Returns the voter to which this leader should hand over, once there is one.
async fn wait_for_favourite(driver: &Driver, policy: &mut Policy) -> u64 {
    let context = &driver.context;
    loop {
        let mut voters = connected_voters(driver);
        ask_for_priorities(driver, policy, &voters).await;
        if policy.has_different_priorities()
            && let Some(commit) = read_progress(driver, &mut voters).await
        {
            let own_sync = context.member_status.sync_duration();
            let decision = policy.decide(context.now(), &Look { commit, own_sync, voters });
            context.member_status.successor.set(decision.successor.unwrap_or(0));
            if let Some(to) = decision.transferee {
                return to;
            }
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

/// Returns the other voters that are connected and have no alarm CORRUPT, without their progress.
fn connected_voters(driver: &Driver) -> Vec<Voter> {
    let Some(transport) = driver.context.peers.get() else { return Vec::new() };
    let members = driver.views().members.list();
    let others = members.iter().filter(|it| !it.is_learner && it.id.0 != driver.context.member_id);
    let corrupt = driver.views().alarms.get(AlarmType::Corrupt);
    let others = others.filter(|it| corrupt.iter().all(|alarm| alarm.member_id != it.id.0));
    let voter = |id| Some(Voter { id, connected_for: transport.active_for(id)?, matched: 0 });
    others.filter_map(|member| voter(member.id.0)).collect()
}

async fn ask_for_priorities(driver: &Driver, policy: &mut Policy, voters: &[Voter]) {
    let context = &driver.context;
    let Some(transport) = context.peers.get() else { return };
    let asked_at = context.now();
    let requests = policy.voters_to_ask(asked_at, voters).into_iter().map(|id| {
        let request = tokio::time::timeout(LOOK_INTERVAL, transport.priority(id));
        async move { (id, request.await) }
    });
    for (id, response) in requests.collect::<JoinSet<_>>().join_all().await {
        let answer = match response {
            Ok(Ok(answer)) => Some(answer),
            // It runs etcd.
            Ok(Err(PeerError::NotFound)) => Some(PeerPriority::default()),
            Ok(Err(_)) | Err(_) => None,
        };
        policy.record_answer(asked_at, id, answer);
    }
}

/// Sets the progress of the voters, and returns the commit index. `None` during another transfer,
/// which must not be replaced.
async fn read_progress(driver: &Driver, voters: &mut [Voter]) -> Option<u64> {
    let read = driver.with_raft_loop(|raft_loop| {
        let status = raft_loop.status();
        let matched = status.progress.iter().map(|(id, it)| (id.get(), it.matched().0));
        status
            .transferee
            .is_none()
            .then(|| (status.hard_state.commit.0, matched.collect::<Vec<_>>()))
    });
    let (commit, matched) = read.await.ok()??;
    for voter in voters {
        voter.matched = matched.iter().find(|(id, _)| *id == voter.id).map_or(0, |(_, it)| *it);
    }
    Some(commit)
}
