//! The transport between members, with its own thread.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, header};
use pintle_env::Unpoisoned as _;
use pintle_node::{
    AppendStats, DbSnapshot, HashKv, LeaseTimeToLive, Node, OutgoingStream, Peer, PeerError,
    PeerHash, PeerHealth, PeerReport, PeerResponse, PeerTransport, PeerVersion, SnapshotMessage,
};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{LeaseTimeToLiveRequest, Member};
use pintle_proto::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use pintle_proto::raftpb;
use serde::Deserialize;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::append_counter::{AppendCounter, TotalCounter};
use crate::cluster_info::{ASK_FOR_V2, MemberJson, VersionJson, get};
use crate::codec::StreamType;
use crate::http_client::{self, Dialer, RequestError};
use crate::lease_renewals::RenewalQueue;
use crate::metrics::Metrics;
use crate::pipeline::{self, Pipeline, peer_request};
use crate::rejection::{self, Rejections};
use crate::remote_peer::RemotePeer;
use crate::{headers, probe, snapshot_sender, stream_reader, url_mismatch};

/// Upper limit of remotes. Further unknown senders receive no messages.
const MAX_REMOTES: usize = 16;

/// Delay before the connections to a removed member are closed: it must learn that its removal is
/// committed, which its own clients may be waiting for.
const DISCONNECT_DELAY: Duration = Duration::from_secs(1);

/// Longest time for which a stop waits for blocking threads. They may have files of the member
/// open, but may also wait for a stalled disk.
const BLOCKING_WORK_TIMEOUT: Duration = Duration::from_secs(1);
/// The most threads that read and write snapshots, or compute hashes for other members.
const BLOCKING_THREADS: usize = 16;

/// This member's identity towards other members, and the timeouts of its connections.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The member's id.
    pub member_id: u64,
    /// The cluster's id.
    pub cluster_id: u64,
    /// The member's advertised peer URLs.
    pub urls: Vec<String>,
    /// Timeout of connecting to another member.
    pub dial_timeout: Duration,
    /// Timeout of requests to another member.
    pub request_timeout: Duration,
    /// TLS settings, local address and proxies of outgoing connections.
    pub dialer: Dialer,
    /// Connections on which nothing arrives for this long are closed.
    pub read_timeout: Duration,
    /// Connections on which nothing can be written for this long are closed.
    pub write_timeout: Duration,
}

/// Sends messages and requests to the other members, and reads their streams.
pub struct Transport {
    pub(crate) shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

pub(crate) struct Shared {
    pub(crate) identity: Identity,
    pub(crate) runtime: Handle,
    pub(crate) metrics: Arc<Metrics>,
    /// `None` after the transport has stopped: node and transport refer to each other.
    node: RwLock<Option<Node>>,
    peers: RwLock<HashMap<u64, Arc<RemotePeer>>>,
    /// Senders that are not known as members. A member whose log is behind responds this way to
    /// members that were added since.
    remotes: Mutex<HashMap<u64, Arc<RemotePeer>>>,
    /// Requests that this member has rejected.
    pub(crate) rejections: Rejections,
    /// Counts appends if the member serves the v2 API, which shows their number.
    append_counter: Option<Arc<TotalCounter>>,
    /// Held while a chunk of a snapshot is read for a learner. So all learners together load the
    /// disk like one, and one with a slow link holds up no other.
    pub(crate) learner_snapshot_turn: tokio::sync::Mutex<()>,
    pub(crate) stop: watch::Sender<bool>,
}

impl Transport {
    /// Starts the thread. Pass the returned transport to the node and to [`Server`](crate::Server).
    pub fn start(node: Node, identity: Identity) -> io::Result<Arc<Self>> {
        let metrics = Metrics::register(node.metrics_registry()).map_err(io::Error::other)?;
        let pool = pintle_env::BlockingPool::new(BLOCKING_THREADS)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let stop = watch::Sender::new(false);
        let mut stopped = stop.subscribe();
        let shared = Arc::new(Shared {
            identity,
            runtime: runtime.handle().clone(),
            metrics: Arc::new(metrics),
            append_counter: node.v2().is_enabled().then(Arc::default),
            node: RwLock::new(Some(node)),
            peers: RwLock::default(),
            remotes: Mutex::default(),
            rejections: Rejections::default(),
            learner_snapshot_turn: tokio::sync::Mutex::default(),
            stop,
        });
        runtime.spawn(url_mismatch::watch(Arc::clone(&shared)));
        runtime.spawn(async {
            loop {
                tokio::time::sleep(pintle_env::COLLECT_INTERVAL).await;
                pintle_env::collect_freed_memory();
            }
        });
        let thread = pintle_env::spawn_thread("peer", move || {
            pool.use_on_this_thread();
            let _ = runtime.block_on(stopped.wait_for(|stop| *stop));
            // Remaining tasks end with the runtime.
            drop(runtime);
            pool.stop_within(BLOCKING_WORK_TIMEOUT);
        })?;
        Ok(Arc::new(Self { shared, thread: Mutex::new(Some(thread)) }))
    }

    /// Closes all connections and joins the thread. Further calls do nothing.
    pub fn stop(&self) {
        for (_, peer) in self.shared.peers_mut().drain() {
            peer.stop();
        }
        for (_, peer) in self.shared.remotes().drain() {
            peer.stop();
        }
        self.shared.stop.send_replace(true);
        if let Some(thread) = self.thread.lock().unpoisoned().take() {
            // A panic was reported when it happened.
            let _ = thread.join();
        }
        self.shared.node.write().unpoisoned().take();
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Shared {
    /// Returns the node, or `None` after the transport has stopped.
    pub(crate) fn node(&self) -> Option<Node> {
        self.node.read().unpoisoned().clone()
    }

    fn peers_mut(&self) -> std::sync::RwLockWriteGuard<'_, HashMap<u64, Arc<RemotePeer>>> {
        self.peers.write().unpoisoned()
    }

    pub(crate) fn peer(&self, id: u64) -> Option<Arc<RemotePeer>> {
        self.peers.read().unpoisoned().get(&id).cloned()
    }

    pub(crate) fn all_peers(&self) -> Vec<Arc<RemotePeer>> {
        self.peers.read().unpoisoned().values().cloned().collect()
    }

    fn remotes(&self) -> MutexGuard<'_, HashMap<u64, Arc<RemotePeer>>> {
        self.remotes.lock().unpoisoned()
    }

    pub(crate) fn insert_headers(&self, headers: &mut HeaderMap) {
        let Identity { member_id, cluster_id, urls, .. } = &self.identity;
        headers::insert_identity(headers, *member_id, *cluster_id, urls);
        if let Some(node) = self.node() {
            headers::insert_id(headers, headers::PROCESS, node.process_id());
        }
    }

    pub(crate) fn report_unreachable(&self, id: u64) {
        if let Some(node) = self.node() {
            node.peer_events().report_unreachable(id);
        }
    }

    fn new_peer(self: &Arc<Self>, id: u64, urls: Vec<String>) -> Arc<RemotePeer> {
        let (pipeline, messages) = Pipeline::new();
        let peer = Arc::new(RemotePeer::new(
            self.identity.member_id,
            id,
            urls,
            pipeline,
            self.append_counter.clone().map(|total| Arc::new(AppendCounter::new(total))),
            &self.identity.dialer,
            Arc::clone(&self.metrics),
        ));
        pipeline::start(self, &peer, &messages);
        peer
    }

    /// Adds a sender that is not a known member. Messages to it are posted.
    pub(crate) fn add_remote(self: &Arc<Self>, id: u64, urls: Vec<String>) {
        if urls.is_empty() || self.peer(id).is_some() {
            return;
        }
        let mut remotes = self.remotes();
        if let Some(remote) = remotes.get(&id) {
            remote.set_urls(urls);
        } else if remotes.len() < MAX_REMOTES {
            let remote = self.new_peer(id, urls);
            remotes.insert(id, remote);
        }
    }

    /// Stops this member if a response says that it is a copy, or was removed. One member's word is
    /// enough: after `--force-new-cluster` only one knows, and the others could form a quorum.
    pub(crate) fn stop_if_told(&self, error: &RequestError) {
        let Some(node) = self.node() else { return };
        if rejection::is_removal(error) {
            node.peer_events().report_removed();
        } else if rejection::Rejection::from_error(error) == Some(rejection::Rejection::Copy) {
            node.peer_events().report_copy();
        }
    }

    /// Sends a request to a member, and tries its URLs in turn.
    pub(crate) async fn request(
        self: &Arc<Self>,
        member: u64,
        request: impl Fn() -> Request<http_client::Body>,
    ) -> Result<Bytes, RequestError> {
        let peer = self.peer(member).ok_or_else(|| unknown_member(member))?;
        let response = async {
            let mut last_error = unknown_member(member);
            for _ in 0..peer.urls().len() {
                let url = peer.url();
                match peer.pool.send(&url, &request, self.identity.dial_timeout).await {
                    Ok(response) => return Ok(response.into_body()),
                    Err(error @ RequestError::Status { .. }) => return Err(error),
                    Err(error) => last_error = error,
                }
                peer.url_failed(&url);
            }
            Err(last_error)
        };
        let timeout = self.identity.request_timeout;
        tokio::time::timeout(timeout, response).await.unwrap_or(Err(RequestError::Timeout))
    }

    /// Runs a request on the transport's thread.
    fn spawn_request<T: Send + 'static>(
        self: &Arc<Self>,
        request: impl Future<Output = Result<T, PeerError>> + Send + 'static,
    ) -> PeerResponse<T> {
        let task = self.runtime.spawn(request);
        Box::pin(async move {
            task.await.unwrap_or_else(|_| Err(PeerError::Unreachable("server stopped".to_owned())))
        })
    }
}

pub(crate) fn peer_error(error: RequestError) -> PeerError {
    match error {
        RequestError::Timeout | RequestError::Status { status: 408, .. } => PeerError::Timeout,
        RequestError::Status { status: 404, .. } => PeerError::NotFound,
        RequestError::Status { text, .. } => PeerError::Refused(text),
        other => PeerError::Unreachable(other.to_string()),
    }
}

fn unknown_member(id: u64) -> RequestError {
    RequestError::Connection(format!("member {id:x} is not known"))
}

pub(crate) fn malformed_response(error: &dyn std::fmt::Display) -> PeerError {
    PeerError::Unreachable(format!("malformed answer: {error}"))
}

/// The response header of `/members/hashkv`.
#[derive(Debug, Default, Deserialize)]
struct HeaderJson {
    #[serde(default)]
    revision: i64,
}

/// The response of `/members/hashkv`.
#[derive(Debug, Deserialize)]
struct HashKvJson {
    #[serde(default)]
    header: HeaderJson,
    #[serde(default)]
    hash: u32,
    #[serde(default)]
    compact_revision: i64,
    #[serde(default)]
    hash_revision: i64,
}

impl PeerTransport for Transport {
    fn stop(&self) {
        Transport::stop(self);
    }

    fn set_peers(&self, others: Vec<Peer>) {
        let shared = &self.shared;
        let mut peers = shared.peers_mut();
        peers.retain(|id, peer| {
            let is_member = others.iter().any(|other| other.id == *id);
            if !is_member {
                tracing::info!("remote-peer-id" = peer.id_text, "stopped remote peer");
                let peer = Arc::clone(peer);
                shared.runtime.spawn(async move {
                    tokio::time::sleep(DISCONNECT_DELAY).await;
                    peer.stop();
                    peer.forget_metrics();
                });
            }
            is_member
        });
        for Peer { id, urls, is_learner } in others {
            if let Some(peer) = peers.get(&id) {
                peer.set_urls(urls);
                peer.pace.set_learner(is_learner);
                continue;
            }
            if let Some(remote) = shared.remotes().remove(&id) {
                remote.stop();
            }
            let peer = shared.new_peer(id, urls);
            peer.pace.set_learner(is_learner);
            for stream_type in [StreamType::MsgApp, StreamType::Message] {
                let reader =
                    stream_reader::read_streams(Arc::clone(shared), Arc::clone(&peer), stream_type);
                peer.add_task(shared.runtime.spawn(reader).abort_handle());
            }
            let prober = probe::probe(Arc::clone(shared), Arc::clone(&peer));
            peer.add_task(shared.runtime.spawn(prober).abort_handle());
            tracing::info!("remote-peer-id" = peer.id_text, "started remote peer");
            peers.insert(id, peer);
        }
    }

    fn send(&self, messages: &mut Vec<raftpb::Message>) {
        let peers = self.shared.peers.read().unpoisoned();
        let mut peers_to_wake: Vec<&Arc<RemotePeer>> = Vec::new();
        for message in messages.drain(..) {
            let to = message.to();
            let Some(peer) = peers.get(&to) else {
                // A member that was added to the cluster may not be known here yet.
                if let Some(remote) = self.shared.remotes().get(&to) {
                    remote.pipeline.push(message);
                }
                continue;
            };
            if !peer.send(Box::new(message)) {
                self.shared.report_unreachable(to);
            }
            if !peers_to_wake.iter().any(|peer| peer.id == to) {
                peers_to_wake.push(peer);
            }
        }
        // The streams are written in this order, and commits wait only for voters.
        peers_to_wake.sort_by_key(|peer| peer.pace.is_learner());
        peers_to_wake.into_iter().for_each(|peer| peer.wake());
    }

    fn send_snapshot(&self, message: SnapshotMessage, db_snapshot: DbSnapshot) {
        snapshot_sender::send(&self.shared, message, db_snapshot);
    }

    fn active_for(&self, id: u64) -> Option<Duration> {
        self.shared.peer(id)?.active_for()
    }

    fn has_missed_heartbeat(&self, id: u64) -> bool {
        self.shared.peer(id).is_some_and(|peer| peer.has_missed_heartbeat())
    }

    fn stream_to(&self, id: u64) -> OutgoingStream {
        let missing = OutgoingStream::MissingFor(Duration::MAX);
        self.shared.peer(id).map_or(missing, |peer| peer.message_writer.stream())
    }

    fn is_rejected_by(&self, id: u64) -> bool {
        self.shared.peer(id).is_some_and(|peer| peer.rejects_this_member())
    }

    fn runs_etcd(&self, id: u64) -> bool {
        self.shared.peer(id).is_some_and(|peer| peer.runs_etcd.load(Ordering::Relaxed))
    }

    fn renew_lease(&self, member: u64, lease: i64) -> PeerResponse<i64> {
        let Some(peer) = self.shared.peer(member) else {
            return Box::pin(std::future::ready(Err(peer_error(unknown_member(member)))));
        };
        peer.renewals.get_or_init(|| RenewalQueue::start(&self.shared, member)).renew(lease)
    }

    fn lease_time_to_live(
        &self,
        member: u64,
        lease: i64,
        keys: bool,
    ) -> PeerResponse<LeaseTimeToLive> {
        let shared = Arc::clone(&self.shared);
        self.shared.spawn_request(async move {
            let request = LeaseTimeToLiveRequest { id: lease, keys };
            let request = LeaseInternalRequest { lease_time_to_live_request: Some(request) };
            let bytes = Bytes::from(request.encode_to_vec());
            let request = || peer_request(&shared, "/leases/internal", PROTOBUF, bytes.clone());
            let response = shared.request(member, request).await.map_err(peer_error)?;
            let response = LeaseInternalResponse::decode(response)
                .map_err(|error| malformed_response(&error))?;
            let response = response.lease_time_to_live_response;
            let response = response.ok_or_else(|| malformed_response(&"no lease in it"))?;
            Ok(LeaseTimeToLive {
                remaining_seconds: response.ttl,
                granted_seconds: response.granted_ttl,
                keys: response.keys,
            })
        })
    }

    fn promote(
        &self,
        member: u64,
        learner: u64,
        token: Option<Bytes>,
    ) -> PeerResponse<Vec<Member>> {
        let shared = Arc::clone(&self.shared);
        self.shared.spawn_request(async move {
            let path = format!("/members/promote/{learner}");
            let request = || {
                let mut request = get(&path);
                *request.method_mut() = Method::POST;
                // Bytes that are not valid in a header cannot be a token.
                if let Some(Ok(mut token)) = token.as_deref().map(HeaderValue::from_bytes) {
                    token.set_sensitive(true);
                    request.headers_mut().insert(header::AUTHORIZATION, token);
                }
                request
            };
            let response = shared.request(member, request).await.map_err(peer_error)?;
            decode_members(&response)
        })
    }

    fn hash_kv(&self, member: u64, revision: i64) -> PeerResponse<PeerHash> {
        let shared = Arc::clone(&self.shared);
        self.shared.spawn_request(async move {
            let body = match revision {
                0 => "{}".to_owned(),
                revision => format!("{{\"revision\":{revision}}}"),
            };
            let request = || {
                let mut request = get("/members/hashkv");
                *request.body_mut() = http_client::full_body(Bytes::from(body.clone()));
                let headers = request.headers_mut();
                headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
                headers::insert_id(headers, headers::CLUSTER_ID, shared.identity.cluster_id);
                request
            };
            let response = shared.request(member, request).await.map_err(peer_error)?;
            let response: HashKvJson =
                serde_json::from_slice(&response).map_err(|error| malformed_response(&error))?;
            let hash = HashKv {
                hash: response.hash,
                compact_revision: response.compact_revision,
                revision: response.hash_revision,
            };
            Ok(PeerHash { hash, current_revision: response.header.revision })
        })
    }

    fn probe_read(&self, member: u64) -> PeerResponse<PeerHealth> {
        let urls = self.shared.peer(member).map(|peer| peer.urls()).unwrap_or_default();
        Box::pin(probe::probe_read(Arc::clone(&self.shared), urls))
    }

    fn probe_machine(&self, member: u64, wait: Duration) -> PeerResponse<()> {
        Box::pin(probe::probe_machine(Arc::clone(&self.shared), member, wait))
    }

    fn report(&self, member: u64) -> PeerResponse<PeerReport> {
        let shared = Arc::clone(&self.shared);
        self.shared.spawn_request(async move {
            let response = shared.request(member, || get(crate::member_status::PATH)).await;
            match response.map_err(peer_error) {
                Ok(body) => crate::member_status::decode_report(&body, shared.identity.cluster_id)
                    .ok_or_else(|| malformed_response(&"no status of a member of this cluster")),
                // It runs etcd.
                Err(PeerError::NotFound) => Ok(PeerReport::default()),
                Err(error) => Err(error),
            }
        })
    }

    fn members(&self, member: u64) -> PeerResponse<Vec<Member>> {
        let shared = Arc::clone(&self.shared);
        self.shared.spawn_request(async move {
            let response = shared.request(member, || get("/members")).await.map_err(peer_error)?;
            decode_members(&response)
        })
    }

    fn status(&self, member: u64) -> PeerResponse<pintle_node::rejoin::PeerStatus> {
        let shared = Arc::clone(&self.shared);
        self.shared.spawn_request(async move {
            let response = shared.request(member, || get(crate::member_status::PATH)).await;
            let status = crate::member_status::decode(&response.map_err(peer_error)?);
            status.ok_or_else(|| malformed_response(&"no status of a member"))
        })
    }

    fn append_stats(&self) -> AppendStats {
        let Some(total) = &self.shared.append_counter else { return AppendStats::default() };
        let (sent, received) = total.rates();
        let peers = self.shared.all_peers().into_iter();
        let followers = peers.filter_map(|peer| {
            let counter = peer.append_counter.as_ref()?;
            Some((peer.id, counter.stats()))
        });
        AppendStats { sent, received, followers: followers.collect() }
    }

    fn version(&self, member: u64) -> PeerResponse<PeerVersion> {
        let shared = Arc::clone(&self.shared);
        self.shared.spawn_request(async move {
            // etcd ignores the question.
            let path = format!("/version?{ASK_FOR_V2}");
            let response = shared.request(member, || get(&path)).await.map_err(peer_error)?;
            let response: VersionJson =
                serde_json::from_slice(&response).map_err(|error| malformed_response(&error))?;
            Ok(PeerVersion {
                server: response.etcdserver,
                cluster: response.etcdcluster,
                v2_enabled: response.v2.map(|v2| v2 == "enabled"),
            })
        })
    }
}

fn decode_members(json: &[u8]) -> Result<Vec<Member>, PeerError> {
    let members: Vec<MemberJson> =
        serde_json::from_slice(json).map_err(|error| malformed_response(&error))?;
    Ok(members.into_iter().map(Member::from).collect())
}

pub(crate) const PROTOBUF: &str = "application/protobuf";
