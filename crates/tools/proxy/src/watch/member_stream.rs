//! The stream that carries the watches of one login to a member.
//!
//! It requires no leader, and stays until its connection ends: see `member_health`.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use pintle_client::{Channel, Error, Metadata};
use pintle_env::Unpoisoned as _;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{WatchRequest, WatchResponse};
use pintle_proto::{Code, Message as _, rpc};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::shared_watches::SharedWatches;
use crate::metrics::Metrics;
use crate::namespace::Namespace;

/// The delay before the stream is opened again, and before a progress request is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The streams of all logins that have watchers.
#[derive(Debug)]
pub(crate) struct MemberStreams {
    channel: Channel,
    namespace: Namespace,
    runtime: Handle,
    metrics: Metrics,
    by_login: Mutex<HashMap<Metadata, Weak<MemberStream>>>,
}

/// The stream of one login. It ends when the last stream of a client drops it.
#[derive(Debug)]
pub(super) struct MemberStream {
    shared: Arc<Shared>,
    task: AbortHandle,
}

#[derive(Debug)]
struct Shared {
    all: Arc<MemberStreams>,
    login: Metadata,
    watches: Mutex<SharedWatches>,
    has_requests: Notify,
}

impl MemberStreams {
    /// Creates the set. Its streams run on the current runtime.
    pub(crate) fn new(channel: Channel, namespace: Namespace, metrics: Metrics) -> Arc<Self> {
        let (runtime, by_login) = (Handle::current(), Mutex::default());
        Arc::new(Self { channel, namespace, runtime, metrics, by_login })
    }

    /// Returns the stream for a client. It is opened when it has a watcher.
    pub(super) fn of(self: &Arc<Self>, metadata: &Metadata) -> Arc<MemberStream> {
        let login = Metadata { require_leader: false, ..metadata.clone() };
        let mut by_login = self.by_login.lock().unpoisoned();
        if let Some(stream) = by_login.get(&login).and_then(Weak::upgrade) {
            return stream;
        }
        let (watches, has_requests) = Default::default();
        let shared =
            Arc::new(Shared { all: Arc::clone(self), login: login.clone(), watches, has_requests });
        let task = self.runtime.spawn(Arc::clone(&shared).run()).abort_handle();
        let stream = Arc::new(MemberStream { shared, task });
        by_login.insert(login, Arc::downgrade(&stream));
        stream
    }
}

impl MemberStream {
    /// Changes the watches, and sends the requests that result.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut SharedWatches) -> T) -> T {
        self.shared.change(change)
    }
}

impl Drop for MemberStream {
    fn drop(&mut self) {
        self.task.abort();
        let Shared { all, login, .. } = &*self.shared;
        let mut by_login = all.by_login.lock().unpoisoned();
        // Another client may have opened the next stream already.
        if by_login.get(login).is_some_and(|stream| stream.strong_count() == 0) {
            by_login.remove(login);
        }
    }
}

impl Shared {
    fn watches(&self) -> MutexGuard<'_, SharedWatches> {
        self.watches.lock().unpoisoned()
    }

    fn change<T>(&self, change: impl FnOnce(&mut SharedWatches) -> T) -> T {
        let mut watches = self.watches();
        let before = watches.coalesced_watchers() as i64;
        let result = change(&mut watches);
        self.all.metrics.watchers.add(watches.coalesced_watchers() as i64 - before);
        if watches.has_requests() {
            self.has_requests.notify_one();
        }
        result
    }

    /// Watches at one member after the other.
    async fn run(self: Arc<Self>) {
        loop {
            while self.watches().is_empty() {
                self.has_requests.notified().await;
            }
            let Err(error) = self.watch_at_one_member().await;
            if let Error::Status { code, message } = &error
                && *code != Code::Unavailable
                && !error.is_from_learner()
            {
                self.change(|watches| watches.cancel_all(message.clone()));
            }
            sleep(RETRY_DELAY).await;
            // New watches must not wait for an answer on the stream that has ended.
            self.change(SharedWatches::restart);
        }
    }

    async fn watch_at_one_member(&self) -> Result<!, Error> {
        let mut call = self.all.channel.stream(rpc::WATCH.path, &self.login).await?;
        // A large response for one watcher must not end the others.
        call.allow_any_size();
        self.change(SharedWatches::restart);
        let mut progress_retries = interval(RETRY_DELAY);
        progress_retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let (requests, is_asking) =
                self.change(|watches| (watches.take_requests(), watches.is_asking_for_progress()));
            for mut request in requests {
                match &mut request {
                    RequestUnion::CreateRequest(it) => {
                        self.all.namespace.add_prefix(&mut it.key, &mut it.range_end);
                    }
                    RequestUnion::ProgressRequest(_) => progress_retries.reset(),
                    RequestUnion::CancelRequest(_) => {}
                }
                let request = WatchRequest { request_union: Some(request) };
                // If the stream has ended, its response has the reason.
                let _ = call.send_bytes(&request.encode_to_vec(), false);
            }
            tokio::select! {
                message = call.next_bytes() => {
                    let message = message?.ok_or_else(|| Error::Lost("the stream ended".into()))?;
                    let response = WatchResponse::decode(message);
                    self.handle(response.map_err(|error| Error::Lost(error.to_string()))?);
                }
                () = self.has_requests.notified() => {}
                _ = progress_retries.tick(), if is_asking => {
                    self.change(SharedWatches::repeat_progress_request);
                }
            }
        }
    }

    fn handle(&self, mut response: WatchResponse) {
        if !self.all.namespace.is_empty() {
            for event in &mut response.events {
                let kvs = event.kv.iter_mut().chain(&mut event.prev_kv);
                kvs.for_each(|kv| self.all.namespace.remove_prefix(&mut kv.key));
            }
        }
        self.all.metrics.events.inc_by(self.change(|watches| watches.handle(&response)) as u64);
    }
}
