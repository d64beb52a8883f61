//! The pipeline: posts messages one by one to a member that has not requested a stream yet.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, header};
use pintle_proto::Message as _;
use pintle_proto::raftpb::{Message, MessageType};
use tokio::sync::{Mutex, mpsc};

use crate::append_counter::is_append;
use crate::headers;
use crate::http_client::{self, ConnectionPool, Repetition, RequestError};
use crate::remote_peer::RemotePeer;
use crate::transport::Shared;

/// Upper limit of queued messages; more are dropped.
const MAX_QUEUED_MESSAGES: usize = 64;
/// Number of connections that post messages concurrently.
const CONNECTIONS: usize = 4;

/// The queue of messages to post.
pub(crate) struct Pipeline {
    sender: mpsc::Sender<Message>,
}

/// The receiving end of a pipeline, shared by its connections.
pub(crate) type MessageReceiver = Arc<Mutex<mpsc::Receiver<Message>>>;

impl Pipeline {
    pub(crate) fn new() -> (Self, MessageReceiver) {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED_MESSAGES);
        (Self { sender }, Arc::new(Mutex::new(receiver)))
    }

    /// Queues a message. Returns false if it is dropped: the queue is full, or it is a proposal
    /// with a fence, which the program that answers a post might ignore.
    pub(crate) fn push(&self, message: Message) -> bool {
        !pintle_node::has_fence(&message) && self.sender.try_send(message).is_ok()
    }
}

/// Starts the tasks that post the queued messages.
pub(crate) fn start(shared: &Arc<Shared>, peer: &Arc<RemotePeer>, messages: &MessageReceiver) {
    for _ in 0..CONNECTIONS {
        let (task_shared, task_peer) = (Arc::clone(shared), Arc::clone(peer));
        let messages = Arc::clone(messages);
        let task = shared.runtime.spawn(async move {
            let pool = ConnectionPool::new(&task_shared.identity.dialer);
            loop {
                let message = messages.lock().await.recv().await;
                let Some(message) = message else { return };
                post_message(&task_shared, &task_peer, &pool, &message).await;
            }
        });
        peer.add_task(task.abort_handle());
    }
}

async fn post_message(
    shared: &Arc<Shared>,
    peer: &RemotePeer,
    pool: &ConnectionPool,
    message: &Message,
) {
    let bytes = Bytes::from(message.encode_to_vec());
    let url = peer.url();
    let request = || peer_request(shared, "/raft", "application/protobuf", bytes.clone());
    // Raft recognizes a second copy of every other message, but would append a proposal twice.
    let repetition = match message.r#type() {
        MessageType::MsgProp => Repetition::Forbidden,
        _ => Repetition::Allowed,
    };
    let result = pool.send_as(repetition, &url, request, shared.identity.dial_timeout);
    let result = tokio::time::timeout(shared.identity.dial_timeout * 5, result).await;
    let append_counter = peer.append_counter.as_ref().filter(|_| is_append(message));
    match result.unwrap_or(Err(RequestError::Timeout)) {
        Ok(_) => {
            peer.pace.note_contact();
            let sent = shared.metrics.sent_bytes.with_label_values(&[peer.id_text.as_str()]);
            sent.inc_by(bytes.len() as u64);
            if let Some(counter) = append_counter {
                counter.sent(message, bytes.len());
            }
        }
        Err(error) => {
            peer.url_failed(&url);
            peer.warn_if_rejected(&error, shared.identity.cluster_id);
            let id = &peer.id_text;
            tracing::debug!("remote-peer-id" = id, %error, "message was not posted");
            shared.metrics.sent_failures.with_label_values(&[peer.id_text.as_str()]).inc();
            if let Some(counter) = append_counter {
                counter.failed();
            }
            shared.report_unreachable(peer.id);
            // For a forwarded proposal, etcd responds about the member that has made it.
            if message.from() == shared.identity.member_id {
                shared.stop_if_told(&error);
            }
        }
    }
}

/// Returns a POST request with the headers that identify this member.
pub(crate) fn peer_request(
    shared: &Shared,
    path: &'static str,
    content_type: &'static str,
    body: Bytes,
) -> Request<http_client::Body> {
    let mut request = Request::new(http_client::full_body(body));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = http::Uri::from_static(path);
    request.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    shared.insert_headers(request.headers_mut());
    headers::insert_id(request.headers_mut(), headers::SERVER_FROM, shared.identity.member_id);
    request
}
