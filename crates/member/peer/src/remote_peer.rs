//! Another member: its URLs, streams and connections.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use http::HeaderMap;
use pintle_env::Unpoisoned as _;
use pintle_goformat::json_list;
use pintle_proto::raftpb::{Message, MessageType};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::append_counter::{AppendCounter, is_append};
use crate::codec::StreamType;
use crate::headers;
use crate::http_client::{ConnectionPool, Dialer, RequestError};
use crate::lease_renewals::RenewalQueue;
use crate::metrics::Metrics;
use crate::pipeline::Pipeline;
use crate::probe::RecentRoundTrips;
use crate::rejection::{Rejection, Rejections};
use crate::retry_pace::RetryPace;
use crate::stream_writer::{HEARTBEAT_INTERVAL, PushResult, StreamWriter};

/// The shortest time between two warnings about dropped messages, which come by the thousand.
const DROP_LOG_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which a heartbeat counts as missed, with a margin for delays. An etcd with a
/// longer `--raft-read-timeout` sends heartbeats less often, so its idle streams count as silent.
const MAX_SILENCE: Duration = HEARTBEAT_INTERVAL.saturating_add(Duration::from_millis(333));

/// Another member.
pub(crate) struct RemotePeer {
    pub(crate) id: u64,
    /// The id in hexadecimal, for logs and metrics.
    pub(crate) id_text: String,
    /// The id of this member in hexadecimal.
    pub(crate) local_id_text: String,
    /// The URLs in the member list.
    urls: Mutex<Vec<String>>,
    /// The URLs that the member has named when it last requested a stream, until it is reached.
    advertised_urls: Mutex<Vec<String>>,
    /// Index of the URL to try first, modulo the number of URLs.
    url_index: AtomicUsize,
    /// The id of the last process that was accepted as this member; 0 before the first.
    pub(crate) process_id: AtomicU64,
    /// Whether the member's last request for a stream has lacked the header of pintle.
    pub(crate) runs_etcd: AtomicBool,
    pub(crate) msgapp_writer: Arc<StreamWriter>,
    pub(crate) message_writer: Arc<StreamWriter>,
    pub(crate) pipeline: Pipeline,
    pub(crate) pace: RetryPace,
    /// Missing if appends are not counted.
    pub(crate) append_counter: Option<Arc<AppendCounter>>,
    pub(crate) pool: ConnectionPool,
    /// Started with the first renewal that is forwarded to the member.
    pub(crate) renewals: OnceLock<RenewalQueue>,
    active_streams: Mutex<ActiveStreams>,
    /// Requests that the other member has rejected.
    rejections: Rejections,
    /// The time of the last warning about a dropped message.
    drop_logged_at: Mutex<Option<Instant>>,
    tasks: Mutex<Vec<AbortHandle>>,
    metrics: Arc<Metrics>,
}

/// The number of streams received from the member, and the time since there is at least one.
#[derive(Debug, Default)]
struct ActiveStreams {
    count: usize,
    since: Option<Instant>,
    /// The last time at which one of them was connected, or has delivered data.
    heard_at: Option<Instant>,
    /// The address of the last one, unless that uses a unix socket.
    address: Option<SocketAddr>,
    /// The durations of the last dials and probes.
    round_trips: RecentRoundTrips,
}

impl RemotePeer {
    pub(crate) fn new(
        local_id: u64,
        id: u64,
        urls: Vec<String>,
        pipeline: Pipeline,
        append_counter: Option<Arc<AppendCounter>>,
        dialer: &Dialer,
        metrics: Arc<Metrics>,
    ) -> Self {
        let id_text = format!("{id:x}");
        let sent = metrics.sent_bytes.with_label_values(&[id_text.as_str()]);
        let new_writer = |stream_type| {
            Arc::new(StreamWriter::new(stream_type, sent.clone(), append_counter.clone()))
        };
        Self {
            id,
            local_id_text: format!("{local_id:x}"),
            urls: Mutex::new(urls),
            advertised_urls: Mutex::default(),
            url_index: AtomicUsize::new(0),
            process_id: AtomicU64::new(0),
            runs_etcd: AtomicBool::new(false),
            msgapp_writer: new_writer(StreamType::MsgApp),
            message_writer: new_writer(StreamType::Message),
            pipeline,
            pace: RetryPace::default(),
            append_counter,
            pool: ConnectionPool::new(dialer),
            renewals: OnceLock::new(),
            active_streams: Mutex::default(),
            rejections: Rejections::default(),
            drop_logged_at: Mutex::default(),
            tasks: Mutex::default(),
            metrics,
            id_text,
        }
    }

    /// Returns the URL to try next.
    pub(crate) fn url(&self) -> String {
        let urls = self.urls.lock().unpoisoned();
        let index = self.url_index.load(Ordering::Relaxed) % urls.len().max(1);
        urls.get(index).cloned().unwrap_or_default()
    }

    /// Makes the next URL the first to try, unless another request has already done so.
    pub(crate) fn url_failed(&self, url: &str) {
        if self.url() == url {
            self.url_index.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn set_urls(&self, urls: Vec<String>) {
        *self.urls.lock().unpoisoned() = urls;
    }

    pub(crate) fn urls(&self) -> Vec<String> {
        self.urls.lock().unpoisoned().clone()
    }

    /// Records what the member says about itself when it requests a stream.
    pub(crate) fn note_stream_request(&self, request: &HeaderMap) {
        self.set_advertised_urls(headers::peer_urls(request));
        self.runs_etcd.store(!request.contains_key(headers::PROCESS), Ordering::Relaxed);
    }

    pub(crate) fn set_advertised_urls(&self, urls: Vec<String>) {
        *self.advertised_urls.lock().unpoisoned() = urls;
    }

    pub(crate) fn advertised_urls(&self) -> Vec<String> {
        self.advertised_urls.lock().unpoisoned().clone()
    }

    /// Returns whether the other member has a connection to this one, for a stream.
    pub(crate) fn reaches_this_member(&self) -> bool {
        self.message_writer.is_attached()
    }

    pub(crate) fn rejects_this_member(&self) -> bool {
        self.rejections.has_recent()
    }

    /// Returns whether this member has a connection to the other one, for a stream.
    pub(crate) fn is_reached(&self) -> bool {
        self.active_streams().count > 0
    }

    /// Returns the writer of a stream that the member has just requested.
    pub(crate) fn requested_writer(&self, stream_type: StreamType) -> &Arc<StreamWriter> {
        self.pace.note_contact();
        match stream_type {
            StreamType::MsgApp => &self.msgapp_writer,
            StreamType::Message => &self.message_writer,
        }
    }

    /// Queues a message for a stream, or for the pipeline if there is none. Returns false if it was
    /// dropped.
    pub(crate) fn send(&self, message: Box<Message>) -> bool {
        let (is_append, message_type) = (is_append(&message), message.r#type());
        let has_fence = pintle_node::has_fence(&message);
        let mut result = PushResult::NoStream(message);
        for (writer, accepts_message) in
            [(&self.msgapp_writer, is_append), (&self.message_writer, true)]
        {
            result = match result {
                PushResult::NoStream(message) if accepts_message => writer.push(message),
                result => result,
            };
        }
        let has_lost_stream = has_fence && matches!(result, PushResult::NoStream(_));
        let is_queued = match result {
            PushResult::Queued => true,
            PushResult::QueueFull => false,
            PushResult::NoStream(message) => {
                let is_heartbeat = message_type == MessageType::MsgHeartbeat;
                let is_skipped = is_heartbeat && !self.pace.posts_heartbeat();
                is_skipped || self.pipeline.push(*message)
            }
        };
        if !is_queued {
            if !has_lost_stream {
                self.log_dropped(message_type);
            }
            self.metrics.sent_failures.with_label_values(&[self.id_text.as_str()]).inc();
            if let Some(counter) = self.append_counter.as_ref().filter(|_| is_append) {
                counter.failed();
            }
        }
        is_queued
    }

    fn log_dropped(&self, message_type: MessageType) {
        let mut logged_at = self.drop_logged_at.lock().unpoisoned();
        if logged_at.is_some_and(|time| time.elapsed() < DROP_LOG_INTERVAL) {
            return;
        }
        *logged_at = Some(Instant::now());
        tracing::warn!(
            "message-type" = message_type.as_str_name(),
            "local-member-id" = self.local_id_text,
            from = self.local_id_text,
            "remote-peer-id" = self.id_text,
            "remote-peer-active" = self.is_reached(),
            "dropped internal Raft message since sending buffer is full"
        );
    }

    pub(crate) fn wake(&self) {
        // The raft loop must not wait for the writes to many learners.
        let may_write = !self.pace.is_learner();
        self.msgapp_writer.wake(may_write);
        self.message_writer.wake(may_write);
    }

    fn active_streams(&self) -> MutexGuard<'_, ActiveStreams> {
        self.active_streams.lock().unpoisoned()
    }

    /// Logs a warning if the other member has rejected a request and the rejection is new. Returns
    /// false if the request failed for another reason.
    pub(crate) fn warn_if_rejected(&self, error: &RequestError, local_cluster: u64) -> bool {
        let Some(rejection) = Rejection::from_error(error) else { return false };
        if self.rejections.record(self.id, rejection) {
            let RequestError::Status { cluster, .. } = error else { return true };
            tracing::warn!(
                "remote-peer-id" = self.id_text,
                "remote-peer-urls" = %json_list(self.urls()),
                "remote-peer-cluster-id" = cluster.map(|id| format!("{id:x}")),
                "local-member-id" = self.local_id_text,
                "local-member-cluster-id" = format!("{local_cluster:x}"),
                error = rejection.text(),
                remedy = rejection.remedy(),
                "{}",
                rejection.message_of_sender()
            );
        }
        true
    }

    /// Records that a stream from the member is connected, and the time that this has taken.
    pub(crate) fn stream_connected(&self, address: Option<SocketAddr>, took: Duration) {
        self.pace.note_contact();
        self.rejections.clear(self.id);
        let mut active = self.active_streams();
        active.count += 1;
        active.address = address;
        active.round_trips.add(took);
        active.heard_at = Some(Instant::now());
        if active.since.is_none() {
            active.since = Some(Instant::now());
            drop(active);
            self.metrics
                .active_peers
                .with_label_values(&[self.local_id_text.as_str(), self.id_text.as_str()])
                .set(1);
            tracing::info!("peer-id" = self.id_text, "peer became active");
        }
    }

    /// Records that a stream from the member has ended. Returns whether it was the last one.
    pub(crate) fn stream_disconnected(&self, reason: &str) -> bool {
        let mut active = self.active_streams();
        active.count = active.count.saturating_sub(1);
        if active.count > 0 || active.since.take().is_none() {
            return false;
        }
        drop(active);
        let labels = [self.local_id_text.as_str(), self.id_text.as_str()];
        self.metrics.active_peers.with_label_values(&labels).set(0);
        self.metrics.disconnected_peers.with_label_values(&labels).inc();
        tracing::warn!(
            "peer-id" = self.id_text,
            error = reason,
            "peer became inactive (message send to peer failed)"
        );
        true
    }

    /// Logs that a stream to the member has ended.
    pub(crate) fn log_writer_disconnected(&self, stream_type: StreamType, message: &'static str) {
        tracing::warn!(
            "stream-writer-type" = stream_type.log_name(),
            "local-member-id" = self.local_id_text,
            "remote-peer-id" = self.id_text,
            "{message}"
        );
    }

    /// Returns how long streams from the member have been active, or `None` if there are none.
    pub(crate) fn active_for(&self) -> Option<Duration> {
        self.active_streams().since.map(|since| since.elapsed())
    }

    /// Returns the address of the streams from the member, and the time of a round trip to it.
    pub(crate) fn route(&self) -> Option<(SocketAddr, Duration)> {
        let active = self.active_streams();
        active.address.filter(|_| active.count > 0).zip(active.round_trips.shortest())
    }

    pub(crate) fn note_round_trip(&self, time: Duration) {
        self.active_streams().round_trips.add(time);
    }

    /// Records that a stream from the member has delivered data.
    pub(crate) fn note_data(&self) {
        self.active_streams().heard_at = Some(Instant::now());
    }

    /// Returns whether the streams from the member have missed a heartbeat.
    pub(crate) fn has_missed_heartbeat(&self) -> bool {
        self.active_streams().heard_at.is_some_and(|at| at.elapsed() >= MAX_SILENCE)
    }

    /// Adds a task that is aborted when this peer is stopped.
    pub(crate) fn add_task(&self, task: AbortHandle) {
        let mut tasks = self.tasks.lock().unpoisoned();
        tasks.retain(|task| !task.is_finished());
        tasks.push(task);
    }

    /// Aborts all tasks and closes the streams.
    pub(crate) fn stop(&self) {
        for task in self.tasks.lock().unpoisoned().drain(..) {
            task.abort();
        }
        self.msgapp_writer.close();
        self.message_writer.close();
        let labels = [self.local_id_text.as_str(), self.id_text.as_str()];
        self.metrics.active_peers.with_label_values(&labels).set(0);
    }

    pub(crate) fn forget_metrics(&self) {
        self.metrics.forget(&self.local_id_text, &self.id_text);
    }
}
