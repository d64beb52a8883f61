//! Parts of `lock` and `elect`: a key that lasts as long as the command, and the wait for older
//! keys. Other clients of etcd use the same keys, so all of them can share a lock or an election.
//!
//! Guarantee: a holder learns of its loss when its key is deleted, and, if the cluster is silent,
//! no later than its lease can expire.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::time::Duration;

use bytes::Bytes;
use pintle_client::{ClusterClient, Error as CallError};
use pintle_print::text::quote;
use pintle_proto::Code;
use pintle_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, RangeRequest, RangeResponse, RequestOp,
    WatchCreateRequest, WatchRequest,
};
use pintle_proto::{prefix_end, rpc, txn};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::lease::keep_alive;
use super::signals::Signals;
use crate::{Context, Error};

/// The delay before a broken watch starts again.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The delay after a failed renewal or check of the key. Each new attempt costs a login.
const HOLDER_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The reason why another client may hold the lock, or lead.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(super) enum Loss {
    #[error("its key was deleted, or its lease has expired or was revoked")]
    Deleted,
    #[error("the cluster has not renewed its lease in time")]
    NotRenewed,
}

/// A key with a lease, which is renewed until the session is dropped.
#[derive(Debug)]
pub(super) struct Session {
    /// A client whose calls take any time.
    pub(super) client: ClusterClient,
    /// The start of the keys of all that take part: the name and a slash.
    pub(super) prefix: Bytes,
    /// The key of this session: the prefix and the lease.
    pub(super) key: Bytes,
    lease: i64,
    /// The earliest time at which the lease can expire. The channel closes when it has ended.
    expiry: watch::Receiver<Instant>,
    renewal: JoinHandle<()>,
}

impl Session {
    /// Grants a lease of `ttl` seconds, and starts to renew it.
    pub(super) async fn start(
        context: &mut Context,
        name: &OsStr,
        ttl: i64,
    ) -> Result<Session, Error> {
        let client = context.client_without_timeout().await?;
        let request = LeaseGrantRequest { ttl, id: 0 };
        let limited = client.clone().with_call_timeout(context.given_timeout());
        let sent = Instant::now();
        let reply = limited.read(&request).await?;
        let lease = reply.id;
        let ttl = Duration::from_secs(reply.ttl.clamp(1, u32::MAX.into()).unsigned_abs());
        let (sender, expiry) = watch::channel(sent + ttl);
        let renewal = tokio::spawn(renew(client.clone().requiring_leader(), lease, ttl, sender));
        let prefix = [name.as_bytes(), b"/"].concat();
        let key = [&prefix[..], format!("{lease:x}").as_bytes()].concat().into();
        Ok(Session { client, prefix: prefix.into(), key, lease, expiry, renewal })
    }

    /// Returns whether the lease is valid. After an outage, waits for the next renewal.
    pub(super) async fn has_valid_lease(&self) -> bool {
        self.expiry.clone().wait_for(|expiry| *expiry > Instant::now()).await.is_ok()
    }

    /// Waits until the key, which existed at this revision, is deleted or may have expired.
    pub(super) async fn lost(&self, revision: i64) -> Loss {
        tokio::select! {
            loss = wait_for_expiry(self.expiry.clone()) => loss,
            () = self.wait_for_deletion(revision) => Loss::Deleted,
        }
    }

    async fn wait_for_deletion(&self, mut revision: i64) {
        let client = self.client.clone().requiring_leader();
        loop {
            // If watches are refused, this loop polls.
            if wait_for_change(&client, self.key.clone(), Bytes::new(), revision).await.is_err() {
                sleep(HOLDER_RETRY_DELAY).await;
            }
            match client.read(&self.get()).await {
                Ok(reply) if reply.kvs.iter().any(|kv| kv.create_revision <= revision) => {
                    revision = reply.header.unwrap_or_default().revision;
                }
                Ok(_) => return,
                Err(_) => sleep(HOLDER_RETRY_DELAY).await,
            }
        }
    }

    /// Prints the key, holds it until a signal arrives, and deletes it. `key` is the reply to
    /// [`Session::get`]. Fails with the text `expired` if the key is lost before.
    pub(super) async fn hold(
        &self,
        context: &mut Context,
        signals: &mut Signals,
        key: &RangeResponse,
        expired: &str,
    ) -> Result<(), Error> {
        context.print(key).await?;
        context.flush()?;
        let loss = tokio::select! {
            loss = self.lost(key.header.unwrap_or_default().revision) => loss,
            _ = signals.next() => match self.delete_key(context).await? {
                true => return Ok(()),
                false => Loss::Deleted,
            },
        };
        context.write_error_line(format_args!("lost {}: {loss}", quote(&self.key)))?;
        Err(Error::failed(expired))
    }

    /// Returns the request to write the key with the session's lease.
    pub(super) fn put(&self, value: Bytes) -> RequestOp {
        txn::put(self.key.clone(), value, self.lease)
    }

    /// Deletes the key within `--command-timeout`, so that others need not wait for the end of the
    /// lease. Returns whether it still existed.
    pub(super) async fn delete_key(&self, context: &Context) -> Result<bool, Error> {
        let client = self.client.clone().with_deadline(context.deadline());
        let request = DeleteRangeRequest { key: self.key.clone(), ..DeleteRangeRequest::default() };
        let reply = client.write(&request).await?;
        Ok(reply.deleted > 0)
    }

    /// Returns the request to read the key.
    pub(super) fn get(&self) -> RangeRequest {
        RangeRequest { key: self.key.clone(), ..RangeRequest::default() }
    }

    /// Returns the request to read the oldest key of all that take part: that of the owner.
    pub(super) fn get_owner(&self) -> RangeRequest {
        self.one_key(SortOrder::Ascend)
    }

    fn one_key(&self, order: SortOrder) -> RangeRequest {
        RangeRequest {
            key: self.prefix.clone(),
            range_end: prefix_end(&self.prefix),
            limit: 1,
            sort_order: order.into(),
            sort_target: SortTarget::Create.into(),
            ..RangeRequest::default()
        }
    }

    /// Waits until the key, which was created at this revision, is the oldest, and returns it;
    /// `None` if it was lost meanwhile.
    pub(super) async fn wait_for_turn(
        &self,
        revision: i64,
    ) -> Result<Option<RangeResponse>, Error> {
        self.wait_for_older_keys(revision).await?;
        let reply = self.client.read(&self.get()).await?;
        Ok((!reply.kvs.is_empty() && self.has_valid_lease().await).then_some(reply))
    }

    /// Waits until all keys that were created before this revision are deleted. It watches only the
    /// newest of them, so that each deletion wakes one client.
    async fn wait_for_older_keys(&self, revision: i64) -> Result<(), CallError> {
        let request =
            RangeRequest { max_create_revision: revision - 1, ..self.one_key(SortOrder::Descend) };
        loop {
            let reply = self.client.read(&request).await?;
            let revision = reply.header.unwrap_or_default().revision;
            let Some(newest) = reply.kvs.into_iter().next() else { return Ok(()) };
            wait_for_change(&self.client, newest.key, Bytes::new(), revision).await?;
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

/// Renews a lease until the cluster says that it has ended. Silence is no reason to stop: a lease
/// can outlast an outage, and then still keeps others out while a command runs.
async fn renew(client: ClusterClient, lease: i64, ttl: Duration, expiry: watch::Sender<Instant>) {
    let mut stream = None;
    loop {
        // The cluster counts from a moment between request and reply.
        let sent = Instant::now();
        // A member that stops answering must leave time to ask another one.
        match timeout(ttl, keep_alive::renew(&client, &mut stream, lease, ttl / 3)).await {
            Ok(Ok(reply)) if reply.ttl <= 0 => return,
            Ok(Ok(_)) => {
                expiry.send_replace(sent + ttl);
                sleep_until(sent + ttl / 3).await;
            }
            Ok(Err(_)) | Err(_) => {
                stream = None;
                sleep_until(sent + HOLDER_RETRY_DELAY).await;
            }
        }
    }
}

/// Waits until the time in the channel has passed, or the channel is closed.
async fn wait_for_expiry(mut expiry: watch::Receiver<Instant>) -> Loss {
    loop {
        let deadline = *expiry.borrow_and_update();
        match timeout_at(deadline, expiry.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Loss::Deleted,
            Err(_) => return Loss::NotRenewed,
        }
    }
}

/// Waits until a key or range may have changed after a revision. The caller then reads it again.
pub(super) async fn wait_for_change(
    client: &ClusterClient,
    key: Bytes,
    range_end: Bytes,
    revision: i64,
) -> Result<(), CallError> {
    let start_revision = revision + 1;
    let request =
        WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
    match watch_once(client, request).await {
        Err(
            CallError::Lost(_) | CallError::Status { code: Code::Internal | Code::Unavailable, .. },
        ) => {
            sleep(RETRY_DELAY).await;
            Ok(())
        }
        result => result,
    }
}

/// Waits for the first event of a watch, or until its history is compacted.
async fn watch_once(client: &ClusterClient, request: WatchCreateRequest) -> Result<(), CallError> {
    let mut stream = client.stream(rpc::WATCH).await?;
    let request_union = Some(RequestUnion::CreateRequest(request));
    stream.send(&WatchRequest { request_union })?;
    while let Some(response) = stream.next().await? {
        if response.canceled && response.compact_revision == 0 {
            let (code, message) = (Code::FailedPrecondition, response.cancel_reason);
            return Err(CallError::Status { code, message });
        }
        if response.canceled || !response.events.is_empty() {
            return Ok(());
        }
    }
    Err(CallError::Lost("the server has ended the watch".to_owned()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::watch;
    use tokio::time::{Instant, sleep};

    use super::{Loss, wait_for_expiry};

    #[tokio::test(start_paused = true)]
    async fn silence_is_a_loss_exactly_when_the_last_renewal_runs_out() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let (sender, expiry) = watch::channel(start + 10 * second);
        let loss = tokio::spawn(wait_for_expiry(expiry));
        sleep(9 * second).await;
        sender.send_replace(start + 13 * second);
        assert!(matches!(loss.await, Ok(Loss::NotRenewed)));
        assert_eq!(start.elapsed().as_secs(), 13);
    }
}
