//! Asks the kernel of another machine for a TCP handshake, which needs no help of a process there.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use rustix::io::Errno;
use socket2::{Domain, Socket, Type};

/// The second attempt makes up for a lost packet.
const ATTEMPTS: u32 = 2;

/// Returns whether the machine at an address accepts or refuses a connection within this time. A
/// local error, such as a lack of descriptors, counts as an answer: it says nothing about the other
/// machine.
pub async fn machine_answers(from: Option<IpAddr>, to: SocketAddr, wait: Duration) -> bool {
    let mut attempts = Vec::new();
    for _ in 0..ATTEMPTS {
        match begin_handshake(from, to) {
            Ok(socket) => attempts.push(socket),
            Err(error) if is_unreachable(&error) => {}
            Err(_) => return true,
        }
        // The kernel is asked afterwards, so that a suspension of this process hides no answer.
        tokio::time::sleep(wait / ATTEMPTS).await;
        if attempts.iter().any(has_answer) {
            return true;
        }
    }
    false
}

fn begin_handshake(from: Option<IpAddr>, to: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(to), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    if let Some(from) = from {
        socket.bind(&SocketAddr::new(from, 0).into())?;
    }
    match socket.connect(&to.into()) {
        Err(error) if Errno::from_io_error(&error) != Some(Errno::INPROGRESS) => Err(error),
        _ => Ok(socket),
    }
}

fn has_answer(socket: &Socket) -> bool {
    socket.peer_addr().is_ok()
        || socket.take_error().map_or(true, |error| error.is_some_and(|it| !is_unreachable(&it)))
}

fn is_unreachable(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable | ErrorKind::TimedOut
    )
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    const WAIT: Duration = Duration::from_millis(100);

    #[tokio::test]
    async fn an_acceptance_a_refusal_and_a_local_error_are_answers() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert!(machine_answers(None, address, WAIT).await, "nobody calls accept");
        drop(listener);
        assert!(machine_answers(None, address, WAIT).await);
        assert!(machine_answers(Some("::1".parse().unwrap()), address, WAIT).await);
    }

    /// Linux drops the packets for a listener whose backlog is full.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn silence_is_no_answer() {
        let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        listener.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        listener.listen(0).unwrap();
        let address = listener.local_addr().unwrap().as_socket().unwrap();
        let _waiting = TcpStream::connect(address).unwrap();
        assert!(!machine_answers(None, address, WAIT).await);
    }
}
