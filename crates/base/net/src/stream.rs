//! The data stream of a connection, over any kind of socket.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{RecvFlags, recv};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsStream;

use crate::dialer::connect_directly;
use crate::tls::{Admission, CertificateInfo, with_tls_error_text};
use crate::url::Url;

/// A TCP or unix stream, or TLS over either.
#[derive(Debug)]
pub enum Stream {
    /// A TCP connection.
    Tcp(TcpStream),
    /// A unix socket connection.
    Unix(UnixStream),
    /// A TLS connection, and the check that ends it if the other side's certificate is withdrawn.
    Tls(Box<TlsStream<Stream>>, Option<Box<Admission>>),
}

impl Stream {
    /// Connects to a URL without a proxy and without TLS, even if it is an https URL.
    /// [`Dialer`](crate::Dialer) adds those.
    pub async fn connect(url: &Url) -> io::Result<Stream> {
        Stream::connect_from(None, url).await
    }

    /// Connects like [`Stream::connect`], from the given local address if there is one. Unix
    /// sockets ignore it.
    pub async fn connect_from(from: Option<IpAddr>, url: &Url) -> io::Result<Stream> {
        connect_directly(from, url).await
    }

    /// Returns the local address of a TCP connection.
    pub fn local_address(&self) -> Option<SocketAddr> {
        match self {
            Stream::Tcp(stream) => stream.local_addr().ok(),
            Stream::Unix(_) => None,
            Stream::Tls(stream, _) => stream.get_ref().0.local_address(),
        }
    }

    /// Returns the address of the other side of a TCP connection, which may be a proxy.
    pub fn remote_address(&self) -> Option<SocketAddr> {
        match self {
            Stream::Tcp(stream) => stream.peer_addr().ok(),
            Stream::Unix(_) => None,
            Stream::Tls(stream, _) => stream.get_ref().0.remote_address(),
        }
    }

    /// Makes writes to a TCP connection wait while the kernel has this many bytes that it cannot
    /// send yet. Bytes that are on their way do not count, so distance costs no throughput.
    pub fn limit_unsent_bytes(&self, bytes: u32) {
        if let Stream::Tcp(stream) = self {
            // The connection works without the limit.
            let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(bytes);
        }
    }

    /// Returns the certificate that the other side of a TLS connection has presented.
    pub fn peer_certificate(&self) -> Option<CertificateInfo> {
        match self {
            Stream::Tcp(_) | Stream::Unix(_) => None,
            Stream::Tls(stream, _) => {
                CertificateInfo::parse(stream.get_ref().1.peer_certificates()?.first()?)
            }
        }
    }

    /// Moves the connection from the runtime that accepted it to the current one.
    pub fn onto_current_runtime(self) -> io::Result<Stream> {
        Ok(match self {
            Stream::Tcp(stream) => Stream::Tcp(TcpStream::from_std(stream.into_std()?)?),
            Stream::Unix(stream) => Stream::Unix(UnixStream::from_std(stream.into_std()?)?),
            // TLS handshakes take place after the move.
            Stream::Tls(..) => return Err(io::ErrorKind::Unsupported.into()),
        })
    }

    /// Returns the bytes that have arrived, and leaves them in the stream. Fails if the other side
    /// has closed its half, even if there are such bytes.
    pub fn peek_while_open<'a>(&self, buffer: &'a mut [u8]) -> io::Result<&'a [u8]> {
        let socket = match self {
            Stream::Tcp(stream) => stream.as_fd(),
            Stream::Unix(stream) => stream.as_fd(),
            Stream::Tls(..) => return Err(io::ErrorKind::Unsupported.into()),
        };
        let mut state = [PollFd::new(&socket, PollFlags::IN | PollFlags::RDHUP)];
        poll(&mut state, Some(&Timespec::default()))?;
        let count = match state[0].revents() {
            PollFlags::IN => recv(socket, &mut *buffer, RecvFlags::PEEK)?.0,
            none if none.is_empty() => 0,
            _ => return Err(io::ErrorKind::UnexpectedEof.into()),
        };
        Ok(&buffer[..count])
    }

    /// Waits for the first byte and returns it without removing it from the stream.
    pub(crate) async fn first_byte(&self) -> io::Result<u8> {
        match self {
            Stream::Tcp(stream) => stream.async_io(Interest::READABLE, || peek(stream)).await,
            Stream::Unix(stream) => stream.async_io(Interest::READABLE, || peek(stream)).await,
            Stream::Tls(..) => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}

fn peek(socket: impl AsFd) -> io::Result<u8> {
    let mut byte = [0];
    match recv(socket, &mut byte, RecvFlags::PEEK)? {
        (0, _) => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(byte[0]),
    }
}

macro_rules! delegate {
    ($self:expr, $stream:ident => $body:expr) => {
        match $self.get_mut() {
            Stream::Tcp(stream) => {
                let $stream = Pin::new(stream);
                $body
            }
            Stream::Unix(stream) => {
                let $stream = Pin::new(stream);
                $body
            }
            Stream::Tls(stream, admission) => {
                if let Some(admission) = admission {
                    admission.check(stream.get_ref().1)?;
                }
                let $stream = Pin::new(&mut **stream);
                $body
            }
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        delegate!(self, stream => stream.poll_read(cx, buf)).map_err(with_tls_error_text)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        delegate!(self, stream => stream.poll_write(cx, buf))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, stream => stream.poll_shutdown(cx))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        delegate!(self, stream => stream.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Stream::Tcp(stream) => stream.is_write_vectored(),
            Stream::Unix(stream) => stream.is_write_vectored(),
            Stream::Tls(stream, _) => stream.is_write_vectored(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use tokio::net::TcpListener;

    use super::{Stream, Url};

    #[tokio::test]
    async fn connects_from_the_given_local_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("the socket is bound").port();
        let url = Url::parse(&format!("http://localhost:{port}")).expect("a valid URL");
        for local in ["127.0.0.7", "127.0.0.1"] {
            let from = Some(local.parse().expect("a valid address"));
            let _stream = Stream::connect_from(from, &url).await.expect("the connection succeeds");
            let (_accepted, peer) = listener.accept().await.expect("a connection is accepted");
            assert_eq!(peer.ip().to_string(), local);
        }
    }

    #[tokio::test]
    async fn refuses_a_local_address_of_another_host_or_family() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("the socket is bound").port();
        let url = Url::parse(&format!("http://127.0.0.1:{port}")).expect("a valid URL");
        for local in ["192.0.2.1", "::1"] {
            let from = Some(local.parse().expect("a valid address"));
            let error =
                Stream::connect_from(from, &url).await.expect_err("the host has no such address");
            assert_eq!(error.kind(), io::ErrorKind::AddrNotAvailable, "{error}");
        }
    }
}
