//! The sign that a mirror is running: a lease in the target.

use std::time::Duration;

use pintle_client::{ClusterClient, Error as CallError, Options};
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::failure::Failure;

/// The seconds after which a killed mirror counts as ended.
const TTL: i64 = 3;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which a lease is read to see whether its owner renews it.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The time limit for the revocation at the end.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// A lease without keys, which is renewed until the session ends.
#[derive(Debug)]
pub struct Session {
    options: Options,
    id: i64,
    renewal: JoinHandle<()>,
}

impl Session {
    /// Creates the lease in the target.
    pub async fn start(options: Options) -> Result<Session, Failure> {
        let client = ClusterClient::pick_first(options.clone())?;
        let id = grant(&client, 0, TTL).await?.id;
        let renewal = tokio::spawn(async move {
            loop {
                sleep(RENEWAL_INTERVAL).await;
                if let Ok(0) = renew(&client, id).await {
                    // The target could not be reached for a while. Whether another mirror has
                    // started since then is checked by each write.
                    let _ = grant(&client, id, TTL).await;
                }
            }
        });
        Ok(Session { options, id, renewal })
    }

    /// Returns the ID of the lease, as etcdctl shows it.
    pub(super) fn name(&self) -> String {
        format!("{:x}", self.id)
    }

    /// Lets the next mirror start at once.
    pub async fn end(self) {
        self.renewal.abort();
        let Ok(client) = ClusterClient::pick_first(self.options) else { return };
        let request = LeaseRevokeRequest { id: self.id };
        let reply = client.write(&request);
        // Otherwise the lease expires.
        let _ = timeout(END_TIMEOUT, reply).await;
    }
}

/// Waits until the session of an earlier mirror has ended. It is an error if it is renewed.
pub(super) async fn wait_for_end(client: &ClusterClient, name: &str) -> Result<(), Failure> {
    let Ok(id) = i64::from_str_radix(name, 16) else { return Ok(()) };
    let mut first = None;
    loop {
        let lease = time_to_live(client, id).await?;
        // A running mirror renews it long before the last second.
        if lease.ttl <= 0 {
            return Ok(());
        }
        // After an election, it has more time than was granted.
        let (start, ttl) = *first.get_or_insert((Instant::now(), lease.ttl.unsigned_abs()));
        if start.elapsed().as_secs() > ttl {
            return Err(Failure::Running);
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Creates a lease. With the ID 0, the server chooses one.
async fn grant(client: &ClusterClient, id: i64, ttl: i64) -> Result<LeaseGrantResponse, CallError> {
    client.write(&LeaseGrantRequest { ttl, id }).await
}

/// Renews a lease, and returns its time in seconds; 0 if it has ended.
async fn renew(client: &ClusterClient, id: i64) -> Result<i64, CallError> {
    let request = LeaseKeepAliveRequest { id };
    let reply = client.write(&request).await?;
    Ok(reply.ttl)
}

/// Returns the state of a lease; its `ttl` is negative if it has ended.
async fn time_to_live(
    client: &ClusterClient,
    id: i64,
) -> Result<LeaseTimeToLiveResponse, CallError> {
    let request = LeaseTimeToLiveRequest { id, keys: false };
    client.read(&request).await
}
