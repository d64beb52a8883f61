//! The threads that serve clients: each has a runtime, with connections assigned in turn.

use std::io;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use pintle_net::{
    AcceptedStream, BoundSocket, Connection, ConnectionLimit, Listener, LocalAddress, Security,
};
use pintle_node::BlockingPool;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use crate::address_turns::Addresses;
use crate::connection_info::{ConnectionInfo, ListenerKind};
use crate::connection_memory::{ConnectionMemory, CountedConnection};
use crate::host::Host;
use crate::http_connection;
use crate::memory_pressure::MemoryPressure;
use crate::service::Services;
use crate::start_gate::{self, Admission};

/// Upper limit of connections that a worker has not started to serve; more are closed at once.
const INBOX_CONNECTIONS: usize = 4096;
/// The output of a connection that may wait in the kernel. That would take megabytes of each,
/// until it drops the packets of all connections.
const UNSENT_BYTES: u32 = 128 << 10;
/// The blocking threads beside those for passwords, of which there is one for each worker. Long
/// reads, reads of a stalled disk, reads of the v2 API, hashes and parts of lists take up to
/// four each.
const BLOCKING_THREADS: usize = 20;

/// A socket that could not be served.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The socket cannot listen, or its address cannot be read.
    #[error("cannot listen on a bound socket: {0}")]
    Socket(#[from] io::Error),
    /// The server is stopping.
    #[error("the server is stopping")]
    Stopping,
}

/// The client side of a member: accepts connections and answers calls until it is stopped.
///
/// Dropping it is a [`Server::stop`] that does not wait for calls.
pub struct Server<H: Host = Services> {
    host: Arc<H>,
    workers: Vec<Worker>,
    threads: Vec<JoinHandle<()>>,
    /// Time that active calls have to finish; set when the server stops.
    grace: Arc<OnceLock<Duration>>,
}

#[derive(Debug)]
struct Worker {
    inbox: mpsc::Sender<Task>,
    runtime: Handle,
}

/// The requests that a listener serves, and its TLS settings.
#[derive(Debug, Clone)]
struct ListenerConfig {
    kind: ListenerKind,
    security: Security,
}

/// A task for a worker.
#[derive(Debug)]
enum Task {
    /// Accepts connections and distributes them to all workers.
    Listen {
        listener: Listener,
        config: ListenerConfig,
        workers: Vec<mpsc::Sender<Task>>,
    },
    Serve {
        connection: Connection,
        counted: CountedConnection,
        config: ListenerConfig,
    },
}

impl<H: Host> Server<H> {
    /// Starts `threads` runtimes. After an error, none of the threads is left.
    pub fn start(host: &Arc<H>, threads: usize) -> io::Result<Self> {
        Self::with_threads(host, (0..threads.max(1)).map(|number| format!("api-{number}")))
    }

    /// Starts a server with one thread for the listeners of probes and metrics, so that these do
    /// not wait for clients. It stops together with any other server of the host.
    pub fn start_for_probes(host: &Arc<H>) -> io::Result<Self> {
        Self::with_threads(host, std::iter::once("probes".to_owned()))
    }

    fn with_threads(
        host: &Arc<H>,
        names: impl ExactSizeIterator<Item = String>,
    ) -> io::Result<Self> {
        let mut server = Self {
            host: Arc::clone(host),
            workers: Vec::new(),
            threads: Vec::new(),
            grace: Arc::default(),
        };
        // The last worker that ends drops it, and so waits for its work.
        let pool = Arc::new(BlockingPool::new(names.len() + BLOCKING_THREADS)?);
        for name in names {
            server.start_worker(&name, Arc::clone(&pool))?;
        }
        Ok(server)
    }

    fn start_worker(&mut self, name: &str, pool: Arc<BlockingPool>) -> io::Result<()> {
        let (inbox, tasks) = mpsc::channel(INBOX_CONNECTIONS);
        let (host, grace) = (Arc::clone(&self.host), Arc::clone(&self.grace));
        let stop = host.stop().subscribe();
        // The thread comes first. A runtime without one would be dropped here, which panics if the
        // caller is async.
        let (runtime_sender, runtime) = oneshot::channel::<Runtime>();
        let run = move || {
            pool.use_on_this_thread();
            if let Ok(runtime) = runtime.blocking_recv() {
                // A task, so that it goes on if another thread takes over the runtime.
                let worker = runtime.spawn(run_worker(Arc::clone(&host), tasks, stop, grace));
                // The panic hook has reported a panic of the task.
                host.run_thread(&Arc::new(runtime), async { drop(worker.await) });
            }
        };
        self.threads.push(pintle_env::spawn_thread(name, run)?);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        self.workers.push(Worker { inbox, runtime: runtime.handle().clone() });
        // The thread waits for it.
        let _ = runtime_sender.send(runtime);
        Ok(())
    }

    /// Serves the socket's connections. Returns its address, with the actual port.
    pub fn open(
        &self,
        socket: BoundSocket,
        limit: ConnectionLimit,
        kind: ListenerKind,
        security: Security,
    ) -> Result<LocalAddress, ListenError> {
        let first = self.workers.first().ok_or(ListenError::Stopping)?;
        let listener = {
            let _entered = first.runtime.enter();
            socket.listen(limit)?
        };
        let address = listener.local_address()?;
        let workers = self.workers.iter().map(|worker| worker.inbox.clone()).collect();
        let task = Task::Listen { listener, config: ListenerConfig { kind, security }, workers };
        first.inbox.try_send(task).map_err(|_| ListenError::Stopping)?;
        Ok(address)
    }

    /// Closes the listeners, ends streams, waits up to `grace` for other calls, and joins the
    /// threads.
    pub fn stop(self, grace: Duration) {
        // It is set only once, as this consumes the server.
        let _ = self.grace.set(grace);
        drop(self);
    }
}

impl<H: Host> Drop for Server<H> {
    fn drop(&mut self) {
        self.host.stop().send_replace(true);
        for thread in self.threads.drain(..) {
            // The panic hook has reported a panic of the thread.
            let _ = thread.join();
        }
    }
}

async fn run_worker<H: Host>(
    host: Arc<H>,
    mut tasks: mpsc::Receiver<Task>,
    mut stop: watch::Receiver<bool>,
    grace: Arc<OnceLock<Duration>>,
) {
    let stopped = stop.clone();
    let (mut running, mut addresses) = (JoinSet::new(), Addresses::default());
    loop {
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => break,
            Some(task) = tasks.recv() => {
                start_task(&host, &mut running, &mut addresses, task, &stopped);
            }
            Some(ended) = running.join_next(), if !running.is_empty() => {
                if let Err(error) = ended && error.is_panic() {
                    host.fail_after_panic(error.to_string());
                }
            }
        }
    }
    let all_tasks = async { while running.join_next().await.is_some() {} };
    // Remaining tasks end with the runtime.
    let grace = grace.get().copied().unwrap_or_default();
    let connection_grace = async {
        match host.open_calls() {
            Some(calls) => calls.connection_grace().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        _ = tokio::time::timeout(grace, all_tasks) => {}
        () = connection_grace => {}
    }
}

fn start_task<H: Host>(
    host: &Arc<H>,
    running: &mut JoinSet<()>,
    addresses: &mut Addresses,
    task: Task,
    stop: &watch::Receiver<bool>,
) {
    match task {
        Task::Listen { listener, config, workers } => {
            let mut stop = stop.clone();
            let stopped = async move {
                let _ = stop.wait_for(|stop| *stop).await;
            };
            let (counts, mut next_worker) = (Arc::default(), 0);
            let pressure = host.memory_limit_bytes().map(MemoryPressure::new);
            let mut memory = ConnectionMemory::new(pressure, Arc::clone(&counts));
            let pass_on = move |connection| {
                let counted = CountedConnection::new(&counts);
                let task = Task::Serve { connection, counted, config: config.clone() };
                // If the worker's inbox is full, the connection is closed.
                let _ = workers[next_worker].try_send(task);
                next_worker = (next_worker + 1) % workers.len();
            };
            let has_room = move || memory.has_room();
            running.spawn(pintle_net::accept_loop(listener, stopped, has_room, pass_on, |_| {}));
        }
        Task::Serve { connection, counted, config } => {
            let Connection { stream, peer } = connection;
            let Ok(stream) = stream.onto_current_runtime() else { return };
            let turns = peer.filter(|_| host.has_fair_scheduling());
            let turns = turns.map(|peer| addresses.turns_of(peer.ip()));
            let (host, connection) = (Arc::clone(host), Connection { stream, peer });
            let serving = Box::pin(serve(host, connection, counted, config, stop.clone()));
            match turns {
                Some(turns) => running.spawn(turns.run(serving)),
                None => running.spawn(serving),
            };
        }
    }
}

async fn serve<H: Host>(
    host: Arc<H>,
    Connection { stream, peer }: Connection,
    counted: CountedConnection,
    config: ListenerConfig,
    mut stop: watch::Receiver<bool>,
) {
    let local = stream.local_address();
    stream.limit_unsent_bytes(UNSENT_BYTES);
    // Boxed, so that its memory is free after the handshake.
    let handshake = Box::pin(async {
        let admission = match host.holds_clients() {
            Some(is_held) if config.kind != ListenerKind::Metrics => {
                start_gate::wait(&stream, is_held).await?
            }
            _ => Admission::Full,
        };
        Some((config.security.secure(stream, peer).await?, admission))
    });
    let secured = tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop) => None,
        secured = handshake => secured,
    };
    if let Some((AcceptedStream { stream, is_tls, certificate }, admission)) = secured {
        let address = peer.map(|peer| peer.ip().to_canonical());
        let listed = host.client_certificates().zip(certificate.as_deref());
        let _listed = listed.map(|(table, it)| table.add(it, address));
        let common_name = certificate.map(|it| Arc::from(it.common_name));
        // A WebSocket outlives `info`.
        let counted = Arc::new(counted);
        let info = ConnectionInfo {
            peer,
            local,
            is_tls,
            common_name,
            listener_kind: config.kind,
            account: host.open_account(),
            counted: Some(Arc::clone(&counted)),
        };
        http_connection::serve(host, stream, info, admission, stop).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::TestMember;

    #[tokio::test]
    async fn a_dropped_server_has_ended_its_threads() {
        let member = TestMember::new().await;
        let server = Server::start(&member.services, 3).expect("the threads start");
        // A thread that has begun to run holds a second reference, for its task.
        assert!(Arc::strong_count(&member.services) >= 5, "test, server and threads");
        drop(server);
        assert_eq!(Arc::strong_count(&member.services), 1);
        member.stop();
    }
}
