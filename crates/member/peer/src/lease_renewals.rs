//! Renewals of leases that a follower forwards to the leader.
//!
//! etcd takes one request per renewal, at `/leases`. Between members of pintle, the renewals that
//! wait at the same time share a request to [`BATCH_PATH`]. Its body has their lease ids, and the
//! response their TTLs, as big-endian numbers of 8 bytes. A lease with the TTL 0 was not renewed,
//! and goes to `/leases`; so do all leases if the leader does not know the path.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use pintle_node::{PeerError, PeerResponse};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::http_client::MAX_IDLE_CONNECTIONS;
use crate::pipeline::peer_request;
use crate::transport::{PROTOBUF, Shared, malformed_response, peer_error};

pub(crate) const BATCH_PATH: &str = "/pintle/leases";
pub(crate) const BATCH_CONTENT_TYPE: &str = "application/octet-stream";
/// Upper limit of renewals in one request.
const MAX_BATCH_LEN: usize = 1024;
/// Upper limit of concurrent requests with batches.
const MAX_BATCHES: usize = 32;
/// Upper limit of queued renewals; the callers of more wait.
const MAX_QUEUED_RENEWALS: usize = 16 * 1024;
/// Time for which a member that does not know batches gets none. It may be replaced by pintle.
const BATCH_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Time after which a request is repeated; half of the shortest TTL with default options.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

/// A renewal whose caller waits for the TTL.
struct QueuedRenewal {
    lease: i64,
    answer: oneshot::Sender<Result<i64, PeerError>>,
}

/// The queue of renewals for one member.
pub(crate) struct RenewalQueue {
    sender: mpsc::Sender<QueuedRenewal>,
}

impl RenewalQueue {
    /// Starts the task that sends the renewals. It ends when the queue is dropped.
    pub(crate) fn start(shared: &Arc<Shared>, member: u64) -> Self {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED_RENEWALS);
        let renewal_sender = Arc::new(RenewalSender {
            shared: Arc::clone(shared),
            member,
            knows_batches: AtomicBool::new(true),
            single_requests: Semaphore::new(MAX_IDLE_CONNECTIONS),
        });
        shared.runtime.spawn(renewal_sender.run(receiver));
        Self { sender }
    }

    /// Renews a lease, and returns its TTL.
    pub(crate) fn renew(&self, lease: i64) -> PeerResponse<i64> {
        let sender = self.sender.clone();
        Box::pin(async move {
            let (answer, ttl) = oneshot::channel();
            // If this fails, `answer` is dropped.
            let _ = sender.send(QueuedRenewal { lease, answer }).await;
            ttl.await.unwrap_or_else(|_| Err(PeerError::Unreachable("server stopped".to_owned())))
        })
    }
}

/// Sends renewals to one member.
struct RenewalSender {
    shared: Arc<Shared>,
    member: u64,
    knows_batches: AtomicBool,
    /// Permits for requests to `/leases`.
    single_requests: Semaphore,
}

impl RenewalSender {
    async fn run(self: Arc<Self>, mut queue: mpsc::Receiver<QueuedRenewal>) {
        let batches = Arc::new(Semaphore::new(MAX_BATCHES));
        while let Ok(permit) = Arc::clone(&batches).acquire_owned().await {
            let mut batch = Vec::new();
            if queue.recv_many(&mut batch, MAX_BATCH_LEN).await == 0 {
                return;
            }
            batch.retain(|renewal| !renewal.answer.is_closed());
            let sender = Arc::clone(&self);
            tokio::spawn(async move {
                sender.send_batch(batch).await;
                drop(permit);
            });
        }
    }

    async fn send_batch(self: Arc<Self>, batch: Vec<QueuedRenewal>) {
        let ttls = self.request_batch(&batch).await;
        for (at, renewal) in batch.into_iter().enumerate() {
            match ttls.as_ref().map(|ttls| ttls.get(at).copied().unwrap_or(0)) {
                Ok(0) => drop(tokio::spawn(Arc::clone(&self).send_single(renewal))),
                // The caller may have gone away.
                result => drop(renewal.answer.send(result.map_err(PeerError::clone))),
            }
        }
    }

    /// Returns the TTLs of a batch; none if the member does not know batches.
    async fn request_batch(
        self: &Arc<Self>,
        batch: &[QueuedRenewal],
    ) -> Result<Vec<i64>, PeerError> {
        if batch.is_empty() || !self.knows_batches.load(Ordering::Relaxed) {
            return Ok(Vec::new());
        }
        let body = encode_numbers(batch.iter().map(|renewal| renewal.lease));
        match self.request(BATCH_PATH, BATCH_CONTENT_TYPE, body).await {
            Ok(response) => decode_numbers(&response)
                .filter(|ttls| ttls.len() == batch.len())
                .ok_or_else(|| malformed_response(&"wrong number of TTLs")),
            Err(PeerError::NotFound) => {
                self.knows_batches.store(false, Ordering::Relaxed);
                let sender = Arc::clone(self);
                tokio::spawn(async move {
                    tokio::time::sleep(BATCH_RETRY_INTERVAL).await;
                    sender.knows_batches.store(true, Ordering::Relaxed);
                });
                Ok(Vec::new())
            }
            Err(error) => Err(error),
        }
    }

    async fn send_single(self: Arc<Self>, renewal: QueuedRenewal) {
        let QueuedRenewal { lease, mut answer } = renewal;
        let _permit = tokio::select! {
            biased;
            () = answer.closed() => return,
            permit = self.single_requests.acquire() => permit,
        };
        // Boxed, so that the many tasks that wait for a permit are small.
        let _ = answer.send(Box::pin(self.request_single(lease)).await);
    }

    async fn request_single(&self, lease: i64) -> Result<i64, PeerError> {
        let body = Bytes::from(LeaseKeepAliveRequest { id: lease }.encode_to_vec());
        let response = self.request("/leases", PROTOBUF, body).await?;
        let response = LeaseKeepAliveResponse::decode(response);
        response.map(|response| response.ttl).map_err(|error| malformed_response(&error))
    }

    /// Sends a request, and a second one on a new connection if the response is late: a firewall
    /// may have dropped the pooled connections without notice. Returns the first response.
    async fn request(
        &self,
        path: &'static str,
        content_type: &'static str,
        body: Bytes,
    ) -> Result<Bytes, PeerError> {
        let request = || peer_request(&self.shared, path, content_type, body.clone());
        let repeated = async {
            tokio::time::sleep(REPEAT_AFTER).await;
            if let Some(peer) = self.shared.peer(self.member) {
                peer.pool.close_idle();
            }
            Box::pin(self.shared.request(self.member, request)).await
        };
        let response = tokio::select! {
            response = self.shared.request(self.member, request) => response,
            response = repeated => response,
        };
        response.map_err(peer_error)
    }
}

/// Encodes the lease ids or TTLs of a batch.
pub(crate) fn encode_numbers(numbers: impl Iterator<Item = i64>) -> Bytes {
    numbers.flat_map(i64::to_be_bytes).collect()
}

/// Decodes the lease ids or TTLs of a batch. Returns `None` if the last one is incomplete.
pub(crate) fn decode_numbers(bytes: &[u8]) -> Option<Vec<i64>> {
    let (numbers, rest) = bytes.as_chunks();
    rest.is_empty().then(|| numbers.iter().copied().map(i64::from_be_bytes).collect())
}
