//! Receives a snapshot from another member.

use std::mem::DropGuard;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use pintle_goformat::GoDuration;
use pintle_node::{IncomingSnapshot, Node};
use pintle_proto::Message as _;
use pintle_proto::raftpb::{Message, MessageType};
use prometheus::IntGauge;
use tokio::time::Instant;

use crate::handlers::{
    ErrorResponse, HttpResponse, add_unknown_sender, check_headers, check_message, error_response,
    new_response,
};
use crate::headers;
use crate::metrics::Metrics;
use crate::transport::Shared;

/// Upper limit of the raft message before the db file, as in etcd. It has all keys of the v2 API.
const MAX_MESSAGE_BYTES: u64 = 1 << 30;

/// Handles `POST /raft/snapshot`. The body is a raft message followed by the db file.
pub(crate) async fn handle_snapshot(
    shared: &Arc<Shared>,
    node: &Node,
    request: Request<Incoming>,
) -> HttpResponse {
    let (parts, body) = request.into_parts();
    if let Err(response) = check_headers(shared, &parts.headers) {
        return *response;
    }
    add_unknown_sender(shared, node, &parts.headers);
    let sender = headers::get_id(&parts.headers, &headers::SERVER_FROM);
    let from = format!("{:x}", sender.unwrap_or_default());
    let labels = [from.as_str()];
    let begun = Instant::now();
    // This future is dropped if the sender goes away.
    let failures = &shared.metrics.snapshot_receive_failures;
    let failure = DropGuard::new((), |()| failures.with_label_values(&labels).inc());
    match receive_snapshot(shared, node, body, (sender, &from)).await {
        Ok(()) => {
            DropGuard::dismiss(failure);
            let took = begun.elapsed().as_secs_f64();
            shared.metrics.snapshot_receive_time.with_label_values(&labels).observe(took);
            shared.metrics.snapshot_received.with_label_values(&labels).inc();
            new_response(StatusCode::NO_CONTENT, "", Bytes::new())
        }
        Err(response) => response,
    }
}

async fn receive_snapshot(
    shared: &Arc<Shared>,
    node: &Node,
    mut body: Incoming,
    (sender, from): (Option<u64>, &str),
) -> Result<(), HttpResponse> {
    let started = Instant::now();
    let read_timeout = shared.identity.read_timeout;
    let mut buffer = BytesMut::new();
    let message = loop {
        let Some(data) = next_data(&mut body, read_timeout)
            .await
            .map_err(|()| log_and_respond(from, 0, READ_FAILED))?
        else {
            return Err(log_and_respond(from, 0, READ_FAILED));
        };
        buffer.extend_from_slice(&data);
        if let Some(message) = decode_snapshot_message(&mut buffer).map_err(|response| *response)? {
            break message;
        }
    };
    check_message(shared, node, sender, &message).map_err(|response| *response)?;
    let mut download = SnapshotDownload::begin(shared, node, message, from).await?;
    download.write(buffer.freeze()).await?;
    let index = download.index;
    while let Some(data) = next_data(&mut body, read_timeout)
        .await
        .map_err(|()| log_and_respond(from, index, READ_FAILED))?
    {
        download.write(data).await?;
    }
    download.finish(started).await
}

const READ_FAILED: (StatusCode, &str) = (StatusCode::BAD_REQUEST, "failed to read snapshot");

/// Returns the next bytes of a body, or `None` at its end. Fails if the connection breaks or no
/// data arrives within the timeout.
async fn next_data(body: &mut Incoming, read_timeout: Duration) -> Result<Option<Bytes>, ()> {
    loop {
        let frame = match tokio::time::timeout(read_timeout, body.frame()).await {
            Ok(Some(Ok(frame))) => frame,
            Ok(None) => return Ok(None),
            Ok(Some(Err(_))) | Err(_) => return Err(()),
        };
        if let Ok(data) = frame.into_data() {
            return Ok(Some(data));
        }
    }
}

/// Logs a failed snapshot and returns the error response.
fn log_and_respond(from: &str, index: u64, (status, reason): (StatusCode, &str)) -> HttpResponse {
    tracing::warn!(
        "remote-snapshot-sender-id" = from,
        "incoming-snapshot-index" = index,
        error = reason,
        "failed to save incoming database snapshot"
    );
    error_response(status, reason)
}

/// A snapshot that is being received.
struct SnapshotDownload<'a> {
    file: IncomingSnapshot,
    local_id_text: String,
    from: &'a str,
    index: u64,
    bytes: u64,
    metrics: &'a Metrics,
    _inflight: InflightCount,
}

/// Counts a snapshot in the metric of snapshots being received, until it is dropped.
struct InflightCount(IntGauge);

impl InflightCount {
    fn new(metrics: &Metrics, from: &str) -> Self {
        let gauge = metrics.snapshots_receiving.with_label_values(&[from]);
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for InflightCount {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl<'a> SnapshotDownload<'a> {
    async fn begin(
        shared: &'a Shared,
        node: &Node,
        message: Message,
        from: &'a str,
    ) -> Result<Self, HttpResponse> {
        let local_id_text = format!("{:x}", shared.identity.member_id);
        let metadata = message.snapshot.as_ref().and_then(|it| it.metadata.as_ref());
        let index = metadata.map(|it| it.index()).unwrap_or_default();
        let size = message.encoded_len() as u64;
        tracing::info!(
            "local-member-id" = local_id_text,
            "remote-snapshot-sender-id" = from,
            "incoming-snapshot-index" = index,
            "incoming-snapshot-message-size-bytes" = size,
            "incoming-snapshot-message-size" = pintle_goformat::human_bytes(size),
            "receiving database snapshot"
        );
        shared.metrics.received_bytes.with_label_values(&[from]).inc_by(size);
        let result = node.peer_events().begin_snapshot(message).await;
        let file = result.map_err(|error| internal_error(from, index, &error))?;
        Ok(Self {
            file,
            local_id_text,
            from,
            index,
            bytes: 0,
            metrics: &shared.metrics,
            _inflight: InflightCount::new(&shared.metrics, from),
        })
    }

    async fn write(&mut self, data: Bytes) -> Result<(), HttpResponse> {
        self.bytes += data.len() as u64;
        let result = self.file.write(data).await;
        result.map_err(|error| internal_error(self.from, self.index, &error))
    }

    /// Completes the db file and passes the snapshot to the node.
    async fn finish(self, started: Instant) -> Result<(), HttpResponse> {
        let (from, index) = (self.from, self.index);
        tracing::info!(
            "local-member-id" = self.local_id_text,
            "remote-snapshot-sender-id" = from,
            "incoming-snapshot-index" = index,
            "incoming-snapshot-size-bytes" = self.bytes,
            "incoming-snapshot-size" = pintle_goformat::human_bytes(self.bytes),
            "download-took" = %GoDuration::from_std(started.elapsed()),
            "received and saved database snapshot"
        );
        self.metrics.received_bytes.with_label_values(&[from]).inc_by(self.bytes);
        let Self { file, _inflight, .. } = self;
        let result = file.finish().await;
        result.map_err(|error| internal_error(from, index, &error))
    }
}

fn internal_error(from: &str, index: u64, error: &pintle_node::Error) -> HttpResponse {
    log_and_respond(from, index, (StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()))
}

/// Removes the raft message before the db file from the buffer. Returns `None` if it is incomplete.
pub(crate) fn decode_snapshot_message(
    buffer: &mut BytesMut,
) -> Result<Option<Message>, ErrorResponse> {
    let bad_request =
        |text: &str| ErrorResponse::from(error_response(StatusCode::BAD_REQUEST, text));
    let Some(len) = buffer.first_chunk::<8>() else { return Ok(None) };
    let len = u64::from_be_bytes(*len);
    if len > MAX_MESSAGE_BYTES {
        return Err(bad_request("failed to decode raft message (it is too large)"));
    }
    if buffer.len() < 8 + len as usize {
        return Ok(None);
    }
    buffer.advance(8);
    let message = Message::decode(buffer.split_to(len as usize).freeze())
        .map_err(|error| bad_request(&format!("failed to decode raft message ({error})")))?;
    if message.r#type != Some(MessageType::MsgSnap as i32) {
        return Err(bad_request("wrong raft message type"));
    }
    Ok(Some(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_may_have_a_gigabyte_of_v2_keys() {
        let is_refused = |len: u64| {
            let mut buffer = BytesMut::from(&len.to_be_bytes()[..]);
            decode_snapshot_message(&mut buffer).is_err()
        };
        assert!(!is_refused(1 << 30));
        assert!(is_refused((1 << 30) + 1));
    }
}
