//! Streams from another member, which this member requests.

use std::sync::Arc;
use std::time::Duration;

use http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::time::{Instant, timeout};

use crate::cluster_info::get;
use crate::codec::{Decoder, StreamType};
use crate::headers::{self, Version};
use crate::http_client::{self, RequestError};
use crate::remote_peer::RemotePeer;
use crate::transport::Shared;

/// Pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Connects to a stream of another member and reads it, and connects again whenever it ends.
pub(crate) async fn read_streams(
    shared: Arc<Shared>,
    peer: Arc<RemotePeer>,
    stream_type: StreamType,
) {
    let mut logged_error = None;
    loop {
        let url = peer.url();
        match dial_stream(&shared, &peer, stream_type, &url).await {
            Ok(body) => {
                logged_error = None;
                tracing::info!(
                    "stream-reader-type" = stream_type.log_name(),
                    "local-member-id" = peer.local_id_text,
                    "remote-peer-id" = peer.id_text,
                    "established TCP streaming connection with remote peer"
                );
                let started = Instant::now();
                peer.stream_connected();
                if let Some(node) = shared.node() {
                    node.peer_events().report_connected(peer.id);
                }
                let reason = read_messages(&shared, &peer, stream_type, body).await;
                peer.stream_disconnected(&reason);
                if let Some(node) = shared.node() {
                    node.peer_events().report_disconnected(peer.id);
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
                shared.stop_if_removed(&error);
                // There are ten attempts per second, so an error is logged only if it differs from
                // the previous one. The prober warns of unreachable members.
                if !peer.warn_if_rejected(&error, shared.identity.cluster_id)
                    && logged_error.as_ref() != Some(&error)
                {
                    tracing::info!(
                        "stream-reader-type" = stream_type.log_name(),
                        "remote-peer-id" = peer.id_text,
                        %error,
                        "failed to dial stream of remote peer"
                    );
                    logged_error = Some(error);
                }
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn dial_stream(
    shared: &Shared,
    peer: &RemotePeer,
    stream_type: StreamType,
    url: &str,
) -> Result<Incoming, RequestError> {
    let dial_timeout = shared.identity.dial_timeout;
    let connecting = async {
        let write_timeout = shared.identity.write_timeout;
        let mut sender =
            http_client::dial(&shared.identity.dialer, url, dial_timeout, write_timeout).await?;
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
        Ok(response.into_body())
    };
    // As long as etcd waits: the other member may have written messages into the stream already.
    timeout(dial_timeout + shared.identity.read_timeout, connecting)
        .await
        .unwrap_or(Err(RequestError::Timeout))
}

/// Passes the stream's messages to the node until the stream ends. Returns the reason for its end.
async fn read_messages(
    shared: &Shared,
    peer: &RemotePeer,
    stream_type: StreamType,
    mut body: Incoming,
) -> String {
    let received = shared.metrics.received_bytes.with_label_values(&[peer.id_text.as_str()]);
    let mut decoder = Decoder::new(stream_type, peer.id, shared.identity.member_id);
    let mut messages = Vec::new();
    // The size of the messages that are not complete yet.
    let mut uncounted_bytes = 0;
    let read_timeout = shared.identity.read_timeout;
    loop {
        // The timeout has two halves, of which a suspension of this process uses up only one.
        let mut read = timeout(read_timeout / 2, body.frame()).await;
        if read.is_err() {
            read = timeout(read_timeout / 2, body.frame()).await;
        }
        let frame = match read {
            Ok(Some(Ok(frame))) => frame,
            Ok(Some(Err(error))) => return http_client::error_text(&error),
            Ok(None) => return "EOF".to_owned(),
            Err(_) => return format!("nothing was heard for {read_timeout:?}"),
        };
        let Ok(data) = frame.into_data() else { continue };
        received.inc_by(data.len() as u64);
        let decoded = decoder.feed(&data, &mut messages);
        uncounted_bytes += data.len();
        if let Some(counter) = peer.append_counter.as_ref().filter(|_| !messages.is_empty()) {
            counter.received(&messages, std::mem::take(&mut uncounted_bytes));
        }
        let Some(node) = shared.node() else { return "server stopped".to_owned() };
        // Messages to other members do not belong on this stream.
        messages.retain(|message| message.to() == shared.identity.member_id);
        let delivered = node.peer_events().deliver(messages.drain(..));
        if let Err(error) = decoded {
            shared.metrics.received_failures.with_label_values(&[peer.id_text.as_str()]).inc();
            return error.to_string();
        }
        if let Err(error) = delivered {
            shared.metrics.received_failures.with_label_values(&[peer.id_text.as_str()]).inc();
            return error.to_string();
        }
    }
}
