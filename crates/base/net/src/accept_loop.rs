//! The loop that accepts a listener's connections.

use std::io;
use std::pin::pin;
use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::sleep;

use crate::listener::{Connection, Listener};

/// Connections accepted in a row before other tasks of the thread run: when a thousand clients
/// reconnect at once, the established connections hardly notice.
const ACCEPTS_PER_TURN: usize = 4;
/// Pause after a failed accept (for example, too many open files), and while there is no room.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections until `stop` resolves, and returns its value. The listener is closed then.
///
/// `serve` must not block. It starts a task for the connection, in which
/// [`Security::secure`](crate::Security::secure) performs the TLS handshake and limits the number
/// of concurrent handshakes.
///
/// If `has_room` returns false or accepting fails, clients wait in the backlog, and the loop tries
/// again after a pause. The first error in a row is logged and passed to `on_failure`.
pub async fn accept_loop<T>(
    listener: Listener,
    stop: impl Future<Output = T>,
    mut has_room: impl FnMut() -> bool,
    mut serve: impl FnMut(Connection),
    mut on_failure: impl FnMut(&io::Error),
) -> T {
    let mut stop = pin!(stop);
    let mut accepted_connections = 0_usize;
    let mut failing = false;
    loop {
        let next = async {
            while !has_room() {
                sleep(ACCEPT_PAUSE).await;
            }
            listener.accept().await
        };
        let accepted = tokio::select! {
            biased;
            stopped = &mut stop => return stopped,
            accepted = next => accepted,
        };
        match accepted {
            Ok(connection) => {
                failing = false;
                serve(connection);
                accepted_connections = accepted_connections.wrapping_add(1);
                if accepted_connections.is_multiple_of(ACCEPTS_PER_TURN) {
                    yield_now().await;
                }
            }
            Err(error) => {
                if !failing {
                    failing = true;
                    tracing::warn!(%error, "failed to accept connections; clients wait");
                    on_failure(&error);
                }
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use socket2::{Domain, Socket, Type};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::{mpsc, oneshot};
    use tokio::time::Instant;

    use super::*;
    use crate::connection_limit::ConnectionLimit;

    #[tokio::test]
    async fn accepts_connections_until_it_is_stopped() {
        let address = SocketAddr::from(([127, 0, 0, 1], pintle_testkit::free_port()));
        let socket = TcpListener::bind(address).await.expect("the address can be bound");
        let listener = Listener::from_tcp(socket, ConnectionLimit::Clients);
        let (connections, mut accepted) = mpsc::unbounded_channel();
        let (stop, stopped) = oneshot::channel();
        let accepting = tokio::spawn(accept_loop(
            listener,
            stopped,
            || true,
            move |connection| connections.send(connection.peer).expect("the test is receiving"),
            |error| panic!("accepting failed: {error}"),
        ));
        for _ in 0..ACCEPTS_PER_TURN * 2 + 1 {
            let client = TcpStream::connect(address).await.expect("the connection succeeds");
            let peer = accepted.recv().await.expect("the connection is accepted");
            assert_eq!(peer, client.local_addr().ok());
        }
        stop.send("stopped").expect("the loop is running");
        assert_eq!(accepting.await.expect("the loop does not panic"), Ok("stopped"));
        assert!(TcpListener::bind(address).await.is_ok(), "the listener is closed");
    }

    #[tokio::test(start_paused = true)]
    async fn accepts_connections_again_after_a_failure() {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket is created");
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        socket.bind(&any_port.into()).expect("the address can be bound");
        socket.set_nonblocking(true).expect("the option can be set");
        let address = socket.local_addr().expect("the socket is bound").as_socket();
        let address = address.expect("the socket has an IP address");
        let same_socket = socket.try_clone().expect("a descriptor is free");
        let tcp = TcpListener::from_std(same_socket.into()).expect("the socket is registered");
        let listener = Listener::from_tcp(tcp, ConnectionLimit::Clients);
        let (stop, stopped) = oneshot::channel();
        let (mut stop, mut client, mut failures) = (Some(stop), None, 0);
        let begun = Instant::now();
        let peer = accept_loop(
            listener,
            stopped,
            || true,
            |connection| {
                let stop = stop.take().expect("one client connects");
                stop.send(connection.peer).expect("the loop is running");
            },
            // Accepting fails until the socket listens.
            |_| {
                failures += 1;
                socket.listen(1).expect("the socket can listen");
                client = std::net::TcpStream::connect(address).ok();
            },
        )
        .await;
        let client = client.expect("the connection succeeds");
        assert_eq!(peer, Ok(client.local_addr().ok()));
        assert_eq!(failures, 1);
        assert!(begun.elapsed() >= ACCEPT_PAUSE);
    }
}
