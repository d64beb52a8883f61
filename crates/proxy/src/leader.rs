//! Checks whether the members have a leader. One watch stream does this for all clients with
//! `hasleader` metadata.

use std::time::Duration;

use pintle_api::{Code, Status};
use pintle_client::{Channel, Error, Metadata};
use pintle_proto::rpc;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

pub(crate) const NO_LEADER: &str = "etcdserver: no leader";
/// If a stream stays open for this long, the member has a leader.
const LEADER_CONFIRMED_AFTER: Duration = Duration::from_millis(300);
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(crate) fn no_leader() -> Status {
    Status::new(Code::Unavailable, NO_LEADER)
}

/// Keeps `leader_lost` up to date. No watch is created on the stream: a member closes it when it
/// has no leader.
pub(crate) async fn watch_leader(channel: Channel, leader_lost: watch::Sender<bool>) {
    let metadata = Metadata { require_leader: true, ..Metadata::default() };
    loop {
        let result = match channel.stream(rpc::WATCH.path, &metadata).await {
            Err(error) => error,
            Ok(mut call) => {
                let first = timeout(LEADER_CONFIRMED_AFTER, call.next_bytes()).await;
                let result = match first {
                    Ok(result) => result,
                    Err(_) => {
                        leader_lost.send_replace(false);
                        call.next_bytes().await
                    }
                };
                result.err().unwrap_or(Error::Timeout)
            }
        };
        if matches!(&result, Error::Status { message, .. } if message == NO_LEADER) {
            leader_lost.send_replace(true);
        }
        sleep(RETRY_DELAY).await;
    }
}
