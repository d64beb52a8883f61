//! Follows the health of each member, for all clients.
//!
//! The guarantee: within 45 seconds, all calls and watches leave a member that hangs, has no leader
//! or cannot read, if another one serves. If none does, the streams that require a leader end.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use pintle_api::{Code, Status};
use pintle_client::{Channel, EndpointHandle, Error, Metadata};
use pintle_proto::etcdserverpb::RangeRequest;
use pintle_proto::{Message as _, rpc};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// If a stream stays open for this long, the member has a leader.
const LEADER_CONFIRMED_AFTER: Duration = Duration::from_millis(300);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The interval of the reads that a member must answer, and their time limit. Pings would not find
/// a stalled disk, and a member closes the connection if they come more often than it allows.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// A member is lost if it has failed for this long. So watches outlast a quick restart.
const LOST_AFTER: Duration = Duration::from_secs(10);
/// The time for which a lost member may lag behind the recovery of the others.
const RECOVERY_TIME: Duration = Duration::from_secs(3);

pub(crate) fn no_leader() -> Status {
    Status::new(Code::Unavailable, pintle_client::NO_LEADER)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Health {
    Serving,
    /// It has not been asked yet, or has failed only recently.
    Unknown,
    Lost,
}

/// Keeps `leader_lost` and the endpoints that the channel avoids up to date.
pub(crate) async fn watch_members(
    channel: Channel,
    endpoints_changed: Arc<Notify>,
    leader_lost: watch::Sender<bool>,
) {
    loop {
        let (members, mut monitors) = (channel.endpoint_handles(), JoinSet::new());
        let all = watch::Sender::new(vec![Health::Unknown; members.len()]);
        let mut changes = all.subscribe();
        for (at, member) in members.into_iter().enumerate() {
            monitors.spawn(monitor(member, at, all.clone()));
        }
        loop {
            tokio::select! {
                _ = changes.changed() => {}
                () = endpoints_changed.notified() => break,
            }
            let all = changes.borrow_and_update();
            if all.contains(&Health::Serving) || !all.contains(&Health::Unknown) {
                let is_lost = !all.contains(&Health::Serving);
                leader_lost.send_if_modified(|it| std::mem::replace(it, is_lost) != is_lost);
            }
        }
    }
}

/// Keeps the entry of one member up to date.
async fn monitor(member: EndpointHandle, at: usize, all: watch::Sender<Vec<Health>>) {
    let set =
        |health| all.send_if_modified(|all| std::mem::replace(&mut all[at], health) != health);
    let (mut failing_since, mut behind_since) = (Instant::now(), None);
    let mut next_new_connection = Instant::now();
    loop {
        let on_serving = || {
            member.set_avoided(false);
            set(Health::Serving);
        };
        let Err(error) = follow(&member, on_serving).await;
        member.set_avoided(true);
        if all.borrow()[at] == Health::Serving {
            (failing_since, behind_since) = (Instant::now(), None);
            tracing::warn!(endpoint = %member, %error, "avoiding a member until it serves again");
        }
        let is_lost = error.is_for_lack_of_leader() || failing_since.elapsed() >= LOST_AFTER;
        set(if is_lost { Health::Lost } else { Health::Unknown });
        let is_behind = is_lost && all.borrow().contains(&Health::Serving);
        behind_since = is_behind.then(|| behind_since.unwrap_or_else(Instant::now));
        // A watch that moves may find its revision compacted, so that needs a better place: another
        // member, or a new connection, which a balancer can lead to another member.
        if behind_since.take_if(|since| since.elapsed() >= RECOVERY_TIME).is_some() {
            member.disconnect_all();
        } else if is_lost && !is_behind && Instant::now() >= next_new_connection {
            if is_worse(&member, &member.with_own_connection()).await {
                member.disconnect_all();
            }
            next_new_connection = Instant::now() + RECOVERY_TIME;
        }
        sleep(if error.is_from_learner() { PROBE_INTERVAL } else { RETRY_DELAY }).await;
    }
}

/// Calls `on_serving` if a member reads and has a leader. Returns the reason when that ends.
async fn follow(member: &EndpointHandle, on_serving: impl FnOnce()) -> Result<!, Error> {
    probe(member).await?;
    // No watch is created on the stream: a member closes it when it has no leader.
    let call = timeout(PROBE_INTERVAL, member.call(rpc::WATCH.path, &with_leader())).await;
    let mut call = call.unwrap_or(Err(Error::Timeout))?;
    let probes = async {
        sleep(LEADER_CONFIRMED_AFTER).await;
        on_serving();
        loop {
            sleep(PROBE_INTERVAL).await;
            // The stream tells whether an election lasts.
            probe(member)
                .await
                .or_else(|it| if it.is_for_lack_of_leader() { Ok(()) } else { Err(it) })?;
            let others = member.other_connections();
            let leave_if_worse = |other| async move {
                if is_worse(other, member).await {
                    other.disconnect();
                }
            };
            join_all(others.iter().map(leave_if_worse)).await;
        }
    };
    tokio::select! {
        biased;
        end = call.next_bytes() => end.and(Err(Error::Lost("the stream has ended".to_owned()))),
        failed = probes => failed,
    }
}

/// Returns whether a connection fails both before and after another one has served.
async fn is_worse(own: &EndpointHandle, other: &EndpointHandle) -> bool {
    probe(own).await.is_err() && probe(other).await.is_ok() && probe(own).await.is_err()
}

fn with_leader() -> Metadata {
    Metadata { require_leader: true, ..Metadata::default() }
}

/// Checks that a member has a leader, and answers a linearizable read in time. Other refusals will
/// do: a member refuses a caller without a login only after it has caught up.
async fn probe(member: &EndpointHandle) -> Result<(), Error> {
    let request = RangeRequest { key: "health".into(), count_only: true, ..Default::default() };
    let answer = async {
        let mut call = member.call(rpc::RANGE.path, &with_leader()).await?;
        call.send_bytes(&request.encode_to_vec(), true)?;
        call.single_message_bytes().await
    };
    match timeout(PROBE_INTERVAL, answer).await.unwrap_or(Err(Error::Timeout)) {
        Err(error) if error.is_for_lack_of_leader() => Err(error),
        Ok(_) | Err(Error::Status { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}
