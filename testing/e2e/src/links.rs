//! Links between members: a proxy in front of the peer port of each member, which can hold back or
//! delay the data that one member sends to another.
//!
//! ```text
//!   member 0 --connects--> proxy of 1 --connects--> peer port of 1
//! ```
//!
//! The proxy finds out which member has connected: the kernel knows the process of each socket. A
//! blocked link holds data back and does not lose it, since TCP would send it again, and neither
//! member is notified. This needs no privileges.

mod socket_owner;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::time::now;

/// Limit of the delayed data in one direction of a connection, like the window of TCP.
const MAX_DELAYED_BYTES: usize = 64 << 20;

/// Sender and receiver, as indexes of members in the cluster.
type Direction = (usize, usize);

/// The current faults of all links.
#[derive(Debug, Clone, Default)]
struct LinkFaults {
    blocked: BTreeSet<Direction>,
    delays: BTreeMap<Direction, Duration>,
    /// The delay of the directions that are not in `delays`.
    default_delay: Duration,
    /// The connections that arrive at another address than the peer port of their receiver.
    redirects: BTreeMap<Direction, SocketAddr>,
}

impl LinkFaults {
    fn delay(&self, direction: Direction) -> Duration {
        self.delays.get(&direction).copied().unwrap_or(self.default_delay)
    }
}

/// The links of a cluster.
#[derive(Debug)]
pub(crate) struct Links {
    faults: watch::Sender<LinkFaults>,
    /// The process id of each running member.
    pids: Arc<Mutex<Vec<Option<u32>>>>,
}

impl Links {
    pub(crate) fn new() -> Self {
        Self { faults: watch::Sender::new(LinkFaults::default()), pids: Arc::default() }
    }

    /// Starts the proxy of the next member, which forwards connections from `listen_address` to
    /// `peer_address`. It stops with the runtime.
    pub(crate) fn add(
        &self,
        runtime: &Handle,
        listen_address: SocketAddr,
        peer_address: SocketAddr,
    ) -> anyhow::Result<()> {
        let listener = runtime.block_on(TcpListener::bind(listen_address));
        let listener = listener.context("binding the port of a link")?;
        let mut pids = self.pids.lock().unwrap_or_else(PoisonError::into_inner);
        let proxy = LinkProxy {
            member: pids.len(),
            peer_address,
            listen_address,
            pids: self.pids.clone(),
            faults: self.faults.subscribe(),
        };
        pids.push(None);
        runtime.spawn(proxy.serve(listener));
        Ok(())
    }

    /// Calls `spawn`, which returns the new process id of a member. Connections wait meanwhile: one
    /// from a process that is not yet known would be closed.
    pub(crate) fn register_process(
        &self,
        member: usize,
        spawn: impl FnOnce() -> anyhow::Result<Option<u32>>,
    ) -> anyhow::Result<()> {
        let mut pids = self.pids.lock().unwrap_or_else(PoisonError::into_inner);
        pids[member] = spawn()?;
        Ok(())
    }

    /// Holds back all data from one member to another until [`Links::heal`].
    pub(crate) fn block(&self, from: usize, to: usize) {
        self.faults.send_modify(|faults| _ = faults.blocked.insert((from, to)));
    }

    /// Ends the block of one direction. The data that was held back is delivered.
    pub(crate) fn unblock(&self, from: usize, to: usize) {
        self.faults.send_modify(|faults| _ = faults.blocked.remove(&(from, to)));
    }

    /// Delays data from one member to another until [`Links::heal`].
    pub(crate) fn delay(&self, from: usize, to: usize, delay: Duration) {
        self.faults.send_modify(|faults| _ = faults.delays.insert((from, to), delay));
    }

    /// Delays data in all directions without a delay of their own, until [`Links::heal`].
    pub(crate) fn delay_all(&self, delay: Duration) {
        self.faults.send_modify(|faults| faults.default_delay = delay);
    }

    /// Leads the connections of one member for another to this address, until [`Links::heal`].
    pub(crate) fn redirect(&self, from: usize, to: usize, address: SocketAddr) {
        self.faults.send_modify(|faults| _ = faults.redirects.insert((from, to), address));
    }

    /// Removes all faults. The data that was held back is delivered.
    pub(crate) fn heal(&self) {
        self.faults.send_replace(LinkFaults::default());
    }
}

/// The proxy in front of one member.
#[derive(Debug, Clone)]
struct LinkProxy {
    member: usize,
    peer_address: SocketAddr,
    listen_address: SocketAddr,
    pids: Arc<Mutex<Vec<Option<u32>>>>,
    faults: watch::Receiver<LinkFaults>,
}

impl LinkProxy {
    async fn serve(self, listener: TcpListener) {
        loop {
            // An error means that the client has already closed the connection.
            let Ok((client, address)) = listener.accept().await else { continue };
            let proxy = self.clone();
            // If one side closes its connection, the other connection is closed too.
            tokio::spawn(async move { proxy.forward(client, address).await.unwrap_or_default() });
        }
    }

    /// Forwards data in both directions until one side closes its connection.
    async fn forward(&self, client: TcpStream, address: SocketAddr) -> std::io::Result<()> {
        // The lookup is slow. On the thread of the links, a burst of connections would stall all.
        let proxy = self.clone();
        let lookup = tokio::task::spawn_blocking(move || proxy.connected_member(address));
        let Some(from) = lookup.await? else { return Ok(()) };
        let request = OneWay { direction: (from, self.member), faults: self.faults.clone() };
        let response = OneWay { direction: (self.member, from), faults: self.faults.clone() };
        if request.is_blocked() || response.is_blocked() {
            // No connection can be made now. If the client gives up while it waits, the member must
            // not see the connection later.
            request.wait_until_unblocked().await;
            response.wait_until_unblocked().await;
            let ready = client.ready(Interest::READABLE);
            let ready = tokio::time::timeout(Duration::from_millis(1), ready).await;
            if ready.is_ok_and(|ready| ready.is_ok_and(|ready| ready.is_read_closed())) {
                return Ok(());
            }
        }
        let redirect = self.faults.borrow().redirects.get(&request.direction).copied();
        let server = TcpStream::connect(redirect.unwrap_or(self.peer_address)).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (client_reader, client_writer) = client.into_split();
        let (server_reader, server_writer) = server.into_split();
        let request = request.copy(client_reader, server_writer);
        tokio::try_join!(request, response.copy(server_reader, client_writer))?;
        Ok(())
    }

    /// Returns the member that connected from this address, or `None` if it has ended or if the
    /// client is not a member.
    fn connected_member(&self, address: SocketAddr) -> Option<usize> {
        let inode = socket_owner::socket_inode(address, self.listen_address)?;
        let pids = self.pids.lock().unwrap_or_else(PoisonError::into_inner);
        pids.iter().position(|pid| pid.is_some_and(|pid| socket_owner::has_socket(pid, inode)))
    }
}

/// One direction of a connection.
#[derive(Debug)]
struct OneWay {
    direction: Direction,
    faults: watch::Receiver<LinkFaults>,
}

impl OneWay {
    fn is_blocked(&self) -> bool {
        self.faults.borrow().blocked.contains(&self.direction)
    }

    /// Waits until the direction is not blocked, or forever if the cluster is dropped before.
    async fn wait_until_unblocked(&self) {
        let mut faults = self.faults.clone();
        if faults.wait_for(|faults| !faults.blocked.contains(&self.direction)).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Waits until data that was sent at this time has been delayed enough.
    async fn wait_until_due(&self, sent: Duration) {
        let mut faults = self.faults.clone();
        loop {
            let delay = faults.borrow_and_update().delay(self.direction);
            let left = delay.saturating_sub(now() - sent);
            if left.is_zero() {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(left) => {}
                Ok(()) = faults.changed() => {}
            }
        }
    }

    /// Copies data and its end. Reading goes on while earlier data is delayed, so a delay does not
    /// limit the throughput. It stops while the link is blocked or the receiver does not read.
    async fn copy(&self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> std::io::Result<()> {
        let mut buffer = vec![0; 64 << 10];
        let mut delayed = VecDeque::<(Duration, std::io::Result<Vec<u8>>)>::new();
        let (mut delayed_bytes, mut has_ended) = (0, false);
        loop {
            let may_read = !has_ended && delayed_bytes < MAX_DELAYED_BYTES;
            let oldest = delayed.front().map(|(sent, _)| *sent);
            tokio::select! {
                biased;
                () = self.wait_until_due(oldest.unwrap_or_default()), if oldest.is_some() => {}
                read = from.read(&mut buffer), if may_read => {
                    let length = *read.as_ref().unwrap_or(&0);
                    delayed_bytes += length;
                    has_ended = length == 0;
                    delayed.push_back((now(), read.map(|length| buffer[..length].to_vec())));
                    continue;
                }
            }
            self.wait_until_unblocked().await;
            let chunk = delayed.pop_front().expect("the oldest chunk is due").1?;
            delayed_bytes -= chunk.len();
            // Dropping `to` sends the end. If the receiver has gone, the other direction still
            // delivers its last data, and then ends too.
            if chunk.is_empty() || to.write_all(&chunk).await.is_err() {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read as _, Write as _};

    /// Returns links with one member, the address of its proxy, and its peer port.
    fn link_to_this_process(runtime: &Handle) -> (Links, SocketAddr, std::net::TcpListener) {
        let peer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], pintle_testkit::free_port()));
        let links = Links::new();
        links.add(runtime, address, peer.local_addr().unwrap()).unwrap();
        links.register_process(0, || Ok(Some(std::process::id()))).unwrap();
        (links, address, peer)
    }

    #[test]
    fn data_flows_while_the_member_of_a_new_connection_is_looked_up() {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let (links, address, peer) = link_to_this_process(runtime.handle());
        let mut sender = std::net::TcpStream::connect(address).unwrap();
        let (mut receiver, _) = peer.accept().unwrap();
        receiver.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let _lookups_wait = links.pids.lock().unwrap();
        let _second = std::net::TcpStream::connect(address).unwrap();
        for _ in 0..10 {
            sender.write_all(b"x").unwrap();
            receiver.read_exact(&mut [0]).unwrap();
        }
    }

    #[test]
    fn a_delay_holds_data_back_without_slowing_its_sender() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let (links, address, peer) = link_to_this_process(runtime.handle());
        links.delay_all(Duration::from_secs(3600));
        let mut sender = std::net::TcpStream::connect(address).unwrap();
        sender.set_write_timeout(Some(Duration::from_secs(60))).unwrap();
        // More than the buffers of the sockets hold.
        let data = b"0123456789".repeat(4 << 20);
        sender.write_all(&data).unwrap();
        drop(sender);

        let (mut receiver, _) = peer.accept().unwrap();
        receiver.set_read_timeout(Some(Duration::from_millis(10))).unwrap();
        assert!(receiver.peek(&mut [0]).is_err());
        links.heal();
        receiver.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let mut received = Vec::new();
        receiver.read_to_end(&mut received).unwrap();
        assert!(received == data);
    }
}
