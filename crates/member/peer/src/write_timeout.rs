//! Connections with a write timeout.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use pintle_net::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

/// A connection on which writes fail if the receiver reads nothing for the timeout. Without it,
/// messages to a member that hangs would wait for the system's TCP timeout, which is minutes.
pub(crate) struct WriteTimeoutStream {
    stream: Stream,
    timeout: Duration,
    timer: Pin<Box<Sleep>>,
    /// The last write is pending, and the timer is running.
    is_blocked: bool,
}

impl WriteTimeoutStream {
    pub(crate) fn new(stream: Stream, timeout: Duration) -> Self {
        Self { stream, timeout, timer: Box::pin(tokio::time::sleep(timeout)), is_blocked: false }
    }

    fn check_timeout<T>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.is_blocked = false;
            return written;
        }
        if !self.is_blocked {
            self.is_blocked = true;
            self.timer.as_mut().reset(Instant::now() + self.timeout);
        }
        ready!(self.timer.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "i/o timeout")))
    }
}

impl AsyncRead for WriteTimeoutStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for WriteTimeoutStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.check_timeout(cx, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.check_timeout(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixStream;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    #[tokio::test(start_paused = true)]
    async fn a_write_times_out_if_the_receiver_reads_nothing() {
        let (local, _remote) = UnixStream::pair().expect("a socket pair is created");
        let mut local = WriteTimeoutStream::new(Stream::Unix(local), TIMEOUT);
        let started = Instant::now();
        let written =
            local.write_all(&vec![0; 4 << 20]).await.expect_err("the receiver reads nothing");
        assert_eq!(written.kind(), io::ErrorKind::TimedOut);
        assert!(started.elapsed() >= TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_receiver_does_not_time_out() {
        let (local, mut remote) = UnixStream::pair().expect("a socket pair is created");
        let mut local = WriteTimeoutStream::new(Stream::Unix(local), TIMEOUT);
        let reader = tokio::spawn(async move {
            let mut buffer = vec![0; 1 << 20];
            while remote.read(&mut buffer).await.expect("the read succeeds") > 0 {
                tokio::time::sleep(TIMEOUT / 2).await;
            }
        });
        let started = Instant::now();
        local.write_all(&vec![0; 4 << 20]).await.expect("the receiver reads");
        assert!(started.elapsed() > TIMEOUT * 2);
        drop(local);
        reader.await.expect("the reader does not panic");
    }
}
