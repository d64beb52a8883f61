//! The watch stream of a client.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pintle_api::{Caller, Code, Replies, Requests, Status};
use pintle_client::{Metadata, RetryPolicy};
use pintle_proto::etcdserverpb::watch_create_request::FilterType;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    RangeRequest, RangeResponse, ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse,
};
use pintle_proto::{Message as _, rpc};
use tokio::time::{Instant, timeout_at};

use super::broadcast::{WatchedRange, Watcher, watcher_id};
use super::member_stream::MemberStream;
use super::response_queue::ResponseQueue;
use super::shared_watches::INVALID_WATCH_ID;
use crate::proxy::Proxy;
use crate::status::{self, decode_reply, metadata};

const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
/// The time for which a stream that ends waits for the progress of its watchers.
const LAST_PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) async fn watch(
    proxy: Arc<Proxy>,
    caller: Caller,
    mut requests: Box<dyn Requests>,
    mut replies: Box<dyn Replies>,
) -> Result<(), Status> {
    let mut stream = WatchStream::new(proxy, &caller);
    let mut is_done = false;
    loop {
        while let Some(response) = stream.queue.take() {
            pintle_api::send(&mut *replies, response).await?;
        }
        for (keys, watcher) in stream.queue.take_evicted() {
            stream.member.change(|watches| watches.add_watcher(&keys, watcher));
        }
        let reached = stream.queue.take_progress();
        if stream.login_deadline.is_none() && stream.queue.needs_login() {
            stream.login_deadline = Some(Instant::now() + LAST_PROGRESS_TIMEOUT);
            stream.start_progress();
        }
        if !reached.is_empty() {
            reached
                .into_iter()
                .for_each(|(watch_id, revision)| stream.progress_reached(watch_id, revision));
            continue;
        }
        if let Some(deadline) = stream.login_deadline {
            let has_progress = stream.progress.is_none();
            let filled = timeout_at(deadline, stream.queue.filled.notified());
            if has_progress || filled.await.is_err() {
                return Err(pintle_api::LOG_IN_AGAIN);
            }
            continue;
        }
        tokio::select! {
            biased;
            request = pintle_api::next(&mut *requests), if !is_done => match request {
                Some(request) => stream.request(decode(request?)?).await,
                None => is_done = true,
            },
            () = stream.queue.filled.notified() => {}
        }
    }
}

fn decode(request: Bytes) -> Result<WatchRequest, Status> {
    WatchRequest::decode(request).map_err(|failure| {
        let text = format!("grpc: failed to unmarshal the received message: {failure}");
        Status::new(Code::Internal, text)
    })
}

struct WatchStream {
    proxy: Arc<Proxy>,
    metadata: Metadata,
    member: Arc<MemberStream>,
    queue: Arc<ResponseQueue>,
    watchers: HashMap<i64, WatchedRange>,
    next_id: i64,
    /// The newest known header of the cluster.
    header: Option<ResponseHeader>,
    progress: Option<Progress>,
    /// Set if the stream ends so that the client logs in again. As at a member, the client first
    /// learns from which revision to resume.
    login_deadline: Option<Instant>,
}

/// A progress request of the client. It is answered when all watchers have reported their progress.
struct Progress {
    pending: HashSet<i64>,
    /// The lowest reported revision.
    revision: i64,
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        for (watch_id, keys) in &self.watchers {
            let id = watcher_id(&self.queue, *watch_id);
            self.member.change(|watches| watches.remove_watcher(keys, id));
        }
        // An evicted watcher refers to the queue that holds it.
        self.queue.take_evicted().for_each(drop);
    }
}

impl WatchStream {
    fn new(proxy: Arc<Proxy>, caller: &Caller) -> Self {
        let metadata = metadata(caller);
        Self {
            member: proxy.member_streams.of(&metadata),
            proxy,
            metadata,
            queue: Arc::default(),
            watchers: HashMap::new(),
            next_id: 0,
            header: None,
            progress: None,
            login_deadline: None,
        }
    }

    async fn request(&mut self, request: WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                if let Err(reason) = self.create(create).await {
                    self.reply(WatchResponse {
                        watch_id: INVALID_WATCH_ID,
                        created: true,
                        canceled: true,
                        cancel_reason: reason,
                        ..WatchResponse::default()
                    });
                }
            }
            Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel.watch_id),
            Some(RequestUnion::ProgressRequest(_)) => self.start_progress(),
            None => tracing::error!("not supported request type by gRPC proxy"),
        }
    }

    fn start_progress(&mut self) {
        let pending: HashSet<i64> = self.watchers.keys().copied().collect();
        self.progress = Some(Progress { pending, revision: i64::MAX });
        for (watch_id, keys) in &self.watchers {
            let id = watcher_id(&self.queue, *watch_id);
            if !self.member.change(|watches| watches.request_progress(keys, id)) {
                self.queue.request_evicted_progress(*watch_id);
            }
        }
        self.finish_progress();
    }

    fn progress_reached(&mut self, watch_id: i64, revision: i64) {
        if let Some(progress) = &mut self.progress
            && progress.pending.remove(&watch_id)
        {
            progress.revision = progress.revision.min(revision);
        }
        self.finish_progress();
    }

    /// Answers the progress request if no watcher is pending.
    fn finish_progress(&mut self) {
        let Some(progress) = self.progress.take_if(|progress| progress.pending.is_empty()) else {
            return;
        };
        if self.login_deadline.is_some() {
            // Each watcher has got its own revision. The lowest one would repeat events of others.
            return;
        }
        let last_header = self.header.unwrap_or_default();
        let revision =
            if progress.revision == i64::MAX { last_header.revision } else { progress.revision };
        let header = Some(ResponseHeader { revision, ..last_header });
        let response =
            WatchResponse { header, watch_id: INVALID_WATCH_ID, ..WatchResponse::default() };
        self.queue.put(response.encode_to_vec().into());
    }

    /// Creates a watcher. The range is read first: this checks the permission and returns the
    /// current revision, after which a watch without a start revision begins.
    async fn create(&mut self, create: WatchCreateRequest) -> Result<(), String> {
        if create.start_revision < 0 {
            return Err(COMPACTED.to_owned());
        }
        let newest = match self.current_revision(&create).await {
            Err(status) if pintle_api::needs_new_token(&status) && !self.watchers.is_empty() => {
                self.queue.require_login();
                return Ok(());
            }
            other => other.map_err(|status| status.message.into_owned())?,
        };
        let WatchCreateRequest { key, range_end, start_revision, filters, .. } = create;
        if !range_end.is_empty() && range_end[..] != [0] && range_end <= key {
            return Err(String::new());
        }
        let watch_id = self.watch_id(create.watch_id)?;
        let has = |filter: FilterType| filters.contains(&(filter as i32));
        let watcher = Watcher {
            queue: Arc::clone(&self.queue),
            watch_id,
            next_revision: if start_revision == 0 { newest + 1 } else { start_revision },
            prev_kv: create.prev_kv,
            progress: create.progress_notify,
            // A pending progress request includes the new watcher.
            progress_requested: self.progress.is_some(),
            no_put: has(FilterType::Noput),
            no_delete: has(FilterType::Nodelete),
        };
        self.reply(WatchResponse { watch_id, created: true, ..WatchResponse::default() });
        // Copies, because a slice would keep the buffer of the connection.
        let [key, range_end] = [key, range_end].map(|it| Bytes::copy_from_slice(&it));
        let keys = WatchedRange { key, range_end };
        if let Some(progress) = &mut self.progress {
            progress.pending.insert(watch_id);
        }
        self.member.change(|watches| {
            watches.note_revision(newest);
            watches.add_watcher(&keys, watcher);
        });
        self.watchers.insert(watch_id, keys);
        Ok(())
    }

    /// Returns the id chosen by the client, or the next free one.
    fn watch_id(&mut self, requested_id: i64) -> Result<i64, String> {
        if requested_id != 0 {
            let is_used = self.watchers.contains_key(&requested_id);
            let reason = "mvcc: duplicate watch ID provided on the watch stream";
            return if is_used { Err(reason.to_owned()) } else { Ok(requested_id) };
        }
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Ok(self.next_id - 1)
    }

    async fn current_revision(&mut self, create: &WatchCreateRequest) -> Result<i64, Status> {
        let (mut key, mut range_end) = (create.key.clone(), create.range_end.clone());
        if key.is_empty() {
            (key, range_end) = (Bytes::from_static(&[0]), Bytes::from_static(&[0]));
        }
        self.proxy.namespace.add_prefix(&mut key, &mut range_end);
        let request = RangeRequest {
            key,
            range_end,
            limit: 1,
            count_only: true,
            serializable: true,
            // These filter nothing. They make the request larger than that for the watch, so that a
            // key which is too long for the member fails here, and not on the shared stream.
            max_mod_revision: i64::MAX,
            max_create_revision: i64::MAX,
            ..RangeRequest::default()
        };
        let request = request.encode_to_vec();
        let call = self.proxy.channel.unary(
            rpc::RANGE.path,
            &self.metadata,
            &request,
            RetryPolicy::Repeatable,
        );
        let reply: RangeResponse = decode_reply(call.await.map_err(status::from_client_error)?)?;
        self.header = reply.header;
        Ok(reply.header.map_or(0, |header| header.revision))
    }

    fn cancel(&mut self, watch_id: i64) {
        // As in etcd, unknown ids are ignored.
        let Some(keys) = self.watchers.remove(&watch_id) else { return };
        let id = watcher_id(&self.queue, watch_id);
        self.member.change(|watches| watches.remove_watcher(&keys, id));
        self.queue.remove_evicted(watch_id);
        if let Some(progress) = &mut self.progress {
            progress.pending.remove(&watch_id);
        }
        self.finish_progress();
        self.reply(WatchResponse { watch_id, canceled: true, ..WatchResponse::default() });
    }

    fn reply(&self, response: WatchResponse) {
        let header = Some(self.header.unwrap_or_default());
        let response = WatchResponse { header, ..response };
        self.queue.put(response.encode_to_vec().into());
    }
}
