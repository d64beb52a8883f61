//! Streams from another member, which this member requests.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use pintle_proto::raftpb::MessageType;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::cluster_info::get;
use crate::codec::{Decoder, StreamType};
use crate::headers::{self, Version};
use crate::http_client::{self, RequestError};
use crate::remote_peer::RemotePeer;
use crate::retry_pace::RETRY_PAUSE;
use crate::transport::Shared;

/// The body of a new stream, the address of its other end, and the time to connect to that.
struct DialedStream {
    body: Incoming,
    address: Option<SocketAddr>,
    took: Duration,
}

/// The body of a stream, and the state of its decoding.
struct IncomingStream {
    body: Incoming,
    decoder: Decoder,
}

/// Connects to a stream of another member and reads it, and connects again whenever it ends.
pub(crate) async fn read_streams(
    shared: Arc<Shared>,
    peer: Arc<RemotePeer>,
    stream_type: StreamType,
) {
    let mut logged_error = None;
    let mut silent_stream = JoinSet::new();
    loop {
        let url = peer.url();
        match dial_stream(&shared, &peer, stream_type, &url).await {
            Ok(DialedStream { body, address, took }) => {
                logged_error = None;
                tracing::info!(
                    "stream-reader-type" = stream_type.log_name(),
                    "local-member-id" = peer.local_id_text,
                    "remote-peer-id" = peer.id_text,
                    "established TCP streaming connection with remote peer"
                );
                let started = Instant::now();
                peer.stream_connected(address, took);
                if let Some(node) = shared.node() {
                    node.peer_events().report_connected(peer.id);
                }
                let decoder = Decoder::new(stream_type, peer.id, shared.identity.member_id);
                let mut stream = IncomingStream { body, decoder };
                let reason = read_messages(&shared, &peer, &mut stream).await;
                let is_silent = reason.is_none();
                let reason = reason.unwrap_or_else(|| {
                    if stream_type == StreamType::Message {
                        // This also closes the stream that was silent before.
                        silent_stream = JoinSet::new();
                        silent_stream.spawn(read_late_proposals(Arc::clone(&shared), stream));
                    }
                    format!("nothing was heard for {:?}", shared.identity.read_timeout)
                });
                peer.stream_disconnected(&reason);
                match shared.node() {
                    Some(node) if is_silent => node.peer_events().report_silent(peer.id),
                    Some(node) => node.peer_events().report_disconnected(peer.id),
                    None => {}
                }
                tracing::warn!(
                    "stream-reader-type" = stream_type.log_name(),
                    "local-member-id" = peer.local_id_text,
                    "remote-peer-id" = peer.id_text,
                    error = reason,
                    "lost TCP streaming connection with remote peer"
                );
                // Connect again at once: if only the connection has broken, no election is needed.
                // After a stream that ended immediately, pause first.
                if started.elapsed() > RETRY_PAUSE {
                    continue;
                }
            }
            Err(error) => {
                peer.url_failed(&url);
                shared.stop_if_told(&error);
                if !peer.warn_if_rejected(&error, shared.identity.cluster_id) {
                    log_dial_error(&peer, stream_type, error, &mut logged_error);
                }
            }
        }
        peer.pace.pause(peer.id).await;
    }
}

/// Logs an error unless it is the previous one, since there are ten attempts per second. The prober
/// warns of unreachable members.
fn log_dial_error(
    peer: &RemotePeer,
    stream_type: StreamType,
    error: RequestError,
    previous: &mut Option<RequestError>,
) {
    if previous.as_ref() != Some(&error) {
        tracing::info!(
            "stream-reader-type" = stream_type.log_name(),
            "remote-peer-id" = peer.id_text,
            %error,
            "failed to dial stream of remote peer"
        );
        *previous = Some(error);
    }
}

async fn dial_stream(
    shared: &Shared,
    peer: &RemotePeer,
    stream_type: StreamType,
    url: &str,
) -> Result<DialedStream, RequestError> {
    let dial_timeout = shared.identity.dial_timeout;
    let connecting = async {
        let write_timeout = shared.identity.write_timeout;
        let started = Instant::now();
        let (mut sender, address) =
            http_client::dial(&shared.identity.dialer, url, dial_timeout, write_timeout).await?;
        let took = started.elapsed();
        let path =
            format!("/raft/stream/{}/{:x}", stream_type.path_segment(), shared.identity.member_id);
        let mut request: Request<http_client::Body> = get(&path);
        shared.insert_headers(request.headers_mut());
        headers::insert_id(request.headers_mut(), headers::RAFT_TO, peer.id);
        http_client::address_request(&shared.identity.dialer, url, &mut request);
        let response = http_client::send_request(&mut sender, request).await?;
        if response.status() != StatusCode::OK {
            return match http_client::read_response(response).await {
                Ok(response) => Err(http_client::status_error(
                    response.status(),
                    response.headers(),
                    response.body(),
                )),
                Err(error) => Err(error),
            };
        }
        let version = headers::get_text(response.headers(), &headers::SERVER_VERSION);
        let is_compatible =
            version.and_then(Version::parse).is_some_and(|version| version.major >= 3);
        if !is_compatible {
            return Err(RequestError::Malformed("a stream of an unknown version".to_owned()));
        }
        Ok(DialedStream { body: response.into_body(), address, took })
    };
    // As long as etcd waits: the other member may have written messages into the stream already.
    timeout(dial_timeout + shared.identity.read_timeout, connecting)
        .await
        .unwrap_or(Err(RequestError::Timeout))
}

/// Passes the stream's messages to the node until the stream ends. Returns the reason for its end,
/// or `None` if the stream has become silent.
async fn read_messages(
    shared: &Shared,
    peer: &RemotePeer,
    stream: &mut IncomingStream,
) -> Option<String> {
    let received = shared.metrics.received_bytes.with_label_values(&[peer.id_text.as_str()]);
    let mut messages = Vec::new();
    // The size of the messages that are not complete yet.
    let mut uncounted_bytes = 0;
    let read_timeout = shared.identity.read_timeout;
    loop {
        // The timeout has two halves, of which a suspension of this process uses up only one.
        let mut read = timeout(read_timeout / 2, stream.body.frame()).await;
        if read.is_err() {
            read = timeout(read_timeout / 2, stream.body.frame()).await;
        }
        let frame = match read.ok()? {
            Some(Ok(frame)) => frame,
            Some(Err(error)) => return Some(http_client::error_text(&error)),
            None => return Some("EOF".to_owned()),
        };
        let Ok(data) = frame.into_data() else { continue };
        peer.note_data();
        received.inc_by(data.len() as u64);
        let decoded = stream.decoder.feed(&data, &mut messages);
        uncounted_bytes += data.len();
        if let Some(counter) = peer.append_counter.as_ref().filter(|_| !messages.is_empty()) {
            counter.received(&messages, std::mem::take(&mut uncounted_bytes));
        }
        let Some(node) = shared.node() else { return Some("server stopped".to_owned()) };
        // Messages to other members do not belong on this stream.
        messages.retain(|message| message.to() == shared.identity.member_id);
        let delivered = node.peer_events().deliver(messages.drain(..));
        if let Err(error) = decoded {
            shared.metrics.received_failures.with_label_values(&[peer.id_text.as_str()]).inc();
            return Some(error.to_string());
        }
        if let Err(error) = delivered {
            shared.metrics.received_failures.with_label_values(&[peer.id_text.as_str()]).inc();
            return Some(error.to_string());
        }
    }
}

/// Passes on the proposals that still arrive on a stream that was given up for its silence.
///
/// The other member writes into that stream until it sees the new one, and then closes it. Raft
/// sends every other message again, but a lost proposal is a failed write.
async fn read_late_proposals(shared: Arc<Shared>, mut stream: IncomingStream) {
    while let Some(Ok(frame)) = stream.body.frame().await {
        let (Ok(data), Some(node)) = (frame.into_data(), shared.node()) else { return };
        let mut messages = Vec::new();
        let decoded = stream.decoder.feed(&data, &mut messages);
        messages.retain(|message| {
            message.r#type() == MessageType::MsgProp && message.to() == shared.identity.member_id
        });
        if node.peer_events().deliver(messages).is_err() || decoded.is_err() {
            return;
        }
    }
}
