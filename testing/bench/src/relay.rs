//! A TCP relay that simulates the distance between members.
//!
//! Data and the end of a connection are delayed by half of the round-trip time in each direction.
//! The relay keeps reading while earlier data waits, so the delay does not limit the throughput.
//! A TLS handshake is delayed like all data; the TCP handshake is not.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

use pintle_env::{Clock, RealClock};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};

const CHUNK_BYTES: usize = 64 << 10;
/// The limit of waiting chunks per direction, for a receiver that does not read.
const MAX_CHUNKS: usize = 16_384;

/// A thread that relays connections until this handle is dropped.
#[derive(Debug)]
pub(crate) struct Relay {
    _stop: oneshot::Sender<()>,
}

/// A listener, and the address to which its connections are relayed.
pub(crate) type Route = (std::net::TcpListener, SocketAddr);

impl Relay {
    pub(crate) fn start(routes: Vec<Route>, round_trip: Duration) -> io::Result<Relay> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        for (listener, target) in routes {
            let _context = runtime.enter();
            listener.set_nonblocking(true)?;
            let listener = TcpListener::from_std(listener)?;
            runtime.spawn(accept(listener, target, round_trip / 2));
        }
        let (stop, stopped) = oneshot::channel();
        std::thread::Builder::new()
            .name("relay".into())
            .spawn(move || runtime.block_on(stopped))?;
        Ok(Relay { _stop: stop })
    }
}

async fn accept(listener: TcpListener, target: SocketAddr, delay: Duration) {
    loop {
        match listener.accept().await {
            Ok((incoming, _)) => drop(tokio::spawn(relay(incoming, target, delay))),
            Err(error) => {
                eprintln!("bench: the relay to {target} cannot accept a connection: {error}");
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }
}

async fn relay(mut incoming: TcpStream, target: SocketAddr, delay: Duration) -> io::Result<()> {
    let mut outgoing = TcpStream::connect(target).await?;
    incoming.set_nodelay(true)?;
    outgoing.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (incoming.split(), outgoing.split());
    let (requests, responses) =
        tokio::join!(copy(from_client, to_server, delay), copy(from_server, to_client, delay));
    requests.and(responses)
}

/// Copies one direction of a connection.
async fn copy(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, delay: Duration) -> io::Result<()> {
    let timer = Timer::new()?;
    let (sender, mut chunks) = mpsc::channel(MAX_CHUNKS);
    let read = async {
        let mut buffer = Vec::with_capacity(CHUNK_BYTES);
        loop {
            buffer.clear();
            // An empty chunk stands for the end, also after a reset.
            let len = from.read_buf(&mut buffer).await.unwrap_or(0);
            if sender.send((timer.clock.now() + delay, buffer.clone())).await.is_err() || len == 0 {
                return Ok(());
            }
        }
    };
    let write = async {
        while let Some((due, chunk)) = chunks.recv().await {
            timer.sleep_until(due).await?;
            if chunk.is_empty() {
                break;
            }
            to.write_all(&chunk).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

/// A precise timer. Those of tokio round up to milliseconds, in each direction of a round trip.
struct Timer {
    clock: RealClock,
    fd: AsyncFd<OwnedFd>,
}

impl Timer {
    #[expect(deprecated, reason = "the successor is unsafe; this one is sound with an `OwnedFd`")]
    fn new() -> io::Result<Timer> {
        let fd = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        Ok(Timer { clock: RealClock::new(), fd: AsyncFd::with_interest(fd, Interest::READABLE)? })
    }

    async fn sleep_until(&self, due: Duration) -> io::Result<()> {
        loop {
            let remaining = due.saturating_sub(self.clock.now());
            if remaining.is_zero() {
                return Ok(());
            }
            let it_value = Timespec::try_from(remaining).map_err(io::Error::other)?;
            let once = Itimerspec { it_value, it_interval: Timespec::default() };
            timerfd_settime(&self.fd, TimerfdTimerFlags::empty(), &once)?;
            self.fd.readable().await?.clear_ready();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpListener, TcpStream};
    use std::time::Duration;

    use pintle_env::{Clock, RealClock};

    use super::Relay;
    use crate::requests::value;

    fn connect(round_trip: Duration) -> anyhow::Result<(Relay, TcpStream, TcpStream)> {
        let (front, back) = (TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?);
        let client = TcpStream::connect(front.local_addr()?)?;
        let relay = Relay::start(vec![(front, back.local_addr()?)], round_trip)?;
        Ok((relay, client, back.accept()?.0))
    }

    #[test]
    fn each_direction_takes_half_of_the_round_trip() -> anyhow::Result<()> {
        let (_relay, client, server) = connect(Duration::from_millis(100))?;
        let data = value(1, 200_000);
        for (mut from, mut to) in [(&client, &server), (&server, &client)] {
            let clock = RealClock::new();
            let sent = clock.now();
            from.write_all(&data)?;
            from.shutdown(Shutdown::Write)?;
            to.peek(&mut [0])?;
            assert!(clock.now() >= sent + Duration::from_millis(50));
            let mut received = Vec::new();
            to.read_to_end(&mut received)?;
            assert!(received == data);
        }
        Ok(())
    }

    #[test]
    fn the_sender_does_not_wait_for_the_delay() -> anyhow::Result<()> {
        let (_relay, mut client, _server) = connect(Duration::from_secs(3600))?;
        client.set_write_timeout(Some(Duration::from_secs(120)))?;
        // More than the buffers of the sockets hold.
        Ok(client.write_all(&vec![0; 64 << 20])?)
    }
}
