//! Listening sockets and accepted connections.

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use pintle_env::Unpoisoned as _;
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::net::{TcpListener, UnixListener};
use tokio::time::Instant;

use crate::connection_limit::ConnectionLimit;
use crate::stream::Stream;
use crate::url::Url;

/// Length of the queue of connections to accept; the kernel may lower it.
const BACKLOG: i32 = 4096;
/// The time between two looks for a free descriptor, at the limit of connections.
const LIMIT_PAUSE: Duration = Duration::from_millis(10);
/// The time below that limit after which reaching it is logged again.
const LIMIT_LOG_PAUSE: Duration = Duration::from_secs(60);
/// Idle time before the first keepalive probe, and between probes. Both values are Go's.
const KEEPALIVE_PERIOD: Duration = Duration::from_secs(15);
/// Number of unanswered probes after which a connection is closed.
const KEEPALIVE_PROBES: u32 = 9;

/// Options of a listening socket.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SocketOptions {
    /// Let other sockets bind the same port.
    pub reuse_port: bool,
    /// Bind although old connections linger. This is always enabled; the field only records the
    /// option.
    pub reuse_address: bool,
}

/// A URL that could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("listen {network} {address}: bind: {}", pintle_goformat::os_error_text(reason))]
pub struct BindError {
    network: &'static str,
    address: String,
    /// Included in the text, so it is not also returned as the error's source.
    reason: io::Error,
}

/// The address of a listener, with the actual port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalAddress {
    /// A TCP address.
    Tcp(SocketAddr),
    /// The file of a unix socket.
    Unix(PathBuf),
}

impl fmt::Display for LocalAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LocalAddress::Tcp(address) => address.fmt(f),
            LocalAddress::Unix(path) => path.display().fmt(f),
        }
    }
}

/// An accepted connection.
#[derive(Debug)]
pub struct Connection {
    /// The connection's data.
    pub stream: Stream,
    /// The client's address; `None` for unix sockets.
    pub peer: Option<SocketAddr>,
}

/// A bound socket that is not served yet: connections wait in its backlog. Needs no tokio runtime.
#[derive(Debug)]
pub struct BoundSocket(Option<StdListener>);

#[derive(Debug)]
enum StdListener {
    Tcp(std::net::TcpListener),
    Unix(std::os::unix::net::UnixListener, Arc<SocketFile>),
}

/// A listening socket.
#[derive(Debug)]
pub struct Listener {
    socket: TokioListener,
    limit: ConnectionLimit,
    /// The last time at which the limit was reached.
    limited_at: Mutex<Option<Instant>>,
    /// Whether a [`BoundSocket`] still has the socket.
    is_borrowed: bool,
}

#[derive(Debug)]
enum TokioListener {
    Tcp(TcpListener),
    Unix(UnixListener, Arc<SocketFile>),
}

/// Removes the file of a unix socket when the listener is dropped.
#[derive(Debug)]
struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        // The file may have been removed already; other errors cannot be handled here.
        let _ = std::fs::remove_file(&self.0);
    }
}

impl Drop for BoundSocket {
    fn drop(&mut self) {
        if let Some(StdListener::Tcp(socket)) = &self.0 {
            release_port(&socket.into());
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let TokioListener::Tcp(socket) = &self.socket
            && !self.is_borrowed
        {
            release_port(&socket.into());
        }
    }
}

/// Frees the port at once. Closing would not, while a child process that is being started has a
/// copy of the descriptor.
fn release_port(socket: &SockRef<'_>) {
    // It fails only if the socket does not listen.
    let _ = socket.shutdown(std::net::Shutdown::Both);
}

impl BoundSocket {
    /// Fails if a file is in the way of the URL's unix socket. Binds nothing.
    pub fn check_path(url: &Url) -> Result<(), BindError> {
        if !url.scheme().is_unix() {
            return Ok(());
        }
        let address = url.address();
        check_unix_path(&address).map_err(|reason| BindError { network: "unix", address, reason })
    }

    /// Binds the URL's address. TLS is added to accepted connections, so https is treated like
    /// http.
    pub fn bind(url: &Url, options: SocketOptions) -> Result<BoundSocket, BindError> {
        let address = url.address();
        let (network, socket) = if url.scheme().is_unix() {
            ("unix", bind_unix(&address))
        } else {
            ("tcp", bind_tcp(&address, options))
        };
        match socket {
            Ok(socket) => Ok(BoundSocket(Some(socket))),
            Err(reason) => Err(BindError { network, address, reason }),
        }
    }

    /// Returns the URL with which the socket was bound, with the actual port.
    pub fn bound_url(&self, url: &Url) -> io::Result<Url> {
        let Some(StdListener::Tcp(socket)) = &self.0 else { return Ok(url.clone()) };
        Ok(url.with_port_instead_of_0(&socket.local_addr()?.port().to_string()))
    }

    /// Starts to serve the socket on the current tokio runtime.
    pub fn listen(mut self, limit: ConnectionLimit) -> io::Result<Listener> {
        let socket = self.0.take().expect("only this function takes the socket");
        Ok(Listener {
            socket: socket.onto_current_runtime()?,
            limit,
            limited_at: Mutex::default(),
            is_borrowed: false,
        })
    }

    /// Like [`BoundSocket::listen`], but the socket stays bound when the listener is dropped.
    pub fn listen_for_now(&self, limit: ConnectionLimit) -> io::Result<Listener> {
        let socket = match self.0.as_ref().expect("the socket is not taken") {
            StdListener::Tcp(socket) => StdListener::Tcp(socket.try_clone()?),
            StdListener::Unix(socket, file) => {
                StdListener::Unix(socket.try_clone()?, Arc::clone(file))
            }
        };
        Ok(Listener {
            socket: socket.onto_current_runtime()?,
            limit,
            limited_at: Mutex::default(),
            is_borrowed: true,
        })
    }
}

impl StdListener {
    fn onto_current_runtime(self) -> io::Result<TokioListener> {
        Ok(match self {
            Self::Tcp(socket) => TokioListener::Tcp(TcpListener::from_std(socket)?),
            Self::Unix(socket, file) => TokioListener::Unix(UnixListener::from_std(socket)?, file),
        })
    }
}

impl Listener {
    /// Returns a listener for a TCP socket that is listening already.
    pub fn from_tcp(socket: TcpListener, limit: ConnectionLimit) -> Listener {
        Listener {
            socket: TokioListener::Tcp(socket),
            limit,
            limited_at: Mutex::default(),
            is_borrowed: false,
        }
    }

    /// Returns the listener's address.
    pub fn local_address(&self) -> io::Result<LocalAddress> {
        match &self.socket {
            TokioListener::Tcp(listener) => Ok(LocalAddress::Tcp(listener.local_addr()?)),
            TokioListener::Unix(_, file) => Ok(LocalAddress::Unix(file.0.clone())),
        }
    }

    /// Returns the next connection once the limit allows one. Connections that clients have aborted
    /// are skipped. A returned error (for example, too many open files) will persist, so pause
    /// before the next call. Cancel safe.
    pub async fn accept(&self) -> io::Result<Connection> {
        loop {
            match poll_fn(|cx| self.poll_accept(cx)).await {
                Ok(Some(connection)) => return Ok(connection),
                Ok(None) => {
                    self.note_limit();
                    tokio::time::sleep(LIMIT_PAUSE).await;
                }
                Err(error) if is_client_abort(&error) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns `None` at the limit. Each poll checks it, since others open descriptors meanwhile.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Connection>>> {
        let socket = match &self.socket {
            TokioListener::Tcp(listener) => listener.as_fd(),
            TokioListener::Unix(listener, _) => listener.as_fd(),
        };
        if self.limit.is_reached(socket)? {
            return Poll::Ready(Ok(None));
        }
        match &self.socket {
            TokioListener::Tcp(listener) => listener.poll_accept(cx).map_ok(|(stream, peer)| {
                set_tcp_options(&stream);
                Some(Connection { stream: Stream::Tcp(stream), peer: Some(peer) })
            }),
            TokioListener::Unix(listener, _) => listener.poll_accept(cx).map_ok(|(stream, _)| {
                Some(Connection { stream: Stream::Unix(stream), peer: None })
            }),
        }
    }

    fn note_limit(&self) {
        let mut limited_at = self.limited_at.lock().unpoisoned();
        if limited_at.replace(Instant::now()).is_none_or(|at| at.elapsed() >= LIMIT_LOG_PAUSE) {
            self.limit.log_reached();
        }
    }
}

/// Returns whether the client has closed the connection before it was accepted.
fn is_client_abort(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset)
}

/// Sets the TCP options that Go sets: no delay for small writes, and keepalive to detect lost
/// hosts. Errors are ignored; the connection works without them.
pub fn set_tcp_options(stream: &tokio::net::TcpStream) {
    let _ = stream.set_nodelay(true);
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_PERIOD)
        .with_interval(KEEPALIVE_PERIOD)
        .with_retries(KEEPALIVE_PROBES);
    let _ = SockRef::from(stream).set_tcp_keepalive(&keepalive);
}

fn check_unix_path(path: &str) -> io::Result<()> {
    if std::fs::symlink_metadata(path).is_ok_and(|found| found.is_file() && found.len() > 0) {
        let text = "the path is a file with data; move it, or choose another path";
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
    }
    Ok(())
}

fn bind_unix(path: &str) -> io::Result<StdListener> {
    check_unix_path(path)?;
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = std::os::unix::net::UnixListener::bind(path)?;
    listener.set_nonblocking(true)?;
    Ok(StdListener::Unix(listener, Arc::new(SocketFile(PathBuf::from(path)))))
}

fn bind_tcp(address: &str, options: SocketOptions) -> io::Result<StdListener> {
    let mut last = None;
    for candidate in resolve_addresses(address)? {
        match bind_address(candidate, options) {
            Ok(listener) => return Ok(StdListener::Tcp(listener)),
            Err(error) => last = Some(error),
        }
    }
    Err(last.unwrap_or_else(|| io::Error::other("no such host")))
}

/// Returns the addresses to try in order. As in etcd, `0.0.0.0` also includes IPv6. `localhost`
/// gives 127.0.0.1 before ::1.
fn resolve_addresses(address: &str) -> io::Result<Vec<SocketAddr>> {
    // As in Go, an empty port means any port.
    let address = if address.ends_with(':') { format!("{address}0") } else { address.to_owned() };
    let mut found: Vec<SocketAddr> = address.to_socket_addrs()?.collect();
    found.sort_by_key(SocketAddr::is_ipv6);
    if let Some(first) = found.first().copied()
        && first.ip().is_unspecified()
        && first.is_ipv4()
    {
        found.insert(0, SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), first.port()));
    }
    Ok(found)
}

fn bind_address(address: SocketAddr, options: SocketOptions) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    socket.set_reuse_address(true)?;
    if options.reuse_port {
        socket.set_reuse_port(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::{
        BoundSocket, KEEPALIVE_PERIOD, KEEPALIVE_PROBES, Listener, LocalAddress, SockRef,
        SocketOptions, Stream,
    };
    use crate::connection_limit::ConnectionLimit;
    use crate::url::Url;

    fn listen(url: &str) -> Listener {
        let url = Url::parse(url).expect("the URL is valid");
        let limit = ConnectionLimit::Clients;
        let socket =
            BoundSocket::bind(&url, SocketOptions::default()).expect("the address can be bound");
        socket.listen(limit).expect("the socket can listen")
    }

    fn tcp(stream: &Stream) -> &TcpStream {
        match stream {
            Stream::Tcp(stream) => stream,
            other => panic!("no TCP socket: {other:?}"),
        }
    }

    fn tcp_address(listener: &Listener) -> SocketAddr {
        match listener.local_address().expect("the socket is bound") {
            LocalAddress::Tcp(address) => address,
            LocalAddress::Unix(path) => panic!("a unix socket: {}", path.display()),
        }
    }

    #[tokio::test]
    async fn connections_have_nodelay_and_keepalive() {
        let listener = listen("http://localhost:0");
        let address = tcp_address(&listener);
        assert!(address.ip().is_loopback());
        let url = Url::parse(&format!("http://{address}")).expect("the URL is valid");
        let mut client = Stream::connect(&url).await.expect("the connection succeeds");
        let mut server = listener.accept().await.expect("a connection is accepted");
        assert_eq!(server.peer, tcp(&client).local_addr().ok());
        for stream in [&server.stream, &client] {
            let socket = SockRef::from(tcp(stream));
            assert!(socket.tcp_nodelay().expect("the option can be read"));
            assert!(socket.keepalive().expect("the option can be read"));
            assert_eq!(
                socket.tcp_keepalive_time().expect("the option can be read"),
                KEEPALIVE_PERIOD
            );
            assert_eq!(
                socket.tcp_keepalive_interval().expect("the option can be read"),
                KEEPALIVE_PERIOD
            );
            assert_eq!(
                socket.tcp_keepalive_retries().expect("the option can be read"),
                KEEPALIVE_PROBES
            );
        }
        client.write_all(b"ping").await.expect("the write succeeds");
        let mut received = [0; 4];
        server.stream.read_exact(&mut received).await.expect("the read succeeds");
        assert_eq!(&received, b"ping");
    }

    #[tokio::test]
    async fn refuses_a_port_in_use_unless_reuse_port_is_set() {
        let listener = listen("http://127.0.0.1:0");
        let url = format!("http://{}", tcp_address(&listener));
        let url = Url::parse(&url).expect("the URL is valid");
        let alone = SocketOptions::default();
        let error = BoundSocket::bind(&url, alone).expect_err("the port is in use").to_string();
        assert!(error.starts_with("listen tcp 127.0.0.1:"), "{error}");
        assert!(error.ends_with(": bind: address already in use"), "{error}");

        let shared = SocketOptions { reuse_port: true, ..alone };
        let any = Url::parse("http://127.0.0.1:0").expect("the URL is valid");
        let one = BoundSocket::bind(&any, shared).expect("the address can be bound");
        let one = one.listen(ConnectionLimit::Clients).expect("the socket can listen");
        let url = Url::parse(&format!("http://{}", tcp_address(&one))).expect("the URL is valid");
        assert!(BoundSocket::bind(&url, shared).is_ok());
    }

    #[tokio::test]
    #[ignore = "needs IPv6"]
    async fn all_ipv4_addresses_include_ipv6() {
        pintle_testkit::require("IPv6", std::net::TcpListener::bind("[::1]:0").is_ok());
        let listener = listen("http://0.0.0.0:0");
        let port = tcp_address(&listener).port();
        assert!(TcpStream::connect(("::1", port)).await.is_ok());
    }

    #[tokio::test]
    async fn all_ipv4_addresses_include_loopback() {
        let listener = listen("http://0.0.0.0:0");
        let port = tcp_address(&listener).port();
        assert!(TcpStream::connect(("127.0.0.1", port)).await.is_ok());
    }

    #[tokio::test]
    async fn a_unix_socket_replaces_a_stale_file_and_removes_its_own() {
        let directory = pintle_testkit::TempDir::new("unix");
        let path = directory.join("socket");
        std::fs::write(&path, b"data").expect("the write succeeds");
        assert!(super::bind_unix(&path.to_string_lossy()).is_err() && path.is_file());
        std::fs::write(&path, b"").expect("the write succeeds");
        let listener = listen(&format!("unix://{}", path.display()));
        assert_eq!(
            listener.local_address().expect("the socket is bound").to_string(),
            path.to_string_lossy()
        );
        let url = Url::parse(&format!("unix://{}", path.display())).expect("the URL is valid");
        let mut client = Stream::connect(&url).await.expect("the connection succeeds");
        let mut server = listener.accept().await.expect("a connection is accepted");
        server.stream.write_all(b"hello").await.expect("the write succeeds");
        let mut received = [0; 5];
        client.read_exact(&mut received).await.expect("the read succeeds");
        assert_eq!(&received, b"hello");
        drop(listener);
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn a_dropped_socket_stops_listening_although_its_descriptor_has_a_copy() {
        for is_served in [false, true] {
            let url = Url::parse("http://127.0.0.1:0").unwrap();
            let bound = BoundSocket::bind(&url, SocketOptions::default()).unwrap();
            let Some(super::StdListener::Tcp(socket)) = &bound.0 else { panic!("not TCP") };
            let copy = socket.try_clone().unwrap();
            match is_served {
                true => drop(bound.listen(ConnectionLimit::Clients).unwrap()),
                false => drop(bound),
            }
            assert_eq!(copy.accept().unwrap_err().kind(), std::io::ErrorKind::InvalidInput);
        }
    }
}
