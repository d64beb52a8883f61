//! `pintle internal-check-empty`, which a pod of the Helm chart without data runs before it forms a
//! cluster or restores a snapshot. It takes the options of the member, and is no stable interface.
//!
//! Guarantee: it succeeds only if every other initial member has answered that it is empty.
//!
//! A member is empty if it runs this check too, or if no member in its list has client URLs: these
//! are published through the log before any client is served. So a member that has passed the check
//! and started still counts as empty for the others, until a quorum of them runs.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use net::{BoundSocket, ConnectionLimit, InitialCluster, Security};
use peer::{Dialer, cluster_info};
use tokio::time::{Instant, sleep};

/// Time after which the check fails, so that the pod looks for a running cluster again.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Asks the other initial members whether they are empty, and tells them that this one is.
pub(crate) async fn check_empty_members(
    name: &str,
    cluster: &InitialCluster,
    sockets: Vec<(BoundSocket, Security)>,
    dialer: &Dialer,
) -> anyhow::Result<()> {
    for (socket, security) in sockets {
        let listener = socket.listen(ConnectionLimit::new(u64::MAX))?;
        tokio::spawn(peer::serve_empty_member(listener, security));
    }
    let deadline = Instant::now() + CHECK_TIMEOUT;
    'round: loop {
        for (other, urls) in super::names_and_urls(cluster).filter(|(it, _)| *it != name) {
            match cluster_info::fetch_members(dialer, &urls, CHECK_TIMEOUT).await {
                Ok((_, members)) => ensure!(
                    members.iter().all(|member| member.client_urls.is_empty()),
                    "{other} has the data of a cluster"
                ),
                Err(error) if Instant::now() >= deadline => {
                    return Err(anyhow!("{other} may have data, but does not answer: {error}"));
                }
                Err(_) => {
                    sleep(POLL_INTERVAL).await;
                    continue 'round;
                }
            }
        }
        return Ok(());
    }
}
