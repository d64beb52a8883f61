//! Sends a snapshot to a member whose log is too far behind.

use std::io;
use std::mem::DropGuard;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use http::{HeaderValue, Method, Request, Uri, header};
use http_body_util::BodyExt as _;
use hyper::body::Frame;
use pintle_node::{DbSnapshot, SnapshotMessage};
use pintle_proto::Message as _;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::Instant;

use crate::http_client::{self, RequestError};
use crate::remote_peer::RemotePeer;
use crate::transport::Shared;

/// Size of the chunks in which the db file is sent.
const CHUNK_BYTES: usize = 256 << 10;
/// Number of chunks that are read ahead of the network.
const BUFFERED_CHUNKS: usize = 4;
/// Write timeout. It is long because the receiver writes the data to disk while it reads.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of the response after the last chunk. The receiver syncs, checks and opens the file
/// before it responds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);

/// Sends a snapshot and reports the result to the node.
pub(crate) fn send(shared: &Arc<Shared>, message: SnapshotMessage, db_snapshot: DbSnapshot) {
    let to = message.to();
    let report = SnapshotReport { shared: Arc::clone(shared), to, succeeded: false };
    let Some(peer) = shared.peer(to) else { return };
    let (shared, receiver) = (Arc::clone(shared), Arc::clone(&peer));
    let sending = shared.runtime.clone().spawn(async move {
        // Moves the whole report into the task, so that it is dropped when the task ends.
        let mut report = report;
        report.succeeded = send_and_log(&shared, &receiver, message, db_snapshot).await;
    });
    peer.add_task(sending.abort_handle());
}

/// Reports the result of a snapshot when dropped, also if its task is aborted: raft sends no other
/// messages to a member until then.
struct SnapshotReport {
    shared: Arc<Shared>,
    to: u64,
    succeeded: bool,
}

impl Drop for SnapshotReport {
    fn drop(&mut self) {
        if let Some(node) = self.shared.node() {
            node.peer_events().report_snapshot(self.to, self.succeeded);
        }
    }
}

async fn send_and_log(
    shared: &Arc<Shared>,
    peer: &RemotePeer,
    message: SnapshotMessage,
    db_snapshot: DbSnapshot,
) -> bool {
    let (size, index) = (db_snapshot.len(), message.index());
    tracing::info!(
        "snapshot-index" = index,
        "remote-peer-id" = peer.id_text,
        bytes = size,
        size = pintle_goformat::human_bytes(size),
        "sending database snapshot"
    );
    let labels = [peer.id_text.as_str()];
    // The task is aborted if the member is removed.
    let sending = shared.metrics.snapshots_sending.with_label_values(&labels);
    sending.inc();
    let sending = DropGuard::new(sending, |gauge| gauge.dec());
    let begun = Instant::now();
    let url = peer.url();
    let turn = peer.pace.is_learner().then_some(&shared.learner_snapshot_turn);
    let result = post_snapshot(shared, &url, message, db_snapshot, turn).await;
    drop(sending);
    match result {
        Ok(()) => {
            let took = begun.elapsed().as_secs_f64();
            shared.metrics.snapshot_send_time.with_label_values(&labels).observe(took);
            shared.metrics.snapshot_sent.with_label_values(&labels).inc();
            shared.metrics.sent_bytes.with_label_values(&labels).inc_by(size);
            tracing::info!(
                "snapshot-index" = index,
                "remote-peer-id" = peer.id_text,
                bytes = size,
                size = pintle_goformat::human_bytes(size),
                "sent database snapshot"
            );
            true
        }
        Err(error) => {
            peer.url_failed(&url);
            shared.metrics.snapshot_send_failures.with_label_values(&labels).inc();
            shared.metrics.sent_failures.with_label_values(&labels).inc();
            shared.report_unreachable(peer.id);
            shared.stop_if_told(&error);
            tracing::warn!(
                "snapshot-index" = index,
                "remote-peer-id" = peer.id_text,
                %error,
                "failed to send database snapshot"
            );
            false
        }
    }
}

async fn post_snapshot(
    shared: &Arc<Shared>,
    url: &str,
    message: SnapshotMessage,
    db_snapshot: DbSnapshot,
    turn: Option<&Mutex<()>>,
) -> Result<(), RequestError> {
    let encoding = pintle_node::spawn_blocking(move || {
        let message = message.encode();
        let mut bytes = BytesMut::new();
        bytes.put_u64(message.encoded_len() as u64);
        message.encode(&mut bytes).expect("the buffer grows");
        bytes
    });
    let header_bytes =
        encoding.await.map_err(|error| RequestError::Connection(error.to_string()))?;
    let (chunks, body) = mpsc::channel(BUFFERED_CHUNKS);
    let remaining_bytes = header_bytes.len() as u64 + db_snapshot.len();
    let (notify_sent, body_sent) = oneshot::channel();
    let body = ChunkBody { chunks: body, remaining_bytes, notify_sent: Some(notify_sent) };
    let mut request = Request::new(body.boxed());
    *request.method_mut() = Method::POST;
    *request.uri_mut() = Uri::from_static("/raft/snapshot");
    let octets = HeaderValue::from_static("application/octet-stream");
    request.headers_mut().insert(header::CONTENT_TYPE, octets);
    shared.insert_headers(request.headers_mut());
    http_client::address_request(&shared.identity.dialer, url, &mut request);
    let (mut sender, _) = http_client::dial(
        &shared.identity.dialer,
        url,
        shared.identity.dial_timeout,
        WRITE_TIMEOUT,
    )
    .await?;
    let response = async {
        http_client::read_response(http_client::send_request(&mut sender, request).await?).await
    };
    let response_timeout = async {
        if body_sent.await.is_err() {
            // The body has ended early. The request returns the error.
            std::future::pending().await
        }
        tokio::time::sleep(RESPONSE_TIMEOUT).await;
    };
    let sending = async {
        tokio::select! {
            response = response => response.map(drop),
            () = response_timeout => Err(RequestError::Timeout),
        }
    };
    let reading_file = async {
        read_chunks(header_bytes.freeze(), db_snapshot, chunks, turn).await;
        std::future::pending().await
    };
    tokio::select! {
        result = sending => result,
        never = reading_file => never,
    }
}

async fn read_chunks(
    header_bytes: Bytes,
    db_snapshot: DbSnapshot,
    chunks: mpsc::Sender<io::Result<Bytes>>,
    turn: Option<&Mutex<()>>,
) {
    let mut next = Ok(header_bytes);
    let mut offset = 0;
    loop {
        let failed = next.is_err();
        // The receiver of the channel is dropped when the connection breaks.
        if chunks.send(next).await.is_err() || failed || offset >= db_snapshot.len() {
            return;
        }
        let _turn = match turn {
            Some(turn) => Some(turn.lock().await),
            None => None,
        };
        next = db_snapshot
            .read(offset, CHUNK_BYTES)
            .await
            .map_err(|error| io::Error::other(error.to_string()));
        match &next {
            Ok(chunk) if chunk.is_empty() => next = Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(chunk) => offset += chunk.len() as u64,
            Err(_) => {}
        }
    }
}

/// A request body of chunks. If they end too early, the connection is closed with an error, so that
/// the receiver does not accept an incomplete file.
struct ChunkBody {
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    remaining_bytes: u64,
    notify_sent: Option<oneshot::Sender<()>>,
}

impl hyper::body::Body for ChunkBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        let chunk = ready!(self.chunks.poll_recv(cx));
        Poll::Ready(match chunk {
            Some(Ok(chunk)) => {
                self.remaining_bytes = self.remaining_bytes.saturating_sub(chunk.len() as u64);
                Some(Ok(Frame::data(chunk)))
            }
            Some(Err(error)) => Some(Err(error)),
            None if self.remaining_bytes > 0 => Some(Err(io::ErrorKind::UnexpectedEof.into())),
            None => {
                if let Some(notify_sent) = self.notify_sent.take() {
                    let _ = notify_sent.send(());
                }
                None
            }
        })
    }
}
