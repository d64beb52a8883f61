//! Serves HTTP/2 and HTTP/1 on one port. The first bytes of a connection tell which one it is.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use http::header::{CONNECTION, HeaderValue};
use http_body_util::BodyExt as _;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use pintle_env::Unpoisoned as _;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::connection_info::ConnectionInfo;
use crate::grpc::{self, ConnectionStart};
use crate::host::Host;
use crate::http_body::{BodyAborted, Request, Upgraded};
use crate::open_calls::ConnectionHold;
use crate::start_gate::{Admission, METRICS_REQUEST};

/// Time limit for the first bytes of a connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(300);
/// The most that hyper reads at a time. It doubles its buffer whenever a read fills it, so each
/// connection that has sent one large request would otherwise keep 400 kB.
const MAX_HTTP1_READ_BYTES: usize = (32 << 10) - 1;

/// Serves a connection until the client closes it, or until `stop` is set and its calls have ended.
pub(crate) async fn serve<IO, H: Host>(
    host: Arc<H>,
    mut io: IO,
    info: ConnectionInfo,
    admission: Admission,
    mut stop: watch::Receiver<bool>,
) where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let read = tokio::select! {
        biased;
        read = timeout(HEADER_TIMEOUT, read_first_bytes(&mut io)) => read,
        _ = stop.wait_for(|stop| *stop) => return,
    };
    let Ok(Ok(mut first_bytes)) = read else { return };
    let has_started = admission == Admission::Full;
    if !has_started && !first_bytes.starts_with(METRICS_REQUEST) {
        return;
    }
    if first_bytes.starts_with(pintle_http2::PREFACE) {
        // Boxed, because it is larger than the rest: many HTTP/1 clients only wait for an event.
        Box::pin(async move {
            let held = grpc::hold_back(&mut io, &mut first_bytes, host.moves_clients());
            let next_move = tokio::select! {
                biased;
                held = held => held.ok(),
                _ = stop.wait_for(|stop| *stop) => None,
            };
            let Some(next_move) = next_move else { return };
            let start = ConnectionStart { first_bytes: first_bytes.freeze(), info, next_move };
            grpc::serve(host, io, start, stop).await;
        })
        .await;
    } else {
        let io = PrefixedStream { first_bytes: first_bytes.freeze(), io, transferred_bytes: 0 };
        // Connection errors are caused by clients and would fill the log.
        let _ = serve_http1(host, io, info, has_started, stop).await;
    }
}

/// Reads until the bytes are the HTTP/2 preface or differ from it.
async fn read_first_bytes(io: &mut (impl AsyncRead + Unpin)) -> io::Result<BytesMut> {
    let mut first_bytes = BytesMut::with_capacity(pintle_http2::PREFACE.len());
    while first_bytes.len() < pintle_http2::PREFACE.len()
        && pintle_http2::PREFACE.starts_with(&first_bytes)
    {
        if io.read_buf(&mut first_bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(first_bytes)
}

async fn serve_http1<IO, H: Host>(
    host: Arc<H>,
    io: PrefixedStream<IO>,
    info: ConnectionInfo,
    takes_further_requests: bool,
    mut stop: watch::Receiver<bool>,
) -> Result<(), hyper::Error>
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut hold = ConnectionHold::new(host.open_calls());
    let io = SharedStream::new(io);
    let (stream, counted) = (io.clone(), io.clone());
    let transferred_bytes = || counted.inner().transferred_bytes;
    let upgraded = Upgraded::default();
    let upgrade_slot = upgraded.clone();
    let handler = service_fn(move |request: http::Request<hyper::body::Incoming>| {
        let (host, stream) = (Arc::clone(&host), stream.clone());
        let (upgrade_slot, info) = (upgrade_slot.clone(), info.clone());
        async move {
            let (mut parts, body) = request.into_parts();
            let (listener_kind, peer) = (info.listener_kind, info.peer);
            let has_large_head = head_bytes(&parts) > MAX_HTTP1_READ_BYTES;
            info.note_call();
            parts.extensions.insert(info);
            let mut request =
                Request::new(parts, body.map_err(|_| BodyAborted).boxed_unsync(), peer);
            request.client_gone = Some(Box::pin(poll_fn(move |cx| stream.poll_closed(cx))));
            request.upgraded = Some(upgrade_slot);
            let mut response = host.answer(listener_kind, request).await;
            if has_large_head {
                // An idle connection would keep the buffer that has grown for this head.
                response
                    .headers_mut()
                    .entry(CONNECTION)
                    .or_insert(HeaderValue::from_static("close"));
            }
            Ok::<_, !>(response)
        }
    });
    // A client that closes its half after a request still wants the response.
    let connection = hyper::server::conn::http1::Builder::new()
        .half_close(true)
        .keep_alive(takes_further_requests)
        .title_case_headers(true)
        .serve_connection(TokioIo::new(io), handler)
        .with_upgrades();
    let mut connection = std::pin::pin!(connection);
    let done = tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop) => None,
        done = connection.as_mut() => Some(done),
    };
    match done {
        Some(done) => done?,
        None => {
            connection.as_mut().graceful_shutdown();
            hold.keep_during(connection, transferred_bytes).await?;
        }
    }
    if let Some(mut session) = upgraded.take() {
        tokio::select! {
            () = &mut session => return Ok(()),
            _ = stop.wait_for(|stop| *stop) => {}
        }
        hold.keep_during(session, transferred_bytes).await;
    }
    Ok(())
}

/// Returns the size of the target and the headers of a request.
fn head_bytes(head: &http::request::Parts) -> usize {
    let headers = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len());
    head.uri.path_and_query().map_or(0, |target| target.as_str().len()) + headers.sum::<usize>()
}

/// A stream with bytes that were already read from it.
struct PrefixedStream<IO> {
    first_bytes: Bytes,
    io: IO,
    /// The bytes that were read and written after those.
    transferred_bytes: u64,
}

impl<IO> PrefixedStream<IO> {
    fn count_written(&mut self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = written {
            self.transferred_bytes += bytes as u64;
        }
        written
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for PrefixedStream<IO> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.first_bytes.is_empty() {
            let before = buf.filled().len();
            let polled = Pin::new(&mut self.io).poll_read(cx, buf);
            self.transferred_bytes += (buf.filled().len() - before) as u64;
            return polled;
        }
        let count = self.first_bytes.len().min(buf.remaining());
        buf.put_slice(&self.first_bytes[..count]);
        self.first_bytes.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for PrefixedStream<IO> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write(cx, buf);
        self.count_written(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write_vectored(cx, bufs);
        self.count_written(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

/// A stream shared by hyper and the handlers, which poll whether the client has disconnected. One
/// task polls all of them, so the lock is always free.
struct SharedStream<IO> {
    inner: Arc<Mutex<PrefixedStream<IO>>>,
}

impl<IO> Clone for SharedStream<IO> {
    fn clone(&self) -> Self {
        Self { inner: Arc::clone(&self.inner) }
    }
}

impl<IO> SharedStream<IO> {
    fn new(io: PrefixedStream<IO>) -> Self {
        Self { inner: Arc::new(Mutex::new(io)) }
    }

    fn inner(&self) -> MutexGuard<'_, PrefixedStream<IO>> {
        self.inner.lock().unpoisoned()
    }
}

impl<IO: AsyncRead + Unpin> SharedStream<IO> {
    /// Ready when the client has disconnected. Bytes that arrive instead are kept for hyper.
    fn poll_closed(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut inner = self.inner();
        if !inner.first_bytes.is_empty() {
            return Poll::Pending;
        }
        let mut bytes = [0; 512];
        let mut buf = ReadBuf::new(&mut bytes);
        match Pin::new(&mut *inner).poll_read(cx, &mut buf) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Ok(())) if !buf.filled().is_empty() => {
                inner.first_bytes = Bytes::copy_from_slice(buf.filled());
                // hyper may have polled the stream before.
                cx.waker().wake_by_ref();
                Poll::Pending
            }
            Poll::Ready(_) => Poll::Ready(()),
        }
    }
}

impl<IO: AsyncRead + Unpin> AsyncRead for SharedStream<IO> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if buf.remaining() <= MAX_HTTP1_READ_BYTES {
            return Pin::new(&mut *self.inner()).poll_read(cx, buf);
        }
        let mut part = ReadBuf::new(buf.initialize_unfilled_to(MAX_HTTP1_READ_BYTES));
        let polled = Pin::new(&mut *self.inner()).poll_read(cx, &mut part);
        let count = part.filled().len();
        buf.advance(count);
        polled
    }
}

impl<IO: AsyncWrite + Unpin> AsyncWrite for SharedStream<IO> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.inner()).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.inner()).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner().is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.inner()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.inner()).poll_shutdown(cx)
    }
}
